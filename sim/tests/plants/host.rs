//! Injected bugs that affect availability but not safety, each with the check that must catch it.
//! Their scenarios use the faults that expose them: crashed leaders, isolated leaders, unreachable
//! followers, and delays without any failure.

use crate::planted::{BugCase, assert_all_caught, bug_case};

/// Bugs that leave the cluster without a leader, or let waiting requests or in-flight data grow
/// without bound.
pub const AVAILABILITY_BUGS: &[BugCase] = &[
    bug_case("vote_withheld", "leader_within", "sim/tests/scenarios/withheld_votes.toml", 10)
        .allow_failed_checks(&["converged"]),
    bug_case("waiters_leaked", "waiters_bounded", "sim/tests/scenarios/stranded_readers.toml", 10),
    bug_case("place_not_freed", "goodput_back", "swarm_service", 30),
    bug_case("window_ignored", "in_flight_bounded", "sim/tests/scenarios/cut_follower.toml", 10),
    bug_case("heartbeat_resets_nothing", "no_needless_election", "short_delays_keep_leader", 20),
];

#[test]
#[ignore = "slow tier"]
fn availability_bugs_are_caught() {
    assert_all_caught(AVAILABILITY_BUGS);
}
