//! Merges the directories of a sweep's shards into one. Unless they are searches, it has the same summary
//! and exit code as an unsharded sweep. The directories must have the same build, scenario and options, but may have
//! any seeds and shards. The summary uses the local scenario, so that must match too. Results from
//! a different build are still summarised, with a message that lists the differences (see
//! `other_build`).
//!
//! A seed that appears in several directories must have the same result in each, or it is `flaky`
//! (exit code 4). Seeds that are missing from the requested range are listed, and make the merged
//! sweep `unknown` (exit code 6) unless there is a worse failure. Each incomplete shard is listed
//! with the command that finishes it. A directory without a sweep is invalid input (exit code 65),
//! but the other results are reported first.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::path::{Path, PathBuf};
use std::time::Instant;

use host::text::shell_quote;
use seed::outcome::exit;

use super::config::FailurePolicy;
use super::directory::{self, OpenedSweepDirectory, parse_seed_result, read_sweep_without_lock};
use super::envelope::SweepManifest;
use super::other_build::BuildMismatch;
use super::outcome::{MissingSweepPart, SweepResult};
use super::rerun;
use super::spec::{LoadedRunSpec, ScenarioRunSpec};
use super::state::SweepEvent;
use crate::error::{Error, worst_exit_code};
use crate::result_store::LinesBySeed;
use crate::seeds::{SeedSet, Shard, parse_seed_range, parse_shard};
use crate::session::Session;
use crate::{costs, json, saved_plans};
use seed::internal::charges_computation;

/// The maximum number of missing seeds that are listed.
const MISSING_SEEDS_LISTED_MAX: usize = 10;

/// The combined contents of the input directories.
struct MergedSweeps {
    envelope: SweepManifest,
    seeds: SeedSet,
    result_lines: LinesBySeed,
    /// The directories that contain a sweep, each with its requested seeds.
    sweep_dirs: Vec<(PathBuf, SeedSet)>,
    /// The directories that contain no sweep.
    dirs_without_sweep: Vec<PathBuf>,
}

/// Merges the sweeps in `dirs` into `out` and summarises them. `observer` receives every seed, in
/// order.
pub fn merge_sweeps(
    session: &Session,
    dirs: &[PathBuf],
    out: &Path,
    policy: &FailurePolicy,
    observer: &mut dyn FnMut(SweepEvent<'_>),
) -> Result<SweepResult, Error> {
    let started = Instant::now();
    check_output_not_input(dirs, out)?;
    let union = read_and_combine_sweeps(session, dirs)?;
    let run_spec = run_spec_from_envelope(&union.envelope)?;
    // The stored arguments already include whatever the sweep took from its plan.
    let mut as_stored = run_spec.clone();
    as_stored.overrides.ignore_plan_settings = true;
    let loaded = LoadedRunSpec::new(session, as_stored)?;
    let scenario = &loaded.scenario;
    let local_envelope = SweepManifest::new(&loaded, &union.seeds)?;
    let build_mismatch =
        check_build_and_scenario(session, &union.envelope, &local_envelope, &dirs[0])?;
    let OpenedSweepDirectory { mut results_file, mut program_files, .. } =
        directory::open_merge_directory(out, &union.envelope)?;
    program_files.replace_with_union(dirs)?;
    results_file.replace_lines(&union.result_lines)?;
    let mut tally = policy.empty_tally(1, session.is_fix_scenario(&run_spec.scenario, scenario));
    for (seed, line) in &union.result_lines {
        let result = parse_seed_result(*seed, line)?;
        if charges_computation(scenario) && result.exit_code() != exit::OK {
            copy_costs(dirs, out, *seed, line)?;
        }
        tally.add(&result);
        observer(SweepEvent::NextSeedResult { result: &result, json: line });
    }
    let mut merge_gaps = Vec::from_iter(missing_seeds(&union));
    merge_gaps.extend(incomplete_shards(&union, &run_spec, session.registry.launch_command()));
    merge_gaps
        .extend(union.dirs_without_sweep.iter().cloned().map(MissingSweepPart::DirWithoutSweep));
    // Replaying saved plans with this build proves nothing about the results of a different build.
    let replayed_plans = match build_mismatch {
        Some(_) => Vec::new(),
        None => saved_plans::replay_saved_plans(session, &run_spec.scenario, scenario, false)?,
    };
    Ok(SweepResult {
        run_spec,
        replayed_plans,
        merge_gaps,
        build_origin: Some(union.envelope.origin()),
        build_mismatch,
        abort_exit_code: (!union.dirs_without_sweep.is_empty()).then_some(exit::DATA),
        elapsed: started.elapsed(),
        results_path: results_file.path.clone(),
        ..SweepResult::new(session, &loaded, union.seeds, tally)
    })
}

/// Copies the costs of the run `number` from the directory that has `line` as its result.
fn copy_costs(dirs: &[PathBuf], out: &Path, number: u64, line: &str) -> Result<(), Error> {
    let mut dirs: Vec<_> =
        dirs.iter().filter(|dir| costs::path_in_sweep(dir, number).is_file()).collect();
    if dirs.len() > 1 {
        let has_line = |lines: LinesBySeed| lines.get(&number).is_some_and(|it| it == line);
        dirs.retain(|dir| read_sweep_without_lock(dir).is_ok_and(|(_, lines, _)| has_line(lines)));
    }
    let Some(file) = dirs.first().map(|dir| costs::path_in_sweep(dir, number)) else {
        return Ok(());
    };
    let text = std::fs::read_to_string(&file).map_err(|error| Error::io(&file, &error))?;
    costs::write_file(&costs::path_in_sweep(out, number), &text)
}

/// Rejects an output directory that is also an input.
fn check_output_not_input(dirs: &[PathBuf], out: &Path) -> Result<(), Error> {
    let canonical = |dir: &Path| std::fs::canonicalize(dir).unwrap_or_else(|_| dir.to_path_buf());
    if dirs.iter().any(|dir| canonical(dir) == canonical(out)) {
        let text = format!("{}: --out must not be one of the directories to merge", out.display());
        return Err(Error::usage(text));
    }
    Ok(())
}

/// Reports results from a different build, and rejects results of a different scenario.
fn check_build_and_scenario(
    session: &Session,
    stored: &SweepManifest,
    local: &SweepManifest,
    dir: &Path,
) -> Result<Option<BuildMismatch>, Error> {
    let other = BuildMismatch::detect(stored, local);
    match &other {
        Some(other) => session.emit_diagnostic(&other.format_note(dir, &local.scenario)),
        None if stored.same_inputs(local) => {}
        None => {
            let text = "the scenario or plan has changed since this sweep was run";
            return Err(Error::invalid_at(dir, text));
        }
    }
    Ok(other)
}

fn read_and_combine_sweeps(session: &Session, dirs: &[PathBuf]) -> Result<MergedSweeps, Error> {
    let mut all: Option<MergedSweeps> = None;
    let mut empty = Vec::new();
    let has_sweep =
        |dir: &&PathBuf| dir.join("envelope.json").exists() || dir.join("results.jsonl").exists();
    let any_has_sweep = dirs.iter().any(|dir| has_sweep(&dir));
    for dir in dirs {
        if any_has_sweep && !has_sweep(&dir) {
            empty.push(dir.clone());
            continue;
        }
        let (mut manifest, result_lines, damaged) = read_sweep_without_lock(dir)?;
        manifest.search_from = None;
        if manifest.listed.is_some() {
            let text = "a sweep that used --seeds-from cannot be merged, because its seeds are not a \
                 range";
            return Err(Error::invalid_at(dir, text));
        }
        if damaged > 0 {
            let corrupt = host::human::count_with_noun(damaged, "corrupt lines");
            session.emit_diagnostic(&format!("{}: skipped {corrupt}\n", dir.display()));
        }
        let range = parse_seed_range(&manifest.sweep.seeds)
            .map_err(|why| Error::invalid_at(dir, format!("invalid envelope.json: {why}")))?;
        let parsed_shard = parse_shard(&manifest.sweep.shard);
        let part =
            (dir.clone(), SeedSet::from_range(range.clone(), parsed_shard.unwrap_or_default()));
        let Some(union) = &mut all else {
            all = Some(MergedSweeps {
                envelope: manifest,
                seeds: range.into(),
                result_lines,
                sweep_dirs: vec![part],
                dirs_without_sweep: Vec::new(),
            });
            continue;
        };
        if !union.envelope.same_inputs(&manifest) {
            let first = union.sweep_dirs[0].0.display();
            let text = format!(
                "cannot be merged with {first}, because the build, scenario or options differ"
            );
            return Err(Error::invalid_at(dir, text));
        }
        union.sweep_dirs.push(part);
        let merged_range = &mut union.seeds.range;
        *merged_range = merged_range.start.min(range.start)..merged_range.end.max(range.end);
        for (seed, line) in result_lines {
            merge_seed_result(&mut union.result_lines, seed, line)?;
        }
    }
    let mut union = all.ok_or_else(|| Error::usage("no directories to merge"))?;
    union.dirs_without_sweep = empty;
    let range = &union.seeds.range;
    union.envelope.sweep.seeds = format!("{range:?}");
    union.envelope.sweep.shard = Shard::default().to_string();
    let range = range.clone();
    union.result_lines.retain(|seed, _| range.contains(seed));
    Ok(union)
}

/// Adds a result. If it contradicts an earlier result for the seed, the seed becomes flaky.
fn merge_seed_result(lines: &mut LinesBySeed, seed: u64, text: String) -> Result<(), Error> {
    match lines.entry(seed) {
        Entry::Vacant(vacant) => {
            vacant.insert(text);
        }
        Entry::Occupied(mut existing) if *existing.get() != text => {
            let first = parse_seed_result(seed, existing.get())?;
            let second = parse_seed_result(seed, &text)?;
            if first.aimed == second.aimed && first.has_charged_computation() {
                // Each has measured its own costs, so both runs are possible.
                let codes = [first.exit_code(), second.exit_code()];
                if worst_exit_code(codes) != codes[0] {
                    existing.insert(text);
                }
            } else if first.aimed == second.aimed {
                existing.insert(json::to_json_string(&rerun::combine_with_rerun_result(
                    first, &second,
                )));
            } else {
                return Err(Error::invalid_data(format!(
                    "two searches have used the number {seed} for different runs; merge only searches of \
                     different seeds or shards"
                )));
            }
        }
        Entry::Occupied(_) => {}
    }
    Ok(())
}

/// Reconstructs the run spec of the sweep that wrote `manifest`.
fn run_spec_from_envelope(manifest: &SweepManifest) -> Result<ScenarioRunSpec, Error> {
    let invocation = &manifest.sweep;
    let spec = ScenarioRunSpec::from_arguments(&invocation.asked, &invocation.arguments);
    spec.filter(|spec| !spec.scenario.is_empty()).ok_or_else(|| {
        Error::invalid_data("envelope.json does not record a valid scenario and arguments")
    })
}

/// Returns the seeds that are in none of the directories.
fn missing_seeds(
    MergedSweeps { seeds, result_lines: lines, .. }: &MergedSweeps,
) -> Option<MissingSweepPart> {
    let count = seeds.count().saturating_sub(lines.len() as u64);
    let absent = seeds.range.clone().filter(|seed| !lines.contains_key(seed));
    (count > 0).then(|| MissingSweepPart::MissingSeeds {
        count,
        first_seeds: absent.take(MISSING_SEEDS_LISTED_MAX).collect(),
    })
}

/// Returns the shards that have missing seeds. Returns nothing unless all directories are shards of
/// the same sweep.
fn incomplete_shards(
    MergedSweeps { result_lines, sweep_dirs, envelope, .. }: &MergedSweeps,
    spec: &ScenarioRunSpec,
    program: &str,
) -> Vec<MissingSweepPart> {
    let Some((first, SeedSet { range, shard, .. })) = sweep_dirs.first() else { return Vec::new() };
    if shard.shard_count == 1
        || sweep_dirs
            .iter()
            .any(|(_, part)| (&part.range, part.shard.shard_count) != (range, shard.shard_count))
    {
        return Vec::new();
    }
    let mut finished_by_shard: BTreeMap<u64, u64> = BTreeMap::new();
    result_lines
        .keys()
        .for_each(|seed| *finished_by_shard.entry(seed % shard.shard_count + 1).or_default() += 1);
    let mut arguments = format!(" {}{}", shell_quote(&spec.scenario), spec.shell_arguments());
    // `--search` is the last argument.
    arguments
        .extend(envelope.sweep.sites_file.iter().map(|file| format!("={}", shell_quote(file))));
    let shard_gap = |number| {
        let seeds =
            SeedSet::from_range(range.clone(), Shard { number, shard_count: shard.shard_count });
        let finished_seeds = finished_by_shard.get(&number).copied().unwrap_or(0);
        let total_seeds = seeds.count();
        let dir = sweep_dirs.iter().find(|(_, part)| *part == seeds).map(|(dir, _)| dir.clone());
        let dir = dir.unwrap_or_else(|| sibling_shard_dir(first, shard.number, number));
        let shard = seeds.shard;
        let dir = shell_quote(&dir.display().to_string());
        let resume_command =
            format!("{program} sweep{arguments} --seeds {range:?} --shard {shard} --out {dir}");
        (finished_seeds < total_seeds).then_some(MissingSweepPart::IncompleteShard {
            shard,
            finished_seeds,
            total_seeds,
            resume_command,
        })
    };
    (1..=shard.shard_count).filter_map(shard_gap).collect()
}

/// Guesses the directory of shard `other`, given that `dir` is the directory of shard `own`.
fn sibling_shard_dir(dir: &Path, own: u64, other: u64) -> PathBuf {
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    let stem = name.trim_end_matches(|c: char| c.is_ascii_digit());
    let is_numbered = name[stem.len()..].parse() == Ok(own);
    dir.with_file_name(if is_numbered {
        format!("{stem}{other}")
    } else {
        format!("shard-{other}")
    })
}

#[cfg(test)]
mod tests {
    use seed::outcome::Verdict;

    use super::*;
    use crate::result::SeedResult;

    #[test]
    fn conflicting_results_make_a_seed_flaky() {
        let line = |seed: u64, digest: &str| {
            json::to_json_string(&SeedResult {
                digest: digest.to_string(),
                ..SeedResult::empty("swarm", seed, Verdict::Pass)
            })
        };
        let mut result_lines = LinesBySeed::new();
        for (seed, digest) in [(1, "aa"), (3, "cc"), (1, "aa"), (3, "dd")] {
            merge_seed_result(&mut result_lines, seed, line(seed, digest)).unwrap();
        }
        assert_eq!(result_lines[&1], line(1, "aa"));
        assert_eq!(SeedResult::parse(&result_lines[&3]).unwrap().verdict, Verdict::Flaky);
        let union = MergedSweeps {
            envelope: SweepManifest::default(),
            seeds: (0..5).into(),
            result_lines,
            sweep_dirs: Vec::new(),
            dirs_without_sweep: Vec::new(),
        };
        assert_eq!(
            missing_seeds(&union),
            Some(MissingSweepPart::MissingSeeds { count: 3, first_seeds: vec![0, 2, 4] })
        );
    }

    #[test]
    fn envelope_without_a_scenario_is_rejected() {
        let mut manifest = SweepManifest::default();
        assert!(run_spec_from_envelope(&manifest).is_err());
        manifest.sweep.asked = "a/b.toml".to_string();
        assert_eq!(run_spec_from_envelope(&manifest).unwrap(), ScenarioRunSpec::new("a/b.toml"));
    }
}
