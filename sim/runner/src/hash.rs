//! Hashes of the inputs that results depend on: files, scenarios and this executable.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::OnceLock;

use record::digest::Digest;
use seed::history::Trace;
use seed::plan::Plan;
use seed::run::Options;
use seed::scenario::Scenario;

/// A hash of the bytes, as 16 hexadecimal digits.
pub fn short_hash(bytes: &[u8]) -> String {
    let mut digest = Digest::default();
    digest.add(|b| b.extend_from_slice(bytes));
    digest.hex()[..16].to_string()
}

/// A storm outside a project appends a hash of its scenario to its name. The scenario changes with the
/// program's flags, which is just what a baseline is to judge.
pub fn without_hash(name: &str) -> &str {
    let is_hash = |text: &str| text.len() == 8 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    name.rsplit_once('-').filter(|(_, suffix)| is_hash(suffix)).map_or(name, |(stem, _)| stem)
}

/// Returns whether `key` only says where a project is checked out, which does not affect a run.
fn is_project_location(key: &str) -> bool {
    let table = key.strip_suffix(".project");
    table.is_some_and(|table| table == "cluster.config" || table.starts_with("workload."))
}

/// A digest of the scenario's values whose keys `wanted` selects. It is the same in every checkout
/// of a project.
pub fn scenario_digest(scenario: &Scenario, wanted: impl Fn(&str) -> bool) -> Digest {
    let mut digest = Digest::default();
    let entries = scenario.effective.iter().filter(|entry| !is_project_location(&entry.key));
    for entry in entries.filter(|entry| wanted(&entry.key)) {
        digest.add(|b| b.extend_from_slice(format!("{}={}", entry.key, entry.value).as_bytes()));
    }
    digest
}

/// A hash of everything that a run reads besides its seed: the scenario's values, the plan and the
/// options. Stored studies are found by it, so it must not change for a seed's default options.
pub fn inputs_hash(scenario: &Scenario, options: &Options) -> String {
    let mut digest = scenario_digest(scenario, |_| true);
    let Options { weave, plants, mute, plan, branch, explore, .. } = options;
    let covers = if options.trace == Trace::Short { " coverage" } else { "" };
    let plan = plan.as_ref().map(Plan::to_toml);
    let changed = format!("{weave} {plants:?} {mute:?} {plan:?} {branch:?} {explore:?}{covers}");
    digest.add(|b| b.extend_from_slice(changed.as_bytes()));
    if let Some(date) = scenario.derived_date {
        digest.add(|b| b.extend_from_slice(&date.unix_seconds().to_le_bytes()));
    }
    digest.hex()[..16].to_string()
}

static CACHED_EXECUTABLE_HASH: OnceLock<String> = OnceLock::new();

/// Makes [`executable_hash`] depend only on the file's size and time. An unoptimised test would
/// otherwise spend seconds on its own debug information.
pub fn identify_executable_by_metadata() {
    if let Ok(metadata) = std::env::current_exe().and_then(std::fs::metadata) {
        let text = format!("{} {:?}", metadata.len(), metadata.modified().ok());
        let mut digest = Digest::default();
        digest.add(|b| b.extend_from_slice(text.as_bytes()));
        CACHED_EXECUTABLE_HASH.get_or_init(|| digest.hex());
    }
}

/// A hash of this executable. The version alone does not change during development.
pub fn executable_hash() -> io::Result<String> {
    if let Some(hash) = CACHED_EXECUTABLE_HASH.get() {
        return Ok(hash.clone());
    }
    let hash = file_hash(&std::env::current_exe()?)?;
    Ok(CACHED_EXECUTABLE_HASH.get_or_init(|| hash).clone())
}

/// A hash of a file's contents, which may not fit in memory.
pub(crate) fn file_hash(path: &Path) -> io::Result<String> {
    let mut file = File::open(path)?;
    let mut digest = Digest::default();
    let mut buffer = vec![0; 1 << 20];
    loop {
        let n = file.read(&mut buffer)?;
        if n == 0 {
            return Ok(digest.hex());
        }
        digest.add(|b| b.extend_from_slice(&buffer[..n]));
    }
}
