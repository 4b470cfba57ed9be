//! Whether the files that a Raft driver's events name can be found.

use seed::check::CheckView;

/// Whether the host has a WAL at the top of its disk. A node that gives each of its drivers a
/// subdirectory, as the grid does, reports paths without it, so their durability is unknown.
pub(crate) fn has_top_level_wal(view: &CheckView<'_>, host: usize) -> bool {
    view.file_count_with_prefix(host, "wal/") > 0 || view.file_count_with_prefix(host, "") == 0
}
