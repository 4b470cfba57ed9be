//! Real and simulated runs side by side, for people. A miss is printed as one, however small it is.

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

/// Below these the page warns of chance.
const RUNS_SURE: u64 = 5;
const KILLS_SURE: u64 = 50;

impl Both {
    /// The table, and what is not judged.
    fn parts(&self) -> Vec<Part> {
        let [real, simulated] = self.rates().map(figure);
        let mut parts = vec![
            self.table(),
            Part::Text(format!("Writes a second: {real} real, {simulated} simulated.")),
        ];
        if self.change != Change::default() {
            let predicted = format!("With {}: predicted first, then run.", self.change.about());
            parts.insert(0, Part::Text(predicted));
        }
        let p50 = &self.rows()[0];
        if let Some([ran, waited]) = self.cores_ms().filter(|_| p50.off < -p50.aim) {
            let [off, ran, waited] = [-p50.off, ran, waited].map(figure);
            parts.push(Part::Text(format!(
                "Simulated writes are {off} ms too quick. There the store takes no processor time \
                 beyond that of syncs, round trips and wakings. For each real write the threads \
                 of members and clients together ran for {ran} ms, and waited {waited} ms for a core."
            )));
        }
        parts
    }

    fn table(&self) -> Part {
        let mut rows =
            vec![row(["", "real", "simulated", "real runs differ", "off by", "aim", "verdict"])];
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
                format!("{:.1} %", share(one.spread)),
                format!("{:+.1} %", share(one.off)),
                format!("{:.1} %", share(one.aim)),
                if one.is_within() { "within" } else { MISSED }.to_string(),
            ]);
        }
        Part::Table(rows, 1)
    }
}

impl CompareResult {
    /// The result for people.
    pub fn layout(&self) -> Layout {
        let mut page = Layout::new("compare");
        let CompareConfig { runs, steady, kills, profile, .. } = &self.config;
        let missed = self.missed();
        let all = self.all.len() * FIGURES.len();
        let tone = if missed == 0 { Tone::Good } else { Tone::Warn };
        page.verdict = Some((tone, format!("{} of {all} figures within their aim", all - missed)));
        let heartbeat = show(self.timing.heartbeat);
        let election = show_span(self.timing.election);
        page.lead(&format!(
            "{}, heartbeat {heartbeat}, election time-out {election}, over {}",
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
            page.lead(&format!("Both sides are our store, set up as `tune --for {word}` does."));
        }
        if *runs < RUNS_SURE || runs * u64::from(*kills) < KILLS_SURE {
            page.lead(&format!(
                "Too few to judge by: with less than {RUNS_SURE} runs and {KILLS_SURE} kills in \
                 all, figures miss and meet their aims by chance."
            ));
        }
        for both in &self.all {
            let heading = match (both.change.syncs.is_zero(), both.change.links.is_zero()) {
                (true, true) => const { head("as it is") },
                (false, _) => const { head("slower syncs") },
                (_, false) => const { head("slower links") },
            };
            page.section(heading, both.parts());
        }
        let method = format!(
            "Medians of {runs} runs each way, with the least and the greatest. A run writes for \
             {}, which gives the latencies; then {kills} leaders are killed in turn, and no_leader \
             is the time for each. The aim is {SPREADS} times what two real runs differ on \
             average, and after a change {} %.",
            show(*steady),
            100.0 * SHARE
        );
        let shared = profile.as_ref().map(|_| {
            "Real members share one disk and have no wire between them. A profile of one writer, or of other \
             links, is not of this cluster; without --profile it is measured."
                .to_string()
        });
        page.section(const { head("method") }, [method].into_iter().chain(shared).map(Part::Text));
        page
    }
}
