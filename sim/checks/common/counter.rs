//! The check behind most `sometimes` properties. It counts the events that match a predicate.

use std::any::TypeId;

use host::Event;
use seed::check::{Check, Fact, Finding, Hears, View};
use seed::event::KernelEvent;

use crate::common::phase::enters;
use crate::common::word::none;

struct Counter<S> {
    hears: &'static [TypeId],
    ignores: fn(&dyn Event) -> bool,
    sees: S,
    /// Whether the final fault has begun. Later events result from neither a planned fault nor the
    /// workload.
    is_over: bool,
    count: u64,
}

/// Creates a check that counts the kernel events and events of type `E` that match `predicate`. The
/// check takes no argument.
pub(crate) fn seen<E: Event>(
    argument: Option<&str>,
    sees: impl FnMut(&Fact<'_>) -> bool + Send + 'static,
) -> Result<Box<dyn Check>, String> {
    seen_except::<E>(argument, |_| false, sees)
}

/// Like [`event_counter`], with `ignores` as the check's [`Check::ignores`].
pub(crate) fn seen_except<E: Event>(
    argument: Option<&str>,
    ignores: fn(&dyn Event) -> bool,
    sees: impl FnMut(&Fact<'_>) -> bool + Send + 'static,
) -> Result<Box<dyn Check>, String> {
    none(argument)?;
    let hears = const { &[TypeId::of::<KernelEvent>(), TypeId::of::<E>()] };
    Ok(Box::new(Counter { hears, ignores, sees, is_over: false, count: 0 }))
}

impl<S: FnMut(&Fact<'_>) -> bool> Counter<S> {
    fn note(&mut self, fact: &Fact<'_>) {
        self.is_over |= enters(fact, "blackout");
        self.count += u64::from(!self.is_over && (self.sees)(fact));
    }
}

impl<S: FnMut(&Fact<'_>) -> bool + Send> Check for Counter<S> {
    fn hears(&self) -> Hears {
        Hears::Only(self.hears)
    }

    fn ignores(&self, event: &dyn Event) -> bool {
        (self.ignores)(event)
    }

    fn observe(&mut self, fact: &Fact<'_>, _: &View<'_>) -> Result<(), Finding> {
        self.note(fact);
        Ok(())
    }

    fn count(&self) -> u64 {
        self.count
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Counts the (host, event) pairs that match `predicate`.
    pub(crate) fn count(sees: impl FnMut(&Fact<'_>) -> bool, facts: &[(usize, &dyn Event)]) -> u64 {
        let mut counter =
            Counter { hears: &[], ignores: |_| false, sees, is_over: false, count: 0 };
        for (host, event) in facts {
            counter.note(&Fact { at: 1, host: *host, boot: 1, event: *event });
        }
        counter.count
    }

    #[test]
    fn matches_are_counted_until_final_fault() {
        let seen_one = KernelEvent::Paused;
        let other = KernelEvent::StopAsked;
        let dark = KernelEvent::Phase { name: "blackout" };
        let sees = |fact: &Fact<'_>| matches!(fact.get(), Some(KernelEvent::Paused));
        assert_eq!(count(sees, &[(0, &seen_one), (1, &other), (2, &seen_one)]), 2);
        assert_eq!(count(sees, &[(0, &seen_one), (0, &dark), (0, &seen_one)]), 1);
    }
}
