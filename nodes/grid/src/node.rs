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
use crate::alive::Alive;
use crate::call::{Caller, GaveUp, Told, propose};
use crate::checkpoint::{Checkpoints, Marks};
use crate::config::{Device, Stripe};
use crate::event::GridEvent;
use crate::flush::LogBuffer;
use crate::lease::Lease;
use crate::link::Links;
use crate::machine::{Answer, Command, Partition};
use crate::memory::Memory;
use crate::meta::{Known, Metastorage};
use crate::place::{self, Layout, META, STRIPES, group};
use crate::rows::{self, Rows};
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
const LOOK: Duration = Duration::from_millis(100);

/// This node's replica of a partition, with its Raft handles.
struct Held {
    partition: Arc<Partition>,
    raft: Raft,
    caller: Caller,
    /// The last lease token announced to the Raft group. Other tasks wait on the lock during an
    /// announcement.
    announced: Turns<u64>,
}

/// A running node.
pub(crate) struct Node {
    pub(crate) host: Host,
    me: u64,
    config: Config,
    held: BTreeMap<u32, Held>,
    system: Raft,
    known: Arc<Known>,
    links: Arc<Links>,
    serving: Vec<Thread>,
    /// The length and checksum of the last placeholder (all-zero) body.
    crc: Mutex<(usize, u32)>,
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
    known: &Arc<Known>,
) -> io::Result<Raft> {
    let mut raft = raft_config(config, 0);
    if config.system_stripe == Stripe::Own {
        raft.wal_thread = Word("log_system");
    }
    (raft.raft_thread, raft.apply_thread) = (Word("raft_system"), Word("apply_system"));
    raft.group_commit = config.system_group_commit;
    let folder = if config.system_device == Device::Own { "volumes/system/" } else { "system/" };
    let machine = |_| -> Box<dyn raft_driver::StateMachine> {
        let clock = host.clock();
        Box::new(Metastorage::new(known, move || clock.now()))
    };
    raft_driver::start(&host.below(folder), &raft, members, &[META], machine).await
}

/// The state shared by a node's partition groups.
struct Common<'a> {
    host: &'a Host,
    config: &'a Config,
    members: &'a Members,
    layout: Layout,
    memory: Arc<Memory>,
    marks: Arc<Marks>,
    log: Arc<LogBuffer>,
    links: Arc<Links>,
}

impl Common<'_> {
    /// Starts one Raft driver with its groups, and returns a handle to its log directory.
    async fn start(
        &self,
        share: &place::Share,
        held: &mut BTreeMap<u32, Held>,
    ) -> io::Result<Host> {
        let Common { host, config, members, layout, .. } = self;
        let below = host.below(&format!("log/{}-{}/", share.first, share.stripe));
        let thread = host.thread(APPLY[share.stripe]);
        let node = (&self.memory, &self.marks, &self.log);
        let make = |p: &u32| (*p, Arc::new(Partition::new(*p, node, thread.clone())));
        let partitions: BTreeMap<u32, Arc<Partition>> = share.partitions.iter().map(make).collect();
        // Acknowledge once written. A partition's log is fsynced when a checkpoint requires it.
        let raft_config = raft_driver::Config {
            ack_waits_flush: false,
            flush_interval: Duration::from_secs(3_600),
            ..raft_config(config, share.stripe)
        };
        let groups: Vec<u32> = share.partitions.iter().map(|p| group(*p)).collect();
        let machine = |id| -> Box<dyn raft_driver::StateMachine> {
            let partition = place::partition(id).expect("the group belongs to a partition");
            Box::new(partitions[&partition].machine())
        };
        let all = share.members(*layout, members);
        let raft = raft_driver::start(&below, &raft_config, &all, &groups, machine).await?;
        for (number, partition) in partitions {
            let replicas = layout.replicas(number).collect();
            let way = (*host, members.me, &self.links);
            let caller = Caller::new(way, config, group(number), replicas, Some(raft.clone()));
            let raft = raft.clone();
            let announced = Turns::new(0);
            held.insert(number, Held { partition, raft, caller, announced });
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
    let shares = layout.shares(me.id);
    let mut own: Vec<u32> = shares.iter().flat_map(|s| s.partitions.iter().copied()).collect();
    own.sort_unstable();
    host.emit(GridEvent::SeedFiltered);
    let lines = (config.startup_warnings + nodes - 1 - me.id % nodes) / nodes;
    (0..lines).for_each(|_| host.emit(GridEvent::GroupNoted));
    let common = Common {
        host: &host,
        config: &config,
        members: &members,
        layout,
        memory: Memory::open(&host, &config, own).await?,
        marks: Arc::new(Marks::read(&host).await?),
        log: LogBuffer::new(&host, &config),
        links: Links::new(&host, &host.thread("net"), &members),
    };
    let known = Arc::new(Known::default());
    let system = start_system(&host, &config, &members, &known).await?;
    let mut held = BTreeMap::new();
    let mut logs = Vec::new();
    for share in &shares {
        logs.push(common.start(share, &mut held).await?);
    }
    let Common { memory, marks, links, .. } = common;
    let checkpoints = Checkpoints::new(&memory, &marks, config.checkpoint_interval, logs);
    let updater = Updater {
        host: host.clone(),
        thread: host.thread("lease"),
        me: me.id,
        config: config.clone(),
        layout,
        raft: system.clone(),
        known: known.clone(),
        links: links.clone(),
        caller: Caller::new(
            (&host, me.id, &links),
            &config,
            META,
            members.all.iter().map(|m| m.id).collect(),
            Some(system.clone()),
        ),
        said: Mutex::default(),
        ended: Mutex::default(),
        asked: Mutex::default(),
        alive: Arc::new(Alive::new(config.lease_check)),
    };
    let listener = host.net().listen(&me.client_addr).await?;
    let node = Arc::new(Node {
        me: me.id,
        held,
        system,
        known,
        links,
        serving: SERVE.iter().map(|name| host.thread(name)).collect(),
        crc: Mutex::new((0, 0)),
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
        checkpoints: Arc<Checkpoints>,
        listener: host::Listener,
    ) -> io::Result<()> {
        let lease = self.host.thread("lease");
        let net = self.host.thread("net");
        let updating = lease.spawn("grid_updater", updater.run());
        let own = self.clone();
        let watching = lease.spawn("grid_watch", own.watch());
        let accepting = net.spawn("grid_accept", crate::serve::accept(self.clone(), listener));
        let (tell, failed) = oneshot::channel();
        let checkpointing = self.host.thread("checkpoint").spawn("grid_checkpoints", async move {
            if let Err(error) = checkpoints.run().await {
                let _ = tell.send(error);
            }
        });
        let ended = self.ended(failed).await;
        checkpointing.cancel();
        [updating, watching, accepting].into_iter().for_each(host::Task::cancel);
        ended
    }

    /// Waits until all Raft groups have stopped, or a group or a checkpoint has failed.
    async fn ended(&self, mut checkpoints: oneshot::Receiver<io::Error>) -> io::Result<()> {
        let rafts = self.held.values().map(|held| &held.raft).chain([&self.system]);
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
        let mut told = BTreeMap::new();
        loop {
            let changed = self.known.changed.notified();
            let clock = self.host.clock();
            let wall = clock.wall();
            let now = clock.now();
            for (partition, lease) in (0..).zip(&self.known.get().1.0) {
                if lease.holder == self.me && lease.holds(wall) {
                    let until_ns = now.0 + (lease.until - wall.0);
                    let held = GridEvent::LeaseHeld { partition, token: lease.token, until_ns };
                    self.host.emit(held);
                    if told.insert(partition, lease.token) != Some(lease.token) {
                        let own = self.clone();
                        let token = lease.token;
                        let thread = &self.serving[place::stripe(partition)];
                        drop(thread.spawn("grid_announce", async move {
                            let Some(held) = own.held.get(&partition) else { return };
                            // If this times out, the next batch repeats the announcement.
                            let _ = own.announce(held, token).await;
                        }));
                    }
                }
            }
            changed.await;
        }
    }

    /// Returns the partition's lease if it is currently valid.
    fn lease(&self, partition: u32) -> Option<Lease> {
        let lease = self.known.get().1.0.get(partition as usize).copied();
        lease.filter(|lease| lease.holds(self.host.clock().wall()))
    }

    /// Announces `token` to the partition's Raft group, which then rejects batches begun under
    /// older leases.
    async fn announce(&self, held: &Held, token: u64) -> Result<(), GaveUp> {
        let mut announced = held.announced.lock().await;
        if *announced < token {
            held.caller.call(&Told::short(Command::Primary { token }.encode())).await?;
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
            Request::Command { group, .. } => place::partition(*group).unwrap_or(0),
            Request::Primaries => 0,
        };
        &self.serving[place::stripe(partition)]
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
            Request::Read { partition } => match self.held.get(partition) {
                Some(held) => self.scan(held, false).await,
                None => Reply::Refused(Refusal::Nonsense),
            },
            Request::Compare { partition } => match self.held.get(partition) {
                Some(held) => {
                    self.compare(held).await;
                    Reply::Done
                }
                None => Reply::Refused(Refusal::Nonsense),
            },
            Request::Command { group, context } => self.command(*group, context, body).await,
            Request::Grant { partition } => match self.held.get(partition) {
                Some(held) => match held.raft.leader(group(*partition)) {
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
        let until = clock.now() + self.config.retry_timeout;
        let under = if let Request::Upsert { token, .. } = request { *token } else { 0 };
        let lease = loop {
            // The forwarding node may have seen a new lease before this node has.
            match self.lease(partition).filter(|lease| lease.token >= under) {
                Some(lease) => break lease,
                None if clock.now() >= until => return Reply::Refused(Refusal::NotPrimary),
                None => clock.sleep(LOOK).await,
            }
        };
        if under != 0 && under != lease.token {
            return self.changed(partition, under, lease.token);
        }
        let Some(held) = self.held.get(&partition).filter(|_| lease.holder == self.me) else {
            let mut request = request.clone();
            if let Request::Upsert { token, .. } = &mut request {
                *token = lease.token;
            }
            let passed = self.links.ask(lease.holder, &request, body).await;
            return passed.unwrap_or(Reply::Refused(Refusal::Unknown));
        };
        let outcome = match request {
            Request::Upsert { rows, .. } => self.upsert(held, lease.token, (rows, body)).await,
            Request::Index { .. } => self.index(held).await,
            _ => Ok(self.scan(held, true).await),
        };
        outcome.unwrap_or(Reply::Refused(Refusal::Unknown))
    }

    async fn upsert(
        &self,
        held: &Held,
        token: u64,
        (rows, body): (&Rows, Bytes),
    ) -> Result<Reply, GaveUp> {
        let number = held.partition.number;
        if rows::size_of(rows.count(), &body).is_none() {
            return Ok(Reply::Refused(Refusal::Nonsense));
        }
        let bytes = u64::from(rows.count()) * rows::ROW_BYTES;
        self.announce(held, token).await?;
        let thread = &self.serving[place::stripe(number)];
        thread.run(Work { kind: "row_lock", bytes }, || ()).await;
        let current = self.lease(number).map_or(0, |lease| lease.token);
        if current != token {
            return Ok(self.changed(number, token, current));
        }
        let context = Command::Upsert { token, rows: rows.clone() }.encode();
        let crc = self.crc(&body);
        let answer = held.caller.call(&Told { context, body, crc }).await?;
        Ok(match Answer::decode(&answer) {
            Some(Answer::Done { .. }) => Reply::Done,
            Some(Answer::Stale { token: current }) => self.changed(number, token, current),
            None => Reply::Refused(Refusal::Nonsense),
        })
    }

    fn changed(&self, partition: u32, expected: u64, current: u64) -> Reply {
        self.host.emit(GridEvent::PrimaryChanged { partition, expected, current });
        Reply::Refused(Refusal::PrimaryChanged)
    }

    /// Returns the checksum of a body. It is cached for placeholder bodies, which are equal if
    /// their lengths are.
    fn crc(&self, body: &Bytes) -> u32 {
        if !rows::is_derived(body) {
            return crc32fast::hash(body);
        }
        let mut last = self.crc.lock();
        if last.0 != body.len() {
            *last = (body.len(), crc32fast::hash(body));
        }
        last.1
    }

    async fn index(&self, held: &Held) -> Result<Reply, GaveUp> {
        held.caller.call(&Told::short(Command::CreateIndex.encode())).await?;
        let build = Told::short(Command::BuildIndex { rows: BUILD_ROWS }.encode());
        while let Some(Answer::Done { left: 1.. }) =
            Answer::decode(&held.caller.call(&build).await?)
        {}
        let partition = held.partition.number;
        let rows = held.partition.store().rows();
        self.host.emit(GridEvent::IndexBuilt { partition, rows });
        Ok(Reply::Done)
    }

    /// Reads a partition on its Raft leader, which may differ from its primary.
    async fn scan(&self, held: &Held, passes: bool) -> Reply {
        let partition = held.partition.number;
        if held.raft.read(group(partition)).await.is_err() {
            let leader = held.raft.leader(group(partition));
            if !passes || leader == 0 || leader == self.me {
                return Reply::Refused(Refusal::NotPrimary);
            }
            let passed = self.links.ask(leader, &Request::Read { partition }, Bytes::new()).await;
            return passed.unwrap_or(Reply::Refused(Refusal::Unknown));
        }
        let batches = held.partition.store().batches().to_vec();
        self.compare(held).await;
        for id in held.caller.replicas().filter(|id| *id != self.me) {
            // A replica that does not respond is not verified.
            let _ = self.links.ask(id, &Request::Compare { partition }, Bytes::new()).await;
        }
        Reply::Rows(batches)
    }

    /// Scans the local replica of a partition and emits the number of mismatches.
    async fn compare(&self, held: &Held) {
        let partition = held.partition.number;
        let mismatches = held.partition.mismatches();
        let rows = held.partition.store().rows();
        let work = Work { kind: "row_scan", bytes: rows * rows::ROW_BYTES };
        self.serving[place::stripe(partition)].run(work, || ()).await;
        self.host.emit(GridEvent::Scanned { partition, rows, mismatches });
    }

    /// Proposes another node's command to a Raft group that this node may lead.
    async fn command(&self, id: u32, context: &Bytes, body: Bytes) -> Reply {
        let held = place::partition(id).and_then(|partition| self.held.get(&partition));
        let raft = match held {
            Some(held) => &held.raft,
            None if id == META => &self.system,
            None => return Reply::Refused(Refusal::Nonsense),
        };
        let crc = self.crc(&body);
        match propose(raft, id, context, body, crc).await {
            Ok(answer) => Reply::Applied(answer),
            Err(ProposeError::NotLeader { leader }) => Reply::Leader(leader),
            Err(ProposeError::Dropped | ProposeError::Stopped) => Reply::Leader(0),
        }
    }
}
