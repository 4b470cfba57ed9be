//! The control plane. All brokers form one Raft group that replicates the cluster metadata. Every
//! broker applies the group's log to its metadata image, and the Raft leader is the controller.
//!
//! After each boot a broker registers before it serves clients, and then sends periodic heartbeats.
//! It handles controller requests locally if it is the controller, and otherwise sends them over
//! Kafka's inter-broker APIs. It retries until it gets a response, so every request must be safe to
//! execute twice.
//!
//! - `command`: the entries of the log.
//! - `image`: the state that results from applying them.
//! - `liveness`: the controller's background task.
//! - `serve`: the controller's request handlers.
//! - `alter_partition`: requests from partition leaders.
//! - `topics`, `producers`: client APIs.
//! - `deletion`, `create_partitions`, `configs`: admin APIs.
//! - `groups`: the consumer group state in the log.
//!
//! Not supported: a controller quorum separate from the brokers, and observers that only follow the
//! metadata.

mod broker_settings;
#[cfg(test)]
mod cluster_tests;
mod command;
mod configs;
mod creation;
mod deletion;
mod duty;
mod encoding;
mod groups;
mod growth;
mod image;
#[cfg(test)]
mod image_tests;
mod machine;
mod metadata;
mod peers;
mod producers;
mod serve;
mod settings;
mod standing;
mod topics;
mod wishes;

use std::io;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use host::{Host, Members, Mono, Mutex, Task, Thread};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{BrokerHeartbeatRequest, BrokerRegistrationRequest};
use raft_driver::{ProposeError, Raft};

use crate::config::{Config, Own};
use crate::event::BrokerEvent;
use crate::rules::Plants;

pub(crate) use image::{Image, PartitionState, Topic};
pub(crate) use metadata::Metadata;
pub(crate) use peers::{Ask, Asking, Peers, Told};
pub(crate) use settings::Settings;
pub(crate) use wishes::AlterError;

use command::{Answer, Command, Election};
use duty::Sessions;
use groups::Book;
use image::refused;
use machine::Machine;
use producers::Ids;
use topics::uuid;

/// The id of the metadata Raft group.
pub(crate) const GROUP: u32 = 1;
/// The id of the only log directory, as sent in a registration. A broker that found no logs on disk
/// sends no directory.
const LOGS: u128 = 1;
/// The initial and maximum backoff between attempts to reach the controller.
const PAUSES: [Duration; 2] = [Duration::from_millis(20), Duration::from_millis(320)];

/// A broker's handle to the control plane. Clones share the same state.
#[derive(Clone)]
pub(crate) struct Control {
    inner: Arc<Inner>,
}

impl Deref for Control {
    type Target = Inner;
    fn deref(&self) -> &Inner {
        &self.inner
    }
}

/// The state shared by all clones of a [`Control`].
pub(crate) struct Inner {
    host: Host,
    thread: Thread,
    own: Own,
    members: Members,
    me: i32,
    raft: Raft,
    metadata: Metadata,
    /// The consumer group state replicated through the log.
    book: Book,
    peers: Box<dyn Peers>,
    plants: Plants,
    /// A random id that identifies this boot.
    incarnation: u128,
    /// The broker epoch of this boot, or -1 before registration.
    epoch: AtomicI64,
    /// Whether this broker is shutting down.
    leaves: AtomicBool,
    sessions: Mutex<Sessions>,
    ids: tokio::sync::Mutex<Ids>,
}

/// Starts the metadata Raft group. The broker is not registered yet: call `Control::register`, then
/// `Control::spawn_tasks`.
pub(crate) async fn start(
    host: &Host,
    config: &Config,
    members: &Members,
    peers: Box<dyn Peers>,
) -> io::Result<Control> {
    let me = i32::try_from(members.me).unwrap_or(-1);
    let hides_from = (!config.own.metadata_replication).then_some(me);
    let metadata = Metadata::new(hides_from);
    let book = Book::default();
    let plants = Plants::of(host);
    let applies = host.thread(config.raft.apply_thread.0);
    let machine = |_| -> Box<dyn raft_driver::StateMachine> {
        Box::new(Machine::new((metadata.clone(), book.clone()), applies.clone(), plants))
    };
    let raft = raft_driver::start(host, &config.raft, members, &[GROUP], machine).await?;
    let mut draw = host.rng("incarnation", 0);
    let incarnation = u128::from(draw.bits()) << 64 | u128::from(draw.bits());
    let inner = Inner {
        thread: host.thread("control"),
        own: config.own.clone(),
        members: members.clone(),
        me,
        raft,
        metadata,
        book,
        peers,
        plants,
        incarnation,
        epoch: AtomicI64::new(-1),
        leaves: AtomicBool::new(false),
        sessions: Mutex::default(),
        ids: tokio::sync::Mutex::default(),
        host: host.clone(),
    };
    Ok(Control { inner: Arc::new(inner) })
}

impl Inner {
    /// Returns the Raft handle, so that the caller can stop Raft or wait for it to exit.
    pub(crate) fn raft(&self) -> &Raft {
        &self.raft
    }

    /// This broker's view of the cluster metadata.
    pub(crate) fn metadata(&self) -> &Metadata {
        &self.metadata
    }

    /// The broker epoch of this boot, or -1 before registration.
    pub(crate) fn epoch(&self) -> i64 {
        self.epoch.load(Ordering::SeqCst)
    }

    /// The id of the last known controller, or -1 if none is known.
    pub(crate) fn controller(&self) -> i32 {
        match self.raft.leader(GROUP) {
            0 => -1,
            leader => i32::try_from(leader).unwrap_or(-1),
        }
    }

    /// Whether this broker is the controller according to its local Raft state, which may be stale.
    pub(crate) fn leads(&self) -> bool {
        self.raft.leader(GROUP) == self.members.me
    }

    fn is_member(&self, broker: i32) -> bool {
        u64::try_from(broker).is_ok_and(|id| id > 0 && self.members.get(id).is_some())
    }

    /// The policy that this controller uses to elect partition leaders.
    fn election(&self) -> Election {
        match self.own.unclean_election {
            _ if self.plants.unclean_elected => Election::Any,
            true => Election::Unclean,
            false => Election::Clean,
        }
    }

    /// The timeout of one request attempt. Several attempts fit into one session timeout.
    fn patience(&self) -> Duration {
        self.own.session_timeout / 3
    }

    async fn pause(&self) {
        self.host.clock().sleep(PAUSES[1]).await;
    }

    /// Proposes a command to the metadata Raft group and returns its result.
    async fn propose(&self, command: &Command) -> Answer {
        self.propose_with(command, Bytes::new()).await
    }

    /// Like `propose`, but attaches a payload to the command.
    async fn propose_with(&self, command: &Command, about: Bytes) -> Answer {
        let outcome = self.raft.propose(GROUP, &command.encode(), about);
        match self.host.clock().within(self.patience(), outcome).await {
            Some(Ok(applied)) => Answer::decode(&applied.reply)
                .unwrap_or_else(|| refused(ResponseError::UnknownServerError)),
            // The command was definitely not applied, so it can be retried on the new leader.
            Some(Err(ProposeError::NotLeader { .. } | ProposeError::Dropped)) => {
                refused(ResponseError::NotController)
            }
            Some(Err(ProposeError::Stopped)) | None => refused(ResponseError::RequestTimedOut),
        }
    }
}

impl Control {
    /// Sends a request to the controller, retrying until it responds.
    async fn ask(&self, ask: Ask) -> Told {
        self.ask_again(ask).await.0
    }

    /// Sends a request to the controller, retrying until it responds. Also returns whether it was
    /// retried, in which case an earlier attempt may have taken effect.
    async fn ask_again(&self, ask: Ask) -> (Told, bool) {
        let mut pause = PAUSES[0];
        let mut again = false;
        loop {
            if let Some(told) = self.ask_once(ask.clone()).await {
                return (told, again);
            }
            again = true;
            self.host.clock().sleep(pause).await;
            pause = (pause * 2).min(PAUSES[1]);
        }
    }

    /// Returns the deadline for forwarding a client request with the given `timeout_ms`, or `None`
    /// if the request must not be forwarded.
    fn until(&self, timeout_ms: i32) -> Option<Mono> {
        let limit = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
        let limit = limit.min(self.own.session_timeout);
        (!limit.is_zero()).then(|| self.host.now() + limit)
    }

    /// Forwards a request to the controller. Returns the response and whether the request was
    /// retried, or `None` if `deadline` passes first.
    async fn forward(&self, ask: Ask, until: Mono) -> Option<(Told, bool)> {
        let left = until.since(self.host.now());
        self.host.clock().within(left, self.ask_again(ask)).await
    }

    /// Waits until this broker's metadata satisfies `predicate` or `deadline` passes.
    async fn see(&self, until: Mono, so: impl Fn(&Image) -> bool) {
        let left = until.since(self.host.now());
        let seen = self.metadata.until(|image| so(image).then_some(()));
        let _ = self.host.clock().within(left, seen).await;
    }

    /// Sends a request to the controller once. Returns `None` if no controller is known or the
    /// attempt must be retried, for example because the controller has changed.
    async fn ask_once(&self, ask: Ask) -> Option<Told> {
        let leader = self.raft.leader(GROUP);
        let told = if leader == self.members.me {
            self.serve(ask).await
        } else {
            let to = &self.members.get(leader)?.client_addr;
            self.peers.ask(to, ask, self.patience()).await.ok()?
        };
        (!told.is_no_answer()).then_some(told)
    }

    /// Registers this boot and waits until the registration is applied locally, so that the image
    /// contains all earlier decisions. Waits indefinitely if there is no controller. `disk_empty`
    /// means that this boot found no log on its disk.
    pub(crate) async fn register(&self, empty: bool) {
        let request = BrokerRegistrationRequest::default()
            .with_broker_id(self.me.into())
            .with_incarnation_id(uuid(self.incarnation))
            .with_log_dirs(if empty { Vec::new() } else { vec![uuid(LOGS)] });
        let epoch = loop {
            match self.ask(Ask::Register(request.clone())).await {
                Told::Registered(told) if told.error_code == 0 => break told.broker_epoch,
                _ => self.pause().await,
            }
        };
        let known = |image: &Image| image.brokers.get(&self.me).is_some_and(|b| b.epoch >= epoch);
        self.metadata.until(|image| known(image).then_some(())).await;
        if self.inner.epoch.swap(epoch, Ordering::SeqCst) != epoch {
            self.host.emit(BrokerEvent::Registered { epoch });
        }
    }

    /// Spawns the background tasks of a registered broker: heartbeats and the controller's liveness
    /// checks.
    pub(crate) fn begin(&self, empty: bool) -> Vec<Task> {
        vec![
            self.thread.spawn("broker_heartbeats", live(self.clone(), empty)),
            self.thread.spawn("controller_duty", duty::watch(self.clone())),
        ]
    }

    /// Requests a controlled shutdown: the controller fences this broker, so that leadership of its
    /// partitions moves before it exits. Sends nothing in a single-broker cluster. Waits
    /// indefinitely if there is no controller.
    pub(crate) async fn leave(&self) {
        self.leaves.store(true, Ordering::SeqCst);
        if self.members.all.len() == 1 {
            return;
        }
        let heartbeat = self.heartbeat().with_want_shut_down(true);
        self.ask(Ask::Heartbeat(heartbeat)).await;
    }

    fn heartbeat(&self) -> BrokerHeartbeatRequest {
        let read = self.metadata.with(|image| image.applied);
        BrokerHeartbeatRequest::default()
            .with_broker_id(self.me.into())
            .with_broker_epoch(self.epoch())
            .with_current_metadata_offset(read as i64)
    }
}

/// Sends heartbeats to the controller until the broker shuts down.
async fn live(control: Control, empty: bool) {
    let stale = ResponseError::StaleBrokerEpoch.code();
    let mut next = Mono(0);
    loop {
        control.host.clock().sleep_until(next).await;
        // A heartbeat already in flight cannot unfence the broker, because its metadata offset
        // predates the fencing.
        if control.leaves.load(Ordering::SeqCst) {
            return;
        }
        next = control.host.now() + control.own.heartbeat_interval;
        let ask = control.ask(Ask::Heartbeat(control.heartbeat()));
        match control.host.clock().within(control.patience(), ask).await {
            // The controller has another boot of this broker registered, or none. Register again.
            Some(Told::Heartbeat(told)) if told.error_code == stale => {
                let again = control.register(empty);
                control.host.clock().within(control.own.session_timeout, again).await;
            }
            Some(Told::Heartbeat(told)) if told.is_fenced => {
                next = next.min(control.host.now() + PAUSES[1]);
            }
            Some(_) => {}
            None => next = control.host.now(),
        }
    }
}
