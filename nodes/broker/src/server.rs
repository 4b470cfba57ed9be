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
use crate::connection::{self, Line};
use crate::control::{self, Ask, Asking, Control, Image, Peers, Told};
use crate::event::BrokerEvent;
use crate::groups::Groups;
use crate::hot_log::HotLog;
use crate::indexer::Indexer;
use crate::log::Recent;
use crate::replica::Common;
use crate::replicas::{Replicas, STOPPED};
use crate::retention::Retention;
use crate::rules::Rules;
use crate::watermark::Watermarks;

/// Delay after a failed `accept`.
const ACCEPT_PAUSE: Duration = Duration::from_millis(20);
/// How long a stopping broker waits for leadership to move, and then for its last responses to be
/// sent.
const FAREWELL: Duration = Duration::from_secs(1);
/// The names of the worker threads.
const WORKERS: &str = "worker-0 worker-1 worker-2 worker-3 worker-4 worker-5 worker-6 worker-7 worker-8 \
                       worker-9 worker-10 worker-11 worker-12 worker-13 worker-14 worker-15";

/// An open connection.
struct Open {
    line: Arc<Line>,
    receiving: Task,
    answering: Task,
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
    numbers: AtomicU64,
    open: Mutex<BTreeMap<u64, Open>>,
}

/// Runs a broker until it is stopped or its disk fails. Called at each boot.
pub async fn run(host: Host, config: Config, members: Members) -> io::Result<()> {
    let invalid = |why: String| io::Error::new(io::ErrorKind::InvalidInput, why);
    config.validate().map_err(invalid)?;
    let me = members
        .get(members.me)
        .ok_or_else(|| invalid("this host is not a cluster member".into()))?;
    let own = config.own.clone();
    let peers =
        Wires { host: host.clone(), thread: host.thread("control"), known: Mutex::default() };
    let control = control::start(&host, &config, &members, Box::new(peers)).await?;
    let listener = host.net().listen(&me.client_addr).await?;
    let hot = HotLog::new(&host, own.hot_log_lines);
    let common = Arc::new(Common {
        host: host.clone(),
        members: members.clone(),
        control: control.clone(),
        rules: Rules::of(&host, me.id as i32, &own),
        hot: hot.clone(),
        recent: Recent::of(&own),
        thread: host.thread("fetch"),
        failed: Mutex::default(),
        fails: Notify::new(),
        retention: Retention::every(own.retention_check),
    });
    let workers = WORKERS.split(' ').take(own.workers as usize).map(|name| host.thread(name));
    let replicas = Arc::new(Replicas::new(common, &own));
    let filled = Arc::downgrade(&replicas);
    let pressure = move || filled.upgrade().map_or((0, 1), |replicas| replicas.queue_fill());
    let broker = Arc::new(Broker {
        limits: Limits::of(&own),
        indexer: Indexer::start(&host, &own, Arc::new(pressure)),
        replicas,
        workers: workers.collect(),
        numbers: AtomicU64::new(0),
        open: Mutex::default(),
        watermarks: Watermarks::start(&host, &own, control.clone()),
        groups: Groups::new(&host, &control, own.group_initial_delay),
        host,
        own,
        control,
        hot,
    });
    let accepting = broker.workers[0].spawn("accept", accept(broker.clone(), listener));
    let outcome = broker.live().await;
    accepting.cancel();
    broker.end(outcome).await
}

/// The reason that a broker exits.
enum End {
    /// A stop was requested.
    Asked,
    /// Raft or a log failed, or Raft exited.
    Because(io::Result<()>),
}

impl Broker {
    /// Returns an id that is unique within this boot.
    pub(crate) fn number(&self) -> u64 {
        self.numbers.fetch_add(1, Ordering::Relaxed)
    }

    /// Serves requests until a stop or a failure.
    async fn live(self: &Arc<Broker>) -> End {
        let mut follows = pin!(self.follow());
        let mut ended = pin!(self.control.raft().ended());
        let mut stopping = pin!(self.host.stopping());
        let mut failing = pin!(self.failing());
        poll_fn(|cx| {
            // Check for a stop first, because Raft also receives it and may exit before the broker
            // does.
            if stopping.as_mut().poll(cx).is_ready() {
                return Poll::Ready(End::Asked);
            }
            if let Poll::Ready(outcome) = ended.as_mut().poll(cx) {
                return Poll::Ready(End::Because(outcome));
            }
            let failed = failing.as_mut().poll(cx);
            let failed = if failed.is_ready() { failed } else { follows.as_mut().poll(cx) };
            failed
                .map(|why| End::Because(Err(advise(&why, self.replicas.common.members.all.len()))))
        })
        .await
    }

    /// Completes when a log has failed.
    async fn failing(&self) -> io::Error {
        let common = &self.replicas.common;
        loop {
            let failed = common.failed.lock().take();
            match failed {
                Some(why) => return why,
                None => common.fails.notified().await,
            }
        }
    }

    /// Opens the logs on disk, registers with the controller, and then applies metadata changes.
    /// Returns only on error.
    async fn follow(self: &Arc<Broker>) -> io::Error {
        let stopped = match self.replicas.open_found().await {
            Ok(stopped) => stopped || self.own.unclean_stop == UncleanStop::Trusted,
            Err(error) => return error,
        };
        let empty = self.replicas.all().is_empty() || !stopped;
        self.control.register(empty).await;
        let metadata = self.control.metadata();
        let mut before = Arc::new(Image::default());
        let mut tasks = Vec::new();
        loop {
            let version = metadata.version();
            let image = metadata.image();
            if let Err(error) = self.replicas.follow(&before, &image).await {
                return error;
            }
            before = image;
            if tasks.is_empty() {
                self.host.emit(BrokerEvent::Serving);
                tasks = self.control.begin(empty);
                tasks.push(self.workers[0].spawn("isr_look", look(self.clone())));
            }
            if self.own.discovery_interval.is_zero() {
                metadata.changed(version).await;
            } else {
                self.host.clock().sleep(self.own.discovery_interval).await;
            }
        }
    }

    /// Writes the clean shutdown marker, which records that all logs are intact.
    async fn stopped(&self) -> io::Result<()> {
        let disk = self.host.disk();
        disk.open(STOPPED, OpenMode::CreateIfMissing).await?;
        disk.sync_dir().await
    }

    /// Shuts down: hands over leadership, fails waiting requests and makes the logs durable.
    async fn end(&self, end: End) -> io::Result<()> {
        let outcome = match end {
            End::Asked => {
                let _ = self.host.clock().within(FAREWELL, self.control.leave()).await;
                self.replicas.retire().await;
                self.close().await;
                self.control.raft().ended().await
            }
            End::Because(outcome) => {
                self.replicas.retire().await;
                outcome
            }
        };
        if outcome.is_ok() {
            self.replicas.close().await;
            let whole = self.replicas.common.failed.lock().is_none();
            if whole && self.own.unclean_stop == UncleanStop::Distrusted {
                self.stopped().await?;
            }
        }
        outcome
    }

    /// Closes all connections once their last responses are sent or `SHUTDOWN_TIMEOUT` has passed.
    async fn close(&self) {
        let open = std::mem::take(&mut *self.open.lock());
        let mut answering = Vec::new();
        for connection in open.into_values() {
            connection.receiving.cancel();
            connection.line.finish();
            answering.push(connection.answering);
        }
        let left = async {
            for task in answering {
                task.join().await;
            }
        };
        let _ = self.host.clock().within(FAREWELL, left).await;
    }
}

/// Adds recovery advice to a log error. The advice depends on the number of brokers.
fn advise(why: &io::Error, brokers: usize) -> io::Error {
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
async fn look(broker: Arc<Broker>) {
    loop {
        broker.host.clock().sleep(broker.own.replica_lag_max / 2).await;
        for replica in broker.replicas.all() {
            replica.look();
        }
    }
}

async fn accept(broker: Arc<Broker>, listener: Listener) {
    loop {
        match listener.accept().await {
            Ok(conn) if broker.open.lock().len() as u64 >= broker.own.max_connections => {
                conn.split().0.abort();
            }
            Ok(conn) => welcome(&broker, conn),
            Err(_) => broker.host.clock().sleep(ACCEPT_PAUSE).await,
        }
    }
}

/// Spawns a connection's two tasks on the next worker, round-robin. Whichever task ends first
/// cancels the other.
fn welcome(broker: &Arc<Broker>, conn: Conn) {
    let number = broker.number();
    let thread = broker.workers[number as usize % broker.workers.len()].clone();
    let peer = conn.peer().to_string();
    let (tx, rx) = conn.split();
    let line = Arc::new(Line::default());
    let mut open = broker.open.lock();
    let node = broker.clone();
    let work = thread.clone();
    let queue = line.clone();
    let receiving = thread.spawn("receive", async move {
        connection::receive(node.clone(), work, rx, queue).await;
        if let Some(open) = node.open.lock().remove(&number) {
            open.answering.cancel();
        }
    });
    let node = broker.clone();
    let work = thread.clone();
    let queue = line.clone();
    let answering = thread.spawn("answer", async move {
        connection::answer(node.clone(), work, (tx, peer), queue).await;
        if let Some(open) = node.open.lock().remove(&number) {
            open.receiving.cancel();
        }
    });
    open.insert(number, Open { line, receiving, answering });
}

/// A slot for a connection that is opened on demand.
type Wire = Arc<tokio::sync::Mutex<Option<Channel>>>;

/// Connections to the other brokers, one per broker.
struct Wires {
    host: Host,
    thread: Thread,
    known: Mutex<BTreeMap<Addr, Wire>>,
}

impl Peers for Wires {
    fn ask(&self, to: &Addr, ask: Ask, within: Duration) -> Asking {
        let host = self.host.clone();
        let thread = self.thread.clone();
        let to = to.clone();
        let mut known = self.known.lock();
        let wire = known.entry(to.clone()).or_default().clone();
        drop(known);
        Box::pin(async move {
            let asked = async {
                let channel = {
                    let mut known = wire.lock().await;
                    match known.as_ref().filter(|channel| !channel.closed()) {
                        Some(channel) => channel.clone(),
                        None => {
                            let dialled = Channel::dial(&host, &thread, &to, "broker", within);
                            known.insert(dialled.await?).clone()
                        }
                    }
                };
                tell(&channel, ask).await
            };
            match host.clock().within(within, asked).await {
                Some(told) => told,
                None => {
                    // Drop the connection after a timeout, because it may be half-open.
                    *wire.lock().await = None;
                    Err(io::ErrorKind::TimedOut.into())
                }
            }
        })
    }
}

async fn tell(channel: &Channel, ask: Ask) -> io::Result<Told> {
    Ok(match ask {
        Ask::Register(body) => Told::Registered(channel.call(2, &body).await?),
        Ask::Heartbeat(body) => Told::Heartbeat(channel.call(0, &body).await?),
        Ask::Alter(body) => Told::Altered(channel.call(2, &body).await?),
        Ask::Ids(body) => Told::Ids(channel.call(0, &body).await?),
        Ask::Create(body) => Told::Created(channel.call(4, &body).await?),
        Ask::Delete(body) => Told::Deleted(channel.call(5, &body).await?),
        Ask::Extend(body) => Told::Extended(channel.call(3, &body).await?),
        Ask::Configure(body) => Told::Configured(channel.call(1, &body).await?),
    })
}

#[cfg(test)]
#[path = "server_tests.rs"]
mod tests;
