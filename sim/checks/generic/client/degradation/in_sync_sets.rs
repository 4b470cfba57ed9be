//! When the in-sync set of a partition became smaller, with or without a change of its leader.

use std::collections::BTreeMap;
use std::sync::Arc;

use host::Meaning;
use seed::Time;
use seed::check::ObservedEvent;

#[derive(Default)]
pub(super) struct Shrinks {
    /// The latest epoch of each partition, and the size of its set.
    sizes: BTreeMap<(Arc<str>, u32), (i32, usize)>,
    times_ns: Vec<Time>,
}

impl Shrinks {
    pub(super) fn observe(&mut self, observed: &ObservedEvent<'_>) {
        let Some(Meaning::InSyncSet { topic, partition, epoch, size }) = observed.event.meaning()
        else {
            return;
        };
        let known = self.sizes.entry((topic.clone(), partition)).or_default();
        if epoch >= known.0 {
            self.times_ns.extend((size < known.1).then_some(observed.at));
            *known = (epoch, size);
        }
    }

    /// `None` if no partition has had a leader.
    pub(super) fn times_ns(&self) -> Option<&[Time]> {
        (!self.sizes.is_empty()).then_some(&self.times_ns)
    }
}
