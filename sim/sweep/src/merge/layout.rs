//! Finds the scenarios in the directories to merge. A sweep of a node or of `all` has a subdirectory
//! for each.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use runner::error::Error;

use super::shards::has_sweep;

/// The merge of one scenario's shards.
#[derive(Clone, Debug)]
pub struct Merge {
    /// The scenario's name, if it is one of several that were swept together.
    pub member: Option<String>,
    pub(super) dirs: Vec<PathBuf>,
    pub(super) out: PathBuf,
    /// Whether a directory that the user has named holds no results at all.
    pub(super) has_invalid_dir: bool,
}

impl Merge {
    pub(super) fn of_scenario(dirs: &[PathBuf], out: &Path) -> Result<Merge, Error> {
        check_output_not_input(dirs, out)?;
        let has_invalid_dir = !dirs.iter().all(|dir| has_sweep(dir));
        Ok(Merge { member: None, dirs: dirs.to_vec(), out: out.into(), has_invalid_dir })
    }
}

/// Returns a merge for each scenario in `dirs`.
pub fn plan_merges(dirs: &[PathBuf], out: &Path) -> Result<Vec<Merge>, Error> {
    let members: Vec<BTreeSet<String>> = dirs.iter().map(|dir| members_of(dir)).collect();
    let names: BTreeSet<&String> = members.iter().flatten().collect();
    if names.is_empty() {
        return Ok(vec![Merge::of_scenario(dirs, out)?]);
    }
    check_output_not_input(dirs, out)?;
    if let Some(dir) = dirs.iter().find(|dir| has_sweep(dir)) {
        let text = "has the sweep of one scenario, and cannot be merged with the sweep of several";
        return Err(Error::invalid_at(dir, text));
    }
    let merge = |name: &String| Merge {
        member: Some(name.clone()),
        dirs: dirs.iter().map(|dir| dir.join(name)).collect(),
        out: out.join(name),
        has_invalid_dir: members.iter().any(BTreeSet::is_empty),
    };
    Ok(names.into_iter().map(merge).collect())
}

/// The subdirectories of `dir` that are named after the scenario whose sweep they hold. Those of a
/// directory of shards are not, and must be named one by one.
fn members_of(dir: &Path) -> BTreeSet<String> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let members = entries.filter_map(|entry| {
        let envelope = std::fs::read(entry.path().join("envelope.json")).ok()?;
        let envelope: serde_json::Value = serde_json::from_slice(&envelope).unwrap_or_default();
        let name = entry.file_name().into_string().ok()?;
        // A damaged envelope is reported later, and must not make its scenario disappear.
        envelope["scenario"].as_str().is_none_or(|it| it == name).then_some(name)
    });
    members.filter(|_| !has_sweep(dir)).collect()
}

fn check_output_not_input(dirs: &[PathBuf], out: &Path) -> Result<(), Error> {
    let canonical = |dir: &Path| std::fs::canonicalize(dir).unwrap_or_else(|_| dir.to_path_buf());
    if dirs.iter().any(|dir| canonical(dir) == canonical(out)) {
        let text = format!("{}: --out must not be one of the directories to merge", out.display());
        return Err(Error::usage(text));
    }
    Ok(())
}
