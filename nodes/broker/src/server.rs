//! The broker node: Raft for the metadata, the partition replicas, and one listener for both
//! clients and peers. The broker listens before it registers, because requests to the controller
//! use the same port. It leads no partition until it has registered.
//!
//! On a stop request, the broker asks the controller to fence it, so that leadership moves to other
//! brokers, and then exits. If a log fails, or is corrupt when opened, the broker exits with that
//! error. Peers and clients are not distinguished and share one connection limit.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

use host::{Addr, Conn, Host, Listener, Members, Mutex, OpenMode, Task, Thread};
use tokio::sync::Notify;

use crate::Config;
use crate::batch::Limits;
use crate::channel::Channel;
use crate::config::{Own, UncleanStop};
use crate::connection::{self, RequestQueue};
use crate::control::{
    self, Control, ControllerRequest, ControllerResponse, ControllerResponseFuture, Image, Peers,
};
use crate::event::BrokerEvent;
use crate::groups::Groups;
use crate::hot_log::HotLog;
use crate::indexer::Indexer;
use crate::log::CacheBudget;
use crate::replica::ReplicaContext;
use crate::replicas::{CLEAN_SHUTDOWN_FILE, Replicas};
use crate::retention::Retention;
use crate::rules::ReplicationRules;
use crate::watermark::Watermarks;

/// Delay after a failed `accept`.
const ACCEPT_PAUSE: Duration = Duration::from_millis(20);
/// How long a stopping broker waits for leadership to move, and then for its last responses to be
/// sent.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);
/// The names of the worker threads.
const WORKERS: &str = "worker-0 worker-1 worker-2 worker-3 worker-4 worker-5 worker-6 worker-7 worker-8 \
                       worker-9 worker-10 worker-11 worker-12 worker-13 worker-14 worker-15";

/// An open connection.
struct OpenConnection {
    queue: Arc<RequestQueue>,
    receiving: Task,
    responding: Task,
}

/// State shared by all connections of a broker.
pub(crate) struct Broker {
    pub(crate) host: Host,
    pub(crate) own: Own,
    pub(crate) limits: Limits,
    pub(crate) control: Control,
    pub(crate) groups: Groups,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) hot: HotLog,
    pub(crate) indexer: Indexer,
    pub(crate) watermarks: Watermarks<Control>,
    workers: Vec<Thread>,
    next_id: AtomicU64,
    connections: Mutex<BTreeMap<u64, OpenConnection>>,
}

/// Runs a broker until it is stopped or its disk fails. Called at each boot.
pub async fn run(host: Host, config: Config, members: Members) -> io::Result<()> {
    let invalid = |why: String| io::Error::new(io::ErrorKind::InvalidInput, why);
    config.validate().map_err(invalid)?;
    let me = members
        .get(members.me)
        .ok_or_else(|| invalid("this host is not a cluster member".into()))?;
    let own = config.own.clone();
    let peers = PeerConnections {
        host: host.clone(),
        thread: host.thread("control"),
        slots: Mutex::default(),
    };
    let control = control::start(&host, &config, &members, Box::new(peers)).await?;
    let listener = host.net().listen(&me.client_addr).await?;
    let hot = HotLog::new(&host, own.hot_log_lines);
    let common = Arc::new(ReplicaContext {
        host: host.clone(),
        members: members.clone(),
        control: control.clone(),
        rules: ReplicationRules::new(&host, me.id as i32, &own),
        hot: hot.clone(),
        recent: CacheBudget::of(&own),
        thread: host.thread("fetch"),
        failure: Mutex::default(),
        failure_signal: Notify::new(),
        retention: Retention::with_check_interval(own.retention_check),
    });
    let workers = WORKERS.split(' ').take(own.workers as usize).map(|name| host.thread(name));
    let replicas = Arc::new(Replicas::new(common, &own));
    let weak_replicas = Arc::downgrade(&replicas);
    let pressure = move || weak_replicas.upgrade().map_or((0, 1), |replicas| replicas.queue_fill());
    let broker = Arc::new(Broker {
        limits: Limits::of(&own),
        indexer: Indexer::start(&host, &own, Arc::new(pressure)),
        replicas,
        workers: workers.collect(),
        next_id: AtomicU64::new(0),
        connections: Mutex::default(),
        watermarks: Watermarks::start(&host, &own, control.clone()),
        groups: Groups::new(&host, &control, own.group_initial_delay),
        host,
        own,
        control,
        hot,
    });
    let accepting = broker.workers[0].spawn("accept", accept(broker.clone(), listener));
    let outcome = broker.run_until_exit().await;
    accepting.cancel();
    broker.shut_down(outcome).await
}

/// The reason that a broker exits.
enum ExitReason {
    /// A stop was requested.
    StopRequested,
    /// Raft or a log failed, or Raft exited.
    Terminated(io::Result<()>),
}

impl Broker {
    /// Returns an id that is unique within this boot.
    pub(crate) fn unique_id(&self) -> u64 {
        self.next_id.fetch_add(1, Ordering::Relaxed)
    }

    /// Serves requests until a stop or a failure.
    async fn run_until_exit(self: &Arc<Broker>) -> ExitReason {
        let mut metadata_loop = pin!(self.follow_metadata());
        let mut ended = pin!(self.control.raft().ended());
        let mut stopping = pin!(self.host.stopping());
        let mut failing = pin!(self.log_failure());
        poll_fn(|cx| {
            // Check for a stop first, because Raft also receives it and may exit before the broker
            // does.
            if stopping.as_mut().poll(cx).is_ready() {
                return Poll::Ready(ExitReason::StopRequested);
            }
            if let Poll::Ready(outcome) = ended.as_mut().poll(cx) {
                return Poll::Ready(ExitReason::Terminated(outcome));
            }
            let failed = failing.as_mut().poll(cx);
            let failed = if failed.is_ready() { failed } else { metadata_loop.as_mut().poll(cx) };
            failed.map(|why| {
                ExitReason::Terminated(Err(with_recovery_advice(
                    &why,
                    self.replicas.common.members.all.len(),
                )))
            })
        })
        .await
    }

    /// Completes when a log has failed.
    async fn log_failure(&self) -> io::Error {
        let common = &self.replicas.common;
        loop {
            let failed = common.failure.lock().take();
            match failed {
                Some(why) => return why,
                None => common.failure_signal.notified().await,
            }
        }
    }

    /// Opens the logs on disk, registers with the controller, and then applies metadata changes.
    /// Returns only on error.
    async fn follow_metadata(self: &Arc<Broker>) -> io::Error {
        let clean_shutdown = match self.replicas.open_existing().await {
            Ok(clean_shutdown) => clean_shutdown || self.own.unclean_stop == UncleanStop::Trusted,
            Err(error) => return error,
        };
        let empty = self.replicas.all().is_empty() || !clean_shutdown;
        self.control.register(empty).await;
        let metadata = self.control.metadata();
        let mut before = Arc::new(Image::default());
        let mut tasks = Vec::new();
        loop {
            let version = metadata.version();
            let image = metadata.image();
            if let Err(error) = self.replicas.apply_metadata(&before, &image).await {
                return error;
            }
            before = image;
            if tasks.is_empty() {
                self.host.emit(BrokerEvent::Serving);
                tasks = self.control.spawn_tasks(empty);
                tasks.push(self.workers[0].spawn("isr_look", check_follower_lag(self.clone())));
            }
            if self.own.discovery_interval.is_zero() {
                metadata.changed(version).await;
            } else {
                self.host.clock().sleep(self.own.discovery_interval).await;
            }
        }
    }

    /// Writes the clean shutdown marker, which records that all logs are intact.
    async fn mark_clean_shutdown(&self) -> io::Result<()> {
        let disk = self.host.disk();
        disk.open(CLEAN_SHUTDOWN_FILE, OpenMode::CreateIfMissing).await?;
        disk.sync_dir().await
    }

    /// Shuts down: hands over leadership, fails waiting requests and makes the logs durable.
    async fn shut_down(&self, end: ExitReason) -> io::Result<()> {
        let outcome = match end {
            ExitReason::StopRequested => {
                let _ = self
                    .host
                    .clock()
                    .within(SHUTDOWN_TIMEOUT, self.control.request_shutdown())
                    .await;
                self.replicas.retire().await;
                self.close_connections().await;
                self.control.raft().ended().await
            }
            ExitReason::Terminated(outcome) => {
                self.replicas.retire().await;
                outcome
            }
        };
        if outcome.is_ok() {
            self.replicas.close().await;
            let intact = self.replicas.common.failure.lock().is_none();
            if intact && self.own.unclean_stop == UncleanStop::Distrusted {
                self.mark_clean_shutdown().await?;
            }
        }
        outcome
    }

    /// Closes all connections once their last responses are sent or `SHUTDOWN_TIMEOUT` has passed.
    async fn close_connections(&self) {
        let open = std::mem::take(&mut *self.connections.lock());
        let mut responding = Vec::new();
        for connection in open.into_values() {
            connection.receiving.cancel();
            connection.queue.finish();
            responding.push(connection.responding);
        }
        let drained = async {
            for task in responding {
                task.join().await;
            }
        };
        let _ = self.host.clock().within(SHUTDOWN_TIMEOUT, drained).await;
    }
}

/// Adds recovery advice to a log error. The advice depends on the number of brokers.
fn with_recovery_advice(why: &io::Error, brokers: usize) -> io::Error {
    let advice = match why.kind() {
        // This error already names the version to run.
        io::ErrorKind::Unsupported => return io::Error::new(why.kind(), why.to_string()),
        io::ErrorKind::InvalidData if brokers > 1 => {
            "if other brokers have replicas, start this broker with an empty directory so that \
             it replicates everything again; otherwise restore the file from a backup"
        }
        io::ErrorKind::InvalidData => {
            "restore the file from a backup: no other broker has a replica"
        }
        _ => "fix the disk, then restart this broker: it will recover from its files",
    };
    io::Error::new(why.kind(), format!("{why}; {advice}"))
}

/// Periodically checks every replica for lagging followers.
async fn check_follower_lag(broker: Arc<Broker>) {
    loop {
        broker.host.clock().sleep(broker.own.replica_lag_max / 2).await;
        for replica in broker.replicas.all() {
            replica.maybe_shrink_isr();
        }
    }
}

async fn accept(broker: Arc<Broker>, listener: Listener) {
    loop {
        match listener.accept().await {
            Ok(conn) if broker.connections.lock().len() as u64 >= broker.own.max_connections => {
                conn.split().0.abort();
            }
            Ok(conn) => spawn_connection(&broker, conn),
            Err(_) => broker.host.clock().sleep(ACCEPT_PAUSE).await,
        }
    }
}

/// Spawns a connection's two tasks on the next worker, round-robin. Whichever task ends first
/// cancels the other.
fn spawn_connection(broker: &Arc<Broker>, conn: Conn) {
    let number = broker.unique_id();
    let thread = broker.workers[number as usize % broker.workers.len()].clone();
    let peer = conn.peer().to_string();
    let (tx, rx) = conn.split();
    let line = Arc::new(RequestQueue::default());
    let mut open = broker.connections.lock();
    let node = broker.clone();
    let work = thread.clone();
    let queue = line.clone();
    let receiving = thread.spawn("receive", async move {
        connection::receive(node.clone(), work, rx, queue).await;
        if let Some(open) = node.connections.lock().remove(&number) {
            open.responding.cancel();
        }
    });
    let node = broker.clone();
    let work = thread.clone();
    let queue = line.clone();
    let responding = thread.spawn("answer", async move {
        connection::send_responses(node.clone(), work, (tx, peer), queue).await;
        if let Some(open) = node.connections.lock().remove(&number) {
            open.receiving.cancel();
        }
    });
    open.insert(number, OpenConnection { queue: line, receiving, responding });
}

/// A slot for a connection that is opened on demand.
type ConnectionSlot = Arc<tokio::sync::Mutex<Option<Channel>>>;

/// Connections to the other brokers, one per broker.
struct PeerConnections {
    host: Host,
    thread: Thread,
    slots: Mutex<BTreeMap<Addr, ConnectionSlot>>,
}

impl Peers for PeerConnections {
    fn send(
        &self,
        to: &Addr,
        request: ControllerRequest,
        within: Duration,
    ) -> ControllerResponseFuture {
        let host = self.host.clone();
        let thread = self.thread.clone();
        let to = to.clone();
        let mut known = self.slots.lock();
        let slot = known.entry(to.clone()).or_default().clone();
        drop(known);
        Box::pin(async move {
            let call = async {
                let channel = {
                    let mut known = slot.lock().await;
                    match known.as_ref().filter(|channel| !channel.is_closed()) {
                        Some(channel) => channel.clone(),
                        None => {
                            let connecting =
                                Channel::connect(&host, &thread, &to, "broker", within);
                            known.insert(connecting.await?).clone()
                        }
                    }
                };
                call_controller(&channel, request).await
            };
            match host.clock().within(within, call).await {
                Some(response) => response,
                None => {
                    // Drop the connection after a timeout, because it may be half-open.
                    *slot.lock().await = None;
                    Err(io::ErrorKind::TimedOut.into())
                }
            }
        })
    }
}

async fn call_controller(
    channel: &Channel,
    request: ControllerRequest,
) -> io::Result<ControllerResponse> {
    Ok(match request {
        ControllerRequest::Register(body) => {
            ControllerResponse::Register(channel.call(2, &body).await?)
        }
        ControllerRequest::Heartbeat(body) => {
            ControllerResponse::Heartbeat(channel.call(0, &body).await?)
        }
        ControllerRequest::AlterPartition(body) => {
            ControllerResponse::AlterPartition(channel.call(2, &body).await?)
        }
        ControllerRequest::AllocateProducerIds(body) => {
            ControllerResponse::AllocateProducerIds(channel.call(0, &body).await?)
        }
        ControllerRequest::CreateTopics(body) => {
            ControllerResponse::CreateTopics(channel.call(4, &body).await?)
        }
        ControllerRequest::DeleteTopics(body) => {
            ControllerResponse::DeleteTopics(channel.call(5, &body).await?)
        }
        ControllerRequest::CreatePartitions(body) => {
            ControllerResponse::CreatePartitions(channel.call(3, &body).await?)
        }
        ControllerRequest::AlterConfigs(body) => {
            ControllerResponse::AlterConfigs(channel.call(1, &body).await?)
        }
    })
}

#[cfg(test)]
#[path = "server_tests.rs"]
mod tests;
