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
    AllocateProducerIdsRequest, AlterPartitionRequest, BrokerHeartbeatRequest,
    BrokerRegistrationRequest, CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest,
    IncrementalAlterConfigsRequest,
};
use kafka_protocol::protocol::Request;

use super::ControlPlane;
use crate::channel::BrokerChannel;

/// The tagged field of an AlterPartition partition that holds a high watermark, big-endian.
pub(crate) const WATERMARK_TAG: i32 = 1000;

/// Defines each request with the version in which it is sent and the method that serves it.
macro_rules! controller_apis {
    ($($kind:ident($request:ty) version $version:literal => $handler:ident;)+) => {
        /// A request that only the controller can serve.
        #[derive(Clone, Debug)]
        pub(crate) enum ControllerRequest {
            $($kind($request),)+
        }

        /// The controller's response to a [`ControllerRequest`].
        #[derive(Clone, Debug)]
        pub(crate) enum ControllerResponse {
            $($kind(<$request as Request>::Response),)+
        }

        impl ControllerRequest {
            /// Sends the request to the broker at the other end of `channel`.
            pub(crate) async fn call(
                self,
                channel: &BrokerChannel,
            ) -> io::Result<ControllerResponse> {
                Ok(match self {
                    $(Self::$kind(body) => {
                        ControllerResponse::$kind(channel.call($version, &body).await?)
                    })+
                })
            }
        }

        impl ControlPlane {
            /// Serves a request that only the controller can handle.
            pub(crate) async fn serve_as_controller(
                &self,
                request: ControllerRequest,
            ) -> ControllerResponse {
                match request {
                    $(ControllerRequest::$kind(body) => {
                        ControllerResponse::$kind(self.$handler(body).await)
                    })+
                }
            }
        }
    };
}

controller_apis! {
    Register(BrokerRegistrationRequest) version 2 => serve_registration;
    Heartbeat(BrokerHeartbeatRequest) version 0 => serve_heartbeat;
    AlterPartition(AlterPartitionRequest) version 2 => serve_alter_partition;
    AllocateProducerIds(AllocateProducerIdsRequest) version 0 => serve_allocate_producer_ids;
    CreateTopics(CreateTopicsRequest) version 4 => serve_create_topics;
    DeleteTopics(DeleteTopicsRequest) version 5 => serve_delete_topics;
    CreatePartitions(CreatePartitionsRequest) version 3 => serve_create_partitions;
    AlterConfigs(IncrementalAlterConfigsRequest) version 1 => serve_alter_configs;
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
