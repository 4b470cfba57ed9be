//! Work that is shared among threads: each takes the next piece as soon as it has done its last, and one
//! ear hears what comes of them, in the order in which they end. Runs of a tour or a storm are such pieces,
//! and so are pages of results and the ranges in which plants are searched for.
//!
//! Left out: processes of their own, which seeds of a sweep have (`fleet`).

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};

use kernel::outcome::Outcome;
use kernel::run::{Options, run};
use kernel::scenario::Scenario;

use crate::interrupt::Interrupt;
use crate::progress::Progress;
use crate::session::{Failure, Session};

/// So many at a time as were asked for, else one for each core.
pub fn jobs(asked: Option<u16>) -> usize {
    let cores = || std::thread::available_parallelism().map_or(1, usize::from);
    asked.map_or_else(cores, usize::from)
}

/// Does pieces 0 up to `pieces` on so many threads, and hands over what each came to. None begins once `stop`
/// says so.
pub fn each<T: Send>(
    pieces: usize,
    threads: usize,
    stop: &(dyn Fn() -> bool + Sync),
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

/// Runs scenarios on all cores; those are missing that had not ended when a signal came.
pub fn runs(
    session: &Session,
    mut progress: Progress,
    wanted: &[(&Arc<Scenario>, Options)],
    interrupt: &Interrupt,
) -> Result<BTreeMap<usize, Outcome>, Failure> {
    let mut done = BTreeMap::new();
    let mut failed = 0;
    let one = |i: usize| run(wanted[i].0, session.registry, &wanted[i].1);
    progress.tick(0, 0);
    let stop = || interrupt.stop().load(Ordering::Relaxed);
    each(wanted.len(), jobs(None), &stop, one, |i, outcome| {
        failed += u64::from(outcome.as_ref().is_ok_and(Outcome::failed));
        done.insert(i, outcome);
        progress.tick(done.len() as u64, failed);
    });
    progress.clear();
    done.into_iter().map(|(i, outcome)| Ok((i, outcome.map_err(Failure::data)?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_piece_is_done_once_and_none_begins_after_the_end() {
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
