//! Files. A host has one flat folder; names may contain `/`, and `sync_dir` makes every entry of it
//! durable (the real backend syncs each folder it touched). Writes go to the page cache and are fast; only
//! `sync` promises that they outlive a power loss.
//!
//! What lies below `volumes/NAME/` may be on a device of its own, and below `common/` may be the folder
//! of all hosts: whoever sets up real machines mounts them there. Simulated, each `volumes/NAME` is one
//! more device, and of `common/` the locks are everybody's, but contents each host's own. A name cannot
//! be renamed from one of them to another.

use std::io;
use std::sync::Arc;

use crate::Chunks;
use crate::backend::{
    Asked, Backend, Class, Done, FileId, Op, OpenMode, answered, ask, ask_direct_read,
};

/// The host's disk.
#[derive(Clone)]
pub struct Disk {
    pub(crate) backend: Arc<dyn Backend>,
    /// Below what all names lie.
    pub(crate) folder: Arc<str>,
}

impl Disk {
    /// The name as the backend knows it.
    fn whole(&self, path: &str) -> String {
        // An empty name stays one, and is refused.
        if path.is_empty() { String::new() } else { format!("{}{path}", self.folder) }
    }

    fn op(&self, op: Op) -> Asked<'_> {
        ask(&self.backend, op)
    }

    /// Opens a file. `NotFound` if it must exist and does not.
    pub async fn open(&self, path: &str, mode: OpenMode) -> io::Result<File> {
        let done = self.op(Op::Open { path: self.whole(path), mode }).await?;
        let inner = answered!(done, File(id) => Inner { backend: self.backend.clone(), id })?;
        Ok(File { inner: Arc::new(inner) })
    }

    /// Makes created, renamed and removed names durable.
    pub async fn sync_dir(&self) -> io::Result<()> {
        self.op(Op::SyncDir).await.map(drop)
    }

    /// Renames; an existing target is replaced. `a/` to `b/` renames all names that begin so, at once:
    /// whenever the power fails, all have moved or none. There must be none below `b/`.
    pub async fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.op(Op::Rename { from: self.whole(from), to: self.whole(to) }).await.map(drop)
    }

    /// Removes a file; `NotFound` if there is none. Open handles stay readable.
    pub async fn remove(&self, path: &str) -> io::Result<()> {
        self.op(Op::Remove { path: self.whole(path) }).await.map(drop)
    }

    /// The names that start with `prefix`, sorted.
    pub async fn list(&self, prefix: &str) -> io::Result<Vec<String>> {
        let prefix = format!("{}{prefix}", self.folder);
        let mut names = answered!(self.op(Op::List { prefix }).await?, Names(names) => names)?;
        names.iter_mut().for_each(|name| drop(name.drain(..self.folder.len())));
        Ok(names)
    }

    /// Free bytes.
    pub async fn space(&self) -> io::Result<u64> {
        number(self.op(Op::Space).await?)
    }
}

struct Inner {
    backend: Arc<dyn Backend>,
    id: FileId,
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.backend.close_file(self.id);
    }
}

/// An open file. Clones share it.
#[derive(Clone)]
pub struct File {
    inner: Arc<Inner>,
}

impl File {
    fn op(&self, op: Op) -> Asked<'_> {
        ask(&self.inner.backend, op)
    }

    /// Appends and returns the offset at which `data` begins.
    pub async fn append(&self, class: Class, data: Chunks) -> io::Result<u64> {
        number(self.op(Op::Append { file: self.inner.id, data, class }).await?)
    }

    /// Writes several extents (offset, data) as one operation.
    pub async fn write_at(&self, class: Class, extents: Vec<(u64, Chunks)>) -> io::Result<()> {
        self.op(Op::WriteAt { file: self.inner.id, extents, class }).await.map(drop)
    }

    /// Reads up to `len` bytes; short at the end of the file.
    pub async fn read_at(&self, offset: u64, len: u64) -> io::Result<Chunks> {
        let read = Op::ReadAt { file: self.inner.id, offset, len };
        answered!(self.op(read).await?, Data(data) => data)
    }

    /// Makes the file's bytes durable (not its name: that is `sync_dir`).
    pub async fn sync(&self, class: Class) -> io::Result<()> {
        self.op(Op::Sync { file: self.inner.id, class }).await.map(drop)
    }

    /// Makes durable a file that an earlier process wrote. `tail` is what the caller has read from
    /// `offset` to the end; the bytes before it must be known to be durable. Recovery calls this before
    /// it relies on `tail`.
    ///
    /// [`File::sync`] is not enough: after a failed fsync Linux marks the pages clean and keeps serving them,
    /// and the next fsync succeeds without writing them. Nor may the tail simply be written again, because a
    /// power loss during that write could tear sectors that were durable. So this compares `tail` with the
    /// device, and writes only from the first byte that the device lacks. Normally it writes nothing.
    pub async fn make_durable(&self, class: Class, offset: u64, tail: &Chunks) -> io::Result<()> {
        self.sync(class).await?;
        let len = tail.len();
        if len == 0 {
            return Ok(());
        }
        let stored = ask_direct_read(&self.inner.backend, self.inner.id, offset, len).await?;
        let intact = common_prefix(tail, &answered!(stored, Data(data) => data)?);
        if intact == len {
            return Ok(());
        }
        self.write_at(class, vec![(offset + intact, tail.slice(intact, len - intact))]).await?;
        self.sync(class).await
    }

    /// Cuts the file, or extends it with zeroes.
    pub async fn truncate(&self, len: u64) -> io::Result<()> {
        self.op(Op::Truncate { file: self.inner.id, len }).await.map(drop)
    }

    /// Length in bytes.
    pub async fn len(&self) -> io::Result<u64> {
        number(self.op(Op::Len { file: self.inner.id }).await?)
    }

    /// Whether the file holds no byte.
    pub async fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len().await? == 0)
    }
}

/// Whether the disk refuses for lack of room: for good, or for this user.
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// The number of leading bytes that are equal.
fn common_prefix(a: &Chunks, b: &Chunks) -> u64 {
    let a = a.to_bytes();
    let b = b.to_bytes();
    if a == b {
        return a.len() as u64;
    }
    a.iter().zip(&b).take_while(|(a, b)| a == b).count() as u64
}

fn number(done: Done) -> io::Result<u64> {
    answered!(done, Number(n) => n)
}
