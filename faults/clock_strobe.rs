//! Repeatedly steps the host's wall clock forwards by `by` and back again after `period`, as when
//! two daemons compete to set the time. The monotonic clock is unaffected. This exposes code that
//! subtracts two wall clock readings far more often than a single step does, because every other
//! interval has the wrong sign.
//!
//! When the fault ends, the clock has no remaining offset. Steps of overlapping faults add up, and
//! each fault removes only its own. Each read of the wall clock while it is offset counts as an
//! effect.
//!
//! Not modelled: steps of varying size. Source: Jepsen's `strobe` (4 ms to 262 s, every 1 ms to 1
//! s).

use std::time::Duration;

use host::unit::{nanos, show};
use seed::fault::{Control, Fault};

use crate::names;

host::settings! {
    /// The parameters of `clock_strobe`.
    pub struct Params {
        /// How far the wall clock jumps.
        by: Duration = "200ms", "1us..24h";
        /// The interval between jumps.
        period: Duration = "10ms", "1ms..1h";
    }
}

pub const ABOUT: &str = "For `lasts`, the host's wall clock alternately jumps forwards by `by` and back, once every \
     `period`. The monotonic clock is unaffected.";

pub fn make(p: Params) -> impl Fault {
    p
}

impl Fault for Params {
    fn begin(&self, control: &mut Control<'_>, hosts: &[usize]) -> String {
        self.again(control, hosts, 0);
        let by = show(self.by);
        let period = show(self.period);
        format!("{}, {by} every {period}", names(control, hosts))
    }

    fn again(&self, control: &mut Control<'_>, hosts: &[usize], number: u64) {
        let ns = i64::try_from(nanos(self.by)).unwrap_or(i64::MAX);
        for host in hosts {
            control.strobe_clock(*host, ns);
        }
        control.again(nanos(self.period), number + 1);
    }

    fn end(&self, control: &mut Control<'_>, hosts: &[usize]) {
        for host in hosts {
            control.unstep_clock(*host);
        }
        control.over("clock_strobe", hosts);
    }
}
