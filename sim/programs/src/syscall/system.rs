//! Syscalls that query the system and the caller's resources. The results are the same
//! on every machine that runs the simulator.

use std::time::Duration;

use rustix::process::Resource as RealResource;

use super::argument::{Out, OutBuffer};
use super::process::process_or_self;
use crate::abi::structs::{
    __kernel_old_timeval, FromUser, SysInfo, new_utsname, rlimit64, rusage, timespec,
};
use crate::abi::time::TimeValue;
use crate::abi::{Errno, Pid, Ptr, Resource, SysResult};
use crate::context::Context;
use crate::machine::{KERNEL_RELEASE, MEMORY_BYTES};
use crate::tracer::real_limits;
use crate::tracer::vdso::SCRATCH_BYTES;

/// The most that one `getrandom` returns.
const RANDOM_BYTES_MAX: usize = 32 << 20;

pub async fn sched_yield(ctx: &Context) -> SysResult {
    ctx.back_off().await;
    Ok(())
}

pub fn sched_getaffinity(
    ctx: &Context,
    _pid: Pid,
    cpusetsize: usize,
    mask: Out<u64>,
) -> SysResult<usize> {
    if cpusetsize < size_of::<u64>() {
        return Err(Errno::EINVAL);
    }
    ctx.memory().write(mask.0, u64::MAX >> (64 - ctx.machine.program.cores.clamp(1, 64)))?;
    Ok(size_of::<u64>())
}

pub fn sched_getscheduler(_: &Context, _pid: Pid) -> SysResult<i32> {
    Ok(libc::SCHED_OTHER)
}

pub fn sched_getparam(ctx: &Context, _pid: Pid, param: Out<i32>) -> SysResult {
    ctx.memory().write(param.0, 0)
}

/// A thread runs until its next syscall, so it has no time slice.
pub fn sched_rr_get_interval(ctx: &Context, _pid: Pid, tp: Out<timespec>) -> SysResult {
    ctx.memory().write(tp.0, timespec::from_duration(Duration::ZERO))
}

/// `SCHED_OTHER` has a single static priority.
pub fn sched_get_priority_max(_: &Context, _policy: i32) -> SysResult<i32> {
    Ok(0)
}

/// Only one thread runs at a time, so every barrier holds already.
pub fn membarrier(_: &Context, cmd: i32) -> SysResult<i32> {
    // All commands that precede those for `rseq`.
    let supported = libc::MEMBARRIER_CMD_PRIVATE_EXPEDITED_RSEQ - 1;
    match cmd {
        libc::MEMBARRIER_CMD_QUERY => Ok(supported),
        _ if cmd.count_ones() == 1 && cmd & supported != 0 => Ok(0),
        _ => Err(Errno::EINVAL),
    }
}

pub fn getcpu(ctx: &Context, cpu: Out<u32>, node: Out<u32>) -> SysResult {
    ctx.memory().write_if_not_null(cpu.0, 0)?;
    ctx.memory().write_if_not_null(node.0, 0)
}

/// The syscall returns 20 less the nice value.
pub fn getpriority(_: &Context, _which: i32, _who: Pid) -> SysResult<i32> {
    Ok(20)
}

pub fn getrandom(ctx: &Context, buf: OutBuffer, buflen: usize, flags: u32) -> SysResult<usize> {
    if flags & !(libc::GRND_NONBLOCK | libc::GRND_RANDOM | libc::GRND_INSECURE) != 0 {
        return Err(Errno::EINVAL);
    }
    let bytes = ctx.process().random_bytes(buflen.min(RANDOM_BYTES_MAX));
    ctx.scatter(&ctx.memory().buffer(buf.0, buflen), &bytes)
}

pub fn uname(ctx: &Context, buf: Out<new_utsname>) -> SysResult {
    let field = |text: &str| {
        std::array::from_fn(|index| text.as_bytes().get(index).map_or(0, |byte| *byte as _))
    };
    let name = new_utsname {
        sysname: field("Linux"),
        nodename: field(&ctx.machine.hostname),
        release: field(KERNEL_RELEASE),
        version: field("#1 SMP"),
        machine: field("x86_64"),
        domainname: field("(none)"),
    };
    ctx.memory().write(buf.0, name)
}

pub fn sysinfo(ctx: &Context, info: Out<SysInfo>) -> SysResult {
    let statistics = SysInfo {
        uptime: ctx.machine.clocks.uptime().as_secs() as i64,
        totalram: MEMORY_BYTES,
        freeram: MEMORY_BYTES / 2,
        procs: ctx.machine.scheduler.thread_count() as u16,
        mem_unit: 1,
        ..SysInfo::default()
    };
    ctx.memory().write(info.0, statistics)
}

/// All CPU time counts as user time.
pub(super) fn resource_usage(cpu_time: Duration) -> rusage {
    let ru_utime = __kernel_old_timeval {
        tv_sec: cpu_time.as_secs() as i64,
        tv_usec: cpu_time.subsec_micros().into(),
    };
    rusage { ru_utime, ..rusage::all_zero() }
}

pub async fn getrusage(ctx: &Context, who: i32, usage: Out<rusage>) -> SysResult {
    ctx.back_off().await;
    let cpu_time = match who {
        libc::RUSAGE_SELF => &ctx.process().cpu_time,
        libc::RUSAGE_CHILDREN => &ctx.process().children_cpu_time,
        libc::RUSAGE_THREAD => &ctx.thread.cpu_time,
        _ => return Err(Errno::EINVAL),
    };
    ctx.memory().write(usage.0, resource_usage(cpu_time.get()))
}

pub fn getrlimit(ctx: &Context, resource: Resource, rlim: Out<rlimit64>) -> SysResult {
    prlimit64(ctx, 0, resource, Ptr::NULL, rlim)
}

pub fn setrlimit(ctx: &Context, resource: Resource, rlim: Ptr<rlimit64>) -> SysResult {
    prlimit64(ctx, 0, resource, rlim, Out(Ptr::NULL))
}

pub fn prlimit64(
    ctx: &Context,
    pid: Pid,
    resource: Resource,
    new_limit: Ptr<rlimit64>,
    old_limit: Out<rlimit64>,
) -> SysResult {
    let process = process_or_self(ctx, pid)?;
    let mut limits = process.limits.borrow_mut();
    let old = limits.get(resource)?;
    if let Some(new) = ctx.memory().read_if_not_null(new_limit)? {
        limits.set(resource, new)?;
        // The simulator's own pages in the process do not count.
        let with_scratch = new.rlim_cur.saturating_add(SCRATCH_BYTES as u64);
        let real = match resource {
            Resource::RLIMIT_AS => Some((RealResource::As, with_scratch)),
            Resource::RLIMIT_DATA => Some((RealResource::Data, with_scratch)),
            Resource::RLIMIT_STACK => Some((RealResource::Stack, new.rlim_cur)),
            _ => None,
        };
        // The real pid of a zombie may belong to another process by now.
        if !process.has_exited()
            && real.is_some_and(|(real, limit)| !real_limits::set(process.host_pid, real, limit))
        {
            ctx.machine.quota.note_real_limit(&format!("hard {resource}"));
        }
    }
    ctx.memory().write_if_not_null(old_limit.0, old)
}
