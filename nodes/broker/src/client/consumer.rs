//! A consumer without a group. It reads partitions in order from a start offset, with one long poll
//! per leader. It trusts the high watermark that a broker reports. It never rereads records unless
//! its position falls outside the log.
//!
//! `read_all` reads one partition from its start to its end offset at the time of the call.
//!
//! Not supported: detecting truncation by leader epoch (KIP-320).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::{Host, Mono, Mutex, Task, Thread};
use tokio::sync::Notify;

use super::requests::{self, EARLIEST_TIMESTAMP, LATEST_TIMESTAMP};
use super::{Cluster, codes};
use crate::PartitionId;
use crate::batch::{self, BatchOrigin, SizeLimits};
use crate::channel::BrokerChannel;
use crate::wire::FetchedPartition;

/// The backoff after an error.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// A consumer's fetch sizes and timeouts.
#[derive(Clone, Copy, Debug)]
pub struct FetchOptions {
    /// How long a fetch waits for records.
    pub wait: Duration,
    /// The minimum number of bytes that a fetch waits for.
    pub min_bytes: u64,
    /// The maximum number of bytes that a fetch returns.
    pub max_bytes: u64,
    /// How long a response may take in addition to `wait`.
    pub request_timeout: Duration,
}

impl Default for FetchOptions {
    fn default() -> FetchOptions {
        let wait = Duration::from_millis(500);
        let request_timeout = Duration::from_secs(30);
        FetchOptions { wait, min_bytes: 1, max_bytes: 1 << 20, request_timeout }
    }
}

/// The position at which a consumer starts reading.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartPosition {
    /// The earliest available record.
    Start,
    /// The next record to be produced.
    End,
    /// The given offset.
    At(i64),
}

/// Records fetched from one partition.
pub struct Fetched<'a> {
    /// The partition.
    pub place: &'a PartitionId,
    /// The high watermark: the first offset that consumers cannot read.
    pub watermark: i64,
    /// The records: offset and value, in order.
    pub records: Vec<(i64, Bytes)>,
}

/// Why a partition was not read to its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionReadError {
    /// The read timed out. Holds the last error code, or 0 if there was no response.
    Late(i16),
    /// The broker sent corrupt data.
    Damaged,
}

/// A consumer that reads partitions without joining a group.
pub struct Consumer {
    host: Host,
    thread: Thread,
    cluster: Cluster,
    options: FetchOptions,
    limits: SizeLimits,
}

/// A consumer's position in one partition.
struct FetchPosition {
    leader: Option<i32>,
    /// The next offset, or `Err` with `EARLIEST_TIMESTAMP` or `LATEST_TIMESTAMP` if it still has to
    /// be looked up.
    next_offset: Result<i64, i64>,
}

/// The state shared by the tasks of `Consumer::consume_continuously`.
struct FetchTasksShared<S> {
    consumer: Consumer,
    positions: Mutex<BTreeMap<PartitionId, FetchPosition>>,
    fetch_tasks: Mutex<BTreeMap<i32, (Arc<Notify>, Task)>>,
    record_sink: S,
}

/// Cancels the tasks of `Consumer::consume_continuously` on drop.
struct FetchTasksGuard<S>(Arc<FetchTasksShared<S>>);

impl<S> Drop for FetchTasksGuard<S> {
    fn drop(&mut self) {
        let links = std::mem::take(&mut *self.0.fetch_tasks.lock());
        links.into_values().for_each(|(_, task)| task.cancel());
    }
}

impl Consumer {
    /// Creates a consumer whose tasks run on `thread`.
    pub fn new(host: &Host, thread: &Thread, cluster: &Cluster, options: FetchOptions) -> Consumer {
        let host = host.clone();
        let thread = thread.clone();
        let cluster = cluster.clone();
        // A batch is never larger than a response, but a well-compressed one can expand to more.
        let limits = SizeLimits::new(64 << 20, 64 << 20);
        Consumer { host, thread, cluster, options, limits }
    }

    /// Reads each partition from its start position and passes the records to `sink`, for as long
    /// as the returned future is polled.
    pub async fn consume_continuously(
        self,
        partitions: Vec<(PartitionId, StartPosition)>,
        sink: impl Fn(Fetched<'_>) + Send + Sync + 'static,
    ) {
        let metadata_changed = Arc::new(Notify::new());
        self.cluster.add_refresh_listener(&metadata_changed);
        let mut positions = BTreeMap::new();
        for (partition_id, begin) in partitions {
            self.cluster.track_topic(&partition_id.topic);
            let next_offset = match begin {
                StartPosition::Start => Err(EARLIEST_TIMESTAMP),
                StartPosition::End => Err(LATEST_TIMESTAMP),
                StartPosition::At(offset) => Ok(offset),
            };
            positions.insert(partition_id, FetchPosition { leader: None, next_offset });
        }
        let positions = Mutex::new(positions);
        let fetch_tasks = Mutex::default();
        let following = FetchTasksGuard(Arc::new(FetchTasksShared {
            consumer: self,
            positions,
            fetch_tasks,
            record_sink: sink,
        }));
        loop {
            following.0.update_leaders();
            metadata_changed.notified().await;
        }
    }

    /// Reads a partition from its first record to its current end, and returns the start and end
    /// offsets. Fails after `idle_timeout` without progress.
    pub async fn read_all(
        &self,
        partition_id: &PartitionId,
        idle_timeout: Duration,
        sink: impl Fn(Fetched<'_>),
    ) -> Result<(i64, i64), PartitionReadError> {
        let clock = self.host.clock();
        let mut deadline = clock.now() + idle_timeout;
        self.cluster.track_topic(&partition_id.topic);
        let mut range = None;
        let mut next = 0;
        let mut last_code = 0;
        let mut channel: Option<(i32, BrokerChannel)> = None;
        loop {
            let Some((start, end)) = range else {
                match self.offset_range(partition_id, &mut channel, deadline).await {
                    Ok((start, end)) => (range, next) = (Some((start, end)), start),
                    Err(code) => last_code = self.back_off(&mut channel, code, deadline).await?,
                }
                continue;
            };
            if next >= end {
                return Ok((start, end));
            }
            let from = vec![(partition_id.clone(), next)];
            let part = self.call_leader(partition_id, &mut channel, deadline, |c| {
                requests::fetch(c, from, self.options)
            });
            match part.await.map(|mut parts| parts.pop()) {
                Ok(Some((_, part))) if part.error_code == 0 => {
                    let next_offset = self
                        .deliver_records(partition_id, &part, next, &sink)
                        .ok_or(PartitionReadError::Damaged)?;
                    match next_offset > next {
                        true => deadline = clock.now() + idle_timeout,
                        false => {
                            last_code = self.back_off(&mut channel, last_code, deadline).await?
                        }
                    }
                    next = next_offset;
                }
                Ok(part) => {
                    let code = part.map_or(0, |(_, part)| part.error_code);
                    if code == codes::OFFSET_OUT_OF_RANGE {
                        // The next records to read have been deleted.
                        range = None;
                    }
                    last_code = self.back_off(&mut channel, code, deadline).await?;
                }
                Err(code) => last_code = self.back_off(&mut channel, code, deadline).await?,
            }
        }
    }

    /// Backs off before a retry after error `code`. Fails if the deadline passes.
    async fn back_off(
        &self,
        channel: &mut Option<(i32, BrokerChannel)>,
        code: i16,
        deadline: Mono,
    ) -> Result<i16, PartitionReadError> {
        if code == 0 || codes::indicates_stale_metadata(code) {
            *channel = None;
            self.cluster.request_refresh();
        }
        let clock = self.host.clock();
        clock.sleep_until(deadline.min(clock.now() + RETRY_BACKOFF)).await;
        if clock.now() >= deadline { Err(PartitionReadError::Late(code)) } else { Ok(code) }
    }

    /// Returns the log start offset and the end offset. The error is Kafka's error code, or 0 if
    /// there was no response.
    async fn offset_range(
        &self,
        partition_id: &PartitionId,
        channel: &mut Option<(i32, BrokerChannel)>,
        deadline: Mono,
    ) -> Result<(i64, i64), i16> {
        let mut found = [0; 2];
        for (slot, time) in found.iter_mut().zip([EARLIEST_TIMESTAMP, LATEST_TIMESTAMP]) {
            let wanted = vec![(partition_id.clone(), time)];
            let response = self
                .call_leader(partition_id, channel, deadline, |c| requests::list_offsets(c, wanted))
                .await?;
            match response.first() {
                Some((_, 0, offset)) => *slot = *offset,
                Some((_, code, _)) => return Err(*code),
                None => return Err(0),
            }
        }
        Ok((found[0], found[1]))
    }

    /// Sends a request to a partition's leader. The error is 0 if there was no response, or 5 if
    /// there is no leader.
    async fn call_leader<T, F: Future<Output = std::io::Result<T>>>(
        &self,
        partition_id: &PartitionId,
        channel: &mut Option<(i32, BrokerChannel)>,
        deadline: Mono,
        send: impl FnOnce(BrokerChannel) -> F,
    ) -> Result<T, i16> {
        let clock = self.host.clock();
        let leader = self.cluster.leader(partition_id).ok_or(5_i16)?;
        if channel.as_ref().is_none_or(|(node, c)| *node != leader || c.is_closed()) {
            *channel = Some((
                leader,
                self.cluster.connect_to_broker(&self.thread, leader).await.map_err(|_| 0_i16)?,
            ));
        }
        let Some((_, open)) = channel else { return Err(0) };
        let open = open.clone();
        let left = deadline.since(clock.now());
        let within = (self.options.wait + self.options.request_timeout).min(left);
        match clock.timeout(within, send(open)).await {
            Some(Ok(response)) => Ok(response),
            _ => Err(0),
        }
    }

    /// Passes the fetched records at or after offset `from` to `sink`. Returns the next offset to
    /// fetch, or `None` if the data is corrupt.
    pub(super) fn deliver_records(
        &self,
        partition_id: &PartitionId,
        part: &FetchedPartition,
        from: i64,
        sink: &impl Fn(Fetched<'_>),
    ) -> Option<i64> {
        let mut next = from;
        let mut records = Vec::new();
        for batch in
            batch::parse_batches(part.records.clone(), BatchOrigin::BrokerOrDisk, &self.limits)
                .ok()?
        {
            for record in batch::decode_records(&batch, &self.limits).ok()? {
                if record.offset >= from {
                    records.push((record.offset, record.value.unwrap_or_default()));
                }
            }
            next = next.max(batch.last_offset() + 1);
        }
        if !records.is_empty() {
            sink(Fetched { place: partition_id, watermark: part.high_watermark, records });
        }
        Some(next)
    }
}

impl<S: Fn(Fetched<'_>) + Send + Sync + 'static> FetchTasksShared<S> {
    /// Updates each partition's leader from the metadata and wakes the fetch tasks of the new
    /// leaders.
    fn update_leaders(self: &Arc<Self>) {
        let mut new_leaders = Vec::new();
        for (partition_id, position) in self.positions.lock().iter_mut() {
            let leader = self.consumer.cluster.leader(partition_id);
            if leader != position.leader {
                position.leader = leader;
                new_leaders.extend(leader);
            }
        }
        let mut links = self.fetch_tasks.lock();
        for node in new_leaders {
            let (wake, _) = links.entry(node).or_insert_with(|| {
                let wake = Arc::new(Notify::new());
                let link = self.clone().fetch_loop(node, wake.clone());
                let task = self.consumer.thread.spawn("consumer_link", link);
                (wake, task)
            });
            wake.notify_one();
        }
    }

    /// Fetches the partitions that `node` leads, in a loop.
    async fn fetch_loop(self: Arc<Self>, node: i32, wake: Arc<Notify>) {
        let mut channel: Option<BrokerChannel> = None;
        loop {
            let own = |p: &FetchPosition| p.leader == Some(node);
            let is_idle = !self.positions.lock().values().any(own);
            if is_idle {
                wake.notified().await;
                continue;
            }
            if channel.as_ref().is_none_or(BrokerChannel::is_closed) {
                channel =
                    self.consumer.cluster.connect_to_broker(&self.consumer.thread, node).await.ok();
            }
            let succeeded = match &channel {
                Some(open) => self.fetch_once(node, open).await.is_some(),
                None => false,
            };
            if !succeeded {
                channel = None;
                self.consumer.cluster.request_refresh();
                self.consumer.host.clock().sleep(RETRY_BACKOFF).await;
            }
        }
    }

    /// Looks up missing start offsets, or else fetches once. Returns `None` after an error, a
    /// timeout or a rejection.
    async fn fetch_once(&self, node: i32, channel: &BrokerChannel) -> Option<()> {
        let mut unknown = Vec::new();
        let mut known = Vec::new();
        for (partition_id, position) in
            self.positions.lock().iter().filter(|(_, p)| p.leader == Some(node))
        {
            match position.next_offset {
                Ok(offset) => known.push((partition_id.clone(), offset)),
                Err(time) => unknown.push((partition_id.clone(), time)),
            }
        }
        let clock = self.consumer.host.clock();
        let options = self.consumer.options;
        if !unknown.is_empty() {
            let request = requests::list_offsets(channel.clone(), unknown);
            let found = clock.timeout(options.request_timeout, request).await?.ok()?;
            let mut error_code = None;
            for (partition_id, code, offset) in found {
                if code != 0 {
                    error_code = Some(code);
                } else if let Some(position) = self.positions.lock().get_mut(&partition_id) {
                    position.next_offset = Ok(offset);
                }
            }
            return error_code.is_none().then_some(());
        }
        let request = requests::fetch(channel.clone(), known, options);
        let within = options.request_timeout + options.wait;
        let parts = clock.timeout(within, request).await?.ok()?;
        let mut result = Some(());
        for (partition_id, part) in parts {
            result = self.handle_fetched(&partition_id, &part).and(result);
        }
        result
    }

    fn handle_fetched(&self, partition_id: &PartitionId, part: &FetchedPartition) -> Option<()> {
        let from = self.positions.lock().get(partition_id)?.next_offset.ok()?;
        let next = match part.error_code {
            0 => Ok(self.consumer.deliver_records(partition_id, part, from, &self.record_sink)?),
            // The consumer's position is before the log's start or after its end.
            codes::OFFSET_OUT_OF_RANGE => Err(LATEST_TIMESTAMP),
            _ => return None,
        };
        self.positions.lock().get_mut(partition_id)?.next_offset = next;
        (part.error_code == 0).then_some(())
    }
}
