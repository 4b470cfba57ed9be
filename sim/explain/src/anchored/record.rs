//! Finds the anchors of a failing plan, and measures how often variations around them fail.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use record::site::{BootStage, ReachedSite, SiteKind, site_stem};
use runner::parallel::ShouldStopFn;
use runner::session::Session;
use seed::Time;
use seed::history::Trace;
use seed::outcome::Outcome;
use seed::plan::anchors::{Anchor, Anchors, SiteAnchor};
use seed::plan::{FiredFault, Plan};
use seed::registry::Registry;
use seed::run::{Options, RunError};
use seed::scenario::Scenario;
use util::minimise::minimise;

use super::roles::node_index;
use super::search::{ROUND_SIZE, has_held, is_expected, run_round};
use super::variation::{RequiredSite, SeenSites, Subject};
use crate::replayer::{Replayer, WORK_PER_SECOND, default_seed_timeout, work_of};
use crate::root_cause::{examine, files_of};
use crate::shrink::ShrinkResult;

/// The work for dropping the faults that the failure does not need, and that for each stage of trials.
const DROPPING_WORK_MAX: u64 = 3 * WORK_PER_SECOND;
const TRIAL_WORK_MAX: u64 = 4 * WORK_PER_SECOND;
/// The cause of a run that costs more is not examined.
const EXAMINED_WORK_MAX: u64 = 2 * WORK_PER_SECOND;
const TRIALS_MAX: u64 = 48;
/// The last faults alone, up to this many, are anchored if enough trials fail with them.
const SHORTENED_FAULTS_MAX: usize = 3;
const SHORTENING_TRIALS: u64 = 12;
const SHORTENING_HITS_MIN: u64 = 3;
/// A site is no anchor if more than this share of all moments follow it as closely as the fault does.
const COINCIDENCE_MAX: f64 = 0.3;
/// Below this share, the failure may depend on the site. Only the last such one is tested.
const REQUIRED_COINCIDENCE_MAX: f64 = 0.05;
/// Log lines and other hosts are less likely than a host's own operations to be what matters.
const INDIRECT_PENALTY: f64 = 4.0;
/// The site that the cause names is preferred by this factor.
const CRITICAL_SITE_BONUS: f64 = 4.0;
/// Moments that are this close count as the same.
const RESOLUTION_NS: Time = 20_000;

/// Adds anchors to `plan`, which fails as its `[expect]` says if it is run with `options`. It gets none
/// if `stop` ends the replays, or if they do not fail.
pub fn anchor_failure(
    scenario: &Arc<Scenario>,
    registry: &'static Registry,
    options: &Options,
    plan: Plan,
    jobs: usize,
    stop: ShouldStopFn<'_>,
) -> Plan {
    let options = Options { trace: Trace::Off, window: 0..0, look_at: None, ..options.clone() };
    let replayer = Replayer::new(registry, stop, default_seed_timeout(scenario));
    let anchors = find_anchors(&replayer, scenario, &options, &plan, jobs);
    Plan { anchors: anchors.ok().flatten(), ..plan }
}

impl ShrinkResult {
    /// Finds the anchors of the smallest case, which its saved plan then has. `options` are those of
    /// the seed that was shrunk.
    pub fn anchor(
        &mut self,
        session: &Session,
        options: &Options,
        jobs: usize,
        stop: ShouldStopFn<'_>,
    ) {
        let (plan, options) = self.smallest_run(options);
        self.anchors =
            anchor_failure(&self.scenario, session.registry, &options, plan, jobs, stop).anchors;
    }
}

fn find_anchors(
    replayer: &Replayer<'_>,
    scenario: &Arc<Scenario>,
    options: &Options,
    plan: &Plan,
    jobs: usize,
) -> Result<Option<Anchors>, RunError> {
    let Some(expect) = &plan.expect else { return Ok(None) };
    let options_with = |indices: &[usize]| {
        let exact = indices.iter().rev().map(|it| plan.exact[*it].clone()).collect();
        Options { plan: Some(Plan { exact, ..plan.clone() }), ..options.clone() }
    };
    // The latest faults are dropped first, because that leaves the run the same for longest.
    let all: Vec<usize> = (0..plan.exact.len()).rev().collect();
    let needed = minimise(&all, &mut |indices: &[usize]| {
        let run = (replayer.work() < DROPPING_WORK_MAX)
            .then(|| replayer.run(scenario, &options_with(indices)).ok())??;
        Some(is_expected(expect, &run, scenario))
    });
    let needed_options = options_with(&needed.items);
    let run = replayer.run(&Arc::new(scenario.with_visits()), &needed_options)?;
    if !is_expected(expect, &run, scenario) {
        return Ok(None);
    }
    let cause = (work_of(run.polls, run.syscalls) <= EXAMINED_WORK_MAX)
        .then(|| examine(replayer, scenario, &needed_options, &run))
        .transpose()?;
    let critical_site = cause.as_ref().and_then(|cause| cause.site.as_deref());
    let anchors_at = |indices: &[usize]| anchors_of(&run, plan, indices, critical_site);
    let mut seen = SeenSites::default();
    seen.add(run.sites.as_deref().unwrap_or_default());
    let work_max = replayer.work() + TRIAL_WORK_MAX;
    let mut try_faults = |indices: &[usize], numbers: Range<u64>, work_max: u64| {
        let anchors = Anchors { by_fault: anchors_at(indices), ..Anchors::default() };
        let subject = Subject { scenario, options, plan, anchors: &anchors };
        run_trials(replayer, subject, numbers, work_max, &mut seen, jobs)
    };
    // An exact replay needs many faults only because they shift its timing. At their sites, the last
    // ones often suffice, and fewer faults give edits less to disturb.
    let mut indices = &needed.items[..];
    for count in (1..indices.len()).take(SHORTENED_FAULTS_MAX) {
        let trials = try_faults(&indices[..count], 0..SHORTENING_TRIALS, work_max)?;
        if trials.hit_count() >= SHORTENING_HITS_MIN {
            indices = &indices[..count];
            break;
        }
    }
    // Other variations, because the choice of the faults has favoured those.
    let first = if indices.len() < needed.items.len() { SHORTENING_TRIALS } else { 0 };
    let trials = try_faults(indices, first..first + TRIALS_MAX, replayer.work() + TRIAL_WORK_MAX)?;
    let mut by_fault = anchors_at(indices);
    if !trials.confirm_site() {
        by_fault.values_mut().flat_map(|it| &mut it.site).for_each(|it| it.is_required = false);
    }
    Ok(Some(Anchors {
        by_fault,
        known_sites: seen.stem_ids().collect(),
        files: files_of(run.sites.iter().flatten().filter(|it| it.stage == BootStage::Serving)),
        trial_count: trials.at_site.count + trials.by_time.count,
        hit_count: trials.hit_count(),
        cause,
    }))
}

#[derive(Default)]
struct Hits {
    count: u64,
    hit_count: u64,
}

/// The variations on the recording build, by whether they waited for the required site.
#[derive(Default)]
struct Trials {
    at_site: Hits,
    by_time: Hits,
    has_reached_site: bool,
}

impl Trials {
    fn hit_count(&self) -> u64 {
        self.at_site.hit_count + self.by_time.hit_count
    }

    /// Whether the failure depends on the site. If it is a coincidence, a later build that lacks it
    /// still has the situation.
    fn confirm_site(&self) -> bool {
        let Trials { at_site, by_time, has_reached_site } = self;
        *has_reached_site
            && at_site.hit_count > 0
            && at_site.hit_count * by_time.count >= 2 * by_time.hit_count * at_site.count
    }
}

fn run_trials(
    replayer: &Replayer<'_>,
    subject: Subject<'_>,
    numbers: Range<u64>,
    work_max: u64,
    seen: &mut SeenSites,
    jobs: usize,
) -> Result<Trials, RunError> {
    let mut trials = Trials::default();
    let Some(expect) = &subject.plan.expect else { return Ok(trials) };
    for first in numbers.step_by(ROUND_SIZE as usize) {
        if replayer.work() >= work_max {
            break;
        }
        for (variation, run) in run_round(replayer, subject, first, seen, jobs)? {
            let is_hit = is_expected(expect, &run, subject.scenario) && subject.keeps_roles(&run);
            let is_at_site = variation.required_site == RequiredSite::Awaited;
            trials.has_reached_site |= is_at_site && (is_hit || has_held(&variation, &run));
            let hits = if is_at_site { &mut trials.at_site } else { &mut trials.by_time };
            hits.count += 1;
            hits.hit_count += u64::from(is_hit);
        }
    }
    Ok(trials)
}

/// The anchors of the faults of `run`, by their `indices` in `plan`.
fn anchors_of(
    run: &Outcome,
    plan: &Plan,
    indices: &[usize],
    critical_site: Option<&str>,
) -> BTreeMap<usize, Anchor> {
    let mut anchors = BTreeMap::new();
    let mut previous_at = run.load_began_ns;
    let mut required = None;
    for (fault, leader) in run.fired.iter().zip(&run.leaders_at_faults) {
        let is_same = |index: &&usize| {
            let planned = &plan.exact[**index];
            (&planned.kind, &planned.hosts, planned.origin)
                == (&fault.kind, &fault.hosts, fault.origin)
                && !anchors.contains_key(*index)
        };
        let Some(&index) = indices.iter().rev().find(is_same).filter(|_| !fault.hosts.is_empty())
        else {
            continue;
        };
        let sites = run.sites.iter().flatten();
        let candidates =
            sites.filter_map(|site| site_anchor(site, fault, previous_at, run.load_ns));
        // Several sites may share an instant, which an edit would pull apart.
        let rank = |(coincidence, site): &(f64, SiteAnchor)| {
            let is_critical = critical_site.is_some_and(|it| it == site_stem(&site.name));
            if is_critical { coincidence / CRITICAL_SITE_BONUS } else { *coincidence }
        };
        let best = candidates.min_by(|one, other| rank(one).total_cmp(&rank(other)));
        if best.as_ref().is_some_and(|(coincidence, _)| *coincidence <= REQUIRED_COINCIDENCE_MAX) {
            required = Some(index);
        }
        let anchor = Anchor {
            offset_ns: fault.at.saturating_sub(run.load_began_ns),
            leader: leader.map(|node| format!("n{}", node + 1)),
            site: best.map(|(_, site)| site),
        };
        anchors.insert(index, anchor);
        previous_at = fault.at;
    }
    let required = required.and_then(|index| anchors.get_mut(&index)?.site.as_mut());
    required.into_iter().for_each(|site| site.is_required = true);
    anchors
}

/// The last visit of `site` between the previous fault and `fault`, and the share of the load that
/// follows a visit as closely.
fn site_anchor(
    site: &ReachedSite,
    fault: &FiredFault,
    previous_at: Time,
    load_ns: Time,
) -> Option<(f64, SiteAnchor)> {
    // A message is a site only while a change is unsynced, which is just what a fix ends.
    if site.kind == SiteKind::Send {
        return None;
    }
    let visits = || site.timeline.iter().filter(|(at, _)| (previous_at..fault.at).contains(at));
    let is_target = |node: usize| fault.hosts.iter().any(|host| node_index(host) == Some(node));
    let (at, node) = *visits().rfind(|(_, node)| is_target(*node)).or(visits().next_back())?;
    // A fault fires one nanosecond after its site at the earliest.
    let after_ns = fault.at - at - 1;
    let own_visits = site.timeline.iter().filter(|(_, visitor)| *visitor == node).count();
    let mut coincidence =
        (after_ns + RESOLUTION_NS) as f64 * own_visits as f64 / load_ns.max(1) as f64;
    for is_indirect in [site.kind == SiteKind::Log, !is_target(node)] {
        coincidence *= if is_indirect { INDIRECT_PENALTY } else { 1.0 };
    }
    let anchor = SiteAnchor {
        name: site.name.clone(),
        host: format!("n{}", node + 1),
        nth: visits().filter(|(_, visitor)| *visitor == node).count() as u64,
        after_ns,
        is_required: false,
    };
    (coincidence <= COINCIDENCE_MAX).then_some((coincidence, anchor))
}
