//! Chooses the aimed faults of the next run from the results of earlier runs. It does no I/O.
//!
//! The first fault goes to the pair of site and fault that has had the fewest tries for its weight. If
//! most seeds reach that site and pass, the run gets a fresh seed, which also varies everything else. Otherwise
//! it replays a cheap run that reached the site. Further faults go to the least tried pairs that the
//! run is likely to reach.

use std::collections::BTreeMap;
use std::sync::Arc;

use explain::result::SeedResult;
use hardware::draw::RandomStreams;
use host::Rng;
use record::site::{BootStage, ReachedSite, SiteId};
use seed::aim::{Aim, AimStep, AimedFault};
use seed::fault::properties::Onset;
use seed::outcome::Verdict;
use seed::registry::Registry;
use seed::scenario::Scenario;

use super::weights::weight;
use super::{AimedRun, SiteMemory};

/// The most sites that a search keeps track of.
const SITES_MAX: usize = 4_096;
/// The most runs that are kept as starting points for one site.
const STARTS_PER_SITE_MAX: usize = 6;
/// A run with more aimed faults than this is no starting point.
const INHERITED_FAULTS_MAX: usize = 16;
/// The numbers of faults that a run may add. A restart costs much less than a run, but some bugs need a
/// long time without one.
const NEW_FAULT_COUNTS: [u64; 6] = [2, 3, 5, 7, 10, 14];
/// A fault that fired in a failed run counts as this many more tries. One bug must not hide the others.
const TRIES_PER_FAILURE: u64 = 2;
/// In one run, a site gets another fault for this many visits.
const VISITS_PER_FAULT: u64 = 8;
/// The first boot gets at most one in this many tries. It has many sites, and each is visited once.
const TRIES_PER_FIRST_BOOT_TRY: u64 = 10;
/// A site is common if at least this percentage of the runs have reached it.
const COMMON_PERCENT: u64 = 40;
/// Other sites get this many times their weight, because random faults hardly ever hit them.
const RARE_SITE_FACTOR: u64 = 2;
/// The tries of an earlier search count up to this number, so that new sites do not get all the effort.
const REMEMBERED_TRIES_MAX: u64 = 2;

/// A run that passed, from which another can start.
struct Start {
    seed: u64,
    aim: Aim,
    cost: u64,
    sites: BTreeMap<SiteId, Visits>,
}

#[derive(Clone, Copy)]
struct Visits {
    count: u64,
    first_ns: u64,
    last_ns: u64,
}

impl Visits {
    /// The time of a visit, if they are evenly spaced.
    fn estimate_time(self, nth: u64) -> u64 {
        self.first_ns + (self.last_ns - self.first_ns) / (self.count - 1).max(1) * (nth - 1)
    }

    /// The number of visits after `at_ns`, if they are evenly spaced.
    fn estimate_after(self, at_ns: u64) -> u64 {
        let spacing_ns = ((self.last_ns - self.first_ns) / self.count).max(1);
        self.last_ns.saturating_sub(at_ns).div_ceil(spacing_ns).min(self.count)
    }
}

struct KnownSite {
    stage: BootStage,
    /// By the index of the fault's kind.
    pairs: Vec<Pair>,
    run_count: u64,
    starts: Vec<Arc<Start>>,
}

struct Pair {
    weight: u32,
    tries: u64,
}

/// The state of a search.
pub struct Planner {
    registry: &'static Registry,
    fault_kinds: Vec<String>,
    memory: SiteMemory,
    sites: BTreeMap<SiteId, KnownSite>,
    run_count: u64,
    failed_count: u64,
    try_count: u64,
    first_boot_try_count: u64,
    fresh_cost: u64,
    aimed_cost: u64,
}

impl Planner {
    /// Starts a search that has learnt only `memory`.
    pub fn new(scenario: &Scenario, registry: &'static Registry, memory: SiteMemory) -> Planner {
        Planner {
            registry,
            fault_kinds: Vec::from_iter(scenario.aimable_fault_kinds().unwrap_or_default()),
            memory,
            sites: BTreeMap::new(),
            run_count: 0,
            failed_count: 0,
            try_count: 0,
            first_boot_try_count: 0,
            fresh_cost: 0,
            aimed_cost: 0,
        }
    }

    /// Learns the sites and the cost of a run.
    pub fn learn(&mut self, run: &SeedResult) {
        let Some(details) = &run.details else { return };
        let sites = details.sites.as_deref().unwrap_or_default();
        let cost = run.polls + details.syscalls;
        self.run_count += 1;
        self.failed_count += u64::from(run.verdict == Verdict::Fail);
        *if run.aimed.is_some() { &mut self.aimed_cost } else { &mut self.fresh_cost } += cost;
        let aim = run.aimed.as_ref().map(|aimed| aimed.aim.clone()).unwrap_or_default();
        self.refund_unfired(run.seed, &aim, sites);
        let can_be_start =
            run.verdict == Verdict::Pass && aim.faults().count() <= INHERITED_FAULTS_MAX;
        let visits = |it: &ReachedSite| {
            let visits = Visits { count: it.visits, first_ns: it.first_ns, last_ns: it.last_ns };
            (SiteId::of(&it.name), visits)
        };
        let seed = run.aimed.as_ref().map_or(run.seed, AimedRun::seed);
        let start = Arc::new(Start { seed, aim, cost, sites: sites.iter().map(visits).collect() });
        for site in sites {
            let id = SiteId::of(&site.name);
            if !self.sites.contains_key(&id) && self.sites.len() < SITES_MAX {
                self.sites.insert(id, self.new_site(site));
            }
            let Some(known) = self.sites.get_mut(&id) else { continue };
            known.run_count += 1;
            for (kind, pair) in self.fault_kinds.iter().zip(&mut known.pairs) {
                let has_failed = run.verdict == Verdict::Fail && site.faults.contains(kind);
                pair.tries += TRIES_PER_FAILURE * u64::from(has_failed);
            }
            if can_be_start {
                // The newest runs stay, so that a site is tried in ever new surroundings.
                if known.starts.len() == STARTS_PER_SITE_MAX {
                    known.starts.remove(0);
                }
                known.starts.push(start.clone());
            }
        }
    }

    fn new_site(&self, site: &ReachedSite) -> KnownSite {
        let pair = |kind: &String| Pair {
            weight: weight(self.registry.fault_properties(kind).onset, site),
            tries: self.memory.tries(&site.name, kind).min(REMEMBERED_TRIES_MAX),
        };
        let pairs = self.fault_kinds.iter().map(pair).collect();
        KnownSite { stage: site.stage, pairs, run_count: 0, starts: Vec::new() }
    }

    /// Takes back the tries of the faults that run `number` added in vain. The first stays counted,
    /// or the search could be stuck on it.
    fn refund_unfired(&mut self, number: u64, aim: &Aim, sites: &[ReachedSite]) {
        let own_steps = aim.steps.iter().filter(|step| step.key == number);
        for fault in own_steps.flat_map(|step| &step.faults).skip(1) {
            let site = sites.iter().find(|site| SiteId::of(&site.name) == fault.site);
            let kind = self.fault_kinds.iter().position(|kind| *kind == fault.kind);
            if !site.is_some_and(|site| site.faults.contains(&fault.kind))
                && let Some((known, kind)) = self.sites.get_mut(&fault.site).zip(kind)
            {
                known.pairs[kind].tries = known.pairs[kind].tries.saturating_sub(1);
            }
        }
    }

    /// Plans the run with this number. `None` leaves it a fresh seed: fresh seeds keep half of the cost.
    pub fn plan(&mut self, number: u64) -> Option<AimedRun> {
        if self.aimed_cost > self.fresh_cost {
            return None;
        }
        let rng = &mut RandomStreams::new(number).stream("search", 0, 0);
        let count = *pick(rng, &NEW_FAULT_COUNTS);
        let (site, kind) = self.take_least_tried(rng, |_, known| !known.starts.is_empty())?;
        let known = &self.sites[&site];
        let [first, second] = [(); 2].map(|()| pick(rng, &known.starts).clone());
        let start = if second.cost < first.cost { second } else { first };
        let leading = AimedFault { kind, site, nth: rng.between(1, start.sites[&site].count) };
        let most_runs_fail = self.failed_count * 2 > self.run_count;
        Some(if is_common(known, self.run_count) && !most_runs_fail {
            self.aim_fresh_seed(number, leading, count, rng)
        } else {
            self.aim_replay(number, &start, leading, count, rng)
        })
    }

    /// Nothing is known about the seed, so each fault counts visits from the start of the load.
    fn aim_fresh_seed(
        &mut self,
        number: u64,
        leading: AimedFault,
        count: u64,
        rng: &mut Rng,
    ) -> AimedRun {
        let run_count = self.run_count;
        let mut faults = vec![leading];
        for _ in 1..count {
            let is_wanted = |id, known: &KnownSite| {
                let visits = known.starts.last().map_or(0, |start| start.sites[&id].count);
                is_common(known, run_count) && has_room(&faults, id, visits)
            };
            let Some((site, kind)) = self.take_least_tried(rng, is_wanted) else { break };
            let visits = pick(rng, &self.sites[&site].starts).sites[&site].count;
            faults.push(AimedFault { kind, site, nth: rng.between(1, visits) });
        }
        // The faults themselves take time in which no site is visited.
        faults.iter_mut().for_each(|fault| fault.nth = (fault.nth * 2).div_ceil(3));
        let steps = faults.into_iter().map(|fault| AimStep { key: number, faults: vec![fault] });
        AimedRun { seed: number, aim: Aim { steps: steps.collect() } }
    }

    /// The other faults wait for the leading one, so that the run stays the same until then.
    fn aim_replay(
        &mut self,
        number: u64,
        start: &Start,
        leading: AimedFault,
        count: u64,
        rng: &mut Rng,
    ) -> AimedRun {
        let at_ns = start.sites[&leading.site].estimate_time(leading.nth);
        let visits_left =
            |id| start.sites.get(&id).map_or(0, |visits| visits.estimate_after(at_ns));
        let onset = self.registry.fault_properties(&leading.kind).onset;
        let restarts = matches!(onset, Onset::Crash | Onset::PowerLoss | Onset::Stop);
        let run_count = self.run_count;
        let mut faults = vec![leading];
        for _ in 1..count {
            let is_wanted = |id, known: &KnownSite| {
                let is_in_restart =
                    restarts && known.stage == BootStage::Recovery && is_common(known, run_count);
                has_room(&faults, id, visits_left(id).max(is_in_restart.into()))
            };
            let Some((site, kind)) = self.take_least_tried(rng, is_wanted) else { break };
            let nth = rng.between(1, (visits_left(site) / 2).max(1));
            faults.push(AimedFault { kind, site, nth });
        }
        let mut aim = start.aim.clone();
        aim.steps.push(AimStep { key: number, faults });
        AimedRun { seed: start.seed, aim }
    }

    /// Counts a try of the pair that is furthest behind its weight, and returns it.
    fn take_least_tried(
        &mut self,
        rng: &mut Rng,
        is_wanted: impl Fn(SiteId, &KnownSite) -> bool,
    ) -> Option<(SiteId, String)> {
        let allows_first_boot =
            (self.first_boot_try_count + 1) * TRIES_PER_FIRST_BOOT_TRY <= self.try_count;
        let mut best: Option<(u64, SiteId, usize)> = None;
        for (id, known) in &self.sites {
            if known.stage == BootStage::FirstBoot && !allows_first_boot || !is_wanted(*id, known) {
                continue;
            }
            let rarity = if is_common(known, self.run_count) { 1 } else { RARE_SITE_FACTOR };
            for (kind, pair) in known.pairs.iter().enumerate().filter(|(_, it)| it.weight > 0) {
                // The random part mixes the pairs of different weights from the start.
                let lead =
                    (pair.tries << 16 | rng.below(1 << 16)) / (u64::from(pair.weight) * rarity);
                best = best.into_iter().chain([(lead, *id, kind)]).min();
            }
        }
        let (_, id, kind) = best?;
        let known = self.sites.get_mut(&id)?;
        known.pairs[kind].tries += 1;
        self.try_count += 1;
        self.first_boot_try_count += u64::from(known.stage == BootStage::FirstBoot);
        Some((id, self.fault_kinds[kind].clone()))
    }
}

fn is_common(site: &KnownSite, run_count: u64) -> bool {
    site.run_count > 1 && site.run_count * 100 >= run_count * COMMON_PERCENT
}

/// Whether a run with these `faults` can take one more at a site with so many `visits`.
fn has_room(faults: &[AimedFault], site: SiteId, visits: u64) -> bool {
    let count = faults.iter().filter(|fault| fault.site == site).count() as u64;
    count < visits.div_ceil(VISITS_PER_FAULT)
}

fn pick<'a, T>(rng: &mut Rng, choices: &'a [T]) -> &'a T {
    &choices[rng.below(choices.len() as u64) as usize]
}
