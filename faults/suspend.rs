//! The machine is suspended and wakes: a lid that closes, a virtual machine that its host puts aside and
//! sets right afterwards. Nothing runs on it and nobody reaches it. Its clocks go on, and its timers do
//! not: each has left after it wakes what it had before. A leader wakes in the belief that it leads, with
//! requests at hand, and must see by its clock that its lease has ended.
//!
//! Frames to and from it vanish meanwhile and their senders try again, as with a machine that is cut off.
//! Suspensions nest. An effect is a timer that stands still, a task that is held up or a frame that
//! vanishes.
//!
//! Left out: its device, which finishes what it was asked; a machine that believes that no time has passed
//! (`clock_suspended`), and one whose connections are served while its process stands still (`pause`).
//! Source: clock_gettime(2) on CLOCK_BOOTTIME, which counts the time that a system is suspended, and on
//! CLOCK_MONOTONIC, by which timers go and which does not.

use seed::fault::{Control, Fault};
use seed::plan::Between;
use seed::registry::NoParams;

use crate::{Direction, Others, Place, Sides, names};

pub const ABOUT: &str = "The machine sleeps for `lasts`: nothing runs, nobody reaches it, its timers \
                         stand still, and its clocks go on.";

pub fn make(_: NoParams) -> impl Fault {
    Suspend
}

struct Suspend;

/// Nodes and clients.
const ALL: Sides =
    Sides { direction: Direction::Both, others: Others::All, between: Between(Vec::new()) };

impl Fault for Suspend {
    fn begin(&self, control: &mut Control<'_>, hosts: &[usize]) -> String {
        for (from, to) in ALL.all(control, hosts) {
            control.cut(from, to);
        }
        for host in hosts {
            control.stop_timers(*host);
            control.pause(*host);
        }
        names(control, hosts)
    }

    fn end(&self, control: &mut Control<'_>, hosts: &[usize]) {
        for host in hosts {
            control.start_timers(*host);
            control.resume(*host);
        }
        for (from, to) in ALL.all(control, hosts) {
            control.heal(from, to);
        }
    }
}
