//! Finds the cells whose measurements must not be recommended. A cluster that never elects a leader
//! has no needless elections, and a crash that never fires causes no outage, so such a cell would
//! otherwise look like the best one.
//!
//! A cell is excluded if one of its runs failed a check or ended early, or if more than a tenth of
//! its runs were vacuous. It is also excluded if a kind of fault fired in none of its runs, or in
//! noticeably fewer (a tenth of the seeds) than in another cell, or if noticeably more of its runs
//! ended before a fault was due. Finally, it is excluded if a column that must be low is only a
//! lower bound, even in a single run: nothing limits how much that run would add to the mean.

use std::collections::BTreeSet;

use seed::outcome::exit;
use seed::scenario::Compare;

use super::definition::Study;
use super::row::StudyRunRow;

/// Returns, for each cell's runs, why the cell is excluded, or `None` if it is not.
pub(super) fn find_exclusions(runs_by_cell: &[Vec<&StudyRunRow>]) -> Vec<Option<String>> {
    let reason = |runs: &Vec<&StudyRunRow>| {
        describe_failed_runs(runs)
            .or_else(|| describe_unfired_fault(runs, runs_by_cell))
            .or_else(|| describe_late_fault(runs, runs_by_cell))
    };
    runs_by_cell.iter().map(reason).collect()
}

/// Returns why a cell is excluded because of its columns that are lower bounds, if it is.
pub(super) fn describe_deciding_lower_bound(study: &Study, columns: &[usize]) -> Option<String> {
    let limits = study.constraints.iter().filter(|c| c.compare != Compare::AtLeast);
    let objective = study.recommend.as_ref().map(|rule| rule.minimise);
    let mut deciding = limits.map(|c| c.column).chain(objective).chain(study.minimise.clone());
    let column = deciding.find(|column| columns.contains(column))?;
    Some(format!("`{}` is only a lower bound", study.columns[column].name))
}

/// Returns a warning for each kind of fault that was due after the end of the load in some run.
pub(super) fn warn_of_late_faults(runs_by_cell: &[Vec<&StudyRunRow>]) -> Vec<String> {
    let runs: Vec<&StudyRunRow> = runs_by_cell.concat();
    let kinds: BTreeSet<&String> = runs.iter().flat_map(|run| &run.late_faults).collect();
    let warning = |kind: &String| {
        format!(
            "in {} of {} runs, a `{kind}` fault was due after the workload had ended, and did not \
             fire; inject it earlier, or raise `duration` or the workload's `count`",
            count_late(&runs, kind),
            runs.len()
        )
    };
    kinds.into_iter().map(warning).collect()
}

fn count_late(runs: &[&StudyRunRow], kind: &String) -> usize {
    runs.iter().filter(|run| run.late_faults.contains(kind)).count()
}

/// Finds a late fault that [`describe_unfired_fault`] misses, because another of its kind fired.
fn describe_late_fault(
    runs: &[&StudyRunRow],
    runs_by_cell: &[Vec<&StudyRunRow>],
) -> Option<String> {
    let kinds: BTreeSet<&String> = runs.iter().flat_map(|run| &run.late_faults).collect();
    kinds.into_iter().find_map(|kind| {
        let fewest = runs_by_cell.iter().map(|runs| count_late(runs, kind)).min()?;
        (count_late(runs, kind) - fewest > runs.len() / 10).then(|| {
            format!("the workload ended before a `{kind}` fault in more runs than in other cells")
        })
    })
}

fn describe_failed_runs(runs: &[&StudyRunRow]) -> Option<String> {
    let is_measurement = |code| [exit::OK, exit::NOT_SHOWN, exit::VACUOUS].contains(&code);
    if let Some(failed) = runs.iter().find(|run| !is_measurement(run.exit_code())) {
        return failed.failure_name().map(|kind| format!("a run failed ({kind})"));
    }
    let vacuous = runs.iter().filter(|run| run.exit_code() == exit::VACUOUS).count();
    (vacuous > runs.len() / 10).then(|| "runs were vacuous".to_string())
}

fn describe_unfired_fault(
    runs: &[&StudyRunRow],
    runs_by_cell: &[Vec<&StudyRunRow>],
) -> Option<String> {
    let kinds: BTreeSet<&String> = runs.iter().flat_map(|run| &run.unfired_faults).collect();
    kinds.into_iter().find_map(|kind| {
        let count_unfired = |runs: &[&StudyRunRow]| {
            runs.iter().filter(|run| run.unfired_faults.contains(kind)).count()
        };
        let unfired = count_unfired(runs);
        let fewest = runs_by_cell.iter().map(|runs| count_unfired(runs)).min()?;
        if unfired == runs.len() {
            return Some(format!("the fault `{kind}` never fired"));
        }
        (unfired - fewest > runs.len() / 10)
            .then(|| format!("the fault `{kind}` fired in fewer runs than in other cells"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns 20 runs, of which the first `count` have these JSON fields.
    fn runs(count: usize, fields: &str) -> Vec<StudyRunRow> {
        let run = |seed| {
            let fields = if seed < count { fields } else { r#""verdict":"pass","class":"""# };
            let line = format!(
                r#"{{"cell":"c","seed":{seed},"load_ns":1,"units":[],"values":[],{fields}}}"#
            );
            StudyRunRow::parse(&line).unwrap()
        };
        (0..20).map(run).collect()
    }

    fn exclusions(cells: &[Vec<StudyRunRow>]) -> Vec<String> {
        let borrowed: Vec<Vec<_>> = cells.iter().map(|runs| runs.iter().collect()).collect();
        find_exclusions(&borrowed).into_iter().map(Option::unwrap_or_default).collect()
    }

    #[test]
    fn one_failed_run_or_many_vacuous_runs_exclude_a_cell() {
        let vacuous = r#""verdict":"vacuous","class":"""#;
        let stuck = r#""verdict":"fail","class":"liveness""#;
        assert_eq!(
            exclusions(&[runs(2, vacuous), runs(3, vacuous), runs(1, stuck)]),
            ["", "runs were vacuous", "a run failed (liveness)"]
        );
    }

    #[test]
    fn late_fault_excludes_only_the_cells_that_miss_it_more_often() {
        let late = r#""verdict":"pass","class":"","late_faults":["crash"]"#;
        let reasons = exclusions(&[8, 10, 11].map(|count| runs(count, late)));
        assert_eq!(reasons.iter().map(String::is_empty).collect::<Vec<_>>(), [true, true, false]);
    }

    #[test]
    fn fault_must_fire_about_as_often_as_in_the_other_cells() {
        let unfired = r#""verdict":"pass","class":"","unfired_faults":["crash"]"#;
        assert_eq!(
            exclusions(&[8, 10, 11, 20].map(|count| runs(count, unfired))),
            [
                "",
                "",
                "the fault `crash` fired in fewer runs than in other cells",
                "the fault `crash` never fired"
            ]
        );
    }
}
