//! Delays the responses to the DNS queries that the programs of the selected hosts make. A connect
//! timeout rarely covers the lookup, and `getaddrinfo` blocks its thread.
//!
//! Each query counts as an effect. Built-in nodes make none.

use std::time::Duration;

use host::simulated::addresses::DnsFault;
use host::unit::show_duration;
use seed::fault::properties::{Facility, FaultProperties};
use seed::fault::{Fault, FaultControl};

use crate::{SelectedHosts, per_target_fault};

host::settings! {
    /// The parameters of `dns_slow`.
    pub struct DnsSlowParams {
        /// The delay of each response. The C library gives up on a query after 5 s.
        adds: Duration = "1s", "1us..1min";
    }
}

pub const FAULT_DESCRIPTION: &str =
    "Delays the DNS responses to the host's programs by `adds`, during `lasts`.";
pub const PROPERTIES: FaultProperties = FaultProperties::NONE.acting_on(Facility::Names);

pub fn make_fault(p: DnsSlowParams) -> impl Fault {
    let detail = format!(", by {}", show_duration(p.adds));
    let begin = move |c: &mut FaultControl<'_>, h| c.begin_dns_fault(h, DnsFault::Delay(p.adds));
    per_target_fault(SelectedHosts, detail, begin, |c, h| c.end_dns_fault(h))
        .with_end_event("dns_slow")
}
