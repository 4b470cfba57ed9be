//! Formats a comparison as tables of real and simulated runs. A metric outside its tolerance is
//! marked as missed, however small the excess.

use host::unit::{show_duration, show_duration_range};
use report::glossary::checked_glossary_term;
use report::html::VerdictSeverity;
use report::layout::{MISSED_CELL_TEXT, ReportDocument, SectionPart};
use report::table::table_row;
use report::text::format_significant;
use statistics::summary::median;

use super::config::CompareConfig;
use super::outcome::{
    BASELINE_TOLERANCE_SPREADS, CompareResult, MAX_BASELINE_TOLERANCE_FRACTION,
    RealAndSimulatedRuns, VARIANT_TOLERANCE_FRACTION,
};
use super::run::SEEDS_PER_REAL_RUN;
use super::script::{AddedDelays, METRIC_NAMES_AND_UNITS};
use crate::machine::describe_latencies;
use crate::systems::WAVETANK_STORE;

/// With fewer runs, or fewer kills in total, the output warns that the verdicts are unreliable.
const MIN_RUNS_FOR_VERDICT: u64 = 5;
const MIN_KILLS_FOR_VERDICT: u64 = 50;

impl RealAndSimulatedRuns {
    /// Returns the table for this configuration, with notes on the values that get no verdict.
    fn table_and_notes(&self) -> Vec<SectionPart> {
        let [real, simulated] = self.median_write_rates().map(format_significant);
        let mut parts = vec![
            self.comparison_table(),
            SectionPart::Text(format!("Writes per second: {real} real, {simulated} simulated.")),
        ];
        if self.added_delays != AddedDelays::default() {
            let predicted = format!(
                "With {}. The simulation ran before the real cluster.",
                self.added_delays.describe()
            );
            parts.insert(0, SectionPart::Text(predicted));
        }
        let p50 = &self.compare_metrics()[0];
        if let Some([ran, waited]) =
            self.run_and_wait_ms_per_write().filter(|_| p50.median_difference < -p50.tolerance)
        {
            let [off, ran, waited] = [-p50.median_difference, ran, waited].map(format_significant);
            parts.push(SectionPart::Text(format!(
                "Simulated writes are {off} ms too fast. Per real write, the threads of all \
                 members and clients ran for {ran} ms and waited {waited} ms for a core. If they \
                 waited much longer than they ran, other processes were using the cores, which \
                 is not simulated; repeat the comparison on an idle machine."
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
        let total = self.runs_by_configuration.len() * METRIC_NAMES_AND_UNITS.len();
        let severity = if missed == 0 { VerdictSeverity::Good } else { VerdictSeverity::Warn };
        layout.verdict =
            Some((severity, format!("{} of {total} metrics within tolerance", total - missed)));
        let heartbeat = show_duration(self.raft_timing_settings.heartbeat);
        let election = show_duration_range(self.raft_timing_settings.election_timeout);
        layout.add_intro(&format!(
            "{}, heartbeat {heartbeat}, election timeout {election}, over {}",
            self.load.describe(),
            self.network_mode.name()
        ));
        layout.add_intro(&format!(
            "{}: {}",
            profile.as_deref().unwrap_or("measured"),
            describe_latencies(&self.profile.hardware)
        ));
        if self.config.imitated_system.name != WAVETANK_STORE.name {
            let word = self.config.imitated_system.name;
            layout.add_intro(&format!(
                "The real and simulated runs both use Wavetank's store, configured as in `tune \
                 --for {word}`."
            ));
        }
        if *runs < MIN_RUNS_FOR_VERDICT
            || runs * u64::from(*leader_kills_per_run) < MIN_KILLS_FOR_VERDICT
        {
            layout.add_intro(&format!(
                "Too few samples: with fewer than {MIN_RUNS_FOR_VERDICT} runs or {MIN_KILLS_FOR_VERDICT} kills in \
                 total, metrics meet or miss their tolerance by chance."
            ));
        }
        for table in &self.runs_by_configuration {
            let heading =
                match (table.added_delays.syncs.is_zero(), table.added_delays.links.is_zero()) {
                    (true, true) => const { checked_glossary_term("baseline") },
                    (false, _) => const { checked_glossary_term("slower fsyncs") },
                    (_, false) => const { checked_glossary_term("slower links") },
                };
            layout.add_section(heading, table.table_and_notes());
        }
        let method = format!(
            "Each value is the median of {runs} real or {} simulated runs, followed by the \
             minimum and maximum. A run first writes for {} to measure latency. It then kills the leader {}; no_leader is \
             the time without a leader per kill. The spread is the mean difference between two \
             real runs. The tolerance is {BASELINE_TOLERANCE_SPREADS} times the spread for the \
             baseline, but at most {}% of the real median; after a change it is {}%.",
            runs * SEEDS_PER_REAL_RUN,
            show_duration(*steady_duration),
            host::human::count_with_noun(leader_kills_per_run, "times"),
            100.0 * MAX_BASELINE_TOLERANCE_FRACTION,
            100.0 * VARIANT_TOLERANCE_FRACTION
        );
        let profile_caveat = profile.as_ref().map(|_| {
            "The real members share one disk and have no physical network between them. A \
             profile measured with a single writer, or on other links, does not describe this \
             cluster. Omit --profile to measure it."
                .to_string()
        });
        layout.add_section(
            const { checked_glossary_term("method") },
            [method].into_iter().chain(profile_caveat).map(SectionPart::Text),
        );
        layout
    }
}
