//! The operator's Raft settings. Timing settings use Raft's terms (heartbeat, election timeout),
//! and sizes bound the data in flight. The `*_thread` settings assign work to named threads, which
//! determines whether a snapshot can starve heartbeats. `validate` checks constraints between
//! settings, and the macro checks the range of each one. An application that runs several drivers
//! in one node gives their threads its own names.
//!
//! Not supported: election priorities. Membership changes are requests to the leader (see
//! `members`), not settings.

use std::time::Duration;

use host::Invalid;
use host::settings::{Keyword, SettingField, Settings};
use host::unit::{DurationRange, Ratio, Size, nanos};

host::settings! {
    /// When a candidate sends its vote requests.
    pub enum VoteRequestTiming { Durable = "durable", AtOnce = "at_once" }

    /// When a member that started with an empty disk may vote.
    pub enum EmptyDiskVoting { AtOnce = "at_once", CaughtUp = "caught_up" }

    /// When a follower responds to heartbeats.
    pub enum HeartbeatResponseTiming { InOrder = "in_order", AtOnce = "at_once" }

    /// What restarts an election timer.
    pub enum TimerRestarts { NewTerm = "new_term", VoteGranted = "vote_granted" }

    /// How a leader confirms its leadership before serving a read.
    pub enum ReadMode { Index = "index", Lease = "lease" }

    /// How to handle ticks that were missed while the thread was blocked.
    pub enum MissedTicks { Deliver = "deliver", Drop = "drop" }

    /// When a follower learns that an entry is committed.
    pub enum CommitNoticeTiming { AtOnce = "at_once", WithNext = "with_next" }

    /// How peers exchange messages.
    pub enum Transport { Stream = "stream", Request = "request" }

    /// Which WAL segments a flush fsyncs.
    pub enum WalSyncScope { Segment = "segment", Kept = "kept" }

    /// When nodes take snapshots.
    pub enum SnapshotStaggering { Own = "own", Equal = "equal" }

    /// Whether a snapshot contains the full state or only changes.
    pub enum SnapshotMode { Full = "full", Incremental = "incremental" }

    /// How a snapshot is buffered in memory while it is written or restored.
    pub enum SnapshotBuffering { Streamed = "streamed", Whole = "whole" }

    /// Settings for elections, replication, the write-ahead log and snapshots.
    pub struct Config {
        /// The number of hosts that are voters initially, in order of id; 0 means all. The other
        /// hosts belong to no group until they are added. Must be the same on all hosts.
        voters: u64 = "0", "0..64";
        /// The interval between a leader's heartbeats; 0 means half the minimum election timeout.
        heartbeat: Duration = "75ms", "0ns..1h";
        /// How long a follower waits without a message from a leader before it campaigns. Each
        /// timeout is sampled from this range.
        election_timeout: DurationRange = "150ms..300ms", "2ms..2h";
        /// Raft's unit of time. All timeouts are rounded down to a multiple of it.
        tick: Duration = "1ms", "100us..10s";
        /// Use pre-vote: check that an election can be won before starting a new term.
        pre_vote: bool = "on";
        /// Whether a candidate requests votes once its own vote is durable (`durable`) or
        /// immediately (`at_once`). In both cases it becomes leader only after its own vote is
        /// durable.
        vote_request: VoteRequestTiming = "durable";
        /// Whether a member that starts with an empty disk votes immediately (`at_once`). With
        /// `caught_up`, until a leader has brought it up to date, it does not vote for a candidate
        /// with a non-empty log and does not campaign with a partial log.
        empty_votes: EmptyDiskVoting = "at_once";
        /// When a follower responds to heartbeats. With `in_order` it waits for earlier writes to
        /// reach its disk, so a node that cannot write soon stops counting as a follower. With
        /// `at_once` it waits only for the term to be durable.
        heartbeat_answer: HeartbeatResponseTiming = "in_order";
        /// A message from the leader, granting a vote and starting a campaign always restart the
        /// election timer. With `new_term`, so do any new term and a lost election, as in raft-rs.
        /// With `vote_granted`, nothing else does, as in the Raft paper.
        timer_restarts: TimerRestarts = "new_term";
        /// A leader steps down if it has no contact with a majority for the minimum election
        /// timeout.
        check_quorum: bool = "on";
        /// How a leader confirms its leadership before serving a read: by contacting a majority
        /// each time (`index`), or by holding a lease that heartbeats extend (`lease`).
        reads: ReadMode = "index";
        /// The maximum clock drift between any two hosts. Leases are shortened by this fraction.
        lease_drift: Ratio = "1%", "0%..50%";
        /// How many missed ticks a node processes after its thread was blocked: all of them, up to
        /// 20 maximum election timeouts (`deliver`), or one (`drop`).
        missed_ticks: MissedTicks = "deliver";
        /// Whether a leader sends a new commit index to followers immediately in a separate message
        /// (`at_once`), or with the next append or heartbeat (`with_next`).
        commit_notice: CommitNoticeTiming = "at_once";
        /// Whether peers exchange one-way streams of messages (`stream`), or one acknowledged
        /// request at a time (`request`).
        transport: Transport = "stream";
        /// With `transport = "request"`, how long to wait for a response before closing the
        /// connection; 0 means half the maximum election timeout.
        rpc_timeout: Duration = "0ns", "0ns..1h";
        /// A leader resends entries that are not acknowledged within this time; 0 means that it
        /// waits as long as the connection is up.
        append_timeout: Duration = "0ns", "0ns..1h";
        /// A leader gives up leadership if its disk makes no progress for this long while a
        /// majority commits without it; 0 means the maximum election timeout plus `flush_interval`.
        disk_patience: Duration = "0ns", "0ns..1h";
        /// The maximum size of a request or stream frame from a peer. A larger one closes the
        /// connection without a response; 0 means no limit.
        body_limit: Size = "0B", "0B..1TB";
        /// The timeout for connecting to a peer.
        dial_timeout: Duration = "200ms", "1ms..1min";
        /// A connection to a peer is closed and reopened if the peer acknowledges none of the sent
        /// data for this long; 0 means twice the maximum election timeout, but at least one second.
        link_timeout: Duration = "0ns", "0ns..1h";
        /// The maximum number of proposals and reads pending at a leader, including those whose
        /// clients have given up. Their total size is limited to 32 KiB times this number (64 MiB
        /// by default), plus one proposal of any size. Further requests are rejected.
        max_waiters: u64 = "2048", "1..1000000000";
        /// The maximum unacknowledged log bytes in flight from a leader to one follower.
        max_inflight: Size = "4MB", "1KB..1GB";
        /// The maximum log bytes in one append message. A single larger entry is still sent.
        max_append: Size = "1MB", "1KB..64MB";
        /// Size at which a new log segment file begins.
        wal_segment: Size = "8MiB", "4KiB..1TiB";
        /// Entries are fsynced at multiples of this interval since boot; 0 means as soon as
        /// anything is waiting for an fsync. Votes, terms and snapshot records are fsynced without
        /// waiting for the interval.
        flush_interval: Duration = "0ns", "0ns..1h";
        /// Log batches that are waiting for the disk share one fsync. If off, each batch has its
        /// own.
        group_commit: bool = "on";
        /// The leader and followers count an entry as stored only after it is fsynced. If off, it
        /// counts as soon as it is written, so a power loss can lose entries that a majority
        /// acknowledged.
        ack_waits_flush: bool = "on";
        /// Whether a flush fsyncs only the segment that it wrote (`segment`), or every retained
        /// segment (`kept`), as do stores that keep all segments memory-mapped.
        wal_sync: WalSyncScope = "segment";
        /// The number of entries applied between two snapshots.
        snapshot_every: u64 = "10000", "1..1000000000";
        /// Whether each node takes snapshots at its own random offset (`own`), or all nodes at the
        /// same log indices (`equal`).
        snapshot_phase: SnapshotStaggering = "own";
        /// Whether a snapshot contains the full state (`full`) or the changes since the previous
        /// snapshot (`incremental`). With `incremental`, a full snapshot is taken only when the
        /// accumulated changes are larger than the last full one.
        snapshot_kind: SnapshotMode = "full";
        /// Whether a snapshot is written through a small buffer (`streamed`), or first serialised
        /// into a single buffer that doubles as it fills (`whole`).
        snapshot_form: SnapshotBuffering = "streamed";
        /// Whether a snapshot is restored through a small buffer (`streamed`), or first read into a
        /// single buffer (`whole`).
        restore_form: SnapshotBuffering = "streamed";
        /// Keep applying entries while a snapshot is being written. If off, they wait until it is
        /// written.
        apply_during_snapshot: bool = "on";
        /// Run a full garbage collection after each snapshot is written.
        collect_after_snapshot: bool = "off";
        /// The number of entries before a snapshot that stay in memory, so that a slow follower can
        /// catch up without a snapshot.
        keep_entries: u64 = "500", "0..1000000000";
        /// A snapshot transfer is aborted if it makes no progress for this long, or once its
        /// receiver has restarted.
        snapshot_stall: Duration = "10s", "10ms..1h";
        /// The thread that runs the consensus loop and the connections to peers.
        raft_thread: Keyword = "raft", "raft|wal|apply|snapshot";
        /// The thread that writes the log.
        wal_thread: Keyword = "wal", "raft|wal|apply|snapshot";
        /// The thread that applies committed entries to the state machine.
        apply_thread: Keyword = "apply", "raft|wal|apply|snapshot";
        /// The thread that serialises snapshots. It is blocked during serialisation.
        snapshot_thread: Keyword = "snapshot", "raft|wal|apply|snapshot";
    }
}

/// An application's own settings, in addition to the Raft settings.
pub trait AppSettings: Settings {
    /// Checks constraints that the range of a single setting cannot express.
    fn validate(&self) -> Result<(), String> {
        Ok(())
    }
}

/// All settings of a node built on this driver. They form one flat list of keys, because operators
/// configure a node and not its layers.
#[derive(Clone, Debug, Default)]
pub struct NodeConfig<T> {
    /// The Raft settings.
    pub raft: Config,
    /// The application's own settings.
    pub own: T,
}

impl<T: AppSettings> NodeConfig<T> {
    /// Checks constraints that the range of a single setting cannot express.
    pub fn validate(&self) -> Result<(), String> {
        self.raft.validate()?;
        self.own.validate()
    }
}

impl<T: AppSettings> Settings for NodeConfig<T> {
    fn fields() -> Vec<SettingField> {
        [Config::fields(), T::fields()].concat()
    }

    fn set(&mut self, name: &str, text: &str) -> Result<(), Invalid> {
        match T::fields().iter().any(|field| field.name == name) {
            true => self.own.set(name, text),
            false => self.raft.set(name, text),
        }
    }

    fn get(&self, name: &str) -> Option<String> {
        self.raft.get(name).or_else(|| self.own.get(name))
    }
}

impl Config {
    /// Checks constraints that the range of a single setting cannot express.
    pub fn validate(&self) -> Result<(), String> {
        let span = self.election_timeout;
        let heartbeat = self.heartbeat_interval();
        if heartbeat < self.tick {
            return Err(format!("heartbeat {heartbeat:?} is shorter than tick {:?}", self.tick));
        }
        if self.duration_to_ticks(heartbeat) >= self.duration_to_ticks(span.min) {
            return Err(format!(
                "heartbeat {heartbeat:?} must be at least one tick shorter than the minimum \
                 election timeout {:?}",
                span.min
            ));
        }
        if self.max_append > self.max_inflight {
            return Err(format!(
                "max_append {} must not exceed max_inflight {}",
                host::unit::show_size(self.max_append),
                host::unit::show_size(self.max_inflight)
            ));
        }
        Ok(())
    }

    /// Converts a duration to ticks, returning at least 1.
    pub(crate) fn duration_to_ticks(&self, d: Duration) -> u64 {
        (nanos(d) / nanos(self.tick)).max(1)
    }

    /// Returns the election timeout range in ticks, as (inclusive minimum, exclusive maximum).
    pub(crate) fn election_tick_range(&self) -> (u64, u64) {
        let min = self.duration_to_ticks(self.election_timeout.min);
        let max = self.duration_to_ticks(self.election_timeout.max);
        (min, max.max(min) + 1)
    }

    /// Returns the heartbeat interval, with 0 resolved to the default.
    pub(crate) fn heartbeat_interval(&self) -> Duration {
        if self.heartbeat.is_zero() { self.election_timeout.min / 2 } else { self.heartbeat }
    }

    /// Returns the link timeout, with 0 resolved to the default. The one-second minimum allows for
    /// two TCP retransmissions, the first of which Linux sends after 200 ms.
    pub(crate) fn link_timeout(&self) -> Duration {
        match self.link_timeout {
            Duration::ZERO => (self.election_timeout.max * 2).max(Duration::from_secs(1)),
            configured => configured,
        }
    }

    /// Returns how long the disk may make no progress (`disk_patience`), with 0 resolved to the
    /// default.
    pub(crate) fn disk_stall_timeout(&self) -> Duration {
        match self.disk_patience.is_zero() {
            true => self.election_timeout.max + self.flush_interval,
            false => self.disk_patience,
        }
    }

    /// Returns the request timeout, with 0 resolved to the default.
    pub(crate) fn rpc_timeout(&self) -> Duration {
        if self.rpc_timeout.is_zero() { self.election_timeout.max / 2 } else { self.rpc_timeout }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_valid_and_errors_name_the_setting() {
        Config::default().validate().unwrap();
        let mut config = Config::default();
        config.set("heartbeat", "150ms").unwrap();
        assert!(config.validate().unwrap_err().contains("heartbeat"));
        let mut config = Config::default();
        config.set("heartbeat", "0ns").unwrap();
        config.set("election_timeout", "12ms..24ms").unwrap();
        config.validate().unwrap();
        assert_eq!(config.heartbeat_interval(), Duration::from_millis(6));
        config.set("tick", "10ms").unwrap();
        assert!(config.validate().unwrap_err().contains("heartbeat 6ms is shorter than tick"));
        let mut config = Config::default();
        config.set("max_append", "8MB").unwrap();
        assert!(config.validate().unwrap_err().contains("max_append"));
    }
}
