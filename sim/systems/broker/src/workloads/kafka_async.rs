//! Clients that submit records to a producer at a fixed rate without waiting for acknowledgements.
//! The producer batches the records, keeps several requests in flight per connection, and retries
//! failures. With `rate = 0` a client submits as fast as its buffer allows, so the brokers
//! determine the throughput.
//!
//! Every `tick`, a client submits all records that are due as one burst. A client that was blocked
//! by a full buffer catches up. Random choices are keyed by client and burst. A batch that the plan
//! skips is dropped at the time it would be sent. At the end a client flushes its producer.
//!
//! The client's CPU cost per batch is `client_encode`. With `interpreter`, each record also costs
//! the submitting thread `interpreter_alone`, which is less than the cost when many threads contend
//! for the lock.
//!
//! Source: the second benchmark of the report `chronik_backpressure`; Kafka's producer-perf-test.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use generic_workloads::common::timing;
use host::unit::{DurationRange, nanos};
use host::{CancelOnDrop, Mono, Rng, Thread, Work};
use seed::workload::{Client, ClientFuture, Workload, WorkloadRun};
use util::Invalid;

use crate::workloads::kafka::{
    self, MIN_TIME_PER_RECORD, Partitioner, ProducerLoad, TopicProducer, WithCommonParams,
};
use crate::workloads::kafka_records;

/// The number of records per burst when `rate` is 0.
const UNPACED_BURST_RECORDS: u64 = 64;

host::settings! {
    /// The parameters of `kafka_async`, in addition to the common ones.
    pub struct KafkaAsyncParams {
        /// Records per second across all clients. 0 means as fast as the buffers allow.
        rate: u64 = "1000", "0..100000000";
        /// The total number of records across all clients. 0 means no limit until the load phase
        /// ends.
        count: u64 = "0", "0..1000000000";
        /// The time between two bursts of records.
        tick: Duration = "1ms", "1us..10s";
        /// The pause after each burst when `rate` is 0.
        think: DurationRange = "0ns", "0ns..1h";
    }
}

pub const WORKLOAD_DESCRIPTION: &str = "\
    Clients submit records at a fixed rate to a producer, which sends them to the brokers in \
    batches.";

pub fn make_workload(params: WithCommonParams<KafkaAsyncParams>) -> Result<impl Workload, Invalid> {
    params.common.validate()?;
    let max_value_size = params.common.value_size_range().1;
    if max_value_size > params.common.buffer_memory.0 {
        return Err("`buffer_memory` must hold at least one value".into());
    }
    Ok(kafka::producer_workload(params))
}

/// The schedule on which one client submits its records.
struct SubmitSchedule {
    /// Records per second across all clients.
    total_records_per_sec: u64,
    client_count: u64,
    client_index: u64,
    /// The number of records for this client, or `None` if unlimited.
    record_limit: Option<u64>,
    burst_interval: Duration,
    started_at: Mono,
}

impl SubmitSchedule {
    /// Returns how many records this client must have submitted by the end of burst number `bursts`
    /// (0-based), and when that burst is due.
    fn quota_and_due_time(&self, bursts: u64) -> (u64, Mono) {
        let limit = self.record_limit.unwrap_or(u64::MAX);
        if self.total_records_per_sec == 0 {
            return (
                (bursts + 1).saturating_mul(UNPACED_BURST_RECORDS).min(limit),
                self.started_at,
            );
        }
        // Records are assigned to clients round-robin, so that even a low rate is spread across
        // them.
        let elapsed = u128::from(nanos(self.burst_interval)) * u128::from(bursts + 1);
        let all = u64::try_from(elapsed * u128::from(self.total_records_per_sec) / 1_000_000_000)
            .unwrap_or(u64::MAX);
        let own = (all + self.client_count - 1 - self.client_index) / self.client_count;
        let at = Duration::from_nanos(u64::try_from(elapsed).unwrap_or(u64::MAX));
        (own.min(limit), self.started_at + at)
    }

    fn is_done(&self, submitted: u64) -> bool {
        self.record_limit.is_some_and(|count| submitted >= count)
    }
}

impl ProducerLoad<KafkaAsyncParams> {
    /// Submits all of a client's records on schedule.
    async fn submit_records(
        &self,
        client: &Client,
        thread: &Thread,
        topic_producer: &TopicProducer,
    ) {
        let own = &self.params.specific;
        let common = &self.params.common;
        let clock = client.host.clock();
        let clients = common.clients;
        let client_index = client.index;
        let records_for_client = |count: u64| (count + clients - 1 - client_index) / clients;
        let record_limit = (own.count > 0).then(|| records_for_client(own.count));
        let started_at = clock.now();
        let pace = SubmitSchedule {
            total_records_per_sec: own.rate,
            client_count: clients,
            client_index,
            record_limit,
            burst_interval: own.tick,
            started_at,
        };
        let mut burst = 0;
        let mut submitted = 0;
        while !pace.is_done(submitted) {
            let (due, at) = pace.quota_and_due_time(burst);
            clock.sleep_until(at).await;
            if due > submitted {
                let began = clock.now();
                let mut rng = client.host.rng("load", burst);
                self.submit_burst((client, thread), topic_producer, submitted..due, &mut rng).await;
                if own.rate == 0 {
                    clock.sleep(timing::sample_duration(own.think, &mut rng)).await;
                    clock.sleep_until(began + MIN_TIME_PER_RECORD * (due - submitted) as u32).await;
                }
                submitted = due;
            }
            burst += 1;
        }
    }

    /// Submits the records whose numbers are in `records`.
    async fn submit_burst(
        &self,
        (client, thread): (&Client, &Thread),
        topic_producer: &TopicProducer,
        records: Range<u64>,
        rng: &mut Rng,
    ) {
        let common = &self.params.common;
        let (min, max) = common.value_size_range();
        let is_random = common.partitioner == Partitioner::Random;
        kafka_records::emit_submitted(client, records.end - records.start);
        for record in records {
            let len = if min == max { min } else { rng.between(min, max) };
            let partition = match is_random {
                true => rng.below(common.partitions),
                false => record % common.partitions,
            };
            if common.interpreter {
                thread.run_job(Work { kind: "interpreter_alone", bytes: len }, || ()).await;
            }
            topic_producer.submit_record(partition, len, false).await;
        }
    }
}

impl WorkloadRun for ProducerLoad<KafkaAsyncParams> {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let common = &self.params.common;
            common.register_producer_start(&client, &self.write_tracker);
            timing::stagger_start(&client, common.stagger).await;
            let thread = common.application_thread(&client);
            let cluster = common.connect_and_create_topic(&client).await;
            let topic_producer =
                common.new_producer(&client, &cluster, (0, 1), &self.write_tracker);
            let load = self.clone();
            let task_client = client.clone();
            let task_thread = thread.clone();
            let task_producer = topic_producer.clone();
            let (done_tx, done_rx) = tokio::sync::oneshot::channel();
            // The client's application code runs as a task on its own thread, which it may need to
            // occupy.
            let task = thread.spawn("load", async move {
                load.submit_records(&task_client, &task_thread, &task_producer).await;
                task_producer.producer.flush().await;
                let _ = done_tx.send(());
            });
            let _until = CancelOnDrop(vec![task]);
            let _ = done_rx.await;
        })
    }

    fn read_back(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move { self.params.common.read_back(&client, &self.write_tracker).await })
    }

    fn read_back_timeout(&self) -> Duration {
        kafka::READ_BACK_TIMEOUT
    }

    fn untested(&self) -> Option<String> {
        self.params.common.untested_reason(&self.write_tracker)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_is_the_total_across_clients() {
        let pace = |client_index| SubmitSchedule {
            total_records_per_sec: 1_000,
            client_count: 3,
            client_index,
            record_limit: None,
            burst_interval: Duration::from_millis(10),
            started_at: Mono(5),
        };
        for bursts in 0..200 {
            let due: u64 = (0..3).map(|index| pace(index).quota_and_due_time(bursts).0).sum();
            assert_eq!(due, 10 * (bursts + 1));
            assert_eq!(
                pace(0).quota_and_due_time(bursts).1,
                Mono(5) + Duration::from_millis(10 * (bursts + 1))
            );
        }
    }

    #[test]
    fn schedule_ends_after_count_records() {
        let burst_interval = Duration::from_millis(1);
        for total_records_per_sec in [0, 10, 1_000_000] {
            let pace = SubmitSchedule {
                total_records_per_sec,
                client_count: 2,
                client_index: 1,
                record_limit: Some(7),
                burst_interval,
                started_at: Mono(0),
            };
            let (due, _) = pace.quota_and_due_time(10_000);
            assert_eq!(due, 7);
            assert!(pace.is_done(due) && !pace.is_done(6));
        }
    }
}
