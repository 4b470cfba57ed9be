//! Tests the indexer's batching, locking and backoff on a real host with real files.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use host::real::Machine;
use tokio::sync::oneshot;

use super::*;
use crate::config::own;

struct Bench {
    machine: Machine,
    root: PathBuf,
    indexer: Indexer,
    asked: Arc<AtomicU64>,
}

impl Bench {
    /// `queue` is the length and capacity that the log reports for its queue.
    fn new(name: &str, settings: &[(&str, &str)], queue: (u64, u64)) -> Bench {
        let dir = format!("wavetank-indexer-{name}-{}", std::process::id());
        let root = std::env::temp_dir().join(dir);
        let _ = std::fs::remove_dir_all(&root);
        let machine = Machine::builder("n1", root.clone()).start().unwrap();
        let own = own(settings);
        let asked = Arc::new(AtomicU64::new(0));
        let counted = asked.clone();
        let pressure: Pressure = Arc::new(move || {
            counted.fetch_add(1, Ordering::SeqCst);
            queue
        });
        let indexer = Indexer::start(&machine.host(), &own, pressure);
        Bench { machine, root, indexer, asked }
    }

    fn len(&self, file: &str) -> u64 {
        std::fs::metadata(self.root.join(file)).map_or(0, |m| m.len())
    }

    /// Waits until `file` is `bytes` bytes long and returns the elapsed time.
    fn until(&self, file: &str, bytes: u64) -> Duration {
        let begun = Instant::now();
        while self.len(file) != bytes {
            assert!(begun.elapsed() < Duration::from_secs(20), "{file} has {}", self.len(file));
            std::thread::sleep(Duration::from_millis(2));
        }
        begun.elapsed()
    }

    /// Acquires the lock. Dropping the returned file releases it.
    fn lock(&self, name: &'static str) -> File {
        let (tx, rx) = oneshot::channel();
        let disk = self.machine.host().disk();
        self.machine.host().thread("other").spawn("lock", async move {
            let _ = tx.send(disk.open(name, OpenMode::Locked).await);
        });
        rx.blocking_recv().unwrap().unwrap()
    }

    fn end(self) {
        self.machine.shutdown();
        let _ = std::fs::remove_dir_all(&self.root);
    }
}

fn topic() -> Arc<str> {
    "t".into()
}

#[test]
fn off_does_nothing() {
    let bench = Bench::new("off", &[], (0, 1));
    bench.indexer.add(&topic(), 5_000, 1_000_000);
    std::thread::sleep(Duration::from_millis(50));
    assert!(!bench.root.join("volumes").exists() && bench.asked.load(Ordering::SeqCst) == 0);
    bench.end();
}

#[test]
fn full_batch_is_indexed_immediately_and_remainder_after_a_second() {
    let bench = Bench::new("batch", &[("indexer", "on")], (0, 1));
    bench.indexer.add(&topic(), 1_500, 150_000);
    let first = bench.until("volumes/index/t/segment", 30_000);
    assert!(first < Duration::from_millis(900), "{first:?}");
    let rest = bench.until("volumes/index/t/segment", 45_000);
    assert!(first + rest >= Duration::from_millis(900), "{first:?} {rest:?}");
    bench.end();
}

#[test]
fn batch_is_dropped_after_three_failed_lock_attempts() {
    let bench = Bench::new("busy", &[("indexer", "on"), ("indexer_device", "same")], (0, 1));
    let held = bench.lock("index/t/.writer.lock");
    bench.indexer.add(&topic(), 1_000, 100_000);
    std::thread::sleep(Duration::from_millis(500));
    assert_eq!(bench.len("index/t/segment"), 0);
    drop(held);
    bench.indexer.add(&topic(), 1_000, 200_000);
    bench.until("index/t/segment", 60_000);
    bench.end();
}

/// A batch that finds the lock busy is written once the lock is free. On a slow host it may use up
/// its three attempts first and be dropped, but not ten times in a row.
#[test]
fn shared_directory_lock_excludes_other_brokers() {
    let bench = Bench::new("shared", &[("indexer", "shared")], (0, 1));
    let written = (0..10).any(|_| {
        let held = bench.lock("common/index/t/.writer.lock");
        bench.indexer.add(&topic(), 1_000, 100_000);
        std::thread::sleep(Duration::from_millis(70));
        assert_eq!(bench.len("volumes/index/t/segment"), 0);
        drop(held);
        std::thread::sleep(Duration::from_millis(500));
        bench.len("volumes/index/t/segment") > 0
    });
    assert!(written, "the batch was never written after the lock was released");
    bench.end();
}

#[test]
fn indexer_backs_off_three_times_when_log_is_busy() {
    let dynamic = [("indexer", "on"), ("indexer_priority", "dynamic")];
    let bench = Bench::new("back", &dynamic, (6, 10));
    bench.indexer.add(&topic(), 1_000, 100_000);
    let waited = bench.until("volumes/index/t/segment", 30_000);
    assert!(waited >= 3 * STEP_BACK, "{waited:?}");
    bench.end();
    let bench = Bench::new("calm", &dynamic, (5, 10));
    bench.indexer.add(&topic(), 1_000, 100_000);
    bench.until("volumes/index/t/segment", 30_000);
    assert_eq!(bench.asked.load(Ordering::SeqCst), 1);
    bench.end();
}
