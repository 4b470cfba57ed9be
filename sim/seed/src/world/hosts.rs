//! The hosts of a run: their names, their power state, and the state of the one process on each.
//! Nodes come first, then clients. The other components store a host's resources under the same
//! index.

use std::collections::BTreeMap;
use std::ops::{Index, IndexMut, Range};

use host::arm::{Done, RetainedState, Ticket};
use host::{Addr, Member, Members};

use super::scheduler::{Scheduler, WaitReason};
use crate::Time;
use crate::model::overlaps::Overlaps;

/// The identity of the first client. Nodes have lower identities.
const FIRST_CLIENT_IDENTITY: u64 = 1 << 20;
/// An injected error excuses a node's exit for this long.
const ERROR_GRACE_NS: Time = 1_000_000_000;

/// All hosts, by index.
#[derive(Default)]
pub(crate) struct Hosts {
    hosts: Vec<Host>,
    nodes: usize,
    by_name: BTreeMap<String, usize>,
    /// The number of times that the clients have been stopped.
    client_rounds: u32,
    /// Whether a process has started, ended, stopped or continued, or tasks were dropped, since the
    /// executor last checked.
    changed: bool,
}

impl Hosts {
    pub(super) fn new(nodes: usize, clients: usize) -> Hosts {
        let node = |n| Host { name: format!("n{n}"), powered: true, ..Host::default() };
        let client = |n| Host { name: format!("c{n}"), boot: 1, live: true, ..node(n) };
        let hosts: Vec<Host> = (1..=nodes).map(node).chain((1..=clients).map(client)).collect();
        let by_name = hosts.iter().map(|host| host.name.clone()).zip(0..).collect();
        Hosts { hosts, nodes, by_name, ..Hosts::default() }
    }

    pub fn len(&self) -> usize {
        self.hosts.len()
    }

    /// The indices of the hosts that run the node under test.
    pub fn nodes(&self) -> Range<usize> {
        0..self.nodes
    }

    pub fn clients(&self) -> Range<usize> {
        self.nodes..self.hosts.len()
    }

    pub fn is_node(&self, host: usize) -> bool {
        host < self.nodes
    }

    pub fn find(&self, name: &str) -> Option<usize> {
        self.by_name.get(name).copied()
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.hosts.iter().map(Host::name)
    }

    /// The key of a host's random streams. Adding a node or a client does not change the other
    /// hosts' keys.
    pub fn identity(&self, host: usize) -> u64 {
        match host.checked_sub(self.nodes) {
            None => host as u64,
            Some(client) => FIRST_CLIENT_IDENTITY + client as u64,
        }
    }

    /// The key of a link's random streams.
    pub fn link_identity(&self, (from, to): (usize, usize)) -> u64 {
        self.identity(from) << 32 | self.identity(to)
    }

    /// Returns the cluster membership as seen from `host`.
    pub fn members(&self, host: usize) -> Members {
        let member = |(id, name): (u64, &str)| Member {
            id,
            name: name.to_string(),
            peer_addr: Addr(format!("{name}:7000")),
            client_addr: Addr(format!("{name}:8000")),
        };
        let me = if self.is_node(host) { host as u64 + 1 } else { 0 };
        Members { me, all: (1..).zip(self.names()).take(self.nodes).map(member).collect() }
    }

    /// A counter that changes when a host's madsim tasks must be killed: at a node's next boot, or
    /// when the clients are stopped.
    pub fn generation(&self, host: usize) -> u32 {
        if self.is_node(host) { self.hosts[host].boot } else { self.client_rounds }
    }

    /// Records that the tasks of all clients have been cancelled.
    pub fn end_client_round(&mut self) {
        self.client_rounds += 1;
        self.changed = true;
    }

    /// Makes the executor synchronise madsim's nodes with the state of the hosts.
    pub fn mark_changed(&mut self) {
        self.changed = true;
    }

    /// Returns and clears the flag that [`Hosts::mark_changed`] sets.
    pub fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.changed)
    }

    /// Submits a request that completes when the node receives a stop request.
    pub fn submit_stopping(&mut self, scheduler: &mut Scheduler, host: usize) -> Ticket {
        let state = &mut self.hosts[host];
        if state.stopped_by.is_some() {
            return scheduler.completed(host, Ok(Done::Unit));
        }
        let ticket = scheduler.request(host, WaitReason::Stop);
        state.stop_waiters.push(ticket);
        ticket
    }
}

impl Index<usize> for Hosts {
    type Output = Host;

    fn index(&self, host: usize) -> &Host {
        &self.hosts[host]
    }
}

impl IndexMut<usize> for Hosts {
    fn index_mut(&mut self, host: usize) -> &mut Host {
        &mut self.hosts[host]
    }
}

/// The state of a host and its process.
#[derive(Default)]
pub(crate) struct Host {
    name: String,
    /// The number of the current or last boot (1 = first).
    boot: u32,
    live: bool,
    powered: bool,
    /// The planned faults that keep the host down.
    kept_down_by: Overlaps<()>,
    /// The number of active faults that pause the process.
    pauses: u32,
    /// The start time of the pause, and the plan entry that caused it.
    paused: Option<(Time, usize)>,
    collecting: bool,
    /// The plan entry that requested a stop during this boot.
    stopped_by: Option<usize>,
    stop_waiters: Vec<Ticket>,
    /// When this boot last got an injected error or a failed allocation.
    last_error_at: Option<Time>,
    panic_injected: bool,
    /// The node exited because its disk is damaged, and is not restarted.
    refused_to_serve: bool,
    /// The state that the previous boot left in memory.
    retained_memory: Option<RetainedState>,
    /// The boot that the last power loss ended. That boot cannot leave state in memory.
    power_loss_boot: u32,
    /// The node settings that faults have overridden.
    settings: BTreeMap<String, String>,
}

impl Host {
    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn boot(&self) -> u32 {
        self.boot
    }

    /// Whether the process exists, even if it is stopped.
    pub fn is_live(&self) -> bool {
        self.live
    }

    /// Whether the process exists and belongs to `boot`.
    #[inline]
    pub fn is_in_boot(&self, boot: u32) -> bool {
        self.live && self.boot == boot
    }

    /// Whether the host has power. If so, its kernel responds to packets even when the process is
    /// dead.
    pub fn is_powered(&self) -> bool {
        self.powered
    }

    pub fn is_paused(&self) -> bool {
        self.paused.is_some()
    }

    pub fn is_collecting(&self) -> bool {
        self.collecting
    }

    /// Whether no task of the process runs, because of a pause or a garbage collection.
    pub fn is_stopped(&self) -> bool {
        self.is_paused() || self.collecting
    }

    pub fn has_refused(&self) -> bool {
        self.refused_to_serve
    }

    pub fn is_kept_down(&self) -> bool {
        !self.kept_down_by.is_empty()
    }

    /// Prevents any process from starting until [`Host::allow_start`] is called for `plan_entry`.
    pub fn keep_down(&mut self, plan_entry: usize) {
        self.kept_down_by.put(plan_entry, ());
    }

    /// Undoes one [`Host::keep_down`] of `plan_entry`. Returns whether that removed the last fault
    /// that kept the host down.
    pub fn allow_start(&mut self, plan_entry: usize) -> bool {
        self.kept_down_by.take(plan_entry).is_some() && self.kept_down_by.is_empty()
    }

    /// Counts one more fault that pauses the process.
    pub fn add_pause(&mut self) {
        self.pauses += 1;
    }

    /// Undoes one [`Host::add_pause`]. Returns whether none is left.
    pub fn remove_pause(&mut self) -> bool {
        self.pauses = self.pauses.saturating_sub(1);
        self.pauses == 0
    }

    pub fn changed_settings(&self) -> &BTreeMap<String, String> {
        &self.settings
    }

    /// Overrides settings of the node from its next boot on.
    pub fn change_settings(&mut self, settings: BTreeMap<String, String>) {
        self.settings.extend(settings);
    }

    /// Stores the in-memory state that `boot` leaves for the next boot, unless the host has lost
    /// power since.
    pub fn retain_memory(&mut self, boot: u32, remains: RetainedState) {
        if self.boot == boot && self.power_loss_boot != boot {
            self.retained_memory = Some(remains);
        }
    }

    pub fn take_retained_memory(&mut self) -> Option<RetainedState> {
        self.retained_memory.take()
    }

    /// Records that a fault makes a task of this boot panic.
    pub fn note_injected_panic(&mut self) {
        self.panic_injected = true;
    }

    pub(super) fn has_injected_panic(&self) -> bool {
        self.panic_injected
    }

    /// Records that the process got an injected error or a failed allocation.
    pub(super) fn note_error(&mut self, now: Time) {
        self.last_error_at = Some(now);
    }

    /// Whether an injected error or a failed allocation is recent enough to excuse an exit.
    pub(super) fn has_recent_error(&self, now: Time) -> bool {
        self.last_error_at.is_some_and(|at| now - at <= ERROR_GRACE_NS)
    }

    /// Wakes the tasks that wait for a stop request. Returns false if there is no process or a stop
    /// was already requested.
    pub(super) fn request_stop(&mut self, scheduler: &mut Scheduler, plan_entry: usize) -> bool {
        if !self.live || self.stopped_by.is_some() {
            return false;
        }
        self.stopped_by = Some(plan_entry);
        for ticket in std::mem::take(&mut self.stop_waiters) {
            scheduler.complete(ticket, Ok(Done::Unit));
        }
        true
    }

    /// The plan entry that requested a stop of the process.
    pub(super) fn stopped_by(&self) -> Option<usize> {
        self.stopped_by
    }

    /// The plan entry that paused the process.
    pub(super) fn paused_by(&self) -> Option<usize> {
        self.paused.map(|(_, plan_entry)| plan_entry)
    }

    /// Pauses the process. Returns false if there is no process or it is already paused.
    pub(super) fn pause(&mut self, now: Time, plan_entry: usize) -> bool {
        let can_pause = self.live && !self.is_paused();
        if can_pause {
            self.paused = Some((now, plan_entry));
        }
        can_pause
    }

    /// Ends the pause, if any, and returns its start time.
    pub(super) fn resume(&mut self) -> Option<Time> {
        self.paused.take().map(|(since, _)| since)
    }

    pub(super) fn set_collecting(&mut self, collecting: bool) {
        self.collecting = collecting;
    }

    pub(super) fn set_refused(&mut self, refused: bool) {
        self.refused_to_serve = refused;
    }

    pub(super) fn power_on(&mut self) {
        self.powered = true;
    }

    pub(super) fn power_off(&mut self) {
        self.powered = false;
        self.retained_memory = None;
        self.power_loss_boot = self.boot;
    }

    /// Begins the next boot and returns its number. Returns `None` if a process exists or is not
    /// allowed to start.
    pub(super) fn start_process(&mut self) -> Option<u32> {
        if self.live || !self.powered || self.is_kept_down() || self.refused_to_serve {
            return None;
        }
        self.last_error_at = None;
        self.panic_injected = false;
        self.boot += 1;
        self.live = true;
        Some(self.boot)
    }

    pub(super) fn end_process(&mut self) {
        self.live = false;
        self.stopped_by = None;
        self.stop_waiters.clear();
    }
}
