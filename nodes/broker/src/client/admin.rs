//! Administration of consumer groups and topics, as with Kafka's AdminClient. Each call looks up
//! the coordinator, which is also the controller, and sends its request once. Nothing is cached.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::{
    DeleteGroupsRequest, DeleteRecordsRequest, DeleteTopicsRequest, DescribeGroupsRequest, GroupId,
    ListGroupsRequest, OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest,
};
use kafka_protocol::protocol::Request;

use super::requests::{self, LATEST_TIMESTAMP, to_millis_i32, with_partition_ids};
use super::{Cluster, groups};
use crate::PartitionId;
use crate::batch::{BatchBuilder, Codec};
use crate::channel::BrokerChannel;
use crate::wire::{str_bytes, topic_name};

/// Why an admin request failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdminError {
    /// The request was not sent, because no coordinator could be reached.
    Unsent,
    /// The request was sent, and there was no valid response in time.
    NoResponse,
    /// The response had this Kafka error code.
    Code(i16),
}

/// A committed offset with the fields that Kafka stores beside it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetAndMetadata {
    /// The offset of the next record to consume.
    pub offset: i64,
    /// The leader epoch of the last consumed record, or -1.
    pub leader_epoch: i32,
    /// Any text.
    pub metadata: String,
}

impl OffsetAndMetadata {
    /// Creates the value of an offset commit.
    pub fn new(offset: i64, leader_epoch: i32, metadata: String) -> OffsetAndMetadata {
        OffsetAndMetadata { offset, leader_epoch, metadata }
    }
}

/// The results of ListGroups and DescribeGroups for one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupDescription {
    /// The state that ListGroups reports, or `None` if it omits the group.
    pub listed_state: Option<String>,
    /// The state that DescribeGroups reports, such as `Stable`.
    pub state: String,
    /// The assignment of each member.
    pub assignments: Vec<Vec<PartitionId>>,
}

/// An admin client. Its requests about groups and offsets apply to one consumer group.
pub struct AdminClient {
    cluster: Cluster,
    group: Arc<str>,
    timeout: Duration,
}

impl AdminClient {
    /// Creates a client whose lookups and requests may each take `timeout`.
    pub fn new(cluster: &Cluster, group: &str, timeout: Duration) -> AdminClient {
        AdminClient { cluster: cluster.clone(), group: group.into(), timeout }
    }

    /// Commits an offset without being a member, which requires the group to be empty.
    pub async fn commit_offset(
        &self,
        partition_id: &PartitionId,
        committed: &OffsetAndMetadata,
    ) -> Result<(), AdminError> {
        let partition = OffsetCommitRequestPartition::default()
            .with_partition_index(partition_id.partition as i32)
            .with_committed_offset(committed.offset)
            .with_committed_leader_epoch(committed.leader_epoch)
            .with_committed_metadata(Some(str_bytes(&committed.metadata)));
        let topic = OffsetCommitRequestTopic::default()
            .with_name(topic_name(&partition_id.topic))
            .with_partitions(vec![partition]);
        let request = OffsetCommitRequest::default()
            .with_group_id(self.group_id())
            .with_generation_id_or_member_epoch(-1)
            .with_topics(vec![topic]);
        let response = self.call_coordinator(7, &request).await?;
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        check_code(partitions.next().ok_or(AdminError::NoResponse)?.error_code)
    }

    /// Returns all committed offsets of the group.
    pub async fn offsets(&self) -> Result<Vec<(PartitionId, OffsetAndMetadata)>, AdminError> {
        let request =
            OffsetFetchRequest::default().with_group_id(self.group_id()).with_topics(None);
        let response = self.call_coordinator(5, &request).await?;
        check_code(response.error_code)?;
        let topics = response.topics.into_iter();
        let partitions =
            topics.flat_map(|t| with_partition_ids(&t.name, t.partitions, |p| p.partition_index));
        let offsets = partitions.map(|(partition_id, partition)| {
            check_code(partition.error_code)?;
            let committed = OffsetAndMetadata {
                offset: partition.committed_offset,
                leader_epoch: partition.committed_leader_epoch,
                metadata: partition.metadata.unwrap_or_default().to_string(),
            };
            Ok((partition_id, committed))
        });
        offsets.collect()
    }

    /// Deletes the group's committed offset of one partition.
    pub async fn delete_offset(&self, partition_id: &PartitionId) -> Result<(), AdminError> {
        let partition = OffsetDeleteRequestPartition::default()
            .with_partition_index(partition_id.partition as i32);
        let topic = OffsetDeleteRequestTopic::default()
            .with_name(topic_name(&partition_id.topic))
            .with_partitions(vec![partition]);
        let request =
            OffsetDeleteRequest::default().with_group_id(self.group_id()).with_topics(vec![topic]);
        let response = self.call_coordinator(0, &request).await?;
        check_code(response.error_code)?;
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        check_code(partitions.next().ok_or(AdminError::NoResponse)?.error_code)
    }

    /// Deletes the group and its offsets.
    pub async fn delete_group(&self) -> Result<(), AdminError> {
        let request = DeleteGroupsRequest::default().with_groups_names(vec![self.group_id()]);
        let response = self.call_coordinator(2, &request).await?;
        check_code(response.results.first().ok_or(AdminError::NoResponse)?.error_code)
    }

    /// Deletes a topic, and with it every group's offsets in that topic.
    pub async fn delete_topic(&self, topic: &str) -> Result<(), AdminError> {
        let request = DeleteTopicsRequest::default()
            .with_topic_names(vec![topic_name(topic)])
            .with_timeout_ms(to_millis_i32(self.timeout));
        let response = self.call_coordinator(5, &request).await?;
        check_code(response.responses.first().ok_or(AdminError::NoResponse)?.error_code)
    }

    /// Deletes all but the last `keep` records of a partition, and waits until no replica that could
    /// become leader has them.
    pub async fn delete_records(
        &self,
        partition_id: &PartitionId,
        keep: i64,
    ) -> Result<(), AdminError> {
        let leader = self.connect_to_leader(partition_id).await?;
        let latest = vec![(partition_id.clone(), LATEST_TIMESTAMP)];
        let listed = self.within_timeout(requests::list_offsets(leader.clone(), latest)).await?;
        let (_, code, end) = listed.first().ok_or(AdminError::NoResponse)?;
        check_code(*code)?;
        let partition = DeleteRecordsPartition::default()
            .with_partition_index(partition_id.partition as i32)
            .with_offset((end - keep).max(0));
        let topic = DeleteRecordsTopic::default()
            .with_name(topic_name(&partition_id.topic))
            .with_partitions(vec![partition]);
        let request = DeleteRecordsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(to_millis_i32(self.timeout));
        let response = self.within_timeout(leader.call(2, &request)).await?;
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        check_code(partitions.next().ok_or(AdminError::NoResponse)?.error_code)
    }

    /// Sends one record with acks=0, so that a topic has data when it is deleted.
    pub async fn send_record(
        &self,
        partition_id: &PartitionId,
        value: &[u8],
    ) -> Result<(), AdminError> {
        let mut batch = BatchBuilder::new(Codec::None, value.len());
        batch.push(0, None, Some(&[value]));
        let batches = vec![(partition_id.clone(), batch.finish(None))];
        let leader = self.connect_to_leader(partition_id).await?;
        self.within_timeout(requests::produce_without_acks(&leader, batches)).await
    }

    /// Sends ListGroups and then DescribeGroups.
    pub async fn describe(&self) -> Result<GroupDescription, AdminError> {
        let describe = DescribeGroupsRequest::default().with_groups(vec![self.group_id()]);
        let channel = self.connect_to_coordinator().await?;
        let listed = self.within_timeout(channel.call(4, &ListGroupsRequest::default())).await?;
        let described = self.within_timeout(channel.call(5, &describe)).await?;
        check_code(listed.error_code)?;
        let listed = listed.groups.iter().find(|group| group.group_id == self.group_id());
        let described = described.groups.into_iter().next().ok_or(AdminError::NoResponse)?;
        check_code(described.error_code)?;
        let members = described.members.into_iter();
        let assignments = members.map(|member| groups::decode_assignment(member.member_assignment));
        Ok(GroupDescription {
            listed_state: listed.map(|group| group.group_state.to_string()),
            state: described.group_state.to_string(),
            assignments: assignments.collect::<Result<_, _>>().or(Err(AdminError::NoResponse))?,
        })
    }

    pub(super) async fn call_coordinator<R: Request>(
        &self,
        version: i16,
        request: &R,
    ) -> Result<R::Response, AdminError> {
        let channel = self.connect_to_coordinator().await?;
        self.within_timeout(channel.call(version, request)).await
    }

    pub(super) fn client_host(&self) -> &host::Host {
        self.cluster.client_host()
    }

    pub(super) fn group_id(&self) -> GroupId {
        GroupId(str_bytes(&self.group))
    }

    async fn connect_to_coordinator(&self) -> Result<BrokerChannel, AdminError> {
        let connect = self.cluster.connect_to_coordinator(&self.group);
        let channel = self.cluster.client_host().clock().timeout(self.timeout, connect).await;
        channel.flatten().ok_or(AdminError::Unsent)
    }

    /// Connects to the broker that the controller names as the partition's leader.
    async fn connect_to_leader(
        &self,
        partition_id: &PartitionId,
    ) -> Result<BrokerChannel, AdminError> {
        let controller = self.connect_to_coordinator().await?;
        let request = requests::request_metadata(controller, vec![partition_id.topic.clone()]);
        let metadata = self.within_timeout(request).await.or(Err(AdminError::Unsent))?;
        let leaders = metadata.leaders.get(&partition_id.topic);
        let leader = leaders.and_then(|leaders| *leaders.get(partition_id.partition as usize)?);
        let addr = leader.and_then(|id| metadata.brokers.get(&id)).ok_or(AdminError::Unsent)?;
        let host = self.cluster.client_host();
        let connect =
            BrokerChannel::connect(host, self.cluster.thread(), addr, host.name(), self.timeout);
        connect.await.or(Err(AdminError::Unsent))
    }

    async fn within_timeout<T>(
        &self,
        request: impl Future<Output = std::io::Result<T>>,
    ) -> Result<T, AdminError> {
        let response = self.cluster.client_host().clock().timeout(self.timeout, request).await;
        response.and_then(Result::ok).ok_or(AdminError::NoResponse)
    }
}

pub(super) fn check_code(code: i16) -> Result<(), AdminError> {
    if code == 0 { Ok(()) } else { Err(AdminError::Code(code)) }
}
