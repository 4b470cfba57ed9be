//! Produce: the validation of requests and batches, and idempotence (KIP-98, KIP-360).

use kafka_protocol::ResponseError::{
    CorruptMessage, InvalidProducerEpoch, InvalidRecord, InvalidRequiredAcks, MessageTooLarge,
    OutOfOrderSequenceNumber, RequestTimedOut, UnknownProducerId, UnknownTopicOrPartition,
};
use kafka_protocol::messages::ProduceRequest;
use kafka_protocol::messages::create_topics_request::CreatableTopicConfig;

use crate::batch::{Codec, HEADER_LEN};
use crate::client::probe::conversation::{Conversation, Outcome, SUCCESS};
use crate::client::probe::log::{ScriptedBatch, Sequence};
use crate::client::probe::requests::{self, ACKS_ALL};
use crate::client::probe::topic::{TopicModel, sample_replicas};
use crate::wire::{str_bytes, topic_name};

/// The number of a producer's latest batches whose retries Kafka recognises.
const DUPLICATE_WINDOW: usize = 5;

/// Retries each of a producer's batches. `sent` pairs them with their base offsets, oldest first.
pub(super) async fn expect_duplicate_window(
    topic: &TopicModel,
    sent: &[(ScriptedBatch, i64)],
) -> Outcome {
    for (age, (batch, base_offset)) in sent.iter().rev().enumerate() {
        let expected =
            if age < DUPLICATE_WINDOW { Ok(*base_offset) } else { Err(OutOfOrderSequenceNumber) };
        topic.expect_no_append(batch, expected).await?;
    }
    Ok(())
}

pub(super) async fn sequences(talk: &Conversation) -> Outcome {
    let mut topic = TopicModel::create(talk, 1).await?;
    let mut sequence = topic.new_producer().await?;
    let batch_at = |sequence| ScriptedBatch::sample(talk, Some(sequence));
    let out_of_order = Err(OutOfOrderSequenceNumber);
    let mut sent = Vec::new();
    for _ in 0..talk.pick(&[1, 3, 6, 7]) {
        sent.push(topic.append_next(&mut sequence).await?);
        topic.append_samples(0, talk.pick(&[0, 0, 1])).await?;
    }
    talk.rule("a retry of one of the last five batches gets its original offset");
    expect_duplicate_window(&topic, &sent).await?;

    talk.rule("a batch that leaves a gap or overlaps another is out of order");
    let after_gap = Sequence { next: sequence.next + talk.pick(&[1, 2, 1 << 30]), ..sequence };
    topic.expect_no_append(&batch_at(after_gap), out_of_order).await?;
    let last_count = sent[sent.len() - 1].0.record_count;
    let last = Sequence { next: sequence.next - last_count, ..sequence };
    let longer = ScriptedBatch::new(Codec::None, last_count + 1, b"overlap", Some(last));
    topic.expect_no_append(&longer, out_of_order).await?;

    talk.rule("a new producer epoch starts at sequence 0, and has no earlier batches");
    let mut bumped = Sequence { epoch: sequence.epoch + talk.pick(&[1, 2]), ..sequence };
    topic.expect_no_append(&batch_at(bumped), out_of_order).await?;
    bumped.next = 0;
    let resent = [topic.append_next(&mut bumped).await?, topic.append_next(&mut bumped).await?];
    expect_duplicate_window(&topic, &resent).await?;

    talk.rule("a batch of an old producer epoch changes nothing");
    for next in [0, sequence.next, bumped.next] {
        let stale = batch_at(Sequence { next, ..sequence });
        topic.expect_no_append(&stale, Err(InvalidProducerEpoch)).await?;
    }
    topic.append_next(&mut bumped).await?;
    topic.verify().await?;
    topic.delete().await
}

/// These rules are this broker's own (see `log::producers`). Kafka expires producers by age, and
/// accepts any sequence number from an unknown one.
pub(super) async fn producer_eviction(talk: &Conversation) -> Outcome {
    let mut topic = TopicModel::create(talk, 1).await?;
    let mut producers = Vec::new();
    talk.rule("a new producer starts at sequence 0");
    for _ in 0..talk.settings().max_producers {
        let mut sequence = topic.new_producer().await?;
        let early = ScriptedBatch::sample(talk, Some(Sequence { next: 1, ..sequence }));
        topic.expect_no_append(&early, Err(OutOfOrderSequenceNumber)).await?;
        topic.append_next(&mut sequence).await?;
        producers.push(sequence);
    }
    topic.delete_records(1, SUCCESS).await?;

    talk.rule("beyond `max_producers`, only the producer that wrote least recently is forgotten");
    let renewed = producers.remove(talk.below(producers.len()));
    for mut sequence in [renewed, topic.new_producer().await?] {
        topic.append_next(&mut sequence).await?;
        producers.push(sequence);
    }
    let evicted = ScriptedBatch::sample(talk, Some(producers.remove(0)));
    topic.expect_no_append(&evicted, Err(UnknownProducerId)).await?;
    for sequence in &mut producers {
        topic.append_next(sequence).await?;
    }
    topic.verify().await?;
    topic.delete().await
}

pub(super) async fn invalid_batches(talk: &Conversation) -> Outcome {
    let largest = ScriptedBatch::new(Codec::None, 1, &[0; 1100], None);
    let mut create = requests::create_topic(&topic_name(talk.subject()), &sample_replicas(talk), 2);
    let limit = CreatableTopicConfig::default()
        .with_name(str_bytes("max.message.bytes"))
        .with_value(Some(str_bytes(&largest.bytes.len().to_string())));
    create.topics[0].configs.push(limit);
    let mut topic = TopicModel::create_with(talk, &create).await?;
    let version = || talk.version::<ProduceRequest>(0);
    let valid = ScriptedBatch::sample(talk, None);

    talk.rule("a batch may have up to `max.message.bytes`");
    topic.append(0, &largest).await?;
    let oversized = ScriptedBatch::new(Codec::None, 1, &[0; 1101], None);
    topic.expect_no_append(&oversized, Err(MessageTooLarge)).await?;

    talk.rule("acks must be -1, 0 or 1");
    let request = requests::produce(&topic.name, talk.pick(&[-2, 2]), &[(0, &valid)]);
    topic.expect_produce(version(), &request, &[Err(InvalidRequiredAcks)]).await?;

    talk.rule("a request has one batch per partition");
    let doubled = ScriptedBatch { bytes: valid.bytes.repeat(2).into(), ..valid };
    topic.expect_no_append(&doubled, Err(InvalidRecord)).await?;

    talk.rule("each partition of a Produce succeeds or fails alone");
    let mut bytes = valid.bytes.to_vec();
    bytes[HEADER_LEN + talk.below(valid.bytes.len() - HEADER_LEN)] ^= 1 << talk.below(8);
    let corrupt = ScriptedBatch { bytes: bytes.into(), ..valid };
    let request =
        requests::produce(&topic.name, ACKS_ALL, &[(0, &corrupt), (1, &valid), (2, &valid)]);
    let expected =
        [Err(CorruptMessage), Ok(topic.record_append(1, &valid)), Err(UnknownTopicOrPartition)];
    let mixed_version = version();
    let results = topic.expect_produce(mixed_version, &request, &expected).await?;
    if mixed_version >= 8 && results[0].error_message.is_none() {
        return Err(talk.mismatch("returned no error message"));
    }
    let request = requests::produce(&topic.name, ACKS_ALL, &[(1, &valid), (0, &valid)]);
    let expected = [1, 0].map(|partition| Ok(topic.record_append(partition, &valid)));
    topic.expect_produce(version(), &request, &expected).await?;
    topic.verify().await?;

    talk.rule("a batch stays in the log if its replication times out");
    let request = requests::produce(&topic.name, ACKS_ALL, &[(0, &valid)]).with_timeout_ms(0);
    let result =
        talk.only(talk.only(topic.broker.call(&request).await?.responses)?.partition_responses)?;
    if result.error_code != 0 {
        talk.expect_code(result.error_code, Some(RequestTimedOut))?;
    }
    topic.record_append(0, &valid);
    topic.append_samples(0, 1).await?;

    talk.rule("an error with acks=0 closes the connection, and appends nothing");
    let doomed = topic.via(topic.broker.broker_id).await?;
    doomed.send_without_acks(&requests::produce(&topic.name, 0, &[(0, &corrupt)])).await?;
    if doomed.metadata().await.is_ok() || !doomed.broker.channel.is_closed() {
        return Err(talk.mismatch("found the connection open"));
    }
    topic.verify().await?;
    topic.delete().await
}
