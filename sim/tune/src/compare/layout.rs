//! Formats a comparison as tables of real and simulated runs. A metric outside its tolerance is
//! marked as missed, however small the excess.

use host::unit::{show_duration, show_duration_range};
use kernel::study::column::format_significant;
use report::glossary::glossary_heading;
use report::html::VerdictSeverity;
use report::layout::{MISSED_CELL_TEXT, ReportDocument, SectionPart};
use report::table::table_row;

use super::config::CompareConfig;
use super::outcome::{
    BASELINE_TOLERANCE_FACTOR, CHANGE_TOLERANCE_FRACTION, CompareResult, PairedRuns, median,
};
use super::script::{AddedDelays, METRIC_NAMES_AND_UNITS};
use crate::machine::describe_latencies;
use crate::systems::STORE;

/// With fewer runs, or fewer kills in total, the output warns that the verdicts are unreliable.
const MIN_RELIABLE_RUNS: u64 = 5;
const MIN_RELIABLE_KILLS: u64 = 50;

impl PairedRuns {
    /// Returns the table for this configuration, with notes on the values that get no verdict.
    fn report_parts(&self) -> Vec<SectionPart> {
        let [real, simulated] = self.median_write_rates().map(format_significant);
        let mut parts = vec![
            self.comparison_table(),
            SectionPart::Text(format!("Writes per second: {real} real, {simulated} simulated.")),
        ];
        if self.change_from_baseline != AddedDelays::default() {
            let predicted = format!(
                "With {}. The simulation ran before the real cluster.",
                self.change_from_baseline.describe()
            );
            parts.insert(0, SectionPart::Text(predicted));
        }
        let p50 = &self.compare_metrics()[0];
        if let Some([ran, waited]) =
            self.run_and_wait_ms_per_write().filter(|_| p50.median_difference < -p50.tolerance)
        {
            let [off, ran, waited] = [-p50.median_difference, ran, waited].map(format_significant);
            parts.push(SectionPart::Text(format!(
                "Simulated writes are {off} ms too fast. In simulation, the store uses no CPU \
                 time beyond what is included in fsyncs, round trips and thread wake-ups. Per \
                 real write, the threads of all members and clients ran for {ran} ms and waited \
                 {waited} ms for a core."
            )));
        }
        parts
    }

    fn comparison_table(&self) -> SectionPart {
        let mut rows = vec![table_row([
            "",
            "real",
            "simulated",
            "real spread",
            "error",
            "tolerance",
            "verdict",
        ])];
        for ((name, unit), metric) in METRIC_NAMES_AND_UNITS.iter().zip(self.compare_metrics()) {
            let number =
                |n: f64| if unit.is_empty() { n.to_string() } else { format_significant(n) };
            let median_and_range = |values: &[f64]| {
                format!(
                    "{} ({} to {})",
                    number(median(values)),
                    number(values[0]),
                    number(values[values.len() - 1])
                )
            };
            let percent = |n: f64| 100.0 * n / median(&metric.real).max(1e-9);
            rows.push(vec![
                format!("{name} {unit}"),
                median_and_range(&metric.real),
                median_and_range(&metric.simulated),
                format!("{:.1}%", percent(metric.real_mean_abs_difference)),
                format!("{:+.1}%", percent(metric.median_difference)),
                format!("{:.1}%", percent(metric.tolerance)),
                if metric.is_within_tolerance() { "within" } else { MISSED_CELL_TEXT }.to_string(),
            ]);
        }
        SectionPart::Table(rows, 1)
    }
}

impl CompareResult {
    /// Lays out the result for the terminal or an HTML report.
    pub fn report_layout(&self) -> ReportDocument {
        let mut layout = ReportDocument::new("compare");
        let CompareConfig {
            runs_per_configuration: runs,
            steady_duration,
            leader_kills_per_run,
            profile,
            ..
        } = &self.config;
        let missed = self.out_of_tolerance_count();
        let total = self.paired_runs.len() * METRIC_NAMES_AND_UNITS.len();
        let tone = if missed == 0 { VerdictSeverity::Good } else { VerdictSeverity::Warn };
        layout.verdict =
            Some((tone, format!("{} of {total} metrics within tolerance", total - missed)));
        let heartbeat = show_duration(self.raft_timing.heartbeat);
        let election = show_duration_range(self.raft_timing.election_timeout);
        layout.add_intro(&format!(
            "{}, heartbeat {heartbeat}, election timeout {election}, over {}",
            self.load.describe(),
            self.link_mode.name()
        ));
        layout.add_intro(&format!(
            "{}: {}",
            profile.as_deref().unwrap_or("measured"),
            describe_latencies(&self.profile.hardware)
        ));
        if self.config.system.name != STORE.name {
            let word = self.config.system.name;
            layout.add_intro(&format!(
                "The real and simulated runs both use Wavetank's store, configured as in `tune \
                 --for {word}`."
            ));
        }
        if *runs < MIN_RELIABLE_RUNS || runs * u64::from(*leader_kills_per_run) < MIN_RELIABLE_KILLS
        {
            layout.add_intro(&format!(
                "Too few samples: with fewer than {MIN_RELIABLE_RUNS} runs or {MIN_RELIABLE_KILLS} kills in \
                 total, metrics meet or miss their tolerance by chance."
            ));
        }
        for table in &self.paired_runs {
            let heading = match (
                table.change_from_baseline.syncs.is_zero(),
                table.change_from_baseline.links.is_zero(),
            ) {
                (true, true) => const { glossary_heading("baseline") },
                (false, _) => const { glossary_heading("slower fsyncs") },
                (_, false) => const { glossary_heading("slower links") },
            };
            layout.add_section(heading, table.report_parts());
        }
        let method = format!(
            "Each value is the median of {runs} runs, followed by the minimum and maximum. A run \
             first writes for {} to measure latency. It then kills the leader {}; no_leader is \
             the time without a leader per kill. The spread is the mean difference between two \
             real runs. The tolerance is {BASELINE_TOLERANCE_FACTOR} times the spread for the baseline, and {}% \
             after a change.",
            show_duration(*steady_duration),
            host::human::format_count(leader_kills_per_run, "times"),
            100.0 * CHANGE_TOLERANCE_FRACTION
        );
        let profile_caveat = profile.as_ref().map(|_| {
            "The real members share one disk and have no physical network between them. A \
             profile measured with a single writer, or on other links, does not describe this \
             cluster. Omit --profile to measure it."
                .to_string()
        });
        layout.add_section(
            const { glossary_heading("method") },
            [method].into_iter().chain(profile_caveat).map(SectionPart::Text),
        );
        layout
    }
}
