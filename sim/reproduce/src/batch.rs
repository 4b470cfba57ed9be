//! Runs a batch of scenarios and shows its progress.

use std::sync::atomic::Ordering;

use interrupt::InterruptHandler;
use report::progress::{ProgressLine, run_with_progress_updates};
use runner::error::Error;
use runner::session::Session;
use sweep::batch::{self, BatchProgress, ScenarioRuns, ScenarioSeeds};

/// Runs each order (a scenario and its seeds) on `jobs` worker processes. Returns `None` if
/// interrupted.
pub(crate) fn run_scenario_batch(
    session: &Session,
    name: &str,
    orders: &[ScenarioSeeds],
    jobs: usize,
    interrupt: &InterruptHandler,
) -> Result<Option<Vec<ScenarioRuns>>, Error> {
    let total = orders.iter().map(|order| order.seeds.end - order.seeds.start).sum();
    let mut progress = ProgressLine::new(name, total).with_item_noun("runs");
    let counters = BatchProgress::default();
    // A single run can take minutes, so the progress line is updated on a timer.
    let runs = run_with_progress_updates(
        || {
            progress.tick(
                counters.finished_seeds.load(Ordering::Relaxed),
                counters.failed_seeds.load(Ordering::Relaxed),
            )
        },
        || batch::run_sweep_batch(session, orders, jobs, &|| interrupt.is_stopped(), &counters),
    );
    progress.clear();
    // An error also stops any other batches in this process.
    interrupt.stop_flag().fetch_or(runs.is_err(), Ordering::SeqCst);
    runs
}
