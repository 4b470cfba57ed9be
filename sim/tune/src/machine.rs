//! The machines and the load that a command is about. A machine is a profile, by name or file, in which what
//! the user knows replaces some constants; `shape` completes a round trip or fsync latency that is only partly
//! known.

pub(crate) mod constants;
mod latency;
pub(crate) mod load;
pub(crate) mod shape;
mod spec;

pub(crate) use latency::{about, round_trip, sync, time};
pub use load::{Load, VALUE_MAX, parse_time_within};
pub use spec::MachineSpec;
