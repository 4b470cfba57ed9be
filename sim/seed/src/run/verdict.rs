//! Decides the verdict of a finished run. A failure takes precedence. Otherwise the run passes only
//! if its checks and workloads have evidence that something was tested. If not, it is `vacuous` or
//! `unknown`, and [`Outcome::undecided`] has the reasons.

use std::sync::Arc;

use hardware::profile::fitted_range::Extrapolation;
use host::Wall;
use performance::critical_path::stop_tracing;
use record::evidence::{CheckEvidence, NoteKind, RunNote, TestMistakeKind};
use util::certificates::{certificate_hint, rejects_certificate};
use util::{Invalid, invalid};

use super::bounds::{Measured, check_bounds};
use super::fault_effects::{self, MISSED_CLOCK_FAULT};
use super::metrics::{format_metric, poll_overhead_ppm};
use super::options::Options;
use super::{first_failure, third_party, upgrade};
use crate::check::{CheckView, Measure, MetricUnit, PhaseTimes, PropertyKind};
use crate::control::ControlRun;
use crate::engine::{EngineReport, FaultPlanEntry};
use crate::history::{ControlResults, History};
use crate::outcome::{FailureClass, Outcome, SymptomResult, Verdict};
use crate::plan::{Plan, Selector};
use crate::registry::Registry;
use crate::scenario::{Scenario, Symptom};
use crate::spelling::did_you_mean;
use crate::world::{MadsimApi, World};

/// The state at the end of a run.
pub(super) struct FinishedRun {
    /// The restrictions on the workload. Its faults are in `faults`.
    pub plan: Plan,
    pub faults: Vec<FaultPlanEntry>,
    pub world: World,
    pub history: History,
    pub report: EngineReport,
    /// See [`Outcome::canary`].
    pub canary: (u64, u64),
}

/// Collects the checks' conclusions and evidence, and builds the outcome.
pub(super) fn build_outcome(
    scenario: &Scenario,
    registry: &Registry,
    options: &Options,
    FinishedRun { plan, faults, mut world, mut history, report, canary }: FinishedRun,
    run_control: impl FnMut(ControlRun) -> ControlResults,
) -> Result<Outcome, String> {
    let virtual_ns = world.now();
    let branched = options.branch.is_some() && options.plan.is_none();
    let PhaseTimes { load_began, load_ended, healed, .. } = world.run_status.phase_times();
    let load_ns = load_began
        .map_or(0, |started_at| load_ended.unwrap_or(virtual_ns).saturating_sub(started_at));
    let load_began_at = load_began.unwrap_or(virtual_ns);
    world.env.series.finish(load_began_at..load_began_at + load_ns, virtual_ns);
    let breakdown = stop_tracing(virtual_ns);
    let mut undecided = history.conclude(&world, run_control);
    let mut evidence = collect_evidence(scenario, &plan, &faults, (&world, &mut history, &report));
    // Collect metrics after `conclude`, so that deviations excused at the end are counted.
    let metrics = collect_metrics(&world, &history);
    let shown = evaluate_symptoms(scenario, &plan, &history, &metrics)?;
    // The metrics of a run that has ended early cover only a part of it.
    if report.completed_all_phases {
        let measured = Measured {
            metrics: &metrics,
            registry,
            at_ns: load_began_at + load_ns,
            has_full_workload: plan.runs_full_workload(),
        };
        check_bounds(&scenario.bounds, &measured, &mut history, &mut evidence)?;
    }
    // With several failures the lowest exit code wins, and safety has the lowest.
    let class = if history.first_unexpected_violation.is_some() {
        Some(FailureClass::Safety)
    } else if history.has_timed_out {
        Some(FailureClass::Liveness)
    } else {
        report.failure_class
    };
    let violations = history.take_violations();
    evidence.violation_kind = violations.first().and_then(|violation| history.kind_of(violation));
    evidence.death = report.death.clone().filter(|_| class == Some(FailureClass::Panic));
    if class.is_some() {
        evidence.first_failure = first_failure::find(&world, &history, &violations, &evidence);
        evidence.notes.extend(third_party::blame(&world, &violations, &evidence));
    }
    let failed_at = class.map(|_| match (&evidence.first_failure, violations.first()) {
        (Some(first), _) => first.at_ns,
        (None, Some(deciding)) => evidence.failed_at(deciding.at_ns),
        (None, None) => virtual_ns,
    });
    evidence.notes.extend(upgrade::mixed_versions_note(scenario, &world, failed_at));
    evidence.notes.extend(world.run_status.warnings.iter().cloned());
    if class == Some(FailureClass::Liveness) {
        evidence.notes.extend(world.env.blocked_threads.take());
    } else if evidence.violation_kind.as_ref().is_some_and(|kind| kind.code == "lost_write")
        && report.failure_class.is_none()
        && !history.has_timed_out
        && let Some(threads) = world.env.blocked_threads.take()
    {
        let text = "no final fault restarted the services, so the missing writes may be waiting for a worker that is stuck";
        evidence.notes.extend([RunNote::new(NoteKind::Hint, virtual_ns, "", text), threads]);
    }
    let mistakes = evidence.test_mistake.iter().map(|mistake| &mistake.text);
    if violations.iter().map(|it| &it.text).chain(mistakes).any(|text| rejects_certificate(text)) {
        let hint = certificate_hint(Wall(world.clocks.true_wall_ns(virtual_ns)).date());
        if evidence.notes.iter().all(|note| note.text != hint) {
            evidence.notes.push(RunNote::new(NoteKind::Hint, virtual_ns, "", hint));
        }
    }
    let extrapolations = find_extrapolations(scenario, &world, &metrics);
    let warning = |it: &Extrapolation| RunNote::new(NoteKind::Warning, 0, "", it.to_string());
    evidence.notes.extend(extrapolations.iter().map(warning));
    let min_acks = plan.min_acks(scenario.check.min_acks);
    let inconclusive =
        inconclusive_verdict(&evidence, (history.acked_op_count, min_acks), &mut undecided);
    let verdict = match (class, inconclusive) {
        (Some(_), _) => Verdict::Fail,
        (None, Some(verdict)) => verdict,
        (None, None) if shown.is_empty() => Verdict::Pass,
        (None, None) if shown.iter().all(|s| s.holds) => Verdict::Shown,
        (None, None) => Verdict::NotShown,
    };
    let recorded = world.env.faults.disk_triggers.recorded_events();
    let moments = recorded
        .map(|(at, host, word)| (at, world.env.hosts[host].name().to_string(), word))
        .collect();
    let sometimes = history.active_checks.iter().filter(|w| w.claim == PropertyKind::Sometimes);
    let sometimes = sometimes.map(|w| (w.word.clone(), w.check.count()));
    let declared = history.active_checks.iter().flat_map(|w| w.check.declared_conditions());
    let patterns = fault_effects::tally_patterns(&faults, &report);
    let sometimes = sometimes.chain(declared).chain(patterns).collect();
    let polls = world.env.stats.totals().polls;
    Ok(Outcome {
        scenario: scenario.name.clone(),
        seed: options.seed,
        verdict,
        min_acks,
        class,
        digest: world.env.digest.hex(),
        checkpoints: world.env.digest.checkpoints().to_vec(),
        canary,
        virtual_ns,
        load_ns,
        events: world.env.digest.entry_count(),
        polls,
        poll_tax_ppm: poll_overhead_ppm(polls, virtual_ns),
        measures: metrics,
        sometimes,
        faults: fault_effects::tally_faults(&faults, &report, &world),
        idle: fault_effects::ineffective_faults(&faults, branched, (&world, &history, &report)),
        watched: history.failable_check_count() + u64::from(!scenario.bounds.is_empty()),
        excused: history.excused_cases(),
        shown,
        drawn: faults.iter().filter_map(FaultPlanEntry::as_sampled).cloned().collect(),
        fired: report.fired_faults.into_iter().map(|(_, fired)| fired).collect(),
        violations,
        asked: history.invoked_op_ids,
        undecided,
        charged: world.env.stats.cpu_work_kinds(),
        trace: history.trace,
        moments,
        reached_at: history.sometimes_reached_at,
        entries: world.env.digest.take_entries(),
        sight: report.world_snapshot,
        evidence,
        activity: history.idle_meter.finish(healed.unwrap_or(virtual_ns)),
        sites: world.env.sites.take_reached(),
        load_began_ns: load_began_at,
        leaders_at_faults: report.leaders_at_faults,
        syscalls: world.env.stats.totals().syscalls,
        first_lossy_power_loss_at: world.env.stats.totals().first_lossy_power_loss_at,
        first_fault_at: world.env.faults.periods.first_began_at(),
        has_failed_setup: history.readiness.has_failed,
        has_starved_workload: world.run_status.has_starved_workload,
        untested_workloads: report.untested_reasons.clone(),
        served_count: history.served_count,
        service_times: report.service_times,
        final_loss: report.final_loss,
        series: Arc::new(std::mem::take(&mut world.env.series)),
        breakdown,
        extrapolations,
    })
}

/// Returns the fitted constants that the run used far outside the range of their fit.
fn find_extrapolations(
    scenario: &Scenario,
    world: &World,
    metrics: &[Measure],
) -> Vec<Extrapolation> {
    let jobs_of_kind = |kind: &str| world.env.stats.job_sizes(kind);
    let metric = |name: &str| metrics.iter().find(|m| m.name == name).map(|m| m.value);
    let ranges = scenario.profile.fitted_ranges.iter();
    ranges
        .filter_map(|range| range.extrapolation(jobs_of_kind, metric, scenario.head.scale))
        .collect()
}

/// Returns `Vacuous` or `Unknown` if the run cannot pass. Inserts the reasons at the front of
/// `undecided`.
fn inconclusive_verdict(
    evidence: &CheckEvidence,
    (acks, min_acks): (u64, u64),
    undecided: &mut Vec<String>,
) -> Option<Verdict> {
    let mistake = evidence.test_mistake.as_ref();
    // A mistake in the setup is reported only once a run without faults has confirmed it.
    let confirmed = mistake.filter(|mistake| mistake.kind != TestMistakeKind::Setup);
    let mut reasons: Vec<String> = confirmed.iter().map(|mistake| mistake.text.clone()).collect();
    reasons.extend(evidence.vacuity_reasons.iter().cloned());
    if acks < min_acks && mistake.is_none() {
        let acknowledged = host::human::count_with_noun(acks, "operations");
        reasons.push(format!("{acknowledged} acknowledged, but `min_acks` requires {min_acks}"));
    }
    let verdict = match mistake.map(|mistake| mistake.kind) {
        Some(TestMistakeKind::ClientOutput) => Some(Verdict::Unknown),
        None if reasons.is_empty() => (!undecided.is_empty()).then_some(Verdict::Unknown),
        _ => Some(Verdict::Vacuous),
    };
    undecided.splice(..0, reasons);
    verdict
}

/// Collects the evidence from the checks, the workloads and the plan.
fn collect_evidence(
    scenario: &Scenario,
    plan: &Plan,
    faults: &[FaultPlanEntry],
    (world, history, report): (&World, &mut History, &EngineReport),
) -> CheckEvidence {
    let mut evidence = history.collect_evidence(world);
    evidence.vacuity_reasons.extend(report.untested_reasons.iter().cloned());
    evidence.vacuity_reasons.extend(upgrade::vacuity_reason(scenario, world));
    evidence.notes.splice(..0, world.env.notes.iter().cloned());
    evidence.notes.extend(fault_effects::madsim_notes(world));
    if world.madsim_usage.has_missed_scripted_fault() {
        evidence.vacuity_reasons.push(format!("a script's {MISSED_CLOCK_FAULT}"));
    }
    let missed_boot =
        fault_effects::describe_missed_boot(scenario.faults.len(), faults, history, report);
    evidence.vacuity_reasons.extend(missed_boot);
    evidence.is_complete = report.completed_all_phases;
    let wants_leader = |on: &Selector| match on {
        Selector::Named(names) => names.iter().any(|name| name == "leader"),
        other => *other == Selector::Leader,
    };
    let mut drawn = faults.iter().filter_map(FaultPlanEntry::as_sampled);
    if let Some(fault) = drawn.find(|fault| wants_leader(&fault.on))
        && !history.had_leader
        && world.env.leader_guess.is_none()
    {
        let node = &scenario.cluster.node.0;
        evidence.vacuity_reasons.push(format!(
            "the fault `{}` targets the leader, but no `{node}` node ever reported that role; \
             name a host (`on = \"n1\"`), use `on = \"one\"`, or for a program give `leader_when` a pattern that its output matches",
            fault.kind
        ));
    }
    let watched = history.failable_check_count();
    // Assertions compare too, although no scenario lists them.
    let has_compared = evidence.compared_by_check.values().any(|count| *count > 0);
    let is_optional = scenario.has_only_optional_checks();
    if watched > 0
        && evidence.unexercised_checks.len() as u64 == watched
        && !has_compared
        && !is_optional
        && scenario.bounds.is_empty()
    {
        let checks = evidence.unexercised_checks.join(", ");
        evidence.vacuity_reasons.push(format!("none of the checks compared anything: {checks}"));
    }
    // A run that was stopped early or whose workload was shrunk is not expected to cover
    // everything. Neither is a scenario with `min_acks = 0`.
    let expects_coverage = plan.runs_full_workload() && scenario.check.min_acks > 0;
    if !expects_coverage || !report.completed_all_phases {
        evidence.vacuity_reasons.clear();
    }
    evidence.test_mistake = evidence.test_mistake.filter(|mistake| match mistake.kind {
        TestMistakeKind::ClientOutput => true,
        TestMistakeKind::Setup if history.readiness.has_failed => true,
        TestMistakeKind::Setup => {
            expects_coverage && (report.completed_all_phases || report.failure_class.is_some())
        }
        TestMistakeKind::NoReadBack => report.completed_all_phases && !history.has_timed_out,
    });
    evidence
}

/// Returns the metrics of the checks, followed by the simulator's own counters.
fn collect_metrics(world: &World, history: &History) -> Vec<Measure> {
    let mut metrics = history.metrics.clone();
    if metrics.is_empty() {
        let view = CheckView { world, host_roles: &history.host_roles };
        metrics = history.active_checks.iter().flat_map(|w| w.check.measures(&view)).collect();
    }
    for excused in history.active_checks.iter().filter_map(|w| w.check.excused()) {
        metrics.push(Measure { name: excused.name, value: excused.count, unit: MetricUnit::Count });
    }
    let totals = world.env.stats.totals();
    // The models do not see what goes through madsim's own network and files.
    let [sees_network, sees_files] = [MadsimApi::Net, MadsimApi::Fs].map(|api| !world.uses(api));
    for (name, value, unit, is_known) in [
        ("frames", totals.packets_delivered, MetricUnit::Count, sees_network),
        ("frame_bytes", totals.packet_bytes, MetricUnit::Bytes, sees_network),
        ("device_syncs", totals.fsyncs, MetricUnit::Count, sees_files),
        ("file_written_bytes", totals.written_file_bytes, MetricUnit::Bytes, sees_files),
        ("nodes_excused", totals.excused_node_failures, MetricUnit::Count, true),
        ("nodes_refused", totals.refusals_to_serve, MetricUnit::Count, true),
    ] {
        metrics.extend(is_known.then_some(Measure { name, value, unit }));
    }
    metrics
}

fn evaluate_symptoms(
    scenario: &Scenario,
    plan: &Plan,
    history: &History,
    metrics: &[Measure],
) -> Result<Vec<SymptomResult>, Invalid> {
    let Some(shows) = &scenario.shows else { return Ok(Vec::new()) };
    let evaluate = |(text, symptom): &(String, Symptom)| {
        let (value, holds) = match symptom {
            Symptom::Violates(check) => {
                let violated = history.violations.iter().any(|v| v.check == *check);
                (if violated { "violated" } else { "holds" }.to_string(), violated)
            }
            Symptom::Measured { name, compare, value } => {
                match metrics.iter().find(|m| m.name == name) {
                    Some(m) => {
                        let holds = Symptom::holds(*compare, value, m);
                        (
                            format_metric(m),
                            holds.map_err(|why| invalid!("shows.symptoms: `{text}`: {why}"))?,
                        )
                    }
                    // Some metrics need an acknowledged write. Without one, either the run is
                    // vacuous anyway or the plan skipped the write.
                    None if history.acked_op_count < scenario.check.min_acks
                        || !plan.runs_full_workload() =>
                    {
                        ("not measured".to_string(), false)
                    }
                    None => {
                        let hint = did_you_mean(name, metrics.iter().map(|m| m.name));
                        return Err(invalid!(
                            "shows.symptoms: `{text}`: a run has only the metrics that apply to \
                             its node and its workloads, and this one has no `{name}`{hint}"
                        ));
                    }
                }
            }
        };
        Ok(SymptomResult { symptom: text.clone(), value, holds })
    };
    shows.symptoms.iter().map(evaluate).collect()
}
