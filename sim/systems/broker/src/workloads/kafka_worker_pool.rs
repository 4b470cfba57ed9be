//! A pool of Node.js workers that use kafkajs. Each worker is a thread with its own event loop,
//! heap and producer. It repeatedly passes an array of records to `send` and awaits the result.
//!
//! kafkajs has no accumulator. A `send` immediately issues one request to each broker that leads
//! one of its partitions, so `linger`, `batch_size` and `buffer_memory` have no effect. With
//! `client = "accumulating"` they apply as in the Java producer, and workers submit records without
//! waiting for acknowledgements. While a worker encodes, its event loop reads no responses and runs
//! no timers.
//!
//! V8's CPU cost is charged per `send`: `kafkajs_send`, `kafkajs_record` and `avro_record` (with
//! one byte per record), the garbage collections of `v8`, and the work of V8's helper threads
//! (`v8_helpers`). Failed batches are retried with exponential backoff.
//!
//! Not modelled: kafkajs adds up to 20% of jitter to the backoff in either direction, and resends
//! all partitions of a broker if one was rejected. Source: kafkajs 2.2.4, `src/producer`,
//! `src/network`, `src/retry`.

use std::collections::VecDeque;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use broker::client::{BatchOutcome, ProducerOptions};
use generic_workloads::common::per_run::PerRunWorkload;
use generic_workloads::common::values::ValueContent;
use host::settings::{Keyword as Choice, Text};
use host::unit::{Size, nanos};
use host::{Thread, Work};
use record::event::KernelEvent;
use seed::workload::{Client, ClientFuture, Workload, WorkloadRun};
use tokio::sync::oneshot::Receiver;
use util::Invalid;

use crate::workloads::kafka::{
    self, Acks, CommonProducerParams, MIN_TIME_PER_RECORD, TopicProducer,
};
use crate::workloads::kafka_records::{self, SharedTopicWrites};
use crate::workloads::v8::{self, V8Heap};

/// The maximum number of workers in a pool.
const MAX_WORKERS: u64 = 64;
/// The V8 helper threads, which all workers of a pool share.
const V8_HELPER_THREADS: [&str; 4] = ["v8_1", "v8_2", "v8_3", "v8_4"];
static WORKER_NAMES: LazyLock<Vec<String>> =
    LazyLock::new(|| (1..=MAX_WORKERS).map(|n| format!("worker{n}")).collect());
/// The number of records per `send` whose objects fit in the CPU caches. In a larger `send`, each
/// record costs more.
const MAX_RECORDS_IN_CPU_CACHE: u64 = 20_000;
/// The number of records that the accumulating client submits before it yields to its event loop.
const RECORDS_PER_YIELD: u64 = 1_000;

host::settings! {
    /// Whether the producer supports the batching options.
    pub enum ProducerLibrary { Kafkajs = "kafkajs", Accumulating = "accumulating" }
    /// When a record's value is serialised.
    pub enum SerialisationTiming { PerSend = "each", Once = "once" }

    /// The parameters of `kafka_worker_pool`.
    pub struct KafkaWorkerPoolParams {
        /// The number of workers. The pool is one process on its own host.
        workers: u64 = "8", "1..64";
        /// The topic to write to. It is created with the given `partitions` and `replicas`.
        topic: Text = "load", "";
        /// The number of partitions of the topic.
        partitions: u64 = "32", "1..64";
        /// The topic's replication factor. 0 uses the brokers' default.
        replicas: u64 = "0", "0..16";
        /// The size of a value.
        value: Size = "37B", "16B..1MB";
        /// The number of records per `send`.
        records: u64 = "1000", "1..1000000";
        /// The number of `send` calls per worker. 0 means no limit until the load phase ends.
        count: u64 = "0", "0..1000000000";
        /// The maximum number of unfinished `send` calls per worker. With 0, a worker awaits none
        /// of them and starts one every `timer`.
        under_way: u64 = "1", "0..100000";
        /// The interval between `send` calls when `under_way` is 0.
        timer: Duration = "1ms", "1ms..1h";
        /// Whether values are serialised for each `send`, or once in advance.
        serialised: SerialisationTiming = "once";
        /// The client library. `kafkajs` ignores `linger`, `batch_size` and `buffer_memory`;
        /// `accumulating` honours them.
        client: ProducerLibrary = "kafkajs";
        /// How long a batch waits for more records.
        linger: Duration = "0ns", "0ns..10s";
        /// The maximum size of a batch, before compression.
        batch_size: Size = "16KiB", "64B..1GiB";
        /// The maximum total size of buffered and in-flight records. A producer blocks when it is
        /// reached.
        buffer_memory: Size = "32MiB", "1KiB..16GiB";
        /// Which replicas must have a batch before it is acknowledged: none, the leader, or all
        /// in-sync replicas.
        acks: Acks = "all";
        /// The compression codec for batches.
        compression: Choice = "none", "none|gzip|snappy|lz4|zstd";
        /// The maximum number of requests in flight on one connection. 0 means no limit.
        max_in_flight: u64 = "0", "0..1000000";
        /// The maximum number of retries per batch.
        retries: u64 = "5", "0..2147483647";
        /// The pause before the first retry. It doubles with each retry, up to 30 s.
        retry_backoff: Duration = "300ms", "0ns..1min";
        /// How long a producer waits for a response before it closes the connection.
        request_timeout: Duration = "30s", "1ms..1h";
    }
}

/// The maximum pause before a retry.
const RETRY_BACKOFF_MAX: Duration = Duration::from_secs(30);
/// The delivery timeout, for which kafkajs has no option.
const UNLIMITED_DELIVERY_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

pub const WORKLOAD_DESCRIPTION: &str =
    "Node.js workers send arrays of records with kafkajs, one array after another.";

pub fn make_workload(params: KafkaWorkerPoolParams) -> Result<impl Workload, Invalid> {
    let common = params.to_common_params();
    common.validate()?;
    if params.client == ProducerLibrary::Accumulating && params.buffer_memory.0 < params.value.0 {
        return Err("`buffer_memory` must hold at least one value".into());
    }
    let new_load = move || WorkerPoolLoad {
        params: params.clone(),
        common: common.clone(),
        topic_writes: SharedTopicWrites::default(),
    };
    Ok(PerRunWorkload { client_count: 1, new_load })
}

impl KafkaWorkerPoolParams {
    /// Returns the parameters shared with the other broker workloads. Values are compressible JSON
    /// lines.
    fn to_common_params(&self) -> CommonProducerParams {
        CommonProducerParams {
            topic: self.topic.clone(),
            partitions: self.partitions,
            replicas: self.replicas,
            value: self.value,
            content: ValueContent::Json,
            acks: self.acks,
            compression: self.compression,
            retries: self.retries,
            retry_backoff: self.retry_backoff,
            request_timeout: self.request_timeout,
            timeout: UNLIMITED_DELIVERY_TIMEOUT,
            ..CommonProducerParams::default()
        }
    }

    /// Returns the options of a worker's producer.
    fn producer_options(&self, common: &CommonProducerParams) -> ProducerOptions {
        let honoured = self.client == ProducerLibrary::Accumulating;
        let pick = |option: u64, without: u64| if honoured { option } else { without };
        let in_flight = if self.max_in_flight == 0 { u64::MAX } else { self.max_in_flight };
        ProducerOptions {
            linger: if honoured { self.linger } else { Duration::ZERO },
            // A `send` makes one batch per partition, regardless of its size.
            batch_size: pick(self.batch_size.0, 1 << 40),
            buffer_memory: pick(self.buffer_memory.0, 1 << 40),
            request_max: 1 << 40,
            max_in_flight: usize::try_from(in_flight).unwrap_or(usize::MAX),
            retry_backoff_max: RETRY_BACKOFF_MAX,
            ..common.producer_options()
        }
    }
}

/// The per-run state of the workload.
struct WorkerPoolLoad {
    params: KafkaWorkerPoolParams,
    common: CommonProducerParams,
    topic_writes: SharedTopicWrites,
}

/// One Node.js worker thread, with its producer and heap.
struct NodeJsWorker {
    load: Arc<WorkerPoolLoad>,
    client: Client,
    thread: Thread,
    /// The V8 helper thread that does this worker's background work.
    v8_helper_thread: Thread,
    topic_producer: TopicProducer,
    heap: V8Heap,
    /// Counts submitted records, to choose partitions round-robin.
    submitted_records: u64,
}

/// The pending outcomes of one `send`, one per batch.
type PendingSend = Vec<Receiver<BatchOutcome>>;

impl NodeJsWorker {
    async fn run_send_loop(mut self) {
        let params = self.load.params.clone();
        let clock = self.client.host.clock();
        let mut in_flight: VecDeque<PendingSend> = VecDeque::new();
        let mut due = clock.now();
        let mut sent = 0;
        while params.count == 0 || sent < params.count {
            if params.under_way == 0 {
                // Node.js restarts an interval timer when its callback starts, and does not catch
                // up on missed ticks.
                clock.sleep_until(due).await;
                due = clock.now() + params.timer;
            }
            let began = clock.now();
            match params.client {
                ProducerLibrary::Kafkajs => in_flight.push_back(self.kafkajs_send().await),
                ProducerLibrary::Accumulating => self.submit_to_accumulator().await,
            }
            sent += 1;
            while params.under_way > 0 && in_flight.len() as u64 >= params.under_way {
                wait_for_send(in_flight.pop_front()).await;
            }
            clock.sleep_until(began + MIN_TIME_PER_RECORD).await;
        }
        while let Some(pending) = in_flight.pop_front() {
            wait_for_send(Some(pending)).await;
        }
        self.topic_producer.producer.flush().await;
    }

    /// Performs one kafkajs `send`. Nothing is sent until all records are encoded, because the
    /// producer's tasks run on this thread too.
    async fn kafkajs_send(&mut self) -> PendingSend {
        let records = self.load.params.records;
        kafka_records::emit_submitted(&self.client, records);
        let mut pending = Vec::new();
        for nth in 0..records {
            // Waiting for the first record of a partition waits for its whole batch.
            let first = nth < self.topic_producer.lane_by_partition.len() as u64;
            pending.extend(self.submit_record(first).await);
        }
        self.thread.run_job(Work { kind: "kafkajs_send", bytes: 0 }, || ()).await;
        self.charge_encode_cpu(records).await;
        pending
    }

    /// Submits records to the accumulator, which sends a batch when it is full or `linger` has
    /// elapsed.
    async fn submit_to_accumulator(&mut self) {
        let records = self.load.params.records;
        for begin in (0..records).step_by(RECORDS_PER_YIELD as usize) {
            let chunk = RECORDS_PER_YIELD.min(records - begin);
            kafka_records::emit_submitted(&self.client, chunk);
            for _ in 0..chunk {
                self.submit_record(false).await;
            }
            self.charge_encode_cpu(chunk).await;
            self.thread.yield_now().await;
        }
    }

    /// Charges this worker the CPU time for encoding `records` records, including garbage
    /// collection.
    async fn charge_encode_cpu(&mut self, records: u64) {
        let each = self.load.params.serialised == SerialisationTiming::PerSend;
        let encodes = if records > MAX_RECORDS_IN_CPU_CACHE {
            "kafkajs_record_cold"
        } else {
            "kafkajs_record"
        };
        for kind in each.then_some("avro_record").into_iter().chain([encodes]) {
            self.thread.run_job(Work { kind, bytes: records }, || ()).await;
        }
        let helper = self.v8_helper_thread.clone();
        drop(self.v8_helper_thread.spawn("v8_helper", async move {
            helper.run_job(Work { kind: "v8_helpers", bytes: records }, || ()).await;
        }));
        let due = self.heap.allocate_for_records(records);
        self.thread.run_job(Work { kind: "v8_scavenge", bytes: due.young_count }, || ()).await;
        let clock = self.client.host.clock();
        for _ in 0..due.full_count {
            let began = clock.now();
            self.thread
                .run_job(Work { kind: "v8_mark_compact", bytes: due.live_bytes }, || ())
                .await;
            let live = due.live_bytes;
            let ns = nanos(clock.now().since(began));
            self.client.host.emit(KernelEvent::Collected { full: true, live, garbage: 0, ns });
        }
    }

    /// Submits one record. If `wants_outcome` is true, returns a receiver for the outcome of its
    /// batch.
    async fn submit_record(&mut self, wants_outcome: bool) -> Option<Receiver<BatchOutcome>> {
        let partition = self.submitted_records;
        self.submitted_records += 1;
        self.topic_producer.submit_record(partition, self.load.params.value.0, wants_outcome).await
    }
}

/// Waits until every batch of a `send` has succeeded or failed.
async fn wait_for_send(pending: Option<PendingSend>) {
    for outcome in pending.into_iter().flatten() {
        let _ = outcome.await;
    }
}

impl WorkerPoolLoad {
    /// Returns the process's memory use in bytes while every worker is encoding a `send`.
    fn peak_memory_bytes(&self) -> u64 {
        let records = match self.params.client {
            ProducerLibrary::Kafkajs => self.params.records * self.params.under_way.max(1),
            ProducerLibrary::Accumulating => self.params.buffer_memory.0 / self.params.value.0,
        };
        v8::RSS_BASE_BYTES
            + self.params.workers * (v8::RSS_BYTES_PER_WORKER + records * v8::RSS_BYTES_PER_RECORD)
    }
}

impl WorkloadRun for WorkerPoolLoad {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            self.common.register_producer_start(&client, &self.topic_writes);
            let cluster = self.common.connect_and_create_topic(&client).await;
            let _memory = client.host.memory().reserve("node", self.peak_memory_bytes());
            let workers = self.params.workers;
            let options = self.params.producer_options(&self.common);
            let worker = |at: u64| {
                let thread = client.host.thread(WORKER_NAMES[at as usize].as_str());
                let v8_helper_thread =
                    client.host.thread(V8_HELPER_THREADS[at as usize % V8_HELPER_THREADS.len()]);
                let on = (&client, thread.clone());
                let which = (at, workers);
                let options = options.clone();
                let made = self.common.new_producer_on_thread(
                    on,
                    &cluster,
                    which,
                    &self.topic_writes,
                    options,
                );
                let worker = NodeJsWorker {
                    load: self.clone(),
                    client: client.clone(),
                    thread: thread.clone(),
                    v8_helper_thread,
                    topic_producer: made,
                    heap: V8Heap::default(),
                    submitted_records: at,
                };
                (thread, worker.run_send_loop())
            };
            kafka::spawn_and_join_each("worker", (0..workers).map(worker)).await;
        })
    }

    fn read_back(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move { self.common.read_back(&client, &self.topic_writes).await })
    }

    fn read_back_timeout(&self) -> Duration {
        kafka::READ_BACK_TIMEOUT
    }

    fn untested(&self) -> Option<String> {
        self.common.untested_reason(&self.topic_writes)
    }
}

#[cfg(test)]
mod tests {
    use host::settings::Settings;

    use super::*;

    fn producer_options_for(params: &KafkaWorkerPoolParams) -> ProducerOptions {
        params.producer_options(&params.to_common_params())
    }

    #[test]
    fn only_the_accumulating_client_has_batching_options() {
        let mut params = KafkaWorkerPoolParams::default();
        for (key, value) in [("linger", "25ms"), ("batch_size", "16MiB"), ("buffer_memory", "4GiB")]
        {
            params.set(key, value).expect("the value is valid");
        }
        let without = format!("{:?}", producer_options_for(&KafkaWorkerPoolParams::default()));
        assert_eq!(format!("{:?}", producer_options_for(&params)), without);
        params.set("client", "accumulating").expect("the value is valid");
        let ProducerOptions { linger, batch_size, buffer_memory, .. } =
            producer_options_for(&params);
        assert_eq!(
            (linger, batch_size, buffer_memory),
            (Duration::from_millis(25), 16 << 20, 4 << 30)
        );
    }

    #[test]
    fn buffer_must_hold_one_value() {
        let mut params = KafkaWorkerPoolParams::default();
        params.set("value", "1MB").expect("the value is valid");
        params.set("buffer_memory", "1KiB").expect("the value is valid");
        assert!(make_workload(params.clone()).is_ok(), "kafkajs has no buffer");
        params.set("client", "accumulating").expect("the value is valid");
        assert!(make_workload(params).is_err());
    }
}
