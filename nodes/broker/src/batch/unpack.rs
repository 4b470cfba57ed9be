//! Definitions shared by the decompressors.

use std::sync::{Mutex, MutexGuard, PoisonError};

use super::BatchError;

/// Receives chunks of decompressed output. Returning an error aborts decompression.
pub(super) type ChunkSink<'a> = &'a mut dyn FnMut(&[u8]) -> Result<(), BatchError>;

/// Allows only one decompression with a large buffer at a time, to bound memory use. The lock holds
/// no data, so it passes no information between threads. A thread that blocks on it would otherwise
/// be just as busy with its own batch.
pub(super) static LARGE_BUFFER_LOCK: Mutex<()> = Mutex::new(());

/// Acquires the lock that permits a large decompression buffer.
pub(super) fn acquire_large_buffer_permit() -> MutexGuard<'static, ()> {
    LARGE_BUFFER_LOCK.lock().unwrap_or_else(PoisonError::into_inner)
}
