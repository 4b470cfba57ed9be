//! Closed-loop producers, as in many benchmarks. Each thread sends one record, waits for its
//! acknowledgement, and sends the next. Throughput depends on the number of threads and the
//! acknowledgement latency, not on the brokers' capacity.
//!
//! Either each thread has its own producer, or a client's threads share one, which batches their
//! records together. With `interpreter`, a thread must take its process's interpreter lock before
//! it sends a record, as in Python. This is charged once per record as work of kind `interpreter`,
//! which includes handling the acknowledgement. A thread does not resend a failed record. Only the
//! producer retries, as its parameters specify.
//!
//! Random choices are keyed by client and operation. Source: the reports `chronik_backpressure`
//! (128 kafka-python threads with a producer each) and `chronik_releases` (128 librdkafka tasks
//! with one producer).

use std::sync::Arc;
use std::time::Duration;

use broker::client::BatchOutcome;
use generic_workloads::common::timing;
use host::unit::DurationRange;
use host::{Rng, Thread, Work};
use seed::workload::{Client, ClientFuture, Workload, WorkloadRun};
use util::Invalid;

use crate::workloads::kafka::{self, Partitioner, ProducerLoad, TopicProducer, WithCommonParams};
use crate::workloads::kafka_records;

/// How long a thread waits when the plan skips its record: about the time that sending it would
/// take.
const SKIPPED_RECORD_DELAY: Duration = Duration::from_millis(1);

host::settings! {
    /// Whether each thread has its own producer or shares one.
    pub enum ProducerSharing { PerThread = "own", Shared = "shared" }

    /// The parameters of `kafka_sync`, in addition to the common ones.
    pub struct SyncProducerParams {
        /// The number of threads per client.
        threads: u64 = "128", "1..10000";
        /// Whether each thread has its own producer, or a client's threads share one.
        producers: ProducerSharing = "own";
        /// The total number of records across all clients. 0 means no limit until the load phase
        /// ends.
        count: u64 = "0", "0..1000000000";
        /// The pause after each record.
        think: DurationRange = "0ns", "0ns..1h";
    }
}

pub const WORKLOAD_DESCRIPTION: &str = "\
    Each thread sends one record to the brokers and waits for its acknowledgement before it sends \
    the next.";

pub fn make_workload(
    params: WithCommonParams<SyncProducerParams>,
) -> Result<impl Workload, Invalid> {
    params.common.validate()?;
    Ok(kafka::producer_workload(params))
}

/// One thread of a client.
struct SyncSendWorker {
    load: Arc<ProducerLoad<SyncProducerParams>>,
    client: Client,
    thread: Thread,
    topic_producer: TopicProducer,
    /// The index of this thread among the threads of all clients.
    global_thread_index: u64,
    /// The number of threads across all clients.
    total_threads: u64,
}

/// The randomly chosen properties of one record.
struct RandomRecordParams {
    partition: u64,
    len: u64,
    think_time: Duration,
}

impl ProducerLoad<SyncProducerParams> {
    fn sample_record(&self, op: u64, rng: &mut Rng) -> RandomRecordParams {
        let common = &self.params.common;
        let (min, max) = common.value_size_range();
        let len = rng.between(min, max);
        let random_partition = rng.below(common.partitions);
        let partition = match common.partitioner {
            Partitioner::Random => random_partition,
            Partitioner::RoundRobin => op % common.partitions,
        };
        let think_time = timing::sample_duration(self.params.specific.think, rng);
        RandomRecordParams { partition, len, think_time }
    }
}

impl SyncSendWorker {
    /// Sends the records of this thread, one after another.
    async fn send_all_records(self) {
        let count = self.load.params.specific.count;
        let ops = (self.global_thread_index..).step_by(self.total_threads as usize);
        for op in ops.take_while(|op| count == 0 || *op < count) {
            let record = self.load.sample_record(op, &mut self.client.host.rng("load", op));
            self.send_record(&record).await;
            if !record.think_time.is_zero() {
                self.client.host.clock().sleep(record.think_time).await;
            }
        }
    }

    async fn send_record(&self, record: &RandomRecordParams) {
        let clock = self.client.host.clock();
        let began = clock.now();
        if self.load.params.common.interpreter {
            self.thread.run_job(Work { kind: "interpreter", bytes: record.len }, || ()).await;
        }
        kafka_records::emit_submitted(&self.client, 1);
        let receiver = self.topic_producer.submit_record(record.partition, record.len, true).await;
        let outcome = receiver.expect("the outcome was requested").await;
        if outcome == Ok(BatchOutcome::LeftOut) {
            clock.sleep(SKIPPED_RECORD_DELAY).await;
        } else if clock.now() == began {
            clock.sleep(kafka::MIN_TIME_PER_RECORD).await;
        }
    }
}

impl WorkloadRun for ProducerLoad<SyncProducerParams> {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let common = &self.params.common;
            common.register_producer_start(&client, &self.write_tracker);
            timing::stagger_start(&client, common.stagger).await;
            let thread = common.application_thread(&client);
            let cluster = common.connect_and_create_topic(&client).await;
            let threads = self.params.specific.threads;
            let shared = (self.params.specific.producers == ProducerSharing::Shared)
                .then(|| common.new_producer(&client, &cluster, (0, 1), &self.write_tracker));
            let worker = |at| {
                let topic_producer = shared.clone().unwrap_or_else(|| {
                    common.new_producer(&client, &cluster, (at, threads), &self.write_tracker)
                });
                let worker = SyncSendWorker {
                    load: self.clone(),
                    client: client.clone(),
                    thread: thread.clone(),
                    topic_producer,
                    global_thread_index: client.index * threads + at,
                    total_threads: common.clients * threads,
                };
                worker.send_all_records()
            };
            kafka::spawn_and_join_all(&thread, "sender", (0..threads).map(worker)).await;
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
