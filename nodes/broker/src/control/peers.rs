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
pub(crate) enum Ask {
    Register(BrokerRegistrationRequest),
    Heartbeat(BrokerHeartbeatRequest),
    Alter(AlterPartitionRequest),
    Ids(AllocateProducerIdsRequest),
    Create(CreateTopicsRequest),
    Delete(DeleteTopicsRequest),
    Extend(CreatePartitionsRequest),
    Configure(IncrementalAlterConfigsRequest),
}

/// The controller's response to a [`ControllerRequest`].
#[derive(Clone, Debug)]
pub(crate) enum Told {
    Registered(BrokerRegistrationResponse),
    Heartbeat(BrokerHeartbeatResponse),
    Altered(AlterPartitionResponse),
    Ids(AllocateProducerIdsResponse),
    Created(CreateTopicsResponse),
    Deleted(DeleteTopicsResponse),
    Extended(CreatePartitionsResponse),
    Configured(IncrementalAlterConfigsResponse),
}

impl Told {
    /// Whether the request must be retried, because the responder was not the controller or the
    /// outcome is unknown. Executing a request twice is harmless.
    pub(super) fn is_no_answer(&self) -> bool {
        let again = |code: i16| {
            code == ResponseError::NotController.code()
                || code == ResponseError::RequestTimedOut.code()
        };
        match self {
            Told::Registered(told) => again(told.error_code),
            Told::Heartbeat(told) => again(told.error_code),
            Told::Altered(told) => {
                let mut parts = told.topics.iter().flat_map(|topic| &topic.partitions);
                again(told.error_code) || parts.any(|part| again(part.error_code))
            }
            Told::Ids(told) => again(told.error_code),
            Told::Created(told) => told.topics.iter().any(|topic| again(topic.error_code)),
            Told::Deleted(told) => told.responses.iter().any(|topic| again(topic.error_code)),
            Told::Extended(told) => told.results.iter().any(|topic| again(topic.error_code)),
            Told::Configured(told) => told.responses.iter().any(|of| again(of.error_code)),
        }
    }
}

/// A pending response from the controller.
pub(crate) type Asking = Pin<Box<dyn Future<Output = io::Result<Told>> + Send>>;

/// The transport for controller requests to other brokers.
pub(crate) trait Peers: Send + Sync {
    /// Sends a request to the broker at `to`. Fails if it does not respond within `timeout`, or
    /// responds with the wrong type.
    fn ask(&self, to: &Addr, request: Ask, timeout: Duration) -> Asking;
}
