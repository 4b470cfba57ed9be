//! Panic handling for node code. A node's panic kills the process on one host, not the simulator,
//! so it is caught and its message is saved for the verdict instead of being printed. Panics of the
//! simulator itself print and unwind as usual. The panic hook distinguishes the two by a
//! thread-local flag.

use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, PanicHookInfo, catch_unwind, resume_unwind};
use std::sync::Once;

use madsim::task::NodeId;

use crate::unsupported;

/// The kind of code that this thread is running.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Running {
    Simulator,
    HostTask,
    MadsimTask,
}

/// A panic that was caught.
#[derive(Default)]
pub(crate) struct Panic {
    /// The panic's message and location.
    pub text: String,
    /// The madsim node, if a madsim task panicked.
    pub node: Option<NodeId>,
}

thread_local! {
    static LAST_PANIC: RefCell<Option<Panic>> = const { RefCell::new(None) };
    static RUNNING: Cell<Running> = const { Cell::new(Running::Simulator) };
}

/// Installs the panic hook, once per process.
pub(crate) fn contain_panics() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let previous_hook = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| match RUNNING.get() {
            Running::Simulator => previous_hook(info),
            _ if info.location().is_some_and(|at| at.file().contains("async-task")) => {
                announce_abort()
            }
            running => {
                let node = (running == Running::MadsimTask).then(madsim::plugin::node);
                LAST_PANIC.set(Some(Panic { text: describe(info), node }));
            }
        }));
    });
}

/// Prints the saved panic before the process aborts. madsim's task library aborts if a task panics
/// while it is being dropped, and the original panic would otherwise never be printed.
fn announce_abort() {
    if let Some(Panic { text, .. }) = LAST_PANIC.take() {
        eprintln!("error: a madsim task panicked in `Drop`, which aborts the process: {text}");
    }
}

fn describe(info: &PanicHookInfo<'_>) -> String {
    let text = info.payload_as_str().unwrap_or("a value that is no text");
    let Some(location) = info.location() else { return text.to_string() };
    match unsupported::explain(location, text) {
        Some(message) => message.to_string(),
        None => format!("{text} ({location})"),
    }
}

/// Runs node code and catches a panic. The error is the panic's message and location.
#[inline]
pub(crate) fn contained<T>(work: impl FnOnce() -> T) -> Result<T, String> {
    let before = RUNNING.replace(Running::HostTask);
    let result = catch_unwind(AssertUnwindSafe(work));
    RUNNING.set(before);
    result.map_err(|_| LAST_PANIC.take().unwrap_or_default().text)
}

/// Runs madsim's executor, and catches a panic in one of its tasks. A panic inside [`uncontained`]
/// continues to unwind.
pub(crate) fn contain_madsim_tasks<T>(block_on: impl FnOnce() -> T) -> Result<T, Panic> {
    RUNNING.set(Running::MadsimTask);
    let result = catch_unwind(AssertUnwindSafe(block_on));
    let running = RUNNING.replace(Running::Simulator);
    result.map_err(|payload| match running {
        Running::Simulator => resume_unwind(payload),
        _ => LAST_PANIC.take().unwrap_or_default(),
    })
}

/// Runs the simulator's own code from within a madsim task.
pub(crate) fn uncontained(work: impl FnOnce()) {
    let before = RUNNING.replace(Running::Simulator);
    work();
    RUNNING.set(before);
}
