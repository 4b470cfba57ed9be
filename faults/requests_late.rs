//! Holds a `share` of the requests of one class in a proxy, between the selected hosts (`on`) and
//! the others. The sender's connection is reset, so it retries or gives up. The requests arrive when
//! the fault ends, each on a new connection. Their sender may have restarted or lost its role by
//! then, which is what epochs and fencing tokens are for.
//!
//! The class is a name that the sending node chooses, as for `class_lossy`. Each held request counts
//! as an effect. A protocol whose connections begin with a handshake rejects them; `link_holds`
//! delays its messages instead. Sources: Kafka's KIP-890 and KIP-903.

use host::settings::Text;
use host::unit::{Ratio, show_ratio};
use seed::fault::properties::{Facility, FaultProperties};
use seed::fault::{Fault, FaultControl};

use crate::per_target_fault;

crate::link_settings! {
    /// The parameters of `requests_late`.
    pub struct Params {
        /// The class of requests to hold, as named by the sending node.
        class: Text = "control";
        /// The fraction of that class's requests to hold.
        share: Ratio = "20%";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    Holds requests of one class for `lasts`, and resets their connections. They arrive when the \
    fault ends, even if their sender has restarted. Brokers send control and replica_fetch. With \
    `others = \"clients\"`, use client for the store, or produce, group or offsets for the broker.";
pub const PROPERTIES: FaultProperties = FaultProperties::NONE.acting_on(Facility::MessageClasses);

pub fn make_fault(p: Params) -> impl Fault {
    let sides = p.sides();
    let detail = format!(", {} of `{}` held", show_ratio(p.share), p.class.0);
    let inject = move |c: &mut FaultControl<'_>, (a, b)| c.hold_requests(a, b, &p.class.0, p.share);
    per_target_fault(sides, detail, inject, |c, (a, b)| c.end_message_fault(a, b))
        .with_end_event("requests_late")
}
