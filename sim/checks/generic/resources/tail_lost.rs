//! Coverage check: a power loss discarded bytes that were not fsynced. A sweep without this has not
//! tested the loss of unsynced data. The check uses the simulator's disk state, not what a node
//! detects at its next boot. The final power loss does not count.

use seed::check::Fact;
use seed::event::KernelEvent;
use seed::registry::CheckWord;

use crate::common::counter::seen;
use crate::common::word::sometimes;

pub const WORD: CheckWord = sometimes("a power loss discarded bytes that were not fsynced", |a| {
    seen::<KernelEvent>(a, sees)
});

fn sees(fact: &Fact<'_>) -> bool {
    matches!(fact.get(), Some(KernelEvent::PowerLost { lost: 1.., .. }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::counter::tests::count;

    #[test]
    fn only_power_loss_that_discards_bytes_counts() {
        let of = |lost| KernelEvent::PowerLost { unsynced: 9, lost, names: 0 };
        let kept = of(0);
        let lost = of(1);
        assert_eq!(count(sees, &[(0, &KernelEvent::Crashed { tasks: 3 }), (0, &kept)]), 0);
        assert_eq!(count(sees, &[(0, &lost), (0, &kept), (0, &lost)]), 2);
    }
}
