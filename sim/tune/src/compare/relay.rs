//! A TCP proxy that adds latency. Data and end-of-stream are delayed in both directions. A new
//! connection is also delayed by one round trip, to account for the handshake.
//!
//! Not modelled: the effect of latency on TCP itself. Windows and retransmissions still see a short
//! link, and a refused connection looks like a closed one.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::mpsc::sync_channel;
use std::thread;
use std::time::{Duration, Instant};

/// The maximum number of delayed reads that are buffered per direction.
const MAX_DELAYED_CHUNKS: usize = 4_096;

/// Starts a proxy on `host` that forwards to `to` for the lifetime of the process. Returns the
/// proxy's address.
pub(crate) fn start_delay_proxy(host: &str, to: String, delay: Duration) -> io::Result<String> {
    let listener = TcpListener::bind((host, 0))?;
    let address = listener.local_addr()?.to_string();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let to = to.clone();
            thread::spawn(move || proxy_connection(&client, &to, delay));
        }
    });
    Ok(address)
}

fn proxy_connection(client: &TcpStream, to: &str, delay: Duration) -> io::Result<()> {
    thread::sleep(delay);
    let server = TcpStream::connect(to);
    thread::sleep(delay);
    let server = server?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    thread::scope(|scope| {
        scope.spawn(|| forward_with_delay(client, &server, delay));
        forward_with_delay(&server, client, delay);
    });
    Ok(())
}

fn forward_with_delay(mut from: &TcpStream, mut to: &TcpStream, delay: Duration) {
    let (sender, delayed) = sync_channel::<(Instant, Vec<u8>)>(MAX_DELAYED_CHUNKS);
    thread::scope(|scope| {
        scope.spawn(move || {
            for (due, bytes) in delayed {
                thread::sleep(due.saturating_duration_since(Instant::now()));
                if bytes.is_empty() || to.write_all(&bytes).is_err() {
                    break;
                }
            }
            let _ = to.shutdown(Shutdown::Write);
        });
        let mut buffer = vec![0; 64 << 10];
        loop {
            let length = from.read(&mut buffer).unwrap_or(0);
            if sender.send((Instant::now() + delay, buffer[..length].to_vec())).is_err()
                || length == 0
            {
                return;
            }
        }
    });
}
