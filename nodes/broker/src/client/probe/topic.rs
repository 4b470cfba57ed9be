//! What the brokers must hold of a topic, and the requests that write and read it. All partitions
//! have the same leader, so that one request can cover several. Methods without a partition
//! parameter apply to partition 0.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::messages::{
    CreateTopicsRequest, DeleteTopicsRequest, FetchRequest, FetchResponse, InitProducerIdRequest,
    MetadataRequest, ProduceRequest, TopicName,
};

use super::conversation::{Connection, Conversation, Expected, Outcome, SUCCESS};
use super::log::{LogModel, ScriptedBatch, Sequence};
use super::requests::{self, ACKS_ALL, ANY_EPOCH, BROKER_TIMEOUT_MS, to_broker_ids};
use crate::client::requests::{EARLIEST_TIMESTAMP, LATEST_TIMESTAMP};
use crate::wire::topic_name;

#[derive(Clone)]
pub(super) struct TopicModel {
    pub(super) name: TopicName,
    pub(super) replicas: Vec<i32>,
    /// The broker that receives the requests, normally the leader.
    pub(super) broker: Connection,
    /// The leader epoch of each partition.
    pub(super) epochs: Vec<i32>,
    pub(super) logs: Vec<LogModel>,
}

/// Samples one to three brokers.
pub(super) fn sample_replicas(talk: &Conversation) -> Vec<i32> {
    talk.broker_ids().into_iter().take(1 + talk.below(3)).collect()
}

impl TopicModel {
    pub(super) async fn create(talk: &Conversation, partition_count: i32) -> Outcome<TopicModel> {
        TopicModel::create_on(talk, &sample_replicas(talk), partition_count).await
    }

    pub(super) async fn create_on(
        talk: &Conversation,
        replicas: &[i32],
        partition_count: i32,
    ) -> Outcome<TopicModel> {
        let request =
            requests::create_topic(&topic_name(talk.subject()), replicas, partition_count);
        TopicModel::create_with(talk, &request).await
    }

    /// Sends a request that was built by [`requests::create_topic`].
    pub(super) async fn create_with(
        talk: &Conversation,
        request: &CreateTopicsRequest,
    ) -> Outcome<TopicModel> {
        talk.rule("a new topic is empty, and is led by its first assigned replica");
        let created = &request.topics[0];
        let replicas: Vec<i32> = created.assignments[0].broker_ids.iter().map(|id| id.0).collect();
        let broker = talk.connect(replicas[0]).await?;
        talk.expect_code(talk.only(broker.call(request).await?.topics)?.error_code, SUCCESS)?;
        let mut topic = TopicModel {
            name: created.name.clone(),
            replicas,
            broker,
            epochs: Vec::new(),
            logs: Vec::new(),
        };
        topic.expect_partitions(created.assignments.len()).await?;
        talk.rule("valid requests succeed");
        Ok(topic)
    }

    fn talk(&self) -> &Conversation {
        &self.broker.talk
    }

    /// Returns a copy of the model with its own connection to `broker_id`.
    pub(super) async fn via(&self, broker_id: i32) -> Outcome<TopicModel> {
        Ok(TopicModel { broker: self.talk().connect(broker_id).await?, ..self.clone() })
    }

    pub(super) async fn metadata(&self) -> Outcome<Vec<MetadataResponsePartition>> {
        let talk = self.talk();
        let topic = MetadataRequestTopic::default().with_name(Some(self.name.clone()));
        let request = MetadataRequest::default()
            .with_topics(Some(vec![topic]))
            .with_allow_auto_topic_creation(false);
        // Leader epochs are reported from version 7 on.
        let response = self.broker.call_in(talk.version::<MetadataRequest>(7), &request).await?;
        let topic = talk.only(response.topics)?;
        talk.expect_code(topic.error_code, SUCCESS)?;
        Ok(topic.partitions)
    }

    /// Requires `count` partitions on the assigned replicas, and adds the new ones to the model.
    pub(super) async fn expect_partitions(&mut self, count: usize) -> Outcome {
        let partitions = self.metadata().await?;
        self.epochs = partitions.iter().map(|it| it.leader_epoch).collect();
        self.logs.resize_with(count, LogModel::default);
        let talk = self.talk();
        talk.expect_eq("partition count", partitions.len(), count)?;
        for partition in partitions {
            talk.expect_eq("leader", partition.leader_id.0, self.replicas[0])?;
            talk.expect_eq("replicas", partition.replica_nodes, to_broker_ids(&self.replicas))?;
            talk.expect_eq("ISR size", partition.isr_nodes.len(), self.replicas.len())?;
        }
        for (partition, log) in (0..).zip(&self.logs) {
            // Unlike Fetch, ListOffsets waits until the leader has opened the log.
            self.expect_offset(partition, LATEST_TIMESTAMP, log.end).await?;
        }
        Ok(())
    }

    pub(super) async fn delete(&self) -> Outcome {
        let request = DeleteTopicsRequest::default()
            .with_topic_names(vec![self.name.clone()])
            .with_timeout_ms(BROKER_TIMEOUT_MS);
        let result = self.talk().only(self.broker.call(&request).await?.responses)?;
        self.talk().expect_code(result.error_code, SUCCESS)
    }

    pub(super) async fn new_producer(&self) -> Outcome<Sequence> {
        let response =
            self.broker.call(&InitProducerIdRequest::default().with_transactional_id(None)).await?;
        self.talk().expect_code(response.error_code, SUCCESS)?;
        Ok(Sequence {
            producer_id: response.producer_id.0,
            epoch: response.producer_epoch,
            next: 0,
        })
    }

    /// Adds a batch that the leader must have appended to the model, and returns its base offset.
    pub(super) fn record_append(&mut self, partition: i32, batch: &ScriptedBatch) -> i64 {
        self.logs[partition as usize].append(batch, self.epochs[partition as usize])
    }

    /// Sends `request`, and compares each partition's result with a base offset or an error.
    pub(super) async fn expect_produce(
        &self,
        version: i16,
        request: &ProduceRequest,
        expected: &[Result<i64, ResponseError>],
    ) -> Outcome<Vec<PartitionProduceResponse>> {
        let talk = self.talk();
        let results =
            talk.only(self.broker.call_in(version, request).await?.responses)?.partition_responses;
        talk.expect_eq("result count", results.len(), expected.len())?;
        for ((result, expected), sent) in
            results.iter().zip(expected).zip(&request.topic_data[0].partition_data)
        {
            talk.expect_eq("partition", result.index, sent.index)?;
            talk.expect_code(result.error_code, expected.err())?;
            talk.expect_eq("base offset", result.base_offset, expected.unwrap_or(-1))?;
            talk.expect_eq("append time", result.log_append_time_ms, -1)?;
            // An unknown producer needs the log start offset to tell why it was forgotten.
            if version >= 5 && matches!(expected, Ok(_) | Err(ResponseError::UnknownProducerId)) {
                talk.expect_eq(
                    "log start offset",
                    result.log_start_offset,
                    self.logs[sent.index as usize].start,
                )?;
            }
        }
        Ok(results)
    }

    /// Sends a batch that must not be appended, because it is a duplicate or is rejected.
    pub(super) async fn expect_no_append(
        &self,
        batch: &ScriptedBatch,
        expected: Result<i64, ResponseError>,
    ) -> Outcome {
        let request =
            requests::produce(&self.name, self.talk().pick(&[1, ACKS_ALL]), &[(0, batch)]);
        self.expect_produce(self.talk().version::<ProduceRequest>(0), &request, &[expected])
            .await
            .map(drop)
    }

    /// Produces `batch` with any acks, waits until it is visible, and returns its base offset.
    pub(super) async fn append(&mut self, partition: i32, batch: &ScriptedBatch) -> Outcome<i64> {
        let base_offset = self.record_append(partition, batch);
        let acks = self.talk().pick(&[0, 1, ACKS_ALL, ACKS_ALL]);
        let request = requests::produce(&self.name, acks, &[(partition, batch)]);
        if acks == 0 {
            self.send_without_acks(&request).await?;
        } else {
            self.expect_produce(
                self.talk().version::<ProduceRequest>(0),
                &request,
                &[Ok(base_offset)],
            )
            .await?;
        }
        if acks != ACKS_ALL {
            self.fetch(0, &requests::fetch(&self.name, &[(partition, base_offset)], 1)).await?;
        }
        Ok(base_offset)
    }

    pub(super) async fn append_samples(&mut self, partition: i32, batch_count: usize) -> Outcome {
        for _ in 0..batch_count {
            self.append(partition, &ScriptedBatch::sample(self.talk(), None)).await?;
        }
        Ok(())
    }

    /// Appends a producer's next batch, and returns it with its base offset.
    pub(super) async fn append_next(
        &mut self,
        sequence: &mut Sequence,
    ) -> Outcome<(ScriptedBatch, i64)> {
        let batch = ScriptedBatch::sample(self.talk(), Some(*sequence));
        sequence.next += batch.record_count;
        let base_offset = self.append(0, &batch).await?;
        Ok((batch, base_offset))
    }

    pub(super) async fn send_without_acks(&self, request: &ProduceRequest) -> Outcome {
        let version = self.talk().version::<ProduceRequest>(0);
        let sent = self.broker.channel.send_one_way(version, request).await;
        sent.map_err(|_| self.talk().mismatch("was followed by a disconnect"))
    }

    /// Sends `request` in `min_version` or later, and compares the response with the logs.
    pub(super) async fn fetch(&self, min_version: i16, request: &FetchRequest) -> Outcome {
        let version = self.talk().version::<FetchRequest>(min_version);
        self.expect_fetched(version, request, self.broker.call_in(version, request).await?)
    }

    pub(super) fn expect_fetched(
        &self,
        version: i16,
        request: &FetchRequest,
        response: FetchResponse,
    ) -> Outcome {
        let talk = self.talk();
        talk.expect_code(response.error_code, SUCCESS)?;
        let results = talk.only(response.responses)?.partitions;
        let requested = &request.topics[0].partitions;
        talk.expect_eq("result count", results.len(), requested.len())?;
        let mut total_bytes = 0;
        for (result, requested) in results.into_iter().zip(requested) {
            let log = &self.logs[requested.partition as usize];
            talk.expect_eq("partition", result.partition_index, requested.partition)?;
            talk.expect_code(result.error_code, SUCCESS)?;
            talk.expect_eq("high watermark", result.high_watermark, log.end)?;
            talk.expect_eq("last stable offset", result.last_stable_offset, log.end)?;
            talk.expect_eq("diverging epoch", result.diverging_epoch.epoch, -1)?;
            if version >= 5 {
                talk.expect_eq("log start offset", result.log_start_offset, log.start)?;
            }
            let left = (request.max_bytes as usize).saturating_sub(total_bytes);
            let limit = left.min(requested.partition_max_bytes as usize);
            let expected = log.read(requested.fetch_offset, limit, total_bytes == 0);
            let records = result.records.unwrap_or_default();
            total_bytes += records.len();
            talk.expect_eq("byte count", records.len(), expected.len())?;
            talk.expect_eq("records", records, expected.into())?;
        }
        Ok(())
    }

    /// Sends a Fetch for one partition, which must fail.
    pub(super) async fn expect_fetch_error(
        &self,
        version: i16,
        request: &FetchRequest,
        error: ResponseError,
    ) -> Outcome {
        let talk = self.talk();
        let response = self.broker.call_in(version, request).await?;
        let result = talk.only(talk.only(response.responses)?.partitions)?;
        talk.expect_code(result.error_code, Some(error))?;
        talk.expect_eq(
            "partition",
            result.partition_index,
            request.topics[0].partitions[0].partition,
        )?;
        talk.expect_eq("log bounds", (result.log_start_offset, result.high_watermark), (-1, -1))?;
        talk.expect_eq("byte count", result.records.unwrap_or_default().len(), 0)
    }

    async fn expect_offset(&self, partition: i32, timestamp: i64, offset: i64) -> Outcome {
        let talk = self.talk();
        let request = requests::list_offsets(&self.name, partition, timestamp, ANY_EPOCH);
        let result = talk.only(talk.only(self.broker.call(&request).await?.topics)?.partitions)?;
        talk.expect_code(result.error_code, SUCCESS)?;
        talk.expect_eq("offset", result.offset, offset)
    }

    /// Requires that the leader's log of partition 0 ends with `epoch`, at the model's end offset.
    /// Unlike a fetch, this also detects records above the high watermark.
    pub(super) async fn expect_last_epoch(&self, epoch: i32) -> Outcome {
        let talk = self.talk();
        let request = requests::epoch_end(&self.name, epoch, self.epochs[0]);
        let result = talk.only(talk.only(self.broker.call(&request).await?.topics)?.partitions)?;
        talk.expect_code(result.error_code, SUCCESS)?;
        talk.expect_eq(
            "epoch and end offset",
            (result.leader_epoch, result.end_offset),
            (epoch, self.logs[0].end),
        )
    }

    /// Reads all partitions, and compares them with the model.
    pub(super) async fn verify(&self) -> Outcome {
        let starts: Vec<_> = (0..).zip(self.logs.iter().map(|log| log.start)).collect();
        self.fetch(0, &requests::fetch(&self.name, &starts, 0)).await?;
        self.expect_offset(0, EARLIEST_TIMESTAMP, self.logs[0].start).await?;
        self.expect_last_epoch(self.epochs[0]).await
    }

    /// Deletes the records before `offset`, where -1 stands for the high watermark.
    pub(super) async fn delete_records(&mut self, offset: i64, expected: Expected) -> Outcome {
        let mut low_watermark = -1;
        if expected == SUCCESS {
            let log = &mut self.logs[0];
            log.start = if offset == -1 { log.end } else { log.start.max(offset) };
            low_watermark = log.start;
        }
        let talk = self.talk();
        let response = self.broker.call(&requests::delete_records(&self.name, offset)).await?;
        let result = talk.only(talk.only(response.topics)?.partitions)?;
        talk.expect_code(result.error_code, expected)?;
        talk.expect_eq("low watermark", result.low_watermark, low_watermark)
    }
}
