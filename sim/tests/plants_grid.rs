//! Injected bugs in the grid, each with the invariant that must catch it. One scenario exposes
//! nearly all of them: its table's memory is always full of dirty pages, and commands time out
//! early and are retried.

use crate::planted::{Plant, all_are_caught, plant};

const SMALL: &str = "sim/tests/grid.toml";
/// A scenario in which nodes pause while they are still primary.
const PAUSED: &str = "sim/tests/grid_paused.toml";

pub const TABLES: &[Plant] = &[
    plant("batch_lost_at_checkpoint", "rows_readable", SMALL, 4),
    plant("entries_made_again", "index_consistent", SMALL, 4),
    plant("dirty_limit_passed", "checkpoint_sizes", SMALL, 4),
    plant("unavailable_said_again", "unavailable_once", SMALL, 4),
    plant("leases_asked_twice", "lease_failures_explained", SMALL, 4),
    plant("lease_passed_early", "lease_exclusive", PAUSED, 10),
    plant("room_untold", "table_loaded", SMALL, 4),
    plant("demand_ignored", "in_flight_allowed", SMALL, 4),
];

#[test]
fn grid_bugs_are_caught() {
    all_are_caught(TABLES);
}
