//! The Raft log, the vote and the commit index: in memory, and in a WAL that is never compacted.

use std::collections::BTreeMap;
use std::io;
use std::ops::RangeBounds;
use std::sync::{Arc, Mutex};

use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::alias::VoteOf;
use openraft::{LogState, RaftLogReader};
use serde::{Deserialize, Serialize};

use crate::wal::Wal;
use crate::{Entry, InjectedBug, LogId, Types};

#[derive(Serialize, Deserialize)]
enum Record {
    Vote(VoteOf<Types>),
    Committed(Option<LogId>),
    Append(Vec<Entry>),
    /// Removes the entries from this index on.
    Truncate(u64),
}

#[derive(Default)]
struct Contents {
    vote: Option<VoteOf<Types>>,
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

    async fn store(&self, record: Record) -> io::Result<()> {
        self.persist(&record).await?;
        self.contents.lock().unwrap().apply(record);
        Ok(())
    }

    async fn persist(&self, record: &Record) -> io::Result<()> {
        let mut wal = self.wal.lock().await;
        match (record, self.bug) {
            (Record::Vote(_), Some(InjectedBug::VoteNotPersisted)) => Ok(()),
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
    ) -> io::Result<Vec<Entry>> {
        let contents = self.contents.lock().unwrap();
        Ok(contents.entries.range(range).map(|(_, entry)| entry.clone()).collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<Types>>> {
        Ok(self.contents.lock().unwrap().vote)
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = LogStore;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let contents = self.contents.lock().unwrap();
        let last_log_id = contents.entries.last_key_value().map(|(_, entry)| entry.log_id);
        Ok(LogState { last_purged_log_id: None, last_log_id })
    }

    async fn get_log_reader(&mut self) -> LogStore {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> io::Result<()> {
        self.store(Record::Vote(*vote)).await
    }

    /// The state machine is in memory, and a restart rebuilds it up to this entry.
    async fn save_committed(&mut self, log_id: Option<LogId>) -> io::Result<()> {
        self.store(Record::Committed(log_id)).await
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.contents.lock().unwrap().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
    {
        let record = Record::Append(entries.into_iter().collect());
        self.store(record).await?;
        callback.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.store(Record::Truncate(last.map_or(0, |last| last.index + 1))).await
    }

    async fn purge(&mut self, _: LogId) -> io::Result<()> {
        unreachable!("snapshots are disabled")
    }
}
