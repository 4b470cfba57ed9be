//! Signal-driven I/O: with `O_ASYNC`, a file sends SIGIO to its owner. Source: fcntl(2).

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use super::{FileKind, OpenFile};
use crate::abi::{OpenFlags, SigInfo, Signal};
use crate::context::Context;
use crate::process::{Process, signal};
use crate::sched::{TaskGuard, any_notified};

#[derive(Default)]
pub struct SignalDrivenIo {
    /// A pid, a negated process group, or 0.
    pub owner: Cell<i32>,
    watcher: RefCell<Option<TaskGuard>>,
}

impl OpenFile {
    /// Sets or clears `O_ASYNC`. As on Linux, other kinds of file do not keep the flag.
    pub fn set_async(self: &Rc<Self>, ctx: &Context, is_async: bool) {
        let can_signal =
            matches!(self.kind, FileKind::Socket(_) | FileKind::Pipe(_) | FileKind::Inotify(_));
        if can_signal && is_async != self.has_flag(OpenFlags::O_ASYNC) {
            self.flags.update(|flags| flags ^ OpenFlags::O_ASYNC);
            self.sigio.watcher.replace(is_async.then(|| watch(ctx, self)));
        }
    }
}

fn watch(ctx: &Context, file: &Rc<OpenFile>) -> TaskGuard {
    let machine = ctx.machine.clone();
    let queues = file.wait_queues(&ctx.thread);
    let file = Rc::downgrade(file);
    ctx.machine.tasks.spawn(async move {
        loop {
            any_notified(queues.iter().cloned()).await;
            let Some(owner) = file.upgrade().map(|file| file.sigio.owner.get()) else { return };
            let is_owner = |process: &Rc<Process>| {
                owner.unsigned_abs() == if owner < 0 { process.group.get() } else { process.pid }
            };
            for process in machine.live_processes().into_iter().filter(is_owner) {
                signal::send_to_process(&machine, &process, SigInfo::from_kernel(Signal::SIGIO));
            }
        }
    })
}
