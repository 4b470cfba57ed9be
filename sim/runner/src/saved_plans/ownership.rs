//! Which saved plans are a scenario's. A plan names its scenario, so a rename would leave it behind, and
//! the regression test would end unnoticed.
//!
//! A plan is left behind if no scenario has its name any more, and it is for the same node or program
//! as the one that is swept. Other plans may be of a scenario that another CI job generates.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use host::text::{is_toml, read_text_file, strip_toml_extension};
use seed::doc::{SettingsReader, TomlDoc};
use seed::internal::node_settings;
use seed::outcome::exit;
use seed::scenario::Scenario;

use super::{PlanReplayReport, PlanReplayStatus, SAVED_PLANS_DIR};
use crate::changes::split_setting;
use crate::files::sanitise_file_name;
use crate::hash::{short_hash, without_hash};
use crate::origin::RunProvenance;
use crate::session::Session;

/// Returns the files of a scenario's plans, relative to the project, and a report of each plan that
/// it has left behind.
pub(super) fn find_plans(
    session: &Session,
    scenario_name: &str,
    scenario: &Scenario,
) -> (Vec<PathBuf>, Vec<PlanReplayReport>) {
    let root = session.project_root();
    let entries = fs::read_dir(root.join(SAVED_PLANS_DIR)).into_iter().flatten().flatten();
    let names: BTreeSet<String> = entries.flat_map(|it| it.file_name().into_string()).collect();
    let prefix = format!("{}-", sanitise_file_name(&scenario.name));
    let subject = subject_hash(scenario);
    let library_names = session.library.scenario_names();
    let mut own = Vec::new();
    let mut left_behind = Vec::new();
    for name in names.iter().filter(|name| is_toml(name)) {
        let file = Path::new(SAVED_PLANS_DIR).join(name);
        let text = read_text_file(&root.join(&file)).unwrap_or_default();
        let doc = TomlDoc::parse("", &text, "").unwrap_or_default();
        let mut reader = SettingsReader::new(&doc);
        let owner = match reader.read_scalar("plan", "scenario") {
            Some(owner) if owner != scenario.name => owner,
            // A damaged plan is reported by the sweep that its file is named after.
            owner => {
                own.extend((owner.is_some() || name.starts_with(&prefix)).then_some(file));
                continue;
            }
        };
        let Some(check) = reader.read_scalar("expect", "check") else { continue };
        // A storm without --save has a name for each command line, and its file is not in the project.
        let has_same_subject = [&owner, &scenario.name].iter().all(|it| without_hash(it) == *it)
            && reader.read_scalar("envelope", "subject").is_some_and(|it| it == subject);
        let mut has_same_values = || {
            let sets = reader.read_list("expect", "sets");
            let sets: Vec<_> = sets.iter().filter_map(|set| split_setting(set)).collect();
            let current = session.load_scenario(scenario_name, &sets).ok();
            let current = current.map(|it| RunProvenance::current(&it).scenario);
            current.is_some() && current == reader.read_scalar("envelope", "scenario")
        };
        let is_named = library_names.contains(&owner)
            || Path::new(scenario_name).with_file_name(format!("{owner}.toml")).exists();
        if !is_named
            && (name.starts_with(&prefix) || has_same_subject || has_same_values())
            && !exists_elsewhere(session, &owner)
        {
            let why = format!(
                "{}: its scenario was called `{owner}`, and there is none of that name; set \
                 `plan.scenario` to `{}`, restore {owner}.toml, or delete the plan",
                file.display(),
                scenario.name
            );
            left_behind.push(PlanReplayReport {
                file,
                status: PlanReplayStatus::TooStaleToRun,
                stale: Vec::new(),
                renewed: false,
                check,
                why: Some(why),
                code: exit::VACUOUS,
                again: String::new(),
                search: None,
            });
        }
    }
    (own, left_behind)
}

/// Identifies what a scenario tests, through edits of the scenario and of the code: its node, and the
/// names of the executables and images.
pub(super) fn subject_hash(scenario: &Scenario) -> String {
    let settings = node_settings(scenario);
    let values = settings.iter().flat_map(|it| [it.get("run"), it.get("image")]).flatten();
    let first_words = values.filter_map(|value| shlex::split(value)?.into_iter().next());
    let names: BTreeSet<String> = first_words
        .filter_map(|word| Some(word.rsplit('/').next()?.split([':', '@']).next()?.to_string()))
        .collect();
    short_hash(format!("{} {names:?}", scenario.cluster.node.0).as_bytes())
}

fn exists_elsewhere(session: &Session, name: &str) -> bool {
    session.load_scenario(name, &[]).is_ok()
        || has_scenario_below(&session.project_root(), name)
        || has_scenario_below(&session.state_dir("storms"), name)
}

fn has_scenario_below(directory: &Path, name: &str) -> bool {
    // Build directories are large, and the results of a storm have a copy of its scenario.
    if ["CACHEDIR.TAG", "envelope.json"].iter().any(|marker| directory.join(marker).exists()) {
        return false;
    }
    fs::read_dir(directory).into_iter().flatten().flatten().any(|entry| {
        let own = entry.file_name().to_string_lossy().into_owned();
        if entry.file_type().is_ok_and(|it| it.is_dir()) {
            !own.starts_with('.')
                && own != "node_modules"
                && has_scenario_below(&entry.path(), name)
        } else {
            strip_toml_extension(&own) == Some(name) && !directory.ends_with(SAVED_PLANS_DIR)
        }
    })
}
