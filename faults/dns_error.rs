//! Fails the DNS queries that the programs of the selected hosts make. `getaddrinfo` then fails with
//! `EAI_AGAIN` or `EAI_NONAME`, which many programs do not handle as they handle a refused connection.
//!
//! Each query counts as an effect. Built-in nodes make none.

use host::simulated::addresses::DnsFault;
use seed::fault::properties::{Facility, FaultProperties};
use seed::fault::{Fault, FaultControl};

use crate::{SelectedHosts, per_target_fault};

host::settings! {
    /// How a query fails.
    pub enum DnsResponse { Servfail = "servfail", Nxdomain = "nxdomain", None = "none" }

    /// The parameters of `dns_error`.
    pub struct DnsErrorParams {
        /// The server's response. With `none`, the query times out.
        response: DnsResponse = "servfail";
    }
}

pub const FAULT_DESCRIPTION: &str = "Fails the DNS queries of the host's programs during `lasts`.";
pub const PROPERTIES: FaultProperties = FaultProperties::NONE.acting_on(Facility::Names);

pub fn make_fault(p: DnsErrorParams) -> impl Fault {
    let (fault, detail) = match p.response {
        DnsResponse::Servfail => (DnsFault::ServerFailure, ", SERVFAIL"),
        DnsResponse::Nxdomain => (DnsFault::NoSuchName, ", NXDOMAIN"),
        DnsResponse::None => (DnsFault::Timeout, ", no response"),
    };
    let begin = move |c: &mut FaultControl<'_>, h| c.begin_dns_fault(h, fault);
    per_target_fault(SelectedHosts, detail, begin, |c, h| c.end_dns_fault(h))
        .with_end_event("dns_error")
}
