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

use crate::checkpoint::Marks;
use crate::flush::LogBuffer;
use crate::memory::Memory;
use crate::rows::{ROW_BYTES, Rows};
use crate::store::{Pages, Store};

/// The number of rows whose pages are updated per lock acquisition.
const PIECE: usize = 28;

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
pub(crate) enum Answer {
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

impl Answer {
    fn encode(self) -> Bytes {
        let (kind, number) = match self {
            Answer::Done { left } => (0, left),
            Answer::Stale { token } => (1, token),
        };
        let mut out = BytesMut::with_capacity(9);
        out.put_u8(kind);
        out.put_u64_le(number);
        out.freeze()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Answer> {
        let mut n = Numbers(bytes);
        match (n.u8()?, n.u64()?) {
            (0, left) => Some(Answer::Done { left }),
            (1, token) => Some(Answer::Stale { token }),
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
    memory: Arc<Memory>,
    marks: Arc<Marks>,
    log: Arc<LogBuffer>,
    /// The last log index whose pages were on disk at boot.
    durable: u64,
    thread: Thread,
    plants: Plants,
}

/// The injected bugs that are enabled.
struct Plants {
    batch_lost: bool,
    entered_again: bool,
}

impl Partition {
    pub(crate) fn new(
        number: u32,
        (memory, marks, log): (&Arc<Memory>, &Arc<Marks>, &Arc<LogBuffer>),
        thread: Thread,
    ) -> Partition {
        let file =
            memory.partitions.binary_search(&number).expect("the partition is stored on this node");
        let memory = memory.clone();
        let marks = marks.clone();
        let log = log.clone();
        let store = Mutex::default();
        let durable = marks.get(number);
        let planted = |word| memory.host.planted(Plant(word));
        let plants = Plants {
            batch_lost: planted("batch_lost_at_checkpoint"),
            entered_again: planted("entries_made_again"),
        };
        Partition { number, file, store, memory, marks, log, durable, thread, plants }
    }

    pub(crate) fn store(&self) -> MutexGuard<'_, Store> {
        self.store.lock()
    }

    /// Counts corrupt rows and missing or extra index entries.
    pub(crate) fn mismatches(&self) -> u64 {
        self.memory.amiss(self.file, |shelf| self.store().mismatches(shelf))
    }

    /// Adds rows to the table and returns those whose pages need updating.
    fn add(&self, rows: Rows, body: &Bytes) -> Option<Rows> {
        if self.plants.batch_lost && self.memory.is_busy() {
            return None;
        }
        let new = self.store().add(&rows, body);
        if self.plants.entered_again { Some(rows) } else { new }
    }

    /// Creates the state machine for the partition's Raft group.
    pub(crate) fn machine(self: &Arc<Self>) -> Machine {
        let partition = self.clone();
        let jobs = Vec::new();
        Machine { partition, token: 0, unindexed: None, jobs, bytes: 0, index: 0 }
    }

    async fn settle(self: Arc<Self>, jobs: Vec<Job>, bytes: u64, index: u64) -> io::Result<()> {
        for job in jobs {
            if index <= self.durable {
                self.memory.recall(self.file, |pages| self.use_pages(&job, pages));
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
            self.marks.set(self.number, index);
            self.log.grew(bytes);
        }
        Ok(())
    }

    /// Runs a whole job synchronously.
    fn use_pages(&self, job: &Job, pages: &mut Pages<'_>) {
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
        let mut piece = Vec::with_capacity(PIECE);
        loop {
            piece.clear();
            piece.extend(rows.by_ref().take(PIECE));
            if piece.is_empty() {
                return Ok(());
            }
            let work = Work { kind, bytes: piece.len() as u64 * ROW_BYTES };
            let steps = (self.file, piece.len());
            let place = |at: usize, pages: &mut Pages<'_>| {
                let mut store = self.store();
                if at == 0 {
                    store.foresee(&piece, pages);
                }
                store.place(piece[at], pages);
            };
            self.memory.change(&self.thread, work, steps, place).await?;
        }
    }

    async fn build(&self, rows: u32) -> io::Result<()> {
        let mut left = u64::from(rows);
        while left > 0 {
            let piece = left.min(PIECE as u64);
            let work = Work { kind: "row_index", bytes: piece * ROW_BYTES };
            let build = |_, pages: &mut Pages<'_>| self.store().build(1, pages);
            self.memory.change(&self.thread, work, (self.file, piece as usize), build).await?;
            left -= piece;
        }
        Ok(())
    }
}

/// The state machine of a partition.
pub(crate) struct Machine {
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

impl StateMachine for Machine {
    fn knows(&self, context: &[u8]) -> bool {
        matches!(context.first(), Some(1..=4))
    }

    fn apply(&mut self, index: u64, _: u64, context: &Bytes, data: &Bytes) -> Bytes {
        (self.index, self.bytes) = (index, self.bytes + (context.len() + data.len()) as u64);
        let mut left = 0;
        match Command::decode(context).expect("the Raft driver only applies known commands") {
            Command::Upsert { token, .. } if token < self.token => {
                return Answer::Stale { token: self.token }.encode();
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
        Answer::Done { left }.encode()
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
    use crate::rows::Gathering;

    #[test]
    fn commands_and_results_round_trip() {
        let mut gathering = Gathering::default();
        (5..50).for_each(|row| gathering.push(row));
        let rows = gathering.take().expect("the batch is not empty");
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
        for answer in [Answer::Done { left: 3 }, Answer::Stale { token: 4 }] {
            assert_eq!(Answer::decode(&answer.encode()), Some(answer));
        }
    }
}
