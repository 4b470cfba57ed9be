//! Creating, binding and connecting sockets: as a pair, within a host, or to another host.
//!
//! Not modelled: multicast. Buffer and keepalive options of `setsockopt` are stored but have no
//! effect.

use std::net::SocketAddr;
use std::sync::Arc;

use crate::address::{Address, of_host};
use crate::bell::lock;
use crate::call::{Call, calls};
use crate::descriptor::{Descriptor, Object};
use crate::errno::{AGAIN, Errno, INVALID, Outcome};
use crate::event::ProgramEvent;
use crate::io::until_by;
use crate::local::Backlog;
use crate::machine::Machine;
use crate::queue::{CONNECTION, Queue};
use crate::socket::{Ends, Role, Socket};
use crate::{datagram, inet};

calls! {
    SYS_socket => socket,
    SYS_socketpair => socketpair,
    SYS_bind => bind,
    SYS_listen => listen,
    SYS_accept4 => accept4,
    SYS_connect => connect,
    SYS_shutdown => shutdown,
    SYS_getsockname => getsockname,
    SYS_getpeername => getpeername,
    SYS_setsockopt => setsockopt,
    SYS_getsockopt => getsockopt;
    SYS_accept(Same, Same, Same) => accept4,
}

/// Two sockets that are connected to each other.
fn pair(one: &Arc<Socket>, other: &Arc<Socket>) -> (Ends, Ends) {
    let packets = one.kind != libc::SOCK_STREAM;
    let there = Queue::new(CONNECTION, packets, other.bell.clone(), one.bell.clone());
    let back = Queue::new(CONNECTION, packets, one.bell.clone(), other.bell.clone());
    (
        Ends { incoming: back.clone(), outgoing: there.clone() },
        Ends { incoming: there, outgoing: back },
    )
}

impl Call {
    /// The socket that the first argument stands for.
    pub fn socket(&self) -> Outcome<(Arc<Descriptor>, Arc<Socket>)> {
        let open = self.open(0)?;
        match &open.object {
            Object::Socket(socket) => Ok((open.clone(), socket.clone())),
            _ => Err(Errno(libc::ENOTSOCK)),
        }
    }

    /// An address in its memory, of so many bytes.
    pub fn address(&self, at: u64, len: u64) -> Outcome<Address> {
        Address::read(&self.read(at, u64::from(len as u32))?)
    }

    /// Writes an address and its length, cut to the room that there is.
    pub fn tell(&self, address: &Address, family: i32, at: u64, len_at: u64) -> Outcome<()> {
        if at == 0 || len_at == 0 {
            return Ok(());
        }
        let bytes = address.bytes(family);
        let room = self.word(len_at)? as usize;
        self.write(at, &bytes[..bytes.len().min(room)])?;
        self.write(len_at, &(bytes.len() as u32).to_le_bytes())
    }
}

const KIND: i32 = 0xf;

async fn socket(call: Call) -> Outcome {
    let family = call.int(0);
    let kind = call.int(1) & KIND;
    let known = [libc::AF_INET, libc::AF_INET6, libc::AF_UNIX, libc::AF_NETLINK].contains(&family);
    if !known {
        return Err(Errno(libc::EAFNOSUPPORT));
    }
    let kind = match (family, kind) {
        (libc::AF_NETLINK, _) if call.int(2) == libc::NETLINK_ROUTE => libc::SOCK_DGRAM,
        (libc::AF_NETLINK, _) => return Err(Errno(libc::EPROTONOSUPPORT)),
        (_, libc::SOCK_RAW) => return Err(Errno(libc::EPERM)),
        _ => kind,
    };
    let socket = Socket::new(call.machine.host.clone(), family, kind);
    call.give(Object::Socket(socket), call.int(1) & !KIND | libc::O_RDWR)
}

async fn socketpair(call: Call) -> Outcome {
    let table = call.process().table();
    let host = &call.machine.host;
    let make = || Socket::new(host.clone(), libc::AF_UNIX, call.int(1) & KIND);
    let one = make();
    let other = make();
    let (ends, others) = pair(&one, &other);
    let nameless = Address::Local(Vec::new());
    one.connected(ends, nameless.clone(), nameless.clone());
    other.connected(others, nameless.clone(), nameless);
    let flags = call.int(1) & !KIND | libc::O_RDWR;
    let numbers = [one, other].map(|socket| table.put(Object::Socket(socket), flags).to_le_bytes());
    call.write(call.args[3], &numbers.concat()).map(|()| 0)
}

async fn bind(call: Call) -> Outcome {
    let (_, socket) = call.socket()?;
    let address = call.address(call.args[1], call.args[2])?;
    if !address.is_here(call.machine.host.name()) {
        return Err(Errno(libc::EADDRNOTAVAIL));
    }
    if let Address::Kernel(_) = address {
        lock(&socket.state).local = Address::Kernel(call.process().id);
        return Ok(0);
    }
    if !matches!(socket.local(), Address::Inet(_, 0))
        && socket.local() != Address::Local(Vec::new())
    {
        return Err(INVALID);
    }
    let shared = lock(&socket.state).options.contains_key(&(libc::SOL_SOCKET, libc::SO_REUSEPORT));
    let address = match &address {
        Address::Local(_) => {
            call.machine.ports.bind(&socket, call.whole(&address), shared)?;
            address
        }
        _ => call.machine.ports.bind(&socket, address, shared)?,
    };
    if let Address::Local(name) = &address
        && name.first().is_some_and(|b| *b != 0)
    {
        let path = String::from_utf8_lossy(name).into_owned();
        let path = crate::path::resolve(&call, libc::AT_FDCWD, &path)?;
        call.machine.disk.mark_socket(&path).await?;
    }
    lock(&socket.state).local = address;
    hear_datagrams(&call, &socket).await
}

/// A socket for datagrams hears from other hosts as soon as it has a port.
async fn hear_datagrams(call: &Call, socket: &Arc<Socket>) -> Outcome {
    if let Address::Inet(ip, port) = socket.local()
        && socket.is_datagram()
        && !ip.is_loopback()
    {
        match datagram::listen(&call.machine, port, socket).await {
            // IPv4 and IPv6 share a port.
            Err(Errno(libc::EADDRINUSE)) | Ok(()) => {}
            Err(errno) => return Err(errno),
        }
    }
    Ok(0)
}

async fn listen(call: Call) -> Outcome {
    let (_, socket) = call.socket()?;
    if matches!(socket.role(), Role::Listens(_)) {
        return Ok(0);
    }
    if let Address::Inet(ip, 0) = socket.local() {
        let address = call.machine.ports.bind(&socket, Address::Inet(ip, 0), false)?;
        lock(&socket.state).local = address;
    }
    let backlog = Backlog::new(socket.family, socket.bell.clone());
    if let Address::Inet(ip, port) = socket.local() {
        let address = SocketAddr::new(ip, port).to_string();
        let only_here = ip.is_loopback();
        call.machine.host.emit(ProgramEvent::Listens { address, only_here });
    }
    // Other hosts come by IPv4, so they never reach a socket that is for IPv6 only.
    if let Address::Inet(ip, port) = socket.local()
        && !ip.is_loopback()
        && (socket.family == libc::AF_INET || socket.has_both())
    {
        call.machine.ports.doors.open(&call.machine.host, port, &backlog).await?;
    }
    lock(&socket.state).role = Role::Listens(backlog);
    Ok(0)
}

async fn accept4(call: Call) -> Outcome {
    let (open, socket) = call.socket()?;
    let Role::Listens(backlog) = socket.role() else { return Err(INVALID) };
    let deadline = socket.deadline(libc::SO_RCVTIMEO);
    let taken = until_by(&open, open.waits(), &deadline, || backlog.take()).await?;
    let peer = lock(&taken.state).peer.clone().unwrap_or(Address::Local(Vec::new()));
    call.tell(&peer, socket.family, call.args[1], call.args[2])?;
    call.give(Object::Socket(taken), call.int(3) | libc::O_RDWR)
}

async fn connect(call: Call) -> Outcome {
    let (open, socket) = call.socket()?;
    if socket.is_datagram() && call.read(call.args[1], 2)? == [0, 0] {
        // `AF_UNSPEC`: it has no peer any more.
        let given = call.machine.ports.given(&socket);
        let mut state = lock(&socket.state);
        state.peer = None;
        state.local = given.unwrap_or_else(|| state.local.clone());
        return Ok(0);
    }
    let to = call.address(call.args[1], call.args[2])?.reached();
    if socket.is_datagram() {
        if matches!(to, Address::Local(_)) {
            call.listener(socket.kind, &to, None)?;
        }
        call.name_source(&socket).await?;
        let local = call.machine.source(&socket, &to);
        let mut state = lock(&socket.state);
        (state.local, state.peer) = (local, Some(to));
        return Ok(0);
    }
    match socket.role() {
        Role::Connected(_) => return Err(Errno(libc::EISCONN)),
        Role::Connects if !open.waits() => return Err(Errno(libc::EALREADY)),
        // A signal has cut the same call short.
        Role::Connects => return connection(&open, &socket).await,
        Role::Listens(_) => return Err(INVALID),
        Role::Fresh => {}
    }
    // What came of the last attempt is told first, unless somebody has asked for it.
    socket.untold()?;
    let machine = &call.machine;
    let local = machine.source(&socket, &to);
    lock(&socket.state).local = local;
    if to.is_here(machine.host.name()) {
        return connect_here(&call, &socket, to).map(|()| 0);
    }
    lock(&socket.state).role = Role::Connects;
    let framed = machine.program.framed;
    inet::dial(&machine.host, &socket, to, framed)
        .inspect_err(|_| lock(&socket.state).role = Role::Fresh)?;
    if !open.waits() {
        return Err(Errno(libc::EINPROGRESS));
    }
    connection(&open, &socket).await
}

/// Waits until a socket is connected, or is not, for as long as it may take to send.
async fn connection(open: &Descriptor, socket: &Socket) -> Outcome {
    let attempt = || match socket.role() {
        Role::Connects => Err(AGAIN),
        _ => socket.ends().map(|_| 0),
    };
    match until_by(open, true, &socket.deadline(libc::SO_SNDTIMEO), attempt).await {
        Err(AGAIN) => Err(Errno(libc::EINPROGRESS)),
        other => other,
    }
}

impl Call {
    /// The address of a local socket by its whole path, as others find it.
    fn whole(&self, address: &Address) -> Address {
        let Address::Local(name) = address else { return address.clone() };
        if name.first().is_none_or(|b| *b == 0) {
            return address.clone();
        }
        let path = crate::path::resolve(self, libc::AT_FDCWD, &String::from_utf8_lossy(name));
        path.map_or_else(|_| address.clone(), |path| Address::Local(path.into_bytes()))
    }

    /// The socket of this host that has an address, and hears datagrams from another one; an error says why
    /// there is none.
    pub fn listener(
        &self,
        kind: i32,
        to: &Address,
        from: Option<&Address>,
    ) -> Outcome<Arc<Socket>> {
        let whole = self.whole(to);
        self.machine.ports.find(kind, &whole, from).ok_or_else(|| match &whole {
            // A name may outlive its socket.
            Address::Local(path) => {
                let path = String::from_utf8_lossy(path).into_owned();
                let there = self.machine.disk.find(&path).is_some();
                if there { Errno(libc::ECONNREFUSED) } else { crate::errno::MISSING }
            }
            _ => Errno(libc::ECONNREFUSED),
        })
    }

    /// Gives a socket for datagrams a port before it first sends.
    pub async fn name_source(&self, socket: &Arc<Socket>) -> Outcome<()> {
        if matches!(socket.local(), Address::Inet(_, 0)) {
            let local = self.machine.ports.bind(socket, socket.local(), false)?;
            lock(&socket.state).local = local;
            hear_datagrams(self, socket).await?;
        }
        Ok(())
    }
}

impl Machine {
    /// From where a socket calls another address: from the host's own, unless it stays on the host.
    pub fn source(&self, socket: &Socket, to: &Address) -> Address {
        match (socket.local(), to) {
            (Address::Inet(ip, port), Address::Inet(to, _)) if ip.is_unspecified() || port == 0 => {
                let own = if to.is_loopback() { *to } else { of_host(self.host.name()).into() };
                Address::Inet(own, if port == 0 { self.ports.free(socket.kind) } else { port })
            }
            (local, _) => local,
        }
    }
}

/// Connects to a socket of the same host.
fn connect_here(call: &Call, socket: &Arc<Socket>, to: Address) -> Outcome<()> {
    let refused = Errno(libc::ECONNREFUSED);
    let listener = call.listener(socket.kind, &to, None)?;
    let Role::Listens(backlog) = listener.role() else { return Err(refused) };
    let other = Socket::new(call.machine.host.clone(), socket.family, socket.kind);
    let (ends, others) = pair(socket, &other);
    other.connected(others, to.clone(), socket.local());
    backlog.push(other).map_err(|_| refused)?;
    socket.connected(ends, socket.local(), to);
    Ok(())
}

async fn shutdown(call: Call) -> Outcome {
    let (_, socket) = call.socket()?;
    let how = call.int(1);
    if !(libc::SHUT_RD..=libc::SHUT_RDWR).contains(&how) {
        return Err(INVALID);
    }
    if let (Role::Listens(backlog), true) = (socket.role(), how != libc::SHUT_WR) {
        lock(&socket.state).role = Role::Fresh;
        backlog.close();
        return Ok(0);
    }
    if socket.is_datagram() {
        return socket.shut(how).map(|()| 0);
    }
    let ends = socket.ends()?;
    if how != libc::SHUT_RD {
        ends.outgoing.end(None);
    }
    match (how, socket.family) {
        (libc::SHUT_WR, _) => {}
        (_, libc::AF_UNIX) => ends.incoming.end(None),
        // The other side is told nothing, and may go on writing.
        _ => ends.incoming.shut(),
    }
    Ok(0)
}

async fn getsockname(call: Call) -> Outcome {
    let (_, socket) = call.socket()?;
    call.tell(&socket.local(), socket.family, call.args[1], call.args[2]).map(|()| 0)
}

async fn getpeername(call: Call) -> Outcome {
    let (_, socket) = call.socket()?;
    let peer = lock(&socket.state).peer.clone().ok_or(Errno(libc::ENOTCONN))?;
    call.tell(&peer, socket.family, call.args[1], call.args[2]).map(|()| 0)
}

async fn setsockopt(call: Call) -> Outcome {
    let (_, socket) = call.socket()?;
    if call.int(1) == libc::IPPROTO_IPV6 && socket.family != libc::AF_INET6 {
        return Err(Errno(libc::ENOPROTOOPT));
    }
    let value = call.read(call.args[3], u64::from(call.args[4] as u32).min(1024))?;
    lock(&socket.state).options.insert((call.int(1), call.int(2)), value);
    Ok(0)
}

const BUFFERS: [(i32, i32); 2] =
    [(libc::SOL_SOCKET, libc::SO_SNDBUF), (libc::SOL_SOCKET, libc::SO_RCVBUF)];

/// What an option is that nobody has set. Source: socket(7), tcp(7), ip(7), ipv6(7).
fn usual(socket: &Socket, option: (i32, i32)) -> Vec<u8> {
    let value = match option {
        (libc::SOL_SOCKET, libc::SO_LINGER) => return vec![0; 8],
        (libc::SOL_SOCKET, libc::SO_RCVTIMEO | libc::SO_SNDTIMEO) => return vec![0; 16],
        (libc::SOL_SOCKET, libc::SO_SNDBUF | libc::SO_RCVBUF) => CONNECTION as i32,
        (libc::SOL_SOCKET, libc::SO_PROTOCOL) if socket.kind == libc::SOCK_STREAM => {
            libc::IPPROTO_TCP
        }
        (libc::SOL_SOCKET, libc::SO_PROTOCOL) => libc::IPPROTO_UDP,
        (libc::IPPROTO_IP, libc::IP_TTL) | (libc::IPPROTO_IPV6, libc::IPV6_UNICAST_HOPS) => 64,
        (libc::IPPROTO_IP, libc::IP_MULTICAST_LOOP | libc::IP_MULTICAST_TTL) => 1,
        (libc::IPPROTO_IPV6, libc::IPV6_MULTICAST_LOOP | libc::IPV6_MULTICAST_HOPS) => 1,
        (libc::IPPROTO_TCP, libc::TCP_KEEPIDLE) => 7200,
        (libc::IPPROTO_TCP, libc::TCP_KEEPINTVL) => 75,
        (libc::IPPROTO_TCP, libc::TCP_KEEPCNT) => 9,
        _ => 0,
    };
    value.to_le_bytes().to_vec()
}

async fn getsockopt(call: Call) -> Outcome {
    let (_, socket) = call.socket()?;
    let int = |value: i32| value.to_le_bytes().to_vec();
    let value = match (call.int(1), call.int(2)) {
        (libc::SOL_SOCKET, libc::SO_ERROR) => int(socket.failure().map_or(0, |errno| errno.0)),
        (libc::SOL_SOCKET, libc::SO_TYPE) => int(socket.kind),
        (libc::SOL_SOCKET, libc::SO_DOMAIN) => int(socket.family),
        (libc::SOL_SOCKET, libc::SO_ACCEPTCONN) => {
            int(matches!(socket.role(), Role::Listens(_)).into())
        }
        (libc::SOL_SOCKET, libc::SO_PEERCRED) => {
            [call.process().id as i32, 1000, 1000].map(int).concat()
        }
        key => match lock(&socket.state).options.get(&key).cloned() {
            // The kernel keeps as much again for itself. Source: socket(7).
            Some(set) if BUFFERS.contains(&key) && set.len() >= 4 => {
                let set = crate::call::int(&set[..4]) as i32;
                int(set.saturating_mul(2).max(if key.1 == libc::SO_SNDBUF { 4608 } else { 2304 }))
            }
            Some(set) => set,
            None => usual(&socket, key),
        },
    };
    let room = call.word(call.args[4])? as usize;
    let len = value.len().min(room);
    call.write(call.args[3], &value[..len])?;
    call.write(call.args[4], &(len as u32).to_le_bytes()).map(|()| 0)
}
