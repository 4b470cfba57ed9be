//! The requests of one service to another, as triggers and as [sites](crate::site). A request is a
//! message that arrives at the end of a connection that has accepted it.

use std::fmt::Write as _;

use host::{Chunks, DeliveryMode};

use super::Network;
use crate::site::{SiteKind, push_template};
use crate::world::env::Env;
use crate::world::sites::Visit;

/// How much of a request a pattern sees.
const MATCHED_BYTES_MAX: usize = 256;
/// The words that name a site, such as a command and its table.
const TEMPLATE_WORDS_MAX: usize = 3;
/// The start of a TLS record with application data, whose words would be random. Source: RFC 8446.
const TLS_APPLICATION_DATA: [u8; 2] = [23, 3];

impl Network {
    /// Handles the arrival of a node's message at `end`.
    #[cold]
    pub(super) fn on_message_of_service(&self, env: &mut Env, end: usize, body: &Chunks) {
        let e = &self.endpoints[end];
        // The accepting endpoint is created second.
        if end < e.peer_endpoint
            || e.delivery_mode != DeliveryMode::Stream
            || !env.hosts.is_node(e.host)
        {
            return;
        }
        // Behind a stock proxy, the code under test is the receiver.
        let third_party = env.faults.third_party_nodes;
        let is_proxied = third_party.contains(e.peer_host) && !third_party.contains(e.host);
        let host = if is_proxied { e.host } else { e.peer_host };
        if !env.faults.request_triggers.is_waiting() && !env.sites.watches(host) {
            return;
        }
        let head = body.part_at_index(0).map_or(&[][..], |head| head);
        let text = printable(&head[..head.len().min(MATCHED_BYTES_MAX)]);
        for (plan_entry, after) in env.faults.request_triggers.fire_matching(&text, host) {
            // A replay at a fixed time must find the request delivered.
            env.trigger_fault(plan_entry, host, env.now() + 1, after);
        }
        if env.sites.watches(host) {
            let port = e.listener_port as u16;
            env.visit_site(Visit::new(host, SiteKind::Receive), |name| {
                _ = write!(name, "request to port {port}");
                if !head.starts_with(&TLS_APPLICATION_DATA) {
                    // In PostgreSQL's protocol, a byte of the length could pass for a letter.
                    let start = if let [_, 0, 0, _, _, ..] = head { 5 } else { 0 };
                    push_template(name, &text[start..], TEMPLATE_WORDS_MAX);
                }
            });
        }
    }
}

/// Replaces each byte that is not printable ASCII with a space.
fn printable(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| if byte.is_ascii_graphic() { char::from(*byte) } else { ' ' }).collect()
}
