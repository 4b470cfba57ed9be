//! A TCP socket that neither listens nor is connected yet.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use host::Mutex;
use rustix::io::Errno;

use super::connection::Options;
use super::listener::TcpListener;
use super::stream::TcpStream;
use crate::machine::ports::Protocol;
use crate::net::port::BoundPort;
use crate::net::request::unsupported;

pub struct TcpSocket {
    /// The address before `bind`.
    wildcard: SocketAddr,
    port: Mutex<Option<BoundPort>>,
    pub(crate) options: Mutex<Options>,
}

impl TcpSocket {
    pub fn new_v4() -> io::Result<TcpSocket> {
        Ok(TcpSocket::new((Ipv4Addr::UNSPECIFIED, 0).into()))
    }

    pub fn new_v6() -> io::Result<TcpSocket> {
        Ok(TcpSocket::new((Ipv6Addr::UNSPECIFIED, 0).into()))
    }

    pub(crate) fn new(wildcard: SocketAddr) -> TcpSocket {
        TcpSocket { wildcard, port: Mutex::default(), options: Mutex::default() }
    }

    pub fn bind(&self, address: SocketAddr) -> io::Result<()> {
        let mut port = self.port.lock();
        if port.is_some() {
            return Err(Errno::INVAL.into());
        }
        *port = match BoundPort::bind(Protocol::Tcp, address) {
            Err(error)
                if error.kind() == io::ErrorKind::AddrInUse && self.options.lock().reuseport =>
            {
                return Err(unsupported("sharing a port through `SO_REUSEPORT`"));
            }
            bound => Some(bound?),
        };
        Ok(())
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.port.lock().as_ref().map_or(self.wildcard, |port| port.address))
    }

    pub async fn connect(self, address: SocketAddr) -> io::Result<TcpStream> {
        let port = self.port.lock().take();
        let options = *self.options.lock();
        TcpStream::connect_from(port, address, options).await
    }

    pub fn listen(self, _backlog: u32) -> io::Result<TcpListener> {
        let port = self.port.lock().take();
        let port = port.map_or_else(|| BoundPort::bind(Protocol::Tcp, self.wildcard), Ok)?;
        TcpListener::listen(port, *self.options.lock())
    }

    pub fn set_keepalive(&self, keepalive: bool) -> io::Result<()> {
        self.options.lock().keepalive = keepalive;
        Ok(())
    }

    pub fn set_nodelay(&self, nodelay: bool) -> io::Result<()> {
        self.options.lock().nodelay = nodelay;
        Ok(())
    }

    pub fn set_reuseport(&self, reuseport: bool) -> io::Result<()> {
        self.options.lock().reuseport = reuseport;
        Ok(())
    }

    ignored_options!(set_reuseaddr: bool);
    ignored_options!(set_send_buffer_size: u32, set_recv_buffer_size: u32);
}

impl std::fmt::Debug for TcpSocket {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("TcpSocket").finish_non_exhaustive()
    }
}
