//! inotify instances, and the watches on the inodes of a mount. Source: inotify(7).
//!
//! Not modelled: limits on the numbers of instances and watches.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::ffi::{OsStr, OsString};
use std::rc::{Rc, Weak};

use filesystem::{Dentry, FileType, InodeNumber};

use super::{Mount, Node};
use crate::abi::{Errno, InotifyMask, OpenFlags, SysResult};
use crate::sched::WaitQueue;

/// `/proc/sys/fs/inotify/max_queued_events`.
const QUEUED_EVENTS_MAX: usize = 16_384;
/// The size of `struct inotify_event`. Names are padded to a multiple of it.
const HEADER_BYTES: usize = 16;

impl InotifyMask {
    /// The event for the close of a file that was opened with `flags`.
    pub fn close(flags: OpenFlags) -> InotifyMask {
        if flags.is_writable() {
            InotifyMask::IN_CLOSE_WRITE
        } else {
            InotifyMask::IN_CLOSE_NOWRITE
        }
    }

    /// This event for a file of the given type.
    pub fn for_type(self, file_type: FileType) -> InotifyMask {
        if file_type == FileType::Directory { self | InotifyMask::IN_ISDIR } else { self }
    }
}

#[derive(PartialEq)]
struct Event {
    wd: i32,
    mask: InotifyMask,
    cookie: u32,
    name: OsString,
}

impl Event {
    fn encode(&self) -> Vec<u8> {
        let name = self.name.as_encoded_bytes();
        let len = if name.is_empty() { 0 } else { (name.len() + 1).next_multiple_of(HEADER_BYTES) };
        let header = [self.wd as u32, self.mask.bits(), self.cookie, len as u32];
        let mut bytes = [bytemuck::bytes_of(&header), name].concat();
        bytes.resize(HEADER_BYTES + len, 0);
        bytes
    }
}

type WatchedInode = (Weak<Mount>, InodeNumber);

/// An inotify instance.
#[derive(Default)]
pub struct Inotify {
    events: RefCell<VecDeque<Event>>,
    /// The inode of each watch descriptor. A file that never changes has none.
    targets: RefCell<BTreeMap<i32, Option<WatchedInode>>>,
    last_wd: Cell<i32>,
    pub waiters: Rc<WaitQueue>,
}

impl Inotify {
    /// Adds or changes the watch on `node`, and returns its descriptor.
    pub fn add_watch(self: &Rc<Self>, node: Option<&Node>, mask: InotifyMask) -> SysResult<i32> {
        let new_wd = || {
            self.last_wd.update(|wd| wd + 1);
            let target = node.map(|node| (Rc::downgrade(&node.mount), node.number));
            self.targets.borrow_mut().insert(self.last_wd.get(), target);
            self.last_wd.get()
        };
        let Some(node) = node else { return Ok(new_wd()) };
        let mut by_inode = node.mount.watches.by_inode.borrow_mut();
        let watches = by_inode.entry(node.number).or_default();
        watches.retain(|watch| watch.instance.strong_count() > 0);
        let instance = Rc::downgrade(self);
        let Some(watch) = watches.iter_mut().find(|watch| watch.instance.ptr_eq(&instance)) else {
            let wd = new_wd();
            watches.push(Watch { instance, wd, mask });
            return Ok(wd);
        };
        if mask.contains(InotifyMask::IN_MASK_CREATE) {
            return Err(Errno::EEXIST);
        }
        watch.mask = if mask.contains(InotifyMask::IN_MASK_ADD) { watch.mask | mask } else { mask };
        Ok(watch.wd)
    }

    pub fn remove_watch(&self, wd: i32) -> SysResult {
        let target = self.targets.borrow_mut().remove(&wd).ok_or(Errno::EINVAL)?;
        if let Some((mount, inode)) =
            target.and_then(|(mount, inode)| Some((mount.upgrade()?, inode)))
        {
            let mut by_inode = mount.watches.by_inode.borrow_mut();
            let watches = by_inode.entry(inode).or_default();
            watches.retain(|watch| !std::ptr::eq(watch.instance.as_ptr(), self));
            if watches.is_empty() {
                by_inode.remove(&inode);
            }
        }
        self.push(Event { wd, mask: InotifyMask::IN_IGNORED, cookie: 0, name: OsString::new() });
        Ok(())
    }

    fn push(&self, mut event: Event) {
        let mut events = self.events.borrow_mut();
        if events.len() >= QUEUED_EVENTS_MAX {
            event = Event {
                wd: -1,
                mask: InotifyMask::IN_Q_OVERFLOW,
                cookie: 0,
                name: OsString::new(),
            };
        }
        if events.back() != Some(&event) {
            events.push_back(event);
            drop(events);
            self.waiters.notify();
        }
    }

    pub fn has_events(&self) -> bool {
        !self.events.borrow().is_empty()
    }

    /// The size of the queued events.
    pub fn readable_bytes(&self) -> usize {
        self.events.borrow().iter().map(|event| event.encode().len()).sum()
    }

    /// Takes the events that fit in `limit` bytes.
    pub fn read(&self, limit: usize) -> SysResult<Vec<u8>> {
        let mut events = self.events.borrow_mut();
        let mut bytes = Vec::new();
        while let Some(next) =
            events.front().map(Event::encode).filter(|next| bytes.len() + next.len() <= limit)
        {
            bytes.extend(next);
            events.pop_front();
        }
        match (bytes.is_empty(), events.is_empty()) {
            (false, _) => Ok(bytes),
            (true, true) => Err(Errno::EAGAIN),
            (true, false) => Err(Errno::EINVAL),
        }
    }
}

#[derive(Clone)]
struct Watch {
    instance: Weak<Inotify>,
    wd: i32,
    mask: InotifyMask,
}

/// The watches on the inodes of a mount.
#[derive(Default)]
pub struct Watches {
    by_inode: RefCell<BTreeMap<InodeNumber, Vec<Watch>>>,
    last_cookie: Cell<u32>,
}

impl Watches {
    pub fn is_empty(&self) -> bool {
        self.by_inode.borrow().is_empty()
    }

    /// The number that connects the two events of a rename.
    pub fn next_cookie(&self) -> u32 {
        self.last_cookie.update(|cookie| cookie.wrapping_add(1));
        self.last_cookie.get()
    }

    /// Reports an event on an entry to the watches of its directory.
    pub fn notify_directory(&self, dentry: &Dentry, event: InotifyMask, cookie: u32) {
        self.deliver(dentry.directory, event, cookie, &dentry.name);
    }

    pub fn notify_inode(&self, inode: InodeNumber, event: InotifyMask) {
        self.deliver(inode, event, 0, OsStr::new(""));
    }

    /// Reports the deletion of an inode, and removes its watches.
    pub fn on_deleted(&self, inode: InodeNumber) {
        self.notify_inode(inode, InotifyMask::IN_DELETE_SELF);
        for (instance, watch) in self.watches_of(inode) {
            let _ = instance.remove_watch(watch.wd);
        }
    }

    fn watches_of(&self, inode: InodeNumber) -> Vec<(Rc<Inotify>, Watch)> {
        let by_inode = self.by_inode.borrow();
        let watches = by_inode.get(&inode).into_iter().flatten();
        watches.filter_map(|watch| Some((watch.instance.upgrade()?, watch.clone()))).collect()
    }

    /// An `event` with `IN_EXCL_UNLINK` happened through a name that has been removed.
    fn deliver(&self, inode: InodeNumber, event: InotifyMask, cookie: u32, name: &OsStr) {
        let mask = event.difference(InotifyMask::IN_EXCL_UNLINK);
        for (instance, watch) in self.watches_of(inode) {
            let is_excluded = (watch.mask & event).contains(InotifyMask::IN_EXCL_UNLINK);
            if !is_excluded && watch.mask.intersects(mask.difference(InotifyMask::IN_ISDIR)) {
                instance.push(Event { wd: watch.wd, mask, cookie, name: name.into() });
                if watch.mask.contains(InotifyMask::IN_ONESHOT) {
                    let _ = instance.remove_watch(watch.wd);
                }
            }
        }
    }
}
