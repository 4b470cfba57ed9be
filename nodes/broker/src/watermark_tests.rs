//! Tests the updates that each `watermark_update` mode sends to the metadata. They run on a real
//! host, against a mock store that responds only when the test allows it.
#![allow(clippy::disallowed_methods)]

use host::real::Machine;
use tokio::sync::Semaphore;

use super::*;
use crate::config::own;

#[derive(Default)]
struct Told {
    remembered: Vec<(Place, i64)>,
    proposed: Vec<Vec<(Place, i64)>>,
}

/// A mock metadata store. Each proposal waits for a permit, and the next `rejections` proposals
/// fail.
#[derive(Clone)]
struct Book {
    told: Arc<Mutex<Told>>,
    permits: Arc<Semaphore>,
    refusals: Arc<Mutex<u64>>,
}

impl Learns for Book {
    fn remember(&self, place: &Place, end: i64) {
        self.told.lock().remembered.push((place.clone(), end));
    }

    async fn propose(&self, ends: Vec<(Place, i64)>) -> io::Result<()> {
        self.told.lock().proposed.push(ends);
        self.permits.acquire().await.expect("the semaphore is open").forget();
        let mut refusals = self.refusals.lock();
        if *refusals > 0 {
            *refusals -= 1;
            return Err(io::ErrorKind::TimedOut.into());
        }
        Ok(())
    }
}

struct Bench {
    machine: Machine,
    book: Book,
    marks: Watermarks<Book>,
}

impl Bench {
    fn new(settings: &[(&str, &str)]) -> Bench {
        let machine = Machine::diskless("n1").start().unwrap();
        let own = own(settings);
        let permits = Arc::new(Semaphore::new(0));
        let book = Book { told: Arc::default(), permits, refusals: Arc::default() };
        let marks = Watermarks::start(&machine.host(), &own, book.clone());
        Bench { machine, book, marks }
    }

    /// Updates the high watermark on the worker thread. The returned receiver yields the result.
    fn note(&self, place: &Place, end: i64) -> oneshot::Receiver<io::Result<()>> {
        let (tx, rx) = oneshot::channel();
        let marks = self.marks.clone();
        let place = place.clone();
        let thread = self.machine.host().thread("worker");
        let of = thread.clone();
        thread.spawn("note", async move {
            let _ = tx.send(marks.note(&of, &place, end).await);
        });
        rx
    }

    fn until(&self, what: &str, holds: impl Fn(&Told) -> bool) {
        for _ in 0..2_000 {
            if holds(&self.book.told.lock()) {
                return;
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        panic!("timed out waiting for {what}");
    }

    fn proposals(&self) -> Vec<Vec<(Place, i64)>> {
        self.book.told.lock().proposed.clone()
    }
}

fn place(partition: u32) -> Place {
    Place::new("t", partition)
}

#[test]
fn none_mode_sends_no_update() {
    let bench = Bench::new(&[("watermark_update", "none")]);
    bench.note(&place(0), 5).blocking_recv().unwrap().unwrap();
    assert!(bench.proposals().is_empty() && bench.book.told.lock().remembered.is_empty());
}

#[test]
fn direct_mode_updates_memory_and_never_proposes() {
    let bench = Bench::new(&[("watermark_update", "direct")]);
    bench.note(&place(0), 5).blocking_recv().unwrap().unwrap();
    assert_eq!(bench.book.told.lock().remembered, [(place(0), 5)]);
    assert!(bench.proposals().is_empty());
}

#[test]
fn logged_mode_waits_for_commit_and_batches_pending_updates() {
    let bench = Bench::new(&[("watermark_update", "logged")]);
    let mut first = bench.note(&place(0), 1);
    bench.until("the first proposal", |told| told.proposed.len() == 1);
    let rest: Vec<_> = (2..=9).map(|end| bench.note(&place(end as u32 % 2), end)).collect();
    // The worker is a single thread, so all updates are pending once this marker task has run.
    let (tx, rx) = oneshot::channel::<()>();
    bench.machine.host().thread("worker").spawn("marker", async move {
        let _ = tx.send(());
    });
    rx.blocking_recv().unwrap();
    assert!(first.try_recv().is_err(), "acknowledged before the metadata commit");
    bench.book.permits.add_permits(2);
    first.blocking_recv().unwrap().unwrap();
    rest.into_iter().for_each(|rx| rx.blocking_recv().unwrap().unwrap());
    let wanted = [vec![(place(0), 1)], vec![(place(0), 8), (place(1), 9)]];
    assert_eq!(bench.proposals(), wanted);
}

#[test]
fn logged_mode_returns_a_failed_proposal_to_the_caller() {
    let bench = Bench::new(&[("watermark_update", "logged")]);
    *bench.book.refusals.lock() = 1;
    bench.book.permits.add_permits(2);
    let refused = bench.note(&place(0), 1).blocking_recv().unwrap().unwrap_err();
    assert_eq!(refused.kind(), io::ErrorKind::TimedOut);
    bench.note(&place(0), 2).blocking_recv().unwrap().unwrap();
}

#[test]
fn spawned_mode_proposes_each_batch_without_waiting() {
    let bench = Bench::new(&[("watermark_update", "spawned")]);
    for end in 1..=20 {
        bench.note(&place(0), end).blocking_recv().unwrap().unwrap();
    }
    // No proposal is committed yet, and each has a task that holds memory.
    bench.until("all proposals", |told| told.proposed.len() == 20);
    assert_eq!(bench.machine.host().memory().used(), 20 * TASK_BYTES);
    assert_eq!(bench.book.told.lock().remembered.len(), 20);
    bench.book.permits.add_permits(20);
    bench.until("finished tasks to release their memory", |_| {
        bench.machine.host().memory().used() == 0
    });
}

#[test]
fn background_mode_proposes_the_latest_value_and_retries() {
    let bench = Bench::new(&[("watermark_update", "background"), ("watermark_interval", "30ms")]);
    *bench.book.refusals.lock() = 1;
    for end in 1..=20 {
        bench.note(&place(0), end).blocking_recv().unwrap().unwrap();
    }
    bench.until("a proposal", |told| !told.proposed.is_empty());
    bench.book.permits.add_permits(10);
    bench.until("a retry after the rejection", |told| told.proposed.len() >= 2);
    let first = bench.proposals()[0].clone();
    let last = bench.proposals().pop().unwrap();
    assert!(first.len() == 1 && first[0].1 <= 20, "{first:?}");
    assert_eq!(last, [(place(0), 20)]);
}
