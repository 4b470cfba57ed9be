//! Warns of fitted constants that a study's runs used far outside the range of their fit.

use std::collections::BTreeMap;

use hardware::profile::fitted_range::Extrapolation;

use super::row::StudyRunRow;

/// Returns one warning for each such constant, which quotes the first run that it applies to.
pub(super) fn warn_of_extrapolations(runs_by_cell: &[Vec<&StudyRunRow>]) -> Vec<String> {
    let runs: Vec<&StudyRunRow> = runs_by_cell.concat();
    let mut by_constant: BTreeMap<&str, (&Extrapolation, usize)> = BTreeMap::new();
    for extrapolation in runs.iter().flat_map(|run| &run.extrapolations) {
        by_constant.entry(&extrapolation.constant).or_insert((extrapolation, 0)).1 += 1;
    }
    let warning = |(first, count)| format!("in {count} of {} runs, {first}", runs.len());
    by_constant.into_values().map(warning).collect()
}
