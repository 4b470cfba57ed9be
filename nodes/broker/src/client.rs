//! A client of brokers: it finds out who leads, sends batches and reads them, over the wire that every
//! other client uses. The producer goes about it as kafka-python and librdkafka do: records collect in
//! batches, a few requests are on their way on each connection, what failed is sent again.
//!
//! [`Cluster`] knows who leads what, [`Producer`] sends, [`Consumer`] reads, and a [`Member`] does so
//! together with others. What becomes of batches is told to a [`Witness`]. Left out: transactions, quotas;
//! old versions of requests.

use std::time::Duration;

use host::Mono;

use crate::Place;
pub use crate::batch::Codec;

mod assign;
mod cluster;
mod codes;
mod consumer;
mod groups;
mod link;
mod member;
mod membership;
mod producer;
mod queue;
mod talk;

pub use cluster::Cluster;
pub use consumer::{Begin, Consumer, Fetched, Patience, Unread};
pub use member::{Member, Takes};
pub use membership::Membership;
pub use producer::{Producer, Room};

/// How a producer goes about it. `Default` is what kafka-python 2.0 does, but for retries that it has not.
#[derive(Clone, Debug)]
pub struct Options {
    /// What an acknowledgement waits for: 0 nothing, 1 the leader, -1 all in-sync replicas.
    pub acks: i16,
    /// How long a batch waits for more records.
    pub linger: Duration,
    /// The bytes of a batch, before compression.
    pub batch_size: u64,
    /// The records of a batch; 0: as many as its bytes allow.
    pub batch_records: u64,
    /// The bytes of a request.
    pub request_max: u64,
    /// Requests without an answer on each connection.
    pub max_in_flight: usize,
    /// How often a batch is sent again.
    pub retries: u64,
    /// The pause before that.
    pub retry_backoff: Duration,
    /// Each further pause is twice as long, up to this; where it is shorter than the first, all are alike.
    pub retry_backoff_max: Duration,
    /// How long an answer may take before the connection is given up.
    pub request_timeout: Duration,
    /// How long a batch may take in all.
    pub delivery_timeout: Duration,
    /// Whether batches have a producer's name and numbers.
    pub idempotent: bool,
    /// How batches are compressed.
    pub codec: Codec,
    /// Bytes of records that are not over, before a producer waits.
    pub buffer_memory: u64,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            acks: 1,
            linger: Duration::ZERO,
            batch_size: 16_384,
            batch_records: 0,
            request_max: 1 << 20,
            max_in_flight: 5,
            retries: 3,
            retry_backoff: Duration::from_millis(100),
            retry_backoff_max: Duration::ZERO,
            request_timeout: Duration::from_secs(30),
            delivery_timeout: Duration::from_secs(120),
            idempotent: false,
            codec: Codec::None,
            buffer_memory: 32 << 20,
        }
    }
}

impl Options {
    /// The pause after so many attempts.
    fn pause(&self, attempts: u64) -> Duration {
        let doublings = u32::try_from(attempts.saturating_sub(1)).unwrap_or(31).min(31);
        let longest = self.retry_backoff.max(self.retry_backoff_max);
        self.retry_backoff.saturating_mul(1 << doublings).min(longest)
    }
}

/// What became of a batch, and so of its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It was acknowledged; with acks = 0 it was handed to the connection.
    Acked {
        /// The first offset; -1 if the broker does not say.
        offset: i64,
    },
    /// It was not.
    Failed {
        /// Kafka's error code; 0 if there was no answer.
        code: i16,
        /// Whether it may be in the log all the same.
        unknown: bool,
    },
    /// It was never sent.
    LeftOut,
}

/// A batch, for who watches it.
#[derive(Clone, Copy, Debug)]
pub struct Batch<'a> {
    /// Where it goes.
    pub place: &'a Place,
    /// Counted from 0 by its producer, over all partitions.
    pub number: u64,
    /// Its first record, counted from 0 by its producer in its partition.
    pub first: u64,
    /// Its records.
    pub count: u64,
    /// When the first of them was handed in.
    pub since: Mono,
    /// How often it was sent.
    pub attempts: u64,
}

/// To what a producer is urged at the moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Urged {
    /// Wait no longer for an answer, then send again at once.
    pub hurry: Option<Duration>,
    /// Send each request a second time, so long after the first.
    pub repeat: Option<Duration>,
}

/// Who is told what becomes of a producer's batches.
pub trait Witness: Send + Sync {
    /// Whether the batch of that number is to be left out.
    fn skips(&self, _number: u64) -> bool {
        false
    }
    /// A batch leaves for the first time.
    fn leaves(&self, _batch: &Batch<'_>) {}
    /// A batch was acknowledged or has failed, possibly without ever being sent.
    fn ended(&self, _batch: &Batch<'_>, _outcome: Outcome) {}
    /// A batch that `skips` named is dropped.
    fn skipped(&self, _batch: &Batch<'_>) {}
    /// To what the producer is urged; asked before each request.
    fn urged(&self) -> Urged {
        Urged::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_where_they_may() {
        let ms = Duration::from_millis;
        let alike = Options::default();
        assert_eq!([1, 2, 90].map(|attempts| alike.pause(attempts)), [ms(100); 3]);
        let longer = Options { retry_backoff_max: ms(350), ..alike };
        let pauses = [1, 2, 3, u64::MAX].map(|attempts| longer.pause(attempts));
        assert_eq!(pauses, [ms(100), ms(200), ms(350), ms(350)]);
    }
}
