//! The executor: lets the engine handle due events, polls the host tasks, and advances virtual time.
//! It follows madsim's rules: the next task is sampled among those that are ready, a poll takes 50
//! to 100 ns, and when none is ready the clock jumps to 50 ns after the next event. Events are
//! handled between polls, and take no time.
//!
//! madsim attributes a spawned task to the madsim node that is running, and switching nodes costs a
//! pass through its executor. So a run has two modes:
//!
//! - It starts in `direct` mode, where a single madsim task polls every task.
//! - The first `madsim::task::spawn`, madsim socket or madsim file moves it to `per_host` mode,
//!   where each host is a madsim node, which is paused, partitioned and killed with the host.
//!
//! `crate::madsim_clock` keeps madsim's clock equal to the world's.

mod direct;
mod madsim_net;
mod nodes;
mod per_host;

use std::sync::Arc;

use madsim::runtime::Runtime;

use crate::created_nodes;
use crate::engine::{Engine, EngineReport};
use crate::history::History;
use crate::madsim_clock::FOREVER;
use crate::panics::catch_node_panic;
use crate::ready::{CURRENT_RUN_QUEUE, RunQueue, waker_call_count};
use crate::shared::RunHandle;
use crate::unsupported::CREATE_NODE_UNSUPPORTED;
use crate::world::World;
use madsim_net::MadsimNet;
use nodes::{create_madsim_node, finish_node_creation, kill_node_process};

/// Runs until the engine returns its report, then kills every madsim task. `seed` determines the
/// schedule.
pub(crate) fn run_to_completion(
    runtime: &Runtime,
    shared: RunHandle,
    engine: Engine,
    seed: u64,
) -> (World, History, EngineReport) {
    CURRENT_RUN_QUEUE.set(RunQueue::new(seed));
    let first = create_madsim_node(runtime);
    let net =
        Arc::new(finish_node_creation(runtime, shared, || MadsimNet::configure(&shared.world())));
    let (mut report, nodes) =
        match direct::run_direct_mode(runtime, &first, net.clone(), shared, engine) {
            direct::DirectModeExit::RunFinished(report) => (report, vec![first.id()]),
            direct::DirectModeExit::NeedsNodePerHost(handover) => {
                per_host::run_in_per_host_mode(runtime, first, net.clone(), shared, handover)
            }
        };
    // A timer may restart a node of the test, whose tasks would then run for as long as timers fire.
    // madsim does not report a node whose address is taken, so they are counted.
    let may_fire_timers = runtime.handle().metrics().num_nodes() <= nodes.len();
    if !may_fire_timers && !shared.world().madsim_usage.allows_created_nodes {
        report.scenario_error = Some(CREATE_NODE_UNSUPPORTED.to_string());
    }
    if let Some(stall) = report.suspected_deadlock.take()
        && may_fire_timers
        && !any_task_waits_for_madsim_timer(runtime)
    {
        report.failure_class = Some(stall.confirm_as_deadlock(&mut shared.history()));
    }
    let (mut world, history) = shared.take_state();
    if net.message_count() > 0 {
        world.madsim_usage.is_net_used = true;
        world.env.add_to_digest("madsim_messages", net.message_count(), 0);
    }
    for node in nodes {
        kill_node_process(runtime.handle(), &net, node);
    }
    created_nodes::kill_all(runtime.handle());
    // madsim drops a killed task the next time that it would poll it.
    let _ = catch_node_panic(|| runtime.block_on(async {}));
    // A pending timer whose waker holds the clock would keep all timers from being freed.
    if may_fire_timers {
        fire_all_timers(runtime);
    }
    (world, history, *report)
}

/// madsim does not show its pending timers, so this fires them, which is only possible after the
/// run.
fn any_task_waits_for_madsim_timer(runtime: &Runtime) -> bool {
    let waker_calls = waker_call_count();
    fire_all_timers(runtime);
    waker_call_count() != waker_calls
}

fn fire_all_timers(runtime: &Runtime) {
    runtime.block_on(async { madsim::time::advance(FOREVER) });
}
