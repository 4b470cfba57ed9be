//! Events that a grid node emits in addition to the Raft events. Some correspond to log lines of
//! the system in the `datastreamer` report, which counts lines by logger. [`logger_and_severity`]
//! returns their logger and severity. Startup warnings are harmless in that system and have
//! separate events. Entries that a follower receives twice are a Raft event (`append_repeated`),
//! which [`logger_and_severity`] also maps to a logger.

use std::any::Any;

use host::Event;
use host::human::count_with_noun;
use raft_driver::event::RaftEvent;

/// The severity of a log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Normal operation.
    Info,
    /// A possible problem.
    Warn,
}

/// The default lease check interval. A lease update that takes longer is shown in the timeline.
const DEFAULT_LEASE_CHECK_NS: u64 = 500_000_000;

fn format_ms(ns: u64) -> String {
    format!("{} ms", host::unit::show_millis(ns))
}

host::events! {
    /// An event emitted by a grid node.
    pub enum GridEvent: "grid" {
        /// Clients can connect.
        Serving = "serving" => Detail, "accepts client connections";
        /// The node removed its own address from its list of seed peers.
        SeedFiltered = "seed_filtered" => Detail,
            "MembershipProtocol: removed its own address from its seed list";
        /// A starting Raft group logged its configuration. The system in the `datastreamer` report
        /// warned of this in one run of four. `startup_warnings` sets the count.
        GroupNoted = "group_noted" => Detail, "NodeImpl: a starting group has a configuration";
        /// A checkpoint has marked the dirty pages and is about to write them.
        CheckpointStarted = "checkpoint_started" {
            /// The number of pages to write.
            pages: u64,
            /// The capacity of the page memory, in pages.
            memory: u64,
            /// The reason the checkpoint was triggered.
            reason: &'static str,
        } => Story, "checkpoint of {} started: {reason}", count_with_noun(pages, "pages");
        /// A checkpoint finished and its pages are on disk.
        CheckpointFinished = "checkpoint_finished" {
            /// The number of pages written.
            pages: u64,
            /// Time spent marking and sorting the pages.
            mark_ns: u64 = untold,
            /// Time spent fsyncing the Raft logs.
            log_ns: u64 = untold,
            /// Time spent writing the pages.
            write_ns: u64 = untold,
            /// Time spent fsyncing the delta files.
            sync_ns: u64 = untold,
            /// The total duration of the checkpoint.
            total_ns: u64,
        } => Story, "checkpoint of {} took {}: write {}, fsync {}",
            count_with_noun(pages, "pages"), format_ms(*total_ns), format_ms(*write_ns), format_ms(*sync_ns);
        /// A checkpoint's delta file was merged into the partition's main file.
        Compacted = "compacted" {
            /// The number of pages merged.
            pages: u64,
        } => Detail, "compacted {} into the partition file", count_with_noun(pages, "pages");
        /// Page memory is full, so pages are evicted and reloaded from now on. Emitted once.
        ReplacementStarted = "replacement_started" => Story,
            "PersistentPageMemory: Page replacements started, pages will be rotated with disk";
        /// Writers are being throttled so that the checkpoint can keep up.
        Throttled = "throttled" {
            /// The fraction of time that writers were parked since the last measurement, in
            /// thousandths.
            parked: u64,
            /// The number of dirty pages.
            dirty: u64,
        } => Story, "writers are throttled {}% of the time, {} dirty",
            parked / 10, count_with_noun(dirty, "pages");
        /// The Raft log's in-memory buffer was flushed to disk.
        LogFlushed = "log_flushed" {
            /// The size of the buffer before compression.
            bytes: u64,
        } => Fine, "flushed {bytes} bytes of the log buffer";
        /// A lease update finished, successfully or not.
        LeaseAsked = "lease_asked" {
            /// The duration of the update.
            took_ns: u64,
            /// The time until the update was applied on this node. `None` if it was rejected or its
            /// outcome is unknown.
            known_ns: Option<u64>,
        } => match known_ns {
            // A slow update explains why the following ones are rejected.
            Some(known) if *known > DEFAULT_LEASE_CHECK_NS => Story, _ => Fine,
        }, "lease update {} after {}",
            if known_ns.is_some() { "succeeded" } else { "failed" }, format_ms(*took_ns);
        /// A lease update was rejected because it was based on outdated leases.
        LeaseOutdated = "lease_outdated" => Story, "LeaseUpdater: Lease update invocation failed because \
            of outdated lease data on this node";
        /// A lease update took longer than the lease interval.
        LeaseSlow = "lease_slow" {
            /// The duration of the update.
            took_ns: u64,
            /// How long a lease lasts.
            interval_ns: u64,
        } => Story, "LeaseUpdater: Lease update invocation took longer than lease interval \
            [duration={}, leaseInterval={}]", format_ms(*took_ns), format_ms(*interval_ns);
        /// A lease update timed out, so its outcome is unknown.
        LeaseFailed = "lease_failed" => Story, "LeaseUpdater: Lease update invocation failed";
        /// A lease expired and a new one is offered.
        LeaseExpired = "lease_expired" {
            /// The lease's partition.
            partition: u32,
            /// The node that is offered the new lease.
            candidate: u64,
        } => Story, "the lease of partition {partition} expired, offering a new one to n{candidate}";
        /// This node is primary for a partition.
        LeaseHeld = "lease_held" {
            /// The partition.
            partition: u32,
            /// The lease's start time, which also identifies it.
            token: u64,
            /// The lease's expiry time, on the node's monotonic clock.
            until_ns: u64,
        } => Detail, "is primary for partition {partition}, lease {token}";
        /// Every replica of a Raft group timed out. Not repeated until a later timeout leaves
        /// another replica to try.
        PeersUnavailable = "peers_unavailable" {
            /// The group.
            group: u32,
        } => Story, "RaftGroupServiceImpl: All peers are unavailable, \
            going to keep retrying until timeout [group={group}]";
        /// A batch was rejected because the lease under which it began is no longer current.
        PrimaryChanged = "primary_changed" {
            /// The batch's partition.
            partition: u32,
            /// The token of the lease under which the batch began.
            expected: u64,
            /// The token of the current lease.
            current: u64,
        } => Story, "The primary replica of partition {partition} has changed \
            [expected={expected}, current={current}]";
        /// The disk is full, so page writes wait for free space.
        PagesWait = "pages_wait" => Story, "disk full, page writes are waiting";
        /// The disk has free space again, so page writes resume.
        PagesRoom = "pages_have_room" => Story, "disk has space again, page writes resumed";
        /// A partition's index covers all its rows.
        IndexBuilt = "index_built" {
            /// The partition.
            partition: u32,
            /// The number of rows indexed.
            rows: u64,
        } => Detail, "the index of partition {partition} covers {}", count_with_noun(rows, "rows");
        /// A replica of a partition was scanned in full.
        Scanned = "partition_scanned" {
            /// The partition.
            partition: u32,
            /// The number of rows in the replica.
            rows: u64,
            /// The number of missing or extra index entries and corrupt rows.
            mismatches: u64,
        } => Detail, "scanned partition {partition}: {}, {}",
            count_with_noun(rows, "rows"), count_with_noun(mismatches, "mismatches");
    }
    impl {
        fn warns(&self) -> bool {
            self.logger_and_severity().is_some_and(|(_, severity)| severity == Severity::Warn)
        }

        fn meaning(&self) -> Option<host::Meaning<'_>> {
            let &GridEvent::LeaseHeld { partition, token, until_ns } = self else { return None };
            Some(host::Meaning::PartitionLease { partition, token, expiry_ns: until_ns })
        }

        fn lease_change(&self) -> Option<host::LeaseChange> {
            let GridEvent::LeaseHeld { partition, until_ns, .. } = self else { return None };
            // Counted from the top, so that they differ from the ids of Raft groups.
            let group = u32::MAX - partition;
            Some(host::LeaseChange { group, expiry_ns: Some(*until_ns) })
        }
    }
}

use GridEvent as G;

/// Returns the logger and severity that the system in the `datastreamer` report uses for `event`,
/// or `None` if it does not log it.
pub fn logger_and_severity(event: &dyn Event) -> Option<(&'static str, Severity)> {
    let event: &dyn Any = event;
    if let Some(RaftEvent::AppendRepeated { .. }) = event.downcast_ref() {
        return Some(("LogManagerImpl", Severity::Warn));
    }
    event.downcast_ref::<GridEvent>().and_then(GridEvent::logger_and_severity)
}

impl GridEvent {
    fn logger_and_severity(&self) -> Option<(&'static str, Severity)> {
        Some(match self {
            G::SeedFiltered => ("MembershipProtocol", Severity::Warn),
            G::GroupNoted => ("NodeImpl", Severity::Warn),
            G::CheckpointStarted { .. } | G::CheckpointFinished { .. } => {
                ("Checkpointer", Severity::Info)
            }
            G::ReplacementStarted => ("PersistentPageMemory", Severity::Warn),
            G::Throttled { .. } => ("PagesWriteSpeedBasedThrottle", Severity::Info),
            G::LeaseOutdated | G::LeaseSlow { .. } | G::LeaseFailed => {
                ("LeaseUpdater", Severity::Warn)
            }
            G::LeaseExpired { .. } => ("LeaseUpdater", Severity::Info),
            G::PeersUnavailable { .. } => ("RaftGroupServiceImpl", Severity::Warn),
            _ => return None,
        })
    }
}
