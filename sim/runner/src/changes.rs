//! The command-line options, besides the seed, that change a run. They can be converted back to
//! text, because reports print them in reproduction commands and worker processes receive them as
//! arguments.

use std::path::PathBuf;

use config::doc::{SettingsReader, TomlDoc};
use seed::branch::Branch;
use seed::plan::ExpectedOutcome;
use util::shell::shell_quote;
use util::{Invalid, invalid};

use crate::error::Error;

/// The command-line options, besides the seed, that change a run.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RunOverrides {
    /// Scenario keys with their new values (`--set`).
    pub settings: Vec<(String, String)>,
    /// A plan file that replaces the scenario's faults.
    pub plan_path: Option<PathBuf>,
    /// Whether to ignore the injected bugs and settings that the plan was recorded with.
    pub ignore_plan_settings: bool,
    /// Injected bugs (`--plant`).
    pub injected_bugs: Vec<String>,
    /// Checks to disable (`--mute`).
    pub muted_checks: Vec<String>,
    /// Selects another interleaving of the same tasks.
    pub interleaving: u64,
    /// The instant from which the run uses fresh randomness, and the branch number (`--branch`).
    pub branch: Option<Branch>,
}

impl RunOverrides {
    /// Creates changes that consist only of these `--set` values.
    pub fn from_settings(settings: Vec<(String, String)>) -> RunOverrides {
        RunOverrides { settings, ..RunOverrides::default() }
    }

    /// Adds the injected bugs, muted checks, settings and interleaving that the plan was recorded
    /// with. Values from the command line take precedence.
    ///
    /// Call this before loading the scenario. An unreadable plan is ignored here, and reported
    /// later when it is parsed in full.
    pub fn merge_plan_settings(&mut self) {
        // A pipe can be read only once.
        let Some(path) =
            self.plan_path.as_ref().filter(|path| path.is_file() && !self.ignore_plan_settings)
        else {
            return;
        };
        let Ok(text) = config::text::read_text_file(path) else { return };
        let Ok(doc) = TomlDoc::parse(&path.display().to_string(), &text, "") else { return };
        let mut reader = SettingsReader::new(&doc);
        for (name, given) in [("plants", &mut self.injected_bugs), ("mute", &mut self.muted_checks)]
        {
            let recorded = reader.read_list("expect", name);
            given.retain(|word| !recorded.contains(word));
            given.splice(..0, recorded);
        }
        let mut recorded: Vec<_> = reader
            .read_list("expect", "sets")
            .iter()
            .filter_map(|set| split_setting(set))
            .collect();
        recorded.retain(|(key, _)| self.settings.iter().all(|(given, _)| given != key));
        self.settings.splice(..0, recorded);
        if self.interleaving == 0 {
            let interleaving =
                reader.read_scalar("expect", "weave").and_then(|text| text.parse().ok());
            self.interleaving = interleaving.unwrap_or(0);
        }
    }

    /// Rejects a plan from a pipe whose injected bugs or settings
    /// [`RunOverrides::merge_plan_settings`] could not apply.
    pub(crate) fn check_plan_settings_merged(&self, expect: &ExpectedOutcome) -> Result<(), Error> {
        let is_set = |set: &String| {
            split_setting(set)
                .is_some_and(|(key, _)| self.settings.iter().any(|(typed, _)| *typed == key))
        };
        let applied = expect.plants.iter().all(|bug| self.injected_bugs.contains(bug))
            && expect.sets.iter().all(is_set);
        if applied || self.ignore_plan_settings {
            return Ok(());
        }
        Err(Error::usage(
            "--plan: a plan with injected bugs or settings must be a regular file; save it to a \
             file, or pass --faults-only",
        ))
    }

    /// Formats the changes as shell-quoted arguments, each preceded by a space.
    pub fn to_shell_arguments(&self) -> String {
        self.to_arguments().iter().map(|a| format!(" {}", shell_quote(a))).collect()
    }

    /// Returns the changes as arguments for a child process.
    pub fn to_arguments(&self) -> Vec<String> {
        let mut out = Vec::new();
        let mut add = |name: &str, value: String| out.extend([name.to_string(), value]);
        for (key, value) in &self.settings {
            add("--set", format!("{key}={value}"));
        }
        if let Some(plan) = &self.plan_path {
            add("--plan", plan.display().to_string());
        }
        for bug in &self.injected_bugs {
            add("--plant", bug.clone());
        }
        for check in &self.muted_checks {
            add("--mute", check.clone());
        }
        if self.interleaving != 0 {
            add("--interleaving", self.interleaving.to_string());
        }
        if let Some(branch) = self.branch {
            add("--branch", branch.to_string());
        }
        out.extend(
            (self.ignore_plan_settings && self.plan_path.is_some())
                .then(|| "--faults-only".to_string()),
        );
        out
    }
}

/// Parses the `KEY=VALUE` argument of `--set`.
pub fn parse_setting(text: &str) -> Result<(String, String), Invalid> {
    match text.split_once('=') {
        Some((key, value)) if !key.trim().is_empty() => {
            Ok((key.trim().to_string(), value.trim().to_string()))
        }
        _ => Err(invalid!(
            "expected KEY=VALUE, found `{text}`; if it is a name, put it before `--set`"
        )),
    }
}

/// Splits `KEY=VALUE`.
pub fn split_setting(set: &str) -> Option<(String, String)> {
    set.split_once('=').map(|(key, value)| (key.to_string(), value.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printed_arguments_are_shell_quoted() {
        let overrides = RunOverrides {
            settings: vec![("election_timeout".into(), "1 s..2 s".into())],
            injected_bugs: vec!["vote_before_fsync".into()],
            interleaving: 3,
            ..RunOverrides::default()
        };
        let expected =
            " --set 'election_timeout=1 s..2 s' --plant vote_before_fsync --interleaving 3";
        assert_eq!(overrides.to_shell_arguments(), expected);
    }
}
