//! The replays that `--plan` and `--keep-plan` add for anchors, with a progress line.

use std::path::Path;
use std::sync::Arc;

use explain::anchored::{PlanSearch, anchor_failure};
use explain::replay::exact_replay_plan;
use report::progress::{ProgressLine, run_with_progress_updates};
use report::terminal::print_stderr;
use runner::changes::RunOverrides;
use runner::error::Error;
use runner::files::write_atomically;
use runner::parallel::jobs_or_cpu_count;
use runner::session::Session;
use seed::outcome::Outcome;
use seed::run::Options;
use seed::scenario::Scenario;

/// About the longest that these replays take, for the progress line.
const SEARCH_SECONDS: u64 = 30;
const ANCHORING_SECONDS: u64 = 10;

fn with_progress<T: Send>(label: &str, seconds: u64, work: impl FnOnce() -> T + Send) -> T {
    let mut progress = ProgressLine::new(label, seconds);
    let result = run_with_progress_updates(|| progress.tick_elapsed(), work);
    progress.clear();
    result
}

/// Looks for the failure of an anchored plan that passes as it is.
pub(crate) fn search_plan(
    session: &Session,
    scenario_name: &str,
    seed: Option<u64>,
    overrides: &RunOverrides,
) -> Result<Option<PlanSearch>, Error> {
    if overrides.plan_path.is_none() {
        return Ok(None);
    }
    let directory = session.state_dir("plans");
    let search = with_progress("searching around the plan's anchors", SEARCH_SECONDS, || {
        PlanSearch::run(session, scenario_name, seed, overrides, &directory, &|| false)
    })?;
    if let Some(PlanSearch { report, found: Some(_) }) = &search {
        let result = if report.has_failed {
            format!("run {} of a search around its anchors fails", report.runs)
        } else {
            "as it is, it tests nothing, so a run around its anchors follows".to_string()
        };
        print_stderr(&format!("this build runs the plan differently; {result}\n"));
    }
    Ok(search)
}

/// Saves the plan of `run`, with anchors if it has failed.
pub(crate) fn keep_plan(
    session: &Session,
    path: &Path,
    overrides: &RunOverrides,
    (scenario, options): (&Arc<Scenario>, &Options),
    run: &Outcome,
) -> Result<(), Error> {
    let plan = exact_replay_plan(session, overrides, scenario, options, run)?;
    // First without anchors, so that an interrupt loses only those.
    if path.is_file() || !path.exists() {
        write_atomically(path, &plan.to_toml())?;
    }
    let anchored = with_progress("anchoring the plan", ANCHORING_SECONDS, || {
        anchor_failure(scenario, session.registry, options, plan, jobs_or_cpu_count(None), &|| {
            false
        })
    });
    write_atomically(path, &anchored.to_toml())?;
    print_stderr(&format!("plan saved to {}\n", path.display()));
    Ok(())
}
