//! Node startup: recovers the log, restores each group's snapshot, removes snapshot files that the
//! log does not refer to, listens for peers, and spawns the tasks on the configured threads. The
//! state machine starts from its snapshot. Raft replays the later entries once it knows that they
//! are committed.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::sync::Arc;

use host::{Host, Listener, Members, Mutex};
use raft::eraftpb::ConfState;
use raft::{RawNode, ReadOnlyOption};
use tokio::sync::Notify;

use crate::apply::{
    Applier, ReplicaState, SharedReplica, SnapshotSchedule, StateMachine, reserve_restore_memory,
};
use crate::audit::RaftAudit;
use crate::config::{
    CommitNoticeTiming, Config, EmptyDiskVoting, ReadMode, SnapshotBuffering, SnapshotMode,
    SnapshotStaggering, Transport, WalSyncScope,
};
use crate::driver::{Driver, DriverInput, PeerOutbound, TickClock};
use crate::event::RaftEvent;
use crate::group::RaftGroup;
use crate::log::LogStore;
use crate::mailbox::Mailbox;
use crate::members::Membership;
use crate::plants::InjectedBugs;
use crate::snapshot::file::snapshot_path;
use crate::snapshot::read::load_snapshot;
use crate::snapshot::take::{SNAPSHOT_BUFFER_BYTES, Snapshotter};
use crate::transport::accept::{self, PeerAcceptor};
use crate::transport::cluster_hash;
use crate::transport::codec::ChecksumMode;
use crate::transport::link::{self, PeerLink, PeerLinkConfig};
use crate::wal::codec::WalOwner;
use crate::wal::recover::recover_wal;
use crate::wal::writer::{FsyncPolicy, WalAckMode, WalWriter};
use crate::{Raft, RaftShared};

/// A frame is closed once it reaches this many bytes. It always holds at least one message.
const TARGET_FRAME_BYTES: u64 = 2_000_000;
/// A leader rejects proposals while more than this many bytes are uncommitted.
const MAX_UNCOMMITTED_BYTES: u64 = 256_000_000;

pub(crate) fn invalid_input_error(why: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, why.into())
}

/// Recovers from the host's disk and starts the node. `machines` creates the empty state machine
/// for a group.
pub async fn start(
    host: &Host,
    config: &Config,
    members: &Members,
    groups: &[u32],
    machines: impl Fn(u32) -> Box<dyn StateMachine>,
) -> io::Result<Raft> {
    let (driver, listener) = recover_driver(host, config, members, groups, machines).await?;
    let shared = driver.shared.clone();
    spawn_driver_tasks(host, config, driver, listener);
    Ok(Raft::new(shared))
}

/// Recovers from disk. Returns the driver, not yet running, and the listener for peer connections.
pub(crate) async fn recover_driver(
    host: &Host,
    config: &Config,
    members: &Members,
    groups: &[u32],
    machines: impl Fn(u32) -> Box<dyn StateMachine>,
) -> io::Result<(Driver, Listener)> {
    config.validate().map_err(invalid_input_error)?;
    let me = members
        .get(members.me)
        .ok_or_else(|| invalid_input_error("this host is not in the cluster's member list"))?;
    let groups: Vec<u32> = groups.iter().copied().collect::<BTreeSet<_>>().into_iter().collect();
    let initial_conf = initial_voters(config, members)?;
    let disk = host.disk();
    let salt = host.rng("wal_salt", 0).below(1 << 32) as u32;
    let limit = config.wal_segment.0;
    let owner = wal_owner(config, members)?;
    let injected_bugs = InjectedBugs::of(host);
    let recovered =
        recover_wal(&disk, limit, &groups, &initial_conf, (salt, owner), injected_bugs).await?;
    if let Some((segment, offset, bytes)) = recovered.truncated_tail {
        host.emit(RaftEvent::TailCut { group: 0, segment, offset, bytes });
    }
    check_groups_configured(recovered.logs.keys(), &groups)?;
    let replica_states =
        restore_replicas(host, config, injected_bugs, &recovered.logs, &machines).await?;
    remove_orphan_snapshots(host, &replica_states, injected_bugs).await?;
    let chained = uses_snapshot_chains(config, &replica_states);
    let listener = host.net().listen(&me.peer_addr).await?;

    let inbox = Mailbox::new();
    let raft_groups = build_raft_groups(host, config, injected_bugs, me.id, recovered.logs)?;
    let memberships = raft_groups.iter().map(|g| g.membership.clone()).collect();
    let shared = Arc::new(RaftShared::new(inbox.clone(), groups.clone(), memberships));
    let accept = Arc::new(build_acceptor(host, config, members, (groups, &replica_states), &inbox));
    let driver = Driver {
        host: host.clone(),
        config: config.clone(),
        me: me.id,
        injected_bugs,
        snapshot_thread: host.thread(config.snapshot_thread.0),
        inbox: inbox.clone(),
        groups: raft_groups,
        // Process every group immediately so that committed entries are applied. A membership
        // change may determine which node campaigns, and no message may arrive to wake the loop.
        dirty_groups: (0..shared.group_ids.len()).collect(),
        is_group_dirty: vec![true; shared.group_ids.len()],
        peers: build_peers(host, config, injected_bugs, members, &inbox),
        host_ids: members.all.iter().map(|m| m.id).collect(),
        wal_layout: recovered.layout,
        pending_writes: VecDeque::new(),
        wal_mailbox: Mailbox::new(),
        apply_mailbox: Mailbox::new(),
        unsent_apply_jobs: Vec::new(),
        has_waiting_reads: Arc::default(),
        snapshot_jobs: Mailbox::new(),
        replica_states,
        uses_snapshot_chains: chained,
        tick_clock: new_tick_clock(host, config),
        now: host.now(),
        shutdown_deadline: None,
        shared,
        acceptor: accept,
        wal_writer_task: None,
        apply_task: None,
        background_tasks: Vec::new(),
    };
    Ok((driver, listener))
}

/// Rejects a log that contains a group that is not configured.
fn check_groups_configured<'a>(
    mut logs: impl Iterator<Item = &'a u32>,
    groups: &[u32],
) -> io::Result<()> {
    match logs.find(|group| groups.binary_search(group).is_err()) {
        None => Ok(()),
        Some(group) => Err(invalid_input_error(format!(
            "the log contains group {group}, which is not configured"
        ))),
    }
}

/// Returns the cluster and member that this node's log belongs to.
pub(crate) fn wal_owner(config: &Config, members: &Members) -> io::Result<WalOwner> {
    let me = members
        .get(members.me)
        .ok_or_else(|| invalid_input_error("this host is not in the cluster's member list"))?;
    Ok(WalOwner { cluster_hash: cluster_hash(members, config.voters), member_id: me.id })
}

/// Returns the initial voters, which apply until the log changes the membership.
pub(crate) fn initial_voters(config: &Config, members: &Members) -> io::Result<ConfState> {
    let all = members.all.len();
    let wanted = config.voters as usize;
    if wanted > all {
        return Err(invalid_input_error(format!(
            "`voters` is {wanted}, which exceeds the number of hosts ({all})"
        )));
    }
    let count = if wanted == 0 { all } else { wanted };
    if config.empty_votes == EmptyDiskVoting::CaughtUp && count < 3 {
        let why = "empty_votes = caught_up needs at least three voters: with fewer, there is no \
             majority while one of them catches up";
        return Err(invalid_input_error(why.to_string()));
    }
    let voters = members.all.iter().take(count).map(|m| m.id).collect();
    Ok(ConfState { voters, ..ConfState::default() })
}

fn snapshot_schedule(host: &Host, config: &Config) -> SnapshotSchedule {
    let interval_entries = config.snapshot_every;
    let index_remainder = match config.snapshot_phase {
        SnapshotStaggering::Own => host.rng("snapshot_phase", 0).below(interval_entries),
        SnapshotStaggering::Equal => 0,
    };
    SnapshotSchedule { interval_entries, index_remainder }
}

/// Creates the state for accepting connections from all other members.
fn build_acceptor(
    host: &Host,
    config: &Config,
    members: &Members,
    (group_ids, replicas): (Vec<u32>, &BTreeMap<u32, SharedReplica>),
    inbox: &Mailbox<DriverInput>,
) -> PeerAcceptor {
    let unchecked = InjectedBugs::of(host).frame_unchecked;
    PeerAcceptor {
        host: host.clone(),
        thread: host.thread(config.raft_thread.0),
        me: members.me,
        cluster_hash: cluster_hash(members, config.voters),
        peer_ids: members.all.iter().map(|m| m.id).filter(|id| *id != members.me).collect(),
        group_ids,
        checksum_mode: if unchecked { ChecksumMode::Ignore } else { ChecksumMode::Verify },
        config: config.clone(),
        replica_states: replicas.clone(),
        driver_inbox: inbox.clone(),
        connection_tasks: Mutex::default(),
        current_connection_ids: Mutex::default(),
    }
}

/// Starts every task on its thread.
fn spawn_driver_tasks(host: &Host, config: &Config, mut driver: Driver, listener: Listener) {
    let raft_thread = host.thread(config.raft_thread.0);
    let wal_thread = host.thread(config.wal_thread.0);
    let apply_thread = host.thread(config.apply_thread.0);
    let snapshot_thread = host.thread(config.snapshot_thread.0);
    let kept_segments =
        (config.wal_sync == WalSyncScope::Kept).then(|| driver.wal_layout.segment_numbers());
    let timeout = config.election_timeout.max;
    let ack_mode =
        if config.ack_waits_flush { WalAckMode::AfterFsync } else { WalAckMode::AfterWrite };
    let shared = config.group_commit;
    let cycle = FsyncPolicy { interval: config.flush_interval, ack_mode, group_commit: shared };
    let writer = WalWriter::new(
        host,
        &wal_thread,
        (cycle, timeout),
        kept_segments,
        &driver.wal_mailbox,
        &driver.inbox,
    );
    driver.wal_writer_task = Some(wal_thread.spawn("raft_wal", writer.run()));
    let attempt_done_notify = Arc::new(Notify::new());
    let applier = Applier {
        host: host.clone(),
        injected_bugs: driver.injected_bugs,
        thread: apply_thread.clone(),
        replicas: driver.replica_states.clone(),
        snapshot_schedule: snapshot_schedule(host, config),
        jobs: driver.apply_mailbox.clone(),
        snapshot_jobs: driver.snapshot_jobs.clone(),
        driver_inbox: driver.inbox.clone(),
        has_waiting_reads: driver.has_waiting_reads.clone(),
        snapshot_written_notify: (!config.apply_during_snapshot)
            .then(|| attempt_done_notify.clone()),
    };
    driver.apply_task = Some(apply_thread.spawn("raft_apply", applier.run()));
    let snapshotter = Snapshotter {
        host: host.clone(),
        injected_bugs: driver.injected_bugs,
        thread: snapshot_thread.clone(),
        buffers_whole_image: config.snapshot_form == SnapshotBuffering::Whole,
        incremental: config.snapshot_kind == SnapshotMode::Incremental,
        may_have_deltas: driver.uses_snapshot_chains,
        heap_gc_after_snapshot: config.collect_after_snapshot,
        attempt_done_notify,
        replica_states: driver.replica_states.clone(),
        jobs: driver.snapshot_jobs.clone(),
        driver_inbox: driver.inbox.clone(),
    };
    driver.background_tasks.push(snapshot_thread.spawn("raft_snapshot", snapshotter.run()));
    for peer in &driver.peers {
        let task = link::run_link(peer.link.clone(), peer.link_config.clone());
        driver.background_tasks.push(raft_thread.spawn("raft_send", task));
    }
    let stopping = host.clone();
    let inbox = driver.inbox.clone();
    driver.background_tasks.push(raft_thread.spawn("raft_stopping", async move {
        stopping.stopping().await;
        let _ = inbox.push(DriverInput::Stop);
    }));
    let accepting = accept::accept_loop(driver.acceptor.clone(), listener);
    driver.background_tasks.push(raft_thread.spawn("raft_accept", accepting));
    drop(raft_thread.spawn("raft_loop", driver.run()));
}

/// Creates the tick state with a random phase, shared by all groups on the host.
fn new_tick_clock(host: &Host, config: &Config) -> TickClock {
    let tick_ns = host::unit::nanos(config.tick);
    let now = host.now();
    let phase = host.rng("tick_phase", 0).below(tick_ns);
    let origin = now - std::time::Duration::from_nanos(phase);
    TickClock { origin, tick_ns, elapsed_ticks: 0, wake_at: now }
}

async fn restore_replicas(
    host: &Host,
    config: &Config,
    bugs: InjectedBugs,
    logs: &BTreeMap<u32, LogStore>,
    machines: &impl Fn(u32) -> Box<dyn StateMachine>,
) -> io::Result<BTreeMap<u32, SharedReplica>> {
    let mut out = BTreeMap::new();
    for (&group, log) in logs {
        let position = log.snapshot_position();
        let mut machine = machines(group);
        let mut snapshot_files = Vec::new();
        if position.index > 0 {
            let snapshot = load_snapshot(host, group, position).await?;
            let bytes = if config.restore_form == SnapshotBuffering::Whole {
                snapshot.total_image_bytes()
            } else {
                SNAPSHOT_BUFFER_BYTES
            };
            let _memory = reserve_restore_memory(host, (group, position.index), bytes)?;
            snapshot_files.clone_from(&snapshot.chain_files);
            snapshot.restore(&mut *machine)?;
            if let Some(settling) = machine.settle() {
                settling.await?;
            }
        }
        let position = if bugs.applied_forgotten { log.position_before_first() } else { position };
        let next = snapshot_schedule(host, config).next_after(position.index);
        let replica = ReplicaState {
            snapshot_files,
            ..ReplicaState::new(machine, position, log.snapshot_conf_state().clone(), next)
        };
        out.insert(group, Arc::new(Mutex::new(replica)));
    }
    Ok(out)
}

/// Returns whether snapshots may depend on earlier ones: either incremental snapshots are
/// configured, or there is one on disk.
fn uses_snapshot_chains(config: &Config, replicas: &BTreeMap<u32, SharedReplica>) -> bool {
    let several = |replica: &SharedReplica| replica.lock().snapshot_files.len() > 1;
    config.snapshot_kind == SnapshotMode::Incremental || replicas.values().any(several)
}

/// Removes snapshot files that no snapshot record in the log refers to: incomplete files, and
/// complete ones that were not recorded before a crash.
async fn remove_orphan_snapshots(
    host: &Host,
    replicas: &BTreeMap<u32, SharedReplica>,
    bugs: InjectedBugs,
) -> io::Result<()> {
    let mut referenced = BTreeSet::new();
    for (&group, replica) in replicas {
        let files = replica.lock().snapshot_files.clone();
        let mut paths = files.iter().map(|file| snapshot_path(group, file.last_index));
        let Some(newest) = paths.next_back() else { continue };
        host.emit(RaftAudit::SnapshotLoaded { group, path: newest.clone() });
        referenced.extend(paths.filter(|_| !bugs.boot_deletes_bases).chain([newest]));
    }
    let disk = host.disk();
    for name in disk.list("snap/").await? {
        if !referenced.contains(&name) {
            host.emit(RaftAudit::SnapshotDeleting { path: name.clone() });
            disk.remove(&name).await?;
        }
    }
    Ok(())
}

fn build_raft_groups(
    host: &Host,
    config: &Config,
    bugs: InjectedBugs,
    me: u64,
    logs: BTreeMap<u32, LogStore>,
) -> io::Result<Vec<RaftGroup>> {
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    let now = host.now();
    let (min, max) = config.election_tick_range();
    host.emit(RaftAudit::Configured {
        uses_leases: config.reads == ReadMode::Lease,
        min_election_timeout_ns: host::unit::nanos(config.election_timeout.min),
        tick_ns: host::unit::nanos(config.tick),
        lease_drift_ppm: config.lease_drift.0.into(),
        ack_waits_flush: config.ack_waits_flush,
        abstains_if_empty: config.empty_votes == EmptyDiskVoting::CaughtUp,
    });
    let mut groups = Vec::new();
    for (id, mut log) in logs {
        let snapshot_index = log.snapshot_position().index;
        // raft-rs relies on the application for the applied index. etcd stored that index with its
        // data only from 3.0 on, and applied entries twice before that (CockroachDB issue 3843 is
        // another example). Here the log starts slightly before the snapshot, so the injected bug
        // reapplies entries.
        let applied =
            if bugs.applied_forgotten { log.position_before_first().index } else { snapshot_index };
        // Injected bug: the tail of a log may exist only on this disk, and the next leader may
        // overwrite it.
        if bugs.log_end_taken_for_committed {
            log.treat_all_as_committed();
        }
        let first = log.first_entry_index();
        let last = log.last_entry_index();
        let raft_config = raft::Config {
            id: me,
            election_tick: min as usize,
            min_election_tick: min as usize,
            max_election_tick: max as usize,
            heartbeat_tick: config.duration_to_ticks(config.heartbeat_interval()) as usize,
            applied,
            max_size_per_msg: config.max_append.0,
            max_inflight_msgs: max_inflight_msgs(config, bugs),
            check_quorum: config.check_quorum,
            pre_vote: config.pre_vote,
            read_only_option: ReadOnlyOption::Safe,
            max_uncommitted_size: MAX_UNCOMMITTED_BYTES,
            skip_bcast_commit: config.commit_notice == CommitNoticeTiming::WithNext,
            ..raft::Config::default()
        };
        let raw = RawNode::new(&raft_config, log, &logger)
            .map_err(|e| invalid_input_error(e.to_string()))?;
        let mut group = RaftGroup::new(id, raw, config, bugs, now);
        group.resample_election_timeout(host);
        let raft = &group.raw_node.raft;
        let last_term = raft.raft_log.last_term();
        let term = raft.term;
        let vote = raft.vote;
        let commit = raft.raft_log.committed;
        host.emit(RaftEvent::Recovered {
            group: id,
            term,
            vote,
            commit,
            first,
            last,
            last_term,
            snapshot_index,
        });
        let conf = group.raw_node.raft.prs().conf().to_conf_state();
        group.set_membership(host, Membership::new(snapshot_index, &conf));
        groups.push(group);
    }
    Ok(groups)
}

/// Returns the maximum number of in-flight append messages per follower. It is effectively
/// unlimited with the injected bug `window_ignored`.
fn max_inflight_msgs(config: &Config, bugs: InjectedBugs) -> usize {
    match bugs.window_ignored {
        true => 1 << 14,
        false => (config.max_inflight.0 / config.max_append.0).max(1) as usize,
    }
}

fn build_peers(
    host: &Host,
    config: &Config,
    bugs: InjectedBugs,
    members: &Members,
    inbox: &Mailbox<DriverInput>,
) -> Vec<PeerOutbound> {
    let target_frame_bytes = if bugs.neutral_frame_per_message { 1 } else { TARGET_FRAME_BYTES };
    let request = config.transport == Transport::Request;
    let others = members.all.iter().filter(|m| m.id != members.me);
    let peer = |m: &host::Member| {
        let link_config = PeerLinkConfig {
            host: host.clone(),
            peer_addr: m.peer_addr.clone(),
            me: members.me,
            peer: m.id,
            cluster_hash: cluster_hash(members, config.voters),
            connect_timeout: config.dial_timeout,
            unacked_data_timeout: config.link_timeout(),
            max_backoff: config.election_timeout.min / 2,
            rpc_timeout: request.then(|| config.rpc_timeout()),
            target_frame_bytes,
            max_queued_bytes: if bugs.window_ignored {
                u64::MAX
            } else {
                config.max_inflight.0 * 2
            },
            driver_inbox: inbox.clone(),
        };
        PeerOutbound {
            id: m.id,
            link: PeerLink::new(&link_config),
            link_config,
            outbox: Vec::new(),
            reported_queue_peak_bytes: 0,
        }
    };
    others.map(peer).collect()
}
