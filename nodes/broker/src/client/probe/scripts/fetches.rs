//! A consumer's Fetch: its size limits (KIP-74), its wait, the bounds of the log (KIP-107), and
//! zstd (KIP-110).

use std::time::Duration;

use kafka_protocol::ResponseError::{
    FetchSessionIdNotFound, InvalidRequest, OffsetOutOfRange, UnknownTopicOrPartition,
    UnsupportedCompressionType,
};
use kafka_protocol::messages::FetchRequest;

use crate::batch::Codec;
use crate::client::probe::conversation::{Conversation, Outcome, SUCCESS};
use crate::client::probe::log::ScriptedBatch;
use crate::client::probe::requests::{self, ACKS_ALL};
use crate::client::probe::topic::TopicModel;
use crate::client::requests::to_millis_i32;

pub(super) async fn fetch_limits(talk: &Conversation) -> Outcome {
    let mut topic = TopicModel::create(talk, 3).await?;
    for partition in 0..3 {
        topic.append_samples(partition, 1 + talk.below(3)).await?;
    }
    talk.rule("only the first batch of a response may exceed `max_bytes` or a partition's limit");
    // The limits are at batch boundaries, or one byte off.
    let near = |bytes: usize| (bytes as i32 + talk.pick(&[-1, 0, 0, 1])).max(0);
    for _ in 0..12 {
        let offsets = topic.logs.iter().map(|log| talk.below(log.end as usize + 1) as i64);
        let mut positions: Vec<_> = (0..).zip(offsets).collect();
        positions.rotate_left(talk.below(3));
        let mut request = requests::fetch(&topic.name, &positions, 0);
        let mut sizes = Vec::new();
        for requested in &mut request.topics[0].partitions {
            let batches =
                topic.logs[requested.partition as usize].batches_from(requested.fetch_offset);
            let wanted: Vec<usize> = batches.take(talk.below(4)).map(<[u8]>::len).collect();
            requested.partition_max_bytes = near(wanted.iter().sum());
            sizes.extend(wanted);
        }
        if talk.coin_flip() {
            request.max_bytes = near(sizes.iter().take(talk.below(4)).sum());
        }
        topic.fetch(0, &request).await?;
    }
    topic.delete().await
}

pub(super) async fn fetch_waits(talk: &Conversation) -> Outcome {
    let mut topic = TopicModel::create(talk, 2).await?;
    topic.append_samples(0, 2).await?;
    topic.append_samples(1, 1).await?;
    let available: usize = topic.logs[0].batches_from(0).map(<[u8]>::len).sum();
    let positions = [(0, 0), (1, topic.logs[1].end)];

    talk.rule(
        "a fetch does not wait if `min_bytes` are available, even if they end within a batch",
    );
    topic.fetch(0, &requests::fetch(&topic.name, &positions, available)).await?;
    let mut request = requests::fetch(&topic.name, &positions, available - 1);
    request.topics[0].partitions[0].partition_max_bytes = request.min_bytes;
    topic.fetch(0, &request).await?;
    let request = requests::fetch(&topic.name, &[(0, 0), (1, 0)], available + 1);
    topic.fetch(0, &request.with_max_bytes(available as i32 + 1)).await?;

    talk.rule("a fetch that lacks `min_bytes` returns what there is after `max_wait_ms`");
    let wait = talk.tolerance() * talk.pick(&[0, 1, 2]);
    let request = requests::fetch(&topic.name, &positions[talk.below(2)..], available + 1);
    let since = talk.now();
    topic.fetch(0, &request.with_max_wait_ms(to_millis_i32(wait))).await?;
    talk.expect_elapsed(since, wait)?;

    talk.rule("a waiting fetch returns once its partitions together have `min_bytes`");
    let batch = ScriptedBatch::sample(talk, None);
    let request = requests::fetch(&topic.name, &positions, available + 3 * batch.bytes.len());
    let version = talk.version::<FetchRequest>(0);
    let waiting = topic.broker.another().await?.start(version, request.clone());
    talk.let_requests_arrive().await;
    // The end of another fetch's wait must not affect this one.
    topic.fetch(0, &request.clone().with_max_wait_ms(1)).await?;
    topic.append(talk.pick(&[0, 1]), &batch).await?;
    // One of these may become visible while the broker reads the other.
    let produce = requests::produce(&topic.name, ACKS_ALL, &[(0, &batch), (1, &batch)]);
    let expected = [0, 1].map(|partition| Ok(topic.record_append(partition, &batch)));
    topic.expect_produce(talk.pick(&[3, 9]), &produce, &expected).await?;
    let since = talk.now();
    topic.expect_fetched(version, &request, waiting.response().await?)?;
    talk.expect_elapsed(since, Duration::ZERO)?;
    topic.delete().await
}

pub(super) async fn log_bounds(talk: &Conversation) -> Outcome {
    let mut topic = TopicModel::create(talk, 1).await?;
    let version = || talk.version::<FetchRequest>(0);
    topic.append_samples(0, 3).await?;
    let end = topic.logs[0].end;
    talk.rule("DeleteRecords cannot pass the high watermark");
    topic.delete_records(talk.pick(&[-2, end + 1]), Some(OffsetOutOfRange)).await?;
    for offset in [talk.below(end as usize) as i64, talk.pick(&[0, -1, end])] {
        talk.rule("DeleteRecords only advances the log start offset");
        topic.delete_records(offset, SUCCESS).await?;
        topic.verify().await?;
        talk.rule("a fetch outside the log fails without waiting");
        for offset in [topic.logs[0].start - 1, end + 1] {
            let request = requests::fetch(&topic.name, &[(0, offset)], 1);
            topic.expect_fetch_error(version(), &request, OffsetOutOfRange).await?;
        }
    }
    talk.rule("offsets continue after DeleteRecords");
    topic.append_samples(0, 1).await?;

    talk.rule("a fetch of an unknown partition or session fails without waiting");
    let request = requests::fetch(&topic.name, &[(talk.pick(&[-1, 1]), 0)], 1);
    topic.expect_fetch_error(version(), &request, UnknownTopicOrPartition).await?;
    let request =
        requests::fetch(&topic.name, &[(0, end)], 1).with_session_id(7).with_session_epoch(1);
    let response = topic.broker.call_in(talk.version::<FetchRequest>(7), &request).await?;
    talk.expect_code(response.error_code, Some(FetchSessionIdNotFound))?;

    talk.rule("this broker rejects a fetch that repeats a partition");
    let request = requests::fetch(&topic.name, &[(0, end), (0, end)], 1);
    let response = topic.broker.call_in(talk.version::<FetchRequest>(7), &request).await?;
    talk.expect_code(response.error_code, Some(InvalidRequest))?;
    topic.delete().await
}

pub(super) async fn zstd_versions(talk: &Conversation) -> Outcome {
    let mut topic = TopicModel::create(talk, 1).await?;
    talk.rule("older codecs work in every version");
    let codec = talk.pick(&[Codec::Snappy, Codec::Lz4]);
    topic.append(0, &ScriptedBatch::new(codec, 2, b"older", None)).await?;
    topic.verify().await?;

    talk.rule("zstd needs Produce v7 and Fetch v10");
    let batch = ScriptedBatch::new(Codec::Zstd, 2, b"zstd", None);
    let request = requests::produce(&topic.name, ACKS_ALL, &[(0, &batch)]);
    topic.expect_produce(talk.pick(&[3, 6]), &request, &[Err(UnsupportedCompressionType)]).await?;
    let offset = topic.record_append(0, &batch);
    topic.expect_produce(talk.pick(&[7, 9]), &request, &[Ok(offset)]).await?;
    let request = requests::fetch(&topic.name, &[(0, offset)], 1);
    topic.expect_fetch_error(talk.pick(&[4, 9]), &request, UnsupportedCompressionType).await?;
    topic.fetch(10, &requests::fetch(&topic.name, &[(0, 0)], 1)).await?;
    topic.delete().await
}
