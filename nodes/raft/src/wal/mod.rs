//! The write-ahead log (WAL), shared by all groups of a node. `codec` defines the record format,
//! `layout` assigns each batch its position in the consensus loop, `writer` is the task that
//! appends and fsyncs, and `recover` reads the segments at boot. All pending batches share one
//! append and one fsync.

pub(crate) mod codec;
pub(crate) mod layout;
pub(crate) mod recover;
pub(crate) mod writer;

use host::IoClass;

/// The I/O class of all WAL writes and fsyncs.
pub(crate) const WAL_IO_CLASS: IoClass = IoClass("wal");
/// The temporary name of a new segment until its initial records are durable.
pub(crate) const TEMP_SEGMENT_PATH: &str = "wal/new";
