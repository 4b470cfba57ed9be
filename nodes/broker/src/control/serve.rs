//! Handlers for the requests that only the controller can serve: registrations, heartbeats, ISR
//! changes, producer id allocation and topic changes. Each request becomes a command in the
//! metadata log, and the response is the result of applying it to the image. A broker that is not
//! the controller responds with `NOT_CONTROLLER`.
//!
//! Not supported: the rest of Kafka's controller, such as feature versions, multiple log
//! directories and quotas.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_partition_request::PartitionData as PartitionRequest;
use kafka_protocol::messages::alter_partition_response::{PartitionData, TopicData};
use kafka_protocol::messages::{
    AllocateProducerIdsRequest, AllocateProducerIdsResponse, AlterPartitionRequest,
    AlterPartitionResponse, BrokerHeartbeatRequest, BrokerHeartbeatResponse,
    BrokerRegistrationRequest, BrokerRegistrationResponse,
};

use super::ControlPlane;
use super::command::{CommandResult, MAX_WATERMARKS_PER_COMMAND, MetadataCommand};
use super::peers::WATERMARK_TAG;
use super::producers::PRODUCER_ID_BLOCK_SIZE;
use crate::audit::MetadataAudit;
use crate::config::UncleanStopPolicy;

/// Returns the Kafka error code for a rejected command or an unexpected result.
pub(super) fn rejection_code(outcome: &CommandResult) -> i16 {
    match outcome {
        CommandResult::Rejected { error_code: code } => *code,
        _ => ResponseError::UnknownServerError.code(),
    }
}

/// Converts a topic UUID back to the internal topic id (the inverse of `topic_uuid`). Returns 0,
/// which no topic has, if this cluster cannot have issued the UUID.
fn topic_id_from_uuid(id: u128) -> u64 {
    u64::try_from(id).unwrap_or(0)
}

impl ControlPlane {
    pub(super) async fn serve_registration(
        &self,
        request: BrokerRegistrationRequest,
    ) -> BrokerRegistrationResponse {
        let out = BrokerRegistrationResponse::default();
        let broker = request.broker_id.0;
        if !self.is_cluster_member(broker) {
            return out.with_error_code(ResponseError::InvalidRequest.code());
        }
        let min_isr = match self.config.unclean_stop {
            UncleanStopPolicy::Distrusted => {
                u8::try_from(self.config.min_insync_replicas).unwrap_or(1)
            }
            UncleanStopPolicy::Trusted => 0,
        };
        if self.metadata.with_applied_image(|image| image.strict_min_isr != min_isr) {
            match self.propose(&MetadataCommand::SetStrictMinIsr { min_isr }).await {
                CommandResult::Done { .. } => {}
                other => return out.with_error_code(rejection_code(&other)),
            }
        }
        if let Some(epoch) = self.epoch_unknown_to(&request)
            && !self.bugs.old_boot_registers
        {
            return out
                .with_error_code(ResponseError::StaleBrokerEpoch.code())
                .with_broker_epoch(epoch);
        }
        let incarnation = request.incarnation_id.as_u128();
        self.host.emit(MetadataAudit::RegistrationProposed { broker, incarnation });
        let command = MetadataCommand::RegisterBroker {
            broker,
            incarnation,
            election_policy: self.election_policy(),
            keep_leader_epochs: self.bugs.restart_keeps_epoch,
            disk_empty: request.log_dirs.is_empty() && !self.bugs.emptied_in_sync,
        };
        match self.propose(&command).await {
            CommandResult::BrokerRegistered { broker_epoch } => {
                self.sessions.lock().record_heartbeat(broker, self.host.now());
                out.with_broker_epoch(broker_epoch)
            }
            other => out.with_error_code(rejection_code(&other)),
        }
    }

    /// Returns the epoch of another boot of the broker, if the sender of `request` did not know it.
    /// A running boot retries with it. Brokers of earlier releases send no known epoch.
    fn epoch_unknown_to(&self, request: &BrokerRegistrationRequest) -> Option<i64> {
        let field = request.unknown_tagged_fields.get(&super::KNOWN_EPOCH_TAG)?;
        let known_epoch = i64::from_be_bytes(field[..].try_into().ok()?);
        let registered = self
            .metadata
            .with_applied_image(|image| image.brokers.get(&request.broker_id.0).cloned())?;
        let is_other_boot = registered.incarnation != request.incarnation_id.as_u128();
        (is_other_boot && registered.epoch > known_epoch).then_some(registered.epoch)
    }

    pub(super) async fn serve_heartbeat(
        &self,
        request: BrokerHeartbeatRequest,
    ) -> BrokerHeartbeatResponse {
        let out = BrokerHeartbeatResponse::default().with_is_fenced(true);
        let is_controller = self.is_controller();
        self.sessions.lock().set_is_controller(is_controller);
        if !is_controller {
            return out.with_error_code(ResponseError::NotController.code());
        }
        let id = request.broker_id.0;
        let epoch = request.broker_epoch;
        let registered = self.metadata.with_applied_image(|image| image.brokers.get(&id).cloned());
        let Some(broker) = registered.filter(|broker| broker.epoch == epoch) else {
            return out.with_error_code(ResponseError::StaleBrokerEpoch.code());
        };
        self.sessions.lock().record_heartbeat(id, self.host.now());
        if let Some(field) = request.unknown_tagged_fields.get(&super::GROUP_HEADROOM_TAG) {
            let headroom = field.as_ref().try_into().map_or(0, u64::from_be_bytes);
            self.sessions.lock().group_headroom.insert(id, headroom);
        } else {
            self.sessions.lock().group_headroom.remove(&id);
        }
        if request.want_shut_down {
            return match self.fence_broker(id, epoch).await {
                CommandResult::Done { .. } => out.with_should_shut_down(true),
                other => out.with_error_code(rejection_code(&other)),
            };
        }
        let caught_up = request.current_metadata_offset >= broker.last_change_index as i64;
        let out = out.with_is_caught_up(caught_up);
        if broker.fenced && caught_up && !request.want_fence {
            return match self.unfence_broker(id, epoch).await {
                CommandResult::Done { .. } => out.with_is_fenced(false),
                other => out.with_error_code(rejection_code(&other)),
            };
        }
        out.with_is_fenced(broker.fenced)
    }

    pub(super) async fn serve_alter_partition(
        &self,
        request: AlterPartitionRequest,
    ) -> AlterPartitionResponse {
        let requester = (request.broker_id.0, request.broker_epoch);
        let mut out = AlterPartitionResponse::default();
        let watermark_error = self.serve_raise_watermarks(&request).await;
        for topic in request.topics {
            let mut topic_response = TopicData::default().with_topic_id(topic.topic_id);
            let topic_id = topic_id_from_uuid(topic.topic_id.as_u128());
            for partition in topic.partitions {
                let index = partition.partition_index;
                let response = if partition.unknown_tagged_fields.contains_key(&WATERMARK_TAG) {
                    PartitionData::default()
                        .with_partition_index(index)
                        .with_error_code(watermark_error)
                        .with_leader_epoch(self.leader_epoch_of(topic_id, index).unwrap_or(-1))
                } else {
                    self.serve_isr_change(requester, topic_id, partition).await
                };
                topic_response.partitions.push(response);
            }
            out.topics.push(topic_response);
        }
        out
    }

    fn leader_epoch_of(&self, topic_id: u64, partition: i32) -> Option<i32> {
        let partition = u32::try_from(partition).ok()?;
        self.metadata.with_applied_image(|image| {
            Some(image.partition(image.topic_name(topic_id)?, partition)?.leader_epoch)
        })
    }

    /// Appends all high watermarks in `request` to the metadata log. Returns the first error code,
    /// or 0 on success.
    async fn serve_raise_watermarks(&self, request: &AlterPartitionRequest) -> i16 {
        let mut ends = Vec::new();
        for topic in &request.topics {
            for partition_request in &topic.partitions {
                let Some(end) = partition_request.unknown_tagged_fields.get(&WATERMARK_TAG) else {
                    continue;
                };
                let end = end[..].try_into().map(i64::from_be_bytes).ok().filter(|end| *end >= 0);
                match (u32::try_from(partition_request.partition_index), end) {
                    (Ok(partition), Some(end)) => {
                        ends.push((topic_id_from_uuid(topic.topic_id.as_u128()), partition, end));
                    }
                    _ => return ResponseError::InvalidRequest.code(),
                }
            }
        }
        for ends in ends.chunks(MAX_WATERMARKS_PER_COMMAND) {
            match self
                .propose(&MetadataCommand::RaiseWatermarks { watermarks: ends.to_vec() })
                .await
            {
                CommandResult::Done { .. } => {}
                other => return rejection_code(&other),
            }
        }
        0
    }

    async fn serve_isr_change(
        &self,
        (broker, epoch): (i32, i64),
        topic_id: u64,
        partition_request: PartitionRequest,
    ) -> PartitionData {
        let out = PartitionData::default().with_partition_index(partition_request.partition_index);
        let reject = |error: ResponseError| out.clone().with_error_code(error.code());
        let Ok(partition) = u32::try_from(partition_request.partition_index) else {
            return reject(ResponseError::UnknownTopicOrPartition);
        };
        let epochs_valid = partition_request.leader_epoch >= 0
            && partition_request.partition_epoch >= 0
            && epoch >= 0;
        let all_are_members =
            partition_request.new_isr.iter().all(|replica| self.is_cluster_member(replica.0));
        if !epochs_valid || !all_are_members || !self.is_cluster_member(broker) {
            return reject(ResponseError::InvalidRequest);
        }
        let command = MetadataCommand::AlterIsr {
            topic_id,
            partition,
            broker,
            broker_epoch: epoch,
            leader_epoch: partition_request.leader_epoch,
            partition_epoch: partition_request.partition_epoch,
            isr: partition_request
                .new_isr
                .iter()
                .take(self.cluster_members.all.len())
                .map(|b| b.0)
                .collect(),
        };
        match self.propose(&command).await {
            CommandResult::IsrAltered { leader, leader_epoch, partition_epoch, isr } => out
                .with_leader_id(leader.into())
                .with_leader_epoch(leader_epoch)
                .with_partition_epoch(partition_epoch)
                .with_isr(isr.into_iter().map(Into::into).collect()),
            other => out.with_error_code(rejection_code(&other)),
        }
    }

    pub(super) async fn serve_allocate_producer_ids(
        &self,
        request: AllocateProducerIdsRequest,
    ) -> AllocateProducerIdsResponse {
        let out = AllocateProducerIdsResponse::default();
        let broker = request.broker_id.0;
        let broker_epoch = request.broker_epoch;
        if !self.is_cluster_member(broker) || broker_epoch < 0 {
            return out.with_error_code(ResponseError::InvalidRequest.code());
        }
        let is_controller = self.is_controller();
        let is_first_allocation = {
            let mut sessions = self.sessions.lock();
            sessions.set_is_controller(is_controller);
            !std::mem::replace(&mut sessions.has_allocated_producer_ids, is_controller)
        };
        let restart_from_zero =
            self.bugs.producer_id_reused && is_controller && is_first_allocation;
        let command = MetadataCommand::AllocateProducerIds {
            broker,
            broker_epoch,
            count: PRODUCER_ID_BLOCK_SIZE,
            restart_from_zero,
        };
        match self.propose(&command).await {
            CommandResult::ProducerIdsAllocated { first_id } => out
                .with_producer_id_start(first_id.into())
                .with_producer_id_len(PRODUCER_ID_BLOCK_SIZE as i32),
            other => out.with_error_code(rejection_code(&other)),
        }
    }
}
