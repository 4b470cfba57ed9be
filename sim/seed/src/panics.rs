//! Panic handling for node code. A node's panic kills the process on one host, not the simulator,
//! so it is caught and its message is saved for the verdict instead of being printed. Panics of the
//! simulator itself print and unwind as usual. The panic hook distinguishes the two by a
//! thread-local flag.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, PanicHookInfo, catch_unwind, resume_unwind};
use std::sync::{Arc, Mutex, Once};

use madsim::task::NodeId;
use record::evidence::ViolationKind;
use util::invariants::{SelfCheck, record_violation, take_violation};

use crate::heartbeat::MadsimHeartbeat;
use crate::shared::world_if_available;
use crate::unsupported;
use crate::world::{MadsimFsState, NodeFailure, OptionalObserver};

/// The kind of code that this thread is running.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ExecutionContext {
    Simulator,
    HostTask,
    MadsimTask,
}

/// A panic that was caught.
#[derive(Default)]
pub(crate) struct CaughtPanic {
    /// Its text is the panic's message and location.
    pub failure: NodeFailure,
    /// The madsim node, if a madsim task panicked.
    pub madsim_node: Option<NodeId>,
}

thread_local! {
    static LAST_PANIC: RefCell<Option<CaughtPanic>> = const { RefCell::new(None) };
    /// Whether later panics are taken to be effects of the one in `LAST_PANIC`.
    static KEEPS_FIRST_PANIC: Cell<bool> = const { Cell::new(false) };
    static PANIC_LOCATIONS: RefCell<BTreeSet<String>> = const { RefCell::new(BTreeSet::new()) };
    /// Whether madsim is firing its timers for the executor's direct mode.
    static IS_IN_MADSIM_TIMERS: Cell<bool> = const { Cell::new(false) };
    static IS_INSTALLING_HOOK: Cell<bool> = const { Cell::new(false) };
    static EXECUTION_CONTEXT: Cell<ExecutionContext> = const { Cell::new(ExecutionContext::Simulator) };
}

/// Whether this thread is running the code of a node or a client, as opposed to the simulator's.
/// It neither allocates nor panics, so a libc interposer may call it on any thread.
pub fn is_node_code_running() -> bool {
    EXECUTION_CONTEXT.get() != ExecutionContext::Simulator
}

/// Whether this thread is running a madsim task of node code, or madsim's executor for such tasks.
pub fn is_madsim_task_running() -> bool {
    EXECUTION_CONTEXT.get() == ExecutionContext::MadsimTask
}

/// Whether a waker that is called now is called by a timer or a task of madsim.
pub fn is_woken_by_madsim() -> bool {
    IS_IN_MADSIM_TIMERS.get() || is_madsim_task_running()
}

#[inline(always)]
pub(crate) fn set_in_madsim_timers(is_inside: bool) {
    IS_IN_MADSIM_TIMERS.set(is_inside);
}

/// Exits on the simulator's own behalf. It may be inside a call of node code, which may not exit.
pub fn exit_process(code: i32) -> ! {
    EXECUTION_CONTEXT.set(ExecutionContext::Simulator);
    std::process::exit(code)
}

/// Installs the panic hook, once per process.
pub(crate) fn install_panic_hook() {
    static INSTALL_HOOK_ONCE: Once = Once::new();
    INSTALL_HOOK_ONCE.call_once(wrap_current_hook);
}

fn wrap_current_hook() {
    let current = std::panic::take_hook().into();
    let _previous = FALLBACK_HOOK.lock().expect("nothing panics under the lock").replace(current);
    restore_panic_hook();
}

/// Removes any hook that node code has installed. That one is meant for a simulated process, and
/// often ends it.
pub fn restore_panic_hook() {
    let fallback = FALLBACK_HOOK.lock().expect("nothing panics under the lock").clone();
    let Some(fallback) = fallback.filter(|_| !std::thread::panicking()) else { return };
    let hook = PanicHook { fallback };
    // This drops the previous `PanicHook`.
    IS_INSTALLING_HOOK.set(true);
    std::panic::set_hook(Box::new(move |info| hook.on_panic(info)));
    IS_INSTALLING_HOOK.set(false);
}

type HookFn = dyn Fn(&PanicHookInfo<'_>) + Send + Sync;

/// Handles the panics of all but node code.
static FALLBACK_HOOK: Mutex<Option<Arc<HookFn>>> = Mutex::new(None);

/// A hook that comes back when another replaces it. Without it, a panic that a runtime catches
/// would pass.
struct PanicHook {
    fallback: Arc<HookFn>,
}

impl PanicHook {
    fn on_panic(&self, info: &PanicHookInfo<'_>) {
        match EXECUTION_CONTEXT.get() {
            ExecutionContext::Simulator => (self.fallback)(info),
            _ if info.location().is_some_and(|at| at.file().contains("async-task")) => {
                print_panic_before_abort()
            }
            _ if info.payload_as_str() == Some("panic in a destructor during cleanup") => {
                print_panic_before_abort()
            }
            _ if KEEPS_FIRST_PANIC.get() && LAST_PANIC.with_borrow(Option::is_some) => {}
            running => {
                let madsim_node =
                    (running == ExecutionContext::MadsimTask).then(madsim::plugin::node);
                let mut failure = failure_of(info);
                // The code, or its runtime, may catch the panic.
                if failure.is_unsupported_api {
                    crate::escape::report_escape(failure.text.clone());
                }
                if info.location().is_some_and(|at| is_in_madsim_fs(at.file())) {
                    failure.is_unsupported_api = request_madsim_fs();
                }
                if info.location().is_some_and(|at| is_in_disk_model(at.file())) {
                    record_violation(&failure.text);
                }
                PANIC_LOCATIONS
                    .with_borrow_mut(|all| all.extend(info.location().map(|at| at.to_string())));
                LAST_PANIC.set(Some(CaughtPanic { failure, madsim_node }));
            }
        }
    }
}

impl Drop for PanicHook {
    fn drop(&mut self) {
        if IS_INSTALLING_HOOK.get() || std::thread::panicking() {
            return;
        }
        if is_node_code_running() { restore_panic_hook() } else { wrap_current_hook() }
    }
}

fn is_in_madsim_fs(file: &str) -> bool {
    file.contains("madsim") && file.ends_with("/src/sim/fs.rs")
}

/// Asks for a second attempt at the seed, with `madsim::fs`. Returns false if this is that attempt.
fn request_madsim_fs() -> bool {
    let Some(mut world) = world_if_available() else { return false };
    if world.madsim_usage.fs == MadsimFsState::Disabled {
        world.madsim_usage.fs = MadsimFsState::Requested { first_use_at: world.now() };
        // The attempts differ from here on, beginning with the destructors that this panic runs.
        world.env.observer = OptionalObserver::default();
    }
    world.madsim_usage.fs_enabled_at().is_none()
}

/// Prints the saved panic before the process aborts. madsim's task library aborts if a task panics
/// while it is being dropped, and Rust does if two destructors panic.
fn print_panic_before_abort() {
    if let Some(CaughtPanic { failure: NodeFailure { text, .. }, .. }) = LAST_PANIC.take() {
        eprintln!("error: a task panicked in `Drop`, which aborts the process: {text}");
    }
}

fn failure_of(info: &PanicHookInfo<'_>) -> NodeFailure {
    let text = info.payload_as_str().unwrap_or("a non-string panic payload");
    let location = info.location();
    let unsupported = location.and_then(|at| unsupported::unsupported_api_message(at, text));
    let described = || location.map_or(text.to_string(), |at| format!("{text} ({at})"));
    NodeFailure {
        is_unsupported_api: unsupported.is_some(),
        text: unsupported.unwrap_or_else(described),
        kind: ViolationKind::of_panic(location.map_or("", |at| at.file())),
        ..NodeFailure::default()
    }
}

/// Runs node code and catches a panic.
#[inline(always)]
pub(crate) fn catch_node_panic<T>(work: impl FnOnce() -> T) -> Result<T, Box<NodeFailure>> {
    let before = EXECUTION_CONTEXT.replace(ExecutionContext::HostTask);
    let result = catch_unwind(AssertUnwindSafe(work));
    EXECUTION_CONTEXT.set(before);
    result.map_err(take_panic)
}

/// Runs a part of a host task in which panics are caught, as a tokio runtime does. Afterwards, the
/// first of them continues to unwind.
pub fn propagate_caught_panic<T>(work: impl FnOnce() -> T) -> T {
    LAST_PANIC.set(None);
    KEEPS_FIRST_PANIC.set(true);
    let result = work();
    if LAST_PANIC.with_borrow(Option::is_some) {
        resume_unwind(Box::new(()));
    }
    KEEPS_FIRST_PANIC.set(false);
    result
}

/// Fails the host task that is running as if it had panicked with `text` in the source file `file`. It is
/// for a panic that has happened in a program.
pub fn raise_panic(text: String, file: &str) -> ! {
    let failure =
        NodeFailure { text, kind: ViolationKind::of_panic(file), ..NodeFailure::default() };
    LAST_PANIC.set(Some(CaughtPanic { failure, madsim_node: None }));
    resume_unwind(Box::new(()))
}

/// Runs a part of a host task, and returns the source locations of the panics that it has caught.
pub fn locate_caught_panics<T>(work: impl FnOnce() -> T) -> (T, BTreeSet<String>) {
    PANIC_LOCATIONS.take();
    (work(), PANIC_LOCATIONS.take())
}

#[cold]
fn take_panic(_payload: Box<dyn std::any::Any + Send>) -> Box<NodeFailure> {
    KEEPS_FIRST_PANIC.set(false);
    Box::new(LAST_PANIC.take().unwrap_or_default().failure)
}

/// Runs madsim's executor, and catches a panic in one of its tasks. A panic inside
/// [`run_as_simulator_code`] continues to unwind.
pub(crate) fn catch_madsim_task_panic<T>(
    block_on: impl FnOnce() -> T,
) -> Result<T, Box<CaughtPanic>> {
    EXECUTION_CONTEXT.set(ExecutionContext::MadsimTask);
    MadsimHeartbeat::set_in_madsim(true);
    let result = catch_unwind(AssertUnwindSafe(block_on));
    MadsimHeartbeat::set_in_madsim(false);
    let running = EXECUTION_CONTEXT.replace(ExecutionContext::Simulator);
    result.map_err(|payload| match running {
        ExecutionContext::Simulator => resume_unwind(payload),
        _ => Box::new(LAST_PANIC.take().unwrap_or_default()),
    })
}

/// Runs the simulator's own code from within a madsim task.
pub(crate) fn run_as_simulator_code(work: impl FnOnce()) {
    let before = EXECUTION_CONTEXT.replace(ExecutionContext::Simulator);
    MadsimHeartbeat::set_in_madsim(false);
    work();
    MadsimHeartbeat::set_in_madsim(before == ExecutionContext::MadsimTask);
    EXECUTION_CONTEXT.set(before);
}

/// Calls `run`, and panics if a model invariant was violated meanwhile. That holds even if node code
/// or [`catch_node_panic`] has caught the violation, so it never counts as a failure of the node.
pub(crate) fn with_self_check<T>(self_check: SelfCheck, run: impl FnOnce() -> T) -> T {
    // The crate's own tests check everything.
    let self_check = SelfCheck { is_thorough: self_check.is_thorough || cfg!(test), ..self_check };
    let result = self_check.apply(|| catch_unwind(AssertUnwindSafe(run)));
    if let Some(text) = take_violation() {
        resume_unwind(Box::new(format!(
            "{text}. This violates an invariant of a model, so it is a bug in Wavetank, and not in \
             the code under test"
        )));
    }
    result.unwrap_or_else(|panic| resume_unwind(panic))
}

/// Whether a source file belongs to the disk model, which answers every misuse with an error. A
/// panic there is never the caller's.
fn is_in_disk_model(file: &str) -> bool {
    let inside = file!().strip_suffix("seed/src/panics.rs").and_then(|sim| file.strip_prefix(sim));
    inside.is_some_and(|it| {
        it.starts_with("filesystem/") || it.starts_with("seed/src/world/storage/")
    })
}
