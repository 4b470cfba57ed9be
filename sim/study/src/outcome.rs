//! The result of a study, aggregated from its stored runs.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use runner::error::worst_exit_code;
use statistics::interval::NO_INTERVAL;

use super::advice::{Advice, AdviceContext, StudyCell, StudyTable};
use super::cells::LoadedStudy;
use super::definition::Constraint;
use super::directory::RowsByCellAndSeed;
use super::exclusion::{describe_deciding_lower_bound, find_exclusions, warn_of_late_faults};
use super::extrapolation::warn_of_extrapolations;
use super::row::StudyRunRow;

/// The result of a study.
#[derive(Debug)]
pub struct StudyResult {
    /// The study and its cells.
    pub loaded_study: LoadedStudy,
    /// The seeds of every cell.
    pub seed_range: Range<u64>,
    /// The measurements of every seed in every cell.
    pub table: StudyTable,
    /// The number of runs in each cell that did not pass.
    pub failed_runs_per_cell: Vec<u64>,
    /// The runs that did not pass, grouped by kind, in order of first occurrence.
    pub failures_by_kind: Vec<FailedRunGroup>,
    /// For each cell, why its runs cannot support a recommendation, or `None` if they can.
    pub exclusions: Vec<Option<String>>,
    /// For each cell, the indices of the columns that the end of the load or of the run cut off in
    /// some seed. Their statistics are lower bounds, and have no confidence interval.
    pub lower_bounds: Vec<Vec<usize>>,
    /// For each cell, the total virtual time of its runs' load phases.
    pub load_time_per_cell: Vec<Duration>,
    /// The factor by which the hardware and load of all cells are scaled down; 1 at full size.
    pub scale: u64,
    /// Reasons to doubt that the study measured what its author intended.
    pub warnings: Vec<String>,
    /// The worst exit code of the runs that ended early, or 0.
    pub exit_code: i32,
    /// The name of this program, for commands that rerun a seed.
    pub cli_name: &'static str,
}

/// Runs that failed in the same way.
#[derive(Debug)]
pub struct FailedRunGroup {
    /// The name of the failure class, or of the verdict if there is no class.
    pub kind: &'static str,
    /// The number of runs.
    pub run_count: u64,
    /// The cell index of the first such run.
    pub first_cell: usize,
    /// The seed of the first such run.
    pub first_seed: u64,
    /// The file with its measured costs, if it has charged computation.
    pub first_costs_file: Option<PathBuf>,
}

impl StudyResult {
    /// Aggregates the stored runs. `keys` holds the hash of each cell's inputs.
    pub(super) fn new(
        loaded_study: LoadedStudy,
        keys: &[String],
        seed_range: Range<u64>,
        rows: &RowsByCellAndSeed,
        scale: u64,
        cli_name: &'static str,
    ) -> StudyResult {
        let columns = &loaded_study.study.columns;
        let mut table = StudyTable { cells: Vec::new(), units: vec![None; columns.len()] };
        let mut failed_runs_per_cell = vec![0; keys.len()];
        let mut codes = BTreeSet::new();
        let mut failures_by_kind: Vec<FailedRunGroup> = Vec::new();
        for (first_cell, (key, params)) in keys.iter().zip(&loaded_study.cell_params).enumerate() {
            let mut values = vec![Vec::new(); columns.len()];
            for first_seed in seed_range.clone() {
                let row = rows.get(&(key.clone(), first_seed));
                if let Some(kind) = row.and_then(StudyRunRow::failure_name) {
                    failed_runs_per_cell[first_cell] += 1;
                    match failures_by_kind.iter_mut().find(|f| f.kind == kind) {
                        Some(group) => group.run_count += 1,
                        None => failures_by_kind.push(FailedRunGroup {
                            kind,
                            run_count: 1,
                            first_cell,
                            first_seed,
                            first_costs_file: row.and_then(|row| row.costs_file.clone()),
                        }),
                    }
                }
                codes
                    .extend(row.filter(|row| !row.ran_to_completion()).map(StudyRunRow::exit_code));
                let complete = row.filter(|row| row.ran_to_completion());
                for (i, column) in columns.iter().enumerate() {
                    let datum = complete.and_then(|row| Some((row, (*row.data.get(i)?)?)));
                    values[i]
                        .push(datum.and_then(|(row, d)| column.convert_raw_value(d, row.load_ns)));
                    table.units[i] = table.units[i].or(datum.map(|(_, (_, unit))| unit));
                }
            }
            table.cells.push(StudyCell::of(params.clone(), values));
        }
        let runs_of = |key: &String| {
            seed_range.clone().filter_map(|seed| rows.get(&(key.clone(), seed))).collect()
        };
        let runs_by_cell: Vec<Vec<&StudyRunRow>> = keys.iter().map(runs_of).collect();
        let lower_bounds: Vec<_> = runs_by_cell.iter().map(|runs| cut_off_columns(runs)).collect();
        let mut exclusions = find_exclusions(&runs_by_cell);
        for (cell, columns) in lower_bounds.iter().enumerate() {
            for column in columns {
                if let Some(summary) = &mut table.cells[cell].summaries[*column] {
                    summary.ci = NO_INTERVAL;
                }
            }
            if exclusions[cell].is_none() {
                exclusions[cell] = describe_deciding_lower_bound(&loaded_study.study, columns);
            }
        }
        let load_time = |runs: &Vec<&StudyRunRow>| {
            runs.iter().map(|run| Duration::from_nanos(run.load_ns)).sum()
        };
        StudyResult {
            lower_bounds,
            load_time_per_cell: runs_by_cell.iter().map(load_time).collect(),
            warnings: [warn_of_late_faults(&runs_by_cell), warn_of_extrapolations(&runs_by_cell)]
                .concat(),
            loaded_study,
            exclusions,
            seed_range,
            scale,
            table,
            failed_runs_per_cell,
            failures_by_kind,
            exit_code: worst_exit_code(codes),
            cli_name,
        }
    }

    /// Returns the recommendation for each group of cells. Unlike [`StudyTable::advice`], it never
    /// recommends a cell that has an exclusion.
    pub fn advice(&self) -> Vec<Advice> {
        self.table.advice(&self.loaded_study.study, &self.advice_context())
    }

    /// Returns, for each cell, whether it is on the Pareto front of the cells without an exclusion.
    pub(crate) fn pareto_front(&self) -> Vec<bool> {
        self.table.pareto_front(&self.loaded_study.study, &self.advice_context())
    }

    /// Whether a cell's statistics for a column are only lower bounds.
    pub fn is_lower_bound(&self, cell: usize, column: usize) -> bool {
        self.lower_bounds[cell].contains(&column)
    }

    /// Like [`StudyTable::describe_where_bound_holds`], but omits the cells in which a lower bound
    /// leaves open whether `bound` is met.
    pub(crate) fn describe_where_bound_holds(&self, bound: &Constraint) -> String {
        let mut table = self.table.clone();
        let mut omitted = 0_usize;
        for (index, cell) in table.cells.iter_mut().enumerate() {
            let may_change =
                |mean: f64| bound.holds(mean) != bound.holds(f64::INFINITY) || mean < bound.bound;
            if self.is_lower_bound(index, bound.column)
                && cell.mean(bound.column).is_none_or(may_change)
            {
                cell.summaries[bound.column] = None;
                omitted += 1;
            }
        }
        let text = table.describe_where_bound_holds(&self.loaded_study.study, bound);
        if omitted == 0 {
            return text;
        }
        format!(
            "{text} It is unknown in {}, for which there is only a lower bound.",
            host::human::count_with_noun(omitted, "cells")
        )
    }

    fn advice_context(&self) -> AdviceContext<'_> {
        AdviceContext {
            exclusions: &self.exclusions,
            lower_bounds: &self.lower_bounds,
            failure: self.loaded_study.prevented_failure.as_deref(),
            fixed_inputs: self.loaded_study.fixed_inputs(),
        }
    }
}

/// Returns the columns that were cut off in any of the runs that count as measurements.
fn cut_off_columns(runs: &[&StudyRunRow]) -> Vec<usize> {
    let complete = runs.iter().filter(|run| run.ran_to_completion());
    let columns: BTreeSet<usize> = complete.flat_map(|run| run.cut_off_columns.clone()).collect();
    columns.into_iter().collect()
}
