//! Carries UDP between hosts. The simulated network has only connections, so a socket opens one
//! unreliable link for each destination, and the first datagrams wait for it. Each datagram is
//! prefixed with its source port.
//!
//! Not modelled: ICMP errors from other hosts, broadcast and multicast.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use host::{Addr, Conn, DeliveryMode, Host, Receiver, Sender};

use super::address::{host_with_ip, ip_of_host};
use super::ancillary::IpHeader;
use super::ports::Claim;
use super::{IO_CLASS, Network, Socket};
use crate::abi::{Errno, SocketType, SysResult};
use crate::sched::TaskGuard;

/// How long datagrams wait for their link before they are lost.
const LINK_TIMEOUT: Duration = Duration::from_secs(1);
/// The most datagrams that wait for a link.
const WAITING_MAX: usize = 1024;
/// With this many links, a socket closes those that are open. A server may answer each peer once.
const LINKS_MAX: usize = 64;

enum Link {
    Opening(Waiting),
    Open { sender: Sender, _receiver: Receiver },
    Failed,
}

/// The datagrams that wait for a link.
struct Waiting {
    host: Host,
    address: Addr,
    datagrams: Vec<Bytes>,
}

async fn open_link(host: &Host, address: &Addr) -> Option<(Sender, Receiver)> {
    host.net().dial(address, LINK_TIMEOUT, DeliveryMode::Datagram).await.ok().map(Conn::split)
}

fn send_all(sender: &mut Sender, datagrams: Vec<Bytes>) {
    for datagram in datagrams {
        let _ = sender.try_send(IO_CLASS, datagram.into());
    }
}

impl Drop for Waiting {
    /// The program has ended, but it had already sent these datagrams.
    fn drop(&mut self) {
        let datagrams = std::mem::take(&mut self.datagrams);
        if datagrams.is_empty() {
            return;
        }
        let host = self.host.clone();
        let address = self.address.clone();
        self.host.thread("main").spawn("datagrams", async move {
            if let Some((mut sender, _receiver)) = open_link(&host, &address).await {
                send_all(&mut sender, datagrams);
            }
        });
    }
}

/// The links of a socket, by destination.
#[derive(Default)]
pub(super) struct UdpLinks(RefCell<BTreeMap<SocketAddr, Rc<RefCell<Link>>>>);

impl UdpLinks {
    pub fn send(
        &self,
        network: &Network,
        from_port: u16,
        to: SocketAddr,
        data: &[u8],
    ) -> SysResult {
        let peer = host_with_ip(to.ip()).ok_or(Errno::ENETUNREACH)?;
        network.contacts.iter().for_each(|log| log.on_datagram_sent(to));
        let datagram = Bytes::from([&from_port.to_be_bytes(), data].concat());
        let mut links = self.0.borrow_mut();
        if links.get(&to).is_some_and(|link| link.borrow_mut().try_send(&datagram)) {
            return Ok(());
        }
        if links.len() >= LINKS_MAX {
            links.retain(|_, link| matches!(*link.borrow(), Link::Opening(_)));
        }
        let host = network.host.clone();
        let address = Addr(format!("{peer}:{}/udp", to.port()));
        let waiting =
            Waiting { host: host.clone(), address: address.clone(), datagrams: vec![datagram] };
        let link = Rc::new(RefCell::new(Link::Opening(waiting)));
        links.insert(to, link.clone());
        network.tasks.spawn_detached(async move {
            let halves = open_link(&host, &address).await;
            link.borrow_mut().finish_opening(halves);
        });
        Ok(())
    }
}

impl Link {
    /// Returns `false` if the link is no longer usable.
    fn try_send(&mut self, datagram: &Bytes) -> bool {
        match self {
            Link::Opening(waiting) => {
                let has_room = waiting.datagrams.len() < WAITING_MAX;
                waiting.datagrams.extend(has_room.then(|| datagram.clone()));
                true
            }
            Link::Open { sender, .. } => sender.try_send(IO_CLASS, datagram.clone().into()).is_ok(),
            Link::Failed => false,
        }
    }

    fn finish_opening(&mut self, halves: Option<(Sender, Receiver)>) {
        let Link::Opening(waiting) = self else { return };
        let datagrams = std::mem::take(&mut waiting.datagrams);
        *self = halves.map_or(Link::Failed, |(mut sender, receiver)| {
            send_all(&mut sender, datagrams);
            Link::Open { sender, _receiver: receiver }
        });
    }
}

/// Accepts links to one port until it is dropped.
pub(super) struct UdpReceiver {
    _task: TaskGuard,
}

impl Socket {
    /// Lets a UDP socket that has a port receive datagrams from other hosts.
    pub(super) async fn start_receiving_udp(&self) -> SysResult {
        let network = self.network.clone();
        let port = self.local_inet().port();
        let is_reachable =
            self.is_datagram() && Claim::of(self).specificity(network.ip.into()).is_some();
        if !is_reachable || network.udp_receivers.borrow().contains_key(&port) {
            return Ok(());
        }
        let listener =
            network.host.net().listen(&Addr(format!("{}:{port}/udp", network.host.name()))).await?;
        let task = self.network.tasks.spawn(async move {
            while let Ok(conn) = listener.accept().await {
                network.tasks.spawn_detached(receive_from_link(network.clone(), port, conn));
            }
        });
        self.network.udp_receivers.borrow_mut().insert(port, UdpReceiver { _task: task });
        Ok(())
    }
}

impl Network {
    pub(super) fn stop_receiving_udp_if_unbound(&self, port: u16) {
        if self.ports.sockets_on(SocketType::SOCK_DGRAM, port).is_empty() {
            self.udp_receivers.borrow_mut().remove(&port);
        }
    }
}

async fn receive_from_link(network: Rc<Network>, port: u16, conn: Conn) {
    let peer_ip = ip_of_host(conn.peer());
    let (_sender, mut receiver) = conn.split();
    while let Ok(Some(message)) = receiver.recv().await {
        let message = message.to_bytes();
        let Some(from_port) = message.first_chunk().map(|port| u16::from_be_bytes(*port)) else {
            continue;
        };
        let from = (peer_ip, from_port).into();
        network.contacts.iter().for_each(|log| log.on_datagram_received(from));
        network.deliver_udp(
            from,
            (network.ip, port).into(),
            IpHeader::with_defaults(network.ip.into()),
            message.slice(2..),
        );
        if !network.udp_receivers.borrow().contains_key(&port) {
            return;
        }
    }
}
