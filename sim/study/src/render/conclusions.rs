//! The conclusions drawn from a study's table, and helpers that the output formats share.

use runner::changes::RunOverrides;
use util::shell::shell_quote;

use crate::advice::{Advice, StudyCell, StudyTable};
use crate::column::choose_display_unit;
use crate::{FailedRunGroup, Study, StudyResult};

/// A study's result and the conclusions from it, ready to be rendered.
pub struct StudyReport<'a> {
    pub(super) result: &'a StudyResult,
    pub(super) study: &'a Study,
    pub(super) table: &'a StudyTable,
    /// Whether each cell is on the Pareto front.
    pub(super) on_pareto_front: Vec<bool>,
    /// The constraints that each cell violates.
    pub(super) violated_constraints: Vec<Vec<&'a str>>,
    pub(super) recommendations: Vec<Advice>,
}

impl<'a> StudyReport<'a> {
    /// Computes the Pareto front, the constraint violations and the recommendations.
    pub fn new(result: &'a StudyResult) -> StudyReport<'a> {
        let study = &result.loaded_study.study;
        let table = &result.table;
        let texts =
            |i| table.violated_constraints(study, i).iter().map(|c| c.text.as_str()).collect();
        let broken = (0..table.cells.len()).map(texts).collect();
        StudyReport {
            result,
            study,
            table,
            on_pareto_front: result.pareto_front(),
            violated_constraints: broken,
            recommendations: result.advice(),
        }
    }

    /// Returns the command that reruns the first of the `failed` runs.
    pub(super) fn rerun_command(&self, failed: &FailedRunGroup) -> String {
        let program = self.result.cli_name;
        let seed = failed.first_seed;
        let scenario = shell_quote(&self.study.scenario);
        let sets = self.result.loaded_study.cell_overrides(failed.first_cell);
        let sets = RunOverrides::from_settings(sets).with_costs(failed.first_costs_file.as_deref());
        format!("{program} run {scenario} --seed {seed}{}", sets.to_shell_arguments())
    }

    /// Returns `before` followed by the user's `--set` options, or an empty string if there were
    /// none.
    pub(super) fn format_user_overrides(&self, before: &str) -> String {
        let sets = format_set_options(&self.result.loaded_study.cli_overrides);
        if sets.is_empty() { sets } else { format!("{before}{sets}") }
    }

    /// Returns the indices of the parameters that get a column in the table.
    pub(super) fn table_params(&self) -> Vec<usize> {
        let fixed = self.result.loaded_study.fixed_inputs();
        (0..self.study.params.len()).filter(|param| !fixed.contains(param)).collect()
    }

    /// Lists the inputs that are the same in every cell, or returns `None` if there are none.
    pub(super) fn describe_fixed_inputs(&self) -> Option<String> {
        let loaded = &self.result.loaded_study;
        let labels = loaded.param_labels(&loaded.cell_params[0]);
        let fixed: Vec<&str> = loaded.fixed_inputs().iter().map(|p| labels[*p].as_str()).collect();
        (!fixed.is_empty()).then(|| format!("Inputs (change with --set): {}", fixed.join(" ")))
    }

    /// Says what the values stand for, if the scenario is a scaled-down model.
    pub fn describe_scale(&self) -> Option<String> {
        let scale = self.result.scale;
        (scale > 1).then(|| {
            format!(
                "Hardware and load are scaled down 1:{scale}: a size, a rate or a number of rows \
                 stands for {scale} times as much, in parameters too. Use --set scale=1 for full size."
            )
        })
    }

    pub(super) fn cell_marks(&self, cell: usize) -> String {
        let best = self.recommendations.iter().any(|a| a.recommends(cell));
        let marks = [
            (best, '>'),
            (self.on_pareto_front[cell], '*'),
            (!self.violated_constraints[cell].is_empty(), 'x'),
            (self.result.exclusions[cell].is_some(), '?'),
        ];
        marks.iter().filter(|m| m.0).map(|m| m.1).collect()
    }

    /// Returns the text that precedes a cell's statistics for a column.
    pub(super) fn bound_prefix(&self, cell: usize, column: usize) -> &'static str {
        if self.result.is_lower_bound(cell, column) { ">=" } else { "" }
    }

    /// Returns a column's display unit, and the divisor that converts its values to that unit.
    pub(super) fn display_unit(&self, column: usize) -> (String, f64) {
        let greatest = self.table.cells.iter().filter_map(|c| c.mean(column)).fold(0.0, f64::max);
        choose_display_unit(&self.table.unit(self.study, column), greatest)
    }
}

/// Returns the number of seeds for which a cell has measurements.
pub(super) fn seed_count(cell: &StudyCell) -> usize {
    cell.summaries.iter().flatten().map(|s| s.seeds).max().unwrap_or(0)
}

/// Formats (key, value) pairs as `--set` options.
fn format_set_options(sets: &[(String, String)]) -> String {
    let word = |(key, value): &(String, String)| {
        format!("--set {}", shell_quote(&format!("{key}={value}")))
    };
    sets.iter().map(word).collect::<Vec<_>>().join(" ")
}
