//! Checks that a client's command exits with 0 after all faults are healed and the nodes have
//! restarted from the final fault. During the load phase the command may fail, for example when it
//! loses its connection.
//!
//! The violation is reported at the end of the run, so that data loss is reported before the
//! command failure that it causes. It is one of liveness if the servers did not answer. The engine
//! reports a command that never exits.
//!
//! A command that cannot start a second time in any phase, even without faults, is a mistake in the
//! test.

use std::collections::{BTreeMap, BTreeSet};

use events::{HistoryEvent, ProgramEvent};
use generic_checks::common::availability::Availability;
use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::masking::{MASKED_REMARK, Masking};
use generic_checks::common::phase::starts_phase;
use judge::recorded::JepsenEventType;
use record::event::{ClientEvent, KernelEvent, OpOutcome, Phase};
use record::evidence::{CheckEvidence, TestMistakeKind, ViolationKind};
use seed::Time;
use seed::check::{Check, CheckView, Conclusion, Finding, ObservedEvent};
use seed::control::{ControlResult, ControlRun};
use seed::registry::CheckDefinition;
use seed::service::{ServerReaction, ServiceEvent};

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "a client's command exits with 0 after all faults are healed and all nodes have restarted",
    make_without_argument::<CommandSucceeds>,
);

const QUOTED_CHARS_MAX: usize = 300;

/// One client's command after the final fault.
#[derive(Default)]
struct ReadBack {
    command: String,
    /// How its last attempt failed.
    reason: String,
    last_line: String,
    /// Whether its last attempt printed a successful read.
    has_read: bool,
    /// When it succeeded or was given up.
    ended: Option<(Time, OpOutcome)>,
}

#[derive(Default)]
struct CommandSucceeds {
    is_reading_back: bool,
    /// By the client's host.
    read_backs: BTreeMap<usize, ReadBack>,
    availability: Availability,
    kind: Option<ViolationKind>,
    masking: Masking,
    prints_operations: bool,
    /// When each client's command last exited with 0 in the load phase.
    last_load_successes: BTreeMap<usize, Time>,
    is_past_load: bool,
    /// The failure of the same seed without new clients.
    masked_failure: Option<Failure>,
    /// The hosts whose new client failed before it contacted any server.
    failed_restarts: BTreeSet<usize>,
    /// Those of them whose read-back did too.
    unstartable: BTreeSet<usize>,
    /// Those on which it is the same without faults.
    excused: BTreeSet<usize>,
}

type Failure = (Finding, ViolationKind);

/// What a control run has shown.
struct Control {
    failure: Option<Failure>,
    unstartable: BTreeSet<usize>,
}

impl CommandSucceeds {
    fn judge(&self, view: &CheckView<'_>, host: usize) -> Option<Failure> {
        let ReadBack { command, reason, last_line, has_read, ended } = &self.read_backs[&host];
        let (at_ns, _) = ended.filter(|(_, outcome)| *outcome == OpOutcome::Fail)?;
        let is_unserved = self.availability.is_served_after_read_back == Some(false);
        let (problem, kind) = match self.availability.unanswered.get(&host) {
            Some(unanswered) => (
                format!("the service is down after all faults were healed: {}", unanswered.why),
                ViolationKind::new("unanswered").timed_out_at(at_ns),
            ),
            // The data is there, and the command fails as new clients do.
            None if is_unserved && *has_read => (
                "the service answers reads, but fails after all faults were healed".to_string(),
                ViolationKind::new("unserved").timed_out_at(at_ns),
            ),
            None => (
                "a client failed after all faults were healed".to_string(),
                ViolationKind::new("failed").after_retries(),
            ),
        };
        let mut text = format!("{problem}; `{command}` fails on {} {reason}", view.host_name(host));
        if !last_line.is_empty() {
            text.push_str(&format!("; its last line: {last_line}"));
        }
        Some((Finding::on_host(host, text), kind))
    }

    fn failure(&self, view: &CheckView<'_>) -> Option<Failure> {
        let hosts = self.read_backs.keys().filter(|host| !self.excused.contains(host));
        let failures = hosts.filter_map(|host| self.judge(view, *host));
        // A loss is more serious than an outage.
        failures.min_by_key(|(_, kind)| kind.timed_out_at_ns)
    }

    fn observe_starts(&mut self, observed: &ObservedEvent<'_>) {
        let host = observed.host;
        match observed.get() {
            Some(ServiceEvent::Unserved { failure: Some(failure), .. })
                if failure.servers == ServerReaction::NotContacted =>
            {
                self.failed_restarts.insert(host);
            }
            Some(ServiceEvent::FailedLocally) if self.failed_restarts.contains(&host) => {
                self.unstartable.insert(host);
            }
            _ => {}
        }
    }

    fn observe_load(&mut self, observed: &ObservedEvent<'_>) {
        match observed.get() {
            Some(HistoryEvent::Invoked { .. } | HistoryEvent::Reported { .. }) => {
                self.prints_operations = true;
            }
            Some(HistoryEvent::ProbeStarted { .. }) => self.is_past_load = true,
            Some(HistoryEvent::RunExited { code: 0 }) if !self.is_past_load => {
                self.last_load_successes.insert(observed.host, observed.at);
            }
            _ => {}
        }
    }
}

impl Check for CommandSucceeds {
    hears!(KernelEvent, ClientEvent, ProgramEvent, HistoryEvent, ServiceEvent);
    compares!(|check| check.read_backs.values().filter(|it| it.ended.is_some()).count() as u64);
    stored_violation_kind!(|check| check.kind);

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        self.availability.observe(observed);
        self.masking.observe(observed, view);
        self.observe_starts(observed);
        self.is_reading_back |= starts_phase(observed, Phase::ReadBack);
        if !self.is_reading_back {
            self.observe_load(observed);
            return Ok(());
        }
        if let Some(ClientEvent::Invoked { kind: "run", key, .. }) = observed.get() {
            let command = key.chars().take(QUOTED_CHARS_MAX).collect();
            let read_back = ReadBack { command, ..ReadBack::default() };
            self.read_backs.insert(observed.host, read_back);
        }
        let read_back = self.read_backs.get_mut(&observed.host);
        let Some(read_back) = read_back.filter(|it| it.ended.is_none()) else { return Ok(()) };
        match observed.get() {
            Some(ProgramEvent::Ended { code }) => {
                read_back.reason = format!("with exit code {code}")
            }
            Some(ProgramEvent::Stuck { why }) => read_back.reason = format!("because {why}"),
            Some(ProgramEvent::Printed { text }) => {
                read_back.last_line = text.chars().take(QUOTED_CHARS_MAX).collect();
            }
            _ => {}
        }
        match observed.get() {
            Some(HistoryEvent::RunStarted { .. }) => read_back.has_read = false,
            Some(
                HistoryEvent::Completed { request, kind: JepsenEventType::Ok, .. }
                | HistoryEvent::Reported { request, kind: JepsenEventType::Ok, .. },
            ) => read_back.has_read |= request.is_read(),
            _ => {}
        }
        if let Some(ClientEvent::Returned { end, .. }) = observed.get() {
            read_back.ended = Some((observed.at, *end));
        }
        Ok(())
    }

    fn conclude(&mut self, view: &CheckView<'_>) -> Conclusion {
        let Some((finding, kind)) = self.failure(view).or(self.masked_failure.clone()) else {
            self.kind = None;
            return Conclusion::Holds;
        };
        self.kind = Some(kind);
        Conclusion::Violated(finding)
    }

    fn needed_control_run(&self, _: &CheckView<'_>) -> Option<ControlRun> {
        if !self.unstartable.is_empty() {
            return Some(ControlRun::WithoutFaults);
        }
        // Without printed operations, it is not known what a new client has overwritten.
        let may_have_lost =
            self.last_load_successes.values().any(|at| *at < self.masking.last_risk_at);
        let is_open = self.kind.is_none() && !self.prints_operations;
        (is_open && may_have_lost && self.masking.is_possible())
            .then_some(ControlRun::WithoutNewClients)
    }

    fn control_result(&self, view: &CheckView<'_>) -> Option<ControlResult> {
        Some(Box::new(Control {
            failure: self.failure(view),
            unstartable: self.unstartable.clone(),
        }))
    }

    fn apply_control_result(&mut self, run: ControlRun, result: ControlResult) {
        let Ok(control) = result.downcast::<Control>() else { return };
        if run == ControlRun::WithoutFaults {
            self.excused = &self.unstartable & &control.unstartable;
        } else if let Some(mut failure) = control.failure {
            failure.0.text.push_str(MASKED_REMARK);
            self.masked_failure = Some(failure);
        }
    }

    fn evidence(&self, view: &CheckView<'_>) -> CheckEvidence {
        let Some(host) = self.excused.first() else { return CheckEvidence::default() };
        let ReadBack { command, reason, last_line, .. } = &self.read_backs[host];
        let text = format!(
            "nothing was read back: even without faults, a second start of `{command}` fails on {} \
             {reason} before it contacts any server; make it restartable
{last_line}",
            view.host_name(*host)
        );
        CheckEvidence::default().with_test_mistake(TestMistakeKind::NoReadBack, text.trim_end())
    }

    fn reads_back(&self) -> bool {
        true
    }
}
