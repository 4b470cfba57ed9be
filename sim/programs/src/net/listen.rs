//! Listening sockets and their accept queues. A full queue makes the host ignore SYNs, so a
//! connecting peer retransmits. Source: listen(2).

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::rc::{Rc, Weak};
use std::time::Duration;

use host::{Addr, Conn};

use super::hosts::ip_of_host;
use super::ports::Claim;
use super::socket::State;
use super::{Address, Network, Socket, tcp};
use crate::ProgramEvent;
use crate::abi::{Errno, MessageFlags, OptionLevel, SocketOption, SysResult};
use crate::context::{Blocking, Context};
use crate::sched::{TaskGuard, WaitQueue};

/// `net.core.somaxconn`.
pub const BACKLOG_MAX: usize = 4096;
/// The ports that are made up for peers that do not name one, such as Wavetank's own clients.
const UNNAMED_PEER_PORTS: std::ops::RangeInclusive<u16> = 49_152..=65_535;

/// The established connections that wait for `accept`.
#[derive(Default)]
pub(super) struct AcceptQueue {
    sockets: RefCell<VecDeque<Rc<Socket>>>,
    backlog: Cell<usize>,
    /// Notified when there may be room.
    pub room: Rc<WaitQueue>,
}

impl AcceptQueue {
    pub fn is_empty(&self) -> bool {
        self.sockets.borrow().is_empty()
    }

    /// Linux queues one connection more than the backlog.
    pub fn free_slots(&self) -> usize {
        (self.backlog.get() + 1).saturating_sub(self.sockets.borrow().len())
    }
}

/// The TCP sockets that listen on one port.
#[derive(Default)]
pub(super) struct PortListeners {
    sockets: VecDeque<Weak<Socket>>,
    remote: Option<RemoteListener>,
}

/// The port's listener on the simulated network.
struct RemoteListener {
    listener: Rc<host::Listener>,
    /// The number of connections that have been taken from it.
    connection_count: u64,
    _task: TaskGuard,
}

impl Socket {
    pub(super) fn accept_queue(&self) -> Option<Rc<AcceptQueue>> {
        if let State::Listening(queue) = self.state() { Some(queue) } else { None }
    }

    pub async fn listen(self: &Rc<Self>, backlog: i32) -> SysResult {
        match self.state() {
            _ if self.is_datagram() => return Err(Errno::EOPNOTSUPP),
            State::Unconnected if self.local_address() == Address::Unix(Vec::new()) => {
                return Err(Errno::EINVAL);
            }
            State::Unconnected => self.start_listening().await?,
            State::Listening(_) => {}
            State::Connecting { .. } | State::Connected(_) => return Err(Errno::EINVAL),
        }
        // A negative backlog is a large unsigned one.
        let backlog = (backlog as u32 as usize).min(BACKLOG_MAX);
        self.accept_queue().inspect(|queue| queue.backlog.set(backlog));
        self.on_accept_queue_changed();
        Ok(())
    }

    async fn start_listening(self: &Rc<Self>) -> SysResult {
        let network = &self.network;
        if !self.is_unix() {
            network.ports.bind(self, self.local_inet())?;
            let local = self.local_inet();
            if Claim::of(self).specificity(network.ip.into()).is_some() {
                network.listen_for_other_hosts(local.port()).await?;
            }
            let mut listeners = network.tcp_listeners.borrow_mut();
            listeners.entry(local.port()).or_default().sockets.push_back(Rc::downgrade(self));
            // `[::]` is shown as `0.0.0.0`, because other hosts connect over IPv4.
            let shown = if local.ip().is_unspecified() {
                format!("0.0.0.0:{}", local.port())
            } else {
                local.to_string()
            };
            network.host.emit(ProgramEvent::Listens {
                address: shown,
                only_here: local.ip().is_loopback(),
            });
            network.controller.iter().for_each(|controller| controller.on_listen());
        }
        self.state.replace(State::Listening(Rc::default()));
        Ok(())
    }

    /// Resets the connections that have not been accepted.
    pub(super) fn stop_listening(&self) {
        if let State::Listening(queue) = self.state.replace(State::Unconnected) {
            queue.sockets.take().iter().for_each(|socket| socket.abort());
            queue.room.notify();
        }
        self.waiters.notify();
        self.on_accept_queue_changed();
    }

    /// Creates the socket for a new connection to this listener. It inherits the options.
    pub(super) fn new_child(&self, local: Address, peer: Address) -> Rc<Socket> {
        let child = Socket::new(&self.network, self.domain, self.kind, self.creator);
        child.options.replace(self.options.borrow().clone());
        child.peer.replace(Some(peer));
        match local {
            Address::Inet(local) => self.network.ports.assign(&child, local),
            local => *child.local.borrow_mut() = local,
        }
        child
    }

    /// Offers a new connection to `accept`. With `TCP_DEFER_ACCEPT`, it first waits for its data.
    pub(super) fn enqueue(self: &Rc<Self>, child: Rc<Socket>) {
        let seconds = self.options.borrow().int((OptionLevel::IPPROTO_TCP, libc::TCP_DEFER_ACCEPT));
        if seconds <= 0 {
            return self.enqueue_now(child);
        }
        let listener = Rc::downgrade(self);
        let first_event = child.waiters.notified();
        self.network.tasks.spawn_detached(async move {
            child
                .network
                .host
                .clock()
                .timeout(Duration::from_secs(seconds as u64), first_event)
                .await;
            match listener.upgrade() {
                Some(listener) => listener.enqueue_now(child),
                None => child.abort(),
            }
        });
        self.on_accept_queue_changed();
    }

    fn enqueue_now(&self, child: Rc<Socket>) {
        self.accept_queue().inspect(|queue| queue.sockets.borrow_mut().push_back(child));
        self.waiters.notify_of_input();
        self.on_accept_queue_changed();
    }

    /// Waits for a connection, and returns its socket and the peer's address.
    pub async fn accept(
        &self,
        ctx: &Context,
        blocking: Blocking,
    ) -> SysResult<(Rc<Socket>, Address)> {
        if self.is_datagram() {
            return Err(Errno::EOPNOTSUPP);
        }
        let blocking =
            self.blocking(ctx, blocking, MessageFlags::empty(), SocketOption::SO_RCVTIMEO);
        let take = || {
            let queue = self.accept_queue().ok_or(Errno::EINVAL)?;
            let child = queue.sockets.borrow_mut().pop_front().ok_or(Errno::EAGAIN)?;
            queue.room.notify();
            Ok(child)
        };
        let child = ctx.retry(std::slice::from_ref(&self.waiters), blocking, take).await?;
        self.on_accept_queue_changed();
        child.apply_options();
        let peer = child.peer.borrow().clone().unwrap_or(Address::Unspecified);
        Ok((child, peer))
    }

    fn on_accept_queue_changed(&self) {
        if !self.is_unix() {
            self.network.update_listeners(self.local_inet().port());
        }
    }
}

impl PortListeners {
    /// The listeners that get connections to `ip`: those with that address, or else the wildcards.
    fn matching(&self, ip: IpAddr) -> Vec<Rc<Socket>> {
        let mut sockets: Vec<_> = self.sockets.iter().filter_map(Weak::upgrade).collect();
        let specificity = |socket: &Rc<Socket>| Claim::of(socket).specificity(ip);
        let best = sockets.iter().filter_map(specificity).max();
        sockets.retain(|socket| best.is_some() && specificity(socket) == best);
        sockets
    }
}

pub(super) fn free_slots(listener: &Socket) -> usize {
    listener.accept_queue().map_or(0, |queue| queue.free_slots())
}

impl Network {
    /// Whether other hosts can connect to any TCP port.
    pub fn is_reachable(&self) -> bool {
        self.tcp_listeners.borrow().values().any(|port| port.remote.is_some())
    }

    /// Chooses the listener for a connection to `address`. Its queue is full only if all are.
    pub(super) fn choose_listener(&self, address: SocketAddr) -> Option<Rc<Socket>> {
        let mut matching = self
            .tcp_listeners
            .borrow()
            .get(&address.port())?
            .matching(self.canonical(address.ip()));
        if matching.len() > 1 {
            let first = self.reuse_port_rng.borrow_mut().below(matching.len() as u64);
            matching.rotate_left(first as usize);
        }
        matching.iter().find(|socket| free_slots(socket) > 0).or(matching.first()).cloned()
    }

    async fn listen_for_other_hosts(self: &Rc<Self>, port: u16) -> SysResult {
        if self.tcp_listeners.borrow().get(&port).is_some_and(|port| port.remote.is_some()) {
            return Ok(());
        }
        let address = Addr(format!("{}:{port}", self.host.name()));
        let listener = Rc::new(self.host.net().listen(&address).await?);
        let network = self.clone();
        let accepting = listener.clone();
        let task = self.tasks.spawn(async move {
            while let Ok(conn) = accepting.accept().await {
                network.on_connection(port, conn);
            }
        });
        let remote = RemoteListener { listener, connection_count: 0, _task: task };
        self.tcp_listeners.borrow_mut().entry(port).or_default().remote = Some(remote);
        Ok(())
    }

    fn on_connection(&self, port: u16, conn: Conn) {
        let mut listeners = self.tcp_listeners.borrow_mut();
        let Some(remote) = listeners.get_mut(&port).and_then(|port| port.remote.as_mut()) else {
            return;
        };
        let unnamed_offset = remote.connection_count % UNNAMED_PEER_PORTS.len() as u64;
        remote.connection_count += 1;
        drop(listeners);
        let local = SocketAddr::from((self.ip, port));
        let Some(listener) = self.choose_listener(local) else { return conn.tcp_socket().abort() };
        let peer_port = conn
            .tcp_socket()
            .peer_port()
            .unwrap_or(UNNAMED_PEER_PORTS.start() + unnamed_offset as u16);
        let peer = SocketAddr::from((ip_of_host(&self.host, conn.peer()), peer_port));
        let child = listener.new_child(Address::Inet(local), Address::Inet(peer));
        child.state.replace(State::Connected(tcp::open_stream(&child, conn, false, None)));
        listener.enqueue(child);
    }

    /// Forgets the port's closed listeners, and tells the network how many connections fit.
    fn update_listeners(&self, port_number: u16) {
        let mut listeners = self.tcp_listeners.borrow_mut();
        let Some(port) = listeners.get_mut(&port_number) else { return };
        port.sockets.retain(|socket| {
            socket.upgrade().is_some_and(|socket| socket.accept_queue().is_some())
        });
        let reachable = port.matching(self.ip.into());
        if reachable.is_empty() {
            port.remote = None;
        }
        if let Some(remote) = &port.remote {
            let room: usize = reachable.iter().map(|socket| free_slots(socket)).sum();
            remote.listener.limit_connections(remote.connection_count + room as u64);
        }
        if port.sockets.is_empty() {
            listeners.remove(&port_number);
        }
    }
}
