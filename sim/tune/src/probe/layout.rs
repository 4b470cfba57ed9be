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
use super::survey::SampleKind;
use crate::machine::constants::Constant;
use crate::machine::shape::{P50, P99, P100, P999};
use crate::machine::{describe_latencies, format_ns, fsync_latency, round_trip};

/// The limit that etcd's FAQ recommends for the 99th percentile of the log's fsync latency.
const SYNC_P99_MAX: Duration = Duration::from_millis(10);
/// Longer stalls are reported as a finding. This is a third of the shortest common election
/// timeout.
const NOTABLE_STALL: Duration = Duration::from_millis(50);

impl Probe {
    /// Lays out the result for the terminal or an HTML report. `file` is where the profile was
    /// written.
    pub fn layout(&self, program: &str, file: Option<&Path>) -> Layout {
        let mut layout = Layout::new("probe");
        layout.intro(&describe_latencies(&self.constants.hardware));
        let mut rows = vec![row(["", "samples", "p50", "p99", "p99.9", "max"])];
        for (kind, samples) in self.survey.samples() {
            let times = [P50, P99, P999, P100].map(|p| format_ns(samples.quantile(p)));
            rows.push([kind.label(), grouped(samples.count())].into_iter().chain(times).collect());
        }
        layout
            .section(const { head("measured") }, (rows.len() > 1).then_some(Part::Table(rows, 1)));
        layout.section(
            const { head("confidence") },
            self.confidence_notes().into_iter().map(Part::Text),
        );
        layout.section(const { head("findings") }, self.findings().into_iter().map(Part::Text));
        let new = self.new_constants();
        let describe = |c: &&Constant| {
            if c.value.contains(',') { c.name.clone() } else { format!("{} {}", c.name, c.value) }
        };
        let list = if new.is_empty() {
            "none".into()
        } else {
            new.iter().map(describe).collect::<Vec<_>>().join(", ")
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
            parts.push(Part::Code(format!(
                "{program} tune --profile {}",
                quoted(&path.to_string_lossy())
            )));
        }
        layout.section(const { head("profile") }, parts);
        layout
    }

    fn confidence_notes(&self) -> Vec<String> {
        let mut lines = self.notes.clone();
        let without_samples = self.survey.ns.iter().filter(|(_, ns)| ns.is_empty());
        lines.extend(without_samples.map(|(kind, _)| {
            format!("{}: no samples, so it is not in the profile.", kind.label())
        }));
        for (kind, samples) in self
            .survey
            .samples()
            .into_iter()
            .filter(|(kind, _)| !matches!(kind, SampleKind::Append | SampleKind::Wake))
        {
            let [p99, p999] = [P99, P999].map(|p| match samples.interval(p) {
                Some([low, high]) => format!("{} to {}", format_ns(low), format_ns(high)),
                None => "needs more samples".to_string(),
            });
            let ns = &self.survey.ns[kind];
            let (first, second) = ns.split_at(ns.len() / 2);
            let halves =
                Samples::new(first).zip(Samples::new(second)).map_or(String::new(), |(a, b)| {
                    format!(
                        "; p99 was {} in the first half and {} in the second",
                        format_ns(a.quantile(P99)),
                        format_ns(b.quantile(P99))
                    )
                });
            lines.push(format!("{}: p99 {p99}, p99.9 {p999}{halves}.", kind.label()));
        }
        if !self.survey.ns.is_empty() {
            lines.push(format!(
                "These are 95% confidence intervals, assuming that the host's behaviour does not \
                 change. Events rarer than once in {} were probably missed, so measure for \
                 longer, and at a busy time.",
                format_ns(nanos(self.survey.time))
            ));
        }
        lines
    }

    pub(super) fn findings(&self) -> Vec<String> {
        let machine = &self.constants.hardware;
        let time = |d: Duration| format_ns(nanos(d));
        let mut lines = Vec::new();
        if self.survey.in_memory {
            lines.push(
                "This directory is on an in-memory file system, so its fsyncs do not measure a \
                 disk."
                    .to_string(),
            );
        }
        if fsync_latency(machine, P99) > SYNC_P99_MAX {
            lines.push(format!(
                "The p99 fsync latency is {}. That can delay 1 write in 100, and the writes \
                 queued behind it, by as much. etcd recommends less than {}.",
                time(fsync_latency(machine, P99)),
                time(SYNC_P99_MAX)
            ));
        }
        let max_timer_delay = Duration::from_nanos(machine.timer_lateness.at_ppm(u64::from(P100)));
        let max_link_delay = round_trip(machine, P100) - round_trip(machine, P50);
        let worst = [
            (fsync_latency(machine, P100), "disk"),
            (max_link_delay, "link"),
            (max_timer_delay, "process"),
        ];
        if let Some((stall, component)) =
            worst.into_iter().max().filter(|(stall, _)| *stall > NOTABLE_STALL)
        {
            lines.push(format!(
                "At worst, the {component} stalls for {}. A shorter election timeout may mistake that \
                 for a crash.",
                time(stall)
            ));
        }
        let trip = round_trip(machine, P50);
        let sync = fsync_latency(machine, P50);
        lines.push(format!(
            "A commit takes one round trip and one fsync, typically {} in total. The {} accounts \
             for most of that.",
            time(trip + sync),
            if trip > sync { "link" } else { "disk" }
        ));
        lines
    }
}
