//! Runs one scenario with one seed and returns its outcome. No state survives a run.

mod bounds;
mod build;
pub mod drawn;
mod error;
mod exit_guard;
mod fault_effects;
mod first_failure;
mod isolated;
mod metrics;
mod options;
mod resumable;
pub mod setup;
pub mod simulate;
mod third_party;
mod tokio_rng;
mod upgrade;
mod verdict;

pub use error::RunError;
pub use metrics::{
    POLL_OVERHEAD_MAX_PPM, POLL_OVERHEAD_WARN_PPM, format_metric, poll_overhead_ppm,
};
pub use options::{Hooks, Options};
pub use simulate::run_seed;

use crate::registry::Registry;

/// Leaks a registry to get the `'static` reference that runs on several threads need.
pub fn leak(registry: Registry) -> &'static Registry {
    Box::leak(Box::new(registry))
}
