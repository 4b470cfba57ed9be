//! A mutex that ignores poisoning. A panic ends the node, after which shared state is only dropped,
//! so a partial update does no harm.
//!
//! Not supported: waiting without blocking the thread. Use tokio's locks for that.

use std::sync::{self, MutexGuard, PoisonError};

/// A blocking mutex that is not poisoned by a panic.
#[derive(Debug, Default)]
pub struct Mutex<T>(sync::Mutex<T>);

impl<T> Mutex<T> {
    /// Creates an unlocked mutex.
    pub const fn new(value: T) -> Mutex<T> {
        Mutex(sync::Mutex::new(value))
    }

    /// Blocks until the lock is acquired.
    pub fn lock(&self) -> MutexGuard<'_, T> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
