//! The tables of sockets in `/proc/net`, which health checks read in images that have no `nc` or `curl`.
//! Source: `tcp4_seq_show` in net/ipv4/tcp_ipv4.c, and its relatives.
//!
//! Not modelled: timers, connections in TIME_WAIT, and Unix sockets without a name.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::rc::Rc;

use super::socket::State;
use super::{Address, Network, Socket};
use crate::abi::{Domain, SocketType};

/// Source: include/net/tcp_states.h.
const ESTABLISHED: u8 = 1;
const SYN_SENT: u8 = 2;
const CLOSE: u8 = 7;
const CLOSE_WAIT: u8 = 8;
const LISTEN: u8 = 10;
/// `__SO_ACCEPTCON`.
const ACCEPTS_CONNECTIONS: u32 = 1 << 16;

impl Socket {
    /// The number by which these tables and `/proc/PID/fd` know the socket.
    pub fn inode_number(&self) -> u64 {
        10_000 + self.id
    }
}

/// The content of `tcp`, `tcp6`, `udp` or `udp6`.
pub fn inet(network: &Network, domain: Domain, kind: SocketType) -> String {
    let (titles, width) = if domain == Domain::AF_INET {
        ("local_address rem_address  ", 149)
    } else {
        ("local_address                         remote_address                       ", 0)
    };
    let header =
        format!("  sl  {titles} st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode");
    let sockets = network.ports.bound_sockets(kind).into_iter().filter(|it| it.domain == domain);
    let rows = sockets.filter_map(|socket| inet_row(&socket)).enumerate();
    let lines = [header].into_iter().chain(rows.map(|(index, row)| format!("{index:4}: {row}")));
    lines.map(|line| format!("{line:<width$}\n")).collect()
}

fn inet_row(socket: &Socket) -> Option<String> {
    let peer = socket.peer.borrow().as_ref().and_then(Address::as_inet);
    let (state, peer) = match socket.state() {
        _ if socket.is_datagram() => (if peer.is_some() { ESTABLISHED } else { CLOSE }, peer),
        State::Unconnected => return None,
        State::Listening(_) => (LISTEN, None),
        State::Connecting { to, .. } => (SYN_SENT, Some(to)),
        State::Connected(stream) if stream.is_closed() => return None,
        State::Connected(stream) => {
            (if stream.is_at_end() { CLOSE_WAIT } else { ESTABLISHED }, peer)
        }
    };
    let [local, peer] = [socket.local_inet(), peer.unwrap_or((Ipv4Addr::UNSPECIFIED, 0).into())]
        .map(|address| hex_address(address, socket.domain));
    Some(format!(
        "{local} {peer} {state:02X} {:08X}:{:08X} 00:00000000 00000000 {:5}        0 {} 1 0000000000000000 100 0 0 10 0",
        socket.unsent_bytes(),
        socket.readable_bytes(),
        socket.creator.uid,
        socket.inode_number()
    ))
}

/// Each 32 bits of the address are printed as a little-endian number.
fn hex_address(address: SocketAddr, domain: Domain) -> String {
    let bytes = match address.ip() {
        IpAddr::V4(ip) if domain == Domain::AF_INET => ip.octets().to_vec(),
        IpAddr::V4(ip) if ip.is_unspecified() => vec![0; 16],
        IpAddr::V4(ip) => ip.to_ipv6_mapped().octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    let words = bytes.as_chunks().0.iter().map(|word| format!("{:08X}", u32::from_le_bytes(*word)));
    format!("{}:{:04X}", words.collect::<String>(), address.port())
}

/// The content of `unix`.
pub fn unix(network: &Rc<Network>) -> String {
    let row = |socket: Rc<Socket>| {
        let Address::Unix(name) = socket.local_address() else { return None };
        let flags = if socket.accept_queue().is_some() { ACCEPTS_CONNECTIONS } else { 0 };
        let name = String::from_utf8_lossy(&name).replace('\0', "@");
        let kind = socket.kind.0;
        let inode = socket.inode_number();
        Some(format!(
            "0000000000000000: 00000002 00000000 {flags:08X} {kind:04X} 01 {inode:5} {name}\n"
        ))
    };
    let own =
        network.ports.named_sockets().into_iter().filter(|it| Rc::ptr_eq(&it.network, network));
    let header = "Num       RefCount Protocol Flags    Type St Inode Path\n".to_string();
    [header].into_iter().chain(own.filter_map(row)).collect()
}

#[test]
fn addresses_are_printed_as_linux_does() {
    let hex = |text: &str, domain| hex_address(text.parse().unwrap(), domain);
    assert_eq!(hex("127.0.0.1:8080", Domain::AF_INET), "0100007F:1F90");
    assert_eq!(hex("[::1]:22", Domain::AF_INET6), "00000000000000000000000001000000:0016");
    assert_eq!(hex("10.0.0.2:80", Domain::AF_INET6), "0000000000000000FFFF00000200000A:0050");
}
