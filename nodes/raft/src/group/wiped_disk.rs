//! Handles a host that rejoins with a wiped disk while the leader still relies on its earlier
//! acknowledgements. raft-rs assumes that this cannot happen: the follower panics on the first
//! heartbeat, and the leader treats its rejections as stale. Here a follower with an *empty* log
//! rejects the heartbeat's commit index. The leader then resets its progress for that peer and
//! replicates again, from the log or a snapshot. Lowering a match index is safe, because committed
//! entries stay committed.
//!
//! A log that is short but not empty means that acknowledged entries were lost, and still causes a
//! panic. The exception is when entries are acknowledged before they are durable, because a power
//! loss can then shorten logs too.
//!
//! This cannot restore the wiped host's vote, or entries that were on a majority only with that
//! host. Until it has caught up, the cluster tolerates one failure fewer, so operators should wipe
//! one disk at a time.

use host::{Host, NoteKind};
use raft::ProgressState;
use raft::eraftpb::{Message, MessageType};

use super::RaftGroup;

impl RaftGroup {
    /// If a heartbeat commits entries that this node has lost, clears its commit index and returns
    /// the rejection to send.
    pub(super) fn rejection_if_entries_lost(
        &self,
        host: &Host,
        message: &mut Message,
    ) -> Option<Message> {
        let is_heartbeat = message.get_msg_type() == MessageType::MsgHeartbeat;
        let raft = &self.raw_node.raft;
        let current = message.term >= raft.term;
        let last = raft.raft_log.last_index();
        if !is_heartbeat || !current || message.commit <= last {
            return None;
        }
        if last > 0 && self.config.ack_waits_flush {
            // raft-rs panics on this message, with "to_commit is out of range".
            explain_lost_entries(host, last, message.commit);
            return None;
        }
        let index = message.commit;
        let reject_hint = last;
        let mut response = Message { reject: true, index, reject_hint, ..Message::default() };
        response.set_msg_type(MessageType::MsgAppendResponse);
        (response.to, response.term) = (message.from, message.term);
        response.from = raft.id;
        message.commit = 0;
        Some(response)
    }

    /// Resets the leader's progress for a peer that reports an empty log, or a shortened log when
    /// `ack_waits_flush` is off. A stale rejection costs only a probe.
    pub(super) fn reset_progress_if_log_lost(&mut self, message: &Message) {
        let is_response = message.get_msg_type() == MessageType::MsgAppendResponse;
        let last = message.reject_hint;
        let short = message.reject && (last == 0 || !self.config.ack_waits_flush);
        if !is_response || !short || !self.is_leader() || message.term != self.raw_node.raft.term {
            return;
        }
        let Some(peer) = self.raw_node.raft.mut_prs().get_mut(message.from) else { return };
        if peer.matched > last && peer.state != ProgressState::Snapshot {
            peer.matched = 0;
            peer.become_probe();
            peer.next_idx = last + 1;
        }
    }
}

#[cold]
fn explain_lost_entries(host: &Host, last_index: u64, acked_index: u64) {
    let text = format!(
        "the log of {} ends at index {last_index}, but the leader has its acknowledgement of index \
         {acked_index}. Acknowledged entries are lost, as after a restore from an old copy of the disk",
        host.name()
    );
    host.note(NoteKind::Hint, &text);
}
