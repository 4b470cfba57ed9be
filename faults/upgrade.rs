//! The selected hosts are restarted one after another, each with the settings of `set`: a rolling upgrade.
//! Meanwhile old and new run side by side. Of a program the command is a setting (`run`), so this is also how
//! one version follows another.
//!
//! It goes by the clock, as a script with `sleep` does, and not by whether the last host has caught up. When
//! the fault ends, whoever is down is started, and whom it has not reached stays as it was. An effect is a
//! stop that came to its end. Left out: going back.

use std::time::Duration;

use host::unit::{nanos, show};
use seed::fault::{Changes, Control, Fault};

use crate::names;

host::settings! {
    /// The parameters of `upgrade`.
    pub struct Params {
        /// Settings with which each node comes back, and stays: "pre_vote=on heartbeat=50ms".
        set: Changes = "";
        /// From the stop of one host to that of the next.
        every: Duration = "2s", "1ms..1h";
        /// From a stop to the start.
        down: Duration = "500ms", "1ms..1h";
    }
}

pub const ABOUT: &str = "All hosts, or those of `on`, are stopped and started one after \
                         another, with other settings. For all at once, or one alone, `stop` has `set` too.";

pub fn make(p: Params) -> impl Fault {
    p
}

impl Fault for Params {
    fn begin(&self, control: &mut Control<'_>, hosts: &[usize]) -> String {
        self.again(control, hosts, 0);
        format!("{}, one every {}{}", names(control, hosts), show(self.every), self.set.told())
    }

    /// Two numbers for each host: its stop, and its start.
    fn again(&self, control: &mut Control<'_>, hosts: &[usize], number: u64) {
        let at = number as usize / 2;
        if number % 2 == 1 {
            return control.boot(hosts[at]);
        }
        control.change(hosts[at], &self.set);
        control.stop(hosts[at]);
        control.again(nanos(self.down), number + 1);
        if at + 1 < hosts.len() {
            control.again(nanos(self.every), number + 2);
        }
    }

    fn usually_on(&self) -> Option<&'static str> {
        Some("each")
    }

    fn end(&self, control: &mut Control<'_>, hosts: &[usize]) {
        for host in hosts {
            control.boot(*host);
        }
    }
}
