//! Conformance cases for clocks and threads. Timers never fire early and are not excessively late,
//! an alarm uses its latest deadline, and an occupied thread polls no other task. The limits on
//! lateness are loose, because a real machine under load cannot guarantee millisecond precision.

use std::future::Future;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use host::{Chunks, Clock, Host, IoClass, Mono, OpenMode, Task, Thread, Work};

use super::{
    CaseResult, ConformanceEnv, EXCLUSIVITY_TEST_WORK_COST, EXCLUSIVITY_TEST_WORK_KIND,
    WAIT_TIMEOUT, ensure, ms, spawn_on_main_thread,
};

pub(super) async fn sleeps_are_never_early(env: Arc<dyn ConformanceEnv>) -> CaseResult {
    let clock = env.host("n1").clock();
    for micros in [1, 50, 300, 999, 1000, 1700, 20_000] {
        let span = Duration::from_micros(micros);
        // Take the best of several attempts, because a busy machine is occasionally late.
        let mut best = Duration::MAX;
        for _ in 0..5 {
            let start = clock.now();
            clock.sleep(span).await;
            let slept = clock.now().since(start);
            ensure!(slept >= span, "a sleep of {span:?} lasted {slept:?}");
            best = best.min(slept);
        }
        ensure!(
            best < span + env.sleep_slack(),
            "the shortest of five sleeps of {span:?} lasted {best:?}"
        );
    }
    let mono = clock.now();
    let wall = clock.wall();
    clock.sleep_until(mono).await;
    clock.sleep(ms(5)).await;
    ensure!(clock.wall() > wall, "the wall clock does not advance");
    Ok(())
}

/// The suite cannot suspend a host, so this checks what holds either way: the timer clock (`awake`)
/// advances no more than the monotonic clock, and a sleep lasts its full duration on both.
pub(super) async fn timers_use_the_awake_clock(env: Arc<dyn ConformanceEnv>) -> CaseResult {
    let clock = env.host("n1").clock();
    for span in [ms(1), ms(30)] {
        let now = clock.now();
        let awake = clock.awake();
        clock.sleep(span).await;
        let awake = clock.awake().since(awake);
        let now = clock.now().since(now);
        ensure!(awake >= span, "a sleep of {span:?} lasted {awake:?} on the awake clock");
        ensure!(
            awake <= now,
            "the monotonic clock advanced by {now:?}, but the awake clock by {awake:?}"
        );
    }
    Ok(())
}

pub(super) async fn sleeps_end_in_order(env: Arc<dyn ConformanceEnv>) -> CaseResult {
    let host = env.host("n1");
    let order = Arc::new(Mutex::new(Vec::new()));
    let start = host.clock().now();
    let sleepers: Vec<_> = [75, 25, 125, 50, 100]
        .into_iter()
        .map(|delay| {
            let clock = host.clock();
            let order = order.clone();
            spawn_on_main_thread(&host, "sleep", async move {
                clock.sleep_until(start + ms(delay)).await;
                order.lock().expect("the lock is not poisoned").push(delay);
                Ok(())
            })
        })
        .collect();
    for sleeper in sleepers {
        sleeper.wait(&host.clock()).await?;
    }
    let order = order.lock().expect("the lock is not poisoned").clone();
    ensure!(order == [25, 50, 75, 100, 125], "sleeps ended in the order {order:?}");
    Ok(())
}

pub(super) async fn within_times_out_on_time(env: Arc<dyn ConformanceEnv>) -> CaseResult {
    let clock = env.host("n1").clock();
    let quick = clock.timeout(WAIT_TIMEOUT, async { 7 }).await;
    ensure!(quick == Some(7), "an immediately ready future returned {quick:?}");
    let start = clock.now();
    let never = clock.timeout(ms(20), clock.sleep_until(Mono::NEVER)).await;
    let waited = clock.now().since(start);
    ensure!(never.is_none(), "an infinite sleep ended");
    ensure!(waited >= ms(20) && waited < WAIT_TIMEOUT, "a 20 ms timeout expired after {waited:?}");
    Ok(())
}

/// Returns the time at which the alarm fires, or `None` if it does not fire within `span`.
async fn wait_for_alarm(clock: &Clock, alarm: &mut host::Alarm, span: Duration) -> Option<Mono> {
    clock.timeout(span, alarm.wait()).await.map(|()| clock.now())
}

pub(super) async fn alarms_can_be_rescheduled(env: Arc<dyn ConformanceEnv>) -> CaseResult {
    let clock = env.host("n1").clock();
    let mut alarm = clock.alarm();
    ensure!(
        wait_for_alarm(&clock, &mut alarm, ms(20)).await.is_none(),
        "an alarm that was not set fired"
    );

    let due = clock.now() + ms(20);
    alarm.set(due);
    let fired_at = wait_for_alarm(&clock, &mut alarm, WAIT_TIMEOUT).await;
    ensure!(fired_at.is_some_and(|at| at >= due), "an alarm set for {due:?} fired at {fired_at:?}");
    ensure!(wait_for_alarm(&clock, &mut alarm, ms(40)).await.is_none(), "the alarm fired twice");

    // Arm the alarm for a distant deadline, then move it earlier.
    alarm.set(clock.now() + WAIT_TIMEOUT * 2);
    ensure!(
        wait_for_alarm(&clock, &mut alarm, ms(5)).await.is_none(),
        "the alarm fired long before its deadline"
    );
    let due = clock.now() + ms(20);
    alarm.set(due);
    let fired_at = wait_for_alarm(&clock, &mut alarm, WAIT_TIMEOUT).await;
    ensure!(
        fired_at.is_some_and(|at| at >= due),
        "an alarm moved earlier, to {due:?}, fired at {fired_at:?}"
    );

    // Arm the alarm for a near deadline, then postpone it. The first deadline must not fire.
    alarm.set(clock.now() + ms(30));
    ensure!(
        wait_for_alarm(&clock, &mut alarm, ms(1)).await.is_none_or(|at| at >= due),
        "the alarm fired early"
    );
    let due = clock.now() + ms(120);
    alarm.set(due);
    let fired_at = wait_for_alarm(&clock, &mut alarm, WAIT_TIMEOUT).await;
    ensure!(
        fired_at.is_some_and(|at| at >= due),
        "an alarm postponed to {due:?} fired at {fired_at:?}"
    );

    alarm.set(clock.now() + ms(20));
    let fired_immediately =
        std::future::poll_fn(|cx| Poll::Ready(alarm.poll_wait(cx).is_ready())).await;
    ensure!(!fired_immediately, "the alarm fired immediately");
    alarm.clear();
    ensure!(
        wait_for_alarm(&clock, &mut alarm, ms(60)).await.is_none(),
        "the alarm fired after being cleared"
    );
    Ok(())
}

/// A task that records the times at which it is polled.
struct PollRecorder {
    poll_times: Arc<Mutex<Vec<Mono>>>,
    should_stop: Arc<AtomicBool>,
    task: Task,
}

impl PollRecorder {
    fn start(host: &Host, thread: &Thread) -> PollRecorder {
        let poll_times = Arc::new(Mutex::new(Vec::new()));
        let should_stop = Arc::new(AtomicBool::new(false));
        let task_polls = poll_times.clone();
        let task_stop = should_stop.clone();
        let task_thread = thread.clone();
        let clock = host.clock();
        let task = thread.spawn("observe", async move {
            while !task_stop.load(Ordering::SeqCst) {
                for _ in 0..3 {
                    task_polls.lock().expect("the lock is not poisoned").push(clock.now());
                    task_thread.yield_now().await;
                }
                clock.sleep(ms(1)).await;
            }
        });
        PollRecorder { poll_times, should_stop, task }
    }

    /// Stops the observer, and returns the times at which it was polled.
    async fn into_poll_times(self, clock: &Clock) -> Result<Vec<Mono>, String> {
        self.should_stop.store(true, Ordering::SeqCst);
        let ended = clock.timeout(WAIT_TIMEOUT, self.task.join()).await;
        ensure!(ended.is_some(), "the observer task did not end");
        Ok(std::mem::take(&mut *self.poll_times.lock().expect("the lock is not poisoned")))
    }
}

/// Checks that the observer was polled before `start` and after `end`, but not in between.
fn ensure_not_polled_during(polls: &[Mono], (start, end): (Mono, Mono)) -> CaseResult {
    if let Some(inside) = polls.iter().find(|at| **at > start && **at < end) {
        let after = inside.since(start);
        return Err(format!("a task was polled {after:?} after another task occupied the thread"));
    }
    ensure!(
        polls.iter().any(|at| *at < start),
        "the observer was not polled before the thread was occupied"
    );
    ensure!(
        polls.iter().any(|at| *at >= end),
        "the observer was not polled after the thread was released"
    );
    Ok(())
}

/// Runs `work` on `thread`. `work` returns the interval during which it occupied the thread. Fails
/// if another task on that thread was polled during the interval.
async fn ensure_runs_exclusively(
    host: &Host,
    thread: &Thread,
    work: impl Future<Output = (Mono, Mono)> + Send + 'static,
) -> Result<(Mono, Mono), String> {
    let clock = host.clock();
    let observer = PollRecorder::start(host, thread);
    let span = Arc::new(Mutex::new(None));
    let task_span = span.clone();
    let task_clock = clock.clone();
    let holder = thread.spawn("hold", async move {
        task_clock.sleep(ms(20)).await;
        let held = work.await;
        *task_span.lock().expect("the lock is not poisoned") = Some(held);
    });
    ensure!(
        clock.timeout(WAIT_TIMEOUT, holder.join()).await.is_some(),
        "the task that occupies the thread did not end"
    );
    clock.sleep(ms(20)).await;
    let span = span.lock().expect("the lock is not poisoned").take();
    let span =
        span.ok_or_else(|| "the task that occupies the thread recorded no interval".to_string())?;
    ensure_not_polled_during(&observer.into_poll_times(&clock).await?, span)?;
    Ok(span)
}

/// Busy-waits until `until`, or until it is clear that the clock stands still, as a simulated one does.
fn spin_until(clock: &Clock, until: Mono) -> Mono {
    // These take longer than a tick of the coarsest real clock.
    const EQUAL_READINGS_MAX: usize = 1 << 20;
    let mut now = clock.now();
    while now < until {
        match (0..EQUAL_READINGS_MAX).map(|_| clock.now()).find(|later| *later > now) {
            Some(later) => now = later,
            None => break,
        }
    }
    now
}

pub(super) async fn run_excludes_other_tasks(env: Arc<dyn ConformanceEnv>) -> CaseResult {
    let host = env.host("n1");
    let thread = host.thread("held");
    let clock = host.clock();
    let task_thread = thread.clone();
    let work = async move {
        let start = clock.now();
        let work = Work { kind: EXCLUSIVITY_TEST_WORK_KIND, bytes: 0 };
        let end = task_thread
            .run_job(work, || spin_until(&clock, start + EXCLUSIVITY_TEST_WORK_COST))
            .await;
        (start, end)
    };
    let (start, end) = ensure_runs_exclusively(&host, &thread, work).await?;
    let lasted = end.since(start);
    ensure!(
        lasted >= EXCLUSIVITY_TEST_WORK_COST,
        "the job lasted {lasted:?}, but its cost is {EXCLUSIVITY_TEST_WORK_COST:?}"
    );
    Ok(())
}

pub(super) async fn block_excludes_other_tasks(env: Arc<dyn ConformanceEnv>) -> CaseResult {
    let host = env.host("n1");
    let clock = host.clock();
    let thread = host.thread("blocked");
    let other_thread = PollRecorder::start(&host, &host.thread("other"));
    let node = host.clone();
    let task_thread = thread.clone();
    let work = async move {
        let clock = node.clock();
        let class = IoClass("conformance");
        let start = clock.now();
        let blocked = task_thread.block_on(async {
            let file = node.disk().open("blocked", OpenMode::Fresh).await?;
            // More awaits than tokio's cooperative budget allows in one poll.
            for _ in 0..200 {
                file.append(class, Chunks::from(vec![1; 8])).await?;
            }
            file.sync(class).await?;
            clock.sleep(ms(20)).await;
            std::io::Result::Ok(clock.now())
        });
        (start, blocked.await.unwrap_or(start))
    };
    let (start, end) = ensure_runs_exclusively(&host, &thread, work).await?;
    let lasted = end.since(start);
    ensure!(lasted >= ms(20), "a thread that sleeps 20 ms was blocked for {lasted:?}");
    let other_thread = other_thread.into_poll_times(&clock).await?;
    let other_ran = other_thread.iter().any(|at| *at > start && *at < end);
    ensure!(other_ran, "a task on another thread was not polled during the block");
    Ok(())
}

pub(super) async fn block_continues_after_nested_run(env: Arc<dyn ConformanceEnv>) -> CaseResult {
    let host = env.host("n1");
    let thread = host.thread("blocked");
    let clock = host.clock();
    let task_thread = thread.clone();
    let work = async move {
        let start = clock.now();
        let end = task_thread.block_on(async {
            clock.sleep(ms(5)).await;
            let work = Work { kind: EXCLUSIVITY_TEST_WORK_KIND, bytes: 0 };
            let ran = task_thread
                .run_job(work, || spin_until(&clock, clock.now() + EXCLUSIVITY_TEST_WORK_COST))
                .await;
            task_thread.block_on(clock.sleep_until(ran + ms(5))).await;
            clock.sleep(ms(5)).await;
            clock.now()
        });
        (start, end.await)
    };
    ensure_runs_exclusively(&host, &thread, work).await.map(drop)
}
