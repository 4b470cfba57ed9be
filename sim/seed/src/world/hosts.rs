//! The hosts of a run: their names, their power, and the state of the one process on each. Nodes come first,
//! then clients. A host's resources are with their owners, under the same index.

use std::collections::BTreeMap;
use std::ops::{Index, IndexMut, Range};

use host::arm::{Done, Remains, Ticket};
use host::{Addr, Member, Members};

use super::scheduler::{Scheduler, Waits};
use crate::Time;
use crate::model::overlaps::Overlaps;

/// The first identity of a client; nodes have those below.
const FIRST_CLIENT_IDENTITY: u64 = 1 << 20;
/// For how long an injected error accounts for a node's exit.
const EXCUSE_NS: Time = 1_000_000_000;

/// All hosts, by index.
#[derive(Default)]
pub(crate) struct Hosts {
    hosts: Vec<Host>,
    nodes: usize,
    by_name: BTreeMap<String, usize>,
    /// How often the clients were stopped.
    client_rounds: u32,
    /// A process started, ended, stopped or continued, or tasks were dropped, since the executor last asked.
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

    /// The key of a host's random streams. Adding a node or a client changes no other host's.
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

    /// The cluster's membership as `host` is told it.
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

    /// A number that changes when the madsim tasks of a host have to die: at a node's next boot, and when the
    /// clients are stopped.
    pub fn generation(&self, host: usize) -> u32 {
        if self.is_node(host) { self.hosts[host].boot } else { self.client_rounds }
    }

    /// The tasks of all clients have been cancelled.
    pub fn end_client_round(&mut self) {
        self.client_rounds += 1;
        self.changed = true;
    }

    /// Makes the executor compare madsim's nodes with the hosts.
    pub fn mark_changed(&mut self) {
        self.changed = true;
    }

    /// Whether [`Hosts::mark_changed`] was called since the last call.
    pub fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.changed)
    }

    /// A request that completes when the node is asked to stop.
    pub fn submit_stopping(&mut self, scheduler: &mut Scheduler, host: usize) -> Ticket {
        let machine = &mut self.hosts[host];
        if machine.stopped_by.is_some() {
            return scheduler.completed(host, Ok(Done::Unit));
        }
        let ticket = scheduler.request(host, Waits::Stop);
        machine.stop_waiters.push(ticket);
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

/// A machine and its process.
#[derive(Default)]
pub(crate) struct Host {
    name: String,
    /// The current or last boot, counted from 1.
    boot: u32,
    live: bool,
    powered: bool,
    /// The lines of the plan that keep it down.
    downs: Overlaps<()>,
    /// The number of faults that want it paused.
    pauses: u32,
    /// Since when it is paused, and by which line.
    paused: Option<(Time, usize)>,
    collecting: bool,
    /// The line that asked this boot to stop.
    stopped_by: Option<usize>,
    stop_waiters: Vec<Ticket>,
    /// When this boot last got an injected error or was refused memory.
    erred_at: Option<Time>,
    panic_injected: bool,
    /// It exited over a damaged disk and is not restarted.
    refused: bool,
    /// What its last boot left in memory.
    remains: Option<Remains>,
    /// The last boot before a power loss, which can leave nothing.
    boot_without_power: u32,
    /// Settings of its node that faults have changed.
    settings: BTreeMap<String, String>,
}

impl Host {
    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn boot(&self) -> u32 {
        self.boot
    }

    /// Whether the process exists; it may be stopped.
    pub fn is_live(&self) -> bool {
        self.live
    }

    /// Whether the process exists and is that of `boot`.
    #[inline]
    pub fn is_in_boot(&self, boot: u32) -> bool {
        self.live && self.boot == boot
    }

    /// Whether the machine has power, so that its kernel answers even for a dead process.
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
        self.refused
    }

    pub fn is_kept_down(&self) -> bool {
        !self.downs.is_empty()
    }

    /// No process starts until `line` calls [`Host::let_up`].
    pub fn keep_down(&mut self, line: usize) {
        self.downs.put(line, ());
    }

    /// Undoes one [`Host::keep_down`] of `line`. Returns whether that was the last of all lines.
    pub fn let_up(&mut self, line: usize) -> bool {
        self.downs.take(line).is_some() && self.downs.is_empty()
    }

    /// One more fault wants the process paused.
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

    /// Keeps what `boot` leaves in memory for the next one, unless the power has failed since.
    pub fn leave(&mut self, boot: u32, remains: Remains) {
        if self.boot == boot && self.boot_without_power != boot {
            self.remains = Some(remains);
        }
    }

    pub fn inherit(&mut self) -> Option<Remains> {
        self.remains.take()
    }

    /// A fault makes a task of this boot panic.
    pub fn note_injected_panic(&mut self) {
        self.panic_injected = true;
    }

    pub(super) fn has_injected_panic(&self) -> bool {
        self.panic_injected
    }

    /// The process gets an injected error, or is refused memory.
    pub(super) fn note_error(&mut self, now: Time) {
        self.erred_at = Some(now);
    }

    /// Whether such an error is recent enough to account for an exit.
    pub(super) fn has_recent_error(&self, now: Time) -> bool {
        self.erred_at.is_some_and(|at| now - at <= EXCUSE_NS)
    }

    /// Wakes the tasks that wait to be stopped. Returns false if there is no process, or it was asked before.
    pub(super) fn request_stop(&mut self, scheduler: &mut Scheduler, line: usize) -> bool {
        if !self.live || self.stopped_by.is_some() {
            return false;
        }
        self.stopped_by = Some(line);
        for ticket in std::mem::take(&mut self.stop_waiters) {
            scheduler.complete(ticket, Ok(Done::Unit));
        }
        true
    }

    /// The line that asked the process to stop.
    pub(super) fn stopped_by(&self) -> Option<usize> {
        self.stopped_by
    }

    /// The line that paused the process.
    pub(super) fn paused_by(&self) -> Option<usize> {
        self.paused.map(|(_, line)| line)
    }

    /// Returns whether there was a process that was not paused yet.
    pub(super) fn pause(&mut self, now: Time, line: usize) -> bool {
        let pauses = self.live && !self.is_paused();
        if pauses {
            self.paused = Some((now, line));
        }
        pauses
    }

    /// Returns when the pause began, if there was one.
    pub(super) fn resume(&mut self) -> Option<Time> {
        self.paused.take().map(|(since, _)| since)
    }

    pub(super) fn set_collecting(&mut self, collecting: bool) {
        self.collecting = collecting;
    }

    pub(super) fn set_refused(&mut self, refused: bool) {
        self.refused = refused;
    }

    pub(super) fn power_on(&mut self) {
        self.powered = true;
    }

    pub(super) fn power_off(&mut self) {
        self.powered = false;
        self.remains = None;
        self.boot_without_power = self.boot;
    }

    /// Begins the next boot and returns its number, unless there is a process or none may start.
    pub(super) fn start_process(&mut self) -> Option<u32> {
        if self.live || !self.powered || self.is_kept_down() || self.refused {
            return None;
        }
        self.erred_at = None;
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
