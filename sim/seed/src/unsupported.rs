//! APIs that node code cannot use. Most of them panic inside madsim or the standard library. The
//! panic hook recognises such a panic by its location, and the run ends with an error instead of a
//! verdict.

use std::panic::Location;

/// The way out of everything that a `Sim` cannot do in one process.
pub const USE_PROCESSES: &str = "\
    give each host a process: enable the feature `sim` of wavetank-tokio, and build without \
    `--cfg madsim`";

const SOCKET_UNSUPPORTED: &str = "\
    this part of `madsim::net` (Unix sockets, raw fds) is not supported in Wavetank, because madsim \
    does not implement it; use TCP or UDP";
const THREAD_UNSUPPORTED: &str = "\
    starting a thread is not supported in a Rust node, because threads are not deterministic. It may be \
    for `std::thread`, or for the `tokio::fs` of tokio and madsim-tokio. A `Host` node has \
    `host.thread(..)` and `host.disk()`";
const RUNTIME_UNSUPPORTED: &str = "\
    this part of `tokio::runtime` is not supported in Wavetank, because a node already runs inside \
    a runtime; use `tokio::spawn`";
const LOGGER_UNSUPPORTED: &str = "\
    installing a global logger at each boot is not supported in Wavetank, because all hosts and \
    seeds share one process; call `try_init` instead of `init`, and ignore its error";
const BLOCK_IN_PLACE_UNSUPPORTED: &str = "\
    the `block_in_place` of the real tokio is not supported in Wavetank, because a host has no \
    other thread to take over its tasks";
/// The message for a call to `Thread::run_job` or `Thread::block_on` from a madsim task.
pub(crate) const THREAD_RUN_UNSUPPORTED: &str = "\
    calling `Thread::run_job` or `Thread::block_on` from a madsim task is not supported in \
    Wavetank; call it from a task started with `Thread::spawn`";
/// The message for a task spawned on the runtime that exists only to seed tokio's random number
/// generator.
pub(crate) const TOKIO_SPAWN_UNSUPPORTED: &str = "\
    the real `tokio::spawn` is not supported in Wavetank: its task never ran. Depend on \
    `wavetank-tokio` or `madsim-tokio` instead of `tokio`, or use `Thread::spawn`";
/// The message for a madsim node that is not a host.
pub(crate) const CREATE_NODE_UNSUPPORTED: &str = "\
    madsim's `Handle::create_node` is not supported here, because no fault would reach that node. It \
    works in a `Sim` that has only a script, and in a test of `wavetank_tokio::madsim`";

/// Returns the message for a panic that was caused by an unsupported API, or `None` for other
/// panics.
pub(crate) fn unsupported_api_message(location: &Location<'_>, text: &str) -> Option<String> {
    let file = location.file();
    let is_in_madsim_net = file.contains("madsim") && file.contains("/src/sim/net/");
    let with_way_out = |message| Some(format!("{message}. In a `Sim`, {USE_PROCESSES}"));
    if is_in_madsim_net && text.starts_with("not yet implemented") {
        Some(SOCKET_UNSUPPORTED.into())
    } else if file.contains("madsim-tokio") && text.starts_with("not implemented") {
        Some(RUNTIME_UNSUPPORTED.into())
    } else if file.contains("/std/src/sys/") && file.contains("thread") {
        with_way_out(THREAD_UNSUPPORTED)
    } else if text.contains("SetGlobalDefaultError") || text.contains("SetLoggerError") {
        with_way_out(LOGGER_UNSUPPORTED)
    } else if text.starts_with("cannot call `block_in_place` from a `current_thread`") {
        with_way_out(BLOCK_IN_PLACE_UNSUPPORTED)
    } else {
        (text == THREAD_RUN_UNSUPPORTED).then(|| text.into())
    }
}
