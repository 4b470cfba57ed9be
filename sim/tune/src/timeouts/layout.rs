//! Formats the output of `tune`. If a metric of the store does not apply to the chosen system, an
//! explanation is printed in its place. Unstable settings come with a command that reproduces an
//! election.

use kernel::study::column::figure;
use report::chart::scatter::{PlotPoint, ScatterPlot};
use report::glossary::head;
use report::html::Tone;
use report::layout::{Layout, Part};
use report::study::interval;
use report::table::row;

use super::case::Test;
use super::outcome::{MIN_RELIABLE_SEEDS, TuneResult};
use super::search::{RoundResult, recovery_ms};
use super::trial::{Evaluation, TestResult};
use crate::machine::Load;

/// The minimum number of fault-free runs for a confidence interval. Fewer do not sample enough of
/// the tail.
const MIN_RUNS_FOR_INTERVAL: usize = 8;
const NO_LEADER: &str = "time without a leader after a crash, s";
const NEEDLESS: &str = "needless elections per month";

/// Formats `number` to one significant digit, with a leading `~`.
fn roughly(number: f64) -> String {
    format!("~{}", format!("{number:.0e}").parse().unwrap_or(number))
}

impl TuneResult {
    /// Lays out the result for the terminal or an HTML report. `arguments` are the command-line
    /// arguments that reproduce it.
    pub fn layout(&self, arguments: &str) -> Layout {
        let TuneResult { case, round, .. } = self;
        let mut layout = Layout::new(&format!("tune for {}", case.system.name));
        layout.verdict = self.is_provisional().then(|| (Tone::Warn, "provisional".to_string()));
        let load = Load { rate: case.clients().rate, ..case.load };
        layout.intro(&format!("{}, --seeds {:?}", load.describe(), round.seeds));
        layout.intro(&self.machine.describe(&case.machine.hardware));
        self.machine.estimate_note().inspect(|note| layout.intro(note));
        layout.section(const { head("recommended") }, self.recommended());
        layout.section(const { head("trade-offs") }, self.trade_offs());
        layout.section(const { head("disruptions") }, self.disruptions());
        let marks =
            "> recommended, t current, o stable, x unstable, * unstable but on the Pareto front"
                .to_string();
        layout.section(
            const { head("Pareto front") },
            [Part::Scatter(self.plane()), Part::Legend(marks)],
        );
        let variants = round
            .sensitivity
            .iter()
            .map(|(change, evaluation)| (change.clone(), evaluation.as_ref()));
        let mut variants = self.rows(variants);
        // Drop the write latency column: a single fault-free run samples too little of the tail to
        // compare two variants.
        if case.system.write_latency_caveat.is_none() {
            variants.iter_mut().for_each(|row| drop(row.pop()));
        }
        let variants = round.best().map(|_| Part::Table(variants, 1));
        layout.section(const { head("what would change it") }, variants);
        layout.section(const { head("advice") }, self.advice());
        layout.section(
            const { head("model differences") },
            case.system.differences.iter().map(|text| Part::Text((*text).to_string())),
        );
        let all =
            round.evaluations.iter().map(|evaluation| (self.marks(evaluation), Some(evaluation)));
        let marks = "> recommended, t current, * on the Pareto front, x unstable. To reproduce this \
             report:";
        let cells = [
            Part::Table(self.rows(all), 1),
            Part::Text(marks.to_string()),
            Part::Code(format!("{} {arguments}", self.program)),
        ];
        layout.section(const { head("cells") }, cells.map(Part::html_only));
        layout
    }

    fn recommended(&self) -> Vec<Part> {
        let system = self.case.system;
        let current = self.round.evaluation(self.round.current);
        let Some(best) = self.round.best() else {
            let longest = self.round.evaluations.last().unwrap_or(current);
            let mut parts =
                vec![Part::Text("None of the timeouts that were tried is stable.".to_string())];
            parts.extend(self.explain_instability("The longest timeout", longest));
            return parts;
        };
        let mut parts = vec![Part::Code((system.format_settings)(best.timing))];
        let criterion = if system.no_leader_caveat.is_none() {
            "fastest recovery from a crash"
        } else {
            "shortest timeout"
        };
        parts.push(Part::Text(format!(
            "This setting has the {criterion} among those that had no election in any seed under the \
             disruptions below. There is no safety margin beyond those disruptions; add worse \
             ones with --survive."
        )));
        if best.timing == current.timing {
            parts.push(Part::Text("This is your current setting, so keep it.".to_string()));
        } else if current.is_stable() {
            parts.push(Part::Text(
                "Your current setting is also stable. Change it only if recovery from a crash is \
                 too slow."
                    .into(),
            ));
        }
        parts.extend(self.explain_instability("Your current setting", current));
        self.warnings(best).into_iter().map(Part::Text).chain(parts).collect()
    }

    /// Returns the warnings that are printed before the recommendation.
    fn warnings(&self, best: &Evaluation) -> Vec<String> {
        let rate = self.case.clients().rate;
        let mut all = Vec::new();
        if !best.keeps_up {
            all.push(format!(
                "This cluster cannot sustain {rate} writes/s, and no timeout will fix that."
            ));
        } else if rate < self.case.load.rate {
            all.push(format!(
                "The rate was lowered to {rate} writes/s, because the number of writes in flight \
                 is limited."
            ));
        }
        if self.is_provisional() {
            all.push(format!(
                "Do not use this result yet: with fewer than {MIN_RELIABLE_SEEDS} seeds, timeouts that \
                 are too short often appear stable. Run the command again to add seeds, or use \
                 --time 1h to run them all."
            ));
        }
        all
    }

    fn explain_instability(&self, subject: &str, evaluation: &Evaluation) -> Vec<Part> {
        let note = |(cause, command)| {
            vec![
                Part::Text(format!("{subject} leads to an election {cause}:")),
                Part::Code(command),
            ]
        };
        self.counterexample(evaluation).map_or(Vec::new(), note)
    }

    /// Builds a table of settings and their metrics. Metrics that are not estimated for this system
    /// have no column.
    fn rows<'p>(
        &self,
        all: impl Iterator<Item = (String, Option<&'p Evaluation>)>,
    ) -> Vec<Vec<String>> {
        let system = self.case.system;
        let line = |name: String, knobs: Vec<String>, metrics: [String; 3]| {
            let shown =
                [system.no_leader_caveat.is_none(), true, system.write_latency_caveat.is_none()];
            let metrics = metrics.into_iter().zip(shown).filter(|(_, shown)| *shown);
            [name].into_iter().chain(knobs).chain(metrics.map(|(text, _)| text)).collect()
        };
        let names = (system.knobs)(system.defaults).into_iter().map(|(name, _)| name.to_string());
        let header = line(
            String::new(),
            names.collect(),
            ["no leader s", "needless elections/month", "write p99 ms"].map(String::from),
        );
        let to_row = |(name, evaluation): (String, Option<&Evaluation>)| {
            let Some(evaluation) = evaluation else {
                let none =
                    (system.knobs)(system.defaults).iter().map(|_| "none".to_string()).collect();
                return line(name, none, ["-"; 3].map(String::from));
            };
            let writes = match &evaluation.write_p99 {
                _ if !evaluation.keeps_up => "falls behind".to_string(),
                Some(few) if few.seeds < MIN_RUNS_FOR_INTERVAL => roughly(few.mean),
                many => interval(many.as_ref(), 1.0),
            };
            let needless = if evaluation.needless_without_faults > 0.0 {
                roughly(evaluation.needless_per_month()[0])
            } else {
                interval(Some(&evaluation.needless), 1.0)
            };
            let metrics = [interval(evaluation.no_leader.as_ref(), 1e3), needless, writes];
            line(
                name,
                (system.knobs)(evaluation.timing).into_iter().map(|(_, value)| value).collect(),
                metrics,
            )
        };
        [header].into_iter().chain(all.map(to_row)).collect()
    }

    /// Returns the recommended, current and advised settings with their labels, omitting any that
    /// do not exist.
    fn labelled_settings(&self) -> Vec<(&'static str, &Evaluation)> {
        let RoundResult { current, advice, .. } = &self.round;
        let current_label = if self.current_is_default { "current (default)" } else { "current" };
        let all = [
            ("recommended", self.round.best().map(|best| best.timing)),
            (current_label, Some(*current)),
            ("advised", advice.timing),
        ];
        all.into_iter()
            .filter_map(|(name, timing)| Some((name, self.round.evaluation(timing?))))
            .collect()
    }

    fn trade_offs(&self) -> Vec<Part> {
        let named = self
            .labelled_settings()
            .into_iter()
            .map(|(name, evaluation)| (name.to_string(), Some(evaluation)));
        let system = self.case.system;
        let crash = system
            .no_leader_caveat
            .map_or(" Time without a leader is measured after a crash.", |_| "");
        let writes = system.write_latency_caveat.map_or(
            " Write latency is measured without faults, by clients one round trip away.",
            |_| "",
        );
        let note = format!(
            "Values are means with 95% confidence intervals.{crash} Needless elections are \
             estimated from the disruptions below; where none was observed, there may still be \
             up to {} per month. A ~ marks a rough estimate from a few runs without \
             faults.{writes}",
            figure(self.undetected_per_month())
        );
        let caveats = [system.no_leader_caveat, system.write_latency_caveat].into_iter().flatten();
        [Part::Table(self.rows(named), 1), Part::Text(note)]
            .into_iter()
            .chain(caveats.map(|why| Part::Text(why.to_string())))
            .collect()
    }

    fn disruptions(&self) -> Vec<Part> {
        let named = self.labelled_settings();
        let mut rows = vec![row(["", "reason", "per month"])];
        rows[0].extend(named.iter().map(|(name, _)| (*name).to_string()));
        for (index, test) in self.case.tests().iter().enumerate() {
            let mut line = match test {
                Test::NoFaults => row(["none", "the hosts' own tail latencies", "-"]),
                Test::Crash => continue,
                Test::Disruption(_, disruption) => {
                    row([&disruption.to_string(), disruption.why, &figure(disruption.per_month)])
                }
            };
            let format_result =
                |TestResult { unstable_seeds: lost, seeds, no_ack }: &TestResult| {
                    let no_ack_secs =
                        no_ack.as_ref().map_or("-".into(), |s| format!("{:.2}", s.mean / 1e3));
                    format!("{}/{seeds} ({no_ack_secs} s)", lost.len())
                };
            line.extend(
                named.iter().map(|(_, evaluation)| format_result(&evaluation.results[index])),
            );
            rows.push(line);
        }
        let note = "Each cell shows the seeds that had an election, and how long no write was \
             acknowledged. Frequencies are assumed unless you give them, as in --survive \
             'disk_stall 1s 4/month'.";
        vec![Part::Table(rows, 2), Part::Text(note.to_string())]
    }

    fn marks(&self, evaluation: &Evaluation) -> String {
        let marks = [
            (self.round.best().is_some_and(|best| best.timing == evaluation.timing), '>'),
            (evaluation.timing == self.round.current, 't'),
            (self.round.is_on_front(evaluation), '*'),
            (!evaluation.is_stable(), 'x'),
        ];
        marks.iter().filter(|mark| mark.0).map(|mark| mark.1).collect()
    }

    fn plane(&self) -> ScatterPlot {
        let spot = |evaluation: &Evaluation| PlotPoint {
            x: recovery_ms(evaluation).map(|ms| ms / 1e3),
            y: evaluation.needless_per_month(),
            marks: self.marks(evaluation),
            name: (self.case.system.format_settings)(evaluation.timing),
        };
        let x_label =
            if self.case.system.no_leader_caveat.is_none() { NO_LEADER } else { "timeout, s" };
        ScatterPlot {
            axis_labels: [x_label, NEEDLESS].map(String::from),
            points: self.round.evaluations.iter().map(spot).collect(),
        }
    }

    fn advice(&self) -> Vec<Part> {
        let mut parts = vec![Part::Text(self.round.advice.text.clone())];
        let Some(advised) = self.round.advice.timing.map(|timing| self.round.evaluation(timing))
        else {
            return parts;
        };
        let Some(best) = self.round.best().filter(|_| advised.is_stable()) else {
            parts.extend(self.explain_instability("That is too short here. It", advised));
            return parts;
        };
        match best.no_leader.as_ref().zip(advised.no_leader.as_ref()) {
            Some((recommended_outage, advised_outage))
                if best.timing.election.min < advised.timing.election.min =>
            {
                let more = figure((advised_outage.mean - recommended_outage.mean) / 1e3);
                parts.push(Part::Text(format!(
                    "That setting is stable. Its margin adds {more} s without a leader after \
                     each crash, as in this run:"
                )));
                parts.push(Part::Code(self.rerun_command(
                    &Test::Crash,
                    advised.timing,
                    self.round.seeds.start,
                )));
            }
            _ => parts.push(Part::Text("That setting is stable.".to_string())),
        }
        parts
    }
}
