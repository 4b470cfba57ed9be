//! A key-value server on fjall 3. Each write is a batch that fsyncs the journal.

#[path = "../panics.rs"]
mod panics;
#[path = "../resp.rs"]
mod resp;

use std::sync::RwLock;

use fjall::{Database, Keyspace, KeyspaceCreateOptions, PersistMode};
use resp::Result;

struct Store {
    database: Database,
    values: Keyspace,
    /// A delete excludes other writes, because it also reads the key.
    writes: RwLock<()>,
}

impl resp::Store for Store {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        Ok(self.values.get(key)?.map(|value| value.to_vec()))
    }

    fn put(&self, key: &[u8], value: &[u8]) -> Result<()> {
        let _shared = self.writes.read().unwrap();
        let mut batch = self.database.batch().durability(Some(PersistMode::SyncAll));
        batch.insert(&self.values, key, value);
        Ok(batch.commit()?)
    }

    fn delete(&self, key: &[u8]) -> Result<bool> {
        let _exclusive = self.writes.write().unwrap();
        let existed = self.values.contains_key(key)?;
        let mut batch = self.database.batch().durability(Some(PersistMode::SyncAll));
        batch.remove(&self.values, key);
        batch.commit()?;
        Ok(existed)
    }
}

fn main() -> Result<()> {
    panics::print_on_one_line();
    let database = Database::builder("store")
        .cache_size(1 << rand::random_range(16..=25))
        .worker_threads(rand::random_range(1..=4))
        .open()?;
    let values = database.keyspace("values", || {
        KeyspaceCreateOptions::default().max_memtable_size(1 << rand::random_range(12..=20))
    })?;
    resp::serve(&Store { database, values, writes: RwLock::default() })
}
