//! Checks the size of checkpoints. A checkpoint writes at most 90% of the page memory, which is the
//! limit on dirty pages. One that is triggered by too many dirty pages writes at least 75%, which
//! is the trigger threshold. Source: Apache Ignite 3; the 84,000 to 112,000 pages in the report
//! `datastreamer`.

use grid::event::GridEvent;
use seed::check::{Check, Fact, Finding, View};
use seed::registry::CheckWord;

use crate::common::node::node;
use crate::common::word::{always, plain};

pub const WORD: CheckWord = always(
    "a checkpoint writes at most 90% of the page memory, and at least 75% if it was triggered by \
     too many dirty pages",
    plain::<CheckpointSizes>,
);

#[derive(Default)]
struct CheckpointSizes;

fn judge(host: usize, (pages, memory): (u64, u64), reason: &str) -> Result<(), Finding> {
    let least = memory * 3 / 4;
    let most = memory * 9 / 10;
    let asked = reason == "too many dirty pages";
    if pages <= most && (pages >= least || !asked) {
        return Ok(());
    }
    let name = node(host);
    let text =
        format!("{name} began a checkpoint of {pages} pages ({reason}), not {least} to {most}");
    Err(Finding::at(host, text))
}

impl Check for CheckpointSizes {
    hears!(GridEvent);

    fn observe(&mut self, fact: &Fact<'_>, _: &View<'_>) -> Result<(), Finding> {
        match fact.get() {
            Some(GridEvent::CheckpointStarted { pages, memory, reason }) => {
                judge(fact.host, (*pages, *memory), reason)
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
        let asked = "too many dirty pages";
        let memory = 130_048;
        judge(0, (97_536, memory), asked).unwrap();
        judge(0, (117_043, memory), asked).unwrap();
        judge(0, (10, memory), "timeout").unwrap();
        assert!(judge(0, (97_535, memory), asked).unwrap_err().text.contains("97535 pages"));
        assert!(judge(0, (117_044, memory), "timeout").is_err());
    }
}
