//! The worker's side of a sweep. Seeds arrive on stdin, one per line, followed by `again` for a second run.
//! Each is answered with its result on stdout.
//!
//! A second run has other hash keys, as in `verify`, and comes in another process after other seeds. Unlike
//! there, its wall clocks show the same day: a node may depend on them, and a violation that follows is real.

use host::unit::Size;

use super::spec::{LoadedSpec, RunSpec};
use crate::error::Error;
use crate::session::Session;
use crate::worker::child;

/// The first argument of a sweep's worker. A study's workers have another.
pub const COMMAND: &str = "worker";

/// A seed to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request {
    /// The seed.
    pub seed: u64,
    /// A second run, in perturbed surroundings.
    pub again: bool,
}

impl Request {
    /// As it is sent.
    pub fn line(self) -> String {
        format!("{}{}\n", self.seed, if self.again { " again" } else { "" })
    }

    fn parse(line: &str) -> Option<Request> {
        let (seed, again) = match line.strip_suffix(" again") {
            Some(seed) => (seed, true),
            None => (line, false),
        };
        Some(Request { seed: seed.parse().ok()?, again })
    }
}

/// The arguments of a worker that runs seeds of `spec` and may hold `memory`.
pub fn arguments(spec: &RunSpec, memory: Size) -> Vec<String> {
    let fixed = [COMMAND.to_string(), spec.scenario.clone(), memory.0.to_string()];
    fixed.into_iter().chain(spec.arguments()).collect()
}

/// Answers requests until stdin ends.
pub fn serve(session: &Session, scenario: &str, arguments: &[String]) -> Result<(), Error> {
    let spec =
        RunSpec::from_arguments(scenario, arguments).ok_or_else(|| child::unexpected(arguments))?;
    let loaded = LoadedSpec::new(session, spec)?;
    child::answer(&child::Ready::new(&loaded.contents()));
    for Request { seed, again } in child::requests(Request::parse)? {
        child::answer(&loaded.run(session, seed, again));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_survive_the_pipe() {
        for again in [false, true] {
            let request = Request { seed: u64::MAX, again };
            assert_eq!(Request::parse(request.line().trim_end()), Some(request));
        }
        assert_eq!(Request::parse("seven"), None);
    }
}
