//! Tests the indexer's batching, locking and backoff on a real host with real files.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use host::real::Machine;
use tokio::sync::oneshot;

use super::*;
use crate::config::settings_with;

struct IndexerFixture {
    machine: Machine,
    root_dir: PathBuf,
    indexer: FullTextIndexer,
    queue_fill_calls: Arc<AtomicU64>,
}

impl IndexerFixture {
    /// `queue` is the length and capacity that the log reports for its queue.
    fn new(name: &str, settings: &[(&str, &str)], queue: (u64, u64)) -> IndexerFixture {
        let dir = format!("wavetank-indexer-{name}-{}", std::process::id());
        let root_dir = std::env::temp_dir().join(dir);
        let _ = std::fs::remove_dir_all(&root_dir);
        let machine = Machine::builder("n1", root_dir.clone()).start().unwrap();
        let own = settings_with(settings);
        let queue_fill_calls = Arc::new(AtomicU64::new(0));
        let counted = queue_fill_calls.clone();
        let pressure: LogQueueFillFn = Arc::new(move || {
            counted.fetch_add(1, Ordering::SeqCst);
            queue
        });
        let indexer = FullTextIndexer::start(&machine.host(), &own, pressure);
        IndexerFixture { machine, root_dir, indexer, queue_fill_calls }
    }

    fn len(&self, file: &str) -> u64 {
        std::fs::metadata(self.root_dir.join(file)).map_or(0, |m| m.len())
    }

    /// Waits until `file` is `bytes` bytes long and returns the elapsed time.
    fn wait_for_file_len(&self, file: &str, bytes: u64) -> Duration {
        let start = Instant::now();
        while self.len(file) != bytes {
            assert!(start.elapsed() < Duration::from_secs(20), "{file} has {}", self.len(file));
            std::thread::sleep(Duration::from_millis(2));
        }
        start.elapsed()
    }

    /// Acquires the lock. Dropping the returned file releases it.
    fn acquire_file_lock(&self, name: &'static str) -> File {
        let (tx, rx) = oneshot::channel();
        let disk = self.machine.host().disk();
        self.machine.host().thread("other").spawn("lock", async move {
            let _ = tx.send(disk.open(name, OpenMode::Locked).await);
        });
        rx.blocking_recv().unwrap().unwrap()
    }

    fn shut_down(self) {
        self.machine.shutdown();
        let _ = std::fs::remove_dir_all(&self.root_dir);
    }
}

fn test_topic_name() -> Arc<str> {
    "t".into()
}

#[test]
fn off_does_nothing() {
    let fixture = IndexerFixture::new("off", &[], (0, 1));
    fixture.indexer.queue_records(&test_topic_name(), 5_000, 1_000_000);
    std::thread::sleep(Duration::from_millis(50));
    assert!(
        !fixture.root_dir.join("volumes").exists()
            && fixture.queue_fill_calls.load(Ordering::SeqCst) == 0
    );
    fixture.shut_down();
}

#[test]
fn full_batch_is_indexed_immediately_and_remainder_after_a_second() {
    let fixture = IndexerFixture::new("batch", &[("indexer", "on")], (0, 1));
    fixture.indexer.queue_records(&test_topic_name(), 1_500, 150_000);
    let first = fixture.wait_for_file_len("volumes/index/t/segment", 30_000);
    assert!(first < Duration::from_millis(900), "{first:?}");
    let rest = fixture.wait_for_file_len("volumes/index/t/segment", 45_000);
    assert!(first + rest >= Duration::from_millis(900), "{first:?} {rest:?}");
    fixture.shut_down();
}

#[test]
fn batch_is_dropped_after_three_failed_lock_attempts() {
    let fixture =
        IndexerFixture::new("busy", &[("indexer", "on"), ("indexer_device", "same")], (0, 1));
    let held = fixture.acquire_file_lock("index/t/.writer.lock");
    fixture.indexer.queue_records(&test_topic_name(), 1_000, 100_000);
    std::thread::sleep(Duration::from_millis(500));
    assert_eq!(fixture.len("index/t/segment"), 0);
    drop(held);
    fixture.indexer.queue_records(&test_topic_name(), 1_000, 200_000);
    fixture.wait_for_file_len("index/t/segment", 60_000);
    fixture.shut_down();
}

/// A batch that finds the lock busy is written once the lock is free. On a slow host it may use up
/// its three attempts first and be dropped, but not ten times in a row.
#[test]
fn shared_directory_lock_excludes_other_brokers() {
    let fixture = IndexerFixture::new("shared", &[("indexer", "shared")], (0, 1));
    let written = (0..10).any(|_| {
        let held = fixture.acquire_file_lock("common/index/t/.writer.lock");
        fixture.indexer.queue_records(&test_topic_name(), 1_000, 100_000);
        std::thread::sleep(Duration::from_millis(70));
        assert_eq!(fixture.len("volumes/index/t/segment"), 0);
        drop(held);
        std::thread::sleep(Duration::from_millis(500));
        fixture.len("volumes/index/t/segment") > 0
    });
    assert!(written, "the batch was never written after the lock was released");
    fixture.shut_down();
}

#[test]
fn indexer_backs_off_three_times_when_log_is_busy() {
    let dynamic = [("indexer", "on"), ("indexer_priority", "dynamic")];
    let fixture = IndexerFixture::new("back", &dynamic, (6, 10));
    fixture.indexer.queue_records(&test_topic_name(), 1_000, 100_000);
    let waited = fixture.wait_for_file_len("volumes/index/t/segment", 30_000);
    assert!(waited >= 3 * BUSY_LOG_BACKOFF, "{waited:?}");
    fixture.shut_down();
    let fixture = IndexerFixture::new("calm", &dynamic, (5, 10));
    fixture.indexer.queue_records(&test_topic_name(), 1_000, 100_000);
    fixture.wait_for_file_len("volumes/index/t/segment", 30_000);
    assert_eq!(fixture.queue_fill_calls.load(Ordering::SeqCst), 1);
    fixture.shut_down();
}
