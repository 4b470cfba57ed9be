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

use super::talk::{self, EARLIEST, LATEST};
use super::{Cluster, codes};
use crate::Place;
use crate::batch::{self, Limits, Trust};
use crate::channel::Channel;
use crate::wire::FetchedPartition;

/// The backoff after an error.
const PAUSE: Duration = Duration::from_millis(100);

/// A consumer's fetch sizes and timeouts.
#[derive(Clone, Copy, Debug)]
pub struct Patience {
    /// How long a fetch waits for records.
    pub wait: Duration,
    /// The minimum number of bytes that a fetch waits for.
    pub min_bytes: u64,
    /// The maximum number of bytes that a fetch returns.
    pub max_bytes: u64,
    /// How long a response may take in addition to `wait`.
    pub request_timeout: Duration,
}

impl Default for Patience {
    fn default() -> Patience {
        let wait = Duration::from_millis(500);
        let request_timeout = Duration::from_secs(30);
        Patience { wait, min_bytes: 1, max_bytes: 1 << 20, request_timeout }
    }
}

/// The position at which a consumer starts reading.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Begin {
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
    pub place: &'a Place,
    /// The high watermark: the first offset that consumers cannot read.
    pub watermark: i64,
    /// The records: offset and value, in order.
    pub records: Vec<(i64, Bytes)>,
}

/// Why a partition was not read to its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unread {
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
    patience: Patience,
    limits: Limits,
}

/// A consumer's position in one partition.
struct Position {
    leader: Option<i32>,
    /// The next offset, or `Err` with `EARLIEST` or `LATEST` if it still has to be looked up.
    next: Result<i64, i64>,
}

/// The state shared by the tasks of `Consumer::follow`.
struct Following<S> {
    consumer: Consumer,
    positions: Mutex<BTreeMap<Place, Position>>,
    links: Mutex<BTreeMap<i32, (Arc<Notify>, Task)>>,
    sink: S,
}

/// Cancels the tasks of `Consumer::follow` on drop.
struct Until<S>(Arc<Following<S>>);

impl<S> Drop for Until<S> {
    fn drop(&mut self) {
        let links = std::mem::take(&mut *self.0.links.lock());
        links.into_values().for_each(|(_, task)| task.cancel());
    }
}

impl Consumer {
    /// Creates a consumer whose tasks run on `thread`.
    pub fn new(host: &Host, thread: &Thread, cluster: &Cluster, patience: Patience) -> Consumer {
        let host = host.clone();
        let thread = thread.clone();
        let cluster = cluster.clone();
        // A batch is never larger than a response, but a well-compressed one can expand to more.
        let limits = Limits::new(64 << 20, 64 << 20);
        Consumer { host, thread, cluster, patience, limits }
    }

    /// Reads each partition from its start position and passes the records to `sink`, for as long
    /// as the returned future is polled.
    pub async fn follow(
        self,
        places: Vec<(Place, Begin)>,
        sink: impl Fn(Fetched<'_>) + Send + Sync + 'static,
    ) {
        let moved = Arc::new(Notify::new());
        self.cluster.tell(&moved);
        let mut positions = BTreeMap::new();
        for (place, begin) in places {
            self.cluster.want(&place.topic);
            let next = match begin {
                Begin::Start => Err(EARLIEST),
                Begin::End => Err(LATEST),
                Begin::At(offset) => Ok(offset),
            };
            positions.insert(place, Position { leader: None, next });
        }
        let positions = Mutex::new(positions);
        let links = Mutex::default();
        let following = Until(Arc::new(Following { consumer: self, positions, links, sink }));
        loop {
            following.0.lead();
            moved.notified().await;
        }
    }

    /// Reads a partition from its first record to its current end, and returns the start and end
    /// offsets. Fails after `idle_timeout` without progress.
    pub async fn read_all(
        &self,
        place: &Place,
        patience: Duration,
        sink: impl Fn(Fetched<'_>),
    ) -> Result<(i64, i64), Unread> {
        let clock = self.host.clock();
        let mut until = clock.now() + patience;
        self.cluster.want(&place.topic);
        let mut range = None;
        let mut next = 0;
        let mut last = 0;
        let mut channel: Option<(i32, Channel)> = None;
        loop {
            let Some((start, end)) = range else {
                match self.range(place, &mut channel, until).await {
                    Ok((start, end)) => (range, next) = (Some((start, end)), start),
                    Err(code) => last = self.again(&mut channel, code, until).await?,
                }
                continue;
            };
            if next >= end {
                return Ok((start, end));
            }
            let from = vec![(place.clone(), next)];
            let part =
                self.ask(place, &mut channel, until, |c| talk::fetch(c, from, self.patience));
            match part.await.map(|mut parts| parts.pop()) {
                Ok(Some((_, part))) if part.error == 0 => {
                    let reached = self.take(place, &part, next, &sink).ok_or(Unread::Damaged)?;
                    match reached > next {
                        true => until = clock.now() + patience,
                        false => last = self.again(&mut channel, last, until).await?,
                    }
                    next = reached;
                }
                Ok(part) => {
                    let code = part.map_or(0, |(_, part)| part.error);
                    if code == codes::OUT_OF_RANGE {
                        // The next records to read have been deleted.
                        range = None;
                    }
                    last = self.again(&mut channel, code, until).await?;
                }
                Err(code) => last = self.again(&mut channel, code, until).await?,
            }
        }
    }

    /// Backs off before a retry after error `code`. Fails if the deadline passes.
    async fn again(
        &self,
        channel: &mut Option<(i32, Channel)>,
        code: i16,
        until: Mono,
    ) -> Result<i16, Unread> {
        if code == 0 || codes::stale(code) {
            *channel = None;
            self.cluster.refresh();
        }
        let clock = self.host.clock();
        clock.sleep_until(until.min(clock.now() + PAUSE)).await;
        if clock.now() >= until { Err(Unread::Late(code)) } else { Ok(code) }
    }

    /// Returns the log start offset and the end offset. The error is Kafka's error code, or 0 if
    /// there was no response.
    async fn range(
        &self,
        place: &Place,
        channel: &mut Option<(i32, Channel)>,
        until: Mono,
    ) -> Result<(i64, i64), i16> {
        let mut found = [0; 2];
        for (slot, time) in found.iter_mut().zip([EARLIEST, LATEST]) {
            let wanted = vec![(place.clone(), time)];
            let asked = self.ask(place, channel, until, |c| talk::offsets(c, wanted)).await?;
            match asked.first() {
                Some((_, 0, offset)) => *slot = *offset,
                Some((_, code, _)) => return Err(*code),
                None => return Err(0),
            }
        }
        Ok((found[0], found[1]))
    }

    /// Sends a request to a partition's leader. The error is 0 if there was no response, or 5 if
    /// there is no leader.
    async fn ask<T, F: Future<Output = std::io::Result<T>>>(
        &self,
        place: &Place,
        channel: &mut Option<(i32, Channel)>,
        until: Mono,
        question: impl FnOnce(Channel) -> F,
    ) -> Result<T, i16> {
        let clock = self.host.clock();
        let leader = self.cluster.leader(place).ok_or(5_i16)?;
        if channel.as_ref().is_none_or(|(node, c)| *node != leader || c.closed()) {
            *channel =
                Some((leader, self.cluster.dial(&self.thread, leader).await.map_err(|_| 0_i16)?));
        }
        let Some((_, open)) = channel else { return Err(0) };
        let open = open.clone();
        let left = until.since(clock.now());
        let within = (self.patience.wait + self.patience.request_timeout).min(left);
        match clock.within(within, question(open)).await {
            Some(Ok(answer)) => Ok(answer),
            _ => Err(0),
        }
    }

    /// Passes the fetched records at or after offset `from` to `sink`. Returns the next offset to
    /// fetch, or `None` if the data is corrupt.
    pub(super) fn take(
        &self,
        place: &Place,
        part: &FetchedPartition,
        from: i64,
        sink: &impl Fn(Fetched<'_>),
    ) -> Option<i64> {
        let mut next = from;
        let mut records = Vec::new();
        for batch in batch::batches(part.records.clone(), Trust::Peer, &self.limits).ok()? {
            for record in batch::decode(&batch, &self.limits).ok()? {
                if record.offset >= from {
                    let value = record.value.as_deref().map(Bytes::copy_from_slice);
                    let value = value.unwrap_or_default();
                    records.push((record.offset, value));
                }
            }
            next = next.max(batch.last() + 1);
        }
        if !records.is_empty() {
            sink(Fetched { place, watermark: part.watermark, records });
        }
        Some(next)
    }
}

impl<S: Fn(Fetched<'_>) + Send + Sync + 'static> Following<S> {
    /// Updates each partition's leader from the metadata and wakes the fetch tasks of the new
    /// leaders.
    fn lead(self: &Arc<Self>) {
        let mut found = Vec::new();
        for (place, position) in self.positions.lock().iter_mut() {
            let leader = self.consumer.cluster.leader(place);
            if leader != position.leader {
                position.leader = leader;
                found.extend(leader);
            }
        }
        let mut links = self.links.lock();
        for node in found {
            let (wake, _) = links.entry(node).or_insert_with(|| {
                let wake = Arc::new(Notify::new());
                let link = self.clone().read_from(node, wake.clone());
                let task = self.consumer.thread.spawn("consumer_link", link);
                (wake, task)
            });
            wake.notify_one();
        }
    }

    /// Fetches the partitions that `node` leads, in a loop.
    async fn read_from(self: Arc<Self>, node: i32, wake: Arc<Notify>) {
        let mut channel: Option<Channel> = None;
        loop {
            let own = |p: &Position| p.leader == Some(node);
            let none = !self.positions.lock().values().any(own);
            if none {
                wake.notified().await;
                continue;
            }
            if channel.as_ref().is_none_or(Channel::closed) {
                channel = self.consumer.cluster.dial(&self.consumer.thread, node).await.ok();
            }
            let good = match &channel {
                Some(open) => self.round(node, open).await.is_some(),
                None => false,
            };
            if !good {
                channel = None;
                self.consumer.cluster.refresh();
                self.consumer.host.clock().sleep(PAUSE).await;
            }
        }
    }

    /// Looks up missing start offsets, or else fetches once. Returns `None` after an error, a
    /// timeout or a rejection.
    async fn round(&self, node: i32, channel: &Channel) -> Option<()> {
        let mut unknown = Vec::new();
        let mut known = Vec::new();
        for (place, position) in
            self.positions.lock().iter().filter(|(_, p)| p.leader == Some(node))
        {
            match position.next {
                Ok(offset) => known.push((place.clone(), offset)),
                Err(time) => unknown.push((place.clone(), time)),
            }
        }
        let clock = self.consumer.host.clock();
        let patience = self.consumer.patience;
        if !unknown.is_empty() {
            let asked = talk::offsets(channel.clone(), unknown);
            let found = clock.within(patience.request_timeout, asked).await?.ok()?;
            let mut refused = None;
            for (place, code, offset) in found {
                if code != 0 {
                    refused = Some(code);
                } else if let Some(position) = self.positions.lock().get_mut(&place) {
                    position.next = Ok(offset);
                }
            }
            return refused.is_none().then_some(());
        }
        let asked = talk::fetch(channel.clone(), known, patience);
        let within = patience.request_timeout + patience.wait;
        let parts = clock.within(within, asked).await?.ok()?;
        let mut good = Some(());
        for (place, part) in parts {
            good = self.fetched(&place, &part).and(good);
        }
        good
    }

    fn fetched(&self, place: &Place, part: &FetchedPartition) -> Option<()> {
        let from = self.positions.lock().get(place)?.next.ok()?;
        let next = match part.error {
            0 => Ok(self.consumer.take(place, part, from, &self.sink)?),
            // The consumer's position is before the log's start or after its end.
            codes::OUT_OF_RANGE => Err(LATEST),
            _ => return None,
        };
        self.positions.lock().get_mut(place)?.next = next;
        (part.error == 0).then_some(())
    }
}
