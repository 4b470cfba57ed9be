//! Records that node code has tried to leave the simulation. The run then ends with an error instead
//! of a verdict, even if that code has ignored the failure of its call.

use std::cell::RefCell;

thread_local! {
    static FIRST_ESCAPE: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Makes the run on this thread end with `message`, unless it has had an earlier escape.
pub fn report_escape(message: String) {
    FIRST_ESCAPE.with_borrow_mut(|first| _ = first.get_or_insert(message));
}

pub(crate) fn take_escape() -> Option<String> {
    FIRST_ESCAPE.take()
}
