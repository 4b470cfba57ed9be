//! Runs work items on a pool of threads. Each thread takes the next item when it finishes one, and
//! the calling thread receives the results in completion order. For worker processes, see
//! [`crate::worker`].

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};

use seed::outcome::Outcome;
use seed::run::{Options, run};
use seed::scenario::Scenario;

use crate::error::Error;
use crate::session::Session;

/// A cancellation callback, polled before each work item. Once it returns true, no more work
/// starts.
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
    let (sender, receiver) = mpsc::channel();
    std::thread::scope(|scope| {
        for _ in 0..threads.min(count) {
            let sender = sender.clone();
            let next = &next;
            let work = &work;
            scope.spawn(move || {
                while !stop() {
                    let index = next.fetch_add(1, Ordering::Relaxed);
                    if index >= count || sender.send((index, work(index))).is_err() {
                        return;
                    }
                }
            });
        }
        drop(sender);
        receiver.into_iter().for_each(|(index, result)| on_result(index, result));
    });
}

/// Runs scenarios on all cores and returns their outcomes by index. Runs that `stop` cancelled are
/// omitted. `progress` receives the numbers of finished and failed runs.
pub fn run_scenarios_parallel(
    session: &Session,
    requests: &[(&Arc<Scenario>, Options)],
    stop: ShouldStopFn<'_>,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<BTreeMap<usize, Outcome>, Error> {
    let mut done = BTreeMap::new();
    let mut failed = 0;
    let run_one = |i: usize| run(requests[i].0, session.registry, &requests[i].1);
    progress(0, 0);
    parallel_for_each(requests.len(), jobs_or_cpu_count(None), stop, run_one, |i, outcome| {
        failed += u64::from(outcome.as_ref().is_ok_and(Outcome::failed));
        done.insert(i, outcome);
        progress(done.len() as u64, failed);
    });
    done.into_iter().map(|(i, outcome)| Ok((i, outcome.map_err(Error::invalid_data)?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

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
