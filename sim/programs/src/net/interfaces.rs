//! Queries about the host's two network interfaces, through `ioctl` or `rtnetlink` (which
//! `getifaddrs` and `if_nameindex` use). Source: rtnetlink(7), netdevice(7).
//!
//! Not supported: listing routes and neighbours (both lists are empty), and any other request.

use std::net::Ipv4Addr;

use super::{Address, Network};
use crate::abi::structs::{
    FromUser, IfConf, IfReq, ToUser, ifaddrmsg, ifinfomsg, nlmsghdr, rtattr,
};
use crate::abi::{Domain, Errno, IoctlRequest, Ptr, SysResult, field};
use crate::context::Context;
use crate::tracer::Memory;

const PREFIX_LEN: u8 = 8;
/// The size of `struct rtmsg`.
const ROUTE_HEADER_BYTES: usize = 12;
pub(super) const LOOPBACK_MTU: u32 = 65_536;
pub(super) const ETHERNET_MTU: u32 = 1_500;

pub(super) const LOOPBACK_INDEX: i32 = 1;
pub(super) const ETHERNET_INDEX: i32 = 2;

struct Interface {
    index: i32,
    name: &'static str,
    ip: Ipv4Addr,
    flags: i32,
    /// An `ARPHRD_*`.
    hardware_type: u16,
    hardware_address: [u8; 6],
    mtu: u32,
}

fn interfaces(ip: Ipv4Addr) -> [Interface; 2] {
    let up = libc::IFF_UP | libc::IFF_RUNNING;
    let [a, b, c, d] = ip.octets();
    [
        Interface {
            index: LOOPBACK_INDEX,
            name: "lo",
            ip: Ipv4Addr::LOCALHOST,
            flags: up | libc::IFF_LOOPBACK,
            hardware_type: libc::ARPHRD_LOOPBACK,
            hardware_address: [0; 6],
            mtu: LOOPBACK_MTU,
        },
        Interface {
            index: ETHERNET_INDEX,
            name: "eth0",
            ip,
            flags: up | libc::IFF_BROADCAST | libc::IFF_MULTICAST,
            hardware_type: libc::ARPHRD_ETHER,
            hardware_address: [2, 0, a, b, c, d],
            mtu: ETHERNET_MTU,
        },
    ]
}

/// A netlink attribute, padded to four bytes.
fn attribute(rta_type: u16, content: &[u8]) -> Vec<u8> {
    let rta_len = (size_of::<rtattr>() + content.len()) as u16;
    let mut bytes = [&rtattr { rta_len, rta_type }.to_bytes(), content].concat();
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}

fn sockaddr(ip: Ipv4Addr) -> Vec<u8> {
    Address::Inet((ip, 0).into()).to_bytes(Domain::AF_INET)
}

impl Interface {
    fn c_name(&self) -> Vec<u8> {
        [self.name.as_bytes(), &[0]].concat()
    }

    /// The body of `RTM_NEWLINK`.
    fn link_message(&self) -> Vec<u8> {
        let header = ifinfomsg {
            ifi_type: self.hardware_type,
            ifi_index: self.index,
            ifi_flags: self.flags as u32,
            ..ifinfomsg::all_zero()
        };
        let attributes = [
            attribute(libc::IFLA_ADDRESS, &self.hardware_address),
            attribute(libc::IFLA_MTU, &self.mtu.to_bytes()),
            attribute(libc::IFLA_IFNAME, &self.c_name()),
        ];
        [header.to_bytes(), attributes.concat()].concat()
    }

    /// The body of `RTM_NEWADDR`.
    fn address_message(&self) -> Vec<u8> {
        let header = ifaddrmsg {
            ifa_family: libc::AF_INET as u8,
            ifa_prefixlen: PREFIX_LEN,
            ifa_index: self.index as u32,
            ..ifaddrmsg::all_zero()
        };
        let attributes = [
            attribute(libc::IFA_ADDRESS, &self.ip.octets()),
            attribute(libc::IFA_LOCAL, &self.ip.octets()),
            attribute(libc::IFA_LABEL, &self.c_name()),
        ];
        [header.to_bytes(), attributes.concat()].concat()
    }

    /// The body of `RTM_NEWROUTE`, for a single destination.
    fn route_message(&self, destination: Ipv4Addr) -> Vec<u8> {
        let header: [u8; ROUTE_HEADER_BYTES] = [
            libc::AF_INET as u8,
            32,
            0,
            0,
            libc::RT_TABLE_MAIN,
            0,
            0,
            libc::RTN_UNICAST,
            0,
            0,
            0,
            0,
        ];
        let attributes = [
            attribute(libc::RTA_DST, &destination.octets()),
            attribute(libc::RTA_OIF, &self.index.to_bytes()),
            attribute(libc::RTA_PREFSRC, &self.ip.octets()),
        ];
        [header.to_vec(), attributes.concat()].concat()
    }

    fn ifreq(&self, value: &[u8]) -> IfReq {
        let mut request = IfReq::default();
        request.ifr_name[..self.name.len()].copy_from_slice(self.name.as_bytes());
        request.value[..value.len()].copy_from_slice(value);
        request
    }
}

/// The IPv4 address for which `RTM_GETROUTE` asks.
fn route_destination(request: &[u8]) -> Option<Ipv4Addr> {
    let mut rest = request.get(size_of::<nlmsghdr>() + ROUTE_HEADER_BYTES..)?;
    loop {
        let rtattr { rta_len, rta_type } = rtattr::from_prefix(rest)?;
        let content = rest.get(size_of::<rtattr>()..rta_len.into())?;
        if rta_type == libc::RTA_DST {
            return <[u8; 4]>::try_from(content).ok().map(Ipv4Addr::from);
        }
        rest = rest.get(usize::from(rta_len).next_multiple_of(4)..)?;
    }
}

/// Returns the datagrams with which the kernel responds to a netlink request.
pub(super) fn respond_to_netlink(ctx: &Context, bytes: &[u8]) -> SysResult<Vec<Vec<u8>>> {
    let request = nlmsghdr::from_prefix(bytes).ok_or(Errno::EINVAL)?;
    let ip = ctx.machine.network.ip;
    // Types come in fours: new, delete, get and set. Only for `get` do these flags mean a dump.
    let is_dump = request.nlmsg_flags & libc::NLM_F_DUMP as u16 != 0
        && request.nlmsg_type % 4 == libc::RTM_GETLINK % 4;
    let message = |nlmsg_type: u16, body: Vec<u8>| {
        let header = nlmsghdr {
            nlmsg_len: (size_of::<nlmsghdr>() + body.len()) as u32,
            nlmsg_type,
            nlmsg_flags: if is_dump { libc::NLM_F_MULTI as u16 } else { 0 },
            nlmsg_seq: request.nlmsg_seq,
            nlmsg_pid: ctx.process().pid,
        };
        [header.to_bytes(), body].concat()
    };
    if !is_dump {
        let status = |errno: i32| {
            message(libc::NLMSG_ERROR as u16, [(-errno).to_bytes(), request.to_bytes()].concat())
        };
        let Some(destination) =
            route_destination(bytes).filter(|_| request.nlmsg_type == libc::RTM_GETROUTE)
        else {
            let call = format!("rtnetlink request {}", request.nlmsg_type);
            return Ok(vec![status(ctx.refuse(call, Errno::EOPNOTSUPP).0)]);
        };
        let [loopback, ethernet] = interfaces(ip);
        let interface = if destination.is_loopback() { loopback } else { ethernet };
        let route = message(libc::RTM_NEWROUTE, interface.route_message(destination));
        let wants_ack = request.nlmsg_flags & libc::NLM_F_ACK as u16 != 0;
        return Ok([route].into_iter().chain(wants_ack.then(|| status(0))).collect());
    }
    let entries = interfaces(ip).map(|interface| match request.nlmsg_type {
        libc::RTM_GETLINK => message(libc::RTM_NEWLINK, interface.link_message()),
        libc::RTM_GETADDR => message(libc::RTM_NEWADDR, interface.address_message()),
        _ => Vec::new(),
    });
    Ok(vec![[entries.concat(), message(libc::NLMSG_DONE as u16, vec![0; 4])].concat()])
}

/// Handles an `ioctl` on a socket. Refuses any other request than these with `ENOTTY`.
pub fn ioctl(ctx: &Context, request: IoctlRequest, argument: u64) -> SysResult {
    let network = &ctx.machine.network;
    let memory = ctx.memory();
    let value_of: fn(&Interface) -> Vec<u8> = match request {
        IoctlRequest::SIOCGIFCONF => return list_addresses(network, memory, Ptr::new(argument)),
        IoctlRequest::SIOCGIFINDEX | IoctlRequest::SIOCGIFNAME => {
            |interface| interface.index.to_bytes()
        }
        IoctlRequest::SIOCGIFADDR => |interface| sockaddr(interface.ip),
        IoctlRequest::SIOCGIFNETMASK => |_| sockaddr(Ipv4Addr::from(u32::MAX << (32 - PREFIX_LEN))),
        IoctlRequest::SIOCGIFFLAGS => |interface| (interface.flags as u16).to_bytes(),
        IoctlRequest::SIOCGIFMTU => |interface| interface.mtu.to_bytes(),
        IoctlRequest::SIOCGIFHWADDR => |interface| {
            [&interface.hardware_type.to_bytes()[..], &interface.hardware_address].concat()
        },
        _ => return Err(ctx.refuse(format_args!("ioctl({request})"), Errno::ENOTTY)),
    };
    let pointer = Ptr::<IfReq>::new(argument);
    let query = memory.read(pointer)?;
    let is_meant = |interface: &Interface| match request {
        IoctlRequest::SIOCGIFNAME => i32::from_prefix(&query.value) == Some(interface.index),
        _ => query.ifr_name.starts_with(&interface.c_name()),
    };
    let interface = interfaces(network.ip).into_iter().find(is_meant).ok_or(Errno::ENODEV)?;
    memory.write(pointer, interface.ifreq(&value_of(&interface)))
}

fn list_addresses(network: &Network, memory: Memory, pointer: Ptr<IfConf>) -> SysResult {
    let IfConf { ifc_len, ifc_req, .. } = memory.read(pointer)?;
    let mut entries =
        interfaces(network.ip).map(|interface| interface.ifreq(&sockaddr(interface.ip))).to_vec();
    if ifc_req != 0 {
        entries.truncate(ifc_len.max(0) as usize / size_of::<IfReq>());
        memory.write_array(Ptr::new(ifc_req), &entries)?;
    }
    memory.write(field!(pointer, IfConf.ifc_len), size_of_val(&entries[..]) as i32)
}
