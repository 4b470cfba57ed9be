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

use broker::client::{BatchOutcome, Producer};
use host::unit::DurationRange;
use host::{Rng, Thread, Work};
use seed::workload::{Client, ClientFuture, Workload, WorkloadRun};

use crate::broker::kafka::{self, Partitioner, ProducerLoad, WithCommonParams};
use crate::broker::kafka_records::{self, VALUE_HEADER_LEN, make_record_number, make_writer_id};
use crate::common::timing;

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
) -> Result<impl Workload, String> {
    params.common.validate()?;
    Ok(kafka::producer_workload(params))
}

/// One thread of a client.
struct SyncSendWorker {
    load: Arc<ProducerLoad<SyncProducerParams>>,
    client: Client,
    thread: Thread,
    producer: Arc<Producer>,
    /// The producer's lane index for each partition.
    lane_by_partition: Arc<Vec<usize>>,
    writer_id: u64,
    /// The index of this thread among the threads of all clients.
    global_thread_index: u64,
    /// The number of threads across all clients.
    total_threads: u64,
}

/// The randomly chosen properties of one record.
struct RandomRecordParams {
    partition: u64,
    content_len: u64,
    think_time: Duration,
}

impl ProducerLoad<SyncProducerParams> {
    fn sample_record(&self, op: u64, rng: &mut Rng) -> RandomRecordParams {
        let common = &self.params.common;
        let (min, max) = common.value_size_range();
        let content = rng.between(min, max) - VALUE_HEADER_LEN;
        let random_partition = rng.below(common.partitions);
        let partition = match common.partitioner {
            Partitioner::Random => random_partition,
            Partitioner::RoundRobin => op % common.partitions,
        };
        RandomRecordParams {
            partition,
            content_len: content,
            think_time: timing::sample_duration(self.params.specific.think, rng),
        }
    }

    /// Returns the number of producers per client.
    fn producers_per_client(&self) -> u64 {
        if self.params.specific.producers == ProducerSharing::Shared {
            1
        } else {
            self.params.specific.threads
        }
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
        let bytes = record.content_len + VALUE_HEADER_LEN;
        if self.load.params.common.has_interpreter_lock() {
            self.thread.run_job(Work { kind: "interpreter", bytes }, || ()).await;
        }
        kafka_records::emit_submitted(&self.client, 1);
        let reservation = self.producer.reserve_buffer(bytes).await;
        let at = record.partition as usize % self.lane_by_partition.len();
        let load = &self.load;
        let writer = self.writer_id;
        let partition = at as u32;
        let value = |sequence| {
            let number = make_record_number(load.content_kind, partition, sequence);
            kafka_records::build_value_parts(
                &load.value_source_bytes,
                writer,
                number,
                record.content_len,
            )
        };
        let time = kafka::record_timestamp_ms(clock.now());
        let outcome = self
            .producer
            .put_with_receiver(self.lane_by_partition[at], reservation, time, value)
            .await;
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
            let shared = (self.producers_per_client() == 1)
                .then(|| common.new_producer(&client, &cluster, (0, 1), &self.write_tracker));
            let worker = |at| {
                let at_producer = if shared.is_some() { 0 } else { at };
                let topic_producer = shared.clone().unwrap_or_else(|| {
                    common.new_producer(&client, &cluster, (at, threads), &self.write_tracker)
                });
                let worker = SyncSendWorker {
                    load: self.clone(),
                    client: client.clone(),
                    thread: thread.clone(),
                    producer: topic_producer.producer,
                    lane_by_partition: topic_producer.lane_by_partition,
                    writer_id: make_writer_id(client.number, at_producer),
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
