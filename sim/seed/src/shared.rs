//! The state shared by the tasks, backends and engine of a run: the world and the history.
//!
//! Each run has a dedicated thread, and both are stored in thread-locals. A borrower takes the
//! value out and puts it back, so no lock is needed. Borrowing a value that is already borrowed is
//! a simulator bug and panics.
//!
//! A handle may outlive its run or move to another thread. It carries the run's id, so it can
//! detect that its run is not there.

use std::cell::Cell;
use std::marker::PhantomData;
use std::mem::ManuallyDrop;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::LocalKey;

use host::Event;
use madsim::plugin::Simulator;
use madsim::rand::GlobalRng;
use madsim::task::NodeId;
use madsim::time::TimeHandle;

use crate::history::History;
use crate::observe::ObservedActivity;
use crate::world::World;

/// Thread-local storage for the world or the history. It is not dropped at thread exit, because no
/// node's `Drop` may run after a panic of the simulator.
type RunStateSlot<T> = Cell<ManuallyDrop<Option<Box<T>>>>;

thread_local! {
    /// The id of the run on this thread, or 0 before and after the run.
    static CURRENT_RUN_ID: Cell<u64> = const { Cell::new(0) };
    static CURRENT_WORLD: RunStateSlot<World> = const { Cell::new(ManuallyDrop::new(None)) };
    static CURRENT_HISTORY: RunStateSlot<History> = const { Cell::new(ManuallyDrop::new(None)) };
}

/// A handle to the world and history of one run, used by its backends, tasks and engine.
#[derive(Clone, Copy)]
pub struct RunHandle {
    /// The run's id, unique within the process. Simulated code never sees it.
    run_id: u64,
}

impl RunHandle {
    /// Creates the handle for a run that has not started.
    pub(crate) fn unstarted() -> RunHandle {
        static NEXT_RUN_ID: AtomicU64 = AtomicU64::new(1);
        RunHandle { run_id: NEXT_RUN_ID.fetch_add(1, Ordering::Relaxed) }
    }

    pub(crate) fn install_state(self, world: World, history: History) {
        CURRENT_RUN_ID.set(self.run_id);
        CURRENT_WORLD.set(ManuallyDrop::new(Some(Box::new(world))));
        CURRENT_HISTORY.set(ManuallyDrop::new(Some(Box::new(history))));
    }

    /// Ends the run and returns its world and history.
    pub(crate) fn take_state(self) -> (World, History) {
        let world = self.world().state.take();
        let history = self.history().state.take();
        CURRENT_RUN_ID.set(0);
        (*world.expect("installed"), *history.expect("installed"))
    }

    /// Whether the run is in progress on this thread.
    #[inline]
    pub(crate) fn is_current(self) -> bool {
        CURRENT_RUN_ID.get() == self.run_id
    }

    #[inline]
    pub(crate) fn world(self) -> RunStateGuard<World> {
        self.try_world().expect("the run is over")
    }

    #[inline]
    pub(crate) fn history(self) -> RunStateGuard<History> {
        assert!(self.is_current(), "the run is over");
        RunStateGuard::new()
    }

    /// Borrows the world, or returns `None` if the run has ended.
    #[inline]
    pub(crate) fn try_world(self) -> Option<RunStateGuard<World>> {
        let mut world: RunStateGuard<World> = self.is_current().then(RunStateGuard::new)?;
        world.env.scheduler.sync_with_madsim();
        Some(world)
    }

    /// Reports an activity to the run's observer, if any. Unlike [`Self::try_world`], this never
    /// wakes the executor, so it cannot affect the run.
    pub(crate) fn notify_observer(self, activity: ObservedActivity<'_>) {
        if self.is_current() {
            RunStateGuard::<World>::new().env.notify_observer(|| activity);
        }
    }

    /// Records an event, and schedules the faults that it triggers.
    pub(crate) fn emit_event(self, world: &mut World, host: usize, event: &dyn Event) {
        let mut history = self.history();
        history.record(world, host, event);
        let now = world.now();
        if !history.due_triggers.is_empty() {
            for (fault, event_host, after) in history.due_triggers.drain(..) {
                world.env.trigger_fault(fault, event_host, now, after);
            }
        }
        if world.env.termination.is_stop_requested() {
            world.env.scheduler.wake_engine();
        }
    }
}

/// Borrows this thread's world, unless there is none or it is already borrowed. Unlike
/// [`RunHandle::try_world`], this never panics, and does not update the world's time.
pub(crate) fn world_if_available() -> Option<RunStateGuard<World>> {
    let world = ManuallyDrop::into_inner(CURRENT_WORLD.take())?;
    Some(RunStateGuard { state: Some(world), not_send: PhantomData })
}

/// A piece of thread-local run state: the world or the history.
pub(crate) trait RunState: Sized + 'static {
    const SLOT: LocalKey<RunStateSlot<Self>>;
}

impl RunState for World {
    const SLOT: LocalKey<RunStateSlot<World>> = CURRENT_WORLD;
}

impl RunState for History {
    const SLOT: LocalKey<RunStateSlot<History>> = CURRENT_HISTORY;
}

/// An exclusive borrow of the world or the history, returned to its slot on drop. It is not `Send`.
pub(crate) struct RunStateGuard<T: RunState> {
    state: Option<Box<T>>,
    not_send: PhantomData<*const ()>,
}

impl<T: RunState> RunStateGuard<T> {
    #[inline]
    fn new() -> RunStateGuard<T> {
        let state = ManuallyDrop::into_inner(const { &T::SLOT }.take());
        assert!(state.is_some(), "the world or the history is already borrowed");
        RunStateGuard { state, not_send: PhantomData }
    }
}

impl<T: RunState> Drop for RunStateGuard<T> {
    #[inline]
    fn drop(&mut self) {
        const { &T::SLOT }.with(|slot| slot.set(ManuallyDrop::new(self.state.take())));
    }
}

impl<T: RunState> std::ops::Deref for RunStateGuard<T> {
    type Target = T;
    #[inline]
    fn deref(&self) -> &T {
        self.state.as_ref().expect("the guard holds the state until it is dropped")
    }
}

impl<T: RunState> std::ops::DerefMut for RunStateGuard<T> {
    #[inline]
    fn deref_mut(&mut self) -> &mut T {
        self.state.as_mut().expect("the guard holds the state until it is dropped")
    }
}

/// The simulator's only madsim plugin. Code inside a run uses it to find the run's shared state.
pub struct MadsimPlugin {
    /// The handle to the run's world and history.
    pub shared: Arc<RunHandle>,
}

impl Simulator for MadsimPlugin {
    fn new(_: &GlobalRng, _: &TimeHandle, _: &madsim::Config) -> MadsimPlugin {
        MadsimPlugin { shared: Arc::new(RunHandle::unstarted()) }
    }

    fn create_node(&self, node: NodeId) {
        crate::created_nodes::on_create_node(node);
    }
}
