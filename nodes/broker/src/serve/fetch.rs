//! The Fetch handler. Consumers read up to the high watermark. Followers read the whole log, and
//! their fetch offset acknowledges all earlier records. A fetch waits until `min_bytes` are
//! available or `max_wait_ms` has passed. Partition errors are returned immediately, except that a
//! consumer waits while a new leader cannot expose its high watermark yet.
//!
//! Not supported: fetch sessions (every request lists all its partitions) and fetching from
//! followers.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use host::IoClass;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchRequest};
use kafka_protocol::protocol::StrBytes;
use tokio::sync::Notify;

use super::HandlerResult;
use crate::api::REPLICA_FETCH_CLASS;
use crate::batch::{Codec, RecordBatch};
use crate::event::BrokerEvent as Event;
use crate::follow::BROKER_EPOCH_TAG;
use crate::replica::{FetchLookup, Replica};
use crate::server::Broker;
use crate::wire::{FetchedPartition, FetchedTopic, ZeroCopyFetchResponse};

/// The upper limit on a request's `max_wait_ms`.
const MAX_FETCH_WAIT: Duration = Duration::from_secs(3600);

/// The first Fetch version that supports zstd-compressed batches (KIP-110).
const ZSTD_MIN_FETCH_VERSION: i16 = 10;

/// One partition of a fetch request.
struct RequestedPartition {
    replica: Result<Arc<Replica>, ResponseError>,
    params: FetchPartition,
}

/// A fetch request in progress.
struct PendingFetch<'a> {
    broker: &'a Broker,
    /// The follower's broker id, or `None` for a consumer.
    follower_id: Option<i32>,
    /// Whether the request's version supports zstd.
    supports_zstd: bool,
    max_bytes: u64,
    topics: Vec<(StrBytes, Vec<RequestedPartition>)>,
}

/// Removes a fetch's watchers when dropped, however the wait ends.
struct FetchWatchGuard<'a> {
    topics: &'a [(StrBytes, Vec<RequestedPartition>)],
    token: u64,
}

impl Drop for FetchWatchGuard<'_> {
    fn drop(&mut self) {
        for replica in
            self.topics.iter().flat_map(|(_, w)| w).filter_map(|w| w.replica.as_ref().ok())
        {
            replica.remove_fetch_watcher(self.token);
        }
    }
}

/// Handles Fetch.
pub(super) async fn handle_fetch(
    broker: &Arc<Broker>,
    (version, correlation): (i16, i32),
    request: FetchRequest,
    signal: &Arc<Notify>,
) -> HandlerResult {
    let follower_id = (request.replica_id.0 >= 0).then_some(request.replica_id.0);
    let broker_epoch = request.unknown_tagged_fields.get(&BROKER_EPOCH_TAG);
    let broker_epoch = broker_epoch
        .and_then(|broker_epoch| broker_epoch[..].try_into().ok())
        .map_or(-1, i64::from_be_bytes);
    let has_duplicates = has_duplicate_partitions(&request);
    let class = IoClass(if follower_id.is_some() { REPLICA_FETCH_CLASS } else { "fetch" });
    let reject = |error: ResponseError| {
        let none = ZeroCopyFetchResponse { error_code: error.code(), topics: Vec::new() };
        Ok(Some((class, none.encode_frame(version, correlation)?)))
    };
    if has_duplicates {
        // A duplicate partition would have its waiters checked once per occurrence.
        return reject(ResponseError::InvalidRequest);
    }
    if request.session_id != 0 {
        return reject(ResponseError::FetchSessionIdNotFound);
    }
    let wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0));
    let max_bytes = u64::try_from(request.max_bytes).unwrap_or(0).min(broker.settings.fetch_max.0);
    let min_bytes = u64::try_from(request.min_bytes).unwrap_or(0).min(max_bytes);
    let topics = request.topics.into_iter().map(|topic| {
        let requested = topic.partitions.into_iter().map(|params| {
            let replica = super::find_replica(broker, &topic.topic, params.partition);
            RequestedPartition { replica, params }
        });
        (topic.topic.0.clone(), requested.collect())
    });
    let supports_zstd = version >= ZSTD_MIN_FETCH_VERSION;
    let fetch =
        PendingFetch { broker, follower_id, supports_zstd, max_bytes, topics: topics.collect() };
    if let Some(follower) = follower_id
        && !fetch.record_follower_acks((follower, broker_epoch))
    {
        return reject(ResponseError::StaleBrokerEpoch);
    }
    let fetched = fetch.wait_and_read(wait.min(MAX_FETCH_WAIT), min_bytes, signal).await;
    Ok(Some((class, fetched.encode_frame(version, correlation)?)))
}

fn has_duplicate_partitions(request: &FetchRequest) -> bool {
    let partitions = || {
        request.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|params| (&topic.topic, params.partition))
        })
    };
    // Most clients list partitions in order, which needs no set.
    if partitions().is_sorted_by(|a, b| a < b) {
        return false;
    }
    let mut seen = BTreeSet::new();
    !partitions().all(|partition| seen.insert(partition))
}

impl PendingFetch<'_> {
    fn partitions(&self) -> impl Iterator<Item = &RequestedPartition> {
        self.topics.iter().flat_map(|(_, requested)| requested)
    }

    fn lookup_fetch_offset(&self, replica: &Replica, params: &FetchPartition) -> FetchLookup {
        let epoch = params.current_leader_epoch;
        let last = params.last_fetched_epoch;
        replica.lookup_fetch_offset(self.follower_id, epoch, params.fetch_offset, last)
    }

    /// Treats a follower's fetch offsets as acknowledgements, for each partition where its log
    /// matches. Returns `false` if its broker epoch is stale, because offsets from before a restart
    /// may no longer be valid.
    fn record_follower_acks(&self, follower: (i32, i64)) -> bool {
        self.partitions().all(|RequestedPartition { replica, params }| {
            let Ok(replica) = replica else { return true };
            let log_matches =
                matches!(self.lookup_fetch_offset(replica, params), FetchLookup::Readable { .. });
            let epoch = params.current_leader_epoch;
            let ends = (params.log_start_offset.max(0), params.fetch_offset);
            let record_fetch = || replica.on_follower_fetch(follower, epoch, ends);
            // Any other error is detected again when the partition is read.
            !log_matches || record_fetch() != Err(ResponseError::StaleBrokerEpoch)
        })
    }

    /// Returns whether the fetch must respond immediately, and the number of available records.
    fn check_readiness(&self) -> (bool, i64) {
        let mut urgent = false;
        let mut available = 0;
        for RequestedPartition { replica, params } in self.partitions() {
            let found = replica.as_ref().map(|replica| self.lookup_fetch_offset(replica, params));
            match found {
                Ok(FetchLookup::Readable { end_offset, .. }) => {
                    available += (end_offset - params.fetch_offset).max(0)
                }
                Ok(FetchLookup::Error(ResponseError::OffsetNotAvailable)) => {}
                _ => urgent = true,
            }
        }
        (urgent, available)
    }

    /// Waits until `min_bytes` are available or the wait expires, and reads the records.
    async fn wait_and_read(
        &self,
        wait: Duration,
        min_bytes: u64,
        signal: &Arc<Notify>,
    ) -> ZeroCopyFetchResponse {
        let clock = self.broker.host.clock();
        let deadline = clock.now() + wait;
        loop {
            let (urgent, available) = self.check_readiness();
            let timed_out = clock.now() >= deadline;
            if urgent || available > 0 || timed_out || min_bytes == 0 {
                let (fetched, more) = self.read_available().await;
                if urgent || timed_out || more || fetched.record_bytes() >= min_bytes {
                    return fetched;
                }
            }
            let token = self.broker.unique_id();
            let watch = FetchWatchGuard { topics: &self.topics, token };
            let mut available_now = 0;
            for RequestedPartition { replica, params } in self.partitions() {
                let Ok(replica) = replica else { continue };
                // Records that are already available but below `min_bytes` must not wake the fetch
                // again.
                let seen = match self.lookup_fetch_offset(replica, params) {
                    FetchLookup::Readable { end_offset, .. } => end_offset.max(params.fetch_offset),
                    _ => params.fetch_offset,
                };
                available_now += seen - params.fetch_offset;
                replica.add_fetch_watcher(seen, self.follower_id.is_some(), signal, token);
            }
            // Records that arrived during the read will not wake the watchers.
            if available_now == available {
                let _ = clock.timeout(deadline.since(clock.now()), signal.notified()).await;
            }
            drop(watch);
        }
    }

    /// Reads the available records up to the size limits. Also returns whether records were left
    /// out or a partition failed, in which case waiting longer would not help.
    async fn read_available(&self) -> (ZeroCopyFetchResponse, bool) {
        let mut left = self.max_bytes;
        let mut first = true;
        let mut more = false;
        let mut topics = Vec::with_capacity(self.topics.len());
        for (name, requested) in &self.topics {
            let mut partitions = Vec::with_capacity(requested.len());
            for requested in requested {
                let (part, rest) = self.read_partition(requested, left, first).await;
                more |= rest || part.error_code != 0;
                first &= part.records.is_empty();
                left = left.saturating_sub(part.records.len());
                partitions.push(part);
            }
            topics.push(FetchedTopic { name: name.clone(), partitions });
        }
        (ZeroCopyFetchResponse { error_code: 0, topics }, more)
    }

    /// Sets a partition's error code. A follower whose offset is out of range also gets the offset
    /// to restart from.
    fn fill_partition_error(
        &self,
        out: FetchedPartition,
        replica: &Replica,
        error: ResponseError,
    ) -> FetchedPartition {
        let follower = error == ResponseError::OffsetOutOfRange && self.follower_id.is_some();
        let log_start_offset =
            if follower { replica.log.first_segment_base() } else { out.log_start_offset };
        FetchedPartition { error_code: error.code(), log_start_offset, ..out }
    }

    async fn read_partition(
        &self,
        requested: &RequestedPartition,
        left: u64,
        first: bool,
    ) -> (FetchedPartition, bool) {
        let RequestedPartition { replica, params } = requested;
        let mut out = FetchedPartition {
            partition: params.partition,
            high_watermark: -1,
            log_start_offset: -1,
            ..FetchedPartition::default()
        };
        let found =
            replica.as_ref().map(|replica| (replica, self.lookup_fetch_offset(replica, params)));
        let (replica, before, watermark, epoch) = match found {
            Ok((replica, FetchLookup::Readable { end_offset, high_watermark, leader_epoch })) => {
                (replica, end_offset, high_watermark, leader_epoch)
            }
            Ok((replica, FetchLookup::Diverging(epoch, end))) => {
                (out.high_watermark, out.log_start_offset) = (
                    replica.with_partition(|p| p.reported_watermark()),
                    replica.log.start_offset(),
                );
                out.diverging_epoch = Some((epoch, end));
                return (out, false);
            }
            Ok((replica, FetchLookup::Error(error))) => {
                return (self.fill_partition_error(out, replica, error), false);
            }
            Err(error) => return (FetchedPartition { error_code: error.code(), ..out }, false),
        };
        (out.high_watermark, out.log_start_offset) = (watermark, replica.log.start_offset());
        let max = left.min(u64::try_from(params.partition_max_bytes).unwrap_or(0));
        if before <= params.fetch_offset || (left == 0 && !first) {
            return (out, before > params.fetch_offset);
        }
        let mut more = false;
        match replica.log.read(params.fetch_offset, before, max).await {
            Ok(mut batches) => {
                let supported =
                    |batch: &RecordBatch| self.supports_zstd || batch.codec() != Some(Codec::Zstd);
                let readable = batches.iter().take_while(|batch| supported(batch)).count();
                if readable == 0 && !batches.is_empty() {
                    out.error_code = ResponseError::UnsupportedCompressionType.code();
                    (out.high_watermark, out.log_start_offset) = (-1, -1);
                    return (out, false);
                }
                batches.truncate(readable);
                let (Some(head), Some(tail)) = (batches.first(), batches.last()) else {
                    return (out, false);
                };
                // The first partition with records returns a batch of any size, so that the client
                // always makes progress (KIP-74). A follower is exempt from the partition's limit,
                // so that busy partitions cannot delay the replication of a large batch.
                let limit = if self.follower_id.is_some() { left } else { max };
                if !first && head.len() > limit {
                    return (out, true);
                }
                more = tail.last_offset() + 1 < before;
                self.broker.host.emit(Event::Served {
                    place: replica.partition_id.clone(),
                    epoch,
                    first: head.first_offset(),
                    last: tail.last_offset(),
                    to: self.follower_id.unwrap_or(-1),
                    watermark,
                });
                for batch in &batches {
                    out.records.extend(&batch.to_chunks());
                }
            }
            // The records were deleted during the read.
            Err(_) if params.fetch_offset < replica.log.first_segment_base() => {
                return (
                    self.fill_partition_error(out, replica, ResponseError::OffsetOutOfRange),
                    false,
                );
            }
            Err(_) => out.error_code = ResponseError::KafkaStorageError.code(),
        }
        (out, more)
    }
}
