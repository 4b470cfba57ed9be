//! Should be seen now and then: a power loss took bytes that were not synced. Without that, a sweep
//! has not tested what a disk may forget. Judged by the kernel's truth about the disk, not by what
//! a node notices at its next boot; the blackout at the end of the run does not count.

use seed::check::Fact;
use seed::event::KernelEvent;
use seed::registry::CheckWord;

use crate::common::counter::seen;
use crate::common::word::sometimes;

pub const WORD: CheckWord =
    sometimes("a power loss took bytes that were not synced", |a| seen::<KernelEvent>(a, sees));

fn sees(fact: &Fact<'_>) -> bool {
    matches!(fact.get(), Some(KernelEvent::PowerLost { lost: 1.., .. }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::counter::tests::count;

    #[test]
    fn only_bytes_that_are_gone_count() {
        let of = |lost| KernelEvent::PowerLost { unsynced: 9, lost, names: 0 };
        let kept = of(0);
        let lost = of(1);
        assert_eq!(count(sees, &[(0, &KernelEvent::Crashed { tasks: 3 }), (0, &kept)]), 0);
        assert_eq!(count(sees, &[(0, &lost), (0, &kept), (0, &lost)]), 2);
    }
}
