//! Connectionless datagrams. They travel on an unreliable connection that is established without a
//! handshake, so that only the link from the sender to the receiver decides whether one arrives.

use std::time::Duration;

use hardware::link::TransmitOutcome;
use host::{Addr, Chunks, DeliveryMode, IoClass};

use super::Network;
use super::connect::resolve_addr;
use super::link::HostPair;
use crate::world::env::Env;

impl Network {
    /// If the port is closed, returns the time after which an ICMP error arrives, if one does.
    pub fn send_datagram(
        &mut self,
        env: &mut Env,
        host: usize,
        addr: &Addr,
        class: IoClass,
        datagram: Chunks,
    ) -> Option<Duration> {
        let (to_host, port) = resolve_addr(env, addr).ok()?;
        if !env.hosts.is_node(host) {
            self.contacted_by_clients.insert(to_host);
        }
        let Some(listener) = self.listeners.get(&(to_host, port)) else {
            let there = self.sample_transit_time(env, (host, to_host), datagram.len())?;
            return Some(there + self.sample_transit_time(env, (to_host, host), 0)?);
        };
        let is_intact = |end: &usize| {
            let ends = [*end, self.endpoints[*end].peer_endpoint];
            ends.iter().all(|end| self.endpoints[*end].is_alive_without_error())
        };
        let known = listener.datagram_senders.get(&host).copied().filter(is_intact);
        let end = known.unwrap_or_else(|| {
            let end = self.establish_connection(env, (host, to_host), port, DeliveryMode::Datagram);
            let listener = self.listeners.get_mut(&(to_host, port)).expect("it was just found");
            listener.datagram_senders.insert(host, end);
            end
        });
        self.try_send(env, end, class, datagram).expect("an intact link takes any datagram");
        None
    }

    /// `None` if the packet is lost.
    fn sample_transit_time(
        &mut self,
        env: &mut Env,
        route: HostPair,
        bytes: u64,
    ) -> Option<Duration> {
        if !self.is_reachable(env, route) {
            self.links[route].count_blocked_packet(env, None);
            return None;
        }
        match self.links[route].transmit_datagram(env, route, bytes) {
            TransmitOutcome::Arrives(at) => Some(Duration::from_nanos(at - env.now())),
            TransmitOutcome::Held | TransmitOutcome::Lost => None,
        }
    }
}
