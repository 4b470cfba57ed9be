//! Formats the output of `tune`. If a metric of the store does not apply to the chosen system, an
//! explanation is printed in its place. Unstable settings come with a command that reproduces an
//! election.

use kernel::study::column::format_significant;
use report::chart::scatter::{PlotPoint, ScatterPlot};
use report::glossary::checked_glossary_term;
use report::html::VerdictSeverity;
use report::layout::{ReportDocument, SectionPart};
use report::study::format_mean_with_interval;
use report::table::table_row;

use super::case::TestCondition;
use super::outcome::{MIN_RELIABLE_SEEDS, TimeoutTuningResult};
use super::search::{SearchRoundResult, recovery_ms_with_bounds};
use super::trial::{TestConditionResult, TimingEvaluation};
use crate::machine::ClusterAndWriteLoad;

/// The minimum number of fault-free runs for a confidence interval. Fewer do not sample enough of
/// the tail.
const MIN_RUNS_FOR_INTERVAL: usize = 8;
const NO_LEADER_AXIS_LABEL: &str = "time without a leader after a crash, s";
const ELECTIONS_AXIS_LABEL: &str = "needless elections per month";

/// Formats `number` to one significant digit, with a leading `~`.
fn format_approximate(number: f64) -> String {
    format!("~{}", format!("{number:.0e}").parse().unwrap_or(number))
}

impl TimeoutTuningResult {
    /// Lays out the result for the terminal or an HTML report. `arguments` are the command-line
    /// arguments that reproduce it.
    pub fn to_report_document(&self, arguments: &str) -> ReportDocument {
        let TimeoutTuningResult { target, last_round, .. } = self;
        let mut layout = ReportDocument::new(&format!("tune for {}", target.system.name));
        layout.verdict =
            self.is_provisional().then(|| (VerdictSeverity::Warn, "provisional".to_string()));
        let load = ClusterAndWriteLoad {
            writes_per_sec: target.client_pacing().total_writes_per_sec,
            ..target.load
        };
        layout.add_intro(&format!("{}, --seeds {:?}", load.describe(), last_round.seed_range));
        layout.add_intro(&self.machine_spec.describe(&target.host_profile.hardware));
        self.machine_spec.tail_estimate_note().inspect(|note| layout.add_intro(note));
        layout.add_section(
            const { checked_glossary_term("recommended") },
            self.recommendation_section(),
        );
        layout
            .add_section(const { checked_glossary_term("trade-offs") }, self.trade_offs_section());
        layout.add_section(
            const { checked_glossary_term("disruptions") },
            self.disruptions_section(),
        );
        let marks =
            "> recommended, t current, o stable, x unstable, * unstable but on the Pareto front"
                .to_string();
        layout.add_section(
            const { checked_glossary_term("Pareto front") },
            [SectionPart::Scatter(self.trade_off_plot()), SectionPart::Legend(marks)],
        );
        let variants = last_round
            .sensitivity_checks
            .iter()
            .map(|(change, evaluation)| (change.clone(), evaluation.as_ref()));
        let mut variants = self.metrics_table_rows(variants);
        // Drop the write latency column: a single fault-free run samples too little of the tail to
        // compare two variants.
        if target.system.write_latency_caveat.is_none() {
            variants.iter_mut().for_each(|row| drop(row.pop()));
        }
        let variants = last_round.best().map(|_| SectionPart::Table(variants, 1));
        layout.add_section(const { checked_glossary_term("what would change it") }, variants);
        layout.add_section(const { checked_glossary_term("advice") }, self.vendor_advice_section());
        layout.add_section(
            const { checked_glossary_term("model differences") },
            target.system.fidelity_notes.iter().map(|text| SectionPart::Text((*text).to_string())),
        );
        let all = last_round
            .evaluations
            .iter()
            .map(|evaluation| (self.plot_marker_chars(evaluation), Some(evaluation)));
        let marks = "> recommended, t current, * on the Pareto front, x unstable. To reproduce this \
             report:";
        let cells = [
            SectionPart::Table(self.metrics_table_rows(all), 1),
            SectionPart::Text(marks.to_string()),
            SectionPart::Code(format!("{} {arguments}", self.simulator_command)),
        ];
        layout.add_section(
            const { checked_glossary_term("cells") },
            cells.map(SectionPart::into_html_only),
        );
        layout
    }

    fn recommendation_section(&self) -> Vec<SectionPart> {
        let system = self.target.system;
        let current = self.last_round.evaluation_of(self.last_round.current_timing);
        let Some(best) = self.last_round.best() else {
            let longest = self.last_round.evaluations.last().unwrap_or(current);
            let mut parts = vec![SectionPart::Text(
                "None of the timeouts that were tried is stable.".to_string(),
            )];
            parts.extend(self.explain_instability("The longest timeout", longest));
            return parts;
        };
        let mut parts = vec![SectionPart::Code((system.format_settings)(best.timing))];
        let criterion = if system.no_leader_caveat.is_none() {
            "fastest recovery from a crash"
        } else {
            "shortest timeout"
        };
        parts.push(SectionPart::Text(format!(
            "This setting has the {criterion} among those that had no election in any seed under the \
             disruptions below. There is no safety margin beyond those disruptions; add worse \
             ones with --survive."
        )));
        if best.timing == current.timing {
            parts.push(SectionPart::Text("This is your current setting, so keep it.".to_string()));
        } else if current.is_stable() {
            parts.push(SectionPart::Text(
                "Your current setting is also stable. Change it only if recovery from a crash is \
                 too slow."
                    .into(),
            ));
        }
        parts.extend(self.explain_instability("Your current setting", current));
        self.warnings(best).into_iter().map(SectionPart::Text).chain(parts).collect()
    }

    /// Returns the warnings that are printed before the recommendation.
    fn warnings(&self, best: &TimingEvaluation) -> Vec<String> {
        let rate = self.target.client_pacing().total_writes_per_sec;
        let mut all = Vec::new();
        if !best.sustains_write_rate {
            all.push(format!(
                "This cluster cannot sustain {rate} writes/s, and no timeout will fix that."
            ));
        } else if rate < self.target.load.writes_per_sec {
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

    fn explain_instability(
        &self,
        subject: &str,
        evaluation: &TimingEvaluation,
    ) -> Vec<SectionPart> {
        let note = |(cause, command)| {
            vec![
                SectionPart::Text(format!("{subject} leads to an election {cause}:")),
                SectionPart::Code(command),
            ]
        };
        self.failing_test_and_command(evaluation).map_or(Vec::new(), note)
    }

    /// Builds a table of settings and their metrics. Metrics that are not estimated for this system
    /// have no column.
    fn metrics_table_rows<'p>(
        &self,
        all: impl Iterator<Item = (String, Option<&'p TimingEvaluation>)>,
    ) -> Vec<Vec<String>> {
        let system = self.target.system;
        let line = |name: String, knobs: Vec<String>, metrics: [String; 3]| {
            let shown =
                [system.no_leader_caveat.is_none(), true, system.write_latency_caveat.is_none()];
            let metrics = metrics.into_iter().zip(shown).filter(|(_, shown)| *shown);
            [name].into_iter().chain(knobs).chain(metrics.map(|(text, _)| text)).collect()
        };
        let names = (system.setting_columns)(system.default_timing)
            .into_iter()
            .map(|(name, _)| name.to_string());
        let header = line(
            String::new(),
            names.collect(),
            ["no leader s", "needless elections/month", "write p99 ms"].map(String::from),
        );
        let to_row = |(name, evaluation): (String, Option<&TimingEvaluation>)| {
            let Some(evaluation) = evaluation else {
                let none = (system.setting_columns)(system.default_timing)
                    .iter()
                    .map(|_| "none".to_string())
                    .collect();
                return line(name, none, ["-"; 3].map(String::from));
            };
            let writes = match &evaluation.write_p99_ms {
                _ if !evaluation.sustains_write_rate => "falls behind".to_string(),
                Some(few) if few.seeds < MIN_RUNS_FOR_INTERVAL => format_approximate(few.mean),
                many => format_mean_with_interval(many.as_ref(), 1.0),
            };
            let needless = if evaluation.monthly_fault_free_elections > 0.0 {
                format_approximate(evaluation.monthly_needless_elections()[0])
            } else {
                format_mean_with_interval(Some(&evaluation.monthly_disruption_elections), 1.0)
            };
            let metrics = [
                format_mean_with_interval(evaluation.no_leader_ms.as_ref(), 1e3),
                needless,
                writes,
            ];
            line(
                name,
                (system.setting_columns)(evaluation.timing)
                    .into_iter()
                    .map(|(_, value)| value)
                    .collect(),
                metrics,
            )
        };
        [header].into_iter().chain(all.map(to_row)).collect()
    }

    /// Returns the recommended, current and advised settings with their labels, omitting any that
    /// do not exist.
    fn labelled_settings(&self) -> Vec<(&'static str, &TimingEvaluation)> {
        let SearchRoundResult { current_timing, vendor_advice, .. } = &self.last_round;
        let current_label = if self.current_is_default { "current (default)" } else { "current" };
        let all = [
            ("recommended", self.last_round.best().map(|best| best.timing)),
            (current_label, Some(*current_timing)),
            ("advised", vendor_advice.shortest_timing),
        ];
        all.into_iter()
            .filter_map(|(name, timing)| Some((name, self.last_round.evaluation_of(timing?))))
            .collect()
    }

    fn trade_offs_section(&self) -> Vec<SectionPart> {
        let named = self
            .labelled_settings()
            .into_iter()
            .map(|(name, evaluation)| (name.to_string(), Some(evaluation)));
        let system = self.target.system;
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
            format_significant(self.undetected_elections_bound())
        );
        let caveats = [system.no_leader_caveat, system.write_latency_caveat].into_iter().flatten();
        [SectionPart::Table(self.metrics_table_rows(named), 1), SectionPart::Text(note)]
            .into_iter()
            .chain(caveats.map(|why| SectionPart::Text(why.to_string())))
            .collect()
    }

    fn disruptions_section(&self) -> Vec<SectionPart> {
        let named = self.labelled_settings();
        let mut rows = vec![table_row(["", "reason", "per month"])];
        rows[0].extend(named.iter().map(|(name, _)| (*name).to_string()));
        for (index, test) in self.target.conditions_to_test().iter().enumerate() {
            let mut line = match test {
                TestCondition::NoFaults => {
                    table_row(["none", "the hosts' own tail latencies", "-"])
                }
                TestCondition::LeaderCrash => continue,
                TestCondition::Disruption(_, disruption) => table_row([
                    &disruption.to_string(),
                    disruption.reason,
                    &format_significant(disruption.per_month),
                ]),
            };
            let format_result = |TestConditionResult {
                                     unstable_seeds: lost,
                                     seed_count: seeds,
                                     longest_ack_gap_ms: no_ack,
                                 }: &TestConditionResult| {
                let no_ack_secs =
                    no_ack.as_ref().map_or("-".into(), |s| format!("{:.2}", s.mean / 1e3));
                format!("{}/{seeds} ({no_ack_secs} s)", lost.len())
            };
            line.extend(
                named
                    .iter()
                    .map(|(_, evaluation)| format_result(&evaluation.condition_results[index])),
            );
            rows.push(line);
        }
        let note = "Each cell shows the seeds that had an election, and how long no write was \
             acknowledged. Frequencies are assumed unless you give them, as in --survive \
             'disk_stall 1s 4/month'.";
        vec![SectionPart::Table(rows, 2), SectionPart::Text(note.to_string())]
    }

    fn plot_marker_chars(&self, evaluation: &TimingEvaluation) -> String {
        let marks = [
            (self.last_round.best().is_some_and(|best| best.timing == evaluation.timing), '>'),
            (evaluation.timing == self.last_round.current_timing, 't'),
            (self.last_round.is_on_pareto_front(evaluation), '*'),
            (!evaluation.is_stable(), 'x'),
        ];
        marks.iter().filter(|mark| mark.0).map(|mark| mark.1).collect()
    }

    fn trade_off_plot(&self) -> ScatterPlot {
        let to_point = |evaluation: &TimingEvaluation| PlotPoint {
            x_with_ci: recovery_ms_with_bounds(evaluation).map(|ms| ms / 1e3),
            y_with_ci: evaluation.monthly_needless_elections(),
            table_marks: self.plot_marker_chars(evaluation),
            label: (self.target.system.format_settings)(evaluation.timing),
        };
        let x_label = if self.target.system.no_leader_caveat.is_none() {
            NO_LEADER_AXIS_LABEL
        } else {
            "timeout, s"
        };
        ScatterPlot {
            axis_labels: [x_label, ELECTIONS_AXIS_LABEL].map(String::from),
            points: self.last_round.evaluations.iter().map(to_point).collect(),
        }
    }

    fn vendor_advice_section(&self) -> Vec<SectionPart> {
        let mut parts = vec![SectionPart::Text(self.last_round.vendor_advice.text.clone())];
        let Some(advised) = self
            .last_round
            .vendor_advice
            .shortest_timing
            .map(|timing| self.last_round.evaluation_of(timing))
        else {
            return parts;
        };
        let Some(best) = self.last_round.best().filter(|_| advised.is_stable()) else {
            parts.extend(self.explain_instability("That is too short here. It", advised));
            return parts;
        };
        match best.no_leader_ms.as_ref().zip(advised.no_leader_ms.as_ref()) {
            Some((recommended_outage, advised_outage))
                if best.timing.election_timeout.min < advised.timing.election_timeout.min =>
            {
                let more =
                    format_significant((advised_outage.mean - recommended_outage.mean) / 1e3);
                parts.push(SectionPart::Text(format!(
                    "That setting is stable. Its margin adds {more} s without a leader after \
                     each crash, as in this run:"
                )));
                parts.push(SectionPart::Code(self.rerun_command(
                    &TestCondition::LeaderCrash,
                    advised.timing,
                    self.last_round.seed_range.start,
                )));
            }
            _ => parts.push(SectionPart::Text("That setting is stable.".to_string())),
        }
        parts
    }
}
