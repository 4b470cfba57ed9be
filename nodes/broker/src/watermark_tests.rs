//! What the metadata are told in each way, on a real host, with metadata that answer when they are let.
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

/// Metadata that agree to as many proposals as there are permits, and refuse as many as `refusals` says.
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
        self.permits.acquire().await.expect("open").forget();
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

    /// Notes it on a worker of its own; the receiver gets the outcome.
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
        panic!("never: {what}");
    }

    fn proposals(&self) -> Vec<Vec<(Place, i64)>> {
        self.book.told.lock().proposed.clone()
    }
}

fn place(partition: u32) -> Place {
    Place::new("t", partition)
}

#[test]
fn none_tells_nobody() {
    let bench = Bench::new(&[("watermark_update", "none")]);
    bench.note(&place(0), 5).blocking_recv().unwrap().unwrap();
    assert!(bench.proposals().is_empty() && bench.book.told.lock().remembered.is_empty());
}

#[test]
fn direct_is_remembered_and_never_proposed() {
    let bench = Bench::new(&[("watermark_update", "direct")]);
    bench.note(&place(0), 5).blocking_recv().unwrap().unwrap();
    assert_eq!(bench.book.told.lock().remembered, [(place(0), 5)]);
    assert!(bench.proposals().is_empty());
}

#[test]
fn logged_waits_and_takes_along_what_came_meanwhile() {
    let bench = Bench::new(&[("watermark_update", "logged")]);
    let mut first = bench.note(&place(0), 1);
    bench.until("the first proposal", |told| told.proposed.len() == 1);
    let rest: Vec<_> = (2..=9).map(|end| bench.note(&place(end as u32 % 2), end)).collect();
    // The worker is one thread, so once a marker task has run, all of them are pending.
    let (tx, rx) = oneshot::channel::<()>();
    bench.machine.host().thread("worker").spawn("marker", async move {
        let _ = tx.send(());
    });
    rx.blocking_recv().unwrap();
    assert!(first.try_recv().is_err(), "acknowledged before the metadata have it");
    bench.book.permits.add_permits(2);
    first.blocking_recv().unwrap().unwrap();
    rest.into_iter().for_each(|rx| rx.blocking_recv().unwrap().unwrap());
    let wanted = [vec![(place(0), 1)], vec![(place(0), 8), (place(1), 9)]];
    assert_eq!(bench.proposals(), wanted);
}

#[test]
fn logged_tells_who_waited_that_it_failed() {
    let bench = Bench::new(&[("watermark_update", "logged")]);
    *bench.book.refusals.lock() = 1;
    bench.book.permits.add_permits(2);
    let refused = bench.note(&place(0), 1).blocking_recv().unwrap().unwrap_err();
    assert_eq!(refused.kind(), io::ErrorKind::TimedOut);
    bench.note(&place(0), 2).blocking_recv().unwrap().unwrap();
}

#[test]
fn spawned_waits_for_nothing_and_proposes_each_batch() {
    let bench = Bench::new(&[("watermark_update", "spawned")]);
    for end in 1..=20 {
        bench.note(&place(0), end).blocking_recv().unwrap().unwrap();
    }
    // None of the proposals has been agreed on, and each is a task that holds memory.
    bench.until("all proposals", |told| told.proposed.len() == 20);
    assert_eq!(bench.machine.host().memory().used(), 20 * TASK_BYTES);
    assert_eq!(bench.book.told.lock().remembered.len(), 20);
    bench.book.permits.add_permits(20);
    bench.until("the memory of tasks that ended", |_| bench.machine.host().memory().used() == 0);
}

#[test]
fn background_proposes_the_last_now_and_then_and_again_if_refused() {
    let bench = Bench::new(&[("watermark_update", "background"), ("watermark_interval", "30ms")]);
    *bench.book.refusals.lock() = 1;
    for end in 1..=20 {
        bench.note(&place(0), end).blocking_recv().unwrap().unwrap();
    }
    bench.until("a proposal", |told| !told.proposed.is_empty());
    bench.book.permits.add_permits(10);
    bench.until("another after the refusal", |told| told.proposed.len() >= 2);
    let first = bench.proposals()[0].clone();
    let last = bench.proposals().pop().unwrap();
    assert!(first.len() == 1 && first[0].1 <= 20, "{first:?}");
    assert_eq!(last, [(place(0), 20)]);
}
