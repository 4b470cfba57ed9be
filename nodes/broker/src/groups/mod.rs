//! Consumer groups: partition assignments and committed offsets. The controller, which is the
//! metadata Raft leader, coordinates all groups.
//!
//! Durable state (generations, assignments and offsets) is in the metadata log; see `entry` and
//! `store`. Pending requests and heartbeat times are only in the coordinator's memory; see `group`.
//! A new coordinator starts from the log and gives every member a full session. Members get a
//! response only after its content is in the log, so a deposed coordinator that is unaware of it
//! never reports invalid state.
//!
//! Not supported: transactional offset commits, coordinator-side assignment (KIP-848).

pub(crate) mod audit;
mod coordinator;
pub(crate) mod entry;
pub(crate) mod group;
pub(crate) mod store;
mod subscription;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::{Host, Mono, Mutex, Thread};
use kafka_protocol::ResponseError;
use tokio::sync::{Notify, oneshot};

use crate::coding::{CountedList, PrefixedString};
use crate::control::ControlPlane;
use crate::event::GroupEvent;
use coordinator::{GroupCoordinatorState, GroupWaiters, LEADERSHIP_CHECK_INTERVAL};
use entry::{GroupLogEntry, MemberMetadata, OffsetCommitRecord};
use group::{ConsumerGroup, GroupEffects, GroupMemberIdentity, GroupResponse};
use store::StoredGroup;

/// A handle to the consumer groups that this broker coordinates while it is the controller. Clones
/// share the same state.
#[derive(Clone)]
pub(crate) struct GroupCoordinator(Arc<GroupCoordinatorShared>);

struct GroupCoordinatorShared {
    host: Host,
    thread: Thread,
    control_plane: ControlPlane,
    state: Mutex<GroupCoordinatorState>,
    /// Wakes the timer task when a deadline may have moved earlier.
    timer_wakeup: Notify,
    /// Notified when a group's entry has been committed to the log, or has failed.
    entry_settled: Notify,
}

/// A group's state and members, as reported by DescribeGroups.
pub(crate) struct GroupDescription {
    pub(crate) state: &'static str,
    pub(crate) protocol_type: PrefixedString,
    pub(crate) protocol: PrefixedString,
    /// The members, each with its metadata for the selected protocol.
    pub(crate) members: Vec<(MemberMetadata, Bytes)>,
}

/// Cancels a pending request when dropped, unless the request got its response.
struct WaiterGuard<'a> {
    coordinator: &'a GroupCoordinator,
    group: &'a PrefixedString,
    ticket: u64,
    responded: bool,
}

impl Drop for WaiterGuard<'_> {
    fn drop(&mut self) {
        if !self.responded {
            let now = self.coordinator.0.host.now();
            self.coordinator.0.state.lock().cancel_waiter(now, self.group, self.ticket);
            self.coordinator.0.timer_wakeup.notify_one();
        }
    }
}

impl GroupCoordinator {
    /// Creates a coordinator with no groups. The first members of an empty group wait
    /// `initial_delay` for others to join.
    pub(crate) fn new(
        host: &Host,
        control: &ControlPlane,
        initial_delay: Duration,
    ) -> GroupCoordinator {
        GroupCoordinator(Arc::new(GroupCoordinatorShared {
            host: host.clone(),
            thread: host.thread("control"),
            control_plane: control.clone(),
            state: Mutex::new(GroupCoordinatorState::new(initial_delay, control.bugs())),
            timer_wakeup: Notify::new(),
            entry_settled: Notify::new(),
        }))
    }

    /// Checks that this broker is the coordinator. On becoming the coordinator, waits for all
    /// earlier decisions and loads the groups from the store.
    async fn ensure_active(&self) -> Result<(), ResponseError> {
        let GroupCoordinatorShared { control_plane, state, .. } = &*self.0;
        if !control_plane.is_controller() {
            state.lock().resign();
            return Err(ResponseError::NotCoordinator);
        }
        if !state.lock().is_active() {
            control_plane.read_barrier().await?;
            let now = self.0.host.now();
            let stored = control_plane.group_store().with(|store| {
                let groups = store.iter().filter(|(_, stored)| !stored.is_empty());
                groups.map(|(name, stored)| (name.clone(), stored.clone())).collect::<Vec<_>>()
            });
            let mut coordinator = state.lock();
            coordinator.activate(now, stored);
            if coordinator.claim_timer_task() {
                drop(self.0.thread.spawn("groups", self.clone().run_timer_loop()));
            }
        }
        Ok(())
    }

    /// Submits a request to a group and waits for the response.
    async fn submit_and_wait(
        &self,
        group: &PrefixedString,
        request: impl FnOnce(&mut ConsumerGroup, Mono, u64) -> GroupEffects,
    ) -> Result<GroupResponse, ResponseError> {
        self.ensure_active().await?;
        let (sender, response) = oneshot::channel();
        let ticket = self.with_group_and_wake_timer(group, |waiters, live_group, now| {
            let ticket = waiters.register(sender);
            (request(live_group, now, ticket), ticket)
        });
        let mut guard = WaiterGuard { coordinator: self, group, ticket, responded: false };
        let response =
            response.await.unwrap_or(GroupResponse::Rejected(ResponseError::NotCoordinator));
        guard.responded = true;
        Ok(response)
    }

    /// Calls `f` on a group and carries out the effects that it returns.
    fn with_group<T>(
        &self,
        group: &PrefixedString,
        f: impl FnOnce(&mut GroupWaiters, &mut ConsumerGroup, Mono) -> (GroupEffects, T),
    ) -> T {
        let GroupCoordinatorShared { host, thread, control_plane, state, .. } = &*self.0;
        let now = host.now();
        let stored = || control_plane.group_store().with(|store| store.get(group).cloned());
        let (log, result, needs_timer_task) = {
            let mut coordinator = state.lock();
            let (log, result) =
                coordinator.with_group(group, now, stored, |waiters, group| f(waiters, group, now));
            (log, result, coordinator.claim_timer_task())
        };
        if needs_timer_task {
            drop(thread.spawn("groups", self.clone().run_timer_loop()));
        }
        if let Some(entry) = log {
            drop(thread.spawn("group_log", self.clone().persist_entry(group.clone(), entry)));
        }
        result
    }

    /// Like `with_group`, but also wakes the timer task, because a deadline may have moved earlier.
    fn with_group_and_wake_timer<T>(
        &self,
        group: &PrefixedString,
        f: impl FnOnce(&mut GroupWaiters, &mut ConsumerGroup, Mono) -> (GroupEffects, T),
    ) -> T {
        let live_group = self.with_group(group, f);
        self.0.timer_wakeup.notify_one();
        live_group
    }

    /// Like `with_group`, for operations that produce no effects.
    fn with_group_no_effects<T>(
        &self,
        group: &PrefixedString,
        f: impl FnOnce(&mut ConsumerGroup, Mono) -> T,
    ) -> T {
        self.with_group(group, |_, live_group, now| (GroupEffects::default(), f(live_group, now)))
    }

    /// Appends a group's entry to the metadata log. If that fails, the in-memory group no longer
    /// matches the log and is discarded.
    async fn persist_entry(self, group: PrefixedString, entry: GroupLogEntry) {
        if self.0.control_plane.bugs().generation_announced_early {
            self.with_group(&group, |_, live_group, now| {
                (live_group.on_entry_committed(now, &entry), ())
            });
        }
        if let Err(why) = self.0.control_plane.append_group_entry(&entry).await {
            self.0.state.lock().evict_group(&group, why);
            return self.0.entry_settled.notify_waiters();
        }
        if let GroupLogEntry::StartGeneration { group, metadata } = &entry {
            self.0.host.emit(GroupEvent::Generation {
                group: group.to_arc(),
                generation: metadata.generation,
                members: metadata.members.0.len() as u64,
            });
        }
        self.with_group_and_wake_timer(&group, |_, live_group, now| {
            (live_group.on_entry_committed(now, &entry), ())
        });
        self.0.entry_settled.notify_waiters();
    }

    /// If the last member of `group` is gone, waits until the log records that.
    async fn wait_while_becoming_empty(&self, group: &PrefixedString) {
        if self.0.control_plane.bugs().delete_overtakes_leave {
            return;
        }
        loop {
            let settled = self.0.entry_settled.notified();
            if !self
                .0
                .state
                .lock()
                .live_groups()
                .get(group)
                .is_some_and(ConsumerGroup::is_becoming_empty)
            {
                return;
            }
            settled.await;
        }
    }

    /// Whether `group` is stored, or is new and waits for its first generation.
    fn group_exists(&self, group: &PrefixedString) -> bool {
        let is_live = self.0.state.lock().live_groups().contains_key(group);
        is_live || self.0.control_plane.group_store().with(|store| store.get(group).is_some())
    }

    /// The timer task. Handles expired deadlines for as long as this broker is the coordinator and
    /// has groups.
    async fn run_timer_loop(self) {
        let GroupCoordinatorShared { host, control_plane, state, timer_wakeup, .. } = &*self.0;
        let mut wake_at = host.now();
        loop {
            let now = host.now();
            if !control_plane.is_controller() {
                state.lock().resign();
            }
            // If this task was stalled, no heartbeats could be received during the stall.
            let stall = now.since(wake_at);
            let stall = if stall > LEADERSHIP_CHECK_INTERVAL { stall } else { Duration::ZERO };
            let Some((due, next)) = state.lock().poll_deadlines(now, stall) else { return };
            for group in due {
                self.with_group(&group, |_, live_group, now| {
                    (live_group.handle_deadlines(now), ())
                });
            }
            wake_at = next.min(now + LEADERSHIP_CHECK_INTERVAL);
            let _ = host.clock().timeout(wake_at.since(now), timer_wakeup.notified()).await;
        }
    }

    /// Handles JoinGroup.
    pub(crate) async fn join_group(
        &self,
        group: &PrefixedString,
        protocol_type: &PrefixedString,
        metadata: MemberMetadata,
        member_id_required: bool,
    ) -> GroupResponse {
        let number = self.0.state.lock().next_member_number();
        let mut rng = self.0.host.rng("group_member", number);
        let prefix = metadata.instance_id.as_ref().unwrap_or(&metadata.client_id);
        let new_id =
            PrefixedString::from(&*format!("{}-{:016x}{:016x}", &**prefix, rng.bits(), rng.bits()));
        let response = self.submit_and_wait(group, |live_group, now, ticket| {
            live_group.handle_join(
                now,
                ticket,
                (protocol_type, metadata),
                (new_id, member_id_required),
            )
        });
        response.await.unwrap_or_else(GroupResponse::Rejected)
    }

    /// Handles SyncGroup.
    pub(crate) async fn sync_group(
        &self,
        group: &PrefixedString,
        requester: (&GroupMemberIdentity, i32),
        assignments: Vec<(PrefixedString, Bytes)>,
    ) -> GroupResponse {
        let response = self.submit_and_wait(group, |live_group, now, ticket| {
            live_group.handle_sync(now, ticket, requester, assignments)
        });
        response.await.unwrap_or_else(GroupResponse::Rejected)
    }

    /// Handles Heartbeat.
    pub(crate) async fn heartbeat(
        &self,
        group: &PrefixedString,
        identity: &GroupMemberIdentity,
        generation: i32,
    ) -> Result<(), ResponseError> {
        self.ensure_active().await?;
        self.with_group_no_effects(group, |live_group, now| {
            live_group.handle_heartbeat(now, identity, generation)
        })
    }

    /// Handles LeaveGroup. The last member gets its response once the group is stored as empty, so
    /// that a request that needs an empty group can follow immediately.
    pub(crate) async fn leave_group(
        &self,
        group: &PrefixedString,
        identity: &GroupMemberIdentity,
    ) -> Result<(), ResponseError> {
        self.ensure_active().await?;
        self.with_group_and_wake_timer(group, |_, live_group, now| {
            match live_group.handle_leave(now, identity) {
                Ok(effects) => (effects, Ok(())),
                Err(why) => (GroupEffects::default(), Err(why)),
            }
        })?;
        self.wait_while_becoming_empty(group).await;
        Ok(())
    }

    /// Handles OffsetCommit.
    pub(crate) async fn commit_offsets(
        &self,
        group: &PrefixedString,
        (identity, generation): (&GroupMemberIdentity, i32),
        offsets: Vec<OffsetCommitRecord>,
    ) -> Result<(), ResponseError> {
        self.ensure_active().await?;
        let bugs = self.0.control_plane.bugs();
        let checked = self.with_group_no_effects(group, |live_group, now| {
            live_group.check_offset_commit(now, identity, generation)
        });
        if !bugs.old_generation_commits && !bugs.rejected_commit_stored {
            if checked.is_err() && generation >= 0 && !self.group_exists(group) {
                return Err(ResponseError::IllegalGeneration);
            }
            checked?;
        }
        let committer = (generation >= 0 || !identity.member_id.is_empty())
            .then(|| (identity.member_id.clone(), generation));
        let group = group.clone();
        let offsets = CountedList(offsets);
        let entry = if offsets.0.iter().any(|record| record.offset < 0) {
            GroupLogEntry::CommitSignedOffsets { group, committer, offsets }
        } else {
            GroupLogEntry::CommitOffsets { group, committer, offsets }
        };
        if bugs.commit_before_log {
            let control = self.0.control_plane.clone();
            let append = async move {
                let _ = control.append_group_entry(&entry).await;
            };
            drop(self.0.thread.spawn("group_log", append));
            return Ok(());
        }
        self.0.control_plane.append_group_entry(&entry).await
    }

    /// Returns a group's stored state, including every offset commit that was acknowledged before
    /// the call.
    pub(crate) async fn read_stored_group(
        &self,
        group: &PrefixedString,
    ) -> Result<Option<StoredGroup>, ResponseError> {
        if !self.0.control_plane.bugs().offsets_read_anywhere {
            self.ensure_active().await?;
            self.0.control_plane.read_barrier().await?;
        }
        Ok(self.0.control_plane.group_store().with(|store| store.get(group).cloned()))
    }

    /// Describes a group, or returns `None` if it does not exist.
    pub(crate) async fn describe_group(
        &self,
        group: &PrefixedString,
    ) -> Result<Option<GroupDescription>, ResponseError> {
        self.ensure_active().await?;
        if !self.group_exists(group) {
            return Ok(None);
        }
        Ok(Some(self.with_group_no_effects(group, |live_group, _| live_group.describe())))
    }

    /// Returns the name, protocol type and state of every group.
    pub(crate) async fn list_groups(
        &self,
    ) -> Result<Vec<(PrefixedString, PrefixedString, &'static str)>, ResponseError> {
        self.ensure_active().await?;
        let mut all: BTreeMap<_, _> = self.0.control_plane.group_store().with(|store| {
            let groups = store.iter();
            groups
                .map(|(group, stored)| (group.clone(), stored.metadata.protocol_type.clone()))
                .collect()
        });
        for (group, live_group) in self.0.state.lock().live_groups() {
            all.insert(group.clone(), live_group.protocol_type().clone());
        }
        let state = |group: &PrefixedString| {
            self.with_group_no_effects(group, |live_group, _| live_group.state_name())
        };
        Ok(all
            .into_iter()
            .map(|(group, protocol_type)| (group.clone(), protocol_type, state(&group)))
            .collect())
    }

    /// Returns the topics that a group's members subscribe to, for OffsetDelete. `None` means that
    /// they are unknown, because no protocol is selected yet or a subscription is malformed. Fails
    /// if the members are not consumers.
    pub(crate) async fn subscribed_topics(
        &self,
        group: &PrefixedString,
    ) -> Result<Option<BTreeSet<String>>, ResponseError> {
        let description =
            self.describe_group(group).await?.ok_or(ResponseError::GroupIdNotFound)?;
        if !description.members.is_empty() && &*description.protocol_type != "consumer" {
            return Err(ResponseError::NonEmptyGroup);
        }
        let members = description.members.iter();
        let topics: Option<Vec<_>> =
            members.map(|(_, metadata)| subscription::parse_subscribed_topics(metadata)).collect();
        Ok(topics.map(|topics| topics.into_iter().flatten().collect()))
    }

    /// Deletes one group, for DeleteGroups.
    pub(crate) async fn delete_group(&self, group: &PrefixedString) -> Result<(), ResponseError> {
        self.ensure_active().await?;
        self.wait_while_becoming_empty(group).await;
        if !self.with_group_no_effects(group, |live_group, _| live_group.is_in_empty_state()) {
            return Err(ResponseError::NonEmptyGroup);
        }
        self.append_deletion(group, &GroupLogEntry::DeleteGroup { group: group.clone() }).await?;
        self.0.state.lock().evict_group(group, ResponseError::GroupIdNotFound);
        Ok(())
    }

    /// Handles OffsetDelete.
    pub(crate) async fn delete_offsets(
        &self,
        group: &PrefixedString,
        partitions: Vec<(PrefixedString, u32)>,
    ) -> Result<(), ResponseError> {
        self.ensure_active().await?;
        let entry = GroupLogEntry::DeleteOffsets {
            group: group.clone(),
            partitions: CountedList(partitions),
        };
        self.append_deletion(group, &entry).await
    }

    /// Appends an entry that deletes `group` or its offsets. Succeeds for a group that exists but
    /// is not stored yet.
    async fn append_deletion(
        &self,
        group: &PrefixedString,
        entry: &GroupLogEntry,
    ) -> Result<(), ResponseError> {
        match self.0.control_plane.append_group_entry(entry).await {
            Err(ResponseError::GroupIdNotFound) if self.group_exists(group) => Ok(()),
            outcome => outcome,
        }
    }
}
