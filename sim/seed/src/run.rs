//! Runs one scenario with one seed and returns its outcome. No state survives a run.

mod bounds;
mod build;
pub(crate) mod drawn;
mod exit_guard;
mod fault_effects;
mod first_failure;
mod isolated;
mod metrics;
mod options;
mod resumable;
pub(crate) mod setup;
pub(crate) mod simulate;
mod third_party;
mod tokio_rng;
mod upgrade;
mod verdict;

use std::sync::Arc;

use host::backend::Attachment;

pub use crate::internal::run_error::{SIMULATOR_PANIC_PREFIX, THREAD_SPAWN_ERROR_PREFIX};
use crate::observe::RunObservers;
use crate::outcome::{Outcome, OutcomeWithEvidence};
use crate::registry::Registry;
use crate::scenario::Scenario;
pub use metrics::{
    POLL_OVERHEAD_MAX_PPM, POLL_OVERHEAD_WARN_PPM, format_metric, poll_overhead_ppm,
};
pub use options::Options;
use simulate::try_run;

/// Runs a scenario with one seed. A failing run is still `Ok`. `Err` means that the input is
/// invalid or that the simulator itself failed.
pub fn run(
    scenario: &Arc<Scenario>,
    registry: &'static Registry,
    options: &Options,
) -> Result<Outcome, String> {
    run_observed(scenario, registry, options, RunObservers::default())
}

/// Like [`run`], with observers attached. They do not affect the run.
pub fn run_observed(
    scenario: &Arc<Scenario>,
    registry: &'static Registry,
    options: &Options,
    observers: RunObservers,
) -> Result<Outcome, String> {
    run_with_evidence(scenario, registry, options, observers).map(|run| run.outcome)
}

/// If no client succeeded, the seed is run again without faults. This distinguishes a mistake in
/// the setup, which is `vacuous`, from a system that the faults broke.
pub fn run_with_evidence(
    scenario: &Arc<Scenario>,
    registry: &'static Registry,
    options: &Options,
    observers: RunObservers,
) -> Result<OutcomeWithEvidence, String> {
    run_with_attachment(scenario, registry, options, observers, None)
}

/// Like [`run_with_evidence`], with a value that hosts get from [`host::Host::attachment`].
pub fn run_with_attachment(
    scenario: &Arc<Scenario>,
    registry: &'static Registry,
    options: &Options,
    observers: RunObservers,
    attachment: Option<Attachment>,
) -> Result<OutcomeWithEvidence, String> {
    try_run(scenario, registry, options, observers, attachment).map_err(|error| error.to_string())
}

/// Leaks a registry to get the `'static` reference that runs on several threads need.
pub fn leak(registry: Registry) -> &'static Registry {
    Box::leak(Box::new(registry))
}
