//! `tune SCENARIO` and `tune -- COMMAND`: their flags, and the formats of their table.

use std::ops::Range;
use std::time::Duration;

use host::unit::{Ratio, Size, parse_duration, parse_ratio};
use interrupt::InterruptHandler;
use report::terminal::{ColourMode, defer_error, print_stderr, print_stdout};
use runner::error::Error;
use runner::hash::short_hash;
use runner::parallel::jobs_or_cpu_count;
use runner::session::Session;
use storm::{ClientProtocol, StormConfig};
use tune::settings::{
    Bound, Choice, Derivation, SearchOptions, TuningRequest, Variation, tune_scenario,
};
use tune::timeouts::TolerableFault;

use super::{INTERRUPTED_MESSAGE, TuneArgs, TuneFormat};
use crate::args::{parse_env_var, parse_memory_limit, setting};
use crate::commands::storm::ProtocolArg;

const DEFAULT_SEEDS: Range<u64> = 0..10;
/// The load of a command, in lengths of its longest disruption. A timeout that outlasts it can make
/// an outage three times as long, which starts at up to 40% of the load and may need a second round.
const LOAD_PER_DISRUPTION: u32 = 8;

/// The arguments that say what to tune.
#[derive(Debug, clap::Args)]
#[command(group(clap::ArgGroup::new("subject").args(["scenario", "command"])))]
pub struct ScenarioArgs {
    /// A scenario or a suite, by name or path. Must come before --set.
    scenario: Option<String>,
    /// A key or a variable to search for its smallest value that holds: `election_ms`. With `max`,
    /// for its largest, and with limits if you have any: `max snapshot_every <= 1000` (repeatable).
    #[arg(long = "choose", value_name = "SETTING", value_parser = Choice::parse, requires = "subject")]
    choices: Vec<Choice>,
    /// A setting that follows from another: `heartbeat_ms = election_ms / 10`,
    /// `load = election_ms * 4ms + 5s` (repeatable).
    #[arg(long = "derive", value_name = "FORMULA", value_parser = Derivation::parse, requires = "subject")]
    derivations: Vec<Derivation>,
    /// Print a row for each value of this setting; use `|` if the values contain commas.
    #[arg(long, value_name = "NAME=A,B", value_parser = Variation::parse, requires = "subject")]
    vary: Option<Variation>,
    /// A limit on a metric that every run must meet, such as 'write_p99 <= 50ms' (repeatable). It
    /// replaces the scenario's limit on that metric.
    #[arg(long = "bound", value_name = "BOUND", value_parser = Bound::parse, requires = "subject")]
    bounds: Vec<Bound>,
    /// How far each value stays from the last one that holds, 0% to 100%.
    #[arg(long, value_name = "PERCENT", value_parser = parse_ratio, default_value = "20%", requires = "subject")]
    margin: Ratio,
    /// Fix one or more scenario settings. For a setting of --choose, it is where the search starts.
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = setting, num_args = 1.., requires = "subject")]
    sets: Vec<(String, String)>,
    /// Discard stored runs and start over.
    #[arg(long, requires = "subject")]
    fresh: bool,
    /// The memory limit per worker process; a seed that exceeds it is inconclusive.
    #[arg(long, value_name = "SIZE", value_parser = parse_memory_limit, default_value = "4GiB", requires = "subject")]
    memory: Size,
    /// The wall-clock timeout per seed [default: 60s; 1h for external programs].
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, requires = "subject")]
    seed_timeout: Option<Duration>,
    /// The number of hosts that run the command.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=64))]
    #[arg(requires = "command", conflicts_with = "scenario", help_heading = COMMAND_HEADING)]
    hosts: u64,
    /// A client command, as for `storm`.
    #[arg(long, value_name = "COMMAND")]
    #[arg(requires = "command", conflicts_with = "scenario", help_heading = COMMAND_HEADING)]
    client: Option<String>,
    /// The protocol for the built-in clients [default: inferred from the program's name].
    #[arg(long, value_enum, conflicts_with = "client")]
    #[arg(requires = "command", conflicts_with = "scenario", help_heading = COMMAND_HEADING)]
    speaks: Option<ProtocolArg>,
    /// The port that the program listens on [default: inferred, as for `storm`].
    #[arg(long, requires = "command", conflicts_with = "scenario", help_heading = COMMAND_HEADING)]
    port: Option<u16>,
    /// An environment variable for the program, as for `storm` (repeatable).
    #[arg(long, value_name = "NAME[=VALUE]", value_parser = parse_env_var)]
    #[arg(requires = "command", conflicts_with = "scenario", help_heading = COMMAND_HEADING)]
    env: Vec<String>,
    /// Instead of a scenario, a program and its arguments, as for `storm`. {NAME} in them is a
    /// variable if --set gives it a value.
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<String>,
}

const COMMAND_HEADING: &str = "With a command";

impl ScenarioArgs {
    pub(crate) fn is_given(&self) -> bool {
        self.scenario.is_some() || !self.command.is_empty()
    }

    /// The name or path of the scenario. That of a command is the one of `storm --calm`.
    fn resolve_scenario(&self, session: &Session, args: &TuneArgs) -> Result<String, Error> {
        let Some((program, arguments)) = self.command.split_first() else {
            return Ok(self.scenario.clone().expect("a scenario or a command is given"));
        };
        let mut storm = StormConfig::new(program, arguments);
        storm.host_count = self.hosts;
        storm.client_command = self.client.clone();
        storm.protocol = self.speaks.map(ClientProtocol::from);
        storm.port = self.port;
        storm.env = self.env.clone();
        storm.final_fault_only = true;
        let longest = args.survive.iter().map(TolerableFault::duration).max().unwrap_or_default();
        storm.load_duration = storm.load_duration.max(LOAD_PER_DISRUPTION * longest);
        // Printed commands refer to the file, so another command must not overwrite it.
        let hash = short_hash(format!("{storm:?} {:?}", std::env::current_dir().ok()).as_bytes());
        let parent = args.out.clone().unwrap_or_else(|| session.state_dir("tune"));
        let name = program.rsplit('/').next().unwrap_or(program);
        let path = parent.join(format!("command-{}", &hash[..8])).join(format!("{name}.toml"));
        storm.write_scenario(session, Some(&path))
    }
}

/// Searches for the settings of a scenario or a command, and prints the table.
pub(crate) fn tune_and_print(session: &Session, args: &TuneArgs) -> Result<i32, Error> {
    let own = &args.scenario;
    let request = TuningRequest {
        scenario: own.resolve_scenario(session, args)?,
        overrides: own.sets.clone(),
        machine: args.machine.spec(),
        choices: own.choices.clone(),
        derivations: own.derivations.clone(),
        variation: own.vary.clone(),
        bounds: own.bounds.clone(),
        disruptions: args.survive.clone(),
        margin: own.margin,
    };
    let options = SearchOptions {
        seeds: args.seeds.clone().unwrap_or(DEFAULT_SEEDS),
        jobs: jobs_or_cpu_count(args.jobs),
        worker_memory_limit: own.memory,
        seed_timeout: own.seed_timeout,
        results_parent_dir: args.out.clone(),
        discard_stored_results: own.fresh,
    };
    let interrupt = InterruptHandler::install()?;
    interrupt.set_fallback_message(INTERRUPTED_MESSAGE);
    let table = tune_scenario(session, &request, &options, &|| interrupt.is_stopped())?;
    if interrupt.claim_output_if_stopped() {
        print_stderr(INTERRUPTED_MESSAGE);
    }
    if table.is_empty() {
        return Ok(table.exit_code());
    }
    let document = table.to_report_document();
    if let Some(path) = &args.report {
        defer_error(document.write_html(path));
    }
    if [TuneFormat::Csv, TuneFormat::Svg].contains(&args.format) {
        table.warning_texts().iter().for_each(|text| print_stderr(&format!("warning: {text}\n")));
    }
    print_stdout(&match args.format {
        TuneFormat::Human => document.render_text(ColourMode::for_stdout()),
        TuneFormat::Json => table.to_json(),
        TuneFormat::Csv => table.to_csv(),
        TuneFormat::Markdown => table.to_markdown(),
        TuneFormat::Svg => table.to_svg(),
    });
    Ok(table.exit_code())
}
