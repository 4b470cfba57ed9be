//! `tune`: runs [`tune::timeouts`], and prints the settings that it recommends.

use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use host::text::shell_quote;
use kernel::error::Error;
use kernel::files::check_writable;
use kernel::outcome::exit;
use kernel::parallel::jobs_or_cpu_count;
use kernel::session::Session;
use report::interrupt::InterruptHandler;
use report::terminal::{ColourMode, print_stderr, print_stdout};
use tune::systems::{self, TunableSystem};
use tune::timeouts::{TimeoutTuner, TolerableFault, TuneConfig};

use crate::args::machine::{HardwareArgs, WorkloadArgs, parse_bounded_duration};
use crate::args::{OutputFormat, parse_seed_range, setting};

const INTERRUPTED_MESSAGE: &str = "interrupted; run the command again to resume\n";

/// The arguments of `tune`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "The default profile is ssd_lan. Exits with 5 if no settings keep the leader stable."
)]
pub struct TuneArgs {
    #[command(flatten)]
    pub machine: HardwareArgs,
    #[command(flatten)]
    pub load: WorkloadArgs,
    /// The system to recommend settings for: store (built in), etcd, consul, nomad, kraft, tikv.
    #[arg(long = "for", value_name = "SYSTEM", default_value = "store", value_parser = systems::system_by_name)]
    pub system: &'static TunableSystem,
    /// Your current settings, as `heartbeat=100ms,election=1s` or with the system's own keys
    /// [default: the system's defaults].
    #[arg(long, value_name = "KEY=VALUE,...", value_parser = setting, value_delimiter = ',')]
    #[arg(allow_hyphen_values = true)]
    pub now: Vec<(String, String)>,
    /// A fault that must not cause an election: `disk_stall 1s`, `pause 500ms 4/month`,
    /// `link_slow 2s adds=300ms`.
    #[arg(long, value_name = "FAULT TIME", value_parser = TolerableFault::parse)]
    pub survive: Vec<TolerableFault>,
    /// How long to refine the result, 1s to 1h; the first round always completes.
    #[arg(long, value_name = "TIME", default_value = "55s", value_parser = parse_bounded_duration::<1_000, 3_600_000>)]
    pub time: Duration,
    /// Run exactly these seeds with no time limit, for reproducible output.
    #[arg(long, value_name = "A..B", value_parser = parse_seed_range, conflicts_with = "time")]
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
    pub format: OutputFormat,
}

/// Searches for heartbeat and election timeout settings, and prints the result.
pub fn cmd_tune(session: &Session, args: &TuneArgs) -> Result<i32, Error> {
    args.report.as_deref().map_or(Ok(()), |path| check_writable(path, "html"))?;
    let config = TuneConfig {
        machine_spec: args.machine.spec(),
        load: args.load.into(),
        system: args.system,
        current_settings: args.now.clone(),
        tolerated_disruptions: args.survive.clone(),
        time_budget: args.time,
        seed_range: args.seeds.clone(),
        jobs: jobs_or_cpu_count(args.jobs),
        results_parent_dir: args.out.clone(),
    };
    let tuner = TimeoutTuner::new(session, config)?;
    let interrupt = InterruptHandler::install()?;
    interrupt.set_fallback_message(INTERRUPTED_MESSAGE);
    let result = tuner.run(&|| interrupt.is_stopped())?;
    let interrupted = interrupt.claim_output_if_stopped();
    if interrupted {
        print_stderr(INTERRUPTED_MESSAGE);
    }
    let Some(result) = result else { return Ok(exit::INTERRUPTED) };
    let command_line: Vec<String> =
        std::env::args_os().skip(1).map(|word| shell_quote(&word.to_string_lossy())).collect();
    let layout = result.to_report_document(&command_line.join(" "));
    if let Some(path) = &args.report {
        layout.write_html(path)?;
    }
    print_stdout(&match args.format {
        OutputFormat::Human => layout.render_text(ColourMode::for_stdout()),
        OutputFormat::Json => result.to_json(),
    });
    Ok(if interrupted { exit::INTERRUPTED } else { result.exit_code() })
}
