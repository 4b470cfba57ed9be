//! Runs work items on a pool of threads. Each thread takes the next item when it finishes one, and
//! the calling thread receives the results in completion order. For worker processes, see
//! [`crate::worker`].

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, Sender};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use seed::cancellation::Cancellation;
use seed::outcome::Outcome;
use seed::registry::Registry;
use seed::run::{Hooks, Options, RunError, run_seed};
use seed::scenario::Scenario;

use crate::error::Error;
use crate::session::Session;

/// A cancellation callback, polled before each work item and during runs. Once it returns true, no
/// more work starts.
pub type ShouldStopFn<'a> = &'a (dyn Fn() -> bool + Sync);

/// Locks a mutex, ignoring poisoning. Use it only for data that a panic cannot leave half updated.
pub fn lock_ignoring_poison<T: ?Sized>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the requested number of concurrent jobs, or by default one per core.
pub fn jobs_or_cpu_count(requested: Option<u16>) -> usize {
    let cores = || std::thread::available_parallelism().map_or(1, usize::from);
    requested.map_or_else(cores, usize::from)
}

/// Calls `worker` once on each of `threads` threads, with the thread's index, and passes what they
/// send to `on_message` on the calling thread. Returns when all workers have returned.
pub fn run_workers<M: Send>(
    threads: usize,
    worker: impl Fn(usize, Sender<M>) + Sync,
    on_message: impl FnMut(M),
) {
    let (sender, receiver) = mpsc::channel();
    std::thread::scope(|scope| {
        for index in 0..threads {
            let sender = sender.clone();
            let worker = &worker;
            scope.spawn(move || worker(index, sender));
        }
        // The receiver ends when the last sender is gone.
        drop(sender);
        receiver.into_iter().for_each(on_message);
    });
}

/// Calls `work` for each index in `0..count` on up to `threads` threads, and passes each result to
/// `on_result` on the calling thread. No item starts once `stop` returns true.
pub fn parallel_for_each<T: Send>(
    count: usize,
    threads: usize,
    stop: ShouldStopFn<'_>,
    work: impl Fn(usize) -> T + Sync,
    mut on_result: impl FnMut(usize, T),
) {
    let next = AtomicUsize::new(0);
    let worker = |_, results: Sender<(usize, T)>| {
        while !stop() {
            let index = next.fetch_add(1, Ordering::Relaxed);
            if index >= count || results.send((index, work(index))).is_err() {
                return;
            }
        }
    };
    run_workers(threads.min(count), worker, |(index, result)| on_result(index, result));
}

/// Calls `work` for each index in `0..count` on up to `threads` threads, but at least one. Returns
/// the results in the order of the indices.
pub fn parallel_map<T: Send>(
    count: usize,
    threads: usize,
    work: impl Fn(usize) -> T + Sync,
) -> Vec<T> {
    let mut results = BTreeMap::new();
    parallel_for_each(count, threads.max(1), &|| false, work, |index, result| {
        results.insert(index, result);
    });
    results.into_values().collect()
}

/// Runs one seed. Returns `None` if `stop` has cancelled it.
pub fn run_until(
    scenario: &Arc<Scenario>,
    registry: &'static Registry,
    options: &Options,
    stop: &dyn Fn() -> bool,
) -> Result<Option<Outcome>, RunError> {
    let cancellation = Cancellation::when(stop);
    match run_seed(scenario, registry, options, Hooks::default().until(cancellation)) {
        Err(RunError::Cancelled { .. }) => Ok(None),
        run => run.map(Some),
    }
}

/// Runs scenarios on all cores and returns their outcomes by index. Runs that `stop` cancelled are
/// omitted. `progress` receives the numbers of finished and failed runs.
pub(crate) fn run_scenarios_parallel(
    session: &Session,
    requests: &[(&Arc<Scenario>, Options)],
    stop: ShouldStopFn<'_>,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<BTreeMap<usize, Outcome>, Error> {
    let mut done = BTreeMap::new();
    let mut failed = 0;
    let run_one = |i: usize| {
        let (scenario, options) = &requests[i];
        let run = run_until(scenario, session.registry, options, stop).transpose()?;
        Some(run.map_err(|error| Error::of_run("", &error)))
    };
    progress(0, 0);
    parallel_for_each(requests.len(), jobs_or_cpu_count(None), stop, run_one, |i, outcome| {
        let Some(outcome) = outcome else { return };
        failed += u64::from(outcome.as_ref().is_ok_and(|run| run.failed()));
        done.insert(i, outcome);
        progress(done.len() as u64, failed);
    });
    done.into_iter().map(|(i, outcome)| Ok((i, outcome?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn map_returns_results_in_index_order_whichever_finishes_first() {
        // Item 2 can only start on the thread that has sent the result of item 1.
        let third_has_started = std::sync::Barrier::new(2);
        let work = |index| {
            if index != 1 {
                third_has_started.wait();
            }
            index
        };
        assert_eq!(parallel_map(3, 2, work), [0, 1, 2]);
        assert_eq!(parallel_map(2, 0, |index| index), [0, 1]);
    }

    #[test]
    fn each_item_runs_once_and_none_starts_after_stop() {
        let mut results = BTreeMap::new();
        let started = AtomicUsize::new(0);
        parallel_for_each(
            100,
            3,
            &|| false,
            |i| i * i,
            |i, square| {
                results.insert(i, square);
            },
        );
        assert!(results.len() == 100 && results.iter().all(|(i, square)| i * i == *square));
        let stop = || started.load(Ordering::SeqCst) >= 5;
        parallel_for_each(100, 1, &stop, |_| started.fetch_add(1, Ordering::SeqCst), |_, _| ());
        assert_eq!(started.load(Ordering::SeqCst), 5);
    }
}
