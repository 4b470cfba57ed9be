//! Tests of a blocked thread whose task is cancelled, times out, is paused or is killed.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::{Host, Work};

use super::{NodeReports, reboot, run_and_collect_reports, with_world};

fn ms(n: u64) -> Duration {
    Duration::from_millis(n)
}

/// Records the time of each of its polls, in milliseconds since `origin`, which is when the node's
/// second task starts.
async fn record_poll_times(host: Host, polls: NodeReports<u64>, origin: host::Mono) {
    loop {
        polls.lock().unwrap().push(host.clock().now().since(origin).as_millis() as u64);
        host.clock().sleep(ms(1)).await;
    }
}

/// Runs a node on which the task `blocks` shares a thread with the observer. Returns the observer's
/// poll times from all boots.
fn poll_times_beside_task<F>(
    blocks: impl Fn(Host, u32) -> F + Clone + Send + Sync + 'static,
) -> Vec<u64>
where
    F: Future<Output = ()> + Send + 'static,
{
    let boots = Arc::new(Mutex::new(0));
    run_and_collect_reports(("500ms", 1, 1, ""), move |host: Host, reports| {
        let blocks = blocks.clone();
        let boots = boots.clone();
        async move {
            let boot = {
                let mut boots = boots.lock().unwrap();
                *boots += 1;
                *boots
            };
            let origin = host.clock().now();
            let thread = host.thread("t");
            drop(thread.spawn("observe", record_poll_times(host.clone(), reports, origin)));
            drop(thread.spawn("blocks", blocks(host.clone(), boot)));
            std::future::pending().await
        }
    })
}

/// Counts the polls strictly between `low` and `high`.
fn count_polls_between(polls: &[u64], low: u64, high: u64) -> usize {
    polls.iter().filter(|at| **at > low && **at < high).count()
}

#[test]
fn dropping_the_future_unblocks_the_thread() {
    let polls = poll_times_beside_task(|host, _| async move {
        let thread = host.thread("t");
        host.clock().sleep(ms(10)).await;
        let blocked = thread.block_on(std::future::pending::<()>());
        assert!(host.clock().timeout(ms(20), blocked).await.is_none());
        host.clock().sleep(ms(500)).await;
    });
    assert_eq!(count_polls_between(&polls, 10, 30), 0, "{polls:?}");
    assert!(count_polls_between(&polls, 30, 60) > 20, "{polls:?}");
}

#[test]
fn cancelling_the_task_unblocks_the_thread() {
    let polls = poll_times_beside_task(|host, _| async move {
        let thread = host.thread("t");
        let clock = host.clock();
        let own = thread.clone();
        clock.sleep(ms(10)).await;
        let task = thread.spawn("cancelled", async move {
            own.block_on(own.block_on(std::future::pending::<()>())).await;
        });
        let clock = host.clock();
        drop(host.thread("other").spawn("cancels", async move {
            clock.sleep(ms(20)).await;
            task.cancel();
        }));
    });
    assert_eq!(count_polls_between(&polls, 11, 29), 0, "{polls:?}");
    assert!(count_polls_between(&polls, 31, 60) > 20, "{polls:?}");
}

#[test]
fn thread_stays_blocked_across_a_pause_until_reboot() {
    let polls = poll_times_beside_task(|host, boot| async move {
        let thread = host.thread("t");
        if boot > 1 {
            return;
        }
        host.clock().sleep(ms(10)).await;
        let other = host.clock();
        drop(host.thread("other").spawn("pauses", async move {
            other.sleep(ms(10)).await;
            with_world(|world| {
                world.pause_process(0, 0);
                world.resume_process(0);
            });
            other.sleep(ms(20)).await;
            with_world(|world| reboot(world, 0));
        }));
        thread.block_on(std::future::pending::<()>()).await;
    });
    let second = polls.iter().rposition(|at| *at == 0).expect("two boots");
    assert!(polls[..second].iter().all(|at| *at <= 10), "{polls:?}");
    assert!(polls.len() - second > 100, "{polls:?}");
}

#[test]
fn timed_out_work_inside_a_block_stops_using_the_thread() {
    let done = Arc::new(Mutex::new(None));
    let result_slot = done.clone();
    poll_times_beside_task(move |host, _| {
        let result_slot = result_slot.clone();
        async move {
            let thread = host.thread("t");
            let clock = host.clock();
            let work = Work { kind: "conformance_hold", bytes: 0 };
            let span = thread.block_on(async {
                assert!(clock.timeout(ms(5), thread.run_job(work, || ())).await.is_none());
                let start = clock.now();
                thread.run_job(work, || clock.now().since(start)).await
            });
            *result_slot.lock().unwrap() = Some(span.await);
        }
    });
    // The first job had 15 ms left when its timeout dropped it.
    let span = done.lock().unwrap().take().expect("the job ran");
    assert!(span >= ms(20) && span < ms(21), "{span:?}");
}
