//! File descriptors and open file descriptions, and the kinds of file that are not on a disk or a
//! network. Duplicated descriptors share one description, even across processes, and it is closed
//! with the last of them.

mod epoll;
mod eventfd;
mod output;
mod pipe;
mod pipe_buffer;
mod sigio;
mod signalfd;
mod table;
mod timerfd;
mod transfer;

use std::cell::{Cell, OnceCell};
use std::rc::Rc;

pub use epoll::Epoll;
pub use eventfd::EventFd;
pub use output::{Listener, Output, OutputLine};
pub use pipe::{Fifos, PIPE_BYTES, PipeEnd};
pub use signalfd::SignalFd;
pub use table::FdTable;
pub use timerfd::TimerFd;

use crate::abi::{Events, OpenFlags};
use crate::context::{Blocking, Context};
use crate::net::Socket;
use crate::process::Thread;
use crate::sched::WaitQueue;
use crate::vfs::inotify::Inotify;
use crate::vfs::path::{Entry, Place};
use crate::vfs::{Device, Directory, Location, NodeId, ReadOnlyFile, RegularFile};

/// What a file descriptor refers to.
pub enum FileKind {
    Regular(RegularFile),
    ReadOnly(ReadOnlyFile),
    Directory(Directory),
    /// Opened with `O_PATH`.
    Path(Location),
    Device(Device),
    Inotify(Rc<Inotify>),
    Pipe(PipeEnd),
    Socket(Rc<Socket>),
    Epoll(Rc<Epoll>),
    EventFd(EventFd),
    TimerFd(TimerFd),
    SignalFd(SignalFd),
    /// The program's stdout or stderr.
    Output(Output),
}

/// An open file description.
pub struct OpenFile {
    pub kind: FileKind,
    /// The access mode and the status flags.
    pub flags: Cell<OpenFlags>,
    pub offset: Cell<u64>,
    inode_number: OnceCell<u64>,
    pub sigio: sigio::SignalDrivenIo,
}

impl OpenFile {
    pub fn new(kind: FileKind, flags: OpenFlags) -> Rc<OpenFile> {
        let kept = OpenFlags::O_WRONLY
            | OpenFlags::O_RDWR
            | OpenFlags::O_NONBLOCK
            | OpenFlags::O_APPEND
            | OpenFlags::O_SYNC
            | OpenFlags::O_DIRECT
            | OpenFlags::O_NOATIME
            | OpenFlags::O_PATH
            | OpenFlags::O_TMPFILE
            | OpenFlags::O_NOFOLLOW;
        Rc::new(OpenFile {
            kind,
            flags: Cell::new(flags & kept),
            offset: Cell::new(0),
            inode_number: OnceCell::new(),
            sigio: Default::default(),
        })
    }

    pub fn has_flag(&self, flag: OpenFlags) -> bool {
        self.flags.get().contains(flag)
    }

    pub fn blocking(&self) -> Blocking {
        if self.has_flag(OpenFlags::O_NONBLOCK) { Blocking::Never } else { Blocking::Indefinitely }
    }

    /// Where the file is, if it was opened by a path and keeps track of that.
    pub fn location(&self) -> Option<&Location> {
        match &self.kind {
            FileKind::Regular(file) => Some(&file.location),
            FileKind::Directory(directory) => Some(&directory.location),
            FileKind::Path(location) => Some(location),
            FileKind::Pipe(pipe) => pipe.fifo.as_ref(),
            _ => None,
        }
    }

    /// The size of a regular file.
    pub fn size(&self) -> Option<u64> {
        match &self.kind {
            FileKind::Regular(file) => Some(file.size()),
            FileKind::ReadOnly(file) => Some(file.size()),
            _ => None,
        }
    }

    /// The file's inode, if it is on a mount.
    pub fn node_id(&self) -> Option<NodeId> {
        Some(self.location()?.handle.as_ref()?.node.id())
    }

    /// The `st_ino` of a file that no path leads to, once it has been asked for.
    pub fn anonymous_inode_number(&self) -> &OnceCell<u64> {
        match &self.kind {
            FileKind::Pipe(pipe) => pipe.inode_number(),
            _ => &self.inode_number,
        }
    }

    /// The file, as if a path had led to it.
    pub fn place(self: &Rc<Self>, ctx: &Context) -> Place {
        let (path, entry) = match &self.kind {
            _ if let Some(location) = self.location() => return location.place(ctx),
            FileKind::ReadOnly(ReadOnlyFile::Real(_, real)) => {
                let copy = real.lower.as_ref().and_then(|lower| lower.copy());
                (real.path.as_str(), copy.map_or(Entry::Real(real.clone()), Entry::Mounted))
            }
            FileKind::Device(device) => (device.path(), Entry::Device(*device)),
            _ => ("", Entry::Anonymous(self.clone())),
        };
        Place { path: path.into(), entry }
    }

    /// Whether epoll can watch the file.
    pub fn is_pollable(&self) -> bool {
        match self.kind {
            FileKind::Regular(_) | FileKind::ReadOnly(_) | FileKind::Directory(_) => false,
            FileKind::Device(device) => device == Device::Random,
            _ => true,
        }
    }

    /// The queues that are notified when [`OpenFile::readiness`] may have changed.
    pub fn wait_queues(&self, poller: &Thread) -> Vec<Rc<WaitQueue>> {
        match &self.kind {
            FileKind::Pipe(pipe) => pipe.wait_queues(),
            FileKind::Socket(socket) => vec![socket.waiters.clone()],
            FileKind::Epoll(epoll) => vec![epoll.waiters.clone()],
            FileKind::EventFd(eventfd) => vec![eventfd.waiters.clone()],
            FileKind::TimerFd(timerfd) => vec![timerfd.waiters.clone()],
            FileKind::SignalFd(_) => vec![poller.process.signals.arrivals.clone()],
            FileKind::Inotify(inotify) => vec![inotify.waiters.clone()],
            _ => Vec::new(),
        }
    }

    /// That of a signalfd depends on the thread that asks.
    pub fn readiness(&self, poller: &Thread) -> Events {
        let events = match &self.kind {
            FileKind::Pipe(pipe) => pipe.readiness(),
            FileKind::Socket(socket) => socket.readiness(),
            FileKind::Epoll(epoll) => Events::EPOLLIN.when(epoll.has_events(poller)),
            FileKind::EventFd(eventfd) => eventfd.readiness(),
            FileKind::TimerFd(timerfd) => Events::EPOLLIN.when(timerfd.has_expired()),
            FileKind::SignalFd(signalfd) => Events::EPOLLIN.when(signalfd.has_signal(poller)),
            FileKind::Inotify(inotify) => Events::EPOLLIN.when(inotify.has_events()),
            FileKind::Output(_) => Events::EPOLLOUT,
            _ => Events::EPOLLIN | Events::EPOLLOUT,
        };
        events
            | Events::EPOLLRDNORM.when(events.contains(Events::EPOLLIN))
            | Events::EPOLLWRNORM.when(events.contains(Events::EPOLLOUT))
    }
}
