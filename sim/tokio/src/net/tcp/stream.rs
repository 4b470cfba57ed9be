//! tokio's interface to a connection: the stream and its halves.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::BufMut;
use harness::mode::Contact;
use host::backend::OpOutput;
use rustix::io::Errno;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf, Ready};

use super::connection::{Connection, Options};
use crate::machine::Machine;
use crate::machine::ports::Protocol;
use crate::machine::resource::Resource;
use crate::net::address::{ToSocketAddrs, no_address};
use crate::net::port::{BoundPort, source_ip};
use crate::net::request::Request;

/// The time of Linux's six retransmissions of a SYN.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(127);
/// The time after which Linux gives up on ARP.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(3);

pub struct TcpStream {
    pub(crate) shared: Arc<Resource<Connection>>,
    /// The descriptor, once the program has asked for it.
    pub(crate) fd: OnceLock<OwnedFd>,
}

impl std::fmt::Debug for TcpStream {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("TcpStream").field(&self.shared).finish()
    }
}

#[derive(Debug)]
pub struct ReadHalf<'a>(&'a TcpStream);

#[derive(Debug)]
pub struct WriteHalf<'a>(&'a TcpStream);

#[derive(Debug)]
pub struct OwnedReadHalf(Arc<TcpStream>);

/// The flag says whether the drop shuts down the stream for writing.
#[derive(Debug)]
pub struct OwnedWriteHalf(Arc<TcpStream>, bool);

#[derive(Debug)]
pub struct ReuniteError(pub OwnedReadHalf, pub OwnedWriteHalf);

impl TcpStream {
    pub(super) fn new(machine: &Machine, connection: Connection) -> TcpStream {
        TcpStream { shared: Arc::new(machine.resources.add(connection)), fd: OnceLock::new() }
    }

    pub async fn connect<A: ToSocketAddrs>(addresses: A) -> io::Result<TcpStream> {
        let mut error = no_address();
        let addresses = addresses.resolve()?;
        for address in addresses {
            match TcpStream::connect_from(None, address, Options::default()).await {
                Ok(stream) => return Ok(stream),
                Err(latest) => error = latest,
            }
        }
        Err(error)
    }

    pub(crate) async fn connect_from(
        port: Option<BoundPort>,
        peer: SocketAddr,
        options: Options,
    ) -> io::Result<TcpStream> {
        let machine = Machine::current();
        machine.note_contact(Contact::Failed);
        let ip = source_ip(&machine, peer.ip());
        let port = port.map_or_else(|| BoundPort::bind(Protocol::Tcp, (ip, 0).into()), Ok)?;
        let local = SocketAddr::new(ip, port.address.port());
        let Some(to) = port.route(peer) else {
            _ = machine.delay(UNREACHABLE_TIMEOUT).await;
            return Err(Errno::HOSTUNREACH.into());
        };
        let dial = machine.resources.add(host::Mutex::new(Request::new(machine.backend())));
        let dialed = poll_fn(|cx| {
            dial.lock()
                .poll(cx, |backend| backend.submit_dial_from(local.port(), &to, CONNECT_TIMEOUT))
        });
        let OpOutput::Conn(id, _) = dialed.await? else {
            unreachable!("a dial gives a connection")
        };
        let mut connection = Connection::new(&machine, id, local, peer, options);
        connection.own_port = Some(port);
        Ok(TcpStream::new(&machine, connection))
    }

    pub fn split(&mut self) -> (ReadHalf<'_>, WriteHalf<'_>) {
        (ReadHalf(self), WriteHalf(self))
    }

    pub fn into_split(self) -> (OwnedReadHalf, OwnedWriteHalf) {
        let stream = Arc::new(self);
        (OwnedReadHalf(stream.clone()), OwnedWriteHalf(stream, true))
    }

    pub fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.shared.readers.poll_io(cx, || self.shared.try_readable())
    }

    pub fn poll_write_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.shared.writers.poll_io(cx, || self.shared.try_writable())
    }

    fn poll_ready(&self, cx: &mut Context<'_>, interest: Interest) -> Poll<io::Result<Ready>> {
        let mut ready = Ready::EMPTY;
        if interest.is_readable() && self.poll_read_ready(cx).is_ready() {
            ready |=
                if self.shared.is_read_closed() { Ready::READ_CLOSED } else { Ready::READABLE };
        }
        if interest.is_writable() && self.poll_write_ready(cx).is_ready() {
            ready |= Ready::WRITABLE;
        }
        if ready.is_empty() { Poll::Pending } else { Poll::Ready(Ok(ready)) }
    }

    pub fn take_error(&self) -> io::Result<Option<io::Error>> {
        Ok(self.shared.take_error())
    }

    pub fn nodelay(&self) -> io::Result<bool> {
        Ok(self.shared.options.lock().nodelay)
    }

    pub fn set_nodelay(&self, nodelay: bool) -> io::Result<()> {
        self.shared.options.lock().nodelay = nodelay;
        Ok(())
    }

    pub fn linger(&self) -> io::Result<Option<Duration>> {
        Ok(self.shared.options.lock().linger)
    }

    pub fn set_linger(&self, linger: Option<Duration>) -> io::Result<()> {
        self.shared.options.lock().linger = linger;
        Ok(())
    }

    pub fn set_zero_linger(&self) -> io::Result<()> {
        self.set_linger(Some(Duration::ZERO))
    }

    ignored_options!(set_quickack: bool, set_ttl: u32);
}

impl OwnedReadHalf {
    pub fn reunite(self, other: OwnedWriteHalf) -> Result<TcpStream, ReuniteError> {
        if !Arc::ptr_eq(&self.0, &other.0) {
            return Err(ReuniteError(self, other));
        }
        other.forget();
        Ok(Arc::into_inner(self.0).expect("a stream has two halves"))
    }
}

impl OwnedWriteHalf {
    pub fn reunite(self, other: OwnedReadHalf) -> Result<TcpStream, ReuniteError> {
        other.reunite(self)
    }

    pub fn forget(mut self) {
        self.1 = false;
    }
}

impl Drop for OwnedWriteHalf {
    fn drop(&mut self) {
        if self.1 {
            self.connection().shut_down();
        }
    }
}

impl std::fmt::Display for ReuniteError {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("the halves belong to different sockets")
    }
}

impl std::error::Error for ReuniteError {}

macro_rules! impl_common {
    ($($type:ty: |$this:ident| $stream:expr;)*) => {$(
        impl AsRef<TcpStream> for $type {
            fn as_ref(&self) -> &TcpStream {
                let $this = self;
                $stream
            }
        }

        impl $type {
            fn connection(&self) -> &Connection {
                &self.as_ref().shared
            }

            pub fn local_addr(&self) -> io::Result<SocketAddr> {
                Ok(self.connection().local)
            }

            pub fn peer_addr(&self) -> io::Result<SocketAddr> {
                Ok(self.connection().peer)
            }

            pub async fn ready(&self, interest: Interest) -> io::Result<Ready> {
                poll_fn(|cx| self.as_ref().poll_ready(cx, interest)).await
            }
        }
    )*};
}

impl_common! {
    TcpStream: |stream| stream;
    ReadHalf<'_>: |half| half.0;
    WriteHalf<'_>: |half| half.0;
    OwnedReadHalf: |half| &half.0;
    OwnedWriteHalf: |half| &half.0;
}

macro_rules! impl_read {
    ($($type:ty),*) => {$(
        impl $type {
            pub async fn readable(&self) -> io::Result<()> {
                poll_fn(|cx| self.as_ref().poll_read_ready(cx)).await
            }

            pub fn try_read(&self, mut buffer: &mut [u8]) -> io::Result<usize> {
                self.connection().try_read(&mut buffer)
            }

            pub fn try_read_buf<B: BufMut>(&self, buffer: &mut B) -> io::Result<usize> {
                self.connection().try_read(buffer)
            }

            pub fn poll_peek(
                &self,
                cx: &mut Context<'_>,
                buffer: &mut ReadBuf<'_>,
            ) -> Poll<io::Result<usize>> {
                self.connection().readers.poll_io(cx, || self.connection().try_peek(buffer))
            }

            pub async fn peek(&self, buffer: &mut [u8]) -> io::Result<usize> {
                poll_fn(|cx| self.poll_peek(cx, &mut ReadBuf::new(buffer))).await
            }
        }

        impl AsyncRead for $type {
            fn poll_read(
                self: Pin<&mut Self>,
                cx: &mut Context<'_>,
                buffer: &mut ReadBuf<'_>,
            ) -> Poll<io::Result<()>> {
                let connection = self.connection();
                connection.readers.poll_io(cx, || connection.try_read(buffer).map(drop))
            }
        }
    )*};
}

impl_read!(TcpStream, ReadHalf<'_>, OwnedReadHalf);

fn concatenate(slices: &[IoSlice<'_>]) -> Vec<u8> {
    slices.iter().map(|slice| &**slice).collect::<Vec<_>>().concat()
}

macro_rules! impl_write {
    ($($type:ty),*) => {$(
        impl $type {
            pub async fn writable(&self) -> io::Result<()> {
                poll_fn(|cx| self.as_ref().poll_write_ready(cx)).await
            }

            pub fn try_write(&self, data: &[u8]) -> io::Result<usize> {
                self.connection().try_write(data)
            }

            pub fn try_write_vectored(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
                self.connection().try_writable()?;
                self.try_write(&concatenate(slices))
            }
        }

        impl AsyncWrite for $type {
            fn poll_write(
                self: Pin<&mut Self>,
                cx: &mut Context<'_>,
                data: &[u8],
            ) -> Poll<io::Result<usize>> {
                self.connection().writers.poll_io(cx, || self.try_write(data))
            }

            fn poll_write_vectored(
                self: Pin<&mut Self>,
                cx: &mut Context<'_>,
                slices: &[IoSlice<'_>],
            ) -> Poll<io::Result<usize>> {
                self.connection().writers.poll_io(cx, || self.try_write_vectored(slices))
            }

            fn is_write_vectored(&self) -> bool {
                true
            }

            fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
                Poll::Ready(Ok(()))
            }

            fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
                self.connection().shut_down();
                Poll::Ready(Ok(()))
            }
        }
    )*};
}

impl_write!(TcpStream, WriteHalf<'_>, OwnedWriteHalf);
