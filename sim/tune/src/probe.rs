//! Builds a profile of the user's hosts. It starts as a copy of a base profile. Constants are then
//! replaced by values that are measured (`disk`, `link`, timers), imported from the output of `fio`
//! and `ping` (`import`), or given as flags, and each records its origin. Measurements go through
//! the host interface, so an fsync, a message and a timer cost the same as they do for a node,
//! including the hand-off between threads.
//!
//! Not measured: memory, clock drift, and the CPU cost of node code, which `calibrate` measures.

mod bursts;
pub(crate) mod disk;
mod fio;
mod import;
mod json;
mod layout;
pub(crate) mod link;
mod run;
pub(crate) mod samples;
pub(crate) mod survey;

pub use disk::remove_scratch_on_signal;
pub use link::EchoServer;
pub use run::{ProbeConfig, ProbeResult};
