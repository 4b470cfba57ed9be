//! Checks the size of checkpoints. A checkpoint writes at most 90% of the page memory, which is the
//! limit on dirty pages. One that is triggered by too many dirty pages writes at least 75%, which
//! is the trigger threshold. Source: Apache Ignite 3; the 84,000 to 112,000 pages in the report
//! `datastreamer`.

use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::node::node_name;
use grid::event::GridEvent;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "a checkpoint writes at most 90% of the page memory, and at least 75% if it was triggered by \
     too many dirty pages",
    make_without_argument::<CheckpointSizes>,
);

#[derive(Default)]
struct CheckpointSizes {
    compared_count: u64,
}

fn check_checkpoint_size(
    host: usize,
    (pages, memory): (u64, u64),
    reason: &str,
) -> Result<(), Finding> {
    let min = memory * 3 / 4;
    let max = memory * 9 / 10;
    let is_dirty_trigger = reason == "too many dirty pages";
    if pages <= max && (pages >= min || !is_dirty_trigger) {
        return Ok(());
    }
    let name = node_name(host);
    let text = format!("{name} began a checkpoint of {pages} pages ({reason}), not {min} to {max}");
    Err(Finding::on_host(host, text))
}

impl Check for CheckpointSizes {
    hears!(GridEvent);
    compares!(|check| check.compared_count);
    violation_code!("wrong_size");

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        match observed.get() {
            Some(GridEvent::CheckpointStarted { pages, memory, reason }) => {
                self.compared_count += 1;
                check_checkpoint_size(observed.host, (*pages, *memory), reason)
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_timed_checkpoint_may_be_small() {
        let dirty = "too many dirty pages";
        let memory = 130_048;
        check_checkpoint_size(0, (97_536, memory), dirty).unwrap();
        check_checkpoint_size(0, (117_043, memory), dirty).unwrap();
        check_checkpoint_size(0, (10, memory), "timeout").unwrap();
        assert!(
            check_checkpoint_size(0, (97_535, memory), dirty)
                .unwrap_err()
                .text
                .contains("97535 pages")
        );
        assert!(check_checkpoint_size(0, (117_044, memory), "timeout").is_err());
    }
}
