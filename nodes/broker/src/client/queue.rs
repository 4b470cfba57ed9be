//! What a producer holds: for each partition the batches that wait, and the names under which they go.
//! Pure: told the time and what was answered, it says what may be sent and what became of a batch.
//!
//! A batch is closed when it is full; it may go when it is full, has lingered, or has another behind it.
//! With idempotence a batch gets its sequence number at its first send and keeps it. What has to be sent
//! again goes before what is new, and alone: nothing of the partition before it may be on its way. A batch
//! that is out of order while an earlier one is unsettled comes again after that one; the first of all that
//! is out of order has lost its predecessor for good. From there on the partition's next batches have a
//! higher epoch, begun when nothing under the old one is unsettled: a late copy of the old is then refused.
//! Source: Kafka's RecordAccumulator and TransactionManager (KIP-98, KIP-360), kafka-python's likewise
//! without idempotence. Left out: splitting of batches that are too large.

use std::collections::VecDeque;

use bytes::Bytes;
use host::Mono;
use tokio::sync::oneshot;

use super::{Options, Outcome, codes};
use crate::Place;
use crate::batch::{Builder, HEADER};

/// Under whose name a batch goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Name {
    pub(crate) producer: i64,
    pub(crate) epoch: i16,
    /// Of the first record.
    pub(crate) sequence: i32,
}

/// A batch on its way.
#[derive(Default)]
pub(crate) struct Parcel {
    pub(crate) lane: usize,
    /// Counted over all partitions, in the order in which batches were begun.
    pub(crate) number: u64,
    /// The first record, counted in its partition.
    pub(crate) first: u64,
    pub(crate) count: u64,
    /// Until it is sealed.
    builder: Option<Builder>,
    sealed: Bytes,
    pub(crate) name: Option<Name>,
    /// What it may take on the wire, not compressed.
    pub(crate) bytes: u64,
    /// What its records take of the producer's buffer.
    pub(crate) room: usize,
    /// When its first record was handed in.
    pub(crate) since: Mono,
    /// When it has lingered; after an attempt, when it may go again.
    pub(crate) ready_at: Mono,
    closed: bool,
    pub(crate) attempts: u64,
    /// Whether an attempt may have left something in the log.
    pub(crate) lost: bool,
    pub(crate) waiters: Vec<oneshot::Sender<Outcome>>,
}

/// What goes now.
#[derive(Default)]
pub(crate) struct Taken {
    pub(crate) parcels: Vec<Parcel>,
    /// What never goes.
    pub(crate) left_out: Vec<Parcel>,
}

impl Parcel {
    /// Whether more records may be added.
    fn takes(&self) -> bool {
        self.attempts == 0 && !self.closed
    }

    /// The batch as it goes over the wire, the same at every attempt.
    pub(crate) fn seal(&mut self) -> Bytes {
        if let Some(builder) = self.builder.take() {
            let name = self.name.map(|n| (n.producer, n.epoch, n.sequence));
            self.sealed = builder.finish(name);
        }
        self.sealed.clone()
    }

    /// Whether it is what its first attempt sends.
    pub(crate) fn sealed(&self) -> bool {
        self.builder.is_none()
    }
}

/// Bytes before a record's content.
pub(crate) const HEAD: usize = 16;

/// A record that is handed in.
pub(crate) struct Fresh<'a, 'b> {
    /// Milliseconds since 1970.
    pub(crate) time_ms: i64,
    /// What it takes of the buffer.
    pub(crate) room: usize,
    /// Makes the value from the record's number in its partition: its first bytes, and the rest.
    pub(crate) value: &'a dyn Fn(u64) -> ([u8; HEAD], &'b [u8]),
}

/// How an attempt ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    Stored {
        /// -1 if the broker does not say.
        offset: i64,
    },
    Refused {
        code: i16,
    },
    /// It left, and there was no answer.
    Lost,
    /// Its time is over while it is on its way.
    Expired,
}

/// What became of a parcel that is over; `None` if it waits for its next attempt.
pub(crate) type Settled = Option<(Parcel, Outcome)>;

struct Lane {
    place: Place,
    leader: Option<i32>,
    /// Records handed in.
    handed: u64,
    queue: VecDeque<Parcel>,
    /// Numbers of those on their way, ascending.
    flying: Vec<u64>,
    /// Producer and epoch of its next batch.
    name: Option<(i64, i16)>,
    sequence: i32,
    /// A batch under the present epoch is missing, or nobody knows.
    torn: bool,
}

/// What is to be done after a record was handed in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wake {
    Nobody,
    /// The way to this broker.
    Leader(i32),
    /// Whoever finds out who leads.
    Metadata,
}

/// All batches of a producer.
#[derive(Default)]
pub(crate) struct Queues {
    options: Options,
    lanes: Vec<Lane>,
    /// Batches begun so far.
    begun: u64,
    /// Batches that are not over.
    pub(crate) open: u64,
    /// Nothing lingers any more.
    pub(crate) hurried: bool,
    /// What failed is sent again at once.
    pub(crate) hasty: bool,
}

impl Queues {
    pub(crate) fn new(options: &Options) -> Queues {
        Queues { options: options.clone(), ..Queues::default() }
    }

    /// The lane of a partition, made if there is none.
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

    /// Who leads the partition, as far as is known.
    pub(crate) fn leader(&self, lane: usize) -> Option<i32> {
        self.lanes[lane].leader
    }

    /// Tells who leads. Says who is new among those for whom something waits.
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

    /// Whether something waits for a leader to be found.
    pub(crate) fn leaderless(&self) -> bool {
        self.lanes.iter().any(|l| l.leader.is_none() && !l.queue.is_empty())
    }

    /// Takes a record.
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
        let parcel = lane.queue.back_mut().expect("one was there or was begun");
        let builder = parcel.builder.as_mut().expect("it takes records");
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

    /// Gives all lanes without a name this one.
    pub(crate) fn named(&mut self, producer: i64, epoch: i16) {
        for lane in &mut self.lanes {
            lane.name.get_or_insert((producer, epoch));
        }
    }

    /// Whether a name is missing.
    pub(crate) fn nameless(&self) -> bool {
        self.options.idempotent && self.lanes.iter().any(|l| l.name.is_none())
    }

    /// What goes to this broker now: one batch for each of its partitions, up to a request's length. A
    /// batch that `skips` names by its number is left out, and is over.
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
            let mut parcel = lane.queue.pop_front().expect("looked at above");
            if self.options.idempotent && parcel.name.is_none() {
                let (producer, epoch) = lane.name.expect("it may go");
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

    /// When there may be something to do for this broker's partitions though nothing happens.
    pub(crate) fn next(&self, node: i32, now: Mono) -> Mono {
        let own = self.lanes.iter().filter(|l| l.leader == Some(node));
        let times = own.filter_map(|lane| lane.queue.front().map(|head| (lane, head)));
        let times = times.map(|(lane, head)| {
            let expires = head.since + self.options.delivery_timeout;
            match lane.due(now, self.hurried) {
                // It waits for something else.
                true => expires,
                false => head.ready_at.min(expires),
            }
        });
        times.min().unwrap_or(Mono::NEVER)
    }

    /// An attempt has ended.
    pub(crate) fn settle(&mut self, mut parcel: Parcel, answer: Answer, now: Mono) -> Settled {
        let lane = &mut self.lanes[parcel.lane];
        lane.flying.retain(|n| *n != parcel.number);
        let expired = now >= parcel.since + self.options.delivery_timeout;
        let code = match answer {
            Answer::Stored { offset } => return self.over(parcel, Outcome::Acked { offset }),
            // It is in the leader's log; whether replicas have it nobody says. Kafka's own client takes that
            // for a success, and may lose the batch with the leader.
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
            // What came too early follows at once when its turn has come.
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

    /// Takes out what has waited too long: of this broker's partitions, or of those that nobody leads.
    pub(crate) fn expire(&mut self, node: Option<i32>, now: Mono) -> Vec<(Parcel, Outcome)> {
        let mut out = Vec::new();
        for lane in self.lanes.iter_mut().filter(|l| l.leader == node) {
            while lane.queue.front().is_some_and(|p| now >= p.since + self.options.delivery_timeout)
            {
                let parcel = lane.queue.pop_front().expect("looked at above");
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
    /// Whether the first that waits is to go.
    fn due(&self, now: Mono, hurried: bool) -> bool {
        let whole = |p: &Parcel| p.attempts == 0 && (p.closed || self.queue.len() > 1 || hurried);
        self.queue.front().is_some_and(|head| whole(head) || now >= head.ready_at)
    }

    fn has_before(&self, number: u64) -> bool {
        let waiting = self.queue.front().is_some_and(|p| p.number < number);
        waiting || self.flying.first().is_some_and(|n| *n < number)
    }

    /// Whether the first that waits may go beside those that are on their way; begins a new epoch if it is
    /// time to.
    fn may_go(&mut self) -> bool {
        let Some(head) = self.queue.front() else { return false };
        if head.name.is_some() {
            return self.flying.first().is_none_or(|n| *n > head.number);
        }
        if self.torn && self.flying.is_empty() {
            self.torn = false;
            self.sequence = 0;
            // Epochs have run out: under another name.
            self.name =
                self.name.and_then(|(producer, epoch)| Some((producer, epoch.checked_add(1)?)));
        }
        !self.torn && self.name.is_some()
    }
}

/// The sequence number after so many records; they wrap around to 0.
fn following(sequence: i32, count: u64) -> i32 {
    ((sequence as u64 + count) % (1 << 31)) as i32
}

#[cfg(test)]
#[path = "queue_tests.rs"]
mod tests;
