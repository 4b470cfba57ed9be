//! The Raft log, the vote and the commit index: in memory, and in a WAL that is never compacted.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::ops::RangeBounds;
use std::sync::{Arc, Mutex, MutexGuard, mpsc};
use std::{iter, process, thread};

use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use crate::api::{Entry, LogId, Vote};

const WAL: &str = "wal";

#[derive(Serialize, Deserialize)]
pub enum Record {
    Vote(Vote),
    Committed(Option<LogId>),
    Append(Vec<Entry>),
    /// Removes the entries from this index on.
    Truncate(u64),
    /// Removes the entries up to and including this one.
    Purge(LogId),
}

#[derive(Default)]
pub struct Contents {
    pub vote: Option<Vote>,
    pub committed: Option<LogId>,
    pub purged: Option<LogId>,
    entries: BTreeMap<u64, Entry>,
}

impl Contents {
    pub fn last(&self) -> Option<LogId> {
        self.entries.values().next_back().map(|entry| entry.log_id).or(self.purged)
    }

    pub fn entries(&self, range: impl RangeBounds<u64>) -> Vec<Entry> {
        self.entries.range(range).map(|(_, entry)| entry.clone()).collect()
    }

    fn apply(&mut self, record: Record) {
        match record {
            Record::Vote(vote) => self.vote = Some(vote),
            Record::Committed(log_id) => self.committed = log_id,
            Record::Append(entries) => {
                self.entries.extend(entries.into_iter().map(|entry| (entry.log_id.index, entry)));
            }
            Record::Truncate(index) => drop(self.entries.split_off(&index)),
            Record::Purge(log_id) => {
                self.entries = self.entries.split_off(&(log_id.index + 1));
                self.purged = Some(log_id);
            }
        }
    }
}

struct PendingWrite {
    line: String,
    on_durable: Box<dyn FnOnce() + Send>,
}

#[derive(Clone)]
pub struct Log {
    contents: Arc<Mutex<Contents>>,
    writer: mpsc::Sender<PendingWrite>,
}

impl Log {
    pub fn open() -> io::Result<Self> {
        let file = File::options().create(true).append(true).open(WAL)?;
        let mut contents = Contents::default();
        let mut valid_bytes = 0;
        for line in fs::read(WAL)?.split_inclusive(|byte| *byte == b'\n') {
            let Some(json) = verify(line) else { break };
            contents.apply(serde_json::from_str(json)?);
            valid_bytes += line.len() as u64;
        }
        // The tail may be torn, and the previous process may have been killed before its fsync.
        file.set_len(valid_bytes)?;
        file.sync_all()?;
        File::open(".")?.sync_all()?;
        let (writer, writes) = mpsc::channel();
        thread::Builder::new().name("wal".into()).spawn(move || {
            if let Err(error) = write_in_order(file, &writes) {
                eprintln!("cannot write {WAL}: {error}");
                process::exit(1);
            }
        })?;
        Ok(Self { contents: Arc::new(Mutex::new(contents)), writer })
    }

    pub fn contents(&self) -> MutexGuard<'_, Contents> {
        self.contents.lock().unwrap()
    }

    /// The record is visible immediately. `on_durable` is called after its fdatasync.
    pub fn submit(&self, record: Record, on_durable: impl FnOnce() + Send + 'static) {
        let json = serde_json::to_string(&record).unwrap();
        let line = format!("{:08x} {json}\n", crc32fast::hash(json.as_bytes()));
        self.contents().apply(record);
        self.writer.send(PendingWrite { line, on_durable: Box::new(on_durable) }).unwrap();
    }

    pub async fn persist(&self, record: Record) {
        let (sender, durable) = oneshot::channel();
        self.submit(record, move || sender.send(()).unwrap_or_default());
        durable.await.unwrap();
    }
}

/// Returns the JSON of a line that is complete and matches its checksum.
fn verify(line: &[u8]) -> Option<&str> {
    let (checksum, json) = str::from_utf8(line).ok()?.strip_suffix('\n')?.split_once(' ')?;
    (checksum == format!("{:08x}", crc32fast::hash(json.as_bytes()))).then_some(json)
}

fn write_in_order(mut file: File, writes: &mpsc::Receiver<PendingWrite>) -> io::Result<()> {
    for first in writes {
        let batch: Vec<_> = iter::once(first).chain(writes.try_iter()).collect();
        let lines: String = batch.iter().map(|write| write.line.as_str()).collect();
        file.write_all(lines.as_bytes())?;
        file.sync_data()?;
        batch.into_iter().for_each(|write| (write.on_durable)());
    }
    Ok(())
}
