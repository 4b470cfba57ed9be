//! Code shared by the broker workloads: topic and producer parameters, the setup of clients and
//! producers, and the read-back after the final power loss. The record format and its events are in
//! `kafka_records`. Not modelled: record keys and headers.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use broker::PartitionId;
use broker::client::{
    BatchOutcome, Cluster, Codec, Consumer, FetchOptions, Fetched, PartitionReadError, Producer,
    ProducerOptions, StartPosition,
};
use broker::event::RecordEvent;
use bytes::Bytes;
use generic_workloads::common::per_run::PerRunWorkload;
use generic_workloads::common::values::{self, ValueContent};
use host::settings::{Keyword as Choice, SettingField, Settings, Text};
use host::unit::Size;
use host::{CancelOnDrop, Host, Mono, Thread};
use seed::workload::{Client, Workload, WorkloadRun};
use tokio::sync::{mpsc, oneshot};
use util::{Invalid, invalid};

use crate::workloads::kafka_content::value_source_bytes;
use crate::workloads::kafka_records::{
    BatchRecorder, SharedTopicWrites, VALUE_HEADER_LEN, build_value_parts, emit_reads,
    make_record_number,
};

/// The name of the thread that serves a client's connections.
pub(crate) const IO_THREAD: &str = "client";
/// The base of record timestamps: 2026-01-01, in ms since the Unix epoch.
const BASE_TIMESTAMP_MS: i64 = 1_767_225_600_000;
/// The timeout for creating a topic.
const CREATE_TOPIC_TIMEOUT: Duration = Duration::from_secs(60);
/// During the read-back, a partition counts as unreadable if it returns nothing for this long.
pub(crate) const READ_BACK_TIMEOUT: Duration = Duration::from_secs(8);
/// The pause before a failed topic creation is retried.
const CREATE_TOPIC_BACKOFF: Duration = Duration::from_millis(100);
/// The minimum simulated time that a client spends per record, even if it never has to wait.
pub(crate) const MIN_TIME_PER_RECORD: Duration = Duration::from_micros(1);

host::settings! {
    /// How a record's partition is chosen.
    pub enum Partitioner { RoundRobin = "round_robin", Random = "drawn" }
    /// Which replicas must have a batch before it is acknowledged (Kafka's `acks`).
    pub enum Acks { None = "0", Leader = "1", All = "all" }
    /// Where in each partition a consumer starts to read if it has no committed offset.
    pub enum StartFrom { Start = "start", End = "end" }

    /// The parameters that all producer workloads share.
    pub struct CommonProducerParams {
        /// The number of client processes, each on its own host.
        clients: u64 = "1", "1..1000";
        /// The topic to write to. It is created with the given `partitions` and `replicas`.
        topic: Text = "load", "";
        /// The number of partitions of the topic.
        partitions: u64 = "3", "1..64";
        /// The topic's replication factor. 0 uses the brokers' default.
        replicas: u64 = "0", "0..16";
        /// The size of a value, or the minimum size if `value_max` is set.
        value: Size = "1KB", "16B..1MB";
        /// The maximum size of a value. Sizes are sampled uniformly from `value` to `value_max`.
        /// With 0, all values have size `value`.
        value_max: Size = "0B", "0B..1MB";
        /// The content of values: random bytes, a short repeating pattern, or JSON lines. This
        /// determines how well they compress.
        content: ValueContent = "random";
        /// How a record's partition is chosen: round-robin, or at random (`drawn`).
        partitioner: Partitioner = "round_robin";
        /// Which replicas must have a batch before it is acknowledged: none, the leader, or all
        /// in-sync replicas.
        acks: Acks = "all";
        /// Whether producers use a producer id and sequence numbers, so that no batch is appended
        /// twice.
        idempotent: bool = "off";
        /// The compression codec for batches.
        compression: Choice = "none", "none|gzip|snappy|lz4|zstd";
        /// How long a batch waits for more records.
        linger: Duration = "0ns", "0ns..10s";
        /// The maximum size of a batch, before compression.
        batch_size: Size = "16KiB", "64B..1MiB";
        /// The maximum number of records in a batch. 0 means as many as fit.
        records_per_batch: u64 = "0", "0..1000000";
        /// The maximum number of requests in flight on one connection.
        max_in_flight: u64 = "5", "1..1000";
        /// The maximum number of retries per batch.
        retries: u64 = "3", "0..2147483647";
        /// The pause before a batch is retried.
        retry_backoff: Duration = "100ms", "0ns..1min";
        /// How long a producer waits for a response before it closes the connection.
        request_timeout: Duration = "30s", "1ms..1h";
        /// The delivery timeout of a batch, including all retries.
        timeout: Duration = "30s", "1ms..1h";
        /// The maximum total size of buffered and in-flight records. A producer blocks when it is
        /// reached.
        buffer_memory: Size = "32MiB", "1KiB..4GiB";
        /// Whether a client's threads share a global interpreter lock, as in Python.
        interpreter: bool = "off";
        /// Each client starts after a random delay of at most this duration.
        stagger: Duration = "20ms", "0ns..1h";
    }
}

impl StartFrom {
    pub(crate) fn position(self) -> StartPosition {
        if self == StartFrom::End { StartPosition::End } else { StartPosition::Start }
    }
}

/// A workload's own parameters combined with the common ones, exposed as one flat list.
#[derive(Clone, Debug, Default)]
pub(crate) struct WithCommonParams<A> {
    pub(crate) specific: A,
    pub(crate) common: CommonProducerParams,
}

impl<A: Settings> Settings for WithCommonParams<A> {
    fn fields() -> Vec<SettingField> {
        let mut fields = CommonProducerParams::fields();
        fields.extend(A::fields());
        fields
    }

    fn set(&mut self, name: &str, text: &str) -> Result<(), Invalid> {
        match A::fields().iter().any(|f| f.name == name) {
            true => self.specific.set(name, text),
            false => self.common.set(name, text),
        }
    }

    fn get(&self, name: &str) -> Option<String> {
        self.common.get(name).or_else(|| self.specific.get(name))
    }
}

/// Checks that `name` is a valid topic name.
pub(crate) fn validate_topic_name(name: &str) -> Result<(), Invalid> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    if name.is_empty() || name.len() > 200 || !name.chars().all(is_allowed) || name.starts_with('.')
    {
        return Err(invalid!(
            "invalid topic name `{name}`; use 1 to 200 letters, digits, `.`, `_` or `-`, and do \
             not start with a dot"
        ));
    }
    Ok(())
}

impl CommonProducerParams {
    /// Checks the constraints that the range of a single parameter cannot express.
    pub(crate) fn validate(&self) -> Result<(), Invalid> {
        values::value_size_range(self.value, self.value_max)?;
        validate_topic_name(&self.topic.0)?;
        if self.idempotent && self.acks != Acks::All {
            return Err("idempotent producers need `acks = \"all\"`".into());
        }
        if self.idempotent && self.max_in_flight > 5 {
            return Err("idempotent producers need a `max_in_flight` of at most 5".into());
        }
        Ok(())
    }

    /// Returns `acks` as it is encoded in the Kafka protocol.
    pub(crate) fn wire_acks(&self) -> i16 {
        match self.acks {
            Acks::None => 0,
            Acks::Leader => 1,
            Acks::All => -1,
        }
    }

    /// Returns the minimum and maximum size of a value.
    pub(crate) fn value_size_range(&self) -> (u64, u64) {
        (self.value.0, self.value.0.max(self.value_max.0))
    }

    /// Returns the producer options for these parameters.
    pub(crate) fn producer_options(&self) -> ProducerOptions {
        ProducerOptions {
            acks: self.wire_acks(),
            linger: self.linger,
            batch_size: self.batch_size.0,
            batch_records: self.records_per_batch,
            max_in_flight: self.max_in_flight as usize,
            retries: self.retries,
            retry_backoff: self.retry_backoff,
            request_timeout: self.request_timeout,
            delivery_timeout: self.timeout,
            idempotent: self.idempotent,
            codec: Codec::named(self.compression.0).unwrap_or_default(),
            buffer_memory: self.buffer_memory.0,
            ..ProducerOptions::default()
        }
    }

    /// Returns the thread that runs a client's application code. With an interpreter lock it is
    /// separate from the I/O thread, because connections wait for brokers and not for the lock.
    pub(crate) fn application_thread(&self, client: &Client) -> Thread {
        client.host.thread(if self.interpreter { "interpreter" } else { IO_THREAD })
    }

    fn topic_partition(&self, partition: u32) -> PartitionId {
        PartitionId::new(&self.topic.0, partition)
    }

    /// Connects a client to the cluster, creates the topic, and waits until it exists.
    pub(crate) async fn connect_and_create_topic(&self, client: &Client) -> Cluster {
        let thread = client.host.thread(IO_THREAD);
        let cluster = Cluster::new(&client.host, &thread, &client.members, client.number);
        let topic = &self.topic.0;
        let partitions = self.partitions as u32;
        let replicas = if self.replicas == 0 { -1 } else { self.replicas as i16 };
        while cluster.create_topic(topic, partitions, replicas, CREATE_TOPIC_TIMEOUT).await.is_err()
        {
            // Too few brokers may be up yet.
            client.host.clock().sleep(CREATE_TOPIC_BACKOFF).await;
        }
        cluster.wait_for_partition_count(topic).await;
        cluster
    }
}

/// A producer, its lane index for each partition of the topic, and the source of its values.
#[derive(Clone)]
pub(crate) struct TopicProducer {
    pub(crate) producer: Arc<Producer>,
    pub(crate) lane_by_partition: Arc<Vec<usize>>,
    host: Host,
    writer_id: u64,
    content_kind: ValueContent,
    value_source_bytes: Bytes,
}

impl TopicProducer {
    /// Waits for buffer space and submits a value of `len` bytes to `partition`, modulo the topic's
    /// partition count. If `wants_outcome` is true, returns a receiver for the outcome of its batch.
    pub(crate) async fn submit_record(
        &self,
        partition: u64,
        len: u64,
        wants_outcome: bool,
    ) -> Option<oneshot::Receiver<BatchOutcome>> {
        let partition = partition as usize % self.lane_by_partition.len();
        let lane = self.lane_by_partition[partition];
        let reservation = self.producer.reserve_buffer(len).await;
        let time = record_timestamp_ms(self.host.now());
        let content_len = len - VALUE_HEADER_LEN;
        let value = |sequence| {
            let number = make_record_number(self.content_kind, partition as u32, sequence);
            build_value_parts(&self.value_source_bytes, self.writer_id, number, content_len)
        };
        if wants_outcome {
            return Some(self.producer.put_with_receiver(lane, reservation, time, value));
        }
        self.producer.put(lane, reservation, time, value);
        None
    }
}

impl CommonProducerParams {
    /// Creates producer number `producer` of a client that has `producers` in total.
    pub(crate) fn new_producer(
        &self,
        client: &Client,
        cluster: &Cluster,
        (producer, producers): (u64, u64),
        written: &SharedTopicWrites,
    ) -> TopicProducer {
        let thread = client.host.thread(IO_THREAD);
        self.new_producer_on_thread(
            (client, thread),
            cluster,
            (producer, producers),
            written,
            self.producer_options(),
        )
    }

    /// Creates a producer that runs on `thread` and uses `options`.
    pub(crate) fn new_producer_on_thread(
        &self,
        (client, thread): (&Client, Thread),
        cluster: &Cluster,
        (producer_index, producer_count): (u64, u64),
        written: &SharedTopicWrites,
        options: ProducerOptions,
    ) -> TopicProducer {
        let recorder = BatchRecorder {
            client: client.clone(),
            producer_index,
            producer_count,
            topic_writes: written.clone(),
            content_kind: self.content,
            acks: options.acks,
            idempotent: options.idempotent,
        };
        let writer_id = recorder.writer_id();
        let producer = Producer::new(&client.host, thread, cluster, options, Arc::new(recorder));
        // Another client may have created the topic with fewer partitions.
        let partitions = cluster.partition_count(&self.topic.0).unwrap_or(u32::MAX);
        let partition_ids =
            (0..partitions.min(self.partitions as u32)).map(|at| self.topic_partition(at));
        let lanes =
            partition_ids.map(|partition_id| producer.partition_index(&partition_id)).collect();
        TopicProducer {
            producer: Arc::new(producer),
            lane_by_partition: Arc::new(lanes),
            host: client.host.clone(),
            writer_id,
            content_kind: self.content,
            value_source_bytes: value_source_bytes(self.content),
        }
    }
}

/// Spawns each future as a task on `thread` and waits for all of them.
pub(crate) async fn spawn_and_join_all<F: Future<Output = ()> + Send + 'static>(
    thread: &Thread,
    task_name: &'static str,
    futures: impl Iterator<Item = F>,
) {
    spawn_and_join_each(task_name, futures.map(|future| (thread.clone(), future))).await;
}

/// Spawns each future as a task on the thread it is paired with, and waits for all of them.
pub(crate) async fn spawn_and_join_each<F: Future<Output = ()> + Send + 'static>(
    task_name: &'static str,
    futures: impl Iterator<Item = (Thread, F)>,
) {
    let (ended, mut all_ended) = mpsc::unbounded_channel::<()>();
    let mut tasks = CancelOnDrop(Vec::new());
    for (thread, future) in futures {
        let ended = ended.clone();
        tasks.0.push(thread.spawn(task_name, async move {
            future.await;
            drop(ended);
        }));
    }
    drop(ended);
    // Nothing is ever sent. The loop ends when the last task drops its sender.
    while all_ended.recv().await.is_some() {}
}

/// The per-run state of a producer workload.
pub(crate) struct ProducerLoad<A> {
    pub(crate) params: WithCommonParams<A>,
    pub(crate) write_tracker: SharedTopicWrites,
}

/// Builds a producer workload from its parameters.
pub(crate) fn producer_workload<A: Settings>(params: WithCommonParams<A>) -> impl Workload
where
    ProducerLoad<A>: WorkloadRun,
{
    let client_count = params.common.clients;
    let new_load = move || ProducerLoad {
        params: params.clone(),
        write_tracker: SharedTopicWrites::default(),
    };
    PerRunWorkload { client_count, new_load }
}

/// Returns the timestamp of a record submitted at `now`, in ms since the Unix epoch. It is
/// monotonic time added to a fixed date, so that a run's events do not depend on the real date.
fn record_timestamp_ms(now: Mono) -> i64 {
    BASE_TIMESTAMP_MS + (now.0 / 1_000_000) as i64
}

impl CommonProducerParams {
    /// Returns the reason why the producers tested nothing, if none of their records was
    /// acknowledged.
    pub(crate) fn untested_reason(&self, written: &SharedTopicWrites) -> Option<String> {
        let topic = &self.topic.0;
        let sent = written.sent_partition_mask.load(Ordering::Relaxed) != 0;
        if !sent && written.has_too_few_brokers.load(Ordering::Relaxed) {
            let replicas = self.replicas;
            return Some(format!(
                "the topic `{topic}` cannot be created: `replicas` ({replicas}) exceeds `cluster.hosts`"
            ));
        }
        let what = if sent { "acknowledged" } else { "sent; check that the nodes are brokers" };
        written
            .success_tracker
            .is_stuck_without_faults()
            .then(|| format!("no record for the topic `{topic}` was {what}"))
    }

    /// Registers the start of a producer's workload, for [`CommonProducerParams::untested_reason`]
    /// and for the topic's consumers.
    pub(crate) fn register_producer_start(&self, client: &Client, written: &SharedTopicWrites) {
        client.declare_produce_topic(&self.topic.0);
        written.success_tracker.record_client_start(client);
        let too_few = self.replicas > client.members.all.len() as u64;
        written.has_too_few_brokers.store(too_few, Ordering::Relaxed);
    }

    /// Reads back all partitions that the workload wrote to, concurrently. Each read gives up after
    /// `READ_BACK_TIMEOUT` without progress. Only the first client reads.
    pub(crate) async fn read_back(&self, client: &Client, written: &SharedTopicWrites) {
        if client.index > 0 {
            return;
        }
        let thread = client.host.thread(IO_THREAD);
        let cluster = Cluster::new(&client.host, &thread, &client.members, client.number);
        let written = written.sent_partition_mask.load(Ordering::Relaxed);
        let read_partition = |partition| {
            let consumer = Consumer::new(&client.host, &thread, &cluster, FetchOptions::default());
            let client = client.clone();
            let partition_id = self.topic_partition(partition);
            async move {
                let sink = |fetched: Fetched<'_>| emit_reads(&client, &fetched, true);
                match consumer.read_all(&partition_id, READ_BACK_TIMEOUT, sink).await {
                    Ok((start, end)) => {
                        client.host.emit(RecordEvent::ReadAll { place: partition_id, start, end });
                    }
                    Err(PartitionReadError::Late(_) | PartitionReadError::Damaged) => {
                        client.host.emit(RecordEvent::ReadAllFailed { place: partition_id });
                    }
                }
            }
        };
        let partitions = (0..64).filter(|at| written & 1 << at != 0);
        spawn_and_join_all(&thread, "read_back", partitions.map(read_partition)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_parameters_are_rejected() {
        let with = |key: &str, text: &str| {
            let mut common = CommonProducerParams::default();
            common.set(key, text).expect("the value is valid");
            common
        };
        assert!(CommonProducerParams::default().validate().is_ok());
        assert!(with("topic", "a b").validate().unwrap_err().contains("`a b`"));
        assert!(with("value_max", "100B").validate().unwrap_err().contains("value_max"));
        let mut common = with("idempotent", "on");
        assert!(common.validate().is_ok());
        common.acks = Acks::Leader;
        assert!(common.validate().unwrap_err().contains("acks"));
        let mut common = with("idempotent", "on");
        common.max_in_flight = 6;
        assert!(common.validate().unwrap_err().contains("max_in_flight"));
    }

    #[test]
    fn combined_parameters_have_no_duplicate_names() {
        for fields in [
            WithCommonParams::<crate::workloads::kafka_async::KafkaAsyncParams>::fields(),
            WithCommonParams::<crate::workloads::kafka_sync::SyncProducerParams>::fields(),
        ] {
            let mut names: Vec<&str> = fields.iter().map(|f| f.name).collect();
            names.sort_unstable();
            let all = names.len();
            names.dedup();
            assert_eq!(names.len(), all);
        }
    }
}
