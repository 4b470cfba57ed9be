//! Tests a log on a real disk with real threads. Concurrent appends appear exactly once and in each
//! thread's order, also after a restart. The commit task groups queued batches.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use host::real::Machine;

use super::tests::{make_batch, settings, test_partition_id};
use super::*;

const APPENDS_PER_PRODUCER: i32 = 300;

/// Spawns `work` on the named thread. The returned receiver yields its result.
fn spawn_on_thread<T: Send + 'static>(
    host: &Host,
    thread: &'static str,
    work: impl Future<Output = T> + Send + 'static,
) -> oneshot::Receiver<T> {
    let (tx, rx) = oneshot::channel();
    host.thread(thread).spawn("test", async move {
        let _ = tx.send(work.await);
    });
    rx
}

/// Starts a host, opens the log, runs `work` and shuts both down. Returns the result and the number
/// of commits.
fn with_log<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
    dir: &Path,
    work: impl FnOnce(Host, PartitionLog) -> F,
) -> (T, u64) {
    let machine = Machine::builder("n1", dir.to_path_buf()).start().unwrap();
    let host = machine.host();
    let commits = Arc::new(AtomicU64::new(0));
    let counts = commits.clone();
    let on_progress: LogCallback = Arc::new(move |_| {
        counts.fetch_add(1, Ordering::SeqCst);
    });
    let own = settings(&[("segment", "64KiB"), ("max_producers", "8")]);
    let opened = async move {
        PartitionLog::open(
            &host,
            &test_partition_id(),
            &own,
            (&HotPathLogger::new(&host, 0), &CacheBudget::from_settings(&own)),
            on_progress,
        )
        .await
    };
    let log = spawn_on_thread(&machine.host(), "main", opened).blocking_recv().unwrap().unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let out = runtime.block_on(work(machine.host(), log.clone()));
    spawn_on_thread(&machine.host(), "main", async move { log.close().await })
        .blocking_recv()
        .unwrap();
    assert_eq!(machine.panics(), Vec::<String>::new());
    machine.shutdown();
    (out, commits.load(Ordering::SeqCst))
}

async fn append_producer_batches(log: PartitionLog, thread: Thread, id: i64) -> Vec<i64> {
    let mut offsets = Vec::new();
    for i in 0..APPENDS_PER_PRODUCER {
        let appended =
            log.append_as_leader(&thread, 1, make_batch(1, 700, Some((id, 0, i)))).await.unwrap();
        offsets.push(appended.first);
    }
    log.wait_durable(offsets.last().unwrap() + 1).await.unwrap();
    offsets
}

#[test]
fn concurrent_appends_survive_a_restart() {
    let dir = std::env::temp_dir().join(format!("wavetank-log-{}", std::process::id()));
    let _ = std::fs::remove_dir_all(&dir);
    let (offsets, commits) = with_log(&dir, |host, log| async move {
        let producing = [("worker-0", 7), ("worker-1", 8)].map(|(name, id)| {
            let thread = host.thread(name);
            spawn_on_thread(&host, name, append_producer_batches(log.clone(), thread, id))
        });
        let mut offsets = Vec::new();
        for one in producing {
            offsets.push(one.await.unwrap());
        }
        assert_eq!(log.durable_end_offset(), 2 * i64::from(APPENDS_PER_PRODUCER));
        offsets
    });
    assert!(commits < 2 * APPENDS_PER_PRODUCER as u64, "{commits} commits");
    let all: std::collections::BTreeSet<i64> = offsets.iter().flatten().copied().collect();
    assert!(all.into_iter().eq(0..2 * i64::from(APPENDS_PER_PRODUCER)));
    let (found, _) = with_log(&dir, |host, log| async move {
        let reading = async move {
            let mut from = 0;
            let mut found = [Vec::new(), Vec::new()];
            while from < log.end_offset() {
                for batch in log.read(from, i64::MAX, 10_000).await.unwrap() {
                    let header = batch.header();
                    assert_eq!(
                        header.base_sequence as usize,
                        found[header.producer_id as usize - 7].len()
                    );
                    found[header.producer_id as usize - 7].push(batch.first_offset());
                    from = batch.last_offset() + 1;
                }
            }
            let cut = log.truncate(500).await.unwrap();
            assert_eq!((cut, log.durable_end_offset()), (500, 500));
            found.to_vec()
        };
        spawn_on_thread(&host, "worker-0", reading).await.unwrap()
    });
    assert_eq!(found, offsets);
    let (end, _) = with_log(&dir, |_, log| async move { log.end_offset() });
    assert_eq!(end, 500);
    let _ = std::fs::remove_dir_all(&dir);
}
