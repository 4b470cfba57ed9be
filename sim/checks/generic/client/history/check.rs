//! The check of a history. `acked_durable`, `linearizable`, `read_fresh` and `consistent` all use it
//! for the clients of unmodified programs, each with its own [`RequiredGuarantee`].
//!
//! It may ask for control runs. Two show the initial state. A third, without the new clients that
//! test recovery, is judged too if they may have masked a loss, or made the history inconclusive.

use events::HistoryEvent;
use record::event::{ClientEvent, KernelEvent};
use record::evidence::CheckEvidence;
use seed::check::{Check, CheckSettings, CheckView, Conclusion, Finding, ObservedEvent};
use seed::control::{ControlResult, ControlRun};
use seed::service::ServiceEvent;
use util::Invalid;

use super::initial::InitialState;
use super::level::RequiredGuarantee;
use super::record::ClientHistory;
use super::verdict::HistoryVerdict;
use crate::common::masking::{MASKED_REMARK, Masking};

pub(crate) struct HistoryCheck {
    pub(super) own: HistoryVerdict,
    pub(super) masking: Masking,
    initial_state: InitialState,
    without_new_clients: Option<HistoryVerdict>,
    /// Whether the run's own history leaves it open whether there is a violation.
    is_inconclusive: bool,
}

impl HistoryCheck {
    pub fn new(required_level: RequiredGuarantee) -> HistoryCheck {
        HistoryCheck {
            own: HistoryVerdict::new(required_level),
            masking: Masking::default(),
            initial_state: InitialState::default(),
            without_new_clients: None,
            is_inconclusive: false,
        }
    }

    pub(super) fn history(&self) -> &ClientHistory {
        &self.own.history
    }

    /// Checks the run's own history, and that of the run without new clients if it is known.
    pub(super) fn check_histories(
        &mut self,
        host_name: &dyn Fn(usize) -> String,
        is_overdue: bool,
    ) -> Conclusion {
        let check = |verdict: &mut HistoryVerdict| {
            verdict.kind = None;
            verdict.history.set_initial_state(&self.initial_state);
            verdict.check_history(host_name, is_overdue)
        };
        let own = check(&mut self.own);
        self.is_inconclusive =
            matches!(own, Conclusion::Undecided(_)) || self.own.evidence.test_mistake.is_some();
        let Some(other) = &mut self.without_new_clients else { return own };
        let mut conclusion = check(other);
        match &mut conclusion {
            Conclusion::Violated(finding) => finding.text.push_str(MASKED_REMARK),
            _ if self.is_inconclusive => {}
            _ => return own,
        }
        self.own.evidence = other.evidence.clone();
        self.own.compared_count = other.compared_count;
        self.own.kind = other.kind.clone();
        conclusion
    }

    pub(super) fn next_control_run(&self) -> Option<ControlRun> {
        let verdicts = [&self.own].into_iter().chain(&self.without_new_clients);
        for history in verdicts.filter(|it| it.is_doubtful).map(|it| &it.history) {
            match (&self.initial_state.without_load, &self.initial_state.without_faults) {
                (None, _) if history.may_have_initial_state() => {
                    return Some(ControlRun::WithoutLoad);
                }
                (Some(reads), None) if history.has_key_missing_from(reads) => {
                    return Some(ControlRun::WithoutFaults);
                }
                _ => {}
            }
        }
        let is_open = self.without_new_clients.is_none() && self.own.kind.is_none();
        let may_be_masked = || {
            self.masking.final_fault_at.is_some_and(|at| self.history().is_final_fault_late(at))
                || self.history().has_overwritten_unread_write(self.masking.last_risk_at)
        };
        (is_open && self.masking.is_possible() && (self.is_inconclusive || may_be_masked()))
            .then_some(ControlRun::WithoutNewClients)
    }
}

impl Check for HistoryCheck {
    hears!(KernelEvent, ClientEvent, HistoryEvent, ServiceEvent);
    compares!(|check| check.own.compared_count);
    stored_violation_kind!(|check| check.own.kind);

    fn configure(&mut self, settings: &CheckSettings) -> Result<(), Invalid> {
        self.own.configure(settings)
    }

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        self.masking.observe(observed, view);
        self.own.observe(observed);
        Ok(())
    }

    fn conclude(&mut self, view: &CheckView<'_>) -> Conclusion {
        self.check_histories(&|host| view.host_name(host).to_string(), view.is_recovery_overdue())
    }

    fn needed_control_run(&self, _: &CheckView<'_>) -> Option<ControlRun> {
        self.next_control_run()
    }

    fn control_result(&self, _: &CheckView<'_>) -> Option<ControlResult> {
        Some(Box::new(self.own.clone()))
    }

    fn apply_control_result(&mut self, control: ControlRun, result: ControlResult) {
        let Ok(other) = result.downcast::<HistoryVerdict>() else { return };
        let reads = || Some(other.history.initial_reads());
        match control {
            ControlRun::WithoutLoad => self.initial_state.without_load = reads(),
            ControlRun::WithoutFaults => self.initial_state.without_faults = reads(),
            ControlRun::WithoutNewClients => self.without_new_clients = Some(*other),
            ControlRun::WithFirstStart(_)
            | ControlRun::WithFirstStartWithoutFaults(_)
            | ControlRun::WithRenewedLoad(_) => {
                unreachable!("this check never asks for those runs")
            }
        }
    }

    fn evidence(&self, view: &CheckView<'_>) -> CheckEvidence {
        self.own.evidence(view)
    }
}
