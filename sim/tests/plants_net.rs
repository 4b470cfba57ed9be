//! An injected bug that only network corruption exposes: messages are accepted without
//! verification. The effect depends on which bytes are corrupted. Most often, a node rejects its
//! own log at the next boot.

use crate::planted::{DIVERGED, Plant, all_are_caught, plant};

/// Bugs that accept a corrupt message.
pub const FRAMES: &[Plant] =
    &[plant("frame_unchecked", "log_matching", "sim/tests/damaged_frames.toml", 60)
        .then(DIVERGED)
        .stops_a_node()];

#[test]
fn accepting_corrupt_messages_is_caught() {
    all_are_caught(FRAMES);
}
