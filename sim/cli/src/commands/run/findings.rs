//! Replays a run for its report, with a progress line.

use std::time::Duration;

use explain::explanation::{EXPLANATION_TIME, Explainer, ExplanationBudget, Findings};
use explain::loss_cause::add_power_loss_note;
use report::progress::{ProgressLine, run_with_progress_updates};
use runner::error::Error;
use seed::outcome::Outcome;

/// Explains `run`, which took `run_time`.
pub fn explain(
    explainer: &Explainer<'_>,
    run: &mut Outcome,
    run_time: Duration,
) -> Result<Findings, Error> {
    with_progress(run_time, |budget| explainer.explain(run, budget))
}

/// Only adds notes to `run`, for output that has no place for other findings.
pub fn add_notes(
    &Explainer { session, scenario, options, .. }: &Explainer<'_>,
    run: &mut Outcome,
    run_time: Duration,
) -> Result<(), Error> {
    with_progress(run_time, |budget| {
        add_power_loss_note(session, scenario, options, run, &|| budget.is_spent())
    })
}

fn with_progress<T>(run_time: Duration, work: impl FnOnce(ExplanationBudget) -> T) -> T {
    let budget = ExplanationBudget::start(EXPLANATION_TIME, run_time);
    let mut progress = ProgressLine::new("replaying to find the cause", budget.total().as_secs());
    let result = run_with_progress_updates(|| progress.tick_elapsed(), || work(budget));
    progress.clear();
    result
}
