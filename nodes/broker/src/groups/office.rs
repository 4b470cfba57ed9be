//! The group coordinator's in-memory state: its groups and their pending requests. When the broker
//! stops being the coordinator, all of it is dropped and pending requests fail with
//! `NOT_COORDINATOR`.
//!
//! Empty groups are not kept in memory; they are reloaded from the group store when needed. This
//! module does not access the log or the clock: the caller passes in the time.

use std::collections::BTreeMap;
use std::time::Duration;

use host::Mono;
use kafka_protocol::ResponseError as Kafka;
use tokio::sync::oneshot;

use super::entry::Entry;
use super::group::{Effects, Group, Told};
use super::ledger::Kept;
use crate::coding::Label;
use crate::rules::Plants;

/// How often a coordinator checks that it is still the leader.
pub(super) const LOOK: Duration = Duration::from_millis(200);

/// The response channels of pending requests, by ticket.
#[derive(Default)]
pub(super) struct Waiting {
    next: u64,
    tells: BTreeMap<u64, oneshot::Sender<Told>>,
}

impl Waiting {
    /// Registers a pending request and returns its ticket.
    pub(super) fn waits(&mut self, tell: oneshot::Sender<Told>) -> u64 {
        self.next += 1;
        self.tells.insert(self.next, tell);
        self.next
    }

    /// Sends the responses in `effects` and returns the log entry, which the caller must append.
    pub(super) fn follows(&mut self, effects: Effects) -> Option<Entry> {
        for (ticket, told) in effects.told {
            if let Some(tell) = self.tells.remove(&ticket) {
                let _ = tell.send(told);
            }
        }
        effects.log
    }
}

/// The in-memory state of the group coordinator.
#[derive(Default)]
pub(super) struct Office {
    open: bool,
    /// Whether the timer task is running.
    watched: bool,
    rest: Duration,
    plants: Plants,
    groups: BTreeMap<Label, Group>,
    waiting: Waiting,
    /// The number of member ids generated since boot.
    numbers: u64,
}

impl Office {
    /// Creates an inactive coordinator. `initial_delay` is how long the first members of a group
    /// wait for others to join.
    pub(super) fn new(rest: Duration, plants: Plants) -> Office {
        Office { rest, plants, ..Office::default() }
    }

    /// Whether this broker is acting as the coordinator. The value may be stale.
    pub(super) fn is_open(&self) -> bool {
        self.open
    }

    /// Becomes the coordinator and loads the `stored` groups, giving each member a full session.
    pub(super) fn open(&mut self, now: Mono, kept: Vec<(Label, Kept)>) {
        if !std::mem::replace(&mut self.open, true) {
            let customs = (self.rest, self.plants);
            for (name, kept) in kept {
                let group = Group::new(&name, Some(&kept), now, customs);
                self.groups.insert(name, group);
            }
        }
    }

    /// Stops being the coordinator. Dropping the response channels fails all pending requests.
    pub(super) fn quit(&mut self) {
        self.open = false;
        self.groups.clear();
        self.waiting.tells.clear();
    }

    /// Returns a number for generating a member id, unique within this boot.
    pub(super) fn number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    /// Returns true if the timer task is needed but not running, and marks it as running. The
    /// caller must then spawn it.
    pub(super) fn lacks_watch(&mut self) -> bool {
        !self.groups.is_empty() && !std::mem::replace(&mut self.watched, true)
    }

    /// Calls `f` on the named group, loading the group with `stored` if it is not in memory.
    /// Returns the entry to append to the log, if any, and the result of `f`.
    pub(super) fn happens<T>(
        &mut self,
        name: &Label,
        now: Mono,
        kept: impl FnOnce() -> Option<Kept>,
        what: impl FnOnce(&mut Waiting, &mut Group) -> (Effects, T),
    ) -> (Option<Entry>, T) {
        let customs = (self.rest, self.plants);
        let group = self.groups.entry(name.clone());
        let group = group.or_insert_with(|| Group::new(name, kept().as_ref(), now, customs));
        let (effects, found) = what(&mut self.waiting, group);
        let idle = group.is_empty();
        let log = self.waiting.follows(effects);
        if idle {
            self.groups.remove(name);
        }
        (log, found)
    }

    /// Cancels the pending request `ticket`, whose client is no longer waiting.
    pub(super) fn hang_up(&mut self, now: Mono, group: &Label, ticket: u64) {
        self.waiting.tells.remove(&ticket);
        if let Some(group) = self.groups.get_mut(group) {
            group.hang_up(now, ticket);
        }
    }

    /// Discards a group whose in-memory state no longer matches the log, and fails its pending
    /// requests. The group is reloaded on the next request.
    pub(super) fn forget(&mut self, group: &Label, why: Kafka) {
        // `NOT_COORDINATOR` makes clients retry, and the retry sees the reloaded state.
        let why = if why == Kafka::GroupMaxSizeReached { why } else { Kafka::NotCoordinator };
        for ticket in self.groups.remove(group).iter().flat_map(Group::tickets) {
            if let Some(tell) = self.waiting.tells.remove(&ticket) {
                let _ = tell.send(Told::Refused(why));
            }
        }
    }

    /// Returns the groups with expired deadlines, and the next deadline. Returns `None` if there
    /// are no groups, in which case the timer task must exit. Sessions are first extended by
    /// `stall`, the time in which no heartbeats could be received.
    pub(super) fn due(&mut self, now: Mono, deaf: Duration) -> Option<(Vec<Label>, Mono)> {
        if self.groups.is_empty() {
            self.watched = false;
            return None;
        }
        if !deaf.is_zero() {
            self.groups.values_mut().for_each(|group| group.was_deaf(deaf));
        }
        let due = self.groups.iter().map(|(name, group)| (name, group.due()));
        let next = due.clone().map(|(_, due)| due).filter(|due| *due > now).min();
        let due = due.filter(|(_, due)| *due <= now).map(|(name, _)| name.clone()).collect();
        Some((due, next.unwrap_or(Mono::NEVER)))
    }
}
