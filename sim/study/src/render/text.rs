//! A study's report for the terminal: means with their confidence intervals, to three significant
//! digits, and quantiles if that table is short enough.

use std::collections::BTreeSet;

use report::glossary::{self, checked_glossary_term, require_defined_headings};
use report::table::{render_table, table_row, wrap_text};
use report::terminal::ColourMode;
use report::text::format_significant;
use statistics::summary::{INTERVAL_SEEDS_MIN, SummaryStatistics};

use super::conclusions::StudyReport;
use crate::FailedRunGroup;

/// The quantile table is omitted if it would have more rows than this.
const QUANTILE_ROWS_MAX: usize = 48;
/// The minimum number of cells for which the Pareto front is plotted.
const PARETO_PLOT_CELLS_MIN: usize = 8;
const LOWER_BOUND_LEGEND: &str = ">= a lower bound: a run or its workload ended before an outage or \
    operation did, or before it could show the effect of a fault. Inject faults earlier, or raise \
    `duration`, `settle` or the workload's `count`.";

impl StudyReport<'_> {
    /// The report for the terminal.
    pub fn render_text(&self, colour: ColourMode) -> String {
        let seeds = &self.result.seed_range;
        let mut text = format!(
            "{}   {} cells, seeds {}..{}{}\n\n",
            colour.bold(&self.study.name),
            self.table.cells.len(),
            seeds.start,
            seeds.end,
            self.format_user_overrides("   ")
        );
        let other = crate::cells::scenario_override(&self.result.loaded_study);
        let other = other.map_or(String::new(), |name| format!(" (scenario {name})"));
        text.push_str(&format!("  {}{other}\n\n", self.study.title));
        for line in [self.describe_scale(), self.describe_fixed_inputs()].iter().flatten() {
            text.push_str(&format!("{}\n", wrap_text(line, 2, 100)));
        }
        for warning in &self.result.warnings {
            text.push_str(&format!("{}\n", wrap_text(&format!("Warning: {warning}."), 2, 100)));
        }
        let label_columns = 1 + self.table_params().len();
        text.push_str(&render_table(self.means_table_rows(), 2, Some(label_columns)));
        text.push_str(&self.render_failures());
        text.push_str(&self.render_legend());
        text.push_str(&self.render_pareto_plot());
        if self.table.cells.len() * self.study.columns.len() <= QUANTILE_ROWS_MAX {
            text.push_str(&format!(
                "\n  quantiles, nearest rank\n{}",
                self.render_quantile_table()
            ));
        }
        for advice in &self.recommendations {
            let paragraph = wrap_text(&advice.text, 4, 100);
            text.push_str(&format!(
                "\n  {}\n{paragraph}",
                colour.bold(const { checked_glossary_term("recommended") })
            ));
        }
        text.push_str(&self.render_deciding_parameters(colour));
        text
    }

    /// Renders the Pareto plot, if there are enough cells for it to be useful.
    fn render_pareto_plot(&self) -> String {
        match self.build_pareto_plot().filter(|_| self.table.cells.len() >= PARETO_PLOT_CELLS_MIN) {
            Some(plot) => format!("\n{}", plot.render_text()),
            None => String::new(),
        }
    }

    /// Lists the failed runs by kind, each with the command that reruns the first of them.
    fn render_failures(&self) -> String {
        let line = |f: &FailedRunGroup| {
            format!("  failed  {} {}: {}\n", f.run_count, f.kind, self.rerun_command(f))
        };
        let lines: String = self.result.failures_by_kind.iter().map(line).collect();
        if lines.is_empty() { lines } else { format!("\n{lines}") }
    }

    /// Renders which parameters decide the study's bound: the effect of each in turn, and the
    /// conclusion.
    fn render_deciding_parameters(&self, colour: ColourMode) -> String {
        let Some(bound) = &self.study.turns else { return String::new() };
        let (unit, scale) = self.display_unit(bound.column);
        let name = format!("{} {unit}", self.study.columns[bound.column].name);
        let mut text = String::new();
        let steps = self.table.cumulative_param_effects(self.study, bound.column);
        // A difference between lower bounds is not an effect.
        let is_exact = self.result.lower_bounds.iter().all(|all| !all.contains(&bound.column));
        if !steps.is_empty() && is_exact {
            let [parameter, from, to, afterwards] =
                const { require_defined_headings(["parameter", "from", "to", "afterwards"]) };
            let mut rows = vec![table_row([parameter, from, to, name.trim_end(), afterwards])];
            rows.extend(steps.iter().map(|step| {
                let [before, after] = step.means.map(|mean| format_significant(mean / scale));
                let [from, to] = &step.values;
                table_row([&self.study.params[step.param].name, from, to, &before, &after])
            }));
            let title = colour.bold(const { checked_glossary_term("effect of each parameter") });
            text.push_str(&format!("\n  {title}\n{}", render_table(rows, 4, Some(3))));
        }
        let paragraph = wrap_text(&self.result.describe_where_bound_holds(bound), 4, 100);
        text + &format!(
            "\n  {}\n{paragraph}",
            colour.bold(const { checked_glossary_term("deciding parameters") })
        )
    }

    pub(super) fn means_table_rows(&self) -> Vec<Vec<String>> {
        let columns = 0..self.study.columns.len();
        let scales: Vec<(String, f64)> = columns.clone().map(|c| self.display_unit(c)).collect();
        let mut head = vec![String::new()];
        let params = self.table_params();
        head.extend(params.iter().map(|p| self.study.params[*p].name.clone()));
        head.extend(
            columns.clone().map(|c| format!("{} {}", self.study.columns[c].name, scales[c].0)),
        );
        head.push(const { glossary::checked_glossary_term("runs_failed") }.to_string());
        let mut rows = vec![head.iter().map(|h| h.trim_end().to_string()).collect::<Vec<_>>()];
        for (i, cell) in self.table.cells.iter().enumerate() {
            let mut row = vec![self.cell_marks(i)];
            row.extend(params.iter().map(|p| cell.params[*p].clone()));
            row.extend(columns.clone().map(|c| match &cell.summaries[c] {
                None if self.result.is_lower_bound(i, c) => ">=0".to_string(),
                summary => {
                    self.bound_prefix(i, c).to_string()
                        + &format_mean_with_interval(summary.as_ref(), scales[c].1)
                }
            }));
            row.push(self.result.failed_runs_per_cell[i].to_string());
            rows.push(row);
        }
        rows
    }

    pub(super) fn render_legend(&self) -> String {
        let paragraph = format!(
            "Values are means, with 95% confidence intervals in brackets. An interval needs at least \
             {INTERVAL_SEEDS_MIN} seeds whose values differ. Differences between cells are paired by seed."
        );
        let mut text = format!("\n{}", wrap_text(&paragraph, 2, 100));
        let mut add_line = |applies: bool, line: String| {
            if applies {
                text.push_str(&format!("  {line}\n"));
            }
        };
        let columns: Vec<&str> =
            self.study.minimise.iter().map(|c| self.study.columns[*c].name.as_str()).collect();
        let bounds: Vec<&str> = self.study.constraints.iter().map(|c| c.text.as_str()).collect();
        let several = self.recommendations.iter().any(|a| !a.as_good.is_empty());
        let equals = if several { ", or statistically indistinguishable from it" } else { "" };
        let has_best = self.recommendations.iter().any(|a| a.cell.is_some());
        add_line(has_best, format!("> recommended{equals}"));
        add_line(!columns.is_empty(), format!("* on the Pareto front of {}", columns.join(", ")));
        add_line(!bounds.is_empty(), format!("x violates a constraint: {}", bounds.join(", ")));
        let reasons: BTreeSet<&str> =
            self.result.exclusions.iter().flatten().map(String::as_str).collect();
        let reasons = Vec::from_iter(reasons).join("; ");
        add_line(!reasons.is_empty(), format!("? excluded from the recommendation: {reasons}"));
        if self.result.lower_bounds.iter().any(|columns| !columns.is_empty()) {
            text.push_str(&wrap_text(LOWER_BOUND_LEGEND, 2, 100));
        }
        text
    }

    fn render_quantile_table(&self) -> String {
        let words = const {
            require_defined_headings(["column", "seeds", "p10", "p50", "p90", "p99", "p999", "max"])
        };
        let params = self.table_params();
        let names = params.iter().map(|p| self.study.params[*p].name.as_str());
        let head = names.chain(words).map(str::to_string);
        let mut rows = vec![head.collect::<Vec<_>>()];
        for c in 0..self.study.columns.len() {
            let (unit, scale) = self.display_unit(c);
            for (i, cell) in self.table.cells.iter().enumerate() {
                let Some(s) = &cell.summaries[c] else { continue };
                let mut row: Vec<String> = params.iter().map(|p| cell.params[*p].clone()).collect();
                row.push(format!("{} {unit}", self.study.columns[c].name).trim_end().to_string());
                row.push(s.seeds.to_string());
                let numbers = [s.p10, s.p50, s.p90, s.p99, s.p999, s.max];
                let prefix = self.bound_prefix(i, c);
                row.extend(numbers.map(|n| format!("{prefix}{}", format_significant(n / scale))));
                rows.push(row);
            }
        }
        render_table(rows, 4, Some(params.len() + 1))
    }
}

/// Formats a mean with its confidence interval, both divided by `scale`.
pub fn format_mean_with_interval(summary: Option<&SummaryStatistics>, scale: f64) -> String {
    let Some(s) = summary else { return "-".to_string() };
    let [mean, low, high] = [s.mean, s.ci[0], s.ci[1]].map(|n| format_significant(n / scale));
    if low == high || s.interval().is_none() { mean } else { format!("{mean} [{low}, {high}]") }
}
