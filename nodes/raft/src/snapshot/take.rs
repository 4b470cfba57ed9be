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

use host::{Chunks, Class, Host, Memory, Mono, OpenMode, Reservation, Thread, Work, is_full};
use raft::eraftpb::ConfState;
use tokio::sync::Notify;

use super::file::{Image, encode, path};
use super::read::{SnapshotFile, chain_indices};
use crate::apply::{Replica, SharedReplica};
use crate::driver::Input;
use crate::event::RaftEvent;
use crate::log::LogPosition;
use crate::mailbox::Mailbox;
use crate::plants::Plants;
use crate::rope::Reader;

const SNAPSHOT: Class = Class("snapshot");
/// Large files are written in chunks of this size, so that other writers can use the device in
/// between.
const CHUNK_BYTES: u64 = 4 << 20;
/// The buffer size for a streamed snapshot, and the initial buffer size for a `whole` one.
pub(crate) const BUFFER: u64 = 64 << 10;

/// A request to the snapshot task.
pub(crate) enum SnapshotJob {
    /// Take a snapshot of this group now.
    Take { group: u32 },
    /// Remove the group's snapshots before index `before`.
    Clean { group: u32, before: u64 },
}

/// A snapshot whose file is durable under its final name.
#[derive(Debug)]
pub(crate) struct CompletedSnapshot {
    pub(crate) group: u32,
    pub(crate) mark: LogPosition,
    /// The membership at `mark`.
    pub(crate) conf: ConfState,
    pub(crate) bytes: u64,
    pub(crate) started: Mono,
    /// The time when serialisation finished, before anything was written.
    pub(crate) serialized: Mono,
}

/// The snapshot task.
pub(crate) struct Snapshotter {
    pub(crate) host: Host,
    pub(crate) plants: Plants,
    pub(crate) thread: Thread,
    /// Whether the image is built as one object before it is written.
    pub(crate) whole: bool,
    /// Whether new snapshots may be deltas (`incremental`), and whether any snapshot, new or on
    /// disk, may be one (`chained`).
    pub(crate) incremental: bool,
    pub(crate) chained: bool,
    /// Whether a full garbage collection follows each successful snapshot.
    pub(crate) gc_after_snapshot: bool,
    /// Notified whenever a snapshot is written or fails.
    pub(crate) written: Arc<Notify>,
    pub(crate) replicas: BTreeMap<u32, SharedReplica>,
    pub(crate) jobs: Mailbox<SnapshotJob>,
    pub(crate) inbox: Mailbox<Input>,
}

impl Snapshotter {
    /// Processes jobs until the mailbox is closed.
    pub(crate) async fn run(self) {
        let mut batch = Vec::new();
        while self.jobs.take(&mut batch).await {
            for job in batch.drain(..) {
                match job {
                    SnapshotJob::Take { group } => {
                        let input = self.attempt(group).await;
                        let _ = self.inbox.push(input);
                    }
                    SnapshotJob::Clean { group, before } => self.clean(group, before).await,
                }
            }
        }
    }

    async fn attempt(&self, group: u32) -> Input {
        let outcome = self.take(group).await;
        if self.gc_after_snapshot && outcome.is_ok() {
            self.host.memory().collect().await;
        }
        self.replicas[&group].lock().writing = false;
        self.written.notify_one();
        match outcome {
            Ok(taken) => Input::SnapshotTaken(taken),
            Err(error) => {
                self.host.emit(RaftEvent::SnapshotFailed { group, why: failure_code(&error) });
                Input::SnapshotFailed { group }
            }
        }
    }

    async fn take(&self, group: u32) -> io::Result<CompletedSnapshot> {
        let replica = &self.replicas[&group];
        let started = self.host.now();
        let (index, bytes, kind, is_delta) = {
            let replica = replica.lock();
            let delta = self.delta(&replica);
            let is_delta = delta.is_some();
            let bytes = delta.map_or_else(|| replica.machine.size(), |(_, d)| d.data().len());
            (replica.position.index, bytes, replica.machine.serializing(), is_delta)
        };
        self.host.emit(RaftEvent::SnapshotStarted { group, index, bytes });
        let gathering = if is_delta { None } else { replica.lock().machine.gather() };
        if let Some(gathering) = gathering {
            gathering.await?;
        }
        let work = Work { kind, bytes };
        // Injected bug: capturing the state and index at different times gives a fuzzy snapshot,
        // which needs an idempotent log like ZooKeeper's. Here the index covers entries that the
        // state lacks.
        let captured =
            self.plants.snapshot_mark_too_late.then(|| replica.lock().machine.snapshot());
        if captured.is_some() {
            self.host.disk().sync_dir().await?;
        }
        let capture = || {
            let replica = replica.lock();
            let delta = if captured.is_none() { self.delta(&replica) } else { None };
            let whole = || captured.unwrap_or_else(|| replica.machine.snapshot());
            let (since, image) = delta.unwrap_or_else(|| (0, whole()));
            let mark = replica.position;
            let conf = replica.conf.clone();
            (mark, since, encode(group, mark, &conf, (since, &image)), conf)
        };
        let (mark, since, rope, conf) = self.thread.run(work, capture).await;
        let bytes = rope.len();
        let serialized = self.host.now();
        let _image = self.reserve_buffer(bytes)?;
        let target = path(group, mark.index);
        let tmp = format!("{target}.tmp");
        if let Err(error) = self.store(&rope, &tmp, &target).await {
            let _ = self.host.disk().remove(&tmp).await;
            return Err(error);
        }
        replica.lock().record_snapshot_file(since, SnapshotFile { index: mark.index, bytes });
        Ok(CompletedSnapshot { group, mark, conf, bytes, started, serialized })
    }

    /// Returns the index of the newest snapshot and the changes since then, or `None` if the next
    /// snapshot must be full.
    fn delta(&self, replica: &Replica) -> Option<(u64, Image)> {
        let (base, deltas) = replica.links.split_first().filter(|_| self.incremental)?;
        let since = deltas.last().unwrap_or(base).index;
        let deltas_exceed_base = deltas.iter().map(|link| link.bytes).sum::<u64>() > base.bytes;
        if deltas_exceed_base || since >= replica.position.index {
            return None;
        }
        Some((since, replica.machine.delta(since)?))
    }

    /// Reserves the memory needed to write an image of `bytes` bytes.
    fn reserve_buffer(&self, bytes: u64) -> io::Result<Reservation> {
        let memory = self.host.memory();
        if self.whole { reserve_whole_image(&memory, bytes) } else { memory.claim(IMAGE, BUFFER) }
    }

    /// Writes and fsyncs `tmp`, renames it to `target` and fsyncs the directory.
    async fn store(&self, rope: &Chunks, tmp: &str, target: &str) -> io::Result<()> {
        let disk = self.host.disk();
        let file = disk.open(tmp, OpenMode::Fresh).await?;
        let mut reader = Reader::new(rope);
        while reader.left() > 0 {
            let piece = reader
                .rope(CHUNK_BYTES.min(reader.left()))
                .expect("bounded by the remaining length");
            file.append(SNAPSHOT, piece).await?;
        }
        if !self.plants.compact_before_snapshot_durable {
            file.sync(SNAPSHOT).await?;
        }
        disk.rename(tmp, target).await?;
        disk.sync_dir().await
    }

    /// Removes superseded files. If a removal fails, the next boot removes the file.
    async fn clean(&self, group: u32, before: u64) {
        let disk = self.host.disk();
        let mut oldest = path(group, before);
        let prefix = format!("snap/{group}-");
        let names = disk.list(&prefix).await.unwrap_or_default();
        if self.chained && !self.plants.delta_base_forgotten {
            // The oldest retained snapshot may be based on earlier ones.
            let oldest_retained = names.iter().find(|n| **n >= oldest && !n.contains('.'));
            let index = oldest_retained.and_then(|n| n.strip_prefix(&prefix)?.parse().ok());
            let Some(index) = index else { return };
            let Ok(chain) = chain_indices(&disk, group, index).await else { return };
            oldest = path(group, chain[0]);
        }
        for name in names.iter().filter(|n| **n < oldest && !n.contains('.')) {
            let _ = disk.remove(name).await;
        }
    }
}

/// The name of the memory reservations for snapshot images.
const IMAGE: &str = "snapshot_image";

/// Reserves memory for an image built as one object, including the intermediate buffers.
fn reserve_whole_image(memory: &Memory, bytes: u64) -> io::Result<Reservation> {
    let mut buffer = memory.claim(IMAGE, BUFFER)?;
    while buffer.bytes() < bytes {
        // The old buffer is freed only after the new one is allocated.
        buffer = memory.claim(IMAGE, buffer.bytes() * 2)?;
    }
    memory.claim(IMAGE, bytes)
}

/// Maps an error to the `why` code of the `SnapshotFailed` event.
fn failure_code(error: &io::Error) -> u64 {
    match error.kind() {
        io::ErrorKind::OutOfMemory => 1,
        _ if is_full(error) => 2,
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apply::StateMachine;
    use crate::snapshot::read::read;
    use bytes::Bytes;
    use host::Mutex;
    use proptest::prelude::*;
    use std::sync::Arc;
    use test_machine::{TestMachine, poll_once};

    struct ConstantState;

    impl StateMachine for ConstantState {
        fn apply(&mut self, _: u64, _: u64, _: &Bytes, _: &Bytes) -> Bytes {
            Bytes::new()
        }
        fn snapshot(&self) -> Image {
            let mut image = Image::new();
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

    fn snapshotter(machine: &TestMachine) -> Snapshotter {
        let host = machine.host();
        let mark = LogPosition { index: 7, term: 1, chain: 3 };
        let conf = ConfState { voters: vec![1, 2, 3], ..ConfState::default() };
        let mut replica = Replica::new(Box::new(ConstantState), mark, conf, 100);
        assert!(replica.begin_snapshot() && !replica.begin_snapshot());
        Snapshotter {
            whole: false,
            incremental: false,
            chained: false,
            gc_after_snapshot: false,
            written: Arc::default(),
            plants: Plants::default(),
            thread: host.thread("snapshot"),
            host,
            replicas: BTreeMap::from([(1, Arc::new(Mutex::new(replica)))]),
            jobs: Mailbox::new(),
            inbox: Mailbox::new(),
        }
    }

    #[test]
    fn completed_snapshot_survives_power_loss() {
        let mut taken = 0;
        for budget in 0..12 {
            let machine = TestMachine::new().with_budget(budget);
            if poll_once(snapshotter(&machine).take(1)).is_some() {
                taken += 1;
                let file = machine
                    .after(true)
                    .files()
                    .remove(&path(1, 7))
                    .expect("the file has its final name");
                assert!(crate::snapshot::file::decode(&Chunks::from(file)).is_ok());
            }
        }
        assert!(taken > 0);
    }

    #[test]
    fn full_disk_leaves_no_file_and_snapshot_is_retried_soon() {
        let machine = TestMachine::new().with_room(900, 0);
        let snapshotter = snapshotter(&machine);
        let error = poll_once(snapshotter.take(1)).unwrap().unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        assert!(machine.files().is_empty());
        let mut replica = snapshotter.replicas[&1].lock();
        replica.schedule_snapshot_retry(50);
        assert_eq!((replica.snapshotting, replica.next_snapshot), (false, 12));
    }

    #[test]
    fn whole_image_reserves_growing_buffers_and_streamed_image_only_one() {
        let claimed = |machine: &TestMachine| machine.memory_used();
        let bytes = 300_000;
        let machine = TestMachine::new();
        let mut snapshotter = snapshotter(&machine);
        drop(snapshotter.reserve_buffer(bytes).unwrap());
        assert_eq!(claimed(&machine), (0, BUFFER, 0));
        snapshotter.whole = true;
        let image = snapshotter.reserve_buffer(bytes).unwrap();
        // Buffers of 64, 128, 256 and 512 KiB. The last coexists with its predecessor, then with
        // the image.
        assert_eq!(claimed(&machine), (bytes, (512 << 10) + bytes, 0));
        drop(image);
        for (largest, fits) in [(BUFFER, false), (bytes, false), (512 << 10, true)] {
            let machine = TestMachine::new().with_largest(largest);
            let snapshotter = Snapshotter { whole: true, ..self::snapshotter(&machine) };
            assert_eq!(snapshotter.reserve_buffer(bytes).is_ok(), fits, "{largest}");
            assert_eq!(claimed(&machine).0, 0, "all memory is released");
        }
    }

    #[test]
    fn snapshot_reports_out_of_memory_and_gc_follows_success() {
        for (largest, last_event) in [(BUFFER - 1, "snapshot_failed"), (BUFFER, "snapshot_started")]
        {
            let machine = TestMachine::new().with_largest(largest);
            let snapshotter =
                Snapshotter { whole: true, gc_after_snapshot: true, ..snapshotter(&machine) };
            let input = poll_once(snapshotter.attempt(1)).unwrap();
            assert_eq!(matches!(input, Input::SnapshotTaken(_)), largest == BUFFER);
            assert_eq!(
                machine.files().len() as u64,
                machine.memory_used().2,
                "one collection per snapshot"
            );
            assert_eq!(
                (machine.memory_used().0, machine.event_names().pop().unwrap().as_str()),
                (0, last_event)
            );
            assert!(!snapshotter.replicas[&1].lock().writing);
        }
    }

    /// A state machine that maps each key to its last index and value. Keys are never removed.
    #[derive(Clone, Default)]
    struct Keys(Arc<Mutex<BTreeMap<u8, (u64, u8)>>>);

    impl Keys {
        fn image(&self, since: u64) -> Image {
            let mut image = Image::new();
            let keys = self.0.lock();
            for (key, (at, value)) in keys.iter().filter(|(_, (at, _))| *at > since) {
                image.push([&[*key, *value], &at.to_le_bytes()[..]].concat().into());
            }
            image
        }
    }

    impl StateMachine for Keys {
        fn apply(&mut self, index: u64, _: u64, key: &Bytes, value: &Bytes) -> Bytes {
            self.0.lock().insert(key[0], (index, value[0]));
            Bytes::new()
        }
        fn snapshot(&self) -> Image {
            self.image(0)
        }
        fn restore(&mut self, image: Chunks) -> io::Result<()> {
            self.0.lock().clear();
            self.patch(image)
        }
        fn delta(&self, since: u64) -> Option<Image> {
            Some(self.image(since))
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
            self.image(0).data().len()
        }
    }

    fn incremental_snapshotter(machine: &TestMachine) -> (Snapshotter, Keys) {
        let keys = Keys::default();
        let snapshotter = Snapshotter { incremental: true, chained: true, ..snapshotter(machine) };
        {
            let mut replica = snapshotter.replicas[&1].lock();
            (replica.machine, replica.position) = (Box::new(keys.clone()), LogPosition::START);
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
            let mut replica = snapshotter.replicas[&1].lock();
            for key in keys {
                let index = replica.position.index + 1;
                replica.machine.apply(index, 1, &vec![*key].into(), &vec![value].into());
                replica.position = LogPosition { index, term: 1, chain: index };
            }
        }
        poll_once(snapshotter.take(1)).map(|taken| taken.unwrap().mark)
    }

    fn load_state(machine: &TestMachine, mark: LogPosition) -> io::Result<BTreeMap<u8, (u64, u8)>> {
        let mut keys = Keys::default();
        poll_once(read(&machine.host(), 1, mark))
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
            let mark =
                apply_and_snapshot(&snapshotter, if value == 0 { &all } else { &all[..6] }, value)
                    .unwrap();
            assert_eq!(load_state(&machine, mark).unwrap(), *keys.0.lock());
            poll_once(snapshotter.clean(1, mark.index)).unwrap();
            files.push(machine.files().len());
        }
        // The full snapshot is 704 bytes, and each delta 164.
        assert_eq!(files, [1, 2, 3, 4, 5, 6, 1, 2, 3]);
    }

    #[test]
    fn chain_with_torn_or_missing_file_is_rejected() {
        let machine = TestMachine::new();
        let snapshotter = incremental_snapshotter(&machine).0;
        let marks =
            [0, 1, 2].map(|value| apply_and_snapshot(&snapshotter, &[value, 9], value).unwrap());
        assert_eq!(machine.files().len(), 3);
        assert!(load_state(&machine, marks[2]).is_ok());
        let wrong = LogPosition { chain: 77, ..marks[2] };
        assert_eq!(load_state(&machine, wrong).unwrap_err().kind(), io::ErrorKind::InvalidData);
        for (name, bytes) in machine.files() {
            for damage in [Some(bytes.len() - 1), Some(bytes.len() / 2), None] {
                let machine = machine.after(false);
                match damage {
                    Some(len) => machine.put(&name, &bytes[..len]),
                    None => drop(poll_once(machine.host().disk().remove(&name)).unwrap()),
                }
                let error = load_state(&machine, marks[2]).unwrap_err();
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
            let machine = TestMachine::new().with_budget(budget);
            let (snapshotter, keys) = incremental_snapshotter(&machine);
            let mut marked = None;
            for (round, value) in rounds {
                let Some(mark) = self::apply_and_snapshot(&snapshotter, &round, value) else { break };
                marked = Some((mark, keys.0.lock().clone()));
                if poll_once(snapshotter.clean(1, mark.index)).is_none() {
                    break;
                }
            }
            if let Some((mark, state)) = marked {
                prop_assert_eq!(load_state(&machine.after(power_loss), mark).unwrap(), state);
            }
        }
    }
}
