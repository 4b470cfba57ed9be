//! Runs a batch of scenarios and shows its progress.

use std::sync::atomic::Ordering;

use kernel::error::Error;
use kernel::session::Session;
use kernel::sweep::batch::{self, BatchEntry, Counters, Runs};
use report::interrupt::Interrupt;
use report::progress::{Progress, with_periodic_updates};

/// Runs each order (a scenario and its seeds) on `jobs` worker processes. Returns `None` if
/// interrupted.
pub(crate) fn run_batch(
    session: &Session,
    name: &str,
    orders: &[BatchEntry],
    jobs: usize,
    interrupt: &Interrupt,
) -> Result<Option<Vec<Runs>>, Error> {
    let total = orders.iter().map(|order| order.seeds.end - order.seeds.start).sum();
    let mut progress = Progress::runs(name, total);
    let counters = Counters::default();
    // A single run can take minutes, so the progress line is updated on a timer.
    let runs = with_periodic_updates(
        || {
            progress.tick(
                counters.finished.load(Ordering::Relaxed),
                counters.failed.load(Ordering::Relaxed),
            )
        },
        || batch::run(session, orders, jobs, &|| interrupt.is_stopped(), &counters),
    );
    progress.clear();
    // An error also stops any other batches in this process.
    interrupt.stop().fetch_or(runs.is_err(), Ordering::SeqCst);
    runs
}
