//! The conclusions drawn from a study's table, and helpers that the output formats share.

use host::text::quoted;
use kernel::study::advice::{Advice, Cell, Table};
use kernel::study::column::shown_in;
use kernel::study::{FailedRuns, Study, StudyResult};

/// A study's result and the conclusions from it, ready to be rendered.
pub struct StudyReport<'a> {
    pub(super) result: &'a StudyResult,
    pub(super) study: &'a Study,
    pub(super) table: &'a Table,
    /// Whether each cell is on the Pareto front.
    pub(super) front: Vec<bool>,
    /// The constraints that each cell violates.
    pub(super) violated: Vec<Vec<&'a str>>,
    pub(super) advice: Vec<Advice>,
}

impl<'a> StudyReport<'a> {
    /// Computes the Pareto front, the constraint violations and the recommendations.
    pub fn new(result: &'a StudyResult) -> StudyReport<'a> {
        let study = &result.loaded.study;
        let table = &result.table;
        let texts = |i| table.broken(study, i).iter().map(|c| c.text.as_str()).collect();
        let broken = (0..table.cells.len()).map(texts).collect();
        StudyReport {
            result,
            study,
            table,
            front: table.front(study),
            violated: broken,
            advice: table.advice(study),
        }
    }

    /// Returns the command that reruns the first of the `failed` runs.
    pub(super) fn rerun_command(&self, failed: &FailedRuns) -> String {
        let program = self.result.program;
        let seed = failed.seed;
        let scenario = quoted(&self.study.scenario);
        let sets = format_sets(&self.result.loaded.sets_of(failed.cell));
        format!("{program} run {scenario} --seed {seed} {sets}").trim_end().to_string()
    }

    /// Returns `before` followed by the user's `--set` options, or an empty string if there were
    /// none.
    pub(super) fn set_options(&self, before: &str) -> String {
        let sets = format_sets(&self.result.loaded.given_sets);
        if sets.is_empty() { sets } else { format!("{before}{sets}") }
    }

    pub(super) fn marks(&self, cell: usize) -> String {
        let best = self.advice.iter().any(|a| a.names(cell));
        let marks = [(best, '>'), (self.front[cell], '*'), (!self.violated[cell].is_empty(), 'x')];
        marks.iter().filter(|m| m.0).map(|m| m.1).collect()
    }

    /// Returns a column's display unit, and the divisor that converts its values to that unit.
    pub(super) fn scale(&self, column: usize) -> (String, f64) {
        let greatest = self.table.cells.iter().filter_map(|c| c.mean(column)).fold(0.0, f64::max);
        shown_in(&self.table.unit(self.study, column), greatest)
    }
}

/// Returns the number of seeds for which a cell has measurements.
pub(super) fn seed_count(cell: &Cell) -> usize {
    cell.summaries.iter().flatten().map(|s| s.seeds).max().unwrap_or(0)
}

/// Formats (key, value) pairs as `--set` options.
fn format_sets(sets: &[(String, String)]) -> String {
    let word =
        |(key, value): &(String, String)| format!("--set {}", quoted(&format!("{key}={value}")));
    sets.iter().map(word).collect::<Vec<_>>().join(" ")
}
