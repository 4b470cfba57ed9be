//! The worker's side of a study. A request is a line with the inputs of a cell and a half-open
//! range of seeds. The worker responds on stdout as soon as each seed finishes, so the parent can identify
//! the seed that killed a worker without requesting seeds one by one. Every response includes the
//! hash of the cell's inputs, which the parent checks.
//!
//! Unlike in a sweep, no seed is run twice. Use `verify` or `sweep` to check that a scenario is
//! deterministic.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use host::unit::Size;
use runner::error::Error;
use runner::external_programs::{FilesReadCursor, support};
use runner::program_files::require_same_programs;
use runner::session::{Session, save_costs_of_run};
use runner::worker::WorkerLaunchConfig;
use runner::worker::child::{
    self, WorkerHandshake, bad_arguments_error, send_response, spawn_request_reader,
};
use seed::outcome::Outcome;
use seed::run::{Hooks, Options, run_seed};
use seed::scenario::Scenario;
use serde::{Deserialize, Serialize};

use super::cell::CellInputs;
use super::row::StudyRunRow;

/// The first argument of a study's worker.
pub const WORKER_SUBCOMMAND: &str = "gauge";

/// The response for a seed that could not be run.
#[derive(Serialize, Deserialize)]
pub struct SeedNotRunResponse {
    seed: u64,
    /// Why the seed could not be run.
    pub unrun: String,
    /// The exit code with which the study ends.
    pub exit_code: i32,
}

impl SeedNotRunResponse {
    fn new(seed: u64, error: Error) -> SeedNotRunResponse {
        SeedNotRunResponse { seed, unrun: error.message, exit_code: error.exit_code }
    }
}

/// A request to run a range of seeds in one cell.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StudyWorkerRequest {
    pub cell: CellInputs,
    /// The images and executables that the parent has found for the cell.
    pub programs: Option<String>,
    pub seeds: Range<u64>,
}

/// How to start workers that have the given limits. `name` only identifies them in `ps`.
pub fn launch_config(
    session: &Session,
    name: &str,
    memory: Size,
    seed_timeout: Duration,
) -> WorkerLaunchConfig {
    let arguments = vec![WORKER_SUBCOMMAND.to_string(), name.to_string(), memory.0.to_string()];
    WorkerLaunchConfig::new(session, arguments, name.to_string(), seed_timeout)
}

/// Handles requests until stdin is closed.
pub(crate) fn serve_study_requests(
    session: &Session,
    name: &str,
    arguments: &[String],
) -> Result<(), Error> {
    if !arguments.is_empty() {
        return Err(bad_arguments_error(arguments));
    }
    send_response(&WorkerHandshake::new(name, None));
    let mut loaded: Option<(CellInputs, String, Arc<Scenario>)> = None;
    let mut files_read = FilesReadCursor::default();
    let parse = |line: &str| serde_json::from_str(line).ok();
    for StudyWorkerRequest { cell, programs, seeds } in spawn_request_reader(parse)? {
        if loaded.as_ref().is_none_or(|(previous, ..)| *previous != cell) {
            let scenario = session.load_scenario(&cell.scenario, &cell.overrides).and_then(|it| {
                require_same_programs(&programs, &support().images_and_executables_hash(&it))
                    .map(|()| it)
            });
            match scenario {
                Ok(scenario) => loaded = Some((cell.clone(), cell.hash(&scenario), scenario)),
                // The parent has loaded it, so a file has changed since.
                Err(error) => {
                    send_response(&SeedNotRunResponse::new(seeds.start, error));
                    continue;
                }
            }
        }
        let (_, hash, scenario) = loaded.as_ref().expect("the cell has been loaded");
        for seed in seeds {
            match run_and_save_costs(session, scenario, seed) {
                Ok((run, costs_file)) => send_response(&StudyRunRow {
                    costs_file,
                    files_read: files_read.take_new(),
                    ..StudyRunRow::of(hash, &run, &cell.metrics)
                }),
                Err(error) => send_response(&SeedNotRunResponse::new(seed, error)),
            }
        }
    }
    Ok(())
}

/// Also saves the costs that a run which did not pass has measured, and returns their file.
fn run_and_save_costs(
    session: &Session,
    scenario: &Arc<Scenario>,
    seed: u64,
) -> Result<(Outcome, Option<PathBuf>), Error> {
    let run = run_seed(scenario, session.registry, &Options::seed(seed), Hooks::default())?;
    if !run.failed() {
        return Ok((run, None));
    }
    let costs_file = save_costs_of_run(session, scenario, seed, &run.digest)?;
    Ok((run, costs_file))
}

/// Runs the seeds of cells if this process was started as a study's worker.
pub fn serve_if_worker(session: &Session) -> Option<Result<(), Error>> {
    child::serve_if_started_as(WORKER_SUBCOMMAND, |subject, rest| {
        serve_study_requests(session, subject, rest)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_is_one_line_and_round_trips() {
        let cell = CellInputs {
            scenario: "a/b.toml".into(),
            overrides: vec![("run".into(), "sh -c 'a=1\nb'".into())],
            metrics: vec!["write_p99".into()],
        };
        let request = StudyWorkerRequest { cell, programs: None, seeds: 5..u64::MAX };
        let line = runner::json::to_json_line(&request);
        assert_eq!(line.lines().count(), 1);
        assert_eq!(serde_json::from_str::<StudyWorkerRequest>(&line).unwrap(), request);
    }
}
