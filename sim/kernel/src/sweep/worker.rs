//! The worker's side of a sweep. Seeds arrive on stdin, one per line, followed by `again` for a second run.
//! Each is answered with its result on stdout.
//!
//! A second run has other hash keys, as in `verify`, and comes in another process after other seeds. Unlike
//! there, its wall clocks show the same day: a node may depend on them, and a violation that follows is real.

use host::unit::Size;

use super::spec::{LoadedSpec, RunSpec};
use crate::error::Error;
use crate::session::Session;
use crate::worker::{WORKER_NAME, child};

/// The first argument of a sweep's worker. A study's workers have another.
const COMMAND: &str = "worker";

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

/// Runs seeds if this process was started as a sweep's worker, and returns `None` at once if it was not.
///
/// A program that sweeps with [`Isolation::Processes`](super::Isolation::Processes) starts itself again as
/// its workers, so its `main` has to call this first, and to exit if it returns `Some`.
pub fn serve_if_worker(session: &Session) -> Option<Result<(), Error>> {
    let args: Vec<String> = std::env::args_os().map(|a| a.to_string_lossy().into_owned()).collect();
    let [name, command, scenario, memory, rest @ ..] = args.as_slice() else { return None };
    if name != WORKER_NAME || command != COMMAND {
        return None;
    }
    let parsed = memory.parse().ok().zip(RunSpec::from_arguments(scenario, rest));
    let Some((memory, spec)) = parsed else {
        return Some(Err(Error::usage(format!("worker: unexpected arguments {args:?}"))));
    };
    Some(serve(session, spec, Size(memory)))
}

fn serve(session: &Session, spec: RunSpec, memory: Size) -> Result<(), Error> {
    child::limit(memory)?;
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
