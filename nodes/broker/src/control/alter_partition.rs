//! Requests from a partition leader to the controller: changing the ISR, and recording high
//! watermarks in the metadata. Both use Kafka's AlterPartition request, which is retried until the
//! controller responds. The response carries the resulting partition state.
//!
//! There is no timeout. A caller that stops waiting drops the future. The change may still be
//! applied, and then shows up in the image.

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::AlterPartitionRequest;
use kafka_protocol::messages::alter_partition_request::{PartitionData, TopicData};
use kafka_protocol::messages::alter_partition_response::PartitionData as PartitionResult;

use super::ControlPlane;
use super::peers::{ControllerRequest, ControllerResponse, WATERMARK_TAG};
use super::topics::topic_uuid;
use crate::place::PartitionId;

/// The Kafka error code with which the controller rejected an AlterPartition request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AlterPartitionError(pub(crate) i16);

impl ControlPlane {
    /// Requests a new ISR for a partition that this broker leads. Returns the resulting ISR and
    /// partition epoch. Waits indefinitely if there is no controller.
    pub(crate) async fn request_isr_change(
        &self,
        partition_id: &PartitionId,
        leader_epoch: i32,
        partition_epoch: i32,
        isr: &[i32],
    ) -> Result<(Vec<i32>, i32), AlterPartitionError> {
        let change = PartitionData::default()
            .with_partition_index(partition_id.partition as i32)
            .with_leader_epoch(leader_epoch)
            .with_partition_epoch(partition_epoch)
            .with_new_isr(isr.iter().map(|replica| (*replica).into()).collect());
        let mut granted = self.send_alter_partition(vec![(partition_id.clone(), change)]).await?;
        let unknown = AlterPartitionError(ResponseError::UnknownServerError.code());
        let granted = granted.pop().ok_or(unknown)?;
        Ok((granted.isr.into_iter().map(|replica| replica.0).collect(), granted.partition_epoch))
    }

    /// Durably records lower bounds for these high watermarks in the metadata log. Waits
    /// indefinitely if there is no controller. Returns each partition's leader epoch after the commit.
    pub(crate) async fn persist_watermarks(
        &self,
        watermarks: &[(PartitionId, i64)],
    ) -> Result<Vec<i32>, AlterPartitionError> {
        let to_change = |(partition_id, end): &(PartitionId, i64)| {
            let end = Bytes::copy_from_slice(&end.to_be_bytes());
            let change = PartitionData::default()
                .with_partition_index(partition_id.partition as i32)
                .with_unknown_tagged_field(WATERMARK_TAG, end);
            (partition_id.clone(), change)
        };
        let results = self.send_alter_partition(watermarks.iter().map(to_change).collect()).await?;
        Ok(results.iter().map(|result| result.leader_epoch).collect())
    }

    /// Sends one AlterPartition request for all `changes`. Returns the per-partition results, or
    /// the first error.
    async fn send_alter_partition(
        &self,
        changes: Vec<(PartitionId, PartitionData)>,
    ) -> Result<Vec<PartitionResult>, AlterPartitionError> {
        let mut request = AlterPartitionRequest::default()
            .with_broker_id(self.broker_id.into())
            .with_broker_epoch(self.broker_epoch());
        for (partition_id, change) in changes {
            let unknown = AlterPartitionError(ResponseError::UnknownTopicOrPartition.code());
            let id = topic_uuid(self.local_topic_id(&partition_id.topic).ok_or(unknown)?);
            match request.topics.last_mut() {
                Some(last) if last.topic_id == id => last.partitions.push(change),
                _ => {
                    let topic = TopicData::default().with_topic_id(id);
                    request.topics.push(topic.with_partitions(vec![change]));
                }
            }
        }
        let ControllerResponse::AlterPartition(response) =
            self.send_to_controller(ControllerRequest::AlterPartition(request)).await
        else {
            return Err(AlterPartitionError(ResponseError::UnknownServerError.code()));
        };
        let granted: Vec<PartitionResult> =
            response.topics.into_iter().flat_map(|topic| topic.partitions).collect();
        let codes = granted.iter().map(|granted| granted.error_code);
        match std::iter::once(response.error_code).chain(codes).find(|code| *code != 0) {
            Some(code) => Err(AlterPartitionError(code)),
            None => Ok(granted),
        }
    }
}
