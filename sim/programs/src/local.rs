//! A host's bound ports and Unix socket names, and connections within the host. Local connections
//! never fail and have no latency.
//!
//! Not modelled: the `listen` backlog limit.

use std::collections::VecDeque;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Mutex, Weak};

use crate::address::Address;
use crate::bell::{Bell, lock};
use crate::errno::{AGAIN, Errno, INVALID, Outcome};
use crate::inet::{Door, Doors};
use crate::socket::Socket;

/// The first port that is given to who wants any. Source: ip_local_port_range.
const FIRST_FREE: u16 = 32_768;

/// Connections that wait for `accept`.
pub struct Backlog {
    waiting: Mutex<Option<VecDeque<Arc<Socket>>>>,
    /// Of the sockets that it gives.
    pub family: i32,
    bell: Arc<Bell>,
    /// Where other hosts come in.
    door: Mutex<Option<Arc<Door>>>,
}

impl Backlog {
    pub fn new(family: i32, bell: Arc<Bell>) -> Arc<Backlog> {
        let waiting = Mutex::new(Some(VecDeque::new()));
        let door = Mutex::default();
        Arc::new(Backlog { waiting, family, bell, door })
    }

    /// Connections of other hosts come by this door.
    pub fn opens(&self, door: Arc<Door>) {
        *lock(&self.door) = Some(door);
    }

    /// A connection arrives; it is returned if nobody listens any more.
    pub fn push(&self, socket: Arc<Socket>) -> Result<(), Arc<Socket>> {
        match &mut *lock(&self.waiting) {
            Some(waiting) => waiting.push_back(socket),
            None => return Err(socket),
        }
        self.bell.ring();
        Ok(())
    }

    pub fn take(&self) -> Outcome<Arc<Socket>> {
        lock(&self.waiting).as_mut().ok_or(INVALID)?.pop_front().ok_or(AGAIN)
    }

    pub fn is_empty(&self) -> bool {
        lock(&self.waiting).as_ref().is_none_or(VecDeque::is_empty)
    }

    /// Nobody listens any more.
    pub fn close(&self) {
        let rest = lock(&self.waiting).take();
        rest.iter().flatten().for_each(|socket| socket.reset());
        drop(rest);
        let door = lock(&self.door).take();
        door.inspect(|door| door.leave());
        self.bell.ring();
    }

    pub fn is_closed(&self) -> bool {
        lock(&self.waiting).is_none()
    }
}

/// Who has a port or a name.
struct Owner {
    kind: i32,
    family: i32,
    address: Address,
    socket: Weak<Socket>,
}

#[derive(Default)]
struct Inner {
    owners: Vec<Owner>,
    next: u16,
}

/// The ports and names of a host.
#[derive(Default)]
pub struct Ports {
    inner: Mutex<Inner>,
    /// Where other hosts are heard.
    pub doors: Doors,
}

/// How well an address that somebody asks for meets the one that a socket has; 0: not at all. A socket that
/// has any address of the host is met by each of them, but for one that another socket has for itself.
fn meets(owner: &Owner, to: &Address) -> u8 {
    let (Address::Inet(own, port), Address::Inet(to, other)) = (&owner.address, to) else {
        return u8::from(owner.address == *to);
    };
    let to = if to.is_unspecified() { IpAddr::V4(Ipv4Addr::LOCALHOST) } else { *to };
    match own {
        _ if port != other => 0,
        own if *own == to => 2,
        own if own.is_unspecified() => u8::from(owner.family == libc::AF_INET6 || to.is_ipv4()),
        _ => 0,
    }
}

/// Whether two sockets can't both have what they ask for.
fn clash(one: &Address, other: &Address) -> bool {
    match (one, other) {
        (Address::Inet(a, one), Address::Inet(b, other)) => {
            one == other && (a == b || a.is_unspecified() || b.is_unspecified())
        }
        _ => one == other,
    }
}

impl Ports {
    /// Gives an address to a socket; port 0 is any that is free. `shared`: others may have it too.
    pub fn bind(&self, socket: &Arc<Socket>, address: Address, shared: bool) -> Outcome<Address> {
        let mut inner = lock(&self.inner);
        inner.owners.retain(|owner| owner.socket.strong_count() > 0);
        let address = match address {
            Address::Inet(ip, 0) => Address::Inet(ip, inner.free(socket.kind)),
            other => other,
        };
        let taken = |owner: &Owner| {
            let both = owner.family == socket.family
                || owner
                    .socket
                    .upgrade()
                    .is_some_and(|other| other.has_both() || socket.has_both());
            owner.kind == socket.kind && both && clash(&owner.address, &address)
        };
        if !shared && inner.owners.iter().any(taken) {
            return Err(Errno(libc::EADDRINUSE));
        }
        let kind = socket.kind;
        let family = socket.family;
        let owner = Arc::downgrade(socket);
        inner.owners.push(Owner { kind, family, address: address.clone(), socket: owner });
        Ok(address)
    }

    /// A port that nobody has.
    pub fn free(&self, kind: i32) -> u16 {
        lock(&self.inner).free(kind)
    }

    /// The address that a socket was given.
    pub fn given(&self, socket: &Arc<Socket>) -> Option<Address> {
        let inner = lock(&self.inner);
        let owner = inner.owners.iter().find(|o| o.socket.as_ptr() == Arc::as_ptr(socket));
        owner.map(|owner| owner.address.clone())
    }

    /// Whom an address of this host belongs to; those who share it take turns. For a datagram it counts whom
    /// it is from.
    pub fn find(
        &self,
        kind: i32,
        address: &Address,
        from: Option<&Address>,
    ) -> Option<Arc<Socket>> {
        let mut inner = lock(&self.inner);
        let fits = |owner: &Owner| {
            let socket = owner.socket.upgrade().filter(|_| owner.kind == kind)?;
            let meets = Some(meets(owner, address)).filter(|meets| *meets > 0)?;
            let hears = from.map_or(1, |from| socket.hears(from));
            (hears > 0).then_some(meets + hears)
        };
        let best = inner.owners.iter().filter_map(fits).max()?;
        let at = inner.owners.iter().position(|owner| fits(owner) == Some(best))?;
        let owner = inner.owners.remove(at);
        let socket = owner.socket.upgrade();
        inner.owners.push(owner);
        socket
    }
}

impl Inner {
    fn free(&mut self, kind: i32) -> u16 {
        loop {
            let port = FIRST_FREE + self.next % (u16::MAX - FIRST_FREE);
            self.next = self.next.wrapping_add(1);
            let has = |owner: &Owner| {
                let here = matches!(owner.address, Address::Inet(_, own) if own == port);
                here && owner.kind == kind && owner.socket.strong_count() > 0
            };
            if !self.owners.iter().any(has) {
                return port;
            }
        }
    }
}
