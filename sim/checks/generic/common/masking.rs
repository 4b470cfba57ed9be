//! The new clients that test recovery may mask a loss: they may overwrite what a fault destroyed, or
//! delay the final fault until a periodic flush has run. A check that suspects this also judges the
//! same seed without them.

use events::HistoryEvent;
use record::event::{ClientEvent, KernelEvent, Phase};
use seed::Time;
use seed::check::{CheckView, ObservedEvent};
use seed::service::ServiceEvent;

use super::phase::starts_phase;

/// Appended to a violation that only the run without new clients shows.
pub const MASKED_REMARK: &str = " (in this seed without the new clients that test \
    recovery, which mask it; see that run with `--set check.service_recovers=false`)";

/// Needs `KernelEvent`, `HistoryEvent` and `ServiceEvent`.
#[derive(Default)]
pub struct Masking {
    has_new_clients: bool,
    has_unserved_client: bool,
    /// When data may last have been lost before the final fault: by a restart, or by a failover.
    pub last_risk_at: Time,
    pub final_fault_at: Option<Time>,
}

impl Masking {
    pub fn observe(&mut self, observed: &ObservedEvent<'_>, view: &CheckView<'_>) {
        if observed.get::<ClientEvent>().is_some() {
            return;
        }
        self.has_unserved_client |= observed.get().is_some_and(ServiceEvent::is_certain_outage);
        if starts_phase(observed, Phase::FinalFault) {
            self.final_fault_at = Some(observed.at);
        }
        if self.final_fault_at.is_some() {
            return;
        }
        self.has_new_clients |= matches!(
            observed.get(),
            Some(HistoryEvent::ProbeStarted { is_after_read_back: false })
        );
        let is_risk = match observed.get() {
            Some(KernelEvent::Booted { .. }) => observed.host < view.node_count(),
            Some(KernelEvent::FaultOver { .. }) => view.node_count() > 1,
            _ => false,
        };
        if is_risk {
            self.last_risk_at = observed.at;
        }
    }

    /// Whether there were new clients, and the run does not fail for them anyway.
    pub fn is_possible(&self) -> bool {
        self.has_new_clients && !self.has_unserved_client
    }
}
