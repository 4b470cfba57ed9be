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
use host::settings::Word;
use host::{Host, Members, Mutex, Thread, Work};
use raft_driver::config::HeartbeatAnswer;
use raft_driver::{ProposeError, Raft};
use tokio::sync::{Mutex as Turns, oneshot};

use crate::Config;
use crate::call::{GroupClient, Proposal, RetryTimedOut, propose};
use crate::checkpoint::{AppliedIndices, Checkpointer};
use crate::config::{Device, Stripe};
use crate::event::GridEvent;
use crate::flush::LogBuffer;
use crate::lease::Lease;
use crate::link::Links;
use crate::liveness::FailureDetector;
use crate::memory::PageMemory;
use crate::meta::{LocalLeases, Metastorage};
use crate::placement::{self, Layout, META, STRIPES, group};
use crate::rows::{self, Rows};
use crate::state_machine::{Command, CommandResult, Partition};
use crate::updater::Updater;
use crate::wire::{Refusal, Reply, Request};

/// The names of the request threads, one per stripe. The log, Raft and apply threads follow.
const SERVE: [&str; STRIPES] = ["serve1", "serve2", "serve3", "serve4"];
const LOG: [&str; STRIPES] = ["log1", "log2", "log3", "log4"];
const RAFT: [&str; STRIPES] = ["raft1", "raft2", "raft3", "raft4"];
const APPLY: [&str; STRIPES] = ["apply1", "apply2", "apply3", "apply4"];
/// The number of rows that each `BuildIndex` command indexes.
const BUILD_ROWS: u32 = 100;
/// How often a request that waits for a primary checks for one.
const PRIMARY_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// This node's replica of a partition, with its Raft handles.
struct Replica {
    partition: Arc<Partition>,
    raft: Raft,
    client: GroupClient,
    /// The last lease token announced to the Raft group. Other tasks wait on the lock during an
    /// announcement.
    announced: Turns<u64>,
}

/// A running node.
pub(crate) struct Node {
    pub(crate) host: Host,
    me: u64,
    config: Config,
    replicas: BTreeMap<u32, Replica>,
    system: Raft,
    leases: Arc<LocalLeases>,
    links: Arc<Links>,
    request_threads: Vec<Thread>,
    /// The length and checksum of the last placeholder (all-zero) body.
    crc_cache: Mutex<(usize, u32)>,
}

/// Returns the Raft settings common to all of the grid's groups.
fn raft_config(config: &Config, stripe: usize) -> raft_driver::Config {
    let mut raft = raft_driver::Config {
        heartbeat: config.heartbeat,
        election_timeout: config.election_timeout,
        tick: Duration::from_millis(10),
        append_timeout: config.append_timeout,
        heartbeat_answer: HeartbeatAnswer::AtOnce,
        snapshot_every: 1_000_000_000,
        raft_thread: Word(RAFT[stripe]),
        wal_thread: Word(LOG[stripe]),
        apply_thread: Word(APPLY[stripe]),
        ..raft_driver::Config::default()
    };
    // Keep the log in one segment. `LogBuffer` flushes to separate files.
    raft.wal_segment.0 = 1 << 40;
    raft
}

/// Starts the metastorage group, which stores the leases and fsyncs every write.
async fn start_system(
    host: &Host,
    config: &Config,
    members: &Members,
    leases: &Arc<LocalLeases>,
) -> io::Result<Raft> {
    let mut raft = raft_config(config, 0);
    if config.system_stripe == Stripe::Own {
        raft.wal_thread = Word("log_system");
    }
    (raft.raft_thread, raft.apply_thread) = (Word("raft_system"), Word("apply_system"));
    raft.group_commit = config.system_group_commit;
    let dir = if config.system_device == Device::Own { "volumes/system/" } else { "system/" };
    let machine = |_| -> Box<dyn raft_driver::StateMachine> {
        let clock = host.clock();
        Box::new(Metastorage::new(leases, move || clock.now()))
    };
    raft_driver::start(&host.below(dir), &raft, members, &[META], machine).await
}

/// The state shared by a node's partition groups.
struct Common<'a> {
    host: &'a Host,
    config: &'a Config,
    members: &'a Members,
    layout: Layout,
    memory: Arc<PageMemory>,
    applied: Arc<AppliedIndices>,
    log: Arc<LogBuffer>,
    links: Arc<Links>,
}

impl Common<'_> {
    /// Starts one Raft driver with its groups, and returns a handle to its log directory.
    async fn start(
        &self,
        assignment: &placement::DriverAssignment,
        local_replicas: &mut BTreeMap<u32, Replica>,
    ) -> io::Result<Host> {
        let Common { host, config, members, layout, .. } = self;
        let below = host.below(&format!("log/{}-{}/", assignment.first, assignment.stripe));
        let thread = host.thread(APPLY[assignment.stripe]);
        let node = (&self.memory, &self.applied, &self.log);
        let make = |p: &u32| (*p, Arc::new(Partition::new(*p, node, thread.clone())));
        let partitions: BTreeMap<u32, Arc<Partition>> =
            assignment.partitions.iter().map(make).collect();
        // Acknowledge once written. A partition's log is fsynced when a checkpoint requires it.
        let raft_config = raft_driver::Config {
            ack_waits_flush: false,
            flush_interval: Duration::from_secs(3_600),
            ..raft_config(config, assignment.stripe)
        };
        let groups: Vec<u32> = assignment.partitions.iter().map(|p| group(*p)).collect();
        let machine = |id| -> Box<dyn raft_driver::StateMachine> {
            let partition = placement::partition(id).expect("the group belongs to a partition");
            Box::new(partitions[&partition].machine())
        };
        let all = assignment.members(*layout, members);
        let raft = raft_driver::start(&below, &raft_config, &all, &groups, machine).await?;
        for (number, partition) in partitions {
            let replicas = layout.replicas(number).collect();
            let context = (*host, members.me, &self.links);
            let client =
                GroupClient::new(context, config, group(number), replicas, Some(raft.clone()));
            let raft = raft.clone();
            let announced = Turns::new(0);
            local_replicas.insert(number, Replica { partition, raft, client, announced });
        }
        Ok(below)
    }
}

/// Runs a node until it is stopped or its disk fails. Called at each boot.
pub async fn run(host: Host, config: Config, members: Members) -> io::Result<()> {
    let invalid = |why: String| io::Error::new(io::ErrorKind::InvalidInput, why);
    let nodes = members.all.len() as u64;
    config.validate().and_then(|()| config.fits(nodes)).map_err(invalid)?;
    let me = members
        .get(members.me)
        .ok_or_else(|| invalid("this host is not a member of the cluster".into()))?;
    let partitions = config.partitions as u32;
    let replicas = config.replicas;
    let layout = Layout { nodes, partitions, replicas };
    let assignments = layout.assignments(me.id);
    let mut local_partitions: Vec<u32> =
        assignments.iter().flat_map(|s| s.partitions.iter().copied()).collect();
    local_partitions.sort_unstable();
    host.emit(GridEvent::SeedFiltered);
    let warnings = (config.startup_warnings + nodes - 1 - me.id % nodes) / nodes;
    (0..warnings).for_each(|_| host.emit(GridEvent::GroupNoted));
    let common = Common {
        host: &host,
        config: &config,
        members: &members,
        layout,
        memory: PageMemory::open(&host, &config, local_partitions).await?,
        applied: Arc::new(AppliedIndices::read(&host).await?),
        log: LogBuffer::new(&host, &config),
        links: Links::new(&host, &host.thread("net"), &members),
    };
    let leases = Arc::new(LocalLeases::default());
    let system = start_system(&host, &config, &members, &leases).await?;
    let mut local_replicas = BTreeMap::new();
    let mut logs = Vec::new();
    for assignment in &assignments {
        logs.push(common.start(assignment, &mut local_replicas).await?);
    }
    let Common { memory, applied, links, .. } = common;
    let checkpoints = Checkpointer::new(&memory, &applied, config.checkpoint_interval, logs);
    let updater = Updater {
        host: host.clone(),
        thread: host.thread("lease"),
        me: me.id,
        config: config.clone(),
        layout,
        raft: system.clone(),
        leases: leases.clone(),
        links: links.clone(),
        client: GroupClient::new(
            (&host, me.id, &links),
            &config,
            META,
            members.all.iter().map(|m| m.id).collect(),
            Some(system.clone()),
        ),
        offer_responses: Mutex::default(),
        reported_expired: Mutex::default(),
        offers_sent: Mutex::default(),
        failure_detector: Arc::new(FailureDetector::new(config.lease_check)),
    };
    let listener = host.net().listen(&me.client_addr).await?;
    let node = Arc::new(Node {
        me: me.id,
        replicas: local_replicas,
        system,
        leases,
        links,
        request_threads: SERVE.iter().map(|name| host.thread(name)).collect(),
        crc_cache: Mutex::new((0, 0)),
        host,
        config,
    });
    node.host.emit(GridEvent::Serving);
    node.run(Arc::new(updater), checkpoints, listener).await
}

impl Node {
    async fn run(
        self: Arc<Self>,
        updater: Arc<Updater>,
        checkpoints: Arc<Checkpointer>,
        listener: host::Listener,
    ) -> io::Result<()> {
        let lease = self.host.thread("lease");
        let net = self.host.thread("net");
        let updating = lease.spawn("grid_updater", updater.run());
        let this = self.clone();
        let watching = lease.spawn("grid_watch", this.watch());
        let accepting = net.spawn("grid_accept", crate::serve::accept(self.clone(), listener));
        let (error_sender, failed) = oneshot::channel();
        let checkpointing = self.host.thread("checkpoint").spawn("grid_checkpoints", async move {
            if let Err(error) = checkpoints.run().await {
                let _ = error_sender.send(error);
            }
        });
        let ended = self.ended(failed).await;
        checkpointing.cancel();
        [updating, watching, accepting].into_iter().for_each(host::Task::cancel);
        ended
    }

    /// Waits until all Raft groups have stopped, or a group or a checkpoint has failed.
    async fn ended(&self, mut checkpoints: oneshot::Receiver<io::Error>) -> io::Result<()> {
        let rafts = self.replicas.values().map(|replica| &replica.raft).chain([&self.system]);
        type Ending<'a> = Pin<Box<dyn Future<Output = io::Result<()>> + Send + 'a>>;
        let mut open: Vec<Ending<'_>> =
            rafts.map(|raft| Box::pin(raft.ended()) as Ending<'_>).collect();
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
    async fn watch(self: Arc<Self>) {
        let mut announced_tokens = BTreeMap::new();
        loop {
            let changed = self.leases.changed.notified();
            let clock = self.host.clock();
            let wall = clock.wall();
            let now = clock.now();
            for (partition, lease) in (0..).zip(&self.leases.get().1.0) {
                if lease.holder == self.me && lease.is_valid(wall) {
                    let until_ns = now.0 + (lease.expires_at - wall.0);
                    let replica = GridEvent::LeaseHeld { partition, token: lease.token, until_ns };
                    self.host.emit(replica);
                    if announced_tokens.insert(partition, lease.token) != Some(lease.token) {
                        let this = self.clone();
                        let token = lease.token;
                        let thread = &self.request_threads[placement::stripe(partition)];
                        drop(thread.spawn("grid_announce", async move {
                            let Some(replica) = this.replicas.get(&partition) else { return };
                            // If this times out, the next batch repeats the announcement.
                            let _ = this.announce(replica, token).await;
                        }));
                    }
                }
            }
            changed.await;
        }
    }

    /// Returns the partition's lease if it is currently valid.
    fn lease(&self, partition: u32) -> Option<Lease> {
        let lease = self.leases.get().1.0.get(partition as usize).copied();
        lease.filter(|lease| lease.is_valid(self.host.clock().wall()))
    }

    /// Announces `token` to the partition's Raft group, which then rejects batches begun under
    /// older leases.
    async fn announce(&self, replica: &Replica, token: u64) -> Result<(), RetryTimedOut> {
        let mut announced = replica.announced.lock().await;
        if *announced < token {
            replica
                .client
                .call(&Proposal::without_body(Command::Primary { token }.encode()))
                .await?;
            *announced = token;
        }
        Ok(())
    }

    /// The thread that serves a request.
    pub(crate) fn thread(&self, request: &Request) -> &Thread {
        let partition = match request {
            Request::Upsert { partition, .. }
            | Request::Index { partition }
            | Request::Scan { partition }
            | Request::Read { partition }
            | Request::Compare { partition }
            | Request::Grant { partition } => *partition,
            Request::Command { group, .. } => placement::partition(*group).unwrap_or(0),
            Request::Primaries => 0,
        };
        &self.request_threads[placement::stripe(partition)]
    }

    /// Handles a request. Runs on the request's thread.
    pub(crate) async fn serve(&self, request: Request, body: Bytes) -> Reply {
        match &request {
            Request::Primaries => {
                let all = 0..self.config.partitions as u32;
                Reply::Primaries(all.map(|p| self.lease(p).map_or(0, |l| l.holder)).collect())
            }
            Request::Upsert { partition, .. }
            | Request::Index { partition }
            | Request::Scan { partition } => self.as_primary(*partition, &request, body).await,
            Request::Read { partition } => match self.replicas.get(partition) {
                Some(replica) => self.scan(replica, false).await,
                None => Reply::Refused(Refusal::Nonsense),
            },
            Request::Compare { partition } => match self.replicas.get(partition) {
                Some(replica) => {
                    self.verify_replica(replica).await;
                    Reply::Done
                }
                None => Reply::Refused(Refusal::Nonsense),
            },
            Request::Command { group, context } => self.command(*group, context, body).await,
            Request::Grant { partition } => match self.replicas.get(partition) {
                Some(replica) => match replica.raft.leader(group(*partition)) {
                    leader if leader == self.me => Reply::Done,
                    leader => Reply::Leader(leader),
                },
                None => Reply::Refused(Refusal::Nonsense),
            },
        }
    }

    /// Handles a request that needs the partition's primary, forwarding it if that is another node.
    async fn as_primary(&self, partition: u32, request: &Request, body: Bytes) -> Reply {
        if u64::from(partition) >= self.config.partitions {
            return Reply::Refused(Refusal::Nonsense);
        }
        let clock = self.host.clock();
        let deadline = clock.now() + self.config.retry_timeout;
        let request_token = if let Request::Upsert { token, .. } = request { *token } else { 0 };
        let lease = loop {
            // The forwarding node may have seen a new lease before this node has.
            match self.lease(partition).filter(|lease| lease.token >= request_token) {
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
            if let Request::Upsert { token, .. } = &mut request {
                *token = lease.token;
            }
            let forwarded = self.links.request(lease.holder, &request, body).await;
            return forwarded.unwrap_or(Reply::Refused(Refusal::Unknown));
        };
        let outcome = match request {
            Request::Upsert { rows, .. } => self.upsert(replica, lease.token, (rows, body)).await,
            Request::Index { .. } => self.index(replica).await,
            _ => Ok(self.scan(replica, true).await),
        };
        outcome.unwrap_or(Reply::Refused(Refusal::Unknown))
    }

    async fn upsert(
        &self,
        replica: &Replica,
        token: u64,
        (rows, body): (&Rows, Bytes),
    ) -> Result<Reply, RetryTimedOut> {
        let number = replica.partition.number;
        if rows::size_of(rows.count(), &body).is_none() {
            return Ok(Reply::Refused(Refusal::Nonsense));
        }
        let bytes = u64::from(rows.count()) * rows::ROW_BYTES;
        self.announce(replica, token).await?;
        let thread = &self.request_threads[placement::stripe(number)];
        thread.run(Work { kind: "row_lock", bytes }, || ()).await;
        let current = self.lease(number).map_or(0, |lease| lease.token);
        if current != token {
            return Ok(self.reject_stale_lease(number, token, current));
        }
        let context = Command::Upsert { token, rows: rows.clone() }.encode();
        let crc = self.crc(&body);
        let response = replica.client.call(&Proposal { context, body, crc }).await?;
        Ok(match CommandResult::decode(&response) {
            Some(CommandResult::Done { .. }) => Reply::Done,
            Some(CommandResult::Stale { token: current }) => {
                self.reject_stale_lease(number, token, current)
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
    fn crc(&self, body: &Bytes) -> u32 {
        if !rows::is_derived(body) {
            return crc32fast::hash(body);
        }
        let mut last = self.crc_cache.lock();
        if last.0 != body.len() {
            *last = (body.len(), crc32fast::hash(body));
        }
        last.1
    }

    async fn index(&self, replica: &Replica) -> Result<Reply, RetryTimedOut> {
        replica.client.call(&Proposal::without_body(Command::CreateIndex.encode())).await?;
        let build = Proposal::without_body(Command::BuildIndex { rows: BUILD_ROWS }.encode());
        while let Some(CommandResult::Done { left: 1.. }) =
            CommandResult::decode(&replica.client.call(&build).await?)
        {}
        let partition = replica.partition.number;
        let rows = replica.partition.store().rows();
        self.host.emit(GridEvent::IndexBuilt { partition, rows });
        Ok(Reply::Done)
    }

    /// Reads a partition on its Raft leader, which may differ from its primary.
    async fn scan(&self, replica: &Replica, may_forward: bool) -> Reply {
        let partition = replica.partition.number;
        if replica.raft.read(group(partition)).await.is_err() {
            let leader = replica.raft.leader(group(partition));
            if !may_forward || leader == 0 || leader == self.me {
                return Reply::Refused(Refusal::NotPrimary);
            }
            let forwarded =
                self.links.request(leader, &Request::Read { partition }, Bytes::new()).await;
            return forwarded.unwrap_or(Reply::Refused(Refusal::Unknown));
        }
        let batches = replica.partition.store().batches().to_vec();
        self.verify_replica(replica).await;
        for id in replica.client.replicas().filter(|id| *id != self.me) {
            // A replica that does not respond is not verified.
            let _ = self.links.request(id, &Request::Compare { partition }, Bytes::new()).await;
        }
        Reply::Rows(batches)
    }

    /// Scans the local replica of a partition and emits the number of mismatches.
    async fn verify_replica(&self, replica: &Replica) {
        let partition = replica.partition.number;
        let mismatches = replica.partition.mismatches();
        let rows = replica.partition.store().rows();
        let work = Work { kind: "row_scan", bytes: rows * rows::ROW_BYTES };
        self.request_threads[placement::stripe(partition)].run(work, || ()).await;
        self.host.emit(GridEvent::Scanned { partition, rows, mismatches });
    }

    /// Proposes another node's command to a Raft group that this node may lead.
    async fn command(&self, id: u32, context: &Bytes, body: Bytes) -> Reply {
        let replica = placement::partition(id).and_then(|partition| self.replicas.get(&partition));
        let raft = match replica {
            Some(replica) => &replica.raft,
            None if id == META => &self.system,
            None => return Reply::Refused(Refusal::Nonsense),
        };
        let crc = self.crc(&body);
        match propose(raft, id, context, body, crc).await {
            Ok(response) => Reply::Applied(response),
            Err(ProposeError::NotLeader { leader }) => Reply::Leader(leader),
            Err(ProposeError::Dropped | ProposeError::Stopped) => Reply::Leader(0),
        }
    }
}
