//! Worker processes, which keep a seed that aborts, overflows its stack or hangs from ending a sweep or study.
//!
//! `fleet` hands tasks to workers and retries seeds, `process` is one worker as its parent sees it, and
//! `child` is what the worker itself does.

pub mod child;
mod fleet;
mod process;

pub use fleet::{Fleet, Heard, News, Tasks};
pub(crate) use process::WORKER_NAME;
pub use process::{Launch, Process};
