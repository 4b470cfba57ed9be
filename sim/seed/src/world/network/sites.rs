//! The [sites](record::site) of the network: a connection or a message arrives.

use std::fmt::Write as _;

use record::site::SiteKind;

use super::Network;
use crate::world::env::Env;
use crate::world::sites::Visit;

/// A message of this size is rarely a heartbeat or one request, and often part of a catch-up.
const LARGE_MESSAGE_BYTES: u64 = 2_048;

impl Network {
    #[cold]
    pub(super) fn visit_receive_site(&self, env: &mut Env, end: usize, bytes: u64) {
        let e = &self.endpoints[end];
        let now = env.now();
        let kind = if env.hosts.is_node(e.peer_host) {
            env.sites.on_peer_message(now, e.peer_host, e.host)
        } else {
            SiteKind::Request
        };
        let (sender, detail) = match (kind, bytes >= LARGE_MESSAGE_BYTES) {
            (SiteKind::Request, _) => ("a client", ""),
            (SiteKind::Resume, true) => ("a server", " (large, after a silence)"),
            (SiteKind::Resume, false) => ("a server", " (after a silence)"),
            (_, true) => ("a server", " (large)"),
            (_, false) => ("a server", ""),
        };
        // The accepting endpoint is created second.
        let side = if end > e.peer_endpoint { "on" } else { "on its" };
        let port = e.listener_port as u16;
        let visit = Visit::new(e.host, kind);
        env.visit_site(visit, |name| {
            _ = write!(name, "receive from {sender} {side} port {port}{detail}");
        });
    }

    /// `end` is the accepting endpoint of a new connection.
    pub(super) fn visit_accept_site(&self, env: &mut Env, end: usize) {
        let e = &self.endpoints[end];
        if env.sites.watches(e.host) && env.hosts.is_node(e.peer_host) {
            let port = e.listener_port as u16;
            let visit = Visit::new(e.host, SiteKind::Accept);
            env.visit_site(visit, |name| _ = write!(name, "accept a server on port {port}"));
        }
    }
}
