//! Linux AIO: the contexts of an address space, and their requests in flight. `syscall::aio` has the
//! syscalls. Source: io_setup(2), io_submit(2), and fs/aio.c in Linux.

mod context;
mod ring;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

pub use context::{AioContext, Operation, Request};

use crate::abi::{Errno, SysResult};
use crate::context::Context;
use crate::machine::Machine;
use crate::tracer::HostPid;

/// `/proc/sys/fs/aio-max-nr`: the most events that all contexts of a host may ask for.
pub const EVENTS_MAX: u32 = 65_536;

/// The AIO contexts of an address space, by id.
#[derive(Default)]
pub struct AioContexts(RefCell<BTreeMap<u64, Rc<AioContext>>>);

/// A child of `fork` inherits no contexts.
impl Clone for AioContexts {
    fn clone(&self) -> AioContexts {
        AioContexts::default()
    }
}

impl AioContexts {
    pub fn insert(&self, context: AioContext) {
        let previous = self.0.borrow_mut().insert(context.id(), Rc::new(context));
        assert!(previous.is_none(), "a context ends when its ring is unmapped");
    }

    pub fn get(&self, id: u64) -> SysResult<Rc<AioContext>> {
        self.0.borrow().get(&id).cloned().ok_or(Errno::EINVAL)
    }

    /// Ends the contexts whose ring overlaps `range`, which the program may now use for other data.
    pub fn on_unmap(&self, range: &Range<u64>) {
        self.close_matching(|context| {
            let ring = context.ring_addresses();
            ring.start < range.end && range.start < ring.end
        });
    }

    /// Ends the contexts that `process` has created, because it exits or calls `execve`.
    pub fn on_exit_or_exec(&self, process: HostPid) {
        self.created_by(process).iter().for_each(|context| context.abandon_requests());
        self.close_matching(|context| context.memory().0 == process);
    }

    fn close_matching(&self, matches: impl Fn(&AioContext) -> bool) {
        let closed: Vec<_> = self.0.borrow_mut().extract_if(.., |_, it| matches(it)).collect();
        closed.iter().for_each(|(_, context)| context.close());
    }

    fn created_by(&self, process: HostPid) -> Vec<Rc<AioContext>> {
        self.0.borrow().values().filter(|it| it.memory().0 == process).cloned().collect()
    }
}

/// `/proc/sys/fs/aio-nr`: the events that the contexts of the host have asked for.
pub fn reserved_events(machine: &Machine) -> u32 {
    let processes = machine.live_processes().into_iter();
    let contexts = processes.flat_map(|it| it.address_space().aio.created_by(it.host_pid));
    contexts.map(|context| context.reserved_events).sum()
}

/// Waits for the disk I/O that the calling process has submitted so far, as Linux does at `exit` and
/// `execve`. A durable write is therefore durable when the parent sees the exit.
pub async fn finish_before_exit(ctx: &Context) {
    for context in ctx.process().address_space().aio.created_by(ctx.process().host_pid) {
        context.wait_for_disk().await;
    }
}
