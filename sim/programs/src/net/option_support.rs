//! Which socket options exist. Programs probe for a feature by setting its option, so one that would
//! change data, framing or notifications either works or is refused.

use libc::*;

use crate::abi::{Errno, OptionLevel, SysResult};
use OptionSupport::{AlwaysOff, Hint, Implemented, ReadOnly, Refused};

/// What the simulated kernel does with an option.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OptionSupport {
    Implemented,
    /// It is stored and read back. Linux may behave the same with and without it on this network.
    Hint,
    ReadOnly,
    /// It is off, and turning it on fails.
    AlwaysOff(Errno),
    /// It fails as on a kernel that lacks it, or for a user without the privilege.
    Refused(Errno),
}

impl OptionSupport {
    pub fn of(level: OptionLevel, name: i32) -> OptionSupport {
        let listed = match level {
            OptionLevel::SOL_SOCKET => socket_option(name),
            OptionLevel::IPPROTO_TCP => tcp_option(name),
            OptionLevel::IPPROTO_UDP => udp_option(name),
            OptionLevel::IPPROTO_IP => ipv4_option(name),
            OptionLevel::IPPROTO_IPV6 => ipv6_option(name),
            _ => None,
        };
        listed.unwrap_or(Refused(Errno::ENOPROTOOPT))
    }

    pub fn check_set(self, value: &[u8]) -> SysResult {
        match self {
            Implemented | Hint => Ok(()),
            AlwaysOff(_) if value.iter().all(|byte| *byte == 0) => Ok(()),
            ReadOnly => Err(Errno::ENOPROTOOPT),
            AlwaysOff(errno) | Refused(errno) => Err(errno),
        }
    }
}

fn socket_option(name: i32) -> Option<OptionSupport> {
    Some(match name {
        SO_REUSEADDR | SO_REUSEPORT | SO_KEEPALIVE | SO_LINGER | SO_SNDBUF | SO_RCVBUF
        | SO_RCVLOWAT | SO_SNDTIMEO | SO_RCVTIMEO => Implemented,
        // Sending a broadcast or urgent data is refused.
        SO_BROADCAST | SO_OOBINLINE => Hint,
        SO_PRIORITY | SO_DONTROUTE | SO_NO_CHECK | SO_BUSY_POLL | SO_INCOMING_CPU => Hint,
        SO_ERROR | SO_TYPE | SO_DOMAIN | SO_PROTOCOL | SO_ACCEPTCONN | SO_PEERCRED
        | SO_SNDLOWAT => ReadOnly,
        SO_PASSCRED | SO_TIMESTAMP | SO_TIMESTAMPNS => AlwaysOff(Errno::ENOPROTOOPT),
        SO_DEBUG => AlwaysOff(Errno::EACCES),
        SO_MARK | SO_BINDTODEVICE => AlwaysOff(Errno::EPERM),
        SO_SNDBUFFORCE | SO_RCVBUFFORCE => Refused(Errno::EPERM),
        _ => return None,
    })
}

fn tcp_option(name: i32) -> Option<OptionSupport> {
    Some(match name {
        TCP_NODELAY | TCP_CORK | TCP_QUICKACK | TCP_KEEPIDLE | TCP_KEEPINTVL | TCP_KEEPCNT
        | TCP_USER_TIMEOUT | TCP_SYNCNT | TCP_DEFER_ACCEPT | TCP_NOTSENT_LOWAT => Implemented,
        // With the default of `net.ipv4.tcp_fastopen`, no server hands out a cookie.
        TCP_FASTOPEN | TCP_FASTOPEN_CONNECT => Hint,
        TCP_MAXSEG | TCP_CONGESTION | TCP_WINDOW_CLAMP | TCP_LINGER2 => Hint,
        TCP_INFO => ReadOnly,
        // The module for kernel TLS is not loaded.
        TCP_ULP => Refused(Errno::ENOENT),
        _ => return None,
    })
}

fn udp_option(name: i32) -> Option<OptionSupport> {
    Some(match name {
        UDP_SEGMENT => Implemented,
        // It only allows the kernel to merge datagrams.
        UDP_GRO => Hint,
        UDP_CORK => AlwaysOff(Errno::ENOPROTOOPT),
        _ => return None,
    })
}

fn ipv4_option(name: i32) -> Option<OptionSupport> {
    Some(match name {
        IP_TTL | IP_TOS | IP_PKTINFO | IP_RECVTTL | IP_RECVTOS | IP_RECVERR | IP_MTU_DISCOVER
        | IP_FREEBIND => Implemented,
        IP_BIND_ADDRESS_NO_PORT => Hint,
        // There is no route for multicast.
        IP_MULTICAST_TTL | IP_MULTICAST_LOOP | IP_MULTICAST_IF | IP_MULTICAST_ALL => Hint,
        IP_ADD_MEMBERSHIP | IP_ADD_SOURCE_MEMBERSHIP | MCAST_JOIN_GROUP => Refused(Errno::ENODEV),
        IP_MTU => ReadOnly,
        IP_OPTIONS => AlwaysOff(Errno::ENOPROTOOPT),
        IP_TRANSPARENT => AlwaysOff(Errno::EPERM),
        _ => return None,
    })
}

fn ipv6_option(name: i32) -> Option<OptionSupport> {
    Some(match name {
        IPV6_V6ONLY | IPV6_UNICAST_HOPS | IPV6_TCLASS | IPV6_RECVPKTINFO | IPV6_RECVHOPLIMIT
        | IPV6_RECVTCLASS | IPV6_RECVERR => Implemented,
        // IPv6 has only the loopback interface, on which no datagram is fragmented.
        IPV6_MTU_DISCOVER | IPV6_DONTFRAG | IPV6_MTU => Hint,
        IPV6_MULTICAST_HOPS | IPV6_MULTICAST_LOOP | IPV6_MULTICAST_IF | IPV6_MULTICAST_ALL => Hint,
        IPV6_ADD_MEMBERSHIP | MCAST_JOIN_GROUP => Refused(Errno::ENODEV),
        _ => return None,
    })
}
