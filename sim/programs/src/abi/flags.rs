//! Flag sets and enumerations that syscalls take. Each prints its C names, as strace does.

use std::fmt;

use super::{Errno, SysResult};

/// An integer argument that has symbolic names.
pub trait Symbolic: Copy + fmt::Display + 'static {
    fn from_bits32(bits: u32) -> Self;
}

/// Declares sets of flags from libc's constants. `if_zero` names the value of a field that has no
/// bit set.
macro_rules! flags {
    ($($(#[$doc:meta])* $name:ident $(if_zero($mask:expr, $zero:ident))? { $($flag:ident)* })*) => {$(
        bitflags::bitflags! {
            $(#[$doc])*
            #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
            pub struct $name: u32 {
                $(const $flag = libc::$flag as u32;)*
            }
        }

        impl Symbolic for $name {
            fn from_bits32(bits: u32) -> $name {
                $name::from_bits_retain(bits)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                let zero = None$(.or((self.bits() & $mask as u32 == 0).then_some(stringify!($zero))))?;
                let mut names = self.iter_names();
                let known = zero.into_iter().chain(names.by_ref().map(|(name, _)| name));
                let known = known.collect();
                write_flags(f, known, names.remaining().bits())
            }
        }
    )*};
}

fn write_flags(f: &mut fmt::Formatter<'_>, names: Vec<&str>, unknown: u32) -> fmt::Result {
    match (names.is_empty(), unknown) {
        (true, 0) => f.write_str("0"),
        (true, _) => write!(f, "{unknown:#x}"),
        (false, 0) => f.write_str(&names.join("|")),
        (false, _) => write!(f, "{}|{unknown:#x}", names.join("|")),
    }
}

/// Declares enumerations from libc's constants. A value that is not listed prints as a number.
macro_rules! constants {
    ($($(#[$doc:meta])* $name:ident { $($constant:ident)* })*) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub struct $name(pub i32);

        impl $name {
            $(pub const $constant: $name = $name(libc::$constant as i32);)*
        }

        impl $crate::abi::Symbolic for $name {
            fn from_bits32(bits: u32) -> $name {
                $name(bits as i32)
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                match *self {
                    $($name::$constant => f.write_str(stringify!($constant)),)*
                    $name(number) => write!(f, "{number}"),
                }
            }
        }
    )*};
}
pub(super) use constants;

flags! {
    /// The flags of `open`, and the status flags of an open file description.
    OpenFlags if_zero(libc::O_ACCMODE, O_RDONLY) {
        O_WRONLY O_RDWR O_CREAT O_EXCL O_NOCTTY O_TRUNC O_APPEND O_NONBLOCK O_SYNC O_DSYNC O_DIRECT
        O_TMPFILE O_DIRECTORY O_NOFOLLOW O_NOATIME O_CLOEXEC O_PATH O_ASYNC
    }
    /// The flags of `pipe2`, `dup3` and other syscalls that create a file descriptor.
    FdFlags { O_NONBLOCK O_CLOEXEC O_DIRECT }
    EventFdFlags { EFD_SEMAPHORE EFD_NONBLOCK EFD_CLOEXEC }
    MemfdFlags { MFD_CLOEXEC MFD_ALLOW_SEALING }
    CloseRangeFlags { CLOSE_RANGE_UNSHARE CLOSE_RANGE_CLOEXEC }
    AtFlags { AT_SYMLINK_NOFOLLOW AT_REMOVEDIR AT_SYMLINK_FOLLOW AT_NO_AUTOMOUNT AT_EMPTY_PATH }
    AccessMode if_zero(7, F_OK) { R_OK W_OK X_OK }
    RenameFlags { RENAME_NOREPLACE RENAME_EXCHANGE RENAME_WHITEOUT }
    FallocateMode {
        FALLOC_FL_KEEP_SIZE FALLOC_FL_PUNCH_HOLE FALLOC_FL_COLLAPSE_RANGE FALLOC_FL_ZERO_RANGE
        FALLOC_FL_INSERT_RANGE
    }
    /// The flags of `preadv2` and `pwritev2`.
    ReadWriteFlags { RWF_HIPRI RWF_DSYNC RWF_SYNC RWF_NOWAIT RWF_APPEND }
    SpliceFlags { SPLICE_F_MOVE SPLICE_F_NONBLOCK SPLICE_F_MORE SPLICE_F_GIFT }
    SyncRangeFlags { SYNC_FILE_RANGE_WAIT_BEFORE SYNC_FILE_RANGE_WRITE SYNC_FILE_RANGE_WAIT_AFTER }
    InotifyMask {
        IN_ACCESS IN_MODIFY IN_ATTRIB IN_CLOSE_WRITE IN_CLOSE_NOWRITE IN_OPEN IN_MOVED_FROM IN_MOVED_TO
        IN_CREATE IN_DELETE IN_DELETE_SELF IN_MOVE_SELF IN_UNMOUNT IN_Q_OVERFLOW IN_IGNORED IN_ONLYDIR
        IN_DONT_FOLLOW IN_EXCL_UNLINK IN_MASK_CREATE IN_MASK_ADD IN_ISDIR IN_ONESHOT
    }
    FlockOperation { LOCK_SH LOCK_EX LOCK_NB LOCK_UN }
    Protection if_zero(7, PROT_NONE) { PROT_READ PROT_WRITE PROT_EXEC }
    MapFlags {
        MAP_SHARED MAP_PRIVATE MAP_FIXED MAP_ANONYMOUS MAP_DENYWRITE MAP_NORESERVE MAP_POPULATE
        MAP_STACK MAP_SYNC MAP_FIXED_NOREPLACE MAP_LOCKED MAP_HUGETLB
    }
    MsyncFlags { MS_ASYNC MS_INVALIDATE MS_SYNC }
    /// Readiness events. `poll` uses the same bits.
    Events {
        EPOLLIN EPOLLPRI EPOLLOUT EPOLLERR EPOLLHUP EPOLLRDNORM EPOLLWRNORM EPOLLRDHUP
        EPOLLEXCLUSIVE EPOLLONESHOT EPOLLET
    }
    /// The events of a `struct pollfd`.
    PollEvents { POLLIN POLLPRI POLLOUT POLLERR POLLHUP POLLNVAL POLLRDNORM POLLWRNORM POLLRDHUP }
    MessageFlags {
        MSG_OOB MSG_PEEK MSG_CTRUNC MSG_TRUNC MSG_DONTWAIT MSG_EOR MSG_WAITALL MSG_ERRQUEUE
        MSG_NOSIGNAL MSG_MORE MSG_WAITFORONE MSG_FASTOPEN MSG_CMSG_CLOEXEC
    }
    /// The flags of `clone`. The low byte is the signal for the parent.
    CloneFlags {
        CLONE_VM CLONE_FS CLONE_FILES CLONE_SIGHAND CLONE_PIDFD CLONE_VFORK CLONE_PARENT
        CLONE_THREAD CLONE_NEWNS CLONE_SYSVSEM CLONE_SETTLS CLONE_PARENT_SETTID CLONE_CHILD_CLEARTID
        CLONE_UNTRACED CLONE_CHILD_SETTID CLONE_NEWCGROUP CLONE_NEWUTS CLONE_NEWIPC CLONE_NEWUSER
        CLONE_NEWPID CLONE_NEWNET
    }
    WaitOptions { WNOHANG WUNTRACED WEXITED WCONTINUED WNOWAIT }
    TimerFlags { TIMER_ABSTIME TFD_TIMER_CANCEL_ON_SET }
}

constants! {
    Whence { SEEK_SET SEEK_CUR SEEK_END SEEK_DATA SEEK_HOLE }
    FcntlCommand {
        F_DUPFD F_DUPFD_CLOEXEC F_GETFD F_SETFD F_GETFL F_SETFL F_GETLK F_SETLK F_SETLKW F_OFD_GETLK
        F_OFD_SETLK F_OFD_SETLKW F_SETOWN F_GETOWN F_SETPIPE_SZ F_GETPIPE_SZ F_ADD_SEALS F_GET_SEALS
        F_SETLEASE F_GETLEASE F_NOTIFY
    }
    IoctlRequest {
        FIONBIO FIONREAD FIOCLEX FIONCLEX FIOASYNC TCGETS TCGETS2 TIOCGWINSZ TIOCGPGRP TIOCOUTQ
        SIOCGIFCONF SIOCGIFNAME SIOCGIFADDR SIOCGIFFLAGS SIOCGIFINDEX SIOCGIFMTU SIOCGIFHWADDR
        SIOCGIFNETMASK
    }
    EpollOperation { EPOLL_CTL_ADD EPOLL_CTL_MOD EPOLL_CTL_DEL }
    /// A clock. Negative values are the CPU clocks of given processes and threads.
    ClockId {
        CLOCK_REALTIME CLOCK_MONOTONIC CLOCK_PROCESS_CPUTIME_ID CLOCK_THREAD_CPUTIME_ID
        CLOCK_MONOTONIC_RAW CLOCK_REALTIME_COARSE CLOCK_MONOTONIC_COARSE CLOCK_BOOTTIME CLOCK_TAI
    }
    IntervalTimerKind { ITIMER_REAL ITIMER_VIRTUAL ITIMER_PROF }
    FutexCommand {
        FUTEX_WAIT FUTEX_WAKE FUTEX_REQUEUE FUTEX_CMP_REQUEUE FUTEX_WAKE_OP FUTEX_LOCK_PI
        FUTEX_UNLOCK_PI FUTEX_TRYLOCK_PI FUTEX_WAIT_BITSET FUTEX_WAKE_BITSET FUTEX_WAIT_REQUEUE_PI
        FUTEX_CMP_REQUEUE_PI FUTEX_LOCK_PI2
    }
    Domain { AF_UNSPEC AF_UNIX AF_INET AF_INET6 AF_NETLINK AF_PACKET }
    SocketType { SOCK_STREAM SOCK_DGRAM SOCK_RAW SOCK_SEQPACKET }
    ShutdownHow { SHUT_RD SHUT_WR SHUT_RDWR }
    OptionLevel { IPPROTO_IP SOL_SOCKET IPPROTO_TCP IPPROTO_UDP IPPROTO_IPV6 }
    /// The options at level `SOL_SOCKET`.
    SocketOption {
        SO_REUSEADDR SO_TYPE SO_ERROR SO_BROADCAST SO_SNDBUF SO_RCVBUF SO_KEEPALIVE SO_LINGER
        SO_REUSEPORT SO_PASSCRED SO_PEERCRED SO_RCVLOWAT SO_RCVTIMEO SO_SNDTIMEO SO_ACCEPTCONN
        SO_PROTOCOL SO_DOMAIN SO_BINDTODEVICE SO_MARK SO_RCVBUFFORCE SO_SNDBUFFORCE SO_TIMESTAMP
        SO_TIMESTAMPNS SO_TIMESTAMPING
    }
    /// The options at level `IPPROTO_TCP`.
    TcpOption {
        TCP_NODELAY TCP_MAXSEG TCP_CORK TCP_KEEPIDLE TCP_KEEPINTVL TCP_KEEPCNT TCP_DEFER_ACCEPT
        TCP_INFO TCP_QUICKACK TCP_USER_TIMEOUT TCP_FASTOPEN TCP_SYNCNT TCP_NOTSENT_LOWAT TCP_ULP TCP_INQ
    }
    IdType { P_ALL P_PID P_PGID P_PIDFD }
    Resource {
        RLIMIT_CPU RLIMIT_FSIZE RLIMIT_DATA RLIMIT_STACK RLIMIT_CORE RLIMIT_NPROC RLIMIT_NOFILE
        RLIMIT_MEMLOCK RLIMIT_AS RLIMIT_SIGPENDING
    }
    PrctlOption {
        PR_SET_PDEATHSIG PR_GET_DUMPABLE PR_SET_DUMPABLE PR_SET_NAME PR_GET_NAME PR_SET_SECCOMP
        PR_CAPBSET_READ PR_SET_VMA PR_GET_PDEATHSIG PR_SET_CHILD_SUBREAPER PR_GET_CHILD_SUBREAPER
        PR_SET_TIMERSLACK PR_GET_TIMERSLACK PR_SET_THP_DISABLE PR_GET_THP_DISABLE PR_SET_KEEPCAPS
        PR_GET_KEEPCAPS PR_SET_NO_NEW_PRIVS PR_GET_NO_NEW_PRIVS PR_SET_SECUREBITS PR_GET_SECUREBITS
        PR_SET_PTRACER PR_CAPBSET_DROP PR_CAP_AMBIENT PR_GET_SECCOMP
    }
    ShmCommand { IPC_RMID IPC_SET IPC_STAT }
}

impl OpenFlags {
    pub fn is_readable(self) -> bool {
        !self.contains(OpenFlags::O_WRONLY)
    }

    pub fn is_writable(self) -> bool {
        self.intersects(OpenFlags::O_WRONLY | OpenFlags::O_RDWR)
    }
}

impl OptionLevel {
    /// The name of an option at this level, or else its number.
    pub fn option_name(self, option: i32) -> String {
        match self {
            OptionLevel::SOL_SOCKET => SocketOption(option).to_string(),
            OptionLevel::IPPROTO_TCP => TcpOption(option).to_string(),
            _ => option.to_string(),
        }
    }
}

impl AtFlags {
    /// Fails if any flag outside `allowed` is set.
    pub fn allow_only(self, allowed: AtFlags) -> SysResult {
        if allowed.contains(self) { Ok(()) } else { Err(Errno::EINVAL) }
    }
}

impl FdFlags {
    /// Fails for any flag but `O_NONBLOCK` and `O_CLOEXEC`.
    pub fn validate(self) -> SysResult {
        if (FdFlags::O_NONBLOCK | FdFlags::O_CLOEXEC).contains(self) {
            Ok(())
        } else {
            Err(Errno::EINVAL)
        }
    }

    /// These flags with an access mode.
    pub fn with_access(self, access: OpenFlags) -> OpenFlags {
        OpenFlags::from_bits_truncate((self & FdFlags::all()).bits()) | access
    }
}

impl Events {
    /// These events if `condition` holds, and none otherwise.
    pub fn when(self, condition: bool) -> Events {
        if condition { self } else { Events::empty() }
    }
}

/// The `type` argument of `socket`: a type in the low bits, and flags.
#[derive(Clone, Copy, Debug)]
pub struct SocketTypeAndFlags {
    pub kind: SocketType,
    pub flags: FdFlags,
}

impl Symbolic for SocketTypeAndFlags {
    fn from_bits32(bits: u32) -> SocketTypeAndFlags {
        let kind = SocketType::from_bits32(bits & 0xf);
        SocketTypeAndFlags { kind, flags: FdFlags::from_bits32(bits & !0xf) }
    }
}

impl fmt::Display for SocketTypeAndFlags {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.kind)?;
        self.flags.iter_names().try_for_each(|(name, _)| write!(f, "|SOCK_{}", &name[2..]))
    }
}

/// The `futex_op` argument of `futex`.
#[derive(Clone, Copy, Debug)]
pub struct FutexOperation {
    pub command: FutexCommand,
    pub is_private: bool,
    pub uses_realtime_clock: bool,
}

impl Symbolic for FutexOperation {
    fn from_bits32(bits: u32) -> FutexOperation {
        let bits = bits as i32;
        FutexOperation {
            command: FutexCommand(bits & libc::FUTEX_CMD_MASK),
            is_private: bits & libc::FUTEX_PRIVATE_FLAG != 0,
            uses_realtime_clock: bits & libc::FUTEX_CLOCK_REALTIME != 0,
        }
    }
}

impl fmt::Display for FutexOperation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let private = if self.is_private { "_PRIVATE" } else { "" };
        let clock = if self.uses_realtime_clock { "|FUTEX_CLOCK_REALTIME" } else { "" };
        write!(f, "{}{private}{clock}", self.command)
    }
}

/// The `aio_lio_opcode` of an `iocb`. libc lacks the constants. Source: linux/aio_abi.h.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IocbCommand(pub u16);

impl IocbCommand {
    pub const PREAD: IocbCommand = IocbCommand(0);
    pub const PWRITE: IocbCommand = IocbCommand(1);
    pub const FSYNC: IocbCommand = IocbCommand(2);
    pub const FDSYNC: IocbCommand = IocbCommand(3);
    pub const POLL: IocbCommand = IocbCommand(5);
    pub const PREADV: IocbCommand = IocbCommand(7);
    pub const PWRITEV: IocbCommand = IocbCommand(8);
}

impl fmt::Display for IocbCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = match *self {
            IocbCommand::PREAD => "PREAD",
            IocbCommand::PWRITE => "PWRITE",
            IocbCommand::FSYNC => "FSYNC",
            IocbCommand::FDSYNC => "FDSYNC",
            IocbCommand::POLL => "POLL",
            IocbCommand::PREADV => "PREADV",
            IocbCommand::PWRITEV => "PWRITEV",
            IocbCommand(other) => return write!(f, "{other}"),
        };
        write!(f, "IOCB_CMD_{name}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_print_as_in_strace() {
        let open = |bits: i32| OpenFlags::from_bits32(bits as u32).to_string();
        assert_eq!(open(libc::O_CLOEXEC), "O_RDONLY|O_CLOEXEC");
        assert_eq!(open(libc::O_WRONLY | libc::O_SYNC | 1 << 30), "O_WRONLY|O_SYNC|0x40000000");
        assert_eq!(MessageFlags::empty().to_string(), "0");
        let kind = SocketTypeAndFlags::from_bits32((libc::SOCK_STREAM | libc::SOCK_CLOEXEC) as u32);
        assert_eq!(kind.to_string(), "SOCK_STREAM|SOCK_CLOEXEC");
        assert_eq!(FutexOperation::from_bits32(129).to_string(), "FUTEX_WAKE_PRIVATE");
    }
}
