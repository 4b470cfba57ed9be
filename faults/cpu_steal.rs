//! Takes away a fraction of the host's CPU time, as an oversubscribed hypervisor, a neighbour in
//! the same cgroup or a backup job does. Time is divided into quanta, and a thread's core is either
//! available or stolen for a whole quantum. A thread woken in a stolen quantum runs when the
//! quantum ends, so heartbeats are sent and read late. Clocks, disk and links are unaffected. Work
//! with a modelled CPU cost proceeds at the speed of the remaining CPU time.
//!
//! The stolen quanta are chosen randomly, keyed by plan entry, host, thread and quantum. If faults
//! overlap, the largest `share` applies, and each fault removes only its own. Each task that is
//! woken but cannot run counts as an effect.
//!
//! Not modelled: preemption in the middle of a poll, and threads that share a core. Source: `steal`
//! in /proc/stat.

use std::time::Duration;

use host::unit::{Ratio, nanos, show_duration, show_ratio};
use seed::fault::properties::{FaultProperties, Onset};
use seed::fault::{Fault, FaultControl};

use crate::{SelectedHosts, per_target_fault};

host::settings! {
    /// The parameters of `cpu_steal`.
    pub struct CpuStealParams {
        /// The fraction of CPU time that is stolen.
        share: Ratio = "50%", "1%..95%";
        /// How long a core is stolen at a time.
        quantum: Duration = "10ms", "100us..10s";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    Steals a fraction of the host's CPU time, in quanta, for `lasts`. Its threads run late. Its \
    clocks, disk and links are unaffected.";
pub const PROPERTIES: FaultProperties = FaultProperties::of(Onset::Ambient);

pub fn make_fault(p: CpuStealParams) -> impl Fault {
    let detail = format!(", {} in quanta of {}", show_ratio(p.share), show_duration(p.quantum));
    let steal =
        move |c: &mut FaultControl<'_>, host| c.steal_cores(host, p.share, nanos(p.quantum));
    per_target_fault(SelectedHosts, detail, steal, |c, h| c.return_cores(h))
        .with_end_event("cpu_steal")
}
