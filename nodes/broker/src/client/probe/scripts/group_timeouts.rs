//! The coordinator's deadlines (KIP-62, KIP-134, KIP-345, KIP-394). Each must expire neither early
//! nor late, and remove only the members that missed it.

use std::time::Duration;

use kafka_protocol::ResponseError::{NonEmptyGroup, RebalanceInProgress, UnknownMemberId};

use crate::client::probe::conversation::{Conversation, Outcome, SUCCESS};
use crate::client::probe::group::{GroupModel, GroupState};

pub(super) async fn initial_delay(talk: &Conversation) -> Outcome {
    let delay = talk.settings().group_initial_delay;
    let mut group = GroupModel::new(talk, 1).await?;
    if talk.below(3) == 0 {
        // The first rebalance does not wait for this id.
        group.admin.clone().request_id().await?;
    }
    talk.rule("a new group waits `group_initial_delay` after each new member");
    group.start_join(0).await?;
    let mut since = talk.now();
    talk.sleep(delay / 2).await;
    match talk.below(3) {
        0 => {
            let index = group.add_member().await?;
            group.start_join(index).await?;
            since = talk.now();
        }
        1 => group.expect_state(GroupState::PreparingRebalance).await?,
        _ => group.delete(Some(NonEmptyGroup)).await?,
    }
    group.finish_joins().await?;
    talk.expect_elapsed(since, delay)
}

pub(super) async fn session_expiry(talk: &Conversation) -> Outcome {
    let session = talk.short_timeout();
    let mut group = GroupModel::new(talk, 2).await?;
    group.members.iter_mut().for_each(|member| member.session_timeout = session);
    if talk.coin_flip() {
        group.make_static();
    }
    group.rebalance().await?;

    talk.rule("a session expires one timeout after the member's last valid request");
    let silent = group.members.remove(talk.below(2));
    talk.sleep(session / 3).await;
    group.members[0].heartbeat(SUCCESS).await?;
    let since = talk.now();
    match talk.below(3) {
        0 => silent.heartbeat(SUCCESS).await?,
        1 => silent.sync(SUCCESS).await?,
        _ => group.offsets.commit(&silent, SUCCESS).await?,
    }
    group.members[0].heartbeat_until_rebalance().await?;
    talk.expect_elapsed(since, session)?;
    silent.heartbeat(Some(UnknownMemberId)).await?;
    group.rebalance().await?;
    if talk.coin_flip() {
        talk.rule("a group is empty once its last session has expired");
        talk.sleep(session + talk.tolerance()).await;
        group.members.clear();
        group.expect_state(GroupState::Empty).await?;
    }
    group.dissolve().await
}

pub(super) async fn missing_join(talk: &Conversation) -> Outcome {
    let longest = talk.short_timeout() + talk.tolerance();
    let mut group = GroupModel::new(talk, 2).await?;
    group.members.iter_mut().for_each(|member| member.rebalance_timeout = longest);
    group.rebalance().await?;

    talk.rule("a rebalance waits for the longest rebalance timeout, and suspends sessions");
    let absent = group.members.remove(talk.below(2));
    group.members[0].session_timeout = talk.short_timeout();
    group.members[0].rebalance_timeout = talk.short_timeout();
    group.members[0].user_data += 1;
    let since = talk.now();
    group.start_join(0).await?;
    talk.sleep(longest / 2).await;
    absent.heartbeat(Some(RebalanceInProgress)).await?;
    group.finish_joins().await?;
    talk.expect_elapsed(since, longest)?;

    talk.rule("only the member that did not rejoin is removed");
    talk.let_requests_arrive().await;
    absent.heartbeat(Some(UnknownMemberId)).await?;
    group.sync_all().await?;
    group.dissolve().await
}

pub(super) async fn missing_sync(talk: &Conversation) -> Outcome {
    let timeout = talk.short_timeout();
    let mut group = GroupModel::new(talk, 2).await?;
    group.members.iter_mut().for_each(|member| member.rebalance_timeout = timeout);
    if talk.coin_flip() {
        // A SyncGroup of an earlier generation does not count.
        group.rebalance().await?;
        group.trigger_rebalance(0).await?;
    }
    group.join_all().await?;
    let since = talk.now();
    let absent = match talk.below(3) {
        0 => {
            talk.rule("a leader that sends no SyncGroup is removed after the rebalance timeout");
            group.members[1].sync(Some(RebalanceInProgress)).await?;
            0
        }
        1 => {
            talk.rule("a follower that sends no SyncGroup is removed after the rebalance timeout");
            group.assign().await?;
            group.members[0].heartbeat_until_rebalance().await?;
            1
        }
        _ => {
            talk.rule("members that have sent SyncGroup outlast the rebalance timeout");
            group.sync_all().await?;
            talk.sleep(timeout + talk.tolerance()).await;
            group.expect_state(GroupState::Stable).await?;
            return group.dissolve().await;
        }
    };
    talk.expect_elapsed(since, timeout)?;
    group.members.remove(absent).heartbeat(Some(UnknownMemberId)).await?;
    group.rebalance().await?;
    group.dissolve().await
}

pub(super) async fn pending_member_id(talk: &Conversation) -> Outcome {
    let mut group = GroupModel::new(talk, 0).await?;
    let mut pending = group.admin.clone();
    pending.session_timeout = talk.short_timeout();
    talk.rule("a group with only a pending member id is empty, and is deleted with that id");
    pending.request_id().await?;
    group.expect_state(GroupState::Empty).await?;
    group.delete(SUCCESS).await?;
    pending.expect_join_rejected(Some(UnknownMemberId)).await?;
    group.add_member().await?;
    group.rebalance().await?;

    talk.rule("a pending member id starts no rebalance, but delays one until it expires or leaves");
    let mut pending = pending.restarted().await?;
    pending.request_id().await?;
    let mut since = talk.now();
    let mut due = pending.session_timeout;
    group.expect_state(GroupState::Stable).await?;
    group.trigger_rebalance(0).await?;
    if talk.coin_flip() {
        pending.leave(SUCCESS).await?;
        since = talk.now();
        due = Duration::ZERO;
    }
    group.finish_joins().await?;
    talk.expect_elapsed(since, due)?;
    pending.expect_join_rejected(Some(UnknownMemberId)).await?;
    group.dissolve().await
}

pub(super) async fn absent_static_member(talk: &Conversation) -> Outcome {
    let timeout = talk.short_timeout();
    let mut group = GroupModel::new(talk, 3).await?;
    group.make_static();
    group.members.iter_mut().for_each(|member| member.rebalance_timeout = timeout);
    group.rebalance().await?;
    group.members.remove(2).leave(SUCCESS).await?;
    let since = talk.now();
    let mut due = timeout;
    talk.rule("a static member that does not rejoin stays in the group, but does not lead it");
    if talk.coin_flip() {
        talk.rule("the rebalance timeout restarts while no static member has rejoined");
        talk.sleep(timeout + talk.tolerance()).await;
        group.expect_state(GroupState::PreparingRebalance).await?;
        due += timeout;
    }
    group.start_join(talk.below(2)).await?;
    group.finish_joins().await?;
    talk.expect_elapsed(since, due)?;
    group.assign().await?;
    group.expect_state(GroupState::Stable).await?;
    group.dissolve().await
}

/// That the rebalance waits for the lost member is this broker's own rule. Kafka ignores the
/// disconnect, and starts a generation with that member, which then lasts for one session.
pub(super) async fn disconnect(talk: &Conversation) -> Outcome {
    let mut group = GroupModel::stable(talk, 3).await?;
    talk.rule("a member that disconnects during JoinGroup is removed after its session timeout");
    group.trigger_rebalance(0).await?;
    let mut lost = group.members.remove(2);
    lost.session_timeout = talk.short_timeout();
    let join = lost.start_join().await?;
    talk.sleep(talk.tolerance()).await;
    drop((join, lost));
    let since = talk.now();
    talk.let_requests_arrive().await;
    group.join_all().await?;
    talk.expect_elapsed(since, talk.short_timeout())?;
    group.dissolve().await
}
