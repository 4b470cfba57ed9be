//! A Kafka client that discovers leaders, produces batches and fetches them over the standard wire
//! protocol. The producer works like kafka-python and librdkafka: it batches records, keeps a few
//! requests in flight per connection and retries failures.
//!
//! [`Cluster`] caches metadata, [`Producer`] sends, [`Consumer`] reads, and [`Member`] reads as
//! part of a consumer group. A [`ProducerHooks`] observes the outcome of each batch. [`AdminClient`]
//! administers groups and topics.
//!
//! Not supported: transactions, quotas, old request versions.

use std::time::Duration;

use host::Mono;

use crate::PartitionId;
pub use crate::batch::Codec;

mod admin;
mod assign;
mod cluster;
mod codes;
mod consumer;
mod group_probe;
mod groups;
mod link;
mod member;
mod membership;
pub mod probe;
mod producer;
mod queue;
mod requests;

pub use admin::{AdminClient, AdminError, GroupDescription, OffsetAndMetadata};
pub use cluster::Cluster;
pub use consumer::{Consumer, FetchOptions, Fetched, PartitionReadError, StartPosition};
pub use group_probe::GroupProbe;
pub use member::{Member, ProcessingTime};
pub use membership::GroupMemberConfig;
pub use producer::{BufferReservation, Producer};

/// Producer settings. The defaults are those of kafka-python 2.0, except that retries are enabled.
#[derive(Clone, Debug)]
pub struct ProducerOptions {
    /// What an acknowledgement waits for: 0 nothing, 1 the leader, -1 all in-sync replicas.
    pub acks: i16,
    /// How long a batch waits for more records.
    pub linger: Duration,
    /// The maximum size of a batch in bytes, before compression.
    pub batch_size: u64,
    /// The maximum number of records per batch; 0 means no limit other than `batch_size`.
    pub batch_records: u64,
    /// The maximum size of a request, in bytes.
    pub request_max: u64,
    /// The maximum number of in-flight requests per connection.
    pub max_in_flight: usize,
    /// The maximum number of retries per batch.
    pub retries: u64,
    /// The backoff before the first retry.
    pub retry_backoff: Duration,
    /// The backoff doubles with each retry, up to this limit. If the limit is below
    /// `retry_backoff`, the backoff is constant.
    pub retry_backoff_max: Duration,
    /// How long to wait for a response before closing the connection.
    pub request_timeout: Duration,
    /// The total time allowed for delivering a batch, including retries.
    pub delivery_timeout: Duration,
    /// Whether batches carry a producer id and sequence numbers.
    pub idempotent: bool,
    /// How batches are compressed.
    pub codec: Codec,
    /// The maximum bytes of records that are queued or in flight. Beyond it, the producer blocks.
    pub buffer_memory: u64,
}

impl Default for ProducerOptions {
    fn default() -> ProducerOptions {
        ProducerOptions {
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

impl ProducerOptions {
    /// Returns the backoff after `attempts` attempts.
    fn backoff(&self, attempts: u64) -> Duration {
        let doublings = u32::try_from(attempts.saturating_sub(1)).unwrap_or(31).min(31);
        let longest = self.retry_backoff.max(self.retry_backoff_max);
        self.retry_backoff.saturating_mul(1 << doublings).min(longest)
    }
}

/// The outcome of a batch and its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BatchOutcome {
    /// The batch was acknowledged or, with acks = 0, handed to the connection.
    Acked {
        /// The base offset; -1 if the broker did not report one.
        offset: i64,
    },
    /// The batch was not acknowledged.
    Failed {
        /// Kafka's error code; 0 if there was no response.
        code: i16,
        /// Whether the batch may nevertheless be in the log.
        unknown: bool,
    },
    /// The batch was skipped without being sent (see [`ProducerHooks::skips`]).
    LeftOut,
}

/// The description of a batch that is passed to a [`ProducerHooks`].
#[derive(Clone, Copy, Debug)]
pub struct BatchInfo<'a> {
    /// The destination partition.
    pub place: &'a PartitionId,
    /// The batch's zero-based index among its producer's batches, across all partitions.
    pub number: u64,
    /// The zero-based index of the first record among the producer's records for this partition.
    pub first: u64,
    /// The number of records.
    pub count: u64,
    /// When the first record was submitted.
    pub since: Mono,
    /// The number of times the batch was sent.
    pub attempts: u64,
}

/// Temporary overrides of a producer's retry behaviour.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RetryOverrides {
    /// Wait only this long for a response, then retry without backoff.
    pub hurry: Option<Duration>,
    /// Send a duplicate of each request after this delay.
    pub repeat: Option<Duration>,
}

/// An observer of a producer's batches, which can also skip batches and override retry behaviour.
pub trait ProducerHooks: Send + Sync {
    /// Returns whether to skip the batch with this number.
    fn skips(&self, _number: u64) -> bool {
        false
    }
    /// Called when a batch is first sent.
    fn leaves(&self, _batch: &BatchInfo<'_>) {}
    /// Called when a batch is acknowledged or fails, possibly without ever being sent.
    fn ended(&self, _batch: &BatchInfo<'_>, _outcome: BatchOutcome) {}
    /// Called when a batch selected by `skips` is dropped.
    fn skipped(&self, _batch: &BatchInfo<'_>) {}
    /// Returns the current retry overrides. Called before each request.
    fn urged(&self) -> RetryOverrides {
        RetryOverrides::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_up_to_limit() {
        let ms = Duration::from_millis;
        let constant = ProducerOptions::default();
        assert_eq!([1, 2, 90].map(|attempts| constant.backoff(attempts)), [ms(100); 3]);
        let exponential = ProducerOptions { retry_backoff_max: ms(350), ..constant };
        let backoffs = [1, 2, 3, u64::MAX].map(|attempts| exponential.backoff(attempts));
        assert_eq!(backoffs, [ms(100), ms(200), ms(350), ms(350)]);
    }
}
