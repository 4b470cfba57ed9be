//! Assertions about the simulator's own models. A violated one is a bug in Wavetank.
//!
//! Models often run inside the poll of a node's task, where a panic would count as the node's. So a
//! violation is also recorded for the thread, and the run reports it instead of a verdict.

use std::cell::{Cell, RefCell};
use std::fmt::Arguments;
use std::panic::Location;

/// How the simulator checks itself on one thread. A run inherits it from the thread that starts it.
#[derive(Clone, Copy, Debug, Default)]
pub struct SelfCheck {
    /// Whether to also check the invariants that cost more than the operation that they guard.
    pub is_thorough: bool,
    /// The bug that [`model_bug!`](crate::model_bug) enables.
    pub injected_bug: Option<&'static str>,
}

thread_local! {
    static SELF_CHECK: Cell<SelfCheck> =
        const { Cell::new(SelfCheck { is_thorough: false, injected_bug: None }) };
    static FIRST_VIOLATION: RefCell<Option<String>> = const { RefCell::new(None) };
}

impl SelfCheck {
    /// All invariants, and no injected bug.
    pub const THOROUGH: SelfCheck = SelfCheck { is_thorough: true, injected_bug: None };

    /// The setting of this thread.
    pub fn current() -> SelfCheck {
        SELF_CHECK.get()
    }

    /// Calls `work` with this setting.
    pub fn apply<T>(self, work: impl FnOnce() -> T) -> T {
        let before = SELF_CHECK.replace(self);
        let result = work();
        SELF_CHECK.set(before);
        result
    }
}

/// Records a violation and panics.
#[cold]
#[track_caller]
pub fn violate(message: Arguments<'_>) -> ! {
    let text = format!("{message} ({})", Location::caller());
    record_violation(&text);
    panic!("a model invariant is violated: {text}")
}

/// Records a violation, unless this thread already has one.
pub fn record_violation(text: &str) {
    FIRST_VIOLATION.with_borrow_mut(|first| _ = first.get_or_insert_with(|| text.to_string()));
}

/// Returns the first violation on this thread since the last call.
pub fn take_violation() -> Option<String> {
    FIRST_VIOLATION.take()
}

/// Like `assert!`, for an invariant of the simulator's models. The message is required.
#[macro_export]
macro_rules! invariant {
    ($condition:expr, $($message:tt)+) => {
        if !$condition {
            $crate::invariants::violate(format_args!($($message)+))
        }
    };
}

/// Whether a unit test has injected this bug into a model, to show that an invariant catches it.
/// Outside the unit tests of the calling crate it is the constant `false`.
#[macro_export]
macro_rules! model_bug {
    ($name:literal) => {
        (cfg!(test) && $crate::invariants::SelfCheck::current().injected_bug == Some($name))
    };
}
