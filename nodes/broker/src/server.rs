//! The node: consensus on the metadata underneath, the copies of partitions on it, and a listener for
//! everybody on top. It listens before it is known to the controller, because the controller itself is
//! asked over this port; it leads nothing before that, so clients find nobody here.
//!
//! Asked to stop, a broker has the controller hold it for gone, so that others lead, and then ends; a log
//! that fails, or one that is damaged when it is opened, ends it with the error. Left out: telling peers
//! from clients, who share one bound on connections.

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

/// Pause after a failed accept.
const ACCEPT_PAUSE: Duration = Duration::from_millis(20);
/// How long a broker that stops waits for others to lead, and how long its last answers may take to leave.
const FAREWELL: Duration = Duration::from_secs(1);
/// The names of the threads that serve.
const WORKERS: &str = "worker-0 worker-1 worker-2 worker-3 worker-4 worker-5 worker-6 worker-7 worker-8 \
                       worker-9 worker-10 worker-11 worker-12 worker-13 worker-14 worker-15";

/// An open connection.
struct Open {
    line: Arc<Line>,
    receiving: Task,
    answering: Task,
}

/// What all connections of a broker share.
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

/// Runs a broker until it is stopped or its disk fails; called at each boot.
pub async fn run(host: Host, config: Config, members: Members) -> io::Result<()> {
    let invalid = |why: String| io::Error::new(io::ErrorKind::InvalidInput, why);
    config.validate().map_err(invalid)?;
    let me = members.get(members.me).ok_or_else(|| invalid("this host is no member".into()))?;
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

/// How a broker's life ended.
enum End {
    /// It was asked to stop.
    Asked,
    /// Consensus or a log failed, or consensus ended.
    Because(io::Result<()>),
}

impl Broker {
    /// A number that nobody else has in this boot.
    pub(crate) fn number(&self) -> u64 {
        self.numbers.fetch_add(1, Ordering::Relaxed)
    }

    /// Serves until it is time to end.
    async fn live(self: &Arc<Broker>) -> End {
        let mut follows = pin!(self.follow());
        let mut ended = pin!(self.control.raft().ended());
        let mut stopping = pin!(self.host.stopping());
        let mut failing = pin!(self.failing());
        poll_fn(|cx| {
            // Consensus hears of a stop as well, and may be the first to end over it.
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

    /// Opens what is on the disk, makes this boot known, and does what the metadata say from then on. Returns
    /// with an error alone.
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

    /// Leaves word that all logs are whole.
    async fn stopped(&self) -> io::Result<()> {
        let disk = self.host.disk();
        disk.open(STOPPED, OpenMode::CreateIfMissing).await?;
        disk.sync_dir().await
    }

    /// Ends: others are to lead, who waits here is told so, and what is in the logs becomes durable.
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

    /// Ends all connections once their last answers have left, or have had the time to.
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

/// The error of a log, with what is to be done about it where there are so many brokers.
fn advise(why: &io::Error, brokers: usize) -> io::Error {
    let advice = match why.kind() {
        // It says already which version is to run.
        io::ErrorKind::Unsupported => return io::Error::new(why.kind(), why.to_string()),
        io::ErrorKind::InvalidData if brokers > 1 => {
            "if others have copies, start this broker with an empty folder, into which it copies all anew; \
             else put the file back from a backup"
        }
        io::ErrorKind::InvalidData => "put the file back from a backup: no other broker has a copy",
        _ => "see to the disk, then start this broker again: it goes on from what its files hold",
    };
    io::Error::new(why.kind(), format!("{why}; {advice}"))
}

/// Looks from time to time whether a replica lags for too long.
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

/// Starts the two tasks of a connection, on the worker whose turn it is. Whichever ends first ends the other.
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

/// The place of a connection that is dialled when it is needed.
type Wire = Arc<tokio::sync::Mutex<Option<Channel>>>;

/// The way to other brokers: one connection to each.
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
                    // What does not answer may be broken and not know it.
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
