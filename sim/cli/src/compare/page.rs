//! Real and simulated runs side by side. A figure is the median of its runs; what two real runs differ by is
//! the mean over all pairs. On the machine as it is a prediction may be off by one and a half times that;
//! after a change, by a quarter of the real figure.
//!
//! A miss is printed as one, however small it is in itself.

use host::unit::{show, show_span};
use kernel::study::column::figure;
use serde_json::{Map, Value, json};

use super::Args;
use super::network::Links;
use super::script::{Change, FIGURES, Run};
use crate::machine::about;
use crate::machine::constants::Constants;
use crate::machine::load::Load;
use crate::tune::systems::{STORE, Timing};
use report::glossary::head;
use report::html::Tone;
use report::layout::{Layout, MISSED, Part};
use report::table::row;

/// The aims.
const SPREADS: f64 = 1.5;
const SHARE: f64 = 0.25;
/// Below these the page warns of chance.
const RUNS_SURE: u64 = 5;
const KILLS_SURE: u64 = 50;

/// Runs of one machine, both ways.
pub struct Both {
    /// What was changed.
    pub change: Change,
    /// By real processes.
    pub real: Vec<Run>,
    /// By seeds from 0 on.
    pub simulated: Vec<Run>,
}

/// One figure of them.
struct Row {
    real: Vec<f64>,
    simulated: Vec<f64>,
    /// What two real runs differ by.
    spread: f64,
    /// Simulated less real.
    off: f64,
    /// What that may be.
    aim: f64,
}

impl Row {
    fn is_within(&self) -> bool {
        self.off.abs() <= self.aim
    }
}

/// One figure of some runs, sorted.
fn column(runs: &[Run], at: usize) -> Vec<f64> {
    sorted(runs.iter().map(|run| run.figures[at]).collect())
}

fn sorted(mut all: Vec<f64>) -> Vec<f64> {
    all.sort_by(f64::total_cmp);
    all
}

fn median(sorted: &[f64]) -> f64 {
    sorted[(sorted.len() - 1) / 2].midpoint(sorted[sorted.len() / 2])
}

/// Some runs in a few words.
pub fn line(runs: &[Run]) -> String {
    let [p50, p99, without] = [0, 1, 2].map(|at| figure(median(&column(runs, at))));
    format!("write p50 {p50} ms, p99 {p99} ms, no leader {without} ms")
}

impl Both {
    fn rows(&self) -> [Row; 5] {
        std::array::from_fn(|at| {
            let real = column(&self.real, at);
            let simulated = column(&self.simulated, at);
            let apart: f64 =
                real.iter().flat_map(|a| real.iter().map(move |b| (a - b).abs())).sum();
            let spread = apart / (real.len() * (real.len() - 1)) as f64;
            let aim = if self.change == Change::default() {
                SPREADS * spread
            } else {
                SHARE * median(&real)
            };
            Row { off: median(&simulated) - median(&real), real, simulated, spread, aim }
        })
    }

    /// Writes a second, real and simulated.
    fn rates(&self) -> [f64; 2] {
        [&self.real, &self.simulated]
            .map(|runs| median(&sorted(runs.iter().map(|run| run.rate).collect())))
    }

    /// What a real write took of the cores, and waited for them.
    fn cores_ms(&self) -> Option<[f64; 2]> {
        let all: Vec<[f64; 2]> = self.real.iter().map(|run| run.cores_ms).collect::<Option<_>>()?;
        Some([0, 1].map(|at| median(&sorted(all.iter().map(|both| both[at]).collect()))))
    }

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

/// A comparison, ready to be shown.
pub struct Page<'a> {
    /// What was typed.
    pub args: &'a Args,
    /// The load that was run.
    pub load: Load,
    /// The members' settings.
    pub timing: Timing,
    /// What was between them.
    pub links: Links,
    /// The profile that predictions rest on.
    pub machine: Constants,
    /// The machine as it is, then the changes.
    pub all: Vec<Both>,
}

impl Page<'_> {
    /// How many figures are off by more than their aim.
    pub fn missed(&self) -> usize {
        self.all.iter().flat_map(Both::rows).filter(|row| !row.is_within()).count()
    }

    /// For people.
    pub fn layout(&self) -> Layout {
        let mut page = Layout::new("compare");
        let Args { runs, steady, kills, profile, .. } = self.args;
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
        if self.args.system.word != STORE.word {
            let word = self.args.system.word;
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

    /// For machines.
    pub fn json(&self) -> Value {
        let figure = |((name, unit), one): (&(&str, &str), Row)| {
            let all = json!({
                "unit": unit, "real": one.real, "simulated": one.simulated, "spread": one.spread,
                "off": one.off, "aim": one.aim, "within": one.is_within(),
            });
            ((*name).to_string(), all)
        };
        let both = |both: &Both| {
            let figures: Map<_, _> = FIGURES.iter().zip(both.rows()).map(figure).collect();
            let [real, simulated] = both.rates();
            json!({
                "change": both.change.about(),
                "figures": figures,
                "rate": {"real": real, "simulated": simulated},
                "cores_ms": both.cores_ms().map(|[ran, waited]| json!({"ran": ran, "waited": waited})),
            })
        };
        json!({
            "links": self.links.word(),
            "missed": self.missed(),
            "compared": self.all.iter().map(both).collect::<Vec<_>>(),
            "profile": self.machine.text(""),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_aim_is_the_spread_of_real_runs_and_after_a_change_a_quarter() {
        // Pairs differ by 2, 4 and 6.
        let run = |figures| Run { figures, ..Run::default() };
        let real = [[98.0; 5], [104.0; 5], [100.0; 5]].map(run).to_vec();
        let simulated = vec![run([94.0, 106.1, 125.0, 74.0, 100.0])];
        let mut both = Both { change: Change::default(), real, simulated };
        assert_eq!(both.rows().map(|row| row.is_within()), [true, false, false, false, true]);
        both.change.syncs = Duration::from_millis(8);
        assert_eq!(both.rows().map(|row| row.is_within()), [true, true, true, false, true]);
    }
}
