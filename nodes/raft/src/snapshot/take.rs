//! Snapshot creation. Serialisation runs *on the configured thread*. With
//! `snapshot_thread = "raft"` it blocks the thread that responds to heartbeats, which is the cause
//! of snapshot starvation. When that work finishes, the state and index are captured together under
//! the replica's lock. The file is then written next to the old one, fsynced and renamed, and only
//! then recorded in the log. A snapshot that fails (for lack of disk space or memory, or otherwise)
//! leaves no file and is retried after a tenth of the interval.
//!
//! With `snapshot_kind = "incremental"`, a file holds the changes since the previous snapshot, and
//! its bases are kept. Once the deltas are larger in total than the last full snapshot, the next
//! snapshot is full again. The files that it supersedes are removed once it is recorded in the log.
//!
//! With `snapshot_form = "whole"`, the image is built as one object, as in .NET's
//! `SerializeToUtf8Bytes`. A buffer doubles when it is full, the old buffer lives until it is
//! copied, and the result is a final copy of the exact size.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use host::{
    Chunks, Host, IoClass, Memory, Mono, OpenMode, Reservation, Thread, Work, is_disk_full,
};
use raft::eraftpb::ConfState;
use tokio::sync::Notify;

use super::file::{SnapshotImage, encode_snapshot_file, snapshot_path};
use super::read::{SnapshotFile, snapshot_chain_indices};
use crate::apply::{ReplicaState, SharedReplica};
use crate::audit::RaftAudit;
use crate::driver::DriverInput;
use crate::event::RaftEvent;
use crate::log::LogPosition;
use crate::mailbox::Mailbox;
use crate::plants::InjectedBugs;
use crate::rope::RopeReader;

const SNAPSHOT_IO_CLASS: IoClass = IoClass("snapshot");
/// Large files are written in chunks of this size, so that other writers can use the device in
/// between.
const WRITE_CHUNK_BYTES: u64 = 4 << 20;
/// The buffer size for a streamed snapshot, and the initial buffer size for a `whole` one.
pub(crate) const SNAPSHOT_BUFFER_BYTES: u64 = 64 << 10;

/// A request to the snapshot task.
pub(crate) enum SnapshotJob {
    /// Take a snapshot of this group now.
    Take { group: u32 },
    /// Remove the group's snapshots before index `before_index`.
    RemoveOld { group: u32, before_index: u64 },
}

/// A snapshot whose file is durable under its final name.
#[derive(Debug)]
pub(crate) struct CompletedSnapshot {
    pub(crate) group: u32,
    pub(crate) position: LogPosition,
    /// The membership at `position`.
    pub(crate) conf_state: ConfState,
    pub(crate) file_len: u64,
    pub(crate) started_at: Mono,
    /// The time when serialisation finished, before anything was written.
    pub(crate) serialized_at: Mono,
}

/// The snapshot task.
pub(crate) struct Snapshotter {
    pub(crate) host: Host,
    pub(crate) injected_bugs: InjectedBugs,
    pub(crate) thread: Thread,
    /// Whether the image is built as one object before it is written.
    pub(crate) buffers_whole_image: bool,
    /// Whether new snapshots may be deltas.
    pub(crate) incremental: bool,
    /// Whether any snapshot, new or on disk, may be a delta.
    pub(crate) may_have_deltas: bool,
    /// Whether a full garbage collection follows each successful snapshot.
    pub(crate) heap_gc_after_snapshot: bool,
    /// Notified whenever a snapshot is written or fails.
    pub(crate) attempt_done_notify: Arc<Notify>,
    pub(crate) replica_states: BTreeMap<u32, SharedReplica>,
    pub(crate) jobs: Mailbox<SnapshotJob>,
    pub(crate) driver_inbox: Mailbox<DriverInput>,
}

impl Snapshotter {
    /// Processes jobs until the mailbox is closed.
    pub(crate) async fn run(self) {
        let mut batch = Vec::new();
        while self.jobs.recv_all(&mut batch).await {
            for job in batch.drain(..) {
                match job {
                    SnapshotJob::Take { group } => {
                        let input = self.attempt_snapshot(group).await;
                        let _ = self.driver_inbox.push(input);
                    }
                    SnapshotJob::RemoveOld { group, before_index } => {
                        self.remove_superseded(group, before_index).await
                    }
                }
            }
        }
    }

    async fn attempt_snapshot(&self, group: u32) -> DriverInput {
        let outcome = self.take_snapshot(group).await;
        if self.heap_gc_after_snapshot && outcome.is_ok() {
            self.host.memory().collect().await;
        }
        self.replica_states[&group].lock().is_writing_snapshot = false;
        self.attempt_done_notify.notify_one();
        match outcome {
            Ok(snapshot) => DriverInput::SnapshotTaken(snapshot),
            Err(error) => {
                self.host
                    .emit(RaftEvent::SnapshotFailed { group, why: snapshot_failure_code(&error) });
                DriverInput::SnapshotFailed { group }
            }
        }
    }

    async fn take_snapshot(&self, group: u32) -> io::Result<CompletedSnapshot> {
        let replica = &self.replica_states[&group];
        let started_at = self.host.now();
        let (index, bytes, kind, is_delta) = {
            let replica = replica.lock();
            let delta = self.next_delta(&replica);
            let is_delta = delta.is_some();
            let bytes = delta.map_or_else(|| replica.state_machine.size(), |(_, d)| d.data().len());
            (replica.applied_position.index, bytes, replica.state_machine.serializing(), is_delta)
        };
        self.host.emit(RaftEvent::SnapshotStarted { group, index, bytes });
        let gathering = if is_delta { None } else { replica.lock().state_machine.gather() };
        if let Some(gathering) = gathering {
            gathering.await?;
        }
        let work = Work { kind, bytes };
        // Injected bug: capturing the state and index at different times gives a fuzzy snapshot,
        // which needs an idempotent log like ZooKeeper's. Here the index covers entries that the
        // state lacks.
        let captured = self
            .injected_bugs
            .snapshot_mark_too_late
            .then(|| replica.lock().state_machine.snapshot());
        if captured.is_some() {
            self.host.disk().sync_dir().await?;
        }
        let capture = || {
            let replica = replica.lock();
            let delta = if captured.is_none() { self.next_delta(&replica) } else { None };
            let whole = || captured.unwrap_or_else(|| replica.state_machine.snapshot());
            let (since, image) = delta.unwrap_or_else(|| (0, whole()));
            let log_position = replica.applied_position;
            let conf = replica.conf_state.clone();
            (
                log_position,
                since,
                encode_snapshot_file(group, log_position, &conf, (since, &image)),
                conf,
            )
        };
        let (position, since, chunks, conf_state) = self.thread.run_job(work, capture).await;
        let file_len = chunks.len();
        let serialized_at = self.host.now();
        let _image = self.reserve_buffer(file_len)?;
        let target = snapshot_path(group, position.index);
        let tmp = format!("{target}.tmp");
        let base = (since > 0).then(|| snapshot_path(group, since));
        if let Err(error) = self.write_atomically(&chunks, &tmp, &target, base).await {
            let _ = self.host.disk().remove(&tmp).await;
            return Err(error);
        }
        replica
            .lock()
            .record_snapshot_file(since, SnapshotFile { last_index: position.index, file_len });
        Ok(CompletedSnapshot { group, position, conf_state, file_len, started_at, serialized_at })
    }

    /// Returns the index of the newest snapshot and the changes since then, or `None` if the next
    /// snapshot must be full.
    fn next_delta(&self, replica: &ReplicaState) -> Option<(u64, SnapshotImage)> {
        let (base, deltas) = replica.snapshot_files.split_first().filter(|_| self.incremental)?;
        let since = deltas.last().unwrap_or(base).last_index;
        let deltas_exceed_base =
            deltas.iter().map(|link| link.file_len).sum::<u64>() > base.file_len;
        if deltas_exceed_base || since >= replica.applied_position.index {
            return None;
        }
        Some((since, replica.state_machine.delta(since)?))
    }

    /// Reserves the memory needed to write an image of `bytes` bytes.
    fn reserve_buffer(&self, bytes: u64) -> io::Result<Reservation> {
        let memory = self.host.memory();
        if self.buffers_whole_image {
            reserve_whole_image(&memory, bytes)
        } else {
            memory.reserve(IMAGE_MEMORY_LABEL, SNAPSHOT_BUFFER_BYTES)
        }
    }

    /// Writes and fsyncs `tmp`, renames it to `target` and fsyncs the directory.
    async fn write_atomically(
        &self,
        chunks: &Chunks,
        tmp: &str,
        target: &str,
        base: Option<String>,
    ) -> io::Result<()> {
        let disk = self.host.disk();
        let file = disk.open(tmp, OpenMode::Fresh).await?;
        let mut reader = RopeReader::new(chunks);
        while reader.left() > 0 {
            let piece = reader
                .take_rope(WRITE_CHUNK_BYTES.min(reader.left()))
                .expect("bounded by the remaining length");
            file.append(SNAPSHOT_IO_CLASS, piece).await?;
        }
        if !self.injected_bugs.compact_before_snapshot_durable {
            file.sync(SNAPSHOT_IO_CLASS).await?;
        }
        self.host.emit(RaftAudit::SnapshotNamed { path: target.to_string(), base });
        disk.rename(tmp, target).await?;
        disk.sync_dir().await
    }

    /// Removes superseded files. If a removal fails, the next boot removes the file.
    async fn remove_superseded(&self, group: u32, before: u64) {
        if self.injected_bugs.snapshots_never_removed {
            return;
        }
        let disk = self.host.disk();
        let mut oldest = snapshot_path(group, before);
        let prefix = format!("snap/{group}-");
        let names = disk.list(&prefix).await.unwrap_or_default();
        if self.may_have_deltas && !self.injected_bugs.delta_base_forgotten {
            // The oldest retained snapshot may be based on earlier ones.
            let oldest_retained = names.iter().find(|n| **n >= oldest && !n.contains('.'));
            let index = oldest_retained.and_then(|n| n.strip_prefix(&prefix)?.parse().ok());
            let Some(index) = index else { return };
            let Ok(chain) = snapshot_chain_indices(&disk, group, index).await else { return };
            oldest = snapshot_path(group, chain[0]);
        }
        for name in names.iter().filter(|n| **n < oldest && !n.contains('.')) {
            self.host.emit(RaftAudit::SnapshotDeleting { path: name.clone() });
            let _ = disk.remove(name).await;
        }
    }
}

/// The name of the memory reservations for snapshot images.
const IMAGE_MEMORY_LABEL: &str = "snapshot_image";

/// Reserves memory for an image built as one object, including the intermediate buffers.
fn reserve_whole_image(memory: &Memory, bytes: u64) -> io::Result<Reservation> {
    let mut buffer = memory.reserve(IMAGE_MEMORY_LABEL, SNAPSHOT_BUFFER_BYTES)?;
    while buffer.bytes() < bytes {
        // The old buffer is freed only after the new one is allocated.
        buffer = memory.reserve(IMAGE_MEMORY_LABEL, buffer.bytes() * 2)?;
    }
    memory.reserve(IMAGE_MEMORY_LABEL, bytes)
}

/// Maps an error to the `why` code of the `SnapshotFailed` event.
fn snapshot_failure_code(error: &io::Error) -> u64 {
    match error.kind() {
        io::ErrorKind::OutOfMemory => 1,
        _ if is_disk_full(error) => 2,
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apply::StateMachine;
    use crate::snapshot::read::load_snapshot;
    use bytes::Bytes;
    use host::Mutex;
    use proptest::prelude::*;
    use std::sync::Arc;
    use test_machine::{TestMachine, poll_once};

    struct ConstantStateMachine;

    impl StateMachine for ConstantStateMachine {
        fn apply(&mut self, _: u64, _: u64, _: &Bytes, _: &Bytes) -> Bytes {
            Bytes::new()
        }
        fn snapshot(&self) -> SnapshotImage {
            let mut image = SnapshotImage::new();
            image.push(vec![5; 1000].into());
            image
        }
        fn restore(&mut self, _: Chunks) -> io::Result<()> {
            Ok(())
        }
        fn state_hash(&self) -> u64 {
            0
        }
        fn size(&self) -> u64 {
            1000
        }
    }

    fn test_snapshotter(machine: &TestMachine) -> Snapshotter {
        let host = machine.boot();
        let position = LogPosition { index: 7, term: 1, chain_hash: 3 };
        let conf = ConfState { voters: vec![1, 2, 3], ..ConfState::default() };
        let mut replica = ReplicaState::new(Box::new(ConstantStateMachine), position, conf, 100);
        assert!(replica.try_begin_snapshot() && !replica.try_begin_snapshot());
        Snapshotter {
            buffers_whole_image: false,
            incremental: false,
            may_have_deltas: false,
            heap_gc_after_snapshot: false,
            attempt_done_notify: Arc::default(),
            injected_bugs: InjectedBugs::default(),
            thread: host.thread("snapshot"),
            host,
            replica_states: BTreeMap::from([(1, Arc::new(Mutex::new(replica)))]),
            jobs: Mailbox::new(),
            driver_inbox: Mailbox::new(),
        }
    }

    #[test]
    fn completed_snapshot_survives_power_loss() {
        let mut taken = 0;
        for budget in 0..12 {
            let machine = TestMachine::new().with_disk_hang_after(budget);
            if poll_once(test_snapshotter(&machine).take_snapshot(1)).is_some() {
                taken += 1;
                let file = machine
                    .after_crash(true)
                    .files()
                    .remove(&snapshot_path(1, 7))
                    .expect("the file has its final name");
                assert!(crate::snapshot::file::decode_snapshot_file(&Chunks::from(file)).is_ok());
            }
        }
        assert!(taken > 0);
    }

    #[test]
    fn full_disk_leaves_no_file_and_snapshot_is_retried_soon() {
        let machine = TestMachine::new().with_free_space(900, 0);
        let snapshotter = test_snapshotter(&machine);
        let error = poll_once(snapshotter.take_snapshot(1)).unwrap().unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        assert!(machine.files().is_empty());
        let mut replica = snapshotter.replica_states[&1].lock();
        replica.schedule_snapshot_retry(50);
        assert_eq!((replica.is_snapshotting, replica.next_snapshot_index), (false, 12));
    }

    #[test]
    fn whole_image_reserves_growing_buffers_and_streamed_image_only_one() {
        let claimed = |machine: &TestMachine| machine.memory_used();
        let bytes = 300_000;
        let machine = TestMachine::new();
        let mut snapshotter = test_snapshotter(&machine);
        drop(snapshotter.reserve_buffer(bytes).unwrap());
        assert_eq!(claimed(&machine), (0, SNAPSHOT_BUFFER_BYTES, 0));
        snapshotter.buffers_whole_image = true;
        let image = snapshotter.reserve_buffer(bytes).unwrap();
        // Buffers of 64, 128, 256 and 512 KiB. The last coexists with its predecessor, then with
        // the image.
        assert_eq!(claimed(&machine), (bytes, (512 << 10) + bytes, 0));
        drop(image);
        for (largest, fits) in [(SNAPSHOT_BUFFER_BYTES, false), (bytes, false), (512 << 10, true)] {
            let machine = TestMachine::new().with_max_allocation(largest);
            let snapshotter =
                Snapshotter { buffers_whole_image: true, ..self::test_snapshotter(&machine) };
            assert_eq!(snapshotter.reserve_buffer(bytes).is_ok(), fits, "{largest}");
            assert_eq!(claimed(&machine).0, 0, "all memory is released");
        }
    }

    #[test]
    fn snapshot_reports_out_of_memory_and_gc_follows_success() {
        for (largest, last_event) in [
            (SNAPSHOT_BUFFER_BYTES - 1, "snapshot_failed"),
            (SNAPSHOT_BUFFER_BYTES, "snapshot_named"),
        ] {
            let machine = TestMachine::new().with_max_allocation(largest);
            let snapshotter = Snapshotter {
                buffers_whole_image: true,
                heap_gc_after_snapshot: true,
                ..test_snapshotter(&machine)
            };
            let input = poll_once(snapshotter.attempt_snapshot(1)).unwrap();
            assert_eq!(
                matches!(input, DriverInput::SnapshotTaken(_)),
                largest == SNAPSHOT_BUFFER_BYTES
            );
            assert_eq!(
                machine.files().len() as u64,
                machine.memory_used().2,
                "one collection per snapshot"
            );
            assert_eq!(
                (machine.memory_used().0, machine.event_names().pop().unwrap().as_str()),
                (0, last_event)
            );
            assert!(!snapshotter.replica_states[&1].lock().is_writing_snapshot);
        }
    }

    /// A state machine that maps each key to its last index and value. Keys are never removed.
    #[derive(Clone, Default)]
    struct KeyValueStateMachine(Arc<Mutex<BTreeMap<u8, (u64, u8)>>>);

    impl KeyValueStateMachine {
        fn image_since(&self, since: u64) -> SnapshotImage {
            let mut image = SnapshotImage::new();
            let keys = self.0.lock();
            for (key, (at, value)) in keys.iter().filter(|(_, (at, _))| *at > since) {
                image.push([&[*key, *value], &at.to_le_bytes()[..]].concat().into());
            }
            image
        }
    }

    impl StateMachine for KeyValueStateMachine {
        fn apply(&mut self, index: u64, _: u64, key: &Bytes, value: &Bytes) -> Bytes {
            self.0.lock().insert(key[0], (index, value[0]));
            Bytes::new()
        }
        fn snapshot(&self) -> SnapshotImage {
            self.image_since(0)
        }
        fn restore(&mut self, image: Chunks) -> io::Result<()> {
            self.0.lock().clear();
            self.patch(image)
        }
        fn delta(&self, since: u64) -> Option<SnapshotImage> {
            Some(self.image_since(since))
        }
        fn patch(&mut self, delta: Chunks) -> io::Result<()> {
            for item in delta.to_bytes().chunks(10) {
                let at = u64::from_le_bytes(item[2..].try_into().unwrap());
                self.0.lock().insert(item[0], (at, item[1]));
            }
            Ok(())
        }
        fn state_hash(&self) -> u64 {
            0
        }
        fn size(&self) -> u64 {
            self.image_since(0).data().len()
        }
    }

    fn incremental_snapshotter(machine: &TestMachine) -> (Snapshotter, KeyValueStateMachine) {
        let keys = KeyValueStateMachine::default();
        let snapshotter =
            Snapshotter { incremental: true, may_have_deltas: true, ..test_snapshotter(machine) };
        {
            let mut replica = snapshotter.replica_states[&1].lock();
            (replica.state_machine, replica.applied_position) =
                (Box::new(keys.clone()), LogPosition::START);
        }
        (snapshotter, keys)
    }

    /// Applies one entry per key, then takes a snapshot as if the log recorded it.
    fn apply_and_snapshot(
        snapshotter: &Snapshotter,
        keys: &[u8],
        value: u8,
    ) -> Option<LogPosition> {
        {
            let mut replica = snapshotter.replica_states[&1].lock();
            for key in keys {
                let index = replica.applied_position.index + 1;
                replica.state_machine.apply(index, 1, &vec![*key].into(), &vec![value].into());
                replica.applied_position = LogPosition { index, term: 1, chain_hash: index };
            }
        }
        poll_once(snapshotter.take_snapshot(1)).map(|snapshot| snapshot.unwrap().position)
    }

    fn load_snapshot_state(
        machine: &TestMachine,
        position: LogPosition,
    ) -> io::Result<BTreeMap<u8, (u64, u8)>> {
        let mut keys = KeyValueStateMachine::default();
        poll_once(load_snapshot(&machine.boot(), 1, position))
            .expect("completes without blocking")?
            .restore(&mut keys)?;
        Ok(keys.0.lock().clone())
    }

    #[test]
    fn snapshots_are_deltas_until_they_exceed_the_full_size() {
        let machine = TestMachine::new();
        let (snapshotter, keys) = incremental_snapshotter(&machine);
        let all: Vec<u8> = (0..60).collect();
        let mut files = Vec::new();
        for value in 0..9 {
            let position =
                apply_and_snapshot(&snapshotter, if value == 0 { &all } else { &all[..6] }, value)
                    .unwrap();
            assert_eq!(load_snapshot_state(&machine, position).unwrap(), *keys.0.lock());
            poll_once(snapshotter.remove_superseded(1, position.index)).unwrap();
            files.push(machine.files().len());
        }
        // The full snapshot is 704 bytes, and each delta 164.
        assert_eq!(files, [1, 2, 3, 4, 5, 6, 1, 2, 3]);
    }

    #[test]
    fn chain_with_torn_or_missing_file_is_rejected() {
        let machine = TestMachine::new();
        let snapshotter = incremental_snapshotter(&machine).0;
        let positions =
            [0, 1, 2].map(|value| apply_and_snapshot(&snapshotter, &[value, 9], value).unwrap());
        assert_eq!(machine.files().len(), 3);
        assert!(load_snapshot_state(&machine, positions[2]).is_ok());
        let wrong = LogPosition { chain_hash: 77, ..positions[2] };
        assert_eq!(
            load_snapshot_state(&machine, wrong).unwrap_err().kind(),
            io::ErrorKind::InvalidData
        );
        for (name, bytes) in machine.files() {
            for damage in [Some(bytes.len() - 1), Some(bytes.len() / 2), None] {
                let machine = machine.after_crash(false);
                match damage {
                    Some(len) => machine.create_durable_file(&name, &bytes[..len]),
                    None => drop(poll_once(machine.boot().disk().remove(&name)).unwrap()),
                }
                let error = load_snapshot_state(&machine, positions[2]).unwrap_err();
                assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{name}: {error}");
            }
        }
    }

    proptest! {
        #[test]
        fn last_recorded_chain_restores_after_crash_at_any_point(
            rounds in prop::collection::vec((prop::collection::vec(0u8..40, 1..20), 0u8..), 1..9),
            budget in 0u64..120,
            power_loss in any::<bool>(),
        ) {
            let machine = TestMachine::new().with_disk_hang_after(budget);
            let (snapshotter, keys) = incremental_snapshotter(&machine);
            let mut marked = None;
            for (round, value) in rounds {
                let Some(position) = self::apply_and_snapshot(&snapshotter, &round, value) else { break };
                marked = Some((position, keys.0.lock().clone()));
                if poll_once(snapshotter.remove_superseded(1, position.index)).is_none() {
                    break;
                }
            }
            if let Some((position, state)) = marked {
                prop_assert_eq!(load_snapshot_state(&machine.after_crash(power_loss), position).unwrap(), state);
            }
        }
    }
}
