//! TCP connections to other hosts. Each has one queue per direction, and two tasks that move bytes
//! between the queues and the simulated network. Programs therefore see loss, partitions, small
//! windows and half-open connections as on a real machine.
//!
//! Wavetank's own nodes exchange messages whose length prefix is added by their network layer. When
//! a program connects to such a node, this module adds and strips the four-byte prefix.

use std::collections::{BTreeMap, VecDeque};
use std::future::Future;
use std::sync::{Arc, Mutex, Weak};
use std::task::Poll;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use host::{Addr, Conn, DeliveryMode, Host, IoClass, Listener, Receiver, Sender};

use crate::address::{Address, host_at, of_host};
use crate::bell::{Bell, any, lock};
use crate::errno::{AGAIN, Errno, Outcome};
use crate::local::Backlog;
use crate::queue::{CONNECTION, Queue};
use crate::socket::{Ends, Socket};

/// What faults may select a program's bytes by.
const CLASS: IoClass = IoClass("program");
/// After so long a connection request is given up. Source: tcp(7), `tcp_syn_retries` = 6.
const DIAL: Duration = Duration::from_secs(127);
/// The most that is sent as one piece.
const PIECE: usize = 65_536;

/// Who comes first; the other one may be polled again.
pub async fn race<A, B>(first: &mut (impl Future<Output = A> + Unpin), second: B) -> Result<A, ()>
where
    B: Future,
{
    let mut second = std::pin::pin!(second);
    std::future::poll_fn(|cx| match std::pin::Pin::new(&mut *first).poll(cx) {
        Poll::Ready(out) => Poll::Ready(Ok(out)),
        Poll::Pending => second.as_mut().poll(cx).map(|_| Err(())),
    })
    .await
}

/// A port at which other hosts are heard, for all sockets that share it.
pub struct Door {
    listener: Listener,
    backlogs: Mutex<VecDeque<Weak<Backlog>>>,
    over: Arc<Bell>,
}

impl Door {
    /// Somebody listens no more. With the last one the port is free at once.
    pub fn leave(&self) {
        let mut backlogs = lock(&self.backlogs);
        backlogs.retain(|backlog| backlog.upgrade().is_some_and(|backlog| !backlog.is_closed()));
        if backlogs.is_empty() {
            self.listener.close();
            self.over.ring();
        }
    }

    /// Whose turn it is to get a connection.
    fn next(&self) -> Option<Arc<Backlog>> {
        let mut backlogs = lock(&self.backlogs);
        let next = backlogs.pop_front()?;
        backlogs.push_back(next.clone());
        next.upgrade()
    }
}

/// The ports at which other hosts are heard.
#[derive(Default)]
pub struct Doors(Mutex<BTreeMap<u16, Weak<Door>>>);

impl Doors {
    /// Hears other hosts for a socket, beside those that listen there already.
    pub async fn open(&self, host: &Host, port: u16, backlog: &Arc<Backlog>) -> Outcome<()> {
        let there = lock(&self.0).get(&port).and_then(Weak::upgrade);
        if let Some(door) = there.filter(|door| !lock(&door.backlogs).is_empty()) {
            lock(&door.backlogs).push_back(Arc::downgrade(backlog));
            backlog.opens(door);
            return Ok(());
        }
        let listener = host.net().listen(&Addr(format!("{}:{port}", host.name()))).await?;
        let backlogs = Mutex::new([Arc::downgrade(backlog)].into());
        let door = Arc::new(Door { listener, backlogs, over: Arc::default() });
        lock(&self.0).insert(port, Arc::downgrade(&door));
        backlog.opens(door.clone());
        host.thread("main").spawn("accept", accept(host.clone(), port, door));
        Ok(())
    }
}

/// Ports of those who dial. Source: RFC 6335, section 6.
const FIRST: u16 = 49_152;

async fn accept(host: Host, port: u16, door: Arc<Door>) {
    let mut from = 0;
    loop {
        let mut accepting = Box::pin(door.listener.accept());
        let next = race(&mut accepting, any(vec![door.over.clone()])).await;
        let (Ok(Ok(conn)), Some(backlog)) = (next, door.next()) else { return };
        // The network does not say from which port a connection comes.
        from = if from < FIRST || from == u16::MAX { FIRST } else { from + 1 };
        let peer = Address::Inet(of_host(conn.peer()).into(), from);
        let local = Address::Inet(of_host(host.name()).into(), port);
        let socket = Socket::new(host.clone(), backlog.family, libc::SOCK_STREAM);
        let ends = carry(&host, conn, &socket.bell, false);
        socket.connected(ends, local, peer);
        drop(backlog.push(socket));
    }
}

/// Dials another host; the socket's bell rings when that has come to an end.
pub fn dial(host: &Host, socket: &Arc<Socket>, to: Address, framed: bool) -> Outcome<()> {
    let Address::Inet(ip, port) = &to else { return Err(Errno(libc::EAFNOSUPPORT)) };
    let name = host_at(*ip).ok_or(Errno(libc::ENETUNREACH))?;
    let address = Addr(format!("{name}:{port}"));
    let me = host.clone();
    let socket = Arc::downgrade(socket);
    host.thread("main").spawn("dial", async move {
        let dialled = me.net().dial(&address, DIAL, DeliveryMode::Stream).await;
        let Some(socket) = socket.upgrade() else { return };
        match dialled {
            Ok(conn) => {
                let ends = carry(&me, conn, &socket.bell, framed);
                let local = socket.local();
                socket.connected(ends, local, to);
            }
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                socket.failed(Errno(libc::EHOSTUNREACH))
            }
            Err(error) => socket.failed(error.into()),
        }
    });
    Ok(())
}

/// Carries bytes between a connection and the queues of its socket.
fn carry(host: &Host, conn: Conn, bell: &Arc<Bell>, framed: bool) -> Ends {
    let incoming = Queue::new(CONNECTION, false, bell.clone(), Arc::default());
    let outgoing = Queue::new(CONNECTION, false, Arc::default(), bell.clone());
    let (sender, receiver) = conn.split();
    let thread = host.thread("main");
    thread.spawn("receive", receive(receiver, incoming.clone(), framed));
    thread.spawn("send", send(sender, outgoing.clone(), framed));
    Ends { incoming, outgoing }
}

async fn receive(mut receiver: Receiver, queue: Arc<Queue>, framed: bool) {
    loop {
        while !queue.has_room() {
            any(vec![queue.writer.clone()]).await;
        }
        let frame = {
            let mut frame = Box::pin(receiver.recv());
            loop {
                if queue.is_abandoned() {
                    return;
                }
                if let Ok(frame) = race(&mut frame, any(vec![queue.writer.clone()])).await {
                    break frame;
                }
            }
        };
        match frame {
            Ok(Some(frame)) => {
                if framed {
                    queue.push(Bytes::copy_from_slice(&(frame.len() as u32).to_be_bytes()));
                }
                frame.parts().for_each(|part| queue.push(part.clone()));
            }
            Ok(None) => return queue.end(None),
            Err(error) => return queue.end(Some(error.into())),
        }
    }
}

async fn send(mut sender: Sender, queue: Arc<Queue>, framed: bool) {
    let mut rest = BytesMut::new();
    loop {
        let piece = match queue.take(PIECE, false) {
            Ok(piece) if piece.is_empty() => return sender.close(),
            Ok(piece) => piece,
            Err(AGAIN) => {
                any(vec![queue.reader.clone()]).await;
                continue;
            }
            Err(_) => return sender.abort(),
        };
        let frames = if framed { whole_frames(&mut rest, &piece) } else { vec![piece.into()] };
        for frame in frames {
            if sender.send(CLASS, frame.into()).await.is_err() {
                queue.abandon();
                return;
            }
        }
    }
}

/// The frames that are complete by now, without their lengths.
fn whole_frames(rest: &mut BytesMut, piece: &[u8]) -> Vec<Bytes> {
    rest.extend_from_slice(piece);
    let mut frames = Vec::new();
    while rest.len() >= 4 {
        let len = u32::from_be_bytes(rest[..4].try_into().expect("four")) as usize;
        if rest.len() < 4 + len {
            break;
        }
        rest.advance(4);
        frames.push(rest.split_to(len).freeze());
    }
    frames
}
