//! Admin clients. Each has a consumer group without members, and a topic. It commits, fetches and
//! deletes the group's offsets, deletes the group, and writes to, deletes and recreates the topic.
//! Each committed offset is recorded as a key, so `linearizable` checks the responses.
//!
//! A client also describes the groups in `describes`, and with `min_session` takes new groups through
//! their whole life. `groups_stable` checks those responses. It deletes old records of the topic in
//! `trims`. Random choices are keyed by client and step.

use std::sync::Arc;
use std::time::Duration;

use broker::PartitionId;
use broker::client::{AdminClient, AdminError, Cluster, GroupProbe, OffsetAndMetadata};
use broker::event::ConsumerEvent;
use generic_workloads::common::per_run::PerRunWorkload;
use generic_workloads::common::progress::AnySuccessTracker;
use generic_workloads::common::timing;
use generic_workloads::common::values::make_value_id;
use host::Rng;
use host::settings::Text;
use host::unit::DurationRange;
use record::event::OpOutcome;
use seed::workload::{Client, ClientFuture, Workload, WorkloadRun};
use util::Invalid;

use crate::workloads::kafka;

/// The number of partitions of each client's topic.
const PARTITION_COUNT: u32 = 2;
/// How many of the newest records remain after DeleteRecords.
const RECORDS_KEPT: i64 = 10;
/// The value that `linearizable` shows as `damaged`.
const DAMAGED_VALUE: u64 = u64::MAX;
/// How often a client tries to fetch its offsets after the final fault.
const READ_BACK_ATTEMPTS: u32 = 20;
/// The pause after a failed attempt to create the topic or to read back.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
const UNKNOWN_TOPIC_OR_PARTITION: AdminError = AdminError::Code(3);
const GROUP_ID_NOT_FOUND: AdminError = AdminError::Code(69);

host::settings! {
    /// The parameters of `kafka_admin`.
    pub struct KafkaAdminParams {
        /// The number of clients.
        clients: u64 = "1", "1..100";
        /// The consumer groups to describe, separated by spaces.
        describes: Text = "", "";
        /// A topic in whose first partition the clients delete old records, if any.
        trims: Text = "", "";
        /// If set, the clients also join, leave and delete new groups, and send them invalid
        /// requests. The brokers must accept sessions from this to 20 times this, and their
        /// `group_initial_delay` must be below `request_timeout`.
        min_session: Duration = "0ns", "0ns..1h";
        /// The pause after each request.
        think: DurationRange = "50ms..200ms", "1ms..1h";
        /// How long a client waits for a response.
        request_timeout: Duration = "1s", "1ms..1h";
    }
}

pub const WORKLOAD_DESCRIPTION: &str = "\
    Admin clients commit, fetch and delete offsets, delete groups, topics and records, and describe \
    groups. Offsets must not expire, so the brokers' `offsets_retention` must outlast the run.";

pub fn make_workload(params: KafkaAdminParams) -> Result<impl Workload, Invalid> {
    let client_count = params.clients;
    let new_load = move || KafkaAdminLoad {
        params: params.clone(),
        success_tracker: AnySuccessTracker::default(),
    };
    Ok(PerRunWorkload { client_count, new_load })
}

struct KafkaAdminLoad {
    params: KafkaAdminParams,
    success_tracker: AnySuccessTracker,
}

/// The state of one running client.
struct AdminWorker<'a> {
    load: &'a KafkaAdminLoad,
    client: &'a Client,
    cluster: Cluster,
    admin: AdminClient,
    /// The name of the client's group and of its topic.
    name: String,
    /// Whether the topic is known to exist.
    has_topic: bool,
    /// Whether the last write was a successful commit, so that the group is known to exist.
    has_group: bool,
}

impl<'a> AdminWorker<'a> {
    fn new(load: &'a KafkaAdminLoad, client: &'a Client) -> AdminWorker<'a> {
        let thread = client.host.thread(kafka::IO_THREAD);
        let cluster = Cluster::new(&client.host, &thread, &client.members, client.number);
        let name = format!("admin{}", client.number);
        let admin = AdminClient::new(&cluster, &name, load.params.request_timeout);
        AdminWorker { load, client, cluster, admin, name, has_topic: false, has_group: false }
    }

    fn partition_ids(&self) -> Vec<PartitionId> {
        (0..PARTITION_COUNT).map(|partition| PartitionId::new(&self.name, partition)).collect()
    }

    async fn create_topic_if_missing(&mut self) {
        let timeout = self.load.params.request_timeout;
        let replicas = self.client.members.all.len().min(2) as i16;
        while !self.has_topic {
            let created = self.cluster.create_topic(&self.name, PARTITION_COUNT, replicas, timeout);
            self.has_topic = created.await.is_ok();
            if !self.has_topic {
                self.client.host.clock().sleep(RETRY_BACKOFF).await;
            }
        }
    }

    /// Sends one random request. It uses the operation numbers from `op` on, one for each key.
    async fn run_step(&mut self, op: u64, rng: &mut Rng) {
        let all = self.partition_ids();
        let one = [all[rng.below(all.len() as u64) as usize].clone()];
        let result = match rng.below(28) {
            0..5 => return self.fetch_offsets(op).await,
            5..9 => return self.describe_group(op, rng).await,
            9..11 if self.has_group => {
                self.record_delete(op, &one, self.admin.delete_offset(&one[0])).await
            }
            11 if self.has_group => self.record_delete(op, &all, self.admin.delete_group()).await,
            12..14 => {
                self.has_topic = false;
                self.record_delete(op, &all, self.admin.delete_topic(&self.name)).await
            }
            14 => return self.delete_records(op).await,
            15..19 => {
                // This is not an operation of the history, because acks=0 promises nothing.
                let _ = self.admin.send_record(&one[0], &op.to_le_bytes()).await;
                return;
            }
            19..22 => return self.probe_new_group(op, rng).await,
            _ => return self.commit_offset(op, &one[0]).await,
        };
        self.has_group = false;
        self.has_topic &= result != Err(UNKNOWN_TOPIC_OR_PARTITION);
    }

    async fn commit_offset(&mut self, op: u64, partition_id: &PartitionId) {
        let value = make_value_id(self.client.number, op);
        self.client.record_invocation(op, "put", &key_of(partition_id), value);
        let result = self.admin.commit_offset(partition_id, &encode_value(value)).await;
        self.record_return(op, result, value);
        self.has_group = result.is_ok();
        self.has_topic &= result != Err(UNKNOWN_TOPIC_OR_PARTITION);
    }

    /// Records `request` as one delete for each of `partition_ids`.
    async fn record_delete(
        &self,
        first_op: u64,
        partition_ids: &[PartitionId],
        request: impl Future<Output = Result<(), AdminError>>,
    ) -> Result<(), AdminError> {
        let ops = first_op..first_op + partition_ids.len() as u64;
        for (op, partition_id) in ops.clone().zip(partition_ids) {
            self.client.record_invocation(op, "delete", &key_of(partition_id), 0);
        }
        let result = request.await;
        ops.for_each(|op| self.record_return(op, result, 0));
        result
    }

    async fn fetch_offsets(&self, op: u64) {
        self.client.record_invocation(op, "get", &format!("offsets of {}", self.name), 0);
        let values = self.committed_values().await;
        for (key, found) in values.iter().flatten() {
            self.client.record_read(op, key, *found);
        }
        self.record_read_return(op, values.is_ok());
    }

    /// Returns each key with its version, which is always 0, and its value.
    async fn committed_values(&self) -> Result<Vec<(String, Option<(u64, u64)>)>, AdminError> {
        let offsets = self.admin.offsets().await?;
        let key_and_value = |partition_id: PartitionId| {
            let committed = offsets.iter().find(|(known, _)| *known == partition_id);
            (key_of(&partition_id), committed.map(|(_, committed)| (0, decode_value(committed))))
        };
        Ok(self.partition_ids().into_iter().map(key_and_value).collect())
    }

    async fn describe_group(&self, op: u64, rng: &mut Rng) {
        let groups: Vec<&str> = self.load.params.describes.0.split_whitespace().collect();
        let Some(group) = groups.get(rng.below(groups.len().max(1) as u64) as usize) else {
            return;
        };
        self.client.record_invocation(op, "describe", group, 0);
        let admin = AdminClient::new(&self.cluster, group, self.load.params.request_timeout);
        let result = admin.describe().await;
        if let Ok(description) = &result {
            let mut assigned = description.assignments.concat();
            assigned.sort();
            let is_listed_as_stable = description.listed_state.as_deref() == Some("Stable");
            self.client.host.emit(ConsumerEvent::GroupDescribed {
                group: (*group).into(),
                is_stable: is_listed_as_stable && description.state == "Stable",
                members: description.assignments.len() as u64,
                assigned,
            });
        }
        self.record_read_return(op, result.is_ok());
    }

    async fn probe_new_group(&self, op: u64, rng: &mut Rng) {
        let KafkaAdminParams { min_session, request_timeout, .. } = self.load.params;
        if min_session.is_zero() {
            return;
        }
        let join_version = rng.below(GroupProbe::MAX_JOIN_VERSION as u64 + 1) as i16;
        let probe = GroupProbe::new(PartitionId::new(&self.name, 0), min_session, join_version);
        let group = format!("{}-{op}", self.name);
        let admin = AdminClient::new(&self.cluster, &group, request_timeout);
        match probe.run(&admin).await {
            Ok(()) => self.client.host.emit(ConsumerEvent::ProbePassed { group: group.into() }),
            Err(mismatch) => self.client.host.emit(mismatch),
        }
    }

    async fn delete_records(&self, op: u64) {
        let topic = &self.load.params.trims.0;
        if topic.is_empty() {
            return;
        }
        let partition_id = PartitionId::new(topic, 0);
        self.client.record_invocation(op, "delete_records", &partition_id.to_string(), 0);
        let result = self.admin.delete_records(&partition_id, RECORDS_KEPT).await;
        self.record_return(op, result, 0);
    }

    fn record_read_return(&self, op: u64, succeeded: bool) {
        let outcome = if succeeded { OpOutcome::Ok } else { OpOutcome::Fail };
        self.client.record_return(op, outcome, 0, 0);
    }

    /// Records the result of a write. After most errors the write may still take effect.
    fn record_return(&self, op: u64, result: Result<(), AdminError>, value: u64) {
        let outcome = match result {
            Ok(()) => OpOutcome::Ok,
            Err(AdminError::Unsent | UNKNOWN_TOPIC_OR_PARTITION | GROUP_ID_NOT_FOUND) => {
                OpOutcome::Fail
            }
            Err(_) => OpOutcome::Unknown,
        };
        self.load.success_tracker.record_outcome(outcome == OpOutcome::Ok);
        self.client.record_return(op, outcome, 0, value);
    }
}

fn key_of(partition_id: &PartitionId) -> String {
    format!("committed offset of {partition_id}")
}

/// Stores `value` in every field of a commit, so that the loss of any field is detected.
fn encode_value(value: u64) -> OffsetAndMetadata {
    OffsetAndMetadata::new(value as i64, i32::from(value as u16), value.to_string())
}

fn decode_value(committed: &OffsetAndMetadata) -> u64 {
    let value = committed.offset as u64;
    if *committed == encode_value(value) { value } else { DAMAGED_VALUE }
}

impl WorkloadRun for KafkaAdminLoad {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            self.success_tracker.record_client_start(&client);
            let mut worker = AdminWorker::new(&self, &client);
            for op in (0..).step_by(PARTITION_COUNT as usize) {
                let mut rng = client.host.rng("load", op);
                let pause = timing::sample_duration(self.params.think, &mut rng);
                if !client.skips_op(op) {
                    worker.create_topic_if_missing().await;
                    worker.run_step(op, &mut rng).await;
                }
                client.host.clock().sleep(pause).await;
            }
        })
    }

    fn read_back(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let worker = AdminWorker::new(&self, &client);
            for _ in 0..READ_BACK_ATTEMPTS {
                if let Ok(values) = worker.committed_values().await {
                    return values
                        .iter()
                        .for_each(|(key, found)| client.record_read_back(key, *found));
                }
                client.host.clock().sleep(RETRY_BACKOFF).await;
            }
            for partition_id in worker.partition_ids() {
                client.record_failed_read_back(&key_of(&partition_id));
            }
        })
    }

    fn read_back_timeout(&self) -> Duration {
        (self.params.request_timeout * 2 + RETRY_BACKOFF) * READ_BACK_ATTEMPTS
    }

    fn untested(&self) -> Option<String> {
        if self.success_tracker.is_stuck_without_faults() {
            return Some("no write of `kafka_admin` succeeded".into());
        }
        let topic = &self.params.trims.0;
        let reason = self.success_tracker.unwritten_topic_reason(topic);
        let reason = reason.filter(|_| !topic.is_empty())?;
        Some(format!("`kafka_admin` has no records to delete in the topic `{topic}`: {reason}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_is_damaged_if_any_field_differs() {
        let value = make_value_id(3, 70_000);
        assert_eq!(decode_value(&encode_value(value)), value);
        let changes: [fn(&mut OffsetAndMetadata); 3] =
            [|c| c.offset += 1, |c| c.leader_epoch -= 1, |c| c.metadata.clear()];
        for change in changes {
            let mut committed = encode_value(value);
            change(&mut committed);
            assert_eq!(decode_value(&committed), DAMAGED_VALUE);
        }
    }
}
