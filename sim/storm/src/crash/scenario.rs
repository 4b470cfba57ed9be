//! Runs a seed of a scenario without its faults, and then once for each fsync and rename that it
//! made, with a power loss on that host. An fsync gets two runs: the power fails just before it
//! completes, and just after. If there are too many, every site gets an equal share.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use filesystem::crash::share_evenly;
use hardware::draw::RandomStreams;
use record::site::{ReachedSite, SiteKind};
use runner::error::Error;
use runner::parallel::{ShouldStopFn, parallel_for_each, run_until};
use runner::session::Session;
use seed::Time;
use seed::history::Trace;
use seed::outcome::{Outcome, Verdict};
use seed::plan::{Plan, PlannedFault, Selector, Timing};
use seed::run::{Hooks, Options, run_seed};
use seed::scenario::Scenario;

use super::Progress;

/// How long a host stays without power.
const DOWNTIME_NS: Time = 100_000_000;

/// How long before an fsync completes the power fails. The executor handles an event up to about
/// 100 ns late, and the device finishes whatever is due by then.
const DURING_FSYNC_NS: Time = 1_000;

/// One power loss.
#[derive(Clone, Debug)]
pub struct CrashPoint {
    /// The host that loses power.
    pub host: String,
    /// The virtual time.
    pub at_ns: Time,
    /// Such as "during fsync #3".
    pub moment: String,
}

/// The runs that violated the same check.
pub struct FailureGroup {
    /// The earliest power loss among them.
    pub first: CrashPoint,
    /// The options and the outcome of that run.
    pub run: (Options, Outcome),
    /// The number of runs.
    pub count: u64,
}

/// The result of [`run_at_every_crash_point`].
pub struct ScenarioResult {
    /// The options and the outcome of the run without faults.
    pub baseline: (Options, Outcome),
    /// The number of possible power losses.
    pub power_loss_count: u64,
    /// The fsyncs and renames before the load phase, at which no fault can fire.
    pub early_count: u64,
    /// How many power losses were tried.
    pub tried_count: u64,
    /// The number of those runs that tested nothing.
    pub inconclusive_count: u64,
    /// The failures, by check.
    pub failures: BTreeMap<String, FailureGroup>,
    /// The wall-clock time of the runs.
    pub elapsed: Duration,
    /// Whether the search was stopped early.
    pub is_interrupted: bool,
}

impl ScenarioResult {
    /// The number of failed runs.
    pub fn failed_count(&self) -> u64 {
        self.failures.values().map(|group| group.count).sum()
    }

    /// The first failed run of each check, or the baseline if that has failed.
    pub fn failed_runs(&self) -> Vec<&(Options, Outcome)> {
        let baseline = self.baseline.1.class.map(|_| &self.baseline);
        baseline.into_iter().chain(self.failures.values().map(|group| &group.run)).collect()
    }

    /// The verdict.
    pub fn verdict(&self) -> Verdict {
        if !self.failed_runs().is_empty() {
            Verdict::Fail
        } else if self.is_interrupted || self.baseline.1.verdict == Verdict::Unknown {
            Verdict::Unknown
        } else if self.inconclusive_count >= self.tried_count.div_ceil(2) {
            Verdict::Vacuous
        } else {
            Verdict::Pass
        }
    }

    /// The exit code for the verdict.
    pub fn exit_code(&self) -> i32 {
        let verdict = self.verdict();
        let exit_codes =
            self.failed_runs().into_iter().map(|(_, run)| verdict.exit_code(run.class));
        exit_codes.min().unwrap_or_else(|| verdict.exit_code(None))
    }
}

/// The fsyncs and renames of the nodes.
fn disk_events(outcome: &Outcome) -> impl Iterator<Item = &(Time, String, &'static str)> {
    outcome.moments.iter().filter(|(_, host, event)| host.starts_with('n') && *event != "syncing")
}

/// For each point, the index of the site of the fsync or rename.
fn sites_of(points: &[CrashPoint], sites: &[ReachedSite]) -> Vec<Option<usize>> {
    let mut visits = BTreeMap::new();
    for (index, site) in sites.iter().enumerate() {
        if matches!(site.kind, SiteKind::Fsync | SiteKind::Fsynced | SiteKind::Metadata) {
            let key = |(at_ns, node): &(Time, usize)| (format!("n{}", node + 1), *at_ns);
            visits.extend(site.timeline.iter().map(|visit| (key(visit), index)));
        }
    }
    let last_visit = |CrashPoint { host, at_ns, .. }: &CrashPoint| {
        visits.range((host.clone(), 0)..=(host.clone(), *at_ns)).next_back().map(|(_, site)| *site)
    };
    points.iter().map(last_visit).collect()
}

/// The power losses for the fsyncs and renames of the nodes, including those outside the load phase.
fn crash_points(outcome: &Outcome) -> Vec<CrashPoint> {
    let mut counts = BTreeMap::<(&str, &str), u64>::new();
    let mut points = Vec::new();
    for (at_ns, host, event) in disk_events(outcome) {
        let number = counts.entry((host, event)).and_modify(|count| *count += 1).or_insert(1);
        let (name, moments): (&str, &[(&str, Time)]) = match *event {
            "renamed" => ("rename", &[("after", 0)]),
            "dir_synced" => ("directory fsync", &[("during", DURING_FSYNC_NS), ("after", 0)]),
            _ => ("fsync", &[("during", DURING_FSYNC_NS), ("after", 0)]),
        };
        points.extend(moments.iter().map(|(relation, earlier_ns)| CrashPoint {
            host: host.clone(),
            at_ns: at_ns.saturating_sub(*earlier_ns),
            moment: format!("{relation} {name} #{number}"),
        }));
    }
    points
}

/// Tries every power loss, or a sample of `limit`, on `jobs` threads. No run starts once `stop`
/// returns true.
pub fn run_at_every_crash_point(
    session: &Session,
    scenario: &Arc<Scenario>,
    options: &Options,
    (limit, jobs): (u64, usize),
    stop: ShouldStopFn<'_>,
    progress: &mut dyn FnMut(Progress),
) -> Result<ScenarioResult, Error> {
    let started = Instant::now();
    let with_plan =
        |plan: Plan, trace: Trace| Options { plan: Some(plan), trace, ..options.clone() };
    let fault_free = with_plan(Plan::default(), Trace::Full);
    let mut recorded = run_seed(
        &Arc::new(scenario.with_sites(None)),
        session.registry,
        &fault_free,
        Hooks::default(),
    )?;
    let sites = recorded.sites.take().unwrap_or_default();
    let baseline = (fault_free, recorded);
    let load_start =
        baseline.1.trace.iter().find(|line| line.word == "load").map_or(0, |line| line.at);
    let mut points = crash_points(&baseline.1);
    let early_count =
        disk_events(&baseline.1).filter(|(at_ns, ..)| *at_ns < load_start).count() as u64;
    let can_be_tried = baseline.1.class.is_none() && baseline.1.verdict != Verdict::Vacuous;
    points.retain(|point| {
        can_be_tried && (load_start..load_start + baseline.1.load_ns).contains(&point.at_ns)
    });
    let power_loss_count = points.len() as u64;
    let mut rng = RandomStreams::new(options.seed).stream("crash_points", 0, 0);
    let sites = sites_of(&points, &sites);
    let keys: Vec<_> = sites.iter().map(|site| (site.as_slice(), 1)).collect();
    let shares = points.iter().zip(share_evenly(&keys, limit, &mut rng));
    let points: Vec<&CrashPoint> =
        shares.filter_map(|(point, share)| (share > 0).then_some(point)).collect();

    let try_point = |index: usize| {
        let on = Selector::Named(vec![points[index].host.clone()]);
        let timing = Timing::At(points[index].at_ns - load_start);
        // Each power loss has a separate random stream for what it drops.
        let power_loss = PlannedFault::power_loss(on, timing, DOWNTIME_NS, (index as u64, 0));
        let options = with_plan(Plan { drawn: vec![power_loss], ..Plan::default() }, Trace::Off);
        let run = run_until(scenario, session.registry, &options, stop).transpose()?;
        Some(run.map(|run| (options, run)).map_err(|error| Error::of_run("", &error)))
    };
    let mut runs = BTreeMap::new();
    let mut failed = 0;
    parallel_for_each(points.len(), jobs, stop, try_point, |index, run| {
        let Some(run) = run else { return };
        failed += u64::from(run.as_ref().is_ok_and(|(_, outcome)| !outcome.violations.is_empty()));
        runs.insert(index, run);
        progress(Progress { done: runs.len() as u64, total: points.len() as u64, failed });
    });

    let tried_count = runs.len() as u64;
    let mut inconclusive_count = 0;
    let mut failures = BTreeMap::new();
    for (index, run) in runs {
        let run = run?;
        let Some(violation) = run.1.violations.first() else {
            inconclusive_count +=
                u64::from(matches!(run.1.verdict, Verdict::Vacuous | Verdict::Unknown));
            continue;
        };
        let group = failures.entry(violation.check.clone());
        group.or_insert(FailureGroup { first: points[index].clone(), run, count: 0 }).count += 1;
    }
    Ok(ScenarioResult {
        baseline,
        power_loss_count,
        early_count,
        tried_count,
        inconclusive_count,
        failures,
        elapsed: started.elapsed(),
        is_interrupted: stop(),
    })
}
