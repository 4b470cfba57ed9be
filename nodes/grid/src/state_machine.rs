//! A partition's state machine. Rows enter the table as soon as their command is applied. Their
//! pages are then updated, a few rows at a time, under the lock that keeps a checkpoint from
//! starting. The proposer gets its response after that. The modelled system releases the lock every
//! seven rows. Using 28 needs a quarter of the events and delays a checkpoint by half a
//! millisecond.
//!
//! A boot replays the whole log. Commands covered by the last checkpoint cost nothing, since their
//! pages are on disk. Batches begun under an older lease are rejected.
//!
//! Not modelled: snapshots. The log is never truncated, so no replica needs one. Source: Apache
//! Ignite 3, `StorageUpdateHandler` with its batches of 8,192 bytes.

use std::io;
use std::sync::{Arc, MutexGuard};

use bytes::{BufMut, Bytes, BytesMut};
use host::{Chunks, Mutex, Plant, Thread, Work};
use raft_driver::rope::Numbers;
use raft_driver::{Image, Settling, StateMachine};

use crate::checkpoint::AppliedIndices;
use crate::flush::LogBuffer;
use crate::memory::PageMemory;
use crate::rows::{ROW_BYTES, Rows};
use crate::store::{Pages, Store};

/// The number of rows whose pages are updated per lock acquisition.
const ROWS_PER_LOCK: usize = 28;

/// A command in a partition's Raft log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Command {
    /// Adds rows, under a lease.
    Upsert { token: u64, rows: Rows },
    /// Makes `token` the current lease, fencing older ones.
    Primary { token: u64 },
    /// Creates the secondary index.
    CreateIndex,
    /// Adds the next `rows` existing rows to the secondary index.
    BuildIndex { rows: u32 },
}

/// The state machine's response to a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CommandResult {
    /// The command was applied. For `BuildIndex`, `left` rows remain to be indexed.
    Done { left: u64 },
    /// The command's lease is outdated. `token` is the current one.
    Stale { token: u64 },
}

impl Command {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        match self {
            Command::Upsert { token, rows } => {
                out.put_u8(1);
                out.put_u64_le(*token);
                rows.encode(&mut out);
            }
            Command::Primary { token } => {
                out.put_u8(2);
                out.put_u64_le(*token);
            }
            Command::CreateIndex => out.put_u8(3),
            Command::BuildIndex { rows } => {
                out.put_u8(4);
                out.put_u32_le(*rows);
            }
        }
        out.freeze()
    }

    pub(crate) fn decode(bytes: &Bytes) -> Option<Command> {
        let mut n = Numbers(bytes);
        Some(match n.u8()? {
            1 => Command::Upsert { token: n.u64()?, rows: Rows::decode(bytes, 9)? },
            2 => Command::Primary { token: n.u64()? },
            3 => Command::CreateIndex,
            4 => Command::BuildIndex { rows: n.u32()? },
            _ => return None,
        })
    }
}

impl CommandResult {
    fn encode(self) -> Bytes {
        let (kind, number) = match self {
            CommandResult::Done { left } => (0, left),
            CommandResult::Stale { token } => (1, token),
        };
        let mut out = BytesMut::with_capacity(9);
        out.put_u8(kind);
        out.put_u64_le(number);
        out.freeze()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<CommandResult> {
        let mut n = Numbers(bytes);
        match (n.u8()?, n.u64()?) {
            (0, left) => Some(CommandResult::Done { left }),
            (1, token) => Some(CommandResult::Stale { token }),
            _ => None,
        }
    }
}

/// The page updates still to be made for an applied command.
enum Job {
    Place(Rows),
    CreateIndex,
    BuildIndex(u32),
}

/// This node's replica of a partition, shared by all tasks that use it.
pub(crate) struct Partition {
    pub(crate) number: u32,
    /// The index of the partition's file in the page memory.
    file: usize,
    store: Mutex<Store>,
    memory: Arc<PageMemory>,
    applied: Arc<AppliedIndices>,
    log: Arc<LogBuffer>,
    /// The last log index whose pages were on disk at boot.
    durable: u64,
    thread: Thread,
    bugs: InjectedBugs,
}

/// The injected bugs that are enabled.
struct InjectedBugs {
    batch_lost: bool,
    duplicate_index_entries: bool,
}

impl Partition {
    pub(crate) fn new(
        number: u32,
        (memory, applied, log): (&Arc<PageMemory>, &Arc<AppliedIndices>, &Arc<LogBuffer>),
        thread: Thread,
    ) -> Partition {
        let file =
            memory.partitions.binary_search(&number).expect("the partition is stored on this node");
        let memory = memory.clone();
        let applied = applied.clone();
        let log = log.clone();
        let store = Mutex::default();
        let durable = applied.get(number);
        let is_injected = |name| memory.host.planted(Plant(name));
        let bugs = InjectedBugs {
            batch_lost: is_injected("batch_lost_at_checkpoint"),
            duplicate_index_entries: is_injected("entries_made_again"),
        };
        Partition { number, file, store, memory, applied, log, durable, thread, bugs }
    }

    pub(crate) fn store(&self) -> MutexGuard<'_, Store> {
        self.store.lock()
    }

    /// Counts corrupt rows and missing or extra index entries.
    pub(crate) fn mismatches(&self) -> u64 {
        self.memory.count_mismatches(self.file, |contents| self.store().mismatches(contents))
    }

    /// Adds rows to the table and returns those whose pages need updating.
    fn add(&self, rows: Rows, body: &Bytes) -> Option<Rows> {
        if self.bugs.batch_lost && self.memory.is_checkpointing() {
            return None;
        }
        let new = self.store().add(&rows, body);
        if self.bugs.duplicate_index_entries { Some(rows) } else { new }
    }

    /// Creates the state machine for the partition's Raft group.
    pub(crate) fn machine(self: &Arc<Self>) -> PartitionStateMachine {
        let partition = self.clone();
        let jobs = Vec::new();
        PartitionStateMachine { partition, token: 0, unindexed: None, jobs, bytes: 0, index: 0 }
    }

    async fn settle(self: Arc<Self>, jobs: Vec<Job>, bytes: u64, index: u64) -> io::Result<()> {
        for job in jobs {
            if index <= self.durable {
                self.memory.replay(self.file, |pages| self.run_job(&job, pages));
                continue;
            }
            match &job {
                Job::Place(rows) => self.place(rows).await?,
                Job::CreateIndex => {
                    let work = Work { kind: "index_create", bytes: 0 };
                    let create = |_, pages: &mut Pages<'_>| self.store().create_index(pages);
                    self.memory.change(&self.thread, work, (self.file, 1), create).await?;
                }
                Job::BuildIndex(rows) => self.build(*rows).await?,
            }
        }
        if index > self.durable {
            self.applied.set(self.number, index);
            self.log.record_append(bytes);
        }
        Ok(())
    }

    /// Runs a whole job synchronously.
    fn run_job(&self, job: &Job, pages: &mut Pages<'_>) {
        let mut store = self.store();
        match job {
            Job::Place(rows) => rows.iter().for_each(|row| store.place(row, pages)),
            Job::CreateIndex => store.create_index(pages),
            Job::BuildIndex(rows) => store.build(u64::from(*rows), pages),
        }
    }

    async fn place(&self, rows: &Rows) -> io::Result<()> {
        let indexed = self.store().is_indexed();
        let kind = if indexed { "row_apply_indexed" } else { "row_apply" };
        let mut rows = rows.iter();
        let mut chunk = Vec::with_capacity(ROWS_PER_LOCK);
        loop {
            chunk.clear();
            chunk.extend(rows.by_ref().take(ROWS_PER_LOCK));
            if chunk.is_empty() {
                return Ok(());
            }
            let work = Work { kind, bytes: chunk.len() as u64 * ROW_BYTES };
            let steps = (self.file, chunk.len());
            let place = |at: usize, pages: &mut Pages<'_>| {
                let mut store = self.store();
                if at == 0 {
                    store.prefetch(&chunk, pages);
                }
                store.place(chunk[at], pages);
            };
            self.memory.change(&self.thread, work, steps, place).await?;
        }
    }

    async fn build(&self, rows: u32) -> io::Result<()> {
        let mut left = u64::from(rows);
        while left > 0 {
            let chunk = left.min(ROWS_PER_LOCK as u64);
            let work = Work { kind: "row_index", bytes: chunk * ROW_BYTES };
            let build = |_, pages: &mut Pages<'_>| self.store().build(1, pages);
            self.memory.change(&self.thread, work, (self.file, chunk as usize), build).await?;
            left -= chunk;
        }
        Ok(())
    }
}

/// The state machine of a partition.
pub(crate) struct PartitionStateMachine {
    partition: Arc<Partition>,
    /// The token of the current lease.
    token: u64,
    /// The number of rows still to index, once the index exists. Tracked here because page updates
    /// lag behind.
    unindexed: Option<u64>,
    jobs: Vec<Job>,
    /// The total size of the commands that produced `jobs`.
    bytes: u64,
    index: u64,
}

impl StateMachine for PartitionStateMachine {
    fn knows(&self, context: &[u8]) -> bool {
        matches!(context.first(), Some(1..=4))
    }

    fn apply(&mut self, index: u64, _: u64, context: &Bytes, data: &Bytes) -> Bytes {
        (self.index, self.bytes) = (index, self.bytes + (context.len() + data.len()) as u64);
        let mut left = 0;
        match Command::decode(context).expect("the Raft driver only applies known commands") {
            Command::Upsert { token, .. } if token < self.token => {
                return CommandResult::Stale { token: self.token }.encode();
            }
            Command::Upsert { rows, .. } => {
                self.jobs.extend(self.partition.add(rows, data).map(Job::Place));
            }
            Command::Primary { token } => self.token = self.token.max(token),
            Command::CreateIndex => {
                self.unindexed.get_or_insert_with(|| self.partition.store().rows());
                self.jobs.push(Job::CreateIndex);
            }
            Command::BuildIndex { rows } => {
                left = self.unindexed.unwrap_or(0).saturating_sub(rows.into());
                self.unindexed = Some(left);
                self.jobs.push(Job::BuildIndex(rows));
            }
        }
        CommandResult::Done { left }.encode()
    }

    fn snapshot(&self) -> Image {
        Image::new()
    }

    fn restore(&mut self, _: Chunks) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn state_hash(&self) -> u64 {
        self.partition.store().digest() ^ self.token
    }

    fn size(&self) -> u64 {
        0
    }

    fn settles(&self) -> bool {
        true
    }

    fn settle(&mut self) -> Option<Settling> {
        let jobs = std::mem::take(&mut self.jobs);
        let bytes = std::mem::take(&mut self.bytes);
        let partition = self.partition.clone();
        Some(Box::pin(partition.settle(jobs, bytes, self.index)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::RowsBuilder;

    #[test]
    fn commands_and_results_round_trip() {
        let mut builder = RowsBuilder::default();
        (5..50).for_each(|row| builder.push(row));
        let rows = builder.take().expect("the batch is not empty");
        let all = [
            Command::Upsert { token: 7, rows },
            Command::Primary { token: 8 },
            Command::CreateIndex,
            Command::BuildIndex { rows: 100 },
        ];
        for command in all {
            assert_eq!(Command::decode(&command.encode()), Some(command));
        }
        assert_eq!(Command::decode(&Bytes::from_static(b"\x09")), None);
        for result in [CommandResult::Done { left: 3 }, CommandResult::Stale { token: 4 }] {
            assert_eq!(CommandResult::decode(&result.encode()), Some(result));
        }
    }
}
