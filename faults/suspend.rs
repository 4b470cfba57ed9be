//! Suspends and resumes the host, as when a laptop lid is closed, or a hypervisor suspends a
//! virtual machine and then corrects its time. Nothing runs on the host, and it is unreachable. Its
//! clocks keep running but its timers do not: each resumes with the time it had left. A leader
//! resumes with pending requests, still acting as leader, and must detect from its clock that its
//! lease has expired.
//!
//! Messages to and from the host are dropped and retransmitted, as in a partition. Suspensions
//! nest. Each stopped timer, delayed task or dropped message counts as an effect. The host's device
//! is not suspended, and completes pending I/O.
//!
//! See `clock_suspended` for clocks that stop too, and `pause` for a stopped process whose
//! connections keep working. Source: clock_gettime(2). CLOCK_BOOTTIME counts suspended time, and
//! CLOCK_MONOTONIC, which timers use, does not.

use seed::fault::properties::{FaultProperties, Onset};
use seed::fault::{Fault, FaultControl};
use seed::plan::HostGroups;
use seed::registry::NoParams;

use crate::{Direction, FaultTargets, LinkPeers, LinkSides, join_host_names};

pub const FAULT_DESCRIPTION: &str = "\
    Suspends the host for `lasts`. Nothing runs, the host is unreachable and its timers stop, but \
    its clocks keep running. For programs, only `CLOCK_MONOTONIC` and its timers stop.";
pub const PROPERTIES: FaultProperties = FaultProperties::of(Onset::Pause);

pub fn make_fault(_: NoParams) -> impl Fault {
    SuspendFault
}

struct SuspendFault;

/// The links in both directions between the selected hosts and all other nodes and clients.
const ALL_LINKS: LinkSides = LinkSides {
    direction: Direction::Both,
    others: LinkPeers::All,
    host_groups: HostGroups(Vec::new()),
};

impl Fault for SuspendFault {
    fn begin(&self, control: &mut FaultControl<'_>, hosts: &[usize]) -> String {
        for (from, to) in ALL_LINKS.resolve(control, hosts) {
            control.cut(from, to);
        }
        for host in hosts {
            control.stop_timers(*host);
            control.pause(*host);
        }
        join_host_names(control, hosts)
    }

    fn end(&self, control: &mut FaultControl<'_>, hosts: &[usize]) {
        for host in hosts {
            control.start_timers(*host);
            control.resume(*host);
        }
        for (from, to) in ALL_LINKS.resolve(control, hosts) {
            control.heal(from, to);
        }
    }
}
