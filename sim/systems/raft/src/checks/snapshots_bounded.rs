//! Checks that a node's snapshot files never exceed the size in parentheses. It counts all bytes
//! under `snap/`, so it detects superseded snapshots and temporary files that are never removed.
//!
//! The limit must allow for the retained snapshots, the incremental ones that depend on them, one
//! that is being written and one that is being received.

use generic_checks::common::entry::define_invariant;
use seed::registry::CheckDefinition;

use crate::checks::files_bounded::{BoundedFiles, make_check};

const SNAPSHOT_FILES: BoundedFiles =
    BoundedFiles { check: "snapshots_bounded", directory: "snap/", description: "snapshot files" };

pub const CHECK_DEFINITION: CheckDefinition =
    define_invariant("a node's snapshot files never exceed the size in parentheses", |argument| {
        make_check(SNAPSHOT_FILES, argument)
    });
