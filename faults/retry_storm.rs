//! Makes a fraction of the clients time out after `within` and retry immediately, without their
//! usual backoff. Models an upstream service with shortened timeouts, or a release that lost its
//! backoff. The server processes every attempt, while clients wait only for the last. The fault
//! tests whether the overload persists after its trigger ends.
//!
//! Each client is selected independently with probability `share`. `on` must match a node but is
//! otherwise ignored. The fault only sets a retry hint, which the workload follows while the fault
//! lasts, if it supports hints. Each attempt made under the short timeout counts as an effect.
//!
//! Not modelled: an increase in the number of clients. Source: Bronson et al., Metastable Failures
//! in Distributed Systems (HotOS 2021).

use std::time::Duration;

use host::unit::{Ratio, show_duration};
use seed::fault::properties::{Facility, FaultProperties};
use seed::fault::{Fault, FaultControl};
use seed::workload::RetryOverride;

/// A fault that sets a retry hint on a random fraction of the clients.
pub struct ClientRetryFault {
    /// The probability that a client is affected.
    pub client_fraction: Ratio,
    /// The retry behaviour requested from the affected clients.
    pub requested_behaviour: RetryOverride,
    /// A description of the hint for the timeline.
    pub timeline_detail: String,
    /// The fault's kind, as written in a scenario.
    pub kind: &'static str,
}

impl Fault for ClientRetryFault {
    fn begin(&self, control: &mut FaultControl<'_>, _: &[usize]) -> String {
        let clients = control.sample_clients(self.client_fraction);
        for client in &clients {
            control.set_retry_override(*client, self.requested_behaviour);
        }
        format!("{} clients{}", clients.len(), self.timeline_detail)
    }

    fn end(&self, control: &mut FaultControl<'_>, hosts: &[usize]) {
        control.clear_retry_overrides();
        control.emit_fault_ended(self.kind, hosts);
    }
}

host::settings! {
    /// The parameters of `retry_storm`.
    pub struct RetryStormParams {
        /// The probability that a client is affected.
        share: Ratio = "100%";
        /// How long a client waits for a response before it retries.
        within: Duration = "20ms", "1ms..1min";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    For `lasts`, a random fraction of the clients waits at most `within` for a response and then \
    retries immediately.";
pub const PROPERTIES: FaultProperties = FaultProperties::NONE.acting_on(Facility::BuiltInClients);

pub fn make_fault(p: RetryStormParams) -> impl Fault {
    let requested_behaviour = RetryOverride::Hurry { within: p.within };
    let timeline_detail = format!(", after {}", show_duration(p.within));
    ClientRetryFault {
        client_fraction: p.share,
        requested_behaviour,
        timeline_detail,
        kind: "retry_storm",
    }
}
