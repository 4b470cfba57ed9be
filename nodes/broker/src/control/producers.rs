//! Ids for idempotent producers. A broker takes them from a block that the controller allocated to
//! this boot only, so no id is issued twice, even across crashes. The rest of a block is never used
//! after a restart.
//!
//! A producer that requests an epoch bump gets a new id instead, as in Kafka for idempotent,
//! non-transactional producers. No broker has any state for the new id.
//!
//! Not supported: transactions. A request with a transactional id gets `UNSUPPORTED_VERSION`.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    AllocateProducerIdsRequest, InitProducerIdRequest, InitProducerIdResponse,
};

use super::ControlPlane;
use super::peers::{ControllerRequest, ControllerResponse};
use crate::event::BrokerEvent;

/// The number of producer ids in a block.
pub(super) const PRODUCER_ID_BLOCK_SIZE: u32 = 1000;

/// The unused part of a block of producer ids.
#[derive(Debug, Default)]
pub(super) struct ProducerIdBlock {
    next: i64,
    end: i64,
}

impl ControlPlane {
    /// Returns a producer id that has never been issued. Waits indefinitely if there is no
    /// controller.
    pub(crate) async fn allocate_producer_id(&self) -> i64 {
        let mut ids = self.producer_id_block.lock().await;
        while ids.next >= ids.end {
            let request = AllocateProducerIdsRequest::default()
                .with_broker_id(self.broker_id.into())
                .with_broker_epoch(self.broker_epoch());
            match self.send_to_controller(ControllerRequest::AllocateProducerIds(request)).await {
                ControllerResponse::AllocateProducerIds(response)
                    if response.error_code == 0 && response.producer_id_len > 0 =>
                {
                    ids.next = response.producer_id_start.0;
                    ids.end = ids.next + i64::from(response.producer_id_len);
                }
                // This boot is not registered with the controller yet, or no longer is.
                _ => self.sleep_max_backoff().await,
            }
        }
        let producer = ids.next;
        ids.next += 1;
        self.host.emit(BrokerEvent::ProducerBegins { producer });
        producer
    }

    /// Handles InitProducerId.
    pub(crate) async fn init_producer_id(
        &self,
        request: InitProducerIdRequest,
    ) -> InitProducerIdResponse {
        let failure =
            InitProducerIdResponse::default().with_producer_id((-1).into()).with_producer_epoch(-1);
        if request.transactional_id.is_some() {
            return failure.with_error_code(ResponseError::UnsupportedVersion.code());
        }
        match self.host.clock().timeout(self.request_timeout(), self.allocate_producer_id()).await {
            Some(producer) => InitProducerIdResponse::default()
                .with_producer_id(producer.into())
                .with_producer_epoch(0),
            None => failure.with_error_code(ResponseError::CoordinatorLoadInProgress.code()),
        }
    }
}
