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
use host::{Addr, Chunks, Class, Conn, Host, Receiver, Sender, Style};

use super::disk::{noise, speed};
use kernel::error::Error;

const PORT: u16 = 7411;
const QUESTION: &[u8] = b"wavetank probe 1?";
const ANSWER: &[u8] = b"wavetank probe 1!";
const CLASS: Class = Class("probe");
/// The size of the messages that measure bandwidth.
const BULK: u64 = 256 << 10;
/// The timeout for connecting and for the first response. `IO_TIMEOUT` applies after that.
const GREETING: Duration = Duration::from_secs(3);
const SILENCE: Duration = Duration::from_secs(30);

/// Appends the default port to `input`, unless it already has a port.
fn address(typed: &str) -> Addr {
    Addr(match typed.trim_matches(['[', ']']).parse::<Ipv6Addr>() {
        Ok(bare) => format!("[{bare}]:{PORT}"),
        Err(_) if typed.contains(':') => typed.to_string(),
        Err(_) => format!("{typed}:{PORT}"),
    })
}

/// Returns `count` loopback addresses whose ports are currently free.
pub fn free_addresses(count: usize) -> io::Result<Vec<String>> {
    let held: io::Result<Vec<_>> = (0..count).map(|_| TcpListener::bind("127.0.0.1:0")).collect();
    held?.iter().map(|held| Ok(held.local_addr()?.to_string())).collect()
}

/// The server that responds to probes. It runs until it is dropped.
pub struct Echo {
    /// The listening address.
    pub address: Addr,
    asked: mpsc::Receiver<()>,
    _machine: Machine,
}

impl Echo {
    /// Starts listening on `input`, a host with an optional port.
    pub fn at(typed: &str) -> Result<Echo, Error> {
        let address = address(typed);
        let failed = |why: io::Error| Error::io(Path::new("--listen"), &why);
        let machine = Machine::diskless("echo")
            .max_frame(BULK)
            .max_connections(128)
            .start()
            .map_err(failed)?;
        let (listens, listening) = mpsc::channel();
        let (asks, asked) = mpsc::sync_channel(1);
        let host = machine.host();
        let at = address.clone();
        machine.host().thread("echo").spawn("accept", async move {
            let listener = match host.net().listen(&at).await {
                Ok(listener) => listener,
                Err(why) => return drop(listens.send(why)),
            };
            drop(listens);
            while let Ok(conn) = listener.accept().await {
                host.thread("echo").spawn("answer", answer(host.clone(), conn, asks.clone()));
            }
        });
        match listening.recv() {
            Ok(why) => Err(failed(why)),
            Err(_) => Ok(Echo { address, asked, _machine: machine }),
        }
    }

    /// Blocks until no request has arrived for `idle`.
    pub fn until_idle(self, idle: Duration) {
        // Check only once per second, because waking this thread for every request would affect the
        // measurement.
        while self.asked.recv_timeout(idle).is_ok() {
            std::thread::sleep(Duration::from_secs(1));
        }
    }
}

async fn answer(host: Host, conn: Conn, asks: mpsc::SyncSender<()>) {
    let (mut sender, mut receiver) = conn.split();
    while let Some(Ok(Some(frame))) = host.clock().within(SILENCE, receiver.recv()).await {
        if frame.len() == BULK {
            continue;
        }
        if frame.to_bytes() != QUESTION || sender.try_send(CLASS, ANSWER.to_vec().into()).is_err() {
            return;
        }
        let _ = asks.try_send(());
    }
}

/// The client's connection to a peer's [`Echo`].
pub struct Link(Host, Sender, Receiver);

impl Link {
    /// Connects to `peer`, and checks that it responds.
    pub async fn to(host: Host, peer: &str) -> io::Result<Link> {
        let greeted = async {
            let (sender, receiver) =
                host.net().dial(&address(peer), GREETING, Style::Stream).await?.split();
            let mut link = Link(host, sender, receiver);
            link.ask(GREETING).await.map(|_| link)
        };
        let hint = "is `wavetank probe --listen` running there, and is its port open?";
        greeted.await.map_err(|why| io::Error::other(format!("{why}; {hint}")))
    }

    /// Measures one round trip, in nanoseconds.
    pub async fn round_trip(&mut self) -> io::Result<u64> {
        self.ask(SILENCE).await
    }

    async fn ask(&mut self, within: Duration) -> io::Result<u64> {
        let Link(host, sender, receiver) = self;
        let begun = Instant::now();
        let asked = async {
            sender.send(CLASS, QUESTION.to_vec().into()).await?;
            receiver.recv().await
        };
        let why = match host.clock().within(within, asked).await.transpose()? {
            Some(Some(frame)) if frame.to_bytes() == ANSWER => return Ok(nanos(begun.elapsed())),
            Some(Some(_)) => "the peer's response is not from `wavetank probe`".to_string(),
            Some(None) => "the peer closed the connection".to_string(),
            None => format!("no response within {within:?}"),
        };
        Err(io::Error::other(why))
    }

    /// Measures the bandwidth by sending at most `bytes`, for about `time` at most, and waiting
    /// until the peer has received them.
    pub async fn bandwidth(&mut self, bytes: u64, time: Duration) -> io::Result<Rate> {
        let frame = Chunks::from(noise(BULK));
        let begun = Instant::now();
        let mut sent = 0;
        while sent == 0 || (sent + BULK <= bytes && begun.elapsed() < time) {
            let taken = self.0.clock().within(SILENCE, self.1.send(CLASS, frame.clone())).await;
            taken.ok_or(io::ErrorKind::TimedOut)??;
            sent += BULK;
        }
        self.round_trip().await?;
        Ok(speed(sent, begun))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_is_optional() {
        let full = ["db1", "db1:9", "::1", "[::1]", "[::1]:9"].map(|typed| address(typed).0);
        assert_eq!(full, ["db1:7411", "db1:9", "[::1]:7411", "[::1]:7411", "[::1]:9"]);
    }
}
