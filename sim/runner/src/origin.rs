//! The build and scenario under which a failure was recorded. A seed identifies a run only together
//! with these. After any change the same seed is a different run, so a pass does not show that the
//! failure was fixed.
//!
//! Failure output, JUnit, results and plans record the origin, and a replay reports when its origin
//! differs.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use seed::scenario::Scenario;
use serde::Serialize;

use crate::costs::COSTS_KEY;
use crate::error::Error;
use crate::external_programs::external_programs_hash;
use crate::files::write_atomically;
use crate::hash::{executable_hash, scenario_digest, short_hash};

/// The first line of the file that accompanies a list of failed seeds.
const SIDECAR_HEADER: &str = "origin 1";

/// The version, build and scenario values that a run depends on, besides its seed and options.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct RunProvenance {
    /// The version of Wavetank.
    pub version: String,
    /// A hash of the executable and of any programs under test. The version alone does not change
    /// during development.
    pub build: String,
    /// A hash of every value of the scenario and its profile, after `--set`.
    pub scenario: String,
}

/// Shortens the hash of the executable, which may be followed by that of the programs under test,
/// to the 16 digits of [`RunProvenance::build`].
pub(crate) fn build_id(hashes: &str) -> String {
    const EXECUTABLE_HASH_DIGITS: usize = 32;
    if hashes.len() > EXECUTABLE_HASH_DIGITS {
        short_hash(hashes.as_bytes())
    } else {
        hashes.chars().take(16).collect()
    }
}

impl RunProvenance {
    /// Returns the origin of a run of `scenario` by this executable.
    pub fn current(scenario: &Scenario) -> RunProvenance {
        // An aim and the measured costs are part of the seed.
        let values = scenario_digest(scenario, |key| key != "aim" && key != COSTS_KEY);
        let version = env!("CARGO_PKG_VERSION").to_string();
        let programs = external_programs_hash(scenario).unwrap_or_default();
        let build =
            executable_hash().map_or("unknown".to_string(), |hash| build_id(&(hash + &programs)));
        RunProvenance { version, build, scenario: values.hex()[..16].to_string() }
    }

    /// Reads the origin from the `[envelope]` of a plan. Plans from earlier versions do not record
    /// a build.
    pub fn from_plan_envelope(envelope: &BTreeMap<String, String>) -> RunProvenance {
        let part = |name| envelope.get(name).map_or("unknown", String::as_str).to_string();
        RunProvenance { version: part("tool"), build: part("build"), scenario: part("scenario") }
    }

    /// Formats the origin as the argument of `--recorded-by`.
    pub fn to_recorded_by_arg(&self) -> String {
        format!("{}:{}:{}", self.version, self.build, self.scenario)
    }

    /// Parses a [`to_recorded_by_arg`](RunProvenance::to_recorded_by_arg).
    pub fn parse(token: &str) -> Result<RunProvenance, String> {
        let parts: Vec<String> = token.split(':').map(str::to_string).collect();
        let [version, build, scenario] = parts
            .try_into()
            .map_err(|_| format!("expected VERSION:BUILD:SCENARIO_HASH, found `{token}`"))?;
        Ok(RunProvenance { version, build, scenario })
    }

    /// Formats the warning for a `failure` that was recorded under this origin, and did not recur
    /// under `current`.
    pub fn not_reproduced_warning(&self, failure: &str, current: &RunProvenance) -> String {
        let other_build = (&self.version, &self.build) != (&current.version, &current.build);
        let changed = match (other_build, self.scenario != current.scenario) {
            (true, false) => "another build",
            (false, true) => "another version of the scenario",
            (true, true) => "another build and another version of the scenario",
            (false, false) => {
                return format!(
                    "warning: {failure} did not recur, though the build and the scenario are the same\n  \
                     Check options such as --plant, and check determinism with `verify`. Changes to \
                     libraries or modules that a program loads are not detected.\n"
                );
            }
        };
        format!(
            "warning: {failure} was recorded with {changed}, and did not recur here\n  \
             recorded  {self}\n  \
             here      {current}\n  \
             Any change can make it a different run, so this alone does not show that the failure is fixed.\n"
        )
    }
}

impl fmt::Display for RunProvenance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "version {}, build {}, scenario {}", self.version, self.build, self.scenario)
    }
}

/// Returns `FILE.origin` for the seed list `FILE`. Origins are stored separately so that scripts
/// can easily read the list.
fn origin_sidecar_path(seeds: &Path) -> PathBuf {
    seeds.with_added_extension("origin")
}

/// Writes the `.origin` file of a seed list, with one line per scenario. Does nothing if the list
/// is a pipe or a device.
pub fn write_origin_sidecar<'a>(
    seeds: &Path,
    origins: impl Iterator<Item = (&'a str, &'a RunProvenance)>,
) -> Result<(), Error> {
    if !seeds.symlink_metadata().is_ok_and(|file| file.is_file()) {
        return Ok(());
    }
    let line = |(name, provenance): (&str, &RunProvenance)| {
        format!("{} {name}\n", provenance.to_recorded_by_arg())
    };
    let lines: String = origins.map(line).collect();
    write_atomically(&origin_sidecar_path(seeds), &format!("{SIDECAR_HEADER}\n{lines}"))
}

/// Reads the origins of a seed list, by scenario. The map is empty if there is no `.origin` file,
/// as for a hand-written list.
pub(crate) fn read_origin_sidecar(seeds: &Path) -> Result<BTreeMap<String, RunProvenance>, Error> {
    let path = origin_sidecar_path(seeds);
    if !path.is_file() {
        return Ok(BTreeMap::new());
    }
    let invalid =
        |number: u64, why: &str| Error::invalid_data(format!("{}:{number}: {why}", path.display()));
    let text = crate::stored_text::read(&path)?;
    let mut lines = (1..).zip(text.lines().map(str::trim)).filter(|(_, line)| !line.is_empty());
    if lines.next().is_none_or(|(_, header)| header != SIDECAR_HEADER) {
        let why = format!(
            "expected `{SIDECAR_HEADER}`; use the version that wrote this file, or delete it"
        );
        return Err(invalid(1, &why));
    }
    let entry = |(number, line): (u64, &str)| {
        let (token, name) = line.split_once(' ').unwrap_or((line, ""));
        Ok((name.to_string(), RunProvenance::parse(token).map_err(|why| invalid(number, &why))?))
    };
    lines.map(entry).collect()
}
