//! Executes the plan. When a planned fault is due, the engine selects its hosts, injects it and
//! records it as fired. Later it ends the fault.
//!
//! A fault's random streams are keyed by its position in the scenario, so no other fault can shift
//! them.

use hardware::files::SurvivorsByHost;
use host::simulated::services::IncompleteUpgrade;
use host::unit::show_millis;
use record::event::KernelEvent;

use super::placement::{current_leader, reported_leader};
use super::{Engine, FaultPlanEntry, RunPhase};
use crate::Time;
use crate::fault::FaultControl;
use crate::plan::{FiredFault, PlannedFault, ROLLOUT_KIND, Selector, Timing};
use crate::trigger::TriggerSource;
use crate::world::{EngineEvent, NodeSet, World};

impl Engine {
    /// Fires a planned fault. It is recorded with the time at which it was due, so that a replay is
    /// due at the same time.
    pub(super) fn fire_fault(&mut self, at: Time, plan_entry: usize, event_host: Option<usize>) {
        let deadline = match self.phase {
            RunPhase::Boot => Time::MAX,
            RunPhase::Load { deadline } => deadline,
            _ => return,
        };
        let shared = self.run_handle;
        let mut world = shared.world();
        let history = shared.history();
        self.add_firing_plan_entries(&world, plan_entry);
        // The load reaches its end again after such a fault.
        let is_last = self.config.fault_scopes[plan_entry].replaces_final_fault;
        if is_last && self.report.fired_faults.iter().any(|(it, _)| *it == plan_entry) {
            return;
        }
        let is_paused = at < self.faults_paused_until;
        let spared = self.spared_nodes(&world, plan_entry);
        let leader = current_leader(&world, &history);
        self.report.leaders_at_faults.push(leader);
        let placement =
            self.config.placements.get(plan_entry).filter(|_| self.phase != RunPhase::Boot);
        if let Some(placement) = placement {
            self.node_mapping.update(placement, leader, event_host);
            self.arm_placed_fault(&mut world, plan_entry + 1, at);
        }
        let (plan, fault) = &self.config.fault_plan[plan_entry];
        let is_rollout = plan.kind_and_params().0 == ROLLOUT_KIND;
        let is_upgrade =
            is_rollout && plan.kind_and_params().1.get("change").is_some_and(|it| it == "upgrade");
        let key = fault_stream_key(plan);
        let mut control = FaultControl::new(&mut world, plan_entry, key, RNG_STEP_FAULT_BEGIN);
        if is_paused && is_upgrade {
            control.note_incomplete_upgrade(IncompleteUpgrade::FaultsStopped);
        }
        let (mut hosts, mut fired) = match plan {
            FaultPlanEntry::Replayed(fired, timing) => {
                control.replayed_power_losses = fired.survivors.clone();
                let all = &control.world.env.hosts;
                let recorded = fired.hosts.iter().filter_map(|name| all.index_of(name));
                let hosts: Vec<usize> = recorded.map(|host| self.node_mapping.get(host)).collect();
                let at =
                    if timing.is_some() || placement.is_some() || is_last { at } else { fired.at };
                let mut fired = FiredFault { survivors: Some(Vec::new()), at, ..fired.clone() };
                if placement.is_some() {
                    fired.hosts = hosts.iter().map(|host| control.host_name(*host)).collect();
                }
                (hosts, fired)
            }
            FaultPlanEntry::Sampled(sampled) => {
                let mut hosts = select_hosts(&mut control, &history, sampled, event_host, spared);
                let (exempt, world) = (sampled.exemptions, &control.world);
                hosts.retain(|&host| {
                    !(exempt.fault_free && world.supervisor.is_fault_free(host)
                        || exempt.third_party && world.env.faults.third_party_nodes.contains(host))
                });
                let trigger = match (&sampled.timing, event_host) {
                    _ if is_last => "end of the load".into(),
                    (
                        Timing::Triggered {
                            source: TriggerSource::Site { site, .. }, after, ..
                        },
                        Some(host),
                    ) => {
                        if !hosts.is_empty() {
                            control.world.env.sites.count_fault(*site, &sampled.kind);
                        }
                        let site = control.world.env.sites.name_of(*site);
                        format!(
                            "{site} + {} ms (on {})",
                            show_millis(*after),
                            control.host_name(host)
                        )
                    }
                    (timing @ Timing::Triggered { .. }, Some(host)) => {
                        format!("{timing} (on {})", control.host_name(host))
                    }
                    (timing, _) => timing.to_string(),
                };
                let fired = FiredFault {
                    kind: sampled.kind.clone(),
                    params: sampled.params.clone(),
                    hosts: hosts.iter().map(|h| control.host_name(*h)).collect(),
                    at,
                    trigger,
                    lasts: sampled.lasts,
                    survivors: Some(Vec::new()),
                    origin: sampled.origin,
                    when: None,
                };
                (hosts, fired)
            }
        };
        drop(history);
        if is_paused {
            hosts.clear();
            fired.hosts.clear();
        }
        if hosts.is_empty() {
            // No host was selected. The artifact still records the fault, because the engine woke
            // up for it.
            self.report.fired_faults.push((plan_entry, fired));
            return;
        }
        if hosts.iter().all(|host| !control.world.env.hosts[*host].has_process()) {
            self.report.entries_fired_on_down_hosts.insert(plan_entry);
        }
        // All faults end with the load phase.
        control.latest_end_time = match fired.lasts {
            0 => deadline,
            lasts if self.config.fault_scopes[plan_entry].extends_load => fired.at + lasts,
            lasts => deadline.min(fired.at + lasts),
        };
        let text = fault.begin(&mut control, &hosts);
        if fired.lasts > 0 {
            let at = fired.at + fired.lasts;
            control.world.env.scheduler.schedule(at, EngineEvent::FaultEnd { plan_entry });
        }
        fired.survivors = Some(finish_action(control, at));
        // The fault's own event precedes the events that it caused.
        let kind = fired.kind.clone();
        world.env.event_outbox.push_front(hosts[0], KernelEvent::Fault { kind, text });
        self.report.fired_faults.push((plan_entry, fired));
        let now = world.now();
        world.env.faults.periods.on_begin(now);
        if !is_rollout {
            world.env.faults.disturbances.on_begin(now);
        }
        self.active_faults.push((plan_entry, hosts));
        self.extend_load_if_asked(&mut world, plan_entry, at);
        if self.phase == RunPhase::Boot {
            world.env.scheduler.wake_engine();
        }
    }

    /// Appends a plan entry for each firing of a repeating fault, up to the given index. Each entry
    /// has the same action as the repeating fault, but its own time and hosts.
    fn add_firing_plan_entries(&mut self, world: &World, plan_entry: usize) {
        let entries = &mut self.config.fault_plan;
        while entries.len() <= plan_entry {
            let next = world.env.faults.firing_log()[entries.len() - self.original_plan_len];
            let (FaultPlanEntry::Sampled(sampled), fault) = &entries[next.parent_plan_entry] else {
                unreachable!("a fault replayed from an artifact fires only once")
            };
            let firing = (
                FaultPlanEntry::Sampled(sampled.at_occurrence(next.occurrence, next.delay_ns)),
                fault.clone(),
            );
            entries.push(firing);
            self.config.fault_scopes.push(self.config.fault_scopes[next.parent_plan_entry].clone());
        }
    }

    /// Runs a follow-up action of a planned fault, if the fault is still active.
    pub(super) fn run_fault_follow_up(&mut self, at: Time, plan_entry: usize, number: u64) {
        let Some((_, hosts)) = self.active_faults.iter().find(|(l, _)| *l == plan_entry) else {
            return;
        };
        let mut world = self.run_handle.world();
        let (plan, fault) = &self.config.fault_plan[plan_entry];
        let key = fault_stream_key(plan);
        world.env.add_to_digest("again", key, number);
        let mut control =
            FaultControl::new(&mut world, plan_entry, key, RNG_STEP_FAULT_FOLLOW_UP + number);
        if let FaultPlanEntry::Replayed(fired, _) = plan {
            control.replayed_power_losses = fired.survivors.clone();
        }
        fault.again(&mut control, hosts, number);
        control.announce_clock_changes(plan.kind_and_params().0);
        let survivors = finish_action(control, at);
        if let Some((_, fired)) =
            self.report.fired_faults.iter_mut().find(|(l, _)| *l == plan_entry)
        {
            fired.survivors.get_or_insert_default().extend(survivors);
        }
    }

    /// Ends a planned fault, if it is active.
    pub(super) fn end_fault(&mut self, plan_entry: usize) {
        let Some(i) = self.active_faults.iter().position(|(l, _)| *l == plan_entry) else { return };
        let (_, hosts) = self.active_faults.remove(i);
        let mut world = self.run_handle.world();
        let (plan, fault) = &self.config.fault_plan[plan_entry];
        let key = fault_stream_key(plan);
        let mut control = FaultControl::new(&mut world, plan_entry, key, RNG_STEP_FAULT_END);
        fault.end(&mut control, &hosts);
        control.announce_clock_changes(plan.kind_and_params().0);
        let now = world.now();
        world.env.faults.periods.on_end(now);
        if plan.kind_and_params().0 != ROLLOUT_KIND {
            world.env.faults.disturbances.on_end(now);
        }
        drop(world);
        self.end_load_extension(plan_entry, now);
    }

    pub(super) fn end_active_faults(&mut self) {
        while let Some((plan_entry, _)) = self.active_faults.first() {
            self.end_fault(*plan_entry);
        }
    }

    /// Ends the faults that would last until the heal.
    pub(super) fn end_faults_without_duration(&mut self) {
        let active: Vec<usize> = self.active_faults.iter().map(|(it, _)| *it).collect();
        for plan_entry in active {
            if self.config.fault_plan[plan_entry].0.lasts() == 0 {
                self.end_fault(plan_entry);
            }
        }
    }

    /// Ends all faults at the request of a program on `host`, and lets none begin before `until`.
    pub(super) fn pause_faults(&mut self, host: usize, until: Time) {
        self.faults_paused_until = self.faults_paused_until.max(until);
        let had_faults = !self.active_faults.is_empty();
        self.end_active_faults();
        let world = &mut *self.run_handle.world();
        // A program that ignores SIGTERM would be killed in the midst of the pause.
        for node in world.env.hosts.node_indices() {
            if world.env.hosts[node].is_stopping() && node != host {
                world.crash_process(node);
                world.boot_host(node);
            }
        }
        if had_faults {
            world.env.event_outbox.push(host, KernelEvent::FaultOver { kind: "every fault" });
        }
    }
}

/// The step numbers that key a fault's random streams. Follow-up actions use
/// `RNG_STEP_FAULT_FOLLOW_UP` plus their own number.
const RNG_STEP_FAULT_BEGIN: u64 = 0;
const RNG_STEP_FAULT_END: u64 = 1;
const RNG_STEP_FAULT_FOLLOW_UP: u64 = 2;

/// Schedules the follow-ups of an action that was due at `at`. Returns what survived its power
/// losses, by host name.
fn finish_action(control: FaultControl<'_>, at: Time) -> SurvivorsByHost {
    let plan_entry = control.plan_entry_index;
    let env = &mut control.world.env;
    for (after, action_number) in control.follow_ups {
        env.scheduler
            .schedule(at + after, EngineEvent::FaultFollowUp { plan_entry, action_number });
    }
    if control.has_finished {
        env.scheduler.schedule(at, EngineEvent::FaultEnd { plan_entry });
    }
    let name = |(host, list): (usize, _)| (env.hosts[host].name().to_string(), list);
    control.power_loss_outcomes.into_iter().map(name).collect()
}

/// Returns the key of a planned fault's random streams. It depends on the fault's position in the
/// scenario, not on the other sampled faults.
fn fault_stream_key(plan: &FaultPlanEntry) -> u64 {
    let (spec, n) = plan.origin();
    spec << 32 | n
}

/// The hosts of a sampled fault, if it names all of them.
pub(super) fn named_targets(entry: &FaultPlanEntry, world: &World) -> Option<Vec<usize>> {
    let Selector::Named(names) = &entry.as_sampled()?.on else { return None };
    names.iter().map(|name| world.env.hosts.index_of(name)).collect()
}

/// The guessed leader, if the run guesses and no node reports roles. While that host is down, or the
/// traffic shows none, any live host is as good a guess.
fn guess_leader(
    control: &FaultControl<'_>,
    history: &crate::history::History,
    live: &[usize],
) -> Option<usize> {
    let guess = control.world.env.leader_guess.as_ref().filter(|_| !history.had_leader)?;
    let mut rng = control.repeatable_rng("guess");
    let any = || live.get(rng.below(live.len().max(1) as u64) as usize).copied();
    guess.leader().filter(|host| live.contains(host)).or_else(any)
}

/// Resolves a selector to hosts, using the current state of the cluster.
fn select_hosts(
    control: &mut FaultControl<'_>,
    history: &crate::history::History,
    fault: &PlannedFault,
    event_host: Option<usize>,
    spared: NodeSet,
) -> Vec<usize> {
    let without_spared =
        |hosts: Vec<usize>| hosts.into_iter().filter(|it| !spared.contains(*it)).collect();
    let nodes = control.node_count();
    let all: Vec<usize> =
        (0..nodes).filter(|h| !control.world.supervisor.is_fault_free(*h)).collect();
    let live: Vec<usize> =
        all.iter().copied().filter(|h| control.world.env.hosts[*h].has_process()).collect();
    let leader = reported_leader(control.world, history).filter(|host| live.contains(host));
    let leader = leader.or_else(|| guess_leader(control, history, &live));
    let sample = |control: &mut FaultControl<'_>, mut candidates: Vec<usize>, count: usize| {
        let mut out = Vec::new();
        while out.len() < count && !candidates.is_empty() {
            let i = control.recorded_choices_rng.below(candidates.len() as u64) as usize;
            out.push(candidates.remove(i));
        }
        out.sort_unstable();
        out
    };
    let names_event_host = matches!(fault.timing, Timing::Triggered { on: Some(_), .. });
    match &fault.on {
        Selector::Leader => leader.into_iter().collect(),
        Selector::Follower => {
            let followers = live.into_iter().filter(|h| Some(*h) != leader).collect();
            sample(control, followers, 1)
        }
        Selector::One => sample(control, without_spared(live), 1),
        Selector::Minority => sample(control, all.clone(), all.len().saturating_sub(1) / 2),
        Selector::Majority => sample(control, all.clone(), all.len() / 2 + 1),
        Selector::Each => without_spared(live),
        Selector::There => {
            event_host.into_iter().filter(|h| names_event_host || all.contains(h)).collect()
        }
        Selector::Named(names) => {
            let named = |name: &String| control.world.env.hosts.index_of(name);
            let mut hosts: Vec<Option<usize>> = names
                .iter()
                .map(|name| if name == "leader" { leader } else { named(name) })
                .collect();
            for i in (0..names.len()).filter(|i| names[*i] == "follower") {
                let free = |h: &usize| Some(*h) != leader && !hosts.contains(&Some(*h));
                hosts[i] = sample(control, live.iter().copied().filter(free).collect(), 1).pop();
            }
            // Select no host if any is missing. Otherwise the rest would shift position and end up
            // on the wrong sides.
            hosts.into_iter().collect::<Option<_>>().unwrap_or_default()
        }
    }
}
