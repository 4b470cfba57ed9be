//! Hides a group of metrics from a run whose nodes never emit the events that it counts.

use host::Event;
use record::event::KernelEvent;
use seed::check::{Check, CheckView, EventFilter, Finding, Measure, ObservedEvent};

#[derive(Default)]
pub(super) struct IfHeard<C> {
    metrics: C,
    has_heard_node: bool,
}

impl<C: Check> Check for IfHeard<C> {
    fn hears(&self) -> EventFilter {
        self.metrics.hears()
    }

    fn ignores(&self, event: &dyn Event) -> bool {
        self.metrics.ignores(event)
    }

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        self.has_heard_node = self.has_heard_node || observed.get::<KernelEvent>().is_none();
        self.metrics.observe(observed, view)
    }

    fn measures(&self, view: &CheckView<'_>) -> Vec<Measure> {
        if self.has_heard_node { self.metrics.measures(view) } else { Vec::new() }
    }
}
