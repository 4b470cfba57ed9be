//! The thread on whose behalf the simulated kernel acts, and the ways in which it can block.

use std::cell::Ref;
use std::fmt::Display;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use host::simulated::Refusal;

use crate::abi::{ClockId, Errno, Fd, PAGE_BYTES, SysResult};
use crate::fd::{FileKind, OpenFile};
use crate::machine::Machine;
use crate::process::credentials::Credentials;
use crate::process::{Process, Thread};
use crate::sched::{Deadline, WaitQueue, any_notified};
use crate::tracer::{Buffers, Memory};
use crate::vfs::guards;

/// The longest that one unsuccessful poll takes.
pub const BACK_OFF_MAX: Duration = Duration::from_millis(1);

/// A thread and its host.
#[derive(Clone)]
pub struct Context {
    pub machine: Rc<Machine>,
    pub thread: Rc<Thread>,
}

/// How long an operation may block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blocking {
    Never,
    Until(Deadline),
    Indefinitely,
}

/// Why [`Context::wait`] returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wakeup {
    /// The caller's condition may hold now.
    Notified,
    TimedOut,
}

impl Context {
    pub fn process(&self) -> &Rc<Process> {
        &self.thread.process
    }

    pub fn credentials(&self) -> Ref<'_, Credentials> {
        self.process().credentials.borrow()
    }

    pub fn memory(&self) -> Memory {
        self.process().memory()
    }

    /// Gives the program the data that it has read, in `buffers` that may be part of a mapped file.
    pub fn scatter(&self, buffers: &Buffers, data: &[u8]) -> SysResult<usize> {
        guards::admit_output(self, buffers, data.len())?;
        buffers.scatter(data).inspect(|len| self.machine.quota.count_input(self.process(), *len))
    }

    /// Records that the real kernel has removed or replaced mappings, which may release file locks.
    pub fn on_unmapped(&self, address: u64, length: u64) {
        self.process()
            .address_space()
            .on_unmap(&(address..address + length.next_multiple_of(PAGE_BYTES)));
        self.machine.vfs.locks.changes.notify();
    }

    /// Looks up a file descriptor. One that was opened with `O_PATH` counts as not open.
    pub fn file(&self, fd: Fd) -> SysResult<Rc<OpenFile>> {
        let file = self.file_or_path(fd)?;
        if matches!(file.kind, FileKind::Path(_)) { Err(Errno::EBADF) } else { Ok(file) }
    }

    /// Looks up a file descriptor, for the few syscalls that accept `O_PATH`.
    pub fn file_or_path(&self, fd: Fd) -> SysResult<Rc<OpenFile>> {
        self.process().files().get(fd)
    }

    /// Notes for the report that the simulated kernel refuses `what`, although Linux supports it.
    /// Returns `errno`.
    pub fn refuse(&self, what: impl Display, errno: Errno) -> Errno {
        self.note_refusal(what, errno, false)
    }

    /// Like [`Self::refuse`], for a change to a file of the real machine.
    pub fn refuse_change(&self, path: &Path) -> Errno {
        let what = format!("changing {}, a file of the real machine", path.display());
        self.note_refusal(what, Errno::EROFS, true)
    }

    fn note_refusal(&self, what: impl Display, errno: Errno, changes_real_file: bool) -> Errno {
        let program = self.process().image().name().to_string();
        let call = format!("{what} = {errno}");
        let refusal = Refusal { program, call, errno: errno.to_string(), changes_real_file };
        tracing::debug!("refused for {refusal}");
        host::simulated::note_refusal(&self.machine.host, refusal);
        errno
    }

    /// Blocks until one of `queues` is notified or `deadline` passes. Fails with `ERESTARTSYS` if
    /// the thread has a signal to handle. Call it in a loop that first checks the awaited condition.
    pub async fn wait(
        &self,
        queues: impl IntoIterator<Item = Rc<WaitQueue>>,
        deadline: Option<Deadline>,
    ) -> SysResult<Wakeup> {
        if self.thread.deliverable_signal().is_some() {
            return Err(Errno::ERESTARTSYS);
        }
        let queues = queues.into_iter().chain([self.thread.wakeups.clone()]);
        let Some(deadline) = deadline else {
            any_notified(queues).await;
            return Ok(Wakeup::Notified);
        };
        if self.machine.clocks.wait_until(deadline, queues).await {
            return Ok(Wakeup::TimedOut);
        }
        Ok(Wakeup::Notified)
    }

    /// Like [`Self::wait`], for the syscalls that fail with `EINTR` after any handler, and even after
    /// the process was stopped and continued. Source: signal(7).
    pub async fn wait_without_restart(
        &self,
        queues: impl IntoIterator<Item = Rc<WaitQueue>>,
        deadline: Option<Deadline>,
    ) -> SysResult<Wakeup> {
        let stop_count = self.process().stop_count.get();
        let wakeup = self.wait(queues, deadline).await.map_err(Errno::without_restart)?;
        if self.process().stop_count.get() == stop_count { Ok(wakeup) } else { Err(Errno::EINTR) }
    }

    /// Repeats `attempt` whenever one of `queues` is notified, until it returns something other than
    /// `EAGAIN` or may block no longer. With a deadline, a signal never restarts the syscall.
    pub async fn retry<T>(
        &self,
        queues: &[Rc<WaitQueue>],
        blocking: Blocking,
        mut attempt: impl FnMut() -> SysResult<T>,
    ) -> SysResult<T> {
        loop {
            match attempt() {
                Err(Errno::EAGAIN) => {}
                result => return result,
            }
            let queues = queues.iter().cloned();
            let wakeup = match blocking {
                Blocking::Never => Wakeup::TimedOut,
                Blocking::Until(deadline) => {
                    self.wait_without_restart(queues, Some(deadline)).await?
                }
                Blocking::Indefinitely => self.wait(queues, None).await?,
            };
            if wakeup == Wakeup::TimedOut {
                return Err(Errno::EAGAIN);
            }
        }
    }

    /// Writes all of `data` with repeated calls of `write`, or as much as `blocking` allows. An
    /// error after some bytes have been written becomes a short count.
    pub async fn write_all(
        &self,
        queues: &[Rc<WaitQueue>],
        blocking: Blocking,
        data: &[u8],
        mut write: impl FnMut(&[u8]) -> SysResult<usize>,
    ) -> SysResult<usize> {
        let mut written = 0;
        loop {
            match self.retry(queues, blocking, || write(&data[written..])).await {
                Ok(len) => written += len,
                Err(_) if written > 0 => return Ok(written),
                Err(errno) => return Err(errno),
            }
            if written == data.len() || blocking == Blocking::Never {
                return Ok(written);
            }
        }
    }

    /// Lets time pass after a poll that found nothing. Consecutive polls take longer and longer, or
    /// a thread that waits for a time by polling would need a thousand turns per millisecond.
    pub async fn back_off(&self) {
        self.thread.idle_polls.update(|polls| polls.saturating_add(1));
        let delay = self.last_back_off().max(self.machine.clocks.lead());
        self.machine.clocks.host.sleep(delay).await;
        self.add_cpu_time(delay);
    }

    /// How long the last of the thread's consecutive polls took.
    pub fn last_back_off(&self) -> Duration {
        Duration::from_micros(self.thread.idle_polls.get().into()).min(BACK_OFF_MAX)
    }

    /// Charges CPU time to the thread, which may expire CPU timers.
    pub fn add_cpu_time(&self, time: Duration) {
        self.count_cpu_time(time);
        self.process().timers.expire_cpu_timers(self);
        self.enforce_cpu_limit();
    }

    /// Advances the CPU clocks without looking at their timers.
    pub fn count_cpu_time(&self, time: Duration) {
        self.thread.cpu_time.update(|total| total + time);
        self.process().cpu_time.update(|total| total + time);
    }

    /// Reads any clock, including CPU clocks.
    pub fn read_clock(&self, clock: ClockId) -> SysResult<Duration> {
        // Source: include/linux/posix-timers.h.
        let id = !(clock.0 >> 3) as u32;
        let is_thread_clock = clock.0 & 4 != 0;
        let time = match clock {
            ClockId::CLOCK_PROCESS_CPUTIME_ID => Some(self.process().cpu_time.get()),
            ClockId::CLOCK_THREAD_CPUTIME_ID => Some(self.thread.cpu_time.get()),
            ClockId(0..) => return self.machine.clocks.read(clock),
            _ if is_thread_clock => {
                let tid = if id == 0 { self.thread.tid } else { id };
                self.machine.scheduler.thread(tid).map(|thread| thread.cpu_time.get())
            }
            _ => {
                let pid = if id == 0 { self.process().pid } else { id };
                self.machine.process(pid).map(|process| process.cpu_time.get())
            }
        };
        time.ok_or(Errno::EINVAL)
    }
}
