//! Coverage check: a power loss discarded bytes that were not fsynced. A sweep without this has not
//! tested the loss of unsynced data. The check uses the simulator's disk state, not what a node
//! detects at its next boot. The final power loss does not count.

use record::event::KernelEvent;
use seed::check::ObservedEvent;
use seed::registry::CheckDefinition;

use crate::common::counter::event_count_check;
use crate::common::entry::define_coverage_check;

pub const CHECK_DEFINITION: CheckDefinition =
    define_coverage_check("a power loss discarded bytes that were not fsynced", |a| {
        event_count_check::<KernelEvent>(a, is_unsynced_data_loss)
    });

fn is_unsynced_data_loss(observed: &ObservedEvent<'_>) -> bool {
    matches!(observed.get(), Some(KernelEvent::PowerLost { lost: 1.., .. }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::counter::count_matching_events;

    #[test]
    fn only_power_loss_that_discards_bytes_counts() {
        let power_loss = |lost| KernelEvent::PowerLost { unsynced: 9, lost, names: 0 };
        let kept = power_loss(0);
        let lost = power_loss(1);
        assert_eq!(
            count_matching_events(
                is_unsynced_data_loss,
                &[(0, &KernelEvent::Crashed { tasks: 3 }), (0, &kept)]
            ),
            0
        );
        assert_eq!(
            count_matching_events(is_unsynced_data_loss, &[(0, &lost), (0, &kept), (0, &lost)]),
            2
        );
    }
}
