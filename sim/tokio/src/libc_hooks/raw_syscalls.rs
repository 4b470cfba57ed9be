//! Catches the syscalls that bypass libc, as those of rustix do. A seccomp filter on the run's thread
//! turns each that could change a real file or open a real socket into SIGSYS, whose handler applies the
//! rules of the hooks. Without seccomp, or on another architecture, there are only the hooks.

use std::collections::BTreeMap;
use std::ffi::{c_char, c_int, c_long, c_void};
use std::sync::OnceLock;

use libc::*;
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter,
    SeccompRule, TargetArch,
};

use super::caller::is_simulated;
use super::errno::refuse;
use super::files::{on_open, refuse_file, to_path};
use crate::net::descriptor::FIRST_FD;

/// In the sixth argument, which none of the trapped syscalls has, it lets one through.
const PASS: u64 = 0x7761_7665_7461_6e6b;

/// What a syscall does. A number is the position of an argument.
#[derive(Clone, Copy)]
enum Effect {
    Opens {
        path: usize,
        flags: usize,
    },
    Changes {
        action: &'static str,
        path: usize,
    },
    Other(&'static str),
    /// Its first argument is a descriptor, which may be a simulated one.
    UsesDescriptor,
}

const fn changes(action: &'static str, path: usize) -> Effect {
    Effect::Changes { action, path }
}

const TRAPPED: &[(&[c_long], Effect)] = &[
    (&[SYS_open], Effect::Opens { path: 0, flags: 1 }),
    (&[SYS_openat], Effect::Opens { path: 1, flags: 2 }),
    (&[SYS_creat, SYS_mkdir, SYS_mknod], changes("creating", 0)),
    (&[SYS_mkdirat, SYS_mknodat, SYS_link, SYS_symlink], changes("creating", 1)),
    (&[SYS_symlinkat], changes("creating", 2)),
    (&[SYS_linkat], changes("creating", 3)),
    (&[SYS_rmdir, SYS_unlink], changes("removing", 0)),
    (&[SYS_unlinkat], changes("removing", 1)),
    (&[SYS_rename], changes("renaming", 0)),
    (&[SYS_renameat, SYS_renameat2], changes("renaming", 1)),
    (
        &[
            SYS_truncate,
            SYS_chmod,
            SYS_chown,
            SYS_lchown,
            SYS_utime,
            SYS_utimes,
            SYS_setxattr,
            SYS_lsetxattr,
            SYS_removexattr,
            SYS_lremovexattr,
        ],
        changes("changing", 0),
    ),
    (&[SYS_fchmodat, SYS_fchmodat2, SYS_fchownat, SYS_utimensat], changes("changing", 1)),
    (
        &[SYS_fchmod, SYS_fchown, SYS_fsetxattr, SYS_fremovexattr],
        Effect::Other("changing a real file"),
    ),
    (&[SYS_fsync, SYS_fdatasync], Effect::Other("an fsync of a real file")),
    (&[SYS_chdir, SYS_fchdir], Effect::Other("changing the working directory")),
    (&[SYS_socket], Effect::Other("opening a socket without libc")),
    (&[SYS_io_uring_setup], Effect::Other("io_uring")),
    // Its flags are in memory, which a filter cannot read.
    (&[SYS_openat2], Effect::Opens { path: 1, flags: OPEN_HOW }),
    (
        &[
            SYS_read,
            SYS_write,
            SYS_recvfrom,
            SYS_sendto,
            SYS_recvmsg,
            SYS_sendmsg,
            SYS_recvmmsg,
            SYS_sendmmsg,
            SYS_setsockopt,
            SYS_sendfile,
        ],
        Effect::UsesDescriptor,
    ),
];
/// Stands for the first field of the `struct open_how` that the third argument points to.
const OPEN_HOW: usize = usize::MAX;

/// The filter stays until the thread ends, and the threads of control runs inherit it.
pub(super) fn trap_on_this_thread() -> seccompiler::Result<()> {
    static PROGRAM: OnceLock<BpfProgram> = OnceLock::new();
    let program = PROGRAM.get_or_init(|| {
        // SAFETY: a zeroed `sigaction` is valid, and the handler has the signature of `SA_SIGINFO`.
        unsafe {
            let mut action: sigaction = std::mem::zeroed();
            action.sa_sigaction = on_sigsys as extern "C" fn(_, _, _) as usize;
            action.sa_flags = SA_SIGINFO | SA_NODEFER;
            sigaction(SIGSYS, &action, std::ptr::null_mut());
        }
        compile().expect("the rules are valid")
    });
    seccompiler::apply_filter(program)
}

fn compile() -> Result<BpfProgram, seccompiler::BackendError> {
    let has_bits = |argument: usize, mask: c_int, bits: c_int| {
        let operation = SeccompCmpOp::MaskedEq(mask as u32 as u64);
        SeccompCondition::new(argument as u8, SeccompCmpArgLen::Dword, operation, bits as u64)
    };
    let lacks_pass = SeccompCondition::new(5, SeccompCmpArgLen::Qword, SeccompCmpOp::Ne, PASS)?;
    let mut rules = BTreeMap::new();
    for (numbers, effect) in TRAPPED {
        let alternatives = match *effect {
            Effect::Opens { flags, .. } if flags != OPEN_HOW => {
                [O_WRONLY, O_RDWR, O_CREAT, O_TRUNC]
                    .into_iter()
                    .map(|flag| {
                        SeccompRule::new(vec![has_bits(flags, flag, flag)?, lacks_pass.clone()])
                    })
                    .collect::<Result<_, _>>()?
            }
            Effect::UsesDescriptor => {
                vec![SeccompRule::new(vec![has_bits(0, -FIRST_FD, FIRST_FD)?])?]
            }
            _ => vec![SeccompRule::new(vec![lacks_pass.clone()])?],
        };
        rules.extend(numbers.iter().map(|number| (*number, alternatives.clone())));
    }
    SeccompFilter::new(rules, SeccompAction::Allow, SeccompAction::Trap, TargetArch::x86_64)?
        .try_into()
}

/// The signal comes from the syscall itself, so this may do whatever the caller of a hook may.
extern "C" fn on_sigsys(_: c_int, _: *mut siginfo_t, context: *mut c_void) {
    // SAFETY: the kernel passes the context of the interrupted code, whose arguments are those of a
    // valid syscall. `errno` is the thread's own.
    unsafe {
        let registers = &mut (*context.cast::<ucontext_t>()).uc_mcontext.gregs;
        let number = registers[REG_RAX as usize];
        let arguments =
            [REG_RDI, REG_RSI, REG_RDX, REG_R10, REG_R8].map(|it| registers[it as usize]);
        let errno = __errno_location();
        let old_errno = *errno;
        let result = refuse_if_simulated(number, arguments).map_or_else(
            || {
                let [a, b, c, d, e] = arguments;
                syscall(number, a, b, c, d, e, PASS)
            },
            c_long::from,
        );
        registers[REG_RAX as usize] = if result == -1 { -c_long::from(*errno) } else { result };
        *errno = old_errno;
    }
}

/// # Safety
/// The arguments are valid for the syscall.
unsafe fn refuse_if_simulated(number: c_long, arguments: [i64; 5]) -> Option<c_int> {
    let (_, effect) = TRAPPED.iter().find(|(numbers, _)| numbers.contains(&number))?;
    // SAFETY: the caller guarantees it.
    let path_at = |index: usize| unsafe { to_path(arguments[index] as *const c_char) };
    match *effect {
        Effect::UsesDescriptor => {
            refuse(&format!("the syscall {number} on a simulated socket"), None)
        }
        _ if !is_simulated() => None,
        Effect::Opens { path, flags: OPEN_HOW } => {
            // SAFETY: the caller guarantees it.
            on_open(path_at(path), unsafe { *(arguments[2] as *const u64) } as c_int)
        }
        Effect::Opens { path, flags } => on_open(path_at(path), arguments[flags] as c_int),
        Effect::Changes { action, path } => refuse_file(action, path_at(path)),
        Effect::Other(action) => refuse(action, None),
    }
}
