//! The Metadata (including automatic topic creation), CreateTopics and DescribeCluster requests.
//! Any broker serves them, and forwards topic creation to the controller. Limits are checked before
//! anything is created: Kafka's rules for names, 1,000 partitions per topic and 10,000 partitions
//! in total.
//!
//! A Metadata request for a topic that is being created waits briefly for its leaders. If there are
//! none yet, the client gets `LEADER_NOT_AVAILABLE` and retries.
//!
//! Not supported: authorisation.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use host::Mono;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{
    BrokerId, CreateTopicsRequest, CreateTopicsResponse, DescribeClusterRequest,
    DescribeClusterResponse, MetadataRequest, MetadataResponse,
};
use kafka_protocol::protocol::StrBytes;

use super::ControlPlane;
use super::assignment::parse_topic_assignment;
use super::command::{CommandResult, MAX_TOPIC_NAME_LEN, MAX_V1_PARTITIONS, MetadataCommand};
use super::image::{MetadataImage, PartitionState, TopicImage};
use super::peers::{ControllerRequest, ControllerResponse};
use super::serve::rejection_code;
use super::settings::{self, ConfigOp, TopicOverrides};
use crate::wire::{str_bytes, topic_name};

/// The maximum number of partitions per topic.
pub(crate) const MAX_TOPIC_PARTITIONS: u32 = 1000;
/// The maximum number of partitions across all topics.
pub(crate) const MAX_CLUSTER_PARTITIONS: u32 = 10_000;
/// The maximum time that a Metadata request waits for the leaders of an automatically created
/// topic.
const AUTO_CREATE_TIMEOUT: Duration = Duration::from_secs(1);
/// The cluster id reported to clients.
const CLUSTER_ID: &str = "wavetank";
/// The value of the authorised operations fields when they are not reported.
const AUTHORIZED_OPS_OMITTED: i32 = i32::MIN;

/// Whether `name` is a valid topic name.
pub(crate) fn is_valid_topic_name(name: &str) -> bool {
    let is_allowed = |b: u8| b.is_ascii_alphanumeric() || b".-_".contains(&b);
    let dots = name == "." || name == "..";
    (1..=MAX_TOPIC_NAME_LEN).contains(&name.len()) && !dots && name.bytes().all(is_allowed)
}

/// Converts a number to the UUID type of Kafka's messages.
pub(super) fn uuid_from_u128<T: TryFrom<Vec<u8>>>(number: u128) -> T {
    let converted = T::try_from(number.to_be_bytes().to_vec());
    converted.unwrap_or_else(|_| unreachable!("any 16 bytes form a valid UUID"))
}

/// Returns a topic's UUID in Kafka's messages: the index of the log entry that created it.
pub(crate) fn topic_uuid<T: TryFrom<Vec<u8>>>(topic: u64) -> T {
    uuid_from_u128(u128::from(topic))
}

fn split_host_port(addr: &str) -> (StrBytes, i32) {
    let (host, port) = addr.rsplit_once(':').unwrap_or((addr, "0"));
    (str_bytes(host), port.parse().unwrap_or(0))
}

fn to_broker_ids(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().map(|id| BrokerId(*id)).collect()
}

impl ControlPlane {
    /// Handles a Metadata request.
    pub(crate) async fn handle_metadata(
        &self,
        request: MetadataRequest,
        version: i16,
    ) -> MetadataResponse {
        let deadline = self.host.now() + AUTO_CREATE_TIMEOUT;
        let requested = match request.topics {
            // Before version 1, an empty list was the only way to request all topics.
            Some(topics) if version > 0 || !topics.is_empty() => Some(topics),
            _ => None,
        };
        let auto_create = self.config.auto_create && request.allow_auto_topic_creation;
        let topics = match requested {
            None => {
                let image = self.metadata.image_for_clients();
                image
                    .topics
                    .iter()
                    .map(|(name, topic)| topic_metadata_entry(&image, name, topic))
                    .collect()
            }
            Some(requested) => {
                // List each topic once even if the request repeats it. Otherwise the response could
                // be many times larger than the request.
                let mut topics = Vec::new();
                let mut seen_names = BTreeSet::new();
                for topic in requested.into_iter().filter(|t| seen_names.insert(t.name.clone())) {
                    topics.push(self.topic_metadata(topic, auto_create, deadline).await);
                }
                topics
            }
        };
        let brokers = self.live_brokers().into_iter().map(|(id, host, port)| {
            MetadataResponseBroker::default().with_node_id(id).with_host(host).with_port(port)
        });
        MetadataResponse::default()
            .with_brokers(brokers.collect())
            .with_cluster_id(Some(StrBytes::from_static_str(CLUSTER_ID)))
            .with_controller_id(self.advertised_controller().into())
            .with_topics(topics)
            .with_cluster_authorized_operations(AUTHORIZED_OPS_OMITTED)
    }

    /// Returns the id, host and client port of each live broker. Always includes this broker.
    fn live_brokers(&self) -> Vec<(BrokerId, StrBytes, i32)> {
        let image = self.metadata.image_for_clients();
        let all =
            self.cluster_members.all.iter().map(|member| (member.id as i32, &member.client_addr.0));
        let live = all.filter(|(id, _)| image.is_alive(*id) || *id == self.broker_id);
        let endpoints = live.map(|(id, addr)| (id, split_host_port(addr)));
        endpoints.map(|(id, (host, port))| (BrokerId(id), host, port)).collect()
    }

    /// Handles DescribeCluster. There is no authorisation, so authorised operations are not
    /// reported.
    pub(crate) fn describe_cluster(&self, _: DescribeClusterRequest) -> DescribeClusterResponse {
        let brokers = self.live_brokers().into_iter().map(|(id, host, port)| {
            DescribeClusterBroker::default().with_broker_id(id).with_host(host).with_port(port)
        });
        DescribeClusterResponse::default()
            .with_cluster_id(StrBytes::from_static_str(CLUSTER_ID))
            .with_controller_id(self.controller_id().into())
            .with_brokers(brokers.collect())
            .with_cluster_authorized_operations(AUTHORIZED_OPS_OMITTED)
    }

    /// Returns the controller id to report to clients. Any broker forwards controller requests, so
    /// this broker reports itself if the controller is unknown or fenced. Otherwise librdkafka
    /// would wait for a minute.
    fn advertised_controller(&self) -> i32 {
        let controller = self.controller_id();
        if self.metadata.with_applied_image(|image| image.is_alive(controller)) {
            controller
        } else {
            self.broker_id
        }
    }

    /// Returns the host and port on which clients reach `broker`.
    pub(crate) fn client_address_of(&self, broker: i32) -> Option<(StrBytes, i32)> {
        let member = u64::try_from(broker).ok().and_then(|id| self.cluster_members.get(id))?;
        Some(split_host_port(&member.client_addr.0))
    }

    /// Returns the metadata of one topic, requested by name or id. Creates the topic first if it is
    /// missing and `auto_create` is set.
    async fn topic_metadata(
        &self,
        requested: MetadataRequestTopic,
        auto_create: bool,
        deadline: Mono,
    ) -> MetadataResponseTopic {
        let error_response = |error: ResponseError| {
            MetadataResponseTopic::default()
                .with_error_code(error.code())
                .with_name(requested.name.clone())
                .with_topic_id(requested.topic_id)
                .with_topic_authorized_operations(AUTHORIZED_OPS_OMITTED)
        };
        let image = self.metadata.image_for_clients();
        let Some(name) = requested.name.as_deref() else {
            let name = image.topic_name(requested.topic_id.as_u128() as u64);
            let existing = name.and_then(|name| image.topics.get_key_value(name));
            return match existing {
                Some((name, topic)) => topic_metadata_entry(&image, name, topic),
                None => error_response(ResponseError::UnknownTopicId),
            };
        };
        if let Some((name, topic)) = image.topics.get_key_value(&**name) {
            return topic_metadata_entry(&image, name, topic);
        }
        if !is_valid_topic_name(name) {
            return error_response(ResponseError::InvalidTopicException);
        }
        if !auto_create {
            return error_response(ResponseError::UnknownTopicOrPartition);
        }
        let remaining = deadline.since(self.host.now());
        let created = async {
            self.wait_for_live_broker().await;
            let outcome = self.create_topic(name, -1, -1).await;
            let exists = outcome == Err(ResponseError::TopicAlreadyExists.code());
            if let Some(code) = outcome.err().filter(|_| !exists) {
                return error_response(ResponseError::UnknownTopicOrPartition)
                    .with_error_code(code);
            }
            let find_topic = |image: &MetadataImage| {
                image
                    .topics
                    .get_key_value(&**name)
                    .map(|(name, topic)| topic_metadata_entry(image, name, topic))
            };
            self.metadata.wait_for(find_topic).await
        };
        let response = self.host.clock().timeout(remaining, created).await;
        response.unwrap_or_else(|| error_response(ResponseError::LeaderNotAvailable))
    }

    /// Waits until some broker is unfenced and so can lead a partition. After startup, brokers
    /// receive requests before they are registered.
    async fn wait_for_live_broker(&self) {
        let any_alive = |image: &MetadataImage| image.brokers.values().any(|broker| !broker.fenced);
        self.metadata.wait_for(|image| any_alive(image).then_some(())).await;
    }

    /// Creates a topic through the controller. Pass -1 for `partitions` or `replication` to use the
    /// controller's default. The error is a Kafka error code. Waits indefinitely if there is no
    /// controller.
    pub(crate) async fn create_topic(
        &self,
        name: &str,
        partitions: i32,
        replication: i16,
    ) -> Result<(), i16> {
        let topic = CreatableTopic::default()
            .with_name(topic_name(name))
            .with_num_partitions(partitions)
            .with_replication_factor(replication);
        let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(0);
        let ControllerResponse::CreateTopics(response) =
            self.send_to_controller(ControllerRequest::CreateTopics(request)).await
        else {
            return Err(ResponseError::UnknownServerError.code());
        };
        match response.topics.first().map_or(0, |topic| topic.error_code) {
            0 => Ok(()),
            code => Err(code),
        }
    }

    /// Handles CreateTopics. A request without a positive timeout is not forwarded to the
    /// controller.
    pub(crate) async fn create_topics(&self, request: CreateTopicsRequest) -> CreateTopicsResponse {
        let Some(deadline) = self.forward_deadline(request.timeout_ms) else {
            return self.serve_create_topics(request).await;
        };
        let remaining = deadline.since(self.host.now());
        let _ = self.host.clock().timeout(remaining, self.wait_for_live_broker()).await;
        let forwarded = ControllerRequest::CreateTopics(request.clone().with_timeout_ms(0));
        let Some((ControllerResponse::CreateTopics(response), _)) =
            self.forward_to_controller(forwarded, deadline).await
        else {
            return reject_create_topics(request, ResponseError::RequestTimedOut);
        };
        if !request.validate_only {
            // Wait for the new topics, so that the next request to this broker sees them.
            let created = response.topics.iter().filter(|topic| topic.error_code == 0);
            let names: Vec<&str> = created.map(|topic| topic.name.as_str()).collect();
            self.wait_for_metadata(deadline, |image| {
                names.iter().all(|name| image.topics.contains_key(*name))
            })
            .await;
        }
        response
    }

    /// Creates topics, if this broker is the controller.
    pub(super) async fn serve_create_topics(
        &self,
        request: CreateTopicsRequest,
    ) -> CreateTopicsResponse {
        if !self.is_controller() {
            return reject_create_topics(request, ResponseError::NotController);
        }
        let mut out = CreateTopicsResponse::default();
        for topic in request.topics {
            let response = self.serve_create_topic(topic, request.validate_only).await;
            out.topics.push(response);
        }
        out
    }

    /// Parses the setting overrides requested for a new topic.
    fn parse_topic_overrides(&self, requested: &CreatableTopic) -> Result<TopicOverrides, String> {
        let mut settings = TopicOverrides::default();
        for config in &requested.configs {
            let op = config.value.as_deref().map_or(ConfigOp::Reset, ConfigOp::Set);
            let change = settings::config_op_to_change(&config.name, op, &self.config)?;
            settings.apply(change.as_slice());
        }
        Ok(settings)
    }

    async fn serve_create_topic(
        &self,
        requested: CreatableTopic,
        validate_only: bool,
    ) -> CreatableTopicResult {
        let hosts = self.cluster_members.all.len() as u64;
        let reject = |code: i16| {
            rejected_topic(&requested, code, create_error_message(code, &requested, hosts))
        };
        let is_assigned = !requested.assignments.is_empty();
        let partition_count = match requested.num_partitions {
            _ if is_assigned => requested.assignments.len() as u32,
            -1 => self.config.num_partitions as u32,
            n => n.max(0) as u32,
        };
        let mut replication_factor = match requested.replication_factor {
            // The assignment's replicas are checked below.
            _ if is_assigned => 1,
            -1 => self.config.replication_factor.min(hosts) as u8,
            n => u8::try_from(n).unwrap_or(0),
        };
        let name: Arc<str> = (&**requested.name).into();
        let placement_host_count: u8 = hosts as u8;
        let check = |image: &MetadataImage| {
            image.check_create_topic(
                &name,
                placement_host_count,
                (partition_count, replication_factor),
            )
        };
        if let Err(error) = self.metadata.with_applied_image(check) {
            return reject(error.code());
        }
        let mut assignment = None;
        if is_assigned {
            let checked = parse_topic_assignment(&requested).and_then(|parsed| {
                self.metadata
                    .with_applied_image(|image| image.partitions_of_assigned_topic(&parsed))?;
                Ok(parsed)
            });
            match checked {
                Ok(parsed) => assignment = Some(parsed),
                Err((error, why)) => return rejected_topic(&requested, error.code(), why),
            }
            replication_factor = requested.assignments[0].broker_ids.len() as u8;
        }
        let settings = match self.parse_topic_overrides(&requested) {
            Ok(settings) => settings,
            Err(why) => {
                return rejected_topic(&requested, ResponseError::InvalidConfig.code(), why);
            }
        };
        let out = CreatableTopicResult::default()
            .with_name(requested.name.clone())
            .with_num_partitions(partition_count as i32)
            .with_replication_factor(i16::from(replication_factor));
        if validate_only {
            return out;
        }
        let command = match assignment {
            Some(assignment) => MetadataCommand::CreateAssignedTopic { assignment, settings, name },
            None if settings.is_empty() && partition_count <= MAX_V1_PARTITIONS => {
                MetadataCommand::CreateTopic {
                    placement_host_count,
                    partition_count,
                    replication_factor,
                    name,
                }
            }
            None => MetadataCommand::CreateTopicV2 {
                placement_host_count,
                partition_count,
                replication_factor,
                settings,
                name,
            },
        };
        match self.propose(&command).await {
            CommandResult::TopicCreated { topic_id: topic } => out.with_topic_id(topic_uuid(topic)),
            other => reject(rejection_code(&other)),
        }
    }
}

fn reject_create_topics(
    request: CreateTopicsRequest,
    error: ResponseError,
) -> CreateTopicsResponse {
    let code = error.code();
    let reject =
        |topic: &CreatableTopic| rejected_topic(topic, code, create_error_message(code, topic, 0));
    CreateTopicsResponse::default().with_topics(request.topics.iter().map(reject).collect())
}

fn rejected_topic(requested: &CreatableTopic, code: i16, why: String) -> CreatableTopicResult {
    CreatableTopicResult::default()
        .with_name(requested.name.clone())
        .with_error_code(code)
        .with_error_message(Some(StrBytes::from_string(why)))
}

/// Returns the error message for a failed topic creation in a cluster of `brokers` brokers.
fn create_error_message(code: i16, requested: &CreatableTopic, brokers: u64) -> String {
    let name = &**requested.name;
    let replication_factor = requested.replication_factor;
    match ResponseError::try_from_code(code) {
        Some(ResponseError::InvalidTopicException) => {
            format!(
                "invalid topic name `{name}`: use 1 to {MAX_TOPIC_NAME_LEN} letters, digits, `.`, `_` or `-`"
            )
        }
        Some(ResponseError::TopicAlreadyExists) => format!("there is a topic `{name}` already"),
        Some(ResponseError::InvalidPartitions) => format!(
            "a topic must have 1 to {MAX_TOPIC_PARTITIONS} partitions, with at most {MAX_CLUSTER_PARTITIONS} \
             across all topics"
        ),
        Some(ResponseError::InvalidReplicationFactor) if replication_factor > 0 => {
            format!(
                "replication factor {replication_factor} exceeds the number of brokers ({brokers})"
            )
        }
        Some(ResponseError::InvalidReplicationFactor) => {
            "the replication factor must be at least 1".into()
        }
        Some(ResponseError::InvalidReplicaAssignment) => {
            "all replicas of a partition in the assignment are fenced".into()
        }
        Some(ResponseError::LeaderNotAvailable) => "no broker is there that could lead it".into(),
        Some(ResponseError::RequestTimedOut) => {
            "no controller answered in time; the topic may be created all the same".into()
        }
        Some(error) => error.to_string(),
        None => String::new(),
    }
}

/// Builds a topic's entry in a Metadata response.
fn topic_metadata_entry(
    image: &MetadataImage,
    name: &str,
    topic: &TopicImage,
) -> MetadataResponseTopic {
    let partition = |(index, state): (usize, &Arc<PartitionState>)| {
        let error = if state.leader < 0 { ResponseError::LeaderNotAvailable.code() } else { 0 };
        let offline = state.replicas.iter().copied().filter(|replica| !image.is_alive(*replica));
        MetadataResponsePartition::default()
            .with_error_code(error)
            .with_partition_index(index as i32)
            .with_leader_id(state.leader.into())
            .with_leader_epoch(state.leader_epoch)
            .with_replica_nodes(to_broker_ids(&state.replicas))
            .with_isr_nodes(to_broker_ids(&state.isr))
            .with_offline_replicas(offline.map(BrokerId).collect())
    };
    MetadataResponseTopic::default()
        .with_name(Some(topic_name(name)))
        .with_topic_id(topic_uuid(topic.id))
        .with_partitions(topic.partitions.iter().enumerate().map(partition).collect())
        .with_topic_authorized_operations(AUTHORIZED_OPS_OMITTED)
}
