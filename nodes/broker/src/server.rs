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
use crate::batch::SizeLimits;
use crate::channel::BrokerChannel;
use crate::config::{BrokerSettings, UncleanStopPolicy};
use crate::connection::{self, ResponseQueue};
use crate::control::{
    self, ControlPlane, ControllerRequest, ControllerResponseFuture, ControllerTransport,
    MetadataImage,
};
use crate::event::BrokerEvent;
use crate::groups::GroupCoordinator;
use crate::hot_log::HotPathLogger;
use crate::indexer::FullTextIndexer;
use crate::log::CacheBudget;
use crate::replica::ReplicaContext;
use crate::replicas::{CLEAN_SHUTDOWN_FILE, ReplicaManager};
use crate::retention::RetentionWatchList;
use crate::rules::ReplicationRules;
use crate::watermark::WatermarkPropagator;

/// Delay after a failed `accept`.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(20);
/// How long a stopping broker waits for leadership to move, and then for its last responses to be
/// sent.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);
/// The names of the worker threads.
const WORKER_THREAD_NAMES: &str = "\
    worker-0 worker-1 worker-2 worker-3 worker-4 worker-5 worker-6 worker-7 worker-8 worker-9 \
    worker-10 worker-11 worker-12 worker-13 worker-14 worker-15";

/// An open connection.
struct OpenConnection {
    request_queue: Arc<ResponseQueue>,
    receive_task: Task,
    respond_task: Task,
}

/// State shared by all connections of a broker.
pub(crate) struct Broker {
    pub(crate) host: Host,
    pub(crate) settings: BrokerSettings,
    pub(crate) size_limits: SizeLimits,
    pub(crate) control_plane: ControlPlane,
    pub(crate) group_coordinator: GroupCoordinator,
    pub(crate) replicas: Arc<ReplicaManager>,
    pub(crate) hot_path_logger: HotPathLogger,
    pub(crate) full_text_indexer: FullTextIndexer,
    worker_threads: Vec<Thread>,
    next_unique_id: AtomicU64,
    connections: Mutex<BTreeMap<u64, OpenConnection>>,
}

/// Runs a broker until it is stopped or its disk fails. Called at each boot.
pub async fn run(host: Host, config: Config, members: Members) -> io::Result<()> {
    let invalid = |why: String| io::Error::new(io::ErrorKind::InvalidInput, why);
    config.validate().map_err(invalid)?;
    let me = members
        .get(members.me)
        .ok_or_else(|| invalid("this host is not a cluster member".into()))?;
    let settings = config.own.clone();
    let peers = PeerConnections {
        host: host.clone(),
        thread: host.thread("control"),
        connection_by_addr: Mutex::default(),
    };
    let control_plane =
        control::start_control_plane(&host, &config, &members, Box::new(peers)).await?;
    let listener = host.net().listen(&me.client_addr).await?;
    let hot_path_logger = HotPathLogger::new(&host, settings.hot_log_lines);
    let context = Arc::new(ReplicaContext {
        host: host.clone(),
        cluster_members: members.clone(),
        control_plane: control_plane.clone(),
        rules: ReplicationRules::new(&host, me.id as i32, &settings),
        hot_path_logger: hot_path_logger.clone(),
        watermark_updater: WatermarkPropagator::start(&host, &settings, control_plane.clone()),
        cache_budget: CacheBudget::from_settings(&settings),
        thread: host.thread("fetch"),
        first_log_failure: Mutex::default(),
        failure_signal: Notify::new(),
        retention_watch_list: RetentionWatchList::with_check_interval(settings.retention_check),
    });
    let workers = WORKER_THREAD_NAMES
        .split(' ')
        .take(settings.workers as usize)
        .map(|name| host.thread(name));
    let replicas = Arc::new(ReplicaManager::new(context, &settings));
    let monitored = replicas.clone();
    let monitor = control_plane.disk_reserve().clone().run_monitor(move || monitored.log_bytes());
    let monitoring = host.thread("control").spawn("disk_reserve", monitor);
    let weak_replicas = Arc::downgrade(&replicas);
    let pressure = move || {
        weak_replicas.upgrade().map_or((0, 1), |replicas| replicas.max_queue_len_and_capacity())
    };
    let broker = Arc::new(Broker {
        size_limits: SizeLimits::from_settings(&settings),
        full_text_indexer: FullTextIndexer::start(&host, &settings, Arc::new(pressure)),
        replicas,
        worker_threads: workers.collect(),
        next_unique_id: AtomicU64::new(0),
        connections: Mutex::default(),
        group_coordinator: GroupCoordinator::new(
            &host,
            &control_plane,
            settings.group_initial_delay,
        ),
        host,
        settings,
        control_plane,
        hot_path_logger,
    });
    let accepting =
        broker.worker_threads[0].spawn("accept", accept_connections(broker.clone(), listener));
    let outcome = broker.run_until_exit().await;
    accepting.cancel();
    monitoring.cancel();
    broker.shut_down(outcome).await
}

/// The reason that a broker exits.
enum BrokerExitReason {
    /// A stop was requested.
    StopRequested,
    /// Raft or a log failed, or Raft exited.
    RaftOrLogEnded(io::Result<()>),
}

impl Broker {
    /// Returns an id that is unique within this boot.
    pub(crate) fn unique_id(&self) -> u64 {
        self.next_unique_id.fetch_add(1, Ordering::Relaxed)
    }

    /// Serves requests until a stop or a failure.
    async fn run_until_exit(self: &Arc<Broker>) -> BrokerExitReason {
        let mut metadata_loop = pin!(self.follow_metadata());
        let mut ended = pin!(self.control_plane.raft().ended());
        let mut stopping = pin!(self.host.stopping());
        let mut failing = pin!(self.wait_for_log_failure());
        poll_fn(|cx| {
            // Check for a stop first, because Raft also receives it and may exit before the broker
            // does.
            if stopping.as_mut().poll(cx).is_ready() {
                return Poll::Ready(BrokerExitReason::StopRequested);
            }
            if let Poll::Ready(outcome) = ended.as_mut().poll(cx) {
                return Poll::Ready(BrokerExitReason::RaftOrLogEnded(outcome));
            }
            let failed = failing.as_mut().poll(cx);
            let failed = if failed.is_ready() { failed } else { metadata_loop.as_mut().poll(cx) };
            failed.map(|why| {
                BrokerExitReason::RaftOrLogEnded(Err(with_recovery_advice(
                    &why,
                    self.replicas.context.cluster_members.all.len(),
                )))
            })
        })
        .await
    }

    /// Completes when a log has failed.
    async fn wait_for_log_failure(&self) -> io::Error {
        let context = &self.replicas.context;
        loop {
            let failed = context.first_log_failure.lock().take();
            match failed {
                Some(why) => return why,
                None => context.failure_signal.notified().await,
            }
        }
    }

    /// Opens the logs on disk, registers with the controller, and then applies metadata changes.
    /// Returns only on error.
    async fn follow_metadata(self: &Arc<Broker>) -> io::Error {
        let clean_shutdown = match self.replicas.open_existing_logs().await {
            Ok(clean_shutdown) => {
                clean_shutdown || self.settings.unclean_stop == UncleanStopPolicy::Trusted
            }
            Err(error) => return error,
        };
        let has_logs = !self.replicas.all_replicas().is_empty();
        if has_logs && !clean_shutdown {
            self.host.emit(crate::event::RecoveryEvent::LogsDistrusted);
        }
        let empty = !has_logs || !clean_shutdown;
        self.control_plane.register_broker(empty).await;
        let metadata = self.control_plane.metadata();
        let mut before = Arc::new(MetadataImage::default());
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
                tasks = self.control_plane.spawn_tasks(empty);
                tasks.push(
                    self.worker_threads[0].spawn("isr_look", run_follower_lag_checks(self.clone())),
                );
            }
            if self.settings.discovery_interval.is_zero() {
                metadata.wait_for_change(version).await;
            } else {
                self.host.clock().sleep(self.settings.discovery_interval).await;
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
    async fn shut_down(&self, end: BrokerExitReason) -> io::Result<()> {
        let outcome = match end {
            BrokerExitReason::StopRequested => {
                let _ = self
                    .host
                    .clock()
                    .timeout(SHUTDOWN_TIMEOUT, self.control_plane.request_controlled_shutdown())
                    .await;
                self.replicas.resign_for_shutdown().await;
                self.close_connections().await;
                self.control_plane.raft().ended().await
            }
            BrokerExitReason::RaftOrLogEnded(outcome) => {
                self.replicas.resign_for_shutdown().await;
                outcome
            }
        };
        if outcome.is_ok() {
            self.replicas.close().await;
            let intact = self.replicas.context.first_log_failure.lock().is_none();
            if intact && self.settings.unclean_stop == UncleanStopPolicy::Distrusted {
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
            connection.receive_task.cancel();
            connection.request_queue.close();
            responding.push(connection.respond_task);
        }
        let drained = async {
            for task in responding {
                task.join().await;
            }
        };
        let _ = self.host.clock().timeout(SHUTDOWN_TIMEOUT, drained).await;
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
async fn run_follower_lag_checks(broker: Arc<Broker>) {
    loop {
        broker.host.clock().sleep(broker.settings.replica_lag_max / 2).await;
        for replica in broker.replicas.all_replicas() {
            replica.maybe_shrink_isr();
        }
    }
}

async fn accept_connections(broker: Arc<Broker>, listener: Listener) {
    loop {
        match listener.accept().await {
            Ok(conn)
                if broker.connections.lock().len() as u64 >= broker.settings.max_connections =>
            {
                conn.split().0.abort();
            }
            Ok(conn) => spawn_connection(&broker, conn),
            Err(_) => broker.host.clock().sleep(ACCEPT_RETRY_DELAY).await,
        }
    }
}

/// Spawns a connection's two tasks on the next worker, round-robin. Whichever task ends first
/// cancels the other.
fn spawn_connection(broker: &Arc<Broker>, conn: Conn) {
    let number = broker.unique_id();
    let thread = broker.worker_threads[number as usize % broker.worker_threads.len()].clone();
    let peer = conn.peer().to_string();
    let (tx, rx) = conn.split();
    let line = Arc::new(ResponseQueue::default());
    let mut open = broker.connections.lock();
    let node = broker.clone();
    let work = thread.clone();
    let queue = line.clone();
    let receive_task = thread.spawn("receive", async move {
        connection::receive_requests(node.clone(), work, rx, queue).await;
        if let Some(open) = node.connections.lock().remove(&number) {
            open.respond_task.cancel();
        }
    });
    let node = broker.clone();
    let work = thread.clone();
    let queue = line.clone();
    let respond_task = thread.spawn("answer", async move {
        connection::send_responses(node.clone(), work, (tx, peer), queue).await;
        if let Some(open) = node.connections.lock().remove(&number) {
            open.receive_task.cancel();
        }
    });
    open.insert(number, OpenConnection { request_queue: line, receive_task, respond_task });
}

/// A slot for a connection that is opened on demand.
type ConnectionSlot = Arc<tokio::sync::Mutex<Option<BrokerChannel>>>;

/// Connections to the other brokers, one per broker.
struct PeerConnections {
    host: Host,
    thread: Thread,
    connection_by_addr: Mutex<BTreeMap<Addr, ConnectionSlot>>,
}

impl ControllerTransport for PeerConnections {
    fn send(
        &self,
        to: &Addr,
        request: ControllerRequest,
        within: Duration,
    ) -> ControllerResponseFuture {
        let host = self.host.clone();
        let thread = self.thread.clone();
        let to = to.clone();
        let mut known = self.connection_by_addr.lock();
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
                                BrokerChannel::connect(&host, &thread, &to, "broker", within);
                            known.insert(connecting.await?).clone()
                        }
                    }
                };
                request.call(&channel).await
            };
            match host.clock().timeout(within, call).await {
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

#[cfg(test)]
#[path = "server_tests.rs"]
mod tests;
