//! `compare`: runs [`tune::compare`], and prints real and simulated figures side by side.

use std::path::PathBuf;
use std::time::Duration;

use kernel::error::Error;
use kernel::files::writable;
use kernel::outcome::exit;
use kernel::session::Session;
use report::interrupt::Interrupt;
use report::terminal::{Paint, err, out};
use tune::compare::{CompareConfig, Comparison, Links};
use tune::probe::remove_scratch_on;
use tune::systems::{self, System};

use crate::args::machine::{LoadArgs, time_within};
use crate::args::{Format, setting};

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
    pub load: LoadArgs,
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
    pub links: Option<LinksArg>,
    /// Write the tables as a page to look at: one file that needs no network.
    #[arg(long, value_name = "FILE.html")]
    pub report: Option<PathBuf>,
    /// For people or machines.
    #[arg(long, value_enum, default_value = "human")]
    pub format: Format,
}

/// How members reach each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum LinksArg {
    /// A network namespace for each, on one bridge.
    Namespaces,
    /// Ports of 127.0.0.1.
    Loopback,
}

/// Runs both ways, and prints them side by side.
pub fn compare(session: &Session, args: &Args) -> Result<i32, Error> {
    args.report.as_deref().map_or(Ok(()), |path| writable(path, "html"))?;
    let config = CompareConfig {
        dir: args.dir.clone(),
        profile: args.profile.clone(),
        load: args.load.into(),
        system: args.system,
        now: args.now.clone(),
        runs: args.runs,
        steady: args.steady,
        kills: args.kills,
        slower_syncs: args.slower_syncs,
        slower_links: args.slower_links,
        links: args.links.map(|links| match links {
            LinksArg::Namespaces => Links::Namespaces,
            LinksArg::Loopback => Links::Loopback,
        }),
    };
    let comparison = Comparison::new(session, config)?;
    let interrupt = Interrupt::listen()?;
    remove_scratch_on(&interrupt, comparison.directory());
    let result = comparison.run(&|| interrupt.is_stopped())?;
    let interrupted = interrupt.came();
    if interrupted {
        if result.is_empty() {
            err("interrupted before the first table was done\n");
            return Ok(exit::INTERRUPTED);
        }
        err("interrupted; these are the tables that were done\n");
    }
    if let Some(path) = &args.report {
        result.layout().write(path)?;
    }
    out(&match args.format {
        Format::Human => result.layout().text(Paint::stdout()),
        Format::Json => result.json(),
    });
    Ok(if interrupted { exit::INTERRUPTED } else { result.exit_code() })
}
