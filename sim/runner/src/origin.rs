//! The build, scenario and machine with which a failure was recorded. A seed identifies a run only
//! together with these. After any change the same seed is a different run, so a pass does not show
//! that the failure was fixed.
//!
//! Failure output, JUnit, results and plans record the origin, and a replay names what differs.

mod files;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::{Path, PathBuf};

use files::UsedFiles;
use host::settings::Setting;
use seed::scenario::Scenario;
use seed::scenario::date::StartDate;
use serde::Serialize;
use util::{Invalid, invalid};

use crate::costs::COSTS_KEY;
use crate::error::Error;
use crate::external_programs::{FilesReadCursor, has_external_programs, support};
use crate::files::write_atomically;
use crate::hash::{executable_hash, scenario_digest, short_hash};
use crate::program_files::{ProgramFiles, State};

/// The first line of the file that accompanies a list of failed seeds, in each format. Format 2 has
/// the inputs after the scenario's hash.
const SIDECAR_HEADERS: [&str; 2] = ["origin 1", "origin 2"];
/// The entry of a plan's `[envelope]` that has the inputs.
pub const INPUTS_KEY: &str = "inputs";
/// The inputs. Those of [`UsedFiles`] are joined fingerprints.
const DATE: &str = "date";
const CPU: &str = "cpu";
const KERNEL: &str = "kernel";
const CODE: &str = "code";
const OTHER_FILES: &str = "files";
/// The most files of each kind that an origin records, in 30 kB. The others are never named.
const FINGERPRINTS_MAX: usize = 5_000;
/// The most paths that a warning lists.
const LISTED_PATHS_MAX: usize = 5;

/// The version, build and scenario values that a run depends on, besides its seed and options.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RunProvenance {
    /// The version of Wavetank.
    pub version: String,
    /// A hash of the executable and of any programs under test. The version alone does not change
    /// during development.
    pub build: String,
    /// A hash of every value of the scenario and its profile, after `--set`.
    pub scenario: String,
    /// What else a run depends on, by name. An input that was not recorded is missing.
    #[serde(flatten)]
    inputs: BTreeMap<String, String>,
    /// The same for the inputs that are fingerprints of files.
    #[serde(skip)]
    fingerprints: BTreeMap<String, String>,
    /// Empty in an origin that was read.
    #[serde(skip)]
    used_files: UsedFiles,
}

/// The inputs of a run of `scenario` that are known before it starts.
pub fn current_inputs(scenario: &Scenario) -> BTreeMap<String, String> {
    let mut inputs = BTreeMap::new();
    inputs.extend(scenario.derived_date.map(|date| (DATE.into(), date.show())));
    if has_external_programs(scenario) {
        let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
        let numbers: Vec<_> = release.split(|it: char| !it.is_ascii_digit()).take(2).collect();
        inputs.extend(support().cpu_name().map(|name| (CPU.into(), name)));
        inputs.insert(KERNEL.into(), numbers.join("."));
    }
    inputs
}

/// Shortens the hash of the executable, which may be followed by that of the programs under test,
/// to the 16 digits of [`RunProvenance::build`].
pub fn build_id(hashes: &str) -> String {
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
        let programs = support().programs_hash(scenario).unwrap_or_default();
        let build =
            executable_hash().map_or("unknown".to_string(), |hash| build_id(&(hash + &programs)));
        RunProvenance::new(version, build, values.hex()[..16].into(), current_inputs(scenario))
    }

    pub fn new(
        version: String,
        build: String,
        scenario: String,
        inputs: BTreeMap<String, String>,
    ) -> RunProvenance {
        let (fingerprints, inputs) =
            inputs.into_iter().partition(|(name, _)| [CODE, OTHER_FILES].contains(&name.as_str()));
        let used_files = UsedFiles::default();
        RunProvenance { version, build, scenario, inputs, fingerprints, used_files }
    }

    /// Like [`Self::current`], with the files that the runs of this process have used so far.
    pub fn of_runs_so_far(scenario: &Scenario) -> RunProvenance {
        let origin = RunProvenance::current(scenario);
        if !has_external_programs(scenario) {
            return origin;
        }
        let states = FilesReadCursor::default().take_new().into_iter().map(|(path, access)| {
            let state = State::now(path.as_ref(), access);
            (path, access, state)
        });
        origin.with_files(UsedFiles::new(scenario, states.collect()))
    }

    /// Adds the files that the stored runs beside `results` have used.
    pub fn with_files_of_sweep(self, scenario: &Scenario, results: &Path) -> RunProvenance {
        let files = results.parent().and_then(|directory| ProgramFiles::read(directory).ok());
        self.with_files(UsedFiles::new(scenario, files.map_or(Vec::new(), |it| it.states())))
    }

    fn with_files(self, used_files: UsedFiles) -> RunProvenance {
        let groups = [(CODE, &used_files.code), (OTHER_FILES, &used_files.others)];
        let groups = groups.into_iter().filter(|(_, files)| !files.is_empty());
        let fingerprints = groups
            .map(|(name, files)| {
                (name.into(), files.keys().take(FINGERPRINTS_MAX).cloned().collect())
            })
            .collect();
        RunProvenance { fingerprints, used_files, ..self }
    }

    /// Reads the origin from the `[envelope]` of a plan. Plans from earlier versions do not record
    /// a build.
    pub fn from_plan_envelope(envelope: &BTreeMap<String, String>) -> RunProvenance {
        let part = |name| envelope.get(name).map_or("unknown", String::as_str).to_string();
        let inputs = parse_inputs(&part(INPUTS_KEY)).unwrap_or_default();
        RunProvenance::new(part("tool"), part("build"), part("scenario"), inputs)
    }

    /// The entry that a plan's `[envelope]` gets for the inputs, if there are any.
    pub fn to_envelope_entry(&self) -> Option<(String, String)> {
        let text = self.format_inputs(|_| true);
        Some((INPUTS_KEY.into(), text.strip_prefix(',')?.into()))
    }

    /// Formats the origin as the argument of `--recorded-by`. Of the files it has only executables and
    /// libraries, because there may be thousands of others.
    pub fn to_recorded_by_arg(&self) -> String {
        self.to_token(|name| name != OTHER_FILES)
    }

    fn to_token(&self, is_wanted: impl Fn(&str) -> bool) -> String {
        format!(
            "{}:{}:{}{}",
            self.version,
            self.build,
            self.scenario,
            self.format_inputs(is_wanted)
        )
    }

    /// `,NAME=VALUE` for each input.
    fn format_inputs(&self, is_wanted: impl Fn(&str) -> bool) -> String {
        let inputs =
            self.inputs.iter().chain(&self.fingerprints).filter(|(name, _)| is_wanted(name));
        inputs.map(|(name, value)| format!(",{name}={value}")).collect()
    }

    /// Parses a [`to_recorded_by_arg`](RunProvenance::to_recorded_by_arg).
    pub fn parse(token: &str) -> Result<RunProvenance, Invalid> {
        let (hashes, inputs) = token.split_once(',').unwrap_or((token, ""));
        let hashes: Vec<String> = hashes.split(':').map(str::to_string).collect();
        let (Ok([version, build, scenario]), Some(inputs)) =
            (<[String; 3]>::try_from(hashes), parse_inputs(inputs))
        else {
            return Err(invalid!(
                "expected VERSION:BUILD:SCENARIO_HASH[,NAME=VALUE]..., found `{token}`"
            ));
        };
        Ok(RunProvenance::new(version, build, scenario, inputs))
    }

    /// What `current` does not have in common with this recorded origin. Each is a phrase, and may have
    /// details.
    fn differences(&self, current: &RunProvenance) -> Vec<(&'static str, Option<String>)> {
        let mut all = Vec::new();
        if (&self.version, &self.build) != (&current.version, &current.build) {
            all.push(("another build", None));
        }
        if self.scenario != current.scenario {
            all.push(("another version of the scenario", None));
        }
        if self.inputs.get(DATE) != current.inputs.get(DATE) {
            all.push((
                "another date",
                Some(format!(
                    "the date, which follows from the certificates; `--set date={}` restores it",
                    self.inputs.get(DATE).cloned().unwrap_or_else(|| StartDate::DEFAULT.show())
                )),
            ));
        }
        let mut paths: Vec<&str> = Vec::new();
        let UsedFiles { code, others } = &current.used_files;
        for (name, here) in [(CODE, code), (OTHER_FILES, others)] {
            let recorded = self.fingerprints.get(name).map_or("", String::as_str);
            let differing: BTreeSet<_> = files::differing(recorded, here).collect();
            let new: Vec<_> = differing.into_iter().filter(|it| !paths.contains(it)).collect();
            paths.extend(new);
        }
        if !paths.is_empty() {
            let unlisted = paths.split_off(paths.len().min(LISTED_PATHS_MAX)).len();
            let more = if unlisted > 0 { format!(" and {unlisted} more") } else { String::new() };
            all.push(("other files", Some(paths.join(", ") + &more)));
        }
        for (name, phrase) in [(CPU, "another CPU"), (KERNEL, "another kernel")] {
            if let Some((recorded, here)) = self.inputs.get(name).zip(current.inputs.get(name))
                && recorded != here
            {
                all.push((phrase, Some(format!("the {name}: {recorded} then, {here} here"))));
            }
        }
        all
    }

    /// Whether nothing that this origin has recorded differs in `current`.
    pub fn matches(&self, current: &RunProvenance) -> bool {
        self.differences(current).is_empty()
    }

    /// A line for each input that differs in `current`.
    pub fn format_other_inputs(&self, current: &RunProvenance) -> String {
        let details = self.differences(current).into_iter().filter_map(|(_, details)| details);
        details.map(|details| format!("  differs   {details}\n")).collect()
    }

    /// Formats the warning for a `failure` that was recorded under this origin, and did not recur
    /// under `current`.
    pub fn not_reproduced_warning(&self, failure: &str, current: &RunProvenance) -> String {
        let phrases: Vec<_> = self.differences(current).into_iter().map(|(it, _)| it).collect();
        if phrases.is_empty() {
            let is_partial = !current.used_files.others.is_empty()
                && !self.fingerprints.contains_key(OTHER_FILES);
            let limit = if is_partial {
                " Of the files that programs read, only a plan or a list of seeds records all."
            } else {
                ""
            };
            return format!(
                "warning: {failure} did not recur, though its recorded origin is the same\n  \
                 Check options such as --plant, and check determinism with `verify`.{limit}\n"
            );
        }
        format!(
            "warning: {failure} was recorded with {}, and did not recur here\n  \
             recorded  {self}\n  \
             here      {current}\n{}  \
             Any change can make it a different run, so this alone does not show that the failure is fixed.\n",
            phrases.join(" and "),
            self.format_other_inputs(current),
        )
    }
}

/// Parses `NAME=VALUE` pairs that are separated by commas.
fn parse_inputs(text: &str) -> Option<BTreeMap<String, String>> {
    let pair = |text: &str| text.split_once('=').map(|(name, value)| (name.into(), value.into()));
    text.split_terminator(',').map(pair).collect()
}

impl fmt::Display for RunProvenance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "version {}, build {}, scenario {}", self.version, self.build, self.scenario)?;
        self.inputs.get(DATE).map_or(Ok(()), |date| write!(f, ", date {date}"))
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
    let origins: Vec<_> = origins.collect();
    let has_inputs = origins.iter().any(|(_, origin)| origin.to_envelope_entry().is_some());
    let header = SIDECAR_HEADERS[usize::from(has_inputs)];
    let lines =
        origins.iter().map(|(name, origin)| format!("{} {name}\n", origin.to_token(|_| true)));
    write_atomically(
        &origin_sidecar_path(seeds),
        &format!("{header}\n{}", String::from_iter(lines)),
    )
}

/// Reads the origins of a seed list, by scenario. The map is empty if there is no `.origin` file,
/// as for a hand-written list.
pub fn read_origin_sidecar(seeds: &Path) -> Result<BTreeMap<String, RunProvenance>, Error> {
    let path = origin_sidecar_path(seeds);
    if !path.is_file() {
        return Ok(BTreeMap::new());
    }
    let invalid =
        |number: u64, why: &str| Error::invalid_data(format!("{}:{number}: {why}", path.display()));
    let text = crate::stored_text::read(&path)?;
    let mut lines = (1..).zip(text.lines().map(str::trim)).filter(|(_, line)| !line.is_empty());
    if lines.next().is_none_or(|(_, header)| !SIDECAR_HEADERS.contains(&header)) {
        let [oldest, latest] = SIDECAR_HEADERS;
        let why = format!(
            "expected `{oldest}` or `{latest}`; use the version that wrote this file, or delete it"
        );
        return Err(invalid(1, &why));
    }
    let entry = |(number, line): (u64, &str)| {
        let (token, name) = line.split_once(' ').unwrap_or((line, ""));
        Ok((name.to_string(), RunProvenance::parse(token).map_err(|why| invalid(number, &why))?))
    };
    lines.map(entry).collect()
}
