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
pub type Stop<'a> = &'a (dyn Fn() -> bool + Sync);

/// Locks a mutex, ignoring poisoning. Use it only for data that a panic cannot leave half updated.
pub fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the requested number of concurrent jobs, or by default one per core.
pub fn jobs(asked: Option<u16>) -> usize {
    let cores = || std::thread::available_parallelism().map_or(1, usize::from);
    asked.map_or_else(cores, usize::from)
}

/// Calls `work` for each index in `0..count` on up to `threads` threads, and passes each result to
/// `on_result` on the calling thread. No item starts once `stop` returns true.
pub fn each<T: Send>(
    pieces: usize,
    threads: usize,
    stop: Stop<'_>,
    work: impl Fn(usize) -> T + Sync,
    mut hear: impl FnMut(usize, T),
) {
    let next = AtomicUsize::new(0);
    let (tell, told) = mpsc::channel();
    std::thread::scope(|scope| {
        for _ in 0..threads.min(pieces) {
            let tell = tell.clone();
            let next = &next;
            let work = &work;
            scope.spawn(move || {
                while !stop() {
                    let piece = next.fetch_add(1, Ordering::Relaxed);
                    if piece >= pieces || tell.send((piece, work(piece))).is_err() {
                        return;
                    }
                }
            });
        }
        drop(tell);
        told.into_iter().for_each(|(piece, came)| hear(piece, came));
    });
}

/// Runs scenarios on all cores and returns their outcomes by index. Runs that `stop` cancelled are
/// omitted. `progress` receives the numbers of finished and failed runs.
pub fn runs(
    session: &Session,
    wanted: &[(&Arc<Scenario>, Options)],
    stop: Stop<'_>,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<BTreeMap<usize, Outcome>, Error> {
    let mut done = BTreeMap::new();
    let mut failed = 0;
    let one = |i: usize| run(wanted[i].0, session.registry, &wanted[i].1);
    progress(0, 0);
    each(wanted.len(), jobs(None), stop, one, |i, outcome| {
        failed += u64::from(outcome.as_ref().is_ok_and(Outcome::failed));
        done.insert(i, outcome);
        progress(done.len() as u64, failed);
    });
    done.into_iter().map(|(i, outcome)| Ok((i, outcome.map_err(Error::data)?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_item_runs_once_and_none_starts_after_stop() {
        let mut heard = BTreeMap::new();
        let end = AtomicUsize::new(0);
        each(
            100,
            3,
            &|| false,
            |i| i * i,
            |i, square| {
                heard.insert(i, square);
            },
        );
        assert!(heard.len() == 100 && heard.iter().all(|(i, square)| i * i == *square));
        let stop = || end.load(Ordering::SeqCst) >= 5;
        each(100, 1, &stop, |_| end.fetch_add(1, Ordering::SeqCst), |_, _| ());
        assert_eq!(end.load(Ordering::SeqCst), 5);
    }
}
