//! Listening and connecting: the exchange of SYN and SYN-ACK.
//!
//! A host whose process is dead or not listening refuses the connection. A host without power or
//! behind a partitioned link does not respond, and the SYN is retransmitted with exponential
//! backoff until the caller's timeout. It is also retransmitted if the refusal is lost, or if the
//! listener's accept queue is full.
//!
//! Not modelled: simultaneous opens.

use std::io::{Error, ErrorKind, Result};
use std::time::Duration;

use hardware::link::exponential_backoff;
use host::backend::{CloseMode, OpOutput, Ticket};
use host::unit::nanos;
use host::{Addr, DeliveryMode};
use performance::critical_path::with_cause;

use super::endpoint::Endpoint;
use super::link::HostPair;
use super::{Listener, Network};
use crate::Time;
use crate::world::env::Env;
use crate::world::packet::{Port, Syn};
use crate::world::scheduled_event::NetworkEvent;
use crate::world::scheduler::WaitReason;

/// The internal port number of `HOST:0/udp`.
const UDP_PORT_OFFSET: Port = 1 << 16;
/// Added to the number of a port with the suffix `/lo`, which is one of the loopback interface.
const LOOPBACK_PORT_OFFSET: Port = 1 << 17;

pub(super) fn resolve_addr(env: &Env, addr: &Addr) -> Result<(usize, Port)> {
    let bad = || Error::new(ErrorKind::InvalidInput, format!("`{addr}` is not HOST:PORT"));
    let (name, port) = addr.0.rsplit_once(':').ok_or_else(bad)?;
    let (port, interface) =
        port.strip_suffix("/lo").map_or((port, 0), |p| (p, LOOPBACK_PORT_OFFSET));
    let (port, base) = port.strip_suffix("/udp").map_or((port, 0), |p| (p, UDP_PORT_OFFSET));
    let port = Port::from(port.parse::<u16>().map_err(|_| bad())?) + base + interface;
    match env.hosts.index_of(name) {
        Some(host) => Ok((host, port)),
        None => Err(Error::new(ErrorKind::NotFound, format!("no host `{name}`"))),
    }
}

/// Returns the delay before a SYN or SYN-ACK is retransmitted. No round-trip time is known yet.
fn handshake_backoff(env: &Env, attempt: u32) -> Time {
    let hardware = &env.profile.hardware;
    exponential_backoff(
        nanos(hardware.link_retransmit_dial),
        nanos(hardware.link_retransmit_max),
        attempt,
    )
}

fn retransmit_syn(env: &mut Env, syn: Syn) {
    let delay = handshake_backoff(env, syn.retransmissions);
    let syn = Syn { retransmissions: syn.retransmissions + 1, ..syn };
    env.scheduler.schedule_in(delay, NetworkEvent::Syn(syn));
}

/// Builds the result of a successful connect or accept.
fn connection_result(env: &Env, end: usize, peer_host: usize) -> Result<OpOutput> {
    Ok(OpOutput::Conn(end as u64, env.hosts[peer_host].name().to_string()))
}

impl Network {
    pub fn was_contacted_by_client(&self, host: usize) -> bool {
        self.contacted_by_clients.contains(&host)
    }

    pub(crate) fn was_called_by_node(&self, host: usize) -> bool {
        self.called_by_nodes.contains(&host)
    }

    pub fn listen(&mut self, env: &Env, host: usize, addr: &Addr) -> Result<OpOutput> {
        let (at, port) = resolve_addr(env, addr)?;
        if at != host {
            let text = format!("{addr} is not an address of this host");
            return Err(Error::new(ErrorKind::AddrNotAvailable, text));
        }
        if self.listeners.contains_key(&(host, port)) {
            return Err(Error::new(ErrorKind::AddrInUse, format!("{addr} is taken")));
        }
        self.last_listener_id += 1;
        let id = self.last_listener_id;
        self.listeners.insert((host, port), Listener { id, ..Listener::default() });
        if env.hosts.is_node(host) {
            self.last_listen_ns = env.now();
            self.servers.insert(host);
        }
        Ok(OpOutput::Number(id))
    }

    pub(super) fn is_listening(&self, env: &Env, host: usize, port: Port) -> bool {
        env.hosts[host].has_process() && self.listeners.contains_key(&(host, port))
    }

    /// The nodes that have listened, and now do not.
    pub(crate) fn closed_servers(&self) -> impl Iterator<Item = usize> {
        self.servers.iter().copied().filter(|host| !self.has_listener(*host))
    }

    /// Whether the host listens on any port, as a server does and a job does not.
    pub(crate) fn has_listener(&self, host: usize) -> bool {
        self.listeners.keys().any(|(owner, _)| *owner == host)
    }

    pub fn limit_connections(&mut self, listener_id: u64, total: u64) {
        if let Some(listener) = self.listeners.values_mut().find(|l| l.id == listener_id) {
            listener.connection_limit = Some(total);
        }
    }

    pub(crate) fn submit_accept(&mut self, env: &mut Env, host: usize, id: u64) -> Ticket {
        let Some(listener) = self.listeners.values_mut().find(|listener| listener.id == id) else {
            let error = Error::new(ErrorKind::NotConnected, "not listening");
            return env.scheduler.open_completed_request(host, Err(error));
        };
        if let Some(end) = listener.backlog.pop_front() {
            return env.scheduler.open_completed_request(
                host,
                connection_result(env, end, self.endpoints[end].peer_host),
            );
        }
        let ticket = env.scheduler.open_request(host, WaitReason::Accept);
        listener.accept_waiters.push_back(ticket);
        ticket
    }

    pub fn close_listener(&mut self, env: &mut Env, host: usize, id: u64) {
        let found =
            self.listeners.iter().find(|(key, listener)| key.0 == host && listener.id == id);
        if let Some(key) = found.map(|(key, _)| *key) {
            let listener = self.listeners.remove(&key).expect("the listener was just found");
            for end in listener.backlog {
                self.close_endpoint(env, end, CloseMode::Abort);
            }
        }
    }

    pub(crate) fn submit_connect(
        &mut self,
        env: &mut Env,
        host: usize,
        from_port: Option<u16>,
        addr: &Addr,
        timeout: Duration,
        delivery_mode: DeliveryMode,
    ) -> Ticket {
        let (to_host, to_port) = match resolve_addr(env, addr) {
            Ok(target) => target,
            Err(error) => return env.scheduler.open_completed_request(host, Err(error)),
        };
        if !env.hosts.is_node(host) {
            self.contacted_by_clients.insert(to_host);
        } else if to_host != host {
            self.called_by_nodes.insert(to_host);
        }
        let connect_ticket = env.scheduler.open_request(host, WaitReason::Connect);
        let deadline = env.now().saturating_add(nanos(timeout));
        env.scheduler.schedule(deadline, NetworkEvent::ConnectTimeout(connect_ticket));
        self.send_syn(
            env,
            Syn {
                connect_ticket,
                from_host: host,
                from_port,
                to_host,
                to_port,
                delivery_mode,
                retransmissions: 0,
            },
        );
        connect_ticket
    }

    fn send_syn(&mut self, env: &mut Env, syn: Syn) {
        let route = (syn.from_host, syn.to_host);
        if self.is_reachable(env, route) {
            let latency = self.links[route].sample_control_latency(env, route);
            env.scheduler.schedule_in(latency, NetworkEvent::Syn(syn));
        } else {
            self.links[route].count_blocked_packet(env, None);
            retransmit_syn(env, syn);
        }
    }

    pub(super) fn on_syn(&mut self, env: &mut Env, syn: Syn) {
        let Syn { connect_ticket, from_host, to_host, to_port, delivery_mode, .. } = syn;
        if !env.scheduler.is_pending(connect_ticket) {
            return;
        }
        env.add_to_digest("syn", env.hosts.rng_key(from_host), env.hosts.rng_key(to_host));
        if !self.is_reachable(env, (from_host, to_host)) {
            return self.send_syn(env, syn);
        }
        if !self.is_listening(env, to_host, to_port) {
            let back = (to_host, from_host);
            if self.is_reachable(env, back) {
                let latency = self.links[back].sample_control_latency(env, back);
                env.scheduler.schedule_in(latency, NetworkEvent::ConnectRefused(connect_ticket));
            } else {
                self.links[back].count_blocked_packet(env, None);
                retransmit_syn(env, syn);
            }
            return;
        }
        let listener = &self.listeners[&(to_host, to_port)];
        if listener.connection_limit.is_some_and(|limit| listener.connection_count >= limit) {
            return retransmit_syn(env, syn);
        }
        let (now, is_traced) = (env.now(), env.scheduler.is_traced);
        let mut establish =
            || self.establish_connection(env, (from_host, to_host), to_port, delivery_mode);
        let end = if is_traced {
            with_cause(now, |tracer| tracer.on_syn(connect_ticket, to_host), establish)
        } else {
            establish()
        };
        let accepted = self.endpoints[end].peer_endpoint;
        self.endpoints[accepted].peer_port = syn.from_port;
        self.visit_accept_site(env, accepted);
        if self.active_message_fault_count > 0 && delivery_mode == DeliveryMode::Stream {
            self.maybe_start_replay_capture(env, end);
        }
        self.send_syn_ack(env, connect_ticket, end, 0);
    }

    /// Creates a connection and passes it to the listener, which must exist. Returns the connecting
    /// side's endpoint.
    pub(super) fn establish_connection(
        &mut self,
        env: &mut Env,
        route: HostPair,
        port: Port,
        delivery_mode: DeliveryMode,
    ) -> usize {
        let (from, to) = route;
        let initiator = self.endpoints.len();
        let accepted = initiator + 1;
        let connection_number = self.links[route].next_connection_number();
        for (host, peer_host, peer_endpoint) in [(from, to, accepted), (to, from, initiator)] {
            let is_counted = delivery_mode == DeliveryMode::Stream;
            env.series.on_connection(env.scheduler.now(), host, is_counted.into());
            self.endpoints.push(Endpoint {
                is_counted,
                host,
                peer_endpoint,
                peer_host,
                delivery_mode,
                connection_number,
                listener_port: port,
                ..Endpoint::default()
            });
        }
        let listener = self
            .listeners
            .get_mut(&(to, port))
            .expect("the caller checked that the host is listening");
        listener.connection_count += 1;
        match listener.accept_waiters.pop_front() {
            Some(acceptor) => {
                env.scheduler.complete_request(acceptor, connection_result(env, accepted, from))
            }
            None => listener.backlog.push_back(accepted),
        }
        initiator
    }

    /// Sends the SYN-ACK to the connecting side's endpoint `end`.
    fn send_syn_ack(&mut self, env: &mut Env, connect_ticket: Ticket, end: usize, attempt: u32) {
        let back = (self.endpoints[end].peer_host, self.endpoints[end].host);
        let (delay, retransmissions) = if self.is_reachable(env, back) {
            (self.links[back].sample_control_latency(env, back), 0)
        } else {
            (handshake_backoff(env, attempt), attempt + 1)
        };
        env.scheduler.schedule_in(
            delay,
            NetworkEvent::SynAck { connect_ticket, endpoint: end, retransmissions },
        );
    }

    pub(super) fn on_syn_ack(&mut self, env: &mut Env, ticket: Ticket, end: usize, attempt: u32) {
        if !env.scheduler.is_pending(ticket) {
            self.close_endpoint(env, end, CloseMode::Abort);
        } else if attempt > 0 {
            self.send_syn_ack(env, ticket, end, attempt);
        } else {
            env.scheduler.complete_request(
                ticket,
                connection_result(env, end, self.endpoints[end].peer_host),
            );
        }
    }
}
