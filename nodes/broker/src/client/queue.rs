//! A producer's per-partition batch queues, with their producer ids and sequence numbers. This is a
//! pure state machine: given the time and the responses, it decides what to send and the outcome of
//! each batch.
//!
//! A batch is closed when it is full. It is ready to send when it is full, has lingered, or has
//! another batch behind it.
//!
//! With idempotence, a batch gets its sequence number when it is first sent and keeps it. A retry
//! goes before new batches, and only when no earlier batch of the partition is in flight. A batch
//! that is rejected as out of order is retried after any earlier unresolved batch. If there is
//! none, its predecessor is permanently lost. The partition's later batches then use a higher
//! producer epoch, which starts once all batches of the old epoch are resolved. The broker then
//! rejects late copies from the old epoch.
//!
//! Source: Kafka's RecordAccumulator and TransactionManager (KIP-98, KIP-360), and kafka-python's
//! equivalent without idempotence.
//!
//! Not supported: splitting oversized batches.

use std::collections::VecDeque;

use bytes::Bytes;
use host::Mono;
use tokio::sync::oneshot;

use super::{Options, Outcome, codes};
use crate::Place;
use crate::batch::{Builder, HEADER};

/// The producer id, epoch and sequence number of an idempotent batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Name {
    pub(crate) producer: i64,
    pub(crate) epoch: i16,
    /// The sequence number of the first record.
    pub(crate) sequence: i32,
}

/// A batch that is queued or in flight.
#[derive(Default)]
pub(crate) struct Parcel {
    pub(crate) lane: usize,
    /// The batch's index in creation order, across all partitions.
    pub(crate) number: u64,
    /// The index of the first record within its partition.
    pub(crate) first: u64,
    pub(crate) count: u64,
    /// `None` once the batch is sealed.
    builder: Option<Builder>,
    sealed: Bytes,
    pub(crate) name: Option<Name>,
    /// An upper bound on the uncompressed wire size.
    pub(crate) bytes: u64,
    /// The buffer space that the records hold, in bytes.
    pub(crate) room: usize,
    /// When the first record was submitted.
    pub(crate) since: Mono,
    /// When the linger time ends or, after an attempt, when the retry backoff ends.
    pub(crate) ready_at: Mono,
    closed: bool,
    pub(crate) attempts: u64,
    /// Whether an earlier attempt may have appended the batch to the log.
    pub(crate) lost: bool,
    pub(crate) waiters: Vec<oneshot::Sender<Outcome>>,
}

/// The batches dequeued for one request.
#[derive(Default)]
pub(crate) struct Taken {
    pub(crate) parcels: Vec<Parcel>,
    /// Batches that are skipped and never sent.
    pub(crate) left_out: Vec<Parcel>,
}

impl Parcel {
    /// Whether more records may be added.
    fn takes(&self) -> bool {
        self.attempts == 0 && !self.closed
    }

    /// Returns the encoded batch, which is identical for every attempt.
    pub(crate) fn seal(&mut self) -> Bytes {
        if let Some(builder) = self.builder.take() {
            let name = self.name.map(|n| (n.producer, n.epoch, n.sequence));
            self.sealed = builder.finish(name);
        }
        self.sealed.clone()
    }

    /// Whether the batch has already been encoded.
    pub(crate) fn sealed(&self) -> bool {
        self.builder.is_none()
    }
}

/// The length of the prefix of a record's value, in bytes.
pub(crate) const HEAD: usize = 16;

/// A record that is being submitted.
pub(crate) struct Fresh<'a, 'b> {
    /// Milliseconds since 1970.
    pub(crate) time_ms: i64,
    /// The buffer space reserved for the record, in bytes.
    pub(crate) room: usize,
    /// Builds the value, as a prefix and a body, from the record's index in its partition.
    pub(crate) value: &'a dyn Fn(u64) -> ([u8; HEAD], &'b [u8]),
}

/// The result of one attempt to send a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    Stored {
        /// The base offset; -1 if the broker did not report one.
        offset: i64,
    },
    Refused {
        code: i16,
    },
    /// The request was sent, but no response arrived.
    Lost,
    /// The delivery timeout expired while the batch was in flight.
    Expired,
}

/// A completed batch and its outcome, or `None` if the batch is queued for a retry.
pub(crate) type Settled = Option<(Parcel, Outcome)>;

struct Lane {
    place: Place,
    leader: Option<i32>,
    /// The number of records submitted so far.
    handed: u64,
    queue: VecDeque<Parcel>,
    /// The numbers of the in-flight batches, in ascending order.
    flying: Vec<u64>,
    /// The producer id and epoch for the next batch.
    name: Option<(i64, i16)>,
    sequence: i32,
    /// Whether a batch of the current epoch is, or may be, missing from the log.
    torn: bool,
}

/// The task to wake after a record is submitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wake {
    Nobody,
    /// The link task for this broker.
    Leader(i32),
    /// The task that looks up leaders.
    Metadata,
}

/// All batches of a producer.
#[derive(Default)]
pub(crate) struct Queues {
    options: Options,
    lanes: Vec<Lane>,
    /// The number of batches created so far.
    begun: u64,
    /// The number of batches that have not completed.
    pub(crate) open: u64,
    /// Whether to send batches without lingering.
    pub(crate) hurried: bool,
    /// Whether to retry without backoff.
    pub(crate) hasty: bool,
}

impl Queues {
    pub(crate) fn new(options: &Options) -> Queues {
        Queues { options: options.clone(), ..Queues::default() }
    }

    /// Returns the index of a partition's queue, creating the queue if necessary.
    pub(crate) fn lane(&mut self, place: &Place) -> usize {
        if let Some(at) = self.lanes.iter().position(|l| l.place == *place) {
            return at;
        }
        let place = place.clone();
        let queue = VecDeque::new();
        let leader = None;
        let name = None;
        let flying = Vec::new();
        let lane = Lane { place, leader, handed: 0, queue, flying, name, sequence: 0, torn: false };
        self.lanes.push(lane);
        self.lanes.len() - 1
    }

    pub(crate) fn place(&self, lane: usize) -> &Place {
        &self.lanes[lane].place
    }

    /// Returns the partition's last known leader.
    pub(crate) fn leader(&self, lane: usize) -> Option<i32> {
        self.lanes[lane].leader
    }

    /// Updates each partition's leader. Returns the new leaders that have batches queued.
    pub(crate) fn lead(&mut self, leader: impl Fn(&Place) -> Option<i32>) -> Vec<i32> {
        let mut found = Vec::new();
        for lane in &mut self.lanes {
            let now = leader(&lane.place);
            let moved = now != lane.leader;
            lane.leader = now;
            if let Some(node) =
                now.filter(|n| moved && !lane.queue.is_empty() && !found.contains(n))
            {
                found.push(node);
            }
        }
        found
    }

    /// Whether a partition has queued batches but no known leader.
    pub(crate) fn leaderless(&self) -> bool {
        self.lanes.iter().any(|l| l.leader.is_none() && !l.queue.is_empty())
    }

    /// Appends a record to the partition's open batch, or to a new one.
    pub(crate) fn push(
        &mut self,
        lane: usize,
        now: Mono,
        record: Fresh<'_, '_>,
    ) -> (&mut Parcel, Wake) {
        let at = lane;
        let lane = &mut self.lanes[at];
        let number = lane.handed;
        lane.handed += 1;
        let (head, content) = (record.value)(number);
        let len = Builder::cost(0, HEAD + content.len());
        let fits = |p: &Parcel| p.takes() && p.bytes + len as u64 <= self.options.batch_size;
        let begins = !lane.queue.back().is_some_and(fits);
        if begins {
            if let Some(last) = lane.queue.back_mut() {
                last.closed = true;
            }
            let room =
                if self.options.linger.is_zero() { len } else { self.options.batch_size as usize };
            let builder = Builder::new(self.options.codec, room.max(len));
            let begun = Parcel {
                lane: at,
                number: self.begun,
                first: number,
                builder: Some(builder),
                bytes: HEADER as u64,
                since: now,
                ready_at: now + self.options.linger,
                ..Parcel::default()
            };
            lane.queue.push_back(begun);
            self.begun += 1;
            self.open += 1;
        }
        let parcel = lane.queue.back_mut().expect("a batch existed or was just created");
        let builder = parcel.builder.as_mut().expect("an open batch has a builder");
        builder.push(record.time_ms, None, Some(&[&head, content]));
        parcel.count += 1;
        parcel.bytes = builder.len() as u64;
        parcel.room += record.room;
        let most = match self.options.batch_records {
            0 => u64::MAX,
            most => most,
        };
        let full = parcel.count >= most || parcel.bytes >= self.options.batch_size;
        let closes = full && !parcel.closed;
        parcel.closed |= full;
        let wake = match lane.leader {
            _ if !begins && !closes => Wake::Nobody,
            Some(node) => Wake::Leader(node),
            None => Wake::Metadata,
        };
        (parcel, wake)
    }

    /// Sets the producer id and epoch of every partition that has none.
    pub(crate) fn named(&mut self, producer: i64, epoch: i16) {
        for lane in &mut self.lanes {
            lane.name.get_or_insert((producer, epoch));
        }
    }

    /// Whether the producer is idempotent and a partition has no producer id.
    pub(crate) fn nameless(&self) -> bool {
        self.options.idempotent && self.lanes.iter().any(|l| l.name.is_none())
    }

    /// Dequeues the batches to send to `node` now: one per partition, up to the maximum request
    /// size. A batch whose number `skips` selects is completed without being sent.
    pub(crate) fn take(&mut self, node: i32, now: Mono, skips: impl Fn(u64) -> bool) -> Taken {
        let mut taken = Taken::default();
        let mut bytes = 0;
        for lane in self.lanes.iter_mut().filter(|l| l.leader == Some(node)) {
            let left_out = |p: &Parcel| p.attempts == 0 && skips(p.number);
            while lane.due(now, self.hurried) && lane.queue.front().is_some_and(left_out) {
                self.open -= 1;
                taken.left_out.extend(lane.queue.pop_front());
            }
            let Some(head) = lane.queue.front() else { continue };
            let fits = taken.parcels.is_empty() || bytes + head.bytes <= self.options.request_max;
            let due = lane.due(now, self.hurried);
            if !due || !fits || (self.options.idempotent && !lane.may_go()) {
                continue;
            }
            let mut parcel = lane.queue.pop_front().expect("the queue was checked to be non-empty");
            if self.options.idempotent && parcel.name.is_none() {
                let (producer, epoch) = lane.name.expect("a sendable batch has a producer id");
                parcel.name = Some(Name { producer, epoch, sequence: lane.sequence });
                lane.sequence = following(lane.sequence, parcel.count);
            }
            parcel.attempts += 1;
            let at = lane.flying.partition_point(|n| *n < parcel.number);
            lane.flying.insert(at, parcel.number);
            bytes += parcel.bytes;
            taken.parcels.push(parcel);
        }
        taken
    }

    /// Returns the next timer deadline for the partitions that `node` leads.
    pub(crate) fn next(&self, node: i32, now: Mono) -> Mono {
        let own = self.lanes.iter().filter(|l| l.leader == Some(node));
        let times = own.filter_map(|lane| lane.queue.front().map(|head| (lane, head)));
        let times = times.map(|(lane, head)| {
            let expires = head.since + self.options.delivery_timeout;
            match lane.due(now, self.hurried) {
                // The batch is ready but blocked on something else, so only its expiry needs a
                // timer.
                true => expires,
                false => head.ready_at.min(expires),
            }
        });
        times.min().unwrap_or(Mono::NEVER)
    }

    /// Handles the result of an attempt, by completing the batch or queueing it for a retry.
    pub(crate) fn settle(&mut self, mut parcel: Parcel, answer: Answer, now: Mono) -> Settled {
        let lane = &mut self.lanes[parcel.lane];
        lane.flying.retain(|n| *n != parcel.number);
        let expired = now >= parcel.since + self.options.delivery_timeout;
        let code = match answer {
            Answer::Stored { offset } => return self.over(parcel, Outcome::Acked { offset }),
            // The batch is in the leader's log, but may not be replicated. Kafka's own client
            // treats this as a success, and can lose the batch if the leader fails.
            Answer::Refused { code: code @ codes::DUPLICATE } if self.options.idempotent => {
                return self.over(parcel, Outcome::Failed { code, unknown: true });
            }
            Answer::Refused { code } => code,
            Answer::Lost | Answer::Expired => 0,
        };
        let gap = [codes::OUT_OF_ORDER, codes::UNKNOWN_PRODUCER].contains(&code);
        let early = gap && lane.has_before(parcel.number);
        parcel.lost |= code == 0 || !codes::nothing_done(code);
        let again = match answer {
            Answer::Expired => false,
            Answer::Refused { .. } if early => true,
            Answer::Refused { .. } => {
                codes::retriable(code) && parcel.attempts <= self.options.retries
            }
            _ => parcel.attempts <= self.options.retries,
        };
        if again && !expired {
            // A batch that overtook its predecessor is retried without backoff, once it is next in
            // order.
            let pause = self.options.pause(parcel.attempts);
            parcel.ready_at = if early || self.hasty { now } else { now + pause };
            let at = lane.queue.partition_point(|p| p.number < parcel.number);
            lane.queue.insert(at, parcel);
            return None;
        }
        lane.torn |= parcel.name.is_some();
        let unknown = parcel.lost || codes::fatal_to_name(code);
        self.over(parcel, Outcome::Failed { code, unknown })
    }

    fn over(&mut self, parcel: Parcel, outcome: Outcome) -> Settled {
        self.open -= 1;
        Some((parcel, outcome))
    }

    /// Removes the queued batches that have exceeded the delivery timeout, from the partitions that
    /// `node` leads or, with `None`, from those without a leader.
    pub(crate) fn expire(&mut self, node: Option<i32>, now: Mono) -> Vec<(Parcel, Outcome)> {
        let mut out = Vec::new();
        for lane in self.lanes.iter_mut().filter(|l| l.leader == node) {
            while lane.queue.front().is_some_and(|p| now >= p.since + self.options.delivery_timeout)
            {
                let parcel = lane.queue.pop_front().expect("the queue was checked to be non-empty");
                lane.torn |= parcel.name.is_some();
                self.open -= 1;
                let unknown = parcel.lost;
                out.push((parcel, Outcome::Failed { code: 0, unknown }));
            }
        }
        out
    }
}

impl Lane {
    /// Whether the batch at the head of the queue is ready to send.
    fn due(&self, now: Mono, hurried: bool) -> bool {
        let whole = |p: &Parcel| p.attempts == 0 && (p.closed || self.queue.len() > 1 || hurried);
        self.queue.front().is_some_and(|head| whole(head) || now >= head.ready_at)
    }

    fn has_before(&self, number: u64) -> bool {
        let waiting = self.queue.front().is_some_and(|p| p.number < number);
        waiting || self.flying.first().is_some_and(|n| *n < number)
    }

    /// Returns whether the head batch may be sent alongside the in-flight ones. Bumps the producer
    /// epoch if a bump is pending and nothing is in flight.
    fn may_go(&mut self) -> bool {
        let Some(head) = self.queue.front() else { return false };
        if head.name.is_some() {
            return self.flying.first().is_none_or(|n| *n > head.number);
        }
        if self.torn && self.flying.is_empty() {
            self.torn = false;
            self.sequence = 0;
            // If the epoch overflows, a new producer id is needed.
            self.name =
                self.name.and_then(|(producer, epoch)| Some((producer, epoch.checked_add(1)?)));
        }
        !self.torn && self.name.is_some()
    }
}

/// Returns the sequence number after `count` records, wrapping around to 0.
fn following(sequence: i32, count: u64) -> i32 {
    ((sequence as u64 + count) % (1 << 31)) as i32
}

#[cfg(test)]
#[path = "queue_tests.rs"]
mod tests;
