//! A consumer group. Each member is assigned some of the topic's partitions, processes the records
//! it reads, and commits its offsets. Members join one after another, stay for a while, leave and
//! rejoin. Some process records slowly. Some stall for longer than the session timeout, so the
//! group rebalances without them and they resume with a stale assignment.
//!
//! Random choices are keyed by client and batch. After the final power loss, the first client
//! fetches the group's committed offsets. Not modelled: members that subscribe to different topics.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use broker::PartitionId;
use broker::client::{Cluster, FetchOptions, Fetched, GroupMemberConfig, Member, ProcessingTime};
use broker::event::GroupEvent;
use generic_workloads::common::per_run::PerRunWorkload;
use generic_workloads::common::progress::AnySuccessTracker;
use generic_workloads::common::timing;
use host::Mono;
use host::settings::Text;
use host::unit::{DurationRange, Ratio, Size};
use seed::workload::{Client, ClientFuture, Workload, WorkloadRun};
use util::Invalid;

use crate::workloads::kafka::{self, StartFrom};
use crate::workloads::kafka_records;

/// The timeout for fetching the committed offsets after the final power loss.
const READ_BACK_TIMEOUT: Duration = Duration::from_secs(8);

host::settings! {
    /// The rebalance protocol.
    pub enum RebalanceProtocol { Eager = "eager", Cooperative = "cooperative" }

    /// The parameters of `kafka_group`.
    pub struct KafkaGroupParams {
        /// The number of group members.
        clients: u64 = "3", "1..1000";
        /// The group id.
        group: Text = "readers", "";
        /// The topic to read. This workload does not create it.
        topic: Text = "load", "";
        /// The number of partitions of the topic.
        partitions: u64 = "3", "1..1000";
        /// The rebalance protocol. With `eager`, members revoke all partitions before a rebalance.
        /// With `cooperative`, they continue to read the partitions they keep.
        rebalance: RebalanceProtocol = "eager";
        /// Whether members use static membership (KIP-345), which lets them rejoin without a
        /// rebalance.
        named: bool = "off";
        /// The session timeout: how long a member may go without a heartbeat.
        session: Duration = "45s", "1ms..1h";
        /// How long a member may take to rejoin during a rebalance.
        rebalance_timeout: Duration = "5min", "1ms..1h";
        /// The interval between a member's heartbeats.
        heartbeat: Duration = "3s", "1ms..1h";
        /// The interval between offset commits. With 0, a member commits each time it has processed
        /// records.
        commit_every: Duration = "5s", "0ns..1h";
        /// Where the group starts to read if it has no committed offset.
        from: StartFrom = "start";
        /// How long a member takes to process the records of one fetch.
        work: DurationRange = "0ns", "0ns..1h";
        /// The percentage of fetches on which a member stalls. A stalled member sends no
        /// heartbeats.
        stalls: Ratio = "0%", "0%..100%";
        /// How long a stall lasts.
        stall: DurationRange = "1s", "0ns..1h";
        /// How long a member stays in the group before it leaves. With 0 it stays until the end.
        stays: DurationRange = "0ns", "0ns..1h";
        /// Whether a departing member sends LeaveGroup. If off, it disappears silently.
        leaves: bool = "on";
        /// How long a member stays away before it rejoins.
        away: DurationRange = "100ms", "0ns..1h";
        /// The time from the start of the load phase after which members no longer leave or stall.
        /// With 0 they never stop doing so.
        calm_after: Duration = "0ns", "0ns..1d";
        /// The maximum time that a fetch waits for records.
        wait: Duration = "100ms", "0ns..1min";
        /// The maximum number of bytes that a fetch returns.
        max_bytes: Size = "1MiB", "1KiB..64MiB";
        /// How long a member waits for a response, in addition to `wait`.
        request_timeout: Duration = "30s", "1ms..1h";
        /// Each member starts after a random delay of at most this duration.
        stagger: Duration = "20ms", "0ns..1h";
    }
}

pub const WORKLOAD_DESCRIPTION: &str =
    "Consumers read a topic as a group. Members join, leave, commit offsets and stall.";

pub fn make_workload(params: KafkaGroupParams) -> Result<impl Workload, Invalid> {
    kafka::validate_topic_name(&params.topic.0)?;
    if params.heartbeat >= params.session {
        return Err("`heartbeat` must be shorter than `session`".into());
    }
    let client_count = params.clients;
    Ok(PerRunWorkload {
        client_count,
        new_load: move || KafkaGroupLoad { params: params.clone(), ..KafkaGroupLoad::default() },
    })
}

#[derive(Default)]
struct KafkaGroupLoad {
    params: KafkaGroupParams,
    /// The topic's partition count, or 0 until a member has looked it up.
    partition_count: AtomicU32,
    success_tracker: AnySuccessTracker,
}

impl KafkaGroupLoad {
    fn member_config(&self, client: &Client) -> GroupMemberConfig {
        let KafkaGroupParams { session, rebalance_timeout, heartbeat, commit_every, .. } =
            self.params;
        let KafkaGroupParams { wait, request_timeout, max_bytes, .. } = self.params;
        GroupMemberConfig {
            group: self.params.group.0.as_str().into(),
            topics: vec![self.params.topic.0.as_str().into()],
            instance: self.params.named.then(|| format!("member-{}", client.index)),
            cooperative: self.params.rebalance == RebalanceProtocol::Cooperative,
            session,
            rebalance: rebalance_timeout,
            heartbeat,
            leaves: self.params.leaves,
            commit_every,
            begin: self.params.from.position(),
            patience: FetchOptions { wait, min_bytes: 1, max_bytes: max_bytes.0, request_timeout },
        }
    }

    /// Whether `calm_after` has elapsed since `began`, so that members no longer leave or stall.
    fn has_churn_ended(&self, client: &Client, began: Mono) -> bool {
        let after = self.params.calm_after;
        !after.is_zero() && client.host.now().since(began) > after
    }

    /// Samples the processing time and stall time for batch number `batch`.
    fn sample_processing_time(&self, client: &Client, began: Mono, batch: u64) -> ProcessingTime {
        let mut rng = client.host.rng("group_work", batch);
        let works = timing::sample_duration(self.params.work, &mut rng);
        let stalls = rng.chance(self.params.stalls.0) && !self.has_churn_ended(client, began);
        let stall = stalls.then(|| timing::sample_duration(self.params.stall, &mut rng));
        ProcessingTime { works, stands: stall.unwrap_or_default() }
    }
}

impl WorkloadRun for KafkaGroupLoad {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let clock = client.host.clock();
            let began = clock.now();
            self.success_tracker.record_client_start(&client);
            timing::stagger_start(&client, self.params.stagger).await;
            let thread = client.host.thread(kafka::IO_THREAD);
            let cluster = Cluster::new(&client.host, &thread, &client.members, client.number);
            let partitions = cluster.wait_for_partition_count(&self.params.topic.0).await;
            self.partition_count.fetch_max(partitions, Ordering::Relaxed);
            let mut member =
                Member::new(&client.host, &thread, &cluster, self.member_config(&client));
            let batches = AtomicU64::new(0);
            for incarnation in 0..u64::MAX {
                let mut rng = client.host.rng("group_life", incarnation);
                let stays = timing::sample_duration(self.params.stays, &mut rng);
                let stays = if stays.is_zero() || self.has_churn_ended(&client, began) {
                    Duration::MAX
                } else {
                    stays
                };
                let process = |fetched: &Fetched<'_>| {
                    self.success_tracker.record_outcome(!fetched.records.is_empty());
                    kafka_records::emit_reads(&client, fetched, false);
                    self.sample_processing_time(
                        &client,
                        began,
                        batches.fetch_add(1, Ordering::Relaxed),
                    )
                };
                member.consume_until(clock.now() + stays, process).await;
                clock.sleep(timing::sample_duration(self.params.away, &mut rng)).await;
            }
        })
    }

    fn read_back(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            if client.index > 0 {
                return;
            }
            let thread = client.host.thread(kafka::IO_THREAD);
            let cluster = Cluster::new(&client.host, &thread, &client.members, client.number);
            let group: Arc<str> = self.params.group.0.as_str().into();
            let partition_id = |partition| PartitionId::new(&self.params.topic.0, partition);
            // Members commit offsets for all partitions of the topic, regardless of `partitions`.
            let partitions =
                self.partition_count.load(Ordering::Relaxed).max(self.params.partitions as u32);
            let partition_ids: Vec<PartitionId> = (0..partitions).map(partition_id).collect();
            for partition_id in &partition_ids {
                client
                    .host
                    .emit(GroupEvent::Asks { place: partition_id.clone(), group: group.clone() });
            }
            let committed = cluster.committed(&group, &partition_ids, READ_BACK_TIMEOUT).await;
            match committed {
                Some(committed) => committed.into_iter().for_each(|(partition_id, offset)| {
                    client.host.emit(GroupEvent::Found {
                        place: partition_id,
                        group: group.clone(),
                        offset,
                    });
                }),
                None => partition_ids.into_iter().for_each(|partition_id| {
                    client
                        .host
                        .emit(GroupEvent::Unread { place: partition_id, group: group.clone() });
                }),
            }
        })
    }

    fn read_back_timeout(&self) -> Duration {
        READ_BACK_TIMEOUT
    }

    fn untested(&self) -> Option<String> {
        let why = self.success_tracker.nothing_read_reason(&self.params.topic.0)?;
        Some(format!("the group `{}` {why}", self.params.group.0))
    }
}
