//! What the coordinator must know about a group, and the steps of a rebalance. Each step compares
//! its responses with this model.

use std::collections::BTreeMap;

use bytes::Bytes;
use kafka_protocol::messages::{
    DeleteGroupsRequest, DescribeGroupsRequest, GroupId, JoinGroupResponse, ListGroupsRequest,
};
use kafka_protocol::protocol::StrBytes;

use super::conversation::{Conversation, Expected, Outcome, SUCCESS};
use super::member::{PendingJoin, ScriptedMember};
use super::offsets::OffsetModel;
use crate::wire::str_bytes;

/// A group's state, with Kafka's names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GroupState {
    Empty,
    PreparingRebalance,
    CompletingRebalance,
    Stable,
    Dead,
}

impl GroupState {
    fn name(self) -> StrBytes {
        StrBytes::from_string(format!("{self:?}"))
    }
}

pub(super) struct GroupModel {
    /// A client that is not a member.
    pub(super) admin: ScriptedMember,
    /// After a rebalance, the first member is the group leader.
    pub(super) members: Vec<ScriptedMember>,
    pub(super) generation: i32,
    pub(super) offsets: OffsetModel,
    leader_id: StrBytes,
    protocol: StrBytes,
    protocol_type: &'static str,
    /// The JoinGroup requests that wait for the next generation, by index in `members`.
    pub(super) joins: BTreeMap<usize, PendingJoin>,
}

impl GroupModel {
    /// Connects `member_count` members of a group that does not exist yet.
    pub(super) async fn new(talk: &Conversation, member_count: usize) -> Outcome<GroupModel> {
        let coordinator = talk.connect_to_coordinator(talk.subject()).await?;
        let mut group = GroupModel {
            admin: ScriptedMember::new(coordinator, GroupId(str_bytes(talk.subject()))),
            members: Vec::new(),
            generation: 0,
            offsets: OffsetModel::default(),
            leader_id: StrBytes::default(),
            protocol: StrBytes::default(),
            protocol_type: "",
            joins: BTreeMap::new(),
        };
        for _ in 0..member_count {
            group.add_member().await?;
        }
        Ok(group)
    }

    /// Creates a stable group of dynamic members.
    pub(super) async fn stable(talk: &Conversation, member_count: usize) -> Outcome<GroupModel> {
        let mut group = GroupModel::new(talk, member_count).await?;
        group.rebalance().await?;
        Ok(group)
    }

    fn talk(&self) -> &Conversation {
        &self.admin.coordinator.talk
    }

    /// Adds a member that has not joined yet, and returns its index.
    pub(super) async fn add_member(&mut self) -> Outcome<usize> {
        let coordinator = self.admin.coordinator.another().await?;
        self.members.push(ScriptedMember::new(coordinator, self.admin.group_id.clone()));
        Ok(self.members.len() - 1)
    }

    /// Gives each member an instance id. None may have joined yet.
    pub(super) fn make_static(&mut self) {
        for (index, member) in self.members.iter_mut().enumerate() {
            member.instance_id = Some(str_bytes(&format!("instance{index}")));
        }
    }

    pub(super) async fn start_join(&mut self, index: usize) -> Outcome {
        self.protocol_type = self.members[index].protocol_type;
        self.joins.insert(index, self.members[index].start_join().await?);
        Ok(())
    }

    /// Starts a rebalance with the JoinGroup of one member.
    pub(super) async fn trigger_rebalance(&mut self, index: usize) -> Outcome {
        self.start_join(index).await?;
        self.talk().let_requests_arrive().await;
        Ok(())
    }

    /// Lets the remaining members join an empty or rebalancing group.
    pub(super) async fn join_all(&mut self) -> Outcome {
        for index in 0..self.members.len() {
            if !self.joins.contains_key(&index) {
                self.start_join(index).await?;
            }
        }
        self.finish_joins().await
    }

    /// Takes an empty or rebalancing group to its next stable generation.
    pub(super) async fn rebalance(&mut self) -> Outcome {
        self.join_all().await?;
        self.sync_all().await?;
        self.expect_state(GroupState::Stable).await
    }

    /// Waits for the next generation, which must consist of `members`.
    pub(super) async fn finish_joins(&mut self) -> Outcome {
        let mut responses = Vec::new();
        for (index, join) in std::mem::take(&mut self.joins) {
            let version = join.version;
            let response = join.response().await?;
            self.talk().expect_code(response.error_code, SUCCESS)?;
            if self.members[index].id.is_empty() {
                self.members[index].id = response.member_id.clone();
            }
            responses.push((index, version, response));
        }
        self.generation += 1;
        let (_, _, first) = &responses[0];
        let find_joined = |id: &StrBytes| responses.iter().find(|(_, _, it)| it.member_id == *id);
        // A leader that has rejoined stays the leader.
        let leader = find_joined(&self.leader_id).or(find_joined(&first.leader));
        let &(leader, ..) = leader.ok_or_else(|| self.talk().mismatch("named an absent leader"))?;
        self.leader_id = self.members[leader].id.clone();
        self.protocol = str_bytes(self.elect_protocol(first.protocol_name.as_deref()));
        for (index, version, response) in &responses {
            self.members[*index].generation = self.generation;
            self.expect_joined(*index, *version, response)?;
        }
        self.members.swap(0, leader);
        Ok(())
    }

    /// Each member votes for its first protocol that all support. `selected` wins a tie.
    fn elect_protocol(&self, selected: Option<&str>) -> &'static str {
        let is_shared = |name: &&str| self.members.iter().all(|it| it.assignors.contains(name));
        let votes =
            || self.members.iter().filter_map(|it| it.assignors.iter().copied().find(is_shared));
        let rank = |name: &&str| (votes().filter(|it| it == name).count(), Some(*name) == selected);
        votes().max_by_key(rank).expect("the members share a protocol")
    }

    fn expect_joined(&self, index: usize, version: i16, response: &JoinGroupResponse) -> Outcome {
        let talk = self.talk();
        talk.expect_code(response.error_code, SUCCESS)?;
        talk.expect_eq("generation", response.generation_id, self.generation)?;
        talk.expect_eq("member id", &response.member_id, &self.members[index].id)?;
        talk.expect_eq("leader", &response.leader, &self.leader_id)?;
        talk.expect_eq("protocol", response.protocol_name.as_ref(), Some(&self.protocol))?;
        let found = response
            .members
            .iter()
            .map(|it| (&it.member_id, it.group_instance_id.as_ref(), it.metadata.clone()));
        let listed = if response.member_id == self.leader_id { &self.members[..] } else { &[] };
        let expected = listed.iter().map(|member| {
            let instance_id = member.instance_id.as_ref().filter(|_| version >= 5);
            (&member.id, instance_id, member.protocol(&self.protocol).metadata)
        });
        talk.expect_eq("members", sorted(found), sorted(expected))
    }

    /// Sends a JoinGroup that must return the current generation.
    pub(super) async fn repeat_join(&mut self, index: usize) -> Outcome {
        let join = self.members[index].start_join().await?;
        self.expect_joined(index, join.version, &join.response().await?)
    }

    /// Restarts a static member of a stable group, and returns its fenced predecessor.
    pub(super) async fn restart_static_member(&mut self, index: usize) -> Outcome<ScriptedMember> {
        let mut successor = self.members[index].restarted().await?;
        let join = successor.start_join().await?;
        let version = join.version;
        let response = join.response().await?;
        successor.id = response.member_id.clone();
        let fenced = std::mem::replace(&mut self.members[index], successor);
        // The response names the old leader id, so that a restarted leader assigns nothing.
        self.expect_joined(index, version, &response)?;
        self.leader_id = self.members[0].id.clone();
        self.members[index].sync(SUCCESS).await?;
        Ok(fenced)
    }

    /// Samples new assignments, and sends them in the leader's SyncGroup. Some members get none.
    pub(super) async fn assign(&mut self) -> Outcome {
        for member in &mut self.members {
            let assignment = format!("{} in {}", member.user_data, self.generation);
            let is_omitted = member.coordinator.talk.below(5) == 0;
            member.assignment = if is_omitted { Bytes::new() } else { assignment.into() };
        }
        let leader = &self.members[0];
        leader.finish_sync(leader.start_sync(&self.members), SUCCESS).await
    }

    /// Sends each member's SyncGroup, some concurrently with the leader's and some after it.
    pub(super) async fn sync_all(&mut self) -> Outcome {
        let followers = self.members[1..].iter();
        let early: Vec<_> =
            followers.map(|it| self.talk().coin_flip().then(|| it.start_sync(&[]))).collect();
        self.assign().await?;
        for (member, sync) in self.members[1..].iter().zip(early) {
            member.finish_sync(sync.unwrap_or_else(|| member.start_sync(&[])), SUCCESS).await?;
        }
        Ok(())
    }

    /// Compares DescribeGroups, and sometimes ListGroups, with the model.
    pub(super) async fn expect_state(&self, state: GroupState) -> Outcome {
        let talk = self.talk();
        let version = talk.version::<DescribeGroupsRequest>(0);
        let request =
            DescribeGroupsRequest::default().with_groups(vec![self.admin.group_id.clone()]);
        let found = talk.only(self.admin.coordinator.call_in(version, &request).await?.groups)?;
        talk.expect_code(found.error_code, SUCCESS)?;
        talk.expect_eq("state", found.group_state, state.name())?;
        talk.expect_eq("protocol type", &*found.protocol_type, self.protocol_type)?;
        talk.expect_eq("member count", found.members.len(), self.members.len())?;
        let is_stable = state == GroupState::Stable;
        talk.expect_eq(
            "protocol",
            &*found.protocol_data,
            if is_stable { &self.protocol } else { "" },
        )?;
        let if_stable = |bytes: Bytes| if is_stable { bytes } else { Bytes::new() };
        // A member whose first JoinGroup is pending may not know its id yet.
        for member in self.members.iter().filter(|member| !member.id.is_empty()) {
            let found = found.members.iter().find(|it| it.member_id == member.id);
            let found =
                found.ok_or_else(|| talk.mismatch(format_args!("omitted {}", member.id)))?;
            let instance_id = member.instance_id.as_ref().filter(|_| version >= 4);
            talk.expect_eq("instance id", found.group_instance_id.as_ref(), instance_id)?;
            talk.expect_eq("client id", &*found.client_id, talk.host().name())?;
            if found.client_host.is_empty() {
                return Err(talk.mismatch("returned no client host"));
            }
            talk.expect_eq(
                "metadata",
                &found.member_metadata,
                &if_stable(member.protocol(&self.protocol).metadata),
            )?;
            talk.expect_eq(
                "assignment",
                &found.member_assignment,
                &if_stable(member.assignment.clone()),
            )?;
        }
        // ListGroups returns the groups of all scripts, which makes it expensive.
        if talk.below(4) == 0 { self.expect_listed(state).await } else { Ok(()) }
    }

    async fn expect_listed(&self, state: GroupState) -> Outcome {
        let talk = self.talk();
        let filter = talk.pick(&[
            None,
            None,
            Some(state),
            Some(GroupState::Stable),
            Some(GroupState::Empty),
        ]);
        let version = talk.version::<ListGroupsRequest>(if filter.is_some() { 4 } else { 0 });
        let request = ListGroupsRequest::default()
            .with_states_filter(filter.map(GroupState::name).into_iter().collect());
        let response = self.admin.coordinator.call_in(version, &request).await?;
        talk.expect_code(response.error_code, SUCCESS)?;
        let found = response.groups.iter().find(|it| it.group_id == self.admin.group_id);
        let found = found.map(|it| (&*it.protocol_type, it.group_state.clone()));
        let is_listed = state != GroupState::Dead && filter.is_none_or(|filter| filter == state);
        let state = if version >= 4 { state.name() } else { StrBytes::default() };
        talk.expect_eq("entry", found, is_listed.then_some((self.protocol_type, state)))
    }

    pub(super) async fn delete(&self, expected: Expected) -> Outcome {
        let request =
            DeleteGroupsRequest::default().with_groups_names(vec![self.admin.group_id.clone()]);
        let result = self.talk().only(self.admin.coordinator.call(&request).await?.results)?;
        self.talk().expect_code(result.error_code, expected)
    }

    /// Requires that neither the group nor its offsets exist.
    pub(super) async fn expect_gone(&mut self) -> Outcome {
        self.protocol_type = "";
        self.offsets = OffsetModel::default();
        self.expect_state(GroupState::Dead).await?;
        self.offsets.verify(&self.admin).await
    }

    /// Lets all members leave, which starts an empty generation.
    pub(super) async fn leave_all(&mut self) -> Outcome {
        self.talk().rule("a group is empty once its last member has left");
        for member in std::mem::take(&mut self.members) {
            member.leave(SUCCESS).await?;
        }
        self.generation += 1;
        self.expect_state(GroupState::Empty).await
    }

    /// Empties and deletes the group.
    pub(super) async fn dissolve(mut self) -> Outcome {
        self.leave_all().await?;
        self.talk().rule("DeleteGroups removes an empty group with its offsets");
        self.delete(SUCCESS).await?;
        self.expect_gone().await
    }
}

fn sorted<T: Ord>(items: impl Iterator<Item = T>) -> Vec<T> {
    let mut items: Vec<T> = items.collect();
    items.sort();
    items
}
