//! Answers gdb's requests about a stopped process, and records how it wants to resume.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::rc::Rc;

use gdbstub::common::{Pid as GdbPid, Signal, Tid};
use gdbstub::target::ext::auxv::{Auxv, AuxvOps};
use gdbstub::target::ext::base::BaseOps;
use gdbstub::target::ext::base::multithread::{
    MultiThreadBase, MultiThreadResume, MultiThreadResumeOps, MultiThreadSchedulerLocking,
    MultiThreadSchedulerLockingOps, MultiThreadSingleStep, MultiThreadSingleStepOps,
};
use gdbstub::target::ext::breakpoints::{
    Breakpoints, BreakpointsOps, SwBreakpoint, SwBreakpointOps,
};
use gdbstub::target::ext::exec_file::{ExecFile, ExecFileOps};
use gdbstub::target::ext::thread_extra_info::{ThreadExtraInfo, ThreadExtraInfoOps};
use gdbstub::target::{TargetError, TargetResult};

use super::registers::{Amd64Linux, RegisterFile};
use crate::abi::Pid;
use crate::process::{Process, Thread};

pub struct Target {
    pub process: Rc<Process>,
    executable: PathBuf,
    /// The thread that gdb selects when it connects.
    pub first_thread: Pid,
    pub breakpoints: BTreeSet<u64>,
    pub stepping_thread: Option<Pid>,
    /// Whether gdb expects only `resumed_threads` to run.
    pub is_scheduler_locked: bool,
    pub resumed_threads: BTreeSet<Pid>,
}

impl Target {
    pub fn new(process: Rc<Process>, executable: PathBuf) -> Target {
        Target {
            first_thread: process.pid,
            process,
            executable,
            breakpoints: BTreeSet::new(),
            stepping_thread: None,
            is_scheduler_locked: false,
            resumed_threads: BTreeSet::new(),
        }
    }

    fn thread(&self, tid: Tid) -> Option<Rc<Thread>> {
        self.process.threads.borrow().get(&(tid.get() as Pid)).cloned()
    }
}

/// Copies up to `length` bytes of `content`, from `offset` on.
fn copy_part(content: &[u8], offset: u64, length: usize, buffer: &mut [u8]) -> usize {
    let rest = content.get(offset as usize..).unwrap_or_default();
    let len = rest.len().min(length).min(buffer.len());
    buffer[..len].copy_from_slice(&rest[..len]);
    len
}

impl gdbstub::target::Target for Target {
    type Arch = Amd64Linux;
    type Error = Infallible;

    fn base_ops(&mut self) -> BaseOps<'_, Amd64Linux, Infallible> {
        BaseOps::MultiThread(self)
    }

    fn support_breakpoints(&mut self) -> Option<BreakpointsOps<'_, Self>> {
        Some(self)
    }

    fn support_auxv(&mut self) -> Option<AuxvOps<'_, Self>> {
        Some(self)
    }

    fn support_exec_file(&mut self) -> Option<ExecFileOps<'_, Self>> {
        Some(self)
    }
}

impl MultiThreadBase for Target {
    fn read_registers(&mut self, registers: &mut RegisterFile, tid: Tid) -> TargetResult<(), Self> {
        *registers = RegisterFile::of(&self.thread(tid).ok_or(TargetError::NonFatal)?.tracee)?;
        Ok(())
    }

    fn write_registers(&mut self, _: &RegisterFile, _: Tid) -> TargetResult<(), Self> {
        Err(TargetError::Errno(libc::EPERM as u8))
    }

    fn read_addrs(&mut self, address: u64, data: &mut [u8], _: Tid) -> TargetResult<usize, Self> {
        match self.process.memory().read_into(address, data) {
            0 => Err(TargetError::Errno(libc::EFAULT as u8)),
            len => {
                self.process.address_space().hide_traps(address, &mut data[..len]);
                Ok(len)
            }
        }
    }

    fn write_addrs(&mut self, _: u64, _: &[u8], _: Tid) -> TargetResult<(), Self> {
        Err(TargetError::Errno(libc::EPERM as u8))
    }

    fn list_active_threads(&mut self, on_thread: &mut dyn FnMut(Tid)) -> Result<(), Infallible> {
        let mut tids: Vec<Pid> = self.process.threads.borrow().keys().copied().collect();
        tids.sort_by_key(|tid| *tid != self.first_thread);
        tids.into_iter().filter_map(|tid| Tid::new(tid as usize)).for_each(on_thread);
        Ok(())
    }

    fn support_resume(&mut self) -> Option<MultiThreadResumeOps<'_, Self>> {
        Some(self)
    }

    fn support_thread_extra_info(&mut self) -> Option<ThreadExtraInfoOps<'_, Self>> {
        Some(self)
    }
}

/// A signal that gdb passes when it resumes is ignored. The run decides which signals there are.
impl MultiThreadResume for Target {
    fn resume(&mut self) -> Result<(), Infallible> {
        Ok(())
    }

    fn clear_resume_actions(&mut self) -> Result<(), Infallible> {
        self.stepping_thread = None;
        self.is_scheduler_locked = false;
        self.resumed_threads.clear();
        Ok(())
    }

    fn set_resume_action_continue(
        &mut self,
        tid: Tid,
        _: Option<Signal>,
    ) -> Result<(), Infallible> {
        self.resumed_threads.insert(tid.get() as Pid);
        Ok(())
    }

    fn support_single_step(&mut self) -> Option<MultiThreadSingleStepOps<'_, Self>> {
        Some(self)
    }

    fn support_scheduler_locking(&mut self) -> Option<MultiThreadSchedulerLockingOps<'_, Self>> {
        Some(self)
    }
}

impl MultiThreadSingleStep for Target {
    fn set_resume_action_step(&mut self, tid: Tid, _: Option<Signal>) -> Result<(), Infallible> {
        self.stepping_thread = Some(tid.get() as Pid);
        Ok(())
    }
}

impl MultiThreadSchedulerLocking for Target {
    fn set_resume_action_scheduler_lock(&mut self) -> Result<(), Infallible> {
        self.is_scheduler_locked = true;
        Ok(())
    }
}

impl Breakpoints for Target {
    fn support_sw_breakpoint(&mut self) -> Option<SwBreakpointOps<'_, Self>> {
        Some(self)
    }
}

impl SwBreakpoint for Target {
    fn add_sw_breakpoint(&mut self, address: u64, _: usize) -> TargetResult<bool, Self> {
        let is_mapped = self.process.memory().read_bytes(address, 1).is_ok();
        self.breakpoints.extend(is_mapped.then_some(address));
        Ok(is_mapped)
    }

    fn remove_sw_breakpoint(&mut self, address: u64, _: usize) -> TargetResult<bool, Self> {
        Ok(self.breakpoints.remove(&address))
    }
}

impl Auxv for Target {
    fn get_auxv(&self, offset: u64, length: usize, buffer: &mut [u8]) -> TargetResult<usize, Self> {
        let auxv = std::fs::read(format!("/proc/{}/auxv", self.process.host_pid))?;
        Ok(copy_part(&auxv, offset, length, buffer))
    }
}

impl ExecFile for Target {
    fn get_exec_file(
        &self,
        _: Option<GdbPid>,
        offset: u64,
        length: usize,
        buffer: &mut [u8],
    ) -> TargetResult<usize, Self> {
        Ok(copy_part(self.executable.as_os_str().as_bytes(), offset, length, buffer))
    }
}

impl ThreadExtraInfo for Target {
    /// The thread's name.
    fn thread_extra_info(&self, tid: Tid, buffer: &mut [u8]) -> Result<usize, Infallible> {
        let path = self.thread(tid).map(|thread| format!("/proc/{}/comm", thread.tracee.host_tid));
        let name = path.and_then(|path| std::fs::read(path).ok()).unwrap_or_default();
        Ok(copy_part(name.trim_ascii_end(), 0, usize::MAX, buffer))
    }
}
