//! The file that a log appends to. One append carries many batches, with a mark in front and further
//! ones between them; one sync makes it durable. A segment is left by a sync and its index, which needs
//! none, and the next gets its name when its head is durable: so whatever lies before the last segment
//! was durable, and a last one without a head is damaged. An append that fails appends nothing and may
//! be tried again; a sync that fails never is, for the next one would report a success that is none.

use std::io;

use bytes::Bytes;
use host::{Chunks, Class, Disk, File, OpenMode, Rng};

use super::frame::{FRAME, Head, Mark, stamp};
use super::segment::{Segment, begun_file, index_file, log_file, place_sum};
use crate::batch::Batch;
use crate::place::Place;

/// What the disk knows these writes as.
pub(crate) const LOG: Class = Class("log");

/// The segment that is open for appending.
pub(crate) struct Open {
    /// Its file.
    pub(crate) file: File,
    /// What the checksums of its marks begin with.
    pub(crate) salt: u32,
    /// Its length.
    pub(crate) len: u64,
    /// So many bytes are durable.
    pub(crate) durable: u64,
    /// So many of them a mark in the file says to be so, but for that mark.
    pub(crate) vouched: u64,
    /// The stamps of the batches since the last mark.
    pub(crate) stamps: u32,
}

/// The writer of one log.
pub(crate) struct Writer {
    pub(crate) disk: Disk,
    pub(crate) place: Place,
    /// Where the salts of new segments come from.
    pub(crate) salts: Rng,
    /// Bytes between two marks.
    pub(crate) interval: u64,
    /// None before the first segment, and where one was left and the next could not be begun.
    pub(crate) open: Option<Open>,
}

/// The disk names the file, and says nothing of what was wanted of it.
fn unwritten(error: io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("a write failed: {error}"))
}

fn unsynced(error: io::Error) -> io::Error {
    io::Error::other(format!("a sync failed: {error}"))
}

impl Writer {
    /// Appends these batches to the open segment; the answer is before which of them marks stand.
    pub(crate) async fn append(&mut self, batches: &[Batch]) -> io::Result<Vec<usize>> {
        let interval = self.interval;
        let open = self.open.as_mut().expect("a segment is begun before it is written");
        let mut rope = Chunks::new();
        let mut marks = Vec::new();
        let mut len = open.len;
        let mut marked = None;
        let mut stamps = open.stamps;
        for (i, batch) in batches.iter().enumerate() {
            if marked.is_none_or(|at| len - at >= interval) {
                let offset = batch.first();
                let mark = Mark { offset, at: len, durable: open.durable, stamps };
                rope.push(Bytes::copy_from_slice(&mark.encode(open.salt)));
                marks.push(i);
                (marked, stamps) = (Some(len), 0);
                len += FRAME as u64;
            }
            rope.extend(&batch.chunks());
            stamps = stamp(stamps, batch);
            len += batch.len();
        }
        let at = open.file.append(LOG, rope).await.map_err(unwritten)?;
        assert_eq!(at, open.len, "somebody else wrote the log of {}", self.place);
        (open.len, open.stamps, open.vouched) = (len, stamps, open.durable);
        Ok(marks)
    }

    /// Whether something is durable and no mark says so.
    pub(crate) fn owes_mark(&self) -> bool {
        self.open.as_ref().is_some_and(|open| open.vouched < open.durable)
    }

    /// Appends a mark alone. It is not worth a sync: a process that ends leaves it there, and the system
    /// writes it back before long.
    pub(crate) async fn mark(&mut self, offset: i64) -> io::Result<()> {
        let Some(open) = &mut self.open else { return Ok(()) };
        // Where it cannot be written now, the next commit has one.
        open.vouched = open.durable;
        let mark = Mark { offset, at: open.len, durable: open.durable, stamps: open.stamps };
        let mark = Bytes::copy_from_slice(&mark.encode(open.salt));
        open.file.append(LOG, mark.into()).await.map_err(unwritten)?;
        open.len += FRAME as u64;
        open.stamps = 0;
        Ok(())
    }

    /// Makes durable what was appended.
    pub(crate) async fn sync(&mut self) -> io::Result<()> {
        if let Some(open) = &mut self.open {
            let len = open.len;
            open.file.sync(LOG).await.map_err(unsynced)?;
            open.durable = len;
        }
        Ok(())
    }

    /// Leaves the open segment, whose index file holds these bytes.
    pub(crate) async fn leave(&mut self, base: i64, index: Vec<u8>) -> io::Result<()> {
        self.sync().await?;
        self.open = None;
        write_index(&self.disk, &self.place, base, index).await;
        Ok(())
    }

    /// Begins the segment with that first offset. What fails half way is begun afresh.
    pub(crate) async fn begin(&mut self, base: i64) -> io::Result<Segment> {
        let salt = self.salts.between(1, u64::from(u32::MAX)) as u32;
        let begun = begun_file(&self.place);
        let file = self.disk.open(&begun, OpenMode::Fresh).await.map_err(unwritten)?;
        let head = Head { base, salt, place: place_sum(&self.place) };
        let bytes = Bytes::copy_from_slice(&head.encode());
        file.append(LOG, bytes.into()).await.map_err(unwritten)?;
        file.sync(LOG).await.map_err(unsynced)?;
        let name = log_file(&self.place, base);
        self.disk.rename(&begun, &name).await.map_err(unwritten)?;
        self.disk.sync_dir().await.map_err(unsynced)?;
        let len = FRAME as u64;
        self.open = Some(Open { file, salt, len, durable: len, vouched: len, stamps: 0 });
        Ok(Segment::new(base, salt))
    }
}

/// Writes an index file as far as there is room: one that is not whole is noticed and made again.
pub(crate) async fn write_index(disk: &Disk, place: &Place, base: i64, index: Vec<u8>) {
    if let Ok(file) = disk.open(&index_file(place, base), OpenMode::Fresh).await {
        let _ = file.append(LOG, index.into()).await;
    }
}

/// Removes a file; that there is none is as good.
pub(crate) async fn remove(disk: &Disk, name: &str) -> io::Result<()> {
    match disk.remove(name).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        outcome => outcome,
    }
}
