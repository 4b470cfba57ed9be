//! Events of optional crates that a check of another subject also observes. Each module has a
//! second version for builds without its feature, in which the event type is uninhabited and never
//! matches.

/// The queue of the broker's producer, for `latency`.
#[cfg(feature = "broker")]
pub(crate) mod producer {
    pub(crate) use broker::event::ProducerBacklogEvent;
    use seed::check::ObservedEvent;

    /// The number of records that the event adds to the queue.
    pub(crate) fn submitted_record_count(observed: &ObservedEvent<'_>) -> Option<u64> {
        let ProducerBacklogEvent::Submitted { count } = observed.get()? else { return None };
        Some(*count)
    }

    /// The number of records that the event drops from the queue unsent.
    pub(crate) fn dropped_record_count(observed: &ObservedEvent<'_>) -> Option<u64> {
        let ProducerBacklogEvent::OmittedByShrunkPlan { count } = observed.get()? else {
            return None;
        };
        Some(*count)
    }
}

#[cfg(not(feature = "broker"))]
pub(crate) mod producer {
    use seed::check::ObservedEvent;

    pub(crate) enum ProducerBacklogEvent {}

    pub(crate) fn submitted_record_count(_: &ObservedEvent<'_>) -> Option<u64> {
        None
    }

    pub(crate) fn dropped_record_count(_: &ObservedEvent<'_>) -> Option<u64> {
        None
    }
}

/// The leases of the grid's partitions, for `lease_exclusive`.
#[cfg(feature = "grid")]
pub(crate) mod partition_lease {
    pub(crate) use grid::event::GridEvent;
    use seed::check::ObservedEvent;

    /// The partition, fencing token and expiry (on the host's monotonic clock) of the lease that
    /// the event reports.
    pub(crate) fn lease_from_event(observed: &ObservedEvent<'_>) -> Option<(u32, u64, u64)> {
        let GridEvent::LeaseHeld { partition, token, until_ns } = observed.get()? else {
            return None;
        };
        Some((*partition, *token, *until_ns))
    }
}

#[cfg(all(feature = "raft", not(feature = "grid")))]
pub(crate) mod partition_lease {
    use seed::check::ObservedEvent;

    pub(crate) enum GridEvent {}

    pub(crate) fn lease_from_event(_: &ObservedEvent<'_>) -> Option<(u32, u64, u64)> {
        None
    }
}

/// Elections that were requested, for `degradation`.
#[cfg(feature = "raft")]
pub(crate) mod leadership {
    pub(crate) use raft_driver::event::RaftEvent as Event;

    /// Whether the event transfers a leadership or changes the members. `None` if it is not Raft's.
    pub(crate) fn is_intended_change(event: &dyn host::Event) -> Option<bool> {
        let event = (event as &dyn std::any::Any).downcast_ref()?;
        Some(matches!(event, Event::TransferStarted { .. } | Event::ConfigChanged { .. }))
    }
}

#[cfg(not(feature = "raft"))]
pub(crate) mod leadership {
    pub(crate) enum Event {}

    pub(crate) fn is_intended_change(_: &dyn host::Event) -> Option<bool> {
        None
    }
}

/// The in-sync replicas of the broker's partitions, for `degradation`.
#[cfg(feature = "broker")]
pub(crate) mod in_sync_set {
    use std::collections::BTreeMap;

    use broker::PartitionId;
    pub(crate) use broker::event::BrokerEvent as Event;
    use seed::Time;
    use seed::check::ObservedEvent;

    pub(crate) fn is_irrelevant(event: &dyn host::Event) -> bool {
        let event = (event as &dyn std::any::Any).downcast_ref();
        event.is_some_and(|it| {
            !matches!(it, &Event::LeaderBegins { .. } | &Event::IsrChanged { .. })
        })
    }

    /// When a partition's set became smaller, with or without a change of its leader.
    #[derive(Default)]
    pub(crate) struct Shrinks {
        /// The latest epoch of each partition, and the size of its set.
        sizes: BTreeMap<PartitionId, (i32, usize)>,
        times_ns: Vec<Time>,
    }

    impl Shrinks {
        pub(crate) fn observe(&mut self, observed: &ObservedEvent<'_>) {
            let Some(
                Event::LeaderBegins { place, epoch, isr, .. }
                | Event::IsrChanged { place, epoch, isr, .. },
            ) = observed.get()
            else {
                return;
            };
            let known = self.sizes.entry(place.clone()).or_default();
            if *epoch >= known.0 {
                self.times_ns.extend((isr.len() < known.1).then_some(observed.at));
                *known = (*epoch, isr.len());
            }
        }

        /// `None` if no partition has had a leader.
        pub(crate) fn times_ns(&self) -> Option<&[Time]> {
            (!self.sizes.is_empty()).then_some(&self.times_ns)
        }
    }
}

#[cfg(not(feature = "broker"))]
pub(crate) mod in_sync_set {
    use seed::Time;
    use seed::check::ObservedEvent;

    pub(crate) enum Event {}

    pub(crate) fn is_irrelevant(_: &dyn host::Event) -> bool {
        false
    }

    #[derive(Default)]
    pub(crate) struct Shrinks(Option<Vec<Time>>);

    impl Shrinks {
        pub(crate) fn observe(&mut self, _: &ObservedEvent<'_>) {}

        pub(crate) fn times_ns(&self) -> Option<&[Time]> {
            self.0.as_deref()
        }
    }
}
