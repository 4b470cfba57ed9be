//! A key-value server on Nebari. Each write is an ACID transaction of its own.

#[path = "../panics.rs"]
mod panics;
#[path = "../resp.rs"]
mod resp;

use std::thread;
use std::time::Duration;

use nebari::io::fs::StdFile;
use nebari::tree::{Root, Unversioned};
use nebari::{Config, Tree};
use resp::Result;

struct Store(Tree<Unversioned, StdFile>);

impl resp::Store for Store {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        Ok(self.0.get(key)?.map(|value| value.to_vec()))
    }

    fn put(&self, key: &[u8], value: &[u8]) -> Result<()> {
        Ok(self.0.set(key.to_vec(), value.to_vec())?)
    }

    fn delete(&self, key: &[u8]) -> Result<bool> {
        Ok(self.0.remove(key)?.is_some())
    }
}

fn compact_periodically(store: &Store) {
    loop {
        thread::sleep(Duration::from_millis(rand::random_range(200..5000)));
        if let Err(error) = store.0.compact() {
            eprintln!("compaction failed: {error}");
        }
    }
}

fn main() -> Result<()> {
    panics::print_on_one_line();
    let roots = Config::default_for("store").open()?;
    let store: &Store = Box::leak(Box::new(Store(roots.tree(Unversioned::tree("values"))?)));
    if rand::random() {
        thread::spawn(|| compact_periodically(store));
    }
    resp::serve(store)
}
