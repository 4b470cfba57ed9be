//! Update mode: with `UPDATE=1`, tests rewrite the generated files that they otherwise compare.
//! `sim/regenerate` runs those tests in the right order, and selects them by a marker in their
//! names.

use std::fs;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

/// The advice printed when a generated file is out of date.
pub const REGENERATE_HINT: &str = "if the change is intended, run sim/regenerate";

/// Returns whether `UPDATE`, or its older name `BLESS`, is set.
pub fn is_update_mode() -> bool {
    ["UPDATE", "BLESS"].iter().any(|name| std::env::var_os(name).is_some())
}

/// Asserts that the current test has `marker` in its name, so that `sim/regenerate` runs it.
pub fn assert_test_name_contains(marker: &str) {
    let thread = std::thread::current();
    // With `--test-threads=1`, tests may run on the main thread, which does not have their name.
    if let Some(test) = thread.name().filter(|name| *name != "main") {
        assert!(test.contains(marker), "sim/regenerate needs `{marker}` in the name of {test}");
    }
}

/// Replaces the text of a file with `edit(text)`. Concurrent tests may edit and read the same file.
pub fn edit_file(path: &Path, edit: impl FnOnce(&str) -> String) {
    static FILE_EDIT_LOCK: Mutex<()> = Mutex::new(());
    let _guard = FILE_EDIT_LOCK.lock().unwrap_or_else(PoisonError::into_inner);
    let old = fs::read_to_string(path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    let new = edit(&old);
    if new != old {
        let temporary = path.with_extension("tmp");
        fs::write(&temporary, new).expect("the work tree is writable");
        fs::rename(&temporary, path).expect("the work tree is writable");
    }
}
