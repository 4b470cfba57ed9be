//! Decides the verdict of a finished run. A failure takes precedence. Otherwise the run passes only
//! if its checks and workloads have evidence that something was tested. If not, it is `vacuous` or
//! `unknown`, and [`Outcome::undecided`] has the reasons.

use super::fault_effects;
use super::metrics::{poll_overhead_ppm, show};
use super::options::Options;
use crate::check::{Instants, Measure, Property, Unit, View};
use crate::engine::Report;
use crate::evidence::{Evidence, MistakeKind};
use crate::history::History;
use crate::outcome::{Class, Examined, Outcome, SymptomResult, Verdict};
use crate::plan::{Plan, Selector};
use crate::registry::unknown;
use crate::scenario::{Scenario, Symptom};
use crate::world::World;

/// Collects the checks' conclusions and evidence, and builds the outcome.
pub(super) fn judge(
    scenario: &Scenario,
    options: &Options,
    plan: Plan,
    (mut world, mut history, report): (World, History, Report),
    canary: (u64, u64),
) -> Result<Examined, String> {
    let virtual_ns = world.now();
    let branched = options.branch.is_some() && options.plan.is_none();
    let Instants { load_began, load_ended, .. } = world.progress.instants();
    let load_ns =
        load_began.map_or(0, |began| load_ended.unwrap_or(virtual_ns).saturating_sub(began));
    let mut undecided = history.conclude(&world);
    let evidence = evidence(scenario, &plan, (&world, &mut history, &report));
    // Collect metrics after `conclude`, so that deviations excused at the end are counted.
    let metrics = collect_metrics(&world, &history);
    let shown = evaluate_symptoms(scenario, &plan, &history, &metrics)?;
    // With several failures the lowest exit code wins, and safety has the lowest.
    let class = if history.first_unexpected.is_some() { Some(Class::Safety) } else { report.class };
    let min_acks = plan.min_acks(scenario.min_acks);
    let inconclusive = inconclusive(&evidence, (history.acks, min_acks), &mut undecided);
    let verdict = match (class, inconclusive) {
        (Some(_), _) => Verdict::Fail,
        (None, Some(verdict)) => verdict,
        (None, None) if shown.is_empty() => Verdict::Pass,
        (None, None) if shown.iter().all(|s| s.holds) => Verdict::Shown,
        (None, None) => Verdict::NotShown,
    };
    let recorded = world.env.faults.recorded_disk_events();
    let moments = recorded
        .map(|(at, host, word)| (at, world.env.hosts[host].name().to_string(), word))
        .collect();
    let sometimes = history.watches.iter().filter(|w| w.claim == Property::Sometimes);
    let sometimes = sometimes.map(|w| (w.word.clone(), w.check.count())).collect();
    let polls = world.env.stats.totals().polls;
    let outcome = Outcome {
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
        events: world.env.digest.entries(),
        polls,
        poll_tax_ppm: poll_overhead_ppm(polls, virtual_ns),
        measures: metrics,
        sometimes,
        faults: fault_effects::tally(&plan, &report, &world),
        idle: fault_effects::ineffective_faults(&plan, branched, (&world, &history, &report)),
        watched: history.claims(),
        excused: history.excused(),
        shown,
        drawn: plan.drawn,
        fired: report.fired.into_iter().map(|(_, fired)| fired).collect(),
        violations: history.violations(),
        asked: history.invoked_ops,
        undecided,
        charged: world.env.stats.priced_work(),
        trace: history.trace,
        moments,
        reached_at: history.reached_at,
        entries: world.env.digest.take_entries(),
        sight: report.snapshot,
    };
    Ok(Examined { outcome, evidence })
}

/// Returns `Vacuous` or `Unknown` if the run cannot pass. Inserts the reasons at the front of
/// `undecided`.
fn inconclusive(
    evidence: &Evidence,
    (acks, min_acks): (u64, u64),
    undecided: &mut Vec<String>,
) -> Option<Verdict> {
    let mistake = evidence.mistake.as_ref();
    // A mistake in the setup is reported only once a run without faults has confirmed it.
    let confirmed = mistake.filter(|mistake| mistake.kind != MistakeKind::Setup);
    let mut reasons: Vec<String> = confirmed.iter().map(|mistake| mistake.text.clone()).collect();
    reasons.extend(evidence.gaps.iter().cloned());
    if acks < min_acks && mistake.is_none() {
        let acknowledged = host::human::counted(acks, "operations");
        reasons.push(format!("{acknowledged} acknowledged, but `min_acks` requires {min_acks}"));
    }
    let verdict = match mistake.map(|mistake| mistake.kind) {
        Some(MistakeKind::ClientOutput) => Some(Verdict::Unknown),
        None if reasons.is_empty() => (!undecided.is_empty()).then_some(Verdict::Unknown),
        _ => Some(Verdict::Vacuous),
    };
    undecided.splice(..0, reasons);
    verdict
}

/// Collects the evidence from the checks, the workloads and the plan.
fn evidence(
    scenario: &Scenario,
    plan: &Plan,
    (world, history, report): (&World, &mut History, &Report),
) -> Evidence {
    let mut evidence = history.evidence(world);
    evidence.gaps.extend(report.untested.iter().cloned());
    let wants_leader = |on: &Selector| match on {
        Selector::Named(names) => names.iter().any(|name| name == "leader"),
        other => *other == Selector::Leader,
    };
    if let Some(fault) = plan.drawn.iter().find(|fault| wants_leader(&fault.on))
        && !history.had_leader
    {
        let node = &scenario.cluster.node.0;
        evidence.gaps.push(format!(
            "the fault `{}` targets the leader, but no `{node}` node ever reported that role; \
             name a host (`on = \"n1\"`) or use `on = \"one\"`",
            fault.kind
        ));
    }
    let watched = history.claims();
    if watched > 0 && evidence.not_exercised.len() as u64 == watched {
        let checks = evidence.not_exercised.join(", ");
        evidence.gaps.push(format!("none of the checks saw a relevant event: {checks}"));
    }
    // A run that was stopped early or whose workload was shrunk is not expected to cover
    // everything. Neither is a scenario with `min_acks = 0`.
    let expects_coverage = plan.is_whole() && scenario.min_acks > 0;
    if !expects_coverage || !report.completed {
        evidence.gaps.clear();
    }
    evidence.mistake = evidence.mistake.filter(|mistake| match mistake.kind {
        MistakeKind::ClientOutput => true,
        MistakeKind::Setup => expects_coverage && (report.completed || report.class.is_some()),
        MistakeKind::NoReadBack => report.completed,
    });
    evidence
}

/// Returns the metrics of the checks, followed by the simulator's own counters.
fn collect_metrics(world: &World, history: &History) -> Vec<Measure> {
    let mut metrics = history.metrics.clone();
    if metrics.is_empty() {
        let view = View { world, roles: &history.roles };
        metrics = history.watches.iter().flat_map(|w| w.check.measures(&view)).collect();
    }
    for excused in history.watches.iter().filter_map(|w| w.check.excused()) {
        metrics.push(Measure { name: excused.name, value: excused.count, unit: Unit::Count });
    }
    let totals = world.env.stats.totals();
    for (name, value, unit) in [
        ("frames", totals.packets, Unit::Count),
        ("frame_bytes", totals.packet_bytes, Unit::Bytes),
        ("device_syncs", totals.fsyncs, Unit::Count),
        ("nodes_excused", totals.nodes_excused, Unit::Count),
        ("nodes_refused", totals.nodes_refused, Unit::Count),
    ] {
        metrics.push(Measure { name, value, unit });
    }
    metrics
}

fn evaluate_symptoms(
    scenario: &Scenario,
    plan: &Plan,
    history: &History,
    metrics: &[Measure],
) -> Result<Vec<SymptomResult>, String> {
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
                        (show(m), holds.map_err(|why| format!("shows.symptoms: `{text}`: {why}"))?)
                    }
                    // Some metrics need an acknowledged write. Without one, either the run is
                    // vacuous anyway or the plan skipped the write.
                    None if history.acks < scenario.min_acks || !plan.is_whole() => {
                        ("not measured".to_string(), false)
                    }
                    None => {
                        let unknown = unknown("metric", name, metrics.iter().map(|m| m.name));
                        return Err(format!("shows.symptoms: `{text}`: {unknown}"));
                    }
                }
            }
        };
        Ok(SymptomResult { symptom: text.clone(), value, holds })
    };
    shows.symptoms.iter().map(evaluate).collect()
}
