//! Makes a profile of the user's machines. It starts as a copy of another profile; what is measured (`disk`,
//! `link`, timers), read from the output of `fio` and `ping` (`foreign`) or given replaces that profile's
//! constants, each with its origin. Measurements go through the host interface, so an fsync, a message and a
//! timer cost what they cost a node, including the hand-over between its threads.
//!
//! Not measured: memory, clock drift, and the cost of node code, which `calibrate` measures.

pub(crate) mod disk;
mod fio;
mod foreign;
mod json;
mod layout;
pub(crate) mod link;
mod run;
pub(crate) mod samples;
pub(crate) mod survey;

pub use disk::remove_scratch_on;
pub use link::Echo;
pub use run::{Probe, ProbeConfig};
