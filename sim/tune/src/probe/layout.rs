//! Formats the output of `probe`: the measurements, their confidence intervals, the findings that
//! affect a cluster most, and the constants that changed. Findings are simple arithmetic on the
//! profile; `tune` determines their effect on elections.

use std::path::Path;
use std::time::Duration;

use host::text::quoted;
use host::unit::nanos;
use report::glossary::head;
use report::layout::{Layout, Part};
use report::table::row;
use report::text::grouped;

use super::run::Probe;
use super::samples::Samples;
use super::survey::Of;
use crate::machine::constants::Constant;
use crate::machine::shape::{ALL, HALF, P99, P999};
use crate::machine::{about, round_trip, sync, time};

/// The limit that etcd's FAQ recommends for the 99th percentile of the log's fsync latency.
const SYNC_P99_MAX: Duration = Duration::from_millis(10);
/// Longer stalls are reported as a finding. This is a third of the shortest common election
/// timeout.
const STANDSTILL: Duration = Duration::from_millis(50);

impl Probe {
    /// Lays out the result for the terminal or an HTML report. `file` is where the profile was
    /// written.
    pub fn layout(&self, program: &str, file: Option<&Path>) -> Layout {
        let mut page = Layout::new("probe");
        page.lead(&about(&self.constants.hardware));
        let mut rows = vec![row(["", "samples", "p50", "p99", "p99.9", "max"])];
        for (of, samples) in self.survey.samples() {
            let times = [HALF, P99, P999, ALL].map(|p| time(samples.at(p)));
            rows.push([of.label(), grouped(samples.count())].into_iter().chain(times).collect());
        }
        page.section(const { head("measured") }, (rows.len() > 1).then_some(Part::Table(rows, 1)));
        page.section(const { head("confidence") }, self.how_sure().into_iter().map(Part::Text));
        page.section(const { head("findings") }, self.stands_out().into_iter().map(Part::Text));
        let new = self.new_constants();
        let told = |c: &&Constant| {
            if c.value.contains(',') { c.name.clone() } else { format!("{} {}", c.name, c.value) }
        };
        let list = if new.is_empty() {
            "none".into()
        } else {
            new.iter().map(told).collect::<Vec<_>>().join(", ")
        };
        let mut parts = vec![Part::Text(format!(
            "New constants: {list}. All others come from {}.",
            self.config.machine.name()
        ))];
        let lacks = |name: &str| {
            self.config.machine.profile.is_none() && new.iter().all(|c| c.name != name)
        };
        for (name, what, how) in [
            ("link_latency", "link latency", "--peer, --ping or --rtt"),
            ("disk_sync", "fsync latency", "a directory, --fio or --fsync"),
        ] {
            parts.extend(lacks(name).then(|| {
                Part::Text(format!(
                    "The {what} does not describe your hardware; to set it, give {how}."
                ))
            }));
        }
        if let Some(path) = file {
            parts.push(Part::Typed(format!(
                "{program} tune --profile {}",
                quoted(&path.to_string_lossy())
            )));
        }
        page.section(const { head("profile") }, parts);
        page
    }

    fn how_sure(&self) -> Vec<String> {
        let mut said = self.notes.clone();
        let unseen = self.survey.ns.iter().filter(|(_, ns)| ns.is_empty());
        said.extend(
            unseen
                .map(|(of, _)| format!("{}: no samples, so it is not in the profile.", of.label())),
        );
        for (of, samples) in
            self.survey.samples().into_iter().filter(|(of, _)| !matches!(of, Of::Append | Of::Wake))
        {
            let [p99, p999] = [P99, P999].map(|p| match samples.interval(p) {
                Some([low, high]) => format!("{} to {}", time(low), time(high)),
                None => "needs more samples".to_string(),
            });
            let ns = &self.survey.ns[of];
            let (first, second) = ns.split_at(ns.len() / 2);
            let halves =
                Samples::of(first).zip(Samples::of(second)).map_or(String::new(), |(a, b)| {
                    format!(
                        "; p99 was {} in the first half and {} in the second",
                        time(a.at(P99)),
                        time(b.at(P99))
                    )
                });
            said.push(format!("{}: p99 {p99}, p99.9 {p999}{halves}.", of.label()));
        }
        if !self.survey.ns.is_empty() {
            said.push(format!(
                "These are 95% confidence intervals, assuming that the host's behaviour does not \
                 change. Events rarer than once in {} were probably missed, so measure for \
                 longer, and at a busy time.",
                time(nanos(self.survey.time))
            ));
        }
        said
    }

    pub(super) fn stands_out(&self) -> Vec<String> {
        let machine = &self.constants.hardware;
        let time = |d: Duration| time(nanos(d));
        let mut said = Vec::new();
        if self.survey.in_memory {
            said.push(
                "This directory is on an in-memory file system, so its fsyncs do not measure a \
                 disk."
                    .to_string(),
            );
        }
        if sync(machine, P99) > SYNC_P99_MAX {
            said.push(format!(
                "The p99 fsync latency is {}. That can delay 1 write in 100, and the writes \
                 queued behind it, by as much. etcd recommends less than {}.",
                time(sync(machine, P99)),
                time(SYNC_P99_MAX)
            ));
        }
        let late = Duration::from_nanos(machine.timer_lateness.at_ppm(u64::from(ALL)));
        let held_up = round_trip(machine, ALL) - round_trip(machine, HALF);
        let worst = [(sync(machine, ALL), "disk"), (held_up, "link"), (late, "process")];
        if let Some((long, what)) = worst.into_iter().max().filter(|(long, _)| *long > STANDSTILL) {
            said.push(format!(
                "At worst, the {what} stalls for {}. A shorter election timeout may mistake that \
                 for a crash.",
                time(long)
            ));
        }
        let trip = round_trip(machine, HALF);
        let sync = sync(machine, HALF);
        said.push(format!(
            "A commit takes one round trip and one fsync, typically {} in total. The {} accounts \
             for most of that.",
            time(trip + sync),
            if trip > sync { "link" } else { "disk" }
        ));
        said
    }
}
