//! The worker's side of a study. A request is a line with a cell index and a half-open range of
//! seeds. The worker responds on stdout as soon as each seed finishes, so the parent can identify
//! the seed that killed a worker without requesting seeds one by one. Every response includes the
//! hash of the cell's inputs, which the parent checks.
//!
//! Unlike in a sweep, no seed is run twice. Use `verify` or `sweep` to check that a scenario is
//! deterministic.

use std::sync::Arc;

use host::unit::Size;
use seed::run::Options;
use seed::scenario::Scenario;
use serde::{Deserialize, Serialize};

use super::cells::LoadedStudy;
use super::row::Row;
use super::spec::StudySpec;
use crate::error::Error;
use crate::session::Session;
use crate::worker::child::{Ready, requests, respond, unexpected_arguments};

/// The first argument of a study's worker.
pub const COMMAND: &str = "gauge";

/// The response for a seed that could not be run.
#[derive(Serialize, Deserialize)]
pub struct NotRun {
    seed: u64,
    /// Why the seed could not be run.
    pub unrun: String,
}

/// A request to run a range of seeds in one cell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request {
    /// The index of the cell.
    pub cell: usize,
    /// The first seed.
    pub from: u64,
    /// The end of the seed range (exclusive).
    pub to: u64,
}

impl Request {
    /// Encodes the request as a line for the worker's stdin.
    pub fn line(self) -> String {
        format!("{} {} {}\n", self.cell, self.from, self.to)
    }

    fn parse(line: &str) -> Option<Request> {
        let mut numbers = line.split(' ').map(|n| n.parse::<u64>().ok());
        let mut next = || numbers.next().flatten();
        let cell = next()? as usize;
        let from = next()?;
        let to = next()?;
        Some(Request { cell, from, to })
    }
}

/// Returns the arguments for a worker that runs cells of `spec` with the given `memory` limit.
pub fn arguments(spec: &StudySpec, memory: Size) -> Vec<String> {
    let fixed = [COMMAND.to_string(), spec.study.clone(), memory.0.to_string()];
    fixed.into_iter().chain(spec.arguments()).collect()
}

/// Handles requests until stdin is closed.
pub fn serve(session: &Session, study: &str, arguments: &[String]) -> Result<(), Error> {
    let spec = StudySpec::from_arguments(study, arguments)
        .ok_or_else(|| unexpected_arguments(arguments))?;
    let loaded = LoadedStudy::new(session, &spec)?;
    respond(&Ready::new(&loaded.study.name));
    let mut cached_cell: Option<(usize, String, Arc<Scenario>)> = None;
    for Request { cell, from, to } in requests(Request::parse)? {
        if cached_cell.as_ref().is_none_or(|(at, ..)| *at != cell) {
            let scenario = loaded.scenario(session, cell)?;
            cached_cell = Some((cell, loaded.key(&scenario), scenario));
        }
        let Some((_, key, scenario)) = &cached_cell else { continue };
        for seed in from..to {
            match seed::run::run(scenario, session.registry, &Options::seed(seed)) {
                Ok(outcome) => respond(&Row::of(key, &outcome, &loaded.study.columns)),
                Err(unrun) => respond(&NotRun { seed, unrun }),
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
        let request = Request { cell: 3, from: 5, to: u64::MAX };
        assert_eq!(Request::parse(request.line().trim_end()), Some(request));
        assert_eq!(Request::parse("3 5"), None);
    }
}
