//! Converts a scenario and the options of a run into the engine's configuration.

use std::sync::Arc;

use hardware::draw::RandomStreams;
use host::unit::nanos;
use util::{Invalid, invalid};

use super::options::Options;
use crate::Time;
use crate::check::FinalFault;
use crate::engine::{EngineConfig, FaultPlanEntry};
use crate::history::ActiveCheck;
use crate::observe::RunObservers;
use crate::plan::{FaultPhase, FaultScope, Plan, PlannedFault, draw_faults};
use crate::registry::{PropertyKind, Registry, did_you_mean};
use crate::scenario::{Scenario, Symptom, check_client_target};

/// In the other seeds, no write comes between the heal and the clients' look at the replicas.
const CUT_OFF_PPM: u32 = 500_000;
/// A soak costs as much as seven other seeds, and what it shows seldom depends on the seed.
const SEEDS_PER_SOAK: u64 = 100;
/// A soak is expensive to replay. This seed comes late in a search of 20 runs, so few runs are derived from it.
const SOAK_SEED: u64 = 18;
/// A soak changes the load. Before it, the ordinary load shows whether latency is back to normal.
const RECOVERY_BEFORE_SOAK_NS: Time = 4_000_000_000;

/// Returns the faults of the run, and the index of the first one that belongs to its branch.
pub(super) fn plan_faults(
    scenario: &Scenario,
    registry: &Registry,

    options: &Options,
    streams: &RandomStreams,
) -> Result<(Vec<FaultPlanEntry>, usize), Invalid> {
    let entries = &scenario.faults;
    let Some(plan) = &options.plan else {
        let has_final_fault = draws_final_fault(scenario, options.seed);
        let draw = |streams: &RandomStreams| {
            let mut drawn = draw_faults(entries, &scenario.swarm, streams);
            let is_replacement =
                |it: &PlannedFault| entries[it.origin.0 as usize].scope.replaces_final_fault;
            drawn.retain(|it| !(has_final_fault && is_replacement(it)));
            drawn
        };
        let mut drawn = draw(streams);
        drawn.extend(scenario.head.aim.draw(
            registry,
            &scenario.aimable_entries(),
            &scenario.swarm,
            streams,
            drawn.len(),
        )?);
        let first_branch_entry = drawn.len();
        if let Some(branch) = options.branch {
            drawn.extend(draw(&streams.branch(branch.number)));
        }
        return Ok((drawn.into_iter().map(FaultPlanEntry::Sampled).collect(), first_branch_entry));
    };
    let drawn = plan.drawn.iter().cloned().map(FaultPlanEntry::Sampled);
    let exact = plan.exact.iter().map(|fired| {
        // No site anchors a fault of the boot phase, but its trigger finds the moment in any build.
        let is_placed_in_boot = !scenario.placements.is_empty()
            && scope_of(scenario, &fired.kind, fired.origin).during == FaultPhase::Boot;
        let drawn = is_placed_in_boot.then(|| draw_faults(entries, &scenario.swarm, streams));
        let original = drawn.into_iter().flatten().find(|it| it.origin == fired.origin);
        let timing = original.map(|it| it.timing).or_else(|| fired.when.clone());
        FaultPlanEntry::Replayed(fired.clone(), timing)
    });
    let faults: Vec<_> = drawn.chain(exact).collect();
    let count = faults.len();
    Ok((faults, count))
}

/// The keys of the entry that a fault comes from. A plan may be older than its scenario, and an aimed
/// fault has no entry of its own.
fn scope_of(scenario: &Scenario, kind: &str, (index, _): (u64, u64)) -> FaultScope {
    let entry = scenario.faults.get(index as usize).filter(|entry| entry.kind == kind);
    entry.map(|entry| entry.scope.clone()).unwrap_or_default()
}

pub(super) fn build_active_checks(
    scenario: &Scenario,
    registry: &Registry,
    mute: &[String],
) -> Result<Vec<ActiveCheck>, Invalid> {
    for name in mute {
        if registry.check(name).is_none() {
            let hint = did_you_mean(name, registry.checks.iter().map(|c| c.word));
            return Err(invalid!("cannot mute unknown check `{name}`{hint}"));
        }
    }
    let expected = |name: &str| {
        let symptoms = scenario.shows.iter().flat_map(|s| &s.symptoms);
        symptoms.into_iter().any(|(_, s)| *s == Symptom::Violates(name.to_string()))
    };
    let named = scenario.checks.iter().map(|c| (c.word.as_str(), c.argument.as_deref(), &*c.text));
    let metric_checks = registry.checks.iter().filter(|c| c.claim == PropertyKind::Measures);
    let all = named.chain(metric_checks.map(|c| (c.word, None, c.word)));
    let settings = &scenario.check_settings;
    let watch = |(name, argument, text): (&str, Option<&str>, &str)| {
        let definition = registry.check(name).expect("the check was validated with the scenario");
        let mut check = (definition.make)(argument)?;
        check.configure(settings)?;
        Ok(ActiveCheck::new(
            (text.to_string(), name.to_string()),
            definition.claim,
            expected(name),
            check,
        ))
    };
    all.filter(|(name, ..)| !mute.iter().any(|m| m == name)).map(watch).collect()
}

pub(super) fn build_run_setup(
    scenario: &Scenario,

    registry: &'static Registry,
    boot_node: crate::registry::BootFn,
    faults: &[FaultPlanEntry],
    plan: &Plan,
    options: &Options,
) -> Result<EngineConfig, Invalid> {
    let with_action = |entry: &FaultPlanEntry| Ok((entry.clone(), make_fault(registry, entry)?));
    let fault_plan = faults.iter().map(with_action).collect::<Result<_, Invalid>>()?;
    for fault in &plan.exact {
        for host in &fault.hosts {
            check_client_target(host, &scenario.workloads)
                .map_err(|why| invalid!("the plan's fault `{}`: {why}", fault.kind))?;
        }
    }
    let mut loads = Vec::new();
    let mut prepare_rounds = Vec::new();
    let mut load_clients = Vec::new();
    let mut preload_clients = Vec::new();
    for workload in &scenario.workloads {
        let load = workload.start();
        let first = loads.len() as u64;
        loads.extend((0..workload.clients()).map(|_| (load.clone(), first)));
        let clients = first as usize..loads.len();
        if workload.is_setup() {
            prepare_rounds.push(clients.collect());
        } else if workload.comes_before() {
            preload_clients.extend(clients);
        } else {
            prepare_rounds.extend(load.has_preparation().then(|| clients.clone().collect()));
            load_clients.extend(clients);
        }
    }
    prepare_rounds.extend(Some(preload_clients).filter(|clients| !clients.is_empty()));
    let node =
        registry.node(&scenario.cluster.node.0).expect("the node was validated with the scenario");
    let config = scenario.config_of_seed(&RandomStreams::new(options.seed));
    let watches_jobs = health_check_of(scenario, registry)?.is_some();
    let soak_ns = if watches_jobs { soak_ns(scenario, options.seed) } else { 0 };
    let recovery_ns_min = if soak_ns > 0 { RECOVERY_BEFORE_SOAK_NS } else { 0 };
    Ok(EngineConfig {
        readiness_conditions: scenario.names.readiness_conditions(
            node,
            &config,
            scenario.cluster.hosts,
        ),
        service_specs: scenario.names.service_specs(node, &config, scenario.cluster.hosts),
        boot_node,
        boot_fn_for_settings: Box::new(move |changes| node.make_with_overrides(&config, changes)),
        client_workloads: loads,
        prepare_rounds,
        load_clients,
        fault_plan,
        fault_scopes: faults
            .iter()
            .map(|it| scope_of(scenario, it.kind_and_params().0, it.origin()))
            .collect(),
        // A control run may leave out the faults.
        placements: scenario.placements.iter().take(faults.len()).cloned().collect(),
        boot_phase_ns: nanos(scenario.head.boot),
        load_phase_ns: load_phase_ns(scenario, options.seed).min(plan.load.unwrap_or(Time::MAX)),
        scenario_duration: scenario.head.duration,
        recovery_phase_ns: nanos(scenario.head.recovery).max(recovery_ns_min),
        soak_ns,
        watches_jobs,
        renewed_load: None,
        settle_phase_ns: nanos(scenario.head.settle),
        read_back_check_name: find_check(scenario, registry, |check| check.reads_back())?,
        probes_service: find_check(scenario, registry, |check| check.probes_service())?.is_some(),
        requires_fresh_reads: scenario.checks.iter().any(|check| check.word == "linearizable")
            || scenario.check.consistency.0 == "linearizable",
        cut_off_nodes: sample_cut_off_nodes(scenario, options.seed),
        is_control_run: false,
        skips_load: false,
        first_start: None,
        is_timing_probe: scenario.is_timing_probe,
        ends_at_first_write: false,
        final_fault: final_fault_of(scenario, options.seed),
        recorded_final_loss: Some(plan.final_loss.clone()).filter(|loss| !loss.is_empty()),
        operation_mask: Arc::new(plan.mask.clone()),
        polls_max: scenario.limits.polls,
        memory_bytes_max: scenario.limits.memory.0,
        stop_at: options.until,
        branch: options.branch,
        first_branch_entry: faults.len(),
        world_snapshot_at: options.look_at,
        observers: RunObservers::default(),
        isolator: None,
        cost_traces: None,
        cancel_flag: Default::default(),
        attachment: None,
    })
}

/// The scenario's check that looks for a service that degrades, if it has one.
pub(super) fn health_check_of(
    scenario: &Scenario,
    registry: &Registry,
) -> Result<Option<String>, Invalid> {
    find_check(scenario, registry, |check| check.watches_health())
}

fn draws_final_fault(scenario: &Scenario, seed: u64) -> bool {
    let chance = scenario.check.final_fault_chance;
    RandomStreams::new(seed).stream("final fault", 0, 0).chance(chance.0)
}

/// The final fault of this seed.
pub fn final_fault_of(scenario: &Scenario, seed: u64) -> FinalFault {
    if draws_final_fault(scenario, seed) { scenario.final_fault } else { FinalFault::None }
}

/// For how long this seed soaks, if the scenario watches the service's health.
pub(super) fn soak_ns(scenario: &Scenario, seed: u64) -> Time {
    // The number decides, not a draw, so that every storm has exactly one such seed.
    if seed % SEEDS_PER_SOAK == SOAK_SEED { nanos(scenario.check.soak) } else { 0 }
}

/// The largest minority, in the seeds in which `check.majority_serves` cuts one off.
pub(super) fn sample_cut_off_nodes(scenario: &Scenario, seed: u64) -> Vec<usize> {
    let mut rng = RandomStreams::new(seed).stream("cut off", 0, 0);
    if !scenario.check.majority_serves || !rng.chance(CUT_OFF_PPM) {
        return Vec::new();
    }
    let nodes = scenario.cluster.hosts;
    rng.sample_distinct(nodes, (nodes - 1) / 2).into_iter().map(|node| node as usize).collect()
}

/// Returns the maximum duration of the load phase for this seed: `duration`, lengthened by
/// `duration_jitter`.
fn load_phase_ns(scenario: &Scenario, seed: u64) -> Time {
    let duration_ns = nanos(scenario.head.duration);
    let max_jitter_ns = duration_ns / 1_000_000 * u64::from(scenario.head.duration_jitter.0);
    duration_ns + RandomStreams::new(seed).stream("duration jitter", 0, 0).between(0, max_jitter_ns)
}

/// Returns the first check of the scenario that needs certain phases, if any. Muting the check does
/// not remove those phases.
fn find_check(
    scenario: &Scenario,
    registry: &Registry,
    needs_phases: fn(&dyn crate::check::Check) -> bool,
) -> Result<Option<String>, Invalid> {
    for named in &scenario.checks {
        let definition =
            registry.check(&named.word).expect("the check was validated with the scenario");
        if needs_phases(&*(definition.make)(named.argument.as_deref())?) {
            return Ok(Some(named.word.clone()));
        }
    }
    Ok(None)
}

fn make_fault(
    registry: &Registry,
    entry: &FaultPlanEntry,
) -> Result<Arc<dyn crate::fault::Fault>, Invalid> {
    let (kind, params) = entry.kind_and_params();
    let definition = registry.fault(kind).ok_or_else(|| invalid!("unknown fault `{kind}`"))?;
    definition.make(params).map_err(|(key, why)| invalid!("{kind}.{key}: {why}"))
}
