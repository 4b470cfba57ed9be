//! Requests from a broker to the controller, and their transport. These are Kafka's own
//! broker-to-controller requests. They are sent to the client listener of the metadata Raft leader.
//!
//! Kafka has no request for reporting a high watermark, so it is sent as a tagged field of an
//! AlterPartition request that does not change the ISR.
//!
//! Not supported: Kafka's Envelope request for forwarding client requests. Instead, a forwarded
//! request is marked so that it is not forwarded again, by a zero timeout if it has a timeout
//! field.

use std::io;
use std::pin::Pin;
use std::time::Duration;

use host::Addr;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    AllocateProducerIdsRequest, AllocateProducerIdsResponse, AlterPartitionRequest,
    AlterPartitionResponse, BrokerHeartbeatRequest, BrokerHeartbeatResponse,
    BrokerRegistrationRequest, BrokerRegistrationResponse, CreatePartitionsRequest,
    CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse, DeleteTopicsRequest,
    DeleteTopicsResponse, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};

/// The tagged field of an AlterPartition partition that holds a high watermark, big-endian.
pub(crate) const WATERMARK_TAG: i32 = 1000;

/// A request that only the controller can serve.
#[derive(Clone, Debug)]
pub(crate) enum ControllerRequest {
    Register(BrokerRegistrationRequest),
    Heartbeat(BrokerHeartbeatRequest),
    AlterPartition(AlterPartitionRequest),
    AllocateProducerIds(AllocateProducerIdsRequest),
    CreateTopics(CreateTopicsRequest),
    DeleteTopics(DeleteTopicsRequest),
    CreatePartitions(CreatePartitionsRequest),
    AlterConfigs(IncrementalAlterConfigsRequest),
}

/// The controller's response to a [`ControllerRequest`].
#[derive(Clone, Debug)]
pub(crate) enum ControllerResponse {
    Register(BrokerRegistrationResponse),
    Heartbeat(BrokerHeartbeatResponse),
    AlterPartition(AlterPartitionResponse),
    AllocateProducerIds(AllocateProducerIdsResponse),
    CreateTopics(CreateTopicsResponse),
    DeleteTopics(DeleteTopicsResponse),
    CreatePartitions(CreatePartitionsResponse),
    AlterConfigs(IncrementalAlterConfigsResponse),
}

impl ControllerResponse {
    /// Whether the request must be retried, because the responder was not the controller or the
    /// outcome is unknown. Executing a request twice is harmless.
    pub(super) fn should_retry(&self) -> bool {
        let is_retriable = |code: i16| {
            code == ResponseError::NotController.code()
                || code == ResponseError::RequestTimedOut.code()
        };
        match self {
            ControllerResponse::Register(response) => is_retriable(response.error_code),
            ControllerResponse::Heartbeat(response) => is_retriable(response.error_code),
            ControllerResponse::AlterPartition(response) => {
                let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
                is_retriable(response.error_code)
                    || partitions.any(|partition| is_retriable(partition.error_code))
            }
            ControllerResponse::AllocateProducerIds(response) => is_retriable(response.error_code),
            ControllerResponse::CreateTopics(response) => {
                response.topics.iter().any(|topic| is_retriable(topic.error_code))
            }
            ControllerResponse::DeleteTopics(response) => {
                response.responses.iter().any(|topic| is_retriable(topic.error_code))
            }
            ControllerResponse::CreatePartitions(response) => {
                response.results.iter().any(|topic| is_retriable(topic.error_code))
            }
            ControllerResponse::AlterConfigs(response) => {
                response.responses.iter().any(|resource| is_retriable(resource.error_code))
            }
        }
    }
}

/// A pending response from the controller.
pub(crate) type ControllerResponseFuture =
    Pin<Box<dyn Future<Output = io::Result<ControllerResponse>> + Send>>;

/// The transport for controller requests to other brokers.
pub(crate) trait ControllerTransport: Send + Sync {
    /// Sends a request to the broker at `to`. Fails if it does not respond within `timeout`, or
    /// responds with the wrong type.
    fn send(
        &self,
        to: &Addr,
        request: ControllerRequest,
        timeout: Duration,
    ) -> ControllerResponseFuture;
}
