//! Queries about the host's two network interfaces, through `ioctl` or `rtnetlink` (which
//! `getifaddrs` and `if_nameindex` use). Source: rtnetlink(7), netdevice(7).
//!
//! Not supported: routes and neighbours (there are none), and configuration changes.

use std::net::Ipv4Addr;
use std::sync::Arc;

use crate::address::{Address, of_host};
use crate::call::{Call, Fields};
use crate::errno::{Errno, INVALID, Outcome};
use crate::socket::Socket;

/// An interface: its number is its place in the list, from 1 on.
struct Interface {
    name: &'static str,
    address: Ipv4Addr,
    prefix: u8,
    flags: i32,
    /// What kind of network it is. Source: linux/if_arp.h.
    kind: u16,
    most: u32,
}

fn interfaces(host: &str) -> [Interface; 2] {
    let up = libc::IFF_UP | libc::IFF_RUNNING;
    [
        Interface {
            name: "lo",
            address: Ipv4Addr::LOCALHOST,
            prefix: 8,
            flags: up | libc::IFF_LOOPBACK,
            kind: libc::ARPHRD_LOOPBACK,
            most: 65_536,
        },
        Interface {
            name: "eth0",
            address: of_host(host),
            prefix: 8,
            flags: up | libc::IFF_BROADCAST | libc::IFF_MULTICAST,
            kind: libc::ARPHRD_ETHER,
            most: 1_500,
        },
    ]
}

impl Interface {
    /// Its number on the wire, made of its address.
    fn hardware(&self) -> [u8; 6] {
        let [a, b, c, d] = if self.address.is_loopback() { [0; 4] } else { self.address.octets() };
        [if a == 0 { 0 } else { 2 }, 0, a, b, c, d]
    }
}

/// One more attribute of a message: length, kind, content.
fn with(message: Fields, kind: u16, content: &[u8]) -> Fields {
    let mut message = message.short(content.len() as u16 + 4).short(kind);
    message.0.extend_from_slice(content);
    let len = message.0.len().next_multiple_of(4);
    message.to(len)
}

/// What a message says of an interface.
fn link(number: u32, interface: &Interface) -> Vec<u8> {
    let head = Fields::default().short(0).short(interface.kind).int(number);
    let head = head.int(interface.flags as u32).int(0);
    let head = with(head, libc::IFLA_ADDRESS, &interface.hardware());
    let head = with(head, libc::IFLA_MTU, &interface.most.to_le_bytes());
    with(head, libc::IFLA_IFNAME, &[interface.name.as_bytes(), &[0]].concat()).0
}

/// What a message says of its address.
fn address(number: u32, interface: &Interface) -> Vec<u8> {
    let head = Fields(vec![libc::AF_INET as u8, interface.prefix, 0, 0]).int(number);
    let head = with(head, libc::IFA_ADDRESS, &interface.address.octets());
    let head = with(head, libc::IFA_LOCAL, &interface.address.octets());
    with(head, libc::IFA_LABEL, &[interface.name.as_bytes(), &[0]].concat()).0
}

/// Answers a message to the kernel; a list ends with a message that says so.
pub fn ask(call: &Call, socket: &Arc<Socket>, data: &[u8]) -> Outcome {
    let kind = data.get(4..).and_then(|b| b.first_chunk()).ok_or(INVALID)?;
    let kind = u16::from_le_bytes(*kind);
    let number = data.get(8..12).ok_or(INVALID)?;
    let mut answers: Vec<(u16, Vec<u8>)> = Vec::new();
    for (at, interface) in (1..).zip(&interfaces(call.machine.host.name())) {
        match kind {
            libc::RTM_GETLINK => answers.push((libc::RTM_NEWLINK, link(at, interface))),
            libc::RTM_GETADDR => answers.push((libc::RTM_NEWADDR, address(at, interface))),
            _ => {}
        }
    }
    answers.push((libc::NLMSG_DONE as u16, vec![0; 4]));
    let mut out = Vec::new();
    for (kind, body) in answers {
        let head = Fields::default().int(16 + body.len() as u32).short(kind);
        let head = head.short(libc::NLM_F_MULTI as u16).0;
        out.extend([&head[..], number, &call.process().id.to_le_bytes(), &body].concat());
    }
    socket.arrives(Address::Kernel(0), out.into());
    Ok(data.len() as i64)
}

/// The length of the name in an `ifreq`.
const NAME: usize = 16;
/// The size of an `ifreq`.
const REQUEST: usize = 40;

/// What `ioctl` says of an interface that is named, or of all of them; `None`: it is no such question.
pub fn ioctl(call: &Call, request: u64, at: u64) -> Option<Outcome> {
    let here = interfaces(call.machine.host.name());
    let own =
        |interface: &Interface| Address::Inet(interface.address.into(), 0).bytes(libc::AF_INET);
    if request == libc::SIOCGIFCONF {
        return Some(list(call, at, &here.map(|one| (one.name, own(&one)))));
    }
    let about = |number: u32, interface: &Interface| match request {
        libc::SIOCGIFADDR => Some(own(interface)),
        libc::SIOCGIFFLAGS => Some((interface.flags as u16).to_le_bytes().to_vec()),
        libc::SIOCGIFINDEX => Some(number.to_le_bytes().to_vec()),
        libc::SIOCGIFMTU => Some(interface.most.to_le_bytes().to_vec()),
        libc::SIOCGIFHWADDR => {
            Some([&interface.kind.to_le_bytes()[..], &interface.hardware()].concat())
        }
        libc::SIOCGIFNETMASK => {
            let mask = Ipv4Addr::from(u32::MAX << (32 - interface.prefix));
            Some(Address::Inet(mask.into(), 0).bytes(libc::AF_INET))
        }
        _ => None,
    };
    about(1, &here[0])?;
    let name = match call.read(at, NAME as u64) {
        Ok(name) => name,
        Err(errno) => return Some(Err(errno)),
    };
    let named = |interface: &&(u32, &Interface)| {
        name.strip_prefix(interface.1.name.as_bytes()).is_some_and(|rest| rest.first() == Some(&0))
    };
    let all: Vec<(u32, &Interface)> = (1..).zip(&here).collect();
    Some(match all.iter().find(named) {
        Some((number, interface)) => {
            let told = about(*number, interface)?;
            call.write(at + NAME as u64, &told).map(|()| 0)
        }
        None => Err(Errno(libc::ENODEV)),
    })
}

/// Writes names and addresses where an `ifconf` says, as many as have room.
fn list(call: &Call, at: u64, all: &[(&str, Vec<u8>)]) -> Outcome {
    let room = call.word(at)? as usize;
    let to = call.long(at + 8)?;
    let mut out = Vec::new();
    for (name, address) in all {
        let mut one = name.as_bytes().to_vec();
        one.resize(NAME, 0);
        one.extend(address);
        one.resize(REQUEST, 0);
        if to == 0 || out.len() + REQUEST <= room {
            out.extend(one);
        }
    }
    if to != 0 {
        call.write(to, &out)?;
    }
    call.write(at, &(out.len() as u32).to_le_bytes())?;
    Ok(0)
}
