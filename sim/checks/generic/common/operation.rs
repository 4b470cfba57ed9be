//! The names of client operations that the checks understand.

/// What the `kind` of `Client::record_invocation` means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OperationKind {
    /// A write or a compare-and-set.
    Write,
    Delete,
    Read,
    RangeRead,
}

impl OperationKind {
    /// The names that [`OperationKind::from_name`] knows, for messages.
    pub(crate) const NAMES: &str = "put, write, cas, delete, get, read, range and scan";

    pub(crate) fn from_name(name: &str) -> Option<OperationKind> {
        match name {
            "put" | "write" | "cas" => Some(OperationKind::Write),
            "delete" => Some(OperationKind::Delete),
            "get" | "read" => Some(OperationKind::Read),
            "range" | "scan" => Some(OperationKind::RangeRead),
            _ => None,
        }
    }

    pub fn is_read(self) -> bool {
        matches!(self, OperationKind::Read | OperationKind::RangeRead)
    }
}

/// Whether a built-in workload uses `name` for an operation on something other than a key, such as
/// a partition or the cluster's members. Other checks cover those.
pub(crate) fn is_built_in_without_key(name: &str) -> bool {
    matches!(name, "produce" | "upsert" | "describe" | "delete_records")
        || matches!(name, "await" | "change" | "transfer" | "run")
}
