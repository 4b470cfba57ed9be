//! The report of a run that has not failed: its symptoms, plan, curves, timeline and metrics.

use std::collections::BTreeSet;

use record::evidence::RunNote;
use seed::check::Measure;
use seed::outcome::{SymptomResult, Violation};
use seed::run::format_metric;
use seed::scenario::Symptom;

use super::failure::SCREEN_LINES;
use super::{
    DigestVisibility, MetricFilter, RunReport, evidence, notes, verdict_label, violation_message,
};
use crate::glossary::{checked_glossary_term, require_defined_headings};
use crate::run::curves::{PROMINENT_CHARTS, SparklineRun, choose_charts, render_sparklines};
use crate::run::labels::HostLabels;
use crate::run::metrics::{listed_metrics, symptom_metrics};
use crate::run::timeline::{TIMELINE_LEGEND_INDENT, TIMELINE_LINES_MAX};
use crate::table::{render_table, table_row, with_row_notes};

/// What a report on one screen keeps, whatever else it has to say.
const PLAN_ROWS_ON_SCREEN: usize = 2;
const TIMELINE_LINES_MIN: usize = 8;

impl RunReport<'_> {
    pub(super) fn render_overview(&self, notes: &[&RunNote]) -> String {
        let is_brief = self.metric_filter == MetricFilter::OneScreen;
        let mut top = vec![self.render_header()];
        let labels = HostLabels::of(self.scenario);
        top.extend(notes::render_power_losses(notes, &labels));
        top.extend(notes::render_crashes(notes, &labels, true));
        top.extend(notes::render_blocked_threads(notes, &labels, true));
        top.extend(notes::render_remarks(notes, &labels));
        top.extend(self.render_symptoms());
        top.extend(evidence::render_involved_ops(&self.outcome.evidence, true));
        top.extend(self.render_curves());
        top.extend(self.render_fault_plan(if is_brief { PLAN_ROWS_ON_SCREEN } else { usize::MAX }));
        let page = |timeline_lines: usize, metrics_max: usize| {
            let mut parts = top.clone();
            let timeline = self.render_timeline(timeline_lines);
            parts.extend(timeline.map(|text| text + &self.render_omitted_hint(timeline_lines)));
            parts.extend(notes::render_refusals(notes));
            parts.extend(self.render_metrics_table(metrics_max));
            parts.push(self.render_footer());
            parts.join("\n")
        };
        if !is_brief {
            return page(TIMELINE_LINES_MAX, usize::MAX);
        }
        // The timeline gives way first, and then the metrics.
        let metric_count = listed_metrics(self.scenario).len();
        let shorter_timelines =
            (TIMELINE_LINES_MIN..=TIMELINE_LINES_MAX).rev().map(|it| (it, metric_count));
        let fewer_metrics = (0..metric_count).rev().map(|count| (TIMELINE_LINES_MIN, count));
        let mut pages =
            shorter_timelines.chain(fewer_metrics).map(|(lines, count)| page(lines, count));
        pages
            .find(|page| page.lines().count() <= SCREEN_LINES)
            .unwrap_or_else(|| page(TIMELINE_LINES_MIN, 0))
    }

    pub fn render_curves(&self) -> Option<String> {
        let series = self.series?;
        let mut charts = choose_charts(self.scenario, series);
        if !self.with_all_curves {
            charts.retain(|chart| !chart.quantity.is_sampled());
            charts.truncate(PROMINENT_CHARTS);
        }
        // Two charts of files may have the same main line.
        let mut drawn = BTreeSet::new();
        charts.retain(|chart| drawn.insert((chart.quantity, chart.main_line.clone())));
        let heading = const { checked_glossary_term("this run") };
        let mut runs = vec![SparklineRun { heading, outcome: self.outcome, series }];
        if let Some((outcome, series)) = self.fix_outcome.zip(self.fix_series) {
            runs.push(SparklineRun { heading: &outcome.scenario, outcome, series });
        }
        (!charts.is_empty()).then(|| render_sparklines(&charts, &runs))
    }

    fn symptom_of(&self, seen: &SymptomResult) -> Option<&Symptom> {
        let mut symptoms = self.scenario.shows.iter().flat_map(|s| &s.symptoms);
        symptoms.find(|(text, _)| *text == seen.symptom).map(|(_, symptom)| symptom)
    }

    /// Returns the violation that a symptom expects, if it occurred.
    fn symptom_violation(&self, seen: &SymptomResult) -> Option<&Violation> {
        let symptom = self.symptom_of(seen)?;
        self.outcome.violations.iter().find(|v| *symptom == Symptom::Violates(v.check.clone()))
    }

    /// What the fix has in place of a symptom.
    fn symptom_in_fix(&self, seen: &SymptomResult) -> Option<String> {
        let fix = self.fix_outcome?;
        let value = match self.symptom_of(seen)? {
            Symptom::Measured { name, .. } => format_metric(fix.measure(name)?),
            Symptom::Violates(check) if fix.violations.iter().any(|v| v.check == *check) => {
                "violated".into()
            }
            Symptom::Violates(_) => "not violated".into(),
        };
        Some(format!("with the fix: {value}"))
    }

    pub(super) fn render_symptoms(&self) -> Option<String> {
        let seen = &self.outcome.shown;
        let mut rows = Vec::new();
        for s in seen {
            let holds = if s.holds {
                self.colour_mode.warn("present")
            } else {
                self.colour_mode.dim("missing")
            };
            rows.push(table_row([
                &s.symptom,
                &s.value,
                &holds,
                &self.symptom_in_fix(s).unwrap_or_default(),
            ]));
        }
        let sentence =
            |s| self.symptom_violation(s).map_or(String::new(), |v| violation_message(v, 6));
        let text = with_row_notes(&render_table(rows, 4, None), seen.iter().map(sentence));
        (!seen.is_empty())
            .then(|| format!("  {}\n{text}", const { checked_glossary_term("symptoms") }))
    }

    /// Renders a hint about what a timeline of `max_lines` omits.
    fn render_omitted_hint(&self, max_lines: usize) -> String {
        let shown = self.select_timeline_events(max_lines).1.event_indexes.len();
        let omitted = self.outcome.trace.len().saturating_sub(shown);
        if omitted == 0 || self.with_trace {
            return String::new();
        }
        let more = match self.digest_visibility {
            DigestVisibility::Masked if self.test_command.is_none() => "more events".into(),
            _ => host::human::count_with_noun(omitted, "more events"),
        };
        let hint = match (self.test_command, self.metric_filter) {
            (Some(_), _) => "the HTML report has them",
            (None, MetricFilter::OneScreen) => "use --trace short to see them and all metrics",
            (None, _) => "use --trace short to see them",
        };
        let line = self.colour_mode.dim(&format!("... {more}; {hint}"));
        format!("{:TIMELINE_LEGEND_INDENT$}{line}\n", "")
    }

    /// Renders at most `rows_max` metrics: those that the scenario lists and, if all were requested,
    /// the other nonzero ones.
    pub(super) fn render_metrics_table(&self, rows_max: usize) -> Option<String> {
        let o = self.outcome;
        let mut listed = listed_metrics(self.scenario);
        if self.metric_filter == MetricFilter::OneScreen {
            listed.retain(|name| symptom_metrics(self.scenario).all(|shown| shown != *name));
        }
        let first = listed.iter().filter_map(|name| o.measure(name));
        let fix_metric = |name: &str| self.fix_outcome.and_then(|c| c.measure(name));
        let zero = |m: &Measure| m.value == 0 && fix_metric(m.name).is_none_or(|c| c.value == 0);
        let all = self.metric_filter == MetricFilter::All;
        let rest = o.measures.iter().filter(|m| all && !listed.contains(&m.name) && !zero(m));
        let mut rows = vec![table_row(const { require_defined_headings(["metrics", "this run"]) })];
        if let Some(fix) = self.fix_outcome {
            rows[0].push(fix.scenario.clone());
        }
        for m in first.chain(rest).take(rows_max) {
            let mut cells = table_row([m.name, &format_metric(m)]);
            if self.fix_outcome.is_some() {
                cells.push(fix_metric(m.name).map_or("-".to_string(), format_metric));
            }
            rows.push(cells);
        }
        // A fix that has not worked is worth its lines even on a full screen.
        if let Some(fix) =
            self.fix_outcome.filter(|fix| rows.len() > 1 || rows_max > 0 || fix.failed())
        {
            rows.push(table_row([
                const { checked_glossary_term("verdict") },
                &verdict_label(o.verdict),
                &verdict_label(fix.verdict),
            ]));
        }
        (rows.len() > 1).then(|| render_table(rows, 2, Some(1)))
    }
}
