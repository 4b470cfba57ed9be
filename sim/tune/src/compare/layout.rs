//! Formats a comparison as tables of real and simulated runs. A metric outside its tolerance is
//! marked as missed, however small the excess.

use host::unit::{show, show_span};
use kernel::study::column::figure;
use report::glossary::head;
use report::html::Tone;
use report::layout::{Layout, MISSED, Part};
use report::table::row;

use super::config::CompareConfig;
use super::outcome::{Both, CompareResult, SHARE, SPREADS, median};
use super::script::{Change, FIGURES};
use crate::machine::about;
use crate::systems::STORE;

/// With fewer runs, or fewer kills in total, the output warns that the verdicts are unreliable.
const RUNS_SURE: u64 = 5;
const KILLS_SURE: u64 = 50;

impl Both {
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
                self.change.about()
            );
            parts.insert(0, Part::Text(predicted));
        }
        let p50 = &self.rows()[0];
        if let Some([ran, waited]) = self.cores_ms().filter(|_| p50.off < -p50.aim) {
            let [off, ran, waited] = [-p50.off, ran, waited].map(figure);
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
        for ((name, unit), one) in FIGURES.iter().zip(self.rows()) {
            let number = |n: f64| if unit.is_empty() { n.to_string() } else { figure(n) };
            let runs = |all: &[f64]| {
                format!(
                    "{} ({} to {})",
                    number(median(all)),
                    number(all[0]),
                    number(all[all.len() - 1])
                )
            };
            let share = |n: f64| 100.0 * n / median(&one.real).max(1e-9);
            rows.push(vec![
                format!("{name} {unit}"),
                runs(&one.real),
                runs(&one.simulated),
                format!("{:.1}%", share(one.spread)),
                format!("{:+.1}%", share(one.off)),
                format!("{:.1}%", share(one.aim)),
                if one.is_within() { "within" } else { MISSED }.to_string(),
            ]);
        }
        Part::Table(rows, 1)
    }
}

impl CompareResult {
    /// Lays out the result for the terminal or an HTML report.
    pub fn layout(&self) -> Layout {
        let mut page = Layout::new("compare");
        let CompareConfig { runs, steady, kills, profile, .. } = &self.config;
        let missed = self.missed();
        let all = self.all.len() * FIGURES.len();
        let tone = if missed == 0 { Tone::Good } else { Tone::Warn };
        page.verdict = Some((tone, format!("{} of {all} metrics within tolerance", all - missed)));
        let heartbeat = show(self.timing.heartbeat);
        let election = show_span(self.timing.election);
        page.lead(&format!(
            "{}, heartbeat {heartbeat}, election timeout {election}, over {}",
            self.load.about(),
            self.links.word()
        ));
        page.lead(&format!(
            "{}: {}",
            profile.as_deref().unwrap_or("measured"),
            about(&self.machine.hardware)
        ));
        if self.config.system.word != STORE.word {
            let word = self.config.system.word;
            page.lead(&format!(
                "The real and simulated runs both use Wavetank's store, configured as in `tune \
                 --for {word}`."
            ));
        }
        if *runs < RUNS_SURE || runs * u64::from(*kills) < KILLS_SURE {
            page.lead(&format!(
                "Too few samples: with fewer than {RUNS_SURE} runs or {KILLS_SURE} kills in \
                 total, metrics meet or miss their tolerance by chance."
            ));
        }
        for both in &self.all {
            let heading = match (both.change.syncs.is_zero(), both.change.links.is_zero()) {
                (true, true) => const { head("baseline") },
                (false, _) => const { head("slower fsyncs") },
                (_, false) => const { head("slower links") },
            };
            page.section(heading, both.parts());
        }
        let method = format!(
            "Each value is the median of {runs} runs, followed by the minimum and maximum. A run \
             first writes for {} to measure latency. It then kills the leader {}; no_leader is \
             the time without a leader per kill. The spread is the mean difference between two \
             real runs. The tolerance is {SPREADS} times the spread for the baseline, and {}% \
             after a change.",
            show(*steady),
            host::human::counted(kills, "times"),
            100.0 * SHARE
        );
        let shared = profile.as_ref().map(|_| {
            "The real members share one disk and have no physical network between them. A \
             profile measured with a single writer, or on other links, does not describe this \
             cluster. Omit --profile to measure it."
                .to_string()
        });
        page.section(const { head("method") }, [method].into_iter().chain(shared).map(Part::Text));
        page
    }
}
