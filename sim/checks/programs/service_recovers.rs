//! After all faults are healed, and again after the read-back, every client is restarted and must
//! be served. The workloads define what that means for their clients, and how long they wait.
//!
//! A client that reports no error and no write may have nothing left to write, or may hide its
//! errors. A run without faults tells the two apart.

use events::HistoryEvent;
use host::NoteKind;
use seed::Time;
use seed::check::{Check, CheckView, Conclusion, Finding, ObservedEvent};
use seed::evidence::{CheckEvidence, RunNote, ViolationKind};
use seed::internal::format_seconds;
use seed::internal::{ControlResult, ControlRun, ServiceEvent};
use seed::registry::CheckDefinition;

use crate::common::entry::{define_liveness_check, make_without_argument};

pub const CHECK_DEFINITION: CheckDefinition = define_liveness_check(
    "after all faults are healed, and again after the read-back, a newly started client gets a \
     write acknowledged",
    make_without_argument::<ServiceRecovers>,
);

/// A new client that gave up.
struct Unserved {
    host: usize,
    at_ns: Time,
    is_after_read_back: bool,
    why: String,
    may_be_idle: bool,
}

/// The host of each new client that has nothing to do even without faults.
type IdleClients = Vec<usize>;

#[derive(Default)]
struct ServiceRecovers {
    has_probed: bool,
    is_after_read_back: bool,
    served_count: u64,
    unserved: Vec<Unserved>,
    idle_clients: IdleClients,
    /// The warnings about old clients that stayed blocked.
    blocked_clients: Vec<RunNote>,
}

impl ServiceRecovers {
    fn first_failure(&self) -> Option<&Unserved> {
        self.unserved.iter().find(|it| !self.is_idle(it))
    }

    fn is_idle(&self, client: &Unserved) -> bool {
        // If clients compete for work, others may be left without it in the control run.
        let count = self.unserved.iter().filter(|it| it.may_be_idle).count();
        client.may_be_idle
            && (self.idle_clients.contains(&client.host) || count <= self.idle_clients.len())
    }
}

impl Check for ServiceRecovers {
    hears!(HistoryEvent, ServiceEvent);
    compares!(|check| check.served_count);

    fn probes_service(&self) -> bool {
        true
    }

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        if let Some(HistoryEvent::ProbeStarted { is_after_read_back }) = observed.get() {
            self.has_probed = true;
            self.is_after_read_back = *is_after_read_back;
        }
        match observed.get() {
            Some(ServiceEvent::Served) => self.served_count += 1,
            Some(ServiceEvent::Unserved { why, may_be_idle }) => self.unserved.push(Unserved {
                host: observed.host,
                at_ns: observed.at,
                is_after_read_back: self.is_after_read_back,
                why: why.clone(),
                may_be_idle: *may_be_idle,
            }),
            Some(ServiceEvent::StayedBlocked { request, waited_ns, threads }) => {
                let client = view.host_name(observed.host);
                let text = format!(
                    "a client stays blocked although a new one is served, so it may lack a timeout; \
                     {client} has been waiting for {request} since {}{threads}",
                    format_seconds(observed.at - waited_ns)
                );
                self.blocked_clients.push(RunNote::new(
                    NoteKind::Warning,
                    observed.at,
                    client,
                    text,
                ));
            }
            _ => {}
        }
        Ok(())
    }

    fn conclude(&mut self, view: &CheckView<'_>) -> Conclusion {
        let Some(Unserved { host, is_after_read_back, why, .. }) = self.first_failure() else {
            return Conclusion::Holds;
        };
        let when = if *is_after_read_back { "the read-back" } else { "all faults were healed" };
        let client = view.host_name(*host);
        let text = format!("no service after {when}; a new client on {client} {why}");
        Conclusion::Violated(Finding::on_host(*host, text))
    }

    fn violation_kind(&self, _: &CheckView<'_>) -> Option<ViolationKind> {
        let failure = self.first_failure()?;
        let code = if failure.is_after_read_back { "after_read_back" } else { "after_heal" };
        Some(ViolationKind::new(code).timed_out_at(failure.at_ns))
    }

    fn needed_control_run(&self, _: &CheckView<'_>) -> Option<ControlRun> {
        self.unserved.iter().any(|it| it.may_be_idle).then_some(ControlRun::WithoutFaults)
    }

    fn control_result(&self, _: &CheckView<'_>) -> Option<ControlResult> {
        let idle = self.unserved.iter().filter(|it| it.may_be_idle);
        Some(Box::new(idle.map(|it| it.host).collect::<IdleClients>()))
    }

    fn apply_control_result(&mut self, _: ControlRun, result: ControlResult) {
        self.idle_clients = result.downcast_ref().cloned().unwrap_or_default();
    }

    fn evidence(&self, view: &CheckView<'_>) -> CheckEvidence {
        if !self.has_probed {
            return CheckEvidence::default().with_vacuity_reason(
                "`service_recovers` checked nothing: it needs the workload `program` or `wire_put`; \
                 for other clients use `requests_succeed`",
            );
        }
        let mut evidence =
            CheckEvidence::default().with_count(self.served_count, "new clients served");
        if self.first_failure().is_none_or(|failure| failure.is_after_read_back) {
            evidence.notes.clone_from(&self.blocked_clients);
        }
        if let Some(idle) = self.unserved.iter().find(|it| self.is_idle(it)) {
            let client = view.host_name(idle.host);
            let text = format!(
                "whether writes work again: as a new client, {client} reports no error and no \
                 acknowledged write, even without faults"
            );
            evidence.notes.push(RunNote::new(NoteKind::Unchecked, idle.at_ns, client, text));
        }
        evidence
    }
}
