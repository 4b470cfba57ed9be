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
//! Not supported: fetch sessions, several fetchers per leader.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use host::{Addr, Class, Mono, Mutex, Thread, Work};
use kafka_protocol::ResponseError as Kafka;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{ApiVersionsRequest, FetchRequest};
use tokio::sync::Notify;

use crate::api::REPLICA_FETCH;
use crate::batch::{self, Batch, Limits, Trust};
use crate::channel::Channel;
use crate::config::{FollowerApply, Own};
use crate::place::Place;
use crate::replica::{Common, Replica};
use crate::wire::{Fetched, FetchedPartition, Fetching, topic_name};

/// The Fetch version used between brokers.
const VERSION: i16 = 12;
/// The tagged field of a follower's fetch that holds its broker epoch, in big endian. Kafka has a
/// field for this only from version 15, which no longer identifies topics by name.
pub(crate) const BOOT_TAG: i32 = 1000;
/// The maximum number of bytes fetched per partition.
const PARTITION_MAX: i32 = 1 << 20;

/// A followed replica and its leader epoch.
type Followed = (Arc<Replica>, i32);

/// Replicates partitions from one leader.
pub(crate) struct Fetcher {
    common: Arc<Common>,
    leader: i32,
    addr: Option<Addr>,
    thread: Thread,
    /// How long a fetch waits for records, and how much longer its response may take.
    wait: Duration,
    patience: Duration,
    max: i32,
    serial: bool,
    limits: Limits,
    list: Mutex<Vec<Followed>>,
    changed: Notify,
}

/// The state kept between fetches on one connection.
#[derive(Default)]
struct Course {
    /// The partitions that are backing off, and until when.
    rests: BTreeMap<Place, Mono>,
    /// Counts fetches. In `serial` mode it rotates which partition is requested first.
    round: usize,
}

/// The outcome of one fetch.
enum Round {
    Done,
    /// The set of followed partitions changed.
    Changed,
    Broken,
}

impl Fetcher {
    /// Starts a fetcher for `leader`, initially with no partitions.
    pub(crate) fn start(common: &Arc<Common>, own: &Own, leader: i32) -> Arc<Fetcher> {
        let member = u64::try_from(leader).ok().and_then(|id| common.members.get(id));
        let fetcher = Arc::new(Fetcher {
            common: common.clone(),
            leader,
            addr: member.map(|member| member.client_addr.clone()),
            thread: common.thread.clone(),
            wait: own.replica_fetch_wait,
            patience: own.replica_lag_max,
            max: i32::try_from(own.fetch_max.0).unwrap_or(i32::MAX),
            serial: own.follower_apply == FollowerApply::Serial,
            limits: Limits::of(own),
            list: Mutex::default(),
            changed: Notify::new(),
        });
        drop(common.thread.spawn("follow", fetcher.clone().run()));
        fetcher
    }

    /// Replaces the set of followed partitions.
    pub(crate) fn set(&self, list: Vec<Followed>) {
        let mut now = self.list.lock();
        let names = |list: &[Followed]| -> Vec<_> {
            list.iter().map(|(replica, epoch)| (replica.place.clone(), *epoch)).collect()
        };
        if names(&now) != names(&list) {
            *now = list;
            self.changed.notify_one();
        }
    }

    fn list(&self) -> Vec<Followed> {
        self.list.lock().clone()
    }

    async fn run(self: Arc<Fetcher>) {
        let Some(addr) = &self.addr else { return };
        let clock = self.common.host.clock();
        let shortest = self.wait / 20;
        let longest = self.wait * 2;
        let mut pause = shortest;
        loop {
            if self.list().is_empty() {
                self.changed.notified().await;
                continue;
            }
            let host = &self.common.host;
            if let Ok(channel) = Channel::dial(host, &self.thread, addr, "follower", longest).await
            {
                // Detect a network partition quickly. The response itself may take longer (see
                // `fetch_with_probes`).
                channel.give_up_after(longest);
                let mut course = Course::default();
                loop {
                    match self.round(&channel, &mut course).await {
                        Round::Done => pause = shortest,
                        Round::Changed => break,
                        Round::Broken => {
                            clock.sleep(pause).await;
                            break;
                        }
                    }
                }
            } else {
                let _ = clock.within(pause, self.changed.notified()).await;
            }
            pause = (pause * 2).min(longest);
        }
    }

    /// Sends one fetch and applies its response.
    async fn round(&self, channel: &Channel, Course { rests, round }: &mut Course) -> Round {
        let clock = self.common.host.clock();
        let list = self.list();
        if list.is_empty() {
            return Round::Changed;
        }
        if !self.common.rules.plants.follower_acks_before_sync {
            for (replica, _) in &list {
                // Errors can be ignored: a log truncated meanwhile has a new end, and a failed log
                // stops the broker.
                let _ = replica.log.durable_to(replica.log.end()).await;
            }
        }
        let now = clock.now();
        rests.retain(|_, until| *until > now);
        let awake = |followed: &&Followed| !rests.contains_key(&followed.0.place);
        let mut asked: Vec<Followed> = list.iter().filter(awake).cloned().collect();
        let rest = rests.values().min().map(|until| until.since(now));
        if asked.is_empty() {
            return match clock.within(rest.unwrap_or(self.wait), self.changed.notified()).await {
                Some(()) => Round::Changed,
                None => Round::Done,
            };
        }
        if self.serial {
            *round += 1;
            let first = *round % asked.len();
            asked.rotate_left(first);
        }
        let wait = rest.unwrap_or(self.wait).min(self.wait);
        let request = Fetching(self.request(&asked, wait));
        let answer = {
            let mut call = pin!(self.answer(channel, &request, wait));
            let mut changed = pin!(self.changed.notified());
            poll_fn(|cx| match call.as_mut().poll(cx) {
                Poll::Ready(answer) => Poll::Ready(Some(answer)),
                Poll::Pending => changed.as_mut().poll(cx).map(|()| None),
            })
            .await
        };
        match answer {
            None => Round::Changed,
            Some(Err(_)) => Round::Broken,
            Some(Ok(answer)) if answer.error != 0 => Round::Broken,
            Some(Ok(answer)) => {
                let pause = (self.wait / 10).max(Duration::from_millis(1));
                for name in self.apply(answer, &asked).await {
                    rests.insert(name, clock.now() + pause);
                }
                Round::Done
            }
        }
    }

    /// Fetches the records that the leader has, or receives within `wait`. While the response is
    /// overdue, sends ApiVersions probes at growing intervals. An unacknowledged probe closes the
    /// connection.
    async fn answer(
        &self,
        channel: &Channel,
        request: &Fetching,
        wait: Duration,
    ) -> io::Result<Fetched> {
        let clock = self.common.host.clock();
        let until = clock.now() + self.patience + wait;
        let mut call = pin!(channel.call_as(Class(REPLICA_FETCH), VERSION, request));
        let mut late = wait + self.wait;
        loop {
            let left = until.since(clock.now());
            if left.is_zero() {
                return Err(io::ErrorKind::TimedOut.into());
            }
            if let Some(answer) = clock.within(late.min(left), call.as_mut()).await {
                return answer;
            }
            channel.tell(0, &ApiVersionsRequest::default()).await?;
            late *= 2;
        }
    }

    fn request(&self, asked: &[Followed], wait: Duration) -> FetchRequest {
        let (max, partition_max) = match self.serial {
            true => (1, 1),
            false => (self.max, PARTITION_MAX),
        };
        let boot = self.common.control.epoch();
        let mut topics: Vec<FetchTopic> = Vec::new();
        for (replica, epoch) in asked {
            let offset = match self.common.rules.plants.follower_acks_before_sync {
                true => replica.log.end(),
                false => replica.log.durable(),
            };
            // Send -1 if no records have been deleted.
            let start = Some(replica.log.start()).filter(|start| *start > 0).unwrap_or(-1);
            let partition = FetchPartition::default()
                .with_partition(replica.place.partition as i32)
                .with_current_leader_epoch(*epoch)
                .with_fetch_offset(offset)
                .with_log_start_offset(start)
                .with_last_fetched_epoch(replica.log.epoch_at(offset - 1))
                .with_partition_max_bytes(partition_max);
            match topics.last_mut().filter(|topic| **topic.topic == *replica.place.topic) {
                Some(topic) => topic.partitions.push(partition),
                None => {
                    let topic = FetchTopic::default().with_topic(topic_name(&replica.place.topic));
                    topics.push(topic.with_partitions(vec![partition]));
                }
            }
        }
        FetchRequest::default()
            .with_replica_id(self.common.rules.me.into())
            .with_max_wait_ms(i32::try_from(wait.as_millis()).unwrap_or(i32::MAX))
            .with_min_bytes(1)
            .with_max_bytes(max)
            .with_session_epoch(-1)
            .with_topics(topics)
            .with_unknown_tagged_field(BOOT_TAG, Bytes::copy_from_slice(&boot.to_be_bytes()))
    }

    /// Applies a fetch response. Returns the partitions that must back off.
    async fn apply(&self, answer: Fetched, asked: &[Followed]) -> Vec<Place> {
        let mut rests = Vec::new();
        let whole = answer.records();
        for topic in answer.topics {
            for part in topic.partitions {
                let found = asked.iter().find(|(replica, _)| {
                    replica.place.partition as i32 == part.partition
                        && *replica.place.topic == *topic.name
                });
                let Some((replica, epoch)) = found else { continue };
                let start = part.start;
                match self.take(replica, *epoch, (part, whole)).await {
                    // Advance the log start offset. Any remainder is deleted once this log has the
                    // records after it.
                    Ok(()) if start > replica.log.start() => {
                        let _ = replica.log.begin_at(start).await;
                    }
                    Ok(()) => {}
                    Err(_) => rests.push(replica.place.clone()),
                }
            }
        }
        rests
    }

    /// Applies one partition's part of a response that has `response_bytes` bytes of records in
    /// total. An error makes the partition back off.
    async fn take(
        &self,
        replica: &Replica,
        epoch: i32,
        (part, whole): (FetchedPartition, u64),
    ) -> io::Result<()> {
        let refused = || Err(io::ErrorKind::InvalidInput.into());
        let alone = replica.alone().await;
        if !replica.see(|partition| partition.accepts(self.leader, epoch)) {
            return Ok(());
        }
        if part.error == Kafka::OffsetOutOfRange.code() && part.start >= 0 {
            return replica.begin_anew(part.start).await;
        }
        if part.error != 0 {
            return refused();
        }
        if let Some((epoch, end)) = part.diverging {
            return replica.cut(shared_end(replica, epoch, end)).await;
        }
        let records = part.records;
        if !records.is_empty() {
            let bytes = records.len();
            // Records that arrived in several chunks have their own allocation.
            let whole = if records.parts().count() == 1 { whole } else { 0 };
            let read = || batch::batches(records, Trust::Peer, &self.limits);
            let batches = self.thread.run(Work { kind: "crc32c", bytes }, read).await;
            let Ok(batches) = batches else { return refused() };
            let batches: Vec<_> =
                batches.into_iter().map(|batch| batch.kept(bytes, whole)).collect();
            // A deposed leader that already follows its successor while serving this fetch can send
            // batches from a later epoch.
            let later = batches.iter().any(|batch| batch.header().leader_epoch > epoch);
            if later && !self.common.rules.plants.epoch_unchecked {
                return refused();
            }
            if self.serial {
                drop(alone);
                self.append_each(replica, epoch, batches).await?;
            } else {
                replica.log.append_replica(&self.thread, batches).await?;
                drop(alone);
            }
        }
        replica.heard((self.leader, epoch), part.watermark);
        Ok(())
    }

    /// Appends batches one at a time and waits for each fsync. The log's lock is released during
    /// the wait, so that a role change is not blocked.
    async fn append_each(
        &self,
        replica: &Replica,
        epoch: i32,
        batches: Vec<Batch>,
    ) -> io::Result<()> {
        for batch in batches {
            let end = batch.last() + 1;
            {
                let _alone = replica.alone().await;
                if !replica.see(|partition| partition.accepts(self.leader, epoch)) {
                    return Ok(());
                }
                replica.log.append_replica(&self.thread, vec![batch]).await?;
            }
            if !self.common.rules.plants.follower_acks_before_sync {
                replica.log.durable_to(end).await?;
            }
        }
        Ok(())
    }
}

/// Returns the offset up to which this log matches the leader's. In the leader's log, `epoch` (or
/// the last epoch before it) ends at `end`.
fn shared_end(replica: &Replica, epoch: i32, end: i64) -> i64 {
    let (known, known_end) = replica.log.end_of_epoch(epoch);
    match known > epoch {
        true => replica.log.base(),
        false => end.min(known_end).max(replica.log.base()),
    }
}
