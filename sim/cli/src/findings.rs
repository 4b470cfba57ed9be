//! What a sweep found, for a CI job: as JUnit, as Markdown, as annotations and a summary where GitHub's
//! variables are set, as seeds to run again. All are made of one list, in which failures are told by their
//! kind (`kind`), and a kind that a file knows is named so. With `--new-only` it fails nothing.
//!
//! Files are written anew after each scenario, so a sweep of all that is cut off leaves what it had.
//! Left out: measures; JSON has them.

mod forms;
pub mod kind;

use std::collections::BTreeSet;
use std::io::Write;
use std::path::{Path, PathBuf};

use host::text::is_toml;
use kernel::outcome::exit;

use crate::origin::{self, Origin};
use crate::session::{Failure, Session, writable, write_whole};
use crate::summary::Summary;
use crate::terminal::{Paint, err_raw};
use kind::Kind;

/// Options of `sweep` and `merge`.
#[derive(Clone, Debug, Default, clap::Args)]
#[command(next_help_heading = "For CI")]
#[group(id = "findings")]
pub struct Args {
    /// Write JUnit's XML: a case for each kind of failure, and one for the seeds that passed.
    #[arg(long, value_name = "FILE.xml")]
    pub junit: Option<PathBuf>,
    /// Write each kind of failure with its reason and its command, as Markdown.
    #[arg(long, value_name = "FILE.md")]
    pub markdown: Option<PathBuf>,
    /// Write the seeds that failed, one a line, for --seeds-from.
    #[arg(long, value_name = "FILE")]
    pub failed_seeds: Option<PathBuf>,
    /// Kinds of failures that were seen before, by class, check and place; a file that is not there has none.
    #[arg(long, value_name = "FILE")]
    pub known: Option<PathBuf>,
    /// Fail over no seed whose kind of failure is known.
    #[arg(long, requires = "known")]
    pub new_only: bool,
    /// Write this sweep's kinds of failures into the file of --known, in the place of its scenario's.
    #[arg(long, requires = "known")]
    pub remember: bool,
}

/// Seeds that failed alike.
struct Finding {
    kind: Kind,
    seeds: Vec<u64>,
    /// What the first of them says.
    reason: String,
    command: String,
    known: bool,
    /// It is known, and known ones fail nothing.
    excused: bool,
}

/// The sweep of one scenario.
struct Suite {
    name: String,
    /// The scenario's file, if it has one here.
    file: Option<String>,
    /// Which seeds, and under what changes.
    asked: String,
    /// The build that ran the seeds.
    origin: Option<Origin>,
    /// That seeds which were recorded as failures have passed.
    warning: Option<String>,
    verdict: &'static str,
    passed: u64,
    seconds: f64,
    findings: Vec<Finding>,
    /// Why the sweep fails beside its seeds, if it does.
    whole: Option<String>,
}

/// The sweeps so far.
pub struct Findings {
    args: Args,
    /// Whether lines of seeds have to say of which scenario they are.
    several: bool,
    known: BTreeSet<Kind>,
    root: PathBuf,
    home: &'static str,
    suites: Vec<Suite>,
}

impl Findings {
    /// Reads what is known, and refuses places where nothing can be written, before any seed runs.
    pub fn new(session: &Session, args: &Args, several: bool) -> Result<Findings, Failure> {
        let remembered = args.known.as_ref().filter(|_| args.remember);
        let files = [(args.junit.as_ref(), "xml"), (args.markdown.as_ref(), "md")];
        let plain = [(args.failed_seeds.as_ref(), "txt"), (remembered, "jsonl")];
        let mut taken = BTreeSet::new();
        for (path, ending) in
            files.into_iter().chain(plain).filter_map(|(path, e)| Some((path?, e)))
        {
            if !taken.insert(path) {
                return Err(Failure::usage(format!(
                    "{}: each option needs a file of its own",
                    path.display()
                )));
            }
            // Only a scenario is surely not meant.
            let own = path
                .extension()
                .and_then(|e| e.to_str())
                .filter(|e| !e.eq_ignore_ascii_case("toml"));
            writable(path, own.unwrap_or(ending))?;
        }
        let known = args.known.as_deref().map(kind::read).transpose()?.unwrap_or_default();
        let root = session.root();
        let home = session.registry.home();
        Ok(Findings { args: args.clone(), several, known, root, home, suites: Vec::new() })
    }

    /// The kinds that were seen before.
    pub fn known(&self) -> &BTreeSet<Kind> {
        &self.known
    }

    /// Adds a sweep, and writes everything. `whole` is its exit code without the seeds that failed.
    pub fn add(&mut self, summary: &Summary<'_>, seconds: f64, whole: i32) -> Result<(), Failure> {
        let suite = self.suite(summary, seconds, whole);
        let set = |name| std::env::var_os(name).filter(|value| !value.is_empty());
        if set("GITHUB_ACTIONS").is_some_and(|value| value == "true") {
            err_raw(&forms::annotations(&suite));
        }
        if let Some(path) = set("GITHUB_STEP_SUMMARY").as_deref().map(Path::new) {
            let file = std::fs::OpenOptions::new().create(true).append(true).open(path);
            let written =
                file.and_then(|mut file| file.write_all(forms::markdown(&suite).as_bytes()));
            written.map_err(|error| Failure::io(path, &error))?;
        }
        // Seeds that were not run say nothing of what is gone.
        let seeds = &summary.seeds;
        let is_complete =
            seeds.listed.is_none() && seeds.shard.of == 1 && summary.tally.seeds == seeds.count();
        if let Some(path) = self.args.known.as_ref().filter(|_| self.args.remember) {
            let mut kinds = kind::read(path)?;
            kinds.retain(|kind| !is_complete || kind.scenario != suite.name);
            kinds.extend(suite.findings.iter().map(|finding| finding.kind.clone()));
            write_whole(path, &kind::text(&kinds))?;
        }
        self.suites.push(suite);
        self.write()
    }

    /// Writes the files that were asked for.
    pub fn write(&self) -> Result<(), Failure> {
        let Args { junit, markdown, failed_seeds, .. } = &self.args;
        let write = |path: &Option<PathBuf>, text: &dyn Fn() -> String| {
            path.as_ref().map_or(Ok(()), |path| write_whole(path, &text()))
        };
        write(junit, &|| forms::junit(&self.suites))?;
        write(markdown, &|| self.suites.iter().map(forms::markdown).collect())?;
        write(failed_seeds, &|| {
            self.suites.iter().map(|s| forms::seeds(s, self.several)).collect()
        })?;
        let origins =
            self.suites.iter().filter_map(|s| Some((s.name.as_str(), s.origin.as_ref()?)));
        failed_seeds.as_ref().map_or(Ok(()), |path| origin::write_beside(path, origins))
    }

    fn suite(&self, summary: &Summary<'_>, seconds: f64, whole: i32) -> Suite {
        let Summary { scenario, tally, asked, .. } = summary;
        let finding = |(kind, alike): (&Kind, &crate::tally::Kindred)| {
            let known = self.known.contains(kind);
            Finding {
                kind: kind.clone(),
                seeds: alike.seeds.clone(),
                reason: alike.first.text.clone(),
                command: summary.again_elsewhere(&alike.first.failed),
                known,
                excused: known && self.args.new_only,
            }
        };
        let mut findings: Vec<Finding> = tally.kinds.iter().map(finding).collect();
        findings.sort_by_key(|finding| (finding.known, finding.seeds[0]));
        let folders = ["scenarios", "scenarios/incidents"];
        let places = folders.map(|folder| format!("{}/{folder}/{asked}.toml", self.home));
        let own = places.into_iter().find(|place| self.root.join(place).is_file());
        Suite {
            name: scenario.name.clone(),
            file: is_toml(asked).then(|| asked.to_string()).or(own),
            asked: format!("seeds {}{}", summary.seeds, summary.changes.typed()),
            origin: summary.origin.clone(),
            warning: summary.warning.map(str::to_string),
            verdict: summary.judgement().1,
            passed: tally.passed(),
            seconds,
            findings,
            whole: (whole != exit::OK).then(|| summary.reasons(Paint::Off)),
        }
    }
}
