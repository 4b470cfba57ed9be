//! Appends to a log's active segment. One write carries many batches, with a marker before them and
//! further markers between them. One fsync makes it durable. Closing a segment fsyncs it and writes
//! its index, which needs no fsync. The next segment is renamed into place only once its header is
//! durable. So everything before the last segment was durable, and a last segment without a header
//! is corrupt.
//!
//! A failed append writes nothing and may be retried. A failed fsync is never retried, because the
//! retry would falsely report success.

use std::io;

use bytes::Bytes;
use host::{Chunks, Disk, File, IoClass, OpenMode, Rng};

use super::frame::{
    DurabilityMarker, HEADER_OR_MARKER_LEN, SegmentHeader, extend_batch_headers_crc,
};
use super::segment::{Segment, index_path, partition_name_crc, segment_path, temp_segment_path};
use crate::batch::RecordBatch;
use crate::place::PartitionId;

/// The I/O class of log writes.
pub(crate) const LOG_IO_CLASS: IoClass = IoClass("log");

/// The segment that is open for appending.
pub(crate) struct ActiveSegment {
    /// The segment file.
    pub(crate) file: File,
    /// The random seed for the checksums of the segment's markers.
    pub(crate) salt: u32,
    /// The file length in bytes.
    pub(crate) file_len: u64,
    /// The number of durable bytes.
    pub(crate) durable_bytes: u64,
    /// The number of bytes that a marker in the file confirms as durable, not counting that marker.
    pub(crate) marker_confirmed_bytes: u64,
    /// The checksum of the batch stamps (offset and leader epoch) since the last marker.
    pub(crate) batch_prefixes_crc: u32,
}

/// The writer of one log.
pub(crate) struct LogWriter {
    pub(crate) disk: Disk,
    pub(crate) partition_id: PartitionId,
    /// Generates the salts of new segments.
    pub(crate) salt_rng: Rng,
    /// The number of bytes between markers.
    pub(crate) marker_interval_bytes: u64,
    /// `None` before the first segment, and after a segment was closed but the next could not be
    /// created.
    pub(crate) active_segment: Option<ActiveSegment>,
}

/// Adds context to a write error, because disk errors name the file but not the operation.
fn wrap_write_error(error: io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("a write failed: {error}"))
}

fn wrap_fsync_error(error: io::Error) -> io::Error {
    io::Error::other(format!("a sync failed: {error}"))
}

impl LogWriter {
    /// Appends `batches` to the active segment. Returns the indices of the batches that a marker
    /// precedes.
    pub(crate) async fn append(&mut self, batches: &[RecordBatch]) -> io::Result<Vec<usize>> {
        let interval = self.marker_interval_bytes;
        let open =
            self.active_segment.as_mut().expect("a segment must be created before appending");
        let mut chunks = Chunks::new();
        let mut markers = Vec::new();
        let mut len = open.file_len;
        let mut last_marker = None;
        let mut batch_prefixes_crc = open.batch_prefixes_crc;
        let mut confirmed_bytes = open.marker_confirmed_bytes;
        for (i, batch) in batches.iter().enumerate() {
            if last_marker.is_none_or(|at| len - at >= interval) {
                let next_offset = batch.first_offset();
                let mark = DurabilityMarker {
                    next_offset,
                    file_position: len,
                    durable_bytes: open.durable_bytes,
                    batch_prefixes_crc,
                };
                chunks.push(Bytes::copy_from_slice(&mark.encode(open.salt)));
                markers.push(i);
                confirmed_bytes = mark.durable_bytes;
                (last_marker, batch_prefixes_crc) = (Some(len), 0);
                len += HEADER_OR_MARKER_LEN as u64;
            }
            chunks.extend(&batch.to_chunks());
            batch_prefixes_crc = extend_batch_headers_crc(batch_prefixes_crc, batch);
            len += batch.len();
        }
        let at = open.file.append(LOG_IO_CLASS, chunks).await.map_err(wrap_write_error)?;
        assert_eq!(
            at, open.file_len,
            "the log of {} was modified by another writer",
            self.partition_id
        );
        (open.file_len, open.batch_prefixes_crc, open.marker_confirmed_bytes) =
            (len, batch_prefixes_crc, confirmed_bytes);
        Ok(markers)
    }

    /// Whether there are durable bytes that no marker confirms yet.
    pub(crate) fn needs_durability_marker(&self) -> bool {
        self.active_segment
            .as_ref()
            .is_some_and(|open| open.marker_confirmed_bytes < open.durable_bytes)
    }

    /// Appends a marker on its own, without an fsync. It survives a process exit, and the OS writes
    /// it back soon.
    pub(crate) async fn append_durability_marker(&mut self, next_offset: i64) -> io::Result<()> {
        let Some(open) = &mut self.active_segment else { return Ok(()) };
        let mark = DurabilityMarker {
            next_offset,
            file_position: open.file_len,
            durable_bytes: open.durable_bytes,
            batch_prefixes_crc: open.batch_prefixes_crc,
        };
        // If this write fails, the next commit includes a marker anyway.
        open.marker_confirmed_bytes = mark.durable_bytes;
        let mark = Bytes::copy_from_slice(&mark.encode(open.salt));
        open.file.append(LOG_IO_CLASS, mark.into()).await.map_err(wrap_write_error)?;
        open.file_len += HEADER_OR_MARKER_LEN as u64;
        open.batch_prefixes_crc = 0;
        Ok(())
    }

    /// Fsyncs the active segment.
    pub(crate) async fn sync(&mut self) -> io::Result<()> {
        if let Some(open) = &mut self.active_segment {
            let len = open.file_len;
            open.file.sync(LOG_IO_CLASS).await.map_err(wrap_fsync_error)?;
            open.durable_bytes = len;
        }
        Ok(())
    }

    /// Fsyncs and closes the active segment, and writes `index` to its index file.
    pub(crate) async fn close_segment(&mut self, base: i64, index: Vec<u8>) -> io::Result<()> {
        self.sync().await?;
        self.active_segment = None;
        write_index(&self.disk, &self.partition_id, base, index).await;
        Ok(())
    }

    /// Creates the segment with base offset `base`. After a partial failure, a retry starts from
    /// scratch.
    pub(crate) async fn create_segment(&mut self, base: i64) -> io::Result<Segment> {
        let salt = self.salt_rng.between(1, u64::from(u32::MAX)) as u32;
        let temp = temp_segment_path(&self.partition_id);
        let file = self.disk.open(&temp, OpenMode::Fresh).await.map_err(wrap_write_error)?;
        let head = SegmentHeader {
            base_offset: base,
            salt,
            partition_crc: partition_name_crc(&self.partition_id),
        };
        let bytes = Bytes::copy_from_slice(&head.encode());
        file.append(LOG_IO_CLASS, bytes.into()).await.map_err(wrap_write_error)?;
        file.sync(LOG_IO_CLASS).await.map_err(wrap_fsync_error)?;
        let name = segment_path(&self.partition_id, base);
        self.disk.rename(&temp, &name).await.map_err(wrap_write_error)?;
        self.disk.sync_dir().await.map_err(wrap_fsync_error)?;
        let file_len = HEADER_OR_MARKER_LEN as u64;
        self.active_segment = Some(ActiveSegment {
            file,
            salt,
            file_len,
            durable_bytes: file_len,
            marker_confirmed_bytes: file_len,
            batch_prefixes_crc: 0,
        });
        Ok(Segment::new(base, salt))
    }
}

/// Writes an index file and ignores errors. An incomplete index is detected and rebuilt later.
pub(crate) async fn write_index(
    disk: &Disk,
    partition_id: &PartitionId,
    base: i64,
    index: Vec<u8>,
) {
    if let Ok(file) = disk.open(&index_path(partition_id, base), OpenMode::Fresh).await {
        let _ = file.append(LOG_IO_CLASS, index.into()).await;
    }
}

/// Removes a file. A missing file is not an error.
pub(crate) async fn remove_if_exists(disk: &Disk, name: &str) -> io::Result<()> {
    match disk.remove(name).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        outcome => outcome,
    }
}
