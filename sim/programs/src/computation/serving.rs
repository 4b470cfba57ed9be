//! Tells the threads that clients and peers wait for from those that start a program, compile its code
//! or work in the background. It only decides about a warning.

use std::cell::Cell;

use crate::context::Context;

/// A host that no client contacts, such as the consumer of a queue, has started once it has
/// received this many messages. Lookups and handshakes at the start are fewer.
const MESSAGES_OF_STARTED_HOST: u32 = 64;
/// A thread that others have woken this often since the start gets work from them.
const WAKEUPS_OF_WORKER: u32 = 16;
/// How the names of compiler threads begin in HotSpot, Graal, OpenJ9, .NET and V8.
const COMPILER_THREADS: &[&str] =
    &["C1 Compiler", "C2 Compiler", "JVMCI", "JIT ", ".NET Tiered", "V8Worker"];
/// Their JavaScript runs on the threads that have the sockets, and their compiler threads have no names.
const EVENT_LOOP_RUNTIMES: &[&str] = &["node", "nodejs"];

#[derive(Default)]
pub(super) struct HostActivity {
    has_started: Cell<bool>,
    message_count: Cell<u32>,
}

#[derive(Default)]
pub(super) struct ThreadActivity {
    has_received: Cell<bool>,
    wakeup_count: Cell<u32>,
}

/// The thread has accepted a TCP connection, or received a datagram at a server's port.
pub fn on_contact(ctx: &Context) {
    ctx.machine.computation.serving.has_started.set(true);
}

/// The thread has received data over IP.
pub fn on_message(ctx: &Context) {
    let host = &ctx.machine.computation.serving;
    if host.has_started.get() {
        return ctx.thread.computation.serving.has_received.set(true);
    }
    host.message_count.update(|count| count + 1);
    host.has_started.set(host.message_count.get() >= MESSAGES_OF_STARTED_HOST);
}

/// Another thread has woken this one.
pub fn on_wakeup(ctx: &Context) {
    if ctx.machine.computation.serving.has_started.get() {
        ctx.thread.computation.serving.wakeup_count.update(|count| count.saturating_add(1));
    }
}

pub(super) fn is_serving(ctx: &Context) -> bool {
    let activity = &ctx.thread.computation.serving;
    let is_compiler = || {
        let name = ctx.thread.name.borrow();
        let image = ctx.process().image();
        let executable = image.executable.rsplit('/').next().unwrap_or_default();
        COMPILER_THREADS.iter().any(|prefix| name.starts_with(prefix))
            || EVENT_LOOP_RUNTIMES.contains(&executable)
    };
    activity.has_received.get()
        || (activity.wakeup_count.get() >= WAKEUPS_OF_WORKER && !is_compiler())
}
