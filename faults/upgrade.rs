//! A rolling upgrade. Restarts the selected hosts one after another with the settings in `set`, so
//! old and new configurations run side by side. An external program's command is a setting (`run`),
//! so this can also change its version.
//!
//! Restarts follow a fixed schedule, like a script with `sleep`, and do not wait for the previous
//! host to catch up. When the fault ends, stopped hosts are started, and hosts not yet reached keep
//! their old settings. Each graceful shutdown that completes counts as an effect.
//!
//! Not modelled: rollback.

use std::time::Duration;

use host::unit::{nanos, show};
use seed::fault::{Changes, Control, Fault};

use crate::names;

host::settings! {
    /// The parameters of `upgrade`.
    pub struct Params {
        /// Settings that apply from each node's restart onwards, such as "pre_vote=on
        /// heartbeat=50ms".
        set: Changes = "";
        /// The time between stopping one host and stopping the next.
        every: Duration = "2s", "1ms..1h";
        /// The time between stopping a host and restarting it.
        down: Duration = "500ms", "1ms..1h";
    }
}

pub const ABOUT: &str = "Restarts all hosts, or those in `on`, one after another with new settings. To restart them \
     all together, or only one, use `stop` with `set`.";

pub fn make(p: Params) -> impl Fault {
    p
}

impl Fault for Params {
    fn begin(&self, control: &mut Control<'_>, hosts: &[usize]) -> String {
        self.again(control, hosts, 0);
        format!("{}, one every {}{}", names(control, hosts), show(self.every), self.set.told())
    }

    /// `number / 2` is the host's index. An even `number` stops it, an odd one starts it.
    fn again(&self, control: &mut Control<'_>, hosts: &[usize], number: u64) {
        let index = number as usize / 2;
        if number % 2 == 1 {
            return control.boot(hosts[index]);
        }
        control.change(hosts[index], &self.set);
        control.stop(hosts[index]);
        control.again(nanos(self.down), number + 1);
        if index + 1 < hosts.len() {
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
