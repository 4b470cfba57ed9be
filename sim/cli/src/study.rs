//! `study NAME`: every cell of a study under the same seeds, in worker processes (`fleet`), and what follows
//! from them: a table with intervals, the Pareto front, a recommendation, a map. Finished runs are kept in
//! the study's folder (`kept_runs`), so a study that was interrupted is typed again and goes on, and prints
//! then what an undisturbed one prints, byte for byte. A study that is complete prints at once; `--fresh`
//! runs it anew.
//!
//! In JSON one object: `{study, scenario, seeds, sets: {name: value}, units: {name: unit}, cells:
//! [{params: {}, seeds, measures: {name: {mean, p10, p50, p90, p99, p999, max, ci: [low, high]}}}],
//! failed, broken, front, recommended, turns}`, where `sets` is what was typed, `failed` (runs), `broken`
//! (constraints) and `front` go by cell, `recommended` has `{group, cell, text}`, and a column is missing
//! from a cell in which no seed measured it. As CSV one line for each cell and column, without figures
//! where it was not measured. Times are in ms, sizes in bytes.
//!
//! `--update-results` writes `results/studies/NAME.txt`, and `.svg` if there is a map, of a study as its file
//! has it. The page names the hash of its inputs: scenario, values, seeds, columns and the study's own file.
//! The command `update-results` runs studies that say `blessed = true`, and for the others compares that hash
//! without running them. So a change of code alone leaves a long study's page as it is, until somebody runs
//! it again.
//!
//! Runs that a violation of safety, a panic, a limit or their process's death cut short are left out of the
//! numbers and decide the exit code. What is not shown, not recovered in time or vacuous is a finding.

mod asked;
pub mod gauge;
mod keep;
mod kept_runs;
mod page;
mod question;
mod tasks;

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use clap::ValueEnum;
use host::unit::Size;
use kernel::outcome::exit;
use kernel::study::advice::{Cell, Table};

use crate::args::{seeds, size};
use crate::machine::MachineArgs;
use kernel::error::{Error, worst};
use kernel::files::{writable, write_atomically};
use kernel::parallel::jobs;
use kernel::result_store::Foreign;
use kernel::session::Session;
use kernel::worker::Launch;
use kernel::worker::{Fleet, News};
use report::interrupt::Interrupt;
use report::progress::Progress;
use report::terminal::{Paint, err, out};
use report::text::grouped;

use asked::Asked;
pub use keep::update_results;
use kept_runs::{Opened, Row, Store};
use page::Page;
pub use page::interval;
use question::Question;
use tasks::Task;

/// Seeds of a task at most.
const CHUNK_MAX: u64 = 50;
/// Tasks that a process should find at least, so that all of them end at about the same time.
const TASKS_EACH: u64 = 8;

/// What makes a study another than its file says.
const TYPED: [&str; 10] = [
    "sets", "seeds", "format", "scenario", "vary", "measures", "profile", "rtt", "fsync", "report",
];

/// `study`.
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    pub question: Question,
    #[command(flatten)]
    pub machine: MachineArgs,
    /// Every cell runs from A up to but not including B [default: those of the study].
    #[arg(long, value_name = "A..B", value_parser = seeds)]
    pub seeds: Option<Range<u64>>,
    /// Worker processes [default: one for each core].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub jobs: Option<u16>,
    /// Where runs are kept, and gone on with [default: below target/, or ~/.local/state/wavetank].
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Throw away the runs that are kept.
    #[arg(long)]
    pub fresh: bool,
    /// Write the result to results/studies.
    #[arg(long, alias = "bless", conflicts_with_all = TYPED)]
    pub update_results: bool,
    /// Memory that a worker process may hold; a seed that needs more is lost.
    #[arg(long, value_name = "SIZE", value_parser = size, default_value = "4GiB")]
    pub memory: Size,
    /// Wall time after which a seed without a result is ended.
    #[arg(long, hide = true, value_parser = host::unit::parse_duration, default_value = "60s")]
    pub patience: Duration,
    /// For people, for machines, or for a spreadsheet.
    #[arg(long, value_enum, default_value = "human")]
    pub format: Form,
    /// Write front, heat map and table as a page to look at: one file that needs no network.
    #[arg(long, value_name = "FILE.html")]
    pub report: Option<PathBuf>,
}

impl Args {
    /// A study as its file has it.
    fn of(name: &str) -> Args {
        Args {
            question: Question::of(name),
            machine: MachineArgs::default(),
            seeds: None,
            jobs: None,
            out: None,
            fresh: false,
            update_results: false,
            memory: Size(4 << 30),
            patience: Duration::from_secs(60),
            format: Form::Human,
            report: None,
        }
    }
}

/// For whom the output is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Form {
    /// For people.
    Human,
    /// For machines: one JSON object.
    Json,
    /// For a spreadsheet: one line for each cell and column.
    Csv,
}

/// A study that is under way.
struct Order {
    asked: Asked,
    /// The hash of each cell's inputs.
    keys: Vec<String>,
    seeds: Range<u64>,
    launch: Launch,
    jobs: usize,
    dir: PathBuf,
    /// Whether somebody named the folder.
    named: bool,
    fresh: bool,
    /// Whether it is said what was kept, how far the rest is, and how long it took.
    tells: bool,
    /// How this program is called.
    program: &'static str,
}

/// What a study came to.
pub struct Finished {
    asked: Asked,
    seeds: Range<u64>,
    /// What each seed of each cell measured.
    pub table: Table,
    /// Runs by cell that are no clean pass.
    pub failed: Vec<u64>,
    /// The kinds of those runs, in the order of their first.
    failures: Vec<Failed>,
    /// How this program is called.
    program: &'static str,
    /// The worst that befell a run, as an exit code.
    pub code: i32,
    dir: PathBuf,
}

/// Runs that failed alike.
struct Failed {
    /// The class of failure, or the verdict where there is none.
    kind: String,
    /// How many.
    runs: u64,
    /// Cell and seed of the first.
    first: (usize, u64),
}

/// Runs a study and prints what it came to.
pub fn study(session: &Session, args: &Args) -> Result<i32, Error> {
    if args.update_results {
        return keep::renew(session, args);
    }
    args.report.as_deref().map_or(Ok(()), |path| writable(path, "html"))?;
    let order = Order::new(session, args)?;
    let interrupt = Interrupt::listen()?;
    let path = order.dir.join("results.jsonl");
    interrupt.last_words(move || {
        err(&format!("interrupted; {}: type it again to go on\n", path.display()));
        std::process::exit(exit::INTERRUPTED);
    });
    let Some(finished) = order.run(interrupt.stop())? else {
        if interrupt.came() {
            err("interrupted; type it again to go on\n");
        }
        return Ok(exit::INTERRUPTED);
    };
    let page = Page::new(&finished);
    for (column, svg) in page.maps() {
        let path = finished.dir.join(picture("map", column));
        write_atomically(&path, &svg)?;
        err(&format!("map: {}\n", path.display()));
    }
    if let Some(path) = &args.report {
        page.layout().write(path)?;
    }
    out(&match args.format {
        Form::Human => page.human(Paint::stdout()),
        Form::Json => format!("{}\n", page.json()),
        Form::Csv => page.csv(),
    });
    Ok(finished.code)
}

/// Runs a study that another command has written, without a word; its runs are kept beside its file. `None`
/// if it was stopped.
pub fn answer(
    session: &Session,
    file: &Path,
    jobs: Option<u16>,
    stop: &AtomicBool,
) -> Result<Option<Finished>, Error> {
    let args = Args { jobs, ..Args::of(&file.display().to_string()) };
    let order = Order::new(session, &args)?;
    Order { dir: file.with_extension(""), tells: false, ..order }.run(stop)
}

/// The file of a heat map; a study with several names the columns of all but the first.
fn picture(name: &str, column: Option<&str>) -> String {
    column.map_or_else(|| format!("{name}.svg"), |column| format!("{name}.{column}.svg"))
}

impl Order {
    fn new(session: &Session, args: &Args) -> Result<Order, Error> {
        let question = args.question.on(session, &args.machine)?;
        let asked = Asked::new(session, &question)?;
        let keys = asked.keys(session)?;
        let gauge = ["gauge".to_string(), format!("--memory={}B", args.memory.0)];
        let arguments = gauge.into_iter().chain(question.arguments()).collect();
        let contents = asked.study.name.clone();
        let default = session.state("studies").join(&asked.study.name);
        Ok(Order {
            keys,
            seeds: args.seeds.clone().unwrap_or(asked.study.seeds.clone()),
            launch: Launch::new(session, arguments, contents, args.patience),
            jobs: jobs(args.jobs),
            dir: args.out.clone().unwrap_or(default),
            named: args.out.is_some(),
            fresh: args.fresh,
            tells: true,
            program: session.registry.program(),
            asked,
        })
    }

    /// Runs what is missing. `None` if it was stopped.
    fn run(self, stop: &AtomicBool) -> Result<Option<Finished>, Error> {
        // A folder that somebody named holds what somebody may want, unless told otherwise.
        let keep = self.named && !self.fresh;
        let foreign = if keep { Foreign::Refuse } else { Foreign::Replace };
        let Opened { mut store, damaged, foreign } = Store::open(&self.dir, foreign)?;
        if foreign > 0 {
            let path = store.ledger.path.display();
            let runs = grouped(foreign as u64);
            self.tell(&format!("{path}: {runs} older runs of another build dropped\n"));
        }
        if damaged > 0 {
            let path = store.ledger.path.display();
            err(&format!("{path}: {damaged} damaged lines dropped; their seeds are run again\n"));
        }
        if self.fresh {
            store.clear()?;
        }
        let tasks = self.tasks(&store);
        let missing: u64 = tasks.iter().map(|t| t.seeds.end - t.seeds.start).sum();
        let all = self.wanted().len() as u64 * (self.seeds.end - self.seeds.start);
        if missing < all {
            let there = grouped(all - missing);
            let all = grouped(all);
            let path = store.ledger.path.display();
            self.tell(&format!("{path}: {there} of {all} runs are there already\n"));
        }
        let begun = Instant::now();
        let trouble = self.fill(&mut store, tasks, missing, stop);
        store.tidy()?;
        if let Some(failure) = trouble {
            return Err(failure);
        }
        if stop.load(Ordering::SeqCst) {
            return Ok(None);
        }
        let seconds = begun.elapsed().as_secs_f64().max(1e-3);
        let cells = self.keys.len();
        let seeds = self.seeds.end - self.seeds.start;
        let rate = missing as f64 / seconds;
        self.tell(&format!(
            "{}: {cells} cells x {seeds} seeds; {} runs in {seconds:.1} s: {rate:.1} runs/s, {:.2} cells/s\n",
            self.asked.study.name,
            grouped(missing),
            rate / seeds as f64
        ));
        let finished = self.finish(&store);
        match finished.table.mismatch(&finished.asked.study) {
            Some(why) => Err(Error::data(format!("{}: {why}", finished.asked.study.name))),
            None => Ok(Some(finished)),
        }
    }

    fn tell(&self, text: &str) {
        if self.tells {
            err(text);
        }
    }

    /// The cells, but each hash once: cells may be the same but for their names.
    fn wanted(&self) -> Vec<usize> {
        let mut seen = BTreeSet::new();
        (0..self.keys.len()).filter(|i| seen.insert(&self.keys[*i])).collect()
    }

    fn tasks(&self, store: &Store) -> VecDeque<Task> {
        let seeds = self.seeds.end - self.seeds.start;
        let cells = self.wanted();
        let fair = seeds * cells.len() as u64 / (self.jobs as u64 * TASKS_EACH);
        let chunk = fair.clamp(1, CHUNK_MAX);
        let mut tasks: VecDeque<Task> = VecDeque::new();
        for cell in cells {
            let key = &self.keys[cell];
            for seed in self.seeds.clone().filter(|s| store.row(key, *s).is_none()) {
                let fits = |t: &&mut Task| {
                    t.cell == cell && t.seeds.end == seed && seed - t.seeds.start < chunk
                };
                match tasks.back_mut().filter(fits) {
                    Some(task) => task.seeds.end = seed + 1,
                    None => {
                        let key = key.clone();
                        let seeds = seed..seed + 1;
                        tasks.push_back(Task { cell, key, seeds });
                    }
                }
            }
        }
        tasks
    }

    fn fill(
        &self,
        store: &mut Store,
        tasks: VecDeque<Task>,
        missing: u64,
        stop: &AtomicBool,
    ) -> Option<Error> {
        let name = &self.asked.study.name;
        let seeds = self.seeds.end - self.seeds.start;
        let mut progress = Progress::runs(name, missing);
        let mut done = 0;
        let mut failed = 0;
        let begun = Instant::now();
        let mut trouble = None;
        let fleet = Fleet {
            launch: self.launch.clone(),
            jobs: self.jobs,
            stop: &|| stop.load(Ordering::Relaxed),
        };
        fleet.run(&self::tasks::Queue(Mutex::new(tasks)), &mut |news| {
            let failure = match news {
                News::Result(row) => {
                    (done, failed) = (done + 1, failed + u64::from(!row.whole()));
                    store.append(row).err()
                }
                News::Note(note) => {
                    progress.clear();
                    err(&note);
                    None
                }
                News::Trouble(failure) => Some(failure),
            };
            if let Some(failure) = failure {
                trouble.get_or_insert(failure);
                stop.store(true, Ordering::SeqCst);
            }
            let pace = done as f64 / seeds as f64 / begun.elapsed().as_secs_f64().max(1e-3);
            progress.rename(format!("{name}  {pace:.2} cells/s"));
            if self.tells {
                progress.tick(done, failed);
            }
        });
        progress.clear();
        trouble
    }

    fn finish(self, store: &Store) -> Finished {
        let study = &self.asked.study;
        let mut table = Table::default();
        let mut failed = Vec::new();
        let mut codes = BTreeSet::new();
        let mut failures: Vec<Failed> = Vec::new();
        table.units = vec![None; study.columns.len()];
        for (cell, (key, params)) in self.keys.iter().zip(&self.asked.cells).enumerate() {
            let mut values = vec![Vec::new(); study.columns.len()];
            let mut unclean = 0;
            for seed in self.seeds.clone() {
                let row = store.row(key, seed);
                let whole = row.filter(|row| row.whole());
                if let Some(kind) = row.and_then(Row::failure) {
                    unclean += 1;
                    match failures.iter_mut().find(|f| f.kind == kind) {
                        Some(known) => known.runs += 1,
                        None => {
                            let kind = kind.to_string();
                            failures.push(Failed { kind, runs: 1, first: (cell, seed) });
                        }
                    }
                }
                codes.extend(row.filter(|row| !row.whole()).map(|row| row.code()));
                for (i, column) in study.columns.iter().enumerate() {
                    let datum = whole.and_then(|row| Some((row, (*row.data.get(i)?)?)));
                    values[i].push(datum.and_then(|(row, d)| column.number(d, row.load_ns)));
                    table.units[i] = table.units[i].or(datum.map(|(_, (_, unit))| unit));
                }
            }
            table.cells.push(Cell::of(params.clone(), values));
            failed.push(unclean);
        }
        let code = worst(codes);
        let Order { asked, seeds, dir, program, .. } = self;
        Finished { asked, seeds, table, failed, failures, program, code, dir }
    }
}
