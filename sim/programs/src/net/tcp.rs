//! Carries a TCP connection over the simulated network.
//!
//! Written data goes to the network immediately, in bursts of whole segments, so it is delivered
//! even if the process is paused or killed afterwards. The network also runs the retransmission and
//! keepalive timers.
//!
//! Wavetank's own nodes exchange messages whose length prefix is added by their network layer. When
//! a program connects to such a node, this module strips and adds the four-byte prefix.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::pin::pin;
use std::rc::{Rc, Weak};
use std::task::{Context, Waker};

use bytes::{Buf, Bytes, BytesMut};
use host::tcp::TcpSocket;
use host::{Conn, Receiver, Sender};

use super::contacts::Contact;
use super::stream::{Stream, Transport};
use super::{IO_CLASS, Socket};
use crate::sched::{LocalFuture, TaskGuard, WaitQueue};

/// The messages that wait for the peer's window.
#[derive(Default)]
struct SendBuffer {
    /// The pending sends, with their sizes.
    sends: RefCell<VecDeque<(LocalFuture<io::Result<()>>, usize)>>,
    bytes: Cell<usize>,
    additions: Rc<WaitQueue>,
}

pub(super) struct TcpConnection {
    pub socket: TcpSocket,
    /// `None` after the FIN or a reset has been sent.
    sender: RefCell<Option<Sender>>,
    send_buffer: Rc<SendBuffer>,
    /// For a framed connection, the start of a message whose end has not been written yet.
    partial_message: Option<RefCell<BytesMut>>,
    /// Set for the connections of a client's command.
    contact: Option<Box<Contact>>,
    _tasks: [TaskGuard; 2],
}

/// Creates the stream of a socket whose connection to another host has been established.
pub(super) fn open_stream(
    socket: &Socket,
    conn: Conn,
    is_framed: bool,
    contact: Option<Contact>,
) -> Rc<Stream> {
    contact.iter().for_each(Contact::on_established);
    let stream = Stream::new(socket);
    let tcp_socket = conn.tcp_socket();
    let (sender, receiver) = conn.split();
    let send_buffer = Rc::<SendBuffer>::default();
    let tasks = &socket.network.tasks;
    let receiving = receive(Rc::downgrade(&stream), receiver, tcp_socket.clone(), is_framed);
    let sending = drain_send_buffer(Rc::downgrade(&stream), send_buffer.clone());
    stream.transport.get_or_init(|| {
        Transport::Remote(TcpConnection {
            socket: tcp_socket,
            sender: RefCell::new(Some(sender)),
            send_buffer,
            partial_message: is_framed.then(RefCell::default),
            contact: contact.map(Box::new),
            _tasks: [tasks.spawn(receiving), tasks.spawn(sending)],
        })
    });
    stream
}

impl TcpConnection {
    pub fn queued_bytes(&self) -> usize {
        self.send_buffer.bytes.get()
    }

    pub fn is_framed(&self) -> bool {
        self.partial_message.is_some()
    }

    pub fn send(&self, mut data: Bytes) {
        self.contact.iter().for_each(|contact| contact.on_request(&data));
        if let Some(partial) = &self.partial_message {
            let mut partial = partial.borrow_mut();
            partial.extend_from_slice(&data);
            std::iter::from_fn(|| take_message(&mut partial))
                .for_each(|message| self.submit(message));
            return;
        }
        while !data.is_empty() {
            self.submit(data.split_to(self.socket.next_burst_len(data.len())));
        }
    }

    fn submit(&self, message: Bytes) {
        let mut sender = self.sender.borrow_mut();
        let Some(sender) = sender.as_mut() else { return };
        let len = message.len();
        let mut send = Box::pin(sender.send(IO_CLASS, message.into()));
        // The receiving task reports an error.
        if send.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
            self.send_buffer.sends.borrow_mut().push_back((send, len));
            self.send_buffer.bytes.update(|bytes| bytes + len);
            self.send_buffer.additions.notify();
        }
    }

    /// Sends a FIN after the queued data.
    pub fn finish(&self) {
        drop(self.sender.take());
    }
}

/// Takes a complete length-prefixed message, without its prefix.
fn take_message(buffer: &mut BytesMut) -> Option<Bytes> {
    let (prefix, body) = buffer.split_first_chunk::<4>()?;
    let len = Some(u32::from_be_bytes(*prefix) as usize).filter(|len| *len <= body.len())?;
    buffer.advance(4);
    Some(buffer.split_to(len).freeze())
}

async fn drain_send_buffer(stream: Weak<Stream>, buffer: Rc<SendBuffer>) {
    loop {
        let next = buffer.sends.borrow_mut().pop_front();
        let Some((send, len)) = next else {
            buffer.additions.notified().await;
            continue;
        };
        let _ = send.await;
        buffer.bytes.update(|bytes| bytes - len);
        stream.upgrade().inspect(|stream| stream.on_send_room());
    }
}

/// Moves data from the network to the stream, and then reports the connection's failure, if any.
async fn receive(stream: Weak<Stream>, mut receiver: Receiver, socket: TcpSocket, is_framed: bool) {
    let mut data = pin!(receive_data(&stream, &mut receiver, is_framed));
    let mut failure = pin!(socket.failure());
    let mut has_data_ended = false;
    let error = std::future::poll_fn(|cx| {
        has_data_ended = has_data_ended || data.as_mut().poll(cx).is_ready();
        failure.as_mut().poll(cx)
    });
    let errno = error.await.into();
    if let Some(stream) = stream.upgrade() {
        contact_of(&stream).inspect(|contact| contact.on_close());
        stream.on_failure(errno);
    }
}

fn contact_of(stream: &Stream) -> Option<&Contact> {
    stream.remote()?.contact.as_deref()
}

/// Runs until the end of the data, an error, or the close of the socket.
async fn receive_data(stream: &Weak<Stream>, receiver: &mut Receiver, is_framed: bool) {
    let is_full = |stream: &Rc<Stream>| stream.unread_bytes() >= stream.receive_buffer_bytes.get();
    loop {
        while let Some(drained) =
            stream.upgrade().filter(is_full).map(|full| full.drained.notified())
        {
            drained.await;
        }
        let Ok(message) = receiver.recv().await else { return };
        let Some(stream) = stream.upgrade() else { return };
        let Some(message) = message else {
            contact_of(&stream).inspect(|contact| contact.on_close());
            return stream.on_fin();
        };
        if let Some(contact) = contact_of(&stream) {
            contact.on_reply(message.parts().next().map_or(&[], |part| &part[..]));
        }
        let prefix =
            is_framed.then(|| Bytes::copy_from_slice(&(message.len() as u32).to_be_bytes()));
        for part in
            prefix.into_iter().chain(message.parts().cloned()).filter(|part| !part.is_empty())
        {
            stream.on_data(part, Vec::new());
        }
    }
}
