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

use host::settings::Keyword;
use host::{
    Addr, Chunks, Conn, DeliveryMode, DigestInputBuffer, Event, EventWeight, File, Host,
    InjectedBug, IoClass, Listener, Members, Mono, OpenMode, Receiver, Role, Sender,
};
use tokio::sync::Mutex;

/// An injected bug, which `--plant no_fsync` enables.
pub const NO_FSYNC: (&str, &str) =
    ("no_fsync", "a put is acknowledged without an fsync of the log");

host::settings! {
    /// The settings of a node.
    pub struct PairNodeConfig {
        /// How often the primary sends new entries, or an empty heartbeat, to the backup.
        heartbeat: Duration = "20ms", "1ms..1h";
        /// How long n1 waits without a message from the primary before it takes over. n2 waits
        /// twice as long.
        takeover: Duration = "200ms", "1ms..1h";
        /// Whether a primary acknowledges puts while its backup is unreachable.
        alone: Keyword = "yes", "yes|no";
    }
}

impl PairNodeConfig {
    /// Rejects a takeover timeout that is too short for the heartbeat interval.
    pub fn validate(&self) -> Result<(), String> {
        match self.heartbeat * 4 <= self.takeover {
            true => Ok(()),
            false => Err("`takeover` must be at least four times `heartbeat`".into()),
        }
    }
}

/// Message types and response codes. A message is a list of `u64`s that starts with one of these,
/// except for the response to `OP_REPLICATE`.
pub mod opcode {
    /// `[REPLICATE, view, first index, (view, key, value)..]` -> `[view, log length]`.
    pub const OP_REPLICATE: u64 = 1;
    /// `[PUT, key, value]` -> `[OK, version]`, `[UNKNOWN]` or `[UNAVAILABLE]`.
    pub const OP_PUT: u64 = 2;
    /// `[GET, key]` -> `[OK, version, value]`, `[NOT_FOUND]` or `[UNAVAILABLE]`.
    pub const OP_GET: u64 = 3;
    /// The request succeeded.
    pub const STATUS_OK: u64 = 4;
    /// The put may or may not take effect.
    pub const STATUS_UNKNOWN: u64 = 5;
    /// This node cannot serve the request now. The client should try the other node.
    pub const STATUS_UNAVAILABLE: u64 = 6;
    /// The key does not exist.
    pub const STATUS_NOT_FOUND: u64 = 7;
}

/// The events that a node emits for checks, fault triggers and the timeline.
#[derive(Debug)]
pub enum PairEvent {
    /// The node became the primary of `view`.
    BecamePrimary { view: u64 },
    /// The node became the backup in `view`.
    BecameBackup { view: u64 },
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
            PairEvent::BecamePrimary { .. } => "took_over",
            PairEvent::BecameBackup { .. } => "backs_up",
            PairEvent::Acked { .. } => "put_acked",
        }
    }
    fn text(&self) -> String {
        match self {
            PairEvent::BecamePrimary { view } => format!("primary, view {view}"),
            PairEvent::BecameBackup { view } => format!("backup, view {view}"),
            PairEvent::Acked { view, index } => format!("acknowledges entry {index}, view {view}"),
        }
    }
    fn facts(&self, fields: &mut DigestInputBuffer<'_>) {
        match self {
            PairEvent::BecamePrimary { view } | PairEvent::BecameBackup { view } => {
                fields.num(*view)
            }
            PairEvent::Acked { view, index } => fields.num(*view).num(*index),
        };
    }
    fn weight(&self) -> EventWeight {
        match self {
            PairEvent::Acked { .. } => EventWeight::Detail,
            _ => EventWeight::Story,
        }
    }
    fn role(&self) -> Option<Role> {
        match self {
            PairEvent::BecamePrimary { .. } => Some(Role { word: "leader", mark: 'L' }),
            PairEvent::BecameBackup { .. } => Some(Role { word: "follower", mark: '.' }),
            PairEvent::Acked { .. } => None,
        }
    }
}

const LOG_IO_CLASS: IoClass = IoClass("log");
const PEER_IO_CLASS: IoClass = IoClass("ship");
const CLIENT_IO_CLASS: IoClass = IoClass("client");
/// The size of a log record: view, key, value, and a checksum that detects torn writes.
const RECORD_SIZE: u64 = 32;
/// The reserved key of the entry that a new primary appends at the start of its view.
const VIEW_MARKER_KEY: u64 = u64::MAX;

/// A log entry: `[view, key, value]`.
type LogEntry = [u64; 3];

struct ReplicaState {
    log_file: File,
    /// The entries that are durable in `log_file`.
    log: Vec<LogEntry>,
    /// The highest view that this node has seen.
    view: u64,
    is_primary: bool,
    /// When this node last received a message from the primary.
    last_primary_contact: Mono,
    peer_conn: Option<(Sender, Receiver)>,
    /// The number of entries that the backup has fsynced, or `None` while it is unreachable.
    backup_log_len: Option<u64>,
}

struct PairNode {
    host: Host,
    config: PairNodeConfig,
    id: u64,
    peer_addr: Addr,
    state: Mutex<ReplicaState>,
}

/// Runs one node of the pair. It is called at boot, and again with the same disk after every crash.
pub async fn run_node(host: Host, config: PairNodeConfig, members: Members) -> io::Result<()> {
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
    let (log_file, log) = recover_log(&host).await?;
    let view = log.last().map_or(0, |e| e[0]);
    let last_primary_contact = host.clock().now();
    let state = ReplicaState {
        log_file,
        log,
        view,
        is_primary: false,
        last_primary_contact,
        peer_conn: None,
        backup_log_len: None,
    };
    let peers = host.net().listen(&me.peer_addr).await?;
    let clients = host.net().listen(&me.client_addr).await?;
    let id = me.id;
    let peer_addr = peer.peer_addr.clone();
    let heartbeat = config.heartbeat;
    let node =
        Arc::new(PairNode { host: host.clone(), config, id, peer_addr, state: Mutex::new(state) });
    host.thread("pair").spawn("from_peer", accept_connections(node.clone(), peers));
    host.thread("pair").spawn("from_clients", accept_connections(node.clone(), clients));
    while host.clock().timeout(heartbeat, host.stopping()).await.is_none() {
        node.tick().await?;
    }
    Ok(())
}

/// Reads the log up to the first record with a bad checksum, and truncates the file there.
async fn recover_log(host: &Host) -> io::Result<(File, Vec<LogEntry>)> {
    let file = host.disk().open("log", OpenMode::CreateIfMissing).await?;
    host.disk().sync_dir().await?;
    let numbers = decode_u64s(&file.read_at(0, file.len().await?).await?);
    let (records, _) = numbers.as_chunks::<4>();
    let valid = records.iter().map_while(|r| (r[3] == checksum(r)).then_some([r[0], r[1], r[2]]));
    let log: Vec<LogEntry> = valid.collect();
    file.truncate(log.len() as u64 * RECORD_SIZE).await?;
    file.sync(LOG_IO_CLASS).await?;
    Ok((file, log))
}

async fn accept_connections(node: Arc<PairNode>, listener: Listener) {
    loop {
        match listener.accept().await {
            Ok(conn) => {
                let serving = node.clone();
                node.host.thread("pair").spawn("serve", async move {
                    // Ignore errors: if the connection breaks, the other end reconnects.
                    let _ = serving.serve_connection(conn).await;
                });
            }
            Err(_) => node.host.clock().sleep(node.config.heartbeat).await,
        }
    }
}

impl PairNode {
    async fn serve_connection(&self, conn: Conn) -> io::Result<()> {
        let (mut tx, mut rx) = conn.split();
        while let Some(message) = rx.recv().await? {
            let response = match &decode_u64s(&message)[..] {
                [opcode::OP_REPLICATE, view, first, entries @ ..] => {
                    self.handle_replicate(*view, *first, entries).await?
                }
                [opcode::OP_PUT, key, value] => self.put(*key, *value).await?,
                [opcode::OP_GET, key] => self.get(*key).await,
                _ => return Err(io::ErrorKind::InvalidData.into()),
            };
            tx.send(CLIENT_IO_CLASS, encode_u64s(&response)).await?;
        }
        Ok(())
    }

    /// Appends a put to the local log, replicates it to the backup, and returns the response.
    async fn put(&self, key: u64, value: u64) -> io::Result<Vec<u64>> {
        let mut state = self.state.lock().await;
        let alone = self.config.alone.0 == "yes";
        if !state.is_primary || (state.backup_log_len.is_none() && !alone) {
            return Ok(vec![opcode::STATUS_UNAVAILABLE]);
        }
        let view = state.view;
        self.append_entries(&mut state, &[[view, key, value]]).await?;
        let index = state.log.len() as u64;
        if state.backup_log_len.is_some() {
            self.replicate(&mut state).await;
        }
        if state.is_primary
            && (state.backup_log_len == Some(index) || (state.backup_log_len.is_none() && alone))
        {
            self.host.emit(PairEvent::Acked { view, index });
            return Ok(vec![opcode::STATUS_OK, index]);
        }
        Ok(vec![opcode::STATUS_UNKNOWN])
    }

    async fn get(&self, key: u64) -> Vec<u64> {
        let state = self.state.lock().await;
        let newest = state.log.iter().rposition(|e| e[1] == key);
        match newest {
            _ if !state.is_primary => vec![opcode::STATUS_UNAVAILABLE],
            Some(position) => vec![opcode::STATUS_OK, position as u64 + 1, state.log[position][2]],
            None => vec![opcode::STATUS_NOT_FOUND],
        }
    }

    /// Runs once per heartbeat interval. A backup takes over if its timeout has expired, and a
    /// primary replicates its log.
    async fn tick(&self) -> io::Result<()> {
        let mut state = self.state.lock().await;
        let since_contact = self.host.clock().now().since(state.last_primary_contact);
        if !state.is_primary && since_contact > self.config.takeover * self.id as u32 {
            // n1 leads the odd views, n2 the even ones.
            state.view += if (state.view + 1) % 2 == self.id % 2 { 1 } else { 2 };
            (state.is_primary, state.peer_conn, state.backup_log_len) = (true, None, None);
            let view = state.view;
            self.append_entries(&mut state, &[[view, VIEW_MARKER_KEY, 0]]).await?;
            self.host.emit(PairEvent::BecamePrimary { view });
        }
        if state.is_primary {
            self.replicate(&mut state).await;
        }
        Ok(())
    }

    /// Sends the backup its missing entries, until it is up to date or stops responding.
    async fn replicate(&self, state: &mut ReplicaState) {
        loop {
            let first = state.backup_log_len.unwrap_or(0);
            let mut message = vec![opcode::OP_REPLICATE, state.view, first + 1];
            message.extend(state.log[first as usize..].as_flattened());
            let timeout = self.config.takeover / 2;
            match self.host.clock().timeout(timeout, self.call_backup(state, &message)).await {
                Some(Ok((view, _))) if view > state.view => return self.step_down(state, view),
                Some(Ok((_, backup_len))) => state.backup_log_len = Some(backup_len),
                _ => {
                    (state.peer_conn, state.backup_log_len) = (None, None);
                    return;
                }
            }
            if state.backup_log_len == Some(state.log.len() as u64) {
                return;
            }
        }
    }

    async fn call_backup(
        &self,
        state: &mut ReplicaState,
        message: &[u64],
    ) -> io::Result<(u64, u64)> {
        let (mut tx, mut rx) = match state.peer_conn.take() {
            Some(conn) => conn,
            None => {
                let timeout = self.config.takeover / 2;
                self.host.net().dial(&self.peer_addr, timeout, DeliveryMode::Stream).await?.split()
            }
        };
        tx.send(PEER_IO_CLASS, encode_u64s(message)).await?;
        let response = rx.recv().await?.ok_or(io::ErrorKind::UnexpectedEof)?;
        state.peer_conn = Some((tx, rx));
        match decode_u64s(&response)[..] {
            [view, backup_len] if backup_len <= state.log.len() as u64 => Ok((view, backup_len)),
            _ => Err(io::ErrorKind::InvalidData.into()),
        }
    }

    fn step_down(&self, state: &mut ReplicaState, view: u64) {
        if state.is_primary || view > state.view {
            self.host.emit(PairEvent::BecameBackup { view });
        }
        (state.is_primary, state.view, state.last_primary_contact) =
            (false, view, self.host.clock().now());
    }

    /// Handles a `OP_REPLICATE` message on the backup. If the local log ends in a different view,
    /// the primary's log replaces all of it.
    async fn handle_replicate(
        &self,
        view: u64,
        first: u64,
        payload: &[u64],
    ) -> io::Result<Vec<u64>> {
        let mut state = self.state.lock().await;
        if view < state.view {
            return Ok(vec![state.view, 0]);
        }
        self.step_down(&mut state, view);
        let (entries, _) = payload.as_chunks::<3>();
        let log_len = state.log.len() as u64;
        let same_view = state.log.last().is_some_and(|e| e[0] == view);
        match first.checked_sub(1) {
            Some(0) if !same_view => self.replace_log(&mut state, entries).await?,
            Some(prev_index) if same_view && prev_index <= log_len => {
                let duplicates = ((log_len - prev_index) as usize).min(entries.len());
                self.append_entries(&mut state, &entries[duplicates..]).await?;
            }
            _ => return Ok(vec![view, if same_view { log_len } else { 0 }]),
        }
        Ok(vec![view, state.log.len() as u64])
    }

    async fn append_entries(
        &self,
        state: &mut ReplicaState,
        entries: &[LogEntry],
    ) -> io::Result<()> {
        if !entries.is_empty() {
            state.log_file.append(LOG_IO_CLASS, encode_records(entries)).await?;
            if !self.host.is_bug_enabled(InjectedBug(NO_FSYNC.0)) {
                state.log_file.sync(LOG_IO_CLASS).await?;
            }
            state.log.extend(entries);
        }
        Ok(())
    }

    /// Atomically replaces the log with `entries`.
    async fn replace_log(&self, state: &mut ReplicaState, entries: &[LogEntry]) -> io::Result<()> {
        let disk = self.host.disk();
        let file = disk.open("log.new", OpenMode::Fresh).await?;
        file.append(LOG_IO_CLASS, encode_records(entries)).await?;
        file.sync(LOG_IO_CLASS).await?;
        disk.rename("log.new", "log").await?;
        disk.sync_dir().await?;
        (state.log_file, state.log) = (file, entries.to_vec());
        Ok(())
    }
}

fn checksum(record: &[u64]) -> u64 {
    record[..3].iter().fold(0x5bd1_e995, |sum, n| (sum ^ n).wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

fn encode_records(entries: &[LogEntry]) -> Chunks {
    let fields: Vec<u64> = entries.iter().flat_map(|e| [e[0], e[1], e[2], checksum(e)]).collect();
    encode_u64s(&fields)
}

/// Encodes integers as little-endian bytes.
pub fn encode_u64s(numbers: &[u64]) -> Chunks {
    numbers.iter().flat_map(|n| n.to_le_bytes()).collect::<Vec<u8>>().into()
}

/// Decodes little-endian integers, ignoring any trailing bytes.
pub fn decode_u64s(bytes: &Chunks) -> Vec<u64> {
    let flat = bytes.to_bytes();
    let (words, _) = flat.as_chunks::<8>();
    words.iter().map(|w| u64::from_le_bytes(*w)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn torn_record_fails_its_checksum() {
        let whole = decode_u64s(&encode_records(&[[1, VIEW_MARKER_KEY, 0], [1, 7, 9]]));
        let count_valid = |words: &[u64]| {
            words.as_chunks::<4>().0.iter().take_while(|&r| r[3] == checksum(r)).count()
        };
        assert_eq!(count_valid(&whole), 2);
        assert_eq!(count_valid(&whole[..7]), 1, "the last record is truncated");
        let mut zeroes = whole.clone();
        zeroes[4..].fill(0);
        assert_eq!(count_valid(&zeroes), 1, "the last record was never written");
    }

    #[test]
    fn takeover_must_be_at_least_four_heartbeats() {
        let mut config = PairNodeConfig::default();
        assert!(config.validate().is_ok());
        config.takeover = config.heartbeat * 3;
        assert!(config.validate().is_err());
    }
}
