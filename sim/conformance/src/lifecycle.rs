//! Conformance cases for tasks and boots: joining and cancelling tasks, independent random streams,
//! shutdown notification, reboots that preserve only the disk, and panics that affect only their
//! host.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use host::{Chunks, Clock, IoClass, Mono, OpenMode};

use super::{
    CaseResult, ConformanceEnv, ErrorContext, WAIT_TIMEOUT, ensure, ms, spawn_on_main_thread,
};

const IO_CLASS: IoClass = IoClass("conformance");

/// Waits until `flag` is set. Returns false on timeout.
async fn wait_until_set(clock: &Clock, flag: &AtomicBool) -> bool {
    let deadline = clock.now() + WAIT_TIMEOUT;
    while !flag.load(Ordering::SeqCst) {
        if clock.now() > deadline {
            return false;
        }
        clock.sleep(ms(2)).await;
    }
    true
}

/// Sets the flag when dropped.
struct SetOnDrop(Arc<AtomicBool>);

impl Drop for SetOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
    }
}

pub(super) async fn tasks_can_be_joined(env: Arc<dyn ConformanceEnv>) -> CaseResult {
    let host = env.host("n1");
    let clock = host.clock();
    let thread = host.thread("main");
    let done = Arc::new(AtomicBool::new(false));
    let flag = done.clone();
    let task_clock = host.clock();
    let task = thread.spawn("nap", async move {
        task_clock.sleep(ms(20)).await;
        flag.store(true, Ordering::SeqCst);
    });
    ensure!(clock.timeout(WAIT_TIMEOUT, task.join()).await.is_some(), "a task cannot be joined");
    ensure!(done.load(Ordering::SeqCst), "join returned before the task ended");
    let quick = thread.spawn("quick", async {});
    clock.sleep(ms(10)).await;
    ensure!(
        clock.timeout(WAIT_TIMEOUT, quick.join()).await.is_some(),
        "a finished task cannot be joined"
    );
    // Dropping the handle detaches the task, which keeps running.
    let survived = Arc::new(AtomicBool::new(false));
    let flag = survived.clone();
    let task_clock = host.clock();
    drop(host.thread("other").spawn("alone", async move {
        task_clock.sleep(ms(5)).await;
        flag.store(true, Ordering::SeqCst);
    }));
    ensure!(wait_until_set(&clock, &survived).await, "a task ended when its handle was dropped");
    Ok(())
}

pub(super) async fn tasks_can_be_cancelled(env: Arc<dyn ConformanceEnv>) -> CaseResult {
    let host = env.host("n1");
    let clock = host.clock();
    let thread = host.thread("main");
    for head_start in [ms(0), ms(10)] {
        let dropped = Arc::new(AtomicBool::new(false));
        let woke = Arc::new(AtomicBool::new(false));
        let guard = SetOnDrop(dropped.clone());
        let flag = woke.clone();
        let task_clock = host.clock();
        let task = thread.spawn("sleeper", async move {
            let _guard = guard;
            task_clock.sleep(ms(60)).await;
            flag.store(true, Ordering::SeqCst);
            task_clock.sleep_until(Mono::NEVER).await;
        });
        if head_start > ms(0) {
            clock.sleep(head_start).await;
        }
        task.cancel();
        ensure!(
            wait_until_set(&clock, &dropped).await,
            "a cancelled task's future was not dropped"
        );
        clock.sleep(ms(90)).await;
        ensure!(!woke.load(Ordering::SeqCst), "a cancelled task kept running");
    }
    Ok(())
}

pub(super) async fn random_streams_differ(env: Arc<dyn ConformanceEnv>) -> CaseResult {
    let mut samples = BTreeSet::new();
    let mut streams = 0;
    for host in ["n1", "n2"] {
        for stream in ["election", "backoff"] {
            for key in [0, 1, u64::MAX] {
                let mut rng = env.host(host).rng(stream, key);
                streams += 1;
                samples.insert([rng.bits(), rng.bits()]);
            }
        }
    }
    ensure!(
        samples.len() == streams,
        "{streams} random streams produced only {} distinct outputs",
        samples.len()
    );
    Ok(())
}

pub(super) async fn stop_request_reaches_current_and_later_waiters(
    env: Arc<dyn ConformanceEnv>,
) -> CaseResult {
    let local = env.host("n1");
    let remote = env.host("n2");
    let clock = local.clock();
    let notified = Arc::new(AtomicBool::new(false));
    let flag = notified.clone();
    let node = remote.clone();
    let first = spawn_on_main_thread(&remote, "the first to wait for a stop", async move {
        node.stopping().await;
        flag.store(true, Ordering::SeqCst);
        Ok(())
    });
    clock.sleep(ms(30)).await;
    ensure!(!notified.load(Ordering::SeqCst), "`stopping` completed without a stop request");
    env.ask_stop("n2");
    first.wait(&clock).await?;
    let node = remote.clone();
    let later =
        spawn_on_main_thread(&remote, "a waiter that starts after the stop request", async move {
            node.stopping().await;
            Ok(())
        });
    later.wait(&clock).await
}

pub(super) async fn reboot_preserves_only_the_disk(env: Arc<dyn ConformanceEnv>) -> CaseResult {
    let clock = env.host("n1").clock();
    let old = env.host("n2");
    let addr = env.addr("n2", 7000);
    let node = old.clone();
    let listen_addr = addr.clone();
    let ticks = Arc::new(AtomicU64::new(0));
    let counter = ticks.clone();
    let set_up = spawn_on_main_thread(&old, "the first boot", async move {
        let file = node.disk().open("keep/wal", OpenMode::Fresh).await.context("open")?;
        file.append(IO_CLASS, Chunks::from(b"synced".to_vec())).await.context("append")?;
        file.sync(IO_CLASS).await.context("sync")?;
        node.disk().sync_dir().await.context("sync_dir")?;
        let listener = node.net().listen(&listen_addr).await.context("listen")?;
        let task_clock = node.clock();
        node.thread("ticker").spawn("tick", async move {
            let _listener = listener;
            loop {
                counter.fetch_add(1, Ordering::SeqCst);
                task_clock.sleep(ms(2)).await;
            }
        });
        Ok(file)
    });
    let old_file = set_up.wait(&clock).await?;

    clock.sleep(ms(20)).await;
    let new = env.reboot("n2").await;
    let before = ticks.load(Ordering::SeqCst);
    ensure!(before > 0, "a task of the first boot was not polled within 20 ms");

    // Handles from the old boot must have no effect, whatever they return.
    let stale_write = Chunks::from(b" and more".to_vec());
    let _ = clock.timeout(ms(100), old_file.append(IO_CLASS, stale_write)).await;
    let opened = clock.timeout(ms(100), old.disk().open("intruder", OpenMode::Fresh)).await;
    ensure!(!matches!(opened, Some(Ok(_))), "a handle of the old boot opened a file");
    let ran = Arc::new(AtomicBool::new(false));
    let flag = ran.clone();
    drop(old.thread("main").spawn("ghost", async move { flag.store(true, Ordering::SeqCst) }));
    drop(old_file);
    clock.sleep(ms(50)).await;
    ensure!(!ran.load(Ordering::SeqCst), "a handle of the old boot started a task");
    let after = ticks.load(Ordering::SeqCst);
    ensure!(after == before, "a task from the old boot ran for {} more ticks", after - before);

    let node = new.clone();
    let check = spawn_on_main_thread(&new, "the second boot", async move {
        let names = node.disk().list("").await.context("list")?;
        ensure!(names == ["keep/wal"], "the files after the reboot are {names:?}");
        let file = node.disk().open("keep/wal", OpenMode::Existing).await.context("open")?;
        let content = file.read_at(0, 100).await.context("read")?.to_bytes();
        ensure!(&content[..] == b"synced", "after the reboot the file contains {content:?}");
        node.net().listen(&addr).await.context("listen on the old boot's address").map(drop)
    });
    check.wait(&clock).await
}

pub(super) async fn panic_affects_only_its_host(env: Arc<dyn ConformanceEnv>) -> CaseResult {
    let local = env.host("n1");
    let remote = env.host("n2");
    let clock = local.clock();
    let ticks = Arc::new(AtomicU64::new(0));
    let counter = ticks.clone();
    let witness_clock = local.clock();
    let witness = local.thread("other").spawn("witness", async move {
        loop {
            counter.fetch_add(1, Ordering::SeqCst);
            witness_clock.sleep(ms(2)).await;
        }
    });
    let dropped = Arc::new(AtomicBool::new(false));
    let guard = SetOnDrop(dropped.clone());
    drop(remote.thread("main").spawn("doomed", async move {
        let _guard = guard;
        panic!("this panic belongs to the conformance suite");
    }));
    ensure!(wait_until_set(&clock, &dropped).await, "a panicked task's future was not dropped");
    let before = ticks.load(Ordering::SeqCst);
    clock.sleep(ms(50)).await;
    ensure!(ticks.load(Ordering::SeqCst) > before, "the panic stopped a task of another host");
    witness.cancel();
    let new = env.reboot("n2").await;
    let task_clock = new.clock();
    let alive = spawn_on_main_thread(&new, "the boot after the panic", async move {
        task_clock.sleep(ms(1)).await;
        Ok(())
    });
    alive.wait(&clock).await
}
