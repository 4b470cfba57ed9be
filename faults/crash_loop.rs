//! Repeatedly crashes and restarts the process for `lasts`, as with a bad release, a fatal request
//! that clients retry, or a leak that triggers the OOM killer. The node must recover cleanly every
//! time, and the cluster must tolerate a member that joins, does part of its work and disappears.
//!
//! `down` is the supervisor's restart delay. Each uptime, including boot, is sampled between half
//! of `up` and `up`, keyed by plan entry, host and restart count. When the fault ends, the process
//! is started and stays up. The fault nests with `crash`, `power_loss` and `stop` on the same host.
//!
//! Not modelled: growing restart delays, as in Kubernetes' CrashLoopBackOff, and the loss of
//! unsynced data.

use std::time::Duration;

use host::unit::{nanos, show_duration};
use seed::fault::properties::{FaultProperties, Onset};
use seed::fault::{Fault, FaultControl};

use crate::join_host_names;

host::settings! {
    /// The parameters of `crash_loop`.
    pub struct CrashLoopParams {
        /// The maximum time from a start to the next crash. The minimum is half of this.
        up: Duration = "300ms", "1ms..1h";
        /// The time from a crash to the next start.
        down: Duration = "50ms", "1ms..1h";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    Crashes the process repeatedly for `lasts`. It restarts `down` after each crash, and crashes \
    again after a random time of up to `up`. The page cache survives.";
pub const PROPERTIES: FaultProperties = FaultProperties::of(Onset::Crash);

pub fn make_fault(p: CrashLoopParams) -> impl Fault {
    p
}

impl Fault for CrashLoopParams {
    fn begin(&self, control: &mut FaultControl<'_>, hosts: &[usize]) -> String {
        for (i, host) in hosts.iter().enumerate() {
            control.crash(*host);
            control.schedule_follow_up(nanos(self.down), (hosts.len() + i) as u64);
        }
        let up = show_duration(self.up);
        let down = show_duration(self.down);
        format!("{}, up to {up} up and {down} down", join_host_names(control, hosts))
    }

    /// `number` is `step * hosts.len() + host index`. Odd steps start the process, even steps crash
    /// it.
    fn again(&self, control: &mut FaultControl<'_>, hosts: &[usize], number: u64) {
        let count = hosts.len() as u64;
        let step = number / count;
        let host = hosts[(number % count) as usize];
        let after = if step % 2 == 1 {
            control.boot(host);
            let max = nanos(self.up);
            control.rng().between(max / 2, max)
        } else {
            control.crash(host);
            nanos(self.down)
        };
        control.schedule_follow_up(after.max(1), number + count);
    }

    fn end(&self, control: &mut FaultControl<'_>, hosts: &[usize]) {
        for host in hosts {
            control.boot(*host);
        }
        control.emit_fault_ended("crash_loop", hosts);
    }
}
