//! Worker processes isolate seeds, so that an abort, a stack overflow or a hang does not end the
//! sweep or study.
//!
//! `pool` distributes tasks to workers and retries seeds, `process` is the parent's handle to one
//! worker, and `child` is the code that runs in the worker.

pub mod child;
mod fleet;
mod process;

pub use fleet::{Fleet, Heard, News, Tasks};
pub(crate) use process::WORKER_NAME;
pub use process::{Launch, Process};
