//! Request handling, in two steps. `begin_handling_request` runs as soon as a request is read, and
//! `build_response` runs when the request is next in the connection's response order. Only Produce
//! does any work in the first step: it appends its records.
//!
//! Not supported: transactions. FindCoordinator returns an error code for them.

mod commits;
mod coordinator;
mod fetch;
mod groups;
mod offsets;
mod produce;
mod records;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use host::{Chunks, IoClass, Mono, Thread};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse};
use tokio::sync::Notify;

use crate::api;
use crate::control::{ControllerRequest, ControllerResponse, PartitionState};
use crate::place::PartitionId;
use crate::replica::Replica;
use crate::server::Broker;
use crate::wire::{self, DecodedRequest, RequestKind as Kind};

pub(crate) use produce::AppendedProduce;

/// The maximum time that a request waits for a partition that this broker is about to lead.
const PARTITION_OPEN_TIMEOUT: Duration = Duration::from_secs(1);

/// The client of a connection.
pub(crate) struct ConnectedClient {
    /// The client's host name.
    pub(crate) host_name: String,
    /// Wakes a fetch that is waiting for records.
    pub(crate) fetch_wakeup: Arc<Notify>,
}

/// A request that is queued for its response.
pub(crate) enum QueuedRequest {
    /// A produce request whose records have been appended.
    ProduceAwaitingAck(AppendedProduce),
    /// A request that has not been processed yet.
    Unprocessed(DecodedRequest),
    /// A response that is already encoded.
    EncodedResponse(IoClass, Chunks),
}

/// The outcome of the first step of handling a request.
pub(crate) enum RequestAction {
    /// Queue the request for its response.
    Queue(Box<QueuedRequest>),
    /// The request needs no response.
    NoResponse,
    /// Close the connection without a response.
    CloseConnection,
}

/// An encoded response and its message class, if the request has a response.
pub(crate) type HandlerResult = io::Result<Option<(IoClass, Chunks)>>;

/// Returns the kind of CPU work that parsing `frame` is charged as. Fetch requests have a separate
/// cost.
pub(crate) fn cpu_work_kind_for_parsing(frame: &Chunks) -> &'static str {
    // A request starts with its API key.
    let is_fetch = frame.parts().next().is_some_and(|head| head.starts_with(&[0, 1]));
    if is_fetch { "fetch_request" } else { "request" }
}

/// Whether `name` is a valid client software name by Kafka's rule.
fn is_valid_software_name(name: &str) -> bool {
    let inner = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '.';
    let outer = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric());
    outer(name.chars().next()) && outer(name.chars().last()) && name.chars().all(inner)
}

/// Returns this broker's replica of a partition. The error is retriable, because the client's
/// metadata may be newer than the broker's.
fn find_replica(
    broker: &Broker,
    topic: &str,
    partition: i32,
) -> Result<Arc<Replica>, ResponseError> {
    if let Some(replica) = broker.replicas.get(topic, partition) {
        return Ok(replica);
    }
    let image = broker.control_plane.metadata().image_for_clients();
    let known = u32::try_from(partition).is_ok_and(|p| image.partition(topic, p).is_some());
    Err(if known {
        ResponseError::NotLeaderOrFollower
    } else {
        ResponseError::UnknownTopicOrPartition
    })
}

/// Returns the replica of a partition that a client expects this broker to lead. Waits until
/// `deadline` in two cases only: a new topic's log is not open yet, or the topic is not in this
/// broker's metadata yet because another broker learnt of it first.
async fn wait_for_leader_replica(
    broker: &Broker,
    topic: &str,
    partition: i32,
    deadline: Mono,
) -> Result<Arc<Replica>, ResponseError> {
    let replicas = &broker.replicas;
    let replica_if_leader = || {
        let replica = replicas.get(topic, partition);
        replica.filter(|replica| replica.with_partition(|partition| partition.is_leader()))
    };
    // A broker that polls for leadership changes does not wait.
    let gets_pushed_updates = broker.settings.discovery_interval.is_zero();
    let may_lead_soon = || {
        let image = broker.control_plane.metadata().image_for_clients();
        let number = u32::try_from(partition).unwrap_or(u32::MAX);
        let leader =
            |partition: &PartitionState| partition.leader == replicas.context.rules.broker_id;
        gets_pushed_updates
            && (!image.topics.contains_key(topic)
                || image.partition(topic, number).is_some_and(leader))
    };
    let clock = broker.host.clock();
    loop {
        let applied = replicas.wait_metadata_applied();
        if let Some(replica) = replica_if_leader() {
            return Ok(replica);
        }
        let left = deadline.since(clock.now());
        if left.is_zero() || !may_lead_soon() {
            return find_replica(broker, topic, partition);
        }
        let _ = clock.timeout(left, applied).await;
    }
}

/// Handles DeleteTopics. The metadata changes before the replicas do, so the response waits until
/// the local replicas are removed. Otherwise they could acknowledge records after the deletion.
async fn delete_topics(broker: &Broker, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
    let names = request.topic_names.clone();
    let is_requested =
        |replica: &Arc<Replica>| names.iter().any(|name| ***name == *replica.partition_id.topic);
    let replicas: Vec<Arc<Replica>> =
        broker.replicas.all_replicas().into_iter().filter(is_requested).collect();
    let response = broker.control_plane.delete_topics(request).await;
    let clock = broker.host.clock();
    let deadline = clock.now() + PARTITION_OPEN_TIMEOUT;
    let lingers = |copy: &Arc<Replica>| {
        let PartitionId { topic, partition } = &copy.partition_id;
        let current = broker.replicas.get(topic, *partition as i32);
        let deleted =
            !broker.control_plane.metadata().image_for_clients().topics.contains_key(topic);
        deleted && current.is_some_and(|current| Arc::ptr_eq(&current, copy))
    };
    loop {
        let applied = broker.replicas.wait_metadata_applied();
        let left = deadline.since(clock.now());
        if left.is_zero() || !replicas.iter().any(lingers) {
            return response;
        }
        let _ = clock.timeout(left, applied).await;
    }
}

/// Runs the first step of handling a request, which appends the records of a Produce.
pub(crate) async fn begin_handling_request(
    broker: &Arc<Broker>,
    thread: &Thread,
    request: DecodedRequest,
) -> RequestAction {
    let version = request.version;
    let correlation = request.correlation_id;
    match request.body {
        Kind::Produce(body) => {
            produce::append_produce_request(broker, thread, (version, correlation), body).await
        }
        body => RequestAction::Queue(Box::new(QueuedRequest::Unprocessed(DecodedRequest {
            body,
            ..request
        }))),
    }
}

/// Builds the response to the next queued request.
pub(crate) async fn build_response(
    broker: &Arc<Broker>,
    thread: &Thread,
    queued: QueuedRequest,
    caller: &ConnectedClient,
) -> HandlerResult {
    match queued {
        QueuedRequest::ProduceAwaitingAck(produce) => {
            produce.wait_and_respond(broker, thread).await
        }
        QueuedRequest::Unprocessed(request) => dispatch_request(broker, request, caller).await,
        QueuedRequest::EncodedResponse(class, frame) => Ok(Some((class, frame))),
    }
}

async fn dispatch_request(
    broker: &Arc<Broker>,
    request: DecodedRequest,
    caller: &ConnectedClient,
) -> HandlerResult {
    let DecodedRequest { api_key, version, correlation_id: correlation, body, client_id } = request;
    let class = api::message_class_of(api_key as i16);
    let control = &broker.control_plane;
    macro_rules! respond {
        ($response:expr) => {
            wire::encode_response(version, correlation, &$response)
        };
    }
    /// Handles a request that only the controller can serve.
    macro_rules! controller_call {
        ($kind:ident $body:expr) => {
            match control.serve_as_controller(ControllerRequest::$kind($body)).await {
                ControllerResponse::$kind(body) => respond!(body),
                _ => Err(io::ErrorKind::InvalidData.into()),
            }
        };
    }
    let frame = match body {
        Kind::Fetch(body) => {
            return fetch::handle_fetch(broker, (version, correlation), body, &caller.fetch_wakeup)
                .await;
        }
        Kind::ListOffsets(body) => respond!(offsets::list_offsets(broker, body, version).await),
        Kind::OffsetForLeaderEpoch(body) => {
            respond!(offsets::offsets_for_leader_epoch(broker, body))
        }
        Kind::ApiVersions(body) => {
            let valid = version < 3 || is_valid_software_name(&body.client_software_name);
            let error = if valid { 0 } else { ResponseError::InvalidRequest.code() };
            respond!(wire::api_versions_response(error))
        }
        Kind::FindCoordinator(body) => {
            respond!(coordinator::find_coordinator(broker, body, version))
        }
        Kind::JoinGroup(body) => {
            respond!(groups::join_group(broker, caller, (body, client_id), version).await)
        }
        Kind::SyncGroup(body) => respond!(groups::sync_group(broker, body).await),
        Kind::Heartbeat(body) => respond!(groups::group_heartbeat(broker, body).await),
        Kind::LeaveGroup(body) => respond!(groups::leave_group(broker, body, version).await),
        Kind::DescribeGroups(body) => {
            respond!(groups::describe_groups(broker, body, version).await)
        }
        Kind::ListGroups(body) => respond!(groups::list_groups(broker, body, version).await),
        Kind::DeleteGroups(body) => respond!(groups::delete_groups(broker, body).await),
        Kind::OffsetCommit(body) => respond!(commits::commit_offsets(broker, body).await),
        Kind::OffsetFetch(body) => {
            respond!(commits::fetch_committed_offsets(broker, body, version).await)
        }
        Kind::OffsetDelete(body) => respond!(commits::delete_committed_offsets(broker, body).await),
        Kind::DeleteTopics(body) => respond!(delete_topics(broker, body).await),
        Kind::CreatePartitions(body) => respond!(control.create_partitions(body).await),
        Kind::DeleteRecords(body) => respond!(records::delete_records(broker, body).await),
        Kind::DescribeConfigs(body) => respond!(control.describe_configs(body)),
        Kind::AlterConfigs(body) => respond!(control.alter_configs(body).await),
        Kind::IncrementalAlterConfigs(body) => {
            respond!(control.incremental_alter_configs(body).await)
        }
        Kind::DescribeCluster(body) => respond!(control.describe_cluster(body)),
        Kind::Metadata(body) => respond!(control.handle_metadata(body, version).await),
        Kind::CreateTopics(body) => respond!(control.create_topics(body).await),
        Kind::InitProducerId(body) => respond!(control.init_producer_id(body).await),
        Kind::AlterPartition(body) => controller_call!(AlterPartition body),
        Kind::BrokerRegistration(body) => controller_call!(Register body),
        Kind::BrokerHeartbeat(body) => controller_call!(Heartbeat body),
        Kind::AllocateProducerIds(body) => {
            controller_call!(AllocateProducerIds body)
        }
        // Produce is handled in `begin_handling_request`.
        Kind::Produce(_) => Err(io::ErrorKind::InvalidInput.into()),
    };
    Ok(Some((class, frame?)))
}
