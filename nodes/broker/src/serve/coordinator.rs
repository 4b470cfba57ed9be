//! FindCoordinator, which any broker serves. The controller coordinates all groups, so every key
//! of a request gets the same result. This is also the first request of a transactional producer,
//! and therefore where it learns that transactions are not supported.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse};

use crate::server::Broker;
use crate::wire::str_bytes;

const GROUP_KEY_TYPE: i8 = 0;
const TRANSACTION_KEY_TYPE: i8 = 1;
/// The first version that takes several keys (KIP-699).
const BATCHED_VERSION: i16 = 4;
/// The highest version that librdkafka sends.
const LIBRDKAFKA_MAX_VERSION: i16 = 2;

/// Handles FindCoordinator.
pub(super) fn find_coordinator(
    broker: &Broker,
    request: FindCoordinatorRequest,
    version: i16,
) -> FindCoordinatorResponse {
    let found = match request.key_type {
        GROUP_KEY_TYPE => group_coordinator(broker),
        TRANSACTION_KEY_TYPE => refuse_transactions(version),
        other => no_coordinator(
            ResponseError::InvalidRequest,
            &format!("coordinator type {other} is not supported; only consumer groups are"),
        ),
    };
    let out = FindCoordinatorResponse::default();
    if version >= BATCHED_VERSION {
        let keys = request.coordinator_keys.into_iter();
        return out.with_coordinators(keys.map(|key| found.clone().with_key(key)).collect());
    }
    out.with_error_code(found.error_code)
        .with_error_message(found.error_message)
        .with_node_id(found.node_id)
        .with_host(found.host)
        .with_port(found.port)
}

fn group_coordinator(broker: &Broker) -> Coordinator {
    let id = if broker.control_plane.bugs().offsets_read_anywhere {
        broker.replicas.context.rules.broker_id
    } else {
        broker.control_plane.controller_id()
    };
    let Some((host, port)) = broker.control_plane.client_address_of(id) else {
        let why = "no controller is known at the moment";
        return no_coordinator(ResponseError::CoordinatorNotAvailable, why);
    };
    Coordinator::default().with_node_id(id.into()).with_host(host).with_port(port)
}

fn refuse_transactions(version: i16) -> Coordinator {
    // No code suits all clients. librdkafka retries after any error but an authorisation failure,
    // while the Java client discards the message of exactly that error.
    let error = if version <= LIBRDKAFKA_MAX_VERSION {
        ResponseError::TransactionalIdAuthorizationFailed
    } else {
        ResponseError::UnsupportedVersion
    };
    no_coordinator(error, "transactions are not supported by this broker; unset transactional.id")
}

fn no_coordinator(error: ResponseError, why: &str) -> Coordinator {
    Coordinator::default()
        .with_node_id((-1).into())
        .with_port(-1)
        .with_error_code(error.code())
        .with_error_message(Some(str_bytes(why)))
}
