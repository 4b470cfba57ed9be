//! An injected bug that only network corruption exposes: messages are accepted without
//! verification. The effect depends on which bytes are corrupted. Most often, a node rejects its
//! own log at the next boot.

use crate::planted::{BugCase, DIVERGENCE_CHECKS, assert_all_caught, bug_case};

/// Bugs that accept a corrupt message.
pub const CORRUPTION_BUGS: &[BugCase] =
    &[bug_case("frame_unchecked", "log_matching", "sim/tests/scenarios/damaged_frames.toml", 60)
        .allow_failed_checks(DIVERGENCE_CHECKS)
        .allow_node_failure()];

#[test]
fn accepting_corrupt_messages_is_caught() {
    assert_all_caught(CORRUPTION_BUGS);
}
