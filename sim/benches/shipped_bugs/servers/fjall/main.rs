//! A key-value server on fjall 1 or 2. Each write is followed by an fsync of the journal.

#[path = "../panics.rs"]
mod panics;
#[path = "../resp.rs"]
mod resp;

use std::sync::RwLock;

use fjall::{Config, Keyspace, PartitionCreateOptions, PartitionHandle, PersistMode};
use resp::Result;

struct Store {
    keyspace: Keyspace,
    /// A write is visible before it is persisted, so the lock keeps readers out until then.
    values: RwLock<PartitionHandle>,
}

impl resp::Store for Store {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        Ok(self.values.read().unwrap().get(key)?.map(|value| value.to_vec()))
    }

    fn put(&self, key: &[u8], value: &[u8]) -> Result<()> {
        let values = &mut *self.values.write().unwrap();
        values.insert(key, value)?;
        Ok(self.keyspace.persist(PersistMode::SyncAll)?)
    }

    fn delete(&self, key: &[u8]) -> Result<bool> {
        let values = &mut *self.values.write().unwrap();
        let existed = values.contains_key(key)?;
        values.remove(key)?;
        self.keyspace.persist(PersistMode::SyncAll)?;
        Ok(existed)
    }
}

fn main() -> Result<()> {
    panics::print_on_one_line();
    // The smallest write buffer that fjall accepts is 1 MiB.
    let write_buffer_bytes = 1 << rand::random_range(20..=26);
    let keyspace = Config::new("store").max_write_buffer_size(write_buffer_bytes).open()?;
    let values = keyspace.open_partition("values", PartitionCreateOptions::default())?;
    // After a kill, recovery may have read writes that are only in the page cache.
    keyspace.persist(PersistMode::SyncAll)?;
    resp::serve(&Store { keyspace, values: RwLock::new(values) })
}
