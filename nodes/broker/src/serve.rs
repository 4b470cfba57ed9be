//! What is done with a request, in two steps: what it enters is entered when it was read, and the rest is
//! done when its turn to be answered has come. Only Produce enters anything.
//!
//! Left out: transactions. Who wants one is refused by code as soon as it asks who coordinates them.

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
use kafka_protocol::ResponseError as Kafka;
use kafka_protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse};
use tokio::sync::Notify;

use crate::api;
use crate::control::{Ask, PartitionState, Told};
use crate::place::Place;
use crate::replica::Replica;
use crate::server::Broker;
use crate::wire::{self, Request, RequestKind as Kind};

pub(crate) use produce::Produce;

/// How long a client waits at most for partitions that this broker is about to lead.
const OPENING: Duration = Duration::from_secs(1);

/// Who asks over a connection.
pub(crate) struct Caller {
    /// The name of its machine.
    pub(crate) peer: String,
    /// Wakes a request that waits for records.
    pub(crate) signal: Arc<Notify>,
}

/// A request that waits for its turn.
pub(crate) enum Turn {
    /// Records that are in the log.
    Produce(Produce),
    /// Everything is yet to be done.
    Serve(Request),
    /// There is an answer already.
    Ready(Class, Chunks),
}

/// What reading a request has led to.
pub(crate) enum Entry {
    /// It waits for its turn.
    Turn(Box<Turn>),
    /// It has no answer.
    Done,
    /// There is no answer but the connection's end.
    Close,
}

/// An answer and its class, if there is one.
pub(crate) type Answer = io::Result<Option<(Class, Chunks)>>;

/// The kind of work that reading a frame is: followers' fetches have a price of their own.
pub(crate) fn work_of(frame: &Chunks) -> &'static str {
    // The api's number comes first.
    let fetches = frame.parts().next().is_some_and(|head| head.starts_with(&[0, 1]));
    if fetches { "fetch_request" } else { "request" }
}

/// Whether a client's software may be called so, by Kafka's rule.
fn is_software(name: &str) -> bool {
    let inner = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '.';
    let outer = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric());
    outer(name.chars().next()) && outer(name.chars().last()) && name.chars().all(inner)
}

/// This broker's copy of a partition. Who was sent here by metadata that are ahead of it may come again.
fn find(broker: &Broker, topic: &str, partition: i32) -> Result<Arc<Replica>, Kafka> {
    if let Some(replica) = broker.replicas.get(topic, partition) {
        return Ok(replica);
    }
    let image = broker.control.metadata().whole();
    let known = u32::try_from(partition).is_ok_and(|p| image.partition(topic, p).is_some());
    Err(if known { Kafka::NotLeaderOrFollower } else { Kafka::UnknownTopicOrPartition })
}

/// This broker's copy of a partition that a client takes it to lead. Metadata are ahead of what follows from
/// them: the log of a new topic may yet have to be opened, and the one who sent the client here may have
/// heard of the topic first. Both are waited for up to that time, and nothing else.
async fn find_leader(
    broker: &Broker,
    topic: &str,
    partition: i32,
    until: Mono,
) -> Result<Arc<Replica>, Kafka> {
    let replicas = &broker.replicas;
    let leads = || {
        let replica = replicas.get(topic, partition);
        replica.filter(|replica| replica.see(|partition| partition.leads()))
    };
    // A broker that looks from time to time who leads what has nothing to wait for.
    let is_told = broker.own.discovery_interval.is_zero();
    let about_to = || {
        let image = broker.control.metadata().whole();
        let number = u32::try_from(partition).unwrap_or(u32::MAX);
        let leader = |partition: &PartitionState| partition.leader == replicas.common.rules.me;
        is_told
            && (!image.topics.contains_key(topic)
                || image.partition(topic, number).is_some_and(leader))
    };
    let clock = broker.host.clock();
    loop {
        let followed = replicas.followed();
        if let Some(replica) = leads() {
            return Ok(replica);
        }
        let left = until.since(clock.now());
        if left.is_zero() || !about_to() {
            return find(broker, topic, partition);
        }
        let _ = clock.within(left, followed).await;
    }
}

/// Deletes topics. Metadata are ahead of what follows from them: the answer waits until this broker's copies
/// are gone too, or they would acknowledge records after it.
async fn delete_topics(broker: &Broker, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
    let names = request.topic_names.clone();
    let is_meant =
        |replica: &Arc<Replica>| names.iter().any(|name| ***name == *replica.place.topic);
    let copies: Vec<Arc<Replica>> = broker.replicas.all().into_iter().filter(is_meant).collect();
    let answer = broker.control.delete_topics(request).await;
    let clock = broker.host.clock();
    let until = clock.now() + OPENING;
    let lingers = |copy: &Arc<Replica>| {
        let Place { topic, partition } = &copy.place;
        let there = broker.replicas.get(topic, *partition as i32);
        let deleted = !broker.control.metadata().whole().topics.contains_key(topic);
        deleted && there.is_some_and(|there| Arc::ptr_eq(&there, copy))
    };
    loop {
        let followed = broker.replicas.followed();
        let left = until.since(clock.now());
        if left.is_zero() || !copies.iter().any(lingers) {
            return answer;
        }
        let _ = clock.within(left, followed).await;
    }
}

/// Enters what a request wants to enter.
pub(crate) async fn enter(broker: &Arc<Broker>, thread: &Thread, request: Request) -> Entry {
    let version = request.version;
    let correlation = request.correlation;
    match request.body {
        Kind::Produce(body) => produce::enter(broker, thread, (version, correlation), body).await,
        body => Entry::Turn(Box::new(Turn::Serve(Request { body, ..request }))),
    }
}

/// Answers a request whose turn it is.
pub(crate) async fn answer(
    broker: &Arc<Broker>,
    thread: &Thread,
    turn: Turn,
    caller: &Caller,
) -> Answer {
    match turn {
        Turn::Produce(produce) => produce.answer(broker, thread).await,
        Turn::Serve(request) => serve(broker, request, caller).await,
        Turn::Ready(class, frame) => Ok(Some((class, frame))),
    }
}

async fn serve(broker: &Arc<Broker>, request: Request, caller: &Caller) -> Answer {
    let Request { api, version, correlation, body, client } = request;
    let class = api::class_of(api as i16);
    let control = &broker.control;
    macro_rules! say {
        ($answer:expr) => {
            wire::response(version, correlation, &$answer)
        };
    }
    /// What only the controller can answer.
    macro_rules! ask {
        ($ask:ident $told:ident $body:expr) => {
            match control.serve(Ask::$ask($body)).await {
                Told::$told(told) => say!(told),
                _ => Err(io::ErrorKind::InvalidData.into()),
            }
        };
    }
    let frame = match body {
        Kind::Fetch(body) => {
            return fetch::fetch(broker, (version, correlation), body, &caller.signal).await;
        }
        Kind::ListOffsets(body) => say!(offsets::list(broker, body, version).await),
        Kind::OffsetForLeaderEpoch(body) => say!(offsets::epoch_ends(broker, body)),
        Kind::ApiVersions(body) => {
            let said = version < 3 || is_software(&body.client_software_name);
            let error = if said { 0 } else { Kafka::InvalidRequest.code() };
            say!(wire::api_versions(error))
        }
        Kind::FindCoordinator(body) => say!(groups::coordinator(broker, &body, version)),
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
        Kind::OffsetFetch(body) => say!(commits::reached(broker, body, version).await),
        Kind::OffsetDelete(body) => say!(commits::forget(broker, body).await),
        Kind::DeleteTopics(body) => say!(delete_topics(broker, body).await),
        Kind::CreatePartitions(body) => say!(control.create_partitions(body).await),
        Kind::DeleteRecords(body) => say!(records::delete(broker, body).await),
        Kind::DescribeConfigs(body) => say!(control.describe_configs(body)),
        Kind::AlterConfigs(body) => say!(control.alter_configs(body).await),
        Kind::IncrementalAlterConfigs(body) => say!(control.incremental_alter_configs(body).await),
        Kind::DescribeCluster(body) => say!(control.describe_cluster(body)),
        Kind::Metadata(body) => say!(control.metadata_of(body, version).await),
        Kind::CreateTopics(body) => say!(control.create_topics(body).await),
        Kind::InitProducerId(body) => say!(control.init_producer_id(body).await),
        Kind::AlterPartition(body) => ask!(Alter Altered body),
        Kind::BrokerRegistration(body) => ask!(Register Registered body),
        Kind::BrokerHeartbeat(body) => ask!(Heartbeat Heartbeat body),
        Kind::AllocateProducerIds(body) => ask!(Ids Ids body),
        // It entered the log when it was read.
        Kind::Produce(_) => Err(io::ErrorKind::InvalidInput.into()),
    };
    Ok(Some((class, frame?)))
}
