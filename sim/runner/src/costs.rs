//! The files with the costs that runs with `computation = "charged"` have measured. A command that
//! replays such a run names its file with `--set costs=FILE`.

use std::path::{Path, PathBuf};

use config::doc::EffectiveSetting;
use seed::costs::{MeasuredCosts, StoredCosts};
use seed::outcome::exit;
use seed::scenario::Scenario;

use crate::aimed_run::AIM_KEY;
use crate::changes::RunOverrides;
use crate::error::Error;
use crate::external_programs::support;
use crate::files::{prepare_output_path, relative_to_cwd, sanitise_file_name, write_atomically};
use crate::hash::{scenario_digest, short_hash};
use crate::stored_text;

/// The scenario key that names a costs file.
pub const COSTS_KEY: &str = "costs";

/// A hash of what could make the programs compute differently without making other syscalls, such as a
/// compression level. The costs notice by themselves where other faults or checks change the run.
fn inputs_hash(scenario: &Scenario) -> String {
    let is_input =
        |key: &str| ![AIM_KEY, COSTS_KEY, "settle"].contains(&key) && !key.starts_with("check.");
    let programs = support().programs_hash(scenario).unwrap_or_default();
    short_hash((scenario_digest(scenario, is_input).hex() + &programs).as_bytes())
}

/// The contents of the file for these costs of `scenario`.
pub fn to_file_text(scenario: &Scenario, costs: MeasuredCosts) -> String {
    StoredCosts { inputs: inputs_hash(scenario), costs }.to_text()
}

fn read_file(path: &Path) -> Result<StoredCosts, Error> {
    let text = stored_text::read(path).map_err(|mut error| {
        if error.exit_code == exit::IO {
            error.message += "; copy the file from the machine that measured the costs, or omit \
                              `costs` to measure them again";
        }
        error
    })?;
    StoredCosts::parse(&text).map_err(|why| Error::invalid_at(path, why))
}

/// Gives a scenario that has just been loaded the costs in its file, if it names one.
pub(crate) fn attach_stored_costs(scenario: Scenario, warn: fn(&str)) -> Result<Scenario, Error> {
    let hides_key =
        |it: &&EffectiveSetting| it.key.rsplit_once('.').is_some_and(|it| it.1 == COSTS_KEY);
    let hiding = || scenario.effective.iter().find(hides_key);
    if let Some(setting) = scenario.charges_computation().then(hiding).flatten() {
        return Err(Error::invalid_data(format!(
            "{}: rename `{}`; with charged computation, `--set {COSTS_KEY}` names the measured costs",
            setting.origin, setting.key
        )));
    }
    let Some(path) = scenario.costs_path() else { return Ok(scenario) };
    let stored = read_file(Path::new(&path))?;
    if stored.inputs != inputs_hash(&scenario) {
        warn(&format!(
            "warning: {path} has the costs of other settings or programs, so they are measured again\n"
        ));
        return Ok(scenario);
    }
    Ok(scenario.with_costs(stored.costs))
}

/// Saves the costs of a recent run of `scenario`, if it has charged computation. Returns their file:
/// the scenario's own if that has them all, and otherwise a new one in `directory`.
pub fn save_costs_in(
    directory: &Path,
    scenario: &Scenario,
    seed: u64,
    digest: &str,
) -> Result<Option<PathBuf>, Error> {
    let costs = scenario.costs_of_run(seed, digest).filter(|costs| !costs.is_empty());
    let Some(costs) = costs else { return Ok(None) };
    let has_them = |path: &PathBuf| {
        read_file(path)
            .is_ok_and(|file| file.costs.contains(&costs) && file.inputs == inputs_hash(scenario))
    };
    if let Some(path) = scenario.costs_path().map(PathBuf::from).filter(has_them) {
        return Ok(Some(path));
    }
    // The name depends on the contents, so no later run replaces a file that a command has printed.
    let text = to_file_text(scenario, costs);
    let hash = short_hash(text.as_bytes());
    let name = format!("{}-{seed}-{}.costs", sanitise_file_name(&scenario.name), &hash[..8]);
    let path = directory.join(name);
    write_file(&path, &text)?;
    Ok(Some(path))
}

pub fn write_file(path: &Path, text: &str) -> Result<(), Error> {
    prepare_output_path(path)?;
    write_atomically(path, text)
}

/// Where the directory of a sweep has the costs of its run `number`, if that did not pass.
pub fn path_in_sweep(directory: &Path, number: u64) -> PathBuf {
    directory.join("costs").join(format!("{number}.costs"))
}

impl RunOverrides {
    /// These changes, with the costs in `file` if there is one.
    pub fn with_costs(&self, file: Option<&Path>) -> RunOverrides {
        let mut overrides = self.clone();
        if let Some(file) = file {
            overrides.settings.retain(|(key, _)| key != COSTS_KEY);
            overrides.settings.push((COSTS_KEY.into(), relative_to_cwd(file)));
        }
        overrides
    }
}
