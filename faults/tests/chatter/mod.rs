//! A test node for network faults. Every host repeatedly sends numbered, timestamped messages to
//! every other host, over datagrams or over streams that it may periodically reopen. Faults are
//! observed only through the messages that arrive. A response only echoes the message.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::{Addr, Chunks, Class, Host, Members, Receiver, Sender, Style};
use seed::outcome::Outcome;
use seed::registry::Registry;

use crate::bench::{self, Toy, WAITED, ms};

/// A received message. Times are in microseconds on the hosts' clocks, which these faults do not
/// affect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heard {
    pub at: u64,
    pub sent: u64,
    pub from: u64,
    pub to: u64,
    /// The index of the connection among those that the sender opened. `accepted` is its index at
    /// the receiver.
    pub dialled: u64,
    pub accepted: u64,
    pub number: u64,
    pub whole: bool,
}

impl Heard {
    /// The time in transit, in microseconds. Saturates at zero, because the clocks differ slightly.
    pub fn way(&self) -> u64 {
        self.at.saturating_sub(self.sent)
    }
}

pub type Story = Arc<Mutex<Vec<Heard>>>;

/// The maximum latency without faults (us): the profile's 5 ms plus clock skew.
pub const FAIR: u64 = 5_500;

/// The traffic pattern between hosts.
#[derive(Clone, Copy)]
pub struct Talk {
    pub style: Style,
    /// The number of messages after which the sender closes the connection and opens another.
    pub frames: u64,
    pub every: Duration,
    /// Whether the receiver echoes each message, which makes the sender close the connection.
    pub answers: bool,
}

pub const STREAM: Talk = Talk {
    style: Style::Stream,
    frames: u64::MAX,
    every: Duration::from_millis(2),
    answers: false,
};
pub const ASKING: Talk = Talk { every: Duration::from_millis(20), answers: true, ..STREAM };
pub const SHORT: Talk = Talk { frames: 10, ..STREAM };
pub const DATAGRAM: Talk = Talk { style: Style::Datagram, ..STREAM };

/// The state of one node, booted at the start of the run. Each clock starts at a whole second
/// (`origin`), so the time since the start of the run can be computed.
#[derive(Clone)]
struct Chatter {
    host: Host,
    me: u64,
    talk: Talk,
    origin: u64,
    story: Story,
}

impl Chatter {
    fn micros(&self) -> u64 {
        (self.host.clock().now().0 - self.origin) / 1_000
    }

    /// Records every message received on a connection.
    async fn hears(self, from: u64, accepted: u64, mut rx: Receiver, mut tx: Sender) {
        while let Ok(Some(frame)) = rx.recv().await {
            let bytes = frame.to_bytes();
            let n = |at: usize| u64::from_le_bytes(bytes[8 * at..8 * at + 8].try_into().unwrap());
            let whole = bytes[..32] == bytes[32..];
            let dialled = n(0);
            let number = n(1);
            let sent = n(2);
            let at = self.micros();
            let to = self.me;
            let heard = Heard { at, sent, from, to, dialled, accepted, number, whole };
            self.story.lock().unwrap().push(heard);
            if self.talk.answers {
                let _ = tx.send(Class("even"), frame).await;
            }
        }
    }

    /// Sends to one peer forever, alternating between the message classes `even` and `odd`.
    async fn talks(self, peer: String) {
        let clock = self.host.clock();
        for dialled in 0.. {
            clock.sleep(ms(1)).await;
            let at = Addr(format!("{peer}:1"));
            let dial = self.host.net().dial(&at, ms(20), self.talk.style).await;
            let Ok(conn) = dial else { continue };
            let (mut tx, mut rx) = conn.split();
            for number in 0..self.talk.frames {
                let numbers = [dialled, number, self.micros(), 0];
                let mut frame: Vec<u8> = numbers.iter().flat_map(|n| n.to_le_bytes()).collect();
                frame.extend_from_within(..);
                let class = Class(if number % 2 == 0 { "even" } else { "odd" });
                if tx.send(class, Chunks::from(frame)).await.is_err() {
                    break;
                }
                // Reconnect after a response or when the connection closes.
                if clock.within(self.talk.every, rx.recv()).await.is_some() {
                    break;
                }
            }
        }
    }
}

async fn chatters(host: Host, members: Members, talk: Talk, story: Story) -> std::io::Result<()> {
    let now = host.clock().now().0;
    let origin = now - now % 1_000_000_000;
    let chatter = Chatter { host: host.clone(), me: members.me, talk, origin, story };
    let listener = host.net().listen(&Addr(format!("{}:1", host.name()))).await?;
    for member in members.all.iter().filter(|m| m.id != members.me) {
        drop(host.thread("talk").spawn("talk", chatter.clone().talks(member.name.clone())));
    }
    for accepted in 0.. {
        let conn = listener.accept().await?;
        let from = conn.peer()[1..].parse().expect("a node");
        let (tx, rx) = conn.split();
        drop(host.thread("hear").spawn("hear", chatter.clone().hears(from, accepted, rx, tx)));
    }
    Ok(())
}

pub fn registry(talk: Talk) -> (&'static Registry, Story) {
    let story = Story::default();
    let tells = story.clone();
    let run = move |host, members| chatters(host, members, talk, tells.clone());
    (bench::registry(run), story)
}

/// Runs the node under `faults`, asserts that the run passes, and returns the received messages and
/// the outcome.
pub fn heard(talk: Talk, hosts: u64, faults: &str, seed: u64) -> (Vec<Heard>, Outcome) {
    let (registry, story) = registry(talk);
    let outcome = Toy { hosts, ..WAITED }.outcome(registry, faults, seed);
    let story = std::mem::take(&mut *story.lock().unwrap());
    (story, outcome)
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
pub fn copies(story: &[Heard]) -> BTreeMap<(u64, u64, u64, u64), Vec<Heard>> {
    let mut out = BTreeMap::<_, Vec<Heard>>::new();
    for heard in story {
        out.entry((heard.from, heard.to, heard.dialled, heard.number)).or_default().push(*heard);
    }
    out
}

/// Returns the longest time (us) between consecutive arrivals from `from` at `to`.
pub fn longest_gap(story: &[Heard], from: u64, to: u64) -> u64 {
    let at: Vec<u64> =
        story.iter().filter(|h| (h.from, h.to) == (from, to)).map(|h| h.at).collect();
    at.windows(2).map(|w| w[1] - w[0]).max().unwrap_or(u64::MAX)
}

pub fn sent_in(
    story: &[Heard],
    (from, to): (u64, u64),
    span: (u64, u64),
) -> impl Iterator<Item = &Heard> {
    let here = move |h: &&Heard| (h.from, h.to) == (from, to) && span.0 < h.sent && h.sent < span.1;
    story.iter().filter(here)
}
