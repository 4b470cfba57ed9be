//! Socket options. Source: socket(7), tcp(7), ip(7), ipv6(7).
//!
//! `option_support` lists the options that exist.

use std::collections::BTreeMap;
use std::time::Duration;

use host::simulated::nagle::Coalescing;
use host::tcp::{Keepalive, TcpSetting};

use super::Socket;
use super::interfaces::{ETHERNET_MTU, LOOPBACK_MTU};
use super::option_support::OptionSupport;
use super::socket::State;
use crate::abi::structs::{FromUser, ToUser, linger, timeval};
use crate::abi::time::TimeValue;
use crate::abi::{Domain, Errno, OptionLevel, SocketOption, SocketType, SysResult, TcpOption};
use crate::context::Context;

/// The default size of each buffer, and the largest that a program can request. Source:
/// `net.core.wmem_default` and `wmem_max`.
const BUFFER_BYTES: i32 = 212_992;
const SEND_BUFFER_BYTES_MIN: i32 = 4608;
const RECEIVE_BUFFER_BYTES_MIN: i32 = 2304;

/// Source: include/net/tcp_states.h.
#[derive(Clone, Copy)]
pub(super) enum TcpState {
    Established = 1,
    SynSent = 2,
    FinWait2 = 5,
    Close = 7,
    CloseWait = 8,
    Listen = 10,
}

type Key = (OptionLevel, i32);

fn socket_level(option: SocketOption) -> Key {
    (OptionLevel::SOL_SOCKET, option.0)
}

fn tcp_level(option: TcpOption) -> Key {
    (OptionLevel::IPPROTO_TCP, option.0)
}

/// The options that a program has set.
#[derive(Clone, Default)]
pub(super) struct Options(BTreeMap<Key, Vec<u8>>);

impl Options {
    fn get(&self, key: Key) -> Vec<u8> {
        self.0.get(&key).cloned().unwrap_or_else(|| default_value(key))
    }

    pub fn int(&self, key: Key) -> i32 {
        i32::from_prefix(&self.get(key)).unwrap_or(0)
    }

    pub fn is_set(&self, option: SocketOption) -> bool {
        self.int(socket_level(option)) != 0
    }

    pub fn is_enabled(&self, level: OptionLevel, name: i32) -> bool {
        self.int((level, name)) != 0
    }

    pub fn is_ipv6_only(&self) -> bool {
        self.is_enabled(OptionLevel::IPPROTO_IPV6, libc::IPV6_V6ONLY)
    }

    pub fn send_buffer_bytes(&self) -> usize {
        self.int(socket_level(SocketOption::SO_SNDBUF)) as usize
    }

    pub fn receive_buffer_bytes(&self) -> usize {
        self.int(socket_level(SocketOption::SO_RCVBUF)) as usize
    }

    /// The value of `SO_RCVTIMEO` or `SO_SNDTIMEO`. A negative one means not to wait at all.
    pub fn timeout(&self, option: SocketOption) -> Option<Duration> {
        let value = timeval::from_prefix(self.0.get(&socket_level(option))?)?;
        (value.tv_sec != 0 || value.tv_usec != 0).then(|| value.to_duration().unwrap_or_default())
    }

    /// Whether `SO_LINGER` is on with a time of zero.
    pub fn resets_on_close(&self) -> bool {
        let linger = linger::from_prefix(&self.get(socket_level(SocketOption::SO_LINGER)));
        linger.is_some_and(|linger| linger.l_onoff != 0 && linger.l_linger == 0)
    }

    /// Setting `SO_RCVBUF` turns off the autotuning of the window. Source: tcp(7).
    fn fixed_receive_window(&self) -> Option<u64> {
        let is_fixed = self.0.contains_key(&socket_level(SocketOption::SO_RCVBUF));
        is_fixed.then(|| self.receive_buffer_bytes() as u64)
    }

    fn keepalive(&self) -> Option<Keepalive> {
        let value = |option| self.int(tcp_level(option)) as u32;
        let seconds = |option| Duration::from_secs(value(option).into());
        self.is_set(SocketOption::SO_KEEPALIVE).then(|| {
            let idle = seconds(TcpOption::TCP_KEEPIDLE);
            Keepalive::new(idle, seconds(TcpOption::TCP_KEEPINTVL), value(TcpOption::TCP_KEEPCNT))
        })
    }

    pub fn coalescing(&self) -> Coalescing {
        if self.int(tcp_level(TcpOption::TCP_CORK)) != 0 {
            Coalescing::Cork
        } else if self.int(tcp_level(TcpOption::TCP_NODELAY)) != 0 {
            Coalescing::NoDelay
        } else {
            Coalescing::Nagle
        }
    }

    /// `SO_RCVLOWAT`, as far as the buffer allows.
    pub fn low_water_bytes(&self) -> usize {
        (self.int(socket_level(SocketOption::SO_RCVLOWAT)) as usize)
            .clamp(1, self.receive_buffer_bytes() / 2)
    }

    /// When a connection attempt fails. The delay of a SYN starts at 1 s, and doubles up to 120 s.
    pub fn connect_timeout(&self) -> Duration {
        let delays =
            (0..=self.int(tcp_level(TcpOption::TCP_SYNCNT))).map(|n| (1 << n.min(7)).min(120));
        self.user_timeout().unwrap_or(Duration::from_secs(delays.sum()))
    }

    fn user_timeout(&self) -> Option<Duration> {
        let millis = self.int(tcp_level(TcpOption::TCP_USER_TIMEOUT));
        (millis > 0).then(|| Duration::from_millis(millis as u64))
    }
}

fn default_value((level, name): Key) -> Vec<u8> {
    let value = match (level, name) {
        (OptionLevel::SOL_SOCKET, libc::SO_LINGER) => return linger::all_zero().to_bytes(),
        (OptionLevel::SOL_SOCKET, libc::SO_RCVTIMEO | libc::SO_SNDTIMEO) => {
            return timeval::all_zero().to_bytes();
        }
        (OptionLevel::SOL_SOCKET, libc::SO_SNDBUF | libc::SO_RCVBUF) => BUFFER_BYTES,
        (OptionLevel::SOL_SOCKET, libc::SO_RCVLOWAT | libc::SO_SNDLOWAT) => 1,
        (OptionLevel::IPPROTO_IP, libc::IP_TTL) => 64,
        (OptionLevel::IPPROTO_IP, libc::IP_MULTICAST_LOOP | libc::IP_MULTICAST_TTL) => 1,
        (OptionLevel::IPPROTO_IPV6, libc::IPV6_UNICAST_HOPS) => 64,
        (OptionLevel::IPPROTO_IPV6, libc::IPV6_MULTICAST_LOOP | libc::IPV6_MULTICAST_HOPS) => 1,
        (OptionLevel::IPPROTO_TCP, libc::TCP_MAXSEG) => 1448,
        (OptionLevel::IPPROTO_TCP, libc::TCP_KEEPIDLE) => 7200,
        (OptionLevel::IPPROTO_TCP, libc::TCP_KEEPINTVL) => 75,
        (OptionLevel::IPPROTO_TCP, libc::TCP_KEEPCNT) => 9,
        (OptionLevel::IPPROTO_TCP, libc::TCP_SYNCNT) => 6,
        (OptionLevel::IPPROTO_IP, libc::IP_OPTIONS) => return Vec::new(),
        (OptionLevel::IPPROTO_TCP, libc::TCP_QUICKACK) => 1,
        (OptionLevel::IPPROTO_TCP, libc::TCP_CONGESTION) => return b"cubic\0".into(),
        (OptionLevel::IPPROTO_IP, libc::IP_MTU_DISCOVER) => libc::IP_PMTUDISC_WANT,
        (OptionLevel::IPPROTO_IPV6, libc::IPV6_MTU) => LOOPBACK_MTU as i32,
        _ => 0,
    };
    value.to_bytes()
}

/// Validates a new value, and returns it as the kernel stores it.
fn normalise(key: Key, value: Vec<u8>) -> SysResult<Vec<u8>> {
    let int = || i32::from_prefix(&value).ok_or(Errno::EINVAL);
    let int_in = |range: std::ops::RangeInclusive<i32>| {
        Some(int()?).filter(|int| range.contains(int)).map(i32::to_bytes).ok_or(Errno::EINVAL)
    };
    // The kernel doubles a buffer's size to allow for its own overhead.
    let buffer = |minimum: i32| {
        Ok((2 * (int()? as u32).min(BUFFER_BYTES as u32) as i32).max(minimum).to_bytes())
    };
    match key {
        (OptionLevel::SOL_SOCKET, libc::SO_SNDBUF) => buffer(SEND_BUFFER_BYTES_MIN),
        (OptionLevel::SOL_SOCKET, libc::SO_RCVBUF) => buffer(RECEIVE_BUFFER_BYTES_MIN),
        (OptionLevel::SOL_SOCKET, libc::SO_REUSEADDR | libc::SO_REUSEPORT | libc::SO_KEEPALIVE)
        | (OptionLevel::IPPROTO_TCP, libc::TCP_NODELAY | libc::TCP_CORK) => {
            Ok(i32::from(int()? != 0).to_bytes())
        }
        (OptionLevel::SOL_SOCKET, libc::SO_RCVTIMEO | libc::SO_SNDTIMEO) => {
            let timeout = timeval::from_prefix(&value).ok_or(Errno::EINVAL)?;
            if (0..1_000_000).contains(&timeout.tv_usec) { Ok(value) } else { Err(Errno::EDOM) }
        }
        (OptionLevel::IPPROTO_TCP, libc::TCP_KEEPIDLE | libc::TCP_KEEPINTVL) => int_in(1..=32_767),
        (OptionLevel::IPPROTO_TCP, libc::TCP_KEEPCNT | libc::TCP_SYNCNT) => int_in(1..=127),
        (OptionLevel::IPPROTO_UDP, libc::UDP_SEGMENT) => int_in(0..=u16::MAX.into()),
        // The options of IPv4 also take a single byte.
        (OptionLevel::IPPROTO_IP, _) if let [byte] = value[..] => Ok(i32::from(byte).to_bytes()),
        (OptionLevel::IPPROTO_TCP, libc::TCP_USER_TIMEOUT) => int_in(0..=i32::MAX),
        (OptionLevel::SOL_SOCKET, libc::SO_BINDTODEVICE) => Ok(value),
        (OptionLevel::IPPROTO_TCP, libc::TCP_CONGESTION) => {
            match value.split(|byte| *byte == 0).next() {
                Some(b"cubic" | b"reno" | b"bbr") => Ok(value),
                _ => Err(Errno::ENOENT),
            }
        }
        (OptionLevel::SOL_SOCKET | OptionLevel::IPPROTO_TCP, _) => int().map(|_| value.clone()),
        _ => Ok(value),
    }
}

impl Socket {
    /// Fails unless the socket's protocol has options at `level`.
    fn check_level(&self, level: OptionLevel) -> SysResult {
        match level {
            OptionLevel::SOL_SOCKET => Ok(()),
            _ if self.is_unix() => Err(Errno::EOPNOTSUPP),
            OptionLevel::IPPROTO_IPV6 if self.domain != Domain::AF_INET6 => Err(Errno::ENOPROTOOPT),
            OptionLevel::IPPROTO_UDP if !self.is_datagram() => Err(Errno::ENOPROTOOPT),
            OptionLevel::IPPROTO_TCP if self.kind != SocketType::SOCK_STREAM => {
                Err(Errno::ENOPROTOOPT)
            }
            _ => Ok(()),
        }
    }

    pub fn set_option(
        &self,
        ctx: &Context,
        level: OptionLevel,
        name: i32,
        value: Vec<u8>,
    ) -> SysResult {
        self.check_level(level)?;
        OptionSupport::of(level, name).check_set(&value).map_err(|errno| {
            ctx.refuse(format_args!("setsockopt({level}, {})", level.option_name(name)), errno)
        })?;
        self.options.borrow_mut().0.insert((level, name), normalise((level, name), value)?);
        if level == OptionLevel::IPPROTO_TCP
            && self.options.borrow().is_enabled(level, name)
            && let State::Connected(stream) = self.state()
        {
            match TcpOption(name) {
                TcpOption::TCP_QUICKACK => stream.stop_delaying_acks(),
                // It flushes even a corked socket.
                TcpOption::TCP_NODELAY => stream.set_coalescing(Coalescing::NoDelay),
                _ => {}
            }
        }
        self.apply_options();
        Ok(())
    }

    pub fn get_option(&self, ctx: &Context, level: OptionLevel, name: i32) -> SysResult<Vec<u8>> {
        self.check_level(level)?;
        if let OptionSupport::Refused(_) = OptionSupport::of(level, name) {
            let call = format!("getsockopt({level}, {})", level.option_name(name));
            return Err(ctx.refuse(call, Errno::ENOPROTOOPT));
        }
        if (level, name) == (OptionLevel::IPPROTO_IP, libc::IP_MTU) {
            let peer = self.peer_address()?.as_inet().ok_or(Errno::ENOTCONN)?;
            let mtu = if self.network.is_local(peer.ip()) { u16::MAX.into() } else { ETHERNET_MTU };
            return Ok(mtu.to_bytes());
        }
        if (level, name) == tcp_level(TcpOption::TCP_INFO) {
            return Ok(self.tcp_info());
        }
        let option = (level == OptionLevel::SOL_SOCKET).then_some(SocketOption(name));
        let value = match option {
            Some(SocketOption::SO_ERROR) => self.take_error().map_or(0, |errno| errno.0),
            Some(SocketOption::SO_TYPE) => self.kind.0,
            Some(SocketOption::SO_DOMAIN) => self.domain.0,
            Some(SocketOption::SO_PROTOCOL) => match self.domain {
                Domain::AF_INET | Domain::AF_INET6 if self.is_datagram() => libc::IPPROTO_UDP,
                Domain::AF_INET | Domain::AF_INET6 => libc::IPPROTO_TCP,
                _ => 0,
            },
            Some(SocketOption::SO_ACCEPTCONN) => matches!(self.state(), State::Listening(_)).into(),
            Some(SocketOption::SO_PEERCRED) => {
                return Ok(self.peer_creator.get().to_bytes());
            }
            _ => return Ok(self.options.borrow().get((level, name))),
        };
        Ok(value.to_bytes())
    }

    /// A `struct tcp_info` that has only its first member, the state.
    fn tcp_info(&self) -> Vec<u8> {
        let mut info = vec![0; size_of::<linux_raw_sys::net::tcp_info>()];
        info[0] = match self.state() {
            State::Unconnected => TcpState::Close,
            State::Connecting { .. } => TcpState::SynSent,
            State::Listening(_) => TcpState::Listen,
            State::Connected(stream) => stream.tcp_state(),
        } as u8;
        info
    }

    /// Passes the options to the socket's connection, if it has one.
    pub(super) fn apply_options(&self) {
        let State::Connected(stream) = self.state() else { return };
        let options = self.options.borrow();
        stream.send_buffer_bytes.set(options.send_buffer_bytes());
        stream.receive_buffer_bytes.set(options.receive_buffer_bytes());
        stream.unsent_bytes_max.set(options.int(tcp_level(TcpOption::TCP_NOTSENT_LOWAT)) as usize);
        stream.drained.notify();
        stream.set_coalescing(options.coalescing());
        if stream.low_water_bytes.replace(options.low_water_bytes()) > options.low_water_bytes() {
            self.waiters.notify();
        }
        if let Some(tcp) = stream.remote() {
            tcp.socket.set(TcpSetting::Keepalive(options.keepalive()));
            tcp.socket.set(TcpSetting::UserTimeout(options.user_timeout()));
            tcp.socket.set(TcpSetting::GracefulOnKill(!options.resets_on_close()));
            if let Some(bytes) = options.fixed_receive_window() {
                tcp.socket.set(TcpSetting::ReceiveWindow(bytes));
            }
        }
    }
}
