//! `compare`: whether the models predict this machine. One scenario is run by real processes (`real`) and in
//! simulation, with the same code of node and clients: steady writes, then `kill -9` of one leader after
//! the other. The simulation knows nothing of the real runs, only what `probe` measures between them. Then
//! syncs are made slower, and then links; what that does is simulated first, from the profile and the size
//! of the change.
//!
//! Members share this machine's disk, so syncs are measured as they will come: from all at once.
//!
//! Left out: members on several machines, and power losses.

mod cores;
mod member;
mod network;
mod page;
mod real;
mod relay;
mod script;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use host::unit::Size;
use kernel::outcome::exit;

use crate::args::{Format, setting};
use crate::machine::MachineArgs;
use crate::machine::constants::Constants;
use crate::machine::load::{Load, has_node, time_within};
use crate::probe::survey::{Plan, Survey};
use crate::probe::{Echo, Scratch, free_addresses};
use crate::tune::systems::{self, System};
use kernel::error::Error;
use kernel::files::{writable, write_atomically};
use kernel::session::Session;
use report::interrupt::Interrupt;
use report::terminal::{Paint, err, out};

pub use member::{MemberArgs, real_member};
use network::Links;
use page::{Both, Page};
pub use real::{RunArgs, real_run};
use script::{Change, Run, Script};

/// What each measuring may write.
const PROBED: Size = Size(320_000_000);

/// `compare`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "It takes about eight minutes, on a machine that does nothing else. Exit code 5: a figure \
                        is off by more than its aim."
)]
pub struct Args {
    /// A folder for the members' logs; nothing stays in it [default: below target/, or ~/.local/state].
    pub dir: Option<PathBuf>,
    /// Predict from this profile, and measure nothing.
    #[arg(long, value_name = "NAME|PATH")]
    pub profile: Option<String>,
    #[command(flatten)]
    pub load: Load,
    /// Set the store up as `tune` does for this system: store, etcd, consul, nomad, kraft, tikv.
    #[arg(long = "for", value_name = "SYSTEM", default_value = "store", value_parser = systems::named)]
    pub system: &'static System,
    /// The members' settings: `heartbeat=100ms,election=1s`, or the system's own [default: its defaults].
    #[arg(long, value_name = "KEY=VALUE,...", value_parser = setting, value_delimiter = ',')]
    #[arg(allow_hyphen_values = true)]
    pub now: Vec<(String, String)>,
    /// Runs each way, 2 to 100.
    #[arg(long, value_name = "N", default_value_t = 5)]
    #[arg(value_parser = clap::value_parser!(u64).range(2..=100))]
    pub runs: u64,
    /// How long each run writes before the first kill, 1s to 10min.
    #[arg(long, value_name = "TIME", default_value = "8s", value_parser = time_within::<1_000, 600_000>)]
    pub steady: Duration,
    /// Leaders that are killed in each run, 1 to 100: with few, split votes decide the figures.
    #[arg(long, value_name = "N", default_value_t = 12)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=100))]
    pub kills: u32,
    /// The first change: each sync takes so much longer, up to 100ms; 0ms leaves it out.
    #[arg(long, value_name = "TIME", default_value = "8ms", value_parser = time_within::<0, 100>)]
    pub slower_syncs: Duration,
    /// The second: each way over a link takes so much longer, up to 90ms; 0ms leaves it out.
    #[arg(long, value_name = "TIME", default_value = "20ms", value_parser = time_within::<0, 90>)]
    pub slower_links: Duration,
    /// What is between real members [default: namespaces where they can be had].
    #[arg(long, value_enum)]
    pub links: Option<Links>,
    /// Write the tables as a page to look at: one file that needs no network.
    #[arg(long, value_name = "FILE.html")]
    pub report: Option<PathBuf>,
    /// For people or machines.
    #[arg(long, value_enum, default_value = "human")]
    pub format: Format,
}

/// A comparison that is under way.
struct Comparison<'a> {
    session: &'a Session,
    args: &'a Args,
    scratch: Scratch,
    script: Script,
    links: Links,
    stop: &'a AtomicBool,
}

/// Runs both ways, and prints them side by side.
pub fn compare(session: &Session, args: &Args) -> Result<i32, Error> {
    has_node(session)?;
    args.report.as_deref().map_or(Ok(()), |path| writable(path, "html"))?;
    let timing = (args.system.ours)(args.system.today(&args.now)?);
    let mut machine = MachineArgs { profile: args.profile.clone(), ..MachineArgs::default() }
        .constants(session)?;
    let links = Links::choose(args.links)?;
    let dir = args.dir.clone().unwrap_or_else(|| session.state("compare"));
    if args.dir.is_none() {
        std::fs::create_dir_all(&dir).map_err(|why| Error::io(&dir, &why))?;
    }
    let script = Script { steady: args.steady, election: timing.election.max, kills: args.kills };
    let load = args.load;
    let logs = load.members * load.rate * load.value.0 * (script.duration().as_secs() + 1);
    let interrupt = Interrupt::listen()?;
    let scratch =
        Scratch::within(&dir, (Size(PROBED.0 + logs), "--value, --rate or --steady"), &interrupt)?;
    // The same clients throughout: enough for the slowest.
    let slowest = Change { syncs: args.slower_syncs, links: args.slower_links }.of(&machine);
    let clients = load.clients(&slowest.hardware);
    write_atomically(
        &scratch.path.join(script::FILE),
        &script.scenario(&load, clients, args.system, timing),
    )?;
    let comparison = Comparison { session, args, scratch, script, links, stop: interrupt.stop() };
    let mut all = Vec::new();
    let ended = comparison.all(&mut machine, &mut all);
    drop(comparison);
    match (interrupt.came(), all.is_empty()) {
        (false, _) => ended?,
        (true, false) => err("interrupted; these are the tables that were done\n"),
        (true, true) => {
            err("interrupted before the first table was done\n");
            return Ok(exit::INTERRUPTED);
        }
    }
    let page =
        Page { args, load: Load { rate: clients.rate, ..load }, timing, links, machine, all };
    if let Some(path) = &args.report {
        page.layout().write(path)?;
    }
    out(&match args.format {
        Format::Human => page.layout().text(Paint::stdout()),
        Format::Json => format!("{}\n", page.json()),
    });
    Ok(match page.missed() {
        _ if interrupt.came() => exit::INTERRUPTED,
        0 => exit::OK,
        _ => exit::NOT_SHOWN,
    })
}

impl Comparison<'_> {
    /// Adds table after table.
    fn all(&self, machine: &mut Constants, all: &mut Vec<Both>) -> Result<(), Error> {
        let args = self.args;
        let none = Change::default();
        let mut changes = vec![
            Change { syncs: args.slower_syncs, ..none },
            Change { links: args.slower_links, ..none },
        ];
        changes.retain(|change| *change != none);
        let runs = (1 + changes.len() as u64) * args.runs;
        let each = (self.script.boot() + self.script.duration()).as_secs() + 1;
        err(&format!("{runs} real runs of {each} s each: {} min\n", (runs * each).div_ceil(60)));
        self.put(machine)?;
        let real = match args.profile {
            Some(_) => self.real_runs(none)?,
            None => self.measuring(machine)?,
        };
        all.push(Both { change: none, real, simulated: self.simulated(machine)? });
        for change in changes {
            let simulated = self.simulated(&change.of(machine))?;
            err(&format!("{}: predicted {}\n", change.about(), page::line(&simulated)));
            all.push(Both { change, real: self.real_runs(change)?, simulated });
        }
        Ok(())
    }

    /// Real runs, with the machine measured before each: what it does changes from minute to minute.
    fn measuring(&self, machine: &mut Constants) -> Result<Vec<Run>, Error> {
        let peers = free_addresses(1).map_err(|why| Error::io(Path::new("loopback"), &why))?;
        let _echo = Echo::at(&peers[0])?;
        let Load { members, value, rate } = self.args.load;
        let plan = Plan {
            scratch: Some(&self.scratch),
            writers: members,
            peers: &peers,
            bytes: PROBED,
            value,
            rate,
        };
        let mut survey = Survey::default();
        let mut real = Vec::new();
        for run in 0..self.args.runs {
            survey.latencies(&plan, self.args.steady / 2, self.stop)?;
            real.push(self.real_run(Change::default(), run)?);
        }
        survey.bandwidths(&plan, Duration::from_secs(1), self.stop)?;
        survey.enter(&plan, machine)?;
        Ok(real)
    }

    fn real_runs(&self, change: Change) -> Result<Vec<Run>, Error> {
        (0..self.args.runs).map(|run| self.real_run(change, run)).collect()
    }

    fn real_run(&self, change: Change, run: u64) -> Result<Run, Error> {
        self.goes_on()?;
        let order = RunArgs {
            dir: self.scratch.path.clone(),
            script: self.script,
            change,
            between: self.links,
        };
        let figures = order.in_a_process(self.stop)?;
        err(&format!(
            "{}: real run {} of {}: {}\n",
            change.about(),
            run + 1,
            self.args.runs,
            page::line(&[figures])
        ));
        Ok(figures)
    }

    fn simulated(&self, machine: &Constants) -> Result<Vec<Run>, Error> {
        self.put(machine)?;
        let one = |seed| {
            self.goes_on()
                .and_then(|()| self.script.simulate(self.session, &self.scratch.path, seed))
        };
        (0..self.args.runs).map(one).collect()
    }

    /// Makes this the scenario's machine.
    fn put(&self, machine: &Constants) -> Result<(), Error> {
        write_atomically(&self.scratch.path.join("machine.toml"), &machine.text(""))
    }

    fn goes_on(&self) -> Result<(), Error> {
        match self.stop.load(Ordering::SeqCst) {
            true => Err(Error::new(exit::INTERRUPTED, "interrupted".to_string())),
            false => Ok(()),
        }
    }
}
