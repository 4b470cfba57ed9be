//! DeleteTopics. Any broker accepts the request. The controller deletes the topics, and every
//! broker then removes its replicas (see `replicas`). A successful response is sent once the
//! receiving broker has applied the deletion.
//!
//! The receiving broker first asks the controller for the topics' ids, because its own metadata may
//! lag. It then deletes by id, so that a retry never deletes a newer topic with the same name.
//! Not supported: deletion by client-supplied topic ids, and a grace period for undoing a deletion.

use bytes::Bytes;
use host::Mono;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::ControlPlane;
use super::command::{CommandResult, MetadataCommand};
use super::image::{MetadataImage, rejected_result};
use super::peers::{ControllerRequest, ControllerResponse};
use super::serve::rejection_code;

/// The tagged field of a forwarded request that holds the topic ids, big-endian. An id is 0 if the
/// topic does not exist. If the field is empty, the request deletes nothing and only looks up the ids.
const TOPIC_IDS_TAG: i32 = 1000;
/// The tagged field of a lookup's result that holds the id of an existing topic, big-endian.
const FOUND_ID_TAG: i32 = 1000;

impl ControlPlane {
    /// Handles DeleteTopics. A request without a positive timeout is not forwarded to the
    /// controller.
    pub(crate) async fn delete_topics(&self, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
        let Some(deadline) = self.forward_deadline(request.timeout_ms) else {
            return self.serve_delete_topics(request).await;
        };
        let names = request.topic_names.clone();
        let topic_ids = self.look_up_topic_ids(&names, deadline).await;
        let ids = topic_ids.iter().flat_map(|id| id.unwrap_or(0).to_be_bytes()).collect();
        let request = request.with_unknown_tagged_field(TOPIC_IDS_TAG, ids);
        let forwarded = ControllerRequest::DeleteTopics(request.with_timeout_ms(0));
        let Some((ControllerResponse::DeleteTopics(mut response), retried)) =
            self.forward_to_controller(forwarded, deadline).await
        else {
            let timed_out = ResponseError::RequestTimedOut.code();
            let all = names.into_iter().map(|name| delete_topic_result(name, timed_out));
            return DeleteTopicsResponse::default().with_responses(all.collect());
        };
        let mut deleted = Vec::new();
        for (result, id) in response.responses.iter_mut().zip(topic_ids) {
            let unknown = result.error_code == ResponseError::UnknownTopicOrPartition.code();
            if retried && unknown && id.is_some() {
                // An earlier attempt deleted the topic, but its response was lost.
                (result.error_code, result.error_message) = (0, None);
            }
            deleted.extend(id.filter(|_| result.error_code == 0));
        }
        // Wait for the deletion, so that the next request to this broker does not see the topics.
        // An id is the index of the log entry that created the topic.
        let is_applied = |image: &MetadataImage| {
            deleted.iter().all(|id| image.applied_index >= *id && image.topic_name(*id).is_none())
        };
        self.wait_for_metadata(deadline, is_applied).await;
        response
    }

    /// Returns the controller's id of each topic. If it gives none, as a controller of an earlier
    /// version does, this broker's id is used.
    async fn look_up_topic_ids(&self, names: &[TopicName], deadline: Mono) -> Vec<Option<u64>> {
        let lookup = DeleteTopicsRequest::default()
            .with_topic_names(names.to_vec())
            .with_unknown_tagged_field(TOPIC_IDS_TAG, Bytes::new());
        let lookup = ControllerRequest::DeleteTopics(lookup);
        let results = match self.forward_to_controller(lookup, deadline).await {
            Some((ControllerResponse::DeleteTopics(response), _)) => response.responses,
            _ => Vec::new(),
        };
        let id_of = |(index, name): (usize, &TopicName)| {
            results.get(index).and_then(found_id).or_else(|| self.local_topic_id(name))
        };
        names.iter().enumerate().map(id_of).collect()
    }

    pub(super) fn local_topic_id(&self, name: &str) -> Option<u64> {
        self.metadata.with_applied_image(|image| image.topics.get(name).map(|topic| topic.id))
    }

    /// Deletes topics, if this broker is the controller.
    pub(super) async fn serve_delete_topics(
        &self,
        request: DeleteTopicsRequest,
    ) -> DeleteTopicsResponse {
        let mut out = DeleteTopicsResponse::default();
        let ids = request.unknown_tagged_fields.get(&TOPIC_IDS_TAG);
        let is_lookup = ids.is_some_and(Bytes::is_empty);
        let mut ids =
            ids.map(|ids| ids.as_chunks::<8>().0.iter().map(|id| u64::from_be_bytes(*id)));
        for name in request.topic_names {
            let current_id = self.local_topic_id(&name);
            let expected_id = ids.as_mut().map(|ids| ids.next().unwrap_or(0));
            let topic =
                current_id.filter(|id| expected_id.is_none_or(|expected_id| expected_id == *id));
            let outcome = match topic {
                _ if !self.is_controller() => rejected_result(ResponseError::NotController),
                Some(topic_id) => self.propose(&MetadataCommand::DeleteTopic { topic_id }).await,
                None => rejected_result(ResponseError::UnknownTopicOrPartition),
            };
            let code =
                if let CommandResult::Done { .. } = outcome { 0 } else { rejection_code(&outcome) };
            let mut result = delete_topic_result(name, code);
            if is_lookup && let Some(id) = current_id {
                let id = Bytes::copy_from_slice(&id.to_be_bytes());
                result.unknown_tagged_fields.insert(FOUND_ID_TAG, id);
            }
            out.responses.push(result);
        }
        out
    }
}

fn found_id(result: &DeletableTopicResult) -> Option<u64> {
    let field = result.unknown_tagged_fields.get(&FOUND_ID_TAG)?;
    Some(u64::from_be_bytes(field.as_ref().try_into().ok()?))
}

fn delete_topic_result(name: TopicName, code: i16) -> DeletableTopicResult {
    let why = match ResponseError::try_from_code(code) {
        Some(ResponseError::UnknownTopicOrPartition) => {
            Some(format!("topic `{}` does not exist", &**name))
        }
        Some(ResponseError::RequestTimedOut) => {
            Some("no response from the controller in time; the topic may still be deleted".into())
        }
        error => error.map(|error| error.to_string()),
    };
    DeletableTopicResult::default()
        .with_name(Some(name))
        .with_error_code(code)
        .with_error_message(why.map(StrBytes::from_string))
}
