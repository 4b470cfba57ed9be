//! Saved plans, which `shrink --keep` writes to `faults/plans`. Every sweep first replays the saved
//! plans of its scenario, with the injected bugs, settings and interleaving that they were saved
//! with.
//!
//! A plan without an injected bug records a real failure, and fails the sweep for as long as it
//! reproduces. Once the bug is fixed, the plan `passes` and serves as a regression test. A plan
//! with an injected bug is a regression test for the checks: it must keep failing, and is then
//! `caught`.
//!
//! A plan's *envelope* identifies what it was recorded with: the version, the build, the sources of
//! the nodes and simulator, the lock file, and the scenario's values.
//!
//! - If the envelope still matches, a plan that does not fail indicates nondeterminism. Its status
//!   is `escaped` or `passes`, and the sweep exits with 4.
//! - If it does not match, the same fault times may narrowly miss the bug, so the plan is also
//!   tried under other interleavings. A real failure `passes` only if it reproduces under none of
//!   them. Such plans share a budget of extra runs, so that many of them do not delay a sweep.
//! - A plan with an injected bug is `missed` if no interleaving triggers the bug. This does not
//!   show that the check is broken, so the sweep does not fail; shrink a new seed.
//! - A plan that uses a name or host that no longer exists is `unreadable`, and the reason is
//!   reported.
//!
//! A sweep writes to the directory only with `--keep`, which updates the envelope of plans that
//! still reproduce. Sources are hashed from the project's directory. If there are none, as in a
//! user's own project, the hash of the executable is used instead.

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

/// The directory of saved plans, relative to the project root.
const KEPT: &str = "faults/plans";
/// The source directories that can affect a run.
#[rustfmt::skip]
const SOURCES: [&str; 10] = [
    "nodes", "workloads", "faults", "sim/host", "sim/judge", "sim/seed", "sim/kernel", "sim/checks",
    "sim/programs", "sim/catalog",
];
/// The maximum number of plans with the same scenario, check and seed.
const SAME_MAX: u32 = 100;
/// The maximum number of other interleavings to try for a plan that does not reproduce.
const WEAVES: u64 = 16;
/// The budget of extra interleavings that all plans without an injected bug share. Each plan gets
/// at least one.
const WEAVES_SHARED: u64 = 64;

host::settings! {
    /// The result of replaying a saved plan.
    pub enum Status {
        /// The plan reproduces the recorded failure.
        Fails = "fails",
        /// The plan fails, but with a different check or class.
        FailsOtherwise = "fails_otherwise",
        /// The plan no longer fails.
        Passes = "passes",
        /// The check still catches the plan's injected bug, as it should.
        Caught = "caught",
        /// The plan's injected bug no longer causes the recorded failure, although the code and
        /// scenario are unchanged.
        Escaped = "escaped",
        /// The plan no longer triggers its injected bug, after a change to the code or scenario.
        Missed = "missed",
        /// The plan cannot be run, because it was saved with different code or a different
        /// scenario.
        Unreadable = "unreadable",
    }
}

impl Serialize for Status {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(self.word())
    }
}

/// The report on one replayed saved plan.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Replayed {
    /// The plan file, relative to the project root.
    #[serde(rename = "plan")]
    pub file: PathBuf,
    /// The result of the replay.
    pub status: Status,
    /// The entries of the plan's envelope that no longer match.
    pub stale: Vec<String>,
    /// Whether the file was rewritten with the current envelope.
    pub renewed: bool,
    /// The check that failed or was expected to fail, or `-` if the file does not name one.
    pub check: String,
    /// The reason why the plan could not be run.
    pub why: Option<String>,
    /// The plan's contribution to the sweep's exit code.
    #[serde(skip)]
    pub code: i32,
    /// The command that replays the plan.
    pub again: String,
}

/// Replays the saved plans of a scenario, in file name order. If `renew` is set, updates the
/// envelope of those that still reproduce.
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

/// The settings shared by all replays of a sweep: whether to update stale envelopes, and the number
/// of plans without an injected bug.
#[derive(Clone, Copy)]
struct Manner {
    renew: bool,
    found: u64,
}

/// Reports a plan that cannot be run as `unreadable` if its envelope is stale. Otherwise the plan
/// is simply invalid, and `error` is returned.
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
        // The saved settings once loaded, so the scenario has changed. Hash it without them.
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

/// Returns the names of the entries in which two envelopes differ. `build` is ignored, because the
/// executable's hash varies between machines. It counts only as the value of `nodes`, when there
/// are no sources.
fn differing(kept: &BTreeMap<String, String>, now: &BTreeMap<String, String>) -> Vec<String> {
    let names: BTreeSet<&String> = now.keys().chain(kept.keys()).collect();
    let differs = |name: &&String| *name != "build" && kept.get(*name) != now.get(*name);
    names.into_iter().filter(differs).cloned().collect()
}

/// A saved plan, ready to run.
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

    /// Whether a run failed with the check and class that the plan recorded.
    fn alike(&self, outcome: &Outcome) -> bool {
        let kind = Kind::of(outcome, &self.scenario);
        kind.is_some_and(|k| k.check == self.expect.check && k.class.word() == self.expect.class)
    }

    /// Runs the recorded interleaving and up to `retries` others, until one reproduces the failure.
    /// Returns an outcome and its interleaving, as [`first_reproducing`] does.
    fn best(&self, others: u64) -> Result<(Outcome, u64), Error> {
        first_alike(self.expect.weave, others, |weave| {
            let outcome = self.under(weave)?;
            let alike = self.alike(&outcome);
            Ok((outcome, alike))
        })
    }
}

/// Tries the `recorded` interleaving and then up to `retries` others. Returns the result and
/// interleaving of the first run that reproduces the failure, or of the recorded one if none does.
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

/// Returns the number of other interleavings to try for a plan, which is 0 if nothing has changed.
/// Plans without an injected bug, of which there are `real_failures`, split a shared budget.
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

/// Replays one saved plan and classifies the result.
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
    // Interleaving 0 is omitted from the command, so the plan's recorded interleaving would
    // otherwise apply.
    changes.faults_only = weave == 0 && expect.weave != 0;
    let again = format!("{} run {}{}", session.registry.program(), quoted(asked), changes.typed());
    Ok(Replayed { file, status, stale, renewed, check, why: None, code, again })
}

/// Returns the saved plans' contribution to a sweep's exit code.
pub(crate) fn code(replayed: &[Replayed]) -> i32 {
    worst(replayed.iter().map(|r| r.code))
}

/// Chooses the path for a plan, relative to the project root: in `scratch` if given, or else in the
/// directory of saved plans. The file name is sanitised. It gets a numeric suffix if a plan of that
/// name has different injected bugs, settings or muted checks.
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
    free.ok_or_else(|| {
        Error::data(format!(
            "too many plans are named {stem} (the limit is {SAME_MAX}); delete some of them"
        ))
    })
}

/// Makes a name safe for use in a file name: at most 64 lowercase letters, digits and underscores.
fn safe(word: &str) -> String {
    let plain = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '_' };
    word.chars().take(64).map(plain).collect()
}

/// Returns the current envelope: named hashes of everything that a plan's outcome depends on.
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

/// Appends all Rust source files under `dir` to `out`, skipping `tests` and `target` directories.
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

    /// The crates that only parse arguments and print results cannot affect a run, so they are
    /// exempt.
    #[test]
    fn sources_cover_every_crate_that_affects_a_run() {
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

    /// After a code change, an unfixed bug may reproduce only under another interleaving.
    #[test]
    fn stale_plan_is_retried_under_other_interleavings() {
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
    fn sanitised_name_cannot_escape_the_directory() {
        assert_eq!(safe("../../Etc/passwd"), "______etc_passwd");
        assert_eq!(safe(&"a".repeat(500)).len(), 64);
    }

    #[test]
    fn plan_with_other_injected_bugs_is_not_overwritten() {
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
