//! Follower replication. Each leader gets one task, one connection and one fetch at a time, which
//! covers all partitions that this broker follows from it. The fetch offset is the end of the
//! follower's durable log, so each request acknowledges the previous response. If the leader
//! reports that the logs diverge, the follower truncates its log. Records that the leader has
//! deleted are deleted here too, and a log that ends before the leader's log start offset restarts
//! at that offset.
//!
//! A response is due once the fetch's wait time has passed. If it is late, either the leader is
//! slow (a slow disk or a large response) or the network is partitioned. A small probe request
//! distinguishes the two: the leader's host acknowledges it however busy the leader is. If it does
//! not, the connection is closed.
//!
//! With `follower_apply` set to `grouped`, a response is appended to all logs and their fsyncs are
//! awaited together. With `serial`, each request fetches one batch of one partition, which is
//! fsynced before the next request. A partition that the leader cannot serve yet backs off briefly
//! while the others continue.
//!
//! A log whose disk is full takes no more records. It is still fetched, slowly, to learn the
//! leader's log start offset, because deleting records is what frees the disk.
//!
//! Not supported: fetch sessions, several fetchers per leader.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use host::{Addr, IoClass, Mono, Mutex, Thread, Work};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{ApiVersionsRequest, FetchRequest};
use tokio::sync::Notify;

use crate::api::REPLICA_FETCH_CLASS;
use crate::audit::ReplicaAudit;
use crate::batch::{self, BatchOrigin, RecordBatch, SizeLimits};
use crate::channel::BrokerChannel;
use crate::config::{BrokerSettings, FollowerFsyncMode};
use crate::place::PartitionId;
use crate::replica::{Replica, ReplicaContext};
use crate::wire::{FetchedPartition, ZeroCopyFetchRequest, ZeroCopyFetchResponse, topic_name};

/// The Fetch version used between brokers.
const REPLICA_FETCH_VERSION: i16 = 12;
/// The tagged field of a follower's fetch that holds its broker epoch, in big endian. Kafka has a
/// field for this only from version 15, which no longer identifies topics by name.
pub(crate) const BROKER_EPOCH_TAG: i32 = 1000;
/// The maximum number of bytes fetched per partition.
const PARTITION_FETCH_BYTES_MAX: i32 = 1 << 20;

/// A followed replica and its leader epoch.
type FollowedReplica = (Arc<Replica>, i32);

/// Replicates partitions from one leader.
pub(crate) struct ReplicaFetcher {
    context: Arc<ReplicaContext>,
    leader: i32,
    leader_addr: Option<Addr>,
    thread: Thread,
    /// How long a fetch waits for records.
    max_wait: Duration,
    /// How long a fetch's response may take beyond the wait for records.
    timeout_after_max_wait: Duration,
    max_bytes: i32,
    applies_serially: bool,
    batch_size_limits: SizeLimits,
    followed_replicas: Mutex<Vec<FollowedReplica>>,
    followed_change_notify: Notify,
}

/// The state kept between fetches on one connection.
#[derive(Default)]
struct FetchLoopState {
    /// The partitions that are backing off, and until when.
    backoff_until: BTreeMap<PartitionId, Mono>,
    /// Counts fetches. In `serial` mode it rotates which partition is requested first.
    rotation_counter: usize,
}

/// The outcome of one fetch.
enum ReplicaFetchOutcome {
    Done,
    /// The set of followed partitions changed.
    PartitionsChanged,
    Failed,
}

impl ReplicaFetcher {
    /// Starts a fetcher for `leader`, initially with no partitions.
    pub(crate) fn start(
        context: &Arc<ReplicaContext>,
        settings: &BrokerSettings,
        leader: i32,
    ) -> Arc<ReplicaFetcher> {
        let member = u64::try_from(leader).ok().and_then(|id| context.cluster_members.get(id));
        let fetcher = Arc::new(ReplicaFetcher {
            context: context.clone(),
            leader,
            leader_addr: member.map(|member| member.client_addr.clone()),
            thread: context.thread.clone(),
            max_wait: settings.replica_fetch_wait,
            timeout_after_max_wait: settings.replica_lag_max,
            max_bytes: i32::try_from(settings.fetch_max.0).unwrap_or(i32::MAX),
            applies_serially: settings.follower_apply == FollowerFsyncMode::Serial,
            batch_size_limits: SizeLimits::from_settings(settings),
            followed_replicas: Mutex::default(),
            followed_change_notify: Notify::new(),
        });
        drop(context.thread.spawn("follow", fetcher.clone().run()));
        fetcher
    }

    /// Replaces the set of followed partitions.
    pub(crate) fn set_followed(&self, list: Vec<FollowedReplica>) {
        let mut current = self.followed_replicas.lock();
        let names = |list: &[FollowedReplica]| -> Vec<_> {
            list.iter().map(|(replica, epoch)| (replica.partition_id.clone(), *epoch)).collect()
        };
        if names(&current) != names(&list) {
            *current = list;
            self.followed_change_notify.notify_one();
        }
    }

    fn followed(&self) -> Vec<FollowedReplica> {
        self.followed_replicas.lock().clone()
    }

    async fn run(self: Arc<ReplicaFetcher>) {
        let Some(addr) = &self.leader_addr else { return };
        let clock = self.context.host.clock();
        let shortest = self.max_wait / 20;
        let longest = self.max_wait * 2;
        let mut backoff = shortest;
        loop {
            if self.followed().is_empty() {
                self.followed_change_notify.notified().await;
                continue;
            }
            let host = &self.context.host;
            if let Ok(channel) =
                BrokerChannel::connect(host, &self.thread, addr, "follower", longest).await
            {
                // Detect a network partition quickly. The response itself may take longer (see
                // `fetch_with_keepalive`).
                channel.set_tcp_user_timeout(longest);
                let mut state = FetchLoopState::default();
                loop {
                    match self.fetch_once(&channel, &mut state).await {
                        ReplicaFetchOutcome::Done => backoff = shortest,
                        ReplicaFetchOutcome::PartitionsChanged => break,
                        ReplicaFetchOutcome::Failed => {
                            clock.sleep(backoff).await;
                            break;
                        }
                    }
                }
            } else {
                let _ = clock.timeout(backoff, self.followed_change_notify.notified()).await;
            }
            backoff = (backoff * 2).min(longest);
        }
    }

    /// Sends one fetch and applies its response.
    async fn fetch_once(
        &self,
        channel: &BrokerChannel,
        FetchLoopState { backoff_until, rotation_counter }: &mut FetchLoopState,
    ) -> ReplicaFetchOutcome {
        let clock = self.context.host.clock();
        let list = self.followed();
        if list.is_empty() {
            return ReplicaFetchOutcome::PartitionsChanged;
        }
        if !self.context.rules.injected_bugs.follower_acks_before_sync {
            for (replica, _) in &list {
                // Errors can be ignored: a log truncated meanwhile has a new end, a failed log
                // stops the broker, and a full one is handled below.
                let _ = replica.log.wait_durable(replica.log.end_offset()).await;
            }
        }
        let now = clock.now();
        backoff_until.retain(|_, until| *until > now);
        let is_fetchable =
            |followed: &&FollowedReplica| !backoff_until.contains_key(&followed.0.partition_id);
        let mut requested: Vec<FollowedReplica> =
            list.iter().filter(is_fetchable).cloned().collect();
        let next_backoff_end = backoff_until.values().min().map(|until| until.since(now));
        if requested.is_empty() {
            return match clock
                .timeout(
                    next_backoff_end.unwrap_or(self.max_wait),
                    self.followed_change_notify.notified(),
                )
                .await
            {
                Some(()) => ReplicaFetchOutcome::PartitionsChanged,
                None => ReplicaFetchOutcome::Done,
            };
        }
        if self.applies_serially {
            *rotation_counter += 1;
            let first = *rotation_counter % requested.len();
            requested.rotate_left(first);
        }
        let wait = next_backoff_end.unwrap_or(self.max_wait).min(self.max_wait);
        let full_logs: BTreeSet<PartitionId> = requested
            .iter()
            .filter(|(replica, _)| self.fetch_offset(replica) < replica.log.end_offset())
            .map(|(replica, _)| replica.partition_id.clone())
            .collect();
        let request = ZeroCopyFetchRequest(self.build_request(&requested, wait));
        let response = {
            let mut call = pin!(self.fetch_with_keepalive(channel, &request, wait));
            let mut changed = pin!(self.followed_change_notify.notified());
            poll_fn(|cx| match call.as_mut().poll(cx) {
                Poll::Ready(response) => Poll::Ready(Some(response)),
                Poll::Pending => changed.as_mut().poll(cx).map(|()| None),
            })
            .await
        };
        match response {
            None => ReplicaFetchOutcome::PartitionsChanged,
            Some(Err(_)) => ReplicaFetchOutcome::Failed,
            Some(Ok(response)) if response.error_code != 0 => ReplicaFetchOutcome::Failed,
            Some(Ok(response)) => {
                let backoff = (self.max_wait / 10).max(Duration::from_millis(1));
                for name in self.apply_response(response, &requested, &full_logs).await {
                    let backoff = if full_logs.contains(&name) { self.max_wait } else { backoff };
                    backoff_until.insert(name, clock.now() + backoff);
                }
                ReplicaFetchOutcome::Done
            }
        }
    }

    /// Fetches the records that the leader has, or receives within `wait`. While the response is
    /// overdue, sends ApiVersions probes at growing intervals. An unacknowledged probe closes the
    /// connection.
    async fn fetch_with_keepalive(
        &self,
        channel: &BrokerChannel,
        request: &ZeroCopyFetchRequest,
        wait: Duration,
    ) -> io::Result<ZeroCopyFetchResponse> {
        let clock = self.context.host.clock();
        let deadline = clock.now() + self.timeout_after_max_wait + wait;
        let mut call = pin!(channel.call_with_class(
            IoClass(REPLICA_FETCH_CLASS),
            REPLICA_FETCH_VERSION,
            request
        ));
        let mut probe_after = wait + self.max_wait;
        loop {
            let left = deadline.since(clock.now());
            if left.is_zero() {
                return Err(io::ErrorKind::TimedOut.into());
            }
            if let Some(response) = clock.timeout(probe_after.min(left), call.as_mut()).await {
                return response;
            }
            channel.send_one_way(0, &ApiVersionsRequest::default()).await?;
            probe_after *= 2;
        }
    }

    /// The offset to fetch from, which acknowledges all earlier records.
    fn fetch_offset(&self, replica: &Replica) -> i64 {
        match self.context.rules.injected_bugs.follower_acks_before_sync {
            true => replica.log.end_offset(),
            false => replica.log.durable_end_offset(),
        }
    }

    fn build_request(&self, requested: &[FollowedReplica], wait: Duration) -> FetchRequest {
        let (max, partition_max) = match self.applies_serially {
            true => (1, 1),
            false => (self.max_bytes, PARTITION_FETCH_BYTES_MAX),
        };
        let broker_epoch = self.context.control_plane.broker_epoch();
        let mut topics: Vec<FetchTopic> = Vec::new();
        for (replica, epoch) in requested {
            let offset = self.fetch_offset(replica);
            // Send -1 if no records have been deleted.
            let start = Some(replica.log.start_offset()).filter(|start| *start > 0).unwrap_or(-1);
            let partition = FetchPartition::default()
                .with_partition(replica.partition_id.partition as i32)
                .with_current_leader_epoch(*epoch)
                .with_fetch_offset(offset)
                .with_log_start_offset(start)
                .with_last_fetched_epoch(replica.log.epoch_at(offset - 1))
                .with_partition_max_bytes(partition_max);
            match topics.last_mut().filter(|topic| **topic.topic == *replica.partition_id.topic) {
                Some(topic) => topic.partitions.push(partition),
                None => {
                    let topic =
                        FetchTopic::default().with_topic(topic_name(&replica.partition_id.topic));
                    topics.push(topic.with_partitions(vec![partition]));
                }
            }
        }
        FetchRequest::default()
            .with_replica_id(self.context.rules.broker_id.into())
            .with_max_wait_ms(i32::try_from(wait.as_millis()).unwrap_or(i32::MAX))
            .with_min_bytes(1)
            .with_max_bytes(max)
            .with_session_epoch(-1)
            .with_topics(topics)
            .with_unknown_tagged_field(
                BROKER_EPOCH_TAG,
                Bytes::copy_from_slice(&broker_epoch.to_be_bytes()),
            )
    }

    /// Applies a fetch response. `full_logs` had unwritten records at the time of the request.
    /// Returns the partitions that must back off.
    async fn apply_response(
        &self,
        response: ZeroCopyFetchResponse,
        requested: &[FollowedReplica],
        full_logs: &BTreeSet<PartitionId>,
    ) -> Vec<PartitionId> {
        let mut backoffs = Vec::new();
        let response_bytes = response.record_bytes();
        for topic in response.topics {
            for part in topic.partitions {
                let found = requested.iter().find(|(replica, _)| {
                    replica.partition_id.partition as i32 == part.partition
                        && *replica.partition_id.topic == *topic.name
                });
                let Some((replica, epoch)) = found else { continue };
                let start = part.log_start_offset;
                // The leader has not verified the unwritten records, so neither its records nor
                // its high watermark apply.
                if full_logs.contains(&replica.partition_id) && part.diverging_epoch.is_none() {
                    self.apply_start_offset(replica, *epoch, start).await;
                    backoffs.push(replica.partition_id.clone());
                    continue;
                }
                match self.apply_partition(replica, *epoch, (part, response_bytes)).await {
                    // Advance the log start offset. Any remainder is deleted once this log has the
                    // records after it.
                    Ok(()) if start > replica.log.start_offset() => {
                        self.apply_start_offset(replica, *epoch, start).await;
                    }
                    Ok(()) => {}
                    Err(_) => backoffs.push(replica.partition_id.clone()),
                }
            }
        }
        backoffs
    }

    /// Deletes the records before the leader's log start offset, unless its `epoch` has ended.
    async fn apply_start_offset(&self, replica: &Replica, epoch: i32, start: i64) {
        if replica.with_partition(|partition| partition.accepts_fetch_response(self.leader, epoch))
        {
            self.audit_response(replica, epoch);
            let _ = replica.log.advance_start_offset(start).await;
        }
    }

    fn audit_response(&self, replica: &Replica, leader_epoch: i32) {
        let place = replica.partition_id.clone();
        self.context.host.emit(ReplicaAudit::ResponseApplied { place, leader_epoch });
    }

    /// Applies one partition's part of a response that has `response_bytes` bytes of records in
    /// total. An error makes the partition back off.
    async fn apply_partition(
        &self,
        replica: &Replica,
        epoch: i32,
        (part, response_bytes): (FetchedPartition, u64),
    ) -> io::Result<()> {
        let rejected = || Err(io::ErrorKind::InvalidInput.into());
        let log_guard = replica.lock_role_exclusive().await;
        if !replica.with_partition(|partition| partition.accepts_fetch_response(self.leader, epoch))
        {
            return Ok(());
        }
        if !part.records.is_empty() || part.diverging_epoch.is_some() || part.error_code != 0 {
            self.audit_response(replica, epoch);
        }
        if part.error_code == ResponseError::OffsetOutOfRange.code() && part.log_start_offset >= 0 {
            return replica.reset_to(part.log_start_offset).await;
        }
        if part.error_code != 0 {
            return rejected();
        }
        if let Some((epoch, end)) = part.diverging_epoch {
            return replica.truncate(divergence_offset(replica, epoch, end)).await;
        }
        let records = part.records;
        if !records.is_empty() {
            let bytes = records.len();
            // Records that arrived in several chunks have their own allocation.
            let response_bytes = if records.parts().count() == 1 { response_bytes } else { 0 };
            let read = || {
                batch::parse_batches(records, BatchOrigin::BrokerOrDisk, &self.batch_size_limits)
            };
            let batches = self.thread.run_job(Work { kind: "crc32c", bytes }, read).await;
            let Ok(batches) = batches else { return rejected() };
            let batches: Vec<_> = batches
                .into_iter()
                .map(|batch| batch.into_retained(bytes, response_bytes))
                .collect();
            // A deposed leader that already follows its successor while serving this fetch can send
            // batches from a later epoch.
            let has_later_epoch = batches.iter().any(|batch| batch.header().leader_epoch > epoch);
            if has_later_epoch && !self.context.rules.injected_bugs.epoch_unchecked {
                return rejected();
            }
            if self.applies_serially {
                drop(log_guard);
                self.append_and_fsync_each(replica, epoch, batches).await?;
            } else {
                replica.log.append_as_follower(&self.thread, batches).await?;
                drop(log_guard);
            }
        }
        replica.on_leader_watermark((self.leader, epoch), part.high_watermark);
        Ok(())
    }

    /// Appends batches one at a time and waits for each fsync. The log's lock is released during
    /// the wait, so that a role change is not blocked.
    async fn append_and_fsync_each(
        &self,
        replica: &Replica,
        epoch: i32,
        batches: Vec<RecordBatch>,
    ) -> io::Result<()> {
        for batch in batches {
            let end = batch.last_offset() + 1;
            {
                let _log_guard = replica.lock_role_exclusive().await;
                if !replica.with_partition(|partition| {
                    partition.accepts_fetch_response(self.leader, epoch)
                }) {
                    return Ok(());
                }
                replica.log.append_as_follower(&self.thread, vec![batch]).await?;
            }
            if !self.context.rules.injected_bugs.follower_acks_before_sync {
                replica.log.wait_durable(end).await?;
            }
        }
        Ok(())
    }
}

/// Returns the offset up to which this log matches the leader's. In the leader's log, `epoch` (or
/// the last epoch before it) ends at `end`.
fn divergence_offset(replica: &Replica, epoch: i32, end: i64) -> i64 {
    let (known, known_end) = replica.log.end_of_epoch(epoch);
    match known > epoch {
        true => replica.log.first_segment_base(),
        false => end.min(known_end).max(replica.log.first_segment_base()),
    }
}
