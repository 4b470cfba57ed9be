//! The events that a Raft node emits. The safety checks rely on them, so each is emitted at a
//! precise moment: `VoteGranted` and `AppendAcked` when the message is passed to the transport,
//! `Candidate` when the term starts, and `Committed` when the node learns of the commit. Events
//! carry index ranges and hashes, never entries.

use std::any::Any;

use host::unit::show_millis;
use host::{Event, Role};

/// Returns the path of a WAL segment file.
pub fn wal_file(segment: u64) -> String {
    format!("wal/{segment:08}")
}

/// Formats a bitset of member ids as a list of host names.
fn format_member_bitset(bits: u64) -> String {
    let ids = (1..=64_u64).filter(|id| bits >> (id - 1) & 1 == 1);
    ids.map(|id| format!("n{id}")).collect::<Vec<_>>().join(" ")
}

/// Formats a group's membership for the timeline.
fn format_membership(voters: u64, outgoing: u64, learners: u64) -> String {
    let mut text = format_member_bitset(voters);
    if outgoing > 0 {
        text += &format!(", joint with {}", format_member_bitset(outgoing));
    }
    if learners > 0 {
        text += &format!("; learners {}", format_member_bitset(learners));
    }
    text
}

/// Formats a follower's role, with its leader if known.
fn format_follower_role(leader: u64) -> String {
    if leader == 0 { "follower".into() } else { format!("follows n{leader}") }
}

/// Returns the suffix that explains why a snapshot failed.
fn snapshot_failure_suffix(why: u64) -> &'static str {
    match why {
        1 => " (out of memory)",
        2 => " (disk full)",
        _ => "",
    }
}

/// Defines `RaftEvent`, adding a `group` field to each event.
macro_rules! events {
    ($(
        $(#[doc = $doc:literal])* $name:ident = $word:literal { $($fields:tt)* }
            => $weight:expr, $text:literal $(, $said:expr)* ;
    )*) => {
        host::events! {
            /// An event in one Raft group on one node.
            pub enum RaftEvent: "raft" {
                $( $(#[doc = $doc])* $name = $word {
                    /// The group id.
                    group: u32,
                    $($fields)*
                // With several groups, the first is the node's own and the others hold user data.
                } => if *group > 1 { Fine } else { $weight }, $text $(, $said)* ; )*
            }
            impl {
                fn warns(&self) -> bool {
                    matches!(self, RaftEvent::DiskFull { .. } | RaftEvent::DiskHangs { .. })
                }

                fn meaning(&self) -> Option<host::Meaning<'_>> {
                    let is_intended =
                        matches!(self, RaftEvent::TransferStarted { .. } | RaftEvent::ConfigChanged { .. });
                    is_intended.then_some(host::Meaning::IntendedChange)
                }

                fn lease_change(&self) -> Option<host::LeaseChange> {
                    let expiry_ns = match self {
                        RaftEvent::LeaseHeld { until_ns, .. } => Some(*until_ns),
                        RaftEvent::LeaseEnded { .. } => None,
                        _ => return None,
                    };
                    Some(host::LeaseChange { group: self.group(), expiry_ns })
                }

                fn role(&self) -> Option<Role> {
                    match self {
                        _ if self.group() > 1 => None,
                        RaftEvent::Leader { .. } => Some(Role { word: "leader", mark: 'L' }),
                        RaftEvent::Candidate { .. } => Some(Role { word: "candidate", mark: 'C' }),
                        RaftEvent::Follower { .. } | RaftEvent::Recovered { .. } => {
                            Some(Role { word: "follower", mark: '.' })
                        }
                        _ => None, }
                }
            }
        }

        impl RaftEvent {
            /// Returns the event's group id, or 0 for events about the WAL, which all groups share.
            pub fn group(&self) -> u32 {
                match self { $( RaftEvent::$name { group, .. } => *group, )* }
            }

            /// Downcasts a generic event, as passed to checks, to a `RaftEvent`.
            pub fn of(event: &dyn Event) -> Option<&RaftEvent> {
                (event as &dyn Any).downcast_ref()
            }
        }
    };
}

events! {
    /// The node recovered its state from disk.
    Recovered = "recovered" {
        /// The recovered term.
        term: u64,
        /// The candidate that it voted for in that term, or 0.
        vote: u64,
        /// The recovered commit index.
        commit: u64,
        /// The first log index on disk, or `last + 1` if the log is empty.
        first: u64,
        /// Last log index.
        last: u64,
        /// Term of the last entry.
        last_term: u64,
        /// The index of the snapshot that the state machine was restored from, or 0.
        snapshot_index: u64,
    } => Story, "recovered, term {term}, last index {last}, snapshot {snapshot_index}";
    /// A follower's election timeout expired, and it starts a campaign.
    ElectionTimeout = "election_timeout" {
        /// Time since the last valid message from a leader, or since boot.
        silent_ns: u64,
    } => Story, "no leader for {} ms", show_millis(*silent_ns);
    /// The node started a pre-vote, which does not start a new term.
    PreCandidate = "pre_candidate" {
        /// The node's current term.
        term: u64,
    } => Story, "pre-candidate, term {term}";
    /// The node became a candidate, which starts a new term.
    Candidate = "candidate" {
        /// The new term.
        term: u64,
    } => Story, "candidate, term {term}";
    /// The node won an election.
    Leader = "leader_elected" {
        /// The term it leads.
        term: u64,
        /// Last index of its log at that moment.
        last_index: u64,
        /// Term of that entry.
        last_term: u64,
        /// Chain hash at that entry.
        chain: u64,
    } => Story, "leader, term {term}, last index {last_index}";
    /// The node became a follower, or its term or leader changed.
    Follower = "follower" {
        /// The node's current term.
        term: u64,
        /// The leader's id, or 0 if unknown.
        leader: u64,
    } => Story, "{}, term {term}{}", format_follower_role(*leader), if *leader == 0 { ", no leader" } else { "" };
    /// The node sent a vote. A candidate's vote for itself is emitted when it sends its first vote
    /// request, because the vote counts from then on.
    VoteGranted = "vote_granted" {
        /// The term of the vote.
        term: u64,
        /// The candidate that received the vote.
        to: u64,
    } => Detail, "votes for n{to}, term {term}";
    /// Entries were appended to the log but are not durable yet. They replace any existing entries
    /// from `first` on.
    Appended = "appended" {
        /// First new index.
        first: u64,
        /// Last index of the log.
        last: u64,
        /// Term of the last entry.
        term_last: u64,
        /// Chain hash at the last entry.
        chain_last: u64,
    } => Fine, "appends entries {first} to {last}";
    /// The tail of the log conflicts with the leader's entries and is about to be overwritten.
    Replaced = "replaced" {
        /// The leader's term.
        term: u64,
        /// The first index that is discarded.
        first: u64,
        /// The last index that is discarded.
        last: u64,
        /// The term of the entry at `last`.
        last_term: u64,
    } => Detail, "discards conflicting entries {first} to {last}";
    /// The node sent an acknowledgement that its log is durable up to `index`.
    AppendAcked = "append_acked" {
        /// The term of the acknowledgement.
        term: u64,
        /// The last acknowledged index.
        index: u64,
        /// The leader that receives the acknowledgement.
        to: u64,
        /// The segment that holds the entry at `index` (see `wal_file`).
        wal_segment: u64,
        /// The entry's end offset in that segment. The file must be durable up to this offset.
        wal_end: u64,
    } => Fine, "acknowledges index {index} to n{to}";
    /// The node learned that the log is committed up to `index`.
    Committed = "committed" {
        /// The commit index.
        index: u64,
        /// The term of the entry at `index`.
        term: u64,
        /// The chain hash at `index`.
        chain: u64,
    } => Fine, "commit index is {index}";
    /// A configuration change was appended to the log but is not durable yet.
    ConfigAppended = "config_appended" {
        /// The entry's index.
        index: u64,
        /// The entry's term.
        term: u64,
    } => Detail, "appends a membership change at index {index}";
    /// The node switched to this configuration, which came from startup, a committed entry or a
    /// snapshot. Member sets are bitsets with n1 as the lowest bit. Ids above 64 are omitted.
    ConfigChanged = "config_changed" {
        /// The index of the entry or snapshot.
        index: u64,
        /// The voters. In a joint configuration, the new voters.
        voters: u64,
        /// The old voters in a joint configuration, otherwise empty.
        outgoing: u64,
        /// The learners, including voters that are being demoted to learners.
        learners: u64,
    } => if *index == 0 { Detail } else { Story },
        "members since index {index}: {}", format_membership(*voters, *outgoing, *learners);
    /// Entries were applied to the state machine.
    Applied = "applied" {
        /// First index.
        first: u64,
        /// Last index.
        last: u64,
        /// The chain hash at `last`.
        chain: u64,
        /// The state machine's hash after applying `last`.
        state_hash: u64,
    } => Fine, "applied entries {first} to {last}";
    /// The node began to serialise its state.
    SnapshotStarted = "snapshot_started" {
        /// Applied index at that moment.
        index: u64,
        /// Bytes to serialise.
        bytes: u64,
    } => Story, "snapshot starts at index {index}, {}", host::human::format_bytes(*bytes);
    /// The snapshot is durable, and the log that it covers can be removed.
    SnapshotFinished = "snapshot_finished" {
        /// The last index that the snapshot covers.
        index: u64,
        /// The size of the snapshot file.
        bytes: u64,
        /// The time from the start until the snapshot was durable.
        took_ns: u64,
        /// The time from the start until serialisation finished. The rest of `took_ns` was spent
        /// writing to disk.
        serialized_ns: u64,
    } => Story, "snapshot {index} durable after {} ms", show_millis(*took_ns);
    /// The node failed to take a snapshot and will retry soon.
    SnapshotFailed = "snapshot_failed" {
        /// The cause: 1 = out of memory, 2 = disk full, 0 = other.
        why: u64,
    } => Story, "snapshot failed{}", snapshot_failure_suffix(*why);
    /// There was not enough memory to restore a snapshot in one piece.
    RestoreFailed = "restore_failed" {
        /// The snapshot's index.
        index: u64,
        /// The snapshot's size.
        bytes: u64,
    } => Story, "not enough memory to restore snapshot {index}, {bytes} bytes";
    /// A peer's request exceeded `body_limit`, and the connection was closed.
    BodyRefused = "body_refused" {
        /// The peer.
        from: u64,
        /// The request's size.
        bytes: u64,
    } => Story, "rejects a request of {bytes} bytes from n{from}";
    /// A connection to a peer broke or timed out. The node will reconnect.
    LinkLost = "link_lost" {
        /// The peer.
        to: u64,
    } => Detail, "lost its connection to n{to}";
    /// A snapshot was streamed to a peer.
    SnapshotSent = "snapshot_sent" {
        /// The peer.
        to: u64,
        /// The snapshot's index.
        index: u64,
        /// Whether the peer confirmed it.
        ok: bool,
    } => Detail, "snapshot {index} {} n{to}", if *ok { "sent to" } else { "did not reach" };
    /// A peer's snapshot replaced the state machine's state.
    SnapshotInstalled = "snapshot_installed" {
        /// The snapshot's index.
        index: u64,
        /// The term of the entry at `index`.
        term: u64,
        /// The chain hash at `index`.
        chain: u64,
        /// The state machine's hash.
        state_hash: u64,
    } => Story, "snapshot {index} installed";
    /// The consensus loop woke much later than scheduled.
    ThreadLate = "thread_late" {
        /// The delay.
        late_ns: u64,
        /// The number of ticks missed during the delay.
        ticks: u64,
    } => Story, "thread woke {} ms late, missed ticks: {ticks}", show_millis(*late_ns);
    /// The WAL started a new segment.
    WalRolled = "wal_rolled" {
        /// The new segment's number.
        segment: u64,
        /// Segments on disk.
        segments: u64,
        /// The total size of the segments on disk.
        bytes_total: u64,
    } => Detail, "starts {}, segments on disk: {segments}", wal_file(*segment);
    /// Log segments covered by a snapshot were removed.
    Compacted = "compacted" {
        /// The oldest segment that is left.
        first: u64,
        /// Bytes removed.
        bytes_removed: u64,
    } => Detail, "removed {bytes_removed} bytes of log before {}", wal_file(*first);
    /// The leader acquired or extended its lease. No other node can be elected before the lease
    /// expires.
    LeaseHeld = "lease_held" {
        /// The term it leads.
        term: u64,
        /// The expiry time, on the host's monotonic clock.
        until_ns: u64,
    } => Fine, "lease until {} ms", show_millis(*until_ns);
    /// The leader released its lease early, because it stepped down or is transferring leadership.
    LeaseEnded = "lease_ended" {
        /// The term it led.
        term: u64,
    } => Detail, "releases its lease";
    /// Reads were admitted under the lease, without contacting a quorum.
    LeaseRead = "lease_read" {
        /// The term it leads.
        term: u64,
        /// The read index. The reads see at least the entries committed up to it.
        index: u64,
        /// The number of reads.
        reads: u64,
    } => Fine, "{} at index {index} under its lease", host::human::count_with_noun(*reads, "reads");
    /// The leader started a leadership transfer.
    TransferStarted = "transfer_started" {
        /// The term it leads.
        term: u64,
        /// The target of the transfer.
        to: u64,
    } => Story, "transfers leadership to n{to}";
    /// The number of pending proposals and reads reached a new maximum since boot.
    WaitersGrew = "waiters_grew" {
        /// The number of pending requests.
        count: u64,
    } => Detail, "{count} requests pending";
    /// A leader resent entries that this node knows to be committed, because an acknowledgement
    /// arrived too late.
    AppendRepeated = "append_repeated" {
        /// The last entry of the message.
        last: u64,
        /// This node's commit index.
        committed: u64,
    } => Detail, "received entries up to {last} again, commit index {committed}";
    /// The send queue to a peer reached a new maximum size since boot.
    QueueGrew = "queue_grew" {
        /// The peer.
        to: u64,
        /// The size of the queue.
        bytes: u64,
    } => Detail, "{bytes} bytes queued for n{to}";
    /// The disk is full, and the WAL is waiting for free space.
    DiskFull = "disk_full_waits" {
        /// The segment that it could not write.
        segment: u64,
    } => Story, "disk full, cannot write {}", wal_file(*segment);
    /// Disk space is available again, and WAL writes have resumed.
    DiskRoom = "disk_has_room" {
        /// How long the WAL waited.
        waited_ns: u64,
    } => Story, "disk space available again after {} ms", show_millis(*waited_ns);
    /// The leader's disk has stalled while a majority committed entries that it lacks. The leader
    /// gives up leadership.
    DiskHangs = "disk_hangs" {
        /// The last index persisted on the leader's disk.
        persisted: u64,
        /// The commit index.
        committed: u64,
        /// How long the disk has made no progress.
        hangs_ns: u64,
    } => Story,
        "disk has persisted up to index {persisted} of {committed} committed, stalled for {} ms",
        show_millis(*hangs_ns);
    /// A WAL segment ended in an incomplete record, as after a power loss, and was truncated.
    TailCut = "tail_cut" {
        /// The segment.
        segment: u64,
        /// The end of the valid data.
        offset: u64,
        /// The number of bytes removed.
        bytes: u64,
    } => Story, "truncated {bytes} torn bytes of {} at offset {offset}", wal_file(*segment);
}
