//! Group requests that must be rejected and change nothing: those of superseded members, invalid
//! ones, and those that reach the wrong broker.

use std::time::Duration;

use kafka_protocol::ResponseError::{
    self, FencedInstanceId, GroupIdNotFound, GroupMaxSizeReached, IllegalGeneration,
    InconsistentGroupProtocol, InvalidGroupId, InvalidSessionTimeout, NotCoordinator,
    UnknownMemberId,
};
use kafka_protocol::messages::{DescribeGroupsRequest, GroupId, ListGroupsRequest};
use kafka_protocol::protocol::StrBytes;

use crate::client::probe::conversation::{Conversation, Outcome, SUCCESS};
use crate::client::probe::group::{GroupModel, GroupState};
use crate::client::probe::member::{ScriptedMember, subscribed_topic};
use crate::client::probe::offsets::offset_fetch_request;
use crate::wire::str_bytes;

async fn expect_membership_requests_fail(sender: &ScriptedMember, error: ResponseError) -> Outcome {
    sender.heartbeat(Some(error)).await?;
    sender.sync(Some(error)).await?;
    // JoinGroup and LeaveGroup carry no generation.
    if error != IllegalGeneration {
        sender.expect_join_rejected(Some(error)).await?;
        sender.leave(Some(error)).await?;
    }
    Ok(())
}

/// Requires that every request of `sender` fails, and leaves the stable `group` unchanged.
pub(super) async fn expect_fenced(
    group: &mut GroupModel,
    sender: &ScriptedMember,
    error: ResponseError,
) -> Outcome {
    expect_membership_requests_fail(sender, error).await?;
    group.offsets.commit(sender, Some(error)).await?;
    group.expect_state(GroupState::Stable).await
}

pub(super) async fn superseded_members(talk: &Conversation) -> Outcome {
    let mut group = GroupModel::stable(talk, 2).await?;
    let mut removed = group.members.remove(talk.below(2));
    let mut stale = group.members[0].clone();
    group.offsets.commit(&removed, SUCCESS).await?;
    removed.leave(SUCCESS).await?;
    talk.rule("a removed member cannot commit, even before the next generation");
    group.offsets.commit(&removed, Some(UnknownMemberId)).await?;
    group.join_all().await?;

    talk.rule("a request of another generation changes nothing");
    stale.sync(Some(IllegalGeneration)).await?;
    group.sync_all().await?;
    stale.generation = group.generation + talk.pick(&[-2, -1, -1, 1]);
    expect_fenced(&mut group, &stale, IllegalGeneration).await?;
    stale.generation = -1;
    group.offsets.commit(&stale, Some(IllegalGeneration)).await?;

    talk.rule("a request of a non-member changes nothing");
    removed.generation += talk.pick(&[0, 1]);
    expect_fenced(&mut group, &removed, UnknownMemberId).await?;
    group.offsets.commit(&group.admin, Some(UnknownMemberId)).await?;
    group.leave_all().await?;

    talk.rule("a former member cannot revive an empty or deleted group");
    group.offsets.commit(&removed, Some(UnknownMemberId)).await?;
    group.delete(SUCCESS).await?;
    group.expect_gone().await?;
    expect_membership_requests_fail(&removed, UnknownMemberId).await?;
    group.offsets.commit(&removed, Some(IllegalGeneration)).await?;
    group.delete(Some(GroupIdNotFound)).await
}

pub(super) async fn static_members(talk: &Conversation) -> Outcome {
    let mut group = GroupModel::new(talk, 2).await?;
    group.make_static();
    group.members[0].assignors = &["sticky", "range"];
    // This member's old versions cannot carry the instance ids of the others.
    let dynamic = group.add_member().await?;
    group.members[dynamic].assignors = &["sticky", "range"];
    group.rebalance().await?;
    let index_of = |group: &GroupModel, instance_id: &str| {
        let index =
            group.members.iter().position(|it| it.instance_id.as_deref() == Some(instance_id));
        index.expect("the instance is a member")
    };

    talk.rule("a restarted static member keeps its assignment, and fences its predecessor");
    let index = index_of(&group, talk.pick(&["instance0", "instance1"]));
    let fenced = group.restart_static_member(index).await?;
    group.offsets.commit(&group.members[index], SUCCESS).await?;
    expect_fenced(&mut group, &fenced, FencedInstanceId).await?;

    talk.rule("an unknown instance id or an unsupported protocol replaces no member");
    let unknown =
        ScriptedMember { instance_id: Some(str_bytes("unknown")), ..group.members[index].clone() };
    let incompatible = ScriptedMember { assignors: &["other"], ..fenced.restarted().await? };
    incompatible.expect_join_rejected(Some(InconsistentGroupProtocol)).await?;
    expect_fenced(&mut group, &unknown, UnknownMemberId).await?;

    talk.rule("a restart that changes the group's protocol starts a rebalance");
    let index = index_of(&group, "instance1");
    group.members[index] = group.members[index].restarted().await?;
    group.members[index].assignors = &["sticky", "range"];
    let join = group.members[index].start_join().await?;
    talk.let_requests_arrive().await;
    group.expect_state(GroupState::PreparingRebalance).await?;

    talk.rule("a restart during a rebalance fences the predecessor's pending JoinGroup");
    group.members[index] = group.members[index].restarted().await?;
    group.start_join(index).await?;
    talk.expect_code(join.response().await?.error_code, Some(FencedInstanceId))?;
    group.rebalance().await?;

    talk.rule("LeaveGroup can name a static member by its instance id alone");
    let index = index_of(&group, "instance0");
    let by_instance = ScriptedMember { id: StrBytes::default(), ..group.members.remove(index) };
    by_instance.leave(SUCCESS).await?;
    by_instance.leave(Some(UnknownMemberId)).await?;
    group.rebalance().await?;
    group.dissolve().await
}

pub(super) async fn invalid_group_requests(talk: &Conversation) -> Outcome {
    let mut group = GroupModel::new(talk, 1).await?;
    let admin = group.admin.clone();
    talk.rule("a member needs a protocol type and a protocol that the group shares");
    let inconsistent = Some(InconsistentGroupProtocol);
    ScriptedMember { protocol_type: "", ..admin.clone() }
        .expect_join_rejected(inconsistent)
        .await?;
    ScriptedMember { assignors: &[], ..admin.clone() }.expect_join_rejected(inconsistent).await?;
    group.rebalance().await?;
    ScriptedMember { protocol_type: "connect", ..admin.clone() }
        .expect_join_rejected(inconsistent)
        .await?;
    ScriptedMember { assignors: &["other"], ..admin.clone() }
        .expect_join_rejected(inconsistent)
        .await?;

    talk.rule("a session timeout must be within the brokers' limits");
    for session_timeout in [Duration::ZERO, Duration::MAX] {
        let member = ScriptedMember { session_timeout, ..group.members[0].clone() };
        member.expect_join_rejected(Some(InvalidSessionTimeout)).await?;
    }

    // Kafka has only a limit on the log record of the whole group.
    talk.rule("this broker accepts at most 1 MiB of protocol names and metadata per member");
    let mut request = group.members[0].join_request();
    request.protocols[0].metadata = vec![0; 1 << 20].into();
    talk.expect_code(
        admin.coordinator.call(&request).await?.error_code,
        Some(GroupMaxSizeReached),
    )?;

    talk.rule("a group id must not be empty");
    let nameless = ScriptedMember { group_id: GroupId::default(), ..group.members[0].clone() };
    expect_membership_requests_fail(&nameless, InvalidGroupId).await?;
    group.offsets.delete(&nameless, &subscribed_topic(talk), 0, Some(InvalidGroupId)).await?;

    if let Some(other) = talk.broker_ids().into_iter().find(|id| *id != admin.coordinator.broker_id)
    {
        talk.rule("only the coordinator serves a group");
        let coordinator = talk.connect(other).await?;
        let misdirected = ScriptedMember { coordinator, ..group.members[0].clone() };
        expect_membership_requests_fail(&misdirected, NotCoordinator).await?;
        expect_no_reads(talk, &misdirected).await?;
        group
            .offsets
            .delete(&misdirected, &subscribed_topic(talk), 0, Some(NotCoordinator))
            .await?;
    }
    talk.rule("rejected requests change nothing");
    group.expect_state(GroupState::Stable).await?;
    group.dissolve().await
}

async fn expect_no_reads(talk: &Conversation, misdirected: &ScriptedMember) -> Outcome {
    let broker = &misdirected.coordinator;
    let version = talk.single_group_fetch_version();
    let offsets = broker.call_in(version, &offset_fetch_request(misdirected)).await?;
    let code = if version >= 2 {
        offsets.error_code
    } else {
        talk.only(offsets.topics)?.partitions.first().map_or(0, |it| it.error_code)
    };
    talk.expect_code(code, Some(NotCoordinator))?;
    let describe = DescribeGroupsRequest::default().with_groups(vec![misdirected.group_id.clone()]);
    let described = talk.only(broker.call(&describe).await?.groups)?;
    talk.expect_code(described.error_code, Some(NotCoordinator))?;
    let listed = broker.call(&ListGroupsRequest::default()).await?;
    talk.expect_code(listed.error_code, SUCCESS)?;
    talk.expect_eq(
        "entry",
        listed.groups.iter().find(|it| it.group_id == misdirected.group_id),
        None,
    )
}
