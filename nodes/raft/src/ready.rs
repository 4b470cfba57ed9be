//! Asynchronous processing of Raft's `Ready`. Its entries and hard state are written to the WAL
//! under the `Ready`'s number. Messages that depend on them, such as votes and acknowledgements,
//! are held until the write is durable. Committed entries go to the state machine. A `Ready` with
//! nothing to write waits only for earlier writes.
//!
//! A change of only the commit index is not written. Raft does not need it to be durable, and the
//! next batch includes it.

use host::Host;
use raft::Ready;
use raft::eraftpb::{HardState, Message, MessageType};

use crate::apply::ApplyJob;
use crate::audit::RaftAudit;
use crate::driver::{AppendAck, Driver, PendingWalWrite, WalCompletion};
use crate::event::RaftEvent;
use crate::log::{LogPosition, decode_snapshot_position};
use crate::members::{Membership, is_conf_change};
use crate::snapshot::file::snapshot_path;
use crate::snapshot::take::{CompletedSnapshot, SnapshotJob};
use crate::wal::layout::{FsyncUrgency, SegmentRoll, WalLayout};

/// One WAL batch in this many reports what it marks as durable, because an event for each is costly.
const DURABLE_MARK_AUDIT_INTERVAL: u64 = 8;

impl Driver {
    /// Processes the `Ready`s of one group until none is left.
    pub(crate) fn process_ready(&mut self, group_slot: usize) {
        while self.groups[group_slot].raw_node.has_ready() {
            let mut ready = self.groups[group_slot].raw_node.ready();
            self.queue_messages(group_slot, ready.take_messages());
            for state in ready.take_read_states() {
                self.groups[group_slot].on_read_index(&self.host, &state.request_ctx, state.index);
            }
            let installed_snapshot = self.install_peer_snapshot(group_slot, &ready);
            let wrote = self.write_ready_to_wal(group_slot, &mut ready, installed_snapshot);
            self.dispatch_committed_entries(group_slot, &mut ready);
            let number = ready.number();
            let messages =
                self.send_early_messages(group_slot, number, ready.take_persisted_messages());
            let ack = self.highest_append_ack(group_slot, &messages);
            self.groups[group_slot].raw_node.advance_append_async(ready);
            if self.injected_bugs.own_log_before_fsync && self.groups[group_slot].is_leader() {
                self.groups[group_slot].raw_node.on_persist_ready(number);
            }
            let completes = WalCompletion::RaftReady { number, messages, ack, installed_snapshot };
            if wrote || self.groups[group_slot].pending_wal_batches > 0 {
                self.complete_when_durable(group_slot, completes);
            } else {
                self.run_write_completion(group_slot, completes);
            }
        }
        let leader = self.groups[group_slot].leader();
        self.shared.set_leader(group_slot, leader);
        if self.groups[group_slot].raw_node.store().take_snapshot_request() {
            self.request_snapshot(group_slot);
        }
    }

    /// Queues `messages`, and returns their buffer to Raft, which would allocate one for each `Ready`.
    #[inline]
    fn queue_messages(&mut self, group_slot: usize, mut messages: Vec<Message>) {
        if messages.is_empty() {
            return;
        }
        for message in messages.drain(..) {
            self.queue_message(group_slot, message);
        }
        let outbox = &mut self.groups[group_slot].raw_node.raft.msgs;
        if outbox.capacity() == 0 {
            *outbox = messages;
        }
    }

    /// Requests an unscheduled snapshot, unless one is in progress.
    fn request_snapshot(&mut self, group_index: usize) {
        let group = self.groups[group_index].id;
        if self.replica_states[&group].lock().try_begin_snapshot() {
            let _ = self.snapshot_jobs.push(SnapshotJob::Take { group });
        }
    }

    /// Replaces the log with the peer's snapshot in `ready`, if any. The snapshot file is already
    /// durable.
    fn install_peer_snapshot(&mut self, group_index: usize, ready: &Ready) -> Option<LogPosition> {
        if ready.snapshot().is_empty() {
            return None;
        }
        let position =
            decode_snapshot_position(ready.snapshot()).expect("checked when it was received");
        let conf = ready.snapshot().get_metadata().get_conf_state().clone();
        let group = &mut self.groups[group_index];
        self.wal_layout.add_snapshot_mark(group.id, position, &conf);
        report_snapshot_record(&self.host, &self.wal_layout, group.id, position);
        let membership = Membership::new(position.index, &conf);
        group.raw_node.mut_store().install_snapshot(position, conf);
        group.set_membership(&self.host, membership);
        group.is_installing_snapshot = true;
        // If the old log is removed first, a restart finds it missing. This is why CockroachDB and
        // TiKV write a snapshot's state, hard state and log in one batch.
        if self.injected_bugs.snapshot_installed_before_durable {
            group.raw_node.mut_store().set_durable_snapshot_position(position);
            self.compact_wal_and_snapshots(group_index);
        }
        let group = &mut self.groups[group_index];
        // The outcome of proposals covered by the snapshot is unknown, and later entries are gone
        // from this log. Dropping the waiters reports the outcome as unknown.
        group.fail_commit_waiters();
        self.unsent_apply_jobs.push(ApplyJob::InstallSnapshot { group: group.id, position });
        self.shared.set_membership(group_index, &group.membership);
        Some(position)
    }

    /// Appends entries and hard state to the log and the WAL. Returns `false` if there was nothing
    /// to write.
    fn write_ready_to_wal(
        &mut self,
        group_index: usize,
        ready: &mut Ready,
        installed: Option<LogPosition>,
    ) -> bool {
        let entries = ready.take_entries();
        let group = &mut self.groups[group_index];
        let id = group.id;
        let range = entries.first().zip(entries.last()).map(|(a, b)| (a.index, b.index, b.term));
        if let Some((first, _, term)) = range {
            group.fail_overwritten_waiters(first, term);
            group.emit_if_entries_replaced(&self.host, first);
        }
        let mut changes = Vec::new();
        for entry in entries {
            if is_conf_change(&entry) {
                changes.push(entry.clone());
            }
            let index = entry.index;
            let chain = group.raw_node.mut_store().append(entry);
            let slot = group.raw_node.store().stored_entry(index).expect("appended above");
            let location = self.wal_layout.add_entry(id, &slot.entry, chain);
            group.raw_node.mut_store().set_wal_location(index, location);
        }
        let commits = self.injected_bugs.neutral_commit_synced && ready.hs().is_some();
        let must_sync = ready.must_sync() || commits;
        let mut sync =
            if must_sync { FsyncUrgency::OnSchedule } else { FsyncUrgency::WithNextFsync };
        let has_body = range.is_some() || installed.is_some();
        let mut has_new_vote = false;
        if let Some(hard) = ready.hs() {
            let stored = group.raw_node.store().hard_state();
            has_new_vote = (hard.term, hard.vote) != (stored.term, stored.vote);
            if must_sync && has_new_vote {
                sync = FsyncUrgency::Now;
            }
            group.raw_node.mut_store().set_hard_state(hard.clone());
            group.commit_unwritten = true;
        }
        if !must_sync && !has_body {
            return false;
        }
        if self.injected_bugs.hardstate_without_sync && !has_body {
            sync = FsyncUrgency::WithNextFsync;
        }
        if installed.is_some() {
            sync = FsyncUrgency::Now;
        }
        let HardState { term, vote, .. } = self.write_hard_state(group_index);
        if has_new_vote {
            let end = self.wal_layout.end_of_batch();
            self.host.emit(RaftAudit::VoteQueued {
                group: id,
                term,
                vote,
                wal_segment: end.segment,
                wal_end: end.end_offset,
            });
        }
        self.wal_layout.close_batch(sync);
        if self.wal_layout.last_batch_seq().is_multiple_of(DURABLE_MARK_AUDIT_INTERVAL)
            && let Some(end) = self.wal_layout.marked_durable_end()
        {
            self.host.emit(RaftAudit::WalMarkedDurable {
                wal_segment: end.segment,
                wal_end: end.end_offset,
            });
        }
        if let Some((first, last, term_last)) = range {
            let chain_last = self.groups[group_index]
                .raw_node
                .store()
                .position_at(last)
                .expect("appended above")
                .chain_hash;
            let event = RaftEvent::Appended { group: id, first, last, term_last, chain_last };
            self.host.emit(event);
            self.groups[group_index].on_conf_changes_appended(&self.host, &changes);
        }
        self.report_segment_rolls();
        true
    }

    /// Adds the hard state to the batch, and returns it.
    fn write_hard_state(&mut self, group_index: usize) -> HardState {
        let group = &mut self.groups[group_index];
        let mut hard = group.raw_node.store().hard_state().clone();
        if self.injected_bugs.vote_not_persisted {
            hard.vote = 0;
        }
        self.wal_layout.add_hard_state(group.id, &hard);
        group.commit_unwritten = false;
        hard
    }

    fn report_segment_rolls(&mut self) {
        for SegmentRoll { new_segment: segment, segment_count: segments, total_wal_bytes } in
            self.wal_layout.unreported_rolls.drain(..)
        {
            let bytes_total = total_wal_bytes;
            self.host.emit(RaftEvent::WalRolled { group: 0, segment, segments, bytes_total });
        }
    }

    /// Writes the commit index if no batch has included it yet. Called at shutdown.
    pub(crate) fn write_commit_index(&mut self, group_index: usize) {
        if self.groups[group_index].commit_unwritten {
            self.write_hard_state(group_index);
            self.wal_layout.close_batch(FsyncUrgency::WithNextFsync);
            self.report_segment_rolls();
        }
    }

    /// Hands committed entries to the state machine.
    fn dispatch_committed_entries(&mut self, group_index: usize, ready: &mut Ready) {
        let mut entries = ready.take_committed_entries();
        let group = &mut self.groups[group_index];
        if self.injected_bugs.uncommitted_applied {
            entries = group.entries_to_apply_by_bug(entries);
        }
        let committed = group.raw_node.raft.raft_log.committed;
        // Uses `!=` rather than `>` so that checks can detect a commit index that decreases.
        if committed != group.commit_index {
            group.commit_index = committed;
            if let Some(LogPosition { index, term, chain_hash: chain }) =
                group.raw_node.store().position_at(committed)
            {
                if group.is_leader()
                    && let Some(end) = group.raw_node.store().wal_location(index, term)
                {
                    self.host.emit(RaftAudit::CommitDecided {
                        group: group.id,
                        term: group.raw_node.raft.term,
                        index,
                        entry_term: term,
                        wal_segment: end.segment,
                        wal_end: end.end_offset,
                    });
                }
                self.host.emit(RaftEvent::Committed { group: group.id, index, term, chain });
            }
        }
        let Some(last) = entries.last() else { return };
        let position = group
            .raw_node
            .store()
            .position_at(last.index)
            .expect("committed entries are in the log");
        let proposals = group.take_waiters_up_to(position.index);
        let new_conf_state = group.apply_committed_conf_changes(&self.host, &entries);
        if new_conf_state.is_some() {
            self.shared.set_membership(group_index, &group.membership);
        }
        self.unsent_apply_jobs.push(ApplyJob::CommittedEntries {
            group: group.id,
            entries,
            end_position: position,
            new_conf_state,
            proposals,
        });
    }

    /// Sends the messages that need not wait for preceding writes to be durable, and returns the
    /// rest. These are vote requests (if their responses are held until then), heartbeat responses
    /// in a durable term, and messages released by injected bugs.
    fn send_early_messages(
        &mut self,
        group_index: usize,
        number: u64,
        messages: Vec<Message>,
    ) -> Vec<Message> {
        let bugs = self.injected_bugs;
        let disk_stalled = self
            .pending_writes
            .front()
            .is_some_and(|o| self.now.since(o.queued_at) >= self.config.disk_stall_timeout());
        let send_vote_requests =
            !disk_stalled && self.groups[group_index].try_begin_early_vote(number, &messages);
        let bug_injected =
            bugs.vote_before_fsync || bugs.ack_before_fsync || bugs.request_before_fsync;
        let send_heartbeat_responses = self.groups[group_index].sends_heartbeat_responses_early();
        if !send_vote_requests && !send_heartbeat_responses && !bug_injected {
            return messages;
        }
        let can_send_now = |m: &Message| match m.get_msg_type() {
            MessageType::MsgRequestVoteResponse => bugs.vote_before_fsync,
            // A vote request implies that the sender has voted for itself.
            MessageType::MsgRequestVote => send_vote_requests || bugs.request_before_fsync,
            MessageType::MsgAppendResponse => bugs.ack_before_fsync,
            MessageType::MsgHeartbeatResponse => send_heartbeat_responses,
            _ => false,
        };
        // Messages are large, and nearly always all on one side, where they need not be moved.
        let (now, later) = match messages.iter().filter(|message| can_send_now(message)).count() {
            0 => return messages,
            count if count == messages.len() => (messages, Vec::new()),
            _ => messages.into_iter().partition(can_send_now),
        };
        let ack = self.highest_append_ack(group_index, &now);
        self.emit_ack_and_queue_messages(group_index, now, ack);
        later
    }

    /// Returns the highest append acknowledgement in `messages`, with the WAL position that it
    /// depends on. Those of earlier terms, whose entries may be gone, are reported to the checks here.
    fn highest_append_ack(&self, group_index: usize, messages: &[Message]) -> Option<AppendAck> {
        let group = &self.groups[group_index];
        let store = group.raw_node.store();
        let acks = messages.iter().filter(|m| {
            m.get_msg_type() == MessageType::MsgAppendResponse && !m.reject && m.index > 0
        });
        for m in acks.clone().filter(|m| m.term < group.raw_node.raft.term) {
            let (group, term, index) = (group.id, m.term, m.index);
            self.host.emit(RaftAudit::EarlierTermAcked { group, term, index });
        }
        let ack = |m: &Message| {
            let location = store.wal_location(m.index, m.term)?;
            Some(AppendAck { term: m.term, index: m.index, to: m.to, wal_location: location })
        };
        acks.filter_map(ack).max_by_key(|a| a.index)
    }

    fn emit_ack_and_queue_messages(
        &mut self,
        group_index: usize,
        messages: Vec<Message>,
        ack: Option<AppendAck>,
    ) {
        if let Some(AppendAck { term, index, to, wal_location: location }) = ack {
            let wal_segment = location.segment;
            let wal_end = location.end_offset;
            let group = &mut self.groups[group_index];
            // Emit no event for an exact repeat of the previous acknowledgement.
            if std::mem::replace(&mut group.last_append_acked_event, (term, index, to))
                != (term, index, to)
            {
                let group = group.id;
                let event = RaftEvent::AppendAcked { group, term, index, to, wal_segment, wal_end };
                self.host.emit(event);
            }
        }
        self.queue_messages(group_index, messages);
    }

    /// Records that all batches up to `seq` are durable.
    pub(crate) fn on_wal_persisted(&mut self, seq: u64) {
        let covers_all = self.injected_bugs.fsync_covers_queued_batches;
        self.wal_layout.mark_persisted(if covers_all { u64::MAX } else { seq });
        self.on_wal_written(seq);
    }

    /// Completes the work that was waiting for batches up to `seq`, which now count as stored.
    pub(crate) fn on_wal_written(&mut self, seq: u64) {
        while self.pending_writes.front().is_some_and(|o| o.seq <= seq) {
            let done = self.pending_writes.pop_front().expect("checked above");
            self.groups[done.group_slot].pending_wal_batches -= 1;
            self.run_write_completion(done.group_slot, done.on_completion);
            self.mark_group_dirty(done.group_slot);
        }
    }

    fn run_write_completion(&mut self, group_index: usize, completes: WalCompletion) {
        match completes {
            WalCompletion::RaftReady { number, messages, ack, installed_snapshot } => {
                self.groups[group_index].raw_node.on_persist_ready(number);
                self.groups[group_index].step_held_vote_responses(&self.host, self.now, number);
                self.emit_ack_and_queue_messages(group_index, messages, ack);
                if let Some(position) = installed_snapshot {
                    self.finish_snapshot_install(group_index, position);
                }
            }
            WalCompletion::SnapshotRecord(snapshot) => {
                self.on_snapshot_record_durable(group_index, snapshot)
            }
        }
        self.groups[group_index].update_durable_term();
        self.groups[group_index].finish_sole_voter_election(&self.host);
    }

    /// Finishes installing a peer's snapshot, after which the log restarts. Raft treats the
    /// snapshot as applied immediately. This is safe because the apply task preserves order, and
    /// Raft uses the applied index only for membership changes.
    fn finish_snapshot_install(&mut self, group_index: usize, position: LogPosition) {
        let group = &mut self.groups[group_index];
        group.raw_node.mut_store().set_durable_snapshot_position(position);
        // If another snapshot has arrived in the meantime, installation continues.
        group.is_installing_snapshot = group.raw_node.store().snapshot_position() != position;
        group.advance_applied(position.index);
        self.compact_wal_and_snapshots(group_index);
    }

    /// Handles a local snapshot whose file is complete. It must be recorded in the WAL before
    /// anything is removed.
    pub(crate) fn on_snapshot_taken(&mut self, snapshot: CompletedSnapshot) {
        let group_slot = self
            .groups
            .binary_search_by_key(&snapshot.group, |g| g.id)
            .expect("the group is hosted on this node");
        let store = self.groups[group_slot].raw_node.store();
        if snapshot.position.index <= store.snapshot_position().index {
            self.replica_states[&snapshot.group].lock().is_snapshotting = false;
            return;
        }
        self.wal_layout.add_snapshot_mark(snapshot.group, snapshot.position, &snapshot.conf_state);
        report_snapshot_record(&self.host, &self.wal_layout, snapshot.group, snapshot.position);
        self.wal_layout.close_batch(FsyncUrgency::Now);
        self.report_segment_rolls();
        if self.injected_bugs.snapshot_record_not_awaited {
            return self.on_snapshot_record_durable(group_slot, snapshot);
        }
        self.complete_when_durable(group_slot, WalCompletion::SnapshotRecord(snapshot));
    }

    /// Queues `on_completion` until the latest batch of the WAL is durable.
    fn complete_when_durable(&mut self, group_slot: usize, on_completion: WalCompletion) {
        self.groups[group_slot].pending_wal_batches += 1;
        let seq = self.wal_layout.last_batch_seq();
        let write = PendingWalWrite { seq, queued_at: self.now, group_slot, on_completion };
        self.pending_writes.push_back(write);
    }

    fn on_snapshot_record_durable(&mut self, group_index: usize, snapshot: CompletedSnapshot) {
        let CompletedSnapshot {
            group,
            position,
            conf_state,
            file_len: bytes,
            started_at,
            serialized_at,
        } = snapshot;
        self.replica_states[&group].lock().is_snapshotting = false;
        let state = &mut self.groups[group_index];
        // The state machine had reached this index when it was serialised. Raft must no longer read
        // earlier entries.
        state.applied_index = state.applied_index.max(position.index);
        state.advance_applied(position.index);
        let store = state.raw_node.mut_store();
        store.set_durable_snapshot_position(position);
        if position.index > store.snapshot_position().index {
            store.record_snapshot(position, conf_state, self.config.keep_entries);
        }
        let took_ns = host::unit::nanos(self.host.now().since(started_at));
        let serialized_ns = host::unit::nanos(serialized_at.since(started_at));
        let index = position.index;
        let done = RaftEvent::SnapshotFinished { group, index, bytes, took_ns, serialized_ns };
        self.host.emit(done);
        self.compact_wal_and_snapshots(group_index);
    }

    /// Removes the segments and snapshots that the group's newest durable snapshot supersedes.
    /// Keeps older snapshots that the apply task may still have to install.
    fn compact_wal_and_snapshots(&mut self, group_index: usize) {
        let group = &self.groups[group_index];
        let id = group.id;
        let durable = group.raw_node.store().durable_snapshot_position().index;
        let before_index = durable.min(group.applied_index);
        let groups = &self.groups;
        let bugs = self.injected_bugs;
        let durable = |id: u32| match groups.binary_search_by_key(&id, |g| g.id) {
            // Applied state is only in memory, and a restart begins at the snapshot. The `raft`
            // crate's example compacts to the applied index because it stores nothing on disk.
            Ok(group_index) if bugs.log_compacted_to_applied => groups[group_index].applied_index,
            Ok(group_index) => {
                groups[group_index].raw_node.store().durable_snapshot_position().index
            }
            Err(_) => 0,
        };
        assert!(
            durable(id) <= self.wal_layout.marked_snapshot_index(id),
            "the WAL is compacted only up to a snapshot that it records"
        );
        if !self.injected_bugs.log_never_compacted
            && let Some((first, bytes_removed)) = self.wal_layout.remove_covered_segments(durable)
        {
            self.host.emit(RaftEvent::Compacted { group: 0, first, bytes_removed });
        }
        let _ = self.snapshot_jobs.push(SnapshotJob::RemoveOld { group: id, before_index });
    }
}

fn report_snapshot_record(host: &Host, wal: &WalLayout, group: u32, position: LogPosition) {
    let end = wal.end_of_batch();
    host.emit(RaftAudit::SnapshotRecorded {
        group,
        path: snapshot_path(group, position.index),
        wal_segment: end.segment,
        wal_end: end.end_offset,
    });
}
