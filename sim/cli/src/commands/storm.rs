//! `storm -- COMMAND`: tests any program without a scenario file. The program runs on simulated
//! hosts while clients write and read, and crashes, power losses, disk faults and network faults
//! are injected. Then all faults are healed, new clients must be served, and after a final power
//! loss the acknowledged writes are read back.
//!
//! The arguments become a scenario, which is saved and then searched like any other. The text output
//! ends with the report of the first failing seed or, if nothing was tested, with the notes of such a
//! seed. The JSON output has a line for each seed, and a summary only with a baseline.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use clap::ValueEnum;
use host::unit::parse_duration;
use interrupt::InterruptHandler;
use report::run::text::format_labelled;
use report::sweep::{CiReporter, SweepHtmlReport};
use report::terminal::{defer_error, print_stderr, print_stdout};
use runner::changes::RunOverrides;
use runner::error::Error;
use runner::seeds::{SeedSet, Shard};
use runner::session::Session;
use seed::outcome::exit;
use storm::crash::CrashModel;
use storm::{ClientProtocol, ProbeReport, StormConfig};
use sweep::baseline::run_count_min;
use sweep::search::AimedRun;
use sweep::{Sweep, SweepTally};
use util::shell::shell_quote;
use util::{Invalid, invalid};

use super::sweep::SweepOutputs;
use crate::args::{
    CheckFlags, CiReportArgs, OutputFormat, SearchArgs, SweepRunnerArgs, crash_model_parser,
    parse_env_var, parse_seed, parse_seed_range, setting,
};

/// The runs of a storm without `--seed` and `--seeds`.
const DEFAULT_RUNS: Range<u64> = 0..20;

/// The protocol that the built-in clients use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ProtocolArg {
    /// Redis SET and GET.
    Redis,
    /// Memcached set and get.
    Memcached,
    /// PUT /KEY with the value as the body, and GET /KEY.
    Http,
}

impl From<ProtocolArg> for ClientProtocol {
    fn from(speaks: ProtocolArg) -> ClientProtocol {
        match speaks {
            ProtocolArg::Redis => ClientProtocol::Redis,
            ProtocolArg::Memcached => ClientProtocol::Memcached,
            ProtocolArg::Http => ClientProtocol::Http,
        }
    }
}

/// The arguments of `storm`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  wavetank storm -- redis-server --appendonly yes --dir /data
  wavetank storm --speaks http --port 8080 -- ./target/release/my-service --data /data
  wavetank storm --hosts 3 --client ./my-load.sh -- ./my-service --id {id} --peers {peers:7000}
  wavetank storm --compose compose.yaml --client ./load.py
  wavetank storm --compose compose.yaml --client ./load.py --previous shop:1.4

In a command, {id} expands to the host's number, {host} to its name (n1), {peers} to the names of
the other hosts and {hosts} to all names; {peers:7000} adds a port to each. The program should store
its state in /data. It can read this machine's files, but its writes never change them.

A custom client prints one line before each request and one after it, and flushes stdout:
  {\"type\": \"invoke\", \"process\": 0, \"f\": \"write\", \"key\": \"a\", \"value\": 1}
  {\"type\": \"ok\", \"process\": 0, \"f\": \"write\", \"key\": \"a\", \"value\": 1}
Instead of \"ok\", use \"fail\" if the request definitely had no effect, or \"info\" if it may have.")]
pub struct StormArgs {
    /// Test the services of a compose file, instead of a command. Repeat it to add override files, or
    /// name a directory for its default files. Clients reach a service by its name.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["command", "hosts", "others", "env", "files", "spread_clients"])]
    pub compose: Vec<PathBuf>,
    /// Run this many replicas of a service of the compose file. 0 leaves it out (repeatable).
    #[arg(long, value_name = "SERVICE=COUNT", value_parser = parse_scale, requires = "compose")]
    pub scale: Vec<(String, u32)>,
    /// Test a rolling upgrade: the hosts start with this version, and are upgraded one by one under the
    /// load. Half of the seeds stop halfway, with mixed versions. Give the previous command, or only its
    /// program. With --compose, give IMAGE or SERVICE=IMAGE (repeatable).
    #[arg(long, value_name = "VERSION")]
    pub previous: Vec<String>,
    /// The number of hosts that run the command.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=64))]
    pub hosts: u64,
    /// The protocol for the built-in clients [default: inferred from the program's name].
    #[arg(long, value_enum, conflicts_with = "client")]
    pub speaks: Option<ProtocolArg>,
    /// The port that the program listens on [default: inferred from its name or its `--port`
    /// argument].
    #[arg(long)]
    pub port: Option<u16>,
    /// A custom client command, which reaches the service at host `n1`. It runs repeatedly with
    /// WAVETANK_PHASE=load, and must get a write acknowledged once all faults are healed. After the
    /// final power loss it runs with WAVETANK_PHASE=after, and must then read back every key and
    /// exit with 0. The operations that it prints are checked; see below.
    #[arg(long, value_name = "COMMAND")]
    pub client: Option<String>,
    /// The number of concurrent clients [default: 4, or 1 with --client].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=1000))]
    pub clients: Option<u64>,
    /// Spread the built-in clients over all hosts, instead of sending them all to `n1`.
    #[arg(long, conflicts_with = "client")]
    pub spread_clients: bool,
    /// Set an environment variable for the program (repeatable). A NAME alone passes yours, and its value
    /// is not stored.
    #[arg(long, value_name = "NAME[=VALUE]", value_parser = parse_env_var)]
    pub env: Vec<String>,
    /// Copy a file or directory onto each host's disk before the first boot (repeatable).
    /// DESTINATION is relative to /data; if it is omitted or ends with `/`, the name of SOURCE is
    /// appended.
    #[arg(long = "file", value_name = "SOURCE[:DESTINATION]", value_parser = parse_file_mapping)]
    pub files: Vec<String>,
    /// Start the program and the client in a copy of the current directory, instead of an empty
    /// /data.
    #[arg(long)]
    pub copy_project: bool,
    /// A different command to run on every host except the first.
    #[arg(long, value_name = "COMMAND")]
    pub others: Option<String>,
    /// Run these seeds, from A up to but excluding B, instead of a search of 20 runs. With --search,
    /// they number the runs of the search.
    #[arg(long, value_name = "A..B", value_parser = parse_seed_range)]
    pub seeds: Option<Range<u64>>,
    /// Run a single seed.
    #[arg(long, value_parser = parse_seed, conflicts_with_all = ["seeds", "search"])]
    pub seed: Option<u64>,
    #[command(flatten)]
    pub search: SearchArgs,
    /// How long clients send requests, in virtual time. Each seed lengthens the run by up to 25%
    /// [default: 5s, or for a cluster a multiple of its failover time].
    #[arg(long, value_parser = parse_duration)]
    pub duration: Option<Duration>,
    /// Start new runs for this much wall-clock time, instead of 20 runs.
    #[arg(long, value_name = "TIME", value_parser = parse_duration, conflicts_with = "seed")]
    pub budget: Option<Duration>,
    /// What a power loss can do to unsynced operations.
    #[arg(long, value_name = "MODEL", value_parser = crash_model_parser(), default_value = "ext4")]
    pub crash_model: CrashModel,
    /// Inject only the final fault (see --final-fault).
    #[arg(long)]
    pub calm: bool,
    /// Fail a seed in which a metric exceeds this bound, such as 'write_p99 <= 50ms' (repeatable).
    #[arg(long = "bound", value_name = "BOUND")]
    pub bounds: Vec<String>,
    /// A `[[fault]]` table to add, for `Storm::fault`.
    #[arg(long = "fault-table", value_name = "TOML", hide = true)]
    pub fault_tables: Vec<String>,
    /// A command that runs before the clients and the faults, for `Storm::setup`.
    #[arg(long, value_name = "COMMAND", hide = true)]
    pub setup_command: Option<String>,
    /// Where to save the generated scenario, without --set [default: under target/ or ~/.local/state/wavetank].
    #[arg(long, value_name = "FILE")]
    pub save: Option<PathBuf>,
    /// The output format.
    #[arg(long, value_enum, default_value = "human")]
    pub format: OutputFormat,
    #[command(flatten)]
    pub checks: CheckFlags,
    /// Override one or more settings of the generated scenario; `show` lists the keys.
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = setting, num_args = 1..)]
    pub sets: Vec<(String, String)>,
    #[command(flatten)]
    pub runner: SweepRunnerArgs,
    /// The program and its arguments.
    #[arg(last = true, required_unless_present = "compose", value_name = "COMMAND")]
    pub command: Vec<String>,
    #[command(flatten)]
    pub findings: CiReportArgs,
}

fn parse_scale(text: &str) -> Result<(String, u32), Invalid> {
    let scale =
        text.split_once('=').and_then(|(name, count)| Some((name.into(), count.parse().ok()?)));
    scale.ok_or_else(|| "write SERVICE=COUNT, such as `worker=2`".into())
}

/// Parses `SOURCE:DESTINATION` or `SOURCE`, and makes both paths absolute.
fn parse_file_mapping(text: &str) -> Result<String, Invalid> {
    let split = text.rsplit_once(':').filter(|_| !std::path::Path::new(text).exists());
    let (source, destination) = split.unwrap_or((text, ""));
    let source = std::fs::canonicalize(source).map_err(|error| invalid!("{source}: {error}"))?;
    let mut destination = std::path::Path::new("/data").join(destination);
    if destination.as_os_str().as_encoded_bytes().ends_with(b"/") {
        destination.extend(source.file_name());
    }
    Ok(format!("{}:{}", source.display(), destination.display()))
}

impl StormArgs {
    fn to_storm(&self, session: &Session) -> Result<StormConfig, Error> {
        let mut storm = match self.command.split_first() {
            Some((program, arguments)) => {
                let mut storm = StormConfig::new(program, arguments);
                storm.host_count = self.hosts;
                storm
            }
            None => StormConfig::from_compose(
                session,
                &self.compose,
                &self.scale.iter().cloned().collect(),
            )?,
        };
        for previous in &self.previous {
            storm.add_previous_version(session, previous)?;
        }
        storm.other_hosts_command = self.others.clone();
        storm.env = self.env.clone();
        storm.files_to_copy = self.files.clone();
        storm.copy_project = self.copy_project;
        storm.crash_model = self.crash_model;
        storm.protocol = self.speaks.map(ClientProtocol::from);
        storm.port = self.port;
        storm.client_command = self.client.clone();
        storm.client_count = self.clients;
        storm.spread_clients = self.spread_clients;
        storm.load_duration = self.duration.unwrap_or(storm.load_duration);
        storm.may_lengthen_load = self.duration.is_none();
        storm.final_fault_only = self.calm;
        storm.bounds = self.bounds.clone();
        storm.fault_tables = self.fault_tables.clone();
        storm.setup_command = self.setup_command.clone();
        storm.allow_stale_reads = self.checks.allow_stale_reads;
        for (key, value) in self.checks.scenario_settings() {
            storm.check_table_entries.extend(value.map(|value| (key, value)));
        }
        Ok(storm)
    }
}

/// Generates a scenario from the arguments, sweeps it and prints the results.
pub(crate) fn cmd_storm(session: &Session, args: &StormArgs) -> Result<i32, Error> {
    let site_memory = args.search.read_memory()?;
    let baseline = args.findings.baseline()?;
    let (scenario_path, ProbeReport { omissions, failure: mut probe_failure, .. }) =
        args.to_storm(session)?.write_probed_scenario(
            session,
            args.save.as_deref(),
            &args.sets,
            baseline.as_ref().and_then(|it| it.earlier()),
        )?;
    if args.save.is_some() && !args.sets.is_empty() {
        print_stderr(
            "warning: the saved scenario does not include --set; repeat the flag with `sweep`, or edit the file\n",
        );
    }
    let report =
        args.runner.report.as_ref().map(|path| SweepHtmlReport::new(path, session.registry, 1));
    let html_report = report.transpose()?;
    let mut findings = args.findings.clone();
    let given_seeds = args.seed.map(|seed| seed..seed.saturating_add(1)).or(args.seeds.clone());
    let seeds = given_seeds.clone().unwrap_or(DEFAULT_RUNS);
    let own_seeds = SeedSet::from_range(seeds, args.runner.shard.unwrap_or_default());
    if let Some((failure, first_seed)) = probe_failure.as_ref().zip(own_seeds.first_at_or_after(0))
        && failure.is_shown_by(session, &scenario_path, &args.sets, first_seed)?
    {
        probe_failure = None;
    }
    let has_failed_probe = probe_failure.is_some();
    if has_failed_probe {
        // No fault is tested then, so the storm can neither pass nor show that a known failure is gone.
        findings.new_only = false;
        findings.remember = false;
    }
    let mut ci_reporter = CiReporter::new(session, &findings.ci_files(), false)?;
    ci_reporter.omissions.clone_from(&omissions);
    let overrides = RunOverrides::from_settings(args.sets.clone());
    let mut config = args.runner.sweep_config(&scenario_path);
    config.run_spec.overrides = overrides.clone();
    config.run_spec.search = args.search.is_given() || given_seeds.is_none() && !args.calm;
    config.site_memory = site_memory;
    let runs_for_baseline = baseline.as_ref().map(|_| 0..run_count_min(config.run_spec.search));
    let default_runs = runs_for_baseline.clone().unwrap_or(DEFAULT_RUNS);
    // Seeds that were asked for, or whose results are compared or combined with others, all run.
    config.ends_if_no_fault_is_needed = given_seeds.is_none()
        && findings.known.is_none()
        && baseline.is_none()
        && !has_failed_probe
        && args.runner.shard.is_none()
        && args.runner.out.is_none();
    config.seeds = given_seeds.or(args.budget.is_none().then_some(default_runs));
    config.time_budget = args.budget;
    config.budget_seeds_min =
        runs_for_baseline.map_or(0, |runs| runs.end.div_ceil(config.shard.shard_count));
    config.has_generated_scenario = args.runner.out.is_some();
    if let Some(failure) = probe_failure {
        let advice = match failure.opt_out.as_str() {
            "" => "To skip the probe, pass `--set value_size=0B deletes=0%`".to_string(),
            opt_out => {
                format!("If the server is not meant for such requests, pass `--set {opt_out}`")
            }
        };
        print_stderr(&format!(
            "note: the server failed in a probe without faults, so only that run follows, and it cannot \
             be a known failure. {advice}\n"
        ));
        config.run_spec.overrides.settings.extend(failure.settings);
        config.run_spec.search = false;
        config.seeds = Some(0..1);
        config.shard = Shard::default();
    }
    config.failure_policy =
        findings.sweep_failure_policy(&ci_reporter, args.runner.tolerance.into());
    let sweep = Sweep::new(session, config)?;
    let reports = SweepOutputs {
        stdout_format: args.format,
        // The output has one object for each seed, but the comparison with a baseline is in the summary.
        prints_json_summary: baseline.is_some(),
        html_report,
        ci_reporter,
        baseline: baseline.filter(|_| !has_failed_probe),
        swarm_table: None,
    };
    let reports = Arc::new(Mutex::new(reports));
    let Some((result, code)) =
        super::sweep::run_and_report(session, &sweep, &reports, &InterruptHandler::install()?)?
    else {
        return Ok(exit::INTERRUPTED);
    };
    args.search.remember(&result);
    let omissions =
        omissions.iter().map(|text| format_labelled("left out", text)).collect::<String>();
    if args.format == OutputFormat::Json {
        print_stderr(&omissions);
        return Ok(code);
    }
    if result.tally.first_test_mistake.is_none() && !omissions.is_empty() {
        print_stdout(&format!("{omissions}\n"));
    }
    let scenario = &result.run_spec.scenario;
    let replay_of = |number| {
        let aimed = result.tally.search.aimed_run(number);
        let mut overrides = result.overrides_of_run(number);
        overrides.settings.extend(aimed.map(AimedRun::setting));
        (overrides, aimed.map_or(number, AimedRun::seed))
    };
    let causes = result.tally.failures_by_cause();
    let mut examples = causes.iter().filter(|it| !it.is_excused).map(|it| &it.example.failed_seed);
    if let Some(failed) = examples.find(|failed| failed.rerun_shows_violation()) {
        let (overrides, seed) = replay_of(failed.seed);
        defer_error(super::run::run_and_print(session, scenario, &overrides, seed));
    } else if let Some(seed) = first_untested_seed(&result.tally).filter(|_| code == exit::VACUOUS)
    {
        let (overrides, seed) = replay_of(seed);
        let notes = super::run::run_and_render_notes(session, scenario, &overrides, seed);
        defer_error(notes.map(|notes| print_stdout(&notes)));
    }
    if let Some(bound) = result.tally.failure_rate_bound().filter(|_| code == exit::OK) {
        print_stdout(&format!("  missed     {}\n", describe_missed(bound, args.budget.is_some())));
    }
    if code != exit::VACUOUS {
        let program = session.registry.launch_command();
        let search_flag = if result.run_spec.search { " --search" } else { "" };
        let change_flags = overrides.to_shell_arguments();
        print_stdout(&format!(
            "  more       {program} sweep {} --seeds 0..1000{search_flag}{change_flags}\n",
            shell_quote(&scenario_path)
        ));
    }
    Ok(code)
}

/// Says how rare a bug a storm could have missed, given its `bound` on the failure rate.
fn describe_missed(bound: f64, has_budget: bool) -> String {
    let advice = if has_budget { "a longer --budget" } else { "`--budget 10min`" };
    let seeds = host::human::format_thousands(bound.recip().ceil() as u64);
    format!("perhaps a bug that fails 1 seed in {seeds} or fewer; {advice} looks for rarer ones")
}

/// Returns a seed that ran but tested nothing, preferably one with a mistake in the test.
fn first_untested_seed(tally: &SweepTally) -> Option<u64> {
    let mistakes =
        tally.listed_failures.iter().filter(|failed| failed.unreplayable_reason.is_none());
    let inconclusive = [&tally.unknown_verdict_seeds, &tally.low_activity_seeds];
    let inconclusive = inconclusive.into_iter().flat_map(|seeds| seeds.first_seeds.iter().copied());
    mistakes.map(|failed| failed.seed).chain(inconclusive).next()
}
