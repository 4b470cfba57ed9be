//! The history of a run, processed as a stream. Each event is passed once to every check, to the
//! plan's triggers and to the trace, if there is one, and is then dropped. Only what a check
//! chooses to keep is stored, so a run of a million events needs no more memory than a run of ten.

mod boot;
mod conclude;
pub mod idle;
mod recording;
mod sites;

use std::any::{Any, TypeId};
use std::collections::{BTreeMap, BTreeSet};
use std::task::{Context, Poll, Waker};

use boot::BootWatch;
pub(crate) use conclude::ControlResults;
use host::program::ReadinessEvent;
use host::{DigestInputBuffer, Event, EventWeight, Role};
use idle::IdleMeter;
use record::event::{ClientEvent, KernelEvent, OpOutcome};
use record::evidence::ViolationKind;
use record::verdict::{Excuse, RunTraceLine, Violation};
use util::{Invalid, invalid};

use crate::Time;
use crate::check::{
    Check, CheckView, ExcusedViolations, Finding, Measure, ObservedEvent, PropertyKind,
};
use crate::command_runs::CommandRuns;
use crate::mask::ClientOpId;
use crate::observe::ObservedActivity;
use crate::readiness::Readiness;
use crate::service::ServiceEvent;
use crate::trigger::TriggerSource;
use crate::world::{Countdown, EngineEvent, LastEventByKind, World};

/// The maximum number of trace lines. Beyond it, older lines are dropped, starting with those that
/// are not part of the timeline.
const TRACE_LINES_MAX: usize = 200_000;
/// The same limit in bytes, for programs that print long lines.
const TRACE_BYTES_MAX: u64 = 256 << 20;
/// A subscriber list found at this index or later is moved halfway to the front, so that frequent
/// events are found quickly.
const MOVE_FORWARD_MIN_INDEX: usize = 4;
/// The memory overhead of a trace line in bytes, excluding its text.
const TRACE_LINE_OVERHEAD_BYTES: u64 = 128;
/// The events that `History::track_builtin_event` receives.
const BUILTIN_EVENT_TYPES: [TypeId; 4] = [
    TypeId::of::<ClientEvent>(),
    TypeId::of::<ServiceEvent>(),
    TypeId::of::<ReadinessEvent>(),
    TypeId::of::<KernelEvent>(),
];

/// How much of a run is recorded in its trace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Trace {
    /// Nothing. Used for sweeps.
    #[default]
    Off,
    /// Only which operations clients invoked. Used for shrinking.
    Ops,
    /// The events needed for a timeline.
    Short,
    /// Every event.
    Full,
}

/// A check together with its state in one run.
pub struct ActiveCheck {
    /// The check as written in the scenario.
    pub text: String,
    /// The check's name.
    pub word: String,
    /// The kind of property that the check tests.
    pub claim: PropertyKind,
    /// Whether a symptom of the scenario expects this check to fail.
    pub expected: bool,
    pub(crate) check: Box<dyn Check>,
    pub(crate) has_failed: bool,
    /// Whether a liveness violation has already been reported for this check.
    pub(crate) liveness_reported: bool,
    /// Whether the check only collects metrics, and so receives no events while the metrics are
    /// closed.
    metrics_only: bool,
}

impl ActiveCheck {
    /// Wraps a check that has seen no events yet. The pair is its text in the scenario and its
    /// name.
    pub(crate) fn new(
        (text, word): (String, String),
        claim: PropertyKind,
        expected: bool,
        check: Box<dyn Check>,
    ) -> ActiveCheck {
        let metrics_only = claim == PropertyKind::Measures && !check.observes_whole_run();
        ActiveCheck {
            text,
            word,
            claim,
            expected,
            check,
            has_failed: false,
            liveness_reported: false,
            metrics_only,
        }
    }
}

/// The clients that are waiting for events.
#[derive(Default)]
pub(crate) struct EventWaiters(Vec<EventWaiter>);

/// One client's wait for any of a set of event names.
struct EventWaiter {
    event_names: &'static [&'static str],
    has_occurred: bool,
    waker: Option<Waker>,
}

impl EventWaiters {
    /// Registers a wait for any of the named events, and returns its index for `poll`.
    pub(crate) fn register(&mut self, event_names: &'static [&'static str]) -> usize {
        self.0.push(EventWaiter { event_names, has_occurred: false, waker: None });
        self.0.len() - 1
    }

    /// Returns `Ready` once one of the events has occurred since the wait was registered.
    pub(crate) fn poll(&mut self, index: usize, cx: &Context<'_>) -> Poll<()> {
        let wait = &mut self.0[index];
        if wait.has_occurred {
            return Poll::Ready(());
        }
        wait.waker = Some(cx.waker().clone());
        Poll::Pending
    }

    fn notify(&mut self, event_name: &str) {
        for wait in
            self.0.iter_mut().filter(|w| !w.has_occurred && w.event_names.contains(&event_name))
        {
            wait.has_occurred = true;
            if let Some(waker) = wait.waker.take() {
                waker.wake();
            }
        }
    }
}

/// The checks that subscribe to events of one type and name, as ascending indices into
/// `History::active_checks`.
struct EventSubscribers {
    event_name: &'static str,
    event_type: TypeId,
    check_indices: Vec<usize>,
    /// Whether the type is one of `BUILTIN_EVENT_TYPES`, or the events change a lease.
    is_builtin: bool,
    /// Whether any trigger can match these events. `None` until that is first needed.
    may_trigger: Option<bool>,
}

/// The consumers of a run's events: the checks, the plan's triggers and the trace.
#[derive(Default)]
pub struct History {
    pub(crate) active_checks: Vec<ActiveCheck>,
    /// The subscriber lists, with the most frequent events first.
    subscribers: Vec<EventSubscribers>,
    pub(crate) triggers: Vec<(TriggerSource, Countdown)>,
    pub(crate) boot: BootWatch,
    pub(crate) readiness: Readiness,
    pub(crate) event_waiters: EventWaiters,
    /// The triggers whose event has occurred, as (plan entry, host, delay).
    pub(crate) due_triggers: Vec<(usize, usize, Time)>,
    pub(crate) host_roles: Vec<Option<Role>>,
    /// When each host took its current role. If several hosts report being the leader, the most
    /// recent one counts.
    pub(crate) role_since: Vec<Time>,
    /// Whether any node has reported the role `leader`.
    pub(crate) had_leader: bool,
    pub(crate) violations: Vec<Violation>,
    /// The index in `violations` of the first unexpected violation.
    pub(crate) first_unexpected_violation: Option<usize>,
    /// The kinds of the violations that have one, by check and text.
    violation_kinds: BTreeMap<(String, String), ViolationKind>,
    /// Whether a check concluded that a wait for the cluster timed out.
    pub(crate) has_timed_out: bool,
    /// When a new client was last served.
    pub(crate) last_served_at: Option<Time>,
    /// The operations that clients invoked. Recorded only with `Trace::Ops`.
    pub(crate) invoked_op_ids: Vec<ClientOpId>,
    pub(crate) trace: Vec<RunTraceLine>,
    /// The memory that `trace` holds.
    trace_bytes: u64,
    trace_level: Trace,
    /// Whether the plan's triggers are active, which they are during the load phase.
    pub(crate) triggers_armed: bool,
    /// Whether metrics are still being collected, which they are until the end of the settle phase.
    pub(crate) is_collecting_metrics: bool,
    /// Whether the run is in the prepare phase. Client operations in that phase are checked but
    /// excluded from metrics.
    pub(crate) in_prepare_phase: bool,
    pub(crate) acked_op_count: u64,
    pub(crate) first_ack_at: Option<Time>,
    /// The operations that have ended, with any outcome.
    pub(crate) finished_op_count: u64,
    /// How often a new client was served.
    pub(crate) served_count: u64,
    /// The writes that have been invoked, if the first acknowledgement of one ends the run.
    pub(crate) awaited_writes: Option<BTreeSet<ClientOpId>>,
    pub(crate) idle_meter: IdleMeter,
    command_runs: CommandRuns,
    pub(crate) metrics: Vec<Measure>,
    /// Follows the events rather than the world, so that a fault's own trace line still shows the
    /// role of the host that it hit.
    paused_hosts: BTreeSet<usize>,
    /// Like `paused_hosts`, but a disk stall outlasts a crash.
    disk_stalled_hosts: BTreeSet<usize>,
    /// The name of the `sometimes` check whose first occurrence is recorded in
    /// `sometimes_reached_at`.
    pub(crate) target_sometimes_check: Option<String>,
    pub(crate) sometimes_reached_at: Option<Time>,
    /// Each host's last event of each name. Recorded only if a snapshot was requested.
    pub(crate) last_events_by_host: Option<LastEventByKind>,
}

impl History {
    /// Creates an empty history for a run with `hosts` hosts.
    pub fn new(active_checks: Vec<ActiveCheck>, hosts: usize, trace_level: Trace) -> History {
        History {
            active_checks,
            trace_level,
            host_roles: vec![None; hosts],
            role_since: vec![0; hosts],
            is_collecting_metrics: true,
            ..History::default()
        }
    }

    /// Adds an event to the digest and passes it to the triggers, the trace and the checks.
    pub fn record(&mut self, world: &mut World, host: usize, event: &dyn Event) {
        let now = world.now();
        let boot = world.env.hosts[host].boot_number();
        let event_name = event.word();
        let keep_text = world.env.digest.add(|buffer| {
            let mut fields = DigestInputBuffer::new(buffer);
            fields.num(now).num(host as u64).num(u64::from(boot)).text(event_name);
            event.facts(&mut fields);
        });
        if keep_text {
            let text = format!("{}  {}", event.source(), event.text());
            world.env.digest.set_last_entry_text(now, world.env.hosts[host].name(), text);
        }
        if let Some(last_events) = &mut self.last_events_by_host {
            let key = (host, event.source(), event_name);
            last_events.insert(key, (now, format!("{event:?}")));
        }
        if let Some(role) = event.role() {
            if event.deposes_other_leaders() {
                let leaders = self.host_roles.iter_mut().flatten().filter(|it| it.word == "leader");
                leaders.for_each(|role| *role = Role { word: "follower", mark: '.' });
            }
            self.host_roles[host] = Some(role);
            self.role_since[host] = now;
            self.had_leader |= role.word == "leader";
            world.env.sites.on_role(host, role.word == "leader");
            world.env.series.on_roles(now, role, &self.host_roles[world.env.hosts.node_indices()]);
            world.env.trace(|tracer| tracer.on_role(host, role, &self.host_roles));
        }
        let subscribers =
            find_subscribers(&mut self.subscribers, &self.active_checks, (event, event_name));
        if self.subscribers[subscribers].is_builtin {
            self.track_builtin_event(world, host, event);
        }
        if self.triggers_armed && self.may_trigger(subscribers) {
            self.fire_matching_triggers(world, host, event, event_name);
        } else if self.boot.is_watching {
            self.boot.on_event(event);
            self.fire_matching_triggers(world, host, event, event_name);
        }
        if let Some(guess) = &mut world.env.leader_guess
            && event.printed_line().is_some_and(|line| guess.on_line(now, host, line))
        {
            world.env.scheduler.schedule_in(0, EngineEvent::LeaderGuessed { host });
        }
        if world.env.sites.watches(host) {
            sites::visit_event_site(&mut world.env, host, event);
        }
        self.event_waiters.notify(event_name);
        self.write_trace_line(world, host, now, event);
        world.env.notify_observer(|| ObservedActivity::Event {
            by: world.env.current_actor(host),
            event,
        });
        let observed_event = ObservedEvent { at: now, host, boot, event };
        let view = CheckView { world, host_roles: &self.host_roles };
        let mut findings = Vec::new();
        let subscribed = &self.subscribers[subscribers].check_indices;
        let is_measured =
            self.is_collecting_metrics && (!self.in_prepare_phase || world.env.hosts.is_node(host));
        for watch in subscribed {
            let active_check = &mut self.active_checks[*watch];
            if active_check.has_failed || (active_check.metrics_only && !is_measured) {
                continue;
            }
            if let Err(finding) = active_check.check.observe(&observed_event, &view) {
                active_check.has_failed = true;
                let kind = active_check.check.violation_kind(&view);
                findings.push((active_check.word.clone(), finding, kind, active_check.expected));
            }
        }
        if let Some(target) = &self.target_sometimes_check
            && self.sometimes_reached_at.is_none()
        {
            let mut checks = subscribed.iter().map(|at| &self.active_checks[*at]);
            let is_reached = checks.any(|it| it.word == *target && it.check.count() > 0);
            self.sometimes_reached_at = is_reached.then_some(now);
        }
        if findings.is_empty() {
            return;
        }
        for (check, finding, kind, expected) in findings {
            world.env.notify_observer(|| ObservedActivity::Violated);
            if !expected {
                world.env.termination.request_stop();
            }
            self.add_finding(world, check, finding, kind, expected);
        }
    }

    fn track_builtin_event(&mut self, world: &mut World, host: usize, event: &dyn Event) {
        let any: &dyn std::any::Any = event;
        let is_redundant =
            any.downcast_ref().is_some_and(|event| self.command_runs.is_redundant(host, event));
        recording::record_for_reports(world, host, event, is_redundant);
        let is_return = matches!(any.downcast_ref(), Some(ClientEvent::Returned { .. }));
        self.finished_op_count += u64::from(is_return && !is_redundant);
        match any.downcast_ref() {
            Some(ClientEvent::Returned { end: OpOutcome::Ok, client, op, .. })
                if !self.in_prepare_phase =>
            {
                if self.awaited_writes.as_ref().is_some_and(|it| it.contains(&(*client, *op))) {
                    world.env.termination.request_stop();
                }
                self.acked_op_count += 1;
                self.first_ack_at.get_or_insert(world.now());
                if self.triggers_armed && !is_redundant {
                    self.idle_meter.on_acknowledgement(world.now());
                }
            }
            Some(ClientEvent::Invoked { client, op, kind, .. }) => {
                if let Some(writes) = self.awaited_writes.as_mut().filter(|_| *kind == "put") {
                    writes.insert((*client, *op));
                }
                if self.triggers_armed {
                    self.idle_meter.on_invocation(world.now());
                }
                if self.trace_level == Trace::Ops {
                    self.invoked_op_ids.push((*client, *op));
                }
            }
            _ => {}
        }
        if let Some(ServiceEvent::Served) = any.downcast_ref() {
            self.last_served_at = Some(world.now());
            self.served_count += 1;
        }
        if let Some(event) = any.downcast_ref::<ReadinessEvent>() {
            self.readiness.on_event(host, event);
            if matches!(event, ReadinessEvent::Ready) {
                let now = world.now();
                world.supervisor.on_ready(host, now);
                world.env.series.on_start_step(now);
            }
            if matches!(event, ReadinessEvent::Unhealthy { .. })
                && world.supervisor.blocks_upgrade(&world.env, host)
            {
                world.env.scheduler.schedule_in(0, EngineEvent::UnhealthyUpgrade { host });
            }
            if self.readiness.has_failed {
                world.env.termination.request_stop();
            }
            world.env.scheduler.wake_engine();
        }
        match any.downcast_ref() {
            Some(KernelEvent::Booted { .. }) => self.readiness.on_boot(host),
            Some(KernelEvent::Exited { .. }) if world.supervisor.has_completed(host) => {
                self.readiness.on_completion(host)
            }
            Some(KernelEvent::Paused) => {
                self.paused_hosts.insert(host);
            }
            Some(
                KernelEvent::Resumed { .. }
                | KernelEvent::Crashed { .. }
                | KernelEvent::OutOfMemory { .. }
                | KernelEvent::PowerLost { .. },
            ) => {
                self.paused_hosts.remove(&host);
            }
            Some(KernelEvent::DiskStalled) => {
                self.disk_stalled_hosts.insert(host);
            }
            Some(KernelEvent::DiskGoesOn { .. }) => {
                self.disk_stalled_hosts.remove(&host);
            }
            _ => {}
        }
    }

    /// Makes a planned fault wait for `source`.
    pub(crate) fn add_trigger(&mut self, source: TriggerSource, countdown: Countdown) {
        self.triggers.push((source, countdown));
        self.subscribers.iter_mut().for_each(|subscribers| subscribers.may_trigger = None);
    }

    /// Whether any trigger can match the events of the subscriber list at `index`.
    fn may_trigger(&mut self, index: usize) -> bool {
        let EventSubscribers { event_name, may_trigger, .. } = &mut self.subscribers[index];
        *may_trigger.get_or_insert_with(|| {
            self.triggers.iter().any(|(source, _)| source.may_match(event_name))
        })
    }

    fn fire_matching_triggers(
        &mut self,
        world: &World,
        host: usize,
        event: &dyn Event,
        name: &str,
    ) {
        let is_from_node = world.env.hosts.is_node(host);
        for (source, countdown) in &mut self.triggers {
            // The output of a client counts only for a trigger that names it.
            let is_watched = is_from_node || countdown.on == Some(host);
            if source.matches(event, name, is_watched) && countdown.count_occurrence(host) {
                self.due_triggers.push((countdown.plan_entry, host, countdown.after));
            }
        }
    }

    fn write_trace_line(&mut self, world: &mut World, host: usize, at: Time, event: &dyn Event) {
        tracing::debug!(
            target: "wavetank",
            host = world.env.hosts[host].name(),
            source = event.source(),
            at_ns = at,
            "{}",
            event.text()
        );
        let is_tracing = matches!(self.trace_level, Trace::Short | Trace::Full);
        let wanted = match self.trace_level {
            Trace::Full => true,
            _ => {
                (is_tracing || world.env.observer.is_enabled())
                    && event.weight() >= EventWeight::Detail
            }
        };
        if !wanted {
            return;
        }
        if self.trace.len() >= TRACE_LINES_MAX || self.trace_bytes >= TRACE_BYTES_MAX {
            compact_trace(&mut self.trace);
            self.trace_bytes = self.trace.iter().map(|line| line_bytes(&line.text)).sum();
        }
        let is_stalled = |h: usize| {
            self.paused_hosts.contains(&h)
                || self.disk_stalled_hosts.contains(&h)
                || world.env.hosts[h].is_in_gc_pause()
        };
        let mark = |h: usize| match self.host_roles[h] {
            Some(role) if role.mark != '#' && is_stalled(h) => '~',
            Some(role) => role.mark,
            None => ' ',
        };
        let text = event.text();
        self.trace_bytes += line_bytes(&text);
        if is_tracing {
            world.env.stats.set_trace_bytes(self.trace_bytes);
        }
        self.trace.push(RunTraceLine {
            at,
            host: world.env.hosts[host].name().to_string(),
            source: event.source(),
            word: event.word(),
            text,
            weight: event.weight(),
            marks: world.env.hosts.node_indices().map(mark).collect(),
        });
    }

    /// A finding whose kind has timed out is a failure of liveness.
    fn add_finding(
        &mut self,
        world: &World,
        check: String,
        finding: Finding,
        kind: Option<ViolationKind>,
        expected: bool,
    ) {
        let timed_out_at = kind.as_ref().and_then(|kind| kind.timed_out_at_ns);
        let at_ns = timed_out_at.unwrap_or(world.now());
        let violation = violation_from_finding(world, check, at_ns, finding);
        if timed_out_at.is_some() {
            self.has_timed_out |= !expected;
            self.push_violation(violation, kind);
        } else {
            self.add_violation(violation, kind, expected);
        }
    }

    /// Records a violation of a safety property.
    fn add_violation(&mut self, violation: Violation, kind: Option<ViolationKind>, expected: bool) {
        if !expected {
            self.first_unexpected_violation.get_or_insert(self.violations.len());
        }
        self.push_violation(violation, kind);
    }

    pub(crate) fn push_violation(&mut self, violation: Violation, kind: Option<ViolationKind>) {
        let key = (violation.check.clone(), violation.text.clone());
        self.violation_kinds.extend(kind.map(|kind| (key, kind)));
        self.violations.push(violation);
    }

    pub(crate) fn kind_of(&self, violation: &Violation) -> Option<ViolationKind> {
        self.violation_kinds.get(&(violation.check.clone(), violation.text.clone())).cloned()
    }

    /// Removes and returns all violations. The one that decides the verdict is moved to the front:
    /// the first that makes the run unsafe, or else the earliest unexpected one.
    pub(crate) fn take_violations(&mut self) -> Vec<Violation> {
        let mut all = std::mem::take(&mut self.violations);
        let is_expected = |violation: &Violation| {
            self.active_checks.iter().any(|it| it.expected && it.word == violation.check)
        };
        let unexpected = (0..all.len()).filter(|at| !is_expected(&all[*at]));
        let earliest = unexpected.min_by_key(|at| all[*at].at_ns);
        if let Some(at) = self.first_unexpected_violation.or(earliest) {
            all[..=at].rotate_right(1);
        }
        all
    }

    /// Returns the cases that checks tolerated because of faults.
    pub(crate) fn excused_cases(&self) -> Vec<Excuse> {
        let excuse_of = |active_check: &ActiveCheck| {
            let ExcusedViolations { count, text, .. } =
                active_check.check.excused().filter(|e| e.count > 0)?;
            Some(Excuse { check: active_check.word.clone(), count, text })
        };
        self.active_checks.iter().filter_map(excuse_of).collect()
    }

    /// The number of checks that could have failed the run: the `always` and `eventually` ones.
    pub(crate) fn failable_check_count(&self) -> u64 {
        let can_fail = [PropertyKind::Always, PropertyKind::Eventually];
        self.active_checks.iter().filter(|w| can_fail.contains(&w.claim)).count() as u64
    }

    /// Fires the planned faults whose metric condition holds now. Returns whether any others are
    /// still waiting for their condition.
    pub(crate) fn fire_conditional_faults(&mut self, world: &mut World) -> Result<bool, Invalid> {
        let conditions = self.triggers.iter_mut().filter_map(|(source, countdown)| match source {
            TriggerSource::Metric(condition) if countdown.left > 0 => Some((condition, countdown)),
            _ => None,
        });
        let mut waiting = conditions.peekable();
        if !self.triggers_armed || waiting.peek().is_none() {
            return Ok(false);
        }
        let view = CheckView { world, host_roles: &self.host_roles };
        let metrics: Vec<_> =
            self.active_checks.iter().flat_map(|w| w.check.measures(&view)).collect();
        let mut is_any_left = false;
        for (condition, Countdown { plan_entry, left, after, .. }) in waiting {
            if condition
                .holds(&metrics)
                .map_err(|why| invalid!("when = \"{}\": {why}", condition.text))?
            {
                *left = 0;
                let begin = EngineEvent::FaultBegin { plan_entry: *plan_entry, trigger_host: None };
                world.env.scheduler.schedule_in(*after, begin);
            }
            is_any_left |= *left > 0;
        }
        Ok(is_any_left)
    }

    /// Finalises the metrics. Later events, such as those of the final fault, do not affect them.
    pub(crate) fn close_measures(&mut self, world: &World) {
        self.is_collecting_metrics = false;
        let view = CheckView { world, host_roles: &self.host_roles };
        self.metrics = self.active_checks.iter().flat_map(|w| w.check.measures(&view)).collect();
    }
}

/// Returns the index in `cache` of this event's subscribers. They are computed once per event name.
fn find_subscribers(
    cache: &mut Vec<EventSubscribers>,
    active_checks: &[ActiveCheck],
    (event, event_name): (&dyn Event, &'static str),
) -> usize {
    let event_type = (event as &dyn Any).type_id();
    // Names are compared by address. A name stored at two addresses merely gets two cache entries.
    let found = cache.iter().position(|cache| {
        std::ptr::eq(cache.event_name, event_name) && cache.event_type == event_type
    });
    let at = found.unwrap_or_else(|| {
        let subscribes = |check: &dyn Check| check.hears().covers(event) && !check.ignores(event);
        let check_indices =
            (0..active_checks.len()).filter(|at| subscribes(&*active_checks[*at].check)).collect();
        let is_builtin =
            BUILTIN_EVENT_TYPES.contains(&event_type) || event.lease_change().is_some();
        cache.push(EventSubscribers {
            event_name,
            event_type,
            check_indices,
            is_builtin,
            may_trigger: None,
        });
        cache.len() - 1
    });
    if at < MOVE_FORWARD_MIN_INDEX {
        return at;
    }
    cache.swap(at / 2, at);
    at / 2
}

fn violation_from_finding(
    world: &World,
    check: String,
    at_ns: Time,
    finding: Finding,
) -> Violation {
    let hosts = finding.hosts.iter().map(|h| world.env.hosts[*h].name().to_string()).collect();
    Violation { check, at_ns, hosts, text: finding.text }
}

fn line_bytes(text: &str) -> u64 {
    text.len() as u64 + TRACE_LINE_OVERHEAD_BYTES
}

/// Frees space in a full trace. The end of a run matters more than its start, so the first half
/// keeps only its timeline events, and loses those too if they are too many.
fn compact_trace(trace: &mut Vec<RunTraceLine>) {
    let half = trace.len() / 2;
    let mut at = 0;
    trace.retain(|line| {
        at += 1;
        at > half || line.weight >= EventWeight::Story
    });
    if trace.len() > half / 2 * 3 {
        trace.drain(..half);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compacted_trace_keeps_its_end_and_timeline_events() {
        let line = |at: u64, weight| RunTraceLine {
            at,
            host: String::new(),
            source: "raft",
            word: "leader",
            text: String::new(),
            weight,
            marks: Vec::new(),
        };
        let trace_with = |timeline_stride: u64| -> Vec<RunTraceLine> {
            let weight =
                |at| if at % timeline_stride == 0 { EventWeight::Story } else { EventWeight::Fine };
            (0..100).map(|at| line(at, weight(at))).collect()
        };
        let compacted = |mut trace: Vec<RunTraceLine>| -> Vec<u64> {
            compact_trace(&mut trace);
            trace.iter().map(|line| line.at).collect()
        };
        assert_eq!(compacted(trace_with(20)), [vec![0, 20, 40], (50..100).collect()].concat());
        // If every line is a timeline event, the first half is dropped entirely.
        assert_eq!(compacted(trace_with(1)), (50..100).collect::<Vec<_>>());
    }
}
