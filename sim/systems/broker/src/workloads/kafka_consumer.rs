//! Clients that consume a topic while producers write to it. Each client long-polls all partitions,
//! starting at the earliest or the latest offset. A client checks nothing. It emits the records it
//! read and their offsets as events for the checks.
//!
//! A client runs until the load phase ends, or until it has read nothing for `quiet`. Only its
//! start time is random, and a plan that skips operations does not affect reads. Not modelled:
//! consumer groups and offset commits.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use broker::PartitionId;
use broker::client::{Cluster, Consumer, FetchOptions, StartPosition};
use broker::event::ConsumerEvent;
use generic_workloads::common::per_run::PerRunWorkload;
use generic_workloads::common::progress::AnySuccessTracker;
use generic_workloads::common::timing;
use host::settings::Text;
use host::unit::Size;
use seed::workload::{Client, ClientFuture, Workload, WorkloadRun};
use util::Invalid;

use crate::workloads::kafka::{self, StartFrom};
use crate::workloads::kafka_records;

host::settings! {
    /// The parameters of `kafka_consumer`.
    pub struct KafkaConsumerParams {
        /// The number of clients. Each one reads every record.
        clients: u64 = "1", "1..1000";
        /// The topic to read. If it does not exist, the first read creates it with the brokers'
        /// defaults.
        topic: Text = "load", "";
        /// The number of partitions to read.
        partitions: u64 = "3", "1..64";
        /// Where in each partition a client starts to read.
        from: StartFrom = "start";
        /// The maximum time that a fetch waits for records.
        wait: Duration = "500ms", "0ns..1min";
        /// The minimum number of bytes that a fetch waits for.
        min_bytes: Size = "1B", "1B..64MiB";
        /// The maximum number of bytes that a fetch returns.
        max_bytes: Size = "1MiB", "1KiB..64MiB";
        /// How long a client waits for a response, in addition to `wait`.
        request_timeout: Duration = "30s", "1ms..1h";
        /// A client stops after reading nothing for this long. With 0 it never stops early.
        quiet: Duration = "0ns", "0ns..1h";
        /// Each client starts after a random delay of at most this duration.
        stagger: Duration = "20ms", "0ns..1h";
    }
}

pub const WORKLOAD_DESCRIPTION: &str = "\
    Clients read a topic's partitions in order while producers write to them.";

pub fn make_workload(params: KafkaConsumerParams) -> Result<impl Workload, Invalid> {
    kafka::validate_topic_name(&params.topic.0)?;
    let client_count = params.clients;
    let new_load = move || KafkaConsumerLoad {
        params: params.clone(),
        success_tracker: AnySuccessTracker::default(),
    };
    Ok(PerRunWorkload { client_count, new_load })
}

struct KafkaConsumerLoad {
    params: KafkaConsumerParams,
    success_tracker: AnySuccessTracker,
}

impl KafkaConsumerLoad {
    fn start_positions(&self) -> Vec<(PartitionId, StartPosition)> {
        let begin = self.params.from.position();
        let start_of = |partition| (PartitionId::new(&self.params.topic.0, partition), begin);
        (0..self.params.partitions as u32).map(start_of).collect()
    }

    fn fetch_options(&self) -> FetchOptions {
        let KafkaConsumerParams { wait, request_timeout, .. } = self.params;
        let min_bytes = self.params.min_bytes.0;
        let max_bytes = self.params.max_bytes.0;
        FetchOptions { wait, min_bytes, max_bytes, request_timeout }
    }
}

impl WorkloadRun for KafkaConsumerLoad {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            self.success_tracker.record_client_start(&client);
            timing::stagger_start(&client, self.params.stagger).await;
            let clock = client.host.clock();
            let thread = client.host.thread(kafka::IO_THREAD);
            let cluster = Cluster::new(&client.host, &thread, &client.members, client.number);
            let consumer = Consumer::new(&client.host, &thread, &cluster, self.fetch_options());
            let records = Arc::new(AtomicU64::new(0));
            let task_client = client.clone();
            let read = records.clone();
            let load = self.clone();
            let positions = self.start_positions();
            client.host.emit(ConsumerEvent::Starts {
                group: "".into(),
                partitions: positions
                    .iter()
                    .map(|(partition_id, _)| partition_id.clone())
                    .collect(),
                skips_backlog: self.params.from == StartFrom::End,
                is_static: false,
            });
            let follow = consumer.consume_continuously(positions, move |fetched| {
                load.success_tracker.record_outcome(!fetched.records.is_empty());
                read.fetch_add(fetched.records.len() as u64, Ordering::Relaxed);
                kafka_records::emit_reads(&task_client, &fetched, false);
            });
            if self.params.quiet.is_zero() {
                return follow.await;
            }
            let mut follow = std::pin::pin!(follow);
            let mut before = None;
            while before != Some(records.load(Ordering::Relaxed)) {
                before = Some(records.load(Ordering::Relaxed));
                clock.timeout(self.params.quiet, follow.as_mut()).await;
            }
            client.host.emit(ConsumerEvent::Stops { session_ns: 0, is_silent: false });
        })
    }

    fn read_back(self: Arc<Self>, _: Client) -> ClientFuture {
        Box::pin(async {})
    }

    fn untested(&self) -> Option<String> {
        let why = self.success_tracker.nothing_read_reason(&self.params.topic.0)?;
        Some(format!("`kafka_consumer` {why}"))
    }
}
