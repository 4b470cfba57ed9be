//! Drives a real tokio runtime from one task of a simulated host.
//!
//! The runtime's clock is paused, and is advanced to the host's `CLOCK_MONOTONIC` before each turn.
//! Between turns the host task waits for a wakeup, or for the runtime's next timer, so idle time
//! costs nothing.
//!
//! One thread never interleaves tasks at an `.await` that is ready, but tokio's worker threads do. To
//! find those races, some polls of a server start with most of their cooperative budget spent. The task then
//! yields at one of its next locks, channels or sockets, and other requests get time to arrive.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use host::backend::OpFuture;
use host::internal::causes::{self, TimerUse};
use host::{Alarm, Mono, Mutex, NoteKind};
use send_wrapper::SendWrapper;
use tokio::runtime::event_loop::{LocalEventLoop, Unparker};
use tokio::runtime::{Builder, LocalOptions, RngSeed, RuntimeMetrics};
use tokio::task::coop;

use super::Machine;

/// The most polls in one turn.
const TURN_POLLS_MAX: usize = 64;
/// The resolution of tokio's timers.
const TICK_NS: u64 = 1_000_000;
/// The number of operations after which tokio makes a task yield.
const COOP_BUDGET: u64 = 128;
/// Each boot of a server has one of these mean numbers of polls between two preemptions.
const PREEMPTION_INTERVALS: [u64; 3] = [4, 50, 1_000];
/// A preempted task completes at most this many operations.
const PREEMPTED_OPERATIONS_MAX: u64 = 6;
const PREEMPTION_MAX_NS: u64 = 500_000;
/// After this many turns in a row with work left, a turn takes time, so that a task that waits by
/// yielding does not stop the clock.
const FREE_BUSY_TURNS: u64 = 16;
const BUSY_TURN_MAX: Duration = Duration::from_millis(1);
const SPINNING_TURNS: u64 = 2_000;

/// Runs the future that `main` returns on a new runtime. Its other tasks end with it.
pub(crate) fn run_main<F: Future + 'static>(
    machine: Arc<Machine>,
    main: impl FnOnce() -> F + 'static,
) -> impl Future<Output = F::Output> + Send {
    SendWrapper::new(async move {
        let mut runtime = HostRuntime::new(machine.clone());
        let main = runtime.event_loop().spawn_local(async move { main().await });
        poll_fn(|cx| {
            _ = runtime.poll_turn(cx);
            if main.is_finished() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        let output = main.await.unwrap_or_else(|it| std::panic::resume_unwind(it.into_panic()));
        drop(runtime);
        machine.finish_jobs().await;
        output
    })
}

/// What the runtime's callbacks share with its driver.
struct Signals {
    host_task: Mutex<Waker>,
    is_in_turn: AtomicBool,
    has_preempted: AtomicBool,
}

struct HostRuntime {
    machine: Arc<Machine>,
    /// `None` only during the drop.
    event_loop: Option<LocalEventLoop>,
    unparker: Unparker,
    metrics: RuntimeMetrics,
    /// The waker in `signals`.
    host_task: Waker,
    started_at: Mono,
    signals: Arc<Signals>,
    /// The reading of the host's clock that the runtime's clock has.
    synced_at: Mono,
    next_timer: Alarm,
    /// No turn starts before this completes.
    stall: Option<OpFuture>,
    busy_turns: u64,
}

impl HostRuntime {
    fn new(machine: Arc<Machine>) -> HostRuntime {
        let signals = Arc::new(Signals {
            host_task: Mutex::new(Waker::noop().clone()),
            is_in_turn: AtomicBool::new(false),
            has_preempted: AtomicBool::new(false),
        });
        let mut builder = Builder::new_current_thread();
        builder.enable_time().start_paused(true);
        builder.rng_seed(RngSeed::from_bytes(&machine.rng.lock().bits().to_le_bytes()));
        let on_wakeup = signals.clone();
        builder.on_work_available(move || {
            if !on_wakeup.is_in_turn.load(Relaxed) {
                on_wakeup.host_task.lock().wake_by_ref();
            }
        });
        if machine.is_server {
            add_preemption(&mut builder, machine.clone(), signals.clone());
        }
        let event_loop = builder.build_local_event_loop(LocalOptions::default());
        let event_loop = event_loop.expect("a runtime without I/O needs no resources");
        HostRuntime {
            unparker: event_loop.unparker(),
            metrics: event_loop.handle().metrics(),
            host_task: Waker::noop().clone(),
            started_at: machine.backend().awake(),
            event_loop: Some(event_loop),
            signals,
            synced_at: machine.backend().awake(),
            next_timer: machine.host.clock().alarm(),
            stall: None,
            busy_turns: 0,
            machine,
        }
    }

    fn event_loop(&mut self) -> &mut LocalEventLoop {
        self.event_loop.as_mut().expect("the runtime is running")
    }

    /// Runs one turn unless the process is stalled, and arranges for the next.
    fn poll_turn(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if let Some(stall) = &mut self.stall {
            _ = ready!(Pin::new(stall).poll(cx));
            self.stall = None;
        }
        if !self.host_task.will_wake(cx.waker()) {
            self.host_task = cx.waker().clone();
            *self.signals.host_task.lock() = cx.waker().clone();
        }
        self.machine.claim_madsim_node();
        self.signals.is_in_turn.store(true, Relaxed);
        let machine = self.machine.clone();
        let sleep = machine.enter(|| machine.check_panics(|| self.turn()));
        self.signals.is_in_turn.store(false, Relaxed);

        let is_busy = sleep == Some(Duration::ZERO);
        let stall = self.sample_stall(is_busy);
        let is_due = if !stall.is_zero() {
            Pin::new(self.stall.insert(self.machine.delay(stall))).poll(cx).is_ready()
        } else if is_busy {
            true
        } else {
            self.next_timer.set(sleep.map_or(Mono::NEVER, |it| self.machine.host.now() + it));
            self.next_timer.poll_wait(cx).is_ready()
        };
        if is_due {
            cx.waker().wake_by_ref();
        }
        Poll::Ready(())
    }

    /// Fires the due timers and polls the ready tasks. Returns the time until there is more to do.
    fn turn(&mut self) -> Option<Duration> {
        let now = self.machine.backend().awake().max(self.synced_at);
        let elapsed = now.since(std::mem::replace(&mut self.synced_at, now));
        // Otherwise an idle runtime would move its paused clock to its next timer.
        self.unparker.unpark();
        let poll_count = self
            .event_loop()
            .tick_with(TURN_POLLS_MAX, || {
                // The first poll moves the clock. The rest of the future only yields.
                _ = pin!(tokio::time::advance(elapsed))
                    .poll(&mut Context::from_waker(Waker::noop()));
            })
            .0;
        if self.metrics.worker_local_queue_depth(0) + self.metrics.global_queue_depth() > 0 {
            return Some(Duration::ZERO);
        }
        // Finding the next timer costs more than a turn. An active process probably has another turn
        // before the next tick, and no timer can fire earlier.
        if poll_count > 0 && elapsed < Duration::from_nanos(TICK_NS / 4) {
            causes::use_timers_for(TimerUse::Idle);
            return Some(Duration::from_nanos(TICK_NS - (now.0 - self.started_at.0) % TICK_NS));
        }
        causes::use_timers_for(TimerUse::Own);
        self.time_to_next_timer()
    }

    fn time_to_next_timer(&mut self) -> Option<Duration> {
        let event_loop = self.event_loop();
        event_loop.next_sleep()?;
        // Only a running clock reveals the next timer. Virtual time does not pass meanwhile.
        let context = event_loop.enter();
        tokio::time::resume();
        let sleep = event_loop.next_sleep();
        tokio::time::pause();
        drop(context);
        // `pause` has used up the one call of `on_work_available` that follows a turn.
        event_loop.park(Some(Duration::ZERO));
        sleep
    }

    /// The time that the last turn takes.
    fn sample_stall(&mut self, is_busy: bool) -> Duration {
        let mut stall = Duration::ZERO;
        self.busy_turns = if is_busy { self.busy_turns + 1 } else { 0 };
        if self.signals.has_preempted.swap(false, Relaxed) && is_busy {
            stall += Duration::from_nanos(self.machine.rng.lock().below(PREEMPTION_MAX_NS));
        }
        if self.busy_turns == SPINNING_TURNS {
            let text = "a task has run for over a second without waiting; look for a loop that \
                        ignores the end of a stream or a closed channel";
            self.machine.host.note(NoteKind::Warning, text);
        }
        let excess_turns = self.busy_turns.saturating_sub(FREE_BUSY_TURNS);
        stall + Duration::from_micros(excess_turns).min(BUSY_TURN_MAX)
    }
}

impl Drop for HostRuntime {
    fn drop(&mut self) {
        let event_loop = self.event_loop.take();
        self.machine.enter(|| self.machine.resources.exit(event_loop));
    }
}

fn add_preemption(builder: &mut Builder, machine: Arc<Machine>, signals: Arc<Signals>) {
    let mut rng = machine.rng.lock();
    let interval = PREEMPTION_INTERVALS[rng.below(PREEMPTION_INTERVALS.len() as u64) as usize];
    // I/O wakes tasks through the global queue, so this lets them overtake a preempted task.
    builder.global_queue_interval(rng.between(1, 3) as u32);
    drop(rng);
    let polls_until_preemption = AtomicU64::new(0);
    builder.on_before_task_poll(move |_| {
        if let Some(left) = polls_until_preemption.load(Relaxed).checked_sub(1) {
            return polls_until_preemption.store(left, Relaxed);
        }
        let mut rng = machine.rng.lock();
        polls_until_preemption.store(rng.below(2 * interval), Relaxed);
        signals.has_preempted.store(true, Relaxed);
        for _ in rng.between(0, PREEMPTED_OPERATIONS_MAX)..COOP_BUDGET {
            if let Poll::Ready(unit) = coop::poll_proceed(&mut Context::from_waker(Waker::noop())) {
                unit.made_progress();
            }
        }
    });
}
