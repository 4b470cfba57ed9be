//! The requests of one service to another, as triggers and as [sites](record::site). A request is a
//! message to the end of a connection that has accepted it.
//!
//! A call can fail in three ways, and has a site for each: the request is lost, the reply is lost, or the
//! callee dies without a word.

use std::fmt::Write as _;

use host::{Chunks, DeliveryMode};
use record::site::{SiteKind, push_template};

use super::Network;
use crate::world::env::Env;
use crate::world::sites::Visit;

/// How much of a request a pattern sees.
const MATCHED_BYTES_MAX: usize = 256;
/// The words that name a site, such as a command and its table.
const TEMPLATE_WORDS_MAX: usize = 3;
/// The start of a TLS record with application data, whose words would be random. Source: RFC 8446.
const TLS_APPLICATION_DATA: [u8; 2] = [23, 3];

impl Network {
    /// Whether a message to `end` is a request to a node.
    fn is_request_to(&self, env: &Env, end: usize) -> bool {
        let e = &self.endpoints[end];
        // The accepting endpoint is created second.
        end > e.peer_endpoint
            && e.delivery_mode == DeliveryMode::Stream
            && env.hosts.is_node(e.host)
    }

    /// Handles a node's message that is about to leave `end`.
    #[cold]
    pub(crate) fn visit_call_site(&self, env: &mut Env, end: usize, body: &Chunks) {
        let Some(e) = self.endpoints.get(end) else { return };
        if self.is_request_to(env, e.peer_endpoint) {
            let port = self.endpoints[e.peer_endpoint].listener_port as u16;
            visit(
                env,
                Visit::new(e.host, SiteKind::Call),
                "send a request to",
                port,
                head_of(body),
            );
        }
    }

    /// Handles the arrival of a node's message at `end`.
    #[cold]
    pub(super) fn on_message_of_service(&self, env: &mut Env, end: usize, body: &Chunks) {
        if !self.is_request_to(env, end) {
            return;
        }
        let e = &self.endpoints[end];
        // Behind a stock proxy, the code under test is the receiver.
        let third_party = env.faults.third_party_nodes;
        let is_proxied = third_party.contains(e.peer_host) && !third_party.contains(e.host);
        let host = if is_proxied { e.host } else { e.peer_host };
        let (port, head) = (e.listener_port as u16, head_of(body));
        if env.faults.request_triggers.is_waiting() {
            let text = printable(head);
            for (plan_entry, after) in env.faults.request_triggers.fire_matching(&text, host) {
                // A replay at a fixed time must find the request delivered.
                env.trigger_fault(plan_entry, host, env.now() + 1, after);
            }
        }
        visit(env, Visit::new(host, SiteKind::Receive), "request to", port, head);
        visit(env, Visit::new(e.host, SiteKind::Serve), "serve a request on", port, head);
    }
}

fn head_of(body: &Chunks) -> &[u8] {
    let head = body.part_at_index(0).map_or(&[][..], |head| head);
    &head[..head.len().min(MATCHED_BYTES_MAX)]
}

/// Visits the site of the request that begins with `head`, if the host is watched.
fn visit(env: &mut Env, visit: Visit, verb: &str, port: u16, head: &[u8]) {
    if !env.sites.watches(visit.host) {
        return;
    }
    env.visit_site(visit, |name| {
        _ = write!(name, "{verb} port {port}");
        if !head.starts_with(&TLS_APPLICATION_DATA) {
            // In PostgreSQL's protocol, a byte of the length could pass for a letter.
            let start = if let [_, 0, 0, _, _, ..] = head { 5 } else { 0 };
            push_template(name, &printable(&head[start..]), TEMPLATE_WORDS_MAX);
        }
    });
}

/// Replaces each byte that is not printable ASCII with a space.
fn printable(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| if byte.is_ascii_graphic() { char::from(*byte) } else { ' ' }).collect()
}
