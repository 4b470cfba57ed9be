//! Every script of `kafka_probe` that runs wholly in the steady state gets the responses that
//! Kafka's protocol specifies, at the times that it specifies. A script that started earlier is
//! ignored, because a fault may have cost it a request, a session or its coordinator.

use std::collections::BTreeSet;

use broker::client::probe::ProbeEvent;
use generic_checks::common::entry::{define_liveness_check, make_without_argument};
use generic_checks::common::steady_state::{EvidenceTexts, SteadyState};
use record::evidence::CheckEvidence;
use seed::check::{Check, CheckSettings, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;
use util::Invalid;

const EVIDENCE_TEXTS: EvidenceTexts = EvidenceTexts {
    check: "responses_conform",
    items: "protocol scripts",
    why_none: "no script ran wholly in the steady state; add a `kafka_probe` workload, lower its \
               `tolerance`, or raise `recovery`",
};

pub const CHECK_DEFINITION: CheckDefinition = define_liveness_check(
    "in the steady state, the scripts of `kafka_probe` get the responses that Kafka's protocol \
     specifies",
    make_without_argument::<ResponsesConform>,
);

#[derive(Default)]
struct ResponsesConform {
    steady_state: SteadyState,
    /// The hosts whose current script started in the steady state.
    checked_hosts: BTreeSet<usize>,
    checked_scripts: u64,
}

impl Check for ResponsesConform {
    hears!(ProbeEvent);
    compares!(|check| check.checked_scripts);
    violation_code!(steady_state or "");
    holds_in_steady_state!();

    fn configure(&mut self, settings: &CheckSettings) -> Result<(), Invalid> {
        self.steady_state.configure(settings)
    }

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        let Some(event) = observed.get::<ProbeEvent>() else { return Ok(()) };
        let started_steady = self.checked_hosts.remove(&observed.host);
        if self.steady_state.started_at(view).is_none() {
            return Ok(());
        }
        self.checked_scripts += u64::from(started_steady);
        match event {
            ProbeEvent::Starts { .. } => {
                self.checked_hosts.insert(observed.host);
            }
            ProbeEvent::Failed { .. } if started_steady => {
                let text =
                    format!("{}: {}", view.host_name(observed.host), host::Event::text(event));
                self.steady_state.report(view, Some(observed.host), "response_differs", text);
            }
            _ => {}
        }
        Ok(())
    }

    fn evidence(&self, view: &CheckView<'_>) -> CheckEvidence {
        self.steady_state.evidence(view, EVIDENCE_TEXTS, self.checked_scripts)
    }
}
