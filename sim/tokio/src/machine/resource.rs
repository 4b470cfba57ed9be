//! Releases the resources of an exiting process in a fixed order.
//!
//! tokio drops the tasks of a runtime in an order that depends on their ids, which come from a counter
//! that all seeds share. So nothing that those drops do may reach the simulation directly. A process
//! that is exiting sends nothing and starts no job, and its resources are closed afterwards.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use host::Mutex;

/// The resources of one process.
#[derive(Default)]
pub(crate) struct Resources {
    count: AtomicU64,
    is_exiting: AtomicBool,
    /// What was dropped during the exit, by the order of its creation.
    dropped: Mutex<BTreeMap<u64, Box<dyn Send>>>,
}

impl Resources {
    pub fn add<T: Send>(self: &Arc<Self>, value: T) -> Resource<T> {
        let number = self.count.fetch_add(1, Relaxed);
        Resource { value: Some(Box::new(value)), number, owner: self.clone() }
    }

    pub fn is_exiting(&self) -> bool {
        self.is_exiting.load(Relaxed)
    }

    /// Drops the tasks, and then their resources.
    pub fn exit<T>(&self, tasks: T) {
        self.is_exiting.store(true, Relaxed);
        drop(tasks);
        self.is_exiting.store(false, Relaxed);
        self.dropped.lock().clear();
    }
}

/// A value whose drop acts on the simulation.
pub(crate) struct Resource<T: Send + 'static> {
    /// `None` only during the drop.
    value: Option<Box<T>>,
    number: u64,
    owner: Arc<Resources>,
}

impl<T: Send> Deref for Resource<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.value.as_ref().expect("the resource is not being dropped")
    }
}

impl<T: Send> Drop for Resource<T> {
    fn drop(&mut self) {
        if let Some(value) = self.value.take_if(|_| self.owner.is_exiting()) {
            self.owner.dropped.lock().insert(self.number, value);
        }
    }
}

impl<T: Send + std::fmt::Debug> std::fmt::Debug for Resource<T> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        T::fmt(self, formatter)
    }
}
