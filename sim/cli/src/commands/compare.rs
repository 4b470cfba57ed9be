//! `compare`: runs [`tune::compare`], and prints real and simulated metrics side by side.

use std::path::PathBuf;
use std::time::Duration;

use interrupt::InterruptHandler;
use report::terminal::{ColourMode, defer_error, print_stderr, print_stdout};
use runner::error::Error;
use runner::files::check_writable;
use runner::session::Session;
use seed::outcome::exit;
use tune::compare::{CompareConfig, NetworkMode, RealVsSimComparison};
use tune::probe::remove_scratch_on_signal;
use tune::systems::{self, TunableSystem};

use crate::args::machine::{WorkloadArgs, parse_bounded_duration};
use crate::args::{OutputFormat, setting};

/// The arguments of `compare`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Takes about eight minutes and needs an otherwise idle machine. Exits with 5 if a \
         simulated metric differs from the real one by more than its tolerance."
)]
pub struct CompareArgs {
    /// A scratch directory for the members' logs, cleaned up afterwards [default: under target/ or
    /// ~/.local/state].
    pub dir: Option<PathBuf>,
    /// Simulate with this profile instead of measuring this machine.
    #[arg(long, value_name = "NAME|PATH")]
    pub profile: Option<String>,
    #[command(flatten)]
    pub load: WorkloadArgs,
    /// Configure the store like this system, as `tune` does: store, etcd, consul, nomad, kraft,
    /// tikv.
    #[arg(long = "for", value_name = "SYSTEM", default_value = "store", value_parser = systems::system_by_name)]
    pub system: &'static TunableSystem,
    /// The members' settings, as `heartbeat=100ms,election=1s` or with the system's own keys
    /// [default: the system's defaults].
    #[arg(long, value_name = "KEY=VALUE,...", value_parser = setting, value_delimiter = ',')]
    #[arg(allow_hyphen_values = true)]
    pub now: Vec<(String, String)>,
    /// The number of real runs, 2 to 100; five times as many are simulated.
    #[arg(long, value_name = "N", default_value_t = 5)]
    #[arg(value_parser = clap::value_parser!(u64).range(2..=100))]
    pub runs: u64,
    /// How long each run writes before the first leader is killed, 1s to 10min.
    #[arg(long, value_name = "TIME", default_value = "8s", value_parser = parse_bounded_duration::<1_000, 600_000>)]
    pub steady: Duration,
    /// The number of leaders to kill in each run, 1 to 100; with only a few, split votes dominate
    /// the results.
    #[arg(long, value_name = "N", default_value_t = 12)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=100))]
    pub kills: u32,
    /// Also compare with this much latency added to each fsync, up to 100ms; 0ms skips this step.
    #[arg(long, value_name = "TIME", default_value = "8ms", value_parser = parse_bounded_duration::<0, 100>)]
    pub slower_syncs: Duration,
    /// Also compare with this much one-way latency added to each link, up to 90ms; 0ms skips this
    /// step.
    #[arg(long, value_name = "TIME", default_value = "20ms", value_parser = parse_bounded_duration::<0, 90>)]
    pub slower_links: Duration,
    /// How the real members are connected [default: namespaces, if available].
    #[arg(long, value_enum)]
    pub links: Option<NetworkLinksArg>,
    /// Write the tables as a self-contained HTML report.
    #[arg(long, value_name = "FILE.html")]
    pub report: Option<PathBuf>,
    /// The output format.
    #[arg(long, value_enum, default_value = "human")]
    pub format: OutputFormat,
}

/// The network between the real members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum NetworkLinksArg {
    /// One network namespace per member, joined by a bridge.
    Namespaces,
    /// Ports on 127.0.0.1.
    Loopback,
}

/// Runs the real and the simulated cluster, and prints their metrics side by side.
pub(crate) fn cmd_compare(session: &Session, args: &CompareArgs) -> Result<i32, Error> {
    args.report.as_deref().map_or(Ok(()), |path| check_writable(path, "html"))?;
    let config = CompareConfig {
        log_dir: args.dir.clone(),
        profile: args.profile.clone(),
        load: args.load.into(),
        imitated_system: args.system,
        current_member_settings: args.now.clone(),
        runs_per_configuration: args.runs,
        steady_duration: args.steady,
        leader_kills_per_run: args.kills,
        added_fsync_delay: args.slower_syncs,
        added_link_delay: args.slower_links,
        network_mode: args.links.map(|links| match links {
            NetworkLinksArg::Namespaces => NetworkMode::Namespaces,
            NetworkLinksArg::Loopback => NetworkMode::Loopback,
        }),
    };
    let comparison = RealVsSimComparison::new(session, config)?;
    let interrupt = InterruptHandler::install()?;
    remove_scratch_on_signal(&interrupt, comparison.log_dir());
    let result = comparison.run(&|| interrupt.is_stopped())?;
    let interrupted = interrupt.claim_output_if_stopped();
    if interrupted {
        if result.is_empty() {
            print_stderr("interrupted before the first table was complete\n");
            return Ok(exit::INTERRUPTED);
        }
        print_stderr("interrupted; showing the completed tables\n");
    }
    if let Some(path) = &args.report {
        defer_error(result.report_layout().write_html(path));
    }
    print_stdout(&match args.format {
        OutputFormat::Human => result.report_layout().render_text(ColourMode::for_stdout()),
        OutputFormat::Json => result.to_json(),
    });
    Ok(if interrupted { exit::INTERRUPTED } else { result.exit_code() })
}
