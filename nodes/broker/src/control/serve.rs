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

use super::Control;
use super::command::{Answer, Command, MAX_NOTES};
use super::peers::{Ask, Told, WATERMARK_TAG};
use super::producers::BLOCK;
use crate::config::UncleanStop;

/// Returns the Kafka error code for a rejected command or an unexpected result.
pub(super) fn code(answer: &Answer) -> i16 {
    match answer {
        Answer::Refused { code } => *code,
        _ => ResponseError::UnknownServerError.code(),
    }
}

/// Converts a topic UUID back to the internal topic id (the inverse of `topic_id`). Returns 0,
/// which no topic has, if this cluster cannot have issued the UUID.
fn number(id: u128) -> u64 {
    u64::try_from(id).unwrap_or(0)
}

impl Control {
    /// Serves a request that only the controller can handle.
    pub(crate) async fn serve(&self, ask: Ask) -> Told {
        match ask {
            Ask::Register(request) => Told::Registered(self.serve_registration(request).await),
            Ask::Heartbeat(request) => Told::Heartbeat(self.serve_heartbeat(request).await),
            Ask::Alter(request) => Told::Altered(self.serve_alter(request).await),
            Ask::Ids(request) => Told::Ids(self.serve_ids(request).await),
            Ask::Create(request) => Told::Created(self.serve_create(request).await),
            Ask::Delete(request) => Told::Deleted(self.serve_delete(request).await),
            Ask::Extend(request) => Told::Extended(self.serve_extend(request).await),
            Ask::Configure(request) => Told::Configured(self.serve_configure(request).await),
        }
    }

    async fn serve_registration(
        &self,
        request: BrokerRegistrationRequest,
    ) -> BrokerRegistrationResponse {
        let out = BrokerRegistrationResponse::default();
        let broker = request.broker_id.0;
        if !self.is_member(broker) {
            return out.with_error_code(ResponseError::InvalidRequest.code());
        }
        let needs = match self.own.unclean_stop {
            UncleanStop::Distrusted => u8::try_from(self.own.min_insync_replicas).unwrap_or(1),
            UncleanStop::Trusted => 0,
        };
        if self.metadata.with(|image| image.needs != needs) {
            match self.propose(&Command::Distrust { needs }).await {
                Answer::Done { .. } => {}
                other => return out.with_error_code(code(&other)),
            }
        }
        let command = Command::Register {
            broker,
            incarnation: request.incarnation_id.as_u128(),
            election: self.election(),
            keeps: self.plants.restart_keeps_epoch,
            empty: request.log_dirs.is_empty() && !self.plants.emptied_in_sync,
        };
        match self.propose(&command).await {
            Answer::Registered { epoch } => {
                self.sessions.lock().hear(broker, self.host.now());
                out.with_broker_epoch(epoch)
            }
            other => out.with_error_code(code(&other)),
        }
    }

    async fn serve_heartbeat(&self, request: BrokerHeartbeatRequest) -> BrokerHeartbeatResponse {
        let out = BrokerHeartbeatResponse::default().with_is_fenced(true);
        let leads = self.leads();
        self.sessions.lock().lead(leads);
        if !leads {
            return out.with_error_code(ResponseError::NotController.code());
        }
        let id = request.broker_id.0;
        let epoch = request.broker_epoch;
        let known = self.metadata.with(|image| image.brokers.get(&id).cloned());
        let Some(broker) = known.filter(|broker| broker.epoch == epoch) else {
            return out.with_error_code(ResponseError::StaleBrokerEpoch.code());
        };
        self.sessions.lock().hear(id, self.host.now());
        if request.want_shut_down {
            return match self.fence(id, epoch).await {
                Answer::Done { .. } => out.with_should_shut_down(true),
                other => out.with_error_code(code(&other)),
            };
        }
        let caught_up = request.current_metadata_offset >= broker.since as i64;
        let out = out.with_is_caught_up(caught_up);
        if broker.fenced && caught_up && !request.want_fence {
            return match self.unfence(id, epoch).await {
                Answer::Done { .. } => out.with_is_fenced(false),
                other => out.with_error_code(code(&other)),
            };
        }
        out.with_is_fenced(broker.fenced)
    }

    async fn serve_alter(&self, request: AlterPartitionRequest) -> AlterPartitionResponse {
        let by = (request.broker_id.0, request.broker_epoch);
        let mut out = AlterPartitionResponse::default();
        let noted = self.serve_notes(&request).await;
        for topic in request.topics {
            let mut told = TopicData::default().with_topic_id(topic.topic_id);
            for wish in topic.partitions {
                let index = wish.partition_index;
                told.partitions.push(
                    match wish.unknown_tagged_fields.contains_key(&WATERMARK_TAG) {
                        true => PartitionData::default()
                            .with_partition_index(index)
                            .with_error_code(noted),
                        false => self.serve_wish(by, number(topic.topic_id.as_u128()), wish).await,
                    },
                );
            }
            out.topics.push(told);
        }
        out
    }

    /// Appends all high watermarks in `request` to the metadata log. Returns the first error code,
    /// or 0 on success.
    async fn serve_notes(&self, request: &AlterPartitionRequest) -> i16 {
        let mut ends = Vec::new();
        for topic in &request.topics {
            for wish in &topic.partitions {
                let Some(end) = wish.unknown_tagged_fields.get(&WATERMARK_TAG) else { continue };
                let end = end[..].try_into().map(i64::from_be_bytes).ok().filter(|end| *end >= 0);
                match (u32::try_from(wish.partition_index), end) {
                    (Ok(partition), Some(end)) => {
                        ends.push((number(topic.topic_id.as_u128()), partition, end));
                    }
                    _ => return ResponseError::InvalidRequest.code(),
                }
            }
        }
        for ends in ends.chunks(MAX_NOTES) {
            match self.propose(&Command::Watermarks { ends: ends.to_vec() }).await {
                Answer::Done { .. } => {}
                other => return code(&other),
            }
        }
        0
    }

    async fn serve_wish(
        &self,
        (broker, epoch): (i32, i64),
        topic: u64,
        wish: PartitionRequest,
    ) -> PartitionData {
        let out = PartitionData::default().with_partition_index(wish.partition_index);
        let refused = |error: ResponseError| out.clone().with_error_code(error.code());
        let Ok(partition) = u32::try_from(wish.partition_index) else {
            return refused(ResponseError::UnknownTopicOrPartition);
        };
        let natural = wish.leader_epoch >= 0 && wish.partition_epoch >= 0 && epoch >= 0;
        let members = wish.new_isr.iter().all(|replica| self.is_member(replica.0));
        if !natural || !members || !self.is_member(broker) {
            return refused(ResponseError::InvalidRequest);
        }
        let command = Command::Alter {
            topic,
            partition,
            broker,
            broker_epoch: epoch,
            leader_epoch: wish.leader_epoch,
            partition_epoch: wish.partition_epoch,
            isr: wish.new_isr.iter().take(self.members.all.len()).map(|b| b.0).collect(),
        };
        match self.propose(&command).await {
            Answer::Altered { leader, leader_epoch, partition_epoch, isr } => out
                .with_leader_id(leader.into())
                .with_leader_epoch(leader_epoch)
                .with_partition_epoch(partition_epoch)
                .with_isr(isr.into_iter().map(Into::into).collect()),
            other => out.with_error_code(code(&other)),
        }
    }

    async fn serve_ids(&self, request: AllocateProducerIdsRequest) -> AllocateProducerIdsResponse {
        let out = AllocateProducerIdsResponse::default();
        let broker = request.broker_id.0;
        let epoch = request.broker_epoch;
        if !self.is_member(broker) || epoch < 0 {
            return out.with_error_code(ResponseError::InvalidRequest.code());
        }
        let leads = self.leads();
        let begins = {
            let mut sessions = self.sessions.lock();
            sessions.lead(leads);
            !std::mem::replace(&mut sessions.handed_out, leads)
        };
        let afresh = self.plants.producer_id_reused && leads && begins;
        let command = Command::Ids { broker, epoch, count: BLOCK, afresh };
        match self.propose(&command).await {
            Answer::Ids { first } => {
                out.with_producer_id_start(first.into()).with_producer_id_len(BLOCK as i32)
            }
            other => out.with_error_code(code(&other)),
        }
    }
}
