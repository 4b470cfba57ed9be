//! What the tasks, backends and engine of a run share: the world and the history.
//!
//! A run has a thread to itself, and both lie in that thread. Who needs one takes it out and puts it back,
//! which costs no lock; to ask for what somebody else has out is a mistake of the simulator, and panics.
//! Handles may outlive their run or be carried to another thread: they know its number, and find nothing.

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
use crate::world::World;

/// Where a part lies. The thread's end does not drop it: after a panic of the simulator no node's `Drop`
/// is to run.
type Place<T> = Cell<ManuallyDrop<Option<Box<T>>>>;

thread_local! {
    /// The number of the run on this thread; 0 before and after it.
    static RUN: Cell<u64> = const { Cell::new(0) };
    static WORLD: Place<World> = const { Cell::new(ManuallyDrop::new(None)) };
    static HISTORY: Place<History> = const { Cell::new(ManuallyDrop::new(None)) };
}

/// World and history of one run, as backends, tasks and engine share them.
#[derive(Clone, Copy)]
pub struct Shared {
    /// Tells the runs of a process apart, and is never seen in one.
    run: u64,
}

impl Shared {
    /// Of a run that has not begun.
    pub(crate) fn empty() -> Shared {
        static RUNS: AtomicU64 = AtomicU64::new(1);
        Shared { run: RUNS.fetch_add(1, Ordering::Relaxed) }
    }

    pub(crate) fn install(self, world: World, history: History) {
        RUN.set(self.run);
        WORLD.set(ManuallyDrop::new(Some(Box::new(world))));
        HISTORY.set(ManuallyDrop::new(Some(Box::new(history))));
    }

    /// Ends the run.
    pub(crate) fn take(self) -> (World, History) {
        let world = self.world().part.take();
        let history = self.history().part.take();
        RUN.set(0);
        (*world.expect("installed"), *history.expect("installed"))
    }

    /// Whether the run goes on, and on this thread.
    #[inline]
    pub(crate) fn is_here(self) -> bool {
        RUN.get() == self.run
    }

    #[inline]
    pub(crate) fn world(self) -> Lent<World> {
        self.world_if_any().expect("the run is over")
    }

    #[inline]
    pub(crate) fn history(self) -> Lent<History> {
        assert!(self.is_here(), "the run is over");
        Lent::new()
    }

    /// The world, unless the run has ended.
    #[inline]
    pub(crate) fn world_if_any(self) -> Option<Lent<World>> {
        let mut world: Lent<World> = self.is_here().then(Lent::new)?;
        world.env.scheduler.sync_with_madsim();
        Some(world)
    }

    /// Records an event.
    pub(crate) fn emit(self, world: &mut World, host: usize, event: &dyn Event) {
        let mut history = self.history();
        history.record(world, host, event);
        let now = world.now();
        if !history.due.is_empty() {
            for (line, there, after) in history.due.drain(..) {
                world.env.trigger(line, there, now, after);
            }
        }
        if world.env.status.is_stopped() {
            world.env.scheduler.wake_engine();
        }
    }
}

/// World or history.
pub(crate) trait Part: Sized + 'static {
    const PLACE: LocalKey<Place<Self>>;
}

impl Part for World {
    const PLACE: LocalKey<Place<World>> = WORLD;
}

impl Part for History {
    const PLACE: LocalKey<Place<History>> = HISTORY;
}

/// A part of the run, until this is dropped. It stays on its thread.
pub(crate) struct Lent<T: Part> {
    part: Option<Box<T>>,
    here: PhantomData<*const ()>,
}

impl<T: Part> Lent<T> {
    #[inline]
    fn new() -> Lent<T> {
        let part = ManuallyDrop::into_inner(const { &T::PLACE }.take());
        assert!(part.is_some(), "a part of the run is asked for while it is lent");
        Lent { part, here: PhantomData }
    }
}

impl<T: Part> Drop for Lent<T> {
    #[inline]
    fn drop(&mut self) {
        const { &T::PLACE }.with(|place| place.set(ManuallyDrop::new(self.part.take())));
    }
}

impl<T: Part> std::ops::Deref for Lent<T> {
    type Target = T;
    #[inline]
    fn deref(&self) -> &T {
        self.part.as_ref().expect("there until dropped")
    }
}

impl<T: Part> std::ops::DerefMut for Lent<T> {
    #[inline]
    fn deref_mut(&mut self) -> &mut T {
        self.part.as_mut().expect("there until dropped")
    }
}

/// The one plugin of madsim, by which code in a run finds that run.
pub struct Plugin {
    /// World and history.
    pub shared: Arc<Shared>,
}

impl Simulator for Plugin {
    fn new(_: &GlobalRng, _: &TimeHandle, _: &madsim::Config) -> Plugin {
        Plugin { shared: Arc::new(Shared::empty()) }
    }

    fn create_node(&self, _: NodeId) {}

    fn reset_node(&self, _: NodeId) {}
}
