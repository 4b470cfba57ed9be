//! Connectionless datagrams. They travel on an unreliable connection that is established without a
//! handshake, so that only the link from the sender to the receiver decides whether one arrives.

use host::{Addr, Chunks, DeliveryMode, IoClass};

use super::Network;
use super::connect::resolve_addr;
use crate::world::env::Env;

impl Network {
    pub fn send_datagram(
        &mut self,
        env: &mut Env,
        host: usize,
        addr: &Addr,
        class: IoClass,
        datagram: Chunks,
    ) {
        let Ok((to_host, port)) = resolve_addr(env, addr) else { return };
        let Some(listener) = self.listeners.get(&(to_host, port)) else { return };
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
    }
}
