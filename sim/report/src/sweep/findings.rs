//! A sweep's failures for CI jobs: JUnit XML, Markdown, a list of failed seeds, and, if GitHub's
//! environment variables are set, annotations and a step summary. All formats group failures by
//! their cause. One that is in the file of known failures is labelled as seen before, and
//! with `--new-only` does not fail the sweep.
//!
//! Files are rewritten after each scenario, so an interrupted sweep of several scenarios leaves its
//! results so far. Metrics are only in the JSON output.

use std::collections::BTreeSet;
use std::io::Write;
use std::path::{Path, PathBuf};

use config::text::is_toml;
use runner::error::Error;
use runner::files::{check_writable, update_locked, write_atomically};
use runner::origin;
use runner::session::Session;
use sweep::SweepResult;
use sweep::known::{KnownFailures, SwarmSample};

use super::suite::ScenarioSweepReport;
use super::{github, markdown};
use crate::terminal::{defer_error, print_stderr_unescaped};

/// The files that a sweep writes for a CI job, and the one that it reads.
#[derive(Clone, Debug, Default)]
pub struct CiFiles {
    /// Where to write JUnit XML.
    /// It comes with its renderer, which a `Sim` test need not build.
    pub junit: Option<(PathBuf, RenderFn)>,
    /// Where to write the Markdown summary.
    pub markdown: Option<PathBuf>,
    /// Where to write the list of failed seeds.
    pub failed_seeds: Option<PathBuf>,
    /// The file of known failure kinds.
    pub known_failures: Option<PathBuf>,
    /// Whether to write this sweep's kinds into `known_failures`.
    pub updates_known_failures: bool,
}

/// Collects the failures of one or more sweeps, and writes them in the CI formats.
pub struct CiReporter {
    files: CiFiles,
    /// Whether several scenarios are swept, so that each failed seed is listed with its scenario.
    has_several_scenarios: bool,
    known_failures: KnownFailures,
    /// The swarms remembered so far. The failures of later ones are absent from those that lack them.
    swarm_samples: Vec<SwarmSample>,
    project_root: PathBuf,
    library_dir: &'static str,
    suites: Vec<ScenarioSweepReport>,
    /// What the clients of a storm leave out.
    pub omissions: Vec<String>,
}

/// Renders the sweeps as the text of a file.
pub type RenderFn = fn(&[ScenarioSweepReport]) -> String;

impl CiReporter {
    /// Reads the known failures and checks that the output files are writable, before any seed
    /// runs.
    pub fn new(session: &Session, files: &CiFiles, several: bool) -> Result<CiReporter, Error> {
        let remembered = files.known_failures.as_ref().filter(|_| files.updates_known_failures);
        let reports =
            [(files.junit.as_ref().map(|(path, _)| path), "xml"), (files.markdown.as_ref(), "md")];
        let plain = [(files.failed_seeds.as_ref(), "txt"), (remembered, "jsonl")];
        let mut taken = BTreeSet::new();
        for (path, default_extension) in
            reports.into_iter().chain(plain).filter_map(|(path, e)| Some((path?, e)))
        {
            if !taken.insert(path) {
                return Err(Error::usage(format!(
                    "{} is named by more than one option; give each a different file",
                    path.display()
                )));
            }
            // Accept any extension but `.toml`, which is probably a scenario that must not be
            // overwritten.
            let extension = path
                .extension()
                .and_then(|e| e.to_str())
                .filter(|e| !e.eq_ignore_ascii_case("toml"));
            check_writable(path, extension.unwrap_or(default_extension))?;
        }
        let known_failures = files
            .known_failures
            .as_deref()
            .map(KnownFailures::read)
            .transpose()?
            .unwrap_or_default();
        let project_root = session.project_root();
        let library_dir = session.registry.home();
        Ok(CiReporter {
            files: files.clone(),
            has_several_scenarios: several,
            known_failures,
            project_root,
            library_dir,
            suites: Vec::new(),
            swarm_samples: Vec::new(),
            omissions: Vec::new(),
        })
    }

    /// The known failure kinds.
    pub fn known_failures(&self) -> &KnownFailures {
        &self.known_failures
    }

    /// Adds a sweep, and writes every file that can be written.
    pub fn add_sweep(&mut self, result: &SweepResult) {
        let mut suite =
            ScenarioSweepReport::new(result, self.scenario_file(&result.run_spec.scenario));
        suite.warnings.extend(self.omissions.iter().map(|text| format!("left out: {text}\n")));
        let set = |name| std::env::var_os(name).filter(|value| !value.is_empty());
        if set("GITHUB_ACTIONS").is_some_and(|value| value == "true") {
            print_stderr_unescaped(&github::render_github_annotations(&suite));
        }
        if let Some(path) = set("GITHUB_STEP_SUMMARY").as_deref().map(Path::new) {
            let file = std::fs::OpenOptions::new().create(true).append(true).open(path);
            let written = file.and_then(|mut file| {
                file.write_all(markdown::render_scenario_markdown(&suite).as_bytes())
            });
            defer_error(written.map_err(|error| Error::io(path, &error)));
        }
        // A complete sweep shows that a known failure is gone, and a large sample may.
        let seeds = &result.requested_seeds;
        let is_sample = seeds.shard.shard_count == 1 && result.merge_gaps.is_empty();
        let is_complete = is_sample
            && seeds.explicit_seeds.is_none()
            && !result.tally.has_time_budget
            && result.tally.seed_count == seeds.count()
            // A build that mostly crashes has not shown that the older failures are gone.
            && 2 * result.tally.ended_early_count <= result.tally.seed_count;
        let updates = self.files.updates_known_failures && result.build_mismatch.is_none();
        if let Some(path) = self.files.known_failures.as_ref().filter(|_| updates) {
            defer_error(update_locked(path, || {
                let mut known = KnownFailures::read(path)?;
                if is_complete {
                    known.forget(&suite.name);
                }
                result.tally.remember_in(&mut known, &suite.name, is_sample);
                self.swarm_samples
                    .extend(result.tally.swarm_sample(&suite.name).filter(|_| is_sample));
                self.swarm_samples.iter().for_each(|sample| known.add_swarm_sample(sample));
                Ok(known.to_text())
            }));
        }
        self.suites.push(suite);
        self.write_files();
    }

    /// Returns the file of a scenario that was given by name or path, if it is in this project.
    fn scenario_file(&self, scenario_arg: &str) -> Option<String> {
        let directories = ["scenarios", "scenarios/incidents"];
        let candidates = directories
            .map(|directory| format!("{}/{directory}/{scenario_arg}.toml", self.library_dir));
        let found = candidates.into_iter().find(|path| self.project_root.join(path).is_file());
        is_toml(scenario_arg).then(|| scenario_arg.to_string()).or(found)
    }

    /// Writes the requested files.
    pub fn write_files(&self) {
        let CiFiles { junit, markdown, failed_seeds, .. } = &self.files;
        let write = |path: &Option<PathBuf>, text: &dyn Fn() -> String| {
            path.iter().for_each(|path| defer_error(write_atomically(path, &text())));
        };
        if let Some((path, render)) = junit {
            defer_error(write_atomically(path, &render(&self.suites)));
        }
        write(markdown, &|| self.suites.iter().map(markdown::render_scenario_markdown).collect());
        write(failed_seeds, &|| {
            self.suites.iter().map(|s| format_failed_seeds(s, self.has_several_scenarios)).collect()
        });
        let origins =
            self.suites.iter().filter_map(|s| Some((s.name.as_str(), s.build_origin.as_ref()?)));
        if let Some(path) = failed_seeds {
            defer_error(origin::write_origin_sidecar(path, origins));
        }
    }
}

/// Lists the failed seeds in ascending order, one per line, with the scenario's name if `named` is
/// set.
fn format_failed_seeds(suite: &ScenarioSweepReport, named: bool) -> String {
    let name = if named { format!(" {}", suite.name) } else { String::new() };
    suite.failed_seed_arguments.iter().map(|seed| format!("{seed}{name}\n")).collect()
}

#[cfg(test)]
mod tests {
    use sweep::known::FailureKindKey;

    use super::*;
    use crate::sweep::suite::FailureGroup;

    #[test]
    fn untrusted_text_is_escaped_in_every_format() {
        let hostile = "<b>&\"``x`\u{1b}[0m\n::error::100%".to_string();
        let kind = FailureKindKey {
            scenario: hostile.clone(),
            class: hostile.clone(),
            check: hostile.clone(),
            place: hostile.clone(),
        };
        let reason = hostile.clone();
        let rerun_command = hostile.clone();
        let failure_groups = vec![FailureGroup {
            kind,
            seeds: vec![4],
            first_labels: vec!["4".into()],
            reason,
            cause: Some(hostile.clone()),
            rerun_command,
            is_known: false,
            is_excused: false,
        }];
        let name = hostile.clone();
        let scenario_file = Some(hostile.clone());
        let asked = hostile.clone();
        let suite = ScenarioSweepReport {
            name,
            scenario_file,
            seeds_and_options_text: asked,
            build_origin: None,
            warnings: Vec::new(),
            verdict: "FAIL",
            passed_seed_count: 1,
            elapsed_seconds: 0.0,
            failure_groups,
            failed_seed_arguments: Vec::new(),
            other_failure_reason: None,
        };
        let annotations = github::render_github_annotations(&suite);
        assert!(!annotations.contains('\u{1b}'), "{annotations}");
        assert!(
            annotations.lines().count() == 1 && annotations.ends_with("%0A::error::100%25\n"),
            "{annotations}"
        );
        assert!(
            markdown::render_scenario_markdown(&suite)
                .contains("``` <b>&\"``x` [0m ::error::100% ```")
        );
        assert_eq!(markdown::render_scenario_markdown(&suite).matches("``` <b>").count(), 6);
    }
}
