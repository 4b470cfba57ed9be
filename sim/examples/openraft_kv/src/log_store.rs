//! The Raft log, the vote and the commit index: in memory, and in a WAL that is never compacted.

use std::collections::BTreeMap;
use std::io;
use std::ops::RangeBounds;
use std::sync::{Arc, Mutex};

use openraft::storage::{LogFlushed, RaftLogStorage};
use openraft::{LogState, RaftLogReader, StorageIOError, Vote};
use serde::{Deserialize, Serialize};

use crate::wal::Wal;
use crate::{Entry, InjectedBug, LogId, StorageResult, Types};

#[derive(Serialize, Deserialize)]
enum Record {
    Vote(Vote<u64>),
    Committed(Option<LogId>),
    Append(Vec<Entry>),
    /// Removes the entries from this index on.
    Truncate(u64),
}

#[derive(Default)]
struct Contents {
    vote: Option<Vote<u64>>,
    committed: Option<LogId>,
    entries: BTreeMap<u64, Entry>,
}

impl Contents {
    fn apply(&mut self, record: Record) {
        match record {
            Record::Vote(vote) => self.vote = Some(vote),
            Record::Committed(log_id) => self.committed = log_id,
            Record::Append(entries) => {
                self.entries.extend(entries.into_iter().map(|entry| (entry.log_id.index, entry)));
            }
            Record::Truncate(index) => drop(self.entries.split_off(&index)),
        }
    }
}

#[derive(Clone)]
pub(crate) struct LogStore {
    contents: Arc<Mutex<Contents>>,
    wal: Arc<tokio::sync::Mutex<Wal>>,
    bug: Option<InjectedBug>,
}

impl LogStore {
    pub async fn open(bug: Option<InjectedBug>) -> io::Result<LogStore> {
        let mut contents = Contents::default();
        let wal = Wal::open(|record| contents.apply(record)).await?;
        Ok(LogStore { contents: Arc::new(contents.into()), wal: Arc::new(wal.into()), bug })
    }

    async fn store(&self, record: Record) -> StorageResult<()> {
        self.persist(&record).await.map_err(|error| StorageIOError::write(&error))?;
        self.contents.lock().unwrap().apply(record);
        Ok(())
    }

    async fn persist(&self, record: &Record) -> io::Result<()> {
        let mut wal = self.wal.lock().await;
        match (record, self.bug) {
            (Record::Vote(_), Some(InjectedBug::VoteNotPersisted)) => Ok(()),
            (Record::Committed(_), Some(InjectedBug::CommitNotPersisted)) => Ok(()),
            (Record::Append(_) | Record::Committed(_), Some(InjectedBug::LogNotSynced)) => {
                wal.append(record).await
            }
            _ => {
                wal.append(record).await?;
                wal.sync().await
            }
        }
    }
}

impl RaftLogReader<Types> for LogStore {
    async fn try_get_log_entries<R: RangeBounds<u64>>(
        &mut self,
        range: R,
    ) -> StorageResult<Vec<Entry>> {
        let contents = self.contents.lock().unwrap();
        Ok(contents.entries.range(range).map(|(_, entry)| entry.clone()).collect())
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = LogStore;

    async fn get_log_state(&mut self) -> StorageResult<LogState<Types>> {
        let contents = self.contents.lock().unwrap();
        let last_log_id = contents.entries.last_key_value().map(|(_, entry)| entry.log_id);
        Ok(LogState { last_purged_log_id: None, last_log_id })
    }

    async fn get_log_reader(&mut self) -> LogStore {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote<u64>) -> StorageResult<()> {
        self.store(Record::Vote(*vote)).await
    }

    async fn read_vote(&mut self) -> StorageResult<Option<Vote<u64>>> {
        Ok(self.contents.lock().unwrap().vote)
    }

    /// A restarted leader resumes its term, and serves reads from what it knows to be committed.
    async fn save_committed(&mut self, log_id: Option<LogId>) -> StorageResult<()> {
        self.store(Record::Committed(log_id)).await
    }

    async fn read_committed(&mut self) -> StorageResult<Option<LogId>> {
        Ok(self.contents.lock().unwrap().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: LogFlushed<Types>) -> StorageResult<()>
    where
        I: IntoIterator<Item = Entry> + Send,
    {
        let record = Record::Append(entries.into_iter().collect());
        self.store(record).await?;
        callback.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, first: LogId) -> StorageResult<()> {
        self.store(Record::Truncate(first.index)).await
    }

    async fn purge(&mut self, _: LogId) -> StorageResult<()> {
        unreachable!("snapshots are disabled")
    }
}
