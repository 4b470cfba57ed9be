//! Merges the directories of a sweep's shards into one, with the same summary and exit code as an
//! unsharded sweep. The directories must have the same build, scenario and options, but may have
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

use host::text::quoted;
use seed::outcome::exit;

use super::config::Policy;
use super::directory::{self, parse_result, read_unlocked};
use super::envelope::Envelope;
use super::other_build::OtherBuild;
use super::outcome::{Gap, SweepResult};
use super::rerun;
use super::spec::{LoadedSpec, RunSpec};
use super::state::Event;
use crate::error::Error;
use crate::result_store::{Lines, OnMismatch};
use crate::seeds::{Seeds, Shard, seeds, shard};
use crate::session::Session;
use crate::{json, saved_plans};

/// The maximum number of missing seeds that are listed.
const LISTED_SEEDS_MAX: usize = 10;

/// The combined contents of the input directories.
struct Union {
    envelope: Envelope,
    seeds: Seeds,
    lines: Lines,
    /// The directories that contain a sweep, each with its requested seeds.
    parts: Vec<(PathBuf, Seeds)>,
    /// The directories that contain no sweep.
    empty: Vec<PathBuf>,
}

/// Merges the sweeps in `dirs` into `out` and summarises them. `observer` receives every seed, in
/// order.
pub fn merge(
    session: &Session,
    dirs: &[PathBuf],
    out: &Path,
    policy: &Policy,
    observer: &mut dyn FnMut(Event<'_>),
) -> Result<SweepResult, Error> {
    let started = Instant::now();
    reject_overlap(dirs, out)?;
    let union = union(session, dirs)?;
    let spec = stored_spec(&union.envelope)?;
    // The stored arguments already include whatever the sweep took from its plan.
    let mut as_stored = spec.clone();
    as_stored.changes.faults_only = true;
    let loaded = LoadedSpec::new(session, as_stored)?;
    let scenario = &loaded.scenario;
    let local_envelope = Envelope::new(&loaded, &union.seeds)?;
    let other_build = check_build(session, &union.envelope, &local_envelope, &dirs[0])?;
    let mut results_file = directory::open(out, &union.envelope, OnMismatch::Refuse)?.results_file;
    results_file.replace(&union.lines)?;
    let mut tally = policy.tally(1, session.is_fix(&spec.scenario, scenario));
    for (seed, line) in &union.lines {
        let result = parse_result(*seed, line)?;
        tally.add(&result);
        observer(Event::Seed { result: &result, json: line });
    }
    let mut gaps = Vec::from_iter(missing_seeds(&union));
    gaps.extend(incomplete_shards(&union, &spec, session.registry.program()));
    gaps.extend(union.empty.iter().cloned().map(Gap::Directory));
    // Replaying saved plans with this build proves nothing about the results of a different build.
    let replayed_plans = match other_build {
        Some(_) => Vec::new(),
        None => saved_plans::replay(session, &spec.scenario, scenario, false)?,
    };
    Ok(SweepResult {
        spec,
        replayed_plans,
        gaps,
        origin: Some(union.envelope.origin()),
        other_build,
        aborted: (!union.empty.is_empty()).then_some(exit::DATA),
        elapsed: started.elapsed(),
        results: results_file.path.clone(),
        ..SweepResult::new(session, &loaded, union.seeds, tally)
    })
}

/// Rejects an output directory that is also an input.
fn reject_overlap(dirs: &[PathBuf], out: &Path) -> Result<(), Error> {
    let canonical = |dir: &Path| std::fs::canonicalize(dir).unwrap_or_else(|_| dir.to_path_buf());
    if dirs.iter().any(|dir| canonical(dir) == canonical(out)) {
        let text = format!("{}: --out must not be one of the directories to merge", out.display());
        return Err(Error::usage(text));
    }
    Ok(())
}

/// Reports results from a different build, and rejects results of a different scenario.
fn check_build(
    session: &Session,
    stored: &Envelope,
    local: &Envelope,
    dir: &Path,
) -> Result<Option<OtherBuild>, Error> {
    let other = OtherBuild::of(stored, local);
    match &other {
        Some(other) => session.note(&other.note(dir, &local.scenario)),
        None if stored.same_inputs(local) => {}
        None => {
            let text = "the scenario or plan has changed since this sweep was run";
            return Err(Error::data(format!("{}: {text}", dir.display())));
        }
    }
    Ok(other)
}

fn union(session: &Session, dirs: &[PathBuf]) -> Result<Union, Error> {
    let mut all: Option<Union> = None;
    let mut empty = Vec::new();
    let has_sweep =
        |dir: &&PathBuf| dir.join("envelope.json").exists() || dir.join("results.jsonl").exists();
    let any_has_sweep = dirs.iter().any(|dir| has_sweep(&dir));
    for dir in dirs {
        if any_has_sweep && !has_sweep(&dir) {
            empty.push(dir.clone());
            continue;
        }
        let (envelope, lines, damaged) = read_unlocked(dir)?;
        if envelope.listed.is_some() {
            let text = "a sweep that used --seeds-from cannot be merged, because its seeds are not a \
                 range";
            return Err(Error::data(format!("{}: {text}", dir.display())));
        }
        if damaged > 0 {
            let corrupt = host::human::counted(damaged, "corrupt lines");
            session.note(&format!("{}: skipped {corrupt}\n", dir.display()));
        }
        let range = seeds(&envelope.sweep.seeds).map_err(|why| {
            Error::data(format!("{}: invalid envelope.json: {why}", dir.display()))
        })?;
        let parsed_shard = shard(&envelope.sweep.shard);
        let part = (dir.clone(), Seeds::of(range.clone(), parsed_shard.unwrap_or_default()));
        let Some(union) = &mut all else {
            all = Some(Union {
                envelope,
                seeds: range.into(),
                lines,
                parts: vec![part],
                empty: Vec::new(),
            });
            continue;
        };
        if !union.envelope.same_inputs(&envelope) {
            let first = union.parts[0].0.display();
            let dir = dir.display();
            return Err(Error::data(format!(
                "{dir}: cannot be merged with {first}, because the build, scenario or options \
                 differ"
            )));
        }
        union.parts.push(part);
        let merged_range = &mut union.seeds.range;
        *merged_range = merged_range.start.min(range.start)..merged_range.end.max(range.end);
        for (seed, line) in lines {
            add(&mut union.lines, seed, line)?;
        }
    }
    let mut union = all.ok_or_else(|| Error::usage("no directories to merge"))?;
    union.empty = empty;
    let range = &union.seeds.range;
    union.envelope.sweep.seeds = format!("{range:?}");
    union.envelope.sweep.shard = Shard::default().to_string();
    let range = range.clone();
    union.lines.retain(|seed, _| range.contains(seed));
    Ok(union)
}

/// Adds a result. If it contradicts an earlier result for the seed, the seed becomes flaky.
fn add(lines: &mut Lines, seed: u64, text: String) -> Result<(), Error> {
    match lines.entry(seed) {
        Entry::Vacant(vacant) => {
            vacant.insert(text);
        }
        Entry::Occupied(mut existing) if *existing.get() != text => {
            let flaky =
                rerun::compare(parse_result(seed, existing.get())?, &parse_result(seed, &text)?);
            existing.insert(json::to_string(&flaky));
        }
        Entry::Occupied(_) => {}
    }
    Ok(())
}

/// Reconstructs the run spec of the sweep that wrote `envelope`.
fn stored_spec(envelope: &Envelope) -> Result<RunSpec, Error> {
    let invocation = &envelope.sweep;
    let spec = RunSpec::from_arguments(&invocation.asked, &invocation.arguments);
    spec.filter(|spec| !spec.scenario.is_empty())
        .ok_or_else(|| Error::data("envelope.json does not record a valid scenario and arguments"))
}

/// Returns the seeds that are in none of the directories.
fn missing_seeds(Union { seeds, lines, .. }: &Union) -> Option<Gap> {
    let count = seeds.count().saturating_sub(lines.len() as u64);
    let absent = seeds.range.clone().filter(|seed| !lines.contains_key(seed));
    (count > 0).then(|| Gap::Seeds { count, first: absent.take(LISTED_SEEDS_MAX).collect() })
}

/// Returns the shards that have missing seeds. Returns nothing unless all directories are shards of
/// the same sweep.
fn incomplete_shards(
    Union { lines, parts, .. }: &Union,
    spec: &RunSpec,
    program: &str,
) -> Vec<Gap> {
    let Some((first, Seeds { range, shard, .. })) = parts.first() else { return Vec::new() };
    if shard.of == 1
        || parts.iter().any(|(_, part)| (&part.range, part.shard.of) != (range, shard.of))
    {
        return Vec::new();
    }
    let mut finished_by_shard: BTreeMap<u64, u64> = BTreeMap::new();
    lines.keys().for_each(|seed| *finished_by_shard.entry(seed % shard.of + 1).or_default() += 1);
    let arguments = format!(" {}{}", quoted(&spec.scenario), spec.shell_arguments());
    let shard_gap = |number| {
        let seeds = Seeds::of(range.clone(), Shard { number, of: shard.of });
        let finished = finished_by_shard.get(&number).copied().unwrap_or(0);
        let total = seeds.count();
        let dir = parts.iter().find(|(_, part)| *part == seeds).map(|(dir, _)| dir.clone());
        let dir = dir.unwrap_or_else(|| sibling_shard_dir(first, shard.number, number));
        let shard = seeds.shard;
        let dir = quoted(&dir.display().to_string());
        let command =
            format!("{program} sweep{arguments} --seeds {range:?} --shard {shard} --out {dir}");
        (finished < total).then_some(Gap::Shard { shard, finished, total, command })
    };
    (1..=shard.of).filter_map(shard_gap).collect()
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
            json::to_string(&SeedResult {
                digest: digest.to_string(),
                ..SeedResult::empty("swarm", seed, Verdict::Pass)
            })
        };
        let mut lines = Lines::new();
        for (seed, digest) in [(1, "aa"), (3, "cc"), (1, "aa"), (3, "dd")] {
            add(&mut lines, seed, line(seed, digest)).unwrap();
        }
        assert_eq!(lines[&1], line(1, "aa"));
        assert_eq!(SeedResult::parse(&lines[&3]).unwrap().verdict, Verdict::Flaky);
        let union = Union {
            envelope: Envelope::default(),
            seeds: (0..5).into(),
            lines,
            parts: Vec::new(),
            empty: Vec::new(),
        };
        assert_eq!(missing_seeds(&union), Some(Gap::Seeds { count: 3, first: vec![0, 2, 4] }));
    }

    #[test]
    fn envelope_without_a_scenario_is_rejected() {
        let mut envelope = Envelope::default();
        assert!(stored_spec(&envelope).is_err());
        envelope.sweep.asked = "a/b.toml".to_string();
        assert_eq!(stored_spec(&envelope).unwrap(), RunSpec::new("a/b.toml"));
    }
}
