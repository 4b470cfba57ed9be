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
//! use host::{Class, OpenMode};
//! use test_machine::{LOSE_ALL, TestMachine, poll_once};
//!
//! let machine = TestMachine::new();
//! let host = machine.host();
//! let write = async {
//!     let file = host.disk().open("log", OpenMode::Fresh).await?;
//!     file.append(Class("log"), b"entry".to_vec().into()).await?;
//!     file.sync(Class("log")).await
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
    Backend, BoxFuture, Close, ConnId, Done, FileId, ListenerId, MemoryOp, Op, TaskId, ThreadId,
    Ticket,
};
use host::{Chunks, Class, Event, Host, Mono, OpenMode, TrySendError, Wall};

#[derive(Clone, Default)]
struct Inode {
    bytes: Vec<u8>,
    durable: Vec<u8>,
}

#[derive(Clone, Default)]
struct State {
    inodes: Vec<Inode>,
    names: BTreeMap<String, usize>,
    /// The directory as it was before each change since the last `sync_dir`, oldest first.
    journal: Vec<BTreeMap<String, usize>>,
    open: BTreeMap<FileId, usize>,
    last_id: u64,
    now: u64,
    /// Whether time advances only by `set_now`, rather than by sleeping.
    clock_frozen: bool,
    free_space: u64,
    /// The disk space that each sleep frees, in bytes.
    freed_per_sleep: u64,
    op_budget: u64,
    syncs_until_failure: u64,
    holds_syncs: bool,
    /// The largest allocation that succeeds, in bytes.
    max_allocation: u64,
    reservations: BTreeMap<u64, u64>,
    peak_reserved: u64,
    collections: u64,
    /// Messages from the peer that have not been received yet.
    arriving: VecDeque<Chunks>,
    boots: u64,
    injected_bug: Option<&'static str>,
    /// The name and text of each emitted event.
    events: Vec<(String, String)>,
    synced: Vec<String>,
    /// The number of durable bytes that were overwritten in place.
    overwritten: u64,
    work: BTreeMap<&'static str, (u64, u64)>,
}

enum Outcome {
    Ready(io::Result<Done>),
    Held(Op),
    Never,
}

/// The fake machine. Clones share its state.
#[derive(Clone)]
pub struct TestMachine(Arc<Mutex<(State, BTreeMap<Ticket, Outcome>)>>);

/// Selects how much unsynced data survives a power loss. The numbers may have any size, and are
/// reduced modulo the number of possibilities.
#[derive(Clone, Copy, Debug)]
pub struct Loss {
    /// How many unsynced directory changes (creates, renames, unlinks) survive.
    pub names: u64,
    /// How many unsynced bytes of each file survive.
    pub bytes: u64,
    /// Whether the last surviving bytes are corrupted.
    pub garbage: bool,
}

/// A power loss that discards everything that was not fsynced.
pub const LOSE_ALL: Loss = Loss { names: 0, bytes: 0, garbage: false };

impl Default for TestMachine {
    fn default() -> TestMachine {
        TestMachine::new()
    }
}

impl TestMachine {
    /// Creates a machine with an empty disk.
    pub fn new() -> TestMachine {
        let max_allocation = u64::MAX;
        TestMachine::from_state(State { max_allocation, ..State::default() })
    }

    /// Creates a machine from `state`, with unlimited disk space, disk operations and successful
    /// fsyncs.
    fn from_state(state: State) -> TestMachine {
        let unlimited = u64::MAX;
        let state = State {
            free_space: unlimited,
            op_budget: unlimited,
            syncs_until_failure: unlimited,
            ..state
        };
        TestMachine(Arc::new(Mutex::new((state, BTreeMap::new()))))
    }

    fn lock(&self) -> MutexGuard<'_, (State, BTreeMap<Ticket, Outcome>)> {
        self.0.lock().unwrap()
    }

    fn with(&self, change: impl FnOnce(&mut State)) -> TestMachine {
        change(&mut self.lock().0);
        self.clone()
    }

    /// Boots the machine and returns its `Host`.
    pub fn host(&self) -> Host {
        self.lock().0.boots += 1;
        Host::new(Arc::new(self.clone()))
    }

    /// Allows `budget` more disk operations, after which they block forever.
    pub fn with_budget(&self, budget: u64) -> TestMachine {
        self.with(|state| state.op_budget = budget)
    }

    /// Sets the free disk space to `free` bytes. Each sleep frees another `freed_per_sleep` bytes.
    pub fn with_room(&self, free: u64, freed_per_sleep: u64) -> TestMachine {
        self.with(|state| (state.free_space, state.freed_per_sleep) = (free, freed_per_sleep))
    }

    /// Lets `count` more fsyncs succeed. The next one then fails once with `StorageFull`.
    pub fn with_good_syncs(&self, count: u64) -> TestMachine {
        self.with(|state| state.syncs_until_failure = count)
    }

    /// Makes memory reservations larger than `bytes` fail.
    pub fn with_largest(&self, bytes: u64) -> TestMachine {
        self.with(|state| state.max_allocation = bytes)
    }

    /// Enables the injected bug `name`.
    pub fn with_plant(&self, name: &'static str) -> TestMachine {
        self.with(|state| state.injected_bug = Some(name))
    }

    /// While `hold` is true, fsyncs stay pending.
    pub fn hold_syncs(&self, hold: bool) {
        self.lock().0.holds_syncs = hold;
    }

    /// Queues messages from the peer. Once they are consumed, receiving blocks forever.
    pub fn receives(&self, frames: &[&Chunks]) {
        self.lock().0.arriving.extend(frames.iter().map(|frame| (*frame).clone()));
    }

    /// Stops sleeps from advancing the clock, so that only `set_now` does.
    pub fn freeze_clock(&self) {
        self.lock().0.clock_frozen = true;
    }

    /// The released name of [`Self::freeze_clock`].
    #[doc(hidden)]
    pub fn stand_still(&self) {
        self.freeze_clock()
    }

    /// Sets the monotonic clock, in nanoseconds.
    pub fn set_now(&self, now: u64) {
        self.lock().0.now = now;
    }

    /// Returns the machine as it is after a process crash or, if `power_loss` is set, after losing
    /// all unsynced data.
    pub fn after(&self, power_loss: bool) -> TestMachine {
        self.after_loss(power_loss.then_some(LOSE_ALL))
    }

    /// Returns the machine as it is after the power loss `loss`, or after a process crash if that
    /// is `None`.
    pub fn after_loss(&self, loss: Option<Loss>) -> TestMachine {
        let mut state = self.lock().0.clone();
        (state.open, state.holds_syncs) = (BTreeMap::new(), false);
        (state.events, state.synced) = (Vec::new(), Vec::new());
        if let Some(loss) = loss {
            let keep = loss.names as usize % (state.journal.len() + 1);
            if let Some(names) = state.journal.get(keep) {
                state.names = names.clone();
            }
            state.inodes.iter_mut().for_each(|inode| inode.lose(loss));
            state.journal = Vec::new();
        }
        TestMachine::from_state(state)
    }

    /// Returns the contents of all files, by name.
    pub fn files(&self) -> BTreeMap<String, Vec<u8>> {
        let state = &self.lock().0;
        state.names.iter().map(|(n, i)| (n.clone(), state.inodes[*i].bytes.clone())).collect()
    }

    /// Creates a durable file.
    pub fn put(&self, name: &str, bytes: &[u8]) {
        let state = &mut self.lock().0;
        state.inodes.push(Inode { bytes: bytes.to_vec(), durable: bytes.to_vec() });
        state.names.insert(name.to_string(), state.inodes.len() - 1);
        state.journal.clear();
    }

    /// Returns the names of the emitted events, plus `aborted` for each aborted connection.
    pub fn event_names(&self) -> Vec<String> {
        self.lock().0.events.iter().map(|(name, _)| name.clone()).collect()
    }

    /// The released name of [`Self::event_names`].
    #[doc(hidden)]
    pub fn words(&self) -> Vec<String> {
        self.event_names()
    }

    /// Returns the texts of the emitted events.
    pub fn event_texts(&self) -> Vec<String> {
        self.lock().0.events.iter().map(|(_, text)| text.clone()).collect()
    }

    /// The released name of [`Self::event_texts`].
    #[doc(hidden)]
    pub fn said(&self) -> Vec<String> {
        self.event_texts()
    }

    /// Returns the names of the fsynced files, in order.
    pub fn synced(&self) -> Vec<String> {
        self.lock().0.synced.clone()
    }

    /// Returns how many durable bytes were overwritten in place.
    pub fn overwritten(&self) -> u64 {
        self.lock().0.overwritten
    }

    /// Returns how often CPU work of this kind was charged, and its total bytes.
    pub fn work(&self, kind: &'static str) -> (u64, u64) {
        self.lock().0.work.get(kind).copied().unwrap_or_default()
    }

    /// Returns the reserved bytes, their peak, and the number of garbage collections.
    pub fn memory_used(&self) -> (u64, u64, u64) {
        let state = &self.lock().0;
        (state.reservations.values().sum(), state.peak_reserved, state.collections)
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
    fn lose(&mut self, loss: Loss) {
        let durable_len = self.durable.len();
        let len = self.bytes.len();
        let is_append_only = self.bytes.starts_with(&self.durable);
        if is_append_only {
            let keep = durable_len + (loss.bytes % (len - durable_len + 1) as u64) as usize;
            self.bytes.truncate(keep);
            if loss.garbage {
                let from = durable_len.max(keep.saturating_sub(7));
                self.bytes[from..].iter_mut().for_each(|b| *b ^= 0x5a);
            }
        } else if loss.bytes.is_multiple_of(2) {
            self.bytes = self.durable.clone();
        }
        self.durable = self.bytes.clone();
    }
}

impl State {
    fn inode(&mut self, file: FileId) -> &mut Inode {
        let inode = self.open[&file];
        &mut self.inodes[inode]
    }

    fn journal_directory(&mut self) {
        self.journal.push(self.names.clone());
    }

    fn open(&mut self, path: String, mode: OpenMode) -> io::Result<Done> {
        let inode = match self.names.get(&path) {
            Some(inode) => *inode,
            None if mode == OpenMode::Existing => return Err(ErrorKind::NotFound.into()),
            None => {
                self.journal_directory();
                self.inodes.push(Inode::default());
                self.names.insert(path, self.inodes.len() - 1);
                self.inodes.len() - 1
            }
        };
        if mode == OpenMode::Fresh {
            self.free_space = self.free_space.saturating_add(self.inodes[inode].bytes.len() as u64);
            self.inodes[inode].bytes.clear();
        }
        self.last_id += 1;
        self.open.insert(self.last_id, inode);
        Ok(Done::File(self.last_id))
    }

    fn append(&mut self, file: FileId, data: &Chunks) -> io::Result<Done> {
        self.free_space = self.free_space.checked_sub(data.len()).ok_or(ErrorKind::StorageFull)?;
        let inode = self.inode(file);
        let at = inode.bytes.len() as u64;
        inode.bytes.extend_from_slice(&data.to_bytes());
        Ok(Done::Number(at))
    }

    fn sync(&mut self, file: FileId) -> io::Result<Done> {
        if self.syncs_until_failure == 0 {
            self.syncs_until_failure = u64::MAX;
            return Err(ErrorKind::StorageFull.into());
        }
        self.syncs_until_failure -= 1;
        let inode = self.open[&file];
        self.inodes[inode].durable = self.inodes[inode].bytes.clone();
        let name = self.names.iter().find(|(_, i)| **i == inode);
        self.synced.push(name.map_or_else(String::new, |(name, _)| name.clone()));
        Ok(Done::Unit)
    }

    fn execute_disk_op(&mut self, op: Op) -> io::Result<Done> {
        match op {
            Op::Open { path, mode } => self.open(path, mode),
            Op::Append { file, data, .. } => self.append(file, &data),
            Op::ReadAt { file, offset, len } => {
                let bytes = &self.inode(file).bytes;
                let end = (offset + len).min(bytes.len() as u64);
                let begin = offset.min(end);
                Ok(Done::Data(bytes[begin as usize..end as usize].to_vec().into()))
            }
            Op::WriteAt { file, extents, .. } => {
                for (at, data) in extents {
                    let at = at as usize;
                    let data = data.to_bytes();
                    let durable = self.inode(file).durable.len();
                    self.overwritten += durable.saturating_sub(at).min(data.len()) as u64;
                    let bytes = &mut self.inode(file).bytes;
                    bytes.resize(bytes.len().max(at + data.len()), 0);
                    bytes[at..at + data.len()].copy_from_slice(&data);
                }
                Ok(Done::Unit)
            }
            Op::Sync { file, .. } => self.sync(file),
            Op::SyncDir => {
                self.journal.clear();
                Ok(Done::Unit)
            }
            Op::Rename { from, to } => {
                self.journal_directory();
                let inode = self.names.remove(&from).ok_or(ErrorKind::NotFound)?;
                self.names.insert(to, inode);
                Ok(Done::Unit)
            }
            Op::Remove { path } => {
                self.journal_directory();
                let inode = self.names.remove(&path).ok_or(ErrorKind::NotFound)?;
                self.free_space =
                    self.free_space.saturating_add(self.inodes[inode].bytes.len() as u64);
                Ok(Done::Unit)
            }
            Op::List { prefix } => {
                let names = self.names.keys().filter(|name| name.starts_with(&prefix));
                Ok(Done::Names(names.cloned().collect()))
            }
            Op::Truncate { file, len } => {
                self.inode(file).bytes.resize(len as usize, 0);
                Ok(Done::Unit)
            }
            Op::Len { file } => Ok(Done::Number(self.inode(file).bytes.len() as u64)),
            Op::Space => Ok(Done::Number(self.free_space)),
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
                let sum = state.work.entry(work.kind).or_default();
                *sum = (sum.0 + 1, sum.1 + work.bytes);
                Outcome::Ready(Ok(Done::Unit))
            }
            Op::Block { .. } => Outcome::Never,
            Op::Collect => {
                state.collections += 1;
                Outcome::Ready(Ok(Done::Unit))
            }
            Op::Listen { .. } => Outcome::Ready(Ok(Done::Number(0))),
            Op::Dial { .. } => Outcome::Ready(Ok(Done::Conn(0, "n2".to_string()))),
            Op::Recv { .. } => match state.arriving.pop_front() {
                Some(frame) => Outcome::Ready(Ok(Done::Frame(Some(frame)))),
                None => Outcome::Never,
            },
            Op::Sleep { until } if state.clock_frozen && until.0 > state.now => Outcome::Never,
            Op::Sleep { until } => {
                state.now = until.0.max(state.now);
                state.free_space = state.free_space.saturating_add(state.freed_per_sleep);
                Outcome::Ready(Ok(Done::Unit))
            }
            _ if state.op_budget == 0 => Outcome::Never,
            op @ Op::Sync { .. } if state.holds_syncs => Outcome::Held(op),
            op => {
                state.op_budget -= 1;
                Outcome::Ready(state.execute_disk_op(op))
            }
        };
        state.last_id += 1;
        let ticket = state.last_id;
        locked.1.insert(ticket, outcome);
        ticket
    }

    fn poll(&self, ticket: Ticket, _: &mut Context<'_>) -> Poll<io::Result<Done>> {
        let mut locked = self.lock();
        let holds = locked.0.holds_syncs;
        match locked.1.remove(&ticket) {
            Some(Outcome::Ready(outcome)) => Poll::Ready(outcome),
            Some(Outcome::Held(op)) if !holds => Poll::Ready(locked.0.execute_disk_op(op)),
            Some(pending) => {
                locked.1.insert(ticket, pending);
                Poll::Pending
            }
            None => Poll::Pending,
        }
    }

    fn forget(&self, _: Ticket) {}

    fn now(&self) -> Mono {
        Mono(self.lock().0.now)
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

    fn try_send(&self, _: ConnId, _: Class, _: Chunks) -> Result<(), TrySendError> {
        Err(TrySendError::Closed)
    }

    fn close(&self, _: ConnId, how: Close) {
        if how == Close::Abort {
            self.lock().0.events.push(("aborted".to_string(), "aborted".to_string()));
        }
    }

    fn close_file(&self, file: FileId) {
        self.lock().0.open.remove(&file);
    }

    fn close_listener(&self, _: ListenerId) {}

    fn draw_key(&self, _: &'static str, key: u64) -> [u8; 32] {
        let mut out = [7; 32];
        out[..8].copy_from_slice(&key.to_be_bytes());
        out[8..16].copy_from_slice(&self.lock().0.boots.to_be_bytes());
        out
    }

    fn memory(&self, op: MemoryOp) -> io::Result<u64> {
        let mut locked = self.lock();
        let state = &mut locked.0;
        match op {
            MemoryOp::Claim { bytes, .. } if bytes > state.max_allocation => {
                return Err(ErrorKind::OutOfMemory.into());
            }
            MemoryOp::Claim { bytes, .. } => {
                state.last_id += 1;
                state.reservations.insert(state.last_id, bytes);
                state.peak_reserved = state.peak_reserved.max(state.reservations.values().sum());
                return Ok(state.last_id);
            }
            MemoryOp::Resize { claim, bytes } => drop(state.reservations.insert(claim, bytes)),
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

// Released names.
#[doc(hidden)]
pub use self::LOSE_ALL as ALL;
#[doc(hidden)]
pub use self::poll_once as at_once;
