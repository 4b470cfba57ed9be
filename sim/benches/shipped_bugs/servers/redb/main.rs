//! A key-value server on redb. Commits have the default durability, `Immediate`.

#[path = "../panics.rs"]
mod panics;
#[path = "../resp.rs"]
mod resp;

use std::sync::RwLock;
use std::thread;
use std::time::Duration;

// The traits that have the methods differ between versions.
use redb::*;
use resp::Result;

const TABLE: TableDefinition<&[u8], &[u8]> = TableDefinition::new("values");

/// Compaction needs exclusive access; transactions share the lock.
struct Store(RwLock<Database>);

impl resp::Store for Store {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        let database = self.0.read().unwrap();
        let transaction = database.begin_read()?;
        let table = transaction.open_table(TABLE)?;
        Ok(table.get(key)?.map(|value| value.value().to_vec()))
    }

    fn put(&self, key: &[u8], value: &[u8]) -> Result<()> {
        let database = self.0.read().unwrap();
        let transaction = database.begin_write()?;
        transaction.open_table(TABLE)?.insert(key, value)?;
        Ok(transaction.commit()?)
    }

    fn delete(&self, key: &[u8]) -> Result<bool> {
        let database = self.0.read().unwrap();
        let transaction = database.begin_write()?;
        let existed = transaction.open_table(TABLE)?.remove(key)?.is_some();
        transaction.commit()?;
        Ok(existed)
    }
}

fn compact_periodically(store: &Store) {
    loop {
        thread::sleep(Duration::from_millis(rand::random_range(200..5000)));
        if let Err(error) = store.0.write().unwrap().compact() {
            eprintln!("compaction failed: {error}");
        }
    }
}

fn main() -> Result<()> {
    panics::print_on_one_line();
    let cache_bytes = 1 << rand::random_range(16..=26);
    let database = Builder::new().set_cache_size(cache_bytes).create("store.redb")?;
    let transaction = database.begin_write()?;
    transaction.open_table(TABLE)?;
    transaction.commit()?;
    let store: &Store = Box::leak(Box::new(Store(RwLock::new(database))));
    if rand::random() {
        thread::spawn(|| compact_periodically(store));
    }
    resp::serve(store)
}
