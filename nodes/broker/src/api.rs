//! The Kafka APIs that this broker implements, each with its served versions, advertised versions,
//! message class and schema.
//!
//! Old librdkafka clients gate features on exact versions. Without Produce 2, Fetch 2 and
//! FindCoordinator 0 they disable compression or use a pre-0.10 protocol, and without OffsetCommit
//! 1 they disable groups. These versions are therefore advertised. A request in an advertised but
//! unserved version is rejected in that version's format. Four more APIs are used only between
//! brokers and are not advertised.
//!
//! Not supported: transactions, access control, KIP-848 groups.

pub(crate) mod schema;

use host::IoClass;
use kafka_protocol::messages::ApiKey;

use schema::{MessageSchema, request, response};

/// One Kafka API.
pub(crate) struct KafkaApi {
    pub(crate) key: ApiKey,
    /// The message class, by which faults select this API's messages.
    pub(crate) message_class: &'static str,
    /// The lowest and highest version served.
    pub(crate) served_versions: (i16, i16),
    /// The lowest and highest version advertised to clients.
    pub(crate) advertised_versions: Option<(i16, i16)>,
    pub(crate) request_schema: &'static MessageSchema,
    pub(crate) response_schema: &'static MessageSchema,
}

/// Passes all APIs to a macro, ordered by API key. Each row has the name, request type, message
/// class, served versions, advertised versions and schema.
macro_rules! with_apis {
    ($macro:ident) => {
        $macro! {
            Produce ProduceRequest "produce" (3, 9) (Some((0, 9))) PRODUCE_SCHEMA;
            Fetch FetchRequest "fetch" (4, 12) (Some((0, 12))) FETCH_SCHEMA;
            ListOffsets ListOffsetsRequest "list_offsets" (1, 6) (Some((1, 6))) LIST_OFFSETS_SCHEMA;
            Metadata MetadataRequest "metadata" (0, 9) (Some((0, 9))) METADATA_SCHEMA;
            OffsetCommit OffsetCommitRequest "offsets" (2, 8) (Some((1, 8))) OFFSET_COMMIT_SCHEMA;
            OffsetFetch OffsetFetchRequest "offsets" (1, 8) (Some((1, 8))) OFFSET_FETCH_SCHEMA;
            FindCoordinator FindCoordinatorRequest "coordinator" (0, 4) (Some((0, 4))) FIND_COORDINATOR_SCHEMA;
            JoinGroup JoinGroupRequest "group" (0, 6) (Some((0, 6))) JOIN_GROUP_SCHEMA;
            Heartbeat HeartbeatRequest "group" (0, 4) (Some((0, 4))) HEARTBEAT_SCHEMA;
            LeaveGroup LeaveGroupRequest "group" (0, 4) (Some((0, 4))) LEAVE_GROUP_SCHEMA;
            SyncGroup SyncGroupRequest "group" (0, 4) (Some((0, 4))) SYNC_GROUP_SCHEMA;
            DescribeGroups DescribeGroupsRequest "admin" (0, 5) (Some((0, 5))) DESCRIBE_GROUPS_SCHEMA;
            ListGroups ListGroupsRequest "admin" (0, 4) (Some((0, 4))) LIST_GROUPS_SCHEMA;
            ApiVersions ApiVersionsRequest "api_versions" (0, 3) (Some((0, 3))) API_VERSIONS_SCHEMA;
            CreateTopics CreateTopicsRequest "create_topics" (2, 4) (Some((0, 4))) CREATE_TOPICS_SCHEMA;
            DeleteTopics DeleteTopicsRequest "admin" (1, 5) (Some((1, 5))) DELETE_TOPICS_SCHEMA;
            DeleteRecords DeleteRecordsRequest "admin" (0, 2) (Some((0, 2))) DELETE_RECORDS_SCHEMA;
            InitProducerId InitProducerIdRequest "producer_id" (0, 4) (Some((0, 4))) INIT_PRODUCER_ID_SCHEMA;
            OffsetForLeaderEpoch OffsetForLeaderEpochRequest "epoch_end" (2, 3) (Some((2, 3)))
                OFFSET_FOR_LEADER_EPOCH_SCHEMA;
            DescribeConfigs DescribeConfigsRequest "admin" (1, 4) (Some((1, 4))) DESCRIBE_CONFIGS_SCHEMA;
            AlterConfigs AlterConfigsRequest "admin" (0, 2) (Some((0, 2))) ALTER_CONFIGS_SCHEMA;
            CreatePartitions CreatePartitionsRequest "admin" (0, 3) (Some((0, 3))) CREATE_PARTITIONS_SCHEMA;
            DeleteGroups DeleteGroupsRequest "admin" (0, 2) (Some((0, 2))) DELETE_GROUPS_SCHEMA;
            IncrementalAlterConfigs IncrementalAlterConfigsRequest "admin" (0, 1) (Some((0, 1)))
                INCREMENTAL_ALTER_CONFIGS_SCHEMA;
            OffsetDelete OffsetDeleteRequest "admin" (0, 0) (Some((0, 0))) OFFSET_DELETE_SCHEMA;
            DescribeCluster DescribeClusterRequest "admin" (0, 0) (Some((0, 0))) DESCRIBE_CLUSTER_SCHEMA;
            AlterPartition AlterPartitionRequest "control" (2, 2) (None) ALTER_PARTITION_SCHEMA;
            BrokerRegistration BrokerRegistrationRequest "control" (2, 2) (None) BROKER_REGISTRATION_SCHEMA;
            BrokerHeartbeat BrokerHeartbeatRequest "control" (0, 0) (None) BROKER_HEARTBEAT_SCHEMA;
            AllocateProducerIds AllocateProducerIdsRequest "control" (0, 0) (None) ALLOCATE_PRODUCER_IDS_SCHEMA;
        }
    };
}
pub(crate) use with_apis;

macro_rules! apis {
    ($($key:ident $body:ident $class:literal $served:tt $advertised:tt $schema:ident;)+) => {
        /// All implemented APIs.
        pub(crate) static APIS: &[KafkaApi] = &[$(KafkaApi {
            key: ApiKey::$key,
            message_class: $class,
            served_versions: $served,
            advertised_versions: $advertised,
            request_schema: &request::$schema,
            response_schema: &response::$schema,
        }),+];
    };
}
with_apis!(apis);

/// Returns the API with this key, if it is implemented.
pub(crate) fn find_api(api_key: i16) -> Option<&'static KafkaApi> {
    APIS.iter().find(|api| api.key as i16 == api_key)
}

/// Returns the message class of the API with this key.
pub(crate) fn message_class_of(api_key: i16) -> IoClass {
    IoClass(find_api(api_key).map_or("other", |api| api.message_class))
}

/// The message class of a follower's fetch, which differs from that of a consumer's fetch.
pub(crate) const REPLICA_FETCH_CLASS: &str = "replica_fetch";
