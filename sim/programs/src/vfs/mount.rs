//! A mounted file system, and references to its inodes.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::{Rc, Weak};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use filesystem::crash::{Probe, Read};
use filesystem::device::{Device, SharedFileSystem};
use filesystem::{Dentry, FileSystem, FileType, Inode, InodeNumber, ROOT, SyncScope, Timestamp};
use host::{Clock, Host};

use super::inotify::Watches;
use crate::abi::{AccessMode, InotifyMask, SysResult};
use crate::context::Context;
use crate::debug::caller;
use crate::net::contacts::ServerContacts;
use crate::sched::round_down;

pub(super) fn now(clock: &Clock) -> Timestamp {
    Duration::from_nanos(clock.wall().0).into()
}

/// A file system, with the state that all of its mounts have in common.
pub struct Superblock {
    /// `st_dev`.
    pub id: u64,
    pub(super) files: SharedFileSystem,
    watches: Rc<Watches>,
    /// The names by which files are open.
    open_names: RefCell<BTreeMap<Dentry, Weak<OpenName>>>,
}

impl Superblock {
    pub(super) fn new(id: u64, files: SharedFileSystem) -> Rc<Superblock> {
        Rc::new(Superblock { id, files, watches: Rc::default(), open_names: RefCell::default() })
    }
}

/// A file system or a part of one, as one boot of one host has mounted it.
pub struct Mount {
    pub point: PathBuf,
    /// That of the superblock.
    pub id: u64,
    superblock: Rc<Superblock>,
    /// The inode at `point`.
    root: InodeNumber,
    /// `None` for a tmpfs.
    pub device: Option<Rc<dyn Device>>,
    /// Those of the superblock.
    pub watches: Rc<Watches>,
    clock: Clock,
    time_resolution: Duration,
    /// With the name by which it knows the disk.
    probe: Option<(Arc<Probe>, String)>,
    /// Set if what this host opens and changes survives a power loss of the others on its disk.
    pub(super) spared_user: Option<usize>,
}

/// Creates the mounts of one boot.
pub(super) struct Mounter<'a> {
    pub host: &'a Host,
    pub device: Option<Rc<dyn Device>>,
    pub time_resolution: Duration,
}

impl Mounter<'_> {
    pub fn on_disk(&self, point: &Path, disk: &Rc<Superblock>, root: InodeNumber) -> Rc<Mount> {
        let host = self.host;
        let probe = host.attachment().filter(|_| self.device.is_some()).map(|probe| {
            let owner = host.raw_backend().supervision().and_then(|it| it.shared_disk_owner());
            (probe, owner.unwrap_or_else(|| host.name().into()))
        });
        let mut mount = self.mount(point, disk, root);
        mount.device.clone_from(&self.device);
        mount.probe = probe;
        mount.spared_user = host.raw_backend().supervision().and_then(|it| it.spared_user());
        mount.on_open(root);
        Rc::new(mount)
    }

    pub fn in_memory(&self, point: &Path, tmpfs: &Rc<Superblock>, root: InodeNumber) -> Rc<Mount> {
        Rc::new(self.mount(point, tmpfs, root))
    }

    fn mount(&self, point: &Path, superblock: &Rc<Superblock>, root: InodeNumber) -> Mount {
        // Another container may delete the directory.
        if root != ROOT {
            superblock.files.borrow().acquire(root);
        }
        Mount {
            point: point.into(),
            id: superblock.id,
            superblock: superblock.clone(),
            root,
            device: None,
            watches: superblock.watches.clone(),
            clock: self.host.clock(),
            time_resolution: self.time_resolution,
            probe: None,
            spared_user: None,
        }
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        if self.root != ROOT {
            self.files().release(self.root);
        }
    }
}

impl Mount {
    /// Borrows the file system. Changes that a power loss can undo go through [`Mount::change`].
    pub fn files(&self) -> MutexGuard<'_, FileSystem> {
        self.superblock.files.borrow()
    }

    /// A lookup alone does not count, or a listing would spare a whole directory.
    pub(super) fn on_open(&self, inode: InodeNumber) {
        if let Some(user) = self.spared_user {
            self.files().spare(user, inode);
        }
    }

    /// Tells `crash` what its check depends on. Whatever shows a program the state of the disk must
    /// either call this, or be about an inode that a reported lookup has found.
    pub fn on_read(&self, read: impl FnOnce() -> Read) {
        if let Some((probe, _)) = self.probe.as_ref().filter(|(probe, _)| probe.collects_reads) {
            probe.observed().reads.add(read());
        }
    }

    pub fn now(&self) -> Timestamp {
        round_down(Duration::from_nanos(self.clock.wall().0), self.time_resolution).into()
    }

    pub fn node(self: &Rc<Self>, number: InodeNumber) -> Node {
        Node { mount: self.clone(), number }
    }

    pub fn root(self: &Rc<Self>) -> Node {
        self.node(self.root)
    }

    /// Changes the file system on behalf of a thread. `change` also gets the time.
    pub fn change<T>(
        &self,
        ctx: &Context,
        change: impl FnOnce(&mut FileSystem, Timestamp) -> T,
    ) -> T {
        let now = self.now();
        let first = self.files().next_operation();
        let result = self.change_without_caller(|files| change(files, now));
        if self.files().next_operation() > first {
            ctx.machine.has_changed_disk.update(|it| it || self.device.is_some());
            ctx.machine.network.contacts.iter().for_each(ServerContacts::on_file_change);
        }
        let Some((probe, host)) = &self.probe else { return result };
        let made = first..self.files().next_operation();
        for id in probe.wanted_callers.get(host).into_iter().flat_map(|ids| ids.range(made.clone()))
        {
            let caller = caller::of_syscall(ctx);
            probe.observed().callers.insert((host.to_string(), *id), caller);
        }
        result
    }

    /// Whether one of the next few operations has to be attributed to its caller.
    pub fn wants_caller_soon(&self) -> bool {
        /// Other threads may come first, and one job may have several operations.
        const LOOKAHEAD: u64 = 8;
        let wanted = self.probe.as_ref().and_then(|(probe, host)| probe.wanted_callers.get(host));
        wanted.is_some_and(|ids| {
            let next = self.files().next_operation();
            ids.range(next..next + LOOKAHEAD).next().is_some()
        })
    }

    /// Changes the file system, and lets the disk schedule a journal commit.
    pub fn change_without_caller<T>(&self, change: impl FnOnce(&mut FileSystem) -> T) -> T {
        let mut files = self.files();
        let first = files.next_operation();
        let result = files.change_as(self.spared_user, change);
        let needs_commit = files.next_operation() > first
            && files.persistence().is_some_and(|pending| pending.has_pending_metadata());
        drop(files);
        if let Some(device) = self.device.as_ref().filter(|_| needs_commit) {
            device.on_metadata_change(&self.superblock.files);
        }
        result
    }

    /// Accounts for pages that were written through a mapping.
    pub(super) fn on_mapped_write(&self, inode: InodeNumber, bytes: u64) {
        self.device
            .iter()
            .for_each(|device| device.on_mapped_write(&self.superblock.files, inode, bytes));
    }

    /// Waits until `scope` is durable. A tmpfs has nothing to do.
    pub async fn sync(&self, scope: SyncScope) -> SysResult {
        if let Some(device) = &self.device {
            device.submit_sync(scope).await?;
        }
        Ok(())
    }

    /// Makes open files follow renames, given as old and new names. `None` is for an unlink.
    pub(super) fn move_open_names(self: &Rc<Self>, moves: &[(&Dentry, Option<&Dentry>)]) {
        let take = |from| self.superblock.open_names.borrow_mut().remove(from)?.upgrade();
        let moved = moves.iter().filter_map(|(from, to)| Some((take(*from)?, *to)));
        for (name, to) in moved.collect::<Vec<_>>() {
            let Some(to) = to else {
                name.mark_removed(self);
                continue;
            };
            name.dentry.replace(to.clone());
            self.superblock.open_names.borrow_mut().insert(to.clone(), Rc::downgrade(&name));
        }
    }

    fn open_name(&self, dentry: Dentry) -> Rc<OpenName> {
        let mut names = self.superblock.open_names.borrow_mut();
        names.get(&dentry).and_then(Weak::upgrade).unwrap_or_else(|| {
            let name = OpenName::new(dentry.clone());
            names.insert(dentry, Rc::downgrade(&name));
            name
        })
    }
}

/// Identifies an inode among all mounts. Unlike `st_ino`, it is never reused.
pub type NodeId = (u64, InodeNumber);

/// An inode of a mount. It is valid until the thread blocks; a [`Handle`] keeps it alive.
#[derive(Clone)]
pub struct Node {
    pub mount: Rc<Mount>,
    pub number: InodeNumber,
}

impl Node {
    pub fn id(&self) -> NodeId {
        (self.mount.id, self.number)
    }

    /// Reads from the inode.
    pub fn with<T>(&self, read: impl FnOnce(&Inode) -> T) -> T {
        read(&self.mount.files().tree()[self.number])
    }

    pub fn file_type(&self) -> FileType {
        self.with(Inode::file_type)
    }

    pub fn link_count(&self) -> u32 {
        self.mount.files().tree().link_count(self.number)
    }

    /// An absolute path of the inode, if it has a name.
    pub fn path(&self) -> Option<PathBuf> {
        let inside = self.mount.files().tree().path_below(self.mount.root, self.number)?;
        Some(self.mount.point.iter().chain(&inside).collect())
    }

    /// Fails with `EACCES` unless the permissions allow `access`.
    pub fn check_access(&self, ctx: &Context, access: AccessMode) -> SysResult {
        self.with(|inode| {
            ctx.credentials().check_access(&inode.attributes, inode.is_directory(), access)
        })
    }

    /// Reports an event to the watches of the inode, and of the directory that has `dentry`.
    pub fn notify(&self, dentry: Option<&Dentry>, event: InotifyMask) {
        if self.mount.watches.is_empty() {
            return;
        }
        let event = event.for_type(self.file_type());
        if let Some(dentry) = dentry {
            self.mount.watches.notify_directory(dentry, event, 0);
        }
        self.mount.watches.notify_inode(self.number, event);
    }
}

/// The name by which a file was opened. It follows renames.
struct OpenName {
    dentry: RefCell<Dentry>,
    /// Set once the name has been removed. As on Linux, it keeps its directory alive.
    removed_from: OnceCell<Handle>,
}

impl OpenName {
    fn new(dentry: Dentry) -> Rc<OpenName> {
        Rc::new(OpenName { dentry: dentry.into(), removed_from: OnceCell::new() })
    }

    fn is_removed(&self) -> bool {
        self.removed_from.get().is_some()
    }

    fn mark_removed(&self, mount: &Rc<Mount>) {
        let directory = mount.node(self.dentry.borrow().directory);
        let name = directory.with(|inode| inode.links().first().cloned());
        self.removed_from.get_or_init(|| Handle::new(directory, name));
    }
}

/// Keeps an inode alive, and remembers the name by which it was found.
pub struct Handle {
    pub node: Node,
    name: Option<Rc<OpenName>>,
}

impl Handle {
    /// `dentry` must name `node`.
    pub fn new(node: Node, dentry: Option<Dentry>) -> Handle {
        node.mount.files().acquire(node.number);
        Handle { name: dentry.map(|dentry| node.mount.open_name(dentry)), node }
    }

    /// For a file without a name. Its events are reported as those of `dentry`.
    pub fn with_removed_name(node: Node, dentry: Dentry) -> Handle {
        let name = OpenName::new(dentry);
        name.mark_removed(&node.mount);
        let mut handle = Handle::new(node, None);
        handle.name = Some(name);
        handle
    }

    /// The name, unless it has been removed.
    pub fn dentry(&self) -> Option<Dentry> {
        let name = self.name.as_ref().filter(|name| !name.is_removed())?;
        Some(name.dentry.borrow().clone())
    }

    /// The current path, unless it has been removed.
    pub fn path(&self) -> Option<PathBuf> {
        if self.node.number == self.node.mount.root {
            return Some(self.node.mount.point.clone());
        }
        let Dentry { directory, name } = self.dentry()?;
        Some(self.node.mount.node(directory).path()?.join(Path::new(&name)))
    }

    /// Reports an event on the open file.
    pub fn notify(&self, mut event: InotifyMask) {
        event.set(
            InotifyMask::IN_EXCL_UNLINK,
            self.name.as_ref().is_some_and(|name| name.is_removed()),
        );
        let dentry = self.name.as_ref().map(|name| name.dentry.borrow());
        self.node.notify(dentry.as_deref(), event);
    }
}

impl Clone for Handle {
    fn clone(&self) -> Handle {
        self.node.mount.files().acquire(self.node.number);
        Handle { node: self.node.clone(), name: self.name.clone() }
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        let Node { mount, number } = &self.node;
        let last_name = self.name.take().and_then(Rc::into_inner);
        if let Some(name) = last_name.as_ref().filter(|name| !name.is_removed()) {
            mount.superblock.open_names.borrow_mut().remove(&name.dentry.borrow());
        }
        mount.files().release(*number);
        if mount.files().tree().get(*number).is_none() {
            mount.watches.on_deleted(*number);
            mount.device.iter().for_each(|device| device.on_file_freed(&mount.superblock.files));
        }
    }
}
