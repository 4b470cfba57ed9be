//! Resets a fraction of the stream connections between the selected hosts (`on`) and the others, as
//! when a load balancer restarts or an operator runs `tcpkill`. Both ends see the reset
//! immediately. Messages in flight are lost, and neither side can tell how many of its last
//! messages were read.
//!
//! With `every`, the reset repeats while the fault lasts, so new connections are reset too.
//! Otherwise it happens once. `direction` restricts it to connections opened by the selected hosts,
//! or by the others. Each reset connection counts as an effect.
//!
//! With `writes`, a program's connection can also be reset just before it writes, so that the write
//! fails although `poll` has reported no error. A reset at a random time hardly ever does that.
//! `direction` then selects the writer.
//!
//! Not modelled: resets that only one side sees (`link_half_open` models silent failure). Sources:
//! RFC 793; FoundationDB's connection failures.

use std::time::Duration;

use host::unit::{Ratio, nanos, show_duration, show_ratio};
use seed::fault::properties::{FaultProperties, Onset};
use seed::fault::{Fault, FaultControl};

use crate::{Direction, FaultTargets, LinkPeers, LinkSides};

host::settings! {
    /// The parameters of `connection_reset`.
    pub struct ConnectionResetParams {
        /// The fraction of connections to reset.
        share: Ratio = "100%";
        /// The interval between resets. Zero means a single reset.
        every: Duration = "0ns", "0ns..1h";
        /// The chance that a program's write finds its connection reset, while the fault lasts.
        writes: Ratio = "0%";
        /// The affected connections: all between the two sides, those opened by the selected hosts,
        /// or those opened by the others.
        direction: Direction = "both";
        /// The hosts on the other side: the other nodes, the clients, or both.
        others: LinkPeers = "nodes";
        /// Instead of `on`: one link, ["n1", "n3"], or all links between groups, [["n1", "n2"],
        /// ["n3"]].
        between: seed::plan::HostGroups = "";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    Resets a fraction of the connections between the selected hosts and the others, once or \
    repeatedly for `lasts`.";
pub const PROPERTIES: FaultProperties = FaultProperties::of(Onset::ConnectionReset);

pub fn make_fault(p: ConnectionResetParams) -> impl Fault {
    p
}

impl ConnectionResetParams {
    fn sides(&self) -> LinkSides {
        LinkSides {
            direction: self.direction,
            others: self.others,
            host_groups: self.between.clone(),
        }
    }
}

impl Fault for ConnectionResetParams {
    fn begin(&self, control: &mut FaultControl<'_>, hosts: &[usize]) -> String {
        self.again(control, hosts, 0);
        let interval = match self.every {
            Duration::ZERO => String::new(),
            every => format!(" every {}", show_duration(every)),
        };
        let mut text = self.sides().describe(control, hosts);
        text += &format!(", {} of the connections{interval}", show_ratio(self.share));
        if self.writes.0 > 0 {
            text += &format!(", and at {} of the writes", show_ratio(self.writes));
            for (from, to) in self.sides().resolve(control, hosts) {
                control.reset_at_writes(from, to, self.writes);
            }
        }
        text
    }

    fn again(&self, control: &mut FaultControl<'_>, hosts: &[usize], number: u64) {
        for (from, to) in self.sides().resolve(control, hosts) {
            control.reset_connections(from, to, self.share);
        }
        if !self.every.is_zero() {
            control.schedule_follow_up(nanos(self.every), number + 1);
        }
    }

    fn end(&self, control: &mut FaultControl<'_>, hosts: &[usize]) {
        for (from, to) in self.sides().resolve(control, hosts) {
            control.end_message_fault(from, to);
        }
        control.emit_fault_ended("connection_reset", hosts);
    }
}
