//! Varies an anchored plan. It runs nothing.
//!
//! A variation must be a run that the scenario allows, or a correct system might fail it. So faults keep
//! their kinds, parameters and order, those that did not overlap still do not, a longer duration comes
//! from the scenario's own entries, and hosts change places only if the scenario treats all equally.
//! Whether it has kept the [roles](super::roles) is known only afterwards.

use std::collections::BTreeMap;

use hardware::draw::RandomStreams;
use host::Rng;
use record::site::{BootStage, ReachedSite, SiteId, site_stem};
use seed::Time;
use seed::branch::Branch;
use seed::engine::placement::{PlacedVisit, Placement};
use seed::history::Trace;
use seed::outcome::{FailureClass, Outcome};
use seed::plan::anchors::{Anchor, Anchors, SiteAnchor};
use seed::plan::{FiredFault, LatencyJitterMode, Plan, Selector, SkippedOps, Timing};
use seed::run::Options;
use seed::scenario::Scenario;

use super::roles::{entries_of, is_bound_to_role, keeps_roles, node_index};
use crate::root_cause::files_of;

/// The first variations follow the anchors as they were recorded, in two ways.
const PLAIN_VARIATIONS: u64 = 2;
/// How much later than recorded the first fault may fire.
const FIRST_FAULT_SLACK_NS: Time = 300_000_000;
/// A fault may follow its site by this much more than twice its recorded delay.
const DELAY_SLACK_NS: Time = 100_000;

/// The sites that runs of this build have reached, by name.
#[derive(Default)]
pub(super) struct SeenSites(BTreeMap<String, ReachedSite>);

impl SeenSites {
    pub fn add(&mut self, sites: &[ReachedSite]) {
        for site in sites {
            self.0.entry(site.name.clone()).or_insert_with(|| site.clone());
        }
    }

    pub(crate) fn stem_ids(&self) -> impl Iterator<Item = SiteId> {
        self.0.keys().map(|name| SiteId::of(&site_stem(name)))
    }

    /// The files of the failing run that this build has not changed, unless as many are new: those are renamed.
    pub(crate) fn missing_files(&self, anchors: &Anchors) -> Vec<String> {
        let files = files_of(self.0.values());
        let is_known =
            |it: &&ReachedSite| anchors.known_sites.contains(&SiteId::of(&site_stem(&it.name)));
        let serving = files_of(self.0.values().filter(|it| it.stage == BootStage::Serving));
        let new_count = serving.difference(&files_of(self.0.values().filter(is_known))).count();
        let missing: Vec<String> = anchors.files.difference(&files).cloned().collect();
        if missing.len() > new_count { missing } else { Vec::new() }
    }

    /// The sites with the same stem as `name`.
    pub fn alike(&self, name: &str) -> Vec<&str> {
        let stem = site_stem(name);
        self.0.keys().filter(|it| site_stem(it) == stem).map(String::as_str).collect()
    }

    /// The sites of the same sort as `name` that the recording build did not have. If `name` is gone,
    /// these are what a renamed file or a rewritten step has become.
    fn successors(&self, name: &str, anchors: &Anchors) -> Vec<&str> {
        let stage = |name: &str| (name.ends_with(" in recovery"), name.ends_with(" first boot"));
        let is_new = |it: &str| !anchors.known_sites.contains(&SiteId::of(&site_stem(it)));
        let names = self.0.keys().map(String::as_str);
        names
            .filter(|it| sort_of(it) == sort_of(name) && stage(it) == stage(name) && is_new(it))
            .collect()
    }
}

/// `None` for an operation on a file.
fn sort_of(site: &str) -> Option<usize> {
    let verbs = ["print", "event", "send", "receive", "accept"];
    verbs.into_iter().position(|verb| site.split(' ').next() == Some(verb))
}

/// How a variation treats the site that the failure depends on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RequiredSite {
    /// The fault waits for it, or the plan has no such site.
    Awaited,
    /// The fault waits for this site, because that one has not been seen.
    Replaced(String),
    /// The fault fires by time, or at a site that may be unrelated.
    Ignored,
}

/// One run around the anchors.
pub(super) struct Variation {
    pub options: Options,
    pub placements: Vec<Placement>,
    pub required_site: RequiredSite,
}

/// An anchored plan, and the options that it was recorded with.
#[derive(Clone, Copy)]
pub(super) struct Subject<'a> {
    pub scenario: &'a Scenario,
    pub options: &'a Options,
    pub plan: &'a Plan,
    pub anchors: &'a Anchors,
}

/// The random choices of one variation. A plain one makes none.
struct Choices {
    rng: Rng,
    is_plain: bool,
}

impl Choices {
    fn deviates(&mut self, percent: u64) -> bool {
        !self.is_plain && self.rng.below(100) < percent
    }

    fn scale(&mut self, ns: Time, low_percent: u64, high_percent: u64) -> Time {
        ns / 100 * self.rng.between(low_percent, high_percent)
    }

    fn pick<'a>(&mut self, names: &[&'a str]) -> &'a str {
        names[self.rng.below(names.len() as u64) as usize]
    }
}

/// When a fault of the variation begins at the earliest and how long it lasts, and the same as recorded.
struct Span {
    earliest_ns: Time,
    lasts_ns: Time,
    recorded_offset_ns: Time,
    recorded_lasts_ns: Time,
}

impl Span {
    fn has_ended_by(&self, recorded_offset_ns: Time) -> bool {
        self.recorded_lasts_ns > 0
            && self.recorded_offset_ns + self.recorded_lasts_ns <= recorded_offset_ns
    }
}

impl Subject<'_> {
    pub fn vary(&self, number: u64, seen: &SeenSites) -> Variation {
        let rng = RandomStreams::new(self.options.seed).stream("anchors", number, 0);
        let choices = &mut Choices { rng, is_plain: number < PLAIN_VARIATIONS };
        let is_bound = |index: usize| is_bound_to_role(self.scenario, &self.plan.exact[index]);
        let follows_roles = self.has_interchangeable_hosts()
            && (self.anchors.by_fault.keys().copied().any(is_bound) || !choices.deviates(20));
        // Liveness and bounds were set for the scenario's own timing, safety for any.
        let class = self.plan.expect.as_ref().map(|expect| expect.class.as_str());
        let keeps_times = class == Some(FailureClass::Liveness.word());
        let stretches = choices.deviates(50);
        let mut required_site = RequiredSite::Awaited;
        let mut spans: Vec<Span> = Vec::new();
        let mut faults = Vec::new();
        let mut placements = Vec::new();
        let mut nominal_end_ns = 0;
        for (index, anchor) in self.anchors.in_order() {
            let recorded = &self.plan.exact[index];
            let (gap_ns, wait_min_ns) = gap_to(anchor, &spans, keeps_times, choices);
            let mut placement = Placement { wait_ns: gap_ns, visit: None, leader: None };
            let is_first = spans.is_empty();
            if follows_roles && (is_first || is_bound(index) || !choices.deviates(30)) {
                placement.leader = anchor.leader.as_deref().and_then(node_index);
            }
            if let Some(site) = &anchor.site {
                let (name, treatment) = self.choose_site(site, seen, choices);
                if site.is_required {
                    required_site = treatment;
                }
                let is_fresh_host =
                    faults.iter().all(|it: &FiredFault| !it.hosts.contains(&site.host));
                let is_replaceable = follows_roles && (is_fresh_host || choices.deviates(20));
                // Counting visits survives a change of speed, and waiting one of frequency.
                let counts = if choices.is_plain { number == 0 } else { choices.deviates(50) };
                placement.visit = name.map(|name| PlacedVisit {
                    site: SiteId::of(name),
                    node: node_index(&site.host).unwrap_or(0),
                    is_replaceable,
                    nth: if counts { vary_count(site.nth, choices) } else { 1 },
                    after_ns: vary_delay(site.after_ns, choices),
                });
                if placement.visit.is_some() {
                    let spacing_ns = gap_ns.saturating_sub(site.after_ns) / site.nth;
                    let late_ns = gap_ns.saturating_sub(site.after_ns + spacing_ns / 2);
                    placement.wait_ns = if counts { wait_min_ns } else { late_ns.max(wait_min_ns) };
                }
            }
            let fault = self.vary_fault(recorded, stretches, choices);
            spans.push(Span {
                earliest_ns: spans.last().map_or(0, |it| it.earliest_ns) + placement.wait_ns,
                lasts_ns: fault.lasts,
                recorded_offset_ns: anchor.offset_ns,
                recorded_lasts_ns: recorded.lasts,
            });
            nominal_end_ns += gap_ns;
            faults.push(fault);
            placements.push(placement);
        }
        let last_offset_ns = spans.last().map_or(0, |it| it.recorded_offset_ns);
        let load = self.plan.load.filter(|_| !choices.deviates(25)).map(|load_ns| {
            let tail_ns = load_ns.saturating_sub(last_offset_ns);
            nominal_end_ns
                + if choices.is_plain { tail_ns } else { choices.scale(tail_ns, 50, 300) }
        });
        let options = self.vary_conditions(number, faults, load, choices);
        Variation { options, placements, required_site }
    }

    pub(crate) fn keeps_roles(&self, run: &Outcome) -> bool {
        keeps_roles(self.scenario, self.plan, self.anchors, run)
    }

    /// Varies what is not a fault: the workload, the latencies and the order of tasks.
    fn vary_conditions(
        &self,
        number: u64,
        exact: Vec<FiredFault>,
        load: Option<Time>,
        choices: &mut Choices,
    ) -> Options {
        let first_fault_at = exact.first().map_or(0, |fault| fault.at);
        let mut plan = Plan { exact, load, drawn: Vec::new(), anchors: None, ..self.plan.clone() };
        let mut options = Options { trace: Trace::Off, window: 0..0, ..self.options.clone() };
        if choices.deviates(50) {
            plan.mask = SkippedOps::default();
        }
        if choices.deviates(30) {
            plan.sky = LatencyJitterMode::Drawn;
        }
        if choices.deviates(70) {
            plan.final_loss.clear();
        }
        if !choices.is_plain {
            options.weave = number;
        }
        // Unlike another seed, a branch keeps the settings that the seed has drawn.
        if choices.deviates(75) {
            let at =
                if choices.deviates(50) { 1 } else { choices.rng.below(first_fault_at + 1) + 1 };
            options.branch = Some(Branch { at, number });
        }
        plan.branch = options.branch;
        Options { plan: Some(plan), ..options }
    }

    fn vary_fault(
        &self,
        recorded: &FiredFault,
        stretches: bool,
        choices: &mut Choices,
    ) -> FiredFault {
        let mut fault = FiredFault { when: None, ..recorded.clone() };
        // Shrinking has left the fault just long enough for the recording build.
        let entries = entries_of(self.scenario, recorded);
        if stretches && fault.lasts > 0 && !entries.is_empty() {
            let entry = entries[choices.rng.below(entries.len() as u64) as usize];
            let allowed_ns = entry.lasts.draw(&mut choices.rng, &self.scenario.swarm);
            fault.lasts = allowed_ns.clamp(fault.lasts, fault.lasts.saturating_mul(3));
        }
        // What survived was recorded in bytes, which may mean something else now.
        if choices.deviates(60) {
            fault.survivors = (!choices.deviates(60)).then(Vec::new);
        }
        fault
    }

    /// The site to wait for in this build, if any.
    fn choose_site<'a>(
        &self,
        site: &'a SiteAnchor,
        seen: &'a SeenSites,
        choices: &mut Choices,
    ) -> (Option<&'a str>, RequiredSite) {
        if choices.deviates(if site.is_required { 15 } else { 50 }) {
            return (None, RequiredSite::Ignored);
        }
        let alike = seen.alike(&site.name);
        if !alike.is_empty() {
            let is_exact = alike.contains(&site.name.as_str()) && !choices.deviates(15);
            let name = if is_exact { &site.name } else { choices.pick(&alike) };
            return (Some(name), RequiredSite::Awaited);
        }
        if !site.is_required && !choices.is_plain {
            return (None, RequiredSite::Ignored);
        }
        let mut successors = seen.successors(&site.name, self.anchors);
        // A rare site may yet appear.
        if successors.is_empty() || !choices.deviates(80) {
            return (Some(&site.name), RequiredSite::Awaited);
        }
        let has_verb = |name: &&str| name.split(' ').next() == site.name.split(' ').next();
        if successors.iter().any(has_verb) && choices.deviates(60) {
            successors.retain(has_verb);
        }
        let name = choices.pick(&successors);
        // Any successor may show the bug, but only the same operation on another file shows its absence.
        let is_same_step = has_verb(&name) && sort_of(name).is_none();
        (
            Some(name),
            if is_same_step {
                RequiredSite::Replaced(site_stem(name))
            } else {
                RequiredSite::Ignored
            },
        )
    }

    /// Whether every fault of the scenario may hit any node.
    fn has_interchangeable_hosts(&self) -> bool {
        let names_host = |fault: &&seed::plan::FaultSpec| match (&fault.on, &fault.timing) {
            (Selector::Named(names), _) => names.iter().any(|name| node_index(name).is_some()),
            (Selector::There, Timing::Triggered { on, .. }) => on.is_some(),
            _ => false,
        };
        let is_in_plan = |kind: &str| self.plan.exact.iter().any(|fault| fault.kind == kind);
        let mut entries = self.scenario.faults.iter().filter(|fault| is_in_plan(&fault.kind));
        self.scenario.groups_by_host().is_empty() && !entries.any(|fault| names_host(&fault))
    }
}

/// The time from the previous fault to that of `anchor`, and the least that keeps it after the faults
/// that had ended before it.
fn gap_to(
    anchor: &Anchor,
    earlier: &[Span],
    keeps_times: bool,
    choices: &mut Choices,
) -> (Time, Time) {
    let Some(previous) = earlier.last() else {
        let slack_ns = if !keeps_times && choices.deviates(50) {
            choices.rng.below(FIRST_FAULT_SLACK_NS)
        } else {
            0
        };
        // What the fault had met may now come earlier, too.
        let percent =
            if !keeps_times && choices.deviates(20) { choices.rng.between(40, 100) } else { 100 };
        return (anchor.offset_ns - anchor.offset_ns / 100 * (100 - percent) + slack_ns, 0);
    };
    let ended = earlier.iter().filter(|span| span.has_ended_by(anchor.offset_ns));
    let ends =
        ended.map(|span| (span.earliest_ns + span.lasts_ns).saturating_sub(previous.earliest_ns));
    let wait_min_ns = ends.max().unwrap_or(0);
    let mut gap_ns = anchor.offset_ns - previous.recorded_offset_ns;
    if !keeps_times && choices.deviates(40) {
        gap_ns = choices.scale(gap_ns, 70, 150);
    }
    // A fault that followed the end of the previous one, such as a restart, still follows that end.
    if previous.has_ended_by(anchor.offset_ns) {
        gap_ns += previous.lasts_ns - previous.recorded_lasts_ns;
    }
    (gap_ns.max(wait_min_ns), wait_min_ns)
}

fn vary_count(nth: u64, choices: &mut Choices) -> u64 {
    if choices.deviates(50) { choices.rng.between(nth.div_ceil(2), nth + nth / 2 + 1) } else { nth }
}

fn vary_delay(after_ns: Time, choices: &mut Choices) -> Time {
    if !choices.deviates(45) {
        after_ns
    } else if choices.deviates(30) {
        0
    } else {
        choices.rng.below(2 * after_ns + DELAY_SLACK_NS)
    }
}
