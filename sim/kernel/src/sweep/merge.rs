//! Merging: the folders of a sweep's shards become the folder of the whole sweep, and are
//! summed up as the sweep itself would have been: same summary, same exit code. The folders must be of one
//! program, scenario and options. The summary is made of the scenario as it is here, so that must be the same
//! too; results of another build of the program are summed up all the same, and that is said, with what
//! differs (`other_build`). Seeds and shards may be any.
//!
//! A seed that is in several folders must have the same result in all of them; else it is `flaky` (exit 4).
//! A seed that is in none, between the first and the last that were asked for, is named, and the merged
//! sweep is then `unknown` (exit 6) unless something worse was found. So is each shard that lacks seeds, with
//! the line that finishes it. A folder that holds no sweep is bad input (exit 65), after all that is told.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::path::{Path, PathBuf};
use std::time::Instant;

use host::text::quoted;
use seed::outcome::exit;

use super::config::Policy;
use super::directory::{self, look, parse_result};
use super::envelope::Envelope;
use super::other_build::OtherBuild;
use super::outcome::{Gap, SweepResult};
use super::rerun;
use super::spec::{LoadedSpec, RunSpec};
use super::state::Event;
use crate::error::Error;
use crate::result_store::{Foreign, Lines};
use crate::seeds::{Seeds, Shard, seeds, shard};
use crate::session::Session;
use crate::{json, kept};

/// Missing seeds that are named.
const NAMED_MAX: usize = 10;

/// What the folders hold together.
struct Union {
    envelope: Envelope,
    seeds: Seeds,
    lines: Lines,
    /// The folders that hold a sweep, each with the seeds that it was for.
    parts: Vec<(PathBuf, Seeds)>,
    /// The folders that hold none.
    empty: Vec<PathBuf>,
}

/// Merges the sweeps in `dirs` into `out` and sums them up. `observer` receives every seed, in order.
pub fn merge(
    session: &Session,
    dirs: &[PathBuf],
    out: &Path,
    policy: &Policy,
    observer: &mut dyn FnMut(Event<'_>),
) -> Result<SweepResult, Error> {
    let started = Instant::now();
    refuse_overlap(dirs, out)?;
    let union = union(session, dirs)?;
    let spec = stored_spec(&union.envelope)?;
    // The stored arguments already include whatever the sweep took from its plan.
    let mut as_stored = spec.clone();
    as_stored.changes.faults_only = true;
    let loaded = LoadedSpec::new(session, as_stored)?;
    let scenario = &loaded.scenario;
    let here = Envelope::new(&loaded, &union.seeds)?;
    let other_build = other_build(session, &union.envelope, &here, &dirs[0])?;
    let mut ledger = directory::open(out, &union.envelope, Foreign::Refuse)?.ledger;
    ledger.replace(&union.lines)?;
    let mut tally = policy.tally(1, session.is_cure(&spec.scenario, scenario));
    for (seed, line) in &union.lines {
        let result = parse_result(*seed, line)?;
        tally.add(&result);
        observer(Event::Seed { result: &result, json: line });
    }
    let mut gaps = Vec::from_iter(missing(&union));
    gaps.extend(incomplete_shards(&union, &spec, session.registry.program()));
    gaps.extend(union.empty.iter().cloned().map(Gap::Directory));
    // Plans that this build replays say nothing about the results of another.
    let kept = match other_build {
        Some(_) => Vec::new(),
        None => kept::replay(session, &spec.scenario, scenario, false)?,
    };
    Ok(SweepResult {
        spec,
        kept,
        gaps,
        origin: Some(union.envelope.origin()),
        other_build,
        aborted: (!union.empty.is_empty()).then_some(exit::DATA),
        elapsed: started.elapsed(),
        results: ledger.path.clone(),
        ..SweepResult::new(session, &loaded, union.seeds, tally)
    })
}

/// Refuses to write into a folder that is read.
fn refuse_overlap(dirs: &[PathBuf], out: &Path) -> Result<(), Error> {
    let place = |dir: &Path| std::fs::canonicalize(dir).unwrap_or_else(|_| dir.to_path_buf());
    if dirs.iter().any(|dir| place(dir) == place(out)) {
        let text = format!("{}: --out is one of the folders to merge", out.display());
        return Err(Error::usage(text));
    }
    Ok(())
}

/// Says so if the results are another build's; refuses those of another scenario.
fn other_build(
    session: &Session,
    then: &Envelope,
    now: &Envelope,
    dir: &Path,
) -> Result<Option<OtherBuild>, Error> {
    let other = OtherBuild::of(then, now);
    match &other {
        Some(other) => session.note(&other.note(dir, &now.scenario)),
        None if then.same_inputs(now) => {}
        None => {
            let text = "was swept with another scenario or plan than are here";
            return Err(Error::data(format!("{}: {text}", dir.display())));
        }
    }
    Ok(other)
}

fn union(session: &Session, dirs: &[PathBuf]) -> Result<Union, Error> {
    let mut all: Option<Union> = None;
    let mut empty = Vec::new();
    let begun =
        |dir: &&PathBuf| dir.join("envelope.json").exists() || dir.join("results.jsonl").exists();
    let any = dirs.iter().any(|dir| begun(&dir));
    for dir in dirs {
        if any && !begun(&dir) {
            empty.push(dir.clone());
            continue;
        }
        let (envelope, lines, damaged) = look(dir)?;
        if envelope.listed.is_some() {
            let text = "holds seeds of --seeds-from, which are no range and are not merged";
            return Err(Error::data(format!("{}: {text}", dir.display())));
        }
        if damaged > 0 {
            session.note(&format!("{}: {damaged} damaged lines are left out\n", dir.display()));
        }
        let range = seeds(&envelope.sweep.seeds)
            .map_err(|why| Error::data(format!("{}: envelope: {why}", dir.display())))?;
        let of = shard(&envelope.sweep.shard);
        let part = (dir.clone(), Seeds::of(range.clone(), of.unwrap_or_default()));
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
                "{dir}: holds a sweep of another program, scenario or options than {first}"
            )));
        }
        union.parts.push(part);
        let hull = &mut union.seeds.range;
        *hull = hull.start.min(range.start)..hull.end.max(range.end);
        for (seed, line) in lines {
            add(&mut union.lines, seed, line)?;
        }
    }
    let mut union = all.ok_or_else(|| Error::usage("merge what?"))?;
    union.empty = empty;
    let range = &union.seeds.range;
    union.envelope.sweep.seeds = format!("{range:?}");
    union.envelope.sweep.shard = Shard::default().to_string();
    let range = range.clone();
    union.lines.retain(|seed, _| range.contains(seed));
    Ok(union)
}

/// Adds a result; one that contradicts what is there makes both worthless.
fn add(lines: &mut Lines, seed: u64, text: String) -> Result<(), Error> {
    match lines.entry(seed) {
        Entry::Vacant(place) => {
            place.insert(text);
        }
        Entry::Occupied(mut there) if *there.get() != text => {
            let flaky =
                rerun::compare(parse_result(seed, there.get())?, &parse_result(seed, &text)?);
            there.insert(json::to_string(&flaky));
        }
        Entry::Occupied(_) => {}
    }
    Ok(())
}

/// What the sweep that wrote an envelope ran.
fn stored_spec(envelope: &Envelope) -> Result<RunSpec, Error> {
    let request = &envelope.sweep;
    let spec = RunSpec::from_arguments(&request.asked, &request.arguments);
    spec.filter(|spec| !spec.scenario.is_empty())
        .ok_or_else(|| Error::data("envelope: it does not say what was swept"))
}

/// Seeds that no folder has.
fn missing(Union { seeds, lines, .. }: &Union) -> Option<Gap> {
    let count = seeds.count().saturating_sub(lines.len() as u64);
    let absent = seeds.range.clone().filter(|seed| !lines.contains_key(seed));
    (count > 0).then(|| Gap::Seeds { count, first: absent.take(NAMED_MAX).collect() })
}

/// Shards that lack seeds; nothing unless all folders are of one sweep.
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
    let mut there: BTreeMap<u64, u64> = BTreeMap::new();
    lines.keys().for_each(|seed| *there.entry(seed % shard.of + 1).or_default() += 1);
    let typed = format!(" {}{}", quoted(&spec.scenario), spec.typed());
    let one = |number| {
        let seeds = Seeds::of(range.clone(), Shard { number, of: shard.of });
        let had = there.get(&number).copied().unwrap_or(0);
        let all = seeds.count();
        let dir = parts.iter().find(|(_, part)| *part == seeds).map(|(dir, _)| dir.clone());
        let dir = dir.unwrap_or_else(|| sibling(first, shard.number, number));
        let shard = seeds.shard;
        let dir = quoted(&dir.display().to_string());
        let command =
            format!("{program} sweep{typed} --seeds {range:?} --shard {shard} --out {dir}");
        (had < all).then_some(Gap::Shard { shard, finished: had, total: all, command })
    };
    (1..=shard.of).filter_map(one).collect()
}

/// The folder of another shard, as it would be called beside that of this one.
fn sibling(dir: &Path, own: u64, other: u64) -> PathBuf {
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
    fn results_of_a_seed_agree_or_are_flaky() {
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
        assert_eq!(missing(&union), Some(Gap::Seeds { count: 3, first: vec![0, 2, 4] }));
    }

    #[test]
    fn an_envelope_must_say_what_was_swept() {
        let mut envelope = Envelope::default();
        assert!(stored_spec(&envelope).is_err());
        envelope.sweep.asked = "a/b.toml".to_string();
        assert_eq!(stored_spec(&envelope).unwrap(), RunSpec::new("a/b.toml"));
    }
}
