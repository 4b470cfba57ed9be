//! What the decompressors share.

use std::sync::{Mutex, MutexGuard, PoisonError};

use super::BatchError;

/// Takes what comes out of a codec; an error ends it.
pub(super) type Sink<'a> = &'a mut dyn FnMut(&[u8]) -> Result<(), BatchError>;

/// Held by who unpacks what needs much memory at once. It guards that memory and has nothing in it, so it
/// tells nobody anything; a thread that waits for it would else be as busy with its own batch.
pub(super) static GREAT: Mutex<()> = Mutex::new(());

/// The turn of a batch that needs much memory at once, until it is dropped.
pub(super) fn great() -> MutexGuard<'static, ()> {
    GREAT.lock().unwrap_or_else(PoisonError::into_inner)
}
