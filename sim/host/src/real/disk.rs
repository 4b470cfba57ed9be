//! File I/O on a real machine, in one data directory, using a pool of blocking threads.
//!
//! Operations on a file run sequentially, in submission order. An fsync waits for earlier
//! operations, but does not delay later ones. All handles to a file share one state, so the append
//! offset is tracked in one place. Directory operations have a separate queue.
//!
//! A failed append is rolled back by truncating the file. If that fails too, the file is poisoned.
//! A failed fsync also poisons the file permanently, because the kernel may have dropped the dirty
//! pages, and a second fsync would falsely report success. A poisoned file can be read, but not
//! appended to or fsynced. A failed `write_at` leaves the length unchanged, but the extents before
//! the failed one stay written.
//!
//! `sync_dir` fsyncs every directory whose entries have changed. At boot, all directories count as
//! changed, because the previous boot may have crashed between a rename and its fsync.
//!
//! Not supported: symbolic links (which `list` ignores), and names that are not UTF-8.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, OpenOptions};
use std::io::{self, IoSlice, Seek, SeekFrom, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use rustix::buffer::spare_capacity;
use rustix::io::Errno;
use tokio_real::runtime::Handle;
use tokio_real::sync::oneshot;

use super::queue::SerialJobQueue;
use super::{FileLock, OpStatus, boot_ended_error, direct_read, lock_ignoring_poison};
use crate::Chunks;
use crate::backend::{FileId, Op, OpOutput, OpenMode};

struct OpenFile {
    /// The file's name at the time it was opened.
    name: String,
    file: File,
    job_queue: Arc<SerialJobQueue>,
    /// The offset of the next append. Locked while the file is modified.
    append_offset: Mutex<u64>,
    poisoned: AtomicBool,
}

#[derive(Default)]
struct FileTable {
    last_id: FileId,
    open_files: BTreeMap<FileId, Arc<OpenFile>>,
    by_name: BTreeMap<String, Weak<OpenFile>>,
    unsynced_dirs: BTreeSet<PathBuf>,
    /// The locks of files opened with `OpenMode::Locked`.
    file_locks: BTreeMap<FileId, FileLock>,
}

impl FileTable {
    /// Updates the tracked paths and file names after a directory rename. Paths move from `old` to
    /// `new`, and names from `from` to `to`.
    fn on_dir_renamed(&mut self, (old, new): (&Path, &Path), (from, to): (&str, &str)) {
        let moved = |path: &Path| Some(new.join(path.strip_prefix(old).ok()?));
        let dirs = std::mem::take(&mut self.unsynced_dirs).into_iter();
        self.unsynced_dirs = dirs.map(|f| moved(&f).unwrap_or(f)).collect();
        let prefix = format!("{from}/");
        let files = std::mem::take(&mut self.by_name).into_iter();
        self.by_name = files
            .map(|(name, file)| match name.strip_prefix(&prefix) {
                Some(rest) => (format!("{to}/{rest}"), file),
                None => (name, file),
            })
            .collect();
    }
}

struct DataDir {
    root: PathBuf,
    file_table: Mutex<FileTable>,
    /// The number of successful fsyncs, counting each file and each directory.
    fsync_count: AtomicU64,
    /// An artificial delay that is added to each fsync.
    fsync_delay: Duration,
    boot_ended: AtomicBool,
    /// The lock on the data directory.
    dir_lock: Mutex<Option<FileLock>>,
}

pub(super) struct DiskBackend {
    data_dir: Arc<DataDir>,
    dir_op_queue: Arc<SerialJobQueue>,
    io_runtime: Handle,
}

impl DiskBackend {
    /// Opens and locks the data directory. Fails if another process or boot holds the lock.
    pub(super) fn open(
        root: PathBuf,
        fsync_delay: Duration,
        io_runtime: Handle,
    ) -> io::Result<DiskBackend> {
        let with_path = |why: io::Error| {
            io::Error::new(why.kind(), format!("data directory {}: {why}", root.display()))
        };
        fs::create_dir_all(&root).map_err(with_path)?;
        let lock = FileLock::try_new(File::open(&root).map_err(with_path)?).map_err(|why| {
            let text =
                format!("data directory {} is in use by another node: {why}", root.display());
            io::Error::new(io::ErrorKind::ResourceBusy, text)
        })?;
        let mut state = FileTable::default();
        walk_dir(&root, &mut |path, is_dir| {
            if is_dir {
                state.unsynced_dirs.insert(path.to_path_buf());
            }
        })?;
        state.unsynced_dirs.insert(root.clone());
        let dir = DataDir {
            root,
            file_table: Mutex::new(state),
            fsync_count: AtomicU64::new(0),
            fsync_delay,
            boot_ended: AtomicBool::new(false),
            dir_lock: Mutex::new(Some(lock)),
        };
        Ok(DiskBackend { data_dir: Arc::new(dir), dir_op_queue: Arc::default(), io_runtime })
    }

    pub(super) fn fsync_count(&self) -> u64 {
        self.data_dir.fsync_count.load(Ordering::Relaxed)
    }

    pub(super) fn close_file(&self, file: FileId) {
        let mut state = lock_ignoring_poison(&self.data_dir.file_table);
        let closed = (state.open_files.remove(&file), state.file_locks.remove(&file));
        drop(state);
        drop(closed);
    }

    /// Prevents queued jobs from starting.
    pub(super) fn block_queued_jobs(&self) {
        self.data_dir.boot_ended.store(true, Ordering::SeqCst);
    }

    /// Releases the locks on the data directory and its files, so that another boot can use them.
    pub(super) fn release_locks(&self) {
        lock_ignoring_poison(&self.data_dir.dir_lock).take();
        lock_ignoring_poison(&self.data_dir.file_table).file_locks.clear();
    }

    pub(super) fn start_op(&self, op: Op) -> OpStatus {
        match op {
            Op::Append { file, data, .. } => {
                self.submit_file_job(file, move |f| f.append(&data).map(OpOutput::Number))
            }
            Op::WriteAt { file, extents, .. } => {
                self.submit_file_job(file, move |f| f.write_at(&extents).map(|()| OpOutput::Unit))
            }
            Op::ReadAt { file, offset, len } => {
                self.submit_file_job(file, move |f| f.read_at(offset, len).map(OpOutput::Data))
            }
            Op::Truncate { file, len } => {
                self.submit_file_job(file, move |f| f.truncate(len).map(|()| OpOutput::Unit))
            }
            Op::Len { file } => self.submit_file_job(file, |f| {
                Ok(OpOutput::Number(*lock_ignoring_poison(&f.append_offset)))
            }),
            Op::Sync { file, .. } => self.submit_fsync(file),
            Op::Open { path, mode } => self.submit_dir_job(move |d| {
                d.open_file(&path, mode)
                    .map(OpOutput::File)
                    .map_err(|e| add_file_name_to_error(&path, e))
            }),
            Op::Rename { from, to } => self.submit_dir_job(move |d| {
                d.rename(&from, &to)
                    .map(|()| OpOutput::Unit)
                    .map_err(|e| add_file_name_to_error(&from, e))
            }),
            Op::Remove { path } => self.submit_dir_job(move |d| {
                d.remove(&path)
                    .map(|()| OpOutput::Unit)
                    .map_err(|e| add_file_name_to_error(&path, e))
            }),
            Op::List { prefix } => {
                self.submit_dir_job(move |d| d.list(&prefix).map(OpOutput::Names))
            }
            Op::SyncDir => self.submit_dir_job(|d| d.sync_dirs().map(|()| OpOutput::Unit)),
            Op::Space => self.submit_dir_job(|d| {
                let space = rustix::fs::statvfs(&d.root)?;
                Ok(OpOutput::Number(space.f_bavail.saturating_mul(space.f_frsize)))
            }),
            other => {
                OpStatus::Ready(Err(io::Error::other(format!("not a file operation: {other:?}"))))
            }
        }
    }

    /// Reads with `O_DIRECT`, or through the page cache if the file system does not support it.
    pub(super) fn read_direct(&self, file: FileId, offset: u64, len: u64) -> OpStatus {
        self.submit_file_job(file, move |f| {
            let len = len.min(lock_ignoring_poison(&f.append_offset).saturating_sub(offset));
            let data = match direct_read::read_direct(&f.file, offset, len)? {
                Some(bytes) => bytes.into(),
                None => f.read_at(offset, len)?,
            };
            Ok(OpOutput::Data(data))
        })
    }

    fn submit_dir_job(
        &self,
        work: impl FnOnce(&DataDir) -> io::Result<OpOutput> + Send + 'static,
    ) -> OpStatus {
        let dir = self.data_dir.clone();
        let (result_tx, status) = result_channel();
        let job = move || {
            if !dir.boot_ended.load(Ordering::SeqCst) {
                let _ = result_tx.send(work(&dir));
            }
        };
        self.dir_op_queue.push(&self.io_runtime, Box::new(job), false);
        status
    }

    fn submit_file_job(
        &self,
        id: FileId,
        work: impl FnOnce(&OpenFile) -> io::Result<OpOutput> + Send + 'static,
    ) -> OpStatus {
        let Some(file) = self.get_file(id) else { return not_open_error() };
        let (result_tx, status) = result_channel();
        let dir = self.data_dir.clone();
        let target = file.clone();
        let job = move || {
            if !dir.boot_ended.load(Ordering::SeqCst) {
                let _ = result_tx
                    .send(work(&target).map_err(|why| add_file_name_to_error(&target.name, why)));
            }
        };
        file.job_queue.push(&self.io_runtime, Box::new(job), false);
        status
    }

    /// Queues an fsync behind the file's earlier operations. Later operations do not wait for it to
    /// finish.
    fn submit_fsync(&self, id: FileId) -> OpStatus {
        let Some(file) = self.get_file(id) else { return not_open_error() };
        let (result_tx, status) = result_channel();
        let dir = self.data_dir.clone();
        let target = file.clone();
        let job = move || {
            if !dir.boot_ended.load(Ordering::SeqCst) {
                // Count the fsync before completing it, so that the caller finds it in the count.
                let outcome = target.sync().inspect(|()| dir.delay_and_count_fsync());
                let outcome = outcome.map_err(|why| add_file_name_to_error(&target.name, why));
                let _ = result_tx.send(outcome.map(|()| OpOutput::Unit));
            }
        };
        file.job_queue.push(&self.io_runtime, Box::new(job), true);
        status
    }

    fn get_file(&self, id: FileId) -> Option<Arc<OpenFile>> {
        lock_ignoring_poison(&self.data_dir.file_table).open_files.get(&id).cloned()
    }
}

fn result_channel() -> (oneshot::Sender<io::Result<OpOutput>>, OpStatus) {
    let (tx, rx) = oneshot::channel();
    let status = async move { rx.await.unwrap_or_else(|_| Err(boot_ended_error())) };
    (tx, OpStatus::Running(Box::pin(status)))
}

/// Adds the file name to an error, because operating system errors omit it.
fn add_file_name_to_error(name: &str, why: io::Error) -> io::Error {
    io::Error::new(why.kind(), format!("{name}: {why}"))
}

fn not_open_error() -> OpStatus {
    OpStatus::Ready(Err(io::Error::new(io::ErrorKind::InvalidInput, "the file is not open")))
}

impl OpenFile {
    fn new(name: &str, file: File) -> io::Result<OpenFile> {
        let append_offset = Mutex::new(file.metadata()?.len());
        let name = name.to_string();
        Ok(OpenFile {
            name,
            file,
            job_queue: Arc::default(),
            append_offset,
            poisoned: AtomicBool::new(false),
        })
    }

    fn append(&self, data: &Chunks) -> io::Result<u64> {
        self.check_not_poisoned()?;
        let mut end = lock_ignoring_poison(&self.append_offset);
        let at = *end;
        self.write_chunks(at, data).inspect_err(|_| self.roll_back_failed_write(at))?;
        *end = at + data.len();
        Ok(at)
    }

    fn write_at(&self, extents: &[(u64, Chunks)]) -> io::Result<()> {
        self.check_not_poisoned()?;
        let mut end = lock_ignoring_poison(&self.append_offset);
        let mut after = *end;
        for (offset, data) in extents {
            self.write_chunks(*offset, data).inspect_err(|_| self.roll_back_failed_write(*end))?;
            after = after.max(offset + data.len());
        }
        *end = after;
        Ok(())
    }

    /// Truncates any data that a failed write left after `end`, so that it cannot appear after a
    /// reboot. The caller must hold the `append_offset` lock.
    fn roll_back_failed_write(&self, end: u64) {
        let truncated = match self.file.metadata() {
            Ok(found) if found.len() <= end => Ok(()),
            _ => self.file.set_len(end),
        };
        if truncated.is_err() {
            self.poisoned.store(true, Ordering::SeqCst);
        }
    }

    /// Returns an error if the file is poisoned.
    fn check_not_poisoned(&self) -> io::Result<()> {
        if self.poisoned.load(Ordering::SeqCst) {
            return Err(io::Error::other(
                "the file is read-only because an earlier fsync or append failed",
            ));
        }
        Ok(())
    }

    /// Writes the chunks without copying them first. The caller must hold the `append_offset` lock,
    /// because the file cursor is shared.
    fn write_chunks(&self, at: u64, data: &Chunks) -> io::Result<()> {
        let parts: Vec<&[u8]> = data.parts().map(|part| &part[..]).collect();
        if let [part] = parts[..] {
            return self.file.write_all_at(part, at);
        }
        let mut slices: Vec<IoSlice<'_>> = parts.into_iter().map(IoSlice::new).collect();
        let mut slices = &mut slices[..];
        (&self.file).seek(SeekFrom::Start(at))?;
        while !slices.is_empty() {
            match (&self.file).write_vectored(slices) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => IoSlice::advance_slices(&mut slices, written),
                Err(why) if why.kind() == io::ErrorKind::Interrupted => {}
                Err(why) => return Err(why),
            }
        }
        Ok(())
    }

    fn read_at(&self, offset: u64, len: u64) -> io::Result<Chunks> {
        let end = *lock_ignoring_poison(&self.append_offset);
        let len = len.min(end.saturating_sub(offset)) as usize;
        // Read into uninitialised capacity, to avoid zeroing the buffer first.
        let mut bytes: Vec<u8> = Vec::with_capacity(len);
        while bytes.len() < len {
            let at = offset + bytes.len() as u64;
            match rustix::io::pread(&self.file, spare_capacity(&mut bytes), at) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(_) | Err(Errno::INTR) => {}
                Err(errno) => return Err(errno.into()),
            }
        }
        bytes.truncate(len);
        Ok(bytes.into())
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        let mut end = lock_ignoring_poison(&self.append_offset);
        self.file.set_len(len)?;
        *end = len;
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        self.check_not_poisoned()?;
        self.file.sync_data().inspect_err(|_| self.poisoned.store(true, Ordering::SeqCst))
    }
}

/// Directory operations. Only one job at a time calls these.
impl DataDir {
    fn open_file(&self, name: &str, mode: OpenMode) -> io::Result<FileId> {
        let path = self.resolve(name)?;
        let shared =
            lock_ignoring_poison(&self.file_table).by_name.get(name).and_then(Weak::upgrade);
        let file = match shared {
            Some(file) => {
                if mode == OpenMode::Fresh {
                    file.truncate(0)?;
                }
                file
            }
            None => Arc::new(self.open_os_file(name, &path, mode)?),
        };
        let lock = (mode == OpenMode::Locked).then(|| try_lock_file(&path)).transpose()?;
        let mut state = lock_ignoring_poison(&self.file_table);
        state.last_id += 1;
        let id = state.last_id;
        state.file_locks.extend(lock.map(|lock| (id, lock)));
        state.by_name.retain(|_, file| file.strong_count() > 0);
        state.by_name.insert(name.to_string(), Arc::downgrade(&file));
        state.open_files.insert(id, file);
        Ok(id)
    }

    fn open_os_file(&self, name: &str, path: &Path, mode: OpenMode) -> io::Result<OpenFile> {
        let may_create = mode != OpenMode::Existing;
        if may_create && !path.try_exists()? {
            self.make_parents(path)?;
        }
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(may_create)
            .truncate(mode == OpenMode::Fresh)
            .open(path)?;
        OpenFile::new(name, file)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let dirs = from.strip_suffix('/').zip(to.strip_suffix('/'));
        let (from, to) = dirs.unwrap_or((from, to));
        let old = self.resolve(from)?;
        let new = self.resolve(to)?;
        fs::metadata(&old)?;
        self.make_parents(&new)?;
        fs::rename(&old, &new)?;
        self.mark_parent_unsynced(&old);
        let mut state = lock_ignoring_poison(&self.file_table);
        if dirs.is_some() {
            state.on_dir_renamed((&old, &new), (from, to));
            return Ok(());
        }
        let moved = state.by_name.remove(from);
        state.by_name.remove(to);
        if let Some(file) = moved {
            state.by_name.insert(to.to_string(), file);
        }
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let path = self.resolve(name)?;
        fs::remove_file(&path)?;
        self.mark_parent_unsynced(&path);
        lock_ignoring_poison(&self.file_table).by_name.remove(name);
        Ok(())
    }

    fn list(&self, prefix: &str) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        walk_dir(&self.root, &mut |path, is_dir| {
            let name = path.strip_prefix(&self.root).ok().and_then(Path::to_str);
            if let Some(name) = name.filter(|n| !is_dir && n.starts_with(prefix)) {
                names.push(name.to_string());
            }
        })?;
        names.sort();
        Ok(names)
    }

    fn sync_dirs(&self) -> io::Result<()> {
        let dirs = std::mem::take(&mut lock_ignoring_poison(&self.file_table).unsynced_dirs);
        for dir in &dirs {
            if let Err(why) = File::open(dir).and_then(|f| f.sync_all()) {
                lock_ignoring_poison(&self.file_table).unsynced_dirs.extend(dirs);
                return Err(why);
            }
            self.delay_and_count_fsync();
        }
        Ok(())
    }

    /// Applies the artificial fsync delay, and counts a successful fsync of a file or directory.
    fn delay_and_count_fsync(&self) {
        std::thread::sleep(self.fsync_delay);
        self.fsync_count.fetch_add(1, Ordering::Relaxed);
    }

    /// Creates the missing parent directories of `path`, and marks each directory that gains an
    /// entry as unsynced.
    fn make_parents(&self, path: &Path) -> io::Result<()> {
        let parent = path.parent().unwrap_or(&self.root);
        if !parent.try_exists()? {
            self.make_parents(parent)?;
            fs::create_dir(parent)?;
        }
        self.mark_parent_unsynced(path);
        Ok(())
    }

    fn mark_parent_unsynced(&self, path: &Path) {
        let parent = path.parent().unwrap_or(&self.root).to_path_buf();
        lock_ignoring_poison(&self.file_table).unsynced_dirs.insert(parent);
    }

    /// Returns the path of `name` in the data directory. Rejects names that could escape it.
    fn resolve(&self, name: &str) -> io::Result<PathBuf> {
        let bad =
            |part: &str| part.is_empty() || part == "." || part == ".." || part.contains('\0');
        if name.split('/').any(bad) {
            let text = format!(
                "invalid file name `{name}`: path components must not be empty, `.` or `..`, or \
                 contain a NUL byte"
            );
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
        Ok(self.root.join(name))
    }
}

/// Locks an existing file through a new descriptor.
fn try_lock_file(path: &Path) -> io::Result<FileLock> {
    let file = File::open(path)?;
    let busy = |why| io::Error::new(io::ErrorKind::ResourceBusy, format!("locked: {why}"));
    FileLock::try_new(file).map_err(busy)
}

/// Calls `visit(path, is_dir)` for every file and directory under `dir`.
fn walk_dir(dir: &Path, visit: &mut impl FnMut(&Path, bool)) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let kind = entry.file_type()?;
        let path = entry.path();
        if kind.is_dir() {
            visit(&path, true);
            walk_dir(&path, visit)?;
        } else if kind.is_file() {
            visit(&path, false);
        }
    }
    Ok(())
}
