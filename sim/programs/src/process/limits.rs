//! Resource limits. Only `RLIMIT_NOFILE` is enforced. Source: getrlimit(2).

use std::collections::BTreeMap;

use crate::abi::structs::rlimit64;
use crate::abi::{Errno, Fd, Resource, SysResult};
use crate::tracer::sys::STACK_BYTES;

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
