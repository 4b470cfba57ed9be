//! The control plane: one Raft group of all brokers keeps the metadata, every broker applies its
//! log to an image, and whoever leads the group is the controller.
//!
//! A broker makes each boot known before it serves anybody, and then says again and again that it
//! lives. What it wants of the controller it asks of itself if it leads the group, and over Kafka's
//! own requests if another does, again until it is answered: all of them may be carried out twice.
//! `command` is what lies in the log, `image` what follows from it, `duty` what a controller does
//! unasked, `serve` what it is asked for; `wishes` is what leaders of partitions ask, `topics` and
//! `producers` are what clients see of all that, `deletion`, `growth` and `configs` what who administers
//! them does; `groups` is what the log holds of consumer groups. Left out: a quorum of controllers apart
//! from the brokers, and observers that only follow the metadata.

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

/// The metadata's Raft group.
pub(crate) const GROUP: u32 = 1;
/// The one folder of logs, in a registration. A broker that found none in it names none.
const LOGS: u128 = 1;
/// Pauses between two attempts to find a controller that answers: the first, and the longest.
const PAUSES: [Duration; 2] = [Duration::from_millis(20), Duration::from_millis(320)];

/// A broker's part in the control plane. Clones share it.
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

/// What clones share.
pub(crate) struct Inner {
    host: Host,
    thread: Thread,
    own: Own,
    members: Members,
    me: i32,
    raft: Raft,
    metadata: Metadata,
    /// What the log says of consumer groups.
    book: Book,
    peers: Box<dyn Peers>,
    plants: Plants,
    /// Drawn for this boot.
    incarnation: u128,
    /// The epoch under which this boot is registered; -1 before that.
    epoch: AtomicI64,
    /// Whether this broker is about to end.
    leaves: AtomicBool,
    sessions: Mutex<Sessions>,
    ids: tokio::sync::Mutex<Ids>,
}

/// Starts consensus on the metadata. Nobody is registered yet: `Control::register`, then
/// `Control::begin`.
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
    /// Consensus itself, for who waits for its end or stops it.
    pub(crate) fn raft(&self) -> &Raft {
        &self.raft
    }

    /// The metadata.
    pub(crate) fn metadata(&self) -> &Metadata {
        &self.metadata
    }

    /// The epoch under which this boot is registered; -1 before that.
    pub(crate) fn epoch(&self) -> i64 {
        self.epoch.load(Ordering::SeqCst)
    }

    /// The broker that is controller, as far as this one knows; -1 if it knows none.
    pub(crate) fn controller(&self) -> i32 {
        match self.raft.leader(GROUP) {
            0 => -1,
            leader => i32::try_from(leader).unwrap_or(-1),
        }
    }

    /// Whether this broker is the controller, as far as it knows.
    pub(crate) fn leads(&self) -> bool {
        self.raft.leader(GROUP) == self.members.me
    }

    fn is_member(&self, broker: i32) -> bool {
        u64::try_from(broker).is_ok_and(|id| id > 0 && self.members.get(id).is_some())
    }

    /// Whom this controller may make a leader.
    fn election(&self) -> Election {
        match self.own.unclean_election {
            _ if self.plants.unclean_elected => Election::Any,
            true => Election::Unclean,
            false => Election::Clean,
        }
    }

    /// How long one attempt to have something done may take: several fit into a session.
    fn patience(&self) -> Duration {
        self.own.session_timeout / 3
    }

    async fn pause(&self) {
        self.host.clock().sleep(PAUSES[1]).await;
    }

    /// Proposes a command to the group.
    async fn propose(&self, command: &Command) -> Answer {
        self.propose_with(command, Bytes::new()).await
    }

    /// The same with what the command is about.
    async fn propose_with(&self, command: &Command, about: Bytes) -> Answer {
        let outcome = self.raft.propose(GROUP, &command.encode(), about);
        match self.host.clock().within(self.patience(), outcome).await {
            Some(Ok(applied)) => Answer::decode(&applied.reply)
                .unwrap_or_else(|| refused(ResponseError::UnknownServerError)),
            // It surely has not happened, and whoever leads now may be asked.
            Some(Err(ProposeError::NotLeader { .. } | ProposeError::Dropped)) => {
                refused(ResponseError::NotController)
            }
            Some(Err(ProposeError::Stopped)) | None => refused(ResponseError::RequestTimedOut),
        }
    }
}

impl Control {
    /// Asks the controller until it answers.
    async fn ask(&self, ask: Ask) -> Told {
        self.ask_again(ask).await.0
    }

    /// The same, and whether it was asked before: that may have been carried out.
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

    /// Until when a client that allows a request so many ms wants this broker to ask others; `None` if it
    /// does not want that.
    fn until(&self, timeout_ms: i32) -> Option<Mono> {
        let limit = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
        let limit = limit.min(self.own.session_timeout);
        (!limit.is_zero()).then(|| self.host.now() + limit)
    }

    /// What the controller answers until then, and whether it was asked before.
    async fn forward(&self, ask: Ask, until: Mono) -> Option<(Told, bool)> {
        let left = until.since(self.host.now());
        self.host.clock().within(left, self.ask_again(ask)).await
    }

    /// Waits until this broker's metadata say so, or for no longer than that.
    async fn see(&self, until: Mono, so: impl Fn(&Image) -> bool) {
        let left = until.since(self.host.now());
        let seen = self.metadata.until(|image| so(image).then_some(()));
        let _ = self.host.clock().within(left, seen).await;
    }

    /// What the controller answers; `None` if none is known or it is not the one that is known.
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

    /// Makes this boot known, and waits until the log has said so here: the image then has all that
    /// was decided before. Waits for as long as there is no controller. `empty`: this boot found no log on
    /// its disk.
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

    /// Starts what a registered broker does all the time: saying that it lives, and the
    /// controller's duty.
    pub(crate) fn begin(&self, empty: bool) -> Vec<Task> {
        vec![
            self.thread.spawn("broker_heartbeats", live(self.clone(), empty)),
            self.thread.spawn("controller_duty", duty::watch(self.clone())),
        ]
    }

    /// Asks the controller to hold this broker for gone, so that others lead what it led before it
    /// ends, if there are others. Waits for as long as there is no controller.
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

/// Says that this broker lives, for as long as it does.
async fn live(control: Control, empty: bool) {
    let stale = ResponseError::StaleBrokerEpoch.code();
    let mut next = Mono(0);
    loop {
        control.host.clock().sleep_until(next).await;
        // One that was sent before has not read that the broker is held for gone, and changes
        // nothing.
        if control.leaves.load(Ordering::SeqCst) {
            return;
        }
        next = control.host.now() + control.own.heartbeat_interval;
        let ask = control.ask(Ask::Heartbeat(control.heartbeat()));
        match control.host.clock().within(control.patience(), ask).await {
            // The controller knows another boot of this broker, or none: it has to know this one.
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
