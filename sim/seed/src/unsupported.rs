//! APIs that node code cannot use. `madsim::net` and `madsim::fs` would bypass the modelled links
//! and disks. No partition would break a connection and no power loss would lose a write, so a PASS
//! would mean nothing.
//!
//! madsim cannot be built without these modules, so they are replaced with instances that contain
//! none of our nodes. Their first use then panics inside madsim. The panic hook recognises that
//! panic by its location, and the run ends with an error instead of a verdict.

use std::panic::Location;

const NET_UNSUPPORTED: &str = "\
    `madsim::net` (madsim-tokio's `tokio::net`) is not supported in Wavetank, because no network \
    fault would reach it; use `host.net()`";
const FS_UNSUPPORTED: &str = "\
    `madsim::fs` is not supported in Wavetank, because no disk fault or power loss would reach it; \
    use `host.disk()`";
const THREAD_UNSUPPORTED: &str = "\
    starting a thread (`std::thread`, `tokio::fs`) is not supported in Wavetank, because threads \
    are not deterministic; use `host.thread(..)` and `host.disk()`";
const RUNTIME_UNSUPPORTED: &str = "\
    this part of `tokio::runtime` is not supported in Wavetank, because a node already runs inside \
    a runtime; use `tokio::spawn`";
/// The message for a call to `Thread::run_job` or `Thread::block_on` from a madsim task.
pub(crate) const THREAD_RUN_UNSUPPORTED: &str = "\
    calling `Thread::run_job` or `Thread::block_on` from a madsim task is not supported in \
    Wavetank; call it from a task started with `Thread::spawn`";
/// The message for a task spawned on the runtime that exists only to seed tokio's random number
/// generator.
pub(crate) const TOKIO_SPAWN_UNSUPPORTED: &str = "\
    the real `tokio::spawn` is not supported in Wavetank: its task never ran. Depend on \
    `madsim-tokio` instead of `tokio`, or use `Thread::spawn`";

/// Returns the message for a panic that was caused by an unsupported API, or `None` for other
/// panics.
pub(crate) fn unsupported_api_message(location: &Location<'_>, text: &str) -> Option<&'static str> {
    let file = location.file();
    if file.contains("madsim") && file.contains("/src/sim/net/") {
        Some(NET_UNSUPPORTED)
    } else if file.contains("madsim") && file.ends_with("/src/sim/fs.rs") {
        Some(FS_UNSUPPORTED)
    } else if file.contains("madsim-tokio") && text.starts_with("not implemented") {
        Some(RUNTIME_UNSUPPORTED)
    } else if file.contains("/std/src/sys/") && file.contains("thread") {
        Some(THREAD_UNSUPPORTED)
    } else {
        (text == THREAD_RUN_UNSUPPORTED).then_some(THREAD_RUN_UNSUPPORTED)
    }
}
