//! Group ids in findings.

/// The group id of the grid's partition 0. The offset separates partition leases from Raft groups'
/// leases.
pub(super) const GRID_GROUP_ID_BASE: u32 = 1 << 16;

/// A suffix such as ` of group 3`. It is empty for group 1, which is the only group of most nodes.
pub(super) fn format_group_suffix(group: u32) -> String {
    match group.checked_sub(GRID_GROUP_ID_BASE) {
        Some(partition) => format!(" of partition {partition}"),
        None if group <= 1 => String::new(),
        None => format!(" of group {group}"),
    }
}
