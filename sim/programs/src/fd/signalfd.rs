//! `signalfd`: pending signals as readable records. Source: signalfd(2).

use std::cell::Cell;

use crate::abi::structs::{SignalFdInfo, ToUser};
use crate::abi::{Errno, SigSet, SysResult};
use crate::context::Context;
use crate::process::{Thread, signal};

/// Shows the signals that are pending for the thread that reads or polls it.
pub struct SignalFd {
    pub mask: Cell<SigSet>,
}

impl SignalFd {
    pub fn has_signal(&self, thread: &Thread) -> bool {
        thread.process.signals.pending_for(thread.tid).0 & self.mask.get().0 != 0
    }

    /// Takes as many of the calling thread's signals as fit in `limit` bytes.
    pub fn read(&self, ctx: &Context, limit: usize) -> SysResult<Vec<u8>> {
        let capacity = limit / size_of::<SignalFdInfo>();
        if capacity == 0 {
            return Err(Errno::EINVAL);
        }
        let signals = std::iter::from_fn(|| signal::dequeue(ctx, self.mask.get()).ok());
        let records: Vec<u8> =
            signals.take(capacity).flat_map(|info| info.to_signalfd().to_bytes()).collect();
        if records.is_empty() { Err(Errno::EAGAIN) } else { Ok(records) }
    }
}
