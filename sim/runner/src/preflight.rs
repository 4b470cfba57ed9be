//! Refuses to start a command whose programs this machine cannot run.

use seed::scenario::Scenario;

use crate::error::Error;
use crate::external_programs::has_external_programs;

/// Fails unless this machine can run external programs.
pub(crate) fn check_machine() -> Result<(), Error> {
    #[cfg(feature = "full")]
    programs::internal::check_machine().map_err(|why| Error::new(seed::outcome::exit::IO, why))?;
    Ok(())
}

/// Fails if the scenario has external programs and this machine cannot run them.
pub(crate) fn check_machine_for(scenario: &Scenario) -> Result<(), Error> {
    if has_external_programs(scenario) { check_machine() } else { Ok(()) }
}
