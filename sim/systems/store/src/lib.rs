//! The key-value store in the simulator: its node, checks and workloads.

#[macro_use]
extern crate generic_checks;
#[macro_use]
extern crate raft_system;

pub mod checks;
pub mod workloads;

use seed::registry::{BootFn, Definition, define_node};

/// The definition of the node `store`. Its futures are compiled here, and so only after an edit of this system.
pub fn node() -> Definition<BootFn> {
    define_node(
        "store",
        "A configuration store replicated by one Raft group; it stores values of up to 2 MB.",
        store::INJECTED_BUGS,
        store::EVENT_NAMES,
        store::Config::validate,
        store::run,
    )
    .with_default_checks(&[
        "election_safety",
        "log_matching",
        "leader_completeness",
        "state_machine_safety",
        "acked_durable",
        "leader_within(10s)",
        "converged",
    ])
}
