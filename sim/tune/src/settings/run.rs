//! Drives the search of each row, and reports its progress.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use host::human::count_with_noun;
use host::unit::Size;
use report::progress::ProgressLine;
use runner::error::Error;
use runner::external_programs::support;
use runner::hash::short_hash;
use runner::parallel::ShouldStopFn;
use runner::program_hosts;
use runner::session::Session;
use seed::outcome::exit;
use seed::scenario::Scenario;
use study::cell::{Cell, CellInputs};
use study::on_demand::{CellRunner, CellRunnerConfig, RunnerError};
use study::row::StudyRunRow;

use super::conditions::{recorded_metrics, write_conditions};
use super::outcome::{Row, SettingsTable};
use super::problem::Problem;
use super::request::TuningRequest;
use super::search::{Finding, Point, SearchPlan, search};
use super::trials::{RowTrials, format_values, replay_command, replay_overrides};
use crate::machine::describe_latencies;

const SEED_COUNT_MAX: u64 = 10_000;
/// Leaves room for the seeds of confirmations and substitutes.
const SEED_MAX: u64 = u64::MAX / 2;
const SEED_TIMEOUT: Duration = Duration::from_secs(60);
const PROGRAM_SEED_TIMEOUT: Duration = Duration::from_secs(3_600);

/// How a search runs its seeds.
#[derive(Clone, Debug)]
pub struct SearchOptions {
    /// The seeds that find the limits. A confirmation has twice as many, and follows them.
    pub seeds: Range<u64>,
    /// The number of worker processes.
    pub jobs: usize,
    /// The memory limit of a worker process.
    pub worker_memory_limit: Size,
    /// The wall time limit of a seed. The default is that of a sweep.
    pub seed_timeout: Option<Duration>,
    /// The parent directory, in which each distinct set of inputs gets a subdirectory. The default
    /// is under [`Session::state_dir`].
    pub results_parent_dir: Option<PathBuf>,
    /// Whether to run everything again.
    pub discard_stored_results: bool,
}

/// Searches for the settings that `request` names. If `stop` interrupts it, the table has the rows
/// that are complete, and the same call resumes the others.
pub fn tune_scenario(
    session: &Session,
    request: &TuningRequest,
    options: &SearchOptions,
    stop: ShouldStopFn<'_>,
) -> Result<SettingsTable, Error> {
    if options.seeds.end - options.seeds.start > SEED_COUNT_MAX || options.seeds.end > SEED_MAX {
        return Err(Error::usage("--seeds: at most 10,000 seeds below 2^63 are allowed"));
    }
    let parent_dir =
        options.results_parent_dir.clone().unwrap_or_else(|| session.state_dir("tune"));
    let problem = Problem::new(session, request, &parent_dir)?;
    let row_scenarios = problem.load_rows(session)?;
    let has_programs = !program_hosts(&problem.scenario).is_empty();
    let default_timeout = if has_programs { PROGRAM_SEED_TIMEOUT } else { SEED_TIMEOUT };
    let config = CellRunnerConfig {
        results_dir: problem.files.dir.join(runs_dir_name(&row_scenarios)),
        discard_stored_results: options.discard_stored_results,
        jobs: options.jobs,
        worker_memory_limit: options.worker_memory_limit,
        seed_timeout: options.seed_timeout.unwrap_or(default_timeout),
    };
    let mut table = SettingsTable {
        scenario: problem.files.name.clone(),
        title: problem.scenario.head.title.0.clone(),
        setup: describe_setup(&problem, &row_scenarios),
        varied: problem.variation.as_ref().map(|it| it.name.clone()),
        settings: problem.settings.iter().map(|it| it.name.clone()).collect(),
        load_settings: problem.load_settings.clone(),
        conditions: Vec::new(),
        search_seeds: options.seeds.clone(),
        margin: problem.margin,
        rows: Vec::new(),
        is_complete: false,
    };
    let fill = |runner: &mut CellRunner<'_>| {
        fill_rows(session, &problem, &row_scenarios, runner, &mut table)
    };
    let result = CellRunner::scope(session, &problem.scenario, &config, stop, fill)?;
    report::progress::clear_progress_line();
    match result {
        Ok(()) => table.is_complete = true,
        Err(RunnerError::Stopped) => {}
        Err(RunnerError::Failed(error)) => return Err(error),
    }
    Ok(table)
}

/// The runs of a program that has since been rebuilt say nothing about it, so each build has its own.
fn runs_dir_name(rows: &[Arc<Scenario>]) -> String {
    let hashes: BTreeSet<String> =
        rows.iter().filter_map(|it| support().programs_hash(it)).collect();
    if hashes.is_empty() {
        return "runs".into();
    }
    format!("runs-{}", &short_hash(String::from_iter(hashes).as_bytes())[..8])
}

fn fill_rows(
    session: &Session,
    problem: &Problem,
    row_scenarios: &[Arc<Scenario>],
    runner: &mut CellRunner<'_>,
    table: &mut SettingsTable,
) -> Result<(), RunnerError> {
    let started = Instant::now();
    let mut progress = ProgressLine::new("tune", 0).with_item_noun("runs");
    let mut start = problem.start();
    for (row, scenario) in row_scenarios.iter().enumerate() {
        let describe = |point: &Point| {
            format_values(
                &[Vec::from_iter(problem.row_value(row)), problem.chosen_values(point)].concat(),
            )
        };
        let pilot = run_pilot(session, problem, row, table.search_seeds.start, runner)?;
        let conditions = write_conditions(session, problem, scenario, &pilot)?;
        let plan = SearchPlan {
            ladders: problem.settings.iter().map(|it| it.ladder.clone()).collect(),
            condition_count: conditions.len(),
            seeds: table.search_seeds.clone(),
            margin: problem.margin,
        };
        let on_progress = &mut |point: &Point, runs| progress.tick_step(&describe(point), runs);
        let mut trials = RowTrials::new(session, problem, row, &conditions, runner, on_progress);
        let finding = search(&plan, start.clone(), &mut trials)?;
        table.rows.push(Row::of(&finding, &mut trials)?);
        table.conditions =
            conditions.iter().map(|it| (it.kind.clone(), it.bounds.clone())).collect();
        let summary = match finding {
            Finding::Confirmed { point, .. } => {
                // The next row is usually close.
                start = point;
                format!("{} holds", describe(&start))
            }
            _ => format!("{} nothing holds", describe(&Point::new())).trim_start().to_string(),
        };
        let runs = count_with_noun(runner.executed_count(), "runs");
        session.emit_diagnostic(&format!(
            "{:>4} s  {runs:>10}  {summary}\n",
            started.elapsed().as_secs()
        ));
    }
    Ok(())
}

/// Runs the scenario once with its own values.
fn run_pilot(
    session: &Session,
    problem: &Problem,
    row: usize,
    seed: u64,
    runner: &mut CellRunner<'_>,
) -> Result<StudyRunRow, RunnerError> {
    let inputs = CellInputs {
        scenario: problem.scenario_file.clone(),
        overrides: problem.overrides(row, &problem.start()),
        metrics: recorded_metrics(&problem.bounds),
    };
    let scenario = session.load_scenario(&inputs.scenario, &inputs.overrides)?;
    let cell = Cell::new("the starting values".into(), inputs.clone(), &scenario);
    let pilot = runner.run_first(&[(Arc::new(cell), seed)])?;
    if pilot.load_ns == 0 {
        let why =
            pilot.violation.as_ref().map(|it| it.text.as_str()).or(pilot.undecided.as_deref());
        let why = why.or(pilot.failure_name()).unwrap_or("it has no workload");
        let overrides = replay_overrides(inputs.overrides, Some(&pilot));
        let command = replay_command(session, &inputs.scenario, seed, &overrides);
        let text = format!(
            "with the starting values, the scenario does not get to its load: {why}\n  see: {command}"
        );
        let code = Some(pilot.exit_code()).filter(|code| *code != exit::OK);
        return Err(Error::new(code.unwrap_or(exit::VACUOUS), text).into());
    }
    Ok(pilot)
}

/// Describes what all rows have in common.
fn describe_setup(problem: &Problem, rows: &[Arc<Scenario>]) -> String {
    let scenario = &rows[0];
    let if_common = |describe: fn(&Scenario) -> String| {
        Some(describe(scenario)).filter(|text| rows.iter().all(|row| describe(row) == *text))
    };
    let hosts = if_common(|it| count_with_noun(it.cluster.hosts, "hosts"));
    let hardware = if_common(|it| {
        format!("{}: {}", it.head.profile.0, describe_latencies(&it.profile.hardware))
    });
    let mut text = format!(
        "{} on {}.",
        hosts.as_deref().unwrap_or("Hosts"),
        hardware.as_deref().unwrap_or("the hardware of each row")
    );
    if scenario.head.scale > 1 {
        text += &format!(" This is a model at 1/{} of the full scale.", scenario.head.scale);
    }
    if let Some(computation) = scenario.effective.iter().find(|it| it.key == "computation") {
        text += &format!(" Computation is {}.", computation.value);
    }
    if problem.files.random_fault_count() > 0 {
        text += " The scenario's random faults are off.";
    }
    text
}
