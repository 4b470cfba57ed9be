//! What starts a rebalance, and what the coordinator responds in each of its phases.

use std::time::Duration;

use kafka_protocol::ResponseError::{NonEmptyGroup, RebalanceInProgress, UnknownMemberId};

use crate::client::probe::conversation::{Conversation, Outcome, SUCCESS};
use crate::client::probe::group::{GroupModel, GroupState};

const PREFERENCES: &[&[&str]] = &[
    &["range"],
    &["range", "sticky"],
    &["sticky", "range"],
    &["roundrobin", "sticky", "range"],
    &["range", "roundrobin", "sticky"],
];

/// Members with different protocols join, leave and rejoin in a random order.
pub(super) async fn membership_changes(talk: &Conversation) -> Outcome {
    let mut group = GroupModel::new(talk, 3).await?;
    group.members.iter_mut().for_each(|member| member.assignors = talk.pick(PREFERENCES));
    talk.rule("a group selects the shared protocol that most members prefer");
    group.rebalance().await?;
    for _ in 0..3 {
        talk.rule("an unchanged follower rejoins a stable group without a rebalance");
        group.repeat_join(1).await?;
        group.members[0].sync(SUCCESS).await?;
        start_random_rebalance(talk, &mut group).await?;
        group.expect_state(GroupState::PreparingRebalance).await?;

        talk.rule("a member that must rejoin gets REBALANCE_IN_PROGRESS, and can still commit");
        let member = &group.members[usize::from(group.joins.contains_key(&0))];
        member.heartbeat(Some(RebalanceInProgress)).await?;
        member.sync(Some(RebalanceInProgress)).await?;
        group.offsets.commit(member, SUCCESS).await?;
        group.delete(Some(NonEmptyGroup)).await?;

        talk.rule("the next generation starts as soon as all members have joined");
        let since = talk.now();
        group.join_all().await?;
        talk.expect_elapsed(since, Duration::ZERO)?;

        talk.rule("until the assignments arrive, members can repeat JoinGroup but cannot commit");
        let index = talk.below(group.members.len());
        group.repeat_join(index).await?;
        group.members[index].heartbeat(SUCCESS).await?;
        group.offsets.commit(&group.members[index], Some(RebalanceInProgress)).await?;
        group.expect_state(GroupState::CompletingRebalance).await?;

        talk.rule("each member receives what the leader assigned to it");
        group.sync_all().await?;
        group.expect_state(GroupState::Stable).await?;
    }
    group.dissolve().await
}

/// Leaves the group with at least two members.
async fn start_random_rebalance(talk: &Conversation, group: &mut GroupModel) -> Outcome {
    match talk.below(4) {
        0 if group.members.len() > 2 => {
            talk.rule("LeaveGroup starts a rebalance");
            let index = talk.below(group.members.len());
            group.members.remove(index).leave(SUCCESS).await
        }
        1 => {
            talk.rule("the leader's JoinGroup starts a rebalance");
            group.trigger_rebalance(0).await
        }
        2 => {
            talk.rule("a follower's JoinGroup with new metadata starts a rebalance");
            group.members[1].user_data += 1;
            group.trigger_rebalance(1).await
        }
        _ => {
            talk.rule("a new member starts a rebalance");
            let index = group.add_member().await?;
            group.members[index].assignors = talk.pick(PREFERENCES);
            group.trigger_rebalance(index).await
        }
    }
}

/// The membership changes while requests are pending.
pub(super) async fn interrupted_rebalance(talk: &Conversation) -> Outcome {
    let mut group = GroupModel::new(talk, 3).await?;
    group.join_all().await?;
    talk.rule("a new rebalance fails the pending SyncGroup requests");
    let sync = group.members[1].start_sync(&[]);
    talk.let_requests_arrive().await;
    group.members[2].user_data += 1;
    let join = group.members[2].start_join().await?;
    group.members[1].finish_sync(sync, Some(RebalanceInProgress)).await?;

    talk.rule("LeaveGroup fails the member's pending JoinGroup");
    group.members.remove(2).reconnected().await?.leave(SUCCESS).await?;
    talk.expect_code(join.response().await?.error_code, Some(UnknownMemberId))?;

    talk.rule("a JoinGroup on a new connection replaces the member's pending one");
    let replaced = group.members[0].start_join().await?;
    talk.let_requests_arrive().await;
    group.members[0] = group.members[0].reconnected().await?;
    group.trigger_rebalance(0).await?;
    drop(replaced);

    talk.rule("a rebalance completes when the last missing member leaves");
    group.members.remove(1).leave(SUCCESS).await?;
    group.rebalance().await?;
    group.leave_all().await?;

    talk.rule("an empty group continues its generations, with any protocol type");
    group.add_member().await?;
    group.members[0].protocol_type = "connect";
    group.members[0].assignors = &["default"];
    group.rebalance().await?;
    group.dissolve().await
}

/// The membership changes at about the time when the coordinator stores a generation.
pub(super) async fn racing_members(talk: &Conversation) -> Outcome {
    let jitter = || Duration::from_micros(talk.below(1000) as u64);
    let mut group = GroupModel::stable(talk, 1).await?;
    talk.rule("a member that just misses a generation is in the next one");
    let newcomer = group.add_member().await?;
    let join = group.members[0].start_join().await?;
    talk.sleep(jitter()).await;
    group.trigger_rebalance(newcomer).await?;
    let response = join.response().await?;
    talk.expect_code(response.error_code, SUCCESS)?;
    // If the newcomer was in time, the leader's next JoinGroup repeats this response.
    if response.members.len() == 1 {
        group.generation += 1;
        group.expect_state(GroupState::PreparingRebalance).await?;
    }
    group.join_all().await?;

    talk.rule("assignments that race with a departure do not end the rebalance");
    let sync = group.members[0].start_sync(&[]);
    talk.sleep(jitter()).await;
    group.members.remove(1).leave(SUCCESS).await?;
    sync.response().await?;
    talk.let_requests_arrive().await;
    group.expect_state(GroupState::PreparingRebalance).await?;

    // The last member leaves while its own JoinGroup starts a generation.
    let _join = group.members[0].reconnected().await?.start_join().await?;
    talk.sleep(jitter()).await;
    group.dissolve().await
}
