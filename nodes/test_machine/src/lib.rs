//! A fake host backend for testing a node's disk I/O. Its files are in memory, and it tracks which
//! data is durable. A test can limit disk space and memory, delay fsyncs, and set a budget of disk
//! operations after which the disk blocks forever. Everything else completes immediately, so a
//! future either completes on its first poll or stays pending. The network only delivers scripted
//! messages from a peer, and tasks cannot be spawned.
//!
//! A power loss discards everything that was not fsynced, except for prefixes that the caller
//! chooses: one of each file's changes, optionally ending in garbage, and one of the directory
//! changes.
//!
//! # Example
//!
//! A new file whose directory was not fsynced survives a process crash, but not a power loss:
//!
//! ```
//! use host::{IoClass, OpenMode};
//! use test_machine::{LOSE_ALL, TestMachine, poll_once};
//!
//! let machine = TestMachine::new();
//! let host = machine.boot();
//! let write = async {
//!     let file = host.disk().open("log", OpenMode::Fresh).await?;
//!     file.append(IoClass("log"), b"entry".to_vec().into()).await?;
//!     file.sync(IoClass("log")).await
//! };
//! poll_once(write).expect("the disk does not block")?;
//!
//! assert_eq!(machine.after_loss(None).files()["log"], b"entry");
//! assert!(machine.after_loss(Some(LOSE_ALL)).files().is_empty());
//! # Ok::<(), std::io::Error>(())
//! ```

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, ErrorKind};
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};

use host::backend::{
    Backend, BoxFuture, CloseMode, ConnId, FileId, ListenerId, MemoryOp, Op, OpOutput, TaskId,
    ThreadId, Ticket,
};
use host::{Chunks, Event, Host, IoClass, Mono, OpenMode, TrySendError, Wall};

#[derive(Clone, Default)]
struct Inode {
    contents: Vec<u8>,
    durable_contents: Vec<u8>,
}

#[derive(Clone, Default)]
struct TestMachineState {
    inodes: Vec<Inode>,
    dir_entries: BTreeMap<String, usize>,
    /// The directory as it was before each change since the last `sync_dir`, oldest first.
    dir_undo_log: Vec<BTreeMap<String, usize>>,
    open_files: BTreeMap<FileId, usize>,
    last_handle_id: u64,
    now_ns: u64,
    /// Whether time advances only by `set_now`, rather than by sleeping.
    clock_frozen: bool,
    free_space: u64,
    /// The disk space that each sleep frees, in bytes.
    freed_per_sleep: u64,
    disk_op_budget: u64,
    syncs_until_failure: u64,
    blocks_fsyncs: bool,
    /// The largest allocation that succeeds, in bytes.
    max_allocation: u64,
    reservations: BTreeMap<u64, u64>,
    peak_reserved_memory: u64,
    gc_count: u64,
    /// Messages from the peer that have not been received yet.
    incoming_messages: VecDeque<Chunks>,
    boot_count: u64,
    injected_bug: Option<&'static str>,
    /// The name and text of each emitted event.
    events: Vec<(String, String)>,
    synced_file_names: Vec<String>,
    /// The number of durable bytes that were overwritten in place.
    durable_bytes_overwritten: u64,
    cpu_work_by_kind: BTreeMap<&'static str, (u64, u64)>,
}

enum BackendOpState {
    Completed(io::Result<OpOutput>),
    HeldFsync(Op),
    BlockedForever,
}

/// The fake machine. Clones share its state.
#[derive(Clone)]
pub struct TestMachine(Arc<Mutex<(TestMachineState, BTreeMap<Ticket, BackendOpState>)>>);

/// Selects how much unsynced data survives a power loss. The numbers may have any size, and are
/// reduced modulo the number of possibilities.
#[derive(Clone, Copy, Debug)]
pub struct PowerLoss {
    /// How many unsynced directory changes (creates, renames, unlinks) survive.
    pub names: u64,
    /// How many unsynced bytes of each file survive.
    pub bytes: u64,
    /// Whether the last surviving bytes are corrupted.
    pub garbage: bool,
}

/// A power loss that discards everything that was not fsynced.
pub const LOSE_ALL: PowerLoss = PowerLoss { names: 0, bytes: 0, garbage: false };

impl Default for TestMachine {
    fn default() -> TestMachine {
        TestMachine::new()
    }
}

impl TestMachine {
    /// Creates a machine with an empty disk.
    pub fn new() -> TestMachine {
        let max_allocation = u64::MAX;
        TestMachine::from_state(TestMachineState { max_allocation, ..TestMachineState::default() })
    }

    /// Creates a machine from `state`, with unlimited disk space, disk operations and successful
    /// fsyncs.
    fn from_state(state: TestMachineState) -> TestMachine {
        let unlimited = u64::MAX;
        let state = TestMachineState {
            free_space: unlimited,
            disk_op_budget: unlimited,
            syncs_until_failure: unlimited,
            ..state
        };
        TestMachine(Arc::new(Mutex::new((state, BTreeMap::new()))))
    }

    fn lock(&self) -> MutexGuard<'_, (TestMachineState, BTreeMap<Ticket, BackendOpState>)> {
        self.0.lock().unwrap()
    }

    fn update_state(&self, change: impl FnOnce(&mut TestMachineState)) -> TestMachine {
        change(&mut self.lock().0);
        self.clone()
    }

    /// Boots the machine and returns its `Host`.
    pub fn boot(&self) -> Host {
        self.lock().0.boot_count += 1;
        Host::new(Arc::new(self.clone()))
    }

    /// Allows `budget` more disk operations, after which they block forever.
    pub fn with_disk_hang_after(&self, budget: u64) -> TestMachine {
        self.update_state(|state| state.disk_op_budget = budget)
    }

    /// Sets the free disk space to `free` bytes. Each sleep frees another `freed_per_sleep` bytes.
    /// Only appends use space, and only removing a file frees it.
    pub fn with_free_space(&self, free: u64, freed_per_sleep: u64) -> TestMachine {
        self.update_state(|state| {
            (state.free_space, state.freed_per_sleep) = (free, freed_per_sleep)
        })
    }

    /// Lets `count` more fsyncs succeed. The next one then fails once with `StorageFull`.
    pub fn with_fsync_failure_after(&self, count: u64) -> TestMachine {
        self.update_state(|state| state.syncs_until_failure = count)
    }

    /// Makes memory reservations larger than `bytes` fail.
    pub fn with_max_allocation(&self, bytes: u64) -> TestMachine {
        self.update_state(|state| state.max_allocation = bytes)
    }

    /// Enables the injected bug `name`.
    pub fn with_injected_bug(&self, name: &'static str) -> TestMachine {
        self.update_state(|state| state.injected_bug = Some(name))
    }

    /// While `hold` is true, fsyncs stay pending.
    pub fn hold_syncs(&self, hold: bool) {
        self.lock().0.blocks_fsyncs = hold;
    }

    /// Queues messages from the peer. Once they are consumed, receiving blocks forever.
    pub fn queue_incoming(&self, frames: &[&Chunks]) {
        self.lock().0.incoming_messages.extend(frames.iter().map(|frame| (*frame).clone()));
    }

    /// Stops sleeps from advancing the clock, so that only `set_now` does.
    pub fn freeze_clock(&self) {
        self.lock().0.clock_frozen = true;
    }

    /// Sets the monotonic clock, in nanoseconds.
    pub fn set_now(&self, now: u64) {
        self.lock().0.now_ns = now;
    }

    /// Returns the machine as it is after a process crash or, if `power_loss` is set, after losing
    /// all unsynced data.
    pub fn after_crash(&self, power_loss: bool) -> TestMachine {
        self.after_loss(power_loss.then_some(LOSE_ALL))
    }

    /// Returns the machine as it is after the power loss `loss`, or after a process crash if that
    /// is `None`.
    pub fn after_loss(&self, loss: Option<PowerLoss>) -> TestMachine {
        let mut state = self.lock().0.clone();
        (state.open_files, state.blocks_fsyncs) = (BTreeMap::new(), false);
        (state.events, state.synced_file_names) = (Vec::new(), Vec::new());
        if let Some(loss) = loss {
            let keep = loss.names as usize % (state.dir_undo_log.len() + 1);
            if let Some(names) = state.dir_undo_log.get(keep) {
                state.dir_entries = names.clone();
            }
            state.inodes.iter_mut().for_each(|inode| inode.apply_power_loss(loss));
            state.dir_undo_log = Vec::new();
        }
        TestMachine::from_state(state)
    }

    /// Returns the contents of all files, by name.
    pub fn files(&self) -> BTreeMap<String, Vec<u8>> {
        let state = &self.lock().0;
        state
            .dir_entries
            .iter()
            .map(|(n, i)| (n.clone(), state.inodes[*i].contents.clone()))
            .collect()
    }

    /// Creates a durable file.
    pub fn create_durable_file(&self, name: &str, bytes: &[u8]) {
        let state = &mut self.lock().0;
        state.inodes.push(Inode { contents: bytes.to_vec(), durable_contents: bytes.to_vec() });
        state.dir_entries.insert(name.to_string(), state.inodes.len() - 1);
        state.dir_undo_log.clear();
    }

    /// Returns the names of the emitted events, plus `aborted` for each aborted connection.
    pub fn event_names(&self) -> Vec<String> {
        self.lock().0.events.iter().map(|(name, _)| name.clone()).collect()
    }

    /// Returns the texts of the emitted events.
    pub fn event_texts(&self) -> Vec<String> {
        self.lock().0.events.iter().map(|(_, text)| text.clone()).collect()
    }

    /// Returns the names of the fsynced files, in order.
    pub fn synced_files(&self) -> Vec<String> {
        self.lock().0.synced_file_names.clone()
    }

    /// Returns how many durable bytes were overwritten in place.
    pub fn overwritten_bytes(&self) -> u64 {
        self.lock().0.durable_bytes_overwritten
    }

    /// Returns how often CPU work of this kind was charged, and its total bytes.
    pub fn cpu_work_count_and_bytes(&self, kind: &'static str) -> (u64, u64) {
        self.lock().0.cpu_work_by_kind.get(kind).copied().unwrap_or_default()
    }

    /// Returns the reserved bytes, their peak, and the number of garbage collections.
    pub fn memory_used(&self) -> (u64, u64, u64) {
        let state = &self.lock().0;
        (state.reservations.values().sum(), state.peak_reserved_memory, state.gc_count)
    }
}

/// Polls a future once. Returns its output, or `None` if it is pending.
pub fn poll_once<T>(work: impl Future<Output = T>) -> Option<T> {
    match pin!(work).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(out) => Some(out),
        Poll::Pending => None,
    }
}

impl Inode {
    fn apply_power_loss(&mut self, loss: PowerLoss) {
        let durable_len = self.durable_contents.len();
        let len = self.contents.len();
        let is_append_only = self.contents.starts_with(&self.durable_contents);
        if is_append_only {
            let keep = durable_len + (loss.bytes % (len - durable_len + 1) as u64) as usize;
            self.contents.truncate(keep);
            if loss.garbage {
                let from = durable_len.max(keep.saturating_sub(7));
                self.contents[from..].iter_mut().for_each(|b| *b ^= 0x5a);
            }
        } else if loss.bytes.is_multiple_of(2) {
            self.contents = self.durable_contents.clone();
        }
        self.durable_contents = self.contents.clone();
    }
}

impl TestMachineState {
    fn inode(&mut self, file: FileId) -> &mut Inode {
        let inode = self.open_files[&file];
        &mut self.inodes[inode]
    }

    fn record_dir_undo(&mut self) {
        self.dir_undo_log.push(self.dir_entries.clone());
    }

    fn open_file(&mut self, path: String, mode: OpenMode) -> io::Result<OpOutput> {
        let inode = match self.dir_entries.get(&path) {
            Some(inode) => *inode,
            None if mode == OpenMode::Existing => return Err(ErrorKind::NotFound.into()),
            None => {
                self.record_dir_undo();
                self.inodes.push(Inode::default());
                self.dir_entries.insert(path, self.inodes.len() - 1);
                self.inodes.len() - 1
            }
        };
        if mode == OpenMode::Fresh {
            self.free_space =
                self.free_space.saturating_add(self.inodes[inode].contents.len() as u64);
            self.inodes[inode].contents.clear();
        }
        self.last_handle_id += 1;
        self.open_files.insert(self.last_handle_id, inode);
        Ok(OpOutput::File(self.last_handle_id))
    }

    fn append(&mut self, file: FileId, data: &Chunks) -> io::Result<OpOutput> {
        self.free_space = self.free_space.checked_sub(data.len()).ok_or(ErrorKind::StorageFull)?;
        let inode = self.inode(file);
        let at = inode.contents.len() as u64;
        inode.contents.extend_from_slice(&data.to_bytes());
        Ok(OpOutput::Number(at))
    }

    fn sync(&mut self, file: FileId) -> io::Result<OpOutput> {
        if self.syncs_until_failure == 0 {
            self.syncs_until_failure = u64::MAX;
            return Err(ErrorKind::StorageFull.into());
        }
        self.syncs_until_failure -= 1;
        let inode = self.open_files[&file];
        self.inodes[inode].durable_contents = self.inodes[inode].contents.clone();
        let name = self.dir_entries.iter().find(|(_, i)| **i == inode);
        self.synced_file_names.push(name.map_or_else(String::new, |(name, _)| name.clone()));
        Ok(OpOutput::Unit)
    }

    fn execute_disk_op(&mut self, op: Op) -> io::Result<OpOutput> {
        match op {
            Op::Open { path, mode } => self.open_file(path, mode),
            Op::Append { file, data, .. } => self.append(file, &data),
            Op::ReadAt { file, offset, len } => {
                let bytes = &self.inode(file).contents;
                let end = (offset + len).min(bytes.len() as u64);
                let begin = offset.min(end);
                Ok(OpOutput::Data(bytes[begin as usize..end as usize].to_vec().into()))
            }
            Op::WriteAt { file, extents, .. } => {
                for (at, data) in extents {
                    let at = at as usize;
                    let data = data.to_bytes();
                    let durable = self.inode(file).durable_contents.len();
                    self.durable_bytes_overwritten +=
                        durable.saturating_sub(at).min(data.len()) as u64;
                    let contents = &mut self.inode(file).contents;
                    contents.resize(contents.len().max(at + data.len()), 0);
                    contents[at..at + data.len()].copy_from_slice(&data);
                }
                Ok(OpOutput::Unit)
            }
            Op::Sync { file, .. } => self.sync(file),
            Op::SyncDir => {
                self.dir_undo_log.clear();
                Ok(OpOutput::Unit)
            }
            Op::Rename { from, to } => {
                self.record_dir_undo();
                let inode = self.dir_entries.remove(&from).ok_or(ErrorKind::NotFound)?;
                self.dir_entries.insert(to, inode);
                Ok(OpOutput::Unit)
            }
            Op::Remove { path } => {
                self.record_dir_undo();
                let inode = self.dir_entries.remove(&path).ok_or(ErrorKind::NotFound)?;
                self.free_space =
                    self.free_space.saturating_add(self.inodes[inode].contents.len() as u64);
                Ok(OpOutput::Unit)
            }
            Op::List { prefix } => {
                let names = self.dir_entries.keys().filter(|name| name.starts_with(&prefix));
                Ok(OpOutput::Names(names.cloned().collect()))
            }
            Op::Truncate { file, len } => {
                self.inode(file).contents.resize(len as usize, 0);
                Ok(OpOutput::Unit)
            }
            Op::Len { file } => Ok(OpOutput::Number(self.inode(file).contents.len() as u64)),
            Op::Space => Ok(OpOutput::Number(self.free_space)),
            other => panic!("{other:?} is not a disk operation"),
        }
    }
}

impl Backend for TestMachine {
    fn name(&self) -> &str {
        "n1"
    }

    fn submit(&self, op: Op) -> Ticket {
        let mut locked = self.lock();
        let state = &mut locked.0;
        let outcome = match op {
            Op::Hold { work, .. } => {
                let sum = state.cpu_work_by_kind.entry(work.kind).or_default();
                *sum = (sum.0 + 1, sum.1 + work.bytes);
                BackendOpState::Completed(Ok(OpOutput::Unit))
            }
            Op::Block { .. } => BackendOpState::BlockedForever,
            Op::Collect => {
                state.gc_count += 1;
                BackendOpState::Completed(Ok(OpOutput::Unit))
            }
            Op::Listen { .. } => BackendOpState::Completed(Ok(OpOutput::Number(0))),
            Op::Dial { .. } => BackendOpState::Completed(Ok(OpOutput::Conn(0, "n2".to_string()))),
            Op::Recv { .. } => match state.incoming_messages.pop_front() {
                Some(frame) => BackendOpState::Completed(Ok(OpOutput::Frame(Some(frame)))),
                None => BackendOpState::BlockedForever,
            },
            Op::Sleep { until } if state.clock_frozen && until.0 > state.now_ns => {
                BackendOpState::BlockedForever
            }
            Op::Sleep { until } => {
                state.now_ns = until.0.max(state.now_ns);
                state.free_space = state.free_space.saturating_add(state.freed_per_sleep);
                BackendOpState::Completed(Ok(OpOutput::Unit))
            }
            _ if state.disk_op_budget == 0 => BackendOpState::BlockedForever,
            op @ Op::Sync { .. } if state.blocks_fsyncs => BackendOpState::HeldFsync(op),
            op => {
                state.disk_op_budget -= 1;
                BackendOpState::Completed(state.execute_disk_op(op))
            }
        };
        state.last_handle_id += 1;
        let ticket = state.last_handle_id;
        locked.1.insert(ticket, outcome);
        ticket
    }

    fn poll(&self, ticket: Ticket, _: &mut Context<'_>) -> Poll<io::Result<OpOutput>> {
        let mut locked = self.lock();
        let holds = locked.0.blocks_fsyncs;
        match locked.1.remove(&ticket) {
            Some(BackendOpState::Completed(outcome)) => Poll::Ready(outcome),
            Some(BackendOpState::HeldFsync(op)) if !holds => {
                Poll::Ready(locked.0.execute_disk_op(op))
            }
            Some(pending) => {
                locked.1.insert(ticket, pending);
                Poll::Pending
            }
            None => Poll::Pending,
        }
    }

    fn forget(&self, _: Ticket) {}

    fn now(&self) -> Mono {
        Mono(self.lock().0.now_ns)
    }

    fn wall(&self) -> Wall {
        Wall(0)
    }

    fn thread(&self, _: &'static str) -> ThreadId {
        0
    }

    fn parks(&self) -> bool {
        false
    }

    fn spawn(&self, _: ThreadId, what: &'static str, _: BoxFuture) -> TaskId {
        panic!("cannot spawn {what}: the test machine does not run tasks")
    }

    fn cancel(&self, _: TaskId) {}

    fn try_send(&self, _: ConnId, _: IoClass, _: Chunks) -> Result<(), TrySendError> {
        Err(TrySendError::Closed)
    }

    fn close(&self, _: ConnId, mode: CloseMode) {
        if mode == CloseMode::Abort {
            self.lock().0.events.push(("aborted".to_string(), "aborted".to_string()));
        }
    }

    fn close_file(&self, file: FileId) {
        self.lock().0.open_files.remove(&file);
    }

    fn close_listener(&self, _: ListenerId) {}

    fn draw_key(&self, _: &'static str, key: u64) -> [u8; 32] {
        let mut out = [7; 32];
        out[..8].copy_from_slice(&key.to_be_bytes());
        out[8..16].copy_from_slice(&self.lock().0.boot_count.to_be_bytes());
        out
    }

    fn memory(&self, op: MemoryOp) -> io::Result<u64> {
        let mut locked = self.lock();
        let state = &mut locked.0;
        match op {
            MemoryOp::Claim { bytes, .. } | MemoryOp::Resize { bytes, .. }
                if bytes > state.max_allocation =>
            {
                return Err(ErrorKind::OutOfMemory.into());
            }
            MemoryOp::Claim { bytes, .. } => {
                state.last_handle_id += 1;
                state.reservations.insert(state.last_handle_id, bytes);
                state.peak_reserved_memory =
                    state.peak_reserved_memory.max(state.reservations.values().sum());
                return Ok(state.last_handle_id);
            }
            MemoryOp::Resize { claim, bytes } => {
                state.reservations.insert(claim, bytes);
                state.peak_reserved_memory =
                    state.peak_reserved_memory.max(state.reservations.values().sum());
            }
            MemoryOp::Release { claim } => drop(state.reservations.remove(&claim)),
            MemoryOp::Allocate { .. } | MemoryOp::Used => {}
        }
        Ok(state.reservations.values().sum())
    }

    fn emit(&self, event: &dyn Event) {
        self.lock().0.events.push((event.word().to_string(), event.text()));
    }

    fn planted(&self, name: &'static str) -> bool {
        self.lock().0.injected_bug == Some(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn growing_reservation_is_limited_and_counts_towards_the_peak() {
        let machine = TestMachine::new().with_max_allocation(100);
        let mut reservation = machine.boot().memory().reserve("buffer", 10).unwrap();
        reservation.resize(100).unwrap();
        assert_eq!(reservation.resize(101).unwrap_err().kind(), ErrorKind::OutOfMemory);
        reservation.resize(20).unwrap();
        let (reserved, peak, _) = machine.memory_used();
        assert_eq!((reserved, peak), (20, 100));
    }
}
