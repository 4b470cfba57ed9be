//! `tune`: runs [`tune::timeouts`], and prints the settings that it recommends.

use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use host::text::quoted;
use kernel::error::Error;
use kernel::files::check_writable;
use kernel::outcome::exit;
use kernel::parallel::jobs;
use kernel::session::Session;
use report::interrupt::Interrupt;
use report::terminal::{Paint, err, out};
use tune::systems::{self, System};
use tune::timeouts::{Disruption, TuneConfig, Tuner};

use crate::args::machine::{LoadArgs, MachineArgs, time_within};
use crate::args::{Format, seeds, setting};

const INTERRUPTED: &str = "interrupted; run the command again to resume\n";

/// The arguments of `tune`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "The default profile is ssd_lan. Exits with 5 if no settings keep the leader stable."
)]
pub struct Args {
    #[command(flatten)]
    pub machine: MachineArgs,
    #[command(flatten)]
    pub load: LoadArgs,
    /// The system to recommend settings for: store (built in), etcd, consul, nomad, kraft, tikv.
    #[arg(long = "for", value_name = "SYSTEM", default_value = "store", value_parser = systems::named)]
    pub system: &'static System,
    /// Your current settings, as `heartbeat=100ms,election=1s` or with the system's own keys
    /// [default: the system's defaults].
    #[arg(long, value_name = "KEY=VALUE,...", value_parser = setting, value_delimiter = ',')]
    #[arg(allow_hyphen_values = true)]
    pub now: Vec<(String, String)>,
    /// A fault that must not cause an election: `disk_stall 1s`, `pause 500ms 4/month`,
    /// `link_slow 2s adds=300ms`.
    #[arg(long, value_name = "FAULT TIME", value_parser = Disruption::parse)]
    pub survive: Vec<Disruption>,
    /// How long to refine the result, 1s to 1h; the first round always completes.
    #[arg(long, value_name = "TIME", default_value = "55s", value_parser = time_within::<1_000, 3_600_000>)]
    pub time: Duration,
    /// Run exactly these seeds with no time limit, for reproducible output.
    #[arg(long, value_name = "A..B", value_parser = seeds, conflicts_with = "time")]
    pub seeds: Option<Range<u64>>,
    /// The number of worker processes [default: one per core].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub jobs: Option<u16>,
    /// Store each search in a subdirectory of DIR [default: under target/ or
    /// ~/.local/state/wavetank].
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Write a self-contained HTML report.
    #[arg(long, value_name = "FILE.html")]
    pub report: Option<PathBuf>,
    /// The output format.
    #[arg(long, value_enum, default_value = "human")]
    pub format: Format,
}

/// Searches for heartbeat and election timeout settings, and prints the result.
pub fn tune(session: &Session, args: &Args) -> Result<i32, Error> {
    args.report.as_deref().map_or(Ok(()), |path| check_writable(path, "html"))?;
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
    interrupt.set_fallback_message(INTERRUPTED);
    let result = tuner.run(&|| interrupt.is_stopped())?;
    let interrupted = interrupt.claim_if_stopped();
    if interrupted {
        err(INTERRUPTED);
    }
    let Some(result) = result else { return Ok(exit::INTERRUPTED) };
    let command_line: Vec<String> =
        std::env::args_os().skip(1).map(|word| quoted(&word.to_string_lossy())).collect();
    let layout = result.layout(&command_line.join(" "));
    if let Some(path) = &args.report {
        layout.write(path)?;
    }
    out(&match args.format {
        Format::Human => layout.text(Paint::stdout()),
        Format::Json => result.json(),
    });
    Ok(if interrupted { exit::INTERRUPTED } else { result.exit_code() })
}
