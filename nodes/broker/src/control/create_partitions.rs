//! CreatePartitions. A topic can only gain partitions, and they are placed like those of a new
//! topic, or as the client assigns them. Existing records are not moved, so a key may map to a
//! different partition afterwards. Any broker accepts the request and forwards it to the controller.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::ControlPlane;
use super::assignment::to_replica_list;
use super::command::{CommandResult, MetadataCommand};
use super::image::MetadataImage;
use super::peers::{ControllerRequest, ControllerResponse};
use super::serve::rejection_code;
use super::topics::{MAX_CLUSTER_PARTITIONS, MAX_TOPIC_PARTITIONS};
use crate::coding::CountedList;

impl ControlPlane {
    /// Handles CreatePartitions. A request without a positive timeout is not forwarded to the
    /// controller.
    pub(crate) async fn create_partitions(
        &self,
        request: CreatePartitionsRequest,
    ) -> CreatePartitionsResponse {
        let Some(deadline) = self.forward_deadline(request.timeout_ms) else {
            return self.serve_create_partitions(request).await;
        };
        let topics = request.topics.clone();
        let validate_only = request.validate_only;
        let forwarded = ControllerRequest::CreatePartitions(request.with_timeout_ms(0));
        let Some((ControllerResponse::CreatePartitions(mut response), retried)) =
            self.forward_to_controller(forwarded, deadline).await
        else {
            let why =
                "no response from the controller in time; the partitions may still be created";
            let timed_out = |topic: CreatePartitionsTopic| {
                create_partitions_result(
                    topic.name,
                    ResponseError::RequestTimedOut.code(),
                    why.into(),
                )
            };
            let all = topics.into_iter().map(timed_out).collect();
            return CreatePartitionsResponse::default().with_results(all);
        };
        if validate_only {
            return response;
        }
        let count = |image: &MetadataImage, name: &TopicName| {
            image.topics.get(&***name).map_or(0, |topic| topic.partitions.len() as i32)
        };
        for (result, topic) in response.results.iter_mut().zip(&topics) {
            let invalid = result.error_code == ResponseError::InvalidPartitions.code();
            let has_requested_count = || {
                self.metadata.with_applied_image(|image| count(image, &topic.name) == topic.count)
            };
            if retried && invalid && has_requested_count() {
                // An earlier attempt created the partitions, but its response was lost.
                (result.error_code, result.error_message) = (0, None);
            }
        }
        // Wait for the new partitions, so that the next request to this broker sees them.
        let created =
            response.results.iter().zip(&topics).filter(|(result, _)| result.error_code == 0);
        let created: Vec<_> = created.map(|(_, topic)| topic).collect();
        self.wait_for_metadata(deadline, |image| {
            created.iter().all(|t| count(image, &t.name) >= t.count)
        })
        .await;
        response
    }

    /// Creates partitions, if this broker is the controller.
    pub(super) async fn serve_create_partitions(
        &self,
        request: CreatePartitionsRequest,
    ) -> CreatePartitionsResponse {
        let mut out = CreatePartitionsResponse::default();
        for topic in request.topics {
            let name = topic.name.clone();
            let outcome = self.grow_topic(topic, request.validate_only).await;
            let (code, why) = outcome.err().unwrap_or_default();
            out.results.push(create_partitions_result(name, code, why));
        }
        out
    }

    async fn grow_topic(
        &self,
        requested: CreatePartitionsTopic,
        validate_only: bool,
    ) -> Result<(), (i16, String)> {
        let reject = |error: ResponseError| (error.code(), error.to_string());
        if !self.is_controller() {
            return Err(reject(ResponseError::NotController));
        }
        let name = &**requested.name;
        let existing = self.metadata.with_applied_image(|image| image.topics.get(name).cloned());
        let existing = existing.ok_or_else(|| {
            let code = ResponseError::UnknownTopicOrPartition.code();
            (code, format!("topic `{name}` does not exist"))
        })?;
        let placement_host_count = self.cluster_members.all.len() as u8;
        let total_partitions = u32::try_from(requested.count).unwrap_or(0);
        let explain = |code: i16| match ResponseError::try_from_code(code) {
            Some(ResponseError::InvalidPartitions) => format!(
                "`{name}` has {} partitions, and that count can only be increased, up to \
                 {MAX_TOPIC_PARTITIONS} per topic and {MAX_CLUSTER_PARTITIONS} across all topics",
                existing.partitions.len()
            ),
            Some(error) => error.to_string(),
            None => String::new(),
        };
        let checked = self.metadata.with_applied_image(|image| {
            image.check_grow_topic(&existing, placement_host_count, total_partitions)
        });
        checked.map_err(|error| (error.code(), explain(error.code())))?;
        let topic_id = existing.id;
        let assigned = requested.assignments.iter().flatten();
        let assignment =
            CountedList(assigned.map(|one| to_replica_list(&one.broker_ids)).collect());
        let command = if assignment.0.is_empty() {
            MetadataCommand::CreatePartitions { topic_id, placement_host_count, total_partitions }
        } else {
            let checked = self.metadata.with_applied_image(|image| {
                image.added_assigned_partitions(&existing, total_partitions, &assignment)
            });
            checked.map_err(|(error, why)| (error.code(), why))?;
            MetadataCommand::CreateAssignedPartitions { topic_id, total_partitions, assignment }
        };
        if validate_only {
            return Ok(());
        }
        match self.propose(&command).await {
            CommandResult::Done { .. } => Ok(()),
            other => Err((rejection_code(&other), explain(rejection_code(&other)))),
        }
    }
}

fn create_partitions_result(
    name: TopicName,
    code: i16,
    why: String,
) -> CreatePartitionsTopicResult {
    let why = (code != 0).then(|| StrBytes::from_string(why));
    CreatePartitionsTopicResult::default()
        .with_name(name)
        .with_error_code(code)
        .with_error_message(why)
}
