//! Pipes, and named pipes (FIFOs). Source: pipe(7), fifo(7).

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};

use super::pipe_buffer::PipeBuffer;
use crate::abi::{Errno, Events, InotifyMask, OpenFlags, SysResult};
use crate::context::Context;
use crate::sched::WaitQueue;
use crate::vfs::{Location, NodeId};

/// The capacity of a new pipe.
pub const PIPE_BYTES: usize = 65_536;
/// `fs.pipe-max-size`.
const PIPE_BYTES_MAX: usize = 1 << 20;

/// The state of the reading or the writing side.
#[derive(Default)]
struct Side {
    open_count: Cell<usize>,
    /// How often the side has been opened.
    opens: Cell<u64>,
    waiters: Rc<WaitQueue>,
}

#[derive(Default)]
struct Pipe {
    buffer: RefCell<PipeBuffer>,
    /// The capacity, if `F_SETPIPE_SZ` has changed it.
    capacity: Cell<Option<usize>>,
    reader: Side,
    writer: Side,
    inode_number: OnceCell<u64>,
}

impl Pipe {
    fn capacity(&self) -> usize {
        self.capacity.get().unwrap_or(PIPE_BYTES)
    }

    /// Whether an atomic write of the largest size would fit.
    fn is_writable(&self) -> bool {
        self.buffer.borrow().occupied_bytes() < self.capacity()
    }
}

/// An open end of a pipe. A FIFO can be open for reading and writing at once.
pub struct PipeEnd {
    pipe: Rc<Pipe>,
    access: OpenFlags,
    /// For a FIFO that was opened without a writer: the writer's `opens` at that time. Such an end
    /// does not hang up until a writer has come and gone.
    writer_opens_at_open: Option<u64>,
    /// The FIFO by which this end was opened.
    pub fifo: Option<Location>,
}

impl PipeEnd {
    /// Creates a pipe, and returns its reading and its writing end.
    pub fn pair() -> [PipeEnd; 2] {
        let pipe = Rc::default();
        let writer = PipeEnd::open(&pipe, OpenFlags::O_WRONLY);
        [PipeEnd::open(&pipe, OpenFlags::empty()), writer]
    }

    fn open(pipe: &Rc<Pipe>, access: OpenFlags) -> PipeEnd {
        let has_no_writer = pipe.writer.open_count.get() == 0;
        let writer_opens_at_open = has_no_writer.then(|| pipe.writer.opens.get());
        let end = PipeEnd { pipe: pipe.clone(), access, writer_opens_at_open, fifo: None };
        for (side, opposite) in end.sides() {
            side.open_count.update(|count| count + 1);
            side.opens.update(|opens| opens + 1);
            opposite.waiters.notify();
        }
        end
    }

    /// Records that this end has been opened by the FIFO at `location`.
    pub fn of_fifo(mut self, location: Location) -> PipeEnd {
        location.notify(InotifyMask::IN_OPEN);
        self.fifo = Some(location);
        self
    }

    /// The sides that this end has open, each with the opposite one.
    fn sides(&self) -> impl Iterator<Item = (&Side, &Side)> {
        let Pipe { reader, writer, .. } = &*self.pipe;
        let reading = self.access.is_readable().then_some((reader, writer));
        reading.into_iter().chain(self.access.is_writable().then_some((writer, reader)))
    }

    pub fn wait_queues(&self) -> Vec<Rc<WaitQueue>> {
        self.sides().map(|(side, _)| side.waiters.clone()).collect()
    }

    pub(super) fn inode_number(&self) -> &OnceCell<u64> {
        &self.pipe.inode_number
    }

    pub fn buffered_bytes(&self) -> usize {
        self.pipe.buffer.borrow().len()
    }

    pub fn capacity(&self) -> usize {
        self.pipe.capacity()
    }

    /// Sets the capacity to at least `bytes`, and returns it.
    pub fn set_capacity(&self, bytes: usize) -> SysResult<usize> {
        let capacity = bytes.max(libc::PIPE_BUF).next_power_of_two();
        if capacity > PIPE_BYTES_MAX {
            return Err(Errno::EPERM);
        }
        if capacity < self.pipe.buffer.borrow().occupied_bytes() {
            return Err(Errno::EBUSY);
        }
        self.pipe.capacity.set(Some(capacity));
        self.pipe.writer.waiters.notify();
        Ok(capacity)
    }

    /// The size of the free pages.
    pub fn room(&self) -> usize {
        self.capacity().saturating_sub(self.pipe.buffer.borrow().occupied_bytes())
    }

    pub fn shares_pipe_with(&self, other: &PipeEnd) -> bool {
        Rc::ptr_eq(&self.pipe, &other.pipe)
    }

    /// Like [`PipeEnd::read`], but the data stays in the pipe.
    pub fn peek(&self, limit: usize) -> SysResult<Vec<u8>> {
        let len = self.buffered_bytes().min(limit);
        if len == 0 && self.pipe.writer.open_count.get() > 0 {
            return Err(Errno::EAGAIN);
        }
        Ok(self.pipe.buffer.borrow().peek(len))
    }

    /// Undoes the read of `data`. That is no new event for an edge-triggered poller.
    pub fn put_back(&self, data: &[u8]) {
        self.pipe.buffer.borrow_mut().push_front(data);
    }

    /// Adds `data` even if it does not fit, and returns its length.
    pub fn append(&self, data: &[u8]) -> usize {
        self.pipe.buffer.borrow_mut().push_back(data);
        self.pipe.reader.waiters.notify_of_input();
        data.len()
    }

    pub fn read(&self, limit: usize) -> SysResult<Vec<u8>> {
        let data = self.peek(limit)?;
        let was_writable = self.pipe.is_writable();
        self.pipe.buffer.borrow_mut().consume(data.len());
        if !was_writable {
            self.pipe.writer.waiters.notify();
        }
        Ok(data)
    }

    /// Writes as much of `data` as fits. `total_len` is the size of the whole write, which is atomic
    /// up to `PIPE_BUF`.
    pub fn write(&self, data: &[u8], total_len: usize) -> SysResult<usize> {
        if data.is_empty() {
            return Ok(0);
        }
        if self.pipe.reader.open_count.get() == 0 {
            return Err(Errno::EPIPE);
        }
        let len = data.len().min(self.room() + self.pipe.buffer.borrow().merged_len(data.len()));
        if len == 0 || (len < data.len() && total_len <= libc::PIPE_BUF) {
            return Err(Errno::EAGAIN);
        }
        Ok(self.append(&data[..len]))
    }

    pub fn readiness(&self) -> Events {
        let Pipe { reader, writer, .. } = &*self.pipe;
        let has_hung_up =
            writer.open_count.get() == 0 && self.writer_opens_at_open != Some(writer.opens.get());
        let reading =
            Events::EPOLLIN.when(self.buffered_bytes() > 0) | Events::EPOLLHUP.when(has_hung_up);
        let writing = Events::EPOLLOUT.when(self.pipe.is_writable())
            | Events::EPOLLERR.when(reader.open_count.get() == 0);
        reading.when(self.access.is_readable()) | writing.when(self.access.is_writable())
    }
}

impl Drop for PipeEnd {
    fn drop(&mut self) {
        self.fifo.iter().for_each(|fifo| fifo.notify(InotifyMask::close(self.access)));
        for (side, opposite) in self.sides() {
            side.open_count.update(|count| count - 1);
            if side.open_count.get() == 0 {
                opposite.waiters.notify();
            }
        }
    }
}

/// The open FIFOs of a host, by inode.
#[derive(Default)]
pub struct Fifos(RefCell<BTreeMap<NodeId, Weak<Pipe>>>);

impl Fifos {
    /// Opens a FIFO. Without `O_NONBLOCK`, this blocks until its other side has been opened.
    pub async fn open(&self, ctx: &Context, inode: NodeId, flags: OpenFlags) -> SysResult<PipeEnd> {
        let pipe = self.0.borrow().get(&inode).and_then(Weak::upgrade).unwrap_or_default();
        self.0.borrow_mut().insert(inode, Rc::downgrade(&pipe));
        let blocks = !flags.contains(OpenFlags::O_NONBLOCK);
        if !blocks && !flags.is_readable() && pipe.reader.open_count.get() == 0 {
            return Err(Errno::ENXIO);
        }
        let end = PipeEnd::open(&pipe, flags);
        let opposite = if flags.is_readable() { &pipe.writer } else { &pipe.reader };
        let opens = opposite.opens.get();
        while blocks && opposite.open_count.get() == 0 && opposite.opens.get() == opens {
            ctx.wait(end.wait_queues(), None).await?;
        }
        Ok(end)
    }
}
