//! The executor: gives turns to the engine and to tasks, and lets virtual time pass. It runs within one poll
//! of madsim's main future, and keeps madsim's rules, by madsim's own generator: who goes next is drawn among
//! those that are ready, a turn takes 50 to 100 ns, and when nobody is ready the clock jumps to 50 ns after
//! the engine's alarm.
//!
//! The clocks of the standard library, which madsim answers and no node may read, follow in steps of a
//! millisecond. Left out: tasks that are spawned on madsim itself get no turn.

use std::time::Duration;

use madsim::rand::{Rng, thread_rng};
use madsim::time::TimeHandle;

use crate::Time;
use crate::engine::{Engine, Report};
use crate::ready::{READY, Ready, Runner};
use crate::shared::Shared;
use crate::task;

const TURN_NS: std::ops::Range<Time> = 50..100;
const AFTER_ALARM_NS: Time = 50;
const STD_CLOCK_STEP_NS: Time = 1_000_000;

/// Runs until the engine has its report.
pub(crate) fn run(shared: Shared, mut engine: Engine) -> Report {
    let (mut rng, std_clock) = (thread_rng(), TimeHandle::current());
    let (mut runner, mut std_now) = (Runner::ENGINE, 0);
    READY.with_borrow_mut(Ready::begin);
    loop {
        let last = match runner.task() {
            Some(id) => task::turn(shared, id),
            None => match engine.turn() {
                Some(report) => return report,
                None => false,
            },
        };
        READY.with_borrow_mut(|ready| ready.ran(runner, last));
        let mut world = shared.world();
        let mut now = world.now().saturating_add(rng.gen_range(TURN_NS));
        world.pass_to(now);
        if READY.with_borrow(Ready::count) == 0 {
            let alarm = world.alarm().expect("the phases of a run have ends");
            now = alarm.saturating_add(AFTER_ALARM_NS);
            world.pass_to(now);
        }
        drop(world);
        if now - std_now >= STD_CLOCK_STEP_NS {
            std_clock.advance(Duration::from_nanos(now - std::mem::replace(&mut std_now, now)));
        }
        runner = READY.with_borrow_mut(|ready| ready.pick(rng.gen_range(0..ready.count())));
    }
}
