//! `tune`: prints the settings that it recommends. With a scenario or a command, it runs
//! [`tune::settings`] (`scenario`). Without, it runs [`tune::timeouts`] for a well-known system.

mod scenario;

use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use interrupt::InterruptHandler;
use report::terminal::{ColourMode, defer_error, print_stderr, print_stdout};
use runner::error::Error;
use runner::files::check_writable;
use runner::parallel::jobs_or_cpu_count;
use runner::session::Session;
use scenario::ScenarioArgs;
use seed::outcome::exit;
use tune::systems::{self, TunableSystem};
use tune::timeouts::{TimeoutTuner, TolerableFault, TuneConfig};
use util::shell::shell_quote;

use crate::args::machine::{HardwareArgs, WorkloadArgs, parse_bounded_duration};
use crate::args::{parse_seed_range, setting};

const INTERRUPTED_MESSAGE: &str = "interrupted; run the command again to resume\n";

/// The arguments of `tune`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  wavetank tune store_timeouts --rtt 2ms --fsync p50=2ms,p99=40ms
  wavetank tune etcd --set hosts=5 --survive 'disk_stall 2s'
  wavetank tune mine.toml --choose election_ms --derive 'heartbeat_ms = election_ms / 10' --vary payload=1KB,1MB
  wavetank tune --choose timeout_ms --set timeout_ms=500 --hosts 3 --client ./load.py -- ./server --timeout {timeout_ms}
  wavetank tune --for etcd --rtt 30ms

A scenario's [tune] table has defaults for --choose, --derive, --vary, --bound and --survive. Without
a scenario or a command, the built-in store stands in for the system of --for, on ssd_lan by default.
Exits with 5 if a setting has no recommendation, and with 6 if the runs were inconclusive.")]
#[command(group(
    clap::ArgGroup::new("stand_in")
        .args(["system", "now", "time", "members", "value", "rate"])
        .multiple(true)
        .conflicts_with("subject")
))]
pub struct TuneArgs {
    #[command(flatten)]
    pub scenario: ScenarioArgs,
    #[command(flatten)]
    pub machine: HardwareArgs,
    /// A fault that must not cause an election: `disk_stall 1s`, `pause 500ms 4/month`,
    /// `link_slow 2s adds=300ms` (repeatable).
    #[arg(long, value_name = "FAULT TIME", value_parser = TolerableFault::parse)]
    pub survive: Vec<TolerableFault>,
    /// The seeds of the search. For a scenario, twice as many follow to confirm the result
    /// [default: 0..10]. Without one, they replace --time, for reproducible output.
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
    pub format: TuneFormat,
    #[command(flatten, next_help_heading = "Without a scenario")]
    pub load: WorkloadArgs,
    /// The system to recommend settings for: store (built in), etcd, consul, nomad, kraft, tikv.
    #[arg(long = "for", value_name = "SYSTEM", default_value = "store", value_parser = systems::system_by_name)]
    pub system: &'static TunableSystem,
    /// Your current settings, as `heartbeat=100ms,election=1s` or with the system's own keys
    /// [default: the system's defaults].
    #[arg(long, value_name = "KEY=VALUE,...", value_parser = setting, value_delimiter = ',')]
    #[arg(allow_hyphen_values = true)]
    pub now: Vec<(String, String)>,
    /// How long to refine the result, 1s to 1h; the first round always completes.
    #[arg(long, value_name = "TIME", default_value = "55s", value_parser = parse_bounded_duration::<1_000, 3_600_000>)]
    pub time: Duration,
}

/// The output format of `tune`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum TuneFormat {
    /// Human-readable text.
    Human,
    /// One JSON object.
    Json,
    /// For a scenario: CSV, with one line per row and setting.
    Csv,
    /// For a scenario: Markdown tables.
    Markdown,
    /// For a scenario: the plot.
    Svg,
}

/// Searches for settings, and prints the result.
pub(crate) fn cmd_tune(session: &Session, args: &TuneArgs) -> Result<i32, Error> {
    args.report.as_deref().map_or(Ok(()), |path| check_writable(path, "html"))?;
    if args.scenario.is_given() {
        return scenario::tune_and_print(session, args);
    }
    if ![TuneFormat::Human, TuneFormat::Json].contains(&args.format) {
        return Err(Error::usage("--format: without a scenario, the formats are human and json"));
    }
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
        defer_error(layout.write_html(path));
    }
    print_stdout(&match args.format {
        TuneFormat::Json => result.to_json(),
        _ => layout.render_text(ColourMode::for_stdout()),
    });
    Ok(if interrupted { exit::INTERRUPTED } else { result.exit_code() })
}
