//! The client and the server that measure a link. The server replies to each short request with a
//! short response, which measures TCP round trips, including retransmissions. It discards long
//! messages, which measure bandwidth. The server stores nothing, and never sends more than it
//! receives.
//!
//! Not supported: authentication, and measuring each direction separately.

use std::io;
use std::net::{Ipv6Addr, TcpListener};
use std::path::Path;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use host::real::Machine;
use host::unit::{Rate, nanos};
use host::{Addr, Chunks, Conn, DeliveryMode, Host, IoClass, Receiver, Sender};
use runner::error::Error;

use super::disk::{random_bytes, transfer_rate};

const DEFAULT_ECHO_PORT: u16 = 7411;
const PING: &[u8] = b"wavetank probe 1?";
const PONG: &[u8] = b"wavetank probe 1!";
const PROBE_TRAFFIC_CLASS: IoClass = IoClass("probe");
/// The size of the messages that measure bandwidth.
const BULK_MESSAGE_BYTES: u64 = 256 << 10;
/// The timeout for connecting and for the first response. `IO_TIMEOUT` applies after that.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout for each send and receive on an established connection.
const IO_TIMEOUT: Duration = Duration::from_secs(30);

/// Appends the default port to `input`, unless it already has a port.
fn with_default_port(input: &str) -> Addr {
    Addr(match input.trim_matches(['[', ']']).parse::<Ipv6Addr>() {
        Ok(bare) => format!("[{bare}]:{DEFAULT_ECHO_PORT}"),
        Err(_) if input.contains(':') => input.to_string(),
        Err(_) => format!("{input}:{DEFAULT_ECHO_PORT}"),
    })
}

/// Returns `count` loopback addresses whose ports are currently free.
pub(crate) fn free_loopback_addresses(count: usize) -> io::Result<Vec<String>> {
    let held: io::Result<Vec<_>> = (0..count).map(|_| TcpListener::bind("127.0.0.1:0")).collect();
    held?.iter().map(|held| Ok(held.local_addr()?.to_string())).collect()
}

/// The server that responds to probes. It runs until it is dropped.
pub struct EchoServer {
    /// The listening address.
    pub address: Addr,
    activity_rx: mpsc::Receiver<()>,
    _machine: Machine,
}

impl EchoServer {
    /// Starts listening on `input`, a host with an optional port.
    pub fn listen(input: &str) -> Result<EchoServer, Error> {
        let address = with_default_port(input);
        let failed = |why: io::Error| Error::io(Path::new("--listen"), &why);
        let machine = Machine::diskless("echo")
            .max_frame(BULK_MESSAGE_BYTES)
            .max_connections(128)
            .start()
            .map_err(failed)?;
        let (error_tx, error_rx) = mpsc::channel();
        let (activity_tx, activity_rx) = mpsc::sync_channel(1);
        let host = machine.host();
        let listen_addr = address.clone();
        machine.host().thread("echo").spawn("accept", async move {
            let listener = match host.net().listen(&listen_addr).await {
                Ok(listener) => listener,
                Err(why) => return drop(error_tx.send(why)),
            };
            drop(error_tx);
            while let Ok(conn) = listener.accept().await {
                host.thread("echo")
                    .spawn("answer", serve_connection(host.clone(), conn, activity_tx.clone()));
            }
        });
        match error_rx.recv() {
            Ok(why) => Err(failed(why)),
            Err(_) => Ok(EchoServer { address, activity_rx, _machine: machine }),
        }
    }

    /// Blocks until no request has arrived for `idle`.
    pub fn wait_until_idle(self, idle: Duration) {
        // Check only once per second, because waking this thread for every request would affect the
        // measurement.
        while self.activity_rx.recv_timeout(idle).is_ok() {
            std::thread::sleep(Duration::from_secs(1));
        }
    }
}

async fn serve_connection(host: Host, conn: Conn, activity_tx: mpsc::SyncSender<()>) {
    let (mut sender, mut receiver) = conn.split();
    while let Some(Ok(Some(message))) = host.clock().timeout(IO_TIMEOUT, receiver.recv()).await {
        if message.len() == BULK_MESSAGE_BYTES {
            continue;
        }
        if message.to_bytes() != PING
            || sender.try_send(PROBE_TRAFFIC_CLASS, PONG.to_vec().into()).is_err()
        {
            return;
        }
        let _ = activity_tx.try_send(());
    }
}

/// The client's connection to a peer's [`EchoServer`].
pub struct EchoConnection(Host, Sender, Receiver);

impl EchoConnection {
    /// Connects to `peer`, and checks that it responds.
    pub async fn connect(host: Host, peer: &str) -> io::Result<EchoConnection> {
        let handshake = async {
            let (sender, receiver) = host
                .net()
                .dial(&with_default_port(peer), CONNECT_TIMEOUT, DeliveryMode::Stream)
                .await?
                .split();
            let mut link = EchoConnection(host, sender, receiver);
            link.ping(CONNECT_TIMEOUT).await.map(|_| link)
        };
        let hint = "is `wavetank probe --listen` running there, and is its port open?";
        handshake.await.map_err(|why| io::Error::other(format!("{why}; {hint}")))
    }

    /// Measures one round trip, in nanoseconds.
    pub(crate) async fn measure_round_trip(&mut self) -> io::Result<u64> {
        self.ping(IO_TIMEOUT).await
    }

    async fn ping(&mut self, timeout: Duration) -> io::Result<u64> {
        let EchoConnection(host, sender, receiver) = self;
        let start = Instant::now();
        let exchange = async {
            sender.send(PROBE_TRAFFIC_CLASS, PING.to_vec().into()).await?;
            receiver.recv().await
        };
        let why = match host.clock().timeout(timeout, exchange).await.transpose()? {
            Some(Some(message)) if message.to_bytes() == PONG => return Ok(nanos(start.elapsed())),
            Some(Some(_)) => "the peer's response is not from `wavetank probe`".to_string(),
            Some(None) => "the peer closed the connection".to_string(),
            None => format!("no response within {timeout:?}"),
        };
        Err(io::Error::other(why))
    }

    /// Measures the bandwidth by sending at most `bytes`, for about `time` at most, and waiting
    /// until the peer has received them.
    pub(crate) async fn measure_bandwidth(
        &mut self,
        bytes: u64,
        time: Duration,
    ) -> io::Result<Rate> {
        let message = Chunks::from(random_bytes(BULK_MESSAGE_BYTES));
        let start = Instant::now();
        let mut sent = 0;
        while sent == 0 || (sent + BULK_MESSAGE_BYTES <= bytes && start.elapsed() < time) {
            let result = self
                .0
                .clock()
                .timeout(IO_TIMEOUT, self.1.send(PROBE_TRAFFIC_CLASS, message.clone()))
                .await;
            result.ok_or(io::ErrorKind::TimedOut)??;
            sent += BULK_MESSAGE_BYTES;
        }
        self.measure_round_trip().await?;
        Ok(transfer_rate(sent, start))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_is_optional() {
        let full =
            ["db1", "db1:9", "::1", "[::1]", "[::1]:9"].map(|input| with_default_port(input).0);
        assert_eq!(full, ["db1:7411", "db1:9", "[::1]:7411", "[::1]:7411", "[::1]:9"]);
    }
}
