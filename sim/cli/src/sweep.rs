//! `sweep SCENARIO|all`: many seeds on all cores, in worker processes (`fleet`), so that no seed takes the
//! sweep down. Every finished seed is a line in the sweep's folder at once (`ledger`), so an interrupted
//! sweep is continued by typing it again: with the same `--out` only missing seeds are run, and what comes
//! out is what an uninterrupted sweep gives. A default folder that is complete is begun anew, since whoever
//! types the same sweep again wants to see it run; `--resume` never begins anew. A seed counts as finished
//! when it has had its second run too, if one is owed (`again`).
//!
//! `--ci`, and `all` without `--seeds`, begin no seed after the scenario's `ci.seconds`. A sweep that is cut
//! short by that says so, and fails (exit 8) if it has not finished `ci.seeds` seeds: a slow day is no pass.
//! Typed again, it goes on where it was cut.
//!
//! With `--branch-at WORD` a seed that reaches that `sometimes` is also run from there on with other draws
//! (`kernel::branch`); its line lists the branches, and the first of them that fails is the seed's verdict.
//! What the branches' faults did and which `sometimes` they reached is summed up in `branched` of the line
//! and counts in the summary; what lies before a branch then counts once more with each branch.
//!
//! Kept plans of the scenario come first (`kept`): one that still fails fails the sweep.
//!
//! In JSON one line per seed, in their order: the object that `run` prints with `cure` null, and `again` if
//! it was run twice; and then the summary (`tally`). A seed that the machinery itself could not run has the
//! verdict `unknown` and no digest.

mod board;
mod tasks;

use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use kernel::check::Property;
use kernel::outcome::exit;
use kernel::run::Options;
use kernel::scenario::Scenario;
use serde_json::{Value, json};

use crate::args::{Format, Sweep, quoted};
use crate::commands::has_programs;
use crate::findings::Findings;
use crate::fleet::{Fleet, locked as lock};
use crate::html::SweepPage;
use crate::interrupt::Interrupt;
use crate::kept;
use crate::lanes::jobs;
use crate::ledger::{Foreign, Ledger, Lines, contents, envelope, sum};
use crate::origin::{self, Origin};
use crate::other_build::OtherBuild;
use crate::process::Launch;
use crate::progress::Progress;
use crate::seeds::Seeds;
use crate::session::{Failure, Session, known, worst};
use crate::tally::Tally;
use crate::terminal::{err, out};
use crate::worker::trace;

use board::Board;
pub use tasks::{SeedTasks, Spent};

/// The word for all scenarios.
const ALL: &str = "all";
/// The wall time after which a seed without a result is ended. A real cluster takes minutes for a seed on a
/// slow machine, and the tracer itself notices a program that spins.
const SEED_TIMEOUT: Duration = Duration::from_secs(60);
const PROGRAM_TIMEOUT: Duration = Duration::from_secs(3_600);

/// A sweep of one scenario.
struct Order<'a> {
    session: &'a Session,
    args: &'a Sweep,
    asked: String,
    scenario: Arc<Scenario>,
    options: Options,
    seeds: Seeds,
    /// With `--seeds-from`: the origin under which those seeds failed.
    recorded: Option<Origin>,
    /// The first of all that are swept.
    first: bool,
    page: Option<Arc<Mutex<SweepPage>>>,
    findings: Arc<Mutex<Findings>>,
}

/// Sweeps one scenario, or all of them one after the other.
pub fn sweep(session: &Session, args: &Sweep) -> Result<i32, Failure> {
    let names = match args.scenario.as_str() {
        ALL => session.library.scenario_names(),
        one => vec![one.to_string()],
    };
    let page =
        args.runner.report.as_ref().map(|path| SweepPage::new(path, session.registry, names.len()));
    let page = page.transpose()?.map(|page| Arc::new(Mutex::new(page)));
    let findings =
        Arc::new(Mutex::new(Findings::new(session, &args.findings, args.scenario == ALL)?));
    let listed = args.seeds_from.as_deref().map(host::text::read).transpose()?;
    let recorded = args.seeds_from.as_deref().map(origin::read_beside).transpose()?;
    let recorded = recorded.unwrap_or_default();
    let mut orders = Vec::new();
    let mut swept = Vec::new();
    for asked in names {
        let scenario = session.scenario(&asked, &args.changes.sets)?;
        let options = session.options(&scenario, Some(0), &args.changes, trace(args.coverage))?;
        let options = Options { explore: explored(args, &scenario, session)?, ..options };
        let range = args.seeds.clone().unwrap_or(0..scenario.ci.seeds);
        let shard = args.runner.shard.unwrap_or_default();
        let seeds = match listed.as_ref().zip(args.seeds_from.as_ref()) {
            Some((text, path)) => Seeds::listed(text, &scenario.name, shard)
                .map_err(|why| Failure::data(format!("{}:{why}", path.display())))?,
            None => Seeds::of(range, shard),
        };
        swept.push(scenario.name.clone());
        if listed.is_some() && seeds.count() == 0 {
            continue;
        }
        let first = orders.is_empty();
        let page = page.clone();
        let findings = findings.clone();
        orders.push(Order {
            session,
            args,
            asked,
            // Seeds of a different scenario are compared with that one.
            recorded: recorded.get(&scenario.name).or(recorded.values().next()).cloned(),
            scenario,
            options,
            seeds,
            first,
            page,
            findings,
        });
    }
    if let Some((text, path)) = listed.as_ref().zip(args.seeds_from.as_ref()) {
        let checked = crate::seeds::check_names(text, &swept, &session.library.scenario_names());
        let warning = checked.map_err(|why| Failure::data(format!("{}:{why}", path.display())))?;
        if let Some(why) = warning {
            err(&format!("warning: skipping {}:{why}\n", path.display()));
        }
        if orders.is_empty() {
            err(&format!("{}: no seed to run\n", path.display()));
            return lock(&findings).write().map(|()| exit::OK);
        }
    }
    let interrupt = Interrupt::listen()?;
    let mut codes = Vec::new();
    for order in &orders {
        match order.run(&interrupt)? {
            exit::INTERRUPTED => return Ok(exit::INTERRUPTED),
            code => codes.push(code),
        }
    }
    if args.scenario == ALL && args.format == Format::Human {
        let failed = codes.iter().filter(|c| **c != exit::OK).count();
        out(&format!("{failed} of {} scenarios failed\n", codes.len()));
    }
    Ok(worst(codes))
}

/// Where a sweep is kept that nobody gave another place.
pub fn folder(session: &Session, leaf: &str) -> PathBuf {
    session.state("sweeps").join(leaf)
}

/// From where branches are run, how many, and whether coverage is counted, as arguments.
fn exploring(options: &Options) -> Vec<String> {
    let covers = (options.trace == trace(true)).then(|| "--coverage".to_string());
    let branches = |(word, branches): &(String, u64)| {
        ["--branch-at", word, "--branches", &branches.to_string()].map(str::to_string)
    };
    options.explore.iter().flat_map(branches).chain(covers).collect()
}

/// From where branches are run, and how many: a `sometimes` of the scenario.
pub fn explored(
    args: &Sweep,
    scenario: &Scenario,
    session: &Session,
) -> Result<Option<(String, u64)>, Failure> {
    let Some(word) = &args.branch_at else { return Ok(None) };
    let is_sometimes = |word: &str| {
        session.registry.check(word).is_some_and(|known| known.claim == Property::Sometimes)
    };
    let words = scenario.checks.iter().map(|c| c.word.as_str()).filter(|w| is_sometimes(w));
    known(word, words, &format!("{} has no `sometimes`", scenario.name))?;
    Ok(Some((word.clone(), args.branches)))
}

impl Order<'_> {
    fn run(&self, interrupt: &Interrupt) -> Result<i32, Failure> {
        let board = Arc::new(Mutex::new(self.board()?));
        let for_last = board.clone();
        interrupt.last_words(move || {
            let mut board = lock(&for_last);
            board.finish(exit::INTERRUPTED);
            std::process::exit(exit::INTERRUPTED);
        });
        let fleet = Fleet {
            launch: self.launch(),
            jobs: jobs(self.args.runner.jobs),
            stop: interrupt.stop(),
        };
        let done = lock(&board).ready.keys().copied().collect();
        let name = &self.scenario.name;
        let tasks = SeedTasks::new(name, self.seeds.clone(), done, self.until());
        fleet.run(&tasks, &mut |news| {
            let mut board = lock(&board);
            if let Err(failure) = board.hear(news) {
                board.trouble.get_or_insert(failure);
            }
            if board.trouble.is_some() || board.is_misconfigured {
                interrupt.stop().store(true, Ordering::SeqCst);
            }
        });
        let trouble = lock(&board).trouble.take();
        if let Some(failure) = trouble {
            return Err(lock(&board).give_up(failure));
        }
        if lock(&board).is_misconfigured {
            // It was no signal that stopped the workers. One that came meanwhile ends the process by itself.
            interrupt.stop().store(false, Ordering::SeqCst);
        }
        let interrupted = interrupt.came();
        let mut board = lock(&board);
        if interrupted {
            board.finish(exit::INTERRUPTED);
            return Ok(exit::INTERRUPTED);
        }
        board.tell(u64::MAX);
        board.tally.cut_short = !board.is_misconfigured && board.tally.seeds < self.seeds.count();
        board.tally.partial |= board.is_misconfigured;
        if let Err(failure) = board.ledger.tidy() {
            return Err(board.give_up(failure));
        }
        let code = board.code();
        let code = board.finish(code);
        let failure = board.tally.failures.iter().find(|failed| failed.has_story());
        let seed = failure.map(|failed| failed.seed);
        drop(board);
        if let Some(seed) = seed.filter(|_| self.args.is_storm && self.args.format == Format::Human)
        {
            out(&crate::run::report(self.session, &self.asked, &self.args.changes, seed)?);
        }
        Ok(code)
    }

    fn board(&self) -> Result<Board, Failure> {
        let (dir, foreign) = self.folder();
        let foreign = match (self.args.runner.resume, self.first) {
            (false, _) => foreign,
            (true, true) => Foreign::Demand,
            // A sweep of all scenarios may have been ended before it came to this one.
            (true, false) => Foreign::Refuse,
        };
        let envelope = self.envelope()?;
        let mut opened = Ledger::open(&dir, &envelope, foreign)?;
        let other = opened.other.and_then(|there| OtherBuild::of(&there, &envelope));
        if opened.damaged > 0 {
            let n = opened.damaged;
            let path = opened.ledger.path.display();
            err(&format!("{path}: {n} damaged lines dropped; their seeds are run again\n"));
        }
        let total = self.seeds.count();
        let mut kept = opened.kept;
        kept.retain(|seed, _| self.seeds.contains(*seed));
        if kept.len() as u64 == total && foreign == Foreign::Replace {
            opened.ledger.clear()?;
            kept.clear();
        }
        if let Some(other) = &other {
            self.whole(&dir, &kept)?;
            err(&other.told(&dir, &self.scenario.name));
        }
        if !kept.is_empty() {
            let path = opened.ledger.path.display();
            err(&format!("{path}: {} of {total} seeds are there already\n", kept.len()));
            if has_programs(&self.scenario) {
                err(
                    "  if a library or a module of the programs has changed since, delete that directory\n",
                );
            }
        }
        // Plans that this build replays say nothing of another one's results.
        let replayed = match other {
            Some(_) => Vec::new(),
            None => kept::replay(self.session, &self.asked, &self.scenario, self.args.keep)?,
        };
        let mut tally = Tally::of(self.seeds.shard.of, self.args.runner.tolerance);
        tally.is_cure = self.session.is_cure(&self.asked, &self.scenario);
        (tally.known, tally.new_only) =
            (lock(&self.findings).known().clone(), self.args.findings.new_only);
        tally.partial = self.seeds.listed.is_some();
        Ok(Board {
            asked: self.asked.clone(),
            replayed,
            other,
            recorded: self.recorded.clone(),
            program: self.session.registry.program(),
            scenario: self.scenario.clone(),
            args: Arc::new(self.args.clone()),
            seeds: self.seeds.clone(),
            progress: Progress::new(&self.scenario.name, total - kept.len() as u64),
            ready: kept,
            next: self.seeds.range.start,
            fresh: 0,
            ledger: opened.ledger,
            tally,
            notes: Vec::new(),
            begun: Instant::now(),
            is_misconfigured: false,
            trouble: None,
            page: self.page.clone(),
            findings: self.findings.clone(),
        })
    }

    /// Refuses results of another build that lack seeds, and says how to go on.
    fn whole(&self, dir: &Path, kept: &Lines) -> Result<(), Failure> {
        let Seeds { range, shard, .. } = &self.seeds;
        let mut all = std::iter::successors(self.seeds.next(0), |seed| self.seeds.next(seed + 1));
        let Some(first) = all.find(|seed| !kept.contains_key(seed)) else { return Ok(()) };
        let program = self.session.registry.program();
        let asked = quoted(&self.asked);
        let place = dir.display().to_string();
        let [from, merged, rest] =
            ["", "-merged", "-rest"].map(|end| quoted(&(place.clone() + end)));
        let mut typed = self.args.changes.typed();
        exploring(&self.options).iter().for_each(|word| typed.push_str(&format!(" {word}")));
        if shard.of > 1 {
            typed.push_str(&format!(" --shard {shard}"));
        }
        Err(Failure::data(format!(
            "{place}: holds {} of {} seeds, by another build of this program, which are not mixed with new \
             ones\n  to sum them up as they are:  {program} merge {from} --out {merged}\n  to run the \
             others:          {program} sweep {asked} --seeds {first}..{}{typed} --out {rest}",
            kept.len(),
            self.seeds.count(),
            range.end
        )))
    }

    /// What results depend on, and what was asked for.
    fn envelope(&self) -> Result<Value, Failure> {
        let mut envelope = envelope(&self.scenario, &self.options)?;
        let Seeds { range, shard, .. } = &self.seeds;
        let mut arguments = self.args.changes.arguments();
        arguments.extend(exploring(&self.options));
        envelope["sweep"] = json!({
            "asked": self.asked,
            "arguments": arguments,
            "seeds": format!("{}..{}", range.start, range.end),
            "shard": shard.to_string(),
        });
        if let Some(listed) = &self.seeds.listed {
            envelope["listed"] = json!(sum(format!("{listed:?}").as_bytes()));
        }
        Ok(envelope)
    }

    fn folder(&self) -> (PathBuf, Foreign) {
        let name = &self.scenario.name;
        match &self.args.runner.out {
            Some(dir) if self.args.scenario == ALL => (dir.join(name), Foreign::Refuse),
            Some(dir) => (dir.clone(), Foreign::Refuse),
            None => {
                let mut typed = self.args.changes.typed();
                for word in exploring(&self.options) {
                    typed.push_str(&format!(" {word}"));
                }
                typed.extend(self.seeds.listed.iter().map(|listed| format!("{listed:?}")));
                let changed = if typed.is_empty() { String::new() } else { sum(typed.as_bytes()) };
                let Seeds { range, shard, .. } = &self.seeds;
                let mut leaf = format!("{name}-{}-{}", range.start, range.end);
                if shard.of > 1 {
                    leaf.push_str(&format!("-{}of{}", shard.number, shard.of));
                }
                let leaf = format!("{leaf}-{changed}");
                let leaf = leaf.trim_end_matches('-');
                (folder(self.session, leaf), Foreign::Replace)
            }
        }
    }

    fn launch(&self) -> Launch {
        let memory = format!("{}B", self.args.runner.memory.0);
        let mut arguments = vec!["worker".to_string(), self.asked.clone()];
        arguments.extend(["--memory".to_string(), memory]);
        arguments.extend(exploring(&self.options));
        arguments.extend(self.args.changes.arguments());
        let contents = contents(&self.scenario, &self.options);
        let usual = if has_programs(&self.scenario) { PROGRAM_TIMEOUT } else { SEED_TIMEOUT };
        Launch { arguments, contents, patience: self.args.runner.patience.unwrap_or(usual) }
    }

    fn until(&self) -> Option<Instant> {
        let bounded = self.args.ci
            || (self.args.scenario == ALL
                && self.args.seeds.is_none()
                && self.seeds.listed.is_none());
        bounded.then(|| Instant::now() + Duration::from_secs(self.scenario.ci.seconds))
    }
}
