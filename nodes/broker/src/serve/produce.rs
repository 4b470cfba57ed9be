//! The Produce handler. Each partition's batch is validated and appended when the request is read.
//! acks=1 then waits for the local fsync, and acks=all waits for the ISR until the request's
//! timeout. acks=0 has no response. As in Kafka, an error with acks=0 closes the connection, which
//! makes the client refresh its metadata.
//!
//! Whether to acknowledge is decided only when the response is built, so a broker that has lost
//! leadership by then does not acknowledge. Not supported: transactions.

use std::sync::Arc;
use std::time::Duration;

use host::{Class, Mono, Thread, Work};
use kafka_protocol::ResponseError as Kafka;
use kafka_protocol::messages::produce_request::{PartitionProduceData, ProduceRequest};
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::{ProduceResponse, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::{Answer, Entry, OPENING, Turn};
use crate::batch::{self, Codec, Trust};
use crate::event::BrokerEvent as Event;
use crate::place::Place;
use crate::replica::{Entered, Replica};
use crate::server::Broker;
use crate::waits::{Fate, Name, Pending};
use crate::wire;

/// The message class of produce responses.
const PRODUCE: Class = Class("produce");
/// The first Produce version that supports zstd-compressed batches (KIP-110).
const ZSTD_SINCE: i16 = 7;
/// The upper limit on how long a request waits for replicas.
const LONGEST: Duration = Duration::from_secs(3600);

/// A produce request whose batches have been appended or rejected.
pub(crate) struct Produce {
    version: i16,
    correlation: i32,
    acks: i16,
    until: Mono,
    pending: Arc<Pending>,
    topics: Vec<(TopicName, Vec<Part>)>,
}

/// The append result for one partition.
struct Part {
    partition: i32,
    outcome: Result<Waiting, No>,
}

/// The error code for a rejected batch, with a message if there is more detail.
struct No {
    code: Kafka,
    text: Option<String>,
}

impl From<Kafka> for No {
    fn from(code: Kafka) -> No {
        No { code, text: None }
    }
}

/// An appended batch that is waiting to be acknowledged.
struct Waiting {
    replica: Arc<Replica>,
    entered: Entered,
    pending: Arc<Pending>,
    part: usize,
    name: Option<Name>,
}

impl Drop for Waiting {
    /// Cancels the waiter if the request is dropped early because its connection broke.
    fn drop(&mut self) {
        if let (Some(name), None) = (self.name, self.pending.fate(self.part)) {
            self.replica.gone(name);
        }
    }
}

/// Appends the records of a produce request.
pub(super) async fn enter(
    broker: &Arc<Broker>,
    thread: &Thread,
    (version, correlation): (i16, i32),
    request: ProduceRequest,
) -> Entry {
    let acks = request.acks;
    let refused = match acks {
        -1..=1 if request.transactional_id.is_none() => None,
        -1..=1 => Some(Kafka::TransactionalIdAuthorizationFailed),
        _ => Some(Kafka::InvalidRequiredAcks),
    };
    // The request's timeout applies only to replication. The local disk gets the records in any
    // case.
    let span = match acks {
        -1 => Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0)),
        _ => LONGEST,
    };
    let until = broker.host.now() + span.min(LONGEST);
    let parts = request.topic_data.iter().map(|topic| topic.partition_data.len()).sum();
    let pending = Pending::new(parts);
    let data = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
    let whole: usize = data.map(|data| data.records.as_ref().map_or(0, |r| r.len())).sum();
    let opens = broker.host.now() + OPENING;
    let mut number = 0;
    let mut failed = false;
    let mut topics = Vec::with_capacity(request.topic_data.len());
    for topic in request.topic_data {
        let mut told = Vec::with_capacity(topic.partition_data.len());
        for data in topic.partition_data {
            let partition = data.index;
            let outcome = match refused {
                Some(code) => Err(code.into()),
                None => {
                    let of = (&topic.name, data, whole as u64, opens);
                    one(broker, thread, of, (version, acks), (&pending, number)).await
                }
            };
            if outcome.is_err() {
                failed = true;
                pending.settle(number, Fate::Lost);
            }
            told.push(Part { partition, outcome });
            number += 1;
        }
        topics.push((topic.name, told));
    }
    match acks {
        0 if failed => Entry::Close,
        0 => Entry::Done,
        _ => {
            let produce = Produce { version, correlation, acks, until, pending, topics };
            Entry::Turn(Box::new(Turn::Produce(produce)))
        }
    }
}

/// Appends one partition's batch and registers its waiter. `total_bytes` is the size of all batches
/// in the request. Waits until `open_deadline` for a partition that this broker is about to lead.
async fn one(
    broker: &Arc<Broker>,
    thread: &Thread,
    (topic, data, whole, opens): (&TopicName, PartitionProduceData, u64, Mono),
    (version, acks): (i16, i16),
    (pending, part): (&Arc<Pending>, usize),
) -> Result<Waiting, No> {
    let replica = super::find_leader(broker, topic, data.index, opens).await?;
    let sent = data.records.unwrap_or_default();
    let bytes = sent.len() as u64;
    let limits = replica.limits();
    let check = || batch::batches(sent, Trust::Producer, &limits);
    let checked = thread.run(Work { kind: "crc32c", bytes }, check).await;
    let batch = match checked {
        Ok(mut batches) => batches.pop().ok_or(Kafka::CorruptMessage)?,
        Err(error) => {
            let code = Kafka::try_from_code(error.code()).unwrap_or(Kafka::CorruptMessage);
            refuse(broker, &replica.place, code, "bad_batch");
            return Err(No { code, text: Some(limits.explain(error, bytes)) });
        }
    };
    if version < ZSTD_SINCE && batch.codec() == Some(Codec::Zstd) {
        refuse(broker, &replica.place, Kafka::UnsupportedCompressionType, "early_zstd");
        return Err(Kafka::UnsupportedCompressionType.into());
    }
    let records = u64::try_from(batch.header().count).unwrap_or(0);
    let entered = replica.append(thread, acks, batch.kept(bytes, whole)).await;
    let entered = match entered {
        Ok(entered) => entered,
        Err((code, why)) => {
            refuse(broker, &replica.place, code, why);
            return Err(code.into());
        }
    };
    if !entered.repeated {
        broker.indexer.add(&replica.place.topic, records, bytes);
    }
    broker.hot.request(thread, &replica.place, entered.first, bytes).await;
    let name = match acks {
        0 => {
            pending.settle(part, Fate::Done);
            None
        }
        _ => replica.wait(thread, entered, acks, (pending, part)).await,
    };
    Ok(Waiting { replica, entered, pending: pending.clone(), part, name })
}

fn refuse(broker: &Broker, place: &Place, code: Kafka, why: &'static str) {
    broker.host.emit(Event::Refused { place: place.clone(), code: code.code(), why });
}

impl Produce {
    /// Waits until every partition is settled or the request times out, and builds the response.
    pub(super) async fn answer(mut self, broker: &Broker, thread: &Thread) -> Answer {
        let clock = broker.host.clock();
        if !self.pending.is_settled() {
            let left = self.until.since(clock.now());
            let _ = clock.within(left, self.pending.settled()).await;
        }
        let mut responses = Vec::with_capacity(self.topics.len());
        for (name, parts) in std::mem::take(&mut self.topics) {
            let mut told = Vec::with_capacity(parts.len());
            for part in parts {
                told.push(self.tell(broker, thread, (&name, part)).await);
            }
            let topic = TopicProduceResponse::default().with_name(name);
            responses.push(topic.with_partition_responses(told));
        }
        let response = ProduceResponse::default().with_responses(responses);
        let frame = wire::response(self.version, self.correlation, &response)?;
        Ok(Some((PRODUCE, frame)))
    }

    async fn tell(
        &self,
        broker: &Broker,
        thread: &Thread,
        (topic, part): (&TopicName, Part),
    ) -> PartitionProduceResponse {
        let out = PartitionProduceResponse::default()
            .with_index(part.partition)
            .with_log_append_time_ms(-1);
        let outcome = match part.outcome {
            Ok(waiting) => self.decide(broker, thread, waiting).await.map_err(No::from),
            Err(no) => Err(no),
        };
        match outcome {
            Ok((first, start)) => out.with_base_offset(first).with_log_start_offset(start),
            Err(No { code, text }) => {
                // Before version 8, the response has no error message.
                let text = text.filter(|_| self.version >= 8).map(StrBytes::from_string);
                // An unknown producer resets its state if the log start offset shows that its
                // records were deleted. Otherwise it retries.
                let start = match code {
                    Kafka::UnknownProducerId => {
                        let replica = broker.replicas.get(topic, part.partition);
                        replica.map_or(0, |replica| replica.log.start())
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
    async fn decide(
        &self,
        broker: &Broker,
        thread: &Thread,
        mut waiting: Waiting,
    ) -> Result<(i64, i64), Kafka> {
        let name = waiting.name.take();
        let Waiting { replica, entered, part, .. } = &waiting;
        let acknowledged = match self.pending.fate(*part) {
            Some(Fate::Done) => {
                let end = replica.see(|partition| partition.watermark());
                match broker.watermarks.note(thread, &replica.place, end).await {
                    Ok(()) => replica.acknowledge(*entered, self.acks),
                    Err(_) => Err((Kafka::KafkaStorageError, "watermark_not_noted")),
                }
            }
            Some(Fate::Lost) => {
                let deleted = replica.see(|partition| partition.admits(-1)).err();
                let deleted = deleted.filter(|code| *code == Kafka::UnknownTopicOrPartition);
                Err((deleted.unwrap_or(Kafka::NotLeaderOrFollower), "leads_no_more"))
            }
            None => {
                if let Some(name) = name {
                    replica.expired(name);
                }
                Err((Kafka::RequestTimedOut, "timed_out"))
            }
        };
        if let Err((code, why)) = acknowledged {
            refuse(broker, &replica.place, code, why);
            return Err(code);
        }
        Ok((entered.first, replica.log.start()))
    }
}
