//! A test node for network faults. Every host repeatedly sends numbered, timestamped messages to
//! every other host, over datagrams or over streams that it may periodically reopen. Faults are
//! observed only through the messages that arrive. A response only echoes the message.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::{Addr, Chunks, Class, Host, Members, Receiver, Sender, Style};
use seed::outcome::Outcome;
use seed::registry::Registry;

use crate::bench::{self, IDLE_SCENARIO, TestScenario, ms};

/// A received message. Times are in microseconds on the hosts' clocks, which these faults do not
/// affect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Received {
    pub at: u64,
    pub sent: u64,
    pub from: u64,
    pub to: u64,
    /// The index of the connection among those that the sender opened. `accepted` is its index at
    /// the receiver.
    pub connection: u64,
    pub accepted: u64,
    pub number: u64,
    pub intact: bool,
}

impl Received {
    /// The time in transit, in microseconds. Saturates at zero, because the clocks differ slightly.
    pub fn latency(&self) -> u64 {
        self.at.saturating_sub(self.sent)
    }
}

pub type ReceiveLog = Arc<Mutex<Vec<Received>>>;

/// The maximum latency without faults (us): the profile's 5 ms plus clock skew.
pub const MAX_NORMAL_LATENCY: u64 = 5_500;

/// The traffic pattern between hosts.
#[derive(Clone, Copy)]
pub struct Traffic {
    pub style: Style,
    /// The number of messages after which the sender closes the connection and opens another.
    pub frames: u64,
    pub every: Duration,
    /// Whether the receiver echoes each message, which makes the sender close the connection.
    pub responds: bool,
}

pub const STREAM: Traffic = Traffic {
    style: Style::Stream,
    frames: u64::MAX,
    every: Duration::from_millis(2),
    responds: false,
};
pub const REQUEST_RESPONSE: Traffic =
    Traffic { every: Duration::from_millis(20), responds: true, ..STREAM };
pub const SHORT: Traffic = Traffic { frames: 10, ..STREAM };
pub const DATAGRAM: Traffic = Traffic { style: Style::Datagram, ..STREAM };

/// The state of one node, booted at the start of the run. Each clock starts at a whole second
/// (`origin`), so the time since the start of the run can be computed.
#[derive(Clone)]
struct Chatter {
    host: Host,
    me: u64,
    traffic: Traffic,
    origin: u64,
    log: ReceiveLog,
}

impl Chatter {
    fn micros(&self) -> u64 {
        (self.host.clock().now().0 - self.origin) / 1_000
    }

    /// Records every message received on a connection.
    async fn receive_loop(self, from: u64, accepted: u64, mut rx: Receiver, mut tx: Sender) {
        while let Ok(Some(frame)) = rx.recv().await {
            let bytes = frame.to_bytes();
            let n = |at: usize| u64::from_le_bytes(bytes[8 * at..8 * at + 8].try_into().unwrap());
            let intact = bytes[..32] == bytes[32..];
            let connection = n(0);
            let number = n(1);
            let sent = n(2);
            let at = self.micros();
            let to = self.me;
            let message = Received { at, sent, from, to, connection, accepted, number, intact };
            self.log.lock().unwrap().push(message);
            if self.traffic.responds {
                let _ = tx.send(Class("even"), frame).await;
            }
        }
    }

    /// Sends to one peer forever, alternating between the message classes `even` and `odd`.
    async fn send_loop(self, peer: String) {
        let clock = self.host.clock();
        for connection in 0.. {
            clock.sleep(ms(1)).await;
            let at = Addr(format!("{peer}:1"));
            let dial = self.host.net().dial(&at, ms(20), self.traffic.style).await;
            let Ok(conn) = dial else { continue };
            let (mut tx, mut rx) = conn.split();
            for number in 0..self.traffic.frames {
                let numbers = [connection, number, self.micros(), 0];
                let mut frame: Vec<u8> = numbers.iter().flat_map(|n| n.to_le_bytes()).collect();
                frame.extend_from_within(..);
                let class = Class(if number % 2 == 0 { "even" } else { "odd" });
                if tx.send(class, Chunks::from(frame)).await.is_err() {
                    break;
                }
                // Reconnect after a response or when the connection closes.
                if clock.within(self.traffic.every, rx.recv()).await.is_some() {
                    break;
                }
            }
        }
    }
}

async fn run_node(
    host: Host,
    members: Members,
    traffic: Traffic,
    log: ReceiveLog,
) -> std::io::Result<()> {
    let now = host.clock().now().0;
    let origin = now - now % 1_000_000_000;
    let chatter = Chatter { host: host.clone(), me: members.me, traffic, origin, log };
    let listener = host.net().listen(&Addr(format!("{}:1", host.name()))).await?;
    for member in members.all.iter().filter(|m| m.id != members.me) {
        drop(host.thread("talk").spawn("talk", chatter.clone().send_loop(member.name.clone())));
    }
    for accepted in 0.. {
        let conn = listener.accept().await?;
        let from = conn.peer()[1..].parse().expect("a node");
        let (tx, rx) = conn.split();
        drop(
            host.thread("hear").spawn("hear", chatter.clone().receive_loop(from, accepted, rx, tx)),
        );
    }
    Ok(())
}

pub fn registry(traffic: Traffic) -> (&'static Registry, ReceiveLog) {
    let log = ReceiveLog::default();
    let node_log = log.clone();
    let run = move |host, members| run_node(host, members, traffic, node_log.clone());
    (bench::registry(run), log)
}

/// Runs the node under `faults`, asserts that the run passes, and returns the received messages and
/// the outcome.
pub fn run_traffic(
    traffic: Traffic,
    hosts: u64,
    faults: &str,
    seed: u64,
) -> (Vec<Received>, Outcome) {
    let (registry, log) = registry(traffic);
    let outcome = TestScenario { hosts, ..IDLE_SCENARIO }.outcome(registry, faults, seed);
    let log = std::mem::take(&mut *log.lock().unwrap());
    (log, outcome)
}

pub fn effects(outcome: &Outcome) -> u64 {
    outcome.faults.iter().map(|f| f.effects).sum()
}

/// A fault on n1 from 100 ms to 400 ms of the load.
pub fn fault(kind: &str, rest: &str) -> String {
    bench::fault(kind, &format!("on=n1 when=100ms lasts=300ms {rest}"))
}

/// Returns the 300 ms interval (us) from the start of the run's first fault.
pub fn span(outcome: &Outcome) -> (u64, u64) {
    let begin = outcome.fired[0].at / 1_000;
    // Trim both ends to allow for clock skew.
    (begin + 500, begin + 299_500)
}

/// Groups the received copies of each message by (from, to, connection, number).
pub fn copies(log: &[Received]) -> BTreeMap<(u64, u64, u64, u64), Vec<Received>> {
    let mut out = BTreeMap::<_, Vec<Received>>::new();
    for message in log {
        out.entry((message.from, message.to, message.connection, message.number))
            .or_default()
            .push(*message);
    }
    out
}

/// Returns the longest time (us) between consecutive arrivals from `from` at `to`.
pub fn longest_gap(log: &[Received], from: u64, to: u64) -> u64 {
    let at: Vec<u64> = log.iter().filter(|h| (h.from, h.to) == (from, to)).map(|h| h.at).collect();
    at.windows(2).map(|w| w[1] - w[0]).max().unwrap_or(u64::MAX)
}

pub fn sent_in(
    log: &[Received],
    (from, to): (u64, u64),
    span: (u64, u64),
) -> impl Iterator<Item = &Received> {
    let here =
        move |h: &&Received| (h.from, h.to) == (from, to) && span.0 < h.sent && h.sent < span.1;
    log.iter().filter(here)
}
