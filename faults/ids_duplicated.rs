//! Makes a fraction of the clients send every request twice with the same request ID, as with a
//! retrying proxy, a hedging client or an outbox replayed after a restart. The copy is sent `after`
//! the original, on a separate connection, to the same node or another. It may overtake the
//! original, or arrive after the client's later requests. A command must execute only once,
//! whichever arrives first.
//!
//! Each client is selected independently with probability `share`. `on` must match a node but is
//! otherwise ignored. The fault only sets a retry hint, which the workload follows while the fault
//! lasts. Each request sent twice counts as an effect.
//!
//! Responses to copies are never read. See `frames_duplicated` for duplication by the network.
//! Sources: Kafka's KIP-890; the duplicates that Jepsen found in Bufstream and Redpanda.

use std::time::Duration;

use host::unit::{Ratio, show_duration};
use seed::fault::Fault;
use seed::fault::properties::{Facility, FaultProperties};
use seed::workload::RetryOverride;

use crate::retry_storm::ClientRetryFault;

host::settings! {
    /// Which node gets the copy.
    pub enum DuplicateRecipient { SameNode = "same", OtherNode = "other" }

    /// The parameters of `ids_duplicated`.
    pub struct IdsDuplicatedParams {
        /// The probability that a client is affected.
        share: Ratio = "100%";
        /// The delay between the original request and its copy.
        after: Duration = "5ms", "0ns..1min";
        /// Whether the copy goes to the same node or another.
        to: DuplicateRecipient = "same";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    For `lasts`, a random fraction of the clients sends every request twice with the same request \
    ID. The copy is sent `after` the original, to the same node or another.";
pub const PROPERTIES: FaultProperties = FaultProperties::NONE.acting_on(Facility::BuiltInClients);

pub fn make_fault(p: IdsDuplicatedParams) -> impl Fault {
    let elsewhere = p.to == DuplicateRecipient::OtherNode;
    let to = if elsewhere { "to another node" } else { "to the same node" };
    let timeline_detail = format!(", {to} after {}", show_duration(p.after));
    ClientRetryFault {
        client_fraction: p.share,
        requested_behaviour: RetryOverride::Repeat { after: p.after, elsewhere },
        timeline_detail,
        kind: "ids_duplicated",
    }
}
