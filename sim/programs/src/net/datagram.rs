//! Datagram sockets: their receive queue, and delivery within a host. Source: udp(7), unix(7).

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::rc::{Rc, Weak};

use bytes::Bytes;

use super::address::destination;
use super::ancillary::IpHeader;
use super::icmp::RefusedDatagram;
use super::ports::Claim;
use super::{Address, Incoming, Network, Outgoing, Socket, interfaces};
use crate::abi::{Domain, Errno, Events, PAGE_BYTES, SocketType, SysResult};
use crate::context::{Blocking, Context};
use crate::fd::OpenFile;
use crate::sched::WaitQueue;

/// The most datagrams that wait for a Unix socket. `net.unix.max_dgram_qlen`, as systemd sets it.
const UNIX_QUEUE_LEN_MAX: usize = 512;

struct Datagram {
    /// The Unix socket whose send buffer holds the datagram until it is read.
    sender: Weak<Socket>,
    from: Address,
    data: Bytes,
    files: Vec<Rc<OpenFile>>,
    ip_header: Option<IpHeader>,
}

impl Datagram {
    fn new(from: Address, data: Bytes) -> Datagram {
        Datagram { sender: Weak::new(), from, data, files: Vec::new(), ip_header: None }
    }

    fn free_send_buffer(&self) {
        let Some(sender) = self.sender.upgrade() else { return };
        let was_full = sender.is_send_buffer_full();
        sender.datagrams.sent_unread_bytes.update(|bytes| bytes - true_size(self.data.len()));
        if was_full {
            sender.waiters.notify();
        }
    }
}

/// About the kernel memory that holds a datagram of `len` bytes, which is what buffer sizes limit.
pub(super) fn true_size(len: usize) -> usize {
    const HEADER_BYTES: usize = 384;
    const SK_BUFF_BYTES: usize = 256;
    let bytes = len + HEADER_BYTES;
    SK_BUFF_BYTES + bytes.next_power_of_two().min(bytes.next_multiple_of(PAGE_BYTES as usize))
}

#[derive(Default)]
pub(super) struct DatagramState {
    /// The sum of [`true_size`] over the queue.
    queued_bytes: Cell<usize>,
    /// The same for the Unix datagrams that this socket has sent, until they are read.
    sent_unread_bytes: Cell<usize>,
    queue: RefCell<VecDeque<Datagram>>,
    /// Notified when a full queue has room again, or is gone.
    room: Rc<WaitQueue>,
    read_shut_down: Cell<bool>,
    write_shut_down: Cell<bool>,
    /// The peer of a connected Unix socket.
    pub unix_peer: RefCell<Weak<Socket>>,
    /// The local IP address before `connect` made it specific.
    ip_before_connect: Cell<Option<IpAddr>>,
    /// What `MSG_ERRQUEUE` reads.
    pub error_queue: RefCell<VecDeque<RefusedDatagram>>,
}

impl DatagramState {
    pub fn next_len(&self) -> usize {
        self.queue.borrow().front().map_or(0, |datagram| datagram.data.len())
    }

    /// Whether a Unix sender has to wait.
    fn is_full(&self) -> bool {
        self.queue.borrow().len() >= UNIX_QUEUE_LEN_MAX
    }
}

impl Socket {
    /// Sets the default destination, or removes it for `AF_UNSPEC`.
    pub(super) async fn connect_datagrams(
        self: &Rc<Self>,
        ctx: &Context,
        address: Address,
    ) -> SysResult {
        if address != Address::Unspecified {
            self.check_family(&address)?;
        }
        if let Some(ip) = self.datagrams.ip_before_connect.take() {
            self.local.replace(Address::Inet((ip, self.local_inet().port()).into()));
        }
        let peer = match address {
            Address::Unspecified => None,
            Address::Inet(address) => {
                let address = destination(address);
                self.prepare_udp(address).await?;
                self.datagrams.ip_before_connect.set(Some(self.local_inet().ip()));
                self.local.replace(Address::Inet(self.source_for(address.ip())));
                Some(Address::Inet(address))
            }
            Address::Unix(name) => {
                let peer = self.find_unix(ctx, &name)?;
                self.datagrams.unix_peer.replace(Rc::downgrade(&peer));
                Some(peer.local_address())
            }
            Address::Netlink(_) => Some(address),
        };
        self.peer.replace(peer);
        Ok(())
    }

    pub(super) async fn send_datagram(
        self: &Rc<Self>,
        ctx: &Context,
        message: Outgoing<'_>,
        blocking: Blocking,
    ) -> SysResult<usize> {
        message.to.as_ref().map_or(Ok(()), |to| self.check_family(to))?;
        self.error.take().map_or(Ok(()), Err)?;
        if self.datagrams.write_shut_down.get() {
            return Err(Errno::EPIPE);
        }
        let data = Bytes::copy_from_slice(message.data);
        match self.domain {
            Domain::AF_NETLINK => {
                for response in interfaces::respond_to_netlink(ctx, &data)? {
                    self.deliver(Datagram::new(Address::Netlink(0), response.into()));
                }
            }
            Domain::AF_UNIX => {
                self.send_unix(ctx, message.to, data, message.files, blocking).await?
            }
            _ => {
                let to = message.to.or_else(|| self.peer.borrow().clone());
                let to = to.and_then(|to| to.as_inet()).ok_or(Errno::EDESTADDRREQ)?;
                self.send_udp(ctx, destination(to), data, &message.control).await?;
            }
        }
        Ok(message.data.len())
    }

    fn is_send_buffer_full(&self) -> bool {
        self.datagrams.sent_unread_bytes.get() >= self.options.borrow().send_buffer_bytes()
    }

    async fn send_unix(
        self: &Rc<Self>,
        ctx: &Context,
        to: Option<Address>,
        data: Bytes,
        mut files: Vec<Rc<OpenFile>>,
        blocking: Blocking,
    ) -> SysResult {
        if data.len() > self.options.borrow().send_buffer_bytes() {
            return Err(Errno::EMSGSIZE);
        }
        let receiver = match to {
            Some(Address::Unix(name)) => Rc::downgrade(&self.find_unix(ctx, &name)?),
            _ if self.peer.borrow().is_some() => self.datagrams.unix_peer.borrow().clone(),
            _ => return Err(Errno::ENOTCONN),
        };
        let room: Vec<_> = receiver
            .upgrade()
            .map(|receiver| receiver.datagrams.room.clone())
            .into_iter()
            .chain([self.waiters.clone()])
            .collect();
        let attempt = || {
            let receiver = receiver.upgrade().ok_or(Errno::ECONNREFUSED)?;
            let is_connected = receiver.peer.borrow().is_some();
            if is_connected
                && !std::ptr::eq(receiver.datagrams.unix_peer.borrow().as_ptr(), &**self)
            {
                return Err(Errno::EPERM);
            }
            if receiver.datagrams.read_shut_down.get() {
                return Err(Errno::EPIPE);
            }
            if receiver.datagrams.is_full() || self.is_send_buffer_full() {
                return Err(Errno::EAGAIN);
            }
            self.datagrams.sent_unread_bytes.update(|bytes| bytes + true_size(data.len()));
            receiver.deliver(Datagram {
                sender: Rc::downgrade(self),
                files: std::mem::take(&mut files),
                ..Datagram::new(self.local_address(), data.clone())
            });
            Ok(())
        };
        ctx.retry(&room, blocking, attempt).await
    }

    /// Queues a datagram for the program, unless the queue is full.
    fn deliver(&self, datagram: Datagram) {
        let queued_bytes = self.datagrams.queued_bytes.get() + true_size(datagram.data.len());
        let is_dropped = match datagram.ip_header {
            Some(_) => queued_bytes > self.options.borrow().receive_buffer_bytes(),
            None => self.datagrams.is_full(),
        };
        if !is_dropped || self.datagrams.queue.borrow().is_empty() {
            self.datagrams.queued_bytes.set(queued_bytes);
            self.datagrams.queue.borrow_mut().push_back(datagram);
            self.waiters.notify_of_input();
        }
    }

    pub(super) fn take_datagram(
        &self,
        limit: usize,
        peek: bool,
        blocking: Blocking,
    ) -> SysResult<Incoming> {
        self.error.take().map_or(Ok(()), Err)?;
        let was_full = self.datagrams.is_full();
        let mut queue = self.datagrams.queue.borrow_mut();
        let Some(Datagram { from, data, files, ip_header, .. }) = queue.front() else {
            let would_wait_forever =
                self.datagrams.read_shut_down.get() && blocking != Blocking::Never;
            return if would_wait_forever { Ok(Incoming::default()) } else { Err(Errno::EAGAIN) };
        };
        let len = data.len().min(limit);
        let incoming = Incoming {
            data: data[..len].to_vec(),
            truncated_bytes: data.len() - len,
            from: Some(from.clone()).filter(|from| *from != Address::Unix(Vec::new())),
            files: files.clone(),
            control: ip_header.map_or(Vec::new(), |header| header.control_messages(self)),
        };
        if !peek {
            self.datagrams.queued_bytes.update(|bytes| bytes - true_size(data.len()));
            queue.pop_front().inspect(Datagram::free_send_buffer);
        }
        drop(queue);
        if was_full && !peek {
            self.notify_senders();
        }
        Ok(incoming)
    }

    fn notify_senders(&self) {
        self.datagrams.room.notify();
        self.datagrams.unix_peer.borrow().upgrade().inspect(|peer| peer.waiters.notify());
    }

    /// Linux shuts down an unconnected UDP socket too, but reports an error. Source:
    /// `inet_shutdown` in net/ipv4/af_inet.c.
    pub(super) fn shut_down_datagrams(&self, reading: bool, writing: bool) -> SysResult {
        self.datagrams.read_shut_down.update(|is_shut_down| is_shut_down || reading);
        self.datagrams.write_shut_down.update(|is_shut_down| is_shut_down || writing);
        self.waiters.notify();
        if self.is_unix() || self.peer.borrow().is_some() { Ok(()) } else { Err(Errno::ENOTCONN) }
    }

    pub(super) fn datagram_readiness(&self) -> Events {
        let state = &self.datagrams;
        let is_read_shut_down = state.read_shut_down.get();
        // Only the peer in a pair notifies this socket when it has room again.
        let peer = state.unix_peer.borrow().upgrade();
        let pair =
            peer.filter(|peer| std::ptr::eq(peer.datagrams.unix_peer.borrow().as_ptr(), self));
        Events::EPOLLIN.when(is_read_shut_down || !state.queue.borrow().is_empty())
            | Events::EPOLLERR.when(!state.error_queue.borrow().is_empty())
            | Events::EPOLLRDHUP.when(is_read_shut_down)
            | Events::EPOLLHUP.when(is_read_shut_down && state.write_shut_down.get())
            | Events::EPOLLOUT.when(
                !self.is_send_buffer_full() && pair.is_none_or(|peer| !peer.datagrams.is_full()),
            )
    }

    pub(super) fn close_datagrams(&self) {
        self.datagrams.queue.borrow().iter().for_each(Datagram::free_send_buffer);
        if self.datagrams.is_full() {
            self.notify_senders();
        }
        self.network.stop_receiving_udp_if_unbound(self.local_inet().port());
    }
}

impl Network {
    /// Delivers a UDP datagram to the socket that matches best. Returns `false` if none does.
    /// Source: `compute_score` in net/ipv4/udp.c.
    pub(super) fn deliver_udp(
        &self,
        from: SocketAddr,
        to: SocketAddr,
        header: IpHeader,
        data: Bytes,
    ) -> bool {
        let score = |socket: &Socket| {
            let peer = socket.peer.borrow().as_ref().and_then(Address::as_inet);
            let specificity = Claim::of(socket).specificity(self.canonical(to.ip()))?;
            peer.is_none_or(|peer| peer == from).then_some((peer.is_some(), specificity))
        };
        let mut sockets = self.ports.sockets_on(SocketType::SOCK_DGRAM, to.port());
        let Some(best) = sockets.iter().filter_map(|socket| score(socket)).max() else {
            return false;
        };
        sockets.retain(|socket| score(socket) == Some(best));
        // Sockets that share a port each get the datagrams of some senders.
        let receiver = &sockets[usize::from(from.port()) % sockets.len()];
        receiver.deliver(Datagram {
            ip_header: Some(header),
            ..Datagram::new(Address::Inet(from), data)
        });
        true
    }
}
