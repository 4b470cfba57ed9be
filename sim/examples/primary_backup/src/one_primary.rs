//! The pair's main invariant: once a put is acknowledged in a view, no put is acknowledged in an
//! earlier view. A violation means that a replaced primary still accepts writes. Two nodes may both
//! consider themselves primary, as long as the stale one acknowledges nothing.
//!
//! Not checked: reads from a stale primary.

use kernel::check::{Check, CheckView, Finding, ObservedEvent};
use kernel::registry::{CheckDefinition, PropertyKind};

use crate::node::PairEvent;

/// Returns the registry entry of the `one_primary` check.
pub fn registry_entry() -> CheckDefinition {
    CheckDefinition {
        word: "one_primary",
        about: "once a put is acknowledged in a view, no put is acknowledged in an earlier view",
        claim: PropertyKind::Always,
        make: |argument| match argument {
            None => Ok(Box::new(OnePrimaryCheck::default())),
            Some(_) => Err("`one_primary` takes no argument".into()),
        },
    }
}

/// The highest view in which a put was acknowledged, and the host that acknowledged it.
#[derive(Default)]
struct OnePrimaryCheck {
    highest_acked_view: u64,
    acking_host: usize,
}

impl Check for OnePrimaryCheck {
    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        let Some(PairEvent::Acked { view: acked_view, index }) = observed.get() else {
            return Ok(());
        };
        if *acked_view < self.highest_acked_view {
            let old = view.host_name(observed.host);
            let new = view.host_name(self.acking_host);
            let text = format!(
                "{old} acknowledged {index} in view {acked_view}; {new} has acknowledged in view {} already",
                self.highest_acked_view
            );
            return Err(Finding { hosts: vec![observed.host, self.acking_host], text });
        }
        (self.highest_acked_view, self.acking_host) = (*acked_view, observed.host);
        Ok(())
    }
}
