//! Drives a real tokio runtime from one task of a simulated host.
//!
//! The runtime is an ordinary one: `libc_hooks` gives it the host's clock and the host's `epoll`. Between
//! turns the host task waits for a wakeup, or for the runtime's next timer, so idle time costs nothing.
//!
//! One thread never interleaves tasks at an `.await` that is ready, but tokio's worker threads do. To
//! find those races, some polls of a server start with most of their cooperative budget spent. The task then
//! yields at one of its next locks, channels or sockets, and other requests get time to arrive.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use host::backend::OpFuture;
use host::simulated::causes::{self, TimerUse};
use host::{Alarm, Mono, NoteKind};
use send_wrapper::SendWrapper;
use tokio::runtime::Builder;
use tokio::task::coop::{self, RestoreOnPending};

use super::Machine;
use super::unstable::{self, EventLoop};

/// The most polls in one turn.
const TURN_POLLS_MAX: usize = 64;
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
        let main = runtime.event_loop().spawn(async move { main().await });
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

struct HostRuntime {
    machine: Arc<Machine>,
    /// `None` only during the drop.
    event_loop: Option<EventLoop>,
    /// The waker that the poller has.
    host_task: Waker,
    has_preempted: Arc<AtomicBool>,
    next_timer: Alarm,
    /// It takes the place of `next_timer` once the host's clocks follow madsim's.
    next_true_timer: Option<OpFuture>,
    /// No turn starts before this completes.
    stall: Option<OpFuture>,
    busy_turns: u64,
}

impl HostRuntime {
    fn new(machine: Arc<Machine>) -> HostRuntime {
        let mut builder = Builder::new_current_thread();
        builder.enable_all();
        // tokio asks for the name just before it starts a thread, in the code that needs one.
        builder.thread_name_fn(|| {
            super::refusal::refuse_blocking_pool();
            String::new()
        });
        let seed = machine.rng.lock().bits();
        let has_preempted = Arc::<AtomicBool>::default();
        if machine.server.is_some() {
            add_preemption(&mut builder, machine.clone(), has_preempted.clone());
        }
        let poller = machine.poller.clone();
        let build = || EventLoop::build(&mut builder, seed, move || poller.wake_runtime());
        let event_loop = machine.enter(|| machine.poller.lend_descriptors(build));
        HostRuntime {
            event_loop: Some(event_loop.expect("a simulated epoll needs no resources")),
            host_task: Waker::noop().clone(),
            has_preempted,
            next_timer: machine.host.clock().alarm(),
            next_true_timer: None,
            stall: None,
            busy_turns: 0,
            machine,
        }
    }

    fn event_loop(&mut self) -> &mut EventLoop {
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
            self.machine.poller.set_host_task(cx.waker().clone());
        }
        let HostRuntime { machine, event_loop, .. } = self;
        let event_loop = event_loop.as_mut().expect("the runtime is running");
        machine.claim_madsim_node();
        let turn = || machine.poller.during_turn(|| event_loop.turn(TURN_POLLS_MAX));
        let sleep = machine.enter(|| machine.check_panics(turn));
        causes::use_timers_for(TimerUse::Own);

        let is_busy = sleep == Some(Duration::ZERO) || machine.poller.has_events();
        let stall = self.sample_stall(is_busy);
        let is_due = if !stall.is_zero() {
            Pin::new(self.stall.insert(self.machine.delay(stall))).poll(cx).is_ready()
        } else {
            is_busy || self.poll_timer(cx, sleep).is_ready()
        };
        if is_due {
            cx.waker().wake_by_ref();
        }
        Poll::Ready(())
    }

    /// Waits for `sleep` on the clock that the runtime reads.
    fn poll_timer(&mut self, cx: &mut Context<'_>, sleep: Option<Duration>) -> Poll<()> {
        let machine = &self.machine;
        if sleep.is_some() && machine.clocks.follows_madsim() {
            self.next_timer.clear();
            self.next_true_timer = sleep.map(|sleep| machine.delay(sleep));
            return self
                .next_true_timer
                .as_mut()
                .map_or(Poll::Pending, |it| Pin::new(it).poll(cx).map(drop));
        }
        self.next_timer.set(sleep.map_or(Mono::NEVER, |sleep| machine.host.now() + sleep));
        self.next_timer.poll_wait(cx)
    }

    /// The time that the last turn takes.
    fn sample_stall(&mut self, is_busy: bool) -> Duration {
        let mut stall = Duration::ZERO;
        self.busy_turns = if is_busy { self.busy_turns + 1 } else { 0 };
        let has_preempted = self.has_preempted.load(Relaxed);
        self.has_preempted.store(false, Relaxed);
        if has_preempted && is_busy {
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
        self.machine.blocking_pool.close();
    }
}

fn add_preemption(builder: &mut Builder, machine: Arc<Machine>, has_preempted: Arc<AtomicBool>) {
    let mut rng = machine.rng.lock();
    let interval = PREEMPTION_INTERVALS[rng.below(PREEMPTION_INTERVALS.len() as u64) as usize];
    // I/O wakes tasks through the global queue, so this lets them overtake a preempted task.
    builder.global_queue_interval(rng.between(1, 3) as u32);
    drop(rng);
    let polls_until_preemption = AtomicU64::new(0);
    unstable::before_each_poll(builder, move || {
        if let Some(left) = polls_until_preemption.load(Relaxed).checked_sub(1) {
            return polls_until_preemption.store(left, Relaxed);
        }
        let mut rng = machine.rng.lock();
        polls_until_preemption.store(rng.below(2 * interval), Relaxed);
        has_preempted.store(true, Relaxed);
        leave_budget_for(rng.between(0, PREEMPTED_OPERATIONS_MAX));
    });
}

/// Cuts the full budget of the task that is about to be polled down to `operations`.
fn leave_budget_for(operations: u64) {
    thread_local! {
        /// A guard restores the budget that it was taken from, so one that is kept saves spending
        /// the budget unit by unit. The one at index `n` was taken from `n + 1` units.
        static GUARDS: [Cell<Option<RestoreOnPending>>; PREEMPTED_OPERATIONS_MAX as usize + 1] =
            Default::default();
    }
    let take_unit = || match coop::poll_proceed(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(guard) => Some(guard),
        Poll::Pending => None,
    };
    GUARDS.with(|guards| {
        let kept = &guards[operations as usize];
        match kept.take() {
            Some(guard) => drop(guard),
            None => (operations + 1..COOP_BUDGET)
                .filter_map(|_| take_unit())
                .for_each(|guard| guard.made_progress()),
        }
        kept.set(take_unit());
    });
}
