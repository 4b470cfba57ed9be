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

use host::unit::{nanos, show};
use seed::fault::{Control, Fault};

use crate::names;

host::settings! {
    /// The parameters of `crash_loop`.
    pub struct Params {
        /// The maximum time from a start to the next crash. The minimum is half of this.
        up: Duration = "300ms", "1ms..1h";
        /// The time from a crash to the next start.
        down: Duration = "50ms", "1ms..1h";
    }
}

pub const ABOUT: &str = "Crashes the process repeatedly for `lasts`. It restarts `down` after each crash, and \
     crashes again after a random time of up to `up`. The page cache survives.";

pub fn make(p: Params) -> impl Fault {
    p
}

impl Fault for Params {
    fn begin(&self, control: &mut Control<'_>, hosts: &[usize]) -> String {
        for (i, host) in hosts.iter().enumerate() {
            control.crash(*host);
            control.again(nanos(self.down), (hosts.len() + i) as u64);
        }
        let up = show(self.up);
        let down = show(self.down);
        format!("{}, up to {up} up and {down} down", names(control, hosts))
    }

    /// `number` is `step * hosts.len() + host index`. Odd steps start the process, even steps crash
    /// it.
    fn again(&self, control: &mut Control<'_>, hosts: &[usize], number: u64) {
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
        control.again(after.max(1), number + count);
    }

    fn end(&self, control: &mut Control<'_>, hosts: &[usize]) {
        for host in hosts {
            control.boot(*host);
        }
        control.over("crash_loop", hosts);
    }
}
