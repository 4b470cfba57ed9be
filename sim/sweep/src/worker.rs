//! The worker's side of a sweep. Requests arrive on stdin, one per line, and the worker writes each
//! result to stdout.
//!
//! As in `verify`, a second run uses different hash keys and runs in another process after other
//! seeds. Unlike in `verify`, the simulated wall clocks show the same date: a node may depend on
//! them, and a resulting violation is real.

use explain::result::SeedResult;
use host::unit::Size;
use runner::error::Error;
use runner::external_programs::{FilesReadCursor, support};
use runner::session::Session;
use runner::worker::child;

use super::spec::{LoadedRunSpec, ScenarioRunSpec, SeedRequest};

/// The first argument of a sweep's worker. A study's workers use a different one.
pub const WORKER_SUBCOMMAND: &str = "worker";

/// Returns the arguments for a worker that runs seeds of `spec` with the given `memory` limit.
pub(crate) fn worker_arguments(spec: &ScenarioRunSpec, memory: Size) -> Vec<String> {
    let fixed = [WORKER_SUBCOMMAND.to_string(), spec.scenario.clone(), memory.0.to_string()];
    fixed.into_iter().chain(spec.to_arguments()).collect()
}

/// Handles requests until stdin is closed.
pub(crate) fn serve_seed_requests(
    session: &Session,
    scenario: &str,
    arguments: &[String],
) -> Result<(), Error> {
    let spec = ScenarioRunSpec::from_arguments(scenario, arguments)
        .ok_or_else(|| child::bad_arguments_error(arguments))?;
    let loaded = LoadedRunSpec::new(session, spec)?;
    let programs = support().images_and_executables_hash(&loaded.scenario);
    child::send_response(&child::WorkerHandshake::new(&loaded.inputs_hash(), programs));
    let parse = |line: &str| serde_json::from_str::<SeedRequest>(line).ok();
    let mut files_read = FilesReadCursor::default();
    for request in child::spawn_request_reader(parse)? {
        let result = loaded.run_request(session, &request);
        child::send_response(&SeedResult { files_read: files_read.take_new(), ..result });
    }
    Ok(())
}

/// Runs seeds if this process was started as a worker. Otherwise returns `None` immediately.
///
/// A sweep with [`SeedIsolation::Processes`](runner::SeedIsolation::Processes) spawns its own executable
/// as the workers. Its `main` must therefore call this function first, and exit if it returns `Some`.
pub fn serve_if_worker(session: &Session) -> Option<Result<(), Error>> {
    child::serve_if_started_as(WORKER_SUBCOMMAND, |subject, rest| {
        serve_seed_requests(session, subject, rest)
    })
}
