//! A TCP relay between two real machines, which can simulate a partition. While partitioned, a
//! socket filter drops every packet from the connecting side before TCP sees it, so the sender gets
//! neither an ACK nor an error. To the sender's kernel, this looks like a cut cable. Packets
//! towards the connecting side are not dropped, but none are sent while nothing is received.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use conformance::PartitionableLink;
use host::Addr;
use socket2::{SockFilter, SockRef};

/// A one-instruction BPF program that drops every packet: `BPF_RET` with a length of 0.
const DROP_ALL_FILTER: SockFilter = SockFilter::new(6, 0, 0, 0);

pub struct TcpRelay {
    addr: Addr,
    listener: TcpListener,
    client_streams: Mutex<Vec<TcpStream>>,
}

impl TcpRelay {
    /// Listens on `from`, and forwards each connection to `to`.
    pub fn start(from: Addr, to: Addr) -> Arc<TcpRelay> {
        let listener = TcpListener::bind(&*from.0).unwrap();
        let relay = Arc::new(TcpRelay { addr: from, listener, client_streams: Mutex::default() });
        let listening = Arc::downgrade(&relay);
        let listener = relay.listener.try_clone().unwrap();
        std::thread::spawn(move || {
            for client in listener.incoming() {
                let (Ok(client), Some(relay)) = (client, listening.upgrade()) else { return };
                let Ok(server) = TcpStream::connect(&*to.0) else { return };
                relay.client_streams.lock().unwrap().push(client.try_clone().unwrap());
                spawn_forwarder(&client, &server);
                spawn_forwarder(&server, &client);
            }
        });
        relay
    }
}

/// Forwards data and EOF from `from` to `to`, on a new thread.
fn spawn_forwarder(from: &TcpStream, to: &TcpStream) {
    let mut from = from.try_clone().unwrap();
    let mut to = to.try_clone().unwrap();
    std::thread::spawn(move || {
        let mut bytes = [0; 4096];
        while let Ok(n @ 1..) = from.read(&mut bytes) {
            if to.write_all(&bytes[..n]).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Write);
    });
}

impl PartitionableLink for TcpRelay {
    fn addr(&self) -> Addr {
        self.addr.clone()
    }

    fn cut(&self, cut: bool) {
        let open = self.client_streams.lock().unwrap();
        let sockets = open.iter().map(SockRef::from).chain([SockRef::from(&self.listener)]);
        for socket in sockets {
            let result =
                if cut { socket.attach_filter(&[DROP_ALL_FILTER]) } else { socket.detach_filter() };
            result.expect("the socket filter can be attached and detached");
        }
    }
}

impl Drop for TcpRelay {
    /// Wakes the accepting and reading threads, so that they exit.
    fn drop(&mut self) {
        for stream in self.client_streams.lock().unwrap().iter() {
            let _ = stream.shutdown(Shutdown::Both);
        }
        let _ = SockRef::from(&self.listener).shutdown(Shutdown::Both);
    }
}
