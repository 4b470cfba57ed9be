//! Replayed connections: the beginning of a stream arrives a second time, as a new connection.
//!
//! Sequence numbers prevent a stream from delivering a byte twice. But a client's first messages
//! can arrive again: from a proxy that saw no response and retries on another connection, or as
//! early data of TCP Fast Open or TLS 1.3. The listener accepts the replayed connection, which
//! sends its messages and closes. Any response gets a reset.
//!
//! Only a connection that ended without a response is replayed. Otherwise a replay could execute a
//! request after the client had received a definite failure for it, and no stream protocol
//! tolerates that.
//!
//! Not modelled: replays of data sent by the listener, and replays of replays. Source: RFC 7413
//! section 6.3, RFC 8446 section 8.

use host::DeliveryMode;
use host::backend::CloseMode;

use super::Network;
use super::endpoint::ConnectionReplay;
use super::link::MessageFaultKind;
use crate::world::env::Env;
use crate::world::packet::Packet;
use crate::world::scheduled_event::NetworkEvent;

/// The maximum number of messages that are replayed.
const REPLAYED_MESSAGES_MAX: usize = 64;

impl Network {
    /// Samples whether a new stream may be replayed, keyed by its link and its number.
    pub(super) fn maybe_start_replay_capture(&mut self, env: &Env, end: usize) {
        let e = &mut self.endpoints[end];
        for fault in self.links[e.route()].message_faults().all() {
            let MessageFaultKind::Duplicate { max_delay_ns } = fault.kind else {
                continue;
            };
            let mut rng = fault.rng(env, "frames_duplicated", e.route(), e.connection_number);
            if rng.chance(fault.fraction.0) {
                let delay_ns = 1 + rng.below(max_delay_ns.max(1));
                let plan_entry = fault.plan_entry;
                let replay = ConnectionReplay {
                    messages: Vec::new(),
                    plan_entry,
                    delay_ns,
                    scheduled: false,
                };
                e.saved_for_replay = Some(Box::new(replay));
                return;
            }
        }
    }

    pub(super) fn capture_for_replay(&mut self, end: usize, packet: &Packet) {
        if let (Some(replay), Packet::Message(class, body, _)) =
            (&mut self.endpoints[end].saved_for_replay, packet)
            && replay.messages.len() < REPLAYED_MESSAGES_MAX
        {
            replay.messages.push((*class, body.clone()));
        }
    }

    /// Schedules the replay, if any, of a connection that has ended at this endpoint.
    pub(super) fn schedule_connection_replay(&mut self, env: &mut Env, endpoint: usize) {
        if let Some(replay) = &mut self.endpoints[endpoint].saved_for_replay
            && !std::mem::replace(&mut replay.scheduled, true)
        {
            env.scheduler.schedule_in(
                replay.delay_ns,
                NetworkEvent::ReplayConnection { endpoint, plan_entry: replay.plan_entry },
            );
        }
    }

    /// Replays a connection, if the fault is still active and the listener is reachable.
    pub(super) fn on_connection_replay(&mut self, env: &mut Env, end: usize, plan_entry: usize) {
        let route = self.endpoints[end].route();
        let port = self.endpoints[end].listener_port;
        let Some(replay) = self.endpoints[end].saved_for_replay.take() else { return };
        let is_active = self.links[route].message_faults().has(plan_entry);
        let can_connect = self.is_listening(env, route.1, port) && self.is_reachable(env, route);
        if replay.messages.is_empty() || !is_active || !can_connect {
            return;
        }
        env.add_to_digest("ghost", end as u64, replay.messages.len() as u64);
        env.faults.add_effects(plan_entry, replay.messages.len() as u64);
        let copy = self.establish_connection(env, route, port, DeliveryMode::Stream);
        self.endpoints[copy].read_closed = true;
        for (class, body) in replay.messages {
            let packet = self.endpoints[copy].build_packet(env, class, body);
            self.send_on_stream(env, copy, packet);
        }
        self.close_endpoint(env, copy, CloseMode::Half);
    }
}
