//! Injected bugs in the grid, each with the invariant that must catch it. One scenario exposes
//! nearly all of them: its table's memory is always full of dirty pages, and commands time out
//! early and are retried.

use crate::planted::{BugCase, assert_all_caught, bug_case};

const SMALL_GRID_SCENARIO: &str = "sim/tests/scenarios/grid.toml";
/// A scenario in which nodes pause while they are still primary.
const PAUSED_GRID_SCENARIO: &str = "sim/tests/scenarios/grid_paused.toml";

pub const GRID_BUGS: &[BugCase] = &[
    bug_case("batch_lost_at_checkpoint", "rows_readable", SMALL_GRID_SCENARIO, 4),
    bug_case("entries_made_again", "index_consistent", SMALL_GRID_SCENARIO, 4),
    bug_case("dirty_limit_passed", "checkpoint_sizes", SMALL_GRID_SCENARIO, 4),
    bug_case("unavailable_said_again", "unavailable_once", SMALL_GRID_SCENARIO, 4),
    bug_case("leases_asked_twice", "lease_failures_explained", SMALL_GRID_SCENARIO, 4),
    bug_case("lease_passed_early", "lease_exclusive", PAUSED_GRID_SCENARIO, 10),
    bug_case("room_untold", "table_loaded", SMALL_GRID_SCENARIO, 4),
    bug_case("demand_ignored", "in_flight_allowed", SMALL_GRID_SCENARIO, 4),
];

#[test]
#[ignore = "slow tier"]
fn grid_bugs_are_caught() {
    assert_all_caught(GRID_BUGS);
}
