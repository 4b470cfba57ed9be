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

use host::unit::{nanos, show_duration};
use seed::fault::{Fault, FaultControl, NodeSettingOverrides};

use crate::join_host_names;

host::settings! {
    /// The parameters of `upgrade`.
    pub struct UpgradeParams {
        /// Settings that apply from each node's restart onwards, such as "pre_vote=on
        /// heartbeat=50ms".
        set: NodeSettingOverrides = "";
        /// The time between stopping one host and stopping the next.
        every: Duration = "2s", "1ms..1h";
        /// The time between stopping a host and restarting it.
        down: Duration = "500ms", "1ms..1h";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    Restarts all hosts, or those in `on`, one after another with new settings. To restart them all \
    together, or only one, use `stop` with `set`.";

pub fn make_fault(p: UpgradeParams) -> impl Fault {
    p
}

impl Fault for UpgradeParams {
    fn begin(&self, control: &mut FaultControl<'_>, hosts: &[usize]) -> String {
        self.again(control, hosts, 0);
        format!(
            "{}, one every {}{}",
            join_host_names(control, hosts),
            show_duration(self.every),
            self.set.timeline_suffix()
        )
    }

    /// `number / 2` is the host's index. An even `number` stops it, an odd one starts it.
    fn again(&self, control: &mut FaultControl<'_>, hosts: &[usize], number: u64) {
        let index = number as usize / 2;
        if number % 2 == 1 {
            return control.boot(hosts[index]);
        }
        control.override_settings(hosts[index], &self.set);
        control.stop(hosts[index]);
        control.schedule_follow_up(nanos(self.down), number + 1);
        if index + 1 < hosts.len() {
            control.schedule_follow_up(nanos(self.every), number + 2);
        }
    }

    fn usually_on(&self) -> Option<&'static str> {
        Some("each")
    }

    fn end(&self, control: &mut FaultControl<'_>, hosts: &[usize]) {
        for host in hosts {
            control.boot(*host);
        }
    }
}
