//! Request handling, in two steps. `begin_request` runs as soon as a request is read, and `respond`
//! runs when the request is next in the connection's response order. Only Produce does any work in
//! the first step: it appends its records.
//!
//! Not supported: transactions. FindCoordinator returns an error code for them.

mod commits;
mod fetch;
mod groups;
mod offsets;
mod produce;
mod records;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use host::{Chunks, Class, Mono, Thread};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse};
use tokio::sync::Notify;

use crate::api;
use crate::control::{ControllerRequest, ControllerResponse, PartitionState};
use crate::place::PartitionId;
use crate::replica::Replica;
use crate::server::Broker;
use crate::wire::{self, Request, RequestKind as Kind};

pub(crate) use produce::Produce;

/// The maximum time that a request waits for a partition that this broker is about to lead.
const PARTITION_OPEN_TIMEOUT: Duration = Duration::from_secs(1);

/// The client of a connection.
pub(crate) struct Caller {
    /// The client's host name.
    pub(crate) peer: String,
    /// Wakes a fetch that is waiting for records.
    pub(crate) signal: Arc<Notify>,
}

/// A request that is queued for its response.
pub(crate) enum QueuedRequest {
    /// A produce request whose records have been appended.
    Produce(Produce),
    /// A request that has not been processed yet.
    Serve(Request),
    /// A response that is already encoded.
    Ready(Class, Chunks),
}

/// The outcome of the first step of handling a request.
pub(crate) enum RequestAction {
    /// Queue the request for its response.
    Queue(Box<QueuedRequest>),
    /// The request needs no response.
    Done,
    /// Close the connection without a response.
    Close,
}

/// An encoded response and its message class, if the request has a response.
pub(crate) type HandlerResult = io::Result<Option<(Class, Chunks)>>;

/// Returns the kind of CPU work that parsing `frame` is charged as. Fetch requests have a separate
/// cost.
pub(crate) fn work_kind(frame: &Chunks) -> &'static str {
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
    let image = broker.control.metadata().full_image();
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
async fn find_leader(
    broker: &Broker,
    topic: &str,
    partition: i32,
    deadline: Mono,
) -> Result<Arc<Replica>, ResponseError> {
    let replicas = &broker.replicas;
    let leads = || {
        let replica = replicas.get(topic, partition);
        replica.filter(|replica| replica.with_partition(|partition| partition.is_leader()))
    };
    // A broker that polls for leadership changes does not wait.
    let gets_pushed_updates = broker.own.discovery_interval.is_zero();
    let may_lead_soon = || {
        let image = broker.control.metadata().full_image();
        let number = u32::try_from(partition).unwrap_or(u32::MAX);
        let leader = |partition: &PartitionState| partition.leader == replicas.common.rules.me;
        gets_pushed_updates
            && (!image.topics.contains_key(topic)
                || image.partition(topic, number).is_some_and(leader))
    };
    let clock = broker.host.clock();
    loop {
        let applied = replicas.metadata_applied();
        if let Some(replica) = leads() {
            return Ok(replica);
        }
        let left = deadline.since(clock.now());
        if left.is_zero() || !may_lead_soon() {
            return find_replica(broker, topic, partition);
        }
        let _ = clock.within(left, applied).await;
    }
}

/// Handles DeleteTopics. The metadata changes before the replicas do, so the response waits until
/// the local replicas are removed. Otherwise they could acknowledge records after the deletion.
async fn delete_topics(broker: &Broker, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
    let names = request.topic_names.clone();
    let is_requested =
        |replica: &Arc<Replica>| names.iter().any(|name| ***name == *replica.place.topic);
    let replicas: Vec<Arc<Replica>> =
        broker.replicas.all().into_iter().filter(is_requested).collect();
    let response = broker.control.delete_topics(request).await;
    let clock = broker.host.clock();
    let deadline = clock.now() + PARTITION_OPEN_TIMEOUT;
    let lingers = |copy: &Arc<Replica>| {
        let PartitionId { topic, partition } = &copy.place;
        let current = broker.replicas.get(topic, *partition as i32);
        let deleted = !broker.control.metadata().full_image().topics.contains_key(topic);
        deleted && current.is_some_and(|current| Arc::ptr_eq(&current, copy))
    };
    loop {
        let applied = broker.replicas.metadata_applied();
        let left = deadline.since(clock.now());
        if left.is_zero() || !replicas.iter().any(lingers) {
            return response;
        }
        let _ = clock.within(left, applied).await;
    }
}

/// Runs the first step of handling a request, which appends the records of a Produce.
pub(crate) async fn begin_request(
    broker: &Arc<Broker>,
    thread: &Thread,
    request: Request,
) -> RequestAction {
    let version = request.version;
    let correlation = request.correlation;
    match request.body {
        Kind::Produce(body) => {
            produce::append_request(broker, thread, (version, correlation), body).await
        }
        body => RequestAction::Queue(Box::new(QueuedRequest::Serve(Request { body, ..request }))),
    }
}

/// Builds the response to the next queued request.
pub(crate) async fn respond(
    broker: &Arc<Broker>,
    thread: &Thread,
    queued: QueuedRequest,
    caller: &Caller,
) -> HandlerResult {
    match queued {
        QueuedRequest::Produce(produce) => produce.respond(broker, thread).await,
        QueuedRequest::Serve(request) => serve(broker, request, caller).await,
        QueuedRequest::Ready(class, frame) => Ok(Some((class, frame))),
    }
}

async fn serve(broker: &Arc<Broker>, request: Request, caller: &Caller) -> HandlerResult {
    let Request { api, version, correlation, body, client } = request;
    let class = api::class_of(api as i16);
    let control = &broker.control;
    macro_rules! say {
        ($answer:expr) => {
            wire::response(version, correlation, &$answer)
        };
    }
    /// Handles a request that only the controller can serve.
    macro_rules! ask {
        ($ask:ident $told:ident $body:expr) => {
            match control.serve(ControllerRequest::$ask($body)).await {
                ControllerResponse::$told(told) => say!(told),
                _ => Err(io::ErrorKind::InvalidData.into()),
            }
        };
    }
    let frame = match body {
        Kind::Fetch(body) => {
            return fetch::fetch(broker, (version, correlation), body, &caller.signal).await;
        }
        Kind::ListOffsets(body) => say!(offsets::list(broker, body, version).await),
        Kind::OffsetForLeaderEpoch(body) => say!(offsets::epoch_end_offsets(broker, body)),
        Kind::ApiVersions(body) => {
            let valid = version < 3 || is_valid_software_name(&body.client_software_name);
            let error = if valid { 0 } else { ResponseError::InvalidRequest.code() };
            say!(wire::api_versions(error))
        }
        Kind::FindCoordinator(body) => say!(groups::find_coordinator(broker, &body, version)),
        Kind::JoinGroup(body) => {
            say!(groups::join(broker, caller, (body, client), version).await)
        }
        Kind::SyncGroup(body) => say!(groups::sync(broker, body).await),
        Kind::Heartbeat(body) => say!(groups::heartbeat(broker, body).await),
        Kind::LeaveGroup(body) => say!(groups::leave(broker, body, version).await),
        Kind::DescribeGroups(body) => say!(groups::describe(broker, body, version).await),
        Kind::ListGroups(body) => say!(groups::list(broker, body, version).await),
        Kind::DeleteGroups(body) => say!(groups::delete(broker, body).await),
        Kind::OffsetCommit(body) => say!(commits::commit(broker, body).await),
        Kind::OffsetFetch(body) => say!(commits::fetch_offsets(broker, body, version).await),
        Kind::OffsetDelete(body) => say!(commits::delete_offsets(broker, body).await),
        Kind::DeleteTopics(body) => say!(delete_topics(broker, body).await),
        Kind::CreatePartitions(body) => say!(control.create_partitions(body).await),
        Kind::DeleteRecords(body) => say!(records::delete(broker, body).await),
        Kind::DescribeConfigs(body) => say!(control.describe_configs(body)),
        Kind::AlterConfigs(body) => say!(control.alter_configs(body).await),
        Kind::IncrementalAlterConfigs(body) => say!(control.incremental_alter_configs(body).await),
        Kind::DescribeCluster(body) => say!(control.describe_cluster(body)),
        Kind::Metadata(body) => say!(control.handle_metadata(body, version).await),
        Kind::CreateTopics(body) => say!(control.create_topics(body).await),
        Kind::InitProducerId(body) => say!(control.init_producer_id(body).await),
        Kind::AlterPartition(body) => ask!(AlterPartition AlterPartition body),
        Kind::BrokerRegistration(body) => ask!(Register Register body),
        Kind::BrokerHeartbeat(body) => ask!(Heartbeat Heartbeat body),
        Kind::AllocateProducerIds(body) => ask!(AllocateProducerIds AllocateProducerIds body),
        // Produce is handled in `begin_request`.
        Kind::Produce(_) => Err(io::ErrorKind::InvalidInput.into()),
    };
    Ok(Some((class, frame?)))
}
