//! Warns of a service that works, but degrades: it grows, slows down, loses its leader without a reason, or
//! stays down long after a fault. A correct service may do any of that, so none fails a run. Each warning
//! has a metric, and prints the bound on it that would.
//!
//! All but the outages are judged only in `calm` stretches of the load.

mod calm;
mod growth;
mod in_sync_sets;
mod lingering;
mod slowdown;
mod warning;

use std::cell::OnceCell;
use std::ops::Range;

use calm::{Operations, Timeline};
use events::{HistoryEvent, ProgramEvent, ReplyEvent};
use host::human::format_seconds;
use host::settings::Setting;
use host::{Event, LinePattern, Meaning, NoteKind};
use lingering::OutageTracker;
use performance::series::OperationClass;
use record::event::{ClientEvent, KernelEvent, Phase};
use record::evidence::{CheckEvidence, RunNote};
use seed::Time;
use seed::check::{Check, CheckSettings, CheckView, Finding, Measure, ObservedEvent};
use seed::control::{ControlResult, ControlRun};
use seed::registry::CheckDefinition;
use slowdown::NormalLatencies;
use util::Invalid;
use warning::Warning;

use crate::common::entry::{define_metric_group, make_without_argument};
use crate::common::metric;
use crate::common::operation_log::{Ending, OperationLog};
use crate::common::statistics::quantile_metrics;

pub const CHECK_DEFINITION: CheckDefinition = define_metric_group(
    "warns of growth, slowdowns, long outages and elections that no fault explains; measures \
     calm_write_p50, calm_write_p99, calm_write_max, calm_read_p50, calm_read_p99, calm_timeouts \
     (operations that no fault has affected), slowdowns, outage_after_fault_max, \
     unexplained_elections, unexplained_lease_losses, unexplained_isr_shrinks",
    make_without_argument::<Degradation>,
);

/// The first leader may be replaced while the nodes are still starting.
const STARTUP_NS: Time = 2_000_000_000;

/// The phase in which the clients only read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Inspection {
    AwaitsService,
    /// A host has answered. That others do not, or only slowly, is no outage.
    Reads,
}

#[derive(Default)]
struct Degradation {
    log: OperationLog,
    operations: Operations,
    outages: OutageTracker,
    /// When a node went down or came up, or was asked to transfer its leadership, without a fault.
    upsets_ns: Vec<Time>,
    maintenance_pattern: Option<LinePattern>,
    isr_shrinks: in_sync_sets::Shrinks,
    soak_began_ns: Option<Time>,
    /// From a replay of a seed that soaks.
    without_faults: Option<NormalLatencies>,
    is_after_final_fault: bool,
    inspection: Option<Inspection>,
    /// Computed once the load has ended.
    findings: OnceCell<(Vec<Measure>, Vec<Warning>)>,
}

/// A kind of event that only a fault should cause.
struct Lapses<'a> {
    metric: &'static str,
    what: &'static str,
    /// `None` if the nodes have no such thing.
    times_ns: Option<&'a [Time]>,
}

impl Lapses<'_> {
    fn judge(
        &self,
        calm: &[Range<Time>],
        load: &Range<Time>,
    ) -> Option<(Measure, Option<Warning>)> {
        let is_unexplained = |at: &Time| *at >= STARTUP_NS && calm.iter().any(|it| it.contains(at));
        let times: Vec<Time> = self.times_ns?.iter().copied().filter(is_unexplained).collect();
        let warning = times.iter().min().map(|first| Warning {
            at_ns: *first,
            subject: format!("{} that no fault explains", self.what),
            detail: format!("{} in all, the first at {}", times.len(), format_seconds(*first)),
            certainty: "This is certain, though a system may move its leaders on purpose; `run --why` says what was late".into(),
            curve: warning::curve_of_events(self.what, load, &times),
            bound: format!("{} <= 0", self.metric),
        });
        Some((metric::count(self.metric, times.len() as u64), warning))
    }
}

impl Degradation {
    fn on_kernel_event(
        &mut self,
        observed: &ObservedEvent<'_>,
        event: &KernelEvent,
        view: &CheckView<'_>,
    ) {
        match event {
            KernelEvent::Phase(Phase::Soak) => self.soak_began_ns = Some(observed.at),
            KernelEvent::Phase(Phase::FinalFault) => self.is_after_final_fault = true,
            KernelEvent::Phase(Phase::Inspection) => {
                self.inspection = Some(Inspection::AwaitsService);
                self.outages.on_new_clients();
            }
            KernelEvent::Phase(Phase::NewClients) if self.inspection.take().is_none() => {
                self.outages.on_new_clients()
            }
            KernelEvent::Booted { boot: 2.. }
            | KernelEvent::Exited { .. }
            | KernelEvent::Panicked { .. }
            | KernelEvent::OutOfMemory { .. }
                if observed.host < view.node_count() =>
            {
                self.upsets_ns.push(observed.at);
            }
            _ => {}
        }
    }

    fn announces_maintenance(&self, observed: &ObservedEvent<'_>) -> bool {
        let Some(ProgramEvent::Printed { text }) = observed.get() else { return false };
        self.maintenance_pattern.as_ref().is_some_and(|pattern| pattern.matches(text))
    }

    fn findings(&self, view: &CheckView<'_>) -> Option<&(Vec<Measure>, Vec<Warning>)> {
        let times = view.phase_times();
        let load = times.load_began?..times.load_ended?;
        Some(self.findings.get_or_init(|| self.analyse(view, load)))
    }

    fn analyse(&self, view: &CheckView<'_>, load: Range<Time>) -> (Vec<Measure>, Vec<Warning>) {
        let timeline =
            Timeline::new(load.clone(), view.fault_periods(), &self.upsets_ns, &self.operations);
        let calm = timeline.calm_stretches();
        // A soak has another load, so nothing before it compares with it.
        let soak = self.soak_began_ns.unwrap_or(load.end);
        let before_soak: Vec<_> = calm.iter().map(|it| it.start..it.end.min(soak)).collect();
        let mut metrics = self.calm_metrics(&before_soak);
        let mut warnings = Vec::new();
        for lapses in [
            Lapses {
                metric: "unexplained_elections",
                what: "elections",
                times_ns: view.series().elections_ns(),
            },
            Lapses {
                metric: "unexplained_lease_losses",
                what: "lost leases",
                times_ns: view.series().lease_losses_ns(),
            },
            Lapses {
                metric: "unexplained_isr_shrinks",
                what: "losses of an in-sync replica",
                times_ns: self.isr_shrinks.times_ns(),
            },
        ] {
            if let Some((metric, warning)) = lapses.judge(&calm, &load) {
                metrics.push(metric);
                warnings.extend(warning);
            }
        }
        if self.operations.is_empty() {
            return (metrics, warnings);
        }
        let parts = before_soak.into_iter().chain(calm.iter().map(|it| it.start.max(soak)..it.end));
        let steady = parts.filter(|it| !it.is_empty()).max_by_key(|it| it.end - it.start);
        let normal = self.without_faults.or_else(|| NormalLatencies::before_faults(&timeline));
        let mut slowdowns =
            Vec::from_iter(normal.and_then(|it| slowdown::after_faults(&timeline, it, soak)));
        if let Some(steady) = steady {
            slowdowns.extend(slowdown::drift(&self.operations, &steady));
            warnings.extend(growth::find(view, &self.operations, &steady));
        }
        metrics.push(metric::count("slowdowns", slowdowns.len() as u64));
        warnings.extend(slowdowns);
        let (longest_ns, outage) = self.outages.finish(&self.operations);
        metrics.push(metric::time("outage_after_fault_max", longest_ns));
        warnings.extend(outage);
        (metrics, warnings)
    }

    fn calm_metrics(&self, calm: &[Range<Time>]) -> Vec<Measure> {
        let operations = || calm.iter().flat_map(|stretch| self.operations.within(stretch));
        let latencies =
            |class| operations().filter_map(|it| it.latency_of(class)).collect::<Vec<_>>();
        let writes = [("calm_write_p50", 500), ("calm_write_p99", 990), ("calm_write_max", 1000)];
        let mut metrics = quantile_metrics(&latencies(OperationClass::Write), &writes);
        let reads = [("calm_read_p50", 500), ("calm_read_p99", 990)];
        metrics.extend(quantile_metrics(&latencies(OperationClass::Read), &reads));
        if operations().next().is_some() {
            let timeouts = operations().filter(|it| it.has_timed_out()).count() as u64;
            metrics.push(metric::count("calm_timeouts", timeouts * self.operations.stride()));
        }
        metrics
    }
}

impl Check for Degradation {
    hears!(KernelEvent, ClientEvent, HistoryEvent, ReplyEvent, ProgramEvent; and meanings);

    fn configure(&mut self, settings: &CheckSettings) -> Result<(), Invalid> {
        let pattern = settings.maintenance_when.as_deref();
        self.maintenance_pattern = pattern.map(|it| LinePattern::parse(it, "")).transpose()?;
        Ok(())
    }

    fn ignores(&self, event: &dyn Event) -> bool {
        event
            .meaning()
            .is_some_and(|it| !matches!(it, Meaning::IntendedChange | Meaning::InSyncSet { .. }))
    }

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        if self.is_after_final_fault {
            return Ok(());
        }
        if let Some(operation) = self.log.observe(observed) {
            if self.inspection != Some(Inspection::Reads) {
                self.outages.record(&operation, view);
            }
            if operation.ending == Ending::Answered {
                self.inspection = self.inspection.and(Some(Inspection::Reads));
            }
            if view.phase_times().load_ended.is_none() {
                self.operations.record(&operation);
            }
        } else if let Some(event) = observed.get() {
            self.on_kernel_event(observed, event, view);
        } else if observed.event.meaning() == Some(Meaning::IntendedChange)
            || self.announces_maintenance(observed)
        {
            self.upsets_ns.push(observed.at);
        } else {
            self.isr_shrinks.observe(observed);
        }
        Ok(())
    }

    /// The first fault often comes too early for a sample of the normal latency.
    fn needed_control_run(&self, view: &CheckView<'_>) -> Option<ControlRun> {
        let has_faults = view.fault_periods().first()?.start < self.soak_began_ns?;
        (has_faults && self.without_faults.is_none()).then_some(ControlRun::WithoutFaults)
    }

    fn control_result(&self, view: &CheckView<'_>) -> Option<ControlResult> {
        let times = view.phase_times();
        // The same part of the load as that which it is compared with.
        Some(Box::new(NormalLatencies::of(&self.operations, &(times.healed?..times.load_ended?))))
    }

    fn apply_control_result(&mut self, _: ControlRun, result: ControlResult) {
        self.without_faults = result.downcast().ok().map(|latencies| *latencies);
        self.findings.take();
    }

    fn measures(&self, view: &CheckView<'_>) -> Vec<Measure> {
        self.findings(view).map_or(Vec::new(), |(metrics, _)| metrics.clone())
    }

    fn evidence(&self, view: &CheckView<'_>) -> CheckEvidence {
        let note = |it: &Warning| {
            RunNote::new(NoteKind::Warning, it.at_ns, view.host_name(0), it.to_string())
        };
        let mut evidence = CheckEvidence::default();
        evidence
            .notes
            .extend(self.findings(view).into_iter().flat_map(|(_, warnings)| warnings).map(note));
        evidence
    }
}
