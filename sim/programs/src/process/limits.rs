//! Resource limits. The real kernel enforces those on memory, and the simulated kernel those on
//! descriptors, threads, signals, file sizes and CPU time. Source: getrlimit(2).

use std::collections::BTreeMap;

use super::signal;
use crate::abi::structs::rlimit64;
use crate::abi::{Errno, Fd, Resource, SigInfo, Signal, SysResult};
use crate::context::Context;
use crate::tracer::real_limits::STACK_BYTES;

const RESOURCE_COUNT: i32 = 16;
const UNLIMITED: u64 = u64::MAX;

/// The limits that a process has changed.
#[derive(Clone, Default)]
pub struct Limits(BTreeMap<Resource, rlimit64>);

impl Limits {
    pub fn get(&self, resource: Resource) -> SysResult<rlimit64> {
        let (rlim_cur, rlim_max) = match resource {
            Resource::RLIMIT_STACK => (STACK_BYTES, UNLIMITED),
            Resource::RLIMIT_NOFILE => (1 << 16, 1 << 20),
            Resource::RLIMIT_CORE => (0, UNLIMITED),
            Resource(0..RESOURCE_COUNT) => (UNLIMITED, UNLIMITED),
            _ => return Err(Errno::EINVAL),
        };
        Ok(self.0.get(&resource).copied().unwrap_or(rlimit64 { rlim_cur, rlim_max }))
    }

    pub fn set(&mut self, resource: Resource, limit: rlimit64) -> SysResult {
        if limit.rlim_cur > limit.rlim_max {
            return Err(Errno::EINVAL);
        }
        if limit.rlim_max > self.get(resource)?.rlim_max {
            return Err(Errno::EPERM);
        }
        self.0.insert(resource, limit);
        Ok(())
    }

    pub fn soft(&self, resource: Resource) -> u64 {
        self.get(resource).map_or(0, |limit| limit.rlim_cur)
    }

    /// The lowest file descriptor that the process cannot have.
    pub fn fd_limit(&self) -> Fd {
        Fd(self.soft(Resource::RLIMIT_NOFILE) as i32)
    }
}

impl Context {
    /// Fails and raises SIGXFSZ unless a file may grow to `size`. Returns the largest size.
    pub fn check_file_size(&self, size: u64) -> SysResult<u64> {
        let limit = self.process().limits.borrow().soft(Resource::RLIMIT_FSIZE);
        if size <= limit {
            return Ok(limit);
        }
        signal::raise(self, Signal::SIGXFSZ);
        Err(Errno::EFBIG)
    }

    /// Sends SIGXCPU for each second above the soft limit, and SIGKILL at the hard limit.
    pub fn enforce_cpu_limit(&self) {
        let seconds = self.process().cpu_time.get().as_secs();
        let mut limits = self.process().limits.borrow_mut();
        let Some(limit) =
            limits.0.get_mut(&Resource::RLIMIT_CPU).filter(|it| seconds >= it.rlim_cur)
        else {
            return;
        };
        let signal = if seconds >= limit.rlim_max { Signal::SIGKILL } else { Signal::SIGXCPU };
        limit.rlim_cur += 1;
        drop(limits);
        signal::send_to_process(&self.machine, self.process(), SigInfo::from_kernel(signal));
    }
}
