//! Follows whether the servers answer at the end of a run. A read-back that fails shows a loss only
//! if they do. Otherwise the service is down, which is a failure of liveness.

use std::collections::BTreeMap;

use events::HistoryEvent;
use seed::Time;
use seed::check::ObservedEvent;
use seed::service::ServiceEvent;

/// A client's last attempt, to which a server did not answer.
#[derive(Clone)]
pub struct Unanswered {
    pub at_ns: Time,
    /// What the server did instead.
    pub why: String,
}

/// Needs `HistoryEvent` and `ServiceEvent`.
#[derive(Clone, Default)]
pub struct Availability {
    /// By the client's host.
    pub unanswered: BTreeMap<usize, Unanswered>,
    is_after_read_back: bool,
    /// Whether all new clients were served after the read-back, if any were started.
    pub is_served_after_read_back: Option<bool>,
    /// Whether `service_recovers` is sure to fail for one of them.
    pub has_outage_after_read_back: bool,
    /// Whether a client's last attempt to read back failed before it contacted any server.
    pub has_failed_locally: bool,
}

impl Availability {
    pub fn observe(&mut self, observed: &ObservedEvent<'_>) {
        if let Some(HistoryEvent::ProbeStarted { is_after_read_back }) = observed.get() {
            self.is_after_read_back = *is_after_read_back;
        }
        match observed.get() {
            Some(ServiceEvent::Unanswered { why }) => {
                let unanswered = Unanswered { at_ns: observed.at, why: why.clone() };
                self.unanswered.insert(observed.host, unanswered);
            }
            Some(ServiceEvent::FailedLocally) => self.has_failed_locally = true,
            Some(ServiceEvent::Served) if self.is_after_read_back => {
                self.is_served_after_read_back.get_or_insert(true);
            }
            Some(event @ ServiceEvent::Unserved { may_be_idle: false, .. })
                if self.is_after_read_back =>
            {
                self.is_served_after_read_back = Some(false);
                self.has_outage_after_read_back |= event.is_certain_outage();
            }
            _ => {}
        }
    }
}
