//! A service that works gets more than one request right. Without faults, no operation may end with an
//! error, and after them no more may fail than without.
//!
//! The run itself only raises a suspicion, because its load is short and ends with the faults. Replays
//! decide: in each, new clients run the load again, and `sample` counts what fails. So a run of a healthy
//! service costs nothing more, and no further write can repair what a fault has damaged.

mod sample;
mod suspicion;

use std::collections::BTreeMap;

use events::{HistoryEvent, ReplyEvent};
use generic_checks::common::entry::{define_liveness_check, make_without_argument};
use generic_checks::common::operation_log::{Ending, FinishedOperation, OperationLog};
use host::NoteKind;
use host::human::format_seconds;
use host::unit::nanos;
use record::event::{ClientEvent, KernelEvent, Phase};
use record::evidence::{CheckEvidence, RunNote, ViolationKind};
use sample::Sample;
use seed::Time;
use seed::check::{Check, CheckSettings, CheckView, Conclusion, Finding, ObservedEvent};
use seed::control::{ControlResult, ControlRun, RenewedLoad};
use seed::registry::CheckDefinition;
use seed::service::{ProbeStage, ServiceEvent};
use suspicion::{ErrorsAfterStart, QuietPeriod};
use util::Invalid;

pub const CHECK_DEFINITION: CheckDefinition = define_liveness_check(
    "without faults no operation ends with a server error, a malformed reply or a dropped request, \
     and no test command fails; after the faults, no more operations fail than without",
    make_without_argument::<ServiceHealthy>,
);

/// A service gets at least this long to become healthy again, as for circuit breakers and DNS caches.
const RECOVERY_NS_MIN: Time = 120_000_000_000;

/// The share of requests that may cross a correct server's close of their connection.
const CHANCE_SHARE: f64 = 0.01;

/// What the evidence so far amounts to.
enum Judgement {
    Healthy,
    Needs(RenewedLoad),
    Suspicious(String),
    Degraded(Finding, ViolationKind),
}

#[derive(Default)]
struct ServiceHealthy {
    allowed_share: f64,
    settle_ns: Time,
    ignores_recovery: bool,
    log: OperationLog,
    /// False before the load, in the inspection and in the final command, which are retried until
    /// they succeed.
    is_judging: bool,
    is_after_final_fault: bool,
    runs_commands: bool,
    /// Whether `service_recovers` fails the run, which says more than a share of errors.
    is_service_down: bool,
    operation_count: u64,
    before_faults: QuietPeriod,
    after_heal: QuietPeriod,
    after_final_fault: QuietPeriod,
    errors_after_start: ErrorsAfterStart,
    /// A write that was never answered although there was no fault.
    lost_request: Option<(Finding, Time)>,
    /// In a control run, the operations of its renewed load.
    renewed: Option<Vec<FinishedOperation>>,
    samples: BTreeMap<RenewedLoad, Sample>,
    /// False if another check has failed the run first.
    has_concluded: bool,
}

fn cause_of(operation: Option<&FinishedOperation>) -> String {
    operation
        .filter(|it| !it.cause.is_empty())
        .map_or(String::new(), |it| format!(": {}", it.cause))
}

impl ServiceHealthy {
    fn record(&mut self, operation: FinishedOperation, view: &CheckView<'_>) {
        if let Some(renewed) = &mut self.renewed {
            return renewed.push(operation);
        }
        self.operation_count += 1;
        let faults = view.fault_periods();
        // The end of the load kills the clients, which may hold locks, so it is a fault too.
        let is_undisturbed = faults.is_empty() && view.phase_times().load_ended.is_none();
        self.errors_after_start.record(&operation, is_undisturbed);
        let period = match faults {
            _ if self.is_after_final_fault => &mut self.after_final_fault,
            [] => &mut self.before_faults,
            _ => &mut self.after_heal,
        };
        period.record(&operation, faults);
    }

    fn baseline_load(&self) -> RenewedLoad {
        RenewedLoad { stage: ProbeStage::AfterHeal, has_faults: false, idle_ns: self.settle_ns }
    }

    fn errors_without_faults(suspect: &FinishedOperation, detail: &str) -> Judgement {
        let text = format!(
            "requests fail without any fault{detail}. `check.error_share` allows a share of errors"
        );
        let kind = ViolationKind::new("without_faults").timed_out_at(suspect.ended_ns);
        Judgement::Degraded(Finding::on_host(suspect.host, text), kind)
    }

    /// Looks for errors in the replay without faults.
    fn judge_baseline(&self, suspect: &FinishedOperation) -> Judgement {
        let Some(baseline) = self.samples.get(&self.baseline_load()) else {
            return Judgement::Needs(self.baseline_load());
        };
        let tolerated = self.allowed_share.max(CHANCE_SHARE);
        let limits = [(Ending::Error, self.allowed_share), (Ending::Closed, tolerated)];
        if let Some((least, _)) =
            limits.into_iter().find(|(least, share)| baseline.exceeds(*least, *share))
        {
            let detail = format!(
                "{}; in a replay that gave the servers {} to start, {} ended with an error",
                cause_of(baseline.example(least)),
                format_seconds(self.settle_ns),
                baseline.describe(least)
            );
            return Self::errors_without_faults(suspect, &detail);
        }
        if !baseline.exceeds(Ending::TimedOut, self.allowed_share)
            || baseline.count(Ending::TimedOut) == baseline.count(Ending::Closed)
        {
            return Judgement::Healthy;
        }
        Judgement::Suspicious(format!(
            "requests time out without any fault; in a replay, {} did{}. Either the server drops them, \
             or the client's timeout is too short",
            baseline.describe(Ending::TimedOut),
            cause_of(baseline.example(Ending::TimedOut))
        ))
    }

    /// Compares a load right after the faults, and one much later, with the replay without faults.
    fn judge_recovery(
        &self,
        stage: ProbeStage,
        suspect: &FinishedOperation,
        view: &CheckView<'_>,
    ) -> Judgement {
        let soon = RenewedLoad { stage, has_faults: true, idle_ns: 0 };
        let late = RenewedLoad { idle_ns: self.settle_ns.max(RECOVERY_NS_MIN), ..soon };
        let Some(soon) = self.samples.get(&soon) else { return Judgement::Needs(soon) };
        if soon.count(Ending::Declined) == 0 {
            return Judgement::Healthy;
        }
        let without_faults = self.judge_baseline(suspect);
        let baseline = match self.samples.get(&self.baseline_load()) {
            Some(baseline) if !matches!(without_faults, Judgement::Degraded(..)) => baseline,
            _ => return without_faults,
        };
        let is_worse = |sample: &Sample, least| {
            sample.is_worse_than(baseline, least) && sample.exceeds(least, self.allowed_share)
        };
        let endings = [Ending::TimedOut, Ending::Declined];
        if self.ignores_recovery || !endings.iter().any(|least| is_worse(soon, *least)) {
            return without_faults;
        }
        let Some(sample) = self.samples.get(&late) else { return Judgement::Needs(late) };
        let when = if stage == ProbeStage::AfterHeal {
            "all faults were healed"
        } else {
            "the final fault"
        };
        let idle = format_seconds(late.idle_ns);
        let Some(least) = endings.into_iter().find(|least| is_worse(sample, *least)) else {
            return Judgement::Suspicious(format!(
                "requests keep failing for some time after {when}; in a replay with new clients, {} did{}. \
                 After {idle} without load, it was {}, which could be chance",
                soon.describe(Ending::Declined),
                cause_of(soon.example(Ending::Declined)),
                sample.describe(Ending::Declined)
            ));
        };
        let text = format!(
            "requests keep failing after {when}{}; in a replay with new clients {idle} later, {} failed, \
             against {} without faults",
            cause_of(sample.example(least)),
            sample.describe(least),
            baseline.describe(least)
        );
        // After a failover, a user's client may ask the old leader first every time.
        let contacted = (0..view.node_count()).filter(|host| view.was_contacted_by_client(*host));
        let may_be_redirected = self.runs_commands && contacted.count() > 1;
        if least == Ending::Declined && may_be_redirected {
            return Judgement::Suspicious(text + ". These may be refusals of a former leader");
        }
        let code = if stage == ProbeStage::AfterHeal { "after_heal" } else { "after_final_fault" };
        Judgement::Degraded(
            Finding::on_host(suspect.host, text),
            ViolationKind::new(code).timed_out_at(suspect.ended_ns),
        )
    }

    fn judge(&self, view: &CheckView<'_>) -> Judgement {
        if self.is_service_down {
            return Judgement::Healthy;
        }
        if let Some((finding, at_ns)) =
            self.lost_request.clone().filter(|_| self.allowed_share == 0.0)
        {
            return Judgement::Degraded(
                finding,
                ViolationKind::new("without_faults").timed_out_at(at_ns),
            );
        }
        if let Some(error) = self.errors_after_start.certain().filter(|_| self.allowed_share == 0.0)
        {
            return Self::errors_without_faults(error, &cause_of(Some(error)));
        }
        // A run that has ended early has failed for a better reason.
        if view.phase_times().load_ended.is_none() {
            return Judgement::Healthy;
        }
        let early = self.before_faults.suspect.as_ref().filter(|it| it.ending > Ending::Declined);
        let stages = [
            (ProbeStage::AfterHeal, &self.after_heal),
            (ProbeStage::AfterReadBack, &self.after_final_fault),
        ];
        let recoveries = stages.into_iter().filter_map(|(stage, period)| {
            Some(self.judge_recovery(stage, period.suspect_against(&self.before_faults)?, view))
        });
        let mut result = Judgement::Healthy;
        for judgement in early.map(|it| self.judge_baseline(it)).into_iter().chain(recoveries) {
            match judgement {
                Judgement::Healthy => {}
                Judgement::Suspicious(_) => result = judgement,
                _ => return judgement,
            }
        }
        result
    }
}

impl Check for ServiceHealthy {
    hears!(KernelEvent, ClientEvent, HistoryEvent, ReplyEvent, ServiceEvent);

    fn configure(&mut self, settings: &CheckSettings) -> Result<(), Invalid> {
        self.allowed_share = f64::from(settings.error_share_ppm) / 1e6;
        self.settle_ns = nanos(settings.settle);
        self.ignores_recovery = settings.service_recovers == Some(false);
        Ok(())
    }

    fn watches_health(&self) -> bool {
        true
    }

    fn compared(&self, _: &CheckView<'_>) -> Option<u64> {
        Some(if self.log.has_history() { self.operation_count } else { 0 })
    }

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        match observed.get() {
            Some(KernelEvent::Phase(Phase::Load | Phase::NewClients)) => self.is_judging = true,
            Some(KernelEvent::Phase(Phase::Inspection | Phase::FinalCommand)) => {
                self.is_judging = false
            }
            Some(KernelEvent::Phase(Phase::FinalFault)) => self.is_after_final_fault = true,
            Some(KernelEvent::Phase(Phase::RenewedLoad)) => self.renewed = Some(Vec::new()),
            _ => {}
        }
        self.is_service_down |= observed.get().is_some_and(ServiceEvent::is_certain_outage);
        self.runs_commands |=
            matches!(observed.get(), Some(ClientEvent::Invoked { kind: "run", .. }));
        if let Some(ServiceEvent::StayedBlocked { request, waited_ns, .. }) = observed.get()
            && view.fault_periods().is_empty()
            && self.log.has_open_write(observed.host)
        {
            let text = format!(
                "{request} has had no reply for {}, without any fault",
                format_seconds(*waited_ns)
            );
            self.lost_request.get_or_insert((Finding::on_host(observed.host, text), observed.at));
        }
        // Other clients cannot run their load twice.
        if let Some(operation) =
            self.log.observe(observed).filter(|_| self.is_judging && self.log.has_history())
        {
            self.record(operation, view);
        }
        Ok(())
    }

    fn conclude(&mut self, view: &CheckView<'_>) -> Conclusion {
        self.has_concluded = true;
        match self.judge(view) {
            Judgement::Degraded(finding, _) => Conclusion::Violated(finding),
            _ => Conclusion::Holds,
        }
    }

    fn violation_kind(&self, view: &CheckView<'_>) -> Option<ViolationKind> {
        if let Judgement::Degraded(_, kind) = self.judge(view) { Some(kind) } else { None }
    }

    fn needed_control_run(&self, view: &CheckView<'_>) -> Option<ControlRun> {
        if let Judgement::Needs(load) = self.judge(view) {
            Some(ControlRun::WithRenewedLoad(load))
        } else {
            None
        }
    }

    fn control_result(&self, _: &CheckView<'_>) -> Option<ControlResult> {
        Some(Box::new(Sample::of(self.renewed.as_deref()?)))
    }

    fn apply_control_result(&mut self, run: ControlRun, result: ControlResult) {
        if let (ControlRun::WithRenewedLoad(load), Ok(sample)) = (run, result.downcast()) {
            self.samples.insert(load, *sample);
        }
    }

    fn evidence(&self, view: &CheckView<'_>) -> CheckEvidence {
        let mut evidence = CheckEvidence::default();
        if !self.log.has_history() && !view.runs_programs() {
            return evidence.with_vacuity_reason(
                "`service_healthy` checked nothing: it needs the workload `program` or `wire_put`; for \
                 other clients use `requests_succeed` and `check.bounds`",
            );
        }
        let text = match self.judge(view) {
            Judgement::Suspicious(text) => text,
            Judgement::Needs(_) if self.has_concluded => {
                "requests fail between successes while no fault is active; the replay that would tell \
                 whether that lasts has ended early"
                    .into()
            }
            _ => return evidence,
        };
        evidence.notes.push(RunNote::new(NoteKind::Warning, view.now(), view.host_name(0), text));
        evidence
    }
}
