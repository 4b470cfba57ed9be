//! Datagrams between hosts. A socket uses one link per destination address, on which datagrams may
//! be lost or reordered. The first datagram waits until the link is established. Each datagram is
//! prefixed with its two-byte source port, which the simulated network does not carry.
//!
//! Not modelled: broadcast, multicast, and size limits below the network's own.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use host::{Addr, Conn, DeliveryMode, Host, IoClass};

use crate::address::{Address, host_at, of_host};
use crate::bell::{Bell, any, lock};
use crate::errno::{Errno, Outcome};
use crate::inet::race;
use crate::machine::Machine;
use crate::queue::{CONNECTION, Queue};
use crate::socket::Socket;

const CLASS: IoClass = IoClass("program");
/// For so long the first datagram to an address waits for its link.
const DIAL: Duration = Duration::from_secs(1);

/// A socket keeps so many links that it may not need again, as a server does that answers everybody once.
const MOST: usize = 64;

/// The links of a socket, by where they lead to.
#[derive(Default)]
pub struct Links(Mutex<BTreeMap<Address, Arc<Queue>>>);

impl Drop for Links {
    fn drop(&mut self) {
        lock(&self.0).values().for_each(|queue| queue.end(None));
    }
}

impl Links {
    /// Sends to another host. What does not fit is dropped.
    pub fn send(&self, host: &Host, from: u16, to: &Address, data: &[u8]) -> Outcome<()> {
        let Address::Inet(ip, port) = to else { return Err(Errno(libc::EAFNOSUPPORT)) };
        let there = host_at(*ip).ok_or(Errno(libc::ENETUNREACH))?;
        let packet = [&from.to_be_bytes(), data].concat();
        let known = lock(&self.0).get(to).filter(|queue| !queue.is_abandoned()).cloned();
        let queue = known.unwrap_or_else(|| {
            let bell = Arc::<Bell>::default();
            let address = Addr(format!("{there}:{port}/udp"));
            let queue = Queue::new(CONNECTION, true, bell, Arc::default());
            let mut links = lock(&self.0);
            if links.len() >= MOST {
                // Those with nothing to send end; they are laid again when there is something.
                links.retain(|_, queue| {
                    let needed = queue.len() > 0 && !queue.is_abandoned();
                    if !needed {
                        queue.end(None);
                    }
                    needed
                });
            }
            links.insert(to.clone(), queue.clone());
            host.thread("main").spawn("datagrams", carry(host.clone(), address, queue.clone()));
            queue
        });
        let _ = queue.put(&packet);
        Ok(())
    }
}

async fn carry(host: Host, to: Addr, queue: Arc<Queue>) {
    let Ok(conn) = host.net().dial(&to, DIAL, DeliveryMode::Datagram).await else {
        return queue.abandon();
    };
    let (mut sender, _receiver) = conn.split();
    loop {
        match queue.take(usize::MAX, false) {
            Ok(packet) if packet.is_empty() => return,
            Ok(packet) => {
                if sender.send(CLASS, packet.into()).await.is_err() {
                    return queue.abandon();
                }
            }
            Err(_) => any(vec![queue.reader.clone()]).await,
        }
    }
}

/// Takes datagrams from other hosts for as long as the socket is there.
pub async fn listen(machine: &Arc<Machine>, port: u16, socket: &Arc<Socket>) -> Outcome<()> {
    let host = &machine.host;
    let address = Addr(format!("{}:{port}/udp", host.name()));
    let listener = Arc::new(host.net().listen(&address).await?);
    *lock(&socket.ear) = Some(listener.clone());
    let me = host.clone();
    let over = socket.over.clone();
    let machine = Arc::downgrade(machine);
    let socket = Arc::downgrade(socket);
    host.thread("main").spawn("datagrams", async move {
        loop {
            let mut accepting = Box::pin(listener.accept());
            let Ok(Ok(conn)) = race(&mut accepting, any(vec![over.clone()])).await else { return };
            me.thread("main")
                .spawn("datagrams", receive(conn, port, machine.clone(), socket.clone()));
        }
    });
    Ok(())
}

/// Gives what comes to the socket that it is for, which is the first one of the port or shares it.
async fn receive(conn: Conn, own: u16, machine: Weak<Machine>, first: Weak<Socket>) {
    let from = of_host(conn.peer());
    let (_sender, mut receiver) = conn.split();
    while let Ok(Some(frame)) = receiver.recv().await {
        let (frame, Some(machine)) = (frame.to_bytes(), machine.upgrade()) else { return };
        let Some((port, _)) = frame.split_first_chunk::<2>() else { continue };
        let from = Address::Inet(from.into(), u16::from_be_bytes(*port));
        let to = Address::Inet(of_host(machine.host.name()).into(), own);
        match machine.ports.find(libc::SOCK_DGRAM, &to, Some(&from)) {
            Some(socket) => drop(socket.arrives(from, frame.slice(2..))),
            None if first.strong_count() == 0 => return,
            None => {}
        }
    }
}
