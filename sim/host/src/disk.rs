//! File I/O. A host's files form a flat namespace in which names may contain `/`. `sync_dir` makes
//! all directory entries durable (the real backend fsyncs each modified directory). Writes go to
//! the page cache and are fast. Only `sync` guarantees that they survive a power loss.
//!
//! On real machines, the operator may mount a separate device at `volumes/NAME/`, and a directory
//! that all hosts share at `common/`. In simulation, each `volumes/NAME` is a separate device.
//! Locks in `common/` are shared between simulated hosts, but file contents are not. A file cannot
//! be renamed across these mounts.

use std::io;
use std::sync::Arc;

use crate::Chunks;
use crate::backend::{
    Backend, BackendRefOpFuture, FileId, IoClass, Op, OpOutput, OpenMode, expect_done,
    submit_direct_read, submit_on_poll,
};

/// The host's disk.
#[derive(Clone)]
pub struct Disk {
    pub(crate) backend: Arc<dyn Backend>,
    /// The directory prefix of all file names.
    pub(crate) dir_prefix: Arc<str>,
}

impl Disk {
    /// Prepends the directory prefix to `path`.
    fn full_path(&self, path: &str) -> String {
        // Keep an empty name empty, so that the backend rejects it.
        if path.is_empty() { String::new() } else { format!("{}{path}", self.dir_prefix) }
    }

    fn op_future(&self, op: Op) -> BackendRefOpFuture<'_> {
        submit_on_poll(&self.backend, op)
    }

    /// Opens a file. Fails with `NotFound` if `mode` requires an existing file and there is none.
    pub async fn open(&self, path: &str, mode: OpenMode) -> io::Result<File> {
        let done = self.op_future(Op::Open { path: self.full_path(path), mode }).await?;
        let inner =
            expect_done!(done, File(id) => FileHandle { backend: self.backend.clone(), id })?;
        Ok(File { handle: Arc::new(inner) })
    }

    /// Makes all earlier file creations, renames and removals durable, like an fsync of their
    /// directories.
    pub async fn sync_dir(&self) -> io::Result<()> {
        self.op_future(Op::SyncDir).await.map(drop)
    }

    /// Renames a file, replacing any existing target. Renaming `a/` to `b/` moves the whole
    /// directory atomically: after a power loss, either all of its files have moved or none have.
    /// `b/` must not contain any files.
    pub async fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.op_future(Op::Rename { from: self.full_path(from), to: self.full_path(to) })
            .await
            .map(drop)
    }

    /// Removes a file, or fails with `NotFound`. Open handles stay readable.
    pub async fn remove(&self, path: &str) -> io::Result<()> {
        self.op_future(Op::Remove { path: self.full_path(path) }).await.map(drop)
    }

    /// Returns the sorted file names that start with `prefix`.
    pub async fn list(&self, prefix: &str) -> io::Result<Vec<String>> {
        let prefix = format!("{}{prefix}", self.dir_prefix);
        let mut names =
            expect_done!(self.op_future(Op::List { prefix }).await?, Names(names) => names)?;
        names.iter_mut().for_each(|name| drop(name.drain(..self.dir_prefix.len())));
        Ok(names)
    }

    /// Returns the free disk space in bytes.
    pub async fn free_bytes(&self) -> io::Result<u64> {
        expect_number_output(self.op_future(Op::Space).await?)
    }
}

struct FileHandle {
    backend: Arc<dyn Backend>,
    id: FileId,
}

impl Drop for FileHandle {
    fn drop(&mut self) {
        self.backend.close_file(self.id);
    }
}

/// An open file. Clones share the same handle.
#[derive(Clone)]
pub struct File {
    handle: Arc<FileHandle>,
}

impl File {
    fn op_future(&self, op: Op) -> BackendRefOpFuture<'_> {
        submit_on_poll(&self.handle.backend, op)
    }

    /// Appends and returns the offset at which `data` begins.
    pub async fn append(&self, class: IoClass, data: Chunks) -> io::Result<u64> {
        expect_number_output(
            self.op_future(Op::Append { file: self.handle.id, data, class }).await?,
        )
    }

    /// Writes several extents (offset, data) as one operation.
    pub async fn write_at(&self, class: IoClass, extents: Vec<(u64, Chunks)>) -> io::Result<()> {
        self.op_future(Op::WriteAt { file: self.handle.id, extents, class }).await.map(drop)
    }

    /// Reads up to `len` bytes at `offset`. Returns fewer at the end of the file.
    pub async fn read_at(&self, offset: u64, len: u64) -> io::Result<Chunks> {
        let read = Op::ReadAt { file: self.handle.id, offset, len };
        expect_done!(self.op_future(read).await?, Data(data) => data)
    }

    /// Makes the file's contents durable (fsync). Use [`Disk::sync_dir`] for its directory entry.
    pub async fn sync(&self, class: IoClass) -> io::Result<()> {
        self.op_future(Op::Sync { file: self.handle.id, class }).await.map(drop)
    }

    /// Makes durable a file that an earlier process wrote. `tail` is what the caller has read from
    /// `offset` to the end; the bytes before it must be known to be durable. Recovery calls this
    /// before it relies on `tail`.
    ///
    /// [`File::sync`] is not enough: after a failed fsync Linux marks the pages clean and keeps
    /// serving them, and the next fsync succeeds without writing them. Nor may the tail simply be
    /// written again, because a power loss during that write could tear sectors that were durable.
    /// So this compares `tail` with the device, and writes only from the first byte that the device
    /// lacks. Normally it writes nothing.
    pub async fn make_durable(&self, class: IoClass, offset: u64, tail: &Chunks) -> io::Result<()> {
        self.sync(class).await?;
        let len = tail.len();
        if len == 0 {
            return Ok(());
        }
        let stored = submit_direct_read(&self.handle.backend, self.handle.id, offset, len).await?;
        let intact = common_prefix_len(tail, &expect_done!(stored, Data(data) => data)?);
        if intact == len {
            return Ok(());
        }
        self.write_at(class, vec![(offset + intact, tail.slice(intact, len - intact))]).await?;
        self.sync(class).await
    }

    /// Truncates the file to `len` bytes, or extends it with zeroes.
    pub async fn truncate(&self, len: u64) -> io::Result<()> {
        self.op_future(Op::Truncate { file: self.handle.id, len }).await.map(drop)
    }

    /// Length in bytes.
    pub async fn len(&self) -> io::Result<u64> {
        expect_number_output(self.op_future(Op::Len { file: self.handle.id }).await?)
    }

    /// Returns whether the file is empty.
    pub async fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len().await? == 0)
    }
}

/// Returns whether `error` means that the disk is full or the user's quota is exceeded.
pub fn is_disk_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// The number of leading bytes that are equal.
fn common_prefix_len(a: &Chunks, b: &Chunks) -> u64 {
    let a = a.to_bytes();
    let b = b.to_bytes();
    if a == b {
        return a.len() as u64;
    }
    a.iter().zip(&b).take_while(|(a, b)| a == b).count() as u64
}

fn expect_number_output(done: OpOutput) -> io::Result<u64> {
    expect_done!(done, Number(n) => n)
}
