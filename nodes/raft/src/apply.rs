//! The apply task. It receives committed entries in batches, applies them to the state machine in
//! order, and sends the responses to the proposers. One lock guards both the state machine and its
//! log position, so a snapshot always captures a consistent pair.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use host::{Chunks, Host, Mutex, Reservation, Thread, Work};
use raft::eraftpb::{ConfState, Entry};
use tokio::sync::Notify;

use crate::chain::BODY_CRC_LEN;
use crate::driver::DriverInput;
use crate::event::RaftEvent;
use crate::format::unknown_format_error;
use crate::log::LogPosition;
use crate::mailbox::Mailbox;
use crate::members::{decode_conf_change, is_conf_change};
use crate::plants::InjectedBugs;
use crate::responder::Responder;
use crate::snapshot::file::SnapshotImage;
use crate::snapshot::read::{SnapshotFile, load_snapshot};
use crate::snapshot::take::SnapshotJob;
use crate::{Applied, ProposeError};

/// Asynchronous work that a state machine still has to do, on the apply thread and on disk.
pub type StateMachineFuture = Pin<Box<dyn Future<Output = io::Result<()>> + Send>>;

/// The replicated state machine. It must be deterministic: the same entries produce the same state
/// on every host.
pub trait StateMachine: Send {
    /// Returns whether this version of the program recognises the command. An unknown command stops
    /// the node before any entry of its batch is applied.
    fn knows(&self, context: &[u8]) -> bool {
        let _ = context;
        true
    }
    /// Executes one command and returns the response for its proposer.
    fn apply(&mut self, index: u64, term: u64, context: &Bytes, data: &Bytes) -> Bytes;
    /// Returns the full state. Large values are shared, not copied.
    fn snapshot(&self) -> SnapshotImage;
    /// Replaces the state with an image returned by `snapshot`.
    fn restore(&mut self, image: Chunks) -> io::Result<()>;
    /// Returns the changes since the entry at index `since` was applied, sharing large values.
    /// Returns `None` if they are not available and a full snapshot is needed.
    fn delta(&self, since: u64) -> Option<SnapshotImage> {
        let _ = since;
        None
    }
    /// Applies changes returned by `delta`. The current state must be exactly the state at that
    /// call's `since` index.
    fn patch(&mut self, delta: Chunks) -> io::Result<()> {
        drop(delta);
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Returns a hash of the state. Equal states must have equal hashes.
    fn state_hash(&self) -> u64;
    /// Returns the number of bytes that a snapshot will serialise.
    fn size(&self) -> u64;
    /// Returns whether responses to proposers are delayed until the future from `settle` completes.
    fn settles(&self) -> bool {
        false
    }
    /// Returns the remaining work for everything applied or restored since the last call. If the
    /// future fails, the node stops.
    fn settle(&mut self) -> Option<StateMachineFuture> {
        None
    }
    /// Returns the `Work` kind used for serialising a snapshot.
    fn serializing(&self) -> &'static str {
        "snapshot_serialize"
    }
    /// Returns a future that reads the data needed for a snapshot, if any. If it fails, the
    /// snapshot fails.
    fn gather(&self) -> Option<StateMachineFuture> {
        None
    }
}

/// A state machine with no state, for applications that need only the log.
pub struct Stateless;

impl StateMachine for Stateless {
    fn apply(&mut self, _: u64, _: u64, _: &Bytes, _: &Bytes) -> Bytes {
        Bytes::new()
    }

    fn snapshot(&self) -> SnapshotImage {
        SnapshotImage::new()
    }

    fn restore(&mut self, _: Chunks) -> io::Result<()> {
        Ok(())
    }

    fn state_hash(&self) -> u64 {
        0
    }

    fn size(&self) -> u64 {
        0
    }
}

/// The callback of a proposal.
pub(crate) type ProposalResponder = Responder<Applied>;

/// A proposal that is in the log and is waiting to be applied.
pub(crate) struct PendingProposal {
    pub(crate) index: u64,
    pub(crate) term: u64,
    /// The context of the proposed entry, which begins with the CRC-32 of its body.
    pub(crate) context: Bytes,
    pub(crate) size_bytes: u64,
    pub(crate) reply: ProposalResponder,
}

/// A state machine and the position of the last entry applied to it.
pub(crate) struct ReplicaState {
    pub(crate) state_machine: Box<dyn StateMachine>,
    pub(crate) applied_position: LogPosition,
    pub(crate) conf_state: ConfState,
    /// A snapshot is being taken.
    pub(crate) is_snapshotting: bool,
    /// The file of the snapshot in progress has not been written yet.
    pub(crate) is_writing_snapshot: bool,
    /// The index at which the next snapshot is due.
    pub(crate) next_snapshot_index: u64,
    /// The files of the newest snapshot, oldest first.
    pub(crate) snapshot_files: Vec<SnapshotFile>,
    /// The memory reserved for a peer's snapshot until it is restored, if it is loaded whole.
    pub(crate) restore_memory: Option<Reservation>,
}

impl ReplicaState {
    /// Creates a replica whose state machine is at the given log position.
    pub(crate) fn new(
        state_machine: Box<dyn StateMachine>,
        applied_position: LogPosition,
        conf_state: ConfState,
        next_snapshot_index: u64,
    ) -> ReplicaState {
        ReplicaState {
            state_machine,
            applied_position,
            conf_state,
            is_snapshotting: false,
            is_writing_snapshot: false,
            next_snapshot_index,
            snapshot_files: Vec::new(),
            restore_memory: None,
        }
    }

    /// Records a newly written snapshot file: a full snapshot if `since` is 0, otherwise a delta.
    /// Ignores the file if a peer's snapshot has superseded it.
    pub(crate) fn record_snapshot_file(&mut self, since: u64, link: SnapshotFile) {
        let last = self.snapshot_files.last().map_or(0, |link| link.last_index);
        if since == 0 && link.last_index >= last {
            self.snapshot_files = vec![link];
        } else if since > 0 && since == last {
            self.snapshot_files.push(link);
        }
    }

    /// Marks a snapshot as started. Returns false if one is already in progress.
    pub(crate) fn try_begin_snapshot(&mut self) -> bool {
        let started = !self.is_snapshotting;
        (self.is_snapshotting, self.is_writing_snapshot) =
            (true, self.is_writing_snapshot || started);
        started
    }

    /// Schedules a retry of a failed snapshot after a tenth of the snapshot interval. An immediate
    /// retry may be just as costly and fail again, and waiting a full interval lets the log grow.
    pub(crate) fn schedule_snapshot_retry(&mut self, every: u64) {
        self.is_snapshotting = false;
        self.next_snapshot_index =
            self.next_snapshot_index.min(self.applied_position.index + (every / 10).max(1));
    }
}

pub(crate) type SharedReplica = Arc<Mutex<ReplicaState>>;

/// A job for the apply task.
pub(crate) enum ApplyJob {
    /// Applies committed entries that end at `end_position`. `proposals` are the proposals with an
    /// index in that range. `new_conf_state` is the new membership, if it changed.
    CommittedEntries {
        group: u32,
        entries: Vec<Entry>,
        end_position: LogPosition,
        new_conf_state: Option<ConfState>,
        proposals: Vec<PendingProposal>,
    },
    /// Replaces the state with the snapshot file for `position`.
    InstallSnapshot { group: u32, position: LogPosition },
}

impl ApplyJob {
    fn group(&self) -> u32 {
        match self {
            ApplyJob::CommittedEntries { group, .. } | ApplyJob::InstallSnapshot { group, .. } => {
                *group
            }
        }
    }
}

/// The apply task.
pub(crate) struct Applier {
    pub(crate) host: Host,
    pub(crate) injected_bugs: InjectedBugs,
    pub(crate) thread: Thread,
    pub(crate) replicas: BTreeMap<u32, SharedReplica>,
    /// `snapshot_every` and this host's offset in it.
    pub(crate) snapshot_schedule: SnapshotSchedule,
    pub(crate) jobs: Mailbox<ApplyJob>,
    pub(crate) snapshot_jobs: Mailbox<SnapshotJob>,
    pub(crate) driver_inbox: Mailbox<DriverInput>,
    /// Whether a read in any group is waiting for the state machine.
    pub(crate) has_waiting_reads: Arc<AtomicBool>,
    /// Notified after each snapshot is written. `None` if entries are applied during snapshots.
    pub(crate) snapshot_written_notify: Option<Arc<Notify>>,
}

/// Snapshots are due at indices where `index % interval_entries == index_remainder`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SnapshotSchedule {
    pub(crate) interval_entries: u64,
    pub(crate) index_remainder: u64,
}

impl SnapshotSchedule {
    /// Returns the first index after `index` at which a snapshot is due.
    pub(crate) fn next_after(self, index: u64) -> u64 {
        assert!(self.index_remainder < self.interval_entries);
        let next = index + 1;
        next + (self.interval_entries + self.index_remainder - next % self.interval_entries)
            % self.interval_entries
    }
}

impl Applier {
    /// Runs jobs until the mailbox is closed or a fatal error occurs.
    pub(crate) async fn run(self) {
        let mut batch = Vec::new();
        let mut reports = Vec::new();
        while self.jobs.recv_all(&mut batch).await {
            for job in batch.drain(..) {
                if let Some(written) = &self.snapshot_written_notify {
                    self.wait_for_snapshot(job.group(), written, &mut reports).await;
                }
                let report = match job {
                    ApplyJob::CommittedEntries {
                        group,
                        entries,
                        end_position,
                        new_conf_state,
                        proposals,
                    } => match self
                        .apply_and_respond(
                            group,
                            &entries,
                            (end_position, new_conf_state),
                            proposals,
                        )
                        .await
                    {
                        Ok(()) => DriverInput::Applied { group, index: end_position.index },
                        Err(error) => DriverInput::FatalError(error),
                    },
                    ApplyJob::InstallSnapshot { group, position } => {
                        match self.install_snapshot(group, position).await {
                            Ok(()) => DriverInput::Applied { group, index: position.index },
                            Err(error) => DriverInput::FatalError(error),
                        }
                    }
                };
                let fatal = matches!(report, DriverInput::FatalError(_));
                reports.push(report);
                if fatal {
                    return self.report_to_driver(&mut reports);
                }
                if self.injected_bugs.neutral_yield_between_jobs {
                    self.thread.yield_now().await;
                }
            }
            self.report_to_driver(&mut reports);
        }
    }

    /// Reports progress to the consensus loop. Raft does not need the applied index promptly, so
    /// the loop is woken only for an error or a waiting read.
    fn report_to_driver(&self, reports: &mut Vec<DriverInput>) {
        let failed = reports.iter().any(|r| matches!(r, DriverInput::FatalError(_)));
        self.driver_inbox
            .push_all_wake_if(reports, || failed || self.has_waiting_reads.load(Ordering::SeqCst));
    }

    /// Waits while a snapshot of the group is being written, as DotNext's applier does.
    async fn wait_for_snapshot(
        &self,
        group: u32,
        written: &Notify,
        reports: &mut Vec<DriverInput>,
    ) {
        while self.replicas[&group].lock().is_writing_snapshot {
            self.report_to_driver(reports);
            written.notified().await;
        }
    }

    /// Applies entries. If `StateMachine::settles` is true, responds to the proposers only after
    /// `settle` completes.
    async fn apply_and_respond(
        &self,
        group: u32,
        entries: &[Entry],
        (position, conf): (LogPosition, Option<ConfState>),
        waiters: Vec<PendingProposal>,
    ) -> io::Result<()> {
        self.check_entry_formats(group, entries)?;
        let mut deferred = Vec::new();
        let (due, settling) =
            self.apply_entries(group, entries, (position, conf), waiters, &mut deferred);
        if let Some(settling) = settling {
            settling.await?;
        }
        deferred
            .drain(..)
            .for_each(|(reply, outcome): (ProposalResponder, _)| reply.respond(outcome));
        if due {
            let _ = self.snapshot_jobs.push(SnapshotJob::Take { group });
        }
        Ok(())
    }

    /// Fails if any entry is unknown to this version of the program.
    fn check_entry_formats(&self, group: u32, entries: &[Entry]) -> io::Result<()> {
        let replica = self.replicas[&group].lock();
        let is_known = |entry: &&Entry| match entry.context.get(BODY_CRC_LEN..) {
            _ if is_conf_change(entry) => decode_conf_change(entry).is_some(),
            Some(context) => replica.state_machine.knows(context),
            None => true,
        };
        match entries.iter().find(|entry| !is_known(entry)) {
            Some(entry) => {
                Err(unknown_format_error(format!("entry {} of group {group}", entry.index)))
            }
            None => Ok(()),
        }
    }

    /// Applies entries under a single lock. Returns whether a snapshot is due, and the state
    /// machine's remaining work. Responses that must wait for that work are added to `deferred`.
    fn apply_entries(
        &self,
        group: u32,
        entries: &[Entry],
        (position, conf): (LogPosition, Option<ConfState>),
        waiters: Vec<PendingProposal>,
        deferred: &mut Vec<(ProposalResponder, Result<Applied, ProposeError>)>,
    ) -> (bool, Option<StateMachineFuture>) {
        let mut replica = self.replicas[&group].lock();
        assert_eq!(
            replica.applied_position.index + 1,
            entries[0].index,
            "entries are applied once, in order"
        );
        let settles = replica.state_machine.settles();
        let mut waiters = waiters.into_iter().peekable();
        for entry in entries {
            let is_command = entry.context.len() >= BODY_CRC_LEN && !is_conf_change(entry);
            let reply = if is_command {
                let context = entry.context.slice(BODY_CRC_LEN..);
                replica.state_machine.apply(entry.index, entry.term, &context, &entry.data)
            } else {
                Bytes::new()
            };
            while let Some(waiter) = waiters.next_if(|w| w.index <= entry.index) {
                // After a leader change, the index alone does not identify a proposal. See the
                // section on clients in the "Students' Guide to Raft".
                let same_term =
                    waiter.term == entry.term || self.injected_bugs.answer_by_index_alone;
                let outcome = match waiter.index == entry.index {
                    true if same_term => {
                        assert!(
                            waiter.context == entry.context,
                            "a proposer gets the result of its own entry"
                        );
                        Ok(Applied { index: entry.index, term: entry.term, reply: reply.clone() })
                    }
                    // A different entry was applied at this index, so the proposal never will be.
                    true => Err(ProposeError::Dropped),
                    false => Err(ProposeError::Stopped),
                };
                match settles {
                    true => deferred.push((waiter.reply, outcome)),
                    false => waiter.reply.respond(outcome),
                }
            }
        }
        replica.applied_position = position;
        if let Some(conf) = conf {
            replica.conf_state = conf;
        }
        let state_hash = replica.state_machine.state_hash();
        let due = position.index >= replica.next_snapshot_index && replica.try_begin_snapshot();
        if due {
            replica.next_snapshot_index = self.snapshot_schedule.next_after(position.index);
        }
        let settling = replica.state_machine.settle();
        drop(replica);
        let first = entries[0].index;
        let last = position.index;
        let chain = position.chain_hash;
        self.host.emit(RaftEvent::Applied { group, first, last, chain, state_hash });
        (due, settling)
    }

    async fn install_snapshot(&self, group: u32, position: LogPosition) -> io::Result<()> {
        let mut snapshot = load_snapshot(&self.host, group, position).await?;
        let work = Work { kind: "snapshot_restore", bytes: snapshot.total_image_bytes() };
        let replica = &self.replicas[&group];
        let restore = || {
            let mut replica = replica.lock();
            (replica.conf_state, replica.restore_memory) =
                (std::mem::take(&mut snapshot.conf_state), None);
            replica.snapshot_files = std::mem::take(&mut snapshot.chain_files);
            snapshot.restore(&mut *replica.state_machine)?;
            replica.applied_position = position;
            replica.next_snapshot_index = self.snapshot_schedule.next_after(position.index);
            io::Result::Ok(replica.state_machine.state_hash())
        };
        let state_hash = self.thread.run_job(work, restore).await?;
        let settling = replica.lock().state_machine.settle();
        if let Some(settling) = settling {
            settling.await?;
        }
        let LogPosition { index, term, chain_hash: chain } = position;
        self.host.emit(RaftEvent::SnapshotInstalled { group, index, term, chain, state_hash });
        Ok(())
    }
}

/// Reserves memory for restoring a snapshot in one piece. Emits `RestoreFailed` if there is not
/// enough.
pub(crate) fn reserve_restore_memory(
    host: &Host,
    (group, index): (u32, u64),
    bytes: u64,
) -> io::Result<Reservation> {
    host.memory().reserve("snapshot_restore", bytes).inspect_err(|_| {
        host.emit(RaftEvent::RestoreFailed { group, index, bytes });
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chain::prefix_with_crc;
    use raft::eraftpb::EntryType;
    use std::pin::pin;
    use std::task::{Context, Waker};
    use test_machine::{TestMachine, poll_once};

    #[test]
    fn snapshots_are_due_at_the_hosts_offset() {
        let schedule = SnapshotSchedule { interval_entries: 100, index_remainder: 30 };
        assert_eq!([0, 29, 30, 129, 130].map(|i| schedule.next_after(i)), [30, 30, 130, 130, 230]);
        let equal = SnapshotSchedule { interval_entries: 100, index_remainder: 0 };
        assert_eq!([0, 99, 100].map(|i| equal.next_after(i)), [100, 100, 200]);
    }

    struct NoopStateMachine;

    impl StateMachine for NoopStateMachine {
        fn knows(&self, context: &[u8]) -> bool {
            context != b"later"
        }
        fn apply(&mut self, _: u64, _: u64, _: &Bytes, _: &Bytes) -> Bytes {
            Bytes::new()
        }
        fn snapshot(&self) -> SnapshotImage {
            SnapshotImage::new()
        }
        fn restore(&mut self, _: Chunks) -> io::Result<()> {
            Ok(())
        }
        fn state_hash(&self) -> u64 {
            0
        }
        fn size(&self) -> u64 {
            0
        }
    }

    fn test_applier(replica: &SharedReplica, written: Option<Arc<Notify>>) -> Applier {
        let host = TestMachine::new().boot();
        Applier {
            thread: host.thread("apply"),
            host,
            injected_bugs: InjectedBugs::default(),
            replicas: BTreeMap::from([(1, replica.clone())]),
            snapshot_schedule: SnapshotSchedule { interval_entries: 1000, index_remainder: 0 },
            jobs: Mailbox::new(),
            snapshot_jobs: Mailbox::new(),
            driver_inbox: Mailbox::new(),
            has_waiting_reads: Arc::default(),
            snapshot_written_notify: written,
        }
    }

    #[test]
    fn unknown_entry_stops_the_node_before_its_batch_is_applied() {
        let command = |context: &[u8]| (EntryType::EntryNormal, prefix_with_crc(context, 0));
        let change = (EntryType::EntryConfChange, Bytes::new());
        for (unknown, expected_applied) in
            [(command(b"later"), 1), (change, 1), (command(b"now"), 4)]
        {
            let replica = ReplicaState::new(
                Box::new(NoopStateMachine),
                LogPosition::START,
                ConfState::default(),
                1000,
            );
            let replica = Arc::new(Mutex::new(replica));
            let applier = test_applier(&replica, None);
            let jobs = applier.jobs.clone();
            let inbox = applier.driver_inbox.clone();
            let mut last_index = 0;
            for batch in [vec![command(b"1")], vec![command(b"2"), unknown], vec![command(b"4")]] {
                let entry = |(kind, context)| {
                    last_index += 1;
                    let mut entry =
                        Entry { index: last_index, term: 1, context, ..Entry::default() };
                    entry.set_entry_type(kind);
                    entry
                };
                let entries = batch.into_iter().map(entry).collect();
                let end_position =
                    LogPosition { index: last_index, term: 1, chain_hash: last_index };
                let proposals = Vec::new();
                let job = ApplyJob::CommittedEntries {
                    group: 1,
                    entries,
                    end_position,
                    new_conf_state: None,
                    proposals,
                };
                assert!(jobs.push(job).is_ok());
            }
            let ended = poll_once(applier.run()).is_some();
            assert_eq!(
                (ended, replica.lock().applied_position.index),
                (expected_applied == 1, expected_applied)
            );
            let last = inbox.try_recv_all().pop();
            match last {
                Some(DriverInput::FatalError(why)) if ended => assert_eq!(
                    why.to_string(),
                    "entry 3 of group 1: another version of the program wrote it, in a format that \
                     this one does not read: run that version"
                ),
                last => {
                    assert!(!ended && matches!(last, Some(DriverInput::Applied { index: 4, .. })))
                }
            }
        }
    }

    #[test]
    fn apply_waits_for_snapshot_write_when_configured() {
        for waits in [false, true] {
            let mut replica = ReplicaState::new(
                Box::new(NoopStateMachine),
                LogPosition::START,
                ConfState::default(),
                1000,
            );
            assert!(replica.try_begin_snapshot());
            let replica = Arc::new(Mutex::new(replica));
            let written = Arc::new(Notify::new());
            let applier = test_applier(&replica, waits.then(|| written.clone()));
            let entries = vec![Entry { index: 1, term: 1, ..Entry::default() }];
            let end_position = LogPosition { index: 1, term: 1, chain_hash: 1 };
            let proposals = Vec::new();
            let job = ApplyJob::CommittedEntries {
                group: 1,
                entries,
                end_position,
                new_conf_state: None,
                proposals,
            };
            assert!(applier.jobs.push(job).is_ok());
            let mut task = pin!(applier.run());
            let mut poll = || {
                let _ = task.as_mut().poll(&mut Context::from_waker(Waker::noop()));
                replica.lock().applied_position.index
            };
            assert_eq!(poll(), u64::from(!waits));
            replica.lock().is_writing_snapshot = false;
            written.notify_one();
            assert_eq!(poll(), 1);
        }
    }
}
