//! The command-line options, besides the seed, that change a run. They can be converted back to
//! text, because reports print them in reproduction commands and worker processes receive them as
//! arguments.

use std::path::PathBuf;

use host::text::quoted;
use seed::branch::Branch;
use seed::doc::{Doc, Reader};
use seed::plan::Expect;

use crate::error::Error;

/// The command-line options, besides the seed, that change a run.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Changes {
    /// Scenario keys with their new values (`--set`).
    pub sets: Vec<(String, String)>,
    /// A plan file that replaces the scenario's faults.
    pub plan: Option<PathBuf>,
    /// Whether to ignore the injected bugs and settings that the plan was recorded with.
    pub faults_only: bool,
    /// Injected bugs (`--plant`).
    pub plants: Vec<String>,
    /// Checks to disable (`--mute`).
    pub mute: Vec<String>,
    /// Selects another interleaving of the same tasks.
    pub interleaving: u64,
    /// The instant from which the run uses fresh randomness, and the branch number (`--branch`).
    pub branch: Option<Branch>,
}

impl Changes {
    /// Creates changes that consist only of these `--set` values.
    pub fn of_sets(sets: Vec<(String, String)>) -> Changes {
        Changes { sets, ..Changes::default() }
    }

    /// Adds the injected bugs, muted checks, settings and interleaving that the plan was recorded
    /// with. Values from the command line take precedence.
    ///
    /// Call this before loading the scenario. An unreadable plan is ignored here, and reported
    /// later when it is parsed in full.
    pub fn apply_plan(&mut self) {
        // A pipe can be read only once.
        let Some(path) = self.plan.as_ref().filter(|path| path.is_file() && !self.faults_only)
        else {
            return;
        };
        let Ok(text) = host::text::read(path) else { return };
        let Ok(doc) = Doc::parse(&path.display().to_string(), &text, "") else { return };
        let mut reader = Reader::new(&doc);
        for (name, given) in [("plants", &mut self.plants), ("mute", &mut self.mute)] {
            let recorded = reader.many("expect", name);
            given.retain(|word| !recorded.contains(word));
            given.splice(..0, recorded);
        }
        let mut recorded: Vec<_> =
            reader.many("expect", "sets").iter().filter_map(|set| split_setting(set)).collect();
        recorded.retain(|(key, _)| self.sets.iter().all(|(given, _)| given != key));
        self.sets.splice(..0, recorded);
        if self.interleaving == 0 {
            let weave = reader.one("expect", "weave").and_then(|text| text.parse().ok());
            self.interleaving = weave.unwrap_or(0);
        }
    }

    /// Rejects a plan from a pipe whose injected bugs or settings [`Changes::apply_plan`] could not
    /// apply.
    pub(crate) fn check_plan_applied(&self, expect: &Expect) -> Result<(), Error> {
        let is_set = |set: &String| {
            split_setting(set)
                .is_some_and(|(key, _)| self.sets.iter().any(|(typed, _)| *typed == key))
        };
        let applied = expect.plants.iter().all(|plant| self.plants.contains(plant))
            && expect.sets.iter().all(is_set);
        if applied || self.faults_only {
            return Ok(());
        }
        Err(Error::usage(
            "--plan: a plan with injected bugs or settings must be a regular file; save it to a \
             file, or pass --faults-only",
        ))
    }

    /// Formats the changes as shell-quoted arguments, each preceded by a space.
    pub fn shell_arguments(&self) -> String {
        self.arguments().iter().map(|a| format!(" {}", quoted(a))).collect()
    }

    /// Returns the changes as arguments for a child process.
    pub fn arguments(&self) -> Vec<String> {
        let mut out = Vec::new();
        let mut add = |name: &str, value: String| out.extend([name.to_string(), value]);
        for (key, value) in &self.sets {
            add("--set", format!("{key}={value}"));
        }
        if let Some(plan) = &self.plan {
            add("--plan", plan.display().to_string());
        }
        for plant in &self.plants {
            add("--plant", plant.clone());
        }
        for check in &self.mute {
            add("--mute", check.clone());
        }
        if self.interleaving != 0 {
            add("--interleaving", self.interleaving.to_string());
        }
        if let Some(branch) = self.branch {
            add("--branch", branch.to_string());
        }
        out.extend((self.faults_only && self.plan.is_some()).then(|| "--faults-only".to_string()));
        out
    }
}

/// Parses the `KEY=VALUE` argument of `--set`.
pub fn parse_setting(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.trim().is_empty() => {
            Ok((key.trim().to_string(), value.trim().to_string()))
        }
        _ => Err(format!(
            "expected KEY=VALUE, found `{text}`; if it is a name, put it before `--set`"
        )),
    }
}

/// Splits `KEY=VALUE`.
pub(crate) fn split_setting(set: &str) -> Option<(String, String)> {
    set.split_once('=').map(|(key, value)| (key.to_string(), value.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printed_arguments_are_shell_quoted() {
        let changes = Changes {
            sets: vec![("election_timeout".into(), "1 s..2 s".into())],
            plants: vec!["vote_before_fsync".into()],
            interleaving: 3,
            ..Changes::default()
        };
        let expected =
            " --set 'election_timeout=1 s..2 s' --plant vote_before_fsync --interleaving 3";
        assert_eq!(changes.shell_arguments(), expected);
    }
}
