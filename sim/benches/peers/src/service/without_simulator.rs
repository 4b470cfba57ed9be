//! The floor: the service on one tokio runtime with nothing to simulate. Connections are pipes in
//! memory, files discard their data, and there is neither latency nor a clock per host.

use super::{NODE_COUNT, PORT, addresses};

mod tokio {
    pub use ::tokio::{io, runtime, spawn, sync, time};

    pub mod net {
        use std::cell::RefCell;
        use std::io::Result;
        use std::pin::Pin;
        use std::task::{Context, Poll};

        use ::tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf, duplex};
        use ::tokio::sync::{Mutex, mpsc};

        thread_local! {
            /// In the order of the nodes, which start in that order.
            static LISTENERS: RefCell<Vec<mpsc::UnboundedSender<TcpStream>>> = RefCell::default();
        }

        pub struct TcpListener(Mutex<mpsc::UnboundedReceiver<TcpStream>>);

        impl TcpListener {
            pub async fn bind(_: (&str, u16)) -> Result<TcpListener> {
                let (sender, receiver) = mpsc::unbounded_channel();
                LISTENERS.with_borrow_mut(|listeners| listeners.push(sender));
                Ok(TcpListener(receiver.into()))
            }

            pub async fn accept(&self) -> Result<(TcpStream, ())> {
                Ok((self.0.lock().await.recv().await.expect("the sender stays"), ()))
            }
        }

        pub struct TcpStream(DuplexStream);

        impl TcpStream {
            pub async fn connect(address: &str) -> Result<TcpStream> {
                let node = usize::from(address.as_bytes()[1] - b'1');
                let (near, far) = duplex(1 << 16);
                LISTENERS.with_borrow(|listeners| _ = listeners[node].send(TcpStream(far)));
                Ok(TcpStream(near))
            }
        }

        impl AsyncRead for TcpStream {
            fn poll_read(
                mut self: Pin<&mut Self>,
                cx: &mut Context<'_>,
                buffer: &mut ReadBuf<'_>,
            ) -> Poll<Result<()>> {
                Pin::new(&mut self.0).poll_read(cx, buffer)
            }
        }

        impl AsyncWrite for TcpStream {
            fn poll_write(
                mut self: Pin<&mut Self>,
                cx: &mut Context<'_>,
                data: &[u8],
            ) -> Poll<Result<usize>> {
                Pin::new(&mut self.0).poll_write(cx, data)
            }

            fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Result<()>> {
                Poll::Ready(Ok(()))
            }

            fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Result<()>> {
                Poll::Ready(Ok(()))
            }
        }
    }

    pub mod fs {
        use std::io::Result;

        pub use File as OpenOptions;

        pub async fn read(_: &str) -> Result<Vec<u8>> {
            Ok(Vec::new())
        }

        pub struct File;

        macro_rules! no_ops {
            ($($name:ident($($argument:ty)?)),*) => {$(
                pub async fn $name(&self, $(_: $argument)?) -> Result<File> {
                    Ok(File)
                }
            )*};
        }

        impl File {
            pub fn new() -> File {
                File
            }

            pub fn create(self, _: bool) -> File {
                self
            }

            pub fn append(self, _: bool) -> File {
                self
            }

            no_ops!(open(&str), write_all(&[u8]), set_len(u64), flush(), sync_data(), sync_all());
        }
    }
}

super::service_and_client!();

pub fn run(_seed: u64) -> u64 {
    let run = || {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.enable_time().start_paused(true).build().expect("it needs nothing");
        let start = |number| {
            runtime.spawn(serve(PORT, addresses()));
            runtime.spawn(run_client(number))
        };
        let clients: Vec<_> = (0..NODE_COUNT).map(start).collect();
        clients.into_iter().flat_map(|client| runtime.block_on(client)).flatten().sum()
    };
    std::thread::spawn(run).join().expect("no panic")
}
