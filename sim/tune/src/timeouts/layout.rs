//! Formats the output of `tune`. If a metric of the store does not apply to the chosen system, an
//! explanation is printed in its place. Unstable settings come with a command that reproduces an
//! election.

use report::chart::scatter::{PlotPoint, ScatterPlot};
use report::glossary::checked_glossary_term;
use report::html::VerdictSeverity;
use report::layout::{ReportDocument, SectionPart};
use report::table::table_row;
use report::text::format_significant;
use study::render::format_mean_with_interval;

use super::case::TestCondition;
use super::outcome::{MIN_RELIABLE_SEEDS, TimeoutTuningResult};
use super::search::recovery_ms_with_bounds;
use super::trial::{Measurement, TimingEvaluation};
use crate::machine::ClusterAndWriteLoad;

const NO_LEADER_AXIS_LABEL: &str = "time without a leader after a crash, s";
const ELECTIONS_AXIS_LABEL: &str = "needless elections per month";

/// Formats `number` to one significant digit, with a leading `~`.
fn format_approximate(number: f64) -> String {
    format!("~{}", format!("{number:.0e}").parse().unwrap_or(number))
}

/// Formats a mean divided by `scale`, with its confidence interval or a mark that it has none.
fn format_measurement(measurement: Option<&Measurement>, scale: f64) -> String {
    match measurement {
        None => "-".to_string(),
        Some(m) if m.is_lower_bound => format!(">={}", format_significant(m.summary.mean / scale)),
        Some(m) if m.interval().is_none() => {
            let two_digits = format!("{:.1e}", m.summary.mean / scale);
            format!("~{}", two_digits.parse().unwrap_or(m.summary.mean / scale))
        }
        Some(m) => format_mean_with_interval(Some(&m.summary), scale),
    }
}

/// A column of a table of settings.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MetricColumn {
    Seeds,
    NoLeader,
    DisruptionElections,
    FaultFreeElections,
    WriteLatency,
}

impl MetricColumn {
    fn heading(self) -> &'static str {
        match self {
            MetricColumn::Seeds => "seeds",
            MetricColumn::NoLeader => "no leader s",
            MetricColumn::DisruptionElections => "elections/month",
            MetricColumn::FaultFreeElections => "without faults",
            MetricColumn::WriteLatency => "write p99 ms",
        }
    }

    fn format(self, evaluation: &TimingEvaluation) -> String {
        match self {
            MetricColumn::Seeds => evaluation.seed_count().to_string(),
            MetricColumn::NoLeader => format_measurement(evaluation.no_leader_ms.as_ref(), 1e3),
            MetricColumn::DisruptionElections => {
                format_mean_with_interval(Some(&evaluation.monthly_disruption_elections), 1.0)
            }
            MetricColumn::FaultFreeElections => {
                let elections = evaluation.fault_free_elections;
                format!("{} in {:.0} s", elections.count, elections.observed_for.as_secs_f64())
            }
            MetricColumn::WriteLatency if !evaluation.sustains_write_rate => "falls behind".into(),
            MetricColumn::WriteLatency => format_measurement(evaluation.write_p99_ms.as_ref(), 1.0),
        }
    }
}

/// The columns that describe a setting. The tables of settings that ran with different numbers of
/// seeds also have the first.
const METRIC_COLUMNS: [MetricColumn; 5] = [
    MetricColumn::Seeds,
    MetricColumn::NoLeader,
    MetricColumn::DisruptionElections,
    MetricColumn::FaultFreeElections,
    MetricColumn::WriteLatency,
];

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
        let rough = format!(
            "The plot shows only the elections that were observed, extrapolated to a month. Settings \
             that are not in the tables above ran with as few as {} seeds.",
            last_round.evaluations.iter().map(TimingEvaluation::seed_count).min().unwrap_or(0)
        );
        layout.add_section(
            const { checked_glossary_term("Pareto front") },
            [
                SectionPart::Scatter(self.trade_off_plot()),
                SectionPart::Legend(marks),
                SectionPart::Text(rough),
            ],
        );
        layout.add_section(
            const { checked_glossary_term("what would change it") },
            self.sensitivity_section(),
        );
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
            SectionPart::Table(self.metrics_table_rows(all, &METRIC_COLUMNS), 1),
            SectionPart::Text(marks.to_string()),
            SectionPart::Code(format!("{} {arguments}", self.simulator_command)),
        ];
        layout.add_section(
            const { checked_glossary_term("cells") },
            cells.map(SectionPart::into_html_only),
        );
        layout
    }

    fn sensitivity_section(&self) -> Vec<SectionPart> {
        let round = &self.last_round;
        if round.best().is_none() {
            return Vec::new();
        }
        let variants = round
            .sensitivity_checks
            .iter()
            .map(|(change, evaluation)| (change.clone(), evaluation.as_ref()));
        let rows = self.metrics_table_rows(variants, &[MetricColumn::NoLeader]);
        let evaluations = round.sensitivity_checks.iter().filter_map(|check| check.1.as_ref());
        let measured_seeds = evaluations.map(TimingEvaluation::seed_count).max().unwrap_or(0);
        let note = format!(
            "Each row is the shortest timeout that is stable in {} seeds, where the recommendation \
             had {}. Its figures come from {measured_seeds} seeds. More seeds may need a longer \
             timeout, so run `tune` with the changed input before you use a row.",
            round.sensitivity_seed_count,
            round.seed_count()
        );
        vec![SectionPart::Table(rows, 1), SectionPart::Text(note)]
    }

    fn recommendation_section(&self) -> Vec<SectionPart> {
        let system = self.target.system;
        let current = self.last_round.current();
        let Some(best) = self.last_round.best() else {
            let longest = self.last_round.evaluations.last().unwrap_or(current);
            let text = if self.last_round.evaluations.iter().any(TimingEvaluation::is_stable) {
                "With every stable timeout, some run ended before it had recovered from the crash."
            } else {
                "None of the timeouts that were tried is stable."
            };
            let mut parts = vec![SectionPart::Text(text.to_string())];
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
            "Of the timeouts that were tried, this has the {criterion} among those that had no election in \
             any seed under the disruptions below; --now tries another. There is no safety margin beyond \
             those disruptions; add worse ones with --survive."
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
        columns: &[MetricColumn],
    ) -> Vec<Vec<String>> {
        let system = self.target.system;
        let columns = || {
            columns.iter().filter(|column| match column {
                MetricColumn::NoLeader => system.no_leader_caveat.is_none(),
                MetricColumn::WriteLatency => system.write_latency_caveat.is_none(),
                _ => true,
            })
        };
        let settings = (system.setting_columns)(system.default_timing);
        let mut header = vec![String::new()];
        header.extend(settings.iter().map(|(name, _)| name.to_string()));
        header.extend(columns().map(|column| column.heading().to_string()));
        let to_row = |(name, evaluation): (String, Option<&TimingEvaluation>)| {
            let mut row = vec![name];
            if let Some(evaluation) = evaluation {
                row.extend(
                    (system.setting_columns)(evaluation.timing).into_iter().map(|(_, value)| value),
                );
                row.extend(columns().map(|column| column.format(evaluation)));
            } else {
                row.extend(settings.iter().map(|_| "none".to_string()));
                row.extend(columns().map(|_| "-".to_string()));
            }
            row
        };
        [header].into_iter().chain(all.map(to_row)).collect()
    }

    /// Returns the recommended, current and advised settings with their labels, omitting any that
    /// do not exist.
    fn labelled_settings(&self) -> Vec<(&'static str, &TimingEvaluation)> {
        let current_label = if self.current_is_default { "current (default)" } else { "current" };
        let all = [
            ("recommended", self.last_round.best()),
            (current_label, Some(self.last_round.current())),
            ("advised", self.last_round.advised()),
        ];
        all.into_iter().filter_map(|(name, evaluation)| Some((name, evaluation?))).collect()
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
        let shown = self.last_round.best().unwrap_or(self.last_round.current());
        let calm = shown.fault_free_elections;
        let note = format!(
            "Values are means with 95% confidence intervals; ~ marks one from too few runs for an \
             interval, and >= a lower bound.{crash} Elections per month are those that the \
             disruptions below cause. The runs without faults are too short for a monthly rate: no \
             election in {:.0} s only shows fewer than {} incidents per month.{writes}",
            calm.observed_for.as_secs_f64(),
            format_approximate(calm.undetectable_per_month())
        );
        let caveats = [system.no_leader_caveat, system.write_latency_caveat].into_iter().flatten();
        [
            SectionPart::Table(self.metrics_table_rows(named, &METRIC_COLUMNS[1..]), 1),
            SectionPart::Text(note),
        ]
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
            for (_, evaluation) in &named {
                let result = &evaluation.condition_results[index];
                let no_ack_secs = result.longest_ack_gap_ms.as_ref().map_or("-".into(), |gap| {
                    let prefix = if gap.is_lower_bound { ">=" } else { "" };
                    format!("{prefix}{:.2}", gap.summary.mean / 1e3)
                });
                let lost = result.unstable_seeds.len();
                line.push(format!("{lost}/{} ({no_ack_secs} s)", result.seed_count));
            }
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
            y_with_ci: [evaluation.monthly_needless_elections(); 3],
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
        let Some(advised) = self.last_round.advised() else { return parts };
        let Some(best) = self.last_round.best().filter(|_| advised.is_stable()) else {
            parts.extend(self.explain_instability("That is too short here. It", advised));
            return parts;
        };
        match best.no_leader_ms.as_ref().zip(advised.no_leader_ms.as_ref()) {
            Some((recommended_outage, advised_outage))
                if best.timing.election_timeout.min < advised.timing.election_timeout.min
                    && !advised_outage.is_lower_bound =>
            {
                let more = format_significant(
                    (advised_outage.summary.mean - recommended_outage.summary.mean) / 1e3,
                );
                parts.push(SectionPart::Text(format!(
                    "That setting is stable. Its margin adds about {more} s without a leader after \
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
