//! Binding and connecting sockets. Source: bind(2), connect(2), unix(7).

use std::ffi::OsStr;
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::rc::{Rc, Weak};
use std::time::Duration;

use filesystem::FileType;
use host::{Addr, Host};

use super::address::destination;
use super::contacts::Contact;
use super::hosts::{Route, route};
use super::listen::free_slots;
use super::ports::UnixName;
use super::socket::State;
use super::stream::Stream;
use super::{Address, Network, Socket, tcp};
use crate::abi::structs::ucred;
use crate::abi::{
    AccessMode, Domain, Errno, Fd, MessageFlags, OptionLevel, SocketOption, SocketType, SysResult,
};
use crate::context::{Blocking, Context};
use crate::vfs::{namespace, path};

/// The delay before the first retransmission of a SYN. It doubles each time.
const SYN_RETRANSMIT: Duration = Duration::from_secs(1);
/// Three requests, a second apart. Source: arp(7).
const ARP_TIMEOUT: Duration = Duration::from_secs(3);

impl Socket {
    /// Creates two Unix sockets that are connected to each other.
    pub fn pair(network: &Rc<Network>, kind: SocketType, creator: ucred) -> [Rc<Socket>; 2] {
        let sockets = [(); 2].map(|()| Socket::new(network, Domain::AF_UNIX, kind, creator));
        let [one, other] = &sockets;
        for (socket, peer) in [(one, other), (other, one)] {
            socket.peer.replace(Some(Address::Unix(Vec::new())));
            socket.peer_creator.set(creator);
            socket.datagrams.unix_peer.replace(Rc::downgrade(peer));
        }
        if kind != SocketType::SOCK_DGRAM {
            join(one, other);
        }
        sockets
    }

    /// Fails unless `address` belongs to the socket's family.
    pub(super) fn check_family(&self, address: &Address) -> SysResult {
        match (self.domain, address) {
            (Domain::AF_INET, Address::Inet(SocketAddr::V4(_)))
            | (Domain::AF_INET6, Address::Inet(_))
            | (Domain::AF_UNIX, Address::Unix(_))
            | (Domain::AF_NETLINK, Address::Netlink(_)) => Ok(()),
            (Domain::AF_INET | Domain::AF_INET6, _) => Err(Errno::EAFNOSUPPORT),
            _ => Err(Errno::EINVAL),
        }
    }

    pub async fn bind(self: &Rc<Self>, ctx: &Context, address: Address) -> SysResult {
        self.check_family(&address)?;
        if self.local_inet().port() != 0
            || matches!(self.local_address(), Address::Unix(name) if !name.is_empty())
        {
            return Err(Errno::EINVAL);
        }
        let is_free = self.options.borrow().is_enabled(OptionLevel::IPPROTO_IP, libc::IP_FREEBIND);
        match address {
            Address::Inet(address) if !self.network.is_local(address.ip()) && !is_free => {
                Err(Errno::EADDRNOTAVAIL)
            }
            Address::Inet(address) => {
                self.network.ports.bind(self, address)?;
                self.start_receiving_udp().await
            }
            Address::Unix(name) => self.bind_unix(ctx, name),
            Address::Netlink(_) | Address::Unspecified => {
                self.local.replace(Address::Netlink(ctx.process().pid));
                Ok(())
            }
        }
    }

    fn bind_unix(self: &Rc<Self>, ctx: &Context, mut name: Vec<u8>) -> SysResult {
        if name.is_empty() {
            // Autobind.
            name = format!("\0{:05x}", self.id).into_bytes();
        }
        let key = if name[0] == 0 {
            UnixName::Abstract(self.kind, name.clone())
        } else {
            let path = Path::new(OsStr::from_bytes(&name));
            let parent = namespace::resolve_new(ctx, Fd::AT_FDCWD, path, FileType::Socket)
                .map_err(|errno| if errno == Errno::EEXIST { Errno::EADDRINUSE } else { errno })?;
            let inode = namespace::new_inode(ctx, FileType::Socket, self.permissions.get());
            UnixName::Inode(namespace::create(ctx, &parent, inode)?.node.id())
        };
        self.network.ports.bind_unix(self, key)?;
        self.local.replace(Address::Unix(name));
        Ok(())
    }

    /// Finds the Unix socket with this name.
    pub(super) fn find_unix(&self, ctx: &Context, name: &[u8]) -> SysResult<Rc<Socket>> {
        let key = match name.first() {
            None => return Err(Errno::EINVAL),
            Some(0) => UnixName::Abstract(self.kind, name.to_vec()),
            Some(_) => {
                let place = path::resolve_from_cwd(ctx, OsStr::from_bytes(name).as_ref())?;
                let node = place.entry.node().ok_or(Errno::ECONNREFUSED)?;
                node.check_access(ctx, AccessMode::W_OK)?;
                UnixName::Inode(node.id())
            }
        };
        // A name may outlive its socket.
        let socket = self.network.ports.unix_socket(&key).ok_or(Errno::ECONNREFUSED)?;
        if socket.kind == self.kind { Ok(socket) } else { Err(Errno::EPROTOTYPE) }
    }

    /// The source address of traffic to `to`.
    pub(super) fn source_for(&self, to: IpAddr) -> SocketAddr {
        let local = self.local_inet();
        let ip = match to {
            _ if !local.ip().is_unspecified() => local.ip(),
            IpAddr::V4(to) if to.is_loopback() => std::net::Ipv4Addr::LOCALHOST.into(),
            IpAddr::V4(_) => self.network.ip.into(),
            IpAddr::V6(_) => to,
        };
        SocketAddr::new(ip, local.port())
    }

    pub async fn connect(
        self: &Rc<Self>,
        ctx: &Context,
        address: Address,
        blocking: Blocking,
    ) -> SysResult {
        if self.is_datagram() {
            return self.connect_datagrams(ctx, address).await;
        }
        self.check_family(&address)?;
        let blocking =
            self.blocking(ctx, blocking, MessageFlags::empty(), SocketOption::SO_SNDTIMEO);
        let was_pending = self.is_connect_pending.get();
        match (self.state(), address) {
            _ if was_pending => {}
            (State::Unconnected, Address::Unix(name)) => {
                return self.connect_unix(ctx, &name, blocking).await;
            }
            (State::Unconnected, Address::Inet(address)) => {
                self.start_connect(destination(address))?
            }
            (State::Listening(_), _) if self.is_unix() => return Err(Errno::EINVAL),
            _ => return Err(Errno::EISCONN),
        }
        if blocking == Blocking::Never && !was_pending {
            // Linux says so even if the peer is on the same host.
            return Err(Errno::EINPROGRESS);
        }
        let result = || match self.state() {
            State::Connecting { .. } => Err(Errno::EAGAIN),
            state => {
                self.is_connect_pending.set(false);
                if matches!(state, State::Connected(_)) {
                    Ok(())
                } else {
                    Err(self.error.take().unwrap_or(Errno::ECONNABORTED))
                }
            }
        };
        match ctx.retry(std::slice::from_ref(&self.waiters), blocking, result).await {
            Err(Errno::EAGAIN) if was_pending => Err(Errno::EALREADY),
            Err(Errno::EAGAIN) => Err(Errno::EINPROGRESS),
            result => result,
        }
    }

    async fn connect_unix(
        self: &Rc<Self>,
        ctx: &Context,
        name: &[u8],
        blocking: Blocking,
    ) -> SysResult {
        let queue = self.find_unix(ctx, name)?.accept_queue().ok_or(Errno::ECONNREFUSED)?;
        let room = [queue.room.clone()];
        drop(queue);
        let attempt = || {
            let listener = self.find_unix(ctx, name)?;
            if listener.accept_queue().ok_or(Errno::ECONNREFUSED)?.free_slots() == 0 {
                return Err(Errno::EAGAIN);
            }
            self.connect_to_local(&listener, listener.local_address());
            Ok(())
        };
        ctx.retry(&room, blocking, attempt).await
    }

    fn connect_to_local(&self, listener: &Rc<Socket>, address: Address) {
        let child = listener.new_child(address.clone(), self.local_address());
        child.peer_creator.set(self.creator);
        self.peer_creator.set(listener.creator);
        self.peer.replace(Some(address));
        join(self, &child);
        listener.enqueue(child);
    }

    /// Sends the SYN of a TCP connection.
    fn start_connect(self: &Rc<Self>, to: SocketAddr) -> SysResult {
        let network = &self.network;
        let is_local = network.is_local(to.ip());
        if !is_local && route(&network.host, to.ip()) == Route::Unreachable {
            return Err(Errno::ENETUNREACH);
        }
        network.ports.bind_automatically(self)?;
        self.local.replace(Address::Inet(self.source_for(to.ip())));
        self.error.set(None);
        self.is_connect_pending.set(true);
        let timeout = self.options.borrow().connect_timeout();
        let socket = Rc::downgrade(self);
        let attempt = if !is_local {
            let host = network.host.clone();
            let source_port = self.local_inet().port();
            let contact = network.contacts.as_ref().map(|log| log.connect(&host, to));
            network.tasks.spawn(async move {
                let result = dial(&host, source_port, to, timeout).await;
                socket.upgrade().inspect(|socket| socket.on_dial_result(to, result, contact));
            })
        } else if self.try_connect_locally(to) {
            return Ok(());
        } else {
            network.tasks.spawn(retransmit_local_syn(socket, network.host.clock(), to, timeout))
        };
        self.state.replace(State::Connecting { to, _attempt: Rc::new(attempt) });
        Ok(())
    }

    /// Connects or fails. Returns `false` if the listener's accept queue is full.
    fn try_connect_locally(&self, to: SocketAddr) -> bool {
        match self.network.choose_listener(to) {
            Some(listener) if free_slots(&listener) == 0 => return false,
            Some(listener) => self.connect_to_local(&listener, Address::Inet(to)),
            None => self.fail_connect(Errno::ECONNREFUSED),
        }
        true
    }

    fn on_dial_result(
        &self,
        to: SocketAddr,
        result: std::io::Result<host::Conn>,
        contact: Option<Contact>,
    ) {
        match result {
            Ok(conn) => {
                self.peer.replace(Some(Address::Inet(to)));
                self.state.replace(State::Connected(tcp::open_stream(
                    self,
                    conn,
                    self.network.is_framed,
                    contact,
                )));
                self.apply_options();
                self.waiters.notify();
            }
            Err(error) if error.kind() == ErrorKind::NotFound => {
                self.fail_connect(Errno::EHOSTUNREACH)
            }
            Err(error) => self.fail_connect(error.into()),
        }
    }

    pub(super) fn fail_connect(&self, errno: Errno) {
        self.state.replace(State::Unconnected);
        self.error.set(Some(errno));
        self.waiters.notify();
    }
}

/// Connects to another host. Fails with `NotFound` if no host has the address.
async fn dial(
    host: &Host,
    source_port: u16,
    to: SocketAddr,
    timeout: Duration,
) -> std::io::Result<host::Conn> {
    let first_route = route(host, to.ip());
    if first_route == Route::Filtered {
        host.clock().sleep(timeout).await;
        return Err(ErrorKind::TimedOut.into());
    }
    if let Route::Host(name) = first_route {
        let address = Addr(format!("{name}:{}", to.port()));
        let result = host.net().dial_from(source_port, &address, timeout).await;
        // The peer may have changed its address while the SYN was retransmitted.
        if route(host, to.ip()) != Route::Abandoned {
            return result;
        }
    }
    host.clock().sleep(ARP_TIMEOUT).await;
    Err(ErrorKind::NotFound.into())
}

/// Connects two stream sockets of this host.
fn join(one: &Socket, other: &Socket) {
    for (socket, stream) in [one, other].into_iter().zip(Stream::pair([one, other])) {
        socket.state.replace(State::Connected(stream));
        socket.apply_options();
        socket.waiters.notify();
    }
}

async fn retransmit_local_syn(
    socket: Weak<Socket>,
    clock: host::Clock,
    to: SocketAddr,
    timeout: Duration,
) {
    let retransmit = async {
        let mut delay = SYN_RETRANSMIT;
        loop {
            clock.sleep(delay).await;
            if socket.upgrade().is_none_or(|socket| socket.try_connect_locally(to)) {
                return;
            }
            delay *= 2;
        }
    };
    if clock.timeout(timeout, retransmit).await.is_none() {
        socket.upgrade().inspect(|socket| socket.fail_connect(Errno::ETIMEDOUT));
    }
}
