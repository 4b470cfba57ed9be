//! A share of the clients sends every request twice under one number: a proxy that retries by itself, a
//! client that hedges, a restart that replays its outbox. The copy leaves `after` the first, over a
//! connection of its own, to the same node or to another, so it may overtake, and it may arrive when
//! the client is further on. A command must be done once, whichever comes first.
//!
//! It acts on clients, each hit by its own draw with the chance `share`; `on` must find a node, and
//! says nothing more. The fault only urges, and the load obeys for as long as it lasts. An effect is
//! a request that was sent twice.
//!
//! Left out: answers to copies, which nobody reads; frames that the network doubles. Source: Kafka's
//! KIP-890 and the duplicates that Jepsen found in Bufstream and Redpanda.

use std::time::Duration;

use host::unit::{Ratio, show};
use seed::fault::Fault;
use seed::workload::Urge;

use crate::retry_storm::Urged;

host::settings! {
    /// Which node gets the copy.
    pub enum To { Same = "same", Other = "other" }

    /// The parameters of `ids_duplicated`.
    pub struct Params {
        /// With which chance each client is hit.
        share: Ratio = "100%";
        /// How long after the first the copy leaves.
        after: Duration = "5ms", "0ns..1min";
        /// Where the copy goes.
        to: To = "same";
    }
}

pub const ABOUT: &str = "For `lasts` a share of the clients, each by its own draw, sends every \
                         request a second time under the same number, `after` the first, to the same \
                         node or another.";

pub fn make(p: Params) -> impl Fault {
    let elsewhere = p.to == To::Other;
    let to = if elsewhere { "to another node" } else { "to the same node" };
    let told = format!(", {to} after {}", show(p.after));
    Urged {
        share: p.share,
        urge: Urge::Repeat { after: p.after, elsewhere },
        told,
        word: "ids_duplicated",
    }
}
