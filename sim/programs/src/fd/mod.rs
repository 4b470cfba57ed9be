//! File descriptors and open file descriptions, and the kinds of file that are not on a disk or a
//! network. Duplicated descriptors share one description, even across processes, and it is closed
//! with the last of them.

mod epoll;
mod eventfd;
mod output;
mod pipe;
mod signalfd;
mod table;
mod timerfd;
mod transfer;

use std::cell::Cell;
use std::rc::Rc;

pub use epoll::Epoll;
pub use eventfd::EventFd;
pub use output::{Listener, Output, OutputLine};
pub use pipe::{Fifos, PIPE_BYTES, PipeEnd};
pub use signalfd::SignalFd;
pub use table::FdTable;
pub use timerfd::TimerFd;

use crate::abi::{Events, OpenFlags};
use crate::context::Blocking;
use crate::net::Socket;
use crate::sched::WaitQueue;
use crate::vfs::{Device, Directory, DiskFile, Inode, ReadOnlyFile};

/// What a file descriptor refers to.
pub enum FileKind {
    Disk(DiskFile),
    ReadOnly(ReadOnlyFile),
    Directory(Directory),
    Device(Device),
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
}

impl OpenFile {
    pub fn new(kind: FileKind, flags: OpenFlags) -> Rc<OpenFile> {
        let kept = OpenFlags::O_WRONLY
            | OpenFlags::O_RDWR
            | OpenFlags::O_NONBLOCK
            | OpenFlags::O_APPEND
            | OpenFlags::O_SYNC;
        Rc::new(OpenFile { kind, flags: Cell::new(flags & kept), offset: Cell::new(0) })
    }

    pub fn has_flag(&self, flag: OpenFlags) -> bool {
        self.flags.get().contains(flag)
    }

    pub fn blocking(&self) -> Blocking {
        if self.has_flag(OpenFlags::O_NONBLOCK) { Blocking::Never } else { Blocking::Indefinitely }
    }

    /// The file's inode, if it is on the simulated disk.
    pub fn inode(&self) -> Option<&Rc<Inode>> {
        match &self.kind {
            FileKind::Disk(file) => Some(&file.inode),
            FileKind::Directory(directory) => directory.inode.as_ref(),
            _ => None,
        }
    }

    /// Whether epoll can watch the file.
    pub fn is_pollable(&self) -> bool {
        use FileKind::{Device as Dev, Directory, Disk, ReadOnly};
        !matches!(
            self.kind,
            Disk(_) | ReadOnly(_) | Directory(_) | Dev(Device::Null | Device::Zero)
        )
    }

    /// The queues that are notified when [`OpenFile::readiness`] may have changed.
    pub fn wait_queues(&self) -> Vec<Rc<WaitQueue>> {
        match &self.kind {
            FileKind::Pipe(pipe) => pipe.wait_queues(),
            FileKind::Socket(socket) => vec![socket.waiters.clone()],
            FileKind::Epoll(epoll) => vec![epoll.waiters.clone()],
            FileKind::EventFd(eventfd) => vec![eventfd.waiters.clone()],
            FileKind::TimerFd(timerfd) => vec![timerfd.waiters.clone()],
            FileKind::SignalFd(signalfd) => vec![signalfd.waiters.clone()],
            _ => Vec::new(),
        }
    }

    pub fn readiness(&self) -> Events {
        let events = match &self.kind {
            FileKind::Pipe(pipe) => pipe.readiness(),
            FileKind::Socket(socket) => socket.readiness(),
            FileKind::Epoll(epoll) => Events::EPOLLIN.when(epoll.has_events()),
            FileKind::EventFd(eventfd) => eventfd.readiness(),
            FileKind::TimerFd(timerfd) => Events::EPOLLIN.when(timerfd.has_expired()),
            FileKind::SignalFd(signalfd) => Events::EPOLLIN.when(signalfd.has_signal()),
            FileKind::Output(_) => Events::EPOLLOUT,
            _ => Events::EPOLLIN | Events::EPOLLOUT,
        };
        events
            | Events::EPOLLRDNORM.when(events.contains(Events::EPOLLIN))
            | Events::EPOLLWRNORM.when(events.contains(Events::EPOLLOUT))
    }
}
