//! A key-value server on Canopydb. Commits fsync the WAL.

#[path = "../panics.rs"]
mod panics;
#[path = "../resp.rs"]
mod resp;

use std::time::Duration;
use std::{fs, thread};

use canopydb::{Database, DbOptions, EnvOptions};
use resp::Result;

const TREE: &[u8] = b"values";

struct Store(Database);

impl resp::Store for Store {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        let transaction = self.0.begin_read()?;
        let Some(tree) = transaction.get_tree(TREE)? else { return Ok(None) };
        Ok(tree.get(key)?.map(|value| value.to_vec()))
    }

    fn put(&self, key: &[u8], value: &[u8]) -> Result<()> {
        let transaction = self.0.begin_write()?;
        transaction.get_or_create_tree(TREE)?.insert(key, value)?;
        transaction.commit_with(true)?;
        Ok(())
    }

    fn delete(&self, key: &[u8]) -> Result<bool> {
        let transaction = self.0.begin_write()?;
        let existed = transaction.get_or_create_tree(TREE)?.delete(key)?;
        transaction.commit_with(true)?;
        Ok(existed)
    }
}

fn maintain_periodically(database: &Database) {
    loop {
        thread::sleep(Duration::from_millis(rand::random_range(200..5000)));
        let result = if rand::random() { database.checkpoint() } else { database.compact() };
        if let Err(error) = result {
            eprintln!("maintenance failed: {error}");
        }
    }
}

fn main() -> Result<()> {
    panics::print_on_one_line();
    fs::create_dir_all("store")?;
    fs::File::open(".")?.sync_all()?;
    let mut environment = EnvOptions::new("store");
    environment.page_cache_size = 1 << rand::random_range(18..=26);
    let mut options = DbOptions::default();
    options.checkpoint_target_size = 1 << rand::random_range(16..=26);
    let store: &Store = Box::leak(Box::new(Store(Database::with_options(environment, options)?)));
    if rand::random() {
        thread::spawn(|| maintain_periodically(&store.0));
    }
    resp::serve(store)
}
