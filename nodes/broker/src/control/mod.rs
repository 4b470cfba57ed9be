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

mod alter_partition;
mod assignment;
mod audit;
mod broker_settings;
#[cfg(test)]
mod cluster_tests;
mod command;
mod configs;
mod create_partitions;
mod deletion;
mod eligible_replicas;
mod encoding;
mod groups;
mod ignored_settings;
mod image;
#[cfg(test)]
mod image_tests;
mod liveness;
mod metadata;
mod peers;
mod producers;
mod serve;
mod settings;
mod state_machine;
mod topic_lifecycle;
mod topics;

use std::io;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

pub(crate) use alter_partition::AlterPartitionError;
use bytes::Bytes;
use command::{CommandResult, ElectionPolicy, MetadataCommand};
use groups::SharedGroupStore;
use host::{Host, Members, Mono, Mutex, Task, Thread};
use image::rejected_result;
pub(crate) use image::{MetadataImage, PartitionState, TopicImage};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{BrokerHeartbeatRequest, BrokerRegistrationRequest};
use liveness::BrokerSessions;
pub(crate) use metadata::MetadataCache;
pub(crate) use peers::{
    ControllerRequest, ControllerResponse, ControllerResponseFuture, ControllerTransport,
};
use producers::ProducerIdBlock;
use raft_driver::{ProposeError, Raft};
pub(crate) use settings::TopicOverrides;
use state_machine::MetadataStateMachine;
use topics::uuid_from_u128;

use crate::audit::MetadataAudit;
use crate::config::{BrokerSettings, Config};
use crate::disk_reserve::DiskReserve;
use crate::event::BrokerEvent;
use crate::rules::InjectedBugs;

/// The id of the metadata Raft group.
pub(crate) const METADATA_RAFT_GROUP: u32 = 1;
/// The id of the only log directory, as sent in a registration. A broker that found no logs on disk
/// sends no directory.
const LOG_DIR_ID: u128 = 1;
/// The tagged field of a heartbeat that holds how many bytes consumer groups may still write to the
/// broker, big-endian. It is present only if disk space is low (see `disk_reserve`).
const GROUP_HEADROOM_TAG: i32 = 1000;
/// The tagged field of a registration that holds the newest broker epoch that the sender knows for
/// its id, big-endian. An earlier boot cannot know the epoch of a later one, so the controller can
/// reject its delayed registration.
const KNOWN_EPOCH_TAG: i32 = 1000;

/// The initial and maximum backoff between attempts to reach the controller.
const CONTROLLER_BACKOFF_RANGE: [Duration; 2] =
    [Duration::from_millis(20), Duration::from_millis(320)];

/// A broker's handle to the control plane. Clones share the same state.
#[derive(Clone)]
pub(crate) struct ControlPlane {
    inner: Arc<ControlPlaneShared>,
}

impl Deref for ControlPlane {
    type Target = ControlPlaneShared;
    fn deref(&self) -> &ControlPlaneShared {
        &self.inner
    }
}

/// The state shared by all clones of a [`ControlPlane`].
pub(crate) struct ControlPlaneShared {
    host: Host,
    thread: Thread,
    config: BrokerSettings,
    cluster_members: Members,
    broker_id: i32,
    raft: Raft,
    disk_reserve: DiskReserve,
    metadata: MetadataCache,
    /// The consumer group state replicated through the log.
    group_store: SharedGroupStore,
    controller_transport: Box<dyn ControllerTransport>,
    bugs: InjectedBugs,
    /// A random id that identifies this boot.
    incarnation: u128,
    /// The broker epoch of this boot, or -1 before registration.
    broker_epoch: AtomicI64,
    /// Whether this broker is shutting down.
    shutting_down: AtomicBool,
    sessions: Mutex<BrokerSessions>,
    producer_id_block: tokio::sync::Mutex<ProducerIdBlock>,
}

/// Starts the metadata Raft group. The broker is not registered yet: call
/// `ControlPlane::register_broker`, then `ControlPlane::spawn_tasks`.
pub(crate) async fn start_control_plane(
    host: &Host,
    config: &Config,
    members: &Members,
    controller_transport: Box<dyn ControllerTransport>,
) -> io::Result<ControlPlane> {
    let broker_id = i32::try_from(members.me).unwrap_or(-1);
    let hide_followed_from = (!config.own.metadata_replication).then_some(broker_id);
    let metadata = MetadataCache::new(hide_followed_from);
    let group_store = SharedGroupStore::default();
    let bugs = InjectedBugs::of(host);
    let apply_thread = host.thread(config.raft.apply_thread.0);
    let machine = |_| -> Box<dyn raft_driver::StateMachine> {
        Box::new(MetadataStateMachine::new(
            host.clone(),
            (metadata.clone(), group_store.clone()),
            apply_thread.clone(),
            bugs,
        ))
    };
    let disk_reserve = DiskReserve::open(host, config.raft.wal_segment.0).await;
    let raft =
        raft_driver::start(host, &config.raft, members, &[METADATA_RAFT_GROUP], machine).await?;
    let mut rng = host.rng("incarnation", 0);
    let incarnation = u128::from(rng.bits()) << 64 | u128::from(rng.bits());
    let inner = ControlPlaneShared {
        thread: host.thread("control"),
        config: config.own.clone(),
        cluster_members: members.clone(),
        broker_id,
        raft,
        disk_reserve,
        metadata,
        group_store,
        controller_transport,
        bugs,
        incarnation,
        broker_epoch: AtomicI64::new(-1),
        shutting_down: AtomicBool::new(false),
        sessions: Mutex::default(),
        producer_id_block: tokio::sync::Mutex::default(),
        host: host.clone(),
    };
    Ok(ControlPlane { inner: Arc::new(inner) })
}

impl ControlPlaneShared {
    /// Returns the Raft handle, so that the caller can stop Raft or wait for it to exit.
    pub(crate) fn raft(&self) -> &Raft {
        &self.raft
    }

    /// The disk space that is reserved for the metadata log.
    pub(crate) fn disk_reserve(&self) -> &DiskReserve {
        &self.disk_reserve
    }

    /// This broker's view of the cluster metadata.
    pub(crate) fn metadata(&self) -> &MetadataCache {
        &self.metadata
    }

    /// The broker epoch of this boot, or -1 before registration.
    pub(crate) fn broker_epoch(&self) -> i64 {
        self.broker_epoch.load(Ordering::SeqCst)
    }

    /// The id of the last known controller, or -1 if none is known.
    pub(crate) fn controller_id(&self) -> i32 {
        match self.raft.leader(METADATA_RAFT_GROUP) {
            0 => -1,
            leader => i32::try_from(leader).unwrap_or(-1),
        }
    }

    /// Whether this broker is the controller according to its local Raft state, which may be stale.
    pub(crate) fn is_controller(&self) -> bool {
        self.raft.leader(METADATA_RAFT_GROUP) == self.cluster_members.me
    }

    fn is_cluster_member(&self, broker: i32) -> bool {
        u64::try_from(broker).is_ok_and(|id| id > 0 && self.cluster_members.get(id).is_some())
    }

    /// The policy that this controller uses to elect partition leaders.
    fn election_policy(&self) -> ElectionPolicy {
        match self.config.unclean_election {
            _ if self.bugs.unclean_elected => ElectionPolicy::PreferOutOfSync,
            true => ElectionPolicy::Unclean,
            false => ElectionPolicy::Clean,
        }
    }

    /// The timeout of one request attempt. Several attempts fit into one session timeout.
    fn request_timeout(&self) -> Duration {
        self.config.session_timeout / 3
    }

    async fn sleep_max_backoff(&self) {
        self.host.clock().sleep(CONTROLLER_BACKOFF_RANGE[1]).await;
    }

    /// Proposes a command to the metadata Raft group and returns its result.
    async fn propose(&self, command: &MetadataCommand) -> CommandResult {
        self.propose_with_payload(command, Bytes::new()).await
    }

    /// Like `propose`, but attaches a payload to the command.
    async fn propose_with_payload(
        &self,
        command: &MetadataCommand,
        payload: Bytes,
    ) -> CommandResult {
        let outcome = self.raft.propose(METADATA_RAFT_GROUP, &command.encode(), payload);
        match self.host.clock().timeout(self.request_timeout(), outcome).await {
            Some(Ok(applied)) => CommandResult::decode(&applied.reply)
                .unwrap_or_else(|| rejected_result(ResponseError::UnknownServerError)),
            // The command was definitely not applied, so it can be retried on the new leader.
            Some(Err(ProposeError::NotLeader { .. } | ProposeError::Dropped)) => {
                rejected_result(ResponseError::NotController)
            }
            Some(Err(ProposeError::Stopped)) | None => {
                rejected_result(ResponseError::RequestTimedOut)
            }
        }
    }
}

impl ControlPlane {
    /// Sends a request to the controller, retrying until it responds.
    async fn send_to_controller(&self, request: ControllerRequest) -> ControllerResponse {
        self.send_with_retries(request).await.0
    }

    /// Sends a request to the controller, retrying until it responds. Also returns whether it was
    /// retried, in which case an earlier attempt may have taken effect.
    async fn send_with_retries(&self, request: ControllerRequest) -> (ControllerResponse, bool) {
        let mut backoff = CONTROLLER_BACKOFF_RANGE[0];
        let mut retried = false;
        loop {
            if let Some(response) = self.try_send_to_controller(request.clone()).await {
                return (response, retried);
            }
            retried = true;
            self.host.clock().sleep(backoff).await;
            backoff = (backoff * 2).min(CONTROLLER_BACKOFF_RANGE[1]);
        }
    }

    /// Returns the deadline for forwarding a client request with the given `timeout_ms`, or `None`
    /// if the request must not be forwarded.
    fn forward_deadline(&self, timeout_ms: i32) -> Option<Mono> {
        let limit = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
        let limit = limit.min(self.config.session_timeout);
        (!limit.is_zero()).then(|| self.host.now() + limit)
    }

    /// Forwards a request to the controller. Returns the response and whether the request was
    /// retried, or `None` if `deadline` passes first.
    async fn forward_to_controller(
        &self,
        request: ControllerRequest,
        deadline: Mono,
    ) -> Option<(ControllerResponse, bool)> {
        let remaining = deadline.since(self.host.now());
        self.host.clock().timeout(remaining, self.send_with_retries(request)).await
    }

    /// Waits until this broker's metadata satisfies `predicate` or `deadline` passes.
    async fn wait_for_metadata(&self, deadline: Mono, predicate: impl Fn(&MetadataImage) -> bool) {
        let remaining = deadline.since(self.host.now());
        let satisfied = self.metadata.wait_for(|image| predicate(image).then_some(()));
        let _ = self.host.clock().timeout(remaining, satisfied).await;
    }

    /// Sends a request to the controller once. Returns `None` if no controller is known or the
    /// attempt must be retried, for example because the controller has changed.
    async fn try_send_to_controller(
        &self,
        request: ControllerRequest,
    ) -> Option<ControllerResponse> {
        let leader = self.raft.leader(METADATA_RAFT_GROUP);
        let response = if leader == self.cluster_members.me {
            self.serve_as_controller(request).await
        } else {
            let addr = &self.cluster_members.get(leader)?.client_addr;
            self.controller_transport.send(addr, request, self.request_timeout()).await.ok()?
        };
        (!response.should_retry()).then_some(response)
    }

    /// Registers this boot and waits until the registration is applied locally, so that the image
    /// contains all earlier decisions. Waits indefinitely if there is no controller. `disk_empty`
    /// means that this boot found no log on its disk.
    pub(crate) async fn register_broker(&self, disk_empty: bool) {
        let request = BrokerRegistrationRequest::default()
            .with_broker_id(self.broker_id.into())
            .with_incarnation_id(uuid_from_u128(self.incarnation))
            .with_log_dirs(if disk_empty { Vec::new() } else { vec![uuid_from_u128(LOG_DIR_ID)] });
        self.host.emit(MetadataAudit::Registering { incarnation: self.incarnation });
        let mut known_epoch = self.metadata.with_applied_image(|image| {
            image.brokers.get(&self.broker_id).map_or(-1, |it| it.epoch)
        });
        let epoch = loop {
            let field = Bytes::copy_from_slice(&known_epoch.to_be_bytes());
            let request = request.clone().with_unknown_tagged_field(KNOWN_EPOCH_TAG, field);
            match self.send_to_controller(ControllerRequest::Register(request)).await {
                ControllerResponse::Register(response) if response.error_code == 0 => {
                    break response.broker_epoch;
                }
                ControllerResponse::Register(response) if response.broker_epoch > known_epoch => {
                    known_epoch = response.broker_epoch;
                }
                _ => self.sleep_max_backoff().await,
            }
        };
        let is_registered = |image: &MetadataImage| {
            image.brokers.get(&self.broker_id).is_some_and(|b| b.epoch >= epoch)
        };
        self.metadata.wait_for(|image| is_registered(image).then_some(())).await;
        if self.inner.broker_epoch.swap(epoch, Ordering::SeqCst) != epoch {
            self.host.emit(BrokerEvent::Registered { epoch });
        }
    }

    /// Spawns the background tasks of a registered broker: heartbeats and the controller's liveness
    /// checks.
    pub(crate) fn spawn_tasks(&self, disk_empty: bool) -> Vec<Task> {
        vec![
            self.thread.spawn("broker_heartbeats", send_heartbeats(self.clone(), disk_empty)),
            self.thread.spawn("controller_duty", liveness::run_session_expiry_task(self.clone())),
        ]
    }

    /// Requests a controlled shutdown: the controller fences this broker, so that leadership of its
    /// partitions moves before it exits. Sends nothing in a single-broker cluster. Waits
    /// indefinitely if there is no controller.
    pub(crate) async fn request_controlled_shutdown(&self) {
        self.shutting_down.store(true, Ordering::SeqCst);
        if self.cluster_members.all.len() == 1 {
            return;
        }
        let heartbeat = self.heartbeat_request().with_want_shut_down(true);
        self.send_to_controller(ControllerRequest::Heartbeat(heartbeat)).await;
    }

    fn heartbeat_request(&self) -> BrokerHeartbeatRequest {
        let applied = self.metadata.with_applied_image(|image| image.applied_index);
        BrokerHeartbeatRequest::default()
            .with_broker_id(self.broker_id.into())
            .with_broker_epoch(self.broker_epoch())
            .with_current_metadata_offset(applied as i64)
    }

    async fn send_heartbeat(&self) -> ControllerResponse {
        // Built first, so that its metadata offset predates a shutdown during the measurement.
        let mut request = self.heartbeat_request();
        if let Some(headroom) = self.disk_reserve.measure_group_headroom().await {
            let field = Bytes::copy_from_slice(&headroom.to_be_bytes());
            request.unknown_tagged_fields.insert(GROUP_HEADROOM_TAG, field);
        }
        self.send_to_controller(ControllerRequest::Heartbeat(request)).await
    }
}

/// Sends heartbeats to the controller until the broker shuts down.
async fn send_heartbeats(control: ControlPlane, disk_empty: bool) {
    let stale = ResponseError::StaleBrokerEpoch.code();
    let mut next = Mono(0);
    loop {
        control.host.clock().sleep_until(next).await;
        // A heartbeat already in flight cannot unfence the broker, because its metadata offset
        // predates the fencing.
        if control.shutting_down.load(Ordering::SeqCst) {
            return;
        }
        next = control.host.now() + control.config.heartbeat_interval;
        let request = control.send_heartbeat();
        match control.host.clock().timeout(control.request_timeout(), request).await {
            // The controller has another boot of this broker registered, or none. Register again.
            Some(ControllerResponse::Heartbeat(response)) if response.error_code == stale => {
                let registration = control.register_broker(disk_empty);
                control.host.clock().timeout(control.config.session_timeout, registration).await;
            }
            Some(ControllerResponse::Heartbeat(response)) if response.is_fenced => {
                next = next.min(control.host.now() + CONTROLLER_BACKOFF_RANGE[1]);
            }
            Some(_) => {}
            None => next = control.host.now(),
        }
    }
}
