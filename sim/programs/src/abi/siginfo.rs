//! `siginfo_t` and wait statuses. Source: sigaction(2), wait(2).

use bytemuck::{Pod, Zeroable};

use super::structs::SignalFdInfo;
use super::{Pid, Signal, USER_ID};

/// `siginfo_t`, with its unions flattened to the members that the simulated kernel fills.
#[derive(Clone, Copy, Debug, Pod, Zeroable)]
#[repr(C)]
pub struct SigInfo {
    pub si_signo: i32,
    pub si_errno: i32,
    pub si_code: i32,
    padding: i32,
    /// The sender, or `si_timerid` for a timer.
    pub si_pid: u32,
    /// The sender's uid, or `si_overrun` for a timer.
    pub si_uid: u32,
    /// The value given by the program, or `si_status` for `SIGCHLD`.
    pub si_value: u64,
    unused: [u64; 12],
}

impl SigInfo {
    fn new(signal: Signal, code: i32) -> SigInfo {
        SigInfo { si_signo: signal.0, si_code: code, ..SigInfo::zeroed() }
    }

    /// A signal from `kill` (`SI_USER`) or `tkill` (`SI_TKILL`).
    pub fn from_process(signal: Signal, code: i32, sender: Pid) -> SigInfo {
        SigInfo { si_pid: sender, si_uid: USER_ID, ..SigInfo::new(signal, code) }
    }

    /// A signal from `alarm` or `setitimer`.
    pub fn from_kernel(signal: Signal) -> SigInfo {
        SigInfo::new(signal, libc::SI_KERNEL)
    }

    /// A signal from a timer of `timer_create`.
    pub fn from_timer(signal: Signal, timer_id: i32, value: u64) -> SigInfo {
        SigInfo { si_pid: timer_id as u32, si_value: value, ..SigInfo::new(signal, libc::SI_TIMER) }
    }

    /// The `SIGCHLD` for a child's change of state, which `waitid` also returns.
    pub fn from_child(child: Pid, status: WaitStatus) -> SigInfo {
        let (code, value) = match status {
            WaitStatus::Exited(code) => (libc::CLD_EXITED, i32::from(code)),
            WaitStatus::Killed(signal) => (libc::CLD_KILLED, signal.0),
            WaitStatus::Stopped(signal) => (libc::CLD_STOPPED, signal.0),
            WaitStatus::Continued => (libc::CLD_CONTINUED, libc::SIGCONT),
        };
        SigInfo { si_value: value as u64, ..SigInfo::from_process(Signal::SIGCHLD, code, child) }
    }

    pub fn signal(&self) -> Signal {
        Signal(self.si_signo)
    }

    pub fn si_timerid(&self) -> i32 {
        self.si_pid as i32
    }

    /// Adds to a timer's `si_overrun`, and returns the sum.
    pub fn add_overrun(&mut self, count: u32) -> u32 {
        self.si_uid = self.si_uid.saturating_add(count);
        self.si_uid
    }

    /// Whether the kernel raised the signal, as opposed to a process.
    pub fn is_from_kernel(&self) -> bool {
        self.si_code > 0
    }

    /// Whether the signal reports a bad address or instruction.
    pub fn is_fault(&self) -> bool {
        use Signal as S;
        self.is_from_kernel()
            && matches!(self.signal(), S::SIGSEGV | S::SIGBUS | S::SIGILL | S::SIGFPE)
    }

    /// `si_addr`, for a fault.
    pub fn fault_address(&self) -> u64 {
        u64::from(self.si_pid) | u64::from(self.si_uid) << 32
    }

    /// The record that a read of a signalfd returns.
    pub fn to_signalfd(self) -> SignalFdInfo {
        let mut info = SignalFdInfo::zeroed();
        info.ssi_signo = self.si_signo as u32;
        info.ssi_code = self.si_code;
        if self.si_code == libc::SI_TIMER {
            info.ssi_tid = self.si_pid;
            info.ssi_overrun = self.si_uid;
        } else {
            info.ssi_pid = self.si_pid;
            info.ssi_uid = self.si_uid;
        }
        if self.signal() == Signal::SIGCHLD {
            info.ssi_status = self.si_value as i32;
        } else {
            info.ssi_int = self.si_value as i32;
            info.ssi_ptr = self.si_value;
        }
        info
    }
}

/// A change of a process's state, as its parent learns it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitStatus {
    Exited(u8),
    Killed(Signal),
    Stopped(Signal),
    Continued,
}

impl WaitStatus {
    /// The `wstatus` of `wait4`.
    pub fn encode(self) -> i32 {
        match self {
            WaitStatus::Exited(code) => i32::from(code) << 8,
            WaitStatus::Killed(signal) => signal.0,
            WaitStatus::Stopped(signal) => signal.0 << 8 | 0x7f,
            WaitStatus::Continued => 0xffff,
        }
    }

    /// The exit code as a shell reports it: 128 plus the signal for a killed process.
    pub fn shell_code(self) -> i32 {
        match self {
            WaitStatus::Exited(code) => i32::from(code),
            WaitStatus::Killed(signal) | WaitStatus::Stopped(signal) => 128 + signal.0,
            WaitStatus::Continued => 0,
        }
    }
}
