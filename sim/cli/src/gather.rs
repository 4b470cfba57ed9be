//! Runs of several scenarios, each under a few seeds, for whoever wants their measures and not a sweep's
//! ledger: `reproduce` and its sensitivity, and `update-results`. Seeds run in the worker processes that
//! sweeps use (`fleet`), so what one of them does to its process costs that seed; one of twenty runs twice
//! and must be the same. What this program has found already, in a scenario's sweep for CI, is not run again.
//!
//! Left out: resuming. A batch takes minutes at most, and what was half done is worth nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kernel::claims::accept::Spread;
use kernel::history::Trace;
use kernel::scenario::Scenario;
use serde_json::Value;

use crate::args::Changes;
use crate::fleet::{Fleet, News, locked};
use crate::interrupt::Interrupt;
use crate::ledger::{self, contents};
use crate::process::Launch;
use crate::progress::{Progress, meanwhile};
use crate::session::{Failure, Session};
use crate::sweep::{self, SeedTasks, Spent};
use crate::tally::Tally;
use crate::terminal::err;

/// Memory that a worker process may hold.
const MEMORY: &str = "4GiB";
/// Wall time after which a seed without a result is taken to hang. The heaviest take a minute, and what
/// becomes of them goes into pages that must not depend on the machine's speed.
const PATIENCE: Duration = Duration::from_secs(600);

/// What to run.
pub struct Order {
    /// As it is typed: a name or a path.
    pub asked: String,
    /// With the settings below.
    pub scenario: Arc<Scenario>,
    /// Values in place of the scenario's own.
    pub sets: Vec<(String, String)>,
    /// Half-open.
    pub seeds: Range<u64>,
}

impl Order {
    /// A scenario under some seeds.
    pub fn new(
        session: &Session,
        asked: &str,
        sets: Vec<(String, String)>,
        seeds: Range<u64>,
    ) -> Result<Order, Failure> {
        let scenario = session.scenario(asked, &sets)?;
        Ok(Order { asked: asked.to_string(), scenario, sets, seeds })
    }
}

/// What a scenario's seeds came to.
#[derive(Default)]
pub struct Runs {
    /// Their lines by seed.
    pub lines: BTreeMap<u64, Value>,
    /// Their sum.
    pub tally: Tally,
    /// What they cost.
    pub spent: Spent,
}

/// A measure over seeds.
pub enum Measured {
    /// All of them have it: in this unit.
    All(Spread, String),
    /// Only so many of so many have it.
    Some(usize, usize),
}

impl Runs {
    /// A measure over the seeds of a range.
    pub fn measure(&self, name: &str, seeds: &Range<u64>) -> Measured {
        let lines: Vec<&Value> = self.lines.range(seeds.clone()).map(|(_, line)| line).collect();
        let values: Vec<f64> =
            lines.iter().filter_map(|line| line["measures"][name].as_f64()).collect();
        let unit = lines.iter().find_map(|line| line["units"][name].as_str()).unwrap_or_default();
        let some = values.len();
        let all = lines.len();
        match Spread::of(values) {
            Some(spread) if some == all => Measured::All(spread, unit.to_string()),
            _ => Measured::Some(some, all),
        }
    }

    /// The kinds of work that some seed charged, in order.
    pub fn charged(&self) -> Vec<String> {
        let kinds = self.lines.values().filter_map(|line| line["charged"].as_array()).flatten();
        let mut kinds: Vec<String> =
            kinds.filter_map(|kind| kind.as_str().map(str::to_string)).collect();
        kinds.sort();
        kinds.dedup();
        kinds
    }
}

/// An order and what is known before it runs.
struct Ready<'a> {
    order: &'a Order,
    launch: Launch,
    /// What was found already.
    lines: BTreeMap<u64, Value>,
}

/// How far all orders are together.
struct Told {
    progress: Progress,
    done: u64,
    failed: u64,
}

/// Runs all orders on that many worker processes: one after the other, and side by side if they have fewer
/// seeds than there are workers. `None` if a signal came.
pub fn gather(
    session: &Session,
    name: &str,
    orders: &[Order],
    jobs: usize,
    interrupt: &Interrupt,
) -> Result<Option<Vec<Runs>>, Failure> {
    let mut ready = Vec::new();
    for order in orders {
        let launch = launch(session, order)?;
        let lines = found(session, order)?;
        ready.push(Ready { order, launch, lines });
    }
    let seeds = |o: &Order| o.seeds.end - o.seeds.start;
    let total = orders.iter().map(seeds).sum();
    let most = orders.iter().map(seeds).max();
    let workers = usize::try_from(most.unwrap_or_default()).unwrap_or(jobs).clamp(1, jobs.max(1));
    let progress = Progress::runs(name, total);
    let told = Mutex::new(Told { progress, done: 0, failed: 0 });
    let stop = interrupt.stop();
    let queue = Mutex::new(ready.into_iter().enumerate());
    let lane = || {
        let mut all = Vec::new();
        while !stop.load(Ordering::SeqCst) {
            let Some((place, ready)) = locked(&queue).next() else { break };
            all.push((place, ready.run(workers, &told, stop)));
        }
        all
    };
    let work = || {
        std::thread::scope(|scope| {
            let lanes: Vec<_> = (0..(jobs / workers).max(1)).map(|_| scope.spawn(lane)).collect();
            lanes.into_iter().flat_map(|lane| lane.join().expect("a lane ends")).collect()
        })
    };
    // One run may take minutes, so the line does not wait for the next to end.
    let mut all: Vec<(usize, Result<Runs, Failure>)> = meanwhile(|| locked(&told).tell(), work);
    locked(&told).progress.clear();
    all.sort_by_key(|(place, _)| *place);
    let all: Vec<Runs> = all.into_iter().map(|(_, runs)| runs).collect::<Result<_, _>>()?;
    Ok((!stop.load(Ordering::SeqCst)).then_some(all))
}

impl Ready<'_> {
    /// What it comes to; of no use if `stop` is set. Trouble sets it.
    fn run(self, jobs: usize, told: &Mutex<Told>, stop: &AtomicBool) -> Result<Runs, Failure> {
        let Ready { order, launch, lines } = self;
        let fleet = Fleet { launch, jobs, stop };
        let mut runs = Runs { lines, ..Runs::default() };
        let mut trouble = None;
        let there: BTreeSet<u64> = runs.lines.keys().copied().collect();
        locked(told).done += there.len() as u64;
        let name = &order.scenario.name;
        let seeds = order.seeds.clone().into();
        let tasks = SeedTasks::new(name, seeds, there, None);
        fleet.run(&tasks, &mut |news| match news {
            News::Result((seed, line)) => {
                runs.lines.insert(seed, line);
                locked(told).done += 1;
            }
            News::Note(note) => {
                locked(told).progress.clear();
                err(&note);
            }
            News::Trouble(failure) => {
                trouble.get_or_insert(failure);
                stop.store(true, Ordering::SeqCst);
            }
        });
        runs.spent = *locked(&tasks.spent);
        runs.lines.values().for_each(|line| runs.tally.add(line));
        locked(told).failed += runs.tally.failed;
        trouble.map_or(Ok(runs), Err)
    }
}

impl Told {
    fn tell(&mut self) {
        self.progress.tick(self.done, self.failed);
    }
}

/// What the sweep of the scenario for CI has found of an order.
fn found(session: &Session, order: &Order) -> Result<BTreeMap<u64, Value>, Failure> {
    let Order { scenario, sets, seeds, .. } = order;
    let folder = sweep::folder(session, &format!("{}-0-{}", scenario.name, scenario.ci.seeds));
    if !sets.is_empty() || !folder.is_dir() {
        return Ok(BTreeMap::new());
    }
    let options = session.options(scenario, Some(0), &Changes::default(), Trace::Off)?;
    let (of, lines, _) = ledger::look(&folder)?;
    if !ledger::alike(&of, &ledger::envelope(scenario, &options)?) {
        return Ok(BTreeMap::new());
    }
    let lines = lines.range(seeds.clone());
    Ok(lines.filter_map(|(seed, line)| Some((*seed, serde_json::from_str(line).ok()?))).collect())
}

fn launch(session: &Session, order: &Order) -> Result<Launch, Failure> {
    let changes = Changes { sets: order.sets.clone(), ..Changes::default() };
    let options = session.options(&order.scenario, Some(0), &changes, Trace::Off)?;
    let fixed = ["worker", &order.asked, "--memory", MEMORY];
    let mut arguments: Vec<String> = fixed.iter().map(|a| (*a).to_string()).collect();
    arguments.extend(changes.arguments());
    let contents = contents(&order.scenario, &options);
    Ok(Launch { arguments, contents, patience: PATIENCE })
}
