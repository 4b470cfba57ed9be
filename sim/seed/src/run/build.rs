//! Builds the initial world of a run. Not modelled: hosts whose hardware differs.

use hardware::draw::RandomStreams;
use performance::critical_path::start_tracing;

use super::options::Options;
use crate::engine::EngineConfig;
use crate::history::Trace;
use crate::plan::LatencyJitterMode;
use crate::scenario::Scenario;
use crate::trigger::TriggerSource;
use crate::world::{
    Computation, Env, Faults, HostNames, LeaderGuess, OptionalObserver, SiteLog, Supervisor, World,
};

pub(super) fn build_world(
    scenario: &Scenario,
    options: &Options,
    streams: RandomStreams,
    setup: &EngineConfig,
    latency_mode: LatencyJitterMode,
) -> World {
    let nodes = scenario.cluster.hosts as usize;
    let clients = setup.client_workloads.len();
    let mut profile = scenario.profile.clone();
    if latency_mode == LatencyJitterMode::Calm {
        profile.hardware.remove_jitter();
    }
    let tolerance = scenario.tolerates.clone();
    let mut faults =
        Faults::new(setup.fault_plan.len(), nodes + clients, tolerance, options.plants.clone());
    if options.trace == Trace::Full {
        faults.disk_triggers.start_recording();
    }
    let is_third_party = |host: &usize| setup.service_specs[*host].is_third_party;
    faults.third_party_nodes = (0..setup.service_specs.len()).filter(is_third_party).collect();
    let mut sources = scenario.faults.iter().filter_map(|entry| entry.timing.source());
    faults.request_triggers.are_in_scenario =
        sources.any(|it| matches!(it, TriggerSource::Request(_)));
    let mut env = Env::new(profile, streams, nodes, clients, faults);
    env.attachment.clone_from(&setup.attachment);
    env.isolator.clone_from(&setup.isolator);
    env.cancel_flag.clone_from(&setup.cancel_flag);
    if scenario.records_sites || !scenario.head.aim.steps.is_empty() {
        let keeps_timelines = scenario.records_visits || options.trace == Trace::Full;
        env.sites = SiteLog::recording(nodes, env.faults.third_party_nodes, keeps_timelines);
    }
    env.leader_guess = scenario.head.guess_leader.then(|| LeaderGuess::new(nodes));
    env.scenario_names = scenario.names.for_programs(&streams);
    env.memory_bytes_max = Some(scenario.limits.memory.0);
    env.disk_model = scenario.common_node_settings.of_seed(&streams).crash_model;
    for host in env.hosts.node_indices() {
        let settings = scenario.names.group_settings(env.hosts[host].name());
        env.hosts[host].override_settings(settings);
    }
    env.digest.set_recorded_range(options.window.clone());
    if let Some(observer) = &setup.observers.observer {
        let names: Vec<&str> = env.hosts.names().collect();
        env.observer = OptionalObserver::new(observer.clone(), &names, nodes);
        start_tracing(&names, nodes);
        env.scheduler.is_traced = true;
    }
    let wall_base_ns = scenario.derived_date.unwrap_or(scenario.head.date).unix_ns();
    let mut world = World {
        computation: setup.cost_traces.clone().map(Computation::charged).unwrap_or_default(),
        names: HostNames::new(&env, &setup.service_specs, scenario.has_name_faults),
        supervisor: Supervisor::new(&env, &setup.service_specs),
        ..World::new(env, wall_base_ns + if options.other_wall { 86_400_000_000_007 } else { 0 })
    };
    world.storage.share_disks(&setup.service_specs);
    world
}
