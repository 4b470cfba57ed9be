//! A test node for network faults. Every host repeatedly sends numbered, timestamped messages to
//! every other host, over datagrams or over streams that it may periodically reopen. Faults are
//! observed only through the messages that arrive. A response only echoes the message.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::{Addr, Chunks, DeliveryMode, Host, IoClass, Members, Receiver, Sender};
use seed::outcome::Outcome;
use seed::registry::Registry;

use crate::bench::{self, IDLE_SCENARIO, TestScenario, ms};

/// A received message. Times are in microseconds on the hosts' clocks, which these faults do not
/// affect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReceivedMessage {
    pub received_us: u64,
    pub sent_us: u64,
    pub from: u64,
    pub to: u64,
    /// The index of the connection among those that the sender opened. `receiver_connection` is its
    /// index at the receiver.
    pub sender_connection: u64,
    pub receiver_connection: u64,
    pub sequence: u64,
    pub is_intact: bool,
}

impl ReceivedMessage {
    /// The time in transit, in microseconds. Saturates at zero, because the clocks differ slightly.
    pub fn latency_us(&self) -> u64 {
        self.received_us.saturating_sub(self.sent_us)
    }
}

pub type ReceiveLog = Arc<Mutex<Vec<ReceivedMessage>>>;

/// The maximum latency without faults (us): the profile's 5 ms plus clock skew.
pub const MAX_NORMAL_LATENCY_US: u64 = 5_500;

/// The traffic pattern between hosts.
#[derive(Clone, Copy)]
pub struct TrafficPattern {
    pub transport: DeliveryMode,
    /// The number of messages after which the sender closes the connection and opens another.
    pub messages_per_connection: u64,
    pub send_interval: Duration,
    /// Whether the receiver echoes each message, which makes the sender close the connection.
    pub receiver_echoes: bool,
}

pub const STREAM_PATTERN: TrafficPattern = TrafficPattern {
    transport: DeliveryMode::Stream,
    messages_per_connection: u64::MAX,
    send_interval: Duration::from_millis(2),
    receiver_echoes: false,
};
pub const ECHO_PATTERN: TrafficPattern = TrafficPattern {
    send_interval: Duration::from_millis(20),
    receiver_echoes: true,
    ..STREAM_PATTERN
};
pub const RECONNECTING_PATTERN: TrafficPattern =
    TrafficPattern { messages_per_connection: 10, ..STREAM_PATTERN };
pub const DATAGRAM_PATTERN: TrafficPattern =
    TrafficPattern { transport: DeliveryMode::Datagram, ..STREAM_PATTERN };

/// The state of one node, booted at the start of the run. Each clock starts at a whole second
/// (`clock_origin_ns`), so the time since the start of the run can be computed.
#[derive(Clone)]
struct TrafficNode {
    host: Host,
    node_id: u64,
    traffic: TrafficPattern,
    clock_origin_ns: u64,
    received: ReceiveLog,
}

impl TrafficNode {
    fn elapsed_us(&self) -> u64 {
        (self.host.clock().now().0 - self.clock_origin_ns) / 1_000
    }

    /// Records every message received on a connection.
    async fn receive_loop(
        self,
        from: u64,
        receiver_connection: u64,
        mut rx: Receiver,
        mut tx: Sender,
    ) {
        while let Ok(Some(frame)) = rx.recv().await {
            let bytes = frame.to_bytes();
            let n = |at: usize| u64::from_le_bytes(bytes[8 * at..8 * at + 8].try_into().unwrap());
            let is_intact = bytes[..32] == bytes[32..];
            let sender_connection = n(0);
            let sequence = n(1);
            let sent_us = n(2);
            let received_us = self.elapsed_us();
            let to = self.node_id;
            let message = ReceivedMessage {
                received_us,
                sent_us,
                from,
                to,
                sender_connection,
                receiver_connection,
                sequence,
                is_intact,
            };
            self.received.lock().unwrap().push(message);
            if self.traffic.receiver_echoes {
                let _ = tx.send(IoClass("even"), frame).await;
            }
        }
    }

    /// Sends to one peer forever, alternating between the message classes `even` and `odd`.
    async fn send_loop(self, peer: String) {
        let clock = self.host.clock();
        for connection in 0..u64::MAX {
            clock.sleep(ms(1)).await;
            let at = Addr(format!("{peer}:1"));
            let dial = self.host.net().dial(&at, ms(20), self.traffic.transport).await;
            let Ok(conn) = dial else { continue };
            let (mut tx, mut rx) = conn.split();
            for number in 0..self.traffic.messages_per_connection {
                let numbers = [connection, number, self.elapsed_us(), 0];
                let mut frame: Vec<u8> = numbers.iter().flat_map(|n| n.to_le_bytes()).collect();
                frame.extend_from_within(..);
                let class = IoClass(if number % 2 == 0 { "even" } else { "odd" });
                if tx.send(class, Chunks::from(frame)).await.is_err() {
                    break;
                }
                // Reconnect after a response or when the connection closes.
                if clock.timeout(self.traffic.send_interval, rx.recv()).await.is_some() {
                    break;
                }
            }
        }
    }
}

async fn run_node(
    host: Host,
    members: Members,
    traffic: TrafficPattern,
    received: ReceiveLog,
) -> std::io::Result<()> {
    let now = host.clock().now().0;
    let clock_origin_ns = now - now % 1_000_000_000;
    let node =
        TrafficNode { host: host.clone(), node_id: members.me, traffic, clock_origin_ns, received };
    let listener = host.net().listen(&Addr(format!("{}:1", host.name()))).await?;
    for member in members.all.iter().filter(|m| m.id != members.me) {
        drop(host.thread("talk").spawn("talk", node.clone().send_loop(member.name.clone())));
    }
    for accepted in 0.. {
        let conn = listener.accept().await?;
        let from = conn.peer()[1..].parse().expect("a node");
        let (tx, rx) = conn.split();
        drop(host.thread("hear").spawn("hear", node.clone().receive_loop(from, accepted, rx, tx)));
    }
    Ok(())
}

pub fn registry_with_traffic_node(traffic: TrafficPattern) -> (&'static Registry, ReceiveLog) {
    let log = ReceiveLog::default();
    let node_log = log.clone();
    let run = move |host, members| run_node(host, members, traffic, node_log.clone());
    (bench::registry_with_node(run), log)
}

/// Runs the node under `faults`, asserts that the run passes, and returns the received messages and
/// the outcome.
pub fn run_traffic(
    traffic: TrafficPattern,
    host_count: u64,
    faults: &str,
    seed: u64,
) -> (Vec<ReceivedMessage>, Outcome) {
    let (registry, log) = registry_with_traffic_node(traffic);
    let outcome =
        TestScenario { host_count, ..IDLE_SCENARIO }.run_expecting_pass(registry, faults, seed);
    let log = std::mem::take(&mut *log.lock().unwrap());
    (log, outcome)
}

pub fn total_effects(outcome: &Outcome) -> u64 {
    outcome.faults.iter().map(|f| f.effects).sum()
}

/// A fault on n1 from 100 ms to 400 ms of the load.
pub fn n1_fault_toml(kind: &str, rest: &str) -> String {
    bench::fault_toml(kind, &format!("on=n1 when=100ms lasts=300ms {rest}"))
}

/// Returns the 300 ms interval (us) from the start of the run's first fault.
pub fn first_fault_window_us(outcome: &Outcome) -> (u64, u64) {
    let begin = outcome.fired[0].at / 1_000;
    // Trim both ends to allow for clock skew.
    (begin + 500, begin + 299_500)
}

/// Groups the received copies of each message by (from, to, connection, number).
pub fn copies_by_message(
    log: &[ReceivedMessage],
) -> BTreeMap<(u64, u64, u64, u64), Vec<ReceivedMessage>> {
    let mut out = BTreeMap::<_, Vec<ReceivedMessage>>::new();
    for message in log {
        out.entry((message.from, message.to, message.sender_connection, message.sequence))
            .or_default()
            .push(*message);
    }
    out
}

/// Returns the longest time (us) between consecutive arrivals from `from` at `to`.
pub fn longest_arrival_gap_us(log: &[ReceivedMessage], from: u64, to: u64) -> u64 {
    let at: Vec<u64> =
        log.iter().filter(|h| (h.from, h.to) == (from, to)).map(|h| h.received_us).collect();
    at.windows(2).map(|w| w[1] - w[0]).max().unwrap_or(u64::MAX)
}

pub fn messages_sent_during(
    log: &[ReceivedMessage],
    (from, to): (u64, u64),
    span: (u64, u64),
) -> impl Iterator<Item = &ReceivedMessage> {
    let here = move |h: &&ReceivedMessage| {
        (h.from, h.to) == (from, to) && span.0 < h.sent_us && h.sent_us < span.1
    };
    log.iter().filter(here)
}
