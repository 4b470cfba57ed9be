//! Which saved plans are a scenario's. A plan names its scenario, so a rename would leave it behind, and
//! the regression test would end unnoticed.
//!
//! A plan is left behind if no scenario has its name any more, and it is for the same node or program
//! as the one that is swept. Other plans may be of a scenario that another CI job generates.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use config::doc::{SettingsReader, TomlDoc};
use config::text::{is_toml, read_text_file, strip_toml_extension};
use runner::changes::split_setting;
use runner::files::sanitise_file_name;
use runner::hash::{short_hash, without_hash};
use runner::origin::RunProvenance;
use runner::session::Session;
use seed::outcome::exit;
use seed::scenario::Scenario;
use util::directories::holds_dependencies;

use super::{PlanReplayReport, PlanReplayStatus, SAVED_PLANS_DIR};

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
/// names of the executables, scripts and images.
pub(super) fn subject_hash(scenario: &Scenario) -> String {
    let settings = scenario.node_settings();
    let values = settings.iter().flat_map(|it| [it.get("run"), it.get("image")]).flatten();
    let names: BTreeSet<String> = values.flat_map(|value| program_names(value)).collect();
    short_hash(format!("{} {names:?}", scenario.cluster.node.0).as_bytes())
}

/// Many services share an interpreter, so the script or the module after it counts too.
fn program_names(command: &str) -> Vec<String> {
    const INTERPRETERS: [&str; 11] =
        ["bash", "bun", "deno", "dotnet", "env", "java", "node", "perl", "python", "ruby", "sh"];
    let name_of = |word: &String| {
        word.rsplit('/').next().and_then(|it| it.split([':', '@']).next()).unwrap_or("").to_string()
    };
    let words = shlex::split(command).unwrap_or_default();
    let mut names: Vec<_> = words.iter().filter(|it| !it.starts_with('-')).map(name_of).collect();
    let is_interpreter = |name: &String| {
        INTERPRETERS.contains(&name.trim_end_matches(|it: char| it.is_ascii_digit() || it == '.'))
    };
    names.truncate(names.iter().take_while(|it| is_interpreter(it)).count() + 1);
    names
}

fn exists_elsewhere(session: &Session, name: &str) -> bool {
    session.load_scenario(name, &[]).is_ok()
        || has_scenario_below(&session.project_root(), name)
        || has_scenario_below(&session.state_dir("storms"), name)
}

fn has_scenario_below(directory: &Path, name: &str) -> bool {
    // Build directories are large, and the results of a storm have a copy of its scenario.
    if holds_dependencies(directory) || directory.join("envelope.json").exists() {
        return false;
    }
    fs::read_dir(directory).into_iter().flatten().flatten().any(|entry| {
        let own = entry.file_name().to_string_lossy().into_owned();
        if entry.file_type().is_ok_and(|it| it.is_dir()) {
            !own.starts_with('.') && has_scenario_below(&entry.path(), name)
        } else {
            strip_toml_extension(&own) == Some(name) && is_scenario(&entry.path())
        }
    })
}

/// A server's own configuration may have the name of its scenario, and so may a plan.
fn is_scenario(path: &Path) -> bool {
    let table = read_text_file(path).ok().and_then(|text| text.parse::<toml::Table>().ok());
    table.is_some_and(|it| ["workload", "profile", "like"].iter().any(|key| it.contains_key(*key)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn script_tells_the_programs_of_one_interpreter_apart() {
        assert_eq!(program_names("/usr/bin/python3.11 -S app/a.py 80"), ["python3.11", "a.py"]);
        assert_eq!(program_names("./build/store fast"), ["store"]);
    }
}
