//! Implements `append_timeout`: a leader resends entries that are not acknowledged within the
//! timeout. raft-rs never does this. It trusts the connection and lets a follower with a slow disk
//! respond when it can. Systems whose leaders wait for a response to each request cannot
//! distinguish slow from lost, so their followers receive duplicates. Followers report those as
//! `append_repeated`.
//!
//! The unacknowledged entries are resent when the follower next responds to a heartbeat, and then
//! at most once per timeout. Source: JRaft's `Replicator`, whose requests time out after half an
//! election timeout.

use std::collections::BTreeMap;
use std::time::Duration;

use host::Mono;
use raft::ProgressState;
use raft::eraftpb::Message;

use super::Group;

/// Tracks how long each follower has left entries unacknowledged.
pub(super) struct Late {
    after: Duration,
    /// Per follower: its match index, and the time since which that has not advanced.
    since: BTreeMap<u64, (u64, Mono)>,
    /// Per follower: the first index and the time of the last resend.
    again: BTreeMap<u64, (u64, Mono)>,
}

impl Late {
    /// Creates a tracker that resends entries after `timeout`, or never if it is zero.
    pub(super) fn new(after: Duration) -> Late {
        Late { after, since: BTreeMap::new(), again: BTreeMap::new() }
    }

    /// Returns whether `append_timeout` is set.
    pub(super) fn is_given_up(&self) -> bool {
        !self.after.is_zero()
    }
}

impl Group {
    /// Returns whether the message resends entries that the follower was sent within the timeout.
    /// raft-rs repeats them on every heartbeat response.
    pub(crate) fn repeats_too_soon(&mut self, message: &Message, now: Mono) -> bool {
        let after = self.late.after;
        let Some(first) = message.entries.first().filter(|_| !after.is_zero()) else {
            return false;
        };
        let peer = self.raw.raft.prs().get(message.to);
        if peer.is_none_or(|peer| peer.state != ProgressState::Probe) {
            self.late.again.remove(&message.to);
            return false;
        }
        let known = self.late.again.get(&message.to);
        if known.is_some_and(|(index, at)| *index == first.index && now.since(*at) < after) {
            return true;
        }
        self.late.again.insert(message.to, (first.index, now));
        false
    }

    /// Reports followers with overdue acknowledgements as unreachable, so that raft-rs resends
    /// their entries.
    pub(crate) fn sends_again(&mut self, now: Mono) {
        if self.late.after.is_zero() || !self.is_leader() {
            return;
        }
        let me = self.raw.raft.id;
        let late = &mut self.late;
        let mut again = Vec::new();
        for (id, peer) in self.raw.raft.prs().iter().filter(|(id, _)| **id != me) {
            let waits = peer.state == ProgressState::Replicate && peer.next_idx > peer.matched + 1;
            if !waits {
                late.since.remove(id);
                continue;
            }
            let since = late.since.entry(*id).or_insert((peer.matched, now));
            if since.0 != peer.matched {
                *since = (peer.matched, now);
            } else if now.since(since.1) >= late.after {
                since.1 = now;
                again.push(*id);
            }
        }
        again.into_iter().for_each(|id| self.raw.report_unreachable(id));
    }
}
