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

use host::Class;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchRequest};
use kafka_protocol::protocol::StrBytes;
use tokio::sync::Notify;

use super::HandlerResult;
use crate::api::REPLICA_FETCH;
use crate::batch::{Batch, Codec};
use crate::event::BrokerEvent as Event;
use crate::follow::BROKER_EPOCH_TAG;
use crate::replica::{FetchLookup, Replica};
use crate::server::Broker;
use crate::wire::{FetchResult, FetchedPartition, FetchedTopic};

/// The upper limit on a request's `max_wait_ms`.
const MAX_WAIT: Duration = Duration::from_secs(3600);

/// The first Fetch version that supports zstd-compressed batches (KIP-110).
const ZSTD_SINCE: i16 = 10;

/// One partition of a fetch request.
struct RequestedPartition {
    replica: Result<Arc<Replica>, ResponseError>,
    params: FetchPartition,
}

/// A fetch request in progress.
struct Fetch<'a> {
    broker: &'a Broker,
    /// The follower's broker id, or `None` for a consumer.
    follower_id: Option<i32>,
    /// Whether the request's version supports zstd.
    supports_zstd: bool,
    max_bytes: u64,
    topics: Vec<(StrBytes, Vec<RequestedPartition>)>,
}

/// Removes a fetch's watchers when dropped, however the wait ends.
struct WatchGuard<'a> {
    topics: &'a [(StrBytes, Vec<RequestedPartition>)],
    token: u64,
}

impl Drop for WatchGuard<'_> {
    fn drop(&mut self) {
        for replica in
            self.topics.iter().flat_map(|(_, w)| w).filter_map(|w| w.replica.as_ref().ok())
        {
            replica.unwatch(self.token);
        }
    }
}

/// Handles Fetch.
pub(super) async fn fetch(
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
    let mut seen = BTreeSet::new();
    let has_duplicates = request.topics.iter().any(|topic| {
        topic.partitions.iter().any(|params| !seen.insert((topic.topic.clone(), params.partition)))
    });
    let class = Class(if follower_id.is_some() { REPLICA_FETCH } else { "fetch" });
    let reject = |error: ResponseError| {
        let none = FetchResult { error: error.code(), topics: Vec::new() };
        Ok(Some((class, none.response(version, correlation)?)))
    };
    if has_duplicates {
        // A duplicate partition would have its waiters checked once per occurrence.
        return reject(ResponseError::InvalidRequest);
    }
    if request.session_id != 0 {
        return reject(ResponseError::FetchSessionIdNotFound);
    }
    let wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0));
    let max_bytes = u64::try_from(request.max_bytes).unwrap_or(0).min(broker.own.fetch_max.0);
    let min_bytes = u64::try_from(request.min_bytes).unwrap_or(0).min(max_bytes);
    let topics = request.topics.into_iter().map(|topic| {
        let requested = topic.partitions.into_iter().map(|params| {
            let replica = super::find_replica(broker, &topic.topic, params.partition);
            RequestedPartition { replica, params }
        });
        (topic.topic.0.clone(), requested.collect())
    });
    let supports_zstd = version >= ZSTD_SINCE;
    let fetch = Fetch { broker, follower_id, supports_zstd, max_bytes, topics: topics.collect() };
    if let Some(follower) = follower_id
        && !fetch.acknowledge((follower, broker_epoch))
    {
        return reject(ResponseError::StaleBrokerEpoch);
    }
    let fetched = fetch.wait(wait.min(MAX_WAIT), min_bytes, signal).await;
    Ok(Some((class, fetched.response(version, correlation)?)))
}

impl Fetch<'_> {
    fn partitions(&self) -> impl Iterator<Item = &RequestedPartition> {
        self.topics.iter().flat_map(|(_, requested)| requested)
    }

    fn lookup(&self, replica: &Replica, params: &FetchPartition) -> FetchLookup {
        let epoch = params.current_leader_epoch;
        let last = params.last_fetched_epoch;
        replica.lookup(self.follower_id, epoch, params.fetch_offset, last)
    }

    /// Treats a follower's fetch offsets as acknowledgements, for each partition where its log
    /// matches. Returns `false` if its broker epoch is stale, because offsets from before a restart
    /// may no longer be valid.
    fn acknowledge(&self, follower: (i32, i64)) -> bool {
        self.partitions().all(|RequestedPartition { replica, params }| {
            let Ok(replica) = replica else { return true };
            let log_matches = matches!(self.lookup(replica, params), FetchLookup::Records { .. });
            let epoch = params.current_leader_epoch;
            let ends = (params.log_start_offset.max(0), params.fetch_offset);
            let record_fetch = || replica.on_follower_fetch(follower, epoch, ends);
            // Any other error is detected again when the partition is read.
            !log_matches || record_fetch() != Err(ResponseError::StaleBrokerEpoch)
        })
    }

    /// Returns whether the fetch must respond immediately, and whether any records are available.
    fn check_partitions(&self) -> (bool, bool) {
        let mut urgent = false;
        let mut any = false;
        for RequestedPartition { replica, params } in self.partitions() {
            let found = replica.as_ref().map(|replica| self.lookup(replica, params));
            match found {
                Ok(FetchLookup::Records { before, .. }) => any |= before > params.fetch_offset,
                Ok(FetchLookup::Error(ResponseError::OffsetNotAvailable)) => {}
                _ => urgent = true,
            }
        }
        (urgent, any)
    }

    /// Waits until `min_bytes` are available or the wait expires, and reads the records.
    async fn wait(&self, wait: Duration, min_bytes: u64, signal: &Arc<Notify>) -> FetchResult {
        let clock = self.broker.host.clock();
        let deadline = clock.now() + wait;
        loop {
            let (urgent, any) = self.check_partitions();
            let timed_out = clock.now() >= deadline;
            if urgent || any || timed_out || min_bytes == 0 {
                let (fetched, more) = self.read().await;
                if urgent || timed_out || more || fetched.record_bytes() >= min_bytes {
                    return fetched;
                }
            }
            let token = self.broker.unique_id();
            let watch = WatchGuard { topics: &self.topics, token };
            for RequestedPartition { replica, params } in self.partitions() {
                let Ok(replica) = replica else { continue };
                // Records that are already available but below `min_bytes` must not wake the fetch
                // again.
                let seen = match self.lookup(replica, params) {
                    FetchLookup::Records { before, .. } => before.max(params.fetch_offset),
                    _ => params.fetch_offset,
                };
                replica.watch(seen, self.follower_id.is_some(), signal, token);
            }
            let _ = clock.within(deadline.since(clock.now()), signal.notified()).await;
            drop(watch);
        }
    }

    /// Reads the available records up to the size limits. Also returns whether records were left
    /// out, in which case waiting longer would not help.
    async fn read(&self) -> (FetchResult, bool) {
        let mut left = self.max_bytes;
        let mut first = true;
        let mut more = false;
        let mut topics = Vec::with_capacity(self.topics.len());
        for (name, requested) in &self.topics {
            let mut partitions = Vec::with_capacity(requested.len());
            for requested in requested {
                let (part, rest) = self.read_one(requested, left, first).await;
                more |= rest;
                first &= part.records.is_empty();
                left = left.saturating_sub(part.records.len());
                partitions.push(part);
            }
            topics.push(FetchedTopic { name: name.clone(), partitions });
        }
        (FetchResult { error: 0, topics }, more)
    }

    /// Sets a partition's error code. A follower whose offset is out of range also gets the offset
    /// to restart from.
    fn with_error(
        &self,
        out: FetchedPartition,
        replica: &Replica,
        error: ResponseError,
    ) -> FetchedPartition {
        let follower = error == ResponseError::OffsetOutOfRange && self.follower_id.is_some();
        let start = if follower { replica.log.base() } else { out.start };
        FetchedPartition { error: error.code(), start, ..out }
    }

    async fn read_one(
        &self,
        requested: &RequestedPartition,
        left: u64,
        first: bool,
    ) -> (FetchedPartition, bool) {
        let RequestedPartition { replica, params } = requested;
        let watermark = -1;
        let start = -1;
        let none = FetchedPartition::default();
        let mut out = FetchedPartition { partition: params.partition, watermark, start, ..none };
        let found = replica.as_ref().map(|replica| (replica, self.lookup(replica, params)));
        let (replica, before, watermark, epoch) = match found {
            Ok((replica, FetchLookup::Records { before, watermark, epoch })) => {
                (replica, before, watermark, epoch)
            }
            Ok((replica, FetchLookup::Diverging(epoch, end))) => {
                (out.watermark, out.start) =
                    (replica.with_partition(|p| p.watermark()), replica.log.start());
                out.diverging = Some((epoch, end));
                return (out, false);
            }
            Ok((replica, FetchLookup::Error(error))) => {
                return (self.with_error(out, replica, error), false);
            }
            Err(error) => return (FetchedPartition { error: error.code(), ..out }, false),
        };
        (out.watermark, out.start) = (watermark, replica.log.start());
        let max = left.min(u64::try_from(params.partition_max_bytes).unwrap_or(0));
        if before <= params.fetch_offset || (left == 0 && !first) {
            return (out, before > params.fetch_offset);
        }
        let mut more = false;
        match replica.log.read(params.fetch_offset, before, max).await {
            Ok(mut batches) => {
                let supported =
                    |batch: &Batch| self.supports_zstd || batch.codec() != Some(Codec::Zstd);
                let readable = batches.iter().take_while(|batch| supported(batch)).count();
                if readable == 0 && !batches.is_empty() {
                    out.error = ResponseError::UnsupportedCompressionType.code();
                    (out.watermark, out.start) = (-1, -1);
                    return (out, false);
                }
                batches.truncate(readable);
                let (Some(head), Some(tail)) = (batches.first(), batches.last()) else {
                    return (out, false);
                };
                // The first partition with records returns a batch of any size, so that the client
                // always makes progress.
                if !first && head.len() > left {
                    return (out, true);
                }
                more = tail.last() + 1 < before;
                self.broker.host.emit(Event::Served {
                    place: replica.place.clone(),
                    epoch,
                    first: head.first(),
                    last: tail.last(),
                    to: self.follower_id.unwrap_or(-1),
                    watermark,
                });
                for batch in &batches {
                    out.records.extend(&batch.chunks());
                }
            }
            // The records were deleted during the read.
            Err(_) if params.fetch_offset < replica.log.base() => {
                return (self.with_error(out, replica, ResponseError::OffsetOutOfRange), false);
            }
            Err(_) => out.error = ResponseError::KafkaStorageError.code(),
        }
        (out, more)
    }
}
