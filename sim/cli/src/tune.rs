//! `tune`: which heartbeat and election time-out hold on somebody's machines. Settings *hold* if neither the
//! machine's own tails nor any of some troubles (`trouble`) cost the leader in any seed; of those that hold,
//! the ones with the shortest time without a leader after a crash are recommended. A case becomes ordinary
//! scenarios and studies in a folder (`case`, `trial`), `search` decides which cells they have, and `page`
//! speaks in the words of one of the `systems`.
//!
//! It goes in rounds of more and more seeds, until its time is over; the last whole round is the answer. That
//! depends on its seeds alone, which the page names. Runs are kept, so typed again it gets further.
//!
//! Left out: snapshots and all else that a node does besides writing; `study --vary` asks about those.

mod case;
mod page;
mod search;
pub mod systems;
mod trial;
mod trouble;

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use kernel::outcome::exit;

use crate::args::{Format, seeds, setting};
use crate::machine::MachineArgs;
use crate::machine::load::{Load, has_node, time_within};
use kernel::error::Error;
use kernel::files::writable;
use kernel::hash::short_hash;
use kernel::result_store::lock;
use kernel::session::Session;
use report::interrupt::Interrupt;
use report::progress::{Progress, meanwhile};
use report::terminal::{Paint, err, out};

use case::Case;
use page::Page;
use search::Answer;
use systems::{System, Timing};
use trial::{Bench, Halt};
use trouble::Trouble;

/// Seeds of each round.
const ROUNDS: [u64; 4] = [8, 32, 64, 100];

/// `tune`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Without --profile the machine is ssd_lan. Exit code 5: no settings hold.")]
pub struct Args {
    #[command(flatten)]
    pub machine: MachineArgs,
    #[command(flatten)]
    pub load: Load,
    /// In whose settings to speak: store (ours), etcd, consul, nomad, kraft, tikv.
    #[arg(long = "for", value_name = "SYSTEM", default_value = "store", value_parser = systems::named)]
    pub system: &'static System,
    /// Today's settings: `heartbeat=100ms,election=1s`, or the system's own [default: its defaults].
    #[arg(long, value_name = "KEY=VALUE,...", value_parser = setting, value_delimiter = ',')]
    #[arg(allow_hyphen_values = true)]
    pub now: Vec<(String, String)>,
    /// What the leader is to live through: `disk_stall 1s`, `pause 500ms 4/month`, `link_slow 2s adds=300ms`.
    #[arg(long, value_name = "FAULT TIME", value_parser = Trouble::parse)]
    pub survive: Vec<Trouble>,
    /// Refine the answer for so long, 1s to 1h; a first one is waited for.
    #[arg(long, value_name = "TIME", default_value = "55s", value_parser = time_within::<1_000, 3_600_000>)]
    pub time: Duration,
    /// Exactly these seeds, however long they take: the same page every time.
    #[arg(long, value_name = "A..B", value_parser = seeds, conflicts_with = "time")]
    pub seeds: Option<Range<u64>>,
    /// Worker processes [default: one for each core].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub jobs: Option<u16>,
    /// Where each question gets a folder [default: below target/, or ~/.local/state/wavetank].
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Write the answer as a page to look at: one file that needs no network.
    #[arg(long, value_name = "FILE.html")]
    pub report: Option<PathBuf>,
    /// For people or machines.
    #[arg(long, value_enum, default_value = "human")]
    pub format: Format,
}

/// Searches, and prints what it came to.
pub fn tune(session: &Session, args: &Args) -> Result<i32, Error> {
    has_node(session)?;
    args.report.as_deref().map_or(Ok(()), |path| writable(path, "html"))?;
    let today = args.system.today(&args.now)?;
    let machine = args.machine.constants(session)?;
    let case =
        Case { system: args.system, machine, load: args.load, survive: args.survive.clone() };
    case.check().map_err(Error::usage)?;
    if args.seeds.as_ref().is_some_and(|seeds| seeds.end - seeds.start > 100_000) {
        return Err(Error::usage("--seeds: 100000 at most"));
    }
    // Today's settings are one more cell: runs that were kept under others still count.
    let files = short_hash(format!("{:?}", case.files()).as_bytes());
    let name = format!("{}-{}", args.system.word, &files[..8]);
    let dir = args.out.clone().unwrap_or_else(|| session.state("tune")).join(name);
    std::fs::create_dir_all(&dir).map_err(|why| Error::io(&dir, &why))?;
    let _alone = lock(&dir)?;
    let interrupt = Interrupt::listen()?;
    interrupt.farewell("interrupted; type it again to go on\n");
    err(&format!("{}\n", args.machine.about(&case.machine.hardware)));
    let latest = refine(session, args, (&case, today), &dir, &interrupt)?;
    let interrupted = interrupt.came();
    if interrupted {
        err("interrupted; type it again to go on\n");
    }
    let Some(answer) = &latest else { return Ok(exit::INTERRUPTED) };
    let page = Page { args, case: &case, answer, dir: &dir, program: session.registry.program() };
    if let Some(path) = &args.report {
        page.layout().write(path)?;
    }
    out(&match args.format {
        Format::Human => page.layout().text(Paint::stdout()),
        Format::Json => format!("{}\n", page.json()),
    });
    Ok(match answer.best() {
        _ if interrupted => exit::INTERRUPTED,
        Some(_) => exit::OK,
        None => exit::NOT_SHOWN,
    })
}

/// Round after round; the answer of the last one that came to its end.
fn refine(
    session: &Session,
    args: &Args,
    (case, today): (&Case, Timing),
    dir: &Path,
    interrupt: &Interrupt,
) -> Result<Option<Answer>, Error> {
    let rounds =
        args.seeds.clone().map_or_else(|| ROUNDS.map(|n| 0..n).to_vec(), |seeds| vec![seeds]);
    let begun = Instant::now();
    let stop = AtomicBool::new(false);
    let mut latest = None;
    let mut progress =
        Progress::new("tune", if args.seeds.is_some() { 0 } else { args.time.as_secs() });
    for seeds in rounds {
        let answered = latest.is_some();
        let over =
            || interrupt.stop().load(Ordering::SeqCst) || (answered && begun.elapsed() > args.time);
        if over() {
            break;
        }
        let bench = Bench { session, dir: dir.to_path_buf(), seeds, jobs: args.jobs, stop: &stop };
        let watch = || {
            progress.waits();
            stop.fetch_or(over(), Ordering::SeqCst);
        };
        let round = meanwhile(watch, || search::answer(&bench, case, today));
        progress.clear();
        match round {
            Ok(answer) => {
                err(&format!(
                    "{:>3} s  {}\n",
                    begun.elapsed().as_secs(),
                    page::line(case, &answer)
                ));
                latest = Some(answer);
            }
            Err(Halt::Stopped) => break,
            Err(Halt::Failed(failure)) => return Err(failure),
        }
    }
    Ok(latest)
}
