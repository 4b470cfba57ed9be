//! Ends a run whose test seems to rely on memory that its hosts share, because here they do not. An
//! invariant that is kept in such memory would see one host only, and would always hold.
//!
//! The statics of the service are never watched: each of its processes is meant to have its own.

use std::cell::RefCell;
use std::collections::BTreeMap;

use host::{Host, NoteKind};
use seed::escape::report_escape;
use testkit::protocol::Change;

use super::test_statics::TestStatics;

const ADVICE: &str = "Each host and each run of a client is a process with its own copy, and so is \
    the test itself, so a check of it would pass by accident. Check through the clients instead, or \
    run this test in one process, with RUSTFLAGS='--cfg madsim --cfg tokio_unstable'. If each process \
    is meant to have its own, call `Sim::allow_unshared_state`.";

thread_local! {
    /// The host that has first changed each static in this thread's run, by the static's index.
    static FIRST_WRITERS: RefCell<BTreeMap<usize, String>> = RefCell::default();
}

pub(super) fn on_change(host: &Host, statics: &TestStatics, change: Change) {
    let refuse = |what: &str| report_escape(format!("{}: {what}. {ADVICE}", host.name()));
    let Change::Static(index) = change else {
        return refuse("the closure has changed a value that it has captured");
    };
    let Some(changed) = statics.all.get(index) else { return };
    let name = &changed.name;
    if changed.place.is_thread_local {
        return refuse(&format!("the test uses its `thread_local!` {name}"));
    }
    let has_several_writers = FIRST_WRITERS.with_borrow_mut(|writers| {
        writers.entry(index).or_insert_with(|| host.name().to_string()) != host.name()
    });
    // A static that only one closure can name is usually that closure's counter.
    if changed.has_several_users || has_several_writers && !changed.is_in_closure {
        refuse(&format!("the test has changed its `static` {name}"));
    } else if has_several_writers {
        let text = format!(
            "each process has its own {name}, so a check of that `static` sees one host only; if \
             that is intended, call `Sim::allow_unshared_state`"
        );
        host.note(NoteKind::Warning, &text);
    }
}
