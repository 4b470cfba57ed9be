//! Socket state: the peer and the received data. A connection is a pair of queues, whether the peer
//! is on the same host (`local`) or another (`inet`). Syscalls that create and bind sockets are in
//! `connect`, and those that send and receive are in `messages`.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use host::{Clock, Host, Listener, Mono};

use crate::address::Address;
use crate::bell::{Bell, lock};
use crate::call::long;
use crate::datagram::Links;
use crate::descriptor::Descriptor;
use crate::errno::{AGAIN, Errno, Outcome};
use crate::local::Backlog;
use crate::queue::{Queue, Taken};

/// Datagrams that may wait for their reader.
const LETTERS: usize = 1024;

/// The two directions of a connection.
#[derive(Clone)]
pub struct Ends {
    pub incoming: Arc<Queue>,
    pub outgoing: Arc<Queue>,
}

/// What a socket is for.
#[derive(Clone)]
pub enum Role {
    Fresh,
    Listens(Arc<Backlog>),
    Connects,
    Connected(Ends),
}

/// What changes about it.
pub struct State {
    pub role: Role,
    pub local: Address,
    pub peer: Option<Address>,
    /// What came of it and was not told yet.
    pub error: Option<Errno>,
    /// Whether it receives no datagrams any more, and sends none.
    shut: [bool; 2],
    pub options: BTreeMap<(i32, i32), Vec<u8>>,
}

/// A socket.
pub struct Socket {
    pub bell: Arc<Bell>,
    pub kind: i32,
    pub family: i32,
    pub host: Host,
    pub state: Mutex<State>,
    /// Datagrams that have arrived, with whom they are from.
    letters: Mutex<VecDeque<(Address, Bytes)>>,
    pub links: Links,
    /// Where it hears datagrams of other hosts.
    pub ear: Mutex<Option<Arc<Listener>>>,
    /// Rings when the socket is closed.
    pub over: Arc<Bell>,
}

/// Until when a call waits, and by which clock.
pub type Deadline = Option<(Clock, Mono)>;

impl Socket {
    pub fn new(host: Host, family: i32, kind: i32) -> Arc<Socket> {
        let local = match family {
            libc::AF_UNIX => Address::Local(Vec::new()),
            libc::AF_NETLINK => Address::Kernel(0),
            _ => Address::Inet(std::net::Ipv4Addr::UNSPECIFIED.into(), 0),
        };
        let state = Mutex::new(State {
            role: Role::Fresh,
            local,
            peer: None,
            error: None,
            shut: [false; 2],
            options: BTreeMap::new(),
        });
        let letters = Mutex::default();
        let links = Links::default();
        let ear = Mutex::default();
        let over = Arc::default();
        let bell = Arc::default();
        Arc::new(Socket { bell, kind, family, host, state, letters, links, ear, over })
    }

    pub fn connected(&self, ends: Ends, local: Address, peer: Address) {
        {
            let mut state = lock(&self.state);
            (state.role, state.local, state.peer) = (Role::Connected(ends), local, Some(peer));
        }
        self.bell.ring();
    }

    pub fn failed(&self, why: Errno) {
        {
            let mut state = lock(&self.state);
            (state.role, state.error) = (Role::Fresh, Some(why));
        }
        self.bell.ring();
    }

    pub fn local(&self) -> Address {
        lock(&self.state).local.clone()
    }

    /// Whether it is for IPv6 and for IPv4 too.
    pub fn has_both(&self) -> bool {
        let only = (libc::IPPROTO_IPV6, libc::IPV6_V6ONLY);
        let only = lock(&self.state).options.get(&only).is_some_and(|value| value[0] != 0);
        self.family == libc::AF_INET6 && !only
    }

    pub fn role(&self) -> Role {
        lock(&self.state).role.clone()
    }

    pub fn ends(&self) -> Outcome<Ends> {
        match self.role() {
            Role::Connected(ends) => Ok(ends),
            _ => Err(lock(&self.state).error.take().unwrap_or(Errno(libc::ENOTCONN))),
        }
    }

    /// What has arrived, and from whom if it sends and receives by addresses.
    pub fn take(&self, most: usize, keep: bool) -> Outcome<(Taken, Option<Address>)> {
        match self.is_datagram() {
            true => self.letter(most, keep).map(|(from, taken)| (taken, Some(from))),
            false => self.ends()?.incoming.receive(most, keep).map(|taken| (taken, None)),
        }
    }

    fn letter(&self, most: usize, keep: bool) -> Outcome<(Address, Taken)> {
        self.untold()?;
        let mut letters = lock(&self.letters);
        let (from, data) = letters.front().ok_or(AGAIN)?;
        let whole = data.len();
        let data = data[..data.len().min(most)].to_vec();
        let out = (from.clone(), Taken { data, whole, passed: Vec::new() });
        if !keep {
            letters.pop_front();
        }
        let had_no_room = !keep && letters.len() + 1 == LETTERS;
        drop(letters);
        if had_no_room {
            self.bell.ring();
        }
        Ok(out)
    }

    /// A datagram arrives, if not too many wait.
    pub fn arrives(&self, from: Address, data: Bytes) -> bool {
        {
            let mut letters = lock(&self.letters);
            if letters.len() >= LETTERS {
                return false;
            }
            letters.push_back((from, data));
        }
        self.bell.ring();
        true
    }

    /// How much a datagram that comes by IP is for it; 0: not at all, for it is connected to somebody else.
    /// To be connected to the sender counts more than any address.
    /// Source: net/ipv4/udp.c, compute_score.
    pub fn hears(&self, from: &Address) -> u8 {
        match (&lock(&self.state).peer, from) {
            (Some(peer), Address::Inet(..)) if peer == from => 4,
            (Some(_), Address::Inet(..)) => 0,
            _ => 1,
        }
    }

    /// Receives no datagrams any more, or sends none. Source: net/unix/af_unix.c, unix_shutdown;
    /// net/ipv4/af_inet.c, inet_shutdown.
    pub fn shut(&self, how: i32) -> Outcome<()> {
        let known = {
            let mut state = lock(&self.state);
            state.shut[0] |= how != libc::SHUT_WR;
            state.shut[1] |= how != libc::SHUT_RD;
            state.peer.is_some() || self.family == libc::AF_UNIX
        };
        self.bell.ring();
        if known { Ok(()) } else { Err(Errno(libc::ENOTCONN)) }
    }

    /// Whether it receives no datagrams any more, and whether it sends none.
    pub fn is_shut(&self) -> [bool; 2] {
        lock(&self.state).shut
    }

    /// Whether it sends and receives datagrams by their addresses; those of a pair have a connection.
    pub fn is_datagram(&self) -> bool {
        self.kind == libc::SOCK_DGRAM && !matches!(self.role(), Role::Connected(_))
    }

    /// What it sent found nobody. The next call learns it, and whoever polls.
    pub fn refused(&self) {
        lock(&self.state).error = Some(Errno(libc::ECONNREFUSED));
        self.bell.ring();
    }

    /// Fails with what went wrong before and was not told yet.
    pub fn untold(&self) -> Outcome<()> {
        lock(&self.state).error.take().map_or(Ok(()), Err)
    }

    /// What went wrong and was not told yet.
    pub fn failure(&self) -> Option<Errno> {
        let own = lock(&self.state).error.take();
        own.or_else(|| match self.role() {
            Role::Connected(ends) => ends.incoming.failure(false),
            _ => None,
        })
    }

    /// The listener has gone before anybody accepted this.
    pub fn reset(&self) {
        if let Role::Connected(ends) = self.role() {
            ends.outgoing.end(Some(Errno(libc::ECONNRESET)));
        }
    }

    /// Sends bytes, and with the first of them descriptors.
    pub fn put(&self, data: &[u8], passed: &mut Vec<Arc<Descriptor>>) -> Outcome<usize> {
        self.ends()?.outgoing.put_with(data, passed)
    }

    /// Bytes that have arrived, or those of the first datagram.
    pub fn waiting(&self) -> usize {
        match self.role() {
            Role::Connected(ends) => ends.incoming.len(),
            _ => lock(&self.letters).front().map_or(0, |(_, data)| data.len()),
        }
    }

    pub fn ready(&self) -> u32 {
        let flag = |is: bool, flag: i32| if is { flag as u32 } else { 0 };
        let untold = lock(&self.state).error.is_some();
        if self.is_datagram() {
            let [deaf, mute] = self.is_shut();
            return flag(deaf || !lock(&self.letters).is_empty(), libc::EPOLLIN)
                | flag(deaf, libc::EPOLLRDHUP)
                | flag(deaf && mute, libc::EPOLLHUP)
                | flag(untold, libc::EPOLLERR)
                | libc::EPOLLOUT as u32;
        }
        if untold {
            return (libc::EPOLLIN | libc::EPOLLOUT | libc::EPOLLERR | libc::EPOLLHUP) as u32;
        }
        match self.role() {
            Role::Fresh => (libc::EPOLLOUT | libc::EPOLLHUP) as u32,
            Role::Connects => 0,
            Role::Listens(backlog) => flag(!backlog.is_empty(), libc::EPOLLIN),
            Role::Connected(Ends { incoming, outgoing }) => {
                let no_more = incoming.has_ended();
                let mut shut = outgoing.has_ended();
                // A local socket learns at once that the other one is gone.
                shut |= self.family == libc::AF_UNIX && outgoing.is_abandoned();
                flag(incoming.is_readable(), libc::EPOLLIN)
                    | flag(outgoing.has_room() || shut, libc::EPOLLOUT)
                    | flag(no_more, libc::EPOLLRDHUP)
                    | flag(no_more && shut, libc::EPOLLHUP)
                    | flag(incoming.failure(true).is_some(), libc::EPOLLERR | libc::EPOLLHUP)
            }
        }
    }

    /// Until when a call that begins now waits, by `SO_RCVTIMEO` or `SO_SNDTIMEO`.
    pub fn deadline(&self, option: i32) -> Deadline {
        let clock = self.host.clock();
        let until = clock.now() + self.patience(option)?;
        Some((clock, until))
    }

    /// An option that holds seconds and microseconds.
    fn patience(&self, option: i32) -> Option<Duration> {
        let state = lock(&self.state);
        let value =
            state.options.get(&(libc::SOL_SOCKET, option)).filter(|value| value.len() == 16)?;
        let seconds = long(&value[..8]) as i64;
        let micros = long(&value[8..]) as i64;
        if (seconds, micros) == (0, 0) {
            return None;
        }
        // Who can wait for less than nothing does not wait. Source: net/core/sock.c, sock_set_timeout.
        let seconds = u64::try_from(seconds).unwrap_or(0);
        Some(Duration::from_secs(seconds) + Duration::from_micros(micros.clamp(0, 999_999) as u64))
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        lock(&self.ear).take().inspect(|ear| ear.close());
        self.over.ring();
        let state = lock(&self.state);
        match &state.role {
            Role::Listens(backlog) => backlog.close(),
            Role::Connected(ends) => {
                // Who closes with something unread tells the other end that it was. Source: RFC 1122,
                // 4.2.2.13.
                let unread = ends.incoming.len() > 0;
                // So does who is not to wait for its last bytes. Source: socket(7), SO_LINGER.
                let linger = state.options.get(&(libc::SOL_SOCKET, libc::SO_LINGER));
                let at_once = linger
                    .is_some_and(|value| value.len() == 8 && value[0] != 0 && value[4..] == [0; 4]);
                let resets = self.family != libc::AF_UNIX && (unread || at_once);
                ends.outgoing.end(resets.then_some(Errno(libc::ECONNRESET)));
                ends.incoming.abandon();
            }
            _ => {}
        }
    }
}
