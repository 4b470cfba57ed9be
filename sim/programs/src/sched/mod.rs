//! Scheduling: which thread runs next, how it blocks, and the clocks and timers that wake it.
//!
//! A host's threads and the simulated kernel's background work all run inside one task of the host,
//! so their state needs no locks. One thread runs at a time, until its next syscall.

mod clock;
pub mod futex;
pub mod holds;
mod scheduler;
mod tasks;
mod timer;
pub mod turn;
mod wait;
mod watchdog;

pub use clock::{BootTime, Clocks, Deadline, TimerClock, round_down};
pub use scheduler::Scheduler;
pub use tasks::{LocalFuture, TaskGuard, Tasks};
pub use timer::{Schedule, Timer};
pub use wait::{Subscriber, WaitQueue, any_notified};
pub use watchdog::Watchdog;
