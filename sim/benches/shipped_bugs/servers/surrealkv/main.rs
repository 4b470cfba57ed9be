//! A key-value server on SurrealKV. Commits have the durability `Immediate`.

#[path = "../panics.rs"]
mod panics;
#[path = "../resp.rs"]
mod resp;

use resp::Result;
use surrealkv::{Durability, Error, Mode, Transaction, Tree, TreeBuilder};
use tokio::runtime::{Builder, Runtime};

struct Store {
    tree: Tree,
    runtime: Runtime,
}

impl Store {
    /// Commits the change, and repeats it after a conflict.
    fn write<T>(&self, change: impl Fn(&mut Transaction) -> Result<T>) -> Result<T> {
        loop {
            let mut transaction = self.tree.begin()?;
            let outcome = change(&mut transaction)?;
            // Each `set` and `delete` resets the durability, so this has to follow them.
            transaction.set_durability(Durability::Immediate);
            match self.runtime.block_on(transaction.commit()) {
                Ok(()) => return Ok(outcome),
                Err(Error::TransactionWriteConflict) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
}

impl resp::Store for Store {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        let transaction = self.tree.begin_with_mode(Mode::ReadOnly)?;
        Ok(transaction.get(key)?.map(|value| value.to_vec()))
    }

    fn put(&self, key: &[u8], value: &[u8]) -> Result<()> {
        self.write(|transaction| Ok(transaction.set(key, value)?))
    }

    fn delete(&self, key: &[u8]) -> Result<bool> {
        self.write(|transaction| {
            let existed = transaction.get(key)?.is_some();
            transaction.delete(key)?;
            Ok(existed)
        })
    }
}

fn main() -> Result<()> {
    panics::print_on_one_line();
    let runtime = Builder::new_multi_thread().worker_threads(2).enable_time().build()?;
    let builder = TreeBuilder::new()
        .with_path("store".into())
        .with_max_memtable_size(1 << rand::random_range(12..=20))
        .with_block_cache_capacity(1 << rand::random_range(16..=25));
    let tree = runtime.block_on(async { builder.build() })?;
    resp::serve(&Store { tree, runtime })
}
