//! An append-only file of records, each a line with a checksum and JSON.

use std::io::Result;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::fs::{self, File, OpenOptions};
use tokio::io::AsyncWriteExt;

const PATH: &str = "raft.wal";

pub(crate) struct Wal(File);

impl Wal {
    /// Passes the records to `replay`, and truncates the file at the first torn one.
    pub async fn open<T: DeserializeOwned>(mut replay: impl FnMut(T)) -> Result<Wal> {
        let file = OpenOptions::new().create(true).append(true).open(PATH).await?;
        let mut valid_len = 0;
        for line in fs::read(PATH).await?.split_inclusive(|byte| *byte == b'\n') {
            let Some(json) = intact_json(line) else { break };
            replay(serde_json::from_str(json)?);
            valid_len += line.len() as u64;
        }
        file.set_len(valid_len).await?;
        // The previous process may have been killed before its fsync.
        file.sync_all().await?;
        File::open(".").await?.sync_all().await?;
        Ok(Wal(file))
    }

    pub async fn append(&mut self, record: &impl Serialize) -> Result<()> {
        let json = serde_json::to_string(record)?;
        let line = format!("{} {json}\n", crc32fast::hash(json.as_bytes()));
        self.0.write_all(line.as_bytes()).await?;
        // tokio writes in the background, and reports an error only here.
        self.0.flush().await
    }

    pub async fn sync(&self) -> Result<()> {
        self.0.sync_data().await
    }
}

fn intact_json(line: &[u8]) -> Option<&str> {
    let (checksum, json) = str::from_utf8(line).ok()?.strip_suffix('\n')?.split_once(' ')?;
    (checksum.parse() == Ok(crc32fast::hash(json.as_bytes()))).then_some(json)
}
