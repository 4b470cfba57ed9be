//! The bound ports and Unix socket names of a host, and the ports in TIME_WAIT. Source:
//! `inet_csk_bind_conflict` in net/ipv4/inet_connection_sock.c.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::rc::{Rc, Weak};
use std::time::Duration;

use host::{Clock, Mono};

use super::socket::State;
use super::{Address, Socket};
use crate::abi::{Errno, SocketOption, SocketType, SysResult};
use crate::vfs::NodeId;

/// `net.ipv4.ip_local_port_range`.
const EPHEMERAL_PORTS: RangeInclusive<u16> = 32_768..=60_999;
/// `TCP_TIMEWAIT_LEN`.
const TIME_WAIT: Duration = Duration::from_secs(60);

/// The properties of a socket that decide whether another can bind to the same port.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Claim {
    ip: IpAddr,
    is_ipv6_only: bool,
    reuses_address: bool,
    reuses_port: bool,
    is_listening: bool,
}

impl Claim {
    fn new(socket: &Socket, ip: IpAddr) -> Claim {
        let options = socket.options.borrow();
        Claim {
            ip: socket.network.canonical(ip),
            is_ipv6_only: options.is_ipv6_only(),
            reuses_address: options.is_set(SocketOption::SO_REUSEADDR),
            reuses_port: options.is_set(SocketOption::SO_REUSEPORT),
            is_listening: matches!(socket.state(), State::Listening(_)),
        }
    }

    pub fn of(socket: &Socket) -> Claim {
        Claim::new(socket, socket.local_inet().ip())
    }

    /// How specifically the socket receives traffic for `ip`: 2 for that address, 1 for a wildcard.
    pub fn specificity(self, ip: IpAddr) -> Option<u8> {
        let covers_family = match self.ip {
            IpAddr::V4(_) => ip.is_ipv4(),
            IpAddr::V6(_) => ip.is_ipv6() || !self.is_ipv6_only,
        };
        if self.ip == ip {
            Some(2)
        } else {
            (self.ip.is_unspecified() && covers_family).then_some(1)
        }
    }

    fn conflicts_with(self, existing: Claim) -> bool {
        let overlaps = self.specificity(existing.ip).or(existing.specificity(self.ip)).is_some();
        let shares_address =
            self.reuses_address && existing.reuses_address && !existing.is_listening;
        overlaps && !shares_address && !(self.reuses_port && existing.reuses_port)
    }
}

/// The name of a Unix socket.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum UnixName {
    Abstract(SocketType, Vec<u8>),
    Inode(NodeId),
}

type UnixNames = RefCell<BTreeMap<UnixName, Weak<Socket>>>;

/// The sockets that are bound to files, which all containers on a kernel can reach.
#[derive(Default)]
pub struct SocketFiles(UnixNames);

/// What the kernel remembers about ports after their processes are gone.
#[derive(Clone)]
pub struct PortHistory {
    /// When each closed connection leaves TIME_WAIT, by port.
    time_wait: BTreeMap<u16, BTreeMap<Claim, Mono>>,
    /// The number of ephemeral ports that have been tried.
    ephemeral_count: usize,
}

impl PortHistory {
    pub fn new(ephemeral_count: u16) -> PortHistory {
        PortHistory { time_wait: BTreeMap::new(), ephemeral_count: ephemeral_count.into() }
    }

    pub fn end_time_wait(&mut self) {
        self.time_wait.clear();
    }
}

type SocketsById = BTreeMap<u64, Weak<Socket>>;

pub struct Ports {
    clock: Clock,
    bound: RefCell<BTreeMap<(SocketType, u16), SocketsById>>,
    abstract_names: UnixNames,
    socket_files: Rc<SocketFiles>,
    history: RefCell<PortHistory>,
}

impl Socket {
    /// The local address of an IP socket.
    pub(super) fn local_inet(&self) -> SocketAddr {
        self.local.borrow().as_inet().unwrap_or((Ipv4Addr::UNSPECIFIED, 0).into())
    }

    /// Whether the program has chosen the socket's port, as a server does.
    pub(super) fn has_service_port(&self) -> bool {
        !EPHEMERAL_PORTS.contains(&self.local_inet().port())
    }
}

impl Ports {
    pub(super) fn new(clock: Clock, history: PortHistory, socket_files: Rc<SocketFiles>) -> Ports {
        Ports {
            clock,
            bound: RefCell::default(),
            abstract_names: RefCell::default(),
            socket_files,
            history: RefCell::new(history),
        }
    }

    pub fn history(&self) -> PortHistory {
        self.history.borrow().clone()
    }

    /// The sockets that are bound to a port, oldest first.
    pub(super) fn sockets_on(&self, kind: SocketType, port: u16) -> Vec<Rc<Socket>> {
        let bound = self.bound.borrow();
        bound
            .get(&(kind, port))
            .into_iter()
            .flat_map(BTreeMap::values)
            .filter_map(Weak::upgrade)
            .collect()
    }

    /// Fails with `EADDRINUSE` if another socket, open or in TIME_WAIT, excludes `address`.
    pub(super) fn check_available(&self, socket: &Socket, address: SocketAddr) -> SysResult {
        let others = self.sockets_on(socket.kind, address.port());
        let open =
            others.iter().filter(|other| other.id != socket.id).map(|other| Claim::of(other));
        let history = self.history.borrow();
        let closed = history.time_wait.get(&address.port()).filter(|_| !socket.is_datagram());
        let closed = closed.into_iter().flatten().filter(|(_, until)| self.clock.now() < **until);
        let claim = Claim::new(socket, address.ip());
        let conflicts =
            open.chain(closed.map(|(claim, _)| *claim)).any(|other| claim.conflicts_with(other));
        if conflicts { Err(Errno::EADDRINUSE) } else { Ok(()) }
    }

    /// Binds a socket to `address`, or to a free port if that is 0.
    pub(super) fn bind(&self, socket: &Rc<Socket>, mut address: SocketAddr) -> SysResult {
        if address.port() == 0 {
            let is_available =
                |port| self.check_available(socket, (address.ip(), port).into()).is_ok();
            let port = self.ephemeral_port(socket.kind, is_available).ok_or(Errno::EADDRINUSE)?;
            address.set_port(port);
        }
        self.check_available(socket, address)?;
        self.assign(socket, address);
        Ok(())
    }

    /// Gives a socket that connects or sends a port, if it has none. Ports in TIME_WAIT are reused.
    pub(super) fn bind_automatically(&self, socket: &Rc<Socket>) -> SysResult {
        let local = socket.local_inet();
        if local.port() == 0 {
            let port = self.ephemeral_port(socket.kind, |_| true).ok_or(Errno::EADDRNOTAVAIL)?;
            self.assign(socket, (local.ip(), port).into());
        }
        Ok(())
    }

    fn ephemeral_port(&self, kind: SocketType, is_suitable: impl Fn(u16) -> bool) -> Option<u16> {
        let next = || {
            let mut history = self.history.borrow_mut();
            history.ephemeral_count += 1;
            EPHEMERAL_PORTS.start() + ((history.ephemeral_count - 1) % EPHEMERAL_PORTS.len()) as u16
        };
        let mut candidates = std::iter::repeat_with(next).take(EPHEMERAL_PORTS.len());
        candidates
            .find(|port| !self.bound.borrow().contains_key(&(kind, *port)) && is_suitable(*port))
    }

    /// Gives a socket an address without checking for conflicts, as for an accepted connection.
    pub(super) fn assign(&self, socket: &Rc<Socket>, address: SocketAddr) {
        socket.local.replace(Address::Inet(address));
        let mut bound = self.bound.borrow_mut();
        bound
            .entry((socket.kind, address.port()))
            .or_default()
            .insert(socket.id, Rc::downgrade(socket));
    }

    /// Frees the port or the name of a socket that is being closed.
    pub(super) fn release(&self, socket: &Socket) {
        if matches!(&*socket.local.borrow(), Address::Unix(name) if !name.is_empty()) {
            for names in [&self.abstract_names, &self.socket_files.0] {
                names.borrow_mut().retain(|_, socket| socket.strong_count() > 0);
            }
        }
        let key = (socket.kind, socket.local_inet().port());
        let mut bound = self.bound.borrow_mut();
        let Some(sockets) = bound.get_mut(&key) else { return };
        sockets.remove(&socket.id);
        if sockets.is_empty() {
            bound.remove(&key);
        }
    }

    pub(super) fn enter_time_wait(&self, socket: &Socket) {
        let mut history = self.history.borrow_mut();
        let claims = history.time_wait.entry(socket.local_inet().port()).or_default();
        claims.insert(Claim::of(socket), self.clock.now() + TIME_WAIT);
    }

    /// The IP sockets of a type that have a port.
    pub(super) fn bound_sockets(&self, kind: SocketType) -> Vec<Rc<Socket>> {
        let bound = self.bound.borrow();
        let ports = bound.range((kind, 0)..=(kind, u16::MAX));
        ports.flat_map(|(_, sockets)| sockets.values()).filter_map(Weak::upgrade).collect()
    }

    /// The Unix sockets that have a name, on any host that shares this one's files.
    pub(super) fn named_sockets(&self) -> Vec<Rc<Socket>> {
        let of = |names: &UnixNames| {
            names.borrow().values().filter_map(Weak::upgrade).collect::<Vec<_>>()
        };
        [of(&self.abstract_names), of(&self.socket_files.0)].concat()
    }

    fn table_of(&self, name: &UnixName) -> &UnixNames {
        match name {
            UnixName::Abstract(..) => &self.abstract_names,
            UnixName::Inode(_) => &self.socket_files.0,
        }
    }

    pub(super) fn unix_socket(&self, name: &UnixName) -> Option<Rc<Socket>> {
        self.table_of(name).borrow().get(name)?.upgrade()
    }

    pub(super) fn bind_unix(&self, socket: &Rc<Socket>, name: UnixName) -> SysResult {
        if self.unix_socket(&name).is_some() {
            return Err(Errno::EADDRINUSE);
        }
        self.table_of(&name).borrow_mut().insert(name, Rc::downgrade(socket));
        Ok(())
    }
}
