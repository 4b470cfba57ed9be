//! Worker processes isolate seeds, so that an abort, a stack overflow or a hang does not end the
//! sweep or study.
//!
//! `pool` distributes tasks to workers and retries seeds, `process` is the parent's handle to one
//! worker, and `child` is the code that runs in the worker.

pub mod child;
mod pool;
mod process;

pub use pool::{SeedResponse, TaskSource, WorkerMessage, WorkerPool};
pub use process::{WorkerLaunchConfig, WorkerProcess};

/// `argv[0]` of every worker.
const WORKER_ARGV0: &str = "worker";
