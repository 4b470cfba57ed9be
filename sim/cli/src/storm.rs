//! `storm -- COMMAND`: any program in the stock storm, without a file. Hosts boot it, clients ask it for
//! something, processes crash, power fails, disks and links misbehave; then all is healed and what was
//! acknowledged is read back. The page says what broke, in how many seeds, and shows the first of them.
//!
//! What was typed becomes a scenario, which is kept: every other command works on it from there on.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use clap::ValueEnum;
use host::settings::nearest;
use kernel::history::Trace;
use kernel::outcome::{Outcome, exit};
use kernel::run::{Options, run};
use kernel::scenario::Scenario;

use crate::args::{Format, quoted, seed, seeds};
use crate::interrupt::Interrupt;
use crate::lanes::runs;
use crate::ledger::sum;
use crate::machine::constants::toml_text;
use crate::progress::Progress;
use crate::report::Page;
use crate::session::{Failure, Session, worst, write_whole};
use crate::table::table;
use crate::terminal::out;

/// Servers that are known by name: what they speak, where, and what they need to be told before they answer a
/// client on another host.
const KNOWN: &[(&str, Speaks, u16, [&str; 2])] = &[
    ("redis-server", Speaks::Redis, 6379, ["--protected-mode", "no"]),
    ("valkey-server", Speaks::Redis, 6379, ["--protected-mode", "no"]),
    ("memcached", Speaks::Memcached, 11211, ["", ""]),
];

/// A protocol that the built-in clients speak.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Speaks {
    /// SET and GET.
    Redis,
    /// set and get.
    Memcached,
    /// PUT /KEY with the value as body, and GET /KEY.
    Http,
}

/// What a sync of a file promises about names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Journal {
    /// What ext4 does.
    Ext4,
    /// No more than the standard says.
    Posix,
}

/// `storm`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  wavetank storm -- redis-server --appendonly yes --dir /data
  wavetank storm --speaks http --port 8080 -- ./target/release/my-service --data /data
  wavetank storm --hosts 3 --client ./my-load.sh -- ./my-service --id {id} --peers {peers:7000}

In a command {id} is the host's number, {host} its name (n1), {peers} the other hosts' names and {hosts} all
names; {peers:7000} adds a port. A program keeps its state in /data; it reads the files of this machine, and
changes none of them.")]
pub struct Args {
    /// How many hosts run the command.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=64))]
    pub hosts: u64,
    /// What the program speaks, for the built-in clients [default: by its name].
    #[arg(long, value_enum, conflicts_with = "client")]
    pub speaks: Option<Speaks>,
    /// The port it listens on [default: by its name or its `--port`].
    #[arg(long)]
    pub port: Option<u16>,
    /// A client of your own: a command that ends with 0 if all is well, and finds the service at `n1`. It
    /// runs again and again with WAVETANK_PHASE=load, and with `after` once all hosts have lost their power.
    /// Writes that it prints, `{"f": "write", "key": "a", "in": 1}`, have to be there when it reads then.
    #[arg(long, value_name = "COMMAND")]
    pub client: Option<String>,
    /// The command of all hosts but the first, if it is another one.
    #[arg(long, value_name = "COMMAND")]
    pub others: Option<String>,
    /// From A up to but not including B.
    #[arg(long, value_name = "A..B", value_parser = seeds, default_value = "0..20")]
    pub seeds: Range<u64>,
    /// A single seed.
    #[arg(long, value_parser = seed, conflicts_with = "seeds")]
    pub seed: Option<u64>,
    /// How long clients ask, in virtual time.
    #[arg(long, default_value = "5s")]
    pub duration: String,
    /// What a sync of a file promises about names.
    #[arg(long, value_enum, default_value = "ext4")]
    pub journal: Journal,
    /// No faults but the power that fails at the end.
    #[arg(long)]
    pub calm: bool,
    /// Where the scenario is kept [default: below target/, or ~/.local/state/wavetank].
    #[arg(long, value_name = "FILE")]
    pub save: Option<PathBuf>,
    /// For people or machines.
    #[arg(long, value_enum, default_value = "human")]
    pub format: Format,
    /// The program and its arguments.
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub command: Vec<String>,
}

/// A fault of the storm: kind, what else it takes, how long it lasts, and from how many hosts on.
const FAULTS: &[(&str, &str, &str, u64)] = &[
    ("crash", "", "20ms..500ms", 1),
    ("power_loss", "", "50ms..500ms", 1),
    ("disk_stall", "", "50ms..900ms", 1),
    ("disk_slow", "factor = \"2..50\"", "100ms..2s", 1),
    ("clock_step", "by = \"10ms..10s\"\ndirection = \"forwards|backwards\"", "100ms..2s", 1),
    ("pause", "", "20ms..900ms", 1),
    ("link_slow", "adds = \"1ms..100ms\"", "100ms..2s", 2),
    ("network_partition", "", "100ms..2s", 2),
    ("link_half_open", "others = \"nodes|clients|all\"", "100ms..2s", 1),
    ("stop", "", "50ms..500ms", 1),
];

impl Args {
    /// The program's own name.
    fn name(&self) -> &str {
        self.command[0].rsplit('/').next().unwrap_or(&self.command[0])
    }

    /// What looks like a placeholder and is none reaches the program as it is; whoever mistyped one wants to
    /// know.
    fn doubts(&self) {
        let typed =
            self.command.iter().chain(&self.client).flat_map(|word| word.split('{').skip(1));
        for word in typed.filter_map(|rest| rest.split(['}', ':']).next()) {
            let known = ["id", "host", "hosts", "peers", "here"];
            let near = nearest(word, known).filter(|_| !known.contains(&word));
            if let Some(near) = near {
                eprintln!("note: `{{{word}}}` reaches the program as it is; `{{{near}}}` is known");
            }
        }
    }

    /// The built-in client's protocol and port; an error says what is missing.
    fn speaks(&self) -> Result<(Speaks, u16), Failure> {
        let known = KNOWN.iter().find(|(name, ..)| *name == self.name());
        let speaks = self.speaks.or(known.map(|(_, speaks, ..)| *speaks));
        let typed = self.command.iter().position(|word| word == "--port" || word == "-p");
        let typed = typed.and_then(|at| self.command.get(at + 1)?.parse().ok());
        let port = self.port.or(typed).or(known.map(|(_, _, port, _)| *port));
        match (speaks, port) {
            (Some(speaks), Some(port)) => Ok((speaks, port)),
            (None, _) => Err(Failure::usage(format!(
                "what does `{}` speak? Say `--speaks redis`, `memcached` or `http`, or give a client of your \
                 own: `--client COMMAND`",
                self.name()
            ))),
            (_, None) => Err(Failure::usage("on which port does it listen? Say `--port`")),
        }
    }

    /// The scenario that was typed.
    fn scenario(&self) -> Result<String, Failure> {
        let text = |text: &str| toml_text(text);
        let known = KNOWN.iter().find(|(name, ..)| *name == self.name());
        let told =
            known.map(|(.., told)| told).filter(|told| !self.command.iter().any(|w| w == told[0]));
        let told =
            told.into_iter().flatten().map(|word| word.to_string()).filter(|word| !word.is_empty());
        let command: Vec<String> =
            self.command.iter().cloned().chain(told).map(|word| quoted(&word)).collect();
        let mut out = format!(
            "title = {}\nprofile = \"ssd_lan\"\nduration = {}\nsettle = \"20s\"\n\n\
             [cluster]\nnode = \"program\"\nhosts = {}\n\n[cluster.config]\nrun = {}\n",
            text(&format!("{} in the stock storm", self.name())),
            text(&self.duration),
            self.hosts,
            text(&command.join(" ")),
        );
        if let Some(others) = &self.others {
            out += &format!("others = {}\n", text(others));
        }
        if self.journal == Journal::Posix {
            out += "journal = \"posix\"\n";
        }
        let check = match &self.client {
            Some(client) => {
                out += &format!(
                    "\n[[workload]]\nkind = \"program\"\nrun = {}\ncount = 1000000\n\
                     think = \"100ms..300ms\"\n",
                    text(client)
                );
                "\"command_succeeds\", \"acked_durable\""
            }
            None => {
                let (speaks, port) = self.speaks()?;
                let word = format!("{speaks:?}").to_lowercase();
                out += &format!(
                    "\n[[workload]]\nkind = \"wire_put\"\nprotocol = \"{word}\"\nport = {port}\n"
                );
                // As many as there is time for.
                out += "count = 1000000\nthink = \"10ms..50ms\"\n";
                "\"acked_durable\""
            }
        };
        let faults = FAULTS.iter().filter(|(.., least)| !self.calm && self.hosts >= *least);
        let until = &self.duration;
        for (kind, more, lasts, _) in faults {
            out += &format!(
                "\n[[fault]]\nkind = \"{kind}\"\non = \"one\"\nwhen = \"100ms..{until}\"\n"
            );
            out += &format!("lasts = \"{lasts}\"\nchance = \"40%\"\ntimes = \"1..2\"\n");
            out += &if more.is_empty() { String::new() } else { format!("{more}\n") };
        }
        Ok(format!("{out}\n[check]\nalways = [{check}]\n"))
    }
}

/// Runs the storm.
pub fn storm(session: &Session, args: &Args) -> Result<i32, Failure> {
    programs::find(&quoted(&args.command[0])).map_err(Failure::data)?;
    args.doubts();
    let text = args.scenario()?;
    let path = match &args.save {
        Some(path) => path.clone(),
        None => {
            let folder = session.state("storms");
            std::fs::create_dir_all(&folder).map_err(|error| Failure::io(&folder, &error))?;
            // Outside a project storms of all folders lie in one. What a page says to type goes on meaning
            // the same storm.
            let mark = match session.library.root() {
                Some(_) => String::new(),
                None => format!("-{}", &sum(text.as_bytes())[..8]),
            };
            folder.join(format!("{}{mark}.toml", args.name()))
        }
    };
    write_whole(&path, &text)?;
    let asked = relative(&path);
    let scenario = session.scenario(&asked, &[])?;
    let seeds = args.seed.map_or(args.seeds.clone(), |seed| seed..seed + 1);
    let interrupt = Interrupt::listen()?;
    let outcomes = run_all(session, &scenario, seeds, &interrupt)?;
    if interrupt.stop().load(Ordering::Relaxed) {
        let failed = outcomes.values().filter(|outcome| outcome.failed()).count();
        let (program, done, all) = (session.registry.program(), outcomes.len(), args.seeds.clone());
        eprintln!("interrupted: {failed} of {done} seeds fail so far");
        eprintln!(
            "a sweep goes on where it was interrupted: {program} sweep {asked} --seeds {}..{}",
            all.start, all.end
        );
        return Ok(exit::INTERRUPTED);
    }
    match args.format {
        Format::Json => {
            outcomes.values().for_each(|outcome| out(&format!("{}\n", outcome.json(None))))
        }
        Format::Human => out(&page(session, args, &scenario, &asked, &outcomes)?),
    }
    Ok(worst(outcomes.values().map(Outcome::exit_code)))
}

/// As one types it from here.
pub fn relative(path: &std::path::Path) -> String {
    let here = std::env::current_dir().unwrap_or_default();
    path.strip_prefix(here).unwrap_or(path).display().to_string()
}

/// What its seeds come to, run on all cores.
fn run_all(
    session: &Session,
    scenario: &Arc<Scenario>,
    seeds: Range<u64>,
    interrupt: &Interrupt,
) -> Result<BTreeMap<u64, Outcome>, Failure> {
    let progress = Progress::new(&scenario.name, seeds.end - seeds.start);
    let wanted: Vec<_> = seeds.clone().map(|seed| (scenario, Options::seed(seed))).collect();
    let outcomes = runs(session, progress, &wanted, interrupt)?;
    Ok(outcomes.into_iter().map(|(i, outcome)| (seeds.start + i as u64, outcome)).collect())
}

/// How many seeds broke which claim, and the story of the first.
fn page(
    session: &Session,
    args: &Args,
    scenario: &Arc<Scenario>,
    asked: &str,
    outcomes: &BTreeMap<u64, Outcome>,
) -> Result<String, Failure> {
    let mut broken: BTreeMap<String, Vec<u64>> = BTreeMap::new();
    for (seed, outcome) in outcomes.iter().filter(|(_, outcome)| outcome.exit_code() != exit::OK) {
        let what = outcome
            .violations
            .first()
            .map_or_else(|| outcome.verdict.word().into(), |v| v.check.clone());
        broken.entry(what).or_default().push(*seed);
    }
    let program = session.registry.program();
    let failed: usize = broken.values().map(Vec::len).sum();
    let first = broken.values().flatten().min().copied();
    let shown = first.or(outcomes.keys().next().copied());
    let mut text = format!("{}: {failed} of {} seeds fail\n", args.name(), outcomes.len());
    if !broken.is_empty() {
        let rows = broken.iter().map(|(what, seeds)| {
            let some: Vec<String> = seeds.iter().take(8).map(u64::to_string).collect();
            let more = if seeds.len() > 8 { " ..." } else { "" };
            vec![what.clone(), seeds.len().to_string(), format!("seeds {}{more}", some.join(" "))]
        });
        text += &format!("\n{}", table(rows.collect(), 2, Some(1)));
    }
    if let Some(seed) = shown {
        let options = Options { trace: Trace::Short, ..Options::seed(seed) };
        let outcome = run(scenario, session.registry, &options).map_err(Failure::data)?;
        let page = Page::new(session, asked, scenario, &outcome);
        text += &format!("\n{}", page.render());
    }
    text += &format!("  more       {program} sweep {} --seeds 0..1000\n", quoted(asked));
    Ok(text)
}
