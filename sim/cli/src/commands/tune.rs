//! `tune`: runs [`tune::timeouts`], and prints the settings that it recommends.

use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use host::text::quoted;
use kernel::error::Error;
use kernel::files::writable;
use kernel::outcome::exit;
use kernel::parallel::jobs;
use kernel::session::Session;
use report::interrupt::Interrupt;
use report::terminal::{Paint, err, out};
use tune::systems::{self, System};
use tune::timeouts::{Trouble, TuneConfig, Tuner};

use crate::args::machine::{LoadArgs, MachineArgs, time_within};
use crate::args::{Format, seeds, setting};

const INTERRUPTED: &str = "interrupted; type it again to go on\n";

/// `tune`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Without --profile the machine is ssd_lan. Exit code 5: no settings hold.")]
pub struct Args {
    #[command(flatten)]
    pub machine: MachineArgs,
    #[command(flatten)]
    pub load: LoadArgs,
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

/// Searches, and prints the result.
pub fn tune(session: &Session, args: &Args) -> Result<i32, Error> {
    args.report.as_deref().map_or(Ok(()), |path| writable(path, "html"))?;
    let config = TuneConfig {
        machine: args.machine.spec(),
        load: args.load.into(),
        system: args.system,
        now: args.now.clone(),
        survive: args.survive.clone(),
        time: args.time,
        seeds: args.seeds.clone(),
        jobs: jobs(args.jobs),
        directory: args.out.clone(),
    };
    let tuner = Tuner::new(session, config)?;
    let interrupt = Interrupt::listen()?;
    interrupt.farewell(INTERRUPTED);
    let result = tuner.run(&|| interrupt.is_stopped())?;
    let interrupted = interrupt.came();
    if interrupted {
        err(INTERRUPTED);
    }
    let Some(result) = result else { return Ok(exit::INTERRUPTED) };
    let typed: Vec<String> =
        std::env::args_os().skip(1).map(|word| quoted(&word.to_string_lossy())).collect();
    let layout = result.layout(&typed.join(" "));
    if let Some(path) = &args.report {
        layout.write(path)?;
    }
    out(&match args.format {
        Format::Human => layout.text(Paint::stdout()),
        Format::Json => result.json(),
    });
    Ok(if interrupted { exit::INTERRUPTED } else { result.exit_code() })
}
