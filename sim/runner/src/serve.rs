//! The entry point of worker processes.

use host::unit::Size;

use crate::error::Error;
use crate::session::Session;
#[cfg(feature = "full")]
use crate::study;
use crate::sweep;
use crate::worker::{WORKER_ARGV0, child};

/// Runs seeds if this process was started as a worker. Otherwise returns `None` immediately.
///
/// A program that runs a study, or a sweep with
/// [`SeedIsolation::Processes`](sweep::SeedIsolation::Processes), spawns its own executable as the
/// workers. Its `main` must therefore call this function first, and exit if it returns `Some`.
pub fn serve_if_worker(session: &Session) -> Option<Result<(), Error>> {
    let args: Vec<String> = std::env::args_os().map(|a| a.to_string_lossy().into_owned()).collect();
    let [name, command, subject, memory, rest @ ..] = args.as_slice() else { return None };
    if name != WORKER_ARGV0 {
        return None;
    }
    let serve = match command.as_str() {
        sweep::worker::WORKER_SUBCOMMAND => sweep::worker::serve_seed_requests,
        #[cfg(feature = "full")]
        study::worker::WORKER_SUBCOMMAND => study::worker::serve_study_requests,
        _ => return None,
    };
    let memory = memory.parse().map(Size).map_err(|_| child::bad_arguments_error(&args));
    Some(memory.and_then(child::set_rlimits).and_then(|()| serve(session, subject, rest)))
}
