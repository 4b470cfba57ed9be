//! Injected bugs in the grid, each with the invariant that must catch it. One scenario exposes
//! nearly all of them: its table's memory is always full of dirty pages, and commands time out
//! early and are retried.

use crate::planted::{BugCase, assert_all_caught, bug};

const SMALL: &str = "sim/tests/grid.toml";
/// A scenario in which nodes pause while they are still primary.
const PAUSED: &str = "sim/tests/grid_paused.toml";

pub const GRID_BUGS: &[BugCase] = &[
    bug("batch_lost_at_checkpoint", "rows_readable", SMALL, 4),
    bug("entries_made_again", "index_consistent", SMALL, 4),
    bug("dirty_limit_passed", "checkpoint_sizes", SMALL, 4),
    bug("unavailable_said_again", "unavailable_once", SMALL, 4),
    bug("leases_asked_twice", "lease_failures_explained", SMALL, 4),
    bug("lease_passed_early", "lease_exclusive", PAUSED, 10),
    bug("room_untold", "table_loaded", SMALL, 4),
    bug("demand_ignored", "in_flight_allowed", SMALL, 4),
];

#[test]
fn grid_bugs_are_caught() {
    assert_all_caught(GRID_BUGS);
}
