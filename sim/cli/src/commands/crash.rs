//! `crash --check CHECK -- COMMAND`: runs a command once, and a check in every state that a power
//! loss could leave. `crash SCENARIO`: cuts a server's power at every fsync and rename in turn.

use std::path::PathBuf;
use std::time::Duration;

use explain::replay::exact_replay_plan;
use host::unit::parse_duration;
use interrupt::InterruptHandler;
use report::progress::{ProgressLine, clear_progress_line};
use report::terminal::{defer_error, print_stderr, print_stdout};
use runner::changes::RunOverrides;
use runner::error::Error;
use runner::files::{prepare_output_path, relative_to_cwd, write_atomically};
use runner::parallel::jobs_or_cpu_count;
use runner::session::Session;
use seed::history::Trace;
use seed::outcome::exit;
use storm::crash::command::CommandTest;
use storm::crash::scenario::run_at_every_crash_point;
use storm::crash::{CrashModel, Progress, export};
use util::Invalid;

use crate::args::{OutputFormat, crash_model_parser, parse_env_var, parse_seed, setting};

/// The default of `--limit`. A run of a scenario takes much longer than a check.
const COMMAND_LIMIT: u64 = 20_000;
const SCENARIO_LIMIT: u64 = 200;

/// The arguments of `crash`.
#[derive(Debug, clap::Args)]
#[command(
    group = clap::ArgGroup::new("subject").required(true).args(["scenario", "command"]),
    override_usage = "wavetank crash [OPTIONS] --check <CHECK> -- <COMMAND>...\n       wavetank crash [OPTIONS] <SCENARIO>",
    after_help = "\
Examples:
  wavetank crash --check './verify.sh' -- ./my-tool save big.db
  wavetank crash --crash-model posix --check 'git fsck' -- git commit -am update
  wavetank crash my-storm.toml

The command and the check run on simulated hosts, in a copy of the current directory. Your files do
not change. The check must accept the state before the command and the state after it.

To tell what the command had promised before the power failed, the check can use:
  $WAVETANK_STDOUT, $WAVETANK_STDERR   files with its output so far
  $WAVETANK_EXIT_CODE                  set only if it had exited"
)]
pub struct CrashArgs {
    /// A scenario, whose nodes lose power at every fsync and rename in turn.
    pub scenario: Option<String>,
    /// A shell command that exits with 0 if the files are acceptable.
    #[arg(long)]
    pub check: Option<String>,
    /// What a power loss can do to unsynced operations [default: ext4 for a command, else the scenario's].
    #[arg(long, value_name = "MODEL", value_parser = crash_model_parser())]
    pub crash_model: Option<CrashModel>,
    /// The most power losses to try; above it, a sample is [default: 20000, or 200 for a scenario].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    pub limit: Option<u64>,
    /// The seed of the runs and of the sample.
    #[arg(long, value_parser = parse_seed, default_value = "0")]
    pub seed: u64,
    /// The virtual time that the command, and each check, may take. A check that takes longer fails.
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = parse_timeout, conflicts_with = "scenario")]
    pub timeout: Duration,
    /// Set an environment variable for the command and the check (repeatable). A NAME alone passes yours.
    #[arg(long, value_name = "NAME[=VALUE]", value_parser = parse_env_var, conflicts_with = "scenario")]
    pub env: Vec<String>,
    /// Write the state of a command's first finding to DIR/1/{data,stdout,stderr}, and so on.
    #[arg(long, value_name = "DIR", conflicts_with = "scenario")]
    pub export: Option<PathBuf>,
    /// Override one or more settings of the scenario.
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = setting, num_args = 1.., conflicts_with = "command")]
    pub sets: Vec<(String, String)>,
    /// Enable an injected bug of the scenario's node (repeatable).
    #[arg(long = "plant", value_name = "BUG", conflicts_with = "command")]
    pub plants: Vec<String>,
    /// The number of concurrent checks or runs [default: one per core].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub jobs: Option<u16>,
    /// The output format.
    #[arg(long, value_enum, default_value = "human")]
    pub format: OutputFormat,
    /// The program and its arguments.
    #[arg(last = true, value_name = "COMMAND", requires = "check")]
    pub command: Vec<String>,
}

fn parse_timeout(text: &str) -> Result<Duration, Invalid> {
    let timeout = parse_duration(text)?;
    let is_valid = !timeout.is_zero() && timeout <= Duration::from_secs(10 * 3600);
    is_valid.then_some(timeout).ok_or_else(|| "expected more than 0s, and at most 10h".into())
}

/// Runs a crash test and prints its result.
pub(crate) fn cmd_crash(session: &Session, args: &CrashArgs) -> Result<i32, Error> {
    let interrupt = InterruptHandler::install()?;
    interrupt.set_fallback_message("interrupted\n");
    let mut line = None;
    let mut progress = |Progress { done, total, failed }| {
        let new_line = || ProgressLine::new("crash", total).with_item_noun("power losses");
        line.get_or_insert_with(new_line).tick(done, failed);
    };
    let code = match &args.scenario {
        Some(scenario) => test_scenario(session, args, scenario, &interrupt, &mut progress)?,
        None => test_command(session, args, &interrupt, &mut progress)?,
    };
    Ok(if interrupt.is_stopped() { exit::INTERRUPTED } else { code })
}

fn test_command(
    session: &Session,
    args: &CrashArgs,
    interrupt: &InterruptHandler,
    progress: &mut dyn FnMut(Progress),
) -> Result<i32, Error> {
    args.export.iter().try_for_each(|directory| export::check_unused(directory))?;
    let test = CommandTest {
        command: args.command.clone(),
        check: args.check.clone().unwrap_or_default(),
        env: args.env.clone(),
        model: args.crash_model.unwrap_or_default(),
        power_loss_limit: args.limit.unwrap_or(COMMAND_LIMIT),
        seed: args.seed,
        timeout: args.timeout,
        jobs: jobs_or_cpu_count(args.jobs),
    };
    let result = test.run(session, &|| interrupt.is_stopped(), progress);
    clear_progress_line();
    let result = result?;
    interrupt.claim_output_if_stopped();
    print_stdout(&match args.format {
        OutputFormat::Human => crate::render::crash::render_command_text(&test, &result),
        OutputFormat::Json => crate::render::crash::render_command_json(&test, &result),
    });
    if let Some(directory) = args.export.as_ref().filter(|_| !result.findings.is_empty()) {
        let text = format!("failing states saved to {}\n", directory.display());
        defer_error(result.export(directory).map(|()| print_stderr(&text)));
    }
    Ok(result.exit_code())
}

fn test_scenario(
    session: &Session,
    args: &CrashArgs,
    name: &str,
    interrupt: &InterruptHandler,
    progress: &mut dyn FnMut(Progress),
) -> Result<i32, Error> {
    if args.check.is_some() {
        return Err(Error::usage(format!(
            "--check needs a command after `--`, as in `-- {name}`; a scenario has its own checks"
        )));
    }
    let model =
        args.crash_model.map(|model| ("cluster.config.crash_model".into(), model.word().into()));
    let mut overrides =
        RunOverrides::from_settings(args.sets.iter().cloned().chain(model).collect());
    overrides.injected_bugs.clone_from(&args.plants);
    let scenario = session.load_scenario(name, &overrides.settings)?;
    let options = session.run_options(&scenario, Some(args.seed), &overrides, Trace::Off)?;
    let limits = (args.limit.unwrap_or(SCENARIO_LIMIT), jobs_or_cpu_count(args.jobs));
    let stop = || interrupt.is_stopped();
    let result = run_at_every_crash_point(session, &scenario, &options, limits, &stop, progress);
    clear_progress_line();
    let result = result?;
    let is_interrupted = interrupt.claim_output_if_stopped();

    let mut plans = Vec::new();
    for (options, outcome) in result.failed_runs() {
        let plan = exact_replay_plan(session, &overrides, &scenario, options, outcome)?;
        let file = format!("{}-{}-{}.toml", scenario.name, args.seed, &outcome.digest[..8]);
        let path = session.state_dir("crashes").join(file);
        defer_error(
            prepare_output_path(&path).and_then(|()| write_atomically(&path, &plan.to_toml())),
        );
        plans.push(relative_to_cwd(&path));
    }
    if args.format == OutputFormat::Json {
        print_stdout(&crate::render::crash::render_scenario_json(&result, &plans));
        return Ok(result.exit_code());
    }
    print_stdout(&crate::render::crash::render_scenario_text(&result));
    for plan in plans.iter().filter(|_| !is_interrupted) {
        let mut overrides = overrides.clone();
        overrides.plan_path = Some(plan.into());
        print_stdout("\n");
        defer_error(super::run::run_and_print(session, name, &overrides, args.seed));
    }
    Ok(result.exit_code())
}
