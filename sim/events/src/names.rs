//! The names of syscalls and signals.

use syscalls::Sysno;

/// The name of a syscall.
pub fn syscall_name(number: u64) -> &'static str {
    Sysno::new(number as usize).map_or("unknown", |syscall| syscall.name())
}

/// The name of a signal, such as `SIGSEGV`. Real-time signals have none.
pub fn signal_name(number: i32) -> Option<&'static str> {
    macro_rules! name_among {
        ($($name:ident)*) => {
            match number {
                $(libc::$name => Some(stringify!($name)),)*
                _ => None,
            }
        };
    }
    name_among! {
        SIGHUP SIGINT SIGQUIT SIGILL SIGTRAP SIGABRT SIGBUS SIGFPE SIGKILL SIGUSR1 SIGSEGV SIGUSR2
        SIGPIPE SIGALRM SIGTERM SIGSTKFLT SIGCHLD SIGCONT SIGSTOP SIGTSTP SIGTTIN SIGTTOU SIGURG
        SIGXCPU SIGXFSZ SIGVTALRM SIGPROF SIGWINCH SIGIO SIGPWR SIGSYS
    }
}
