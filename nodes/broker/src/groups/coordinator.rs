//! The group coordinator's in-memory state: its groups and their pending requests. When the broker
//! stops being the coordinator, all of it is dropped and pending requests fail with
//! `NOT_COORDINATOR`.
//!
//! Empty groups are not kept in memory; they are reloaded from the group store when needed. This
//! module does not access the log or the clock: the caller passes in the time.

use std::collections::BTreeMap;
use std::time::Duration;

use host::Mono;
use kafka_protocol::ResponseError;
use tokio::sync::oneshot;

use super::entry::GroupLogEntry;
use super::group::{ConsumerGroup, GroupEffects, GroupResponse};
use super::store::StoredGroup;
use crate::coding::PrefixedString;
use crate::rules::InjectedBugs;

/// How often a coordinator checks that it is still the leader.
pub(super) const LEADERSHIP_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The response channels of pending requests, by ticket.
#[derive(Default)]
pub(super) struct GroupWaiters {
    ticket_counter: u64,
    senders: BTreeMap<u64, oneshot::Sender<GroupResponse>>,
}

impl GroupWaiters {
    /// Registers a pending request and returns its ticket.
    pub(super) fn register(&mut self, sender: oneshot::Sender<GroupResponse>) -> u64 {
        self.ticket_counter += 1;
        self.senders.insert(self.ticket_counter, sender);
        self.ticket_counter
    }

    /// Sends the responses in `effects` and returns the log entry, which the caller must append.
    pub(super) fn send_responses(&mut self, effects: GroupEffects) -> Option<GroupLogEntry> {
        for (ticket, response) in effects.responses {
            if let Some(sender) = self.senders.remove(&ticket) {
                let _ = sender.send(response);
            }
        }
        effects.entry_to_append
    }
}

/// The in-memory state of the group coordinator.
#[derive(Default)]
pub(super) struct GroupCoordinatorState {
    active: bool,
    /// Whether the timer task is running.
    timer_task_running: bool,
    initial_rebalance_delay: Duration,
    bugs: InjectedBugs,
    groups: BTreeMap<PrefixedString, ConsumerGroup>,
    waiters: GroupWaiters,
    /// The number of member ids generated since boot.
    member_id_counter: u64,
}

impl GroupCoordinatorState {
    /// Creates an inactive coordinator. `initial_delay` is how long the first members of a group
    /// wait for others to join.
    pub(super) fn new(initial_delay: Duration, bugs: InjectedBugs) -> GroupCoordinatorState {
        GroupCoordinatorState {
            initial_rebalance_delay: initial_delay,
            bugs,
            ..GroupCoordinatorState::default()
        }
    }

    /// Whether this broker is acting as the coordinator. The value may be stale.
    pub(super) fn is_active(&self) -> bool {
        self.active
    }

    /// Becomes the coordinator and loads the `stored` groups, giving each member a full session.
    pub(super) fn activate(&mut self, now: Mono, stored: Vec<(PrefixedString, StoredGroup)>) {
        if !std::mem::replace(&mut self.active, true) {
            let settings = (self.initial_rebalance_delay, self.bugs);
            for (name, stored) in stored {
                let group = ConsumerGroup::new(&name, Some(&stored), now, settings);
                self.groups.insert(name, group);
            }
        }
    }

    /// Stops being the coordinator. Dropping the response channels fails all pending requests.
    pub(super) fn resign(&mut self) {
        self.active = false;
        self.groups.clear();
        self.waiters.senders.clear();
    }

    /// Returns a number for generating a member id, unique within this boot.
    pub(super) fn next_member_number(&mut self) -> u64 {
        self.member_id_counter += 1;
        self.member_id_counter
    }

    /// Returns true if the timer task is needed but not running, and marks it as running. The
    /// caller must then spawn it.
    pub(super) fn claim_timer_task(&mut self) -> bool {
        !self.groups.is_empty() && !std::mem::replace(&mut self.timer_task_running, true)
    }

    /// Calls `f` on the named group, loading the group with `stored` if it is not in memory.
    /// Returns the entry to append to the log, if any, and the result of `f`.
    pub(super) fn with_group<T>(
        &mut self,
        name: &PrefixedString,
        now: Mono,
        stored: impl FnOnce() -> Option<StoredGroup>,
        f: impl FnOnce(&mut GroupWaiters, &mut ConsumerGroup) -> (GroupEffects, T),
    ) -> (Option<GroupLogEntry>, T) {
        let settings = (self.initial_rebalance_delay, self.bugs);
        let group = self.groups.entry(name.clone());
        let group =
            group.or_insert_with(|| ConsumerGroup::new(name, stored().as_ref(), now, settings));
        let (effects, result) = f(&mut self.waiters, group);
        let idle = group.is_empty();
        let log = self.waiters.send_responses(effects);
        if idle {
            self.groups.remove(name);
        }
        (log, result)
    }

    /// The groups in memory. A new group is only here until its first generation is in the log.
    pub(super) fn live_groups(&self) -> &BTreeMap<PrefixedString, ConsumerGroup> {
        &self.groups
    }

    /// Cancels the pending request `ticket`, whose client is no longer waiting.
    pub(super) fn cancel_waiter(&mut self, now: Mono, group: &PrefixedString, ticket: u64) {
        self.waiters.senders.remove(&ticket);
        if let Some(group) = self.groups.get_mut(group) {
            group.cancel_waiter(now, ticket);
        }
    }

    /// Discards a group whose in-memory state no longer matches the log, and fails its pending
    /// requests. The group is reloaded on the next request.
    pub(super) fn evict_group(&mut self, group: &PrefixedString, why: ResponseError) {
        // `NOT_COORDINATOR` makes clients retry, and the retry sees the reloaded state.
        let why = if why == ResponseError::GroupMaxSizeReached {
            why
        } else {
            ResponseError::NotCoordinator
        };
        for ticket in self.groups.remove(group).iter().flat_map(ConsumerGroup::pending_tickets) {
            if let Some(sender) = self.waiters.senders.remove(&ticket) {
                let _ = sender.send(GroupResponse::Rejected(why));
            }
        }
    }

    /// Returns the groups with expired deadlines, and the next deadline. Returns `None` if there
    /// are no groups, in which case the timer task must exit. Sessions are first extended by
    /// `stall`, the time in which no heartbeats could be received.
    pub(super) fn poll_deadlines(
        &mut self,
        now: Mono,
        stall: Duration,
    ) -> Option<(Vec<PrefixedString>, Mono)> {
        if self.groups.is_empty() {
            self.timer_task_running = false;
            return None;
        }
        if !stall.is_zero() {
            self.groups.values_mut().for_each(|group| group.extend_sessions(stall));
        }
        let due = self.groups.iter().map(|(name, group)| (name, group.next_deadline()));
        let next = due.clone().map(|(_, due)| due).filter(|due| *due > now).min();
        let due = due.filter(|(_, due)| *due <= now).map(|(name, _)| name.clone()).collect();
        Some((due, next.unwrap_or(Mono::NEVER)))
    }
}
