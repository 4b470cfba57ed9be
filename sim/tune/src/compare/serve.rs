//! The entry point of a comparison's child processes. Their arguments are a command, the scenario's
//! directory, and a JSON object.

use std::ffi::OsString;
use std::path::Path;

use runner::error::Error;
use runner::session::Session;

use super::{member, real};

/// Performs a real run, or acts as one of its members, if this process was started for that
/// purpose. Otherwise returns `None` immediately.
///
/// A [`RealVsSimComparison`](super::RealVsSimComparison) re-executes this program, so `main` must
/// call this function first, and exit if it returns `Some`.
pub fn run_if_child_process(session: &Session) -> Option<Result<(), Error>> {
    let args: Vec<OsString> = std::env::args_os().collect();
    let [_, command, dir, spec] = args.as_slice() else { return None };
    let dir = Path::new(dir);
    let spec = spec.to_str()?;
    match command.to_str()? {
        real::REAL_RUN_SUBCOMMAND => {
            Some(real::real_run_main(session, dir, &serde_json::from_str(spec).ok()?))
        }
        member::MEMBER_SUBCOMMAND => {
            Some(member::member_main(session, dir, &serde_json::from_str(spec).ok()?))
        }
        _ => None,
    }
}
