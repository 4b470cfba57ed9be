//! The damage that surfaces in the files of a host when their cached pages are gone.

use crate::model::inode::Emerged;

/// What came out of a host's files when their pages were gone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Toll {
    /// Durable bytes changed, and checksums can tell.
    pub damaged: bool,
    /// Durable bytes or names are gone without a trace.
    pub forgot: bool,
    /// Some of that left nothing that a read could find: names, or bytes beyond the end of a file.
    pub gone: bool,
    /// The lines of the plan whose marks came out, once for each mark.
    pub lines: Vec<usize>,
}

impl Toll {
    pub(super) fn add(&mut self, emerged: Emerged) {
        self.damaged |= emerged.damaged;
        self.forgot |= emerged.forgot;
        self.lines.extend(emerged.lines);
    }
}
