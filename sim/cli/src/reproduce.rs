//! `reproduce [REPORT]`: every row that scenarios claim of a report, beside what they come to. Each
//! scenario with rows runs under its `claim_seeds`, and so does one that a row only names; the rows are
//! judged as `kernel::claims::accept` says. Before the first run the claims as a whole are audited, and a
//! constant that was fitted on a row that does not exist is a bad file (exit 65).
//!
//! A row that is outside, or whose order is broken, is a finding and no failure. What fails is a run: a check
//! that does not hold, or a scenario that does not show what it exists to show, gives the exit code that a
//! sweep of it gives.
//!
//! The table and the closing line are the same for the same program and seeds; how long it took goes to
//! stderr. In JSON the object of `scoreboard`, with `--sensitivity` also what `sensitivity` documents. A
//! scenario that is a model to scale runs at full scale here, unless `--scaled` says otherwise;
//! sensitivities are those of the model, and fits (`fit`) are sought there.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use kernel::claims::audit::{Siblings, audit, siblings};
use kernel::claims::layout::{Layout, named};
use kernel::claims::{Row, Simulated};
use kernel::outcome::exit;
use kernel::scenario::Scenario;

use crate::args::{Format, seeds};
use crate::document::reasons;
use crate::fit::fit;
use crate::gather::{Order, gather};
use crate::scoreboard::{self, Batch, Judged};
use crate::sensitivity::{Sensitivity, sensitivity};
use host::text::quoted;
use kernel::error::{Error, join, worst};
use kernel::parallel;
use kernel::session::{Session, known};
use report::interrupt::Interrupt;
use report::table::{table, wrapped};
use report::terminal::{Paint, err, out};

/// What is said after a signal.
const INTERRUPTED: &str = "\ninterrupted: nothing is reproduced\n";
/// Failing seeds that are named.
const NAMED_MAX: usize = 3;
/// What a run costs is told from here on.
const LONG: Duration = Duration::from_secs(1);

/// `reproduce`.
///
/// A row is inside if the report's value, read with the precision it is printed to, meets the 5th to
/// 95th percentile of the scenario's `claim_seeds` seeds, and the 95th is at most 4 times the 5th. An
/// order holds if the medians go the way the report's figures go. `explain inside` and its like say
/// what words mean.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// A report, or a scenario whose rows are wanted (a name, or a path that ends in .toml) [default: all
    /// reports].
    pub what: Option<String>,
    /// Also how each row moves with each constant that was fitted or is charged.
    #[arg(long)]
    pub sensitivity: bool,
    /// Run scenarios that are models to scale as they are, and not at full scale.
    #[arg(long)]
    pub scaled: bool,
    /// Fit the report's constants on one scenario alone, and judge all rows by that.
    #[arg(long, value_name = "SCENARIO", conflicts_with = "sensitivity", requires = "what")]
    pub fit_on: Option<String>,
    /// Write the profile with the constants that were fitted there.
    #[arg(long, value_name = "FILE", requires = "fit_on")]
    pub out: Option<PathBuf>,
    /// From A up to but not including B [default: 0 to each scenario's claim_seeds].
    #[arg(long, value_name = "A..B", value_parser = seeds)]
    pub seeds: Option<Range<u64>>,
    /// Worker processes [default: one for each core].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub jobs: Option<u16>,
    /// For people or machines.
    #[arg(long, value_enum, default_value = "human")]
    pub format: Format,
}

/// Scenarios by name, each as it is typed.
pub type Named = BTreeMap<String, (String, Arc<Scenario>)>;

/// How large a scenario runs that is a model to scale.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scale {
    /// As what it is a model of.
    Full,
    /// As it is.
    Model,
}

/// All claims, audited, and which of them are asked for.
pub struct Bench<'a> {
    /// The vocabulary.
    pub session: &'a Session,
    /// Every scenario there is.
    pub all: Vec<Arc<Scenario>>,
    /// How they are typed, if not by name.
    paths: BTreeMap<String, String>,
    /// What is set in each, if anything.
    pub sets: BTreeMap<String, Vec<(String, String)>>,
    /// The rows that are asked for, in the order of their reports.
    pub rows: Vec<(Arc<Scenario>, Row)>,
}

/// What everything came to.
pub struct Done {
    /// Runs by scenario.
    pub batch: Batch,
    /// Rows in their order.
    pub rows: Vec<Judged>,
    /// The exit code.
    pub code: i32,
}

/// Runs what has claims and prints what became of them.
pub fn reproduce(session: &Session, args: &Args) -> Result<i32, Error> {
    let scale = if args.scaled { Scale::Model } else { Scale::Full };
    let mut bench = Bench::new(session, args.what.as_deref(), scale)?;
    let interrupt = Interrupt::listen()?;
    interrupt.farewell(INTERRUPTED);
    let begun = Instant::now();
    let jobs = parallel::jobs(args.jobs);
    let seeds = |s: &Scenario| args.seeds.clone().unwrap_or(0..s.claims.seeds);
    let interrupted = || {
        if interrupt.claim() {
            err(INTERRUPTED);
        }
        Ok(exit::INTERRUPTED)
    };
    let mut fitted = None;
    if let Some(on) = &args.fit_on {
        if let Some(path) = &args.out {
            writable(path)?;
        }
        let model = Bench::new(session, args.what.as_deref(), Scale::Model)?;
        let Some(found) = fit(&model, on, jobs, &interrupt)? else { return interrupted() };
        found.set(&mut bench);
        if let Some(path) = &args.out {
            found.write(session, path)?;
        }
        fitted = Some(found);
    }
    let Some(mut done) = bench.run(&seeds, jobs, &interrupt)? else { return interrupted() };
    if let Some(fitted) = &fitted {
        fitted.mark(&mut done.rows);
        err(&fitted.told());
    }
    let mut moved = None;
    if args.sensitivity {
        let range = args.seeds.clone().unwrap_or(0..u64::MAX);
        let given = (&done.batch, done.rows.as_slice(), &range);
        let model = Bench::new(session, args.what.as_deref(), Scale::Model)?;
        let found = sensitivity(session, &model.scenarios(), given, (jobs, &interrupt))?;
        let Some(found) = found else { return interrupted() };
        moved = Some(found);
    }
    let runs: usize = done.batch.values().map(|runs| runs.lines.len()).sum();
    let seconds = begun.elapsed().as_secs_f64();
    bench.tell_failures(&done);
    tell_cost(&done.batch);
    err(&format!("{} scenarios, {runs} runs, {seconds:.1} s\n", done.batch.len()));
    out(&match args.format {
        Format::Json => {
            let mut all = scoreboard::json(&done.rows);
            if let Some(moved) = &moved {
                all["sensitivity"] = moved.json(&done.rows);
            }
            format!("{all}\n")
        }
        Format::Human => bench.page(&done, moved.as_ref(), Paint::stdout()),
    });
    Ok(done.code)
}

/// Refuses a file that cannot be written, before the minutes that its contents take.
fn writable(path: &Path) -> Result<(), Error> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    match parent {
        Some(parent) if !parent.is_dir() => {
            Err(Error::usage(format!("--out: there is no folder {}", parent.display())))
        }
        _ if path.is_dir() => Err(Error::usage(format!("--out: {} is a folder", path.display()))),
        _ => Ok(()),
    }
}

/// What scenarios cost whose runs are long.
fn tell_cost(batch: &Batch) {
    for (name, runs) in batch.iter().filter(|(_, runs)| runs.spent.wall >= LONG) {
        let seconds = runs.spent.wall.as_secs_f64();
        let mb = runs.spent.memory / 1_000_000;
        err(&format!("{name}: a run takes up to {seconds:.1} s and {mb} MB\n"));
    }
}

impl Bench<'_> {
    /// Reads every scenario, audits all claims, and picks those of a report or of a scenario.
    pub fn new<'a>(
        session: &'a Session,
        what: Option<&str>,
        scale: Scale,
    ) -> Result<Bench<'a>, Error> {
        let names = session.library.scenario_names();
        let mut all = Vec::new();
        let mut sets = BTreeMap::new();
        let mut load = |asked: &str| {
            let scenario = session.scenario(asked, &[])?;
            if scale == Scale::Model || scenario.head.scale == 1 {
                return Ok::<_, Error>(scenario);
            }
            let full = vec![("scale".to_string(), "1".to_string())];
            let scenario = session.scenario(asked, &full)?;
            sets.insert(scenario.name.clone(), full);
            Ok(scenario)
        };
        for name in &names {
            all.push(load(name)?);
        }
        let mut paths = BTreeMap::new();
        if let Some(path) = what.filter(|what| host::text::is_toml(what)) {
            let scenario = load(path)?;
            all.retain(|s| s.name != scenario.name);
            paths.insert(scenario.name.clone(), path.to_string());
            all.push(scenario);
        }
        let reports = session.library.document_names();
        let problems = audit(&all, &reports);
        if !problems.is_empty() {
            return Err(Error::data(join(&problems)));
        }
        let what = what.map(|what| session.registry.report(what).0);
        let wanted = what.map(|what| paths.iter().find(|p| p.1 == what).map_or(what, |p| p.0));
        if let Some(word) = wanted.filter(|_| paths.is_empty()) {
            let words = reports.iter().chain(&names).map(String::as_str);
            known(word, words, "there is no report or scenario")?;
        }
        let is_wanted = |s: &Scenario, row: &Row| {
            wanted.is_none_or(|word| row.report == word || s.name == word)
        };
        let mut rows = Vec::new();
        for scenario in &all {
            let here = scenario.claims.rows.iter().filter(|row| is_wanted(scenario, row));
            rows.extend(here.map(|row| (scenario.clone(), row.clone())));
        }
        if rows.is_empty() {
            let of = wanted.map_or(String::new(), |word| format!(" of `{word}`"));
            return Err(Error::usage(format!("no scenario claims a row{of}")));
        }
        let mut places: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for name in &reports {
            let (_, text) = session.library.document(name)?;
            places.insert(name.clone(), named(&text).map(str::to_string).collect());
        }
        rows.sort_by_cached_key(|(_, row)| {
            let place = places.get(&row.report).and_then(|p| p.iter().position(|r| *r == row.row));
            (row.document.clone(), place.unwrap_or(usize::MAX))
        });
        Ok(Bench { session, all, paths, sets, rows })
    }

    /// The scenarios that have to run for the rows.
    pub fn scenarios(&self) -> Named {
        let mut names = BTreeSet::new();
        for (scenario, row) in &self.rows {
            match &row.simulated {
                Simulated::Order(of, _) => {
                    let name = |(s, _): &(Option<String>, String)| s.clone();
                    names.extend(of.iter().map(|o| name(o).unwrap_or(scenario.name.clone())));
                }
                _ => {
                    names.insert(scenario.name.clone());
                }
            }
        }
        let one = |name: String| {
            let asked = self.paths.get(&name).unwrap_or(&name).clone();
            let scenario = self.all.iter().find(|s| s.name == name).expect("audited").clone();
            (name, (asked, scenario))
        };
        names.into_iter().map(one).collect()
    }

    /// Runs them; a scenario that others name under as many seeds as the one with most. `None` if a signal
    /// came.
    pub fn run(
        &self,
        seeds: &dyn Fn(&Scenario) -> Range<u64>,
        jobs: usize,
        interrupt: &Interrupt,
    ) -> Result<Option<Done>, Error> {
        let scenarios = self.scenarios();
        let mut orders = Vec::new();
        for (name, (asked, scenario)) in &scenarios {
            let naming = self.rows.iter().filter(|(s, row)| {
                let Simulated::Order(of, _) = &row.simulated else { return s.name == *name };
                s.name == *name || of.iter().any(|(other, _)| other.as_ref() == Some(name))
            });
            let ends = naming.map(|(s, _)| seeds(s).end);
            let range = seeds(scenario).start..ends.max().unwrap_or_default();
            let sets = self.sets.get(name).cloned().unwrap_or_default();
            orders.push(Order::new(self.session, asked, sets, range)?);
        }
        let name = if self.paths.is_empty() { "reproduce" } else { "reproduce a file" };
        let Some(all) = gather(self.session, name, &orders, jobs, interrupt)? else {
            return Ok(None);
        };
        let code =
            worst(orders.iter().zip(&all).map(|(o, runs)| runs.tally.exit_code(&o.scenario)));
        let names = orders.iter().map(|o| o.scenario.name.clone());
        let batch: Batch = names.zip(all.into_iter().map(Arc::new)).collect();
        let mut rows = Vec::new();
        for (scenario, row) in &self.rows {
            rows.push(Judged::new(scenario, row, &batch, &seeds(scenario))?);
        }
        Ok(Some(Done { batch, rows, code }))
    }

    /// Siblings among which a scenario of the rows is.
    pub fn siblings(&self) -> Vec<Siblings<'_>> {
        let names: BTreeSet<&str> = self.rows.iter().map(|(s, _)| s.name.as_str()).collect();
        let mut pairs = siblings(&self.all);
        pairs.retain(|p| {
            names.contains(p.ill.name.as_str()) || names.contains(p.other.name.as_str())
        });
        pairs
    }

    /// Seeds that failed, with what to type to see one.
    fn tell_failures(&self, done: &Done) {
        for (name, runs) in &done.batch {
            let asked = quoted(self.paths.get(name).unwrap_or(name));
            for failed in runs.tally.failures.iter().take(NAMED_MAX) {
                let program = self.session.registry.program();
                let seed = failed.seed;
                let what = &failed.what;
                let check = &failed.check;
                err(&format!("failed: {program} run {asked} --seed {seed}   # {what}, {check}\n"));
            }
        }
    }

    /// What a report explains, if all of it was asked for.
    fn reasons(&self, report: &str, rows: &[Judged]) -> String {
        let claimed: Vec<&Row> = self.all.iter().flat_map(|s| &s.claims.rows).collect();
        let claimed: Vec<&Row> = claimed.into_iter().filter(|r| r.report == report).collect();
        let here = rows.iter().filter(|j| j.row.report == report).count();
        let layout = self.session.library.document(report).ok().filter(|_| here == claimed.len());
        let layout = layout.and_then(|(file, text)| Layout::read(&file, &text, &claimed).ok());
        let Some(layout) = layout.filter(|l| !l.explanations.is_empty()) else {
            return String::new();
        };
        let mut text = "\nExplanations\n".to_string();
        for [of, says, holds] in reasons(&layout, rows) {
            text.push_str(&format!("  {of}\n"));
            text.push_str(&wrapped(&format!("the report: {says}"), 4, 108));
            text.push_str(&wrapped(&format!("what holds: {holds}"), 4, 108));
        }
        text
    }

    fn page(&self, done: &Done, moved: Option<&Sensitivity>, paint: Paint) -> String {
        let mut text = String::new();
        let reports: BTreeSet<[&str; 2]> =
            done.rows.iter().map(|j| [j.row.document.as_str(), &j.row.report]).collect();
        for [_, report] in reports {
            let title = self.session.library.document_title(report).unwrap_or_default();
            let of = |j: &&Judged| j.row.report == report;
            let rows: Vec<&Judged> = done.rows.iter().filter(of).collect();
            text.push_str(&format!("{}   {title}\n\n", paint.bold(report)));
            text.push_str(&scoreboard::lines(&rows, paint));
            let notes = scoreboard::notes(&rows);
            if !notes.is_empty() {
                text.push_str(&format!("\nNotes\n{notes}"));
            }
            text.push_str(&self.reasons(report, &done.rows));
            text.push_str(&format!("\n{}\n", scoreboard::closing(&rows)));
        }
        let pairs = scoreboard::siblings(&self.siblings());
        if !pairs.is_empty() {
            text.push_str(&format!(
                "Siblings, and every key in which they differ\n{}\n",
                table(pairs, 2, None)
            ));
        }
        text.push_str(&format!("Runs\n{}", table(scoreboard::runs(&done.batch), 2, None)));
        if let Some(moved) = moved {
            text.push_str(&moved.lines(&done.rows));
        }
        text
    }
}
