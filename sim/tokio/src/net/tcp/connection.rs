//! An established TCP socket, with nonblocking operations. Source: tcp(7).
//!
//! A write goes to the network immediately, in bursts of segments, and a read returns all that has
//! arrived. So reads are split and joined as on a real network.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::{BufMut, Bytes};
use events::{ReplyMonitor, ServerProblem};
use harness::mode::Contact;
use host::Mutex;
use host::backend::{Backend, CloseMode, ConnId, OpOutput};
use host::tcp::{Keepalive, TcpSetting};
use rustix::io::Errno;

use crate::machine::Machine;
use crate::machine::replies::Replies;
use crate::machine::resource::Resources;
use crate::net::IO_CLASS;
use crate::net::port::BoundPort;
use crate::net::request::{Request, Waiters, would_block};

/// How much `FIONREAD` takes from the network.
const READ_AHEAD_BYTES: usize = 65_536;

/// The socket options. `nodelay` has no effect.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Options {
    pub nodelay: bool,
    pub reuseport: bool,
    pub keepalive: bool,
    /// `TCP_KEEPIDLE`, `TCP_KEEPINTVL` and `TCP_KEEPCNT`, unless they have Linux's defaults.
    pub keepalive_idle: Option<Duration>,
    pub keepalive_interval: Option<Duration>,
    pub keepalive_count: Option<u32>,
    pub user_timeout: Option<Duration>,
    pub linger: Option<Duration>,
}

pub(crate) struct Connection {
    pub local: SocketAddr,
    pub peer: SocketAddr,
    pub options: Mutex<Options>,
    pub readers: Waiters,
    pub writers: Waiters,
    backend: Arc<dyn Backend>,
    resources: Arc<Resources>,
    id: ConnId,
    state: Mutex<State>,
    replies: Option<Arc<Replies>>,
    /// The port of the side that has connected.
    pub own_port: Option<BoundPort>,
}

struct State {
    receive: Request,
    received: VecDeque<u8>,
    has_fin: bool,
    /// The burst that waits for the peer's window.
    send: Request,
    is_shut_down: bool,
    has_failed: bool,
    /// The first read or write after a failure returns it.
    unreported_error: Option<Errno>,
}

impl State {
    fn fail(&mut self, error: Errno) {
        if !std::mem::replace(&mut self.has_failed, true) {
            self.unreported_error = Some(if self.has_fin { Errno::PIPE } else { error });
        }
    }
}

impl Connection {
    pub fn new(
        machine: &Machine,
        id: ConnId,
        local: SocketAddr,
        peer: SocketAddr,
        options: Options,
    ) -> Connection {
        let backend = machine.backend();
        backend.set_tcp(id, TcpSetting::GracefulOnKill(true));
        let state = State {
            receive: Request::new(backend),
            received: VecDeque::new(),
            has_fin: false,
            send: Request::new(backend),
            is_shut_down: false,
            has_failed: false,
            unreported_error: None,
        };
        let connection = Connection {
            local,
            peer,
            options: Mutex::new(options),
            readers: Waiters::default(),
            writers: Waiters::default(),
            backend: backend.clone(),
            resources: machine.resources.clone(),
            id,
            state: Mutex::new(state),
            replies: machine.replies.clone(),
            own_port: None,
        };
        if options.keepalive || options.user_timeout.is_some() {
            connection.apply_timeouts();
        }
        machine.note_contact(Contact::Reached);
        connection
    }

    /// Passes the options that end a silent connection to the network.
    pub fn apply_timeouts(&self) {
        let options = *self.options.lock();
        let keepalive = Keepalive::new(
            options.keepalive_idle.unwrap_or(Duration::from_secs(7_200)),
            options.keepalive_interval.unwrap_or(Duration::from_secs(75)),
            options.keepalive_count.unwrap_or(9),
        );
        self.backend
            .set_tcp(self.id, TcpSetting::Keepalive(options.keepalive.then_some(keepalive)));
        self.backend.set_tcp(self.id, TcpSetting::UserTimeout(options.user_timeout));
    }

    /// Takes what has arrived, until more than `wanted` bytes are buffered. The rest keeps the peer's
    /// window closed. Fails if a read would block.
    fn receive(&self, state: &mut State, wanted: usize) -> io::Result<()> {
        while state.received.len() <= wanted && !state.has_fin {
            match state.receive.poll(&mut self.readers.context(), |it| it.submit_recv(self.id)) {
                Poll::Ready(Ok(OpOutput::Frame(Some(burst)))) => {
                    for part in burst.parts() {
                        self.monitor(|it, now_ns| it.on_reply(now_ns, part));
                        state.received.extend(&part[..]);
                    }
                }
                Poll::Ready(Ok(_)) => {
                    self.monitor(ReplyMonitor::on_close);
                    state.has_fin = true;
                }
                Poll::Ready(Err(error)) => {
                    self.monitor(ReplyMonitor::on_close);
                    state.fail(error);
                    break;
                }
                Poll::Pending if state.received.is_empty() => return would_block(),
                Poll::Pending => break,
            }
        }
        Ok(())
    }

    fn monitor(&self, observe: impl FnOnce(&mut ReplyMonitor, u64) -> Option<ServerProblem>) {
        if let Some(replies) = &self.replies {
            replies.observe((self.local, self.peer), observe);
        }
    }

    pub fn try_readable(&self) -> io::Result<()> {
        self.receive(&mut self.state.lock(), 0)
    }

    /// Whether a read has found the end of the stream.
    pub fn is_read_closed(&self) -> bool {
        let state = self.state.lock();
        state.has_fin || state.has_failed
    }

    pub fn has_failed(&self) -> bool {
        self.state.lock().has_failed
    }

    /// The number of bytes that a read would return.
    pub fn readable_bytes(&self) -> usize {
        let state = &mut *self.state.lock();
        _ = self.receive(state, READ_AHEAD_BYTES);
        state.received.len()
    }

    pub fn try_peek(&self, buffer: &mut impl BufMut) -> io::Result<usize> {
        self.copy_received(&mut self.state.lock(), buffer)
    }

    fn copy_received(&self, state: &mut State, buffer: &mut impl BufMut) -> io::Result<usize> {
        self.receive(state, buffer.remaining_mut())?;
        let is_at_failure = state.received.is_empty() && !state.has_fin;
        if let Some(error) = state.unreported_error.take_if(|_| is_at_failure) {
            return Err(error.into());
        }
        let len = state.received.len().min(buffer.remaining_mut());
        for part in <[&[u8]; 2]>::from(state.received.as_slices()) {
            buffer.put_slice(&part[..part.len().min(buffer.remaining_mut())]);
        }
        Ok(len)
    }

    pub fn try_read(&self, buffer: &mut impl BufMut) -> io::Result<usize> {
        let state = &mut *self.state.lock();
        let len = self.copy_received(state, buffer)?;
        state.received.drain(..len);
        if state.received.is_empty() {
            self.backend.set_tcp(self.id, TcpSetting::AllRead);
        }
        Ok(len)
    }

    /// Fails if a write would block.
    fn finish_send(&self, state: &mut State) -> io::Result<()> {
        let Some(ticket) = state.send.ticket else { return Ok(()) };
        match state.send.poll(&mut self.writers.context(), |_| ticket) {
            Poll::Pending => return would_block(),
            Poll::Ready(Err(error)) => {
                // The errno depends on whether a FIN has come first.
                _ = self.receive(state, usize::MAX);
                state.fail(error);
            }
            Poll::Ready(Ok(_)) => {}
        }
        Ok(())
    }

    pub fn try_writable(&self) -> io::Result<()> {
        self.finish_send(&mut self.state.lock())
    }

    pub fn try_write(&self, data: &[u8]) -> io::Result<usize> {
        let state = &mut *self.state.lock();
        if state.is_shut_down || self.resources.is_exiting() {
            return Err(Errno::PIPE.into());
        }
        self.finish_send(state)?;
        // If a fault resets the connection here, the send fails.
        self.backend.reset_at_write(self.id);
        self.monitor(|it, now_ns| {
            it.on_request(now_ns, data);
            None
        });
        let mut sent = 0;
        while sent < data.len() && !state.has_failed {
            let len = self.backend.next_burst_len(self.id, data.len() - sent);
            let burst = Bytes::copy_from_slice(&data[sent..][..len]);
            state.send.ticket = self.backend.submit_send(self.id, IO_CLASS, burst.into());
            sent += len;
            if self.finish_send(state).is_err() {
                break;
            }
        }
        if state.has_failed {
            return Err(state.unreported_error.take().unwrap_or(Errno::PIPE).into());
        }
        Ok(sent)
    }

    /// Sends a FIN after the data.
    pub fn shut_down(&self) {
        self.state.lock().is_shut_down = true;
        if !self.resources.is_exiting() {
            self.backend.close(self.id, CloseMode::Half);
        }
    }

    pub fn take_error(&self) -> Option<io::Error> {
        _ = self.try_readable();
        self.state.lock().unreported_error.take().map(Into::into)
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        _ = self.try_readable();
        self.replies.iter().for_each(|replies| replies.on_drop((self.local, self.peer)));
        let has_unread_data = !self.state.lock().received.is_empty();
        if has_unread_data || self.options.lock().linger == Some(Duration::ZERO) {
            return self.backend.close(self.id, CloseMode::Abort);
        }
        self.backend.close(self.id, CloseMode::Half);
        self.backend.close(self.id, CloseMode::Reader);
    }
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{} to {}", self.local, self.peer)
    }
}
