//! Loads compose files as `docker compose` does, for a simulated cluster.
//!
//! A key without which a service could not work is an error. The other keys that a simulation
//! does not model are listed.
//!
//! Each file is parsed, interpolated and normalised to the long syntax. Then `extends` and
//! `include` are resolved, the files are merged, and the enabled services are converted.

mod diagnostics;
mod discover;
mod dotenv;
mod error;
mod file_mounts;
mod files;
mod interpolate;
mod keys;
mod lifecycle;
mod limits;
mod merge;
mod model;
mod mounts;
mod network;
mod node;
mod normalize;
mod project;
mod scalar;
mod service;
mod shell_words;
mod variables;
mod yaml;

use std::collections::BTreeMap;
use std::path::PathBuf;

pub use error::Error;
pub use model::{
    Attachment, Condition, Dependency, HealthTiming, Healthcheck, Mount, MountSource, Ownership,
    Project, Restart, Service, VariableNames,
};
pub use variables::NAME_VARIABLE;

/// Loads a project. `files` are merged in order, as with `docker compose -f`. A directory means its
/// default compose file and override file.
///
/// `environment` takes the place of the process's environment, and has precedence over `.env`.
/// Both can set `COMPOSE_PROFILES`, `COMPOSE_PROJECT_NAME` and, for a directory, `COMPOSE_FILE`.
///
/// `scales` replaces the numbers of replicas, as `docker compose up --scale` does.
pub fn load(
    files: &[PathBuf],
    environment: &BTreeMap<String, String>,
    scales: &BTreeMap<String, u32>,
) -> Result<Project, Error> {
    reload(files, environment, scales, &VariableNames::default())
}

/// Like [`load`], with the [`Project::variables`] of an earlier load. Those that were set are required,
/// and those that were not are ignored.
pub fn reload(
    files: &[PathBuf],
    environment: &BTreeMap<String, String>,
    scales: &BTreeMap<String, u32>,
    earlier: &VariableNames,
) -> Result<Project, Error> {
    let mut diagnostics = diagnostics::Diagnostics::default();
    diagnostics.variables = variables::VariableLog::repeating(earlier);
    let project = discover::discover(files, environment, &mut diagnostics).and_then(|inputs| {
        let root = files::load(&inputs, &mut diagnostics)?;
        project::convert(&root, &inputs, scales, &mut diagnostics)
    });
    diagnostics.variables.require_earlier(project)
}
