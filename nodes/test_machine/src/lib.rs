//! A fake host backend for testing a node's disk I/O. Its files are in memory, and it tracks which
//! data is durable. A test can limit disk space and memory, delay fsyncs, and set a budget of disk
//! operations after which the disk blocks forever. Everything else completes immediately, so a
//! future either completes on its first poll or stays pending. The network only delivers scripted
//! messages from a peer, and tasks cannot be spawned.
//!
//! A power loss discards everything that was not fsynced, except for prefixes that the caller
//! chooses: one of each file's changes, optionally ending in garbage, and one of the directory
//! changes.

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
    next: u64,
    now: u64,
    /// Whether time advances only by `set_now`, rather than by sleeping.
    still: bool,
    room: u64,
    /// The disk space that each sleep frees, in bytes.
    relief: u64,
    budget: u64,
    good_syncs: u64,
    holds_syncs: bool,
    /// The largest allocation that succeeds, in bytes.
    largest: u64,
    claims: BTreeMap<u64, u64>,
    claimed_most: u64,
    collections: u64,
    /// Messages from the peer that have not been received yet.
    arriving: VecDeque<Chunks>,
    boots: u64,
    planted: Option<&'static str>,
    /// The name and text of each emitted event.
    said: Vec<(String, String)>,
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
pub const ALL: Loss = Loss { names: 0, bytes: 0, garbage: false };

impl Default for TestMachine {
    fn default() -> TestMachine {
        TestMachine::new()
    }
}

impl TestMachine {
    /// Creates a machine with an empty disk.
    pub fn new() -> TestMachine {
        let largest = u64::MAX;
        TestMachine::of(State { largest, ..State::default() })
    }

    /// Creates a machine from `state`, with unlimited disk space, disk operations and successful
    /// fsyncs.
    fn of(state: State) -> TestMachine {
        let most = u64::MAX;
        let state = State { room: most, budget: most, good_syncs: most, ..state };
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
        self.with(|state| state.budget = budget)
    }

    /// Sets the free disk space to `free` bytes. Each sleep frees another `freed_per_sleep` bytes.
    pub fn with_room(&self, room: u64, relief: u64) -> TestMachine {
        self.with(|state| (state.room, state.relief) = (room, relief))
    }

    /// Lets `count` more fsyncs succeed. The next one then fails once with `StorageFull`.
    pub fn with_good_syncs(&self, count: u64) -> TestMachine {
        self.with(|state| state.good_syncs = count)
    }

    /// Makes memory reservations larger than `bytes` fail.
    pub fn with_largest(&self, bytes: u64) -> TestMachine {
        self.with(|state| state.largest = bytes)
    }

    /// Enables the injected bug `name`.
    pub fn with_plant(&self, word: &'static str) -> TestMachine {
        self.with(|state| state.planted = Some(word))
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
    pub fn stand_still(&self) {
        self.lock().0.still = true;
    }

    /// Sets the monotonic clock, in nanoseconds.
    pub fn set_now(&self, now: u64) {
        self.lock().0.now = now;
    }

    /// Returns the machine as it is after a process crash or, if `power_loss` is set, after losing
    /// all unsynced data.
    pub fn after(&self, power_loss: bool) -> TestMachine {
        self.after_loss(power_loss.then_some(ALL))
    }

    /// Returns the machine as it is after the power loss `loss`, or after a process crash if that
    /// is `None`.
    pub fn after_loss(&self, loss: Option<Loss>) -> TestMachine {
        let mut state = self.lock().0.clone();
        (state.open, state.holds_syncs) = (BTreeMap::new(), false);
        (state.said, state.synced) = (Vec::new(), Vec::new());
        if let Some(loss) = loss {
            let keep = loss.names as usize % (state.journal.len() + 1);
            if let Some(names) = state.journal.get(keep) {
                state.names = names.clone();
            }
            state.inodes.iter_mut().for_each(|inode| inode.lose(loss));
            state.journal = Vec::new();
        }
        TestMachine::of(state)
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
    pub fn words(&self) -> Vec<String> {
        self.lock().0.said.iter().map(|(word, _)| word.clone()).collect()
    }

    /// Returns the texts of the emitted events.
    pub fn said(&self) -> Vec<String> {
        self.lock().0.said.iter().map(|(_, text)| text.clone()).collect()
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
        (state.claims.values().sum(), state.claimed_most, state.collections)
    }
}

/// Polls a future once. Returns its output, or `None` if it is pending.
pub fn at_once<T>(work: impl Future<Output = T>) -> Option<T> {
    match pin!(work).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(out) => Some(out),
        Poll::Pending => None,
    }
}

impl Inode {
    fn lose(&mut self, loss: Loss) {
        let same = self.durable.len();
        let len = self.bytes.len();
        let prefix = self.bytes.starts_with(&self.durable);
        if prefix {
            let keep = same + (loss.bytes % (len - same + 1) as u64) as usize;
            self.bytes.truncate(keep);
            if loss.garbage {
                let from = same.max(keep.saturating_sub(7));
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

    fn note_names(&mut self) {
        self.journal.push(self.names.clone());
    }

    fn open(&mut self, path: String, mode: OpenMode) -> io::Result<Done> {
        let inode = match self.names.get(&path) {
            Some(inode) => *inode,
            None if mode == OpenMode::Existing => return Err(ErrorKind::NotFound.into()),
            None => {
                self.note_names();
                self.inodes.push(Inode::default());
                self.names.insert(path, self.inodes.len() - 1);
                self.inodes.len() - 1
            }
        };
        if mode == OpenMode::Fresh {
            self.room = self.room.saturating_add(self.inodes[inode].bytes.len() as u64);
            self.inodes[inode].bytes.clear();
        }
        self.next += 1;
        self.open.insert(self.next, inode);
        Ok(Done::File(self.next))
    }

    fn append(&mut self, file: FileId, data: &Chunks) -> io::Result<Done> {
        self.room = self.room.checked_sub(data.len()).ok_or(ErrorKind::StorageFull)?;
        let inode = self.inode(file);
        let at = inode.bytes.len() as u64;
        inode.bytes.extend_from_slice(&data.to_bytes());
        Ok(Done::Number(at))
    }

    fn sync(&mut self, file: FileId) -> io::Result<Done> {
        if self.good_syncs == 0 {
            self.good_syncs = u64::MAX;
            return Err(ErrorKind::StorageFull.into());
        }
        self.good_syncs -= 1;
        let inode = self.open[&file];
        self.inodes[inode].durable = self.inodes[inode].bytes.clone();
        let name = self.names.iter().find(|(_, i)| **i == inode);
        self.synced.push(name.map_or_else(String::new, |(name, _)| name.clone()));
        Ok(Done::Unit)
    }

    fn on_disk(&mut self, op: Op) -> io::Result<Done> {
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
                self.note_names();
                let inode = self.names.remove(&from).ok_or(ErrorKind::NotFound)?;
                self.names.insert(to, inode);
                Ok(Done::Unit)
            }
            Op::Remove { path } => {
                self.note_names();
                let inode = self.names.remove(&path).ok_or(ErrorKind::NotFound)?;
                self.room = self.room.saturating_add(self.inodes[inode].bytes.len() as u64);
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
            Op::Space => Ok(Done::Number(self.room)),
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
            Op::Sleep { until } if state.still && until.0 > state.now => Outcome::Never,
            Op::Sleep { until } => {
                state.now = until.0.max(state.now);
                state.room = state.room.saturating_add(state.relief);
                Outcome::Ready(Ok(Done::Unit))
            }
            _ if state.budget == 0 => Outcome::Never,
            op @ Op::Sync { .. } if state.holds_syncs => Outcome::Held(op),
            op => {
                state.budget -= 1;
                Outcome::Ready(state.on_disk(op))
            }
        };
        state.next += 1;
        let ticket = state.next;
        locked.1.insert(ticket, outcome);
        ticket
    }

    fn poll(&self, ticket: Ticket, _: &mut Context<'_>) -> Poll<io::Result<Done>> {
        let mut locked = self.lock();
        let holds = locked.0.holds_syncs;
        match locked.1.remove(&ticket) {
            Some(Outcome::Ready(outcome)) => Poll::Ready(outcome),
            Some(Outcome::Held(op)) if !holds => Poll::Ready(locked.0.on_disk(op)),
            Some(waits) => {
                locked.1.insert(ticket, waits);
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
            self.lock().0.said.push(("aborted".to_string(), "aborted".to_string()));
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
            MemoryOp::Claim { bytes, .. } if bytes > state.largest => {
                return Err(ErrorKind::OutOfMemory.into());
            }
            MemoryOp::Claim { bytes, .. } => {
                state.next += 1;
                state.claims.insert(state.next, bytes);
                state.claimed_most = state.claimed_most.max(state.claims.values().sum());
                return Ok(state.next);
            }
            MemoryOp::Resize { claim, bytes } => drop(state.claims.insert(claim, bytes)),
            MemoryOp::Release { claim } => drop(state.claims.remove(&claim)),
            MemoryOp::Allocate { .. } | MemoryOp::Used => {}
        }
        Ok(state.claims.values().sum())
    }

    fn emit(&self, event: &dyn Event) {
        self.lock().0.said.push((event.word().to_string(), event.text()));
    }

    fn planted(&self, plant: &'static str) -> bool {
        self.lock().0.planted == Some(plant)
    }
}
