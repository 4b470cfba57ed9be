//! Repeatedly takes the links between the selected hosts (`on`) and the others down and up, as a
//! loose cable or a renegotiating interface does. The links are down for the first `down` fraction
//! of each `period`, and up for the rest.
//!
//! This is an intermittent `network_partition`. Dropped messages are retransmitted with growing
//! delay, so a stream may miss every interval in which the link is up. Partitions nest, and the
//! fault removes only its own, in whichever part of the period it ends. Each dropped message or
//! connection request counts as an effect.
//!
//! To vary the period, combine several faults with different periods. Source: flapping links in
//! Alquraan et al., "An analysis of network-partitioning failures" (OSDI 2018).

use std::time::Duration;

use host::unit::{Ratio, nanos, show_duration, show_ratio};
use seed::fault::properties::{FaultProperties, Onset};
use seed::fault::{Fault, FaultControl};

use crate::FaultTargets;

crate::link_settings! {
    /// The parameters of `link_flaps`.
    pub struct Params {
        /// The time from the start of one outage to the start of the next.
        period: Duration = "200ms", "1ms..1h";
        /// The fraction of each period during which the links are down.
        down: Ratio = "50%", "1%..99%";
    }
}

pub const FAULT_DESCRIPTION: &str =
    "The links between the selected hosts and the others repeatedly go down and up for `lasts`.";
pub const PROPERTIES: FaultProperties = FaultProperties::of(Onset::Partition);

pub fn make_fault(p: Params) -> impl Fault {
    p
}

impl Params {
    /// How long the links are down in each period, in ns.
    fn down_ns(&self) -> u64 {
        let down = u128::from(nanos(self.period)) * u128::from(self.down.0) / 1_000_000;
        u64::try_from(down).expect("less than a period")
    }
}

impl Fault for Params {
    fn begin(&self, control: &mut FaultControl<'_>, hosts: &[usize]) -> String {
        self.again(control, hosts, 0);
        let down = show_ratio(self.down);
        let period = show_duration(self.period);
        format!("{}, down {down} of {period}", self.sides().describe(control, hosts))
    }

    /// An even `n` takes the links down, an odd `n` brings them up.
    fn again(&self, control: &mut FaultControl<'_>, hosts: &[usize], n: u64) {
        let going_down = n.is_multiple_of(2);
        for (from, to) in self.sides().resolve(control, hosts) {
            if going_down {
                control.cut(from, to);
            } else {
                control.heal(from, to);
            }
        }
        let down = self.down_ns();
        control
            .schedule_follow_up(if going_down { down } else { nanos(self.period) - down }, n + 1);
    }

    fn end(&self, control: &mut FaultControl<'_>, hosts: &[usize]) {
        for (from, to) in self.sides().resolve(control, hosts) {
            control.heal(from, to);
        }
        control.emit_fault_ended("link_flaps", hosts);
    }
}
