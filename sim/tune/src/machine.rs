//! The hardware and the write load that `probe`, `tune` and `compare` work with. The hardware is a
//! profile, given by name or path, in which the user may override some constants. `shape` completes
//! a distribution of round-trip times or fsync latencies from a few percentiles.

pub(crate) mod constants;
mod latency;
pub(crate) mod load;
pub(crate) mod shape;
mod spec;

pub(crate) use latency::{
    describe_latencies, format_ns, fsync_latency_at_quantile, round_trip_at_quantile,
};
pub use load::{ClusterAndWriteLoad, VALUE_BYTES_MAX, parse_duration_in_range};
pub use spec::MachineProfileSpec;
