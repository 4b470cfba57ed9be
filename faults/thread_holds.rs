//! Holds the threads of programs at random syscalls while the other threads keep running, as a busy
//! or swapping machine does. This opens the window of a race that otherwise lasts microseconds.
//!
//! The fault selects a random `share` of the call sites, each of which is a syscall with a stack
//! depth. A rare site is held at every other call, and a frequent one for a tenth of the time. A
//! thread is held for at most half of its time. Each hold counts as an effect.
//!
//! A thread is held before a syscall, after it, or up to 512 instructions later.
//!
//! Not modelled: preemption further from a syscall. Built-in nodes are not affected; see `cpu_steal`.
//! Source: the chaos mode of rr.

use std::time::Duration;

use host::unit::{Ratio, nanos, show_duration, show_ratio};
use seed::fault::properties::{Facility, FaultProperties, Onset};
use seed::fault::{Fault, FaultControl};

use crate::{SelectedHosts, per_target_fault};

host::settings! {
    /// The parameters of `thread_holds`.
    pub struct ThreadHoldsParams {
        /// The fraction of the call sites at which threads are held.
        share: Ratio = "10%";
        /// The longest hold. Each doubling from 1 ms on is equally likely.
        longest: Duration = "2s", "1ms..1h";
    }
}

pub const FAULT_DESCRIPTION: &str =
    "Holds the threads of programs at random syscalls, each for 1 ms to `longest`, during `lasts`.";
pub const PROPERTIES: FaultProperties =
    FaultProperties::of(Onset::Ambient).acting_on(Facility::Threads);

pub fn make_fault(p: ThreadHoldsParams) -> impl Fault {
    let detail =
        format!(", {} of call sites, up to {}", show_ratio(p.share), show_duration(p.longest));
    let hold = move |c: &mut FaultControl<'_>, h| c.hold_threads(h, p.share, nanos(p.longest));
    per_target_fault(SelectedHosts, detail, hold, |c, h| c.unstall_thread(h))
        .with_end_event("thread_holds")
}
