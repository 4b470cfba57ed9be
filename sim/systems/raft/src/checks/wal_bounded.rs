//! Checks that a node's log files never exceed the size in parentheses. It counts all bytes under
//! `wal/`, durable or not, rather than a size that the node reports.
//!
//! The size is sampled when a segment is created and when a snapshot becomes durable, which is just
//! before the log is compacted. Between samples a log can be larger by less than one segment. The
//! limit must allow for the entries of one snapshot interval, the entries retained behind a
//! snapshot, the writes made while a snapshot is taken, and one segment. Source: etcd's advice to
//! compact, and the report `confman_insights`, whose log grew with the snapshot interval.

use generic_checks::common::entry::define_invariant;
use seed::registry::CheckDefinition;

use crate::checks::files_bounded::{BoundedFiles, make_check};
use crate::checks::wal::WAL_DIR;

pub(super) const LOG_FILES: BoundedFiles =
    BoundedFiles { check: "wal_bounded", directory: WAL_DIR, description: "log files" };

pub const CHECK_DEFINITION: CheckDefinition =
    define_invariant("a node's log files never exceed the size in parentheses", |argument| {
        make_check(LOG_FILES, argument)
    });
