//! The hosts of a run: their names, their power state, and the state of the one process on each.
//! Nodes come first, then clients. The other components store a host's resources under the same
//! index.

use std::collections::BTreeMap;
use std::ops::{Index, IndexMut, Range};

use hardware::overlaps::ActiveFaultValues;
use host::backend::{OpOutput, RetainedState, Ticket};
use host::{Addr, Member, Members};

use super::error_grace::ErrorGrace;
use super::scheduler::{Scheduler, WaitReason};
use crate::Time;

/// The identity of the first client. Nodes have lower identities.
const FIRST_CLIENT_RNG_KEY: u64 = 1 << 20;

/// All hosts, by index.
#[derive(Default)]
pub(crate) struct Hosts {
    hosts: Vec<Host>,
    node_count: usize,
    index_by_name: BTreeMap<String, usize>,
    /// The number of times that the clients have been stopped.
    client_generation: u32,
    /// Whether a process has started, ended, stopped or continued, or tasks were dropped, since the
    /// executor last checked.
    needs_madsim_sync: bool,
}

impl Hosts {
    pub(super) fn new(node_count: usize, clients: usize) -> Hosts {
        let node = |n| Host { name: format!("n{n}"), powered: true, ..Host::default() };
        let client =
            |n| Host { name: format!("c{n}"), boot_number: 1, has_process: true, ..node(n) };
        let hosts: Vec<Host> =
            (1..=node_count).map(node).chain((1..=clients).map(client)).collect();
        let index_by_name = hosts.iter().map(|host| host.name.clone()).zip(0..).collect();
        Hosts { hosts, node_count, index_by_name, ..Hosts::default() }
    }

    pub fn len(&self) -> usize {
        self.hosts.len()
    }

    /// The indices of the hosts that run the node under test.
    pub fn node_indices(&self) -> Range<usize> {
        0..self.node_count
    }

    pub(crate) fn client_indices(&self) -> Range<usize> {
        self.node_count..self.hosts.len()
    }

    pub fn is_node(&self, host: usize) -> bool {
        host < self.node_count
    }

    pub fn index_of(&self, name: &str) -> Option<usize> {
        self.index_by_name.get(name).copied()
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.hosts.iter().map(Host::name)
    }

    /// The key of a host's random streams. Adding a node or a client does not change the other
    /// hosts' keys.
    pub(crate) fn rng_key(&self, host: usize) -> u64 {
        match host.checked_sub(self.node_count) {
            None => host as u64,
            Some(client) => FIRST_CLIENT_RNG_KEY + client as u64,
        }
    }

    /// The key of a link's random streams.
    pub(crate) fn link_rng_key(&self, (from, to): (usize, usize)) -> u64 {
        self.rng_key(from) << 32 | self.rng_key(to)
    }

    /// Returns the cluster membership as seen from `host`.
    pub fn members(&self, host: usize) -> Members {
        let member = |(id, name): (u64, &str)| Member {
            id,
            name: name.to_string(),
            peer_addr: Addr([name, ":7000"].concat()),
            client_addr: Addr([name, ":8000"].concat()),
        };
        let me = if self.is_node(host) { host as u64 + 1 } else { 0 };
        Members { me, all: (1..).zip(self.names()).take(self.node_count).map(member).collect() }
    }

    /// A counter that changes when a host's madsim tasks must be killed: at a node's next boot, or
    /// when the clients are stopped.
    pub(crate) fn task_generation(&self, host: usize) -> u32 {
        let Host { boot_number, client_exit_count, .. } = self.hosts[host];
        if self.is_node(host) { boot_number } else { self.client_generation + client_exit_count }
    }

    /// Records that one client's process has exited.
    pub(crate) fn count_client_exit(&mut self, host: usize) {
        self.hosts[host].client_exit_count += 1;
        self.needs_madsim_sync = true;
    }

    /// Records that the tasks of all clients have been cancelled.
    pub(crate) fn bump_client_generation(&mut self) {
        self.client_generation += 1;
        self.needs_madsim_sync = true;
    }

    /// Makes the executor synchronise madsim's nodes with the state of the hosts.
    pub(crate) fn request_madsim_sync(&mut self) {
        self.needs_madsim_sync = true;
    }

    /// Returns and clears the flag that [`Hosts::request_madsim_sync`] sets.
    pub(crate) fn take_needs_madsim_sync(&mut self) -> bool {
        std::mem::take(&mut self.needs_madsim_sync)
    }

    /// Submits a request that completes when the node receives a stop request.
    pub(crate) fn submit_stop_signal_wait(
        &mut self,
        scheduler: &mut Scheduler,
        host: usize,
    ) -> Ticket {
        let state = &mut self.hosts[host];
        if state.stop_requested_by.is_some() {
            return scheduler.open_completed_request(host, Ok(OpOutput::Unit));
        }
        let ticket = scheduler.open_request(host, WaitReason::StopRequest);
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
    boot_number: u32,
    client_exit_count: u32,
    has_process: bool,
    powered: bool,
    /// The planned faults that keep the host down.
    kept_down_by: ActiveFaultValues<()>,
    /// The number of active faults that pause the process.
    pause_fault_count: u32,
    /// The start time of the pause, and the plan entry that caused it.
    current_pause: Option<(Time, usize)>,
    in_gc_pause: bool,
    /// The plan entry that requested a stop during this boot.
    stop_requested_by: Option<usize>,
    stop_waiters: Vec<Ticket>,
    /// The grace period of this boot's last injected error or failed allocation.
    error_grace: Option<ErrorGrace>,
    panic_injected: bool,
    /// The node exited because its disk is damaged, and is not restarted.
    refused_to_serve: bool,
    /// The state that the previous boot left in memory.
    retained_state: Option<RetainedState>,
    /// The boot that the last power loss ended. That boot cannot leave state in memory.
    boot_ended_by_power_loss: u32,
    /// The node settings that faults have overridden.
    setting_overrides: BTreeMap<String, String>,
    /// The work of all its boots.
    pub activity: crate::service::NodeActivity,
}

impl Host {
    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn boot_number(&self) -> u32 {
        self.boot_number
    }

    /// Whether the process exists, even if it is stopped.
    pub(crate) fn has_process(&self) -> bool {
        self.has_process
    }

    /// Whether the process exists and belongs to `boot`.
    #[inline]
    pub(crate) fn is_alive_in_boot(&self, boot: u32) -> bool {
        self.has_process && self.boot_number == boot
    }

    /// Whether the host has power. If so, its kernel responds to packets even when the process is
    /// dead.
    pub(crate) fn is_powered(&self) -> bool {
        self.powered
    }

    pub fn is_paused(&self) -> bool {
        self.current_pause.is_some()
    }

    /// Whether the process has been asked to stop.
    pub fn is_stopping(&self) -> bool {
        self.stop_requested_by.is_some()
    }

    pub(crate) fn is_in_gc_pause(&self) -> bool {
        self.in_gc_pause
    }

    /// Whether no task of the process runs, because of a pause or a garbage collection.
    pub(crate) fn is_paused_or_in_gc(&self) -> bool {
        self.is_paused() || self.in_gc_pause
    }

    pub fn has_refused_to_serve(&self) -> bool {
        self.refused_to_serve
    }

    pub(crate) fn is_kept_down(&self) -> bool {
        !self.kept_down_by.is_empty()
    }

    /// Prevents any process from starting until [`Host::allow_start`] is called for `plan_entry`.
    pub(crate) fn keep_down(&mut self, plan_entry: usize) {
        self.kept_down_by.put(plan_entry, ());
    }

    /// Undoes one [`Host::keep_down`] of `plan_entry`. Returns whether that removed the last fault
    /// that kept the host down.
    pub(crate) fn allow_start(&mut self, plan_entry: usize) -> bool {
        self.kept_down_by.take(plan_entry).is_some() && self.kept_down_by.is_empty()
    }

    /// Counts one more fault that pauses the process.
    pub(crate) fn add_pause_fault(&mut self) {
        self.pause_fault_count += 1;
    }

    /// Undoes one [`Host::add_pause_fault`]. Returns whether none is left.
    pub(crate) fn remove_pause_fault(&mut self) -> bool {
        self.pause_fault_count = self.pause_fault_count.saturating_sub(1);
        self.pause_fault_count == 0
    }

    pub fn setting_overrides(&self) -> &BTreeMap<String, String> {
        &self.setting_overrides
    }

    /// Overrides settings of the node from its next boot on.
    pub fn override_settings(&mut self, settings: BTreeMap<String, String>) {
        self.setting_overrides.extend(settings);
    }

    /// Stores the in-memory state that `boot` leaves for the next boot, unless the host has lost
    /// power since.
    pub fn retain_for_next_boot(&mut self, boot: u32, remains: RetainedState) {
        if self.boot_number == boot && self.boot_ended_by_power_loss != boot {
            self.retained_state = Some(remains);
        }
    }

    pub(crate) fn take_retained_state(&mut self) -> Option<RetainedState> {
        self.retained_state.take()
    }

    /// Records that a fault makes a task of this boot panic.
    pub(crate) fn note_injected_panic(&mut self) {
        self.panic_injected = true;
    }

    pub(super) fn has_injected_panic(&self) -> bool {
        self.panic_injected
    }

    /// Records that the process got an injected error or a failed allocation.
    pub(crate) fn note_induced_error(&mut self, now: Time) {
        self.error_grace = Some(ErrorGrace::new(now));
    }

    /// See [`ErrorGrace::extend`].
    pub(super) fn extend_error_grace(&mut self, delay: Range<Time>, total_max_ns: Time) {
        if let Some(grace) = &mut self.error_grace {
            grace.extend(delay, total_max_ns);
        }
    }

    /// See [`ErrorGrace::extend_by_stall`].
    pub(super) fn extend_error_grace_by_stall(&mut self, stall: Range<Time>) {
        if let Some(grace) = &mut self.error_grace {
            grace.extend_by_stall(stall);
        }
    }

    pub(super) fn is_error_recent_only_by_stall(&self, now: Time) -> bool {
        self.error_grace.as_ref().is_some_and(|grace| grace.covers_only_by_stall(now))
    }

    /// Whether an injected error or a failed allocation is recent enough to excuse an exit.
    pub(crate) fn has_recent_injected_error(&self, now: Time) -> bool {
        self.error_grace.as_ref().is_some_and(|grace| grace.covers(now))
    }

    /// Wakes the tasks that wait for a stop request. Returns false if there is no process or a stop
    /// was already requested.
    pub(super) fn request_stop(&mut self, scheduler: &mut Scheduler, plan_entry: usize) -> bool {
        if !self.has_process || self.stop_requested_by.is_some() {
            return false;
        }
        self.stop_requested_by = Some(plan_entry);
        for ticket in std::mem::take(&mut self.stop_waiters) {
            scheduler.complete_request(ticket, Ok(OpOutput::Unit));
        }
        true
    }

    /// The plan entry that requested a stop of the process.
    pub(super) fn stopping_plan_entry(&self) -> Option<usize> {
        self.stop_requested_by
    }

    /// The plan entry that paused the process.
    pub(super) fn pausing_plan_entry(&self) -> Option<usize> {
        self.current_pause.map(|(_, plan_entry)| plan_entry)
    }

    /// Pauses the process. Returns false if there is no process or it is already paused.
    pub(super) fn pause(&mut self, now: Time, plan_entry: usize) -> bool {
        let can_pause = self.has_process && !self.is_paused();
        if can_pause {
            self.current_pause = Some((now, plan_entry));
        }
        can_pause
    }

    /// Ends the pause, if any, and returns its start time.
    pub(super) fn resume(&mut self) -> Option<Time> {
        self.current_pause.take().map(|(since, _)| since)
    }

    pub(super) fn set_in_gc_pause(&mut self, collecting: bool) {
        self.in_gc_pause = collecting;
    }

    pub(super) fn set_refused_to_serve(&mut self, refused: bool) {
        self.refused_to_serve = refused;
    }

    pub(super) fn power_on(&mut self) {
        self.powered = true;
    }

    pub(super) fn power_off(&mut self) {
        self.powered = false;
        self.retained_state = None;
        self.boot_ended_by_power_loss = self.boot_number;
    }

    /// Begins the next boot and returns its number. Returns `None` if a process exists or is not
    /// allowed to start.
    pub(super) fn start_process(&mut self) -> Option<u32> {
        if self.has_process || !self.powered || self.is_kept_down() || self.refused_to_serve {
            return None;
        }
        self.error_grace = None;
        self.panic_injected = false;
        self.boot_number += 1;
        self.has_process = true;
        Some(self.boot_number)
    }

    pub(super) fn end_process(&mut self) {
        self.has_process = false;
        self.stop_requested_by = None;
        self.stop_waiters.clear();
    }
}
