//! The system under test: a key-value store with a primary and a backup. The primary accepts puts,
//! replicates its log to the backup, and acknowledges a put once both have fsynced it. A backup
//! that stops receiving messages takes over in a new view. n1 leads the odd views and n2 the even
//! ones, and the higher view wins when the nodes reconnect.
//!
//! A node cannot distinguish a dead peer from an unreachable one. With `alone = "yes"`, both sides
//! of a partition therefore acknowledge puts. That is split brain, which the `one_primary` check
//! detects. With `alone = "no"`, a put needs both disks, so there can be two primaries but neither
//! acknowledges anything. That is safe, but the store is unavailable while either node is down or
//! unreachable. To be both safe and available, a system needs three nodes and a majority.
//!
//! All I/O goes through `host`, so this file also runs unchanged on real sockets and disks.
//!
//! Not supported: log compaction, values other than integers, and concurrent puts.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use host::settings::Word;
use host::{
    Addr, Chunks, Class, Conn, Event, Facts, File, Host, Listener, Members, Mono, OpenMode,
    Receiver, Role, Sender, Style, Weight,
};
use tokio::sync::Mutex;

host::settings! {
    /// The settings of a node.
    pub struct Config {
        /// How often the primary sends new entries, or an empty heartbeat, to the backup.
        heartbeat: Duration = "20ms", "1ms..1h";
        /// How long n1 waits without a message from the primary before it takes over. n2 waits
        /// twice as long.
        takeover: Duration = "200ms", "1ms..1h";
        /// Whether a primary acknowledges puts while its backup is unreachable.
        alone: Word = "yes", "yes|no";
    }
}

impl Config {
    /// Rejects a takeover timeout that is too short for the heartbeat interval.
    pub fn validate(&self) -> Result<(), String> {
        match self.heartbeat * 4 <= self.takeover {
            true => Ok(()),
            false => Err("`takeover` must be at least four times `heartbeat`".into()),
        }
    }
}

/// Message types and response codes. A message is a list of `u64`s that starts with one of these,
/// except for the response to `REPLICATE`.
pub mod verb {
    /// `[REPLICATE, view, first index, (view, key, value)..]` -> `[view, log length]`.
    pub const SHIP: u64 = 1;
    /// `[PUT, key, value]` -> `[OK, version]`, `[UNKNOWN]` or `[UNAVAILABLE]`.
    pub const PUT: u64 = 2;
    /// `[GET, key]` -> `[OK, version, value]`, `[NOT_FOUND]` or `[UNAVAILABLE]`.
    pub const GET: u64 = 3;
    /// The request succeeded.
    pub const DONE: u64 = 4;
    /// The put may or may not take effect.
    pub const UNKNOWN: u64 = 5;
    /// This node cannot serve the request now. The client should try the other node.
    pub const ELSEWHERE: u64 = 6;
    /// The key does not exist.
    pub const MISSING: u64 = 7;
}

/// The events that a node emits for checks, fault triggers and the timeline.
#[derive(Debug)]
pub enum PairEvent {
    /// The node became the primary of `view`.
    Primary { view: u64 },
    /// The node became the backup in `view`.
    Backup { view: u64 },
    /// The node acknowledged the put at log position `index` to a client.
    Acked { view: u64, index: u64 },
}

impl PairEvent {
    /// The event names, which fault triggers can refer to.
    pub const WORDS: &'static [&'static str] = &["took_over", "backs_up", "put_acked"];
}

impl Event for PairEvent {
    fn source(&self) -> &'static str {
        "pair"
    }
    fn word(&self) -> &'static str {
        match self {
            PairEvent::Primary { .. } => "took_over",
            PairEvent::Backup { .. } => "backs_up",
            PairEvent::Acked { .. } => "put_acked",
        }
    }
    fn text(&self) -> String {
        match self {
            PairEvent::Primary { view } => format!("primary, view {view}"),
            PairEvent::Backup { view } => format!("backup, view {view}"),
            PairEvent::Acked { view, index } => format!("acknowledges entry {index}, view {view}"),
        }
    }
    fn facts(&self, facts: &mut Facts<'_>) {
        match self {
            PairEvent::Primary { view } | PairEvent::Backup { view } => facts.num(*view),
            PairEvent::Acked { view, index } => facts.num(*view).num(*index),
        };
    }
    fn weight(&self) -> Weight {
        match self {
            PairEvent::Acked { .. } => Weight::Detail,
            _ => Weight::Story,
        }
    }
    fn role(&self) -> Option<Role> {
        match self {
            PairEvent::Primary { .. } => Some(Role { word: "leader", mark: 'L' }),
            PairEvent::Backup { .. } => Some(Role { word: "follower", mark: '.' }),
            PairEvent::Acked { .. } => None,
        }
    }
}

const LOG: Class = Class("log");
const PEER: Class = Class("ship");
const CLIENT: Class = Class("client");
/// The size of a log record: view, key, value, and a checksum that detects torn writes.
const RECORD: u64 = 32;
/// The reserved key of the entry that a new primary appends at the start of its view.
const BEGINS: u64 = u64::MAX;

/// A log entry: `[view, key, value]`.
type Entry = [u64; 3];

struct State {
    file: File,
    /// The entries that are durable in `file`.
    log: Vec<Entry>,
    /// The highest view that this node has seen.
    view: u64,
    primary: bool,
    /// When this node last received a message from the primary.
    heard: Mono,
    link: Option<(Sender, Receiver)>,
    /// The number of entries that the backup has fsynced, or `None` while it is unreachable.
    shipped: Option<u64>,
}

struct Node {
    host: Host,
    config: Config,
    me: u64,
    peer: Addr,
    state: Mutex<State>,
}

/// Runs one node of the pair. It is called at boot, and again with the same disk after every crash.
pub async fn run(host: Host, config: Config, members: Members) -> io::Result<()> {
    let (me, peer) = match &members.all[..] {
        [one, two] if members.me == one.id => (one, two),
        [one, two] if members.me == two.id => (two, one),
        _ => {
            return Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                "this system needs exactly two hosts",
            ));
        }
    };
    let (file, log) = recover(&host).await?;
    let view = log.last().map_or(0, |e| e[0]);
    let heard = host.clock().now();
    let state = State { file, log, view, primary: false, heard, link: None, shipped: None };
    let peers = host.net().listen(&me.peer_addr).await?;
    let clients = host.net().listen(&me.client_addr).await?;
    let me = me.id;
    let peer = peer.peer_addr.clone();
    let beat = config.heartbeat;
    let node = Arc::new(Node { host: host.clone(), config, me, peer, state: Mutex::new(state) });
    host.thread("pair").spawn("from_peer", accept(node.clone(), peers));
    host.thread("pair").spawn("from_clients", accept(node.clone(), clients));
    while host.clock().within(beat, host.stopping()).await.is_none() {
        node.tick().await?;
    }
    Ok(())
}

/// Reads the log up to the first record with a bad checksum, and truncates the file there.
async fn recover(host: &Host) -> io::Result<(File, Vec<Entry>)> {
    let file = host.disk().open("log", OpenMode::CreateIfMissing).await?;
    host.disk().sync_dir().await?;
    let numbers = numbers(&file.read_at(0, file.len().await?).await?);
    let whole =
        numbers.chunks_exact(4).map_while(|r| (r[3] == sum(r)).then_some([r[0], r[1], r[2]]));
    let log: Vec<Entry> = whole.collect();
    file.truncate(log.len() as u64 * RECORD).await?;
    file.sync(LOG).await?;
    Ok((file, log))
}

async fn accept(node: Arc<Node>, listener: Listener) {
    loop {
        match listener.accept().await {
            Ok(conn) => {
                let serving = node.clone();
                node.host.thread("pair").spawn("serve", async move {
                    // Ignore errors: if the connection breaks, the other end reconnects.
                    let _ = serving.serve(conn).await;
                });
            }
            Err(_) => node.host.clock().sleep(node.config.heartbeat).await,
        }
    }
}

impl Node {
    async fn serve(&self, conn: Conn) -> io::Result<()> {
        let (mut tx, mut rx) = conn.split();
        while let Some(message) = rx.recv().await? {
            let answer = match &numbers(&message)[..] {
                [verb::SHIP, view, first, entries @ ..] => {
                    self.follow(*view, *first, entries).await?
                }
                [verb::PUT, key, value] => self.put(*key, *value).await?,
                [verb::GET, key] => self.get(*key).await,
                _ => return Err(io::ErrorKind::InvalidData.into()),
            };
            tx.send(CLIENT, frame(&answer)).await?;
        }
        Ok(())
    }

    /// Appends a put to the local log, replicates it to the backup, and returns the response.
    async fn put(&self, key: u64, value: u64) -> io::Result<Vec<u64>> {
        let mut state = self.state.lock().await;
        let alone = self.config.alone.0 == "yes";
        if !state.primary || (state.shipped.is_none() && !alone) {
            return Ok(vec![verb::ELSEWHERE]);
        }
        let view = state.view;
        self.append(&mut state, &[[view, key, value]]).await?;
        let index = state.log.len() as u64;
        if state.shipped.is_some() {
            self.ship(&mut state).await;
        }
        if state.primary && (state.shipped == Some(index) || (state.shipped.is_none() && alone)) {
            self.host.emit(PairEvent::Acked { view, index });
            return Ok(vec![verb::DONE, index]);
        }
        Ok(vec![verb::UNKNOWN])
    }

    async fn get(&self, key: u64) -> Vec<u64> {
        let state = self.state.lock().await;
        let newest = state.log.iter().rposition(|e| e[1] == key);
        match newest {
            _ if !state.primary => vec![verb::ELSEWHERE],
            Some(at) => vec![verb::DONE, at as u64 + 1, state.log[at][2]],
            None => vec![verb::MISSING],
        }
    }

    /// Runs once per heartbeat interval. A backup takes over if its timeout has expired, and a
    /// primary replicates its log.
    async fn tick(&self) -> io::Result<()> {
        let mut state = self.state.lock().await;
        let silent = self.host.clock().now().since(state.heard);
        if !state.primary && silent > self.config.takeover * self.me as u32 {
            // n1 leads the odd views, n2 the even ones.
            state.view += if (state.view + 1) % 2 == self.me % 2 { 1 } else { 2 };
            (state.primary, state.link, state.shipped) = (true, None, None);
            let view = state.view;
            self.append(&mut state, &[[view, BEGINS, 0]]).await?;
            self.host.emit(PairEvent::Primary { view });
        }
        if state.primary {
            self.ship(&mut state).await;
        }
        Ok(())
    }

    /// Sends the backup its missing entries, until it is up to date or stops responding.
    async fn ship(&self, state: &mut State) {
        loop {
            let first = state.shipped.unwrap_or(0);
            let mut message = vec![verb::SHIP, state.view, first + 1];
            message.extend(state.log[first as usize..].as_flattened());
            let patience = self.config.takeover / 2;
            match self.host.clock().within(patience, self.ask(state, &message)).await {
                Some(Ok((view, _))) if view > state.view => return self.step_down(state, view),
                Some(Ok((_, has))) => state.shipped = Some(has),
                _ => {
                    (state.link, state.shipped) = (None, None);
                    return;
                }
            }
            if state.shipped == Some(state.log.len() as u64) {
                return;
            }
        }
    }

    async fn ask(&self, state: &mut State, message: &[u64]) -> io::Result<(u64, u64)> {
        let (mut tx, mut rx) = match state.link.take() {
            Some(link) => link,
            None => {
                let within = self.config.takeover / 2;
                self.host.net().dial(&self.peer, within, Style::Stream).await?.split()
            }
        };
        tx.send(PEER, frame(message)).await?;
        let answer = rx.recv().await?.ok_or(io::ErrorKind::UnexpectedEof)?;
        state.link = Some((tx, rx));
        match numbers(&answer)[..] {
            [view, has] if has <= state.log.len() as u64 => Ok((view, has)),
            _ => Err(io::ErrorKind::InvalidData.into()),
        }
    }

    fn step_down(&self, state: &mut State, view: u64) {
        if state.primary || view > state.view {
            self.host.emit(PairEvent::Backup { view });
        }
        (state.primary, state.view, state.heard) = (false, view, self.host.clock().now());
    }

    /// Handles a `REPLICATE` message on the backup. If the local log ends in a different view, the
    /// primary's log replaces all of it.
    async fn follow(&self, view: u64, first: u64, words: &[u64]) -> io::Result<Vec<u64>> {
        let mut state = self.state.lock().await;
        if view < state.view {
            return Ok(vec![state.view, 0]);
        }
        self.step_down(&mut state, view);
        let (entries, _) = words.as_chunks::<3>();
        let has = state.log.len() as u64;
        let same = state.log.last().is_some_and(|e| e[0] == view);
        match first.checked_sub(1) {
            Some(0) if !same => self.replace(&mut state, entries).await?,
            Some(before) if same && before <= has => {
                let known = ((has - before) as usize).min(entries.len());
                self.append(&mut state, &entries[known..]).await?;
            }
            _ => return Ok(vec![view, if same { has } else { 0 }]),
        }
        Ok(vec![view, state.log.len() as u64])
    }

    async fn append(&self, state: &mut State, entries: &[Entry]) -> io::Result<()> {
        if !entries.is_empty() {
            state.file.append(LOG, records(entries)).await?;
            state.file.sync(LOG).await?;
            state.log.extend(entries);
        }
        Ok(())
    }

    /// Atomically replaces the log with `entries`.
    async fn replace(&self, state: &mut State, entries: &[Entry]) -> io::Result<()> {
        let disk = self.host.disk();
        let file = disk.open("log.new", OpenMode::Fresh).await?;
        file.append(LOG, records(entries)).await?;
        file.sync(LOG).await?;
        disk.rename("log.new", "log").await?;
        disk.sync_dir().await?;
        (state.file, state.log) = (file, entries.to_vec());
        Ok(())
    }
}

fn sum(record: &[u64]) -> u64 {
    record[..3].iter().fold(0x5bd1_e995, |sum, n| (sum ^ n).wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

fn records(entries: &[Entry]) -> Chunks {
    let words: Vec<u64> = entries.iter().flat_map(|e| [e[0], e[1], e[2], sum(e)]).collect();
    frame(&words)
}

/// Encodes integers as little-endian bytes.
pub fn frame(words: &[u64]) -> Chunks {
    words.iter().flat_map(|n| n.to_le_bytes()).collect::<Vec<u8>>().into()
}

/// Decodes little-endian integers, ignoring any trailing bytes.
pub fn numbers(bytes: &Chunks) -> Vec<u64> {
    let flat = bytes.to_bytes();
    let (words, _) = flat.as_chunks::<8>();
    words.iter().map(|w| u64::from_le_bytes(*w)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn torn_record_fails_its_checksum() {
        let whole = numbers(&records(&[[1, BEGINS, 0], [1, 7, 9]]));
        let adds_up = |words: &[u64]| {
            words.chunks_exact(4).map_while(|r| (r[3] == sum(r)).then_some(())).count()
        };
        assert_eq!(adds_up(&whole), 2);
        assert_eq!(adds_up(&whole[..7]), 1, "the last record is truncated");
        let mut zeroes = whole.clone();
        zeroes[4..].fill(0);
        assert_eq!(adds_up(&zeroes), 1, "the last record was never written");
    }

    #[test]
    fn takeover_must_be_at_least_four_heartbeats() {
        let mut config = Config::default();
        assert!(config.validate().is_ok());
        config.takeover = config.heartbeat * 3;
        assert!(config.validate().is_err());
    }
}
