//! The madsim nodes that a test creates itself, with `Handle::create_node`. They are no hosts, so the
//! simulator's faults do not reach them: the test kills, pauses and restarts them.

use std::cell::RefCell;

use madsim::runtime::Handle;
use madsim::task::NodeId;

thread_local! {
    static CREATED_NODES: RefCell<Vec<NodeId>> = const { RefCell::new(Vec::new()) };
}

/// madsim reports every new node, including those of the executor.
pub(crate) fn on_create_node(node: NodeId) {
    CREATED_NODES.with_borrow_mut(|nodes| nodes.push(node));
}

/// Runs `create`, whose nodes are the simulator's own.
pub(crate) fn exclude<T>(create: impl FnOnce() -> T) -> T {
    let count = CREATED_NODES.with_borrow(Vec::len);
    let result = create();
    CREATED_NODES.with_borrow_mut(|nodes| nodes.truncate(count));
    result
}

pub(crate) fn are_any() -> bool {
    CREATED_NODES.with_borrow(|nodes| !nodes.is_empty())
}

/// Stops their tasks, as madsim does when the `main` of a test returns.
pub fn pause_created_nodes() {
    let Ok(handle) = Handle::try_current() else { return };
    CREATED_NODES.with_borrow(|nodes| nodes.iter().for_each(|node| handle.pause(*node)));
}

pub(crate) fn kill_all(handle: &Handle) {
    for node in CREATED_NODES.take() {
        // madsim would drop paused tasks under a lock that their `Drop` may need.
        handle.resume(node);
        handle.kill(node);
    }
}
