//! The Produce handler. Each partition's batch is validated and appended when the request is read.
//! acks=1 then waits for the local fsync, and acks=all waits for the ISR until the request's
//! timeout. acks=0 has no response. As in Kafka, an error with acks=0 closes the connection, which
//! makes the client refresh its metadata.
//!
//! Whether to acknowledge is decided only when the response is built, so a broker that has lost
//! leadership by then does not acknowledge. Not supported: transactions.

use std::sync::Arc;
use std::time::Duration;

use host::{IoClass, Mono, Thread, Work};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_request::{PartitionProduceData, ProduceRequest};
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::{ProduceResponse, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::{HandlerResult, PARTITION_OPEN_TIMEOUT, QueuedRequest, RequestAction};
use crate::batch::{self, BatchOrigin, Codec};
use crate::event::BrokerEvent as Event;
use crate::log::AppendError;
use crate::place::PartitionId;
use crate::replica::{AppendedBatch, Replica};
use crate::server::Broker;
use crate::waits::{PendingProduce, ProduceWaitOutcome, ProduceWaiterKey};
use crate::wire;

/// The message class of produce responses.
const PRODUCE_RESPONSE_IO_CLASS: IoClass = IoClass("produce");
/// The first Produce version that supports zstd-compressed batches (KIP-110).
const ZSTD_MIN_PRODUCE_VERSION: i16 = 7;
/// The upper limit on how long a request waits for replicas.
const MAX_PRODUCE_WAIT: Duration = Duration::from_secs(3600);

/// A produce request whose batches have been appended or rejected.
pub(crate) struct AppendedProduce {
    version: i16,
    correlation_id: i32,
    acks: i16,
    deadline: Mono,
    pending: Arc<PendingProduce>,
    topics: Vec<(TopicName, Vec<PartitionAppendResult>)>,
}

/// The append result for one partition.
struct PartitionAppendResult {
    partition: i32,
    outcome: Result<BatchAwaitingAck, ProduceError>,
}

/// The error code for a rejected batch, with a message if there is more detail.
struct ProduceError {
    code: ResponseError,
    message: Option<String>,
}

impl From<ResponseError> for ProduceError {
    fn from(code: ResponseError) -> ProduceError {
        ProduceError { code, message: None }
    }
}

/// An appended batch that is waiting to be acknowledged.
struct BatchAwaitingAck {
    replica: Arc<Replica>,
    appended: AppendedBatch,
    pending_produce: Arc<PendingProduce>,
    outcome_index: usize,
    waiter_key: Option<ProduceWaiterKey>,
}

impl Drop for BatchAwaitingAck {
    /// Cancels the waiter if the request is dropped early because its connection broke.
    fn drop(&mut self) {
        if let (Some(name), None) =
            (self.waiter_key, self.pending_produce.outcome(self.outcome_index))
        {
            self.replica.cancel_waiter(name);
        }
    }
}

/// Appends the records of a produce request.
pub(super) async fn append_produce_request(
    broker: &Arc<Broker>,
    thread: &Thread,
    (version, correlation_id): (i16, i32),
    request: ProduceRequest,
) -> RequestAction {
    let acks = request.acks;
    let request_error = match acks {
        -1..=1 if request.transactional_id.is_none() => None,
        -1..=1 => Some((ResponseError::InvalidTxnState, "transactions are not supported")),
        _ => Some((ResponseError::InvalidRequiredAcks, "acks must be 0, 1 or -1")),
    };
    // The request's timeout applies only to replication. The local disk gets the records in any
    // case.
    let timeout = match acks {
        -1 => Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0)),
        _ => MAX_PRODUCE_WAIT,
    };
    let deadline = broker.host.now() + timeout.min(MAX_PRODUCE_WAIT);
    let parts = request.topic_data.iter().map(|topic| topic.partition_data.len()).sum();
    let pending = PendingProduce::new(parts);
    let data = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
    let total_bytes: usize = data.map(|data| data.records.as_ref().map_or(0, |r| r.len())).sum();
    let open_deadline = broker.host.now() + PARTITION_OPEN_TIMEOUT;
    let mut number = 0;
    let mut failed = false;
    let mut topics = Vec::with_capacity(request.topic_data.len());
    for topic in request.topic_data {
        let mut results = Vec::with_capacity(topic.partition_data.len());
        for data in topic.partition_data {
            let partition = data.index;
            let outcome = match request_error {
                Some((code, why)) => Err(ProduceError { code, message: Some(why.into()) }),
                None => {
                    let target = (&topic.name, data, total_bytes as u64, open_deadline);
                    append_to_partition(broker, thread, target, (version, acks), (&pending, number))
                        .await
                }
            };
            if outcome.is_err() {
                failed = true;
                pending.settle_partition(number, ProduceWaitOutcome::LeadershipLost);
            }
            results.push(PartitionAppendResult { partition, outcome });
            number += 1;
        }
        topics.push((topic.name, results));
    }
    match acks {
        0 if failed => RequestAction::CloseConnection,
        0 => RequestAction::NoResponse,
        _ => {
            let produce =
                AppendedProduce { version, correlation_id, acks, deadline, pending, topics };
            RequestAction::Queue(Box::new(QueuedRequest::ProduceAwaitingAck(produce)))
        }
    }
}

/// Appends one partition's batch and registers its waiter. `total_bytes` is the size of all batches
/// in the request. Waits until `open_deadline` for a partition that this broker is about to lead.
async fn append_to_partition(
    broker: &Arc<Broker>,
    thread: &Thread,
    (topic, data, total_bytes, open_deadline): (&TopicName, PartitionProduceData, u64, Mono),
    (version, acks): (i16, i16),
    (pending, outcome_index): (&Arc<PendingProduce>, usize),
) -> Result<BatchAwaitingAck, ProduceError> {
    let replica = super::wait_for_leader_replica(broker, topic, data.index, open_deadline).await?;
    let sent = data.records.unwrap_or_default();
    let bytes = sent.len() as u64;
    let reject = |code: ResponseError, why: &'static str| {
        emit_produce_rejection(broker, &replica.partition_id, code, why);
        ProduceError::from(code)
    };
    let limits = replica.batch_size_limits();
    let check = || batch::parse_batches(sent, BatchOrigin::Producer, &limits);
    let checked = thread.run_job(Work { kind: "crc32c", bytes }, check).await;
    let batch = match checked {
        Ok(mut batches) => batches.pop().ok_or(ResponseError::CorruptMessage)?,
        Err(error) => {
            let code =
                ResponseError::try_from_code(error.code()).unwrap_or(ResponseError::CorruptMessage);
            let message = Some(limits.rejection_message(error, bytes));
            return Err(ProduceError { message, ..reject(code, "bad_batch") });
        }
    };
    if version < ZSTD_MIN_PRODUCE_VERSION && batch.codec() == Some(Codec::Zstd) {
        return Err(reject(ResponseError::UnsupportedCompressionType, "early_zstd"));
    }
    let records = u64::try_from(batch.header().record_count).unwrap_or(0);
    let appended = replica.append(thread, acks, batch.into_retained(bytes, total_bytes)).await;
    let appended = appended.map_err(|(code, why)| reject(code, why))?;
    if !appended.is_duplicate {
        broker.full_text_indexer.queue_records(&replica.partition_id.topic, records, bytes);
    }
    broker
        .hot_path_logger
        .log_request(thread, &replica.partition_id, appended.first_offset, bytes)
        .await;
    let waiter_key = match acks {
        0 => {
            pending.settle_partition(outcome_index, ProduceWaitOutcome::AcksMet);
            None
        }
        _ => replica.register_waiter(thread, appended, acks, (pending, outcome_index)).await,
    };
    Ok(BatchAwaitingAck {
        replica,
        appended,
        pending_produce: pending.clone(),
        outcome_index,
        waiter_key,
    })
}

fn emit_produce_rejection(
    broker: &Broker,
    partition_id: &PartitionId,
    code: ResponseError,
    why: &'static str,
) {
    broker.host.emit(Event::Refused { place: partition_id.clone(), code: code.code(), why });
}

impl AppendedProduce {
    /// Waits until every partition is settled or the request times out, and builds the response.
    pub(super) async fn wait_and_respond(
        mut self,
        broker: &Broker,
        thread: &Thread,
    ) -> HandlerResult {
        let clock = broker.host.clock();
        if !self.pending.is_settled() {
            let left = self.deadline.since(clock.now());
            let _ = clock.timeout(left, self.pending.wait_until_settled()).await;
        }
        let mut responses = Vec::with_capacity(self.topics.len());
        for (name, parts) in std::mem::take(&mut self.topics) {
            let mut results = Vec::with_capacity(parts.len());
            for part in parts {
                results.push(self.partition_response(broker, thread, (&name, part)).await);
            }
            let topic = TopicProduceResponse::default().with_name(name);
            responses.push(topic.with_partition_responses(results));
        }
        let response = ProduceResponse::default().with_responses(responses);
        let frame = wire::encode_response(self.version, self.correlation_id, &response)?;
        Ok(Some((PRODUCE_RESPONSE_IO_CLASS, frame)))
    }

    async fn partition_response(
        &self,
        broker: &Broker,
        thread: &Thread,
        (topic, part): (&TopicName, PartitionAppendResult),
    ) -> PartitionProduceResponse {
        let out = PartitionProduceResponse::default()
            .with_index(part.partition)
            .with_log_append_time_ms(-1);
        let outcome = match part.outcome {
            Ok(waiting) => self
                .acknowledge_or_reject(broker, thread, waiting)
                .await
                .map_err(ProduceError::from),
            Err(error) => Err(error),
        };
        match outcome {
            Ok((first, start)) => out.with_base_offset(first).with_log_start_offset(start),
            Err(ProduceError { code, message }) => {
                // Before version 8, the response has no error message.
                let text = message.filter(|_| self.version >= 8).map(StrBytes::from_string);
                // An unknown producer resets its state if the log start offset shows that its
                // records were deleted. Otherwise it retries.
                let start = match code {
                    ResponseError::UnknownProducerId => {
                        let replica = broker.replicas.get(topic, part.partition);
                        replica.map_or(0, |replica| replica.log.start_offset())
                    }
                    _ => -1,
                };
                out.with_error_code(code.code())
                    .with_error_message(text)
                    .with_base_offset(-1)
                    .with_log_start_offset(start)
            }
        }
    }

    /// Acknowledges or rejects a batch. On success, returns its base offset and the log start
    /// offset.
    async fn acknowledge_or_reject(
        &self,
        broker: &Broker,
        thread: &Thread,
        mut waiting: BatchAwaitingAck,
    ) -> Result<(i64, i64), ResponseError> {
        let waiter_key = waiting.waiter_key.take();
        let BatchAwaitingAck { replica, appended, outcome_index, .. } = &waiting;
        let acknowledged = match self.pending.outcome(*outcome_index) {
            Some(ProduceWaitOutcome::AcksMet) => {
                let propagated = replica.propagate_watermark(thread).await;
                propagated.and_then(|()| replica.acknowledge_batch(*appended, self.acks))
            }
            Some(ProduceWaitOutcome::LeadershipLost) => {
                let deleted =
                    replica.with_partition(|partition| partition.check_leader_epoch(-1)).err();
                let deleted =
                    deleted.filter(|code| *code == ResponseError::UnknownTopicOrPartition);
                Err((deleted.unwrap_or(ResponseError::NotLeaderOrFollower), "leads_no_more"))
            }
            Some(ProduceWaitOutcome::DiskFull) => Err(AppendError::DiskFull.code_and_reason()),
            None => {
                if let Some(waiter_key) = waiter_key {
                    replica.expire_waiter(waiter_key);
                }
                Err((ResponseError::RequestTimedOut, "timed_out"))
            }
        };
        if let Err((code, why)) = acknowledged {
            emit_produce_rejection(broker, &replica.partition_id, code, why);
            return Err(code);
        }
        Ok((appended.first_offset, replica.log.start_offset()))
    }
}
