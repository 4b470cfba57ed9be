//! Signal numbers, their default actions, and sets of signals. Source: signal(7).

use bytemuck::{Pod, Zeroable};

use super::flags::constants;
use super::{Errno, SysResult};

constants! {
    /// A signal number. Zero means no signal.
    Signal {
        SIGHUP SIGINT SIGQUIT SIGILL SIGTRAP SIGABRT SIGBUS SIGFPE SIGKILL SIGUSR1 SIGSEGV SIGUSR2
        SIGPIPE SIGALRM SIGTERM SIGCHLD SIGCONT SIGSTOP SIGTSTP SIGTTIN SIGTTOU SIGURG SIGXCPU
        SIGXFSZ SIGVTALRM SIGPROF SIGWINCH SIGIO SIGPWR SIGSYS
    }
}

/// What a signal does to a process that neither handles nor ignores it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DefaultAction {
    Terminate,
    CoreDump,
    Stop,
    Ignore,
}

impl Signal {
    /// Whether it is one of the signals with which a bug ends a process.
    pub fn is_crash(self) -> bool {
        use libc::{SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGSEGV, SIGSYS, SIGTRAP};
        [SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGSEGV, SIGSYS, SIGTRAP].contains(&self.0)
    }

    pub const NONE: Signal = Signal(0);
    const FIRST_REAL_TIME: i32 = 32;
    const LAST: i32 = 64;

    /// Fails with `EINVAL` unless this is a signal or zero.
    pub fn validate(self) -> SysResult {
        if (0..=Signal::LAST).contains(&self.0) { Ok(()) } else { Err(Errno::EINVAL) }
    }

    /// Whether several instances of the signal can be pending.
    pub fn is_real_time(self) -> bool {
        self.0 >= Signal::FIRST_REAL_TIME
    }

    pub fn default_action(self) -> DefaultAction {
        match self {
            Signal::SIGCHLD | Signal::SIGURG | Signal::SIGWINCH | Signal::SIGCONT => {
                DefaultAction::Ignore
            }
            Signal::SIGSTOP | Signal::SIGTSTP | Signal::SIGTTIN | Signal::SIGTTOU => {
                DefaultAction::Stop
            }
            Signal::SIGQUIT
            | Signal::SIGILL
            | Signal::SIGTRAP
            | Signal::SIGABRT
            | Signal::SIGBUS
            | Signal::SIGFPE
            | Signal::SIGSEGV
            | Signal::SIGXCPU
            | Signal::SIGXFSZ
            | Signal::SIGSYS => DefaultAction::CoreDump,
            _ => DefaultAction::Terminate,
        }
    }
}

/// The kernel's `sigset_t`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Pod, Zeroable)]
#[repr(transparent)]
pub struct SigSet(pub u64);

impl SigSet {
    pub fn of(signal: Signal) -> SigSet {
        SigSet(1 << (signal.0 - 1))
    }

    pub fn contains(self, signal: Signal) -> bool {
        self.0 & SigSet::of(signal).0 != 0
    }

    pub fn with(self, signal: Signal) -> SigSet {
        SigSet(self.0 | SigSet::of(signal).0)
    }

    pub fn without(self, signal: Signal) -> SigSet {
        SigSet(self.0 & !SigSet::of(signal).0)
    }

    pub fn iter(self) -> impl Iterator<Item = Signal> {
        (1..=Signal::LAST).map(Signal).filter(move |signal| self.contains(*signal))
    }
}
