//! Syscalls that query the system and the calling process: ids, names, limits and users. The
//! results are identical on every machine that runs the simulator.
//!
//! Not modelled: load, temperature and other values that change at run time.

use std::sync::atomic::Ordering::Relaxed;

use crate::call::{Call, Fields, calls};
use crate::descriptor::LIMIT;
use crate::errno::{Errno, INVALID, Outcome, UNKNOWN};

calls! {
    SYS_getpid => getpid,
    SYS_gettid => gettid,
    SYS_getppid => getppid,
    SYS_getpgrp | SYS_getpgid | SYS_getsid => getpgrp,
    SYS_setpgid => setpgid,
    SYS_setsid => setsid,
    SYS_getuid | SYS_geteuid | SYS_getgid | SYS_getegid | SYS_setfsuid | SYS_setfsgid => user,
    SYS_getresuid | SYS_getresgid => users,
    // Who one is can't be changed, and changing it to what it is succeeds.
    SYS_setuid | SYS_setgid | SYS_setreuid | SYS_setregid | SYS_setresuid | SYS_setresgid => zero,
    SYS_getgroups | SYS_setgroups | SYS_capget | SYS_capset => zero,
    SYS_set_tid_address => set_tid_address,
    SYS_sched_yield => sched_yield,
    SYS_sched_getaffinity => getaffinity,
    SYS_sched_getparam | SYS_sched_getscheduler | SYS_sched_rr_get_interval => zero,
    SYS_sched_get_priority_max | SYS_sched_get_priority_min => zero,
    SYS_sched_setaffinity | SYS_sched_setparam | SYS_sched_setscheduler => zero,
    SYS_getcpu => getcpu,
    SYS_getpriority => priority,
    SYS_setpriority | SYS_ioprio_set | SYS_setrlimit | SYS_mlockall | SYS_munlockall => zero,
    SYS_getrandom => getrandom,
    SYS_uname => uname,
    SYS_sysinfo => sysinfo,
    SYS_getrusage => getrusage,
    SYS_getrlimit => getrlimit,
    SYS_prlimit64 => prlimit,
    SYS_prctl => prctl,
    SYS_restart_syscall => interrupted,
    // Threads and memory.
    SYS_rseq | SYS_futex_waitv | SYS_sched_setattr | SYS_sched_getattr => refused,
    SYS_get_mempolicy | SYS_set_mempolicy | SYS_mbind | SYS_mincore | SYS_mlock2 => refused,
    SYS_pkey_alloc | SYS_pkey_mprotect | SYS_userfaultfd => refused,
    // Other processes.
    SYS_clone3 => refused,
    SYS_pidfd_open | SYS_pidfd_send_signal | SYS_pidfd_getfd | SYS_kcmp | SYS_ptrace => refused,
    SYS_process_vm_readv | SYS_process_vm_writev | SYS_execveat => refused,
    // Files.
    SYS_io_setup | SYS_io_uring_setup | SYS_io_uring_enter | SYS_io_uring_register => refused,
    SYS_copy_file_range | SYS_splice | SYS_tee | SYS_vmsplice | SYS_openat2 => refused,
    SYS_fspick | SYS_fanotify_init => refused,
    // The kernel itself.
    SYS_seccomp | SYS_bpf | SYS_perf_event_open | SYS_landlock_create_ruleset => refused,
    SYS_chroot | SYS_pivot_root | SYS_mount | SYS_umount2 | SYS_setns | SYS_unshare => forbidden,
    SYS_clock_settime | SYS_settimeofday | SYS_clock_adjtime | SYS_adjtimex => forbidden,
    SYS_sethostname | SYS_setdomainname | SYS_reboot | SYS_swapon | SYS_swapoff => forbidden,
}

/// The user and the group that every program runs as.
pub const USER: u32 = 1000;
/// What a machine has, as its programs see it.
pub const MEMORY: u64 = 8 << 30;

async fn zero(_: Call) -> Outcome {
    Ok(0)
}

/// Programs that ask for this live without it.
async fn refused(_: Call) -> Outcome {
    Err(UNKNOWN)
}

/// What only an administrator may.
async fn forbidden(_: Call) -> Outcome {
    Err(Errno(libc::EPERM))
}

async fn interrupted(_: Call) -> Outcome {
    Err(Errno(libc::EINTR))
}

async fn getpid(call: Call) -> Outcome {
    Ok(i64::from(call.process().id))
}

async fn gettid(call: Call) -> Outcome {
    Ok(i64::from(call.thread.id))
}

async fn getppid(call: Call) -> Outcome {
    Ok(i64::from(call.process().parent_id()))
}

async fn getpgrp(call: Call) -> Outcome {
    Ok(i64::from(call.process().group.load(Relaxed)))
}

async fn setpgid(call: Call) -> Outcome {
    let which = call.args[0] as u32;
    let group = call.args[1] as u32;
    let which = if which == 0 { call.process().id } else { which };
    let group = if group == 0 { which } else { group };
    let found = call.machine.processes().into_iter().find(|process| process.id == which);
    found.ok_or(Errno(libc::ESRCH))?.group.store(group, Relaxed);
    Ok(0)
}

async fn setsid(call: Call) -> Outcome {
    call.process().group.store(call.process().id, Relaxed);
    Ok(i64::from(call.process().id))
}

async fn user(_: Call) -> Outcome {
    Ok(i64::from(USER))
}

async fn users(call: Call) -> Outcome {
    for at in &call.args[..3] {
        call.write(*at, &USER.to_le_bytes())?;
    }
    Ok(0)
}

async fn set_tid_address(call: Call) -> Outcome {
    call.thread.clear.store(call.args[0], Relaxed);
    Ok(i64::from(call.thread.id))
}

async fn sched_yield(call: Call) -> Outcome {
    // Whoever only yields would never let time go on.
    call.looked(false).await;
    Ok(0)
}

async fn getaffinity(call: Call) -> Outcome {
    let mask = (1_u64 << call.machine.program.cores.min(63)) - 1;
    if call.args[1] < 8 {
        return Err(INVALID);
    }
    call.write(call.args[2], &mask.to_le_bytes())?;
    Ok(8)
}

async fn getcpu(call: Call) -> Outcome {
    call.fill(call.args[0], &[0; 4])?;
    call.fill(call.args[1], &[0; 4])
}

async fn priority(_: Call) -> Outcome {
    // The kernel says 20 less the priority.
    Ok(20)
}

async fn getrandom(call: Call) -> Outcome {
    let bytes = call.process().random(call.args[1].min(1 << 20) as usize);
    call.write(call.args[0], &bytes)?;
    Ok(bytes.len() as i64)
}

async fn uname(call: Call) -> Outcome {
    let name = call.machine.host.name();
    let fields = ["Linux", name, "6.1.0", "#1 SMP", "x86_64", "(none)"];
    let bytes = fields.iter().flat_map(|field| {
        let mut bytes = field.as_bytes().to_vec();
        bytes.resize(65, 0);
        bytes
    });
    call.write(call.args[0], &bytes.collect::<Vec<u8>>()).map(|()| 0)
}

async fn sysinfo(call: Call) -> Outcome {
    let uptime = call.machine.host.clock().now().0 / 1_000_000_000;
    // Uptime, three loads, all memory, free memory, shared, buffers, swap, free swap, processes, then the
    // unit.
    let head = Fields::default()
        .longs(&[uptime, 0, 0, 0, MEMORY, MEMORY / 2, 0, 0, 0, 0, 10, 0, 0])
        .int(1);
    call.write(call.args[0], &head.to(112).0).map(|()| 0)
}

async fn getrusage(call: Call) -> Outcome {
    let micros = call.machine.host.clock().now().0 / 1000;
    let fields = Fields::default().long(micros / 1_000_000).long(micros % 1_000_000);
    call.write(call.args[1], &fields.to(144).0).map(|()| 0)
}

/// Soft and hard limit of a resource.
fn limit(resource: u32) -> Vec<u8> {
    let limits = match resource {
        libc::RLIMIT_STACK => [8 << 20, u64::MAX],
        libc::RLIMIT_NOFILE => [65_536, LIMIT as u64],
        libc::RLIMIT_CORE => [0, 0],
        _ => [u64::MAX, u64::MAX],
    };
    limits.map(u64::to_le_bytes).concat()
}

async fn getrlimit(call: Call) -> Outcome {
    call.write(call.args[1], &limit(call.args[0] as u32)).map(|()| 0)
}

async fn prlimit(call: Call) -> Outcome {
    call.fill(call.args[3], &limit(call.args[1] as u32))
}

async fn prctl(call: Call) -> Outcome {
    match call.int(0) {
        // Names, and whose memory the kernel shows: the thread's own business.
        libc::PR_SET_NAME | libc::PR_GET_NAME | libc::PR_SET_VMA => call.make_as_is(),
        libc::PR_GET_DUMPABLE => Ok(1),
        libc::PR_SET_PDEATHSIG if (0..=64).contains(&call.int(1)) => {
            call.process().orphaned.store(call.int(1), Relaxed);
            Ok(0)
        }
        libc::PR_SET_SECCOMP | libc::PR_CAPBSET_READ => Err(INVALID),
        _ => Ok(0),
    }
}
