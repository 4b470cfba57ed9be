//! The grid node: its Raft groups, the page memory for their tables, the metastorage and the
//! request handlers.
//!
//! A batch goes to its partition's primary. The primary locks the rows and submits the batch to the
//! Raft group, under the lease that it held when the batch began. A new primary immediately fences
//! batches begun under older leases. A node that is not the primary forwards the batch with the
//! lease token that it knows. On shutdown, a node waits for its Raft groups to stop.
//!
//! Not supported: transactions across batches, and reads by key.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use host::settings::Keyword;
use host::{Host, Members, Mutex, Thread, Work};
use raft_driver::config::HeartbeatResponseTiming;
use raft_driver::{ProposeError, Raft};
use tokio::sync::{Mutex as Turns, oneshot};

use crate::Config;
use crate::call::{Proposal, RaftGroupClient, RetryTimedOut, propose_locally};
use crate::checkpoint::{AppliedIndices, Checkpointer};
use crate::config::{MetaLogDeviceMode, MetaLogThreadMode};
use crate::event::GridEvent;
use crate::flush::SharedLogBuffer;
use crate::lease::Lease;
use crate::link::ConnectionPool;
use crate::liveness::FailureDetector;
use crate::memory::PageMemory;
use crate::meta::{LocalLeases, Metastorage};
use crate::placement::{
    self, META_GROUP_ID, PartitionLayout, THREADS_PER_POOL, group_of_partition,
};
use crate::rows::{self, Rows};
use crate::state_machine::{CommandResult, LocalPartition, PartitionCommand};
use crate::updater::LeaseUpdater;
use crate::wire::{GridRequest, Refusal, Reply};

/// The names of the request threads, one per stripe. The log, Raft and apply threads follow.
const REQUEST_THREAD_NAMES: [&str; THREADS_PER_POOL] = ["serve1", "serve2", "serve3", "serve4"];
const LOG_THREAD_NAMES: [&str; THREADS_PER_POOL] = ["log1", "log2", "log3", "log4"];
const RAFT_THREAD_NAMES: [&str; THREADS_PER_POOL] = ["raft1", "raft2", "raft3", "raft4"];
const APPLY_THREAD_NAMES: [&str; THREADS_PER_POOL] = ["apply1", "apply2", "apply3", "apply4"];
/// The number of rows that each `BuildIndex` command indexes.
const ROWS_PER_INDEX_COMMAND: u32 = 100;
/// How often a request that waits for a primary checks for one.
const PRIMARY_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// This node's replica of a partition, with its Raft handles.
struct PartitionReplica {
    partition: Arc<LocalPartition>,
    raft: Raft,
    group_client: RaftGroupClient,
    /// The last lease token announced to the Raft group. Other tasks wait on the lock during an
    /// announcement.
    announced_lease_token: Turns<u64>,
}

/// A running node.
pub(crate) struct GridNode {
    pub(crate) host: Host,
    me: u64,
    config: Config,
    replicas: BTreeMap<u32, PartitionReplica>,
    meta_raft: Raft,
    leases: Arc<LocalLeases>,
    connection_pool: Arc<ConnectionPool>,
    request_threads: Vec<Thread>,
    /// The length and checksum of the last placeholder (all-zero) body.
    placeholder_crc_cache: Mutex<(usize, u32)>,
}

/// Returns the Raft settings common to all of the grid's groups.
fn raft_config(config: &Config, stripe: usize) -> raft_driver::Config {
    let mut raft = raft_driver::Config {
        heartbeat: config.heartbeat,
        election_timeout: config.election_timeout,
        tick: Duration::from_millis(10),
        append_timeout: config.append_timeout,
        heartbeat_answer: HeartbeatResponseTiming::AtOnce,
        snapshot_every: 1_000_000_000,
        raft_thread: Keyword(RAFT_THREAD_NAMES[stripe]),
        wal_thread: Keyword(LOG_THREAD_NAMES[stripe]),
        apply_thread: Keyword(APPLY_THREAD_NAMES[stripe]),
        ..raft_driver::Config::default()
    };
    // Keep the log in one segment. `SharedLogBuffer` flushes to separate files.
    raft.wal_segment.0 = 1 << 40;
    raft
}

/// Starts the metastorage group, which stores the leases and fsyncs every write.
async fn start_metastorage(
    host: &Host,
    config: &Config,
    members: &Members,
    leases: &Arc<LocalLeases>,
) -> io::Result<Raft> {
    let mut raft = raft_config(config, 0);
    if config.system_stripe == MetaLogThreadMode::Own {
        raft.wal_thread = Keyword("log_system");
    }
    (raft.raft_thread, raft.apply_thread) = (Keyword("raft_system"), Keyword("apply_system"));
    raft.group_commit = config.system_group_commit;
    let dir =
        if config.system_device == MetaLogDeviceMode::Own { "volumes/system/" } else { "system/" };
    let machine = |_| -> Box<dyn raft_driver::StateMachine> {
        let clock = host.clock();
        Box::new(Metastorage::new(leases, move || clock.now()))
    };
    raft_driver::start(&host.with_subdir(dir), &raft, members, &[META_GROUP_ID], machine).await
}

/// The state shared by a node's partition groups.
struct SharedPartitionContext<'a> {
    host: &'a Host,
    config: &'a Config,
    members: &'a Members,
    layout: PartitionLayout,
    page_memory: Arc<PageMemory>,
    applied_indices: Arc<AppliedIndices>,
    log_buffer: Arc<SharedLogBuffer>,
    connection_pool: Arc<ConnectionPool>,
}

impl SharedPartitionContext<'_> {
    /// Starts one Raft driver with its groups, and returns a handle to its log directory.
    async fn start_driver(
        &self,
        assignment: &placement::RaftDriverAssignment,
        local_replicas: &mut BTreeMap<u32, PartitionReplica>,
    ) -> io::Result<Host> {
        let SharedPartitionContext { host, config, members, layout, .. } = self;
        let below = host
            .with_subdir(&format!("log/{}-{}/", assignment.first_node_index, assignment.stripe));
        let thread = host.thread(APPLY_THREAD_NAMES[assignment.stripe]);
        let node = (&self.page_memory, &self.applied_indices, &self.log_buffer);
        let make = |p: &u32| (*p, Arc::new(LocalPartition::new(*p, node, thread.clone())));
        let partitions: BTreeMap<u32, Arc<LocalPartition>> =
            assignment.partitions.iter().map(make).collect();
        // Acknowledge once written. A partition's log is fsynced when a checkpoint requires it.
        let raft_config = raft_driver::Config {
            ack_waits_flush: false,
            flush_interval: Duration::from_secs(3_600),
            ..raft_config(config, assignment.stripe)
        };
        let groups: Vec<u32> =
            assignment.partitions.iter().map(|p| group_of_partition(*p)).collect();
        let machine = |id| -> Box<dyn raft_driver::StateMachine> {
            let partition =
                placement::partition_of_group(id).expect("the group belongs to a partition");
            Box::new(partitions[&partition].new_state_machine())
        };
        let all = assignment.members(*layout, members);
        let raft = raft_driver::start(&below, &raft_config, &all, &groups, machine).await?;
        for (number, partition) in partitions {
            let replicas = layout.replicas_of(number).collect();
            let context = (*host, members.me, &self.connection_pool);
            let group_client = RaftGroupClient::new(
                context,
                config,
                group_of_partition(number),
                replicas,
                Some(raft.clone()),
            );
            let raft = raft.clone();
            let announced_lease_token = Turns::new(0);
            local_replicas.insert(
                number,
                PartitionReplica { partition, raft, group_client, announced_lease_token },
            );
        }
        Ok(below)
    }
}

/// Runs a node until it is stopped or its disk fails. Called at each boot.
pub async fn run(host: Host, config: Config, members: Members) -> io::Result<()> {
    let invalid = |why: String| io::Error::new(io::ErrorKind::InvalidInput, why);
    let node_count = members.all.len() as u64;
    config.validate().and_then(|()| config.validate_host_count(node_count)).map_err(invalid)?;
    let me = members
        .get(members.me)
        .ok_or_else(|| invalid("this host is not a member of the cluster".into()))?;
    let partition_count = config.partitions as u32;
    let replication_factor = config.replicas;
    let layout = PartitionLayout { node_count, partition_count, replication_factor };
    let assignments = layout.driver_assignments(me.id);
    let mut local_partitions: Vec<u32> =
        assignments.iter().flat_map(|s| s.partitions.iter().copied()).collect();
    local_partitions.sort_unstable();
    host.emit(GridEvent::SeedFiltered);
    let warnings = (config.startup_warnings + node_count - 1 - me.id % node_count) / node_count;
    (0..warnings).for_each(|_| host.emit(GridEvent::GroupNoted));
    let context = SharedPartitionContext {
        host: &host,
        config: &config,
        members: &members,
        layout,
        page_memory: PageMemory::open(&host, &config, local_partitions).await?,
        applied_indices: Arc::new(AppliedIndices::read_from_marker(&host).await?),
        log_buffer: SharedLogBuffer::new(&host, &config),
        connection_pool: ConnectionPool::new(&host, &host.thread("net"), &members),
    };
    let leases = Arc::new(LocalLeases::default());
    let meta_raft = start_metastorage(&host, &config, &members, &leases).await?;
    let mut local_replicas = BTreeMap::new();
    let mut logs = Vec::new();
    for assignment in &assignments {
        logs.push(context.start_driver(assignment, &mut local_replicas).await?);
    }
    let SharedPartitionContext { page_memory, applied_indices, connection_pool, .. } = context;
    let checkpoints =
        Checkpointer::new(&page_memory, &applied_indices, config.checkpoint_interval, logs);
    let updater = LeaseUpdater {
        host: host.clone(),
        thread: host.thread("lease"),
        me: me.id,
        config: config.clone(),
        layout,
        meta_raft: meta_raft.clone(),
        leases: leases.clone(),
        connection_pool: connection_pool.clone(),
        meta_client: RaftGroupClient::new(
            (&host, me.id, &connection_pool),
            &config,
            META_GROUP_ID,
            members.all.iter().map(|m| m.id).collect(),
            Some(meta_raft.clone()),
        ),
        offer_responses: Mutex::default(),
        reported_expired_tokens: Mutex::default(),
        sent_offer_tokens: Mutex::default(),
        failure_detector: Arc::new(FailureDetector::new(config.lease_check)),
    };
    let listener = host.net().listen(&me.client_addr).await?;
    let node = Arc::new(GridNode {
        me: me.id,
        replicas: local_replicas,
        meta_raft,
        leases,
        connection_pool,
        request_threads: REQUEST_THREAD_NAMES.iter().map(|name| host.thread(name)).collect(),
        placeholder_crc_cache: Mutex::new((0, 0)),
        host,
        config,
    });
    node.host.emit(GridEvent::Serving);
    node.run(Arc::new(updater), checkpoints, listener).await
}

impl GridNode {
    async fn run(
        self: Arc<Self>,
        updater: Arc<LeaseUpdater>,
        checkpoints: Arc<Checkpointer>,
        listener: host::Listener,
    ) -> io::Result<()> {
        let lease = self.host.thread("lease");
        let net = self.host.thread("net");
        let updating = lease.spawn("grid_updater", updater.run());
        let this = self.clone();
        let watching = lease.spawn("grid_watch", this.announce_lease_changes());
        let accepting = net.spawn("grid_accept", crate::serve::accept_loop(self.clone(), listener));
        let (error_sender, failed) = oneshot::channel();
        let checkpointing = self.host.thread("checkpoint").spawn("grid_checkpoints", async move {
            if let Err(error) = checkpoints.run().await {
                let _ = error_sender.send(error);
            }
        });
        let ended = self.wait_until_stopped(failed).await;
        checkpointing.cancel();
        [updating, watching, accepting].into_iter().for_each(host::Task::cancel);
        ended
    }

    /// Waits until all Raft groups have stopped, or a group or a checkpoint has failed.
    async fn wait_until_stopped(
        &self,
        mut checkpoints: oneshot::Receiver<io::Error>,
    ) -> io::Result<()> {
        let rafts = self.replicas.values().map(|replica| &replica.raft).chain([&self.meta_raft]);
        type RaftExitFuture<'a> = Pin<Box<dyn Future<Output = io::Result<()>> + Send + 'a>>;
        let mut open: Vec<RaftExitFuture<'_>> =
            rafts.map(|raft| Box::pin(raft.ended()) as RaftExitFuture<'_>).collect();
        poll_fn(|cx| {
            let mut failed = None;
            open.retain_mut(|ending| match ending.as_mut().poll(cx) {
                Poll::Pending => true,
                Poll::Ready(outcome) => {
                    failed = failed.take().or(outcome.err());
                    false
                }
            });
            if let Poll::Ready(Ok(error)) = Pin::new(&mut checkpoints).poll(cx) {
                failed = failed.take().or(Some(error));
            }
            match failed {
                Some(error) => Poll::Ready(Err(error)),
                None if open.is_empty() => Poll::Ready(Ok(())),
                None => Poll::Pending,
            }
        })
        .await
    }

    /// Emits this node's leases whenever they change, and announces new ones to their Raft groups.
    async fn announce_lease_changes(self: Arc<Self>) {
        let mut announced_tokens = BTreeMap::new();
        loop {
            let changed = self.leases.change_notify.notified();
            let clock = self.host.clock();
            let wall = clock.wall();
            let now = clock.now();
            for (partition, lease) in (0..).zip(&self.leases.get().1.0) {
                if lease.holder == self.me && lease.is_valid(wall) {
                    let until_ns = now.0 + (lease.expires_at_ns - wall.0);
                    let replica = GridEvent::LeaseHeld { partition, token: lease.token, until_ns };
                    self.host.emit(replica);
                    if announced_tokens.insert(partition, lease.token) != Some(lease.token) {
                        let this = self.clone();
                        let token = lease.token;
                        let thread =
                            &self.request_threads[placement::stripe_of_partition(partition)];
                        drop(thread.spawn("grid_announce", async move {
                            let Some(replica) = this.replicas.get(&partition) else { return };
                            // If this times out, the next batch repeats the announcement.
                            let _ = this.propose_lease_token(replica, token).await;
                        }));
                    }
                }
            }
            changed.await;
        }
    }

    /// Returns the partition's lease if it is currently valid.
    fn valid_lease(&self, partition: u32) -> Option<Lease> {
        let lease = self.leases.get().1.0.get(partition as usize).copied();
        lease.filter(|lease| lease.is_valid(self.host.clock().wall()))
    }

    /// Announces `token` to the partition's Raft group, which then rejects batches begun under
    /// older leases.
    async fn propose_lease_token(
        &self,
        replica: &PartitionReplica,
        token: u64,
    ) -> Result<(), RetryTimedOut> {
        let mut announced = replica.announced_lease_token.lock().await;
        if *announced < token {
            replica
                .group_client
                .submit(&Proposal::without_body(PartitionCommand::SetLease { token }.encode()))
                .await?;
            *announced = token;
        }
        Ok(())
    }

    /// The thread that serves a request.
    pub(crate) fn thread_for(&self, request: &GridRequest) -> &Thread {
        let partition = match request {
            GridRequest::Upsert { partition, .. }
            | GridRequest::BuildIndex { partition }
            | GridRequest::Scan { partition }
            | GridRequest::ScanOnLeader { partition }
            | GridRequest::VerifyReplica { partition }
            | GridRequest::OfferLease { partition } => *partition,
            GridRequest::Propose { group, .. } => {
                placement::partition_of_group(*group).unwrap_or(0)
            }
            GridRequest::GetPrimaries => 0,
        };
        &self.request_threads[placement::stripe_of_partition(partition)]
    }

    /// Handles a request. Runs on the request's thread.
    pub(crate) async fn handle_request(&self, request: GridRequest, body: Bytes) -> Reply {
        match &request {
            GridRequest::GetPrimaries => {
                let all = 0..self.config.partitions as u32;
                Reply::Primaries(all.map(|p| self.valid_lease(p).map_or(0, |l| l.holder)).collect())
            }
            GridRequest::Upsert { partition, .. }
            | GridRequest::BuildIndex { partition }
            | GridRequest::Scan { partition } => {
                self.serve_or_forward(*partition, &request, body).await
            }
            GridRequest::ScanOnLeader { partition } => match self.replicas.get(partition) {
                Some(replica) => self.scan(replica, false).await,
                None => Reply::Refused(Refusal::Nonsense),
            },
            GridRequest::VerifyReplica { partition } => match self.replicas.get(partition) {
                Some(replica) => {
                    self.verify_replica(replica).await;
                    Reply::Done
                }
                None => Reply::Refused(Refusal::Nonsense),
            },
            GridRequest::Propose { group, command: context } => {
                self.propose_for_peer(*group, context, body).await
            }
            GridRequest::OfferLease { partition } => match self.replicas.get(partition) {
                Some(replica) => match replica.raft.leader(group_of_partition(*partition)) {
                    leader if leader == self.me => Reply::Done,
                    leader => Reply::NotLeader(leader),
                },
                None => Reply::Refused(Refusal::Nonsense),
            },
        }
    }

    /// Handles a request that needs the partition's primary, forwarding it if that is another node.
    async fn serve_or_forward(&self, partition: u32, request: &GridRequest, body: Bytes) -> Reply {
        if u64::from(partition) >= self.config.partitions {
            return Reply::Refused(Refusal::Nonsense);
        }
        let clock = self.host.clock();
        let deadline = clock.now() + self.config.retry_timeout;
        let request_token =
            if let GridRequest::Upsert { lease_token, .. } = request { *lease_token } else { 0 };
        let lease = loop {
            // The forwarding node may have seen a new lease before this node has.
            match self.valid_lease(partition).filter(|lease| lease.token >= request_token) {
                Some(lease) => break lease,
                None if clock.now() >= deadline => return Reply::Refused(Refusal::NotPrimary),
                None => clock.sleep(PRIMARY_POLL_INTERVAL).await,
            }
        };
        if request_token != 0 && request_token != lease.token {
            return self.reject_stale_lease(partition, request_token, lease.token);
        }
        let Some(replica) = self.replicas.get(&partition).filter(|_| lease.holder == self.me)
        else {
            let mut request = request.clone();
            if let GridRequest::Upsert { lease_token, .. } = &mut request {
                *lease_token = lease.token;
            }
            let forwarded = self.connection_pool.request(lease.holder, &request, body).await;
            return forwarded.unwrap_or(Reply::Refused(Refusal::Unknown));
        };
        let outcome = match request {
            GridRequest::Upsert { rows, .. } => {
                self.upsert(replica, lease.token, (rows, body)).await
            }
            GridRequest::BuildIndex { .. } => self.build_index(replica).await,
            _ => Ok(self.scan(replica, true).await),
        };
        outcome.unwrap_or(Reply::Refused(Refusal::Unknown))
    }

    async fn upsert(
        &self,
        replica: &PartitionReplica,
        lease_token: u64,
        (rows, body): (&Rows, Bytes),
    ) -> Result<Reply, RetryTimedOut> {
        let number = replica.partition.number;
        if rows::infer_row_size(rows.count(), &body).is_none() {
            return Ok(Reply::Refused(Refusal::Nonsense));
        }
        let bytes = u64::from(rows.count()) * rows::ROW_BYTES;
        self.propose_lease_token(replica, lease_token).await?;
        let thread = &self.request_threads[placement::stripe_of_partition(number)];
        thread.run_job(Work { kind: "row_lock", bytes }, || ()).await;
        let current = self.valid_lease(number).map_or(0, |lease| lease.token);
        if current != lease_token {
            return Ok(self.reject_stale_lease(number, lease_token, current));
        }
        let command = PartitionCommand::Upsert { lease_token, rows: rows.clone() }.encode();
        let body_crc = self.body_crc(&body);
        let response = replica.group_client.submit(&Proposal { command, body, body_crc }).await?;
        Ok(match CommandResult::decode(&response) {
            Some(CommandResult::Done { .. }) => Reply::Done,
            Some(CommandResult::StaleLease { current_token: current }) => {
                self.reject_stale_lease(number, lease_token, current)
            }
            None => Reply::Refused(Refusal::Nonsense),
        })
    }

    fn reject_stale_lease(&self, partition: u32, expected: u64, current: u64) -> Reply {
        self.host.emit(GridEvent::PrimaryChanged { partition, expected, current });
        Reply::Refused(Refusal::PrimaryChanged)
    }

    /// Returns the checksum of a body. It is cached for placeholder bodies, which are equal if
    /// their lengths are.
    fn body_crc(&self, body: &Bytes) -> u32 {
        if !rows::is_placeholder(body) {
            return crc32fast::hash(body);
        }
        let mut last = self.placeholder_crc_cache.lock();
        if last.0 != body.len() {
            *last = (body.len(), crc32fast::hash(body));
        }
        last.1
    }

    async fn build_index(&self, replica: &PartitionReplica) -> Result<Reply, RetryTimedOut> {
        replica
            .group_client
            .submit(&Proposal::without_body(PartitionCommand::CreateIndex.encode()))
            .await?;
        let build = Proposal::without_body(
            PartitionCommand::BuildIndex { row_count: ROWS_PER_INDEX_COMMAND }.encode(),
        );
        while let Some(CommandResult::Done { rows_to_index: 1.. }) =
            CommandResult::decode(&replica.group_client.submit(&build).await?)
        {}
        let partition = replica.partition.number;
        let rows = replica.partition.lock_table().row_count();
        self.host.emit(GridEvent::IndexBuilt { partition, rows });
        Ok(Reply::Done)
    }

    /// Reads a partition on its Raft leader, which may differ from its primary.
    async fn scan(&self, replica: &PartitionReplica, may_forward: bool) -> Reply {
        let partition = replica.partition.number;
        if replica.raft.read(group_of_partition(partition)).await.is_err() {
            let leader = replica.raft.leader(group_of_partition(partition));
            if !may_forward || leader == 0 || leader == self.me {
                return Reply::Refused(Refusal::NotPrimary);
            }
            let forwarded = self
                .connection_pool
                .request(leader, &GridRequest::ScanOnLeader { partition }, Bytes::new())
                .await;
            return forwarded.unwrap_or(Reply::Refused(Refusal::Unknown));
        }
        let batches = replica.partition.lock_table().row_batches().to_vec();
        self.verify_replica(replica).await;
        for id in replica.group_client.replica_ids().filter(|id| *id != self.me) {
            // A replica that does not respond is not verified.
            let _ = self
                .connection_pool
                .request(id, &GridRequest::VerifyReplica { partition }, Bytes::new())
                .await;
        }
        Reply::Rows(batches)
    }

    /// Scans the local replica of a partition and emits the number of mismatches.
    async fn verify_replica(&self, replica: &PartitionReplica) {
        let partition = replica.partition.number;
        let mismatches = replica.partition.count_content_errors();
        let rows = replica.partition.lock_table().row_count();
        let work = Work { kind: "row_scan", bytes: rows * rows::ROW_BYTES };
        self.request_threads[placement::stripe_of_partition(partition)].run_job(work, || ()).await;
        self.host.emit(GridEvent::Scanned { partition, rows, mismatches });
    }

    /// Proposes another node's command to a Raft group that this node may lead.
    async fn propose_for_peer(&self, id: u32, context: &Bytes, body: Bytes) -> Reply {
        let replica =
            placement::partition_of_group(id).and_then(|partition| self.replicas.get(&partition));
        let raft = match replica {
            Some(replica) => &replica.raft,
            None if id == META_GROUP_ID => &self.meta_raft,
            None => return Reply::Refused(Refusal::Nonsense),
        };
        let crc = self.body_crc(&body);
        match propose_locally(raft, id, context, body, crc).await {
            Ok(response) => Reply::Applied(response),
            Err(ProposeError::NotLeader { leader }) => Reply::NotLeader(leader),
            Err(ProposeError::Dropped | ProposeError::Stopped) => Reply::NotLeader(0),
        }
    }
}
