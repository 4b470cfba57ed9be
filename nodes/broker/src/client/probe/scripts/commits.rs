//! Committed offsets: their validation, deletion (KIP-496) and expiry (KIP-211).

use kafka_protocol::ResponseError::{
    GroupIdNotFound, GroupSubscribedToTopic, NonEmptyGroup, OffsetMetadataTooLarge,
    UnknownTopicOrPartition,
};

use crate::client::probe::conversation::{Conversation, Outcome, SUCCESS};
use crate::client::probe::group::{GroupModel, GroupState};
use crate::client::probe::member::subscribed_topic;
use crate::client::probe::offsets::PartitionCommit;
use crate::client::probe::topic::TopicModel;

/// Kafka's default `offset.metadata.max.bytes`.
const MAX_METADATA_BYTES: usize = 4096;

pub(super) async fn committed_offsets(talk: &Conversation) -> Outcome {
    let mut group = GroupModel::new(talk, 0).await?;
    let admin = group.admin.clone();
    let topic = TopicModel::create_on(talk, &[admin.coordinator.broker_id], 3).await?;
    let name = talk.subject();
    let commit = |partition, metadata_bytes, expected| PartitionCommit {
        partition,
        metadata_bytes,
        expected,
    };
    let unknown = Some(UnknownTopicOrPartition);

    talk.rule("a commit without a valid partition creates no group");
    group.offsets.commit_each(&admin, "probe-missing", &[commit(0, 0, unknown)]).await?;
    group.offsets.delete(&admin, name, 0, Some(GroupIdNotFound)).await?;

    talk.rule("each partition of a commit succeeds or fails alone");
    let commits = [
        commit(0, MAX_METADATA_BYTES, SUCCESS),
        commit(1, MAX_METADATA_BYTES + 1, Some(OffsetMetadataTooLarge)),
        commit(talk.pick(&[-1, 3]), 0, unknown),
        commit(2, 1, SUCCESS),
    ];
    group.offsets.commit_each(&admin, name, &commits).await?;
    group.offsets.commit(&admin, SUCCESS).await?;
    group.expect_state(GroupState::Empty).await?;

    talk.rule("OffsetDelete removes only the named offsets");
    group.offsets.delete(&admin, name, 3, unknown).await?;
    group.offsets.delete(&admin, name, 0, SUCCESS).await?;
    group.offsets.verify(&admin).await?;

    talk.rule("OffsetDelete spares the offsets that members may use");
    let is_consumer = talk.coin_flip();
    group.add_member().await?;
    group.members[0].protocol_type = if is_consumer { "consumer" } else { "connect" };
    group.rebalance().await?;
    group
        .offsets
        .commit_each(&group.members[0], name, &[commit(0, 0, SUCCESS), commit(1, 0, SUCCESS)])
        .await?;
    let refusal = if is_consumer { GroupSubscribedToTopic } else { NonEmptyGroup };
    group.offsets.delete(&admin, &subscribed_topic(talk), 0, Some(refusal)).await?;
    group.offsets.delete(&admin, name, 1, (!is_consumer).then_some(refusal)).await?;
    group.offsets.verify(&admin).await?;

    talk.rule("the offsets of a topic are deleted with it");
    topic.delete().await?;
    group.offsets.forget_topic(name);
    group.offsets.verify(&admin).await?;
    group.dissolve().await
}

pub(super) async fn offset_expiry(talk: &Conversation) -> Outcome {
    let retention = talk.settings().offsets_retention;
    // Expiry is checked periodically, and its log entry takes time too.
    let margin = talk.tolerance() * 2;
    let mut group = GroupModel::new(talk, 0).await?;
    group.offsets.commit(&group.admin, SUCCESS).await?;
    talk.sleep(margin).await;
    if talk.coin_flip() {
        group.add_member().await?;
        group.rebalance().await?;
        group.leave_all().await?;
    } else {
        let renew = |partition| PartitionCommit { partition, metadata_bytes: 0, expected: SUCCESS };
        group
            .offsets
            .commit_each(&group.admin, &subscribed_topic(talk), &[0, 1].map(renew))
            .await?;
    }
    talk.rule("offsets expire `offsets_retention` after the last commit or the last member");
    talk.sleep(retention - margin * 3 / 4).await;
    group.offsets.verify(&group.admin).await?;
    talk.sleep(margin * 7 / 4).await;
    group.expect_gone().await
}
