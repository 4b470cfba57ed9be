//! The executor: polls the engine and the host tasks (together, the runners), and advances virtual
//! time. It follows madsim's rules: the next runner is sampled among those that are ready, a poll
//! takes 50 to 100 ns, and when none is ready the clock jumps to 50 ns after the next timer.
//!
//! madsim attributes a spawned task to the madsim node that is running, and switching nodes costs a
//! pass through its executor. So a run has two modes:
//!
//! - It starts in `direct` mode, where a single madsim task polls every runner.
//! - The first `madsim::task::spawn` moves it to `per_host` mode, where each host is a madsim node,
//!   which is paused and killed with the host.
//!
//! `crate::madsim_clock` keeps madsim's clock equal to the world's, and `crate::unsupported`
//! explains why madsim's network and files are disabled.

mod direct;
mod nodes;
mod per_host;
mod poll;

use madsim::runtime::Runtime;

use crate::engine::{Engine, Report};
use crate::history::History;
use crate::madsim_clock::FOREVER;
use crate::panics::contained;
use crate::ready::{READY, RunQueue};
use crate::shared::Shared;
use crate::world::World;
use nodes::{create_node, disable_net_and_fs, kill_tasks};

/// Runs until the engine returns its report, then kills every madsim task. `seed` determines the
/// schedule.
pub(crate) fn run(
    runtime: &Runtime,
    shared: Shared,
    engine: Engine,
    seed: u64,
) -> (World, History, Report) {
    READY.with_borrow_mut(|ready| ready.begin(seed));
    let first = create_node(runtime);
    disable_net_and_fs(runtime, shared);
    let (mut report, nodes) = match direct::run(runtime, &first, shared, engine) {
        direct::Exit::Finished(report) => (report, vec![first.id()]),
        direct::Exit::Spawned(spawned) => per_host::run(runtime, first, shared, spawned),
    };
    let has_madsim_tasks = nodes.len() > 1;
    if let Some(stall) = report.stall.take()
        && !has_madsim_tasks
        && !any_madsim_timer(runtime)
    {
        report.class = Some(stall.confirm_as_deadlock(&mut shared.history()));
    }
    let (world, history) = shared.take();
    for node in nodes {
        kill_tasks(runtime.handle(), node);
    }
    // madsim drops a killed task the next time that it would poll it.
    let _ = contained(|| runtime.block_on(async {}));
    // A pending timer whose waker holds the clock would keep all timers from being freed.
    fire_all_timers(runtime);
    (world, history, *report)
}

/// Whether a host task ever waited for a madsim timer. madsim does not show its pending timers, so this
/// fires them, which is only possible after the run.
fn any_madsim_timer(runtime: &Runtime) -> bool {
    fire_all_timers(runtime);
    READY.with_borrow(RunQueue::woken_by_madsim)
}

fn fire_all_timers(runtime: &Runtime) {
    runtime.block_on(async { madsim::time::advance(FOREVER) });
}
