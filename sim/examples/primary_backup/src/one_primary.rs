//! The pair's main invariant: once a put is acknowledged in a view, no put is acknowledged in an
//! earlier view. A violation means that a replaced primary still accepts writes. Two nodes may both
//! consider themselves primary, as long as the stale one acknowledges nothing.
//!
//! Not checked: reads from a stale primary.

use kernel::check::{Check, Fact, Finding, View};
use kernel::registry::{CheckDefinition, Claim};

use crate::node::PairEvent;

/// Returns the registry entry of the `one_primary` check.
pub fn registry_entry() -> CheckDefinition {
    CheckDefinition {
        word: "one_primary",
        about: "once a put is acknowledged in a view, no put is acknowledged in an earlier view",
        claim: Claim::Always,
        make: |argument| match argument {
            None => Ok(Box::new(OnePrimary::default())),
            Some(_) => Err("`one_primary` takes no argument".into()),
        },
    }
}

/// The highest view in which a put was acknowledged, and the host that acknowledged it.
#[derive(Default)]
struct OnePrimary {
    view: u64,
    host: usize,
}

impl Check for OnePrimary {
    fn observe(&mut self, fact: &Fact<'_>, view: &View<'_>) -> Result<(), Finding> {
        let Some(PairEvent::Acked { view: acked_view, index }) = fact.get() else { return Ok(()) };
        if *acked_view < self.view {
            let old = view.name(fact.host);
            let new = view.name(self.host);
            let text = format!(
                "{old} acknowledged {index} in view {acked_view}; {new} has acknowledged in view {} already",
                self.view
            );
            return Err(Finding { hosts: vec![fact.host, self.host], text });
        }
        (self.view, self.host) = (*acked_view, fact.host);
        Ok(())
    }
}
