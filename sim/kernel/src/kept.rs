//! Kept plans: what `shrink --keep` left in `faults/plans`, replayed before every sweep of its scenario with
//! the plants, values and weave that it was kept with.
//!
//! A plan without a plant is a failure that was found: as long as it fails, so does the sweep; once the cause
//! is mended it `passes`, and is a regression test from then on. A plan with a plant is a regression test of
//! the net: it must go on failing, and is `caught`.
//!
//! The envelope says of what a plan is: the version and build, the sources of nodes and simulator, the
//! lock file, the values of the scenario. Where nothing of that has changed, a plan that does not fail
//! is a run that did not come back: `escaped`, or `passes`, and the sweep fails (exit 4). Where
//! something has, the same faults at the same times may miss by a little what they hit before; the plan
//! is then tried under other interleavings too. A failure only `passes` if it fails under none of them;
//! plans that pass share a number of such runs, so that many of them hold no sweep up. A plan with a
//! plant has `missed` if none brings the plant out. That says nothing against the check, so it fails no
//! sweep: shrink a seed anew. A plan that names a word or a host that is gone is `unreadable`, with the
//! reason told.
//!
//! A sweep writes nothing here unless it is asked to (`--keep`): then plans that fail as they did are
//! renewed, with what surrounds them now. Sources are hashed where they lie; where there are none, as in a
//! project of one's own, the program stands for them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use host::text;
use host::text::quoted;
use seed::digest::Digest;
use seed::doc::{Doc, Reader};
use seed::history::Trace;
use seed::outcome::{Outcome, exit};
use seed::plan::{Expect, Plan};
use seed::run::Options;
use seed::scenario::Scenario;
use serde::{Serialize, Serializer};

use crate::changes::{Changes, split_setting};
use crate::error::{Error, worst};
use crate::files::write_atomically;
use crate::origin::Origin;
use crate::session::Session;
use crate::shrink::Failure as Kind;

/// Where plans are kept, below the project's folder.
const KEPT: &str = "faults/plans";
/// What a run depends on besides the scenario: folders of sources.
#[rustfmt::skip]
const SOURCES: [&str; 10] = [
    "nodes", "workloads", "faults", "sim/host", "sim/judge", "sim/seed", "sim/kernel", "sim/checks",
    "sim/programs", "sim/catalog",
];
/// Plans of one name at most.
const SAME_MAX: u32 = 100;
/// Other interleavings under which a plan is tried that misses.
const WEAVES: u64 = 16;
/// Such runs for all plans without a plant together, but at least one for each.
const WEAVES_SHARED: u64 = 64;

host::settings! {
    /// What became of a kept plan.
    pub enum Status {
        /// It fails, as it did.
        Fails = "fails",
        /// It fails in another way.
        FailsOtherwise = "fails_otherwise",
        /// It does not fail any more.
        Passes = "passes",
        /// It fails under its plant, as it should.
        Caught = "caught",
        /// It does not fail under its plant as it did, though nothing has changed.
        Escaped = "escaped",
        /// It does not bring its plant out any more, after changes.
        Missed = "missed",
        /// It is of other surroundings, in which alone it could be run.
        Unreadable = "unreadable",
    }
}

impl Serialize for Status {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(self.word())
    }
}

/// A kept plan that was replayed.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Replayed {
    /// The file, below the project's folder.
    #[serde(rename = "plan")]
    pub file: PathBuf,
    /// What became of it.
    pub status: Status,
    /// Parts of the envelope that do not match any more.
    pub stale: Vec<String>,
    /// Whether the file now has the envelope of today.
    pub renewed: bool,
    /// What failed, or what should have, as far as the file can be read.
    pub check: String,
    /// Why it could not be run.
    pub why: Option<String>,
    /// What it adds to the sweep's exit code.
    #[serde(skip)]
    pub code: i32,
    /// How to run it again.
    pub again: String,
}

/// Replays the kept plans of a scenario, in the order of their names, and renews them if that is wanted.
pub fn replay(
    session: &Session,
    asked: &str,
    scenario: &Scenario,
    renew: bool,
) -> Result<Vec<Replayed>, Error> {
    let root = session.root();
    let prefix = format!("{}-", safe(&scenario.name));
    let mut files = Vec::new();
    for entry in fs::read_dir(root.join(KEPT)).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with(&prefix) && text::is_toml(&name) {
            files.push(Path::new(KEPT).join(name));
        }
    }
    files.sort();
    let plans: Vec<_> = files.iter().map(|f| session.plan(&root.join(f), scenario)).collect();
    let failures = plans.iter().flatten().filter_map(|plan| plan.expect.as_ref());
    let found = failures.filter(|expect| expect.plants.is_empty()).count() as u64;
    let manner = Manner { renew, found };
    let mut replayed = Vec::new();
    for (file, plan) in files.into_iter().zip(plans) {
        let run = plan.and_then(|plan| {
            let expect = plan.expect.clone();
            expect
                .map(|expect| one(session, asked, file.clone(), plan, &expect, manner))
                .transpose()
        });
        match run {
            Ok(run) => replayed.extend(run),
            Err(failure) => replayed.push(unreadable(session, asked, scenario, file, failure)?),
        }
    }
    Ok(replayed)
}

/// How plans are replayed: whether those that fail as they did are written anew, and how many are failures.
#[derive(Clone, Copy)]
struct Manner {
    renew: bool,
    found: u64,
}

/// A plan that cannot be run, if that is because it was kept in other surroundings; a fresh one is wrong.
fn unreadable(
    session: &Session,
    asked: &str,
    scenario: &Scenario,
    file: PathBuf,
    failure: Error,
) -> Result<Replayed, Error> {
    let root = session.root();
    let text = text::read(&root.join(&file)).unwrap_or_default();
    let Ok(doc) = Doc::parse(&file.display().to_string(), &text, "") else { return Err(failure) };
    let mut reader = Reader::new(&doc);
    let mut kept = BTreeMap::new();
    for name in doc.children("envelope") {
        kept.extend(reader.one("envelope", &name).map(|hash| (name, hash)));
    }
    let sets = reader.many("expect", "sets");
    let sets: Vec<(String, String)> = sets.iter().filter_map(|set| split_setting(set)).collect();
    let now = match session.scenario(asked, &sets) {
        Ok(scenario) => envelope(&root, &scenario)?,
        // It could be read once, so the scenario is another; its values here are those without a set.
        Err(_) => envelope(&root, scenario)?,
    };
    let stale = differing(&kept, &now);
    if kept.is_empty() || stale.is_empty() {
        return Err(failure);
    }
    let check = reader.one("expect", "check").unwrap_or_else(|| "-".to_string());
    let again = format!("{} run {} --plan {}", session.registry.program(), quoted(asked), {
        quoted(&file.display().to_string())
    });
    let status = Status::Unreadable;
    let why = Some(failure.text);
    Ok(Replayed { file, status, stale, renewed: false, check, why, code: exit::OK, again })
}

/// Parts of two envelopes that are not the same. The executable's hash differs from machine to machine, so it
/// counts only through `nodes`, where there are no sources.
fn differing(kept: &BTreeMap<String, String>, now: &BTreeMap<String, String>) -> Vec<String> {
    let names: BTreeSet<&String> = now.keys().chain(kept.keys()).collect();
    let differs = |name: &&String| *name != "build" && kept.get(*name) != now.get(*name);
    names.into_iter().filter(differs).cloned().collect()
}

/// A kept plan, ready to run.
struct Trial<'a> {
    session: &'a Session,
    file: &'a Path,
    scenario: Arc<Scenario>,
    options: Options,
    expect: &'a Expect,
}

impl Trial<'_> {
    fn under(&self, weave: u64) -> Result<Outcome, Error> {
        let options = Options { weave, ..self.options.clone() };
        let run = seed::run::run(&self.scenario, self.session.registry, &options);
        run.map_err(|why| wrong(self.file, Error::data(why)))
    }

    /// Whether a run failed as the plan did when it was kept.
    fn alike(&self, outcome: &Outcome) -> bool {
        let kind = Kind::of(outcome, &self.scenario);
        kind.is_some_and(|k| k.check == self.expect.check && k.class.word() == self.expect.class)
    }

    /// The run as it was kept, or one under so many other interleavings that fails as it did; and which.
    fn best(&self, others: u64) -> Result<(Outcome, u64), Error> {
        first_alike(self.expect.weave, others, |weave| {
            let outcome = self.under(weave)?;
            let alike = self.alike(&outcome);
            Ok((outcome, alike))
        })
    }
}

/// What `run` gives for the first interleaving that fails alike, beginning with the kept one, whose run it is
/// if there is none.
fn first_alike<T>(
    kept: u64,
    others: u64,
    mut run: impl FnMut(u64) -> Result<(T, bool), Error>,
) -> Result<(T, u64), Error> {
    let (outcome, alike) = run(kept)?;
    let others = if alike { 0 } else { others };
    for weave in (0..).filter(|weave| *weave != kept).take(others as usize) {
        if let (other, true) = run(weave)? {
            return Ok((other, weave));
        }
    }
    Ok((outcome, kept))
}

/// Under how many other interleavings a plan is tried: none where nothing has changed; of those that were
/// failures, so many are `found`, each gets its share.
fn others(expect: &Expect, changed: bool, found: u64) -> u64 {
    match (changed, expect.plants.is_empty()) {
        (false, _) => 0,
        (true, false) => WEAVES,
        (true, true) => (WEAVES_SHARED / found.max(1)).clamp(1, WEAVES),
    }
}

fn wrong(file: &Path, failure: Error) -> Error {
    Error::data(format!("{}: {}", file.display(), failure.text))
}

/// Runs a plan, and says what became of it.
fn one(
    session: &Session,
    asked: &str,
    file: PathBuf,
    plan: Plan,
    expect: &Expect,
    manner: Manner,
) -> Result<Replayed, Error> {
    let mut changes = Changes {
        sets: expect.sets.iter().filter_map(|set| split_setting(set)).collect(),
        plan: None,
        faults_only: false,
        plants: expect.plants.clone(),
        mute: expect.mute.clone(),
        interleaving: expect.weave,
        ..Changes::default()
    };
    let scenario = session.scenario(asked, &changes.sets).map_err(|why| wrong(&file, why))?;
    let seed = plan.seed.or(Some(0));
    let options = session.options(&scenario, seed, &changes, Trace::Off);
    let options = options.map_err(|why| wrong(&file, why))?;
    let options = Options { plan: Some(plan.clone()), ..options };
    let now = envelope(&session.root(), &scenario)?;
    let stale = differing(&expect.envelope, &now);
    let trial = Trial { session, file: &file, scenario, options, expect };
    let (outcome, weave) = trial.best(others(expect, !stale.is_empty(), manner.found))?;
    let alike = trial.alike(&outcome);
    let failed = Kind::of(&outcome, &trial.scenario);
    let status = match (alike, expect.plants.is_empty(), &failed) {
        (true, true, _) => Status::Fails,
        (true, false, _) => Status::Caught,
        (false, true, Some(_)) => Status::FailsOtherwise,
        (false, true, None) => Status::Passes,
        (false, false, _) if stale.is_empty() => Status::Escaped,
        (false, false, _) => Status::Missed,
    };
    let code = match status {
        Status::Fails | Status::FailsOtherwise => outcome.exit_code(),
        Status::Passes | Status::Escaped if stale.is_empty() => exit::NONDETERMINISM,
        _ => exit::OK,
    };
    let renewed = manner.renew && !stale.is_empty() && alike;
    if renewed {
        let expect = Expect { weave, digest: outcome.digest, envelope: now, ..expect.clone() };
        let plan = Plan { expect: Some(expect), ..plan };
        write_atomically(&session.root().join(&file), &plan.artifact())?;
    }
    let check = match (status, failed) {
        (Status::FailsOtherwise, Some(kind)) => kind.check,
        _ => expect.check.clone(),
    };
    (changes.plan, changes.interleaving) = (Some(file.clone()), weave);
    // Interleaving 0 is not typed, and the plan's own would take its place.
    changes.faults_only = weave == 0 && expect.weave != 0;
    let again = format!("{} run {}{}", session.registry.program(), quoted(asked), changes.typed());
    Ok(Replayed { file, status, stale, renewed, check, why: None, code, again })
}

/// What kept plans add to a sweep's exit code.
pub(crate) fn code(replayed: &[Replayed]) -> i32 {
    worst(replayed.iter().map(|r| r.code))
}

/// Where a plan is written, seen from the project's folder: in `scratch`, or where plans are kept. Its name
/// is safe for a file, and a plan of the same name that was made under other changes is left alone.
pub fn path(root: &Path, plan: &Plan, scratch: Option<&Path>) -> Result<PathBuf, Error> {
    let folder = scratch.unwrap_or(Path::new(KEPT));
    let folder = folder.strip_prefix(root).unwrap_or(folder);
    let made = root.join(folder);
    fs::create_dir_all(&made).map_err(|e| Error::io(&made, &e))?;
    let expect = plan.expect.clone().unwrap_or_default();
    let scenario = safe(plan.scenario.as_deref().unwrap_or("plan"));
    let stem = format!("{scenario}-{}-{}", safe(&expect.check), plan.seed.unwrap_or(0));
    let same = |path: &Path| {
        let Ok(text) = text::read(&root.join(path)) else {
            return !root.join(path).exists();
        };
        let says = |name: &str, words: &[String]| {
            let line = text.lines().find(|l| l.starts_with(&format!("{name} = [")));
            let quoted: Vec<String> = words.iter().map(|w| format!("{w:?}")).collect();
            line.map_or(words.is_empty(), |l| l == format!("{name} = [{}]", quoted.join(", ")))
        };
        says("plants", &expect.plants) && says("sets", &expect.sets) && says("mute", &expect.mute)
    };
    let named = |n: u32| {
        folder.join(if n == 1 { format!("{stem}.toml") } else { format!("{stem}-{n}.toml") })
    };
    let free = (1..=SAME_MAX).map(named).find(|path| same(path));
    free.ok_or_else(|| Error::data(format!("{SAME_MAX} plans are called {stem}")))
}

/// A word as a part of a file's name: small letters, digits and underscores, 64 at most.
fn safe(word: &str) -> String {
    let plain = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '_' };
    word.chars().take(64).map(plain).collect()
}

/// What the outcome of a plan depends on: hashes by name.
pub fn envelope(root: &Path, scenario: &Scenario) -> Result<BTreeMap<String, String>, Error> {
    let mut sources = Vec::new();
    for folder in SOURCES {
        walk(&root.join(folder), &mut sources);
    }
    sources.sort();
    let hash = |files: &[PathBuf]| {
        let mut digest = Digest::default();
        for file in files {
            let bytes = fs::read(file).map_err(|e| Error::io(file, &e))?;
            let name = file.strip_prefix(root).unwrap_or(file).display().to_string();
            digest.add(|b| b.extend_from_slice(name.as_bytes()));
            digest.add(|b| b.extend_from_slice(&bytes));
        }
        Ok::<String, Error>(digest.hex()[..16].to_string())
    };
    let lock = root.join("Cargo.lock");
    let lock = if lock.exists() { hash(&[lock])? } else { "none".to_string() };
    let Origin { version, build, scenario } = Origin::here(scenario);
    let nodes = if sources.is_empty() { build.clone() } else { hash(&sources)? };
    let parts = [
        ("tool", version),
        ("build", build),
        ("nodes", nodes),
        ("lock", lock),
        ("scenario", scenario),
    ];
    Ok(parts.map(|(name, hash)| (name.to_string(), hash)).into())
}

/// Every Rust source below a folder; tests do not count.
fn walk(folder: &Path, out: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let path = entry.path();
        let name = entry.file_name().to_string_lossy().into_owned();
        if path.is_dir() && name != "tests" && name != "target" {
            walk(&path, out);
        } else if name.ends_with(".rs") {
            out.push(path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The program's own part, which reads and prints, decides no run.
    #[test]
    fn every_package_that_a_run_is_made_of_counts() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let manifest = fs::read_to_string(root.join("Cargo.toml")).unwrap();
        let path =
            |line: &str| Some(line.split_once("{ path = \"")?.1.split('"').next()?.to_string());
        let paths: Vec<String> = manifest.lines().filter_map(path).collect();
        assert!(paths.len() >= 8, "{paths:?}");
        let tools = ["sim/cli", "sim/report", "sim/tune", "sim/reproduce"];
        for path in paths.iter().filter(|path| !tools.contains(&path.as_str())) {
            assert!(SOURCES.iter().any(|folder| Path::new(path).starts_with(folder)), "{path}");
        }
    }

    /// A failure whose cause is not mended may need another interleaving after a change of the code.
    #[test]
    fn after_changes_a_failure_passes_only_if_no_interleaving_brings_it_back() {
        let expect = |plants: &[&str]| Expect {
            plants: plants.iter().map(ToString::to_string).collect(),
            ..Expect::default()
        };
        let failure = expect(&[]);
        let plant = expect(&["a"]);
        assert_eq!([&failure, &plant].map(|e| others(e, false, 1)), [0, 0]);
        assert_eq!([1, 4, 16, 1000].map(|found| others(&failure, true, found)), [16, 16, 4, 1]);
        assert_eq!(others(&plant, true, 1000), 16);

        let tried = |kept: u64, others: u64, fails: u64| {
            let mut runs = Vec::new();
            let found = first_alike(kept, others, |weave| {
                runs.push(weave);
                Ok((weave, weave == fails))
            });
            (found.unwrap(), runs)
        };
        assert_eq!(tried(1, 16, 3), ((3, 3), vec![1, 0, 2, 3]));
        assert_eq!(tried(1, 16, 1), ((1, 1), vec![1]));
        assert_eq!(tried(1, 2, 3), ((1, 1), vec![1, 0, 2]));
    }

    #[test]
    fn no_word_leaves_the_folder() {
        assert_eq!(safe("../../Etc/passwd"), "______etc_passwd");
        assert_eq!(safe(&"a".repeat(500)).len(), 64);
    }

    #[test]
    fn a_plan_of_other_changes_is_left_alone() {
        let root = std::env::temp_dir().join(format!("wavetank-kept-{}", std::process::id()));
        let plan = |plants: &[&str]| Plan {
            scenario: Some("swarm".into()),
            seed: Some(7),
            expect: Some(Expect {
                check: "read_fresh".into(),
                class: "safety".into(),
                plants: plants.iter().map(|p| (*p).to_string()).collect(),
                ..Expect::default()
            }),
            ..Plan::default()
        };
        let first = path(&root, &plan(&["a", "b"]), None).unwrap();
        assert_eq!(first, Path::new("faults/plans/swarm-read_fresh-7.toml"));
        fs::write(root.join(&first), plan(&["a", "b"]).artifact()).unwrap();
        assert_eq!(path(&root, &plan(&["a", "b"]), None).unwrap(), first);
        for other in [&["b"][..], &[]] {
            let second = path(&root, &plan(other), None).unwrap();
            assert_eq!(second, Path::new("faults/plans/swarm-read_fresh-7-2.toml"));
        }
        fs::remove_dir_all(&root).unwrap();
    }
}
