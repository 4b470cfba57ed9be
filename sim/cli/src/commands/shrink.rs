//! `shrink SCENARIO --seed N`: prints a seed's failure, each step that made its plan smaller, and
//! then the smallest plan found within the budget, which it writes to a file for `run --plan`.
//!
//! Exits with 0 after a search, 64 if the seed does not fail, and 130 if it was interrupted. The
//! best plan so far is printed and written in that case too, but replaces no earlier plan.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use clap::Args;
use explain::replay::save_shrunk_plan;
use explain::shrink::{FailureIdentity, ShrinkBudget, ShrinkResult, Shrinker};
use interrupt::InterruptHandler;
use report::run::text::RunReport;
use report::terminal::{print_stderr, print_stdout};
use runner::changes::RunOverrides;
use runner::costs::save_costs_in;
use runner::error::Error;
use runner::external_programs::has_images;
use runner::parallel::{jobs_or_cpu_count, lock_ignoring_poison};
use runner::session::{Session, save_costs_of_run};
use seed::history::Trace;
use seed::outcome::exit;
use seed::run::{Hooks, run_seed};

use crate::args::{OutputFormat, RunOverrideArgs, parse_seed};

/// The arguments of `shrink`.
#[derive(Clone, Debug, Args)]
pub struct ShrinkArgs {
    /// A scenario name, or the path of a .toml file.
    pub scenario: String,
    /// The seed [default: from --plan, else MADSIM_TEST_SEED, else 0].
    #[arg(long, value_parser = parse_seed)]
    pub seed: Option<u64>,
    #[command(flatten)]
    pub changes: RunOverrideArgs,
    /// Save the smallest plan in faults/plans, so that every sweep of the scenario replays it.
    #[arg(long)]
    pub keep: bool,
    /// The time limit for the search [default: 60s, or 10min if nodes run from images].
    #[arg(long, value_name = "TIME", value_parser = host::unit::parse_duration)]
    pub budget: Option<Duration>,
    /// Try at most N candidate plans; for a given --jobs, the result then does not depend on
    /// timing.
    #[arg(long, value_name = "N")]
    pub runs: Option<u64>,
    /// The number of candidate plans to run in parallel [default: one per core].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub jobs: Option<u16>,
    /// The output format.
    #[arg(long, value_enum, default_value = "human")]
    pub format: OutputFormat,
}

/// Shrinks the plan of a failing seed.
pub(crate) fn cmd_shrink(session: &Session, args: &ShrinkArgs) -> Result<i32, Error> {
    let search = super::run::plans::search_plan(session, &args.scenario, args.seed, &args.changes)?;
    let changes = search.and_then(|it| it.found).map(RunOverrideArgs);
    let args =
        &ShrinkArgs { changes: changes.unwrap_or_else(|| args.changes.clone()), ..args.clone() };
    let scenario = session.load_scenario(&args.scenario, &args.changes.settings)?;
    let options = session.run_options(&scenario, args.seed, &args.changes, Trace::Ops)?;
    let started = Instant::now();
    let outcome = run_seed(&scenario, session.registry, &options, Hooks::default())?;
    let failure = FailureIdentity::of(&outcome, &scenario)
        .ok_or_else(|| report::shrink::no_failure_error(&outcome))?;
    let is_human = args.format == OutputFormat::Human;
    if is_human {
        let costs = save_costs_of_run(session, &scenario, outcome.seed, &outcome.digest)?;
        let page = RunReport::new(session, &args.scenario, &scenario, &outcome);
        print_stdout(
            &RunReport {
                override_args: args.changes.with_costs(costs.as_deref()).to_shell_arguments(),
                ..page
            }
            .render_verdict_header(),
        );
    }
    let interrupt = InterruptHandler::install()?;
    let default_time = Duration::from_secs(if has_images(&scenario) { 600 } else { 60 });
    let mut budget =
        ShrinkBudget::new(args.budget.unwrap_or(default_time), jobs_or_cpu_count(args.jobs));
    budget.runs_max = args.runs.unwrap_or(u64::MAX);
    let shrinker = Shrinker::new(session, &scenario, &options, &outcome, failure)?;
    if is_human {
        print_stdout(&report::shrink::render_header_and_first_row(
            shrinker.initial_result(),
            started.elapsed(),
        ));
    }
    // The plan has the aimed faults.
    let mut run_overrides = args.changes.0.clone();
    run_overrides.settings.retain(|(key, _)| key != sweep::search::AIM_KEY);
    let output = ShrinkResultWriter {
        simulator_command: session.registry.launch_command(),
        scenario_name_or_path: args.scenario.clone(),
        run_overrides,
        format: args.format,
        project_root: session.project_root(),
        plan_directory: (!args.keep).then(|| session.state_dir("shrink")),
        interrupted_directory: session.state_dir("shrink").join("interrupted"),
        costs_directory: session.state_dir("costs"),
        started,
    };
    let latest = Arc::new(Mutex::new(shrinker.initial_result().clone()));
    interrupt.set_fallback({
        let output = output.clone();
        let latest = latest.clone();
        move || {
            let _ = output.save_and_print(&lock_ignoring_poison(&latest), true);
            std::process::exit(exit::INTERRUPTED);
        }
    });
    let mut result = shrinker.run(budget, &|| interrupt.is_stopped(), &mut |result| {
        let mut latest = lock_ignoring_poison(&latest);
        *latest = result.clone();
        if is_human {
            print_stdout(&report::shrink::render_latest_step_row(result, started.elapsed()));
        }
    });
    result.anchor(session, &options, budget.jobs, &|| interrupt.is_stopped());
    let interrupted = interrupt.claim_output_if_stopped();
    output.save_and_print(&result, interrupted)?;
    Ok(if interrupted { exit::INTERRUPTED } else { exit::OK })
}

/// Saves and prints the result. It owns its data, because the signal handler may have to use it.
#[derive(Clone)]
struct ShrinkResultWriter {
    simulator_command: &'static str,
    scenario_name_or_path: String,
    run_overrides: RunOverrides,
    format: OutputFormat,
    project_root: PathBuf,
    /// Where to save the plan. `None` means the project's `faults/plans`.
    plan_directory: Option<PathBuf>,
    /// Where an interrupted search saves its plan if there is an earlier one, which may be smaller.
    interrupted_directory: PathBuf,
    costs_directory: PathBuf,
    started: Instant,
}

impl ShrinkResultWriter {
    fn save_and_print(&self, result: &ShrinkResult, is_interrupted: bool) -> Result<(), Error> {
        let digest = &result.smallest_case.digest;
        let costs = save_costs_in(&self.costs_directory, &result.scenario, result.seed, digest)?;
        let saved = save_shrunk_plan(
            &self.project_root,
            self.plan_directory.as_deref(),
            is_interrupted.then_some(&self.interrupted_directory),
            &self.run_overrides.with_costs(costs.as_deref()),
            result,
        )?;
        let command = report::shrink::replay_command(
            self.simulator_command,
            &self.scenario_name_or_path,
            &saved,
        );
        if self.format == OutputFormat::Json {
            print_stdout(&report::shrink::render_json(
                result,
                &saved,
                &command,
                self.started.elapsed(),
            ));
            return Ok(());
        }
        print_stdout(&report::shrink::render_smallest_plan(result, &command, is_interrupted));
        if self.plan_directory.is_none() {
            print_stderr(&format!("plan saved to {}\n", saved.path.display()));
        }
        Ok(())
    }
}
