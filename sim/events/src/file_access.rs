//! How programs use the real machine's files. Stored results list that.

use serde::{Deserialize, Serialize};

/// How a program has used a real path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileAccess {
    /// It has read the file.
    Read,
    /// It has found the path, and may have used its metadata. A link is not followed.
    Lookup,
    /// It has looked for the path, which did not exist.
    FailedLookup,
    /// It has searched the user's `PATH` for the file name. The parent is the project's directory,
    /// in which a version manager chooses the executable.
    Command,
    /// It has listed the directory.
    List,
    /// It may have used any entry of the directory: they were copied to its disk, or there were too
    /// many lookups to record.
    AnyEntry,
}
