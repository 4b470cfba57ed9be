//! The network: directed links, and the connections and listeners on them.
//!
//! A sender has at most one window of bytes in flight. Bytes stay in flight until the receiving
//! node has read them. A partitioned link or a host without power drops messages, and the sending
//! kernel retransmits them. A powered host whose process is dead responds with a reset. A host
//! without power does not respond, so its peers stay half-open until they send.
//!
//! Simplifications: there are no acknowledgements (the window opens immediately). Messages that
//! were still waiting for the link's bandwidth when their host lost power arrive anyway.

mod close;
mod connect;
mod datagram;
mod endpoint;
mod invariants;
mod keepalive;
mod late_requests;
mod link;
mod link_faults;
mod message_faults;
mod nagle;
mod per_link;
mod reader;
mod receive;
mod replay;
mod requests;
mod retransmit;
mod send;
mod sites;
mod tcp;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{Error, ErrorKind};

use endpoint::Endpoint;
use hardware::link::{Link as LinkModel, LinkParams};
use host::backend::Ticket;
use host::unit::{Ratio, nanos};
use link::{HostPair, Link};
pub(crate) use link::{LinkSlowdown, MessageFault, MessageFaultKind};
use per_link::PerLink;
use reader::SocketReadThrottle;

use super::env::Env;
use super::packet::Port;
use super::scheduled_event::NetworkEvent;

#[derive(Default)]
struct Listener {
    id: u64,
    /// Endpoints that have not been accepted.
    backlog: VecDeque<usize>,
    accept_waiters: VecDeque<Ticket>,
    /// By host, the endpoint through which it sends datagrams to this listener.
    datagram_senders: BTreeMap<usize, usize>,
    /// The number of connections so far.
    connection_count: u64,
    /// The count at which the accept queue is full, if the listener has set one.
    connection_limit: Option<u64>,
}

/// The links, connections and listeners of all hosts.
#[derive(Default)]
pub(crate) struct Network {
    links: PerLink<Link>,
    /// A connection is two consecutive endpoints, with the connecting side first. Endpoints are
    /// never removed.
    endpoints: Vec<Endpoint>,
    listeners: BTreeMap<(usize, Port), Listener>,
    last_listener_id: u64,
    /// When a node last began to listen.
    pub last_listen_ns: crate::Time,
    /// The nodes that have ever listened.
    servers: std::collections::BTreeSet<usize>,
    /// Indexed by host.
    read_throttles: Vec<SocketReadThrottle>,
    /// The number of [`MessageFault`]s on all links.
    active_message_fault_count: usize,
    /// The message classes that these faults refer to, indexed by class id.
    message_classes: Vec<String>,
    held_requests: Vec<late_requests::HeldRequest>,
    buffered_bytes: u64,
    /// The hosts to which a client has sent a SYN or a datagram.
    contacted_by_clients: BTreeSet<usize>,
    /// The hosts to which another node has tried to connect.
    called_by_nodes: BTreeSet<usize>,
    /// The links that were cut or healed since the executor last updated madsim.
    repartitioned_links: BTreeSet<HostPair>,
}

impl Network {
    pub(super) fn new(env: &Env) -> Network {
        let hardware = &env.profile.hardware;
        let params = LinkParams {
            latency: hardware.link_latency.clone(),
            bandwidth: hardware.link_bandwidth,
            loss: Ratio(0),
            retransmit_ns: nanos(hardware.link_retransmit),
            retransmit_max_ns: nanos(hardware.link_retransmit_max),
        };
        let hosts = env.hosts.len();
        Network {
            links: PerLink::new(hosts, Link::new(params), |link| {
                Link::new(link.model().law.clone())
            }),
            read_throttles: (0..hosts).map(|_| SocketReadThrottle::default()).collect(),
            // Endpoints are large and never removed, so growing would copy a lot.
            endpoints: Vec::with_capacity(1024),
            ..Network::default()
        }
    }

    #[inline]
    pub(super) fn handle_event(&mut self, env: &mut Env, event: NetworkEvent) {
        match event {
            NetworkEvent::ConnectTimeout(ticket) => {
                let error = Error::new(ErrorKind::TimedOut, "no answer in time");
                env.scheduler.complete_request(ticket, Err(error));
            }
            NetworkEvent::ConnectRefused(ticket) => {
                let error = Error::new(ErrorKind::ConnectionRefused, "nobody listens");
                env.scheduler.complete_request(ticket, Err(error));
            }
            NetworkEvent::Syn(syn) => self.on_syn(env, syn),
            NetworkEvent::SynAck { connect_ticket, endpoint, retransmissions } => {
                self.on_syn_ack(env, connect_ticket, endpoint, retransmissions);
            }
            NetworkEvent::PacketArrival { endpoint, packet } if env.scheduler.is_traced => {
                self.on_traced_arrival(env, endpoint, packet)
            }
            NetworkEvent::PacketArrival { endpoint, packet } => {
                self.on_arrival(env, endpoint, packet)
            }
            NetworkEvent::Retransmit { endpoint } => self.on_retransmit_timer(env, endpoint),
            NetworkEvent::ZeroWindowTimeout { endpoint } => {
                self.on_zero_window_timeout(env, endpoint)
            }
            NetworkEvent::HeldSegmentDue { endpoint } => {
                self.send_held_segment_if_due(env, endpoint)
            }
            NetworkEvent::Keepalive { endpoint } => self.on_keepalive_timer(env, endpoint),
            NetworkEvent::Reset { endpoint } => self.on_reset(env, endpoint),
            NetworkEvent::ReplayConnection { endpoint, plan_entry } => {
                self.on_connection_replay(env, endpoint, plan_entry)
            }
            NetworkEvent::ThrottledReadDue { endpoint, rate_generation } => {
                self.on_throttled_read_due(env, endpoint, rate_generation)
            }
        }
    }

    /// The total size of all messages that are in flight or queued.
    pub(super) fn buffered_bytes(&self) -> u64 {
        self.buffered_bytes
    }

    pub(crate) fn link_model(&self, route: HostPair) -> &LinkModel {
        self.links[route].model()
    }

    /// Whether a fault partitions or holds the link, so that nothing sent now arrives before the
    /// fault ends.
    pub fn is_blocked(&self, route: HostPair) -> bool {
        self.links[route].is_blocked()
    }

    /// Whether any node cannot reach another, at least over their existing connections.
    pub(crate) fn any_node_is_unreachable(&self, env: &Env) -> bool {
        let is_broken = |link: &Link| link.is_blocked() || link.has_forgotten_connections();
        env.hosts
            .node_indices()
            .any(|from| env.hosts.node_indices().any(|to| is_broken(&self.links[(from, to)])))
    }

    pub fn peer_host(&self, end: usize) -> usize {
        self.endpoints[end].peer_host
    }

    /// The number of messages that wait to be read at an endpoint.
    pub(crate) fn inbox_len(&self, end: usize) -> usize {
        self.endpoints[end].inbox.len()
    }

    /// Returns a human-readable list of a link's faults, or an empty string if there are none.
    pub(super) fn describe_link_faults(&self, route: HostPair) -> String {
        self.links[route].describe_faults()
    }

    /// Returns a host's open connections by peer, as (peer name, connections, bytes in flight,
    /// queued messages).
    pub(super) fn connection_stats_by_peer(
        &self,
        env: &Env,
        host: usize,
    ) -> Vec<(String, u64, u64, u64)> {
        let mut peers: BTreeMap<usize, (u64, u64, u64)> = BTreeMap::new();
        for end in self.endpoints.iter().filter(|end| end.host == host && !end.process_ended) {
            let (count, bytes, messages) = peers.entry(end.peer_host).or_default();
            *count += 1;
            *bytes += end.window_used_bytes;
            *messages += (end.send_queue.len() + end.retransmit_queue.len()) as u64;
        }
        let named = |(peer, (count, bytes, messages)): (usize, _)| {
            (env.hosts[peer].name().to_string(), count, bytes, messages)
        };
        peers.into_iter().map(named).collect()
    }

    #[cfg(test)]
    pub(crate) fn active_message_fault_count(&self) -> usize {
        self.active_message_fault_count
    }

    #[cfg(test)]
    pub(crate) fn reads_slowly(&self, host: usize) -> bool {
        self.read_throttles[host].is_limited()
    }

    /// Whether a packet that is sent now reaches the destination host.
    fn is_reachable(&self, env: &Env, route: HostPair) -> bool {
        env.hosts[route.1].is_powered() && !self.is_blocked(route)
    }

    /// Whether a packet that this endpoint sends now can enter the link. A fault may still hold it
    /// there.
    #[inline(always)]
    fn can_transmit(&self, env: &Env, end: usize) -> bool {
        let e = &self.endpoints[end];
        let open = env.hosts[e.peer_host].is_powered() && !self.link_model(e.route()).is_cut();
        open && e.blackhole_faults.is_empty()
    }
}
