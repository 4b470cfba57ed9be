//! A register that is neither replicated nor durable, with the other statics that a service has.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, LazyLock, Mutex, Once, OnceLock};

/// The test sets it before its `Sim` runs.
pub static STEP: OnceLock<u64> = OnceLock::new();
/// A metric that a script may watch.
pub static REQUESTS: AtomicU64 = AtomicU64::new(0);
static TABLE: LazyLock<Arc<Mutex<u64>>> = LazyLock::new(Arc::default);

/// Runs `install` once, as for a logger.
pub fn start(install: fn()) {
    static ONCE: Once = Once::new();
    ONCE.call_once(install);
}

/// Writes `request` unless it is 0, and returns the value.
pub fn handle(request: u64) -> u64 {
    REQUESTS.fetch_add(*STEP.get().expect("the service is configured"), Relaxed);
    let mut value = TABLE.lock().unwrap();
    if request != 0 {
        *value = request;
    }
    *value
}
