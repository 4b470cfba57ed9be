//! What a simulated host offers to the kernel of its Linux programs for the time that they compute.

use std::time::Duration;

/// The kind of work under which a run lists the computation that it has charged.
pub const COMPUTATION_WORK: &str = "program_computation";

/// A computation of this length can delay a heartbeat, so reports mention it.
pub const LONG_COMPUTATION: Duration = Duration::from_millis(100);

/// The costs of computation on one host.
pub trait ComputationService {
    /// Whether computation takes virtual time.
    fn is_charged(&self) -> bool;

    /// Returns the virtual CPU time that thread `tid` has to spend before it continues from a stop.
    /// `unpaid` is the real CPU time that it has used since this last returned a cost. It decides only
    /// if the run has no stored cost for this stop.
    ///
    /// `clock_read` numbers the host's reads of a clock, and is `None` at a syscall. A stop at a read
    /// may depend on the real machine: unless it has a cost, the run does not count it.
    fn cost_of_stop(&self, tid: u32, clock_read: Option<u64>, unpaid: Duration)
    -> Option<Duration>;

    /// The read of a clock at which thread `tid` has to stop, if its next stored cost is at one.
    fn planned_clock_read(&self, tid: u32) -> Option<u64>;

    /// Makes `text` the run's warning of computation that was not charged, unless another was longer.
    fn warn_of_ignored(&self, length: Duration, text: &str);
}
