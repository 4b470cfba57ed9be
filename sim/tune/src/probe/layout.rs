//! Formats the output of `probe`: the measurements, their confidence intervals, the findings that
//! affect a cluster most, and the constants that changed. Findings are simple arithmetic on the
//! profile; `tune` determines their effect on elections.

use std::path::Path;
use std::time::Duration;

use host::unit::nanos;
use report::glossary::checked_glossary_term;
use report::layout::{ReportDocument, SectionPart};
use report::table::table_row;
use report::text::format_thousands;
use util::shell::shell_quote;

use super::bursts::estimate_bursts;
use super::run::ProbeResult;
use super::samples::LatencySamples;
use super::survey::SampleKind;
use crate::machine::constants::ProfileConstant;
use crate::machine::shape::{P50_PPM, P99_PPM, P100_PPM, P999_PPM};
use crate::machine::{
    describe_latencies, format_ns, fsync_latency_at_quantile, round_trip_at_quantile,
};

/// The limit that etcd's FAQ recommends for the 99th percentile of the log's fsync latency.
const ADVISED_FSYNC_P99_MAX: Duration = Duration::from_millis(10);
/// Longer stalls are reported as a finding. This is a third of the shortest common election
/// timeout.
const STALL_REPORT_THRESHOLD: Duration = Duration::from_millis(50);

impl ProbeResult {
    /// Lays out the result for the terminal or an HTML report. `file` is where the profile was
    /// written.
    pub fn report_layout(&self, program: &str, file: Option<&Path>) -> ReportDocument {
        let mut layout = ReportDocument::new("probe");
        layout.add_intro(&describe_latencies(&self.constants.hardware));
        let mut rows = vec![table_row(["", "samples", "p50", "p99", "p99.9", "max"])];
        for (kind, samples) in self.measurements.sorted_samples() {
            let times =
                [P50_PPM, P99_PPM, P999_PPM, P100_PPM].map(|p| format_ns(samples.quantile(p)));
            rows.push(
                [kind.label(), format_thousands(samples.count())]
                    .into_iter()
                    .chain(times)
                    .collect(),
            );
        }
        layout.add_section(
            const { checked_glossary_term("measured") },
            (rows.len() > 1).then_some(SectionPart::Table(rows, 1)),
        );
        layout.add_section(
            const { checked_glossary_term("confidence") },
            self.confidence_notes().into_iter().map(SectionPart::Text),
        );
        layout.add_section(
            const { checked_glossary_term("findings") },
            self.findings().into_iter().map(SectionPart::Text),
        );
        let new = self.changed_constants();
        let describe = |c: &&ProfileConstant| {
            if c.value.contains(',') { c.name.clone() } else { format!("{} {}", c.name, c.value) }
        };
        let list = if new.is_empty() {
            "none".into()
        } else {
            new.iter().map(describe).collect::<Vec<_>>().join(", ")
        };
        let mut parts = vec![SectionPart::Text(format!(
            "New constants: {list}. All others come from {}.",
            self.config.base_machine_spec.base_profile_name_or_path()
        ))];
        let lacks = |name: &str| {
            self.config.base_machine_spec.profile.is_none() && new.iter().all(|c| c.name != name)
        };
        for (name, what, how) in [
            ("link_latency", "link latency", "--peer, --ping or --rtt"),
            ("disk_sync", "fsync latency", "a directory, --fio or --fsync"),
        ] {
            parts.extend(lacks(name).then(|| {
                SectionPart::Text(format!(
                    "The {what} does not describe your hardware; to set it, give {how}."
                ))
            }));
        }
        if let Some(path) = file {
            parts.push(SectionPart::Code(format!(
                "{program} tune --profile {}",
                shell_quote(&path.to_string_lossy())
            )));
        }
        layout.add_section(const { checked_glossary_term("profile") }, parts);
        layout
    }

    fn confidence_notes(&self) -> Vec<String> {
        let mut lines = self.notes.clone();
        let without_samples = self.measurements.samples_ns.iter().filter(|(_, ns)| ns.is_empty());
        lines.extend(without_samples.map(|(kind, _)| {
            format!("{}: no samples, so it is not in the profile.", kind.label())
        }));
        for (kind, samples) in self
            .measurements
            .sorted_samples()
            .into_iter()
            .filter(|(kind, _)| !matches!(kind, SampleKind::Append | SampleKind::ThreadWakeup))
        {
            let [p99, p999] = [P99_PPM, P999_PPM].map(|p| match samples.quantile_interval(p) {
                Some([low, high]) => format!("{} to {}", format_ns(low), format_ns(high)),
                None => "needs more samples".to_string(),
            });
            let ns = &self.measurements.samples_ns[kind];
            let (first, second) = ns.split_at(ns.len() / 2);
            let halves = LatencySamples::new(first).zip(LatencySamples::new(second)).map_or(
                String::new(),
                |(a, b)| {
                    format!(
                        "; p99 was {} in the first half and {} in the second",
                        format_ns(a.quantile(P99_PPM)),
                        format_ns(b.quantile(P99_PPM))
                    )
                },
            );
            lines.push(format!("{}: p99 {p99}, p99.9 {p999}{halves}.", kind.label()));
        }
        if !self.measurements.samples_ns.is_empty() {
            lines.push(format!(
                "These are 95% confidence intervals, assuming that the host's behaviour does not \
                 change. Events rarer than once in {} were probably missed, so measure for \
                 longer, and at a busy time.",
                format_ns(nanos(self.measurements.sampling_duration))
            ));
        }
        lines
    }

    pub(super) fn findings(&self) -> Vec<String> {
        let machine = &self.constants.hardware;
        let time = |d: Duration| format_ns(nanos(d));
        let mut lines = Vec::new();
        if self.measurements.is_in_memory_fs {
            lines.push(
                "This directory is on an in-memory file system, so its fsyncs do not measure a \
                 disk."
                    .to_string(),
            );
        }
        if fsync_latency_at_quantile(machine, P99_PPM) > ADVISED_FSYNC_P99_MAX {
            lines.push(format!(
                "The p99 fsync latency is {}. That can delay 1 write in 100, and the writes \
                 queued behind it, by as much. etcd recommends less than {}.",
                time(fsync_latency_at_quantile(machine, P99_PPM)),
                time(ADVISED_FSYNC_P99_MAX)
            ));
        }
        let fsyncs = self.measurements.samples_ns.get(&SampleKind::Fsync);
        if let Some(bursts) = fsyncs.and_then(|ns| estimate_bursts(ns)) {
            lines.push(format!(
                "Slow fsyncs come in bursts, of about {} fsyncs. After one of the slowest 1%, the \
                 next is also among them in {}% of the cases.",
                bursts.disk_burst_length,
                bursts.disk_burst_density.0 / 10_000
            ));
        }
        let max_timer_delay =
            Duration::from_nanos(machine.timer_lateness.at_ppm(u64::from(P100_PPM)));
        let max_link_delay =
            round_trip_at_quantile(machine, P100_PPM) - round_trip_at_quantile(machine, P50_PPM);
        let worst = [
            (fsync_latency_at_quantile(machine, P100_PPM), "disk"),
            (max_link_delay, "link"),
            (max_timer_delay, "process"),
        ];
        if let Some((stall, component)) =
            worst.into_iter().max().filter(|(stall, _)| *stall > STALL_REPORT_THRESHOLD)
        {
            lines.push(format!(
                "At worst, the {component} stalls for {}. A shorter election timeout may mistake that \
                 for a crash.",
                time(stall)
            ));
        }
        let round_trip = round_trip_at_quantile(machine, P50_PPM);
        let sync = fsync_latency_at_quantile(machine, P50_PPM);
        lines.push(format!(
            "A commit takes one round trip and one fsync, typically {} in total. The {} accounts \
             for most of that.",
            time(round_trip + sync),
            if round_trip > sync { "link" } else { "disk" }
        ));
        lines
    }
}
