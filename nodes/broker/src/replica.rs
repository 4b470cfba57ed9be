//! A local replica: a partition's log, replication state and waiting requests. Each state change
//! and its effects are applied under one lock, so events are emitted in order and no wakeup is
//! lost.
//!
//! A read-write lock separates roles. Producers share it while appending. Role changes and a
//! follower's log changes take it exclusively. A batch from an ended epoch can therefore never be
//! appended after another leader's batch. Request handling is in `serve`, and fetching from the
//! leader is in `follow`.

use std::io;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use host::{Host, Members, Mono, Mutex, Thread, Work};
use kafka_protocol::ResponseError;
use tokio::sync::{Notify, RwLock, RwLockWriteGuard};

use crate::audit::ReplicaAudit;
use crate::batch::{RecordBatch, SizeLimits};
use crate::config::BrokerSettings;
use crate::control::{ControlPlane, MetadataImage, PartitionState, TopicOverrides};
use crate::event::BrokerEvent as Event;
use crate::hot_log::HotPathLogger;
use crate::log::{AppendError, CacheBudget, LogNotification, LogRetentionPolicy, PartitionLog};
use crate::partition::{EndOffsets, IsrProposal, Partition, PartitionEffects};
use crate::place::PartitionId;
use crate::retention::RetentionWatchList;
use crate::rules::ReplicationRules;
use crate::waits::{
    PendingProduce, ProduceWaitCondition, ProduceWaitOutcome, ProduceWaiterKey, WaitingRequests,
};
use crate::watermark::WatermarkPropagator;

mod watermark;

/// Delay before retrying an ISR proposal that the controller neither accepted nor rejected.
const ISR_RETRY_DELAY: Duration = Duration::from_millis(100);

struct ReplicaState {
    partition: Partition,
    waiting_requests: WaitingRequests,
}

/// State shared by all replicas of a broker.
pub(crate) struct ReplicaContext {
    pub(crate) host: Host,
    pub(crate) cluster_members: Members,
    pub(crate) control_plane: ControlPlane,
    pub(crate) rules: ReplicationRules,
    pub(crate) hot_path_logger: HotPathLogger,
    pub(crate) watermark_updater: WatermarkPropagator<ControlPlane>,
    /// The memory budget for caching recent batches, shared by all logs.
    pub(crate) cache_budget: CacheBudget,
    /// The thread that sends requests to the controller and handles log notifications.
    pub(crate) thread: Thread,
    /// The first log failure. `failure_signal` is notified when it is set.
    pub(crate) first_log_failure: Mutex<Option<io::Error>>,
    pub(crate) failure_signal: Notify,
    pub(crate) retention_watch_list: RetentionWatchList,
}

/// This broker's replica of a partition.
pub(crate) struct Replica {
    pub(crate) partition_id: PartitionId,
    pub(crate) log: PartitionLog,
    context: Arc<ReplicaContext>,
    weak_self: Weak<Replica>,
    state: Mutex<ReplicaState>,
    batch_size_limits: Mutex<SizeLimits>,
    role_lock: RwLock<()>,
    /// Notified when a follower's log start offset changes, this replica's role or its metadata.
    log_start_notify: Notify,
}

/// The leader epoch and offsets of an appended batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AppendedBatch {
    pub(crate) leader_epoch: i32,
    pub(crate) first_offset: i64,
    pub(crate) last_offset: i64,
    pub(crate) is_duplicate: bool,
}

/// The result of looking up a fetch offset.
#[derive(Debug)]
pub(crate) enum FetchLookup {
    /// The fetch fails with this error.
    Error(ResponseError),
    /// The follower's log diverges from the leader's. Holds the latest epoch that both may share,
    /// and its end offset.
    Diverging(i32, i64),
    /// Records below offset `end_offset` can be read. There may be none.
    Readable { end_offset: i64, high_watermark: i64, leader_epoch: i32 },
}

impl Replica {
    /// Opens a partition's log. The replica serves no requests until the metadata gives it a role.
    pub(crate) async fn open(
        common: &Arc<ReplicaContext>,
        own: &BrokerSettings,
        partition_id: PartitionId,
    ) -> io::Result<Arc<Replica>> {
        let replica_slot: Arc<OnceLock<Weak<Replica>>> = Arc::default();
        let callback_slot = replica_slot.clone();
        let on_progress = Arc::new(move |progress| {
            if let Some(replica) = callback_slot.get().and_then(Weak::upgrade) {
                replica.on_log_progress(progress);
            }
        });
        let log = PartitionLog::open(
            &common.host,
            &partition_id,
            own,
            (&common.hot_path_logger, &common.cache_budget),
            on_progress,
        )
        .await?;
        if !common.rules.injected_bugs.records_use_reserve {
            log.set_disk_reserve(common.control_plane.disk_reserve().clone());
        }
        let partition = Partition::new(partition_id.clone(), common.rules, log.start_offset());
        let state =
            Mutex::new(ReplicaState { partition, waiting_requests: WaitingRequests::default() });
        let replica = Arc::new_cyclic(|me: &Weak<Replica>| Replica {
            partition_id,
            log,
            context: common.clone(),
            weak_self: me.clone(),
            state,
            batch_size_limits: Mutex::new(SizeLimits::from_settings(own)),
            role_lock: RwLock::new(()),
            log_start_notify: Notify::new(),
        });
        let _ = replica_slot.set(Arc::downgrade(&replica));
        // Reapply the policy now that the progress callback can reach the replica.
        replica.log.set_policy(replica.log.policy());
        Ok(replica)
    }

    fn rules(&self) -> &ReplicationRules {
        &self.context.rules
    }

    /// Runs a state change under the lock and applies its effects.
    fn with_partition_mut(&self, change: impl FnOnce(&mut Partition) -> PartitionEffects) {
        let mut state = self.state.lock();
        let effects = change(&mut state.partition);
        self.apply_effects(&mut state, effects);
    }

    fn apply_effects(&self, state: &mut ReplicaState, effects: PartitionEffects) {
        let role_changed = effects.events.iter().any(|event| {
            matches!(event, Event::LeaderBegins { .. } | Event::FollowerBegins { .. })
        });
        for event in effects.events {
            self.context.host.emit(event);
        }
        if effects.leader_epoch_ended && !self.rules().injected_bugs.wait_outlives_epoch {
            state.waiting_requests.fail_all_waiters();
        }
        if effects.leader_epoch_ended || role_changed {
            state.waiting_requests.wake_all_watchers();
            self.log_start_notify.notify_waiters();
        }
        if let Some((from, to, in_sync)) = effects.received_follower_ack
            && self.rules().registers_waiter_late
            && state.waiting_requests.record_follower_ack(from, to, in_sync)
        {
            self.context
                .host
                .emit(Event::AckUntracked { place: self.partition_id.clone(), end: to });
        }
        let partition = &state.partition;
        state
            .waiting_requests
            .complete_up_to(partition.durable_offset(), partition.acks_all_offset());
        state.waiting_requests.wake_ready_watchers(
            self.follower_fetch_limit(),
            partition.consumer_fetch_limit().unwrap_or(i64::MIN),
        );
        if let Some(proposal) = effects.isr_proposal {
            self.spawn_isr_proposal(proposal);
        }
        if let Some(end) = effects.watermark_to_log {
            self.spawn_watermark_logger(partition.leader_epoch(), end);
        }
    }

    fn on_log_progress(&self, progress: LogNotification) {
        match progress {
            LogNotification::DurableBefore(end) => {
                self.with_partition_mut(|partition| partition.on_fsync(end))
            }
            LogNotification::DiskFull => {
                let durable = self.log.durable_end_offset();
                self.state.lock().waiting_requests.fail_unwritten_waiters(durable);
            }
            LogNotification::RetentionEnabled => {
                RetentionWatchList::watch(&self.context, &self.weak_self)
            }
            LogNotification::Failed(kind) => {
                let why = self.log.failure().unwrap_or_else(|| kind.into());
                let mut failed = self.context.first_log_failure.lock();
                failed.get_or_insert(why);
                drop(failed);
                self.context.failure_signal.notify_one();
            }
        }
    }

    /// Spawns a task that sends an ISR proposal until the controller accepts or rejects it, or it
    /// becomes obsolete.
    fn spawn_isr_proposal(&self, proposal: IsrProposal) {
        let Some(replica) = self.weak_self.upgrade() else { return };
        drop(
            self.context
                .thread
                .spawn("isr_ask", async move { replica.send_isr_proposal(proposal).await }),
        );
    }

    async fn send_isr_proposal(
        &self,
        IsrProposal { leader_epoch, partition_epoch, isr }: IsrProposal,
    ) {
        let ReplicaContext { host, control_plane, .. } = &*self.context;
        while self.state.lock().partition.has_pending_isr(leader_epoch, partition_epoch) {
            let result = control_plane
                .request_isr_change(&self.partition_id, leader_epoch, partition_epoch, &isr)
                .await;
            let code = match result {
                Ok((isr, version)) => {
                    return self
                        .with_partition_mut(|p| p.on_isr_confirmed(leader_epoch, isr, version));
                }
                Err(error) => error.0,
            };
            let stale = [
                ResponseError::InvalidUpdateVersion,
                ResponseError::FencedLeaderEpoch,
                ResponseError::IneligibleReplica,
            ];
            if stale.iter().any(|error| error.code() == code) {
                // Newer metadata is on its way.
                return;
            }
            host.clock().sleep(ISR_RETRY_DELAY).await;
        }
    }

    /// Applies the partition's state from the metadata.
    pub(crate) async fn apply_metadata(
        &self,
        reported_state: &PartitionState,
        fenced: &[i32],
    ) -> io::Result<()> {
        let role_changes = {
            let partition = &self.state.lock().partition;
            partition.changes_role(reported_state.leader, reported_state.leader_epoch)
        };
        let _exclusive = match role_changes {
            true => Some(self.role_lock.write().await),
            false => None,
        };
        let now = self.context.host.now();
        self.with_partition_mut(|partition| {
            // Read the offsets under the lock, so that any later fsync is reported to the new role.
            let ends = EndOffsets {
                log_end: self.log.end_offset(),
                durable_end: self.log.durable_end_offset(),
            };
            partition.apply_metadata((reported_state, fenced), ends, now)
        });
        self.log_start_notify.notify_waiters();
        if role_changes {
            self.log.audit_state();
        }
        if role_changes && self.rules().injected_bugs.truncates_to_watermark {
            let (follows, watermark) =
                self.with_partition(|p| (p.followed_leader().is_some(), p.high_watermark()));
            if follows && watermark > self.log.start_offset() {
                self.truncate(watermark).await?;
            }
        }
        Ok(())
    }

    /// Stops leading or following before shutdown.
    pub(crate) async fn resign_for_shutdown(&self) {
        let _exclusive = self.role_lock.write().await;
        self.with_partition_mut(Partition::resign_for_shutdown);
    }

    /// Stops serving requests and closes the log, because the topic was deleted.
    pub(crate) async fn close_as_deleted(&self) {
        {
            let _exclusive = self.role_lock.write().await;
            self.with_partition_mut(Partition::mark_deleted);
        }
        self.log.close().await;
    }

    /// Applies the topic's current settings.
    pub(crate) fn apply_topic_settings(&self, settings: &TopicOverrides, own: &BrokerSettings) {
        let min_isr = settings.effective_value("min.insync.replicas", own);
        self.with_partition_mut(|it| it.set_min_isr(usize::try_from(min_isr).unwrap_or(1)));
        let max_message_bytes =
            u64::try_from(settings.effective_value("max.message.bytes", own)).unwrap_or(0);
        *self.batch_size_limits.lock() = SizeLimits::new(max_message_bytes, own.request_max.0);
        // A negative value means unlimited.
        let limit = |key| u64::try_from(settings.effective_value(key, own)).ok();
        self.log.set_policy(LogRetentionPolicy {
            retention_age: limit("retention.ms").map(Duration::from_millis),
            retention_bytes: limit("retention.bytes"),
            segment_bytes: limit("segment.bytes").unwrap_or(own.segment.0),
            roll_after: limit("segment.ms")
                .filter(|ms| *ms < i64::MAX as u64)
                .map(Duration::from_millis),
        });
    }

    /// The size limits for produced batches.
    pub(crate) fn batch_size_limits(&self) -> SizeLimits {
        *self.batch_size_limits.lock()
    }

    /// Proposes an ISR shrink if a follower has lagged for too long.
    pub(crate) fn maybe_shrink_isr(&self) {
        let now = self.context.host.now();
        let mut state = self.state.lock();
        let effects = state.partition.maybe_shrink_isr(now);
        if effects.isr_proposal.is_some() {
            self.apply_effects(&mut state, effects);
        }
    }

    // Produce path.

    /// Appends a batch if this broker is the leader and, for acks=all, the ISR is large enough.
    pub(crate) async fn append(
        &self,
        thread: &Thread,
        acks: i16,
        batch: RecordBatch,
    ) -> Result<AppendedBatch, (ResponseError, &'static str)> {
        // Wait before taking the role lock, so that backpressure on a producer cannot delay a role
        // change.
        self.log.wait_for_queue_space().await;
        let _shared = self.role_lock.read().await;
        let leader_epoch = {
            let partition = &self.state.lock().partition;
            partition.check_leader_epoch(-1).map_err(|code| (code, "not_leader"))?;
            if acks < 0 && !partition.has_min_isr() {
                return Err((ResponseError::NotEnoughReplicas, "not_enough_replicas"));
            }
            partition.leader_epoch()
        };
        let appended = self
            .log
            .append_as_leader(thread, leader_epoch, batch)
            .await
            .map_err(AppendError::code_and_reason)?;
        let mut state = self.state.lock();
        let end = self.log.end_offset();
        state.partition.on_append(end);
        let visible = state.partition.consumer_fetch_limit().unwrap_or(i64::MIN);
        state.waiting_requests.wake_ready_watchers(self.follower_fetch_limit(), visible);
        let first_offset = appended.first;
        let last_offset = appended.last;
        let repeated = appended.is_duplicate;
        Ok(AppendedBatch { leader_epoch, first_offset, last_offset, is_duplicate: repeated })
    }

    /// Registers a produce request as waiting for its appended batch. Returns `None` if there is
    /// nothing left to wait for.
    pub(crate) async fn register_waiter(
        &self,
        thread: &Thread,
        batch_info: AppendedBatch,
        acks: i16,
        (pending, part): (&Arc<PendingProduce>, usize),
    ) -> Option<ProduceWaiterKey> {
        let end = batch_info.last_offset + 1;
        let condition =
            if acks < 0 { ProduceWaitCondition::Replicated } else { ProduceWaitCondition::Durable };
        let (key, needed) = {
            let mut state = self.state.lock();
            if !state.partition.is_leader()
                || state.partition.leader_epoch() != batch_info.leader_epoch
            {
                pending.settle_partition(part, ProduceWaitOutcome::LeadershipLost);
                return None;
            }
            if self.log.is_disk_full() && end > self.log.durable_end_offset() {
                pending.settle_partition(part, ProduceWaitOutcome::DiskFull);
                return None;
            }
            let others = state.partition.required_follower_acks();
            if !self.rules().registers_waiter_late
                || condition == ProduceWaitCondition::Durable
                || others.is_none()
            {
                let durable = state.partition.durable_offset();
                let replicated = state.partition.acks_all_offset();
                let key = state.waiting_requests.register_waiter(end, condition, pending, part);
                state.waiting_requests.complete_up_to(durable, replicated);
                return Some(key);
            }
            (state.waiting_requests.reserve_waiter_key(end), others.unwrap_or(0))
        };
        let condition = ProduceWaitCondition::FollowerAcks {
            needed,
            isr_only: !self.rules().needs_two_followers,
        };
        thread.run_job(Work { kind: "task_spawn", bytes: 0 }, || ()).await;
        let replica = self.weak_self.upgrade()?;
        let pending = pending.clone();
        let register = async move {
            replica
                .state
                .lock()
                .waiting_requests
                .register_reserved_waiter(key, condition, &pending, part);
        };
        drop(thread.spawn("note_wait", register));
        Some(key)
    }

    /// Removes a waiter that timed out, and emits an event.
    pub(crate) fn expire_waiter(&self, key: ProduceWaiterKey) {
        self.cancel_waiter(key);
        self.context.host.emit(Event::WaitExpired { place: self.partition_id.clone(), end: key.0 });
    }

    /// Removes a waiter whose request was dropped.
    pub(crate) fn cancel_waiter(&self, key: ProduceWaiterKey) {
        self.state.lock().waiting_requests.cancel_waiter(key);
    }

    /// Emits the acknowledgement of a batch. Fails if leadership was lost or, for acks=all, the ISR
    /// has become too small.
    pub(crate) fn acknowledge_batch(
        &self,
        batch_info: AppendedBatch,
        acks: i16,
    ) -> Result<(), (ResponseError, &'static str)> {
        let state = self.state.lock();
        let partition = &state.partition;
        let is_leader =
            partition.is_leader() && partition.leader_epoch() == batch_info.leader_epoch;
        if !is_leader && !self.rules().injected_bugs.wait_outlives_epoch {
            return Err((ResponseError::NotLeaderOrFollower, "leads_no_more"));
        }
        if is_leader && acks < 0 && !partition.has_min_isr() {
            return Err((
                ResponseError::NotEnoughReplicasAfterAppend,
                "not_enough_replicas_after_append",
            ));
        }
        let (isr, min_isr) = partition.isr_size_and_min();
        self.context.host.emit(Event::Acked {
            place: self.partition_id.clone(),
            epoch: batch_info.leader_epoch,
            first: batch_info.first_offset,
            last: batch_info.last_offset,
            acks,
            isr,
            min_isr,
            repeated: batch_info.is_duplicate,
        });
        Ok(())
    }

    // Fetch path.

    /// Looks up `offset` for a fetch. `follower_id` is `None` for a consumer. `last_epoch` is the
    /// leader epoch of the follower's last record.
    pub(crate) fn lookup_fetch_offset(
        &self,
        follower_id: Option<i32>,
        epoch: i32,
        offset: i64,
        last_epoch: i32,
    ) -> FetchLookup {
        let state = self.state.lock();
        let partition = &state.partition;
        if let Err(error) = partition.check_leader_epoch(epoch) {
            return FetchLookup::Error(error);
        }
        if follower_id.is_some_and(|follower| !partition.is_followed_by(follower)) {
            return FetchLookup::Error(ResponseError::NotLeaderOrFollower);
        }
        let end_offset = match follower_id {
            Some(_) => self.follower_fetch_limit(),
            None => match partition.consumer_fetch_limit() {
                Ok(visible) => visible,
                Err(error) => return FetchLookup::Error(error),
            },
        };
        if last_epoch >= 0 && !self.rules().injected_bugs.epoch_unchecked {
            let (shared, end) = self.log.end_of_epoch(last_epoch);
            if shared < last_epoch || end < offset {
                return FetchLookup::Diverging(shared, end);
            }
        }
        let start = match follower_id {
            Some(_) => self.log.first_segment_base(),
            None => self.log.start_offset(),
        };
        // The follower's records before this log's first offset cannot be verified and may have
        // diverged.
        let unverifiable = follower_id.is_some()
            && offset == start
            && last_epoch >= 0
            && !self.log.has_epoch_before_base();
        if unverifiable || !(start..=self.log.end_offset()).contains(&offset) {
            return FetchLookup::Error(ResponseError::OffsetOutOfRange);
        }
        FetchLookup::Readable {
            end_offset,
            high_watermark: partition.reported_watermark(),
            leader_epoch: partition.leader_epoch(),
        }
    }

    /// The offset up to which followers may fetch. With `needs_two_followers`, the leader offers
    /// only durable records.
    fn follower_fetch_limit(&self) -> i64 {
        if self.rules().needs_two_followers {
            self.log.durable_end_offset()
        } else {
            self.log.end_offset()
        }
    }

    /// Handles a fetch at `offset` from a follower whose log matched the leader's in `epoch`.
    /// `follower` is its id and broker epoch, which must be current. `start` is its log start
    /// offset.
    pub(crate) fn on_follower_fetch(
        &self,
        follower: (i32, i64),
        epoch: i32,
        (start, offset): (i64, i64),
    ) -> Result<(), ResponseError> {
        let now = self.context.host.now();
        let mut state = self.state.lock();
        state.partition.check_leader_epoch(epoch)?;
        let (id, broker_epoch) = follower;
        let is_current =
            |image: &MetadataImage| image.brokers.get(&id).is_some_and(|b| b.epoch == broker_epoch);
        // Check under the lock: a new registration appears in the metadata before its effects reach
        // this partition.
        let unchecked = self.rules().injected_bugs.registration_unchecked;
        if !unchecked && !self.context.control_plane.metadata().with_applied_image(is_current) {
            return Err(ResponseError::StaleBrokerEpoch);
        }
        if state.partition.set_start_offsets(self.log.start_offset(), id, start) {
            self.log_start_notify.notify_waiters();
        }
        let effects = state.partition.on_follower_fetch(follower, offset, now)?;

        self.context.host.emit(ReplicaAudit::FetchCounted {
            place: self.partition_id.clone(),
            follower: id,
            broker_epoch,
            leader_epoch: epoch,
        });
        self.apply_effects(&mut state, effects);
        Ok(())
    }

    /// Waits until the low watermark reaches `start` or the deadline passes, and returns the low
    /// watermark.
    pub(crate) async fn wait_for_low_watermark(
        &self,
        start: i64,
        deadline: Mono,
    ) -> Result<i64, ResponseError> {
        let clock = self.context.host.clock();
        loop {
            let changed = self.log_start_notify.notified();
            let low =
                self.with_partition(|partition| partition.low_watermark(self.log.start_offset()));
            let low = low.ok_or(ResponseError::NotLeaderOrFollower)?;
            let left = deadline.since(clock.now());
            if low >= start || left.is_zero() {
                let leader_epoch = self.with_partition(Partition::leader_epoch);
                self.context.host.emit(ReplicaAudit::DeletionConfirmed {
                    place: self.partition_id.clone(),
                    leader_epoch,
                    start: low,
                });
                return Ok(low);
            }
            let _ = clock.timeout(left, changed).await;
        }
    }

    /// Notifies `signal` once records past offset `beyond` can be fetched.
    pub(crate) fn add_fetch_watcher(
        &self,
        beyond: i64,
        follower: bool,
        signal: &Arc<Notify>,
        token: u64,
    ) {
        let mut state = self.state.lock();
        state.waiting_requests.add_fetch_watcher(beyond, follower, signal, token);
        let visible = state.partition.consumer_fetch_limit().unwrap_or(i64::MIN);
        state.waiting_requests.wake_ready_watchers(self.follower_fetch_limit(), visible);
    }

    /// Removes the watcher registered with `token`.
    pub(crate) fn remove_fetch_watcher(&self, token: u64) {
        self.state.lock().waiting_requests.remove_fetch_watcher(token);
    }

    /// Calls `f` with the partition state locked.
    pub(crate) fn with_partition<R>(&self, f: impl FnOnce(&Partition) -> R) -> R {
        f(&self.state.lock().partition)
    }

    // Follower path.

    /// Takes the role lock exclusively, so that a follower can modify the log.
    pub(crate) async fn lock_role_exclusive(&self) -> RwLockWriteGuard<'_, ()> {
        self.role_lock.write().await
    }

    /// Applies a high watermark received from a leader, given as (id, leader epoch).
    pub(crate) fn on_leader_watermark(&self, leader: (i32, i32), watermark: i64) {
        let end = self.log.end_offset();
        self.with_partition_mut(|partition| partition.on_leader_watermark(leader, watermark, end));
    }

    /// Empties the log and restarts it at `base`, because the leader has no earlier records. The
    /// caller must hold the exclusive lock.
    pub(crate) async fn reset_to(&self, base: i64) -> io::Result<()> {
        self.log.reset_to(base).await?;
        self.state.lock().partition.on_log_reset(base);
        Ok(())
    }

    /// Truncates the log to `end`, where it diverges from the leader's. The caller must hold the
    /// exclusive lock.
    pub(crate) async fn truncate(&self, end: i64) -> io::Result<()> {
        if end >= self.log.end_offset() {
            return Ok(());
        }
        self.log.truncate(end).await?;
        let mut state = self.state.lock();
        state.partition.on_truncate(self.log.end_offset());
        self.context.host.emit(Event::Truncated {
            place: self.partition_id.clone(),
            end: self.log.end_offset(),
            epoch: state.partition.leader_epoch(),
        });
        Ok(())
    }
}
