//! Format compatibility. Data that a node stores or replicates outlives the program version that
//! wrote it. Readers distinguish three cases: data that this version understands; torn or corrupt
//! data, which checksums detect; and intact data in an unknown format, which another version wrote.
//! The last case stops the node with a one-line error and leaves the data directory untouched. Such
//! data is never skipped or truncated, because this node's state would then diverge from the
//! others'.
//!
//! A released layout therefore never changes. Anything new gets an identifier that no older version
//! uses: a new kind for a command, entry or log record, and a new format number for a snapshot.

use std::fmt::Display;
use std::io;

/// The error text for data that has valid checksums but an unknown format.
pub(crate) const UNKNOWN_FORMAT_MESSAGE: &str = "\
    another version of the program wrote it, in a format that this one does not read: run that \
    version";

/// Returns the error for intact data that another version wrote in an unknown format. `what` names
/// the data.
pub fn unknown_format_error(what: impl Display) -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, format!("{what}: {UNKNOWN_FORMAT_MESSAGE}"))
}
