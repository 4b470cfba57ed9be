//! Formats a comparison as tables of real and simulated runs. A metric outside its tolerance is
//! marked as missed, however small the excess.

use host::unit::{show, show_span};
use kernel::study::column::figure;
use report::glossary::head;
use report::html::Tone;
use report::layout::{Layout, MISSED, Part};
use report::table::row;

use super::config::CompareConfig;
use super::outcome::{BASELINE_TOLERANCE, CHANGE_TOLERANCE, CompareResult, PairedRuns, median};
use super::script::{Change, METRICS};
use crate::machine::describe_latencies;
use crate::systems::STORE;

/// With fewer runs, or fewer kills in total, the output warns that the verdicts are unreliable.
const MIN_RELIABLE_RUNS: u64 = 5;
const MIN_RELIABLE_KILLS: u64 = 50;

impl PairedRuns {
    /// Returns the table for this configuration, with notes on the values that get no verdict.
    fn parts(&self) -> Vec<Part> {
        let [real, simulated] = self.rates().map(figure);
        let mut parts = vec![
            self.table(),
            Part::Text(format!("Writes per second: {real} real, {simulated} simulated.")),
        ];
        if self.change != Change::default() {
            let predicted = format!(
                "With {}. The simulation ran before the real cluster.",
                self.change.describe()
            );
            parts.insert(0, Part::Text(predicted));
        }
        let p50 = &self.rows()[0];
        if let Some([ran, waited]) = self.cores_ms().filter(|_| p50.error < -p50.tolerance) {
            let [off, ran, waited] = [-p50.error, ran, waited].map(figure);
            parts.push(Part::Text(format!(
                "Simulated writes are {off} ms too fast. In simulation, the store uses no CPU \
                 time beyond what is included in fsyncs, round trips and thread wake-ups. Per \
                 real write, the threads of all members and clients ran for {ran} ms and waited \
                 {waited} ms for a core."
            )));
        }
        parts
    }

    fn table(&self) -> Part {
        let mut rows =
            vec![row(["", "real", "simulated", "real spread", "error", "tolerance", "verdict"])];
        for ((name, unit), metric) in METRICS.iter().zip(self.rows()) {
            let number = |n: f64| if unit.is_empty() { n.to_string() } else { figure(n) };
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
                format!("{:.1}%", percent(metric.spread)),
                format!("{:+.1}%", percent(metric.error)),
                format!("{:.1}%", percent(metric.tolerance)),
                if metric.is_within_tolerance() { "within" } else { MISSED }.to_string(),
            ]);
        }
        Part::Table(rows, 1)
    }
}

impl CompareResult {
    /// Lays out the result for the terminal or an HTML report.
    pub fn layout(&self) -> Layout {
        let mut layout = Layout::new("compare");
        let CompareConfig { runs, steady, kills, profile, .. } = &self.config;
        let missed = self.missed();
        let total = self.tables.len() * METRICS.len();
        let tone = if missed == 0 { Tone::Good } else { Tone::Warn };
        layout.verdict =
            Some((tone, format!("{} of {total} metrics within tolerance", total - missed)));
        let heartbeat = show(self.timing.heartbeat);
        let election = show_span(self.timing.election);
        layout.intro(&format!(
            "{}, heartbeat {heartbeat}, election timeout {election}, over {}",
            self.load.describe(),
            self.links.name()
        ));
        layout.intro(&format!(
            "{}: {}",
            profile.as_deref().unwrap_or("measured"),
            describe_latencies(&self.profile.hardware)
        ));
        if self.config.system.name != STORE.name {
            let word = self.config.system.name;
            layout.intro(&format!(
                "The real and simulated runs both use Wavetank's store, configured as in `tune \
                 --for {word}`."
            ));
        }
        if *runs < MIN_RELIABLE_RUNS || runs * u64::from(*kills) < MIN_RELIABLE_KILLS {
            layout.intro(&format!(
                "Too few samples: with fewer than {MIN_RELIABLE_RUNS} runs or {MIN_RELIABLE_KILLS} kills in \
                 total, metrics meet or miss their tolerance by chance."
            ));
        }
        for table in &self.tables {
            let heading = match (table.change.syncs.is_zero(), table.change.links.is_zero()) {
                (true, true) => const { head("baseline") },
                (false, _) => const { head("slower fsyncs") },
                (_, false) => const { head("slower links") },
            };
            layout.section(heading, table.parts());
        }
        let method = format!(
            "Each value is the median of {runs} runs, followed by the minimum and maximum. A run \
             first writes for {} to measure latency. It then kills the leader {}; no_leader is \
             the time without a leader per kill. The spread is the mean difference between two \
             real runs. The tolerance is {BASELINE_TOLERANCE} times the spread for the baseline, and {}% \
             after a change.",
            show(*steady),
            host::human::counted(kills, "times"),
            100.0 * CHANGE_TOLERANCE
        );
        let profile_caveat = profile.as_ref().map(|_| {
            "The real members share one disk and have no physical network between them. A \
             profile measured with a single writer, or on other links, does not describe this \
             cluster. Omit --profile to measure it."
                .to_string()
        });
        layout.section(
            const { head("method") },
            [method].into_iter().chain(profile_caveat).map(Part::Text),
        );
        layout
    }
}
