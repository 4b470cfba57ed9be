//! The check behind most `sometimes` properties. It counts the events that match a predicate.

use std::any::TypeId;

use host::Event;
use record::event::{KernelEvent, Phase};
use seed::check::{Check, CheckView, EventFilter, Finding, ObservedEvent};
use util::Invalid;

use crate::common::entry::reject_argument;
use crate::common::phase::starts_phase;

struct EventCounter<S> {
    event_types: &'static [TypeId],
    is_ignored_fn: fn(&dyn Event) -> bool,
    predicate: S,
    /// Whether the final fault has begun. Later events result from neither a planned fault nor the
    /// workload.
    has_final_fault_begun: bool,
    count: u64,
}

/// Creates a check that counts the kernel events and events of type `E` that match `predicate`. The
/// check takes no argument.
pub fn event_count_check<E: Event>(
    argument: Option<&str>,
    predicate: impl FnMut(&ObservedEvent<'_>) -> bool + Send + 'static,
) -> Result<Box<dyn Check>, Invalid> {
    let event_types = const { &[TypeId::of::<KernelEvent>(), TypeId::of::<E>()] };
    event_count_check_except(argument, event_types, |_| false, predicate)
}

/// Like [`event_count_check`], for several types of event, which include `KernelEvent`. `ignores` is
/// the check's [`Check::ignores`].
pub fn event_count_check_except(
    argument: Option<&str>,
    event_types: &'static [TypeId],
    ignores: fn(&dyn Event) -> bool,
    predicate: impl FnMut(&ObservedEvent<'_>) -> bool + Send + 'static,
) -> Result<Box<dyn Check>, Invalid> {
    reject_argument(argument)?;
    Ok(Box::new(EventCounter {
        event_types,
        is_ignored_fn: ignores,
        predicate,
        has_final_fault_begun: false,
        count: 0,
    }))
}

impl<S: FnMut(&ObservedEvent<'_>) -> bool> EventCounter<S> {
    fn record(&mut self, observed: &ObservedEvent<'_>) {
        self.has_final_fault_begun |= starts_phase(observed, Phase::FinalFault);
        self.count += u64::from(!self.has_final_fault_begun && (self.predicate)(observed));
    }
}

impl<S: FnMut(&ObservedEvent<'_>) -> bool + Send> Check for EventCounter<S> {
    fn hears(&self) -> EventFilter {
        EventFilter::Only(self.event_types)
    }

    fn ignores(&self, event: &dyn Event) -> bool {
        (self.is_ignored_fn)(event)
    }

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        self.record(observed);
        Ok(())
    }

    fn count(&self) -> u64 {
        self.count
    }
}

/// Counts the (host, event) pairs that match `predicate`. For the tests of checks.
pub fn count_matching_events(
    predicate: impl FnMut(&ObservedEvent<'_>) -> bool,
    events: &[(usize, &dyn Event)],
) -> u64 {
    let mut counter = EventCounter {
        event_types: &[],
        is_ignored_fn: |_| false,
        predicate,
        has_final_fault_begun: false,
        count: 0,
    };
    for (host, event) in events {
        counter.record(&ObservedEvent { at: 1, host: *host, boot: 1, event: *event });
    }
    counter.count
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_are_counted_until_final_fault() {
        let matching = KernelEvent::Paused;
        let other = KernelEvent::StopAsked;
        let final_fault = KernelEvent::Phase(Phase::FinalFault);
        let predicate =
            |observed: &ObservedEvent<'_>| matches!(observed.get(), Some(KernelEvent::Paused));
        assert_eq!(
            count_matching_events(predicate, &[(0, &matching), (1, &other), (2, &matching)]),
            2
        );
        assert_eq!(
            count_matching_events(predicate, &[(0, &matching), (0, &final_fault), (0, &matching)]),
            1
        );
    }
}
