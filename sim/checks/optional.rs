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
