//! The worker's side of a study. A request is a line with a cell index and a half-open range of
//! seeds. The worker responds on stdout as soon as each seed finishes, so the parent can identify
//! the seed that killed a worker without requesting seeds one by one. Every response includes the
//! hash of the cell's inputs, which the parent checks.
//!
//! Unlike in a sweep, no seed is run twice. Use `verify` or `sweep` to check that a scenario is
//! deterministic.

use std::ops::Range;
use std::sync::Arc;

use host::unit::Size;
use seed::internal::try_run;
use seed::run::Options;
use seed::scenario::Scenario;
use serde::{Deserialize, Serialize};

use super::cells::LoadedStudy;
use super::row::StudyRunRow;
use super::spec::StudySpec;
use crate::error::{Error, run_error_exit_code};
use crate::session::Session;
use crate::worker::child::{
    WorkerHandshake, bad_arguments_error, send_response, spawn_request_reader,
};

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

/// A request to run a range of seeds in one cell.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StudyWorkerRequest {
    /// The index of the cell.
    pub cell_index: usize,
    pub seeds: Range<u64>,
}

/// Returns the arguments for a worker that runs cells of `spec` with the given `memory` limit.
pub fn worker_args(spec: &StudySpec, memory: Size) -> Vec<String> {
    let fixed = [WORKER_SUBCOMMAND.to_string(), spec.name_or_path.clone(), memory.0.to_string()];
    fixed.into_iter().chain(spec.to_worker_args()).collect()
}

/// Handles requests until stdin is closed.
pub fn serve_study_requests(
    session: &Session,
    study: &str,
    arguments: &[String],
) -> Result<(), Error> {
    let spec = StudySpec::from_worker_args(study, arguments)
        .ok_or_else(|| bad_arguments_error(arguments))?;
    let loaded = LoadedStudy::new(session, &spec)?;
    send_response(&WorkerHandshake::new(&loaded.study.name));
    let mut cached_cell: Option<(usize, String, Arc<Scenario>)> = None;
    let parse = |line: &str| serde_json::from_str(line).ok();
    for StudyWorkerRequest { cell_index, seeds } in spawn_request_reader(parse)? {
        if cached_cell.as_ref().is_none_or(|(at, ..)| *at != cell_index) {
            let scenario = loaded.load_cell_scenario(session, cell_index)?;
            cached_cell = Some((cell_index, loaded.cell_hash(&scenario), scenario));
        }
        let Some((_, key, scenario)) = &cached_cell else { continue };
        for seed in seeds {
            let options = Options::seed(seed);
            match try_run(scenario, session.registry, &options, Default::default(), None) {
                Ok(run) => send_response(&StudyRunRow::of(key, &run, &loaded.study.columns)),
                Err(error) => send_response(&SeedNotRunResponse {
                    seed,
                    unrun: error.to_string(),
                    exit_code: run_error_exit_code(&error),
                }),
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_round_trip() {
        let request = StudyWorkerRequest { cell_index: 3, seeds: 5..u64::MAX };
        let line = crate::json::to_json_line(&request);
        assert_eq!(serde_json::from_str::<StudyWorkerRequest>(&line).unwrap(), request);
    }
}
