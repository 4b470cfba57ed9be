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
use kafka_protocol::ResponseError as Kafka;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchRequest};
use kafka_protocol::protocol::StrBytes;
use tokio::sync::Notify;

use super::Answer;
use crate::api::REPLICA_FETCH;
use crate::batch::{Batch, Codec};
use crate::event::BrokerEvent as Event;
use crate::follow::BOOT_TAG;
use crate::replica::{Found, Replica};
use crate::server::Broker;
use crate::wire::{Fetched, FetchedPartition, FetchedTopic};

/// The upper limit on a request's `max_wait_ms`.
const LONGEST: Duration = Duration::from_secs(3600);

/// The first Fetch version that supports zstd-compressed batches (KIP-110).
const ZSTD_SINCE: i16 = 10;

/// One partition of a fetch request.
struct Wanted {
    replica: Result<Arc<Replica>, Kafka>,
    of: FetchPartition,
}

/// A fetch request in progress.
struct Fetch<'a> {
    broker: &'a Broker,
    /// The follower's broker id, or `None` for a consumer.
    by: Option<i32>,
    /// Whether the request's version supports zstd.
    knows_zstd: bool,
    most: u64,
    topics: Vec<(StrBytes, Vec<Wanted>)>,
}

/// Removes a fetch's watchers when dropped, however the wait ends.
struct Watch<'a> {
    topics: &'a [(StrBytes, Vec<Wanted>)],
    token: u64,
}

impl Drop for Watch<'_> {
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
) -> Answer {
    let by = (request.replica_id.0 >= 0).then_some(request.replica_id.0);
    let boot = request.unknown_tagged_fields.get(&BOOT_TAG);
    let boot = boot.and_then(|boot| boot[..].try_into().ok()).map_or(-1, i64::from_be_bytes);
    let mut named = BTreeSet::new();
    let twice = request.topics.iter().any(|topic| {
        topic.partitions.iter().any(|of| !named.insert((topic.topic.clone(), of.partition)))
    });
    let class = Class(if by.is_some() { REPLICA_FETCH } else { "fetch" });
    let refuse = |error: Kafka| {
        let none = Fetched { error: error.code(), topics: Vec::new() };
        Ok(Some((class, none.response(version, correlation)?)))
    };
    if twice {
        // A duplicate partition would have its waiters checked once per occurrence.
        return refuse(Kafka::InvalidRequest);
    }
    if request.session_id != 0 {
        return refuse(Kafka::FetchSessionIdNotFound);
    }
    let wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0));
    let most = u64::try_from(request.max_bytes).unwrap_or(0).min(broker.own.fetch_max.0);
    let enough = u64::try_from(request.min_bytes).unwrap_or(0).min(most);
    let topics = request.topics.into_iter().map(|topic| {
        let wanted = topic.partitions.into_iter().map(|of| {
            let replica = super::find(broker, &topic.topic, of.partition);
            Wanted { replica, of }
        });
        (topic.topic.0.clone(), wanted.collect())
    });
    let knows_zstd = version >= ZSTD_SINCE;
    let fetch = Fetch { broker, by, knows_zstd, most, topics: topics.collect() };
    if let Some(follower) = by
        && !fetch.acknowledge((follower, boot))
    {
        return refuse(Kafka::StaleBrokerEpoch);
    }
    let fetched = fetch.wait(wait.min(LONGEST), enough, signal).await;
    Ok(Some((class, fetched.response(version, correlation)?)))
}

impl Fetch<'_> {
    fn wanted(&self) -> impl Iterator<Item = &Wanted> {
        self.topics.iter().flat_map(|(_, wanted)| wanted)
    }

    fn find(&self, replica: &Replica, of: &FetchPartition) -> Found {
        let epoch = of.current_leader_epoch;
        let last = of.last_fetched_epoch;
        replica.find(self.by, epoch, of.fetch_offset, last)
    }

    /// Treats a follower's fetch offsets as acknowledgements, for each partition where its log
    /// matches. Returns `false` if its broker epoch is stale, because offsets from before a restart
    /// may no longer be valid.
    fn acknowledge(&self, follower: (i32, i64)) -> bool {
        self.wanted().all(|Wanted { replica, of }| {
            let Ok(replica) = replica else { return true };
            let agrees = matches!(self.find(replica, of), Found::Records { .. });
            let epoch = of.current_leader_epoch;
            let ends = (of.log_start_offset.max(0), of.fetch_offset);
            let heard = || replica.fetched(follower, epoch, ends);
            // Any other error is detected again when the partition is read.
            !agrees || heard() != Err(Kafka::StaleBrokerEpoch)
        })
    }

    /// Returns whether the fetch must respond immediately, and whether any records are available.
    fn look(&self) -> (bool, bool) {
        let mut urgent = false;
        let mut any = false;
        for Wanted { replica, of } in self.wanted() {
            let found = replica.as_ref().map(|replica| self.find(replica, of));
            match found {
                Ok(Found::Records { before, .. }) => any |= before > of.fetch_offset,
                Ok(Found::Error(Kafka::OffsetNotAvailable)) => {}
                _ => urgent = true,
            }
        }
        (urgent, any)
    }

    /// Waits until `min_bytes` are available or the wait expires, and reads the records.
    async fn wait(&self, wait: Duration, enough: u64, signal: &Arc<Notify>) -> Fetched {
        let clock = self.broker.host.clock();
        let until = clock.now() + wait;
        loop {
            let (urgent, any) = self.look();
            let late = clock.now() >= until;
            if urgent || any || late || enough == 0 {
                let (fetched, more) = self.read().await;
                if urgent || late || more || fetched.records() >= enough {
                    return fetched;
                }
            }
            let token = self.broker.number();
            let watch = Watch { topics: &self.topics, token };
            for Wanted { replica, of } in self.wanted() {
                let Ok(replica) = replica else { continue };
                // Records that are already available but below `min_bytes` must not wake the fetch
                // again.
                let seen = match self.find(replica, of) {
                    Found::Records { before, .. } => before.max(of.fetch_offset),
                    _ => of.fetch_offset,
                };
                replica.watch(seen, self.by.is_some(), signal, token);
            }
            let _ = clock.within(until.since(clock.now()), signal.notified()).await;
            drop(watch);
        }
    }

    /// Reads the available records up to the size limits. Also returns whether records were left
    /// out, in which case waiting longer would not help.
    async fn read(&self) -> (Fetched, bool) {
        let mut left = self.most;
        let mut first = true;
        let mut more = false;
        let mut topics = Vec::with_capacity(self.topics.len());
        for (name, wanted) in &self.topics {
            let mut partitions = Vec::with_capacity(wanted.len());
            for wanted in wanted {
                let (part, rest) = self.read_one(wanted, left, first).await;
                more |= rest;
                first &= part.records.is_empty();
                left = left.saturating_sub(part.records.len());
                partitions.push(part);
            }
            topics.push(FetchedTopic { name: name.clone(), partitions });
        }
        (Fetched { error: 0, topics }, more)
    }

    /// Sets a partition's error code. A follower whose offset is out of range also gets the offset
    /// to restart from.
    fn refuse(&self, out: FetchedPartition, replica: &Replica, error: Kafka) -> FetchedPartition {
        let follower = error == Kafka::OffsetOutOfRange && self.by.is_some();
        let start = if follower { replica.log.base() } else { out.start };
        FetchedPartition { error: error.code(), start, ..out }
    }

    async fn read_one(&self, wanted: &Wanted, left: u64, first: bool) -> (FetchedPartition, bool) {
        let Wanted { replica, of } = wanted;
        let watermark = -1;
        let start = -1;
        let none = FetchedPartition::default();
        let mut out = FetchedPartition { partition: of.partition, watermark, start, ..none };
        let found = replica.as_ref().map(|replica| (replica, self.find(replica, of)));
        let (replica, before, watermark, epoch) = match found {
            Ok((replica, Found::Records { before, watermark, epoch })) => {
                (replica, before, watermark, epoch)
            }
            Ok((replica, Found::Diverging(epoch, end))) => {
                (out.watermark, out.start) = (replica.see(|p| p.watermark()), replica.log.start());
                out.diverging = Some((epoch, end));
                return (out, false);
            }
            Ok((replica, Found::Error(error))) => return (self.refuse(out, replica, error), false),
            Err(error) => return (FetchedPartition { error: error.code(), ..out }, false),
        };
        (out.watermark, out.start) = (watermark, replica.log.start());
        let max = left.min(u64::try_from(of.partition_max_bytes).unwrap_or(0));
        if before <= of.fetch_offset || (left == 0 && !first) {
            return (out, before > of.fetch_offset);
        }
        let mut more = false;
        match replica.log.read(of.fetch_offset, before, max).await {
            Ok(mut batches) => {
                let known = |batch: &Batch| self.knows_zstd || batch.codec() != Some(Codec::Zstd);
                let readable = batches.iter().take_while(|batch| known(batch)).count();
                if readable == 0 && !batches.is_empty() {
                    out.error = Kafka::UnsupportedCompressionType.code();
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
                    to: self.by.unwrap_or(-1),
                    watermark,
                });
                for batch in &batches {
                    out.records.extend(&batch.chunks());
                }
            }
            // The records were deleted during the read.
            Err(_) if of.fetch_offset < replica.log.base() => {
                return (self.refuse(out, replica, Kafka::OffsetOutOfRange), false);
            }
            Err(_) => out.error = Kafka::KafkaStorageError.code(),
        }
        (out, more)
    }
}
