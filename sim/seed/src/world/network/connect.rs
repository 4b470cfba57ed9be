//! Listening and connecting: the exchange of SYN and SYN-ACK.
//!
//! A host whose process is dead or not listening refuses the connection. A host without power or
//! behind a partitioned link does not respond, and the SYN is retransmitted with exponential
//! backoff until the caller's timeout.
//!
//! Not modelled: bounded backlogs, ephemeral ports, simultaneous opens.

use std::collections::VecDeque;
use std::io::{Error, ErrorKind, Result};
use std::time::Duration;

use host::arm::{Close, Done, Ticket};
use host::unit::nanos;
use host::{Addr, Style};

use super::endpoint::Endpoint;
use super::link::Route;
use super::{Listener, Network};
use crate::Time;
use crate::model::link::exponential_backoff;
use crate::world::env::Env;
use crate::world::packet::{Port, Syn};
use crate::world::scheduled_event::NetworkEvent;
use crate::world::scheduler::WaitReason;

/// The internal port number of `HOST:0/udp`.
const FIRST_DATAGRAM_PORT: Port = 1 << 16;

fn resolve(env: &Env, addr: &Addr) -> Result<(usize, Port)> {
    let bad = || Error::new(ErrorKind::InvalidInput, format!("`{addr}` is not HOST:PORT"));
    let (name, port) = addr.0.rsplit_once(':').ok_or_else(bad)?;
    let (port, base) = port.strip_suffix("/udp").map_or((port, 0), |p| (p, FIRST_DATAGRAM_PORT));
    let port = Port::from(port.parse::<u16>().map_err(|_| bad())?) + base;
    match env.hosts.find(name) {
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

/// Builds the result of a successful connect or accept.
fn connection(env: &Env, end: usize, peer_host: usize) -> Result<Done> {
    Ok(Done::Conn(end as u64, env.hosts[peer_host].name().to_string()))
}

impl Network {
    pub fn listen(&mut self, env: &Env, host: usize, addr: &Addr) -> Result<Done> {
        let (at, port) = resolve(env, addr)?;
        if at != host {
            let text = format!("{addr} is not an address of this host");
            return Err(Error::new(ErrorKind::AddrNotAvailable, text));
        }
        if self.listeners.contains_key(&(host, port)) {
            return Err(Error::new(ErrorKind::AddrInUse, format!("{addr} is taken")));
        }
        self.last_listener_id += 1;
        let id = self.last_listener_id;
        let listener = Listener { id, backlog: VecDeque::new(), acceptors: VecDeque::new() };
        self.listeners.insert((host, port), listener);
        Ok(Done::Number(id))
    }

    pub(super) fn is_listening(&self, env: &Env, host: usize, port: Port) -> bool {
        env.hosts[host].is_live() && self.listeners.contains_key(&(host, port))
    }

    pub fn submit_accept(&mut self, env: &mut Env, host: usize, id: u64) -> Ticket {
        let Some(listener) = self.listeners.values_mut().find(|listener| listener.id == id) else {
            let error = Error::new(ErrorKind::NotConnected, "not listening");
            return env.scheduler.completed(host, Err(error));
        };
        if let Some(end) = listener.backlog.pop_front() {
            return env
                .scheduler
                .completed(host, connection(env, end, self.endpoints[end].peer_host));
        }
        let ticket = env.scheduler.request(host, WaitReason::Accept);
        listener.acceptors.push_back(ticket);
        ticket
    }

    pub fn close_listener(&mut self, env: &mut Env, host: usize, id: u64) {
        let found =
            self.listeners.iter().find(|(key, listener)| key.0 == host && listener.id == id);
        if let Some(key) = found.map(|(key, _)| *key) {
            let listener = self.listeners.remove(&key).expect("the listener was just found");
            for end in listener.backlog {
                self.close(env, end, Close::Abort);
            }
        }
    }

    pub fn submit_connect(
        &mut self,
        env: &mut Env,
        host: usize,
        addr: &Addr,
        timeout: Duration,
        style: Style,
    ) -> Ticket {
        let (to, port) = match resolve(env, addr) {
            Ok(target) => target,
            Err(error) => return env.scheduler.completed(host, Err(error)),
        };
        let ticket = env.scheduler.request(host, WaitReason::Connect);
        let deadline = env.now().saturating_add(nanos(timeout));
        env.scheduler.schedule(deadline, NetworkEvent::ConnectTimeout(ticket));
        self.send_syn(env, Syn { ticket, from: host, to, port, style, attempt: 0 });
        ticket
    }

    fn send_syn(&mut self, env: &mut Env, syn: Syn) {
        let route = (syn.from, syn.to);
        let (delay, attempt) = if self.is_reachable(env, route) {
            (self.links[route].latency(env, route), syn.attempt)
        } else {
            self.links[route].count_blocked(env, None);
            (handshake_backoff(env, syn.attempt), syn.attempt + 1)
        };
        env.scheduler.schedule_in(delay, NetworkEvent::Syn(Syn { attempt, ..syn }));
    }

    pub(super) fn on_syn(&mut self, env: &mut Env, syn: Syn) {
        let Syn { ticket, from, to, port, style, .. } = syn;
        if !env.scheduler.is_waiting(ticket) {
            return;
        }
        env.note("syn", env.hosts.identity(from), env.hosts.identity(to));
        if !self.is_reachable(env, (from, to)) {
            return self.send_syn(env, syn);
        }
        if !self.is_listening(env, to, port) {
            let back = (to, from);
            if self.is_reachable(env, back) {
                let latency = self.links[back].latency(env, back);
                env.scheduler.schedule_in(latency, NetworkEvent::Refused(ticket));
            }
            return;
        }
        let end = self.establish(env, (from, to), port, style);
        if self.message_fault_count > 0 && style == Style::Stream {
            self.maybe_record_for_replay(env, end, port);
        }
        self.send_syn_ack(env, ticket, end, 0);
    }

    /// Creates a connection and passes it to the listener, which must exist. Returns the connecting
    /// side's endpoint.
    pub(super) fn establish(
        &mut self,
        env: &mut Env,
        route: Route,
        port: Port,
        style: Style,
    ) -> usize {
        let (from, to) = route;
        let initiator = self.endpoints.len();
        let accepted = initiator + 1;
        let number = self.links[route].add_connection();
        for (host, peer_host, peer) in [(from, to, accepted), (to, from, initiator)] {
            self.endpoints.push(Endpoint {
                host,
                peer,
                peer_host,
                style,
                number,
                ..Endpoint::default()
            });
        }
        let listener = self
            .listeners
            .get_mut(&(to, port))
            .expect("the caller checked that the host is listening");
        match listener.acceptors.pop_front() {
            Some(acceptor) => env.scheduler.complete(acceptor, connection(env, accepted, from)),
            None => listener.backlog.push_back(accepted),
        }
        initiator
    }

    /// Sends the SYN-ACK to the connecting side's endpoint `end`.
    fn send_syn_ack(&mut self, env: &mut Env, ticket: Ticket, end: usize, attempt: u32) {
        let back = (self.endpoints[end].peer_host, self.endpoints[end].host);
        let (delay, attempt) = if self.is_reachable(env, back) {
            (self.links[back].latency(env, back), 0)
        } else {
            (handshake_backoff(env, attempt), attempt + 1)
        };
        env.scheduler.schedule_in(delay, NetworkEvent::SynAck { ticket, end, attempt });
    }

    pub(super) fn on_syn_ack(&mut self, env: &mut Env, ticket: Ticket, end: usize, attempt: u32) {
        if !env.scheduler.is_waiting(ticket) {
            self.close(env, end, Close::Abort);
        } else if attempt > 0 {
            self.send_syn_ack(env, ticket, end, attempt);
        } else {
            env.scheduler.complete(ticket, connection(env, end, self.endpoints[end].peer_host));
        }
    }
}
