//! What the simulated kernel does with each syscall. The manual's table is generated from this one.

use std::sync::LazyLock;

use syscalls::Sysno;

use super::handler::{Handler, IntoHandler};
use super::{
    aio, attributes, copy, credentials, descriptor, directory, file, futex, inotify, io, locks,
    memory, message, metadata, poll, prctl, process, signal, socket, splice, system, time,
};
use crate::abi::Errno;
use crate::tracer::seccomp::NATIVE_SYSCALLS;

/// More than the highest syscall number.
const TABLE_LEN: usize = 512;

pub enum Support {
    Handled(Handler),
    /// The real kernel executes it.
    Native,
    /// It succeeds without an effect. It is a hint.
    Ignored,
    /// It fails as on a kernel that lacks it, or for a user without the privilege.
    Refused(Errno),
    /// It fails with `ENOSYS`. The C library tries it in every program and falls back to an
    /// equivalent, so the refusal is not reported.
    Superseded,
}

/// Returns `None` for an unsupported syscall. A run that makes one cannot pass.
pub fn support(number: u64) -> Option<&'static Support> {
    static TABLE: LazyLock<Vec<Option<Support>>> = LazyLock::new(build);
    TABLE.get(number as usize)?.as_ref()
}

/// Lists handlers by module. Each has the name of its syscall, unless that follows in brackets.
macro_rules! handlers {
    ($($module:ident: $($handler:ident $([$($syscall:ident)+])?)+;)*) => {
        [$($(handlers!(@entries $module $handler $($($syscall)+)?)),+),*].into_iter().flatten()
    };
    (@entries $module:ident $handler:ident) => { handlers!(@entries $module $handler $handler) };
    (@entries $module:ident $handler:ident $($syscall:ident)+) => {
        vec![$((Sysno::$syscall, Support::Handled($module::$handler.into_handler()))),+]
    };
}

macro_rules! syscalls {
    ($($syscall:ident)*) => { &[$(Sysno::$syscall),*] };
}

const IGNORED: &[Sysno] = syscalls! {
    sched_setaffinity sched_setparam sched_setscheduler
    setpriority ioprio_set mlock mlock2 munlock mlockall munlockall readahead
};

const REFUSED: &[(Errno, &[Sysno])] = &[
    (
        Errno::ENOSYS,
        syscalls! {
            futex_waitv sched_setattr sched_getattr get_mempolicy set_mempolicy mbind
            pkey_alloc pkey_mprotect userfaultfd pidfd_open pidfd_send_signal pidfd_getfd kcmp ptrace
            process_vm_readv process_vm_writev io_uring_setup io_uring_enter
            io_uring_register vmsplice openat2 fspick fanotify_init seccomp
            bpf perf_event_open landlock_create_ruleset
        },
    ),
    (
        Errno::EPERM,
        syscalls! {
            pivot_root mount umount2 setns unshare clock_settime settimeofday clock_adjtime
            adjtimex sethostname setdomainname reboot swapon swapoff
        },
    ),
    (
        Errno::EOPNOTSUPP,
        syscalls! {
            getxattr lgetxattr fgetxattr listxattr llistxattr flistxattr setxattr lsetxattr fsetxattr
            removexattr lremovexattr fremovexattr name_to_handle_at
        },
    ),
];

const SUPERSEDED: &[Sysno] = syscalls! { clone3 rseq };

fn build() -> Vec<Option<Support>> {
    let handled = handlers! {
        aio: io_setup io_destroy io_submit io_cancel io_getevents io_pgetevents;
        attributes: umask chmod fchmod fchmodat fchmodat2 chown lchown fchown fchownat utime utimes
            futimesat utimensat;
        copy: sendfile copy_file_range;
        credentials: getuid geteuid getgid getegid getresuid getresgid getgroups setuid setgid
            setreuid setregid setresuid setresgid setfsuid setfsgid setgroups capget capset;
        descriptor: close close_range dup dup2 dup3 fcntl ioctl pipe pipe2 eventfd eventfd2;
        directory: getdents64 mkdir mkdirat mknod mknodat rmdir unlink unlinkat rename renameat renameat2
            link linkat symlink symlinkat readlink readlinkat getcwd chdir fchdir chroot;
        file: open openat creat memfd_create lseek fsync fdatasync sync syncfs sync_file_range fadvise64
            truncate ftruncate fallocate;
        futex: futex set_robust_list get_robust_list;
        inotify: inotify_init inotify_init1 inotify_add_watch inotify_rm_watch;
        io: read pread64 readv preadv preadv2 write pwrite64 writev pwritev pwritev2;
        locks: flock;
        memory: mmap munmap mremap mprotect madvise mincore msync shmget shmat shmdt shmctl;
        message: sendto recvfrom sendmsg recvmsg sendmmsg recvmmsg;
        metadata: stat lstat fstat newfstatat statx access faccessat faccessat2 statfs fstatfs;
        poll: poll ppoll select pselect6 epoll_create epoll_create1 epoll_ctl epoll_wait epoll_pwait
            epoll_pwait2;
        process: clone fork vfork execve execveat exit exit_group wait4 waitid getpid gettid getppid
            getpgrp getpgid setpgid getsid setsid set_tid_address;
        prctl: prctl;
        signal: rt_sigaction rt_sigpending rt_sigtimedwait rt_sigsuspend pause signalfd signalfd4 kill
            tkill tgkill rt_sigqueueinfo rt_tgsigqueueinfo restart_syscall;
        socket: socket socketpair bind listen accept accept4 connect shutdown getsockname getpeername
            setsockopt getsockopt;
        splice: splice tee;
        system: sched_yield sched_getaffinity sched_getscheduler
            sched_getparam sched_rr_get_interval
            sched_get_priority_max[sched_get_priority_max sched_get_priority_min] getcpu getpriority
            getrandom membarrier uname sysinfo getrusage getrlimit setrlimit prlimit64;
        time: clock_gettime clock_getres gettimeofday time times nanosleep clock_nanosleep alarm
            getitimer setitimer timer_create timer_settime timer_gettime timer_getoverrun timer_delete
            timerfd_create timerfd_settime timerfd_gettime;
    };
    let entries = handled
        .chain(NATIVE_SYSCALLS.iter().map(|syscall| (*syscall, Support::Native)))
        .chain(IGNORED.iter().map(|syscall| (*syscall, Support::Ignored)))
        .chain(SUPERSEDED.iter().map(|syscall| (*syscall, Support::Superseded)))
        .chain(REFUSED.iter().flat_map(|(errno, all)| {
            all.iter().map(|syscall| (*syscall, Support::Refused(*errno)))
        }));
    let mut table: Vec<Option<Support>> = std::iter::repeat_with(|| None).take(TABLE_LEN).collect();
    for (syscall, support) in entries {
        let previous = table[syscall.id() as usize].replace(support);
        assert!(previous.is_none(), "{syscall} is listed twice");
    }
    table
}

/// Every syscall of x86-64 Linux, in a Markdown table by what the simulated kernel does with it.
pub fn markdown() -> String {
    let class = |syscall: Sysno| match support(syscall.id() as u64) {
        Some(Support::Handled(_)) => (0, "supported".to_string()),
        Some(Support::Native) => (1, "supported, by the real kernel".into()),
        Some(Support::Ignored) => (2, "ignored".into()),
        Some(Support::Refused(errno)) => (3, format!("refused with `{errno}`")),
        Some(Support::Superseded) => (4, "refused with `ENOSYS`, and not listed".into()),
        None => (5, "refused with `ENOSYS`, and the run cannot pass".into()),
    };
    let mut rows = std::collections::BTreeMap::<_, Vec<String>>::new();
    for syscall in Sysno::iter() {
        rows.entry(class(syscall)).or_default().push(format!("`{syscall}`"));
    }
    let row = |((_, class), mut names): ((u8, String), Vec<String>)| {
        names.sort();
        format!("| {class} | {} | {} |\n", names.len(), names.join(" "))
    };
    format!(
        "| treatment | count | syscalls |\n| --- | --- | --- |\n{}",
        rows.into_iter().map(row).collect::<String>()
    )
}
