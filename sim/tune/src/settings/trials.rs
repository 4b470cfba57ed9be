//! Runs the seeds that the search of one row asks for, in the workers of a study.
//!
//! An inconclusive run says nothing about a value, so another seed takes its place. Only if that
//! keeps happening is the value rejected, as one that cannot be shown to hold.

use std::collections::BTreeMap;
use std::sync::Arc;

use runner::changes::RunOverrides;
use runner::error::Error;
use runner::session::Session;
use seed::outcome::{FailureClass, exit};
use study::cell::{Cell, CellInputs};
use study::on_demand::{CellRunner, RunnerError};
use study::row::StudyRunRow;
use util::shell::shell_quote;

use super::conditions::Condition;
use super::problem::Problem;
use super::requirements::{Judgement, judge};
use super::search::{Breach, Point, Rejection, Requirement, Run, Trials};

/// The seeds that are tried for a run before it counts as inconclusive.
const ATTEMPTS_MAX: u64 = 3;
/// The distance from a seed to its substitute. No search or confirmation spans as many.
const SUBSTITUTE_STRIDE: u64 = 1_000_000;

/// The runs of one row.
pub struct RowTrials<'a, 'r> {
    pub session: &'a Session,
    pub problem: &'a Problem,
    pub row: usize,
    pub conditions: &'a [Condition],
    runner: &'a mut CellRunner<'r>,
    /// Called before each run with its point, and the number of runs so far.
    on_progress: &'a mut dyn FnMut(&Point, u64),
    /// By point and condition. An error is the reason why the scenario rejects the values.
    cells: BTreeMap<(Point, usize), Result<Arc<Cell>, String>>,
    /// The first run that violated a safety property. Other values may only hide that bug.
    pub safety_violation: Option<Rejection>,
}

impl<'a, 'r> RowTrials<'a, 'r> {
    pub fn new(
        session: &'a Session,
        problem: &'a Problem,
        row: usize,
        conditions: &'a [Condition],
        runner: &'a mut CellRunner<'r>,
        on_progress: &'a mut dyn FnMut(&Point, u64),
    ) -> RowTrials<'a, 'r> {
        let cells = BTreeMap::new();
        RowTrials {
            session,
            problem,
            row,
            conditions,
            runner,
            on_progress,
            cells,
            safety_violation: None,
        }
    }

    fn cell(
        &mut self,
        point: &Point,
        condition: usize,
    ) -> Result<Result<Arc<Cell>, String>, Error> {
        let key = (point.clone(), condition);
        if let Some(cell) = self.cells.get(&key) {
            return Ok(cell.clone());
        }
        let condition = &self.conditions[condition];
        let inputs = CellInputs {
            scenario: condition.file.clone(),
            overrides: self.problem.overrides(self.row, point),
            metrics: condition.metrics(),
        };
        let label =
            format!("{} {}", format_values(&self.problem.chosen_values(point)), condition.kind);
        let cell = match self.session.load_scenario(&inputs.scenario, &inputs.overrides) {
            Ok(scenario) => Ok(Arc::new(Cell::new(label, inputs, &scenario))),
            Err(error) if error.exit_code == exit::IO => return Err(error),
            Err(error) => Err(error.message.lines().next().unwrap_or_default().to_string()),
        };
        self.cells.insert(key, cell.clone());
        Ok(cell)
    }

    /// The result of a run that the search has made, or that of its last substitute. It is `None` if
    /// the values could not be run.
    pub fn result(&mut self, point: &Point, run: Run) -> Result<Option<StudyRunRow>, RunnerError> {
        let Ok(cell) = self.cell(point, run.condition)? else { return Ok(None) };
        Ok(Some(self.run_until_conclusive(run, vec![(cell, run.seed)])?.0))
    }

    /// Runs the first of `queue`, which is `run`, while idle workers start on the others.
    fn run_until_conclusive(
        &mut self,
        run: Run,
        mut queue: Vec<(Arc<Cell>, u64)>,
    ) -> Result<(StudyRunRow, Judgement), RunnerError> {
        let mut attempts = 0;
        loop {
            queue[0].1 = run.seed + attempts * SUBSTITUTE_STRIDE;
            attempts += 1;
            let row = self.runner.run_first(&queue)?;
            let judgement = judge(&self.conditions[run.condition], &row);
            // Another seed would most likely spend the whole timeout again.
            let may_retry = attempts < ATTEMPTS_MAX && !row.killed_its_worker();
            if !(may_retry && matches!(judgement, Judgement::Inconclusive(_))) {
                return Ok((row, judgement));
            }
        }
    }
}

impl Trials for RowTrials<'_, '_> {
    type Error = RunnerError;

    fn first_rejection(
        &mut self,
        point: &Point,
        runs: &[Run],
    ) -> Result<Option<Rejection>, RunnerError> {
        let rejection = |run: Run, breaches| Rejection { point: point.clone(), run, breaches };
        let breach = |requirement, text| vec![Breach { requirement, excess: 0.0, text }];
        let mut queue = Vec::new();
        for &run in runs {
            match self.cell(point, run.condition)? {
                Ok(cell) => queue.push((cell, run.seed)),
                Err(why) => return Ok(Some(rejection(run, breach(Requirement::Valid, why)))),
            }
        }
        for (index, &run) in runs.iter().enumerate() {
            (self.on_progress)(point, self.runner.executed_count());
            // Most values fail in their first run, so the runs ahead grow with those that have held.
            let ahead = queue[index..].iter().take(index + 1).cloned().collect();
            let (row, judgement) = self.run_until_conclusive(run, ahead)?;
            let found = match judgement {
                Judgement::Holds => continue,
                Judgement::Breaks(breaches) => rejection(run, breaches),
                Judgement::Inconclusive(why) => {
                    rejection(run, breach(Requirement::Conclusive, format!("inconclusive ({why})")))
                }
            };
            if row.class == Some(FailureClass::Safety) && self.safety_violation.is_none() {
                let violation = found.breaches.last().expect("a rejection has a breach").clone();
                self.safety_violation = Some(rejection(run, vec![violation]));
            }
            return Ok(Some(found));
        }
        Ok(None)
    }
}

/// The changes with which `run` repeats `row`, which is the result of a run with `settings`.
pub fn replay_overrides(
    settings: Vec<(String, String)>,
    row: Option<&StudyRunRow>,
) -> RunOverrides {
    RunOverrides::from_settings(settings).with_costs(row.and_then(|row| row.costs_file.as_deref()))
}

/// The command that runs `seed` of the scenario in `file`.
pub fn replay_command(
    session: &Session,
    file: &str,
    seed: u64,
    overrides: &RunOverrides,
) -> String {
    let program = session.registry.launch_command();
    format!("{program} run {} --seed {seed}{}", shell_quote(file), overrides.to_shell_arguments())
}

/// `NAME=VALUE` for each setting.
pub(crate) fn format_values(values: &[(String, String)]) -> String {
    values.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" ")
}
