//! The fields of a datagram's IP header that programs set and read as ancillary data. Source:
//! ip(7), RFC 3542.

use std::net::IpAddr;

use super::Socket;
use super::interfaces::{ETHERNET_INDEX, LOOPBACK_INDEX};
use super::options::Options;
use crate::abi::structs::{FromUser, ToUser};
use crate::abi::{Domain, Errno, OptionLevel, SysResult};

const DEFAULT_HOP_LIMIT: u8 = 64;

/// A message of ancillary data. See cmsg(3).
#[derive(Clone)]
pub struct ControlMessage {
    pub level: OptionLevel,
    pub kind: i32,
    pub data: Vec<u8>,
}

impl ControlMessage {
    /// Whether sending it has the effect that it has on Linux.
    pub fn is_supported(&self) -> bool {
        let kinds: &[i32] = match self.level {
            // No receiver can ask for credentials, and a host has one source address for each peer.
            OptionLevel::SOL_SOCKET => &[libc::SCM_RIGHTS, libc::SCM_CREDENTIALS],
            OptionLevel::IPPROTO_IP => &[libc::IP_TTL, libc::IP_TOS, libc::IP_PKTINFO],
            OptionLevel::IPPROTO_IPV6 => {
                &[libc::IPV6_HOPLIMIT, libc::IPV6_TCLASS, libc::IPV6_PKTINFO, libc::IPV6_DONTFRAG]
            }
            OptionLevel::IPPROTO_UDP => &[libc::UDP_SEGMENT],
            // Linux skips the messages of other protocols.
            _ => return true,
        };
        kinds.contains(&self.kind)
    }
}

#[derive(Clone, Copy)]
pub(super) struct IpHeader {
    pub destination: IpAddr,
    pub hop_limit: u8,
    pub traffic_class: u8,
}

impl IpHeader {
    /// The header of a datagram that is sent with the ancillary data `control`.
    pub fn new(
        destination: IpAddr,
        options: &Options,
        control: &[ControlMessage],
    ) -> SysResult<IpHeader> {
        let (level, hop_option, hop_message, class) = match destination {
            IpAddr::V4(_) => (OptionLevel::IPPROTO_IP, libc::IP_TTL, libc::IP_TTL, libc::IP_TOS),
            IpAddr::V6(_) => (
                OptionLevel::IPPROTO_IPV6,
                libc::IPV6_UNICAST_HOPS,
                libc::IPV6_HOPLIMIT,
                libc::IPV6_TCLASS,
            ),
        };
        let option = |name| u8::try_from(options.int((level, name))).ok();
        let mut header = IpHeader {
            destination,
            hop_limit: option(hop_option).unwrap_or(DEFAULT_HOP_LIMIT),
            traffic_class: option(class).unwrap_or(0),
        };
        for message in control.iter().filter(|message| message.level == level) {
            let field = match message.kind {
                kind if kind == hop_message => &mut header.hop_limit,
                kind if kind == class => &mut header.traffic_class,
                _ => continue,
            };
            let value = match message.data[..] {
                [byte] if message.kind == libc::IP_TOS => Some(byte.into()),
                _ => i32::from_prefix(&message.data).filter(|_| message.data.len() == 4),
            };
            match value.ok_or(Errno::EINVAL)? {
                -1 => {}
                value => *field = u8::try_from(value).map_err(|_| Errno::EINVAL)?,
            }
        }
        Ok(header)
    }

    /// The ancillary data that the receiver's options ask for.
    pub fn control_messages(self, receiver: &Socket) -> Vec<ControlMessage> {
        use OptionLevel as Level;
        let index = if self.destination.is_loopback() { LOOPBACK_INDEX } else { ETHERNET_INDEX };
        let int = |value: u8| i32::from(value).to_bytes();
        let ipv6_info = |ip: std::net::Ipv6Addr| {
            let data = [&ip.octets()[..], &index.to_bytes()].concat();
            (Level::IPPROTO_IPV6, libc::IPV6_RECVPKTINFO, libc::IPV6_PKTINFO, data)
        };
        let available = match self.destination {
            IpAddr::V4(ip) => {
                let info = [&index.to_bytes()[..], &ip.octets(), &ip.octets()].concat();
                let mapped = (receiver.domain == Domain::AF_INET6).then(|| ip.to_ipv6_mapped());
                let ipv4 = [
                    (Level::IPPROTO_IP, libc::IP_PKTINFO, libc::IP_PKTINFO, info),
                    (Level::IPPROTO_IP, libc::IP_RECVTTL, libc::IP_TTL, int(self.hop_limit)),
                    (Level::IPPROTO_IP, libc::IP_RECVTOS, libc::IP_TOS, vec![self.traffic_class]),
                ];
                mapped.map(ipv6_info).into_iter().chain(ipv4).collect()
            }
            IpAddr::V6(ip) => vec![
                ipv6_info(ip),
                (
                    Level::IPPROTO_IPV6,
                    libc::IPV6_RECVHOPLIMIT,
                    libc::IPV6_HOPLIMIT,
                    int(self.hop_limit),
                ),
                (
                    Level::IPPROTO_IPV6,
                    libc::IPV6_RECVTCLASS,
                    libc::IPV6_TCLASS,
                    int(self.traffic_class),
                ),
            ],
        };
        let options = receiver.options.borrow();
        available
            .into_iter()
            .filter(|(level, option, ..)| options.is_enabled(*level, *option))
            .map(|(level, _, kind, data)| ControlMessage { level, kind, data })
            .collect()
    }
}
