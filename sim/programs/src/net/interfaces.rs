//! Queries about the host's two network interfaces, through `ioctl` or `rtnetlink` (which
//! `getifaddrs` and `if_nameindex` use). Source: rtnetlink(7), netdevice(7).
//!
//! Not supported: routes and neighbours (there are none), and configuration changes.

use std::net::Ipv4Addr;

use super::{Address, Network};
use crate::abi::structs::{
    FromUser, IfConf, IfReq, ToUser, ifaddrmsg, ifinfomsg, nlmsghdr, rtattr,
};
use crate::abi::{Domain, Errno, IoctlRequest, Pid, Ptr, SysResult, field};
use crate::tracer::Memory;

const PREFIX_LEN: u8 = 8;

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
            mtu: 65_536,
        },
        Interface {
            index: ETHERNET_INDEX,
            name: "eth0",
            ip,
            flags: up | libc::IFF_BROADCAST | libc::IFF_MULTICAST,
            hardware_type: libc::ARPHRD_ETHER,
            hardware_address: [2, 0, a, b, c, d],
            mtu: 1_500,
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

    fn ifreq(&self, value: &[u8]) -> IfReq {
        let mut request = IfReq::default();
        request.ifr_name[..self.name.len()].copy_from_slice(self.name.as_bytes());
        request.value[..value.len()].copy_from_slice(value);
        request
    }
}

/// Returns the kernel's response to a netlink request from the process `pid`.
pub(super) fn respond_to_netlink(ip: Ipv4Addr, pid: Pid, request: &[u8]) -> SysResult<Vec<u8>> {
    let request = nlmsghdr::from_prefix(request).ok_or(Errno::EINVAL)?;
    let message = |nlmsg_type: u16, body: Vec<u8>| {
        let header = nlmsghdr {
            nlmsg_len: (size_of::<nlmsghdr>() + body.len()) as u32,
            nlmsg_type,
            nlmsg_flags: libc::NLM_F_MULTI as u16,
            nlmsg_seq: request.nlmsg_seq,
            nlmsg_pid: pid,
        };
        [header.to_bytes(), body].concat()
    };
    let entries = interfaces(ip).map(|interface| match request.nlmsg_type {
        libc::RTM_GETLINK => message(libc::RTM_NEWLINK, interface.link_message()),
        libc::RTM_GETADDR => message(libc::RTM_NEWADDR, interface.address_message()),
        _ => Vec::new(),
    });
    Ok([entries.concat(), message(libc::NLMSG_DONE as u16, vec![0; 4])].concat())
}

/// Handles an `ioctl` on a socket. Fails with `ENOTTY` for any other request than these.
pub fn ioctl(network: &Network, memory: Memory, request: IoctlRequest, argument: u64) -> SysResult {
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
        _ => return Err(Errno::ENOTTY),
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
