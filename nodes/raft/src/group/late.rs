//! With `append_timeout`: a leader that hears nothing of entries for so long sends them again. The library
//! never does: it trusts the connection, and a follower that is slow with its disk answers when it can.
//! Systems whose leaders wait for the answer to each request cannot tell slow from lost; their followers
//! then receive what they have already, which they state as `append_repeated`.
//!
//! What is sent again is what is not acknowledged, when the follower next answers a heartbeat, and then no
//! sooner than after the same time. Source: JRaft's `Replicator`, whose requests time out after half an
//! election timeout.

use std::collections::BTreeMap;
use std::time::Duration;

use host::Mono;
use raft::ProgressState;
use raft::eraftpb::Message;

use super::Group;

/// How long each follower has not acknowledged what it was sent.
pub(super) struct Late {
    after: Duration,
    /// By follower: what it has acknowledged, and since when that is all.
    since: BTreeMap<u64, (u64, Mono)>,
    /// By follower: the entry from which on it was last sent something again, and when.
    again: BTreeMap<u64, (u64, Mono)>,
}

impl Late {
    /// Entries are sent again after so long; never if that is nothing.
    pub(super) fn new(after: Duration) -> Late {
        Late { after, since: BTreeMap::new(), again: BTreeMap::new() }
    }

    /// Whether leaders give up on answers.
    pub(super) fn is_given_up(&self) -> bool {
        !self.after.is_zero()
    }
}

impl Group {
    /// Whether entries leave for a follower that was sent the same only just now. The library repeats
    /// them with every answer to a heartbeat.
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

    /// Gives up on answers that are late.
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
