//! Loads. One file is one word that a scenario's `[[workload]]` may name; this list is all of them.
//! `kv` is no word: it is what the loads on the store share; `kafka`, `kafka_content` and
//! `kafka_records` are that for those on brokers, and `wire` for those on services that are not ours.
//! `reporter` records the operations of clients that talk to programs, `admin` and `progress` track whether
//! a load tested anything, and `v8` is a heap of Node.js.
//!
//! A load is what one client after another asks for. It goes through the client library of the node
//! that it is made for, records through its own host what it asked and was told, and knows nothing
//! of the faults.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use broker::event::{GroupEvent, RecordEvent};
use host::Until;
use seed::registry::{Word, workload};
use seed::workload::{Load, Workload};

mod admin;
mod kafka;
mod kafka_content;
mod kafka_records;
mod kv;
mod progress;
mod reporter;
mod v8;
mod wire;

/// Declares and registers the words: each is a file, which says who asks for what (`ABOUT`) and makes it from
/// its parameters (`make`). `cargo fmt` looks for files in macros of this name and shape only.
macro_rules! cfg_if {
    (if #[cfg(all())] { $($(#[$how:ident])? mod $word:ident;)* }) => {
        $(mod $word;)*

        /// Every workload.
        pub fn words() -> Vec<Word<Arc<dyn Workload>>> {
            let words = [$(workload(stringify!($word), $word::ABOUT, $word::make)$(.$how())?),*];
            words.into_iter().map(with_events).collect()
        }
    };
}

cfg_if! {
    if #[cfg(all())] {
        mod await_leader;
        mod data_streamer;
        mod kafka_async;
        mod kafka_consumer;
        mod kafka_group;
        mod kafka_sync;
        mod kafka_worker_pool;
        mod kv_mixed;
        mod kv_write;
        mod operate;
        // It may print what day it is.
        #[dated]
        mod program;
        mod reconfigure;
        mod wire_put;
    }
}

/// Lists the events that a workload's clients record on any kind of node, so that a trigger may wait for
/// them.
fn with_events(mut word: Word<Arc<dyn Workload>>) -> Word<Arc<dyn Workload>> {
    word.events = match word.word {
        "program" | "wire_put" => &[programs::ProgramEvent::WORDS, programs::HistoryEvent::WORDS],
        "kafka_group" => &[RecordEvent::WORDS, GroupEvent::WORDS],
        kafka if kafka.starts_with("kafka_") => &[RecordEvent::WORDS],
        _ => &[],
    };
    word
}

/// A workload of so many clients, whose load is made anew for each run.
struct Anew<F> {
    clients: u64,
    start: F,
}

impl<L: Load + 'static, F: Fn() -> L + Send + Sync> Workload for Anew<F> {
    fn clients(&self) -> u64 {
        self.clients
    }

    fn start(&self) -> Arc<dyn Load> {
        Arc::new((self.start)())
    }
}

/// Locks a client's memory, which stays in use when one of its tasks has panicked.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
