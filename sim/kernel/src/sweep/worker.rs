//! The worker's side of a sweep. Seeds arrive on stdin, one per line, followed by `again` for a
//! second run. The worker writes each result to stdout.
//!
//! As in `verify`, a second run uses different hash keys and runs in another process after other
//! seeds. Unlike in `verify`, the simulated wall clocks show the same date: a node may depend on
//! them, and a resulting violation is real.

use host::unit::Size;

use super::spec::{LoadedRunSpec, ScenarioRunSpec};
use crate::error::Error;
use crate::session::Session;
use crate::worker::child;

/// The first argument of a sweep's worker. A study's workers use a different one.
pub const WORKER_SUBCOMMAND: &str = "worker";

/// A request to run one seed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SeedRequest {
    /// The seed.
    pub seed: u64,
    /// Whether this is a second run, in a perturbed environment.
    pub is_rerun: bool,
}

impl SeedRequest {
    /// Encodes the request as a line for the worker's stdin.
    pub fn to_line(self) -> String {
        format!("{}{}\n", self.seed, if self.is_rerun { " again" } else { "" })
    }

    fn parse(line: &str) -> Option<SeedRequest> {
        let (seed, is_rerun) = match line.strip_suffix(" again") {
            Some(seed) => (seed, true),
            None => (line, false),
        };
        Some(SeedRequest { seed: seed.parse().ok()?, is_rerun })
    }
}

/// Returns the arguments for a worker that runs seeds of `spec` with the given `memory` limit.
pub fn worker_arguments(spec: &ScenarioRunSpec, memory: Size) -> Vec<String> {
    let fixed = [WORKER_SUBCOMMAND.to_string(), spec.scenario.clone(), memory.0.to_string()];
    fixed.into_iter().chain(spec.to_arguments()).collect()
}

/// Handles requests until stdin is closed.
pub fn serve_seed_requests(
    session: &Session,
    scenario: &str,
    arguments: &[String],
) -> Result<(), Error> {
    let spec = ScenarioRunSpec::from_arguments(scenario, arguments)
        .ok_or_else(|| child::bad_arguments_error(arguments))?;
    let loaded = LoadedRunSpec::new(session, spec)?;
    child::send_response(&child::WorkerHandshake::new(&loaded.inputs_hash()));
    for SeedRequest { seed, is_rerun } in child::spawn_request_reader(SeedRequest::parse)? {
        child::send_response(&loaded.run_seed(session, seed, is_rerun));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_round_trip() {
        for is_rerun in [false, true] {
            let request = SeedRequest { seed: u64::MAX, is_rerun };
            assert_eq!(SeedRequest::parse(request.to_line().trim_end()), Some(request));
        }
        assert_eq!(SeedRequest::parse("seven"), None);
    }
}
