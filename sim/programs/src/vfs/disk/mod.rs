//! A file system with directories and links on top of the simulated disk. The disk has one flat
//! namespace, and `names` defines how paths are encoded in it. The disk model therefore applies to
//! everything: a power loss may lose both data and directory entries that were not fsynced.
//!
//! File systems differ in what an fsync of a file guarantees about directory entries. `ext4`
//! commits its whole journal, so a new file keeps its name and a file renamed over another keeps
//! its data. `posix` guarantees only what the standard requires. Source: ext4(5), `data=ordered`
//! and `auto_da_alloc`; fsync(2).
//!
//! State that a real kernel would keep in memory after a process crash carries over to the next
//! boot. A power loss discards it, including the contents of `/run` and `/dev/shm`.
//!
//! Not modelled: file owners. Hard links and timestamps are not stored on disk and last only until
//! the program restarts.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Bound;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::{Chunks, File, Host, IoClass, OpenMode};

use crate::bell::lock;
use crate::errno::{Errno, MISSING, Outcome};
use crate::names::{self, Kind, stored};
use crate::{Journal, Program};

/// What faults may select a program's writes by.
pub const CLASS: IoClass = IoClass("program");
/// Folders that every host has.
const FOLDERS: &[&str] = &[
    "/", "/data", "/dev", "/dev/shm", "/home", "/run", "/tmp", "/var", "/var/lib", "/var/log",
    "/var/run", "/var/tmp",
];
/// Folders that are memory: a power loss empties them.
const MEMORY: &[&str] = &["/dev/shm/", "/run/"];
/// ext4 writes its journal this often, asked or not. Source: ext4(5), `commit`.
const COMMIT: Duration = Duration::from_secs(5);

/// Something on the disk.
#[derive(Debug)]
pub struct Node {
    pub number: u64,
    pub kind: Kind,
    pub mode: AtomicU32,
    /// When it was last written, in nanoseconds of the host's wall clock.
    pub changed: AtomicU64,
    /// How many names it has.
    links: AtomicU32,
    /// Its length or its name is newer than the journal.
    grown: AtomicBool,
    /// Under which of its names the host keeps it.
    place: Mutex<String>,
}

impl Node {
    /// Without the bits that say its kind.
    fn mode(&self) -> u32 {
        self.mode.load(Relaxed) & 0o7777
    }

    /// The name under which the host keeps it.
    fn stored(&self) -> String {
        stored(&lock(&self.place), &self.kind, self.mode())
    }

    pub fn place(&self) -> String {
        lock(&self.place).clone()
    }

    /// A folder knows only of itself.
    pub fn links(&self) -> u32 {
        self.links.load(Relaxed)
    }

    pub fn device(&self) -> u64 {
        device_of(&lock(&self.place))
    }
}

/// Memory that has files is another device than the disk, and programs compare.
pub fn device_of(path: &str) -> u64 {
    let path = format!("{path}/");
    MEMORY.iter().position(|memory| path.starts_with(memory)).map_or(1, |number| number as u64 + 4)
}

/// Pages of a file: where each begins, and its bytes.
pub type Pages = Vec<(u64, Vec<u8>)>;

/// What a boot leaves in the memory of its machine: pages of files that were written through mappings and
/// are not on the disk yet.
#[derive(Default)]
pub struct Remains(Vec<(String, Pages)>);

impl Remains {
    pub fn add(&mut self, node: &Node, pages: Pages) {
        if node.links() > 0 && !pages.is_empty() {
            self.0.push((node.stored(), pages));
        }
    }

    async fn write(self, disk: &host::Disk) -> io::Result<()> {
        for (name, pages) in self.0 {
            let file = disk.open(&name, OpenMode::Existing).await?;
            let pages = pages.iter().map(|(at, data)| (*at, chunks(data))).collect();
            file.write_at(CLASS, pages).await?;
        }
        Ok(())
    }
}

/// How far names have changed, how far the journal is, and whether it will be written by itself.
struct Log {
    changes: u64,
    written: u64,
    due: bool,
}

/// The disk.
pub struct Disk {
    host: Host,
    disk: host::Disk,
    journal: Journal,
    names: Mutex<BTreeMap<String, Arc<Node>>>,
    next: AtomicU64,
    log: Arc<Mutex<Log>>,
    /// Folders of every host that were removed.
    gone: Mutex<BTreeSet<String>>,
}

impl Disk {
    /// Looks what is there, and puts there what the program wants to find at its first start.
    pub async fn mount(host: &Host, program: &Program) -> io::Result<Disk> {
        let disk = Disk {
            disk: host.disk(),
            host: host.clone(),
            journal: program.journal,
            names: Mutex::default(),
            next: AtomicU64::new(2),
            // What was there before a crash may not be in the journal yet.
            log: Arc::new(Mutex::new(Log { changes: 1, written: 0, due: false })),
            gone: Mutex::default(),
        };
        for folder in FOLDERS.iter().copied().chain([program.folder.as_str()]) {
            disk.insert(folder, Kind::Folder, 0o755);
        }
        let there = disk.disk.list("").await?;
        let new = there.is_empty();
        let remains = host.take_retained::<Remains>();
        for name in there {
            let (path, kind, mode) = names::read(&name);
            if remains.is_none() && MEMORY.iter().any(|memory| path.starts_with(memory)) {
                disk.disk.remove(&name).await?;
            } else {
                disk.insert(&path, kind, mode);
            }
        }
        if let Some(remains) = remains {
            remains.write(&disk.disk).await?;
        }
        if new {
            disk.install(&program.files).await?;
        }
        Ok(disk)
    }

    /// Files that lie on the disk at first are durable.
    async fn install(&self, files: &BTreeMap<String, Vec<u8>>) -> io::Result<()> {
        for (path, content) in files {
            for folder in path.match_indices('/').map(|(at, _)| &path[..at]) {
                if !folder.is_empty() && self.find(folder).is_none() {
                    let name = stored(folder, &Kind::Folder, 0o755);
                    self.disk.open(&name, OpenMode::CreateIfMissing).await?;
                    self.insert(folder, Kind::Folder, 0o755);
                }
            }
            let file = self.disk.open(&stored(path, &Kind::File, 0o644), OpenMode::Fresh).await?;
            file.append(CLASS, content.clone().into()).await?;
            file.sync(CLASS).await?;
            self.insert(path, Kind::File, 0o644);
        }
        if files.is_empty() { Ok(()) } else { self.disk.sync_dir().await }
    }

    fn insert(&self, path: &str, kind: Kind, mode: u32) -> Arc<Node> {
        let mode = kind.bits() | mode;
        let node = Arc::new(Node {
            number: self.next.fetch_add(1, Relaxed),
            kind,
            mode: AtomicU32::new(mode),
            changed: AtomicU64::new(self.host.clock().wall().0),
            links: AtomicU32::new(1),
            grown: AtomicBool::new(true),
            place: Mutex::new(path.to_string()),
        });
        lock(&self.names).insert(path.to_string(), node.clone());
        node
    }

    /// A folder is there that nobody has made.
    pub fn adopt(&self, path: &str) -> Option<Arc<Node>> {
        let gone = lock(&self.gone).contains(path);
        (!gone).then(|| self.insert(path, Kind::Folder, 0o755))
    }

    pub fn find(&self, path: &str) -> Option<Arc<Node>> {
        lock(&self.names).get(path).cloned()
    }

    /// What lies directly in a folder: names without it.
    pub fn list(&self, folder: &str) -> BTreeMap<String, Arc<Node>> {
        let prefix = if folder == "/" { "/".to_string() } else { format!("{folder}/") };
        let names = lock(&self.names);
        let below = names.range::<str, _>((Bound::Excluded(prefix.as_str()), Bound::Unbounded));
        below
            .take_while(|(path, _)| path.starts_with(&prefix))
            .filter(|(path, _)| !path[prefix.len()..].contains('/'))
            .map(|(path, node)| (path[prefix.len()..].to_string(), node.clone()))
            .collect()
    }

    /// Makes something new; whoever calls has looked that there is nothing.
    pub async fn create(&self, path: &str, kind: Kind, mode: u32) -> Outcome<Arc<Node>> {
        self.disk.open(&stored(path, &kind, mode), OpenMode::CreateIfMissing).await?;
        let node = self.insert(path, kind, mode);
        self.entry_changed(path);
        self.names_changed();
        Ok(node)
    }

    /// A folder has got or lost an entry.
    fn entry_changed(&self, path: &str) {
        let folder = path.rfind('/').map_or("/", |at| &path[..at.max(1)]);
        if let Some(folder) = self.find(folder) {
            folder.changed.store(self.host.clock().wall().0, Relaxed);
        }
    }

    /// A local socket has a name in a folder, and nothing behind it.
    pub async fn mark_socket(&self, path: &str) -> Outcome<()> {
        if self.find(path).is_some() {
            return Err(Errno(libc::EADDRINUSE));
        }
        self.create(path, Kind::Socket, 0o755).await.map(drop)
    }

    /// Opens a file for reading and writing.
    pub async fn open(&self, path: &str) -> Outcome<File> {
        let node = self.find(path).ok_or(MISSING)?;
        Ok(self.disk.open(&node.stored(), OpenMode::Existing).await?)
    }

    /// Gives a file another name.
    pub fn link(&self, from: &str, to: &str) -> Outcome<()> {
        let node = self.find(from).ok_or(MISSING)?;
        if node.kind != Kind::File {
            return Err(Errno(libc::EPERM));
        }
        node.links.fetch_add(1, Relaxed);
        lock(&self.names).insert(to.to_string(), node);
        self.entry_changed(to);
        Ok(())
    }

    /// Another name of something.
    fn other_name(&self, path: &str, node: &Arc<Node>) -> Option<String> {
        let names = lock(&self.names);
        let mut same = names.iter().filter(|(_, other)| Arc::ptr_eq(other, node));
        same.find(|(name, _)| *name != path).map(|(name, _)| name.clone())
    }

    pub async fn remove(&self, path: &str) -> Outcome<()> {
        let node = self.find(path).ok_or(MISSING)?;
        if node.kind == Kind::Folder && !self.list(path).is_empty() {
            return Err(Errno(libc::ENOTEMPTY));
        }
        let kept = *lock(&node.place) == path;
        let other = if node.kind == Kind::File { self.other_name(path, &node) } else { None };
        if let Some(other) = other {
            if kept {
                self.disk.rename(&node.stored(), &stored(&other, &node.kind, node.mode())).await?;
                *lock(&node.place) = other;
            }
            self.forget(path, &node);
            return Ok(());
        }
        on_disk(&node.kind, self.disk.remove(&node.stored()).await)?;
        if node.kind == Kind::Folder {
            lock(&self.gone).insert(path.to_string());
        }
        self.forget(path, &node);
        Ok(())
    }

    fn forget(&self, path: &str, node: &Node) {
        lock(&self.names).remove(path);
        node.links.fetch_sub(1, Relaxed);
        self.entry_changed(path);
        self.names_changed();
    }

    /// Renames one thing, and what lies below it if it is a folder.
    pub async fn rename(&self, from: &str, to: &str) -> Outcome<()> {
        let node = self.find(from).ok_or(MISSING)?;
        if let Some(there) = self.find(to) {
            match (&node.kind, &there.kind) {
                (Kind::Folder, Kind::Folder) => self.remove(to).await?,
                (Kind::Folder, _) => return Err(Errno(libc::ENOTDIR)),
                (_, Kind::Folder) => return Err(Errno(libc::EISDIR)),
                (Kind::File, Kind::File) if Arc::ptr_eq(&node, &there) => return Ok(()),
                (Kind::File, Kind::File) if there.links() == 1 => {
                    return self.replace(from, to, &node, &there).await;
                }
                _ => self.remove(to).await?,
            }
        }
        let below = format!("{from}/");
        let moved: Vec<(String, Arc<Node>)> = {
            let names = lock(&self.names);
            let below =
                names.range(below.clone()..).take_while(|(path, _)| path.starts_with(&below));
            let below = below.map(|(path, node)| (path.clone(), node.clone()));
            [(from.to_string(), node.clone())].into_iter().chain(below).collect()
        };
        if node.kind == Kind::Folder {
            // All of it at once.
            let names = [&below, &format!("{to}/")];
            let [old, new] = names.map(|name| name.trim_start_matches('/').to_string());
            on_disk(&node.kind, self.disk.rename(&old, &new).await)?;
        } else if node.place() == from {
            self.disk.rename(&node.stored(), &stored(to, &node.kind, node.mode())).await?;
        }
        for (path, node) in moved {
            let new = format!("{to}{}", &path[from.len()..]);
            node.grown.store(true, Relaxed);
            if node.place() == path {
                lock(&node.place).clone_from(&new);
            }
            let mut names = lock(&self.names);
            names.remove(&path);
            names.insert(new, node);
        }
        self.has_moved(from, to);
        Ok(())
    }

    fn has_moved(&self, from: &str, to: &str) {
        self.entry_changed(from);
        self.entry_changed(to);
        self.names_changed();
    }

    /// Renames a file over another one: whenever the power fails, one of the two is there, whole.
    async fn replace(&self, from: &str, to: &str, node: &Arc<Node>, there: &Node) -> Outcome<()> {
        if self.journal == Journal::Ext4 {
            // The journal waits for these bytes; here the call does.
            self.open(from).await?.sync(CLASS).await?;
        }
        // Under the old file's own name first, which has that one's mode in it.
        let place = if *lock(&there.place) == to {
            there.stored()
        } else {
            stored(to, &Kind::File, node.mode())
        };
        self.disk.rename(&node.stored(), &place).await?;
        *lock(&node.place) = to.to_string();
        if place != node.stored() {
            self.disk.rename(&place, &node.stored()).await?;
        }
        node.grown.store(true, Relaxed);
        there.links.fetch_sub(1, Relaxed);
        {
            let mut names = lock(&self.names);
            names.remove(from);
            names.insert(to.to_string(), node.clone());
        }
        self.has_moved(from, to);
        Ok(())
    }

    /// Changes the mode of something.
    pub async fn set_mode(&self, node: &Node, mode: u32) -> Outcome<()> {
        let before = node.stored();
        node.mode.store(node.kind.bits() | mode & 0o7777, Relaxed);
        if node.links() == 0 {
            // It has no name any more.
            return Ok(());
        }
        on_disk(&node.kind, self.disk.rename(&before, &node.stored()).await)?;
        self.names_changed();
        Ok(())
    }

    /// The journal will be written by itself after a while.
    fn names_changed(&self) {
        {
            let mut log = lock(&self.log);
            log.changes += 1;
            if std::mem::replace(&mut log.due, true) || self.journal == Journal::Posix {
                return;
            }
        }
        let clock = self.host.clock();
        let disk = self.disk.clone();
        let log = self.log.clone();
        self.host.thread("main").spawn("journal", async move {
            clock.sleep(COMMIT).await;
            lock(&log).due = false;
            let _ = commit(&disk, &log).await;
        });
    }

    /// A file was written; `grew` if it is longer now.
    pub fn wrote(&self, node: &Node, grew: bool) {
        node.changed.store(self.host.clock().wall().0, Relaxed);
        node.grown.fetch_or(grew, Relaxed);
    }

    /// Makes a file durable; `data`: only what reading it back needs.
    pub async fn sync(&self, file: &File, node: &Node, data: bool) -> Outcome<()> {
        file.sync(CLASS).await?;
        if self.journal == Journal::Ext4 && (!data || node.grown.swap(false, Relaxed)) {
            commit(&self.disk, &self.log).await?;
        }
        Ok(())
    }

    /// Makes all names durable, as a sync of a folder does.
    pub async fn sync_names(&self) -> Outcome<()> {
        match self.journal {
            Journal::Ext4 => commit(&self.disk, &self.log).await?,
            Journal::Posix => self.disk.sync_dir().await?,
        }
        Ok(())
    }

    /// Free bytes.
    pub async fn space(&self) -> Outcome<u64> {
        Ok(self.disk.free_bytes().await?)
    }

    /// Every file's path.
    pub fn files(&self) -> BTreeSet<String> {
        let names = lock(&self.names);
        let files = names.iter().filter(|(_, node)| node.kind == Kind::File);
        files.map(|(path, _)| path.clone()).collect()
    }
}

/// Folders that every host has are no names on its disk, so it may miss them.
fn on_disk(kind: &Kind, done: io::Result<()>) -> Outcome<()> {
    match done {
        Err(error) if error.kind() == io::ErrorKind::NotFound && *kind == Kind::Folder => Ok(()),
        other => Ok(other?),
    }
}

/// Writes the journal up to what has changed by now. Who finds another one at it waits as long as that one.
async fn commit(disk: &host::Disk, log: &Mutex<Log>) -> io::Result<()> {
    let changes = lock(log).changes;
    if lock(log).written < changes {
        disk.sync_dir().await?;
        let mut log = lock(log);
        log.written = log.written.max(changes);
    }
    Ok(())
}

/// Bytes as the host takes them.
pub fn chunks(data: &[u8]) -> Chunks {
    bytes::Bytes::copy_from_slice(data).into()
}
