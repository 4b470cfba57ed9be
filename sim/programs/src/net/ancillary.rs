//! The fields of a datagram's IP header that programs set and read as ancillary data. Between
//! hosts, they arrive with their default values. Source: ip(7), RFC 3542.

use std::net::IpAddr;

use super::Socket;
use super::interfaces::{ETHERNET_INDEX, LOOPBACK_INDEX};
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

#[derive(Clone, Copy)]
pub(super) struct IpHeader {
    destination: IpAddr,
    hop_limit: u8,
    traffic_class: u8,
}

impl IpHeader {
    /// The header of a datagram that is sent with the ancillary data `control`.
    pub fn new(destination: IpAddr, control: &[ControlMessage]) -> SysResult<IpHeader> {
        let mut header = IpHeader::with_defaults(destination);
        for message in control {
            let field = match (message.level, message.kind) {
                (OptionLevel::IPPROTO_IP, libc::IP_TTL)
                | (OptionLevel::IPPROTO_IPV6, libc::IPV6_HOPLIMIT) => &mut header.hop_limit,
                (OptionLevel::IPPROTO_IPV6, libc::IPV6_TCLASS) => &mut header.traffic_class,
                _ => continue,
            };
            let value = i32::from_prefix(&message.data).filter(|_| message.data.len() == 4);
            match value.ok_or(Errno::EINVAL)? {
                -1 => {}
                value => *field = u8::try_from(value).map_err(|_| Errno::EINVAL)?,
            }
        }
        Ok(header)
    }

    pub fn with_defaults(destination: IpAddr) -> IpHeader {
        IpHeader { destination, hop_limit: DEFAULT_HOP_LIMIT, traffic_class: 0 }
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
