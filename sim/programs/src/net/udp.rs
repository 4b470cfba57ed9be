//! Sends UDP datagrams, and receives those from other hosts. The simulated network delivers those on
//! one unreliable link per sending host, without a handshake. Each starts with its source port, hop
//! limit and traffic class.
//!
//! Not supported: broadcast and multicast.

use std::net::SocketAddr;
use std::rc::Rc;

use bytes::Bytes;
use host::{Addr, Conn};

use super::ancillary::{ControlMessage, IpHeader};
use super::hosts::{Route, ip_of_host, route};
use super::icmp::RefusedDatagram;
use super::interfaces::ETHERNET_MTU;
use super::ports::Claim;
use super::{IO_CLASS, Network, Socket, dns};
use crate::abi::structs::FromUser;
use crate::abi::{Errno, OptionLevel, SocketType, SysResult};
use crate::context::Context;

/// The headers of IPv4 and UDP.
const HEADER_BYTES: usize = 28;
const PAYLOAD_BYTES_MAX: usize = u16::MAX as usize - HEADER_BYTES;
/// The most datagrams that one send makes with `UDP_SEGMENT`. `UDP_MAX_SEGMENTS`.
const SEGMENTS_MAX: usize = 64;

/// Sending.
impl Socket {
    /// Checks that there is a route to `to`, and gives the socket a port if it has none.
    pub(super) async fn prepare_udp(self: &Rc<Self>, to: SocketAddr) -> SysResult {
        if to.is_ipv6() && !self.network.is_local(to.ip()) {
            return Err(Errno::ENETUNREACH);
        }
        self.network.ports.bind_automatically(self)?;
        self.start_receiving_udp().await
    }

    pub(super) async fn send_udp(
        self: &Rc<Self>,
        ctx: &Context,
        to: SocketAddr,
        mut data: Bytes,
        control: &[ControlMessage],
    ) -> SysResult {
        let header = IpHeader::new(to.ip(), &self.options.borrow(), control)?;
        let datagram_bytes = self.datagram_bytes(to, data.len(), control)?;
        self.prepare_udp(to).await?;
        if !self.network.is_local(to.ip())
            && route(&self.network.host, to.ip()) == Route::Unreachable
        {
            return Err(ctx.refuse(format_args!("sendto({})", to.ip()), Errno::ENETUNREACH));
        }
        loop {
            self.transmit(to, header, data.split_to(datagram_bytes.min(data.len())));
            if data.is_empty() {
                return Ok(());
            }
        }
    }

    /// The size of the datagrams into which a send of `len` bytes is cut. Fails if they are too large.
    fn datagram_bytes(
        &self,
        to: SocketAddr,
        len: usize,
        control: &[ControlMessage],
    ) -> SysResult<usize> {
        let options = self.options.borrow();
        let key = (OptionLevel::IPPROTO_UDP, libc::UDP_SEGMENT);
        let segment_bytes = match control.iter().find(|it| (it.level, it.kind) == key) {
            Some(message) => u16::from_prefix(&message.data).ok_or(Errno::EINVAL)?.into(),
            None => options.int(key) as usize,
        };
        let is_segmented = (1..len).contains(&segment_bytes);
        let bytes = if is_segmented { segment_bytes } else { len };
        let discovery = options.int((OptionLevel::IPPROTO_IP, libc::IP_MTU_DISCOVER));
        let must_fit =
            is_segmented || [libc::IP_PMTUDISC_DO, libc::IP_PMTUDISC_PROBE].contains(&discovery);
        let fits = self.network.is_local(to.ip()) || HEADER_BYTES + bytes <= ETHERNET_MTU as usize;
        if len > PAYLOAD_BYTES_MAX || must_fit && !fits {
            return Err(Errno::EMSGSIZE);
        }
        if len > SEGMENTS_MAX * bytes { Err(Errno::EINVAL) } else { Ok(bytes) }
    }

    fn transmit(self: &Rc<Self>, to: SocketAddr, header: IpHeader, data: Bytes) {
        let network = &self.network;
        let from = self.source_for(to.ip());
        if to == dns::SERVER {
            return network.serve_dns(from, header, &data);
        }
        if network.is_local(to.ip()) {
            if !network.deliver_udp(from, to, header, data.clone()) {
                self.on_port_unreachable(RefusedDatagram { to, data });
            }
            return;
        }
        network.contacts.iter().for_each(|log| log.on_datagram_sent(&network.host, to));
        let Route::Host(peer) = route(&network.host, to.ip()) else { return };
        let fields = [header.hop_limit, header.traffic_class];
        let packet = Bytes::from([&from.port().to_be_bytes(), &fields, &data[..]].concat());
        let address = Addr(format!("{peer}:{}/udp", to.port()));
        let backend = network.host.raw_backend();
        if let Some(round_trip) = backend.send_datagram(&address, IO_CLASS, packet.into()) {
            let arrival = network.host.true_delay(round_trip);
            let socket = Rc::downgrade(self);
            network.tasks.spawn_detached(async move {
                let _ = arrival.await;
                socket.upgrade().inspect(|it| it.on_port_unreachable(RefusedDatagram { to, data }));
            });
        }
    }
}

/// Receiving.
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
            // The links close with the port.
            let mut links = Vec::new();
            while let Ok(conn) = listener.accept().await {
                links.push(network.tasks.spawn(receive_from_link(network.clone(), port, conn)));
            }
        });
        self.network.udp_receivers.borrow_mut().insert(port, task);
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
    let peer_ip = ip_of_host(&network.host, conn.peer());
    let (_sender, mut receiver) = conn.split();
    while let Ok(Some(message)) = receiver.recv().await {
        let message = message.to_bytes();
        let Some((&[high, low, hop_limit, traffic_class], data)) = message.split_first_chunk()
        else {
            continue;
        };
        let from = (peer_ip, u16::from_be_bytes([high, low])).into();
        network.contacts.iter().for_each(|log| log.on_datagram_received(from));
        network.deliver_udp(
            from,
            (network.ip, port).into(),
            IpHeader { destination: network.ip.into(), hop_limit, traffic_class },
            message.slice_ref(data),
        );
    }
}
