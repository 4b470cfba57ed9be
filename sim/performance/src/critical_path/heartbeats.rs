//! Explains the elections and the lost leases that no crash caused.
//!
//! The simulator cannot read messages. It takes the connection on which the leader writes to a node
//! most regularly to carry its heartbeats. When that node campaigns, the late heartbeat is either on
//! its way, or is the next message that the leader sends on a connection that has been silent. The
//! critical path of that message shows what kept it.

use std::collections::{BTreeMap, VecDeque};

use host::Role;
use host::simulated::causes::Cause;
use util::Time;

use super::messages::{Message, MessageId};
use super::tracer::Tracer;
use super::walk::{Descendants, attribute, held_up_ns, last_thread_holder};
use super::{Lapse, LapseKind, Wait};

const LAPSES_MAX: usize = 200;
/// A connection's regularity is the number of such windows in which it has carried a message.
const WINDOW_NS: Time = 20_000_000;
/// No election timeout is this short.
const SILENCE_MIN_NS: Time = 5_000_000;
const UNDELIVERED_MAX: usize = 256;
/// A leader that opens a connection for each message has no regular one.
const CONNECTIONS_MAX: usize = 4_096;

/// A connection from the leader to another node.
#[derive(Default)]
struct Connection {
    to: usize,
    active_windows: u64,
    last_sent_at: Time,
    last_arrival_at: Option<Time>,
    /// In the order in which they were sent.
    undelivered: VecDeque<(MessageId, Message)>,
}

/// The leader, until it is challenged or goes down.
struct Leadership {
    host: usize,
    has_stepped_down: bool,
    /// By the leader's endpoint.
    connections: BTreeMap<usize, Connection>,
}

/// An election whose late heartbeat has not been sent yet.
struct AwaitedHeartbeat {
    /// Its index in the lapses.
    lapse: usize,
    leader: Leadership,
    silence: (Time, Time),
}

#[derive(Default)]
pub(super) struct Heartbeats {
    leader: Option<Leadership>,
    awaited: Vec<AwaitedHeartbeat>,
    /// Since when no node has led, if one ever has or the run is starting.
    leaderless_since: Option<Time>,
    has_had_leader: bool,
    /// By host and group: when the lease was last renewed, and when it expires.
    leases: BTreeMap<(usize, u32), (Time, Time)>,
    pub lapses: Vec<Lapse>,
    pub omitted_lapses: u64,
}

impl Heartbeats {
    /// Whether an election or a lost lease may have to be explained.
    pub fn is_watching(&self) -> bool {
        self.has_had_leader || !self.leases.is_empty()
    }

    pub(crate) fn oldest_silence(&self) -> Option<Time> {
        self.awaited.iter().map(|awaited| awaited.silence.0).min()
    }
}

impl Tracer {
    pub(super) fn watch_send(&mut self, id: MessageId, message: &Message) {
        if message.to >= self.graph.node_count || matches!(id, MessageId::Fin(_)) {
            return;
        }
        let is_late_heartbeat = |awaited: &mut AwaitedHeartbeat| {
            let (from, to) = awaited.silence;
            let connection = awaited.leader.connections.get(&message.endpoint);
            // Other traffic, such as a snapshot, may go on while the heartbeats are stuck.
            awaited.leader.host == message.from
                && connection.is_none_or(|it| it.last_sent_at < from + (to - from) / 2)
        };
        let found: Vec<_> = self.heartbeats.awaited.extract_if(.., is_late_heartbeat).collect();
        for awaited in found {
            self.explain_silence(&awaited, message.cause);
        }
        let leader = self.heartbeats.leader.as_mut().filter(|leader| leader.host == message.from);
        let Some(Leadership { connections, .. }) = leader else { return };
        if connections.len() == CONNECTIONS_MAX {
            connections.pop_last();
        }
        let connection = connections.entry(message.endpoint).or_default();
        connection.to = message.to;
        connection.active_windows +=
            u64::from(connection.last_sent_at / WINDOW_NS != self.now / WINDOW_NS);
        connection.last_sent_at = self.now;
        if connection.undelivered.len() < UNDELIVERED_MAX {
            connection.undelivered.push_back((id, *message));
        }
    }

    pub(super) fn watch_arrival(&mut self, id: MessageId, message: &Message) {
        let leader = self.heartbeats.leader.as_mut();
        if let Some(connection) = leader.and_then(|it| it.connections.get_mut(&message.endpoint)) {
            connection.last_arrival_at = Some(self.now);
            connection.undelivered.retain(|(other, _)| *other > id);
        }
    }

    /// `roles` are those of all hosts, after `host` has taken the role `role`.
    pub fn on_role(&mut self, host: usize, role: Role, roles: &[Option<Role>]) {
        let has_leader = roles.iter().flatten().any(|role| role.word == "leader");
        let heartbeats = &mut self.heartbeats;
        if has_leader {
            let is_first = !std::mem::replace(&mut heartbeats.has_had_leader, true);
            let since = heartbeats.leaderless_since.take().or(is_first.then_some(0));
            self.graph.leaderless.extend(since.map(|since| (since, self.now)));
        } else if heartbeats.has_had_leader {
            heartbeats.leaderless_since.get_or_insert(self.now);
        }
        let is_leader = heartbeats.leader.as_ref().is_some_and(|leader| leader.host == host);
        match role.word {
            "down" => {
                heartbeats.leader.take_if(|_| is_leader);
                heartbeats.leases.retain(|(holder, _), _| *holder != host);
                heartbeats.awaited.retain(|awaited| awaited.leader.host != host);
            }
            "leader" if is_leader => {}
            "leader" | "candidate" => {
                if let Some(leader) = heartbeats.leader.take() {
                    self.on_election(leader, host);
                }
                let connections = BTreeMap::new();
                self.heartbeats.leader = (role.word == "leader").then_some(Leadership {
                    host,
                    has_stepped_down: false,
                    connections,
                });
            }
            _ => {
                if let Some(leader) = heartbeats.leader.as_mut().filter(|_| is_leader) {
                    leader.has_stepped_down = true;
                }
            }
        }
    }

    fn on_election(&mut self, leader: Leadership, candidate: usize) {
        let now = self.now;
        let to_candidate = leader.connections.values().filter(|it| it.to == candidate);
        let last_arrival_at = to_candidate.clone().filter_map(|it| it.last_arrival_at).max();
        let regular = to_candidate.max_by_key(|it| (it.active_windows, it.last_sent_at));
        let undelivered = regular.and_then(|it| it.undelivered.front().copied());
        let heard_at = regular.and_then(|it| it.last_arrival_at).or(last_arrival_at);
        let heard_at = heard_at.or(undelivered.map(|(_, message)| message.at)).unwrap_or(now);
        // A message that has only just left is not what the candidate has been waiting for.
        let undelivered = undelivered.filter(|(_, it)| now - it.at >= SILENCE_MIN_NS);
        let held_up_ns = held_up_ns(&self.graph, self.current, now);
        let kind = if held_up_ns >= SILENCE_MIN_NS.max(now - heard_at) {
            LapseKind::CandidateHeldUp
        } else if undelivered.is_none() && leader.has_stepped_down {
            LapseKind::SteppedDown
        } else if now - heard_at < SILENCE_MIN_NS {
            LapseKind::HeartbeatsOnTime
        } else {
            LapseKind::LeaderSilent
        };
        let mut leases = self.heartbeats.leases.iter();
        let has_lost_lease =
            leases.any(|((holder, _), (_, to))| *holder == leader.host && *to < now);
        // The election explains those leases, and one that is acquired again is no late renewal.
        self.heartbeats.leases.retain(|(holder, _), _| *holder != leader.host);
        let hosts = (leader.host, Some(candidate));
        let Some(lapse) = self.add_lapse(kind, now, hosts, has_lost_lease) else { return };
        match (kind, undelivered) {
            (LapseKind::CandidateHeldUp, _) => {
                self.explain(lapse, self.current, (now - held_up_ns, now))
            }
            (LapseKind::LeaderSilent, Some((id, sent))) => {
                let cause = if let Some(message) = self.messages.unread.get(&id).copied() {
                    self.way_of(&message, now)
                } else {
                    let lost = sent.step(Wait::Retransmission);
                    self.graph.push_step(lost, candidate, (sent.at, now), sent.cause)
                };
                self.explain(lapse, cause, (heard_at, now));
            }
            (LapseKind::LeaderSilent, None) => {
                // It stays unattributed if the leader never sends again.
                self.explain(lapse, Cause::UNKNOWN, (heard_at, now));
                let silence = (heard_at, now);
                self.heartbeats.awaited.push(AwaitedHeartbeat { lapse, leader, silence });
            }
            _ => {}
        }
    }

    /// Records that the host's lease in `group` now lasts until `expiry`, or is released.
    pub fn on_lease(&mut self, host: usize, group: u32, expiry: Option<Time>) {
        let Some(expiry) = expiry.filter(|expiry| *expiry > self.now) else {
            // One that had expired is left for the election that follows.
            let is_valid = |(_, expired_at): &(Time, Time)| *expired_at >= self.now;
            if self.heartbeats.leases.get(&(host, group)).is_some_and(is_valid) {
                self.heartbeats.leases.remove(&(host, group));
            }
            return;
        };
        let last = self.heartbeats.leases.insert((host, group), (self.now, expiry));
        if let Some((renewed_at, expired_at)) = last
            && expired_at + SILENCE_MIN_NS / 5 < self.now
            && let Some(lapse) =
                self.add_lapse(LapseKind::LateRenewal, expired_at, (host, None), true)
        {
            self.explain(lapse, self.current, (renewed_at, self.now));
        }
    }

    /// Returns its index, unless there are too many.
    fn add_lapse(
        &mut self,
        kind: LapseKind,
        at_ns: Time,
        (leader, candidate): (usize, Option<usize>),
        has_lost_lease: bool,
    ) -> Option<usize> {
        if self.heartbeats.lapses.len() == LAPSES_MAX {
            self.heartbeats.omitted_lapses += 1;
            return None;
        }
        self.heartbeats.lapses.push(Lapse {
            kind,
            at_ns,
            leader: self.host_name(leader).into(),
            candidate: candidate.map(|host| self.host_name(host).into()),
            has_lost_lease,
            delay: self.shares_of(0, 1, std::iter::empty()),
        });
        Some(self.heartbeats.lapses.len() - 1)
    }

    /// Explains a leader's silence by the first message after it, whose cause is `end`.
    fn explain_silence(&mut self, awaited: &AwaitedHeartbeat, end: Cause) {
        let (from, to) = awaited.silence;
        let parts_of = |end, period| attribute(&self.graph, &Descendants::default(), end, period);
        let mut parts = parts_of(end, (from, to));
        let is_timer_of_peer = |host: u16, wait: Wait| {
            let host = usize::from(host);
            wait == Wait::Timer && host != awaited.leader.host && host < self.graph.node_count
        };
        let on_peers = parts.iter().filter(|(part, _)| is_timer_of_peer(part.host, part.step.wait));
        if 2 * on_peers.map(|(_, spent)| spent.ns).sum::<Time>() > to - from {
            // The leader answered the candidate first, and so never sent its heartbeat. The path of
            // that answer leads to the election timer. What held the thread that sent it is the cause.
            let holder = last_thread_holder(&self.graph, end);
            let held_since = from.max(to - held_up_ns(&self.graph, holder, to));
            parts = parts_of(holder, (held_since, to));
            parts.extend(parts_of(Cause::UNKNOWN, (from, held_since)));
        }
        self.heartbeats.lapses[awaited.lapse].delay =
            self.shares_of(to - from, 1, parts.into_iter());
    }

    fn explain(&mut self, lapse: usize, end: Cause, (from, to): (Time, Time)) {
        let parts = attribute(&self.graph, &Descendants::default(), end, (from, to));
        self.heartbeats.lapses[lapse].delay = self.shares_of(to - from, 1, parts.into_iter());
    }
}
