//! Requests that outlive their connection, as in the queue of a proxy. The sender's connection is
//! reset. The request arrives when the fault ends, on a new connection, even if the sender has
//! restarted or is down by then. Any response gets a reset.
//!
//! A request is a message from the side of a stream that connected. It is lost if its listener is
//! unreachable when the fault ends.

use host::{Chunks, DeliveryMode, IoClass};

use super::Network;
use super::link::{HostPair, MessageFault, MessageFaultKind};
use crate::world::env::Env;

pub(super) struct HeldRequest {
    plan_entry: usize,
    /// The endpoint that sent it.
    end: usize,
    class: IoClass,
    body: Chunks,
}

impl Network {
    /// Samples whether a fault holds this message. If so, keeps it and resets its connection.
    pub(super) fn holds_request(
        &mut self,
        env: &mut Env,
        end: usize,
        class: IoClass,
        body: &Chunks,
    ) -> bool {
        let endpoint = &self.endpoints[end];
        let peer = endpoint.peer_endpoint;
        let route = endpoint.route();
        let applies = |fault: MessageFault| match fault.kind {
            MessageFaultKind::HoldRequest { message_class_id } => {
                self.message_classes[message_class_id] == class.0
            }
            _ => false,
        };
        let is_request = end < peer && endpoint.delivery_mode == DeliveryMode::Stream;
        // Numbering the message shifts the samples of other faults, so it is done only if needed.
        if !is_request || !self.links[route].message_faults().all().any(applies) {
            return false;
        }
        let (faults, n) = self.links[route].faults_for_next_message(env.now());
        let mut candidates = faults.into_iter().filter(|fault| applies(*fault));
        let hit = candidates.find(|fault| fault.sample(env, "requests_late", route, n).is_some());
        let Some(MessageFault { plan_entry, .. }) = hit else { return false };
        self.buffered_bytes += body.len();
        self.held_requests.push(HeldRequest { plan_entry, end, class, body: body.clone() });
        self.on_reset(env, end);
        self.on_reset(env, peer);
        true
    }

    /// Sends the requests that a fault has held on `route`.
    pub(crate) fn release_held_requests(
        &mut self,
        env: &mut Env,
        route: HostPair,
        plan_entry: usize,
    ) {
        let is_due = |it: &mut HeldRequest| {
            it.plan_entry == plan_entry && self.endpoints[it.end].route() == route
        };
        let due: Vec<_> = self.held_requests.extract_if(.., is_due).collect();
        for HeldRequest { end, class, body, .. } in due {
            self.buffered_bytes -= body.len();
            let port = self.endpoints[end].listener_port;
            if !self.is_listening(env, route.1, port) || !self.is_reachable(env, route) {
                continue;
            }
            env.add_to_digest("late_request", end as u64, body.len());
            // It stays open, because a server may cancel the requests of a closed connection.
            let proxy = self.establish_connection(env, route, port, DeliveryMode::Stream);
            self.endpoints[proxy].read_closed = true;
            let packet = self.endpoints[proxy].build_packet(env, class, body);
            self.send_on_stream(env, proxy, packet);
        }
    }
}
