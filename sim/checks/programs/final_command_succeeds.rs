//! Reports the result of the workload `final_command`. The command's output is the violation. It is
//! one of liveness if the servers did not answer.

use events::HistoryEvent;
use seed::check::{Check, CheckView, Conclusion, Finding, ObservedEvent};
use seed::evidence::{CheckEvidence, ViolationKind};
use seed::internal::ServiceEvent;
use seed::registry::CheckDefinition;

use crate::common::availability::Availability;
use crate::common::entry::{define_invariant, make_without_argument};
use crate::common::evidence::counted_evidence;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "`check.final_command` exits with 0 at the end of the run",
    make_without_argument::<FinalCommandSucceeds>,
);

#[derive(Default)]
struct FinalCommandSucceeds {
    availability: Availability,
    command_count: u64,
    failure: Option<(Finding, ViolationKind)>,
}

impl Check for FinalCommandSucceeds {
    hears!(HistoryEvent, ServiceEvent);
    compares!(|check| check.command_count);

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        self.availability.observe(observed);
        let Some(ServiceEvent::FinalCommandEnded { failure, output }) = observed.get() else {
            return Ok(());
        };
        self.command_count += 1;
        if failure.is_empty() {
            return Ok(());
        }
        let (cause, kind) = match self.availability.unanswered.get(&observed.host) {
            Some(it) => (
                format!(", and {}", it.why),
                ViolationKind::new("unanswered").timed_out_at(it.at_ns),
            ),
            None => (String::new(), ViolationKind::new("failed").after_retries()),
        };
        let output =
            if output.is_empty() { ", without output".into() } else { format!(":\n{output}") };
        let text = format!("the final command {failure}{cause}{output}");
        self.failure.get_or_insert((Finding::on_host(observed.host, text), kind));
        Ok(())
    }

    /// Reported only now, so that the checks of the history reach their conclusions too.
    fn conclude(&mut self, _: &CheckView<'_>) -> Conclusion {
        self.failure.clone().map_or(Conclusion::Holds, |(finding, _)| Conclusion::Violated(finding))
    }

    fn violation_kind(&self, _: &CheckView<'_>) -> Option<ViolationKind> {
        Some(self.failure.clone()?.1)
    }

    fn evidence(&self, _: &CheckView<'_>) -> CheckEvidence {
        let count = (self.command_count, "final commands passed");
        counted_evidence("final_command_succeeds", count, "`check.final_command` is not set")
    }
}
