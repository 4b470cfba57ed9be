//! Connects axum, hyper and tonic to this crate's sockets, in simulated and in ordinary builds.
//! Left to themselves, these libraries open real sockets.
//!
//! | feature | server | client |
//! | --- | --- | --- |
//! | `axum` | `axum::serve(listener, app)`, unchanged | |
//! | `hyper` | `TokioIo::new(stream)`, unchanged | `Client::builder(..).build(Connector)` |
//! | `tonic` | `serve_with_incoming(incoming(listener))` | `connect_with_connector(Connector)` |

#[cfg(feature = "hyper")]
pub use connector::Connector;

/// The connections of a listener, with `TCP_NODELAY` as in tonic's `serve`.
#[cfg(feature = "tonic")]
pub fn incoming(
    listener: crate::net::TcpListener,
) -> impl futures_util::Stream<Item = std::io::Result<crate::net::TcpStream>> {
    futures_util::stream::poll_fn(move |cx| {
        let accepted = listener.poll_accept(cx).map_ok(|(stream, _)| {
            // It fails only on a broken connection, which must not end the server.
            _ = stream.set_nodelay(true);
            stream
        });
        accepted.map(Some)
    })
}

#[cfg(feature = "hyper")]
mod connector {
    use std::io;
    use std::pin::Pin;
    use std::task::{Context, Poll};

    use hyper_util::rt::TokioIo;

    use crate::net::TcpStream;

    /// Opens a TCP connection to the host and port of a URI, with `TCP_NODELAY` and without TLS.
    #[derive(Clone, Copy, Debug, Default)]
    pub struct Connector;

    impl tower_service::Service<http::Uri> for Connector {
        type Response = TokioIo<TcpStream>;
        type Error = io::Error;
        type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

        fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn call(&mut self, uri: http::Uri) -> Self::Future {
            Box::pin(async move {
                let host = uri.host().ok_or_else(|| {
                    io::Error::new(io::ErrorKind::InvalidInput, format!("`{uri}` has no host"))
                })?;
                let default_port = if uri.scheme_str() == Some("https") { 443 } else { 80 };
                let port = uri.port_u16().unwrap_or(default_port);
                let stream = TcpStream::connect(format!("{host}:{port}")).await?;
                stream.set_nodelay(true)?;
                Ok(TokioIo::new(stream))
            })
        }
    }

    #[cfg(all(madsim, tokio_unstable))]
    impl hyper_util::client::legacy::connect::Connection for TcpStream {
        fn connected(&self) -> hyper_util::client::legacy::connect::Connected {
            hyper_util::client::legacy::connect::Connected::new()
        }
    }
}

#[cfg(all(madsim, tokio_unstable, feature = "axum"))]
impl axum::serve::Listener for crate::net::TcpListener {
    type Io = crate::net::TcpStream;
    type Addr = std::net::SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        Self::accept(self).await.expect("a simulated accept does not fail")
    }

    fn local_addr(&self) -> std::io::Result<Self::Addr> {
        Self::local_addr(self)
    }
}

#[cfg(all(madsim, tokio_unstable, feature = "tonic"))]
impl tonic::transport::server::Connected for crate::net::TcpStream {
    type ConnectInfo = tonic::transport::server::TcpConnectInfo;

    fn connect_info(&self) -> Self::ConnectInfo {
        Self::ConnectInfo { local_addr: self.local_addr().ok(), remote_addr: self.peer_addr().ok() }
    }
}
