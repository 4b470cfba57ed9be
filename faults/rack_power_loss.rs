//! Cuts a power supply that the selected hosts share. They lose power at different times within
//! `spread` of each other. Each restarts after its own delay of up to `back`, because hosts that
//! boot together do not finish together. The data that survives is chosen as in `power_loss`, and
//! recorded in the plan.
//!
//! `on` sets how many hosts fail. Rack placement should rule out `majority`, but it eventually
//! happens. Acknowledged writes must survive even `each`, because durability depends on disks, not
//! on running hosts. All hosts have power again when the fault ends. The fault nests with `crash`,
//! `power_loss` and `stop`.
//!
//! Not modelled: a switch that fails with the rack, and hosts that never return. Sources:
//! FoundationDB's kills by machine, zone and data hall; the studies of correlated failure behind
//! Kafka's KIP-966.

use std::time::Duration;

use host::unit::{nanos, show_duration};
use seed::fault::properties::{FaultProperties, Onset};
use seed::fault::{Fault, FaultControl};

use crate::join_host_names;

host::settings! {
    /// The parameters of `rack_power_loss`.
    pub struct RackPowerLossParams {
        /// The maximum time between the first and the last host losing power.
        spread: Duration = "20ms", "0ns..1min";
        /// The maximum time that a host is without power. The minimum is half of this.
        back: Duration = "500ms", "1ms..1h";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    The selected hosts lose power within `spread` of each other. Each restarts after a random time \
    of up to `back`, and at the latest after `lasts`.";
pub const PROPERTIES: FaultProperties = FaultProperties::of(Onset::PowerLoss);

pub fn make_fault(p: RackPowerLossParams) -> impl Fault {
    p
}

impl Fault for RackPowerLossParams {
    fn begin(&self, control: &mut FaultControl<'_>, hosts: &[usize]) -> String {
        for number in 0..hosts.len() as u64 {
            let after = control.rng().between(0, nanos(self.spread));
            control.schedule_follow_up(after, number);
        }
        format!("{} within {}", join_host_names(control, hosts), show_duration(self.spread))
    }

    /// A `number` below `hosts.len()` cuts the power of that host. The next `hosts.len()` numbers
    /// restore it.
    fn again(&self, control: &mut FaultControl<'_>, hosts: &[usize], number: u64) {
        let count = hosts.len() as u64;
        let host = hosts[(number % count) as usize];
        if number >= count {
            return control.boot(host);
        }
        control.power_loss(host);
        let max = nanos(self.back);
        let after = control.rng().between(max / 2, max);
        control.schedule_follow_up(after, number + count);
    }

    fn end(&self, control: &mut FaultControl<'_>, hosts: &[usize]) {
        for host in hosts {
            control.boot(*host);
        }
        control.emit_fault_ended("rack_power_loss", hosts);
    }
}
