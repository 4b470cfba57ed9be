//! What a partition's log does to its table. Rows are in the table as soon as their command is applied;
//! then their pages are changed, a few rows at a time under the lock that keeps a checkpoint from beginning;
//! and whoever waits is answered behind that. The system that this is modelled on lets go of the lock after
//! seven rows; four times as many cost a quarter of the events, and hold a checkpoint up for half a
//! millisecond.
//!
//! A boot applies the whole log again. What the last checkpoint holds costs nothing then: those pages are
//! on disk. Batches are refused that were begun under a lease before the present one. Left out: snapshots;
//! the log is never cut, so no replica needs one. Source: Apache Ignite 3, `StorageUpdateHandler` with its
//! batches of 8,192 bytes.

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

/// Rows whose pages are changed under one lock.
const PIECE: usize = 28;

/// What a partition's log says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Command {
    /// Adds rows, under a lease.
    Upsert { token: u64, rows: Rows },
    /// From here on this lease counts.
    Primary { token: u64 },
    /// Begins an index.
    CreateIndex,
    /// Enters so many rows into it.
    BuildIndex { rows: u32 },
}

/// What a proposer is told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    /// It is done; so many rows are left for the index.
    Done { left: u64 },
    /// Another lease counts.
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

/// What is left to do for a command.
enum Job {
    Place(Rows),
    CreateIndex,
    BuildIndex(u32),
}

/// A partition on this node, as all who work on it share it.
pub(crate) struct Partition {
    pub(crate) number: u32,
    /// Its file in the page memory.
    file: usize,
    store: Mutex<Store>,
    memory: Arc<Memory>,
    marks: Arc<Marks>,
    log: Arc<LogBuffer>,
    /// Up to this command its pages were on disk when the node began.
    durable: u64,
    thread: Thread,
    plants: Plants,
}

/// Planted defects.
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
        let file = memory.partitions.binary_search(&number).expect("it is held here");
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

    /// Rows that are not as they were sent, and entries of indices that are missing or too many.
    pub(crate) fn mismatches(&self) -> u64 {
        self.memory.amiss(self.file, |shelf| self.store().mismatches(shelf))
    }

    /// Adds rows to the table, and returns those whose pages are to be changed for that.
    fn add(&self, rows: Rows, body: &Bytes) -> Option<Rows> {
        if self.plants.batch_lost && self.memory.is_busy() {
            return None;
        }
        let new = self.store().add(&rows, body);
        if self.plants.entered_again { Some(rows) } else { new }
    }

    /// The state machine of its group.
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

    /// Does a job at one blow.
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
    /// The lease that counts.
    token: u64,
    /// Rows that the index lacks, once it was begun. Pages follow later, so they cannot say.
    unindexed: Option<u64>,
    jobs: Vec<Job>,
    /// Of the commands whose jobs those are.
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
        match Command::decode(context).expect("consensus asks first whether it is known") {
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
    fn commands_and_answers_are_read_as_they_were_written() {
        let mut gathering = Gathering::default();
        (5..50).for_each(|row| gathering.push(row));
        let rows = gathering.take().expect("some");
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
