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

use broker::client::{Outcome, Producer};
use host::unit::Span;
use host::{Rng, Thread, Work};
use seed::workload::{Client, ClientFuture, Load, Workload};

use crate::broker::kafka::{self, Partitioner, ProducerLoad, WithCommon};
use crate::broker::kafka_records::{self, HEADER_LEN, number, writer};
use crate::common::timing;

/// How long a thread waits when the plan skips its record: about the time that sending it would
/// take.
const SKIPPED_RECORD_DELAY: Duration = Duration::from_millis(1);

host::settings! {
    /// Whether each thread has its own producer or shares one.
    pub enum Producers { Own = "own", Shared = "shared" }

    /// The parameters of `kafka_sync`, in addition to the common ones.
    pub struct Params {
        /// The number of threads per client.
        threads: u64 = "128", "1..10000";
        /// Whether each thread has its own producer, or a client's threads share one.
        producers: Producers = "own";
        /// The total number of records across all clients. 0 means no limit until the load phase
        /// ends.
        count: u64 = "0", "0..1000000000";
        /// The pause after each record.
        think: Span = "0ns", "0ns..1h";
    }
}

pub const ABOUT: &str = "Each thread sends one record to the brokers and waits for its acknowledgement before it \
     sends the next.";

pub fn make(params: WithCommon<Params>) -> Result<impl Workload, String> {
    params.common.validate()?;
    Ok(kafka::producer_workload(params))
}

/// One thread of a client.
struct Worker {
    load: Arc<ProducerLoad<Params>>,
    client: Client,
    thread: Thread,
    producer: Arc<Producer>,
    /// The producer's lane index for each partition.
    lanes: Arc<Vec<usize>>,
    writer: u64,
    /// The index of this thread among the threads of all clients.
    index: u64,
    /// The number of threads across all clients.
    total_threads: u64,
}

/// The randomly chosen properties of one record.
struct SampledRecord {
    partition: u64,
    content_len: u64,
    pause: Duration,
}

impl ProducerLoad<Params> {
    fn sample(&self, op: u64, rng: &mut Rng) -> SampledRecord {
        let common = &self.params.common;
        let (min, max) = common.sizes();
        let content = rng.between(min, max) - HEADER_LEN;
        let random_partition = rng.below(common.partitions);
        let partition = match common.partitioner {
            Partitioner::Drawn => random_partition,
            Partitioner::RoundRobin => op % common.partitions,
        };
        SampledRecord {
            partition,
            content_len: content,
            pause: timing::sample_span(self.params.own.think, rng),
        }
    }

    /// Returns the number of producers per client.
    fn producers(&self) -> u64 {
        if self.params.own.producers == Producers::Shared { 1 } else { self.params.own.threads }
    }
}

impl Worker {
    /// Sends the records of this thread, one after another.
    async fn work(self) {
        let count = self.load.params.own.count;
        let ops = (self.index..).step_by(self.total_threads as usize);
        for op in ops.take_while(|op| count == 0 || *op < count) {
            let record = self.load.sample(op, &mut self.client.host.rng("load", op));
            self.send(&record).await;
            if !record.pause.is_zero() {
                self.client.host.clock().sleep(record.pause).await;
            }
        }
    }

    async fn send(&self, record: &SampledRecord) {
        let clock = self.client.host.clock();
        let began = clock.now();
        let bytes = record.content_len + HEADER_LEN;
        if self.load.params.common.has_interpreter_lock() {
            self.thread.run(Work { kind: "interpreter", bytes }, || ()).await;
        }
        kafka_records::submit(&self.client, 1);
        let room = self.producer.room(bytes).await;
        let at = record.partition as usize % self.lanes.len();
        let load = &self.load;
        let writer = self.writer;
        let partition = at as u32;
        let value = |sequence| {
            let number = number(load.kind, partition, sequence);
            kafka_records::value(&load.pool, writer, number, record.content_len)
        };
        let time = kafka::time_ms(clock.now());
        let outcome = self.producer.put_and_wait(self.lanes[at], room, time, value).await;
        if outcome == Ok(Outcome::LeftOut) {
            clock.sleep(SKIPPED_RECORD_DELAY).await;
        } else if clock.now() == began {
            clock.sleep(kafka::MIN_TIME_PER_RECORD).await;
        }
    }
}

impl Load for ProducerLoad<Params> {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let common = &self.params.common;
            common.declare(&client, &self.written);
            timing::stagger_start(&client, common.stagger).await;
            let thread = common.thread(&client);
            let cluster = common.connect(&client).await;
            let threads = self.params.own.threads;
            let shared = (self.producers() == 1)
                .then(|| common.producer(&client, &cluster, (0, 1), &self.written));
            let worker = |at| {
                let at_producer = if shared.is_some() { 0 } else { at };
                let topic_producer = shared.clone().unwrap_or_else(|| {
                    common.producer(&client, &cluster, (at, threads), &self.written)
                });
                let worker = Worker {
                    load: self.clone(),
                    client: client.clone(),
                    thread: thread.clone(),
                    producer: topic_producer.producer,
                    lanes: topic_producer.lanes,
                    writer: writer(client.number, at_producer),
                    index: client.index * threads + at,
                    total_threads: common.clients * threads,
                };
                worker.work()
            };
            kafka::join_on_thread(&thread, "sender", (0..threads).map(worker)).await;
        })
    }

    fn read_back(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move { self.params.common.read_back(&client, &self.written).await })
    }

    fn read_back_timeout(&self) -> Duration {
        kafka::READ_BACK_TIMEOUT
    }

    fn untested(&self) -> Option<String> {
        self.params.common.untested(&self.written)
    }
}
