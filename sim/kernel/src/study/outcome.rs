//! The result of a study, aggregated from its stored runs.

use std::collections::BTreeSet;
use std::ops::Range;

use super::advice::{Cell, Table};
use super::cells::LoadedStudy;
use super::directory::Store;
use super::row::Row;
use crate::error::worst;

/// The result of a study.
#[derive(Debug)]
#[non_exhaustive]
pub struct StudyResult {
    /// The study and its cells.
    pub loaded: LoadedStudy,
    /// The seeds of every cell.
    pub seeds: Range<u64>,
    /// The measurements of every seed in every cell.
    pub table: Table,
    /// The number of runs in each cell that did not pass.
    pub failed: Vec<u64>,
    /// The runs that did not pass, grouped by kind, in order of first occurrence.
    pub failures: Vec<FailedRuns>,
    /// The worst exit code of the runs that ended early, or 0.
    pub exit_code: i32,
    /// The name of this program, for commands that rerun a seed.
    pub program: &'static str,
}

/// Runs that failed in the same way.
#[derive(Debug)]
#[non_exhaustive]
pub struct FailedRuns {
    /// The name of the failure class, or of the verdict if there is no class.
    pub kind: &'static str,
    /// The number of runs.
    pub runs: u64,
    /// The cell index of the first such run.
    pub cell: usize,
    /// The seed of the first such run.
    pub seed: u64,
}

impl StudyResult {
    /// Aggregates the stored runs. `keys` holds the hash of each cell's inputs.
    pub(super) fn new(
        loaded: LoadedStudy,
        keys: &[String],
        seeds: Range<u64>,
        store: &Store,
        program: &'static str,
    ) -> StudyResult {
        let columns = &loaded.study.columns;
        let mut table = Table { cells: Vec::new(), units: vec![None; columns.len()] };
        let mut failed = vec![0; keys.len()];
        let mut codes = BTreeSet::new();
        let mut failures: Vec<FailedRuns> = Vec::new();
        for (cell, (key, params)) in keys.iter().zip(&loaded.cells).enumerate() {
            let mut values = vec![Vec::new(); columns.len()];
            for seed in seeds.clone() {
                let row = store.row(key, seed);
                if let Some(kind) = row.and_then(Row::failure) {
                    failed[cell] += 1;
                    match failures.iter_mut().find(|f| f.kind == kind) {
                        Some(group) => group.runs += 1,
                        None => failures.push(FailedRuns { kind, runs: 1, cell, seed }),
                    }
                }
                codes.extend(row.filter(|row| !row.is_complete()).map(Row::exit_code));
                let complete = row.filter(|row| row.is_complete());
                for (i, column) in columns.iter().enumerate() {
                    let datum = complete.and_then(|row| Some((row, (*row.data.get(i)?)?)));
                    values[i].push(datum.and_then(|(row, d)| column.number(d, row.load_ns)));
                    table.units[i] = table.units[i].or(datum.map(|(_, (_, unit))| unit));
                }
            }
            table.cells.push(Cell::of(params.clone(), values));
        }
        StudyResult { loaded, seeds, table, failed, failures, exit_code: worst(codes), program }
    }
}
