//! The services that all components of the world need. None of them depends on a component.

use std::collections::BTreeMap;

use filesystem::PersistenceModel;
use hardware::draw::RandomStreams;
use hardware::profile::Profile;
use host::backend::Attachment;
use host::program::ScenarioNames;
use host::simulated::{Refusal, ThreadInspector};
use host::{DigestInputBuffer, NoteKind};
use performance::critical_path::Tracer;
use performance::series::SeriesRecorder;
use record::digest::Digest;
use record::event::KernelEvent;
use record::evidence::RunNote;

use super::faults::{DiskEvent, Faults};
use super::hosts::Hosts;
use super::leader_guess::LeaderGuess;
use super::observation::{OptionalObserver, current_wake_cause};
use super::outbox::KernelEventOutbox;
use super::scheduler::Scheduler;
use super::sites::{SiteLog, Visit};
use super::stats::RunStats;
use super::status::RunStopState;
use crate::Time;
use crate::cancellation::CancelFlag;
use crate::isolation::Isolator;
use crate::observe::{Actor, ObservedActivity};

/// The most notes of one kind that a run keeps.
const NOTES_PER_KIND_MAX: usize = 100;

/// The services that are passed to the network, storage, CPU, clock and memory components.
#[derive(Default)]
pub(crate) struct Env {
    pub profile: Profile,
    pub rng_streams: RandomStreams,
    pub hosts: Hosts,
    pub scheduler: Scheduler,
    pub faults: Faults,
    pub sites: SiteLog,
    /// `None` unless the scenario has `guess_leader`.
    pub leader_guess: Option<LeaderGuess>,
    pub stats: RunStats,
    pub series: SeriesRecorder,
    pub termination: RunStopState,
    pub cancel_flag: CancelFlag,
    pub digest: Digest,
    pub event_outbox: KernelEventOutbox,
    pub observer: OptionalObserver,
    pub attachment: Option<Attachment>,
    pub isolator: Option<Isolator>,
    pub scenario_names: ScenarioNames,
    /// The rules of a disk until a program formats it.
    pub disk_model: PersistenceModel,
    /// The scenario's `limits.memory`.
    pub memory_bytes_max: Option<u64>,
    pub notes: Vec<RunNote>,
    /// By host. Only hosts that run programs have one.
    pub thread_inspectors: BTreeMap<usize, ThreadInspector>,
    /// The threads that were blocked when the first wait for the cluster was given up.
    pub blocked_threads: Option<RunNote>,
}

impl Env {
    pub fn new(
        profile: Profile,
        rng_streams: RandomStreams,
        nodes: usize,
        clients: usize,
        faults: Faults,
    ) -> Env {
        let hosts = Hosts::new(nodes, clients);
        let scheduler = Scheduler::new(hosts.len());
        let series = SeriesRecorder::new(hosts.names().take(nodes));
        // The default profile is parsed from text, which would be a tenth of a short run.
        Env {
            profile,
            rng_streams,
            hosts,
            scheduler,
            faults,
            leader_guess: None,
            sites: SiteLog::default(),
            stats: RunStats::default(),
            series,
            termination: RunStopState::default(),
            digest: Digest::batched(),
            event_outbox: KernelEventOutbox::default(),
            observer: OptionalObserver::default(),
            attachment: None,
            isolator: None,
            cancel_flag: CancelFlag::default(),
            scenario_names: ScenarioNames::default(),
            disk_model: PersistenceModel::Strict,
            memory_bytes_max: None,
            notes: Vec::new(),
            thread_inspectors: BTreeMap::new(),
            blocked_threads: None,
        }
    }

    #[inline]
    pub fn now(&self) -> Time {
        self.scheduler.now()
    }

    pub(crate) fn hosts_of_group(&self, group: &str) -> impl Iterator<Item = usize> {
        let names = self.scenario_names.groups.get(group).into_iter().flatten();
        names.filter_map(|name| self.hosts.index_of(name))
    }

    /// Keeps a host's note, unless a host has already made it.
    pub(crate) fn add_note(
        &mut self,
        host: &str,
        kind: NoteKind,
        text: &str,
        refusal: Option<Refusal>,
    ) {
        let same_kind = || self.notes.iter().filter(|note| note.kind == kind);
        if same_kind().count() < NOTES_PER_KIND_MAX && same_kind().all(|note| note.text != text) {
            let at_ns = self.now();
            self.notes.push(RunNote { kind, at_ns, host: host.into(), text: text.into(), refusal });
        }
    }

    /// Adds an internal event to the digest.
    pub(crate) fn add_to_digest(&mut self, name: &str, a: u64, b: u64) {
        let now = self.now();
        let is_recorded = self.digest.add(|buffer| {
            buffer.extend_from_slice(name.as_bytes());
            DigestInputBuffer::new(buffer).num(now).num(a).num(b);
        });
        if is_recorded {
            let task = self.scheduler.current_task().map(|id| self.scheduler.task(id));
            let host = task.map_or("kernel", |task| self.hosts[task.host()].name());
            self.digest.set_last_entry_text(now, host, format!("{name} {a} {b}"));
        }
    }

    /// Reports an event to the observer, if there is one.
    #[inline]
    pub(crate) fn notify_observer<'a>(&self, make_event: impl FnOnce() -> ObservedActivity<'a>) {
        self.observer.notify(self.now(), make_event);
    }

    /// Reports to the tracer of critical paths, if the run is observed.
    #[inline]
    pub fn trace(&self, report: impl FnOnce(&mut Tracer)) {
        self.scheduler.trace(report);
    }

    /// The thread that is running on `host`, if any, and what woke it.
    pub(crate) fn current_actor(&self, host: usize) -> Actor {
        let task = self.scheduler.current_task().map(|id| self.scheduler.task(id));
        let thread = task.filter(|task| task.host() == host).map(|task| task.thread_name());
        Actor { host, thread, cause: current_wake_cause(host).unwrap_or_default() }
    }

    /// Requests a graceful shutdown of the node on `host`, on behalf of a planned fault.
    pub(crate) fn request_node_stop(&mut self, host: usize, plan_entry: usize) {
        if self.hosts[host].request_stop(&mut self.scheduler, plan_entry) {
            self.event_outbox.push(host, KernelEvent::StopAsked);
        }
    }

    /// Handles the trigger event of `plan_entry` on `host`: schedules the fault `after` ns after
    /// `from`.
    pub(crate) fn trigger_fault(
        &mut self,
        plan_entry: usize,
        host: usize,
        from: Time,
        after: Time,
    ) {
        match self.faults.on_trigger(&self.rng_streams, plan_entry, host, from, after) {
            Ok(Some((at, fire))) => self.scheduler.schedule(at, fire),
            Ok(None) => {}
            Err(livelock) => self.termination.set_livelock(livelock.to_string()),
        }
    }

    /// Reports a visit of a site by a host that [`SiteLog::watches`].
    pub(crate) fn visit_site(&mut self, visit: Visit, write_name: impl FnOnce(&mut String)) {
        let now = self.now();
        let guessed_leader = self.leader_guess.as_ref().and_then(|guess| guess.leader());
        for (plan_entry, after) in self.sites.visit(now, visit, guessed_leader, write_name) {
            // As after a rename, a replay at a fixed time must find the operation done.
            self.trigger_fault(plan_entry, visit.host, now + 1, after);
        }
    }

    /// Tells the guess of the leader that `host` has got something to respond to.
    #[inline]
    pub(crate) fn note_input(&mut self, host: usize) {
        if let Some(guess) = &mut self.leader_guess {
            guess.on_input(self.scheduler.now(), host);
        }
    }

    /// Reports an fsync or a rename on `host` to the triggers that wait for one.
    pub(crate) fn notify_disk_triggers(&mut self, event: DiskEvent, host: usize) {
        self.hosts[host].activity.rename_count += u64::from(event == DiskEvent::Renamed);
        let from = self.now() + event.trigger_offset_ns();
        self.faults.disk_triggers.record_event(event, host, from);
        for (plan_entry, after) in self.faults.disk_triggers.fire_matching(event, host) {
            self.trigger_fault(plan_entry, host, from, after);
        }
    }
}
