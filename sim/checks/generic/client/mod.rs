//! Checks of what clients observe. They apply to any node whose workload records its operations.

// Shared by the checks below.
mod blocked_writers;
pub mod history;
mod outage;

cfg_if! {
    if #[cfg(all())] {
        mod acked_durable;
        mod consistent;
        mod degradation;
        mod goodput_back;
        mod latency;
        mod linearizable;
        mod read_fresh;
        mod reads_valid;
        mod requests_succeed;
    }
}
