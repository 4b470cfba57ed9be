//! Faults on individual messages: duplication, delay, corruption and loss.
//!
//! Each fault has a separate random stream. Its key is the fault's entry in the scenario, the link,
//! and the message's millisecond and ordinal within that millisecond (or the connection's number,
//! if the whole connection is affected). So two faults on a link change neither each other's
//! samples nor the link's jitter.
//!
//! On a stream, messages stay in order. A delay affects the whole connection, a corruption that the
//! link layer detects costs a retransmission, and a message that is dropped because of its class
//! leaves no gap. Not modelled: corruption of control packets.

use host::unit::Ratio;
use host::{Chunks, Class, Rng};

use super::Network;
use super::endpoint::show_step;
use super::link::{MessageFault, MessageFaultKind as Kind, Route};
use crate::Time;
use crate::draw::mix;
use crate::observe::Step;
use crate::world::env::Env;
use crate::world::packet::Packet;

impl Network {
    pub fn begin_message_fault(&mut self, route: Route, fault: MessageFault) {
        self.links[route].begin_message_fault(fault);
        self.message_faults += 1;
    }

    pub fn end_message_fault(&mut self, route: Route, line: usize) {
        if self.links[route].end_message_fault(line) {
            self.message_faults -= 1;
        }
    }

    /// Returns the id by which faults refer to a message class, assigning one if needed.
    pub fn class_id(&mut self, class: &str) -> usize {
        self.classes.iter().position(|known| known == class).unwrap_or_else(|| {
            self.classes.push(class.to_string());
            self.classes.len() - 1
        })
    }

    /// Whether a fault drops the next message of this endpoint before it is sent.
    pub(super) fn is_filtered(&mut self, env: &mut Env, end: usize, class: Class) -> bool {
        let route = self.ends[end].route();
        let (faults, n) = self.links[route].next_message(env.now());
        for fault in faults {
            if let Kind::Drop { class: id, share } = fault.kind
                && self.classes[id] == class.0
                && hits(env, fault, share, "class_lossy", route, n).is_some()
            {
                env.note("filtered", end as u64, n);
                return true;
            }
        }
        false
    }

    /// Applies the link's faults to a stream packet. Returns the extra delay.
    pub(super) fn inject_into_stream(
        &mut self,
        env: &mut Env,
        end: usize,
        packet: &mut Packet,
    ) -> Time {
        let route = self.ends[end].route();
        let (faults, n) = self.links[route].next_message(env.now());
        let mut late = 0;
        for fault in faults {
            match fault.kind {
                Kind::Delay { share, by_ns } => {
                    let number = self.ends[end].number;
                    if let Some(mut rng) =
                        hits(env, fault, share, "frames_reordered", route, number)
                    {
                        late += 1 + rng.below(by_ns.max(1));
                    }
                }
                Kind::Corrupt { share, caught } => {
                    if let Some(mut rng) = hits(env, fault, share, "frames_corrupted", route, n) {
                        if rng.chance(caught.0) {
                            late += self.link(route).law.retry_delay(0);
                        } else {
                            corrupt(env, end, packet, &mut rng);
                        }
                    }
                }
                Kind::Duplicate { .. } | Kind::Drop { .. } => {}
            }
        }
        late
    }

    /// Applies the link's faults to a datagram that would arrive at `at`, and delivers it unless it
    /// is dropped.
    pub(super) fn inject_into_datagram(
        &mut self,
        env: &mut Env,
        end: usize,
        mut at: Time,
        mut packet: Packet,
    ) {
        let route = self.ends[end].route();
        let (faults, n) = self.links[route].next_message(env.now());
        let mut again = None;
        for fault in faults {
            match fault.kind {
                Kind::Duplicate { share, within_ns } => {
                    if let Some(mut rng) = hits(env, fault, share, "frames_duplicated", route, n) {
                        again = Some(1 + rng.below(within_ns.max(1)));
                    }
                }
                Kind::Delay { share, by_ns } => {
                    if let Some(mut rng) = hits(env, fault, share, "frames_reordered", route, n) {
                        at += 1 + rng.below(by_ns.max(1));
                    }
                }
                Kind::Corrupt { share, caught } => {
                    if let Some(mut rng) = hits(env, fault, share, "frames_corrupted", route, n) {
                        if rng.chance(caught.0) {
                            let lost =
                                Step::Lost("it was corrupted and failed the link-layer checksum");
                            return show_step(env, &packet, lost);
                        }
                        corrupt(env, end, &mut packet, &mut rng);
                    }
                }
                Kind::Drop { .. } => {}
            }
        }
        if let (Some(later), Packet::Message(class, body, _)) = (again, &packet) {
            let copy = self.ends[end].packet(env, *class, body.clone());
            self.deliver_datagram(env, end, at + later, copy);
        }
        self.deliver_datagram(env, end, at, packet);
    }
}

/// Samples whether a fault affects message or connection `n`. If so, counts the effect and returns
/// the random stream.
fn hits(
    env: &mut Env,
    fault: MessageFault,
    share: Ratio,
    stream: &str,
    route: Route,
    n: u64,
) -> Option<Rng> {
    let mut rng = env.draws.stream(stream, mix(fault.key, env.hosts.link_identity(route)), n);
    let hit = rng.chance(share.0);
    env.faults.add_effects(fault.line, u64::from(hit));
    hit.then_some(rng)
}

/// Changes one byte of a message.
fn corrupt(env: &mut Env, end: usize, packet: &mut Packet, rng: &mut Rng) {
    let Packet::Message(_, body, _) = packet else { return };
    if body.is_empty() {
        return;
    }
    let mut bytes = body.to_bytes().to_vec();
    let at = rng.below(bytes.len() as u64);
    bytes[at as usize] ^= 1 + rng.below(255) as u8;
    *body = Chunks::from(bytes);
    show_step(env, packet, Step::Damaged);
    env.note("damaged", end as u64, at);
}
