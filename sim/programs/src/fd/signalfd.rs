//! `signalfd`: pending signals as readable records. Source: signalfd(2).

use std::cell::Cell;
use std::rc::{Rc, Weak};

use crate::abi::structs::{SignalFdInfo, ToUser};
use crate::abi::{Errno, SigSet, SysResult};
use crate::context::Context;
use crate::process::{Process, signal};
use crate::sched::WaitQueue;

pub struct SignalFd {
    pub waiters: Rc<WaitQueue>,
    pub mask: Cell<SigSet>,
    /// The process that created the descriptor. Its signals decide readiness.
    process: Weak<Process>,
}

impl SignalFd {
    pub fn new(process: &Rc<Process>, mask: SigSet) -> SignalFd {
        let waiters = process.signals.arrivals.clone();
        SignalFd { waiters, mask: Cell::new(mask), process: Rc::downgrade(process) }
    }

    pub fn has_signal(&self) -> bool {
        self.process
            .upgrade()
            .is_some_and(|process| process.signals.is_any_pending(self.mask.get()))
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
