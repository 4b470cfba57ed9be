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

use super::RaftGroup;

/// Tracks how long each follower has left entries unacknowledged.
pub(super) struct ResendTracker {
    timeout: Duration,
    /// Per follower: its match index, and the time since which that has not advanced.
    match_index_since: BTreeMap<u64, (u64, Mono)>,
    /// Per follower: the first index and the time of the last resend.
    last_resend: BTreeMap<u64, (u64, Mono)>,
}

impl ResendTracker {
    /// Creates a tracker that resends entries after `timeout`, or never if it is zero.
    pub(super) fn new(timeout: Duration) -> ResendTracker {
        ResendTracker { timeout, match_index_since: BTreeMap::new(), last_resend: BTreeMap::new() }
    }

    /// Returns whether `append_timeout` is set.
    pub(super) fn is_enabled(&self) -> bool {
        !self.timeout.is_zero()
    }
}

impl RaftGroup {
    /// Returns whether the message resends entries that the follower was sent within the timeout.
    /// raft-rs repeats them on every heartbeat response.
    pub(crate) fn is_premature_resend(&mut self, message: &Message, now: Mono) -> bool {
        let timeout = self.resend_tracker.timeout;
        let Some(first) = message.entries.first().filter(|_| !timeout.is_zero()) else {
            return false;
        };
        let peer = self.raw_node.raft.prs().get(message.to);
        if peer.is_none_or(|peer| peer.state != ProgressState::Probe) {
            self.resend_tracker.last_resend.remove(&message.to);
            return false;
        }
        let previous = self.resend_tracker.last_resend.get(&message.to);
        if previous.is_some_and(|(index, at)| *index == first.index && now.since(*at) < timeout) {
            return true;
        }
        self.resend_tracker.last_resend.insert(message.to, (first.index, now));
        false
    }

    /// Reports followers with overdue acknowledgements as unreachable, so that raft-rs resends
    /// their entries.
    pub(crate) fn trigger_overdue_resends(&mut self, now: Mono) {
        if self.resend_tracker.timeout.is_zero() || !self.is_leader() {
            return;
        }
        let me = self.raw_node.raft.id;
        let tracker = &mut self.resend_tracker;
        let mut overdue = Vec::new();
        for (id, peer) in self.raw_node.raft.prs().iter().filter(|(id, _)| **id != me) {
            let has_unacked =
                peer.state == ProgressState::Replicate && peer.next_idx > peer.matched + 1;
            if !has_unacked {
                tracker.match_index_since.remove(id);
                continue;
            }
            let since = tracker.match_index_since.entry(*id).or_insert((peer.matched, now));
            if since.0 != peer.matched {
                *since = (peer.matched, now);
            } else if now.since(since.1) >= tracker.timeout {
                since.1 = now;
                overdue.push(*id);
            }
        }
        overdue.into_iter().for_each(|id| self.raw_node.report_unreachable(id));
    }
}
