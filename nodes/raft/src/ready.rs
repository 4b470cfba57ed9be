//! Asynchronous processing of Raft's `Ready`. Its entries and hard state are written to the WAL
//! under the `Ready`'s number. Messages that depend on them, such as votes and acknowledgements,
//! are held until the write is durable. Committed entries go to the state machine. A `Ready` with
//! nothing to write waits only for earlier writes.
//!
//! A change of only the commit index is not written. Raft does not need it to be durable, and the
//! next batch includes it.

use raft::Ready;
use raft::eraftpb::{Message, MessageType};

use crate::apply::ApplyJob;
use crate::driver::{Ack, Completion, Driver, PendingWrite};
use crate::event::RaftEvent;
use crate::log::{LogPosition, decode_snapshot_position};
use crate::members::{Membership, is_change};
use crate::snapshot::take::{CompletedSnapshot, SnapshotJob};
use crate::wal::layout::{SegmentRoll, SyncMode};

impl Driver {
    /// Processes the `Ready`s of one group until none is left.
    pub(crate) fn process_ready(&mut self, group_index: usize) {
        while self.groups[group_index].raw.has_ready() {
            let mut ready = self.groups[group_index].raw.ready();
            for message in ready.take_messages() {
                self.queue_message(group_index, message);
            }
            for state in ready.take_read_states() {
                self.groups[group_index].on_read_index(&state.request_ctx, state.index);
            }
            let installed = self.install(group_index, &ready);
            let wrote = self.write(group_index, &mut ready, installed);
            self.commit(group_index, &mut ready);
            let number = ready.number();
            let messages =
                self.send_early_messages(group_index, number, ready.take_persisted_messages());
            let ack = self.greatest_ack(group_index, &messages);
            self.groups[group_index].raw.advance_append_async(ready);
            if self.plants.own_log_before_fsync && self.groups[group_index].is_leader() {
                self.groups[group_index].raw.on_persist_ready(number);
            }
            let completes = Completion::Ready { number, messages, ack, installed };
            if wrote || self.groups[group_index].pending_writes > 0 {
                self.groups[group_index].pending_writes += 1;
                let seq = self.layout.seq();
                let since = self.now;
                self.pending_writes.push_back(PendingWrite {
                    seq,
                    since,
                    group: group_index,
                    completion: completes,
                });
            } else {
                self.complete(group_index, completes);
            }
        }
        let leader = self.groups[group_index].leader();
        self.shared.set_leader(group_index, leader);
        if self.groups[group_index].raw.store().take_snapshot_request() {
            self.take_snapshot(group_index);
        }
    }

    /// Requests an unscheduled snapshot, unless one is in progress.
    fn take_snapshot(&mut self, group_index: usize) {
        let group = self.groups[group_index].id;
        if self.replicas[&group].lock().begin_snapshot() {
            let _ = self.snapshot_jobs.push(SnapshotJob::Take { group });
        }
    }

    /// Replaces the log with the peer's snapshot in `ready`, if any. The snapshot file is already
    /// durable.
    fn install(&mut self, group_index: usize, ready: &Ready) -> Option<LogPosition> {
        if ready.snapshot().is_empty() {
            return None;
        }
        let mark =
            decode_snapshot_position(ready.snapshot()).expect("checked when it was received");
        let conf = ready.snapshot().get_metadata().get_conf_state().clone();
        let group = &mut self.groups[group_index];
        self.layout.mark(group.id, mark, &conf);
        let membership = Membership::new(mark.index, &conf);
        group.raw.mut_store().install(mark, conf);
        group.set_membership(&self.host, membership);
        group.installing = true;
        // If the old log is removed first, a restart finds it missing. This is why CockroachDB and
        // TiKV write a snapshot's state, hard state and log in one batch.
        if self.plants.snapshot_installed_before_durable {
            group.raw.mut_store().set_durable_snapshot(mark);
            self.compact(group_index);
        }
        let group = &mut self.groups[group_index];
        // The outcome of proposals covered by the snapshot is unknown, and later entries are gone
        // from this log. Dropping the waiters reports the outcome as unknown.
        group.drop_waiters();
        self.apply_jobs.push(ApplyJob::Install { group: group.id, position: mark });
        self.shared.set_members(group_index, &group.membership);
        Some(mark)
    }

    /// Appends entries and hard state to the log and the WAL. Returns `false` if there was nothing
    /// to write.
    fn write(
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
            group.report_replaced(&self.host, first);
        }
        let mut changes = Vec::new();
        for entry in entries {
            if is_change(&entry) {
                changes.push(entry.clone());
            }
            let index = entry.index;
            let chain = group.raw.mut_store().append(entry);
            let slot = group.raw.store().slot(index).expect("appended above");
            let place = self.layout.entry(id, &slot.entry, chain);
            group.raw.mut_store().set_wal_location(index, place);
        }
        let commits = self.plants.neutral_commit_synced && ready.hs().is_some();
        let must_sync = ready.must_sync() || commits;
        let mut sync = if must_sync { SyncMode::Cycle } else { SyncMode::Later };
        let has_body = range.is_some() || installed.is_some();
        if let Some(hard) = ready.hs() {
            let stored = group.raw.store().hard_state();
            if must_sync && (hard.term, hard.vote) != (stored.term, stored.vote) {
                sync = SyncMode::Now;
            }
            group.raw.mut_store().set_hard_state(hard.clone());
            group.commit_unwritten = true;
        }
        if !must_sync && !has_body {
            return false;
        }
        if self.plants.hardstate_without_sync && !has_body {
            sync = SyncMode::Later;
        }
        if installed.is_some() {
            sync = SyncMode::Now;
        }
        self.write_hard(group_index);
        self.layout.close_batch(sync);
        if let Some((first, last, term_last)) = range {
            let chain_last = self.groups[group_index]
                .raw
                .store()
                .position_at(last)
                .expect("appended above")
                .chain;
            let event = RaftEvent::Appended { group: id, first, last, term_last, chain_last };
            self.host.emit(event);
            self.groups[group_index].on_changes_appended(&self.host, &changes);
        }
        self.emit_rolled_segments();
        true
    }

    /// Adds the hard state to the batch.
    fn write_hard(&mut self, group_index: usize) {
        let group = &mut self.groups[group_index];
        let mut hard = group.raw.store().hard_state().clone();
        if self.plants.vote_not_persisted {
            hard.vote = 0;
        }
        self.layout.hard(group.id, &hard);
        group.commit_unwritten = false;
    }

    fn emit_rolled_segments(&mut self) {
        for SegmentRoll { segment, segments, bytes } in self.layout.pending_rolls.drain(..) {
            let bytes_total = bytes;
            self.host.emit(RaftEvent::WalRolled { group: 0, segment, segments, bytes_total });
        }
    }

    /// Writes the commit index if no batch has included it yet. Called at shutdown.
    pub(crate) fn write_commit(&mut self, group_index: usize) {
        if self.groups[group_index].commit_unwritten {
            self.write_hard(group_index);
            self.layout.close_batch(SyncMode::Later);
            self.emit_rolled_segments();
        }
    }

    /// Hands committed entries to the state machine.
    fn commit(&mut self, group_index: usize, ready: &mut Ready) {
        let mut entries = ready.take_committed_entries();
        let group = &mut self.groups[group_index];
        if self.plants.uncommitted_applied {
            entries = group.entries_including_uncommitted(entries);
        }
        let committed = group.raw.raft.raft_log.committed;
        // Uses `!=` rather than `>` so that checks can detect a commit index that decreases.
        if committed != group.committed {
            group.committed = committed;
            if let Some(LogPosition { index, term, chain }) =
                group.raw.store().position_at(committed)
            {
                self.host.emit(RaftEvent::Committed { group: group.id, index, term, chain });
            }
        }
        let Some(last) = entries.last() else { return };
        let mark =
            group.raw.store().position_at(last.index).expect("committed entries are in the log");
        let waiters = group.take_waiters_up_to(mark.index);
        let conf = group.apply_committed_changes(&self.host, &entries);
        if conf.is_some() {
            self.shared.set_members(group_index, &group.membership);
        }
        self.apply_jobs.push(ApplyJob::Entries {
            group: group.id,
            entries,
            position: mark,
            conf,
            waiters,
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
        let plants = self.plants;
        let disk_timeout = self.config.disk_stall_timeout();
        let disk_stalled =
            self.pending_writes.front().is_some_and(|o| self.now.since(o.since) >= disk_timeout);
        let send_vote_requests =
            !disk_stalled && self.groups[group_index].begin_early_vote_request(number, &messages);
        let bug_injected =
            plants.vote_before_fsync || plants.ack_before_fsync || plants.request_before_fsync;
        let send_heartbeat_responses = self.groups[group_index].sends_heartbeat_responses_early();
        if !send_vote_requests && !send_heartbeat_responses && !bug_injected {
            return messages;
        }
        let can_send_now = |m: &Message| match m.get_msg_type() {
            MessageType::MsgRequestVoteResponse => plants.vote_before_fsync,
            // A vote request implies that the sender has voted for itself.
            MessageType::MsgRequestVote => send_vote_requests || plants.request_before_fsync,
            MessageType::MsgAppendResponse => plants.ack_before_fsync,
            MessageType::MsgHeartbeatResponse => send_heartbeat_responses,
            _ => false,
        };
        let (now, later): (Vec<Message>, Vec<Message>) =
            messages.into_iter().partition(can_send_now);
        let ack = self.greatest_ack(group_index, &now);
        self.send_with_ack(group_index, now, ack);
        later
    }

    /// Returns the highest append acknowledgement in `messages`, with the WAL position that it
    /// depends on.
    fn greatest_ack(&self, group_index: usize, messages: &[Message]) -> Option<Ack> {
        let store = self.groups[group_index].raw.store();
        let acks = messages.iter().filter(|m| {
            m.get_msg_type() == MessageType::MsgAppendResponse && !m.reject && m.index > 0
        });
        let ack = |m: &Message| {
            let place = store.wal_location(m.index, m.term)?;
            Some(Ack { term: m.term, index: m.index, to: m.to, location: place })
        };
        acks.filter_map(ack).max_by_key(|a| a.index)
    }

    fn send_with_ack(&mut self, group_index: usize, messages: Vec<Message>, ack: Option<Ack>) {
        if let Some(Ack { term, index, to, location: place }) = ack {
            let wal_segment = place.segment;
            let wal_end = place.end;
            let group = &mut self.groups[group_index];
            // Emit no event for an exact repeat of the previous acknowledgement.
            if std::mem::replace(&mut group.last_ack, (term, index, to)) != (term, index, to) {
                let group = group.id;
                let event = RaftEvent::AppendAcked { group, term, index, to, wal_segment, wal_end };
                self.host.emit(event);
            }
        }
        for message in messages {
            self.queue_message(group_index, message);
        }
    }

    /// Records that all batches up to `seq` are durable.
    pub(crate) fn persisted(&mut self, seq: u64) {
        self.layout.persisted(seq);
        self.written(seq);
    }

    /// Completes the work that was waiting for batches up to `seq`, which now count as stored.
    pub(crate) fn written(&mut self, seq: u64) {
        while self.pending_writes.front().is_some_and(|o| o.seq <= seq) {
            let done = self.pending_writes.pop_front().expect("checked above");
            self.groups[done.group].pending_writes -= 1;
            self.complete(done.group, done.completion);
            self.mark_dirty(done.group);
        }
    }

    fn complete(&mut self, group_index: usize, completes: Completion) {
        match completes {
            Completion::Ready { number, messages, ack, installed } => {
                self.groups[group_index].raw.on_persist_ready(number);
                self.groups[group_index].release_vote_responses(&self.host, self.now, number);
                self.send_with_ack(group_index, messages, ack);
                if let Some(mark) = installed {
                    self.finish_install(group_index, mark);
                }
            }
            Completion::SnapshotRecord(taken) => self.snapshot_durable(group_index, taken),
        }
        self.groups[group_index].update_durable_term();
        self.groups[group_index].finish_sole_voter_election(&self.host);
    }

    /// Finishes installing a peer's snapshot, after which the log restarts. Raft treats the
    /// snapshot as applied immediately. This is safe because the apply task preserves order, and
    /// Raft uses the applied index only for membership changes.
    fn finish_install(&mut self, group_index: usize, mark: LogPosition) {
        let group = &mut self.groups[group_index];
        group.raw.mut_store().set_durable_snapshot(mark);
        // If another snapshot has arrived in the meantime, installation continues.
        group.installing = group.raw.store().snapshot_position() != mark;
        group.advance_applied(mark.index);
        self.compact(group_index);
    }

    /// Handles a local snapshot whose file is complete. It must be recorded in the WAL before
    /// anything is removed.
    pub(crate) fn snapshot_taken(&mut self, taken: CompletedSnapshot) {
        let group_index = self
            .groups
            .binary_search_by_key(&taken.group, |g| g.id)
            .expect("the group is hosted on this node");
        let store = self.groups[group_index].raw.store();
        if taken.mark.index <= store.snapshot_position().index {
            self.replicas[&taken.group].lock().snapshotting = false;
            return;
        }
        self.layout.mark(taken.group, taken.mark, &taken.conf);
        self.layout.close_batch(SyncMode::Now);
        self.emit_rolled_segments();
        let seq = self.layout.seq();
        self.groups[group_index].pending_writes += 1;
        let completes = Completion::SnapshotRecord(taken);
        let since = self.now;
        self.pending_writes.push_back(PendingWrite {
            seq,
            since,
            group: group_index,
            completion: completes,
        });
    }

    fn snapshot_durable(&mut self, group_index: usize, taken: CompletedSnapshot) {
        let CompletedSnapshot { group, mark, conf, bytes, started, serialized } = taken;
        self.replicas[&group].lock().snapshotting = false;
        let state = &mut self.groups[group_index];
        // The state machine had reached this index when it was serialised. Raft must no longer read
        // earlier entries.
        state.applied = state.applied.max(mark.index);
        state.advance_applied(mark.index);
        let store = state.raw.mut_store();
        store.set_durable_snapshot(mark);
        if mark.index > store.snapshot_position().index {
            store.record_snapshot(mark, conf, self.config.keep_entries);
        }
        let took_ns = host::unit::nanos(self.host.now().since(started));
        let serialized_ns = host::unit::nanos(serialized.since(started));
        let index = mark.index;
        let done = RaftEvent::SnapshotFinished { group, index, bytes, took_ns, serialized_ns };
        self.host.emit(done);
        self.compact(group_index);
    }

    /// Removes the segments and snapshots that the group's newest durable snapshot supersedes.
    /// Keeps older snapshots that the apply task may still have to install.
    fn compact(&mut self, group_index: usize) {
        let group = &self.groups[group_index];
        let id = group.id;
        let durable = group.raw.store().durable_snapshot().index;
        let before = durable.min(group.applied);
        let groups = &self.groups;
        let plants = self.plants;
        let durable = |id: u32| match groups.binary_search_by_key(&id, |g| g.id) {
            // Applied state is only in memory, and a restart begins at the snapshot. The `raft`
            // crate's example compacts to the applied index because it stores nothing on disk.
            Ok(group_index) if plants.log_compacted_to_applied => groups[group_index].applied,
            Ok(group_index) => groups[group_index].raw.store().durable_snapshot().index,
            Err(_) => 0,
        };
        if !self.plants.log_never_compacted
            && let Some((first, bytes_removed)) = self.layout.compact(durable)
        {
            self.host.emit(RaftEvent::Compacted { group: 0, first, bytes_removed });
        }
        let _ = self.snapshot_jobs.push(SnapshotJob::Clean { group: id, before });
    }
}
