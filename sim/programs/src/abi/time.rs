//! Conversions between durations and the kernel's time structs.

use std::time::Duration;

use super::structs::{timespec, timeval};
use super::{Errno, SysResult};

/// A `timespec` or a `timeval`.
pub trait TimeValue: Sized {
    /// Fails with `EINVAL` if a field is out of range.
    fn to_duration(self) -> SysResult<Duration>;
    fn from_duration(duration: Duration) -> Self;
}

fn duration(seconds: i64, nanos: i64) -> SysResult<Duration> {
    if seconds < 0 || !(0..1_000_000_000).contains(&nanos) {
        return Err(Errno::EINVAL);
    }
    Ok(Duration::new(seconds as u64, nanos as u32))
}

impl TimeValue for timespec {
    fn to_duration(self) -> SysResult<Duration> {
        duration(self.tv_sec, self.tv_nsec)
    }

    fn from_duration(duration: Duration) -> timespec {
        timespec { tv_sec: duration.as_secs() as i64, tv_nsec: duration.subsec_nanos().into() }
    }
}

impl TimeValue for timeval {
    fn to_duration(self) -> SysResult<Duration> {
        duration(self.tv_sec, self.tv_usec.saturating_mul(1000))
    }

    fn from_duration(duration: Duration) -> timeval {
        timeval { tv_sec: duration.as_secs() as i64, tv_usec: duration.subsec_micros().into() }
    }
}
