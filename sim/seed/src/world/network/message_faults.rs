//! Faults on individual messages: duplication, delay, corruption, loss and splitting.
//!
//! Each fault has a separate random stream. Its key is the fault's entry in the scenario, the link,
//! and the message's millisecond and ordinal within that millisecond (or the connection's number,
//! if the whole connection is affected). So two faults on a link change neither each other's
//! samples nor the link's jitter.
//!
//! On a stream, messages stay in order. A delay affects the whole connection, a corruption that the
//! link layer detects costs a retransmission, and a message that is dropped because of its class
//! leaves no gap. Not modelled: corruption of control packets.

use hardware::draw::hash_pair;
use host::{Chunks, IoClass, Rng};

use super::Network;
use super::endpoint::{report_delivery_step, report_lost};
use super::link::{HostPair, MessageFault, MessageFaultKind as Kind};
use crate::Time;
use crate::observe::DeliveryStep;
use crate::world::env::Env;
use crate::world::packet::Packet;

impl Network {
    pub(crate) fn begin_message_fault(&mut self, route: HostPair, fault: MessageFault) {
        self.links[route].begin_message_fault(fault);
        self.active_message_fault_count += 1;
    }

    pub fn end_message_fault(&mut self, route: HostPair, plan_entry: usize) {
        if self.links[route].end_message_fault(plan_entry) {
            self.active_message_fault_count -= 1;
        }
    }

    /// Returns the id by which faults refer to a message class, assigning one if needed.
    pub(crate) fn intern_message_class(&mut self, class: &str) -> usize {
        self.message_classes.iter().position(|known| known == class).unwrap_or_else(|| {
            self.message_classes.push(class.to_string());
            self.message_classes.len() - 1
        })
    }

    /// Whether a fault drops the next message of this endpoint before it is sent.
    pub(super) fn drops_next_message(&mut self, env: &mut Env, end: usize, class: IoClass) -> bool {
        let route = self.endpoints[end].route();
        let (faults, n) = self.links[route].faults_for_next_message(env.now());
        for fault in faults {
            if let Kind::Drop { message_class_id: id } = fault.kind
                && self.message_classes[id] == class.0
                && fault.sample(env, "class_lossy", route, n).is_some()
            {
                env.add_to_digest("filtered", end as u64, n);
                return true;
            }
        }
        false
    }

    /// Returns where a fault splits the next `len` bytes of a byte stream, if one does.
    pub(super) fn sample_split(&mut self, env: &mut Env, end: usize, len: usize) -> Option<usize> {
        if self.active_message_fault_count == 0 || len < 2 {
            return None;
        }
        let route = self.endpoints[end].route();
        let (faults, n) = self.links[route].faults_for_next_message(env.now());
        faults.into_iter().find_map(|fault| {
            let Kind::Split { max_gap_ns } = fault.kind else { return None };
            let mut rng = fault.sample(env, "segments_split", route, n)?;
            self.endpoints[end].gap_after_next_packet = 1 + rng.below(max_gap_ns.max(1));
            Some(1 + rng.below(len as u64 - 1) as usize)
        })
    }

    pub fn may_reset_at_write(&self, end: usize) -> bool {
        let e = &self.endpoints[end];
        self.active_message_fault_count > 0
            && e.is_alive_without_error()
            && self.links[e.route()].resets_at_writes()
    }

    /// Samples whether a fault resets the connection before the next write, and if so resets it.
    pub fn reset_at_write(&mut self, env: &mut Env, end: usize) -> bool {
        if !self.may_reset_at_write(end) {
            return false;
        }
        let route = self.endpoints[end].route();
        let (faults, n) = self.links[route].faults_for_next_message(env.now());
        let is_hit = faults.into_iter().any(|fault| {
            fault.kind == Kind::Reset && fault.sample(env, "reset_at_write", route, n).is_some()
        });
        if is_hit {
            self.on_reset(env, end);
            self.on_reset(env, self.endpoints[end].peer_endpoint);
        }
        is_hit
    }

    /// Applies the link's faults to a stream packet. Returns the extra delay.
    pub(super) fn apply_stream_faults(
        &mut self,
        env: &mut Env,
        end: usize,
        packet: &mut Packet,
    ) -> Time {
        let route = self.endpoints[end].route();
        let (faults, n) = self.links[route].faults_for_next_message(env.now());
        let mut delay = 0;
        for fault in faults {
            match fault.kind {
                Kind::Delay { max_delay_ns } => {
                    let number = self.endpoints[end].connection_number;
                    if let Some(mut rng) = fault.sample(env, "frames_reordered", route, number) {
                        delay += 1 + rng.below(max_delay_ns.max(1));
                    }
                }
                Kind::Corrupt { detected_fraction: caught } => {
                    if let Some(mut rng) = fault.sample(env, "frames_corrupted", route, n) {
                        if rng.chance(caught.0) {
                            delay += self.link_model(route).law.retry_delay(0);
                        } else {
                            corrupt_one_byte(env, end, packet, &mut rng);
                        }
                    }
                }
                Kind::Duplicate { .. }
                | Kind::HoldRequest { .. }
                | Kind::Drop { .. }
                | Kind::Split { .. }
                | Kind::Reset => {}
            }
        }
        delay
    }

    /// Applies the link's faults to a datagram that would arrive at `at`, and delivers it unless it
    /// is dropped.
    pub(super) fn deliver_with_faults(
        &mut self,
        env: &mut Env,
        end: usize,
        mut at: Time,
        mut packet: Packet,
    ) {
        let route = self.endpoints[end].route();
        let (faults, n) = self.links[route].faults_for_next_message(env.now());
        let mut duplicate_after = None;
        for fault in faults {
            match fault.kind {
                Kind::Duplicate { max_delay_ns } => {
                    if let Some(mut rng) = fault.sample(env, "frames_duplicated", route, n) {
                        duplicate_after = Some(1 + rng.below(max_delay_ns.max(1)));
                    }
                }
                Kind::Delay { max_delay_ns } => {
                    if let Some(mut rng) = fault.sample(env, "frames_reordered", route, n) {
                        at += 1 + rng.below(max_delay_ns.max(1));
                    }
                }
                Kind::Corrupt { detected_fraction } => {
                    if let Some(mut rng) = fault.sample(env, "frames_corrupted", route, n) {
                        if rng.chance(detected_fraction.0) {
                            let why = "it was corrupted and failed the link-layer checksum";
                            return report_lost(env, &packet, why);
                        }
                        corrupt_one_byte(env, end, &mut packet, &mut rng);
                    }
                }
                Kind::HoldRequest { .. } | Kind::Drop { .. } | Kind::Split { .. } | Kind::Reset => {
                }
            }
        }
        if let (Some(later), Packet::Message(class, body, _)) = (duplicate_after, &packet) {
            let copy = self.endpoints[end].build_packet(env, *class, body.clone());
            self.deliver_datagram(env, end, at + later, copy);
        }
        self.deliver_datagram(env, end, at, packet);
    }
}

impl MessageFault {
    /// Returns the random stream that decides on message or connection `n`.
    pub(super) fn rng(self, env: &Env, stream: &str, route: HostPair, n: u64) -> Rng {
        env.rng_streams.stream(stream, hash_pair(self.rng_key, env.hosts.link_rng_key(route)), n)
    }

    /// Samples whether the fault affects message or connection `n`. If so, counts the effect and
    /// returns the random stream.
    pub(super) fn sample(
        self,
        env: &mut Env,
        stream: &str,
        route: HostPair,
        n: u64,
    ) -> Option<Rng> {
        let mut rng = self.rng(env, stream, route, n);
        let hit = rng.chance(self.fraction.0);
        env.faults.add_effects(self.plan_entry, u64::from(hit));
        hit.then_some(rng)
    }
}

/// Changes one byte of a message.
fn corrupt_one_byte(env: &mut Env, end: usize, packet: &mut Packet, rng: &mut Rng) {
    let Packet::Message(_, body, _) = packet else { return };
    if body.is_empty() {
        return;
    }
    let mut bytes = body.to_bytes().to_vec();
    let at = rng.below(bytes.len() as u64);
    bytes[at as usize] ^= 1 + rng.below(255) as u8;
    *body = Chunks::from(bytes);
    report_delivery_step(env, packet, DeliveryStep::Damaged);
    env.add_to_digest("damaged", end as u64, at);
}
