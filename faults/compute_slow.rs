//! Makes programs take time between their syscalls. Computation is otherwise free, so a crash almost
//! never falls between a reply and the write that should have preceded it.
//!
//! Before each syscall, its thread computes for 1 us to `longest` while other threads keep running.
//! The time counts as CPU time. Each computation counts as an effect.
//!
//! Not modelled: the work that the program really does, and contention for CPUs. Built-in nodes are
//! not affected; see `cpu_steal`.

use std::time::Duration;

use host::unit::{nanos, show_duration};
use seed::fault::properties::{Facility, FaultProperties, Onset};
use seed::fault::{Fault, FaultControl};

use crate::{SelectedHosts, per_target_fault};

host::settings! {
    /// The parameters of `compute_slow`.
    pub struct ComputeSlowParams {
        /// The longest computation. Each doubling from 1 us on is equally likely.
        longest: Duration = "1ms", "1us..1s";
    }
}

pub const FAULT_DESCRIPTION: &str =
    "Makes programs compute for 1 us to `longest` before each syscall, during `lasts`.";
pub const PROPERTIES: FaultProperties =
    FaultProperties::of(Onset::Ambient).acting_on(Facility::Threads);

pub fn make_fault(p: ComputeSlowParams) -> impl Fault {
    let detail = format!(", up to {} per syscall", show_duration(p.longest));
    let slow = move |c: &mut FaultControl<'_>, h| c.slow_computation(h, nanos(p.longest));
    per_target_fault(SelectedHosts, detail, slow, |c, h| c.unstall_thread(h))
        .with_end_event("compute_slow")
}
