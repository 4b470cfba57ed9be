//! Reports the result of the workload `final_command`. The command's output is the violation. It is
//! one of liveness if the servers did not answer.
//!
//! The command comes last, after the new clients that test recovery, whose writes can repair what it
//! looks for. So if it succeeds, it must also succeed in a replay without them.

use std::collections::BTreeMap;

use events::HistoryEvent;
use generic_checks::common::availability::Availability;
use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::evidence::counted_evidence;
use generic_checks::common::masking::MASKED_REMARK;
use generic_checks::common::phase::starts_phase;
use judge::recorded::JepsenEventType;
use record::event::{KernelEvent, Phase};
use record::evidence::{CheckEvidence, ViolationKind};
use seed::Time;
use seed::check::{Check, CheckView, Conclusion, Finding, ObservedEvent};
use seed::control::{ControlResult, ControlRun};
use seed::registry::CheckDefinition;
use seed::service::ServiceEvent;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "`check.final_command` exits with 0 at the end of the run",
    make_without_argument::<FinalCommandSucceeds>,
);

#[derive(Default)]
struct FinalCommandSucceeds {
    availability: Availability,
    command_count: u64,
    failure: Option<Failure>,
    /// When the command first succeeded.
    succeeded_at: Option<Time>,
    /// Whether there were new clients, and no replay has run without them.
    may_be_repaired: bool,
    /// For each client that has tried to write, or to run its command, whether that has ever succeeded.
    has_written: BTreeMap<usize, bool>,
    is_reading_back: bool,
}

type Failure = (Finding, ViolationKind);

impl Check for FinalCommandSucceeds {
    hears!(KernelEvent, HistoryEvent, ServiceEvent);
    compares!(|check| check.command_count);

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        self.availability.observe(observed);
        self.may_be_repaired |= starts_phase(observed, Phase::NewClients);
        self.is_reading_back |= starts_phase(observed, Phase::ReadBack);
        let success = match observed.get() {
            Some(HistoryEvent::Invoked { request, .. }) => (!request.is_read()).then_some(false),
            Some(
                HistoryEvent::Completed { request, kind, .. }
                | HistoryEvent::Reported { request, kind, .. },
            ) => (!request.is_read()).then_some(*kind == JepsenEventType::Ok),
            Some(HistoryEvent::RunExited { code }) => Some(*code == 0),
            _ => None,
        };
        if let Some(success) = success.filter(|_| !self.is_reading_back) {
            *self.has_written.entry(observed.host).or_default() |= success;
        }
        let Some(ServiceEvent::FinalCommandEnded { failure, output }) = observed.get() else {
            return Ok(());
        };
        self.command_count += 1;
        if failure.is_empty() {
            self.succeeded_at.get_or_insert(observed.at);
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

    fn needed_control_run(&self, _: &CheckView<'_>) -> Option<ControlRun> {
        let has_passed = self.succeeded_at.is_some() && self.failure.is_none();
        (has_passed && self.may_be_repaired).then_some(ControlRun::WithoutNewClients)
    }

    fn control_result(&self, _: &CheckView<'_>) -> Option<ControlResult> {
        // The faults may have left a client without any write, and the command may expect its data.
        let has_data = !self.has_written.is_empty() && self.has_written.values().all(|it| *it);
        Some(Box::new(self.failure.clone().filter(|_| has_data)))
    }

    fn apply_control_result(&mut self, _: ControlRun, result: ControlResult) {
        self.may_be_repaired = false;
        let Ok(failure) = result.downcast::<Option<Failure>>() else { return };
        self.failure = failure.map(|(mut finding, mut kind)| {
            // A summary shows only the start of the output.
            let end = finding.text.find(":\n").unwrap_or(finding.text.len());
            finding.text.insert_str(end, MASKED_REMARK);
            // The times of a control run mean nothing in this run's timeline.
            kind.timed_out_at_ns = kind.timed_out_at_ns.and(self.succeeded_at);
            (finding, kind)
        });
    }

    fn evidence(&self, _: &CheckView<'_>) -> CheckEvidence {
        let count = (self.command_count, "final commands passed");
        counted_evidence("final_command_succeeds", count, "`check.final_command` is not set")
    }
}
