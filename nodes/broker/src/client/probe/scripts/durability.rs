//! State that must survive restarts, and changes of the coordinator and the partition leader: a
//! stable group with its offsets, and a log with its producer. Verifying it changes nothing, so an
//! attempt that a fault interrupts does not affect the next one.

use host::Mono;
use kafka_protocol::ResponseError::{FencedInstanceId, InvalidProducerEpoch, TopicAlreadyExists};

use super::group_fencing::expect_fenced;
use super::partitions::expect_other_epochs_fail;
use super::producers::expect_duplicate_window;
use crate::client::probe::conversation::{Conversation, Outcome, SUCCESS};
use crate::client::probe::group::GroupModel;
use crate::client::probe::log::ScriptedBatch;
use crate::client::probe::member::{ScriptedMember, subscribed_topic};
use crate::client::probe::requests;
use crate::client::probe::topic::TopicModel;
use crate::wire::topic_name;

pub(in crate::client::probe) struct DurableState {
    /// A time before which the members' sessions cannot expire.
    pub(in crate::client::probe) valid_until: Mono,
    group: GroupModel,
    fenced_member: ScriptedMember,
    topic: TopicModel,
    /// The leader epoch of all batches.
    written_epoch: i32,
    /// A batch of the producer's previous epoch.
    fenced_batch: ScriptedBatch,
    /// The batches of its current epoch, with their base offsets.
    batches: Vec<(ScriptedBatch, i64)>,
}

impl DurableState {
    /// Also creates the subscribed topic, which the other scripts need.
    pub(in crate::client::probe) async fn write(talk: &Conversation) -> Outcome<DurableState> {
        let valid_until = talk.now() + talk.long_timeout() / 2;
        let replicas: Vec<i32> = talk.broker_ids().into_iter().take(3).collect();
        let mut group = GroupModel::new(talk, 2).await?;
        let create =
            requests::create_topic(&topic_name(&subscribed_topic(talk)), &replicas[..1], 2);
        let code = talk.only(group.admin.coordinator.call(&create).await?.topics)?.error_code;
        if code != TopicAlreadyExists.code() {
            talk.expect_code(code, SUCCESS)?;
        }
        group.make_static();
        group.rebalance().await?;
        let fenced_member = group.restart_static_member(talk.below(2)).await?;
        group.offsets.commit(&group.members[0], SUCCESS).await?;

        let mut topic = TopicModel::create_on(talk, &replicas, 1).await?;
        let mut sequence = topic.new_producer().await?;
        let (fenced_batch, _) = topic.append_next(&mut sequence).await?;
        sequence.epoch += 1;
        sequence.next = 0;
        let mut batches = Vec::new();
        for _ in 0..6 {
            batches.push(topic.append_next(&mut sequence).await?);
        }
        topic.delete_records(talk.pick(&[0, 1]), SUCCESS).await?;
        topic.verify().await?;
        let written_epoch = topic.epochs[0];
        Ok(DurableState {
            valid_until,
            group,
            fenced_member,
            topic,
            written_epoch,
            fenced_batch,
            batches,
        })
    }

    pub(in crate::client::probe) async fn verify(&mut self, talk: &Conversation) -> Outcome {
        talk.rule("a group keeps its generation, members, assignments and offsets through faults");
        let group = &mut self.group;
        let coordinator = talk.connect_to_coordinator(&group.admin.group_id).await?;
        for member in group.members.iter_mut().chain([&mut group.admin, &mut self.fenced_member]) {
            member.coordinator = coordinator.clone();
        }
        expect_fenced(group, &self.fenced_member, FencedInstanceId).await?;
        group.repeat_join(1).await?;
        group.members[0].sync(SUCCESS).await?;

        talk.rule("a partition keeps its records, leader epochs and producers through faults");
        let topic = &mut self.topic;
        topic.broker = coordinator;
        let partition = talk.only(topic.metadata().await?)?;
        topic.broker = talk.connect(partition.leader_id.0).await?;
        topic.epochs[0] = partition.leader_epoch;
        expect_duplicate_window(topic, &self.batches).await?;
        topic.expect_no_append(&self.fenced_batch, Err(InvalidProducerEpoch)).await?;
        topic.expect_last_epoch(self.written_epoch).await?;
        topic.verify().await?;
        expect_other_epochs_fail(topic).await
    }
}
