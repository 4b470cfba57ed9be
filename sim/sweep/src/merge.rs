//! Merges the directories of a sweep's shards into one. Unless they are searches or had a time budget,
//! it has the same summary and exit code as an unsharded sweep. The directories must have the same
//! build, scenario and options, but may have any seeds and shards. The summary uses the local scenario,
//! so that must match too. Results from a different build are still summarised, but give this one no
//! verdict (see `other_build`).
//!
//! Whatever is missing (see `gaps`) makes the merged sweep `unknown` (exit code 6) unless there is a
//! worse failure. A directory without a sweep is invalid input (exit code 65), but the other results
//! are reported first.

mod gaps;
mod layout;
mod lines;
mod shards;

use std::path::Path;
use std::time::Instant;

use explain::saved_plans::{self, PlanReplaySettings};
pub use layout::{Merge, plan_merges};
use lines::MergedLines;
use runner::error::Error;
use runner::files::{write_atomically, write_atomically_with};
use runner::program_files::ProgramFiles;
use runner::result_store::add_checksum;
use runner::session::Session;
use runner::text::quote_toml_string;
use runner::{costs, json};
use seed::outcome::exit;
use shards::Shards;

use super::config::FailurePolicy;
use super::directory::{self, SCENARIO_COPY_DIRECTORY, parse_seed_result};
use super::envelope::SweepManifest;
use super::examination::Examiner;
use super::other_build::BuildMismatch;
use super::outcome::SweepResult;
use super::spec::{LoadedRunSpec, ScenarioRunSpec};
use super::state::SweepEvent;
use crate::workers::WorkerConfig;

impl Merge {
    /// Merges the shards of one scenario. `workers` replay its failures for their causes.
    pub fn run(
        &self,
        session: &Session,
        policy: &FailurePolicy,
        workers: WorkerConfig,
        observer: &mut dyn FnMut(SweepEvent<'_>),
    ) -> Result<SweepResult, Error> {
        let started = Instant::now();
        let mut shards = Shards::read(&self.dirs)?;
        let mut run_spec = run_spec_from_envelope(&shards.envelope)?;
        self.restore_scenario(&mut run_spec)?;
        // The stored arguments already include whatever the sweep took from its plan.
        let mut as_stored = run_spec.clone();
        as_stored.overrides.ignore_plan_settings = true;
        let loaded = LoadedRunSpec::new(session, as_stored)?;
        let scenario = &loaded.scenario;
        let local_envelope = SweepManifest::new(&loaded, &shards.range.clone().into())?;
        let first_dir = &shards.all[0].dir;
        let build_mismatch = BuildMismatch::detect(&shards.envelope, &local_envelope);
        if build_mismatch.is_none() && !shards.envelope.same_inputs(&local_envelope) {
            let text = "the scenario or plan has changed since this sweep was run";
            return Err(Error::invalid_at(first_dir, text));
        }
        let _lock = directory::lock_merge_directory(&self.out, &shards.envelope)?;
        let mut program_files = ProgramFiles::read(&self.out)?;
        program_files.replace_with_union(&self.dirs)?;
        let build_mismatch = build_mismatch.or_else(|| {
            let file = program_files.first_of_other_build()?;
            Some(BuildMismatch::of_changed_file(&shards.envelope, file))
        });
        if let Some(other) = &build_mismatch {
            session.emit_diagnostic(&other.format_note(first_dir, &scenario.name));
        }

        let is_fix = session.is_fix_scenario(&run_spec.scenario, scenario);
        let mut tally = policy.empty_tally(scenario, 1, is_fix);
        let lines = MergedLines::index(session, &shards)?;
        let has_costs = scenario.charges_computation();
        let results_path = self.out.join("results.jsonl");
        let mut read_error = None;
        let written = write_atomically_with(&results_path, |out| {
            let copied = lines.for_each(|seed, line, dir| {
                let result = parse_seed_result(seed, line)?;
                if has_costs && result.exit_code() != exit::OK {
                    copy_costs(dir, &self.out, seed)?;
                }
                tally.add(&result);
                observer(SweepEvent::NextSeedResult { result: &result, json: line });
                out.write_all(add_checksum(line).as_bytes())
                    .map_err(|it| Error::io(&results_path, &it))
            });
            read_error = copied.err();
            // Any error keeps the earlier merge in place.
            read_error.as_ref().map_or(Ok(()), |_| Err(std::io::ErrorKind::Other.into()))
        });
        read_error.map_or(written, Err)?;

        let merge_gaps =
            gaps::find_gaps(&shards, &lines, &run_spec, session.registry.launch_command());
        let mut seeds = shards.range.clone();
        if let Some(budget) = &mut shards.envelope.sweep.budget {
            budget.is_spent = merge_gaps.is_empty();
            tally.has_time_budget = true;
            tally.ran_out_of_time = tally.seed_count < seeds.end - seeds.start;
            seeds.end = lines.seeds().last().map_or(seeds.start, |last| last + 1);
        }
        write_atomically(&self.out.join("envelope.json"), &json::to_json_line(&shards.envelope))?;
        // Replays with this build prove nothing about the results of a different build.
        let mut replayed_plans = Vec::new();
        if build_mismatch.is_none() {
            let settings =
                PlanReplaySettings::new(workers.timeout_for(scenario), workers.jobs, Some(&tally));
            replayed_plans =
                saved_plans::replay_saved_plans(session, &run_spec.scenario, scenario, settings)?;
            let examiner = Examiner {
                session,
                loaded_spec: &loaded,
                directory: &self.out,
                workers,
                program_files: None,
            };
            examiner.run(&tally, &|| false)?.iter().for_each(|run| tally.add_examined(run));
        }
        let untested = build_mismatch.as_ref().map(|_| exit::VACUOUS);
        Ok(SweepResult {
            run_spec,
            replayed_plans,
            merge_gaps,
            build_origin: Some(
                shards.envelope.origin().with_files_of_sweep(scenario, &results_path),
            ),
            build_mismatch,
            abort_exit_code: self.has_invalid_dir.then_some(exit::DATA).or(untested),
            elapsed: started.elapsed(),
            results_path,
            ..SweepResult::new(session, &loaded, seeds.into(), tally)
        })
    }

    /// A storm generates its scenario on the machine of each shard, and leaves a copy with the results.
    /// Unless this machine has the same file, the copy is used, also in the commands of the report.
    fn restore_scenario(&self, run_spec: &mut ScenarioRunSpec) -> Result<(), Error> {
        let name = Path::new(&run_spec.scenario).file_name().unwrap_or_default();
        let copy = Path::new(SCENARIO_COPY_DIRECTORY).join(name);
        let read = |path: &Path| std::fs::read_to_string(path).ok();
        let Some(text) = self.dirs.iter().find_map(|dir| read(&dir.join(&copy))) else {
            return Ok(());
        };
        let original = Path::new(&run_spec.scenario);
        let is_present = read(original).as_ref() == Some(&text);
        // The program is beside the original, not beside the copy.
        let absolute =
            std::path::absolute(original).map_err(|error| Error::io(original, &error))?;
        let here = quote_toml_string(&absolute.parent().unwrap_or(&absolute).to_string_lossy());
        let text = text.replace("\"{here}", here.strip_suffix('"').unwrap_or(&here));
        let restored = directory::store_scenario_copy(&self.out, Path::new(name), &text)?;
        if !is_present {
            run_spec.scenario = restored.display().to_string();
        }
        Ok(())
    }
}

/// Copies the costs of the run `number`, if `dir` has them.
fn copy_costs(dir: &Path, out: &Path, number: u64) -> Result<(), Error> {
    let file = costs::path_in_sweep(dir, number);
    if !file.is_file() {
        return Ok(());
    }
    let text = std::fs::read_to_string(&file).map_err(|error| Error::io(&file, &error))?;
    costs::write_file(&costs::path_in_sweep(out, number), &text)
}

/// Reconstructs the run spec of the sweep that wrote `manifest`.
fn run_spec_from_envelope(manifest: &SweepManifest) -> Result<ScenarioRunSpec, Error> {
    let invocation = &manifest.sweep;
    let spec = ScenarioRunSpec::from_arguments(&invocation.asked, &invocation.arguments);
    spec.filter(|spec| !spec.scenario.is_empty()).ok_or_else(|| {
        Error::invalid_data("envelope.json does not record a valid scenario and arguments")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn envelope_without_a_scenario_is_rejected() {
        let mut manifest = SweepManifest::default();
        assert!(run_spec_from_envelope(&manifest).is_err());
        manifest.sweep.asked = "a/b.toml".to_string();
        assert_eq!(run_spec_from_envelope(&manifest).unwrap(), ScenarioRunSpec::new("a/b.toml"));
    }
}
