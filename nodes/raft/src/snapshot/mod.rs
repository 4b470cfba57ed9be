//! Snapshots: the file format (`file`), creation (`take`), loading (`read`), and transfer to a peer
//! on a separate connection (`stream`). Only the state machine interprets the state in a snapshot.

pub(crate) mod file;
pub(crate) mod read;
pub(crate) mod stream;
pub(crate) mod take;
