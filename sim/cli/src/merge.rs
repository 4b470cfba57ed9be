//! `merge DIR... --out DIR`: the folders of a sweep's shards become the folder of the whole sweep, and are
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

use clap::{Args, CommandFactory, FromArgMatches};
use kernel::outcome::exit;
use kernel::run::Options;
use serde_json::{Value, json};

use crate::again::judged;
use crate::args::{Arguments, Changes, Command, Format, Sweep, Tolerance, quoted, seeds};
use crate::findings::{self, Findings};
use crate::html::SweepPage;
use crate::kept;
use crate::ledger::{Foreign, Ledger, Lines, alike, envelope, look};
use crate::origin::Origin;
use crate::other_build::{self, OtherBuild};
use crate::seeds::{Seeds, Shard, shard};
use crate::session::{Failure, Session, worst};
use crate::summary::Summary;
use crate::sweep::explored;
use crate::tally::Tally;
use crate::terminal::{Paint, err, grouped, out};
use crate::worker::trace;

/// Missing seeds that are named.
const NAMED_MAX: usize = 10;

/// `merge`.
#[derive(Debug, Args)]
pub struct Merge {
    /// Folders of sweeps: of shards, or of other seeds.
    #[arg(required = true)]
    pub dirs: Vec<PathBuf>,
    /// The folder of the whole sweep.
    #[arg(long, value_name = "DIR")]
    pub out: PathBuf,
    #[command(flatten)]
    pub tolerance: Tolerance,
    /// Write what failed as a page to look at: one file that needs no network.
    #[arg(long, value_name = "FILE.html")]
    pub report: Option<PathBuf>,
    /// For people or machines.
    #[arg(long, value_enum, default_value = "human")]
    pub format: Format,
    #[command(flatten)]
    pub findings: findings::Args,
}

/// What the folders hold together.
struct Union {
    envelope: Value,
    seeds: Seeds,
    lines: Lines,
    /// The folders that hold a sweep, each with the seeds that it was for.
    parts: Vec<(PathBuf, Seeds)>,
    /// A line for each that holds none. It may have been for seeds beyond all others, which leave no gap.
    empty: Vec<String>,
}

/// Puts the folders together, and sums them up.
pub fn merge(session: &Session, args: &Merge) -> Result<i32, Failure> {
    let begun = Instant::now();
    apart(args)?;
    let page = args.report.as_ref().map(|path| SweepPage::new(path, session.registry, 1));
    let page = page.transpose()?;
    let mut findings = Findings::new(session, &args.findings, false)?;
    let union = union(args)?;
    let sweep = asked(&union.envelope)?;
    let scenario = session.scenario(&sweep.scenario, &sweep.changes.sets)?;
    // The stored arguments already include whatever the sweep took from its plan.
    let changes = Changes { faults_only: true, ..sweep.changes.clone() };
    let options = session.options(&scenario, Some(0), &changes, trace(sweep.coverage))?;
    let options = Options { explore: explored(&sweep, &scenario, session)?, ..options };
    let now = envelope(&scenario, &options)?;
    let other = other_build(&union.envelope, &now, &args.dirs[0], &scenario.name)?;
    let mut ledger = Ledger::open(&args.out, &union.envelope, Foreign::Refuse)?.ledger;
    ledger.replace(&union.lines)?;
    let mut tally = Tally::of(1, args.tolerance);
    tally.is_cure = session.is_cure(&sweep.scenario, &scenario);
    (tally.known, tally.new_only) = (findings.known().clone(), args.findings.new_only);
    for text in union.lines.values() {
        tally.add(&serde_json::from_str(text).unwrap_or_default());
        if args.format == Format::Json {
            out(&format!("{text}\n"));
        }
    }
    let notes =
        [missing(&union), lost(&union, session.registry.program()), union.empty.clone()].concat();
    let incomplete = if notes.is_empty() { exit::OK } else { exit::VACUOUS };
    // Plans that this build replays say nothing of another one's results.
    let replayed =
        other.is_none().then(|| kept::replay(session, &sweep.scenario, &scenario, false));
    let replayed = replayed.transpose()?.unwrap_or_default();
    let beside = worst([incomplete, kept::code(&replayed)]);
    let found = worst([beside, tally.exit_code(&scenario)]);
    let code = if union.empty.is_empty() { found } else { exit::DATA };
    let seconds = begun.elapsed().as_secs_f64();
    let origin = Origin::of_sweep(&union.envelope);
    let summary = Summary {
        asked: &sweep.scenario,
        program: session.registry.program(),
        scenario: &scenario,
        changes: &sweep.changes,
        seeds: union.seeds,
        tally: &tally,
        notes: &notes,
        kept: kept::told(&replayed, Paint::Off),
        code,
        origin: Some(origin.clone()),
        warning: None,
    };
    match args.format {
        Format::Json => {
            notes.iter().for_each(|note| err(&format!("{note}\n")));
            let mut summary = tally.summary(&scenario, seconds, code);
            summary["summary"]["kept"] = kept::json(&replayed);
            summary["summary"]["origin"] = serde_json::json!(origin);
            other_build::tell(&mut summary, other.as_ref());
            out(&format!("{summary}\n"));
        }
        Format::Human => out(&summary.render(seconds, &ledger.path)),
    }
    findings.add(&summary, seconds, worst([beside, tally.whole_code(&scenario)]))?;
    page.map(|mut page| page.add(&summary)).transpose()?;
    Ok(code)
}

/// Refuses to write into a folder that is read.
fn apart(args: &Merge) -> Result<(), Failure> {
    let place = |dir: &Path| std::fs::canonicalize(dir).unwrap_or_else(|_| dir.to_path_buf());
    if args.dirs.iter().any(|dir| place(dir) == place(&args.out)) {
        let text = format!("{}: --out is one of the folders to merge", args.out.display());
        return Err(Failure::usage(text));
    }
    Ok(())
}

/// Says so if the results are another build's; refuses those of another scenario.
fn other_build(
    then: &Value,
    now: &Value,
    dir: &Path,
    name: &str,
) -> Result<Option<OtherBuild>, Failure> {
    let other = OtherBuild::of(then, now);
    match &other {
        Some(other) => err(&other.told(dir, name)),
        None if alike(then, now) => {}
        None => {
            let text = "was swept with another scenario or plan than are here";
            return Err(Failure::data(format!("{}: {text}", dir.display())));
        }
    }
    Ok(other)
}

fn union(args: &Merge) -> Result<Union, Failure> {
    let mut all: Option<Union> = None;
    let mut empty = Vec::new();
    let begun =
        |dir: &&PathBuf| dir.join("envelope.json").exists() || dir.join("results.jsonl").exists();
    let any = args.dirs.iter().any(|dir| begun(&dir));
    for dir in &args.dirs {
        if any && !begun(&dir) {
            empty.push(format!("{} holds no sweep", dir.display()));
            continue;
        }
        let (envelope, lines, damaged) = look(dir)?;
        if !envelope["listed"].is_null() {
            let text = "holds seeds of --seeds-from, which are no range and are not merged";
            return Err(Failure::data(format!("{}: {text}", dir.display())));
        }
        if damaged > 0 {
            err(&format!("{}: {damaged} damaged lines are left out\n", dir.display()));
        }
        let range = envelope["sweep"]["seeds"].as_str().map_or_else(String::new, str::to_string);
        let range = seeds(&range)
            .map_err(|why| Failure::data(format!("{}: envelope: {why}", dir.display())))?;
        let of = envelope["sweep"]["shard"].as_str().and_then(|text| shard(text).ok());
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
        if !alike(&union.envelope, &envelope) {
            let first = union.parts[0].0.display();
            let dir = dir.display();
            return Err(Failure::data(format!(
                "{dir}: holds a sweep of another program, scenario or options than {first}"
            )));
        }
        union.parts.push(part);
        let hull = &mut union.seeds.range;
        *hull = hull.start.min(range.start)..hull.end.max(range.end);
        lines.into_iter().for_each(|(seed, text)| add(&mut union.lines, seed, text));
    }
    let mut union = all.ok_or_else(|| Failure::usage("merge what?"))?;
    union.empty = empty;
    let range = &union.seeds.range;
    union.envelope["sweep"]["seeds"] = json!(format!("{}..{}", range.start, range.end));
    union.envelope["sweep"]["shard"] = json!("1/1");
    let range = range.clone();
    union.lines.retain(|seed, _| range.contains(seed));
    Ok(union)
}

/// Adds a result; one that contradicts what is there makes both worthless.
fn add(lines: &mut Lines, seed: u64, text: String) {
    match lines.entry(seed) {
        Entry::Vacant(place) => {
            place.insert(text);
        }
        Entry::Occupied(mut there) if *there.get() != text => {
            let read = |text: &str| serde_json::from_str::<Value>(text).unwrap_or_default();
            let flaky = judged(read(there.get()), &read(&text));
            there.insert(flaky.to_string());
        }
        Entry::Occupied(_) => {}
    }
}

/// The sweep that filled a folder, as it was typed.
fn asked(envelope: &Value) -> Result<Sweep, Failure> {
    let sweep = &envelope["sweep"];
    let words = sweep["arguments"].as_array().into_iter().flatten();
    let words = std::iter::once(&sweep["asked"]).chain(words).filter_map(Value::as_str);
    let typed = ["wavetank", "sweep"].into_iter().chain(words);
    let parsed = Arguments::command().try_get_matches_from(typed);
    match parsed.and_then(|m| Arguments::from_arg_matches(&m)).map(|a| a.command) {
        Ok(Some(Command::Sweep(sweep))) => Ok(sweep),
        _ => Err(Failure::data("envelope: it does not say what was swept")),
    }
}

/// Seeds that no folder has: one line, or none.
fn missing(union: &Union) -> Vec<String> {
    let Union { seeds, lines, .. } = union;
    let count = seeds.count().saturating_sub(lines.len() as u64);
    if count == 0 {
        return Vec::new();
    }
    let absent = seeds.range.clone().filter(|seed| !lines.contains_key(seed));
    let named: Vec<String> = absent.take(NAMED_MAX).map(|seed| seed.to_string()).collect();
    let more = if count as usize > named.len() { ", ..." } else { "" };
    vec![format!("{} seeds are missing: {}{more}", grouped(count), named.join(", "))]
}

/// Shards that lack seeds, each with the line that finishes it; nothing unless all folders are of one sweep.
fn lost(Union { envelope, lines, parts, .. }: &Union, program: &str) -> Vec<String> {
    let Some((first, Seeds { range, shard, .. })) = parts.first() else { return Vec::new() };
    if shard.of == 1
        || parts.iter().any(|(_, part)| (&part.range, part.shard.of) != (range, shard.of))
    {
        return Vec::new();
    }
    let mut there: BTreeMap<u64, u64> = BTreeMap::new();
    lines.keys().for_each(|seed| *there.entry(seed % shard.of + 1).or_default() += 1);
    let sweep = &envelope["sweep"];
    let words =
        std::iter::once(&sweep["asked"]).chain(sweep["arguments"].as_array().into_iter().flatten());
    let typed: String =
        words.filter_map(Value::as_str).map(|word| format!(" {}", quoted(word))).collect();
    let one = |number| {
        let seeds = Seeds::of(range.clone(), Shard { number, of: shard.of });
        let had = there.get(&number).copied().unwrap_or(0);
        let all = seeds.count();
        let dir = parts.iter().find(|(_, part)| *part == seeds).map(|(dir, _)| dir.clone());
        let dir = dir.unwrap_or_else(|| sibling(first, shard.number, number));
        let shard = seeds.shard;
        let dir = quoted(&dir.display().to_string());
        let again = format!("{program} sweep{typed} --seeds {range:?} --shard {shard} --out {dir}");
        (had < all).then(|| {
            format!("shard {shard} has {} of {} seeds:  {again}", grouped(had), grouped(all))
        })
    };
    (1..=shard.of).filter_map(one).collect()
}

/// The folder of another shard, as it would be called beside that of this one.
fn sibling(dir: &Path, own: u64, other: u64) -> PathBuf {
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    let stem = name.trim_end_matches(|c: char| c.is_ascii_digit());
    dir.with_file_name(match name[stem.len()..].parse() == Ok(own) {
        true => format!("{stem}{other}"),
        false => format!("shard-{other}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_of_a_seed_agree_or_are_flaky() {
        let line = |seed: u64, digest: &str| {
            json!({"seed": seed, "verdict": "pass", "digest": digest, "violations": []}).to_string()
        };
        let mut lines = Lines::new();
        for (seed, digest) in [(1, "aa"), (3, "cc"), (1, "aa"), (3, "dd")] {
            add(&mut lines, seed, line(seed, digest));
        }
        assert_eq!(lines[&1], line(1, "aa"));
        let flaky: Value = serde_json::from_str(&lines[&3]).unwrap();
        assert_eq!(flaky["verdict"], "flaky");
        let union = Union {
            envelope: Value::Null,
            seeds: (0..5).into(),
            lines,
            parts: Vec::new(),
            empty: Vec::new(),
        };
        assert_eq!(missing(&union), ["3 seeds are missing: 0, 2, 4"]);
    }

    #[test]
    fn what_was_swept_is_read_back() {
        let words = ["--set", "heartbeat=5ms", "--plant", "vote_before_fsync"];
        let envelope = json!({"sweep": {"asked": "a/b.toml", "arguments": words}});
        let sweep = asked(&envelope).unwrap();
        assert_eq!((sweep.scenario.as_str(), sweep.changes.arguments().len()), ("a/b.toml", 4));
        assert!(asked(&json!({})).is_err());
    }
}
