//! The data grid in the simulator: its node, checks and workloads.

#[macro_use]
extern crate generic_checks;
#[macro_use]
extern crate raft_system;

pub mod checks;
pub mod workloads;

use seed::registry::{BootFn, Definition, define_node};

/// The definition of the node `grid`. Its futures are compiled here, and so only after an edit of this system.
pub fn node() -> Definition<BootFn> {
    define_node(
        "grid",
        "A partitioned table with page memory, checkpoints and leases (simulation only).",
        grid::INJECTED_BUGS,
        grid::EVENT_NAMES,
        grid::Config::validate,
        grid::run,
    )
    .with_host_count_validator(grid::Config::validate_host_count)
    .with_default_checks(&[
        "state_machine_safety",
        "lease_exclusive",
        "rows_readable",
        "index_consistent",
    ])
    // Lease expiry is a wall-clock time.
    .with_wall_clock_events()
}
