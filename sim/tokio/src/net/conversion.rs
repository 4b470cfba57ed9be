//! Converts between this crate's sockets and those of the standard library, which in simulated code
//! have simulated descriptors.

use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::sync::OnceLock;

use super::descriptor::{self, is_simulated_fd};
use super::request::unsupported;
use super::socket::Socket;
use super::tcp::listener::TcpListener;
use super::tcp::stream::TcpStream;
use super::udp::UdpSocket;
use crate::libc_hooks::sockets::owned_fd;

macro_rules! impl_conversions {
    ($($type:ident: $variant:ident),*) => {$(
        impl $type {
            /// Fails the test if the socket was opened outside the simulation.
            pub fn from_std(socket: std::net::$type) -> io::Result<$type> {
                if !is_simulated_fd(socket.as_raw_fd()) {
                    return Err(unsupported("a socket that was opened outside the simulation"));
                }
                let shared = descriptor::with(socket.as_raw_fd(), |it| {
                    match it.socket.borrow_mut().settle() {
                        Socket::$variant(socket) => Ok(socket.shared.clone()),
                        _ => Err(unsupported("`from_std` of a socket that is not bound or connected yet")),
                    }
                })?;
                Ok($type { shared, fd: OwnedFd::from(socket).into() })
            }

            pub fn into_std(mut self) -> io::Result<std::net::$type> {
                Ok(self.fd.take().unwrap_or_else(|| self.new_fd()).into())
            }

            fn new_fd(&self) -> OwnedFd {
                owned_fd(Socket::$variant($type { shared: self.shared.clone(), fd: OnceLock::new() }))
            }
        }

        impl AsFd for $type {
            fn as_fd(&self) -> BorrowedFd<'_> {
                self.fd.get_or_init(|| self.new_fd()).as_fd()
            }
        }

        impl AsRawFd for $type {
            fn as_raw_fd(&self) -> RawFd {
                self.as_fd().as_raw_fd()
            }
        }
    )*};
}

impl_conversions!(TcpStream: Stream, TcpListener: Listener, UdpSocket: Udp);
