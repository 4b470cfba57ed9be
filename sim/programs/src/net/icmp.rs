//! How a UDP socket learns that its datagram has reached a closed port. Source: `IP_RECVERR` in
//! ip(7), and `__udp4_lib_err` in net/ipv4/udp.c.
//!
//! Not modelled: the rate limit of ICMP, and errors for a host that is down.

use std::net::SocketAddr;

use bytes::Bytes;

use super::{Address, ControlMessage, Incoming, Socket};
use crate::abi::structs::ToUser;
use crate::abi::{Domain, Errno, OptionLevel, SysResult};

/// About as many small datagrams as fill the receive buffer.
const QUEUE_LEN_MAX: usize = 256;
/// The origin, type and code of "port unreachable", and a byte of padding.
const ICMP_FIELDS: [u8; 4] = [libc::SO_EE_ORIGIN_ICMP, 3, 3, 0];
const ICMPV6_FIELDS: [u8; 4] = [libc::SO_EE_ORIGIN_ICMP6, 1, 4, 0];

pub(super) struct RefusedDatagram {
    pub to: SocketAddr,
    pub data: Bytes,
}

/// The option that enables the error queue, which is also the type of its control message.
fn error_option(is_ipv4: bool) -> (OptionLevel, i32) {
    if is_ipv4 {
        (OptionLevel::IPPROTO_IP, libc::IP_RECVERR)
    } else {
        (OptionLevel::IPPROTO_IPV6, libc::IPV6_RECVERR)
    }
}

impl Socket {
    pub(super) fn on_port_unreachable(&self, datagram: RefusedDatagram) {
        let has_queue = self.options.borrow().int(error_option(datagram.to.is_ipv4())) != 0;
        let peer = self.peer.borrow().as_ref().and_then(Address::as_inet);
        // An unconnected socket has to ask for errors.
        if !peer.map_or(has_queue, |peer| peer == datagram.to) {
            return;
        }
        if has_queue && self.datagrams.error_queue.borrow().len() < QUEUE_LEN_MAX {
            self.datagrams.error_queue.borrow_mut().push_back(datagram);
        }
        self.error.set(Some(Errno::ECONNREFUSED));
        self.waiters.notify();
    }

    /// `MSG_ERRQUEUE`.
    pub(super) fn take_queued_error(&self, limit: usize) -> SysResult<Incoming> {
        let mut queue = self.datagrams.error_queue.borrow_mut();
        let RefusedDatagram { to, data } = queue.pop_front().ok_or(Errno::EAGAIN)?;
        self.error.set(queue.front().map(|_| Errno::ECONNREFUSED));
        let fields = if to.is_ipv4() { ICMP_FIELDS } else { ICMPV6_FIELDS };
        let offender = Address::Inet((to.ip(), 0).into()).to_bytes(self.domain);
        // A `struct sock_extended_err` without `ee_info` and `ee_data`, and then the offender.
        let error = [&libc::ECONNREFUSED.to_bytes()[..], &fields, &[0; 8], &offender].concat();
        let (level, kind) = error_option(self.domain == Domain::AF_INET);
        let len = data.len().min(limit);
        Ok(Incoming {
            data: data[..len].to_vec(),
            truncated_bytes: data.len() - len,
            from: Some(Address::Inet(to)),
            files: Vec::new(),
            control: vec![ControlMessage { level, kind, data: error }],
        })
    }
}
