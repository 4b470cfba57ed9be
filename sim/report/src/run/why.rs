//! Says where the time of a run went: in its operations, at its resources, and before its elections.

pub(crate) mod changes;
pub(crate) mod wording;

use host::human::{count_with_noun, format_percent, format_seconds, format_thousands};
use performance::critical_path::{
    Lapse, LapseKind, OperationShares, Queue, Share, Shares, TimeBreakdown, Wait,
};
use performance::series::{Quantity, RunSeries};
use seed::outcome::Outcome;
use serde::Serialize;
use wording::{class_name, describe_repeats, describe_share};

use super::curves::format_millis;
use super::labels::HostLabels;
use crate::glossary::checked_glossary_term;
use crate::table::wrap_text;

const SHARES_MAX: usize = 6;
/// Smaller shares are listed together.
const SHARE_MIN: f64 = 0.015;
/// From about this use on, queues grow quickly.
const SATURATED: f64 = 0.8;
/// If the mean is this many times the median, the time goes to operations that neither is about.
const SKEWED_MEAN: f64 = 1.5;
const RESOURCES_MAX: usize = 4;
const LAPSE_GROUPS_MAX: usize = 3;
const WIDTH: usize = 110;

/// A run's breakdown, with what is needed to word it.
#[derive(Clone, Copy)]
pub struct Why<'a> {
    /// Where the time went.
    pub breakdown: &'a TimeBreakdown,
    /// The same run's series.
    pub series: &'a RunSeries,
    /// Its result.
    pub outcome: &'a Outcome,
    /// The groups of its hosts.
    pub labels: &'a HostLabels,
}

/// How much of the load phase a resource was in use.
#[derive(Clone, Debug, Serialize)]
pub struct ResourceUse {
    /// `disk`, `cores`, `links` or `thread`.
    resource: &'static str,
    host: String,
    /// The volume or the thread.
    name: String,
    busy: f64,
}

/// Names one resource on several hosts. The first is the busiest.
fn describe_resource(alike: &[&ResourceUse], labels: &HostLabels) -> String {
    let first = alike[0];
    let mut hosts: Vec<&str> = alike.iter().map(|it| it.host.as_str()).collect();
    hosts.sort_by_key(|host| (host.len(), *host));
    let hosts: Vec<String> = hosts.iter().map(|host| wording::host_name(host, labels)).collect();
    let hosts = hosts.join(", ");
    let what = match (first.resource, first.name.as_str()) {
        ("thread", name) => format!("`{name}` on {hosts}"),
        ("links", _) => format!("the links from {hosts}"),
        (resource, _) if first.host == "shared" => format!("the shared {resource}"),
        (resource, "") => format!("the {resource} of {hosts}"),
        (resource, name) => format!("the {resource} `{name}` of {hosts}"),
    };
    format!("{what} ({} busy)", format_percent(first.busy.min(1.0)))
}

/// The busiest first.
pub fn resource_use(breakdown: &TimeBreakdown, series: &RunSeries) -> Vec<ResourceUse> {
    let mut all = Vec::new();
    for (quantity, resource) in
        [(Quantity::DiskBusy, "disk"), (Quantity::CpuBusy, "cores"), (Quantity::LinkBusy, "links")]
    {
        for one in series.of(quantity) {
            let load = &one.values[series.load_buckets()];
            let busy = load.iter().flatten().sum::<f64>() / load.len() as f64;
            all.push(ResourceUse {
                resource,
                host: one.host.clone(),
                name: one.detail.clone(),
                busy,
            });
        }
    }
    all.extend(breakdown.threads.iter().map(|thread| ResourceUse {
        resource: "thread",
        host: thread.host.clone(),
        name: thread.name.clone(),
        busy: thread.busy,
    }));
    all.sort_by(|a, b| b.busy.total_cmp(&a.busy));
    all
}

/// The section that `run --why` appends to the report of a run without a violation.
pub fn render_why_section(why: Why<'_>, fix: Option<&Outcome>) -> String {
    let mut text = format!("\n{}\n{}", const { checked_glossary_term("why") }, why.render());
    if let Some((fix, breakdown)) = fix.and_then(|fix| Some((fix, fix.breakdown.as_ref()?))) {
        let changes = changes::compare([why.breakdown, breakdown], why.labels);
        if !changes.is_empty() {
            let table = changes::render_changes(&changes, ["this run", "the fix"]);
            text += &format!("\n  what changes with {}\n{table}", fix.scenario);
        }
    }
    text
}

/// Names what most delayed a heartbeat before the run's elections that no crash caused.
pub fn describe_election_cause(breakdown: &TimeBreakdown, labels: &HostLabels) -> Option<String> {
    let elections = || breakdown.lapses.iter().filter(|lapse| lapse.candidate.is_some());
    // The timer is the heartbeat interval, which is part of every silence.
    let mut shares = elections().flat_map(|lapse| &lapse.delay.shares);
    // Every path has a little network latency, which explains nothing.
    const FRACTION_MIN: f64 = 0.1;
    let is_cause = |share: &&Share| share.wait != Wait::Timer && share.fraction >= FRACTION_MIN;
    let Some(mut share) = shares.find(is_cause).cloned() else {
        let has_stepped_down = elections().any(|lapse| lapse.kind == LapseKind::SteppedDown);
        return has_stepped_down.then(|| "the leader stepped down".into());
    };
    // The work is the cause; the queue behind it is only how it delays the heartbeat.
    share.queue = None;
    (share.wait != Wait::Unattributed).then(|| describe_share(&share, labels))
}

impl Why<'_> {
    /// The text below the heading `why`.
    pub fn render(&self) -> String {
        let operations = self.breakdown.operations.iter();
        let mut parts: Vec<String> = operations.map(|it| self.render_operations(it)).collect();
        if parts.is_empty() {
            let text = "No operation of the load was acknowledged after taking time, so there is no \
                        latency to explain.";
            parts.push(wrap_text(text, 2, WIDTH));
        }
        parts.push(self.render_unfollowed() + &self.render_resources());
        parts.extend(self.render_lapses());
        parts.retain(|part| !part.is_empty());
        parts.join("\n")
    }

    fn render_operations(&self, operations: &OperationShares) -> String {
        let OperationShares { class, acknowledged, followed, typical, slowest, mean, .. } =
            operations;
        let class = class_name(*class);
        let sample = match format_thousands(acknowledged) {
            all if followed < acknowledged => {
                format!("a sample of {} of {all}", format_thousands(followed))
            }
            all => all,
        };
        let slowest_label = if *followed > 100 { "slowest 1%, mean" } else { "slowest" };
        let block = |label: &str, shares: &Shares, note: &str| {
            let latency = format_ns(shares.latency_ns);
            format!("  {class} {label} {latency}{note}\n{}", self.render_shares(shares, true))
        };
        let mut text = block("p50", typical, &format!("   ({sample} acknowledged)"));
        if mean.latency_ns as f64 > SKEWED_MEAN * typical.latency_ns as f64 {
            text += &block("mean", mean, "");
        }
        text + &block(slowest_label, slowest, "")
    }

    /// One line for each large share. The percentages add up to 100.
    fn render_shares(&self, shares: &Shares, with_repeats: bool) -> String {
        let is_listed = |(rank, share): &(usize, &Share)| {
            let is_large = *rank < SHARES_MAX && share.fraction >= SHARE_MIN;
            is_large || (share.wait == Wait::Unattributed && share.fraction >= 0.005)
        };
        let listed = shares.shares.iter().enumerate().filter(is_listed);
        let describe = |share: &Share| {
            let repeats = if with_repeats { describe_repeats(share) } else { String::new() };
            describe_share(share, self.labels) + &repeats
        };
        let mut lines: Vec<(f64, String)> =
            listed.map(|(_, share)| (share.fraction, describe(share))).collect();
        let rest = 1.0 - lines.iter().map(|(fraction, _)| fraction).sum::<f64>();
        lines.push((rest.max(0.0), "smaller shares".into()));
        let percentages = round_to_percentages(lines.iter().map(|(fraction, _)| *fraction));
        let line =
            |(percent, (_, text)): (u32, (f64, String))| format!("    {percent:>3}%  {text}\n");
        percentages.into_iter().zip(lines).filter(|(percent, _)| *percent > 0).map(line).collect()
    }

    /// Operations that never succeed have no path to follow, but may be the slowest of all.
    fn render_unfollowed(&self) -> String {
        let count = |metric| self.outcome.measure(metric).map_or(0, |it| it.value);
        let groups = [
            (count("failures") + count("unknowns"), "that failed or timed out"),
            (count("writes_cut_off") + count("reads_cut_off"), "stalled at the end of the load"),
        ];
        let line = |(count, what)| {
            format!("  not included: {} {what}\n", count_with_noun(count, "operations"))
        };
        groups.into_iter().filter(|(count, _)| *count > 0).map(line).collect()
    }

    /// The thread for which operations queue most of their time, although it may only be sleeping.
    fn main_queue(&self) -> Option<&Queue> {
        let most_common = self.breakdown.operations.iter().max_by_key(|it| it.acknowledged)?;
        let shares = &most_common.mean.shares;
        let queue = shares.first()?.queue.as_ref()?;
        let queued = shares.iter().filter(|share| share.queue.as_ref() == Some(queue));
        (queued.map(|share| share.fraction).sum::<f64>() > 0.5).then_some(queue)
    }

    fn render_resources(&self) -> String {
        let all = resource_use(self.breakdown, self.series);
        let saturated = all.iter().take_while(|it| it.busy >= SATURATED);
        let groups = group_by_key(saturated, |it| (it.resource, it.name.clone()));
        let names = groups.iter().take(RESOURCES_MAX).map(|it| describe_resource(it, self.labels));
        let names = names.collect::<Vec<_>>().join("; ");
        let text = match (groups.len(), all.iter().find(|it| it.host != "clients").or(all.first()))
        {
            (0, _) if let Some(Queue { is_lock, host, thread }) = self.main_queue() => format!(
                "no disk, core or link is saturated, but operations mostly queue for {} on {}",
                if *is_lock { "a lock or a worker".into() } else { format!("`{thread}`") },
                wording::host_name(host, self.labels)
            ),
            (_, None) => return String::new(),
            (0, Some(busiest)) => format!(
                "nothing is saturated; the busiest is {}",
                describe_resource(&[busiest], self.labels)
            ),
            (..=RESOURCES_MAX, _) => format!("saturated: {names}"),
            (count, _) => format!("saturated: {names}; and {} more", count - RESOURCES_MAX),
        };
        wrap_text(&text, 2, WIDTH)
    }

    /// Lapses with the same main cause are listed once, by the first of them.
    fn render_lapses(&self) -> Vec<String> {
        let cause_of = |lapse: &Lapse| {
            (
                lapse.kind,
                lapse
                    .delay
                    .shares
                    .first()
                    .map(|it| (it.wait, it.subject.clone(), it.thread.clone())),
            )
        };
        let mut groups = group_by_key(self.breakdown.lapses.iter(), cause_of);
        groups.sort_by_key(|group| std::cmp::Reverse(group.len()));
        let others = groups.split_off(groups.len().min(LAPSE_GROUPS_MAX));
        let mut parts: Vec<String> = groups.iter().map(|group| self.render_lapse(group)).collect();
        let unlisted = others.concat().len() as u64 + self.breakdown.omitted_lapses;
        if unlisted > 0 {
            parts.push(format!(
                "  other elections and lost leases: {}\n",
                format_thousands(unlisted)
            ));
        }
        parts
    }

    fn render_lapse(&self, group: &[&Lapse]) -> String {
        let lapse = group[0];
        let leader = self.labels.label(&lapse.leader);
        let candidate = self.labels.label(lapse.candidate.as_deref().unwrap_or_default());
        let delay = format_ns(lapse.delay.latency_ns);
        let what = match (lapse.kind, lapse.has_lost_lease) {
            (LapseKind::LateRenewal, _) => "lost lease",
            (_, true) => "lost lease and election",
            (_, false) => "election",
        };
        let why = match lapse.kind {
            LapseKind::LeaderSilent => {
                format!("{candidate} had no heartbeat from the leader {leader} for {delay}")
            }
            LapseKind::CandidateHeldUp => {
                format!("{candidate} was itself held up for {delay}, and then challenged {leader}")
            }
            LapseKind::HeartbeatsOnTime => {
                format!("{candidate} had just heard from the leader {leader}, as in a transfer")
            }
            LapseKind::SteppedDown => format!("the leader {leader} had stepped down"),
            LapseKind::LateRenewal => format!("{leader} renewed its lease only after {delay}"),
        };
        let more = match group.len() - 1 {
            0 => String::new(),
            more => format!("   (and {more} more like it)"),
        };
        let shares = if lapse.delay.shares.is_empty() {
            String::new()
        } else {
            self.render_shares(&lapse.delay, false)
        };
        format!("  {what} at {}: {why}{more}\n{shares}", format_seconds(lapse.at_ns))
    }
}

/// The groups are in the order of their first items.
fn group_by_key<'a, T, K: PartialEq>(
    items: impl Iterator<Item = &'a T>,
    key_of: impl Fn(&T) -> K,
) -> Vec<Vec<&'a T>> {
    let mut groups: Vec<Vec<&T>> = Vec::new();
    for item in items {
        match groups.iter_mut().find(|group| key_of(group[0]) == key_of(item)) {
            Some(group) => group.push(item),
            None => groups.push(vec![item]),
        }
    }
    groups
}

fn format_ns(ns: u64) -> String {
    format_millis(ns as f64 / 1e6)
}

/// Rounds fractions that add up to 1 by the method of largest remainders.
fn round_to_percentages(fractions: impl Iterator<Item = f64>) -> Vec<u32> {
    let exact: Vec<f64> = fractions.map(|fraction| fraction * 100.0).collect();
    let mut rounded: Vec<u32> = exact.iter().map(|percent| *percent as u32).collect();
    let mut order: Vec<usize> = (0..exact.len()).collect();
    order.sort_by(|a, b| exact[*b].fract().total_cmp(&exact[*a].fract()));
    let missing = 100_u32.saturating_sub(rounded.iter().sum());
    order.iter().take(missing as usize).for_each(|index| rounded[*index] += 1);
    rounded
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentages_add_up() {
        assert_eq!(round_to_percentages([1.0 / 3.0; 3].into_iter()), [34, 33, 33]);
        assert_eq!(round_to_percentages([0.996, 0.004].into_iter()), [100, 0]);
        assert_eq!(round_to_percentages([0.505, 0.255, 0.24].into_iter()).iter().sum::<u32>(), 100);
    }
}
