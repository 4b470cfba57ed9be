//! One thread of the process stands still, and the others go on: it waits for a lock, a page, a slow library.
//! With `thread = "apply"` consensus votes, commits and answers heartbeats while its state machine falls
//! behind the log, which no fault of the whole host brings about.
//!
//! An effect is a task that had to wait, so a thread that the node does not have shows as a fault that met
//! nothing. Left out: work that is on a core already, which is done and waits to be taken; threads of
//! programs, which have no names here.

use host::settings::Text;
use seed::fault::{Control, Fault};

use crate::{Selected, each};

host::settings! {
    /// The parameters of `thread_stall`.
    pub struct Params {
        /// The thread's name, as `state` prints it; of the store raft, wal, apply, snapshot or client.
        thread: Text = "apply";
    }
}

pub const ABOUT: &str = "One thread of the node stands still for `lasts`; its others go on.";

pub fn make(p: Params) -> impl Fault {
    let told = format!(", thread {}", p.thread.0);
    let stall = move |c: &mut Control<'_>, h| c.stall_thread(h, &p.thread.0);
    each(Selected, told, stall, |c, h| c.unstall_thread(h)).over("thread_stall")
}
