//! Passes the events of each client to the check that understands them.

use events::HistoryEvent;
use record::event::{ClientEvent, KernelEvent};
use record::evidence::{CheckEvidence, ViolationKind};
use seed::check::{
    Check, CheckSettings, CheckView, Conclusion, ExcusedViolations, Finding, ObservedEvent,
};
use seed::control::{ControlResult, ControlRun};
use seed::service::ServiceEvent;
use util::Invalid;

use super::check::HistoryCheck;
use super::level::RequiredGuarantee;
use crate::common::entry::reject_argument;

/// One check for two kinds of clients. Those of a Rust node report `ClientEvent`s, which go to
/// `node_check`. Those of a program report `HistoryEvent`s.
pub(crate) struct ClientKindDispatch<V> {
    node_check: V,
    history_check: HistoryCheck,
}

impl<V: Check + Default + 'static> ClientKindDispatch<V> {
    /// Creates the check, which takes no argument.
    pub fn make_check(
        argument: Option<&str>,
        level: RequiredGuarantee,
    ) -> Result<Box<dyn Check>, Invalid> {
        reject_argument(argument)?;
        Ok(Box::new(ClientKindDispatch {
            node_check: V::default(),
            history_check: HistoryCheck::new(level),
        }))
    }
}

impl<V: Check> Check for ClientKindDispatch<V> {
    hears!(KernelEvent, ClientEvent, HistoryEvent, ServiceEvent);

    fn configure(&mut self, settings: &CheckSettings) -> Result<(), Invalid> {
        self.history_check.configure(settings)
    }

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        if self.history_check.history().is_reporting_client(observed.host)
            || observed.get::<HistoryEvent>().is_some()
        {
            self.history_check.observe(observed, view)
        } else {
            self.history_check.masking.observe(observed, view);
            self.node_check.observe(observed, view)
        }
    }

    fn conclude(&mut self, view: &CheckView<'_>) -> Conclusion {
        match (self.history_check.conclude(view), self.node_check.conclude(view)) {
            (violated @ Conclusion::Violated(_), _) | (_, violated @ Conclusion::Violated(_)) => {
                violated
            }
            (Conclusion::Holds, other) | (other, _) => other,
        }
    }

    fn evidence(&self, view: &CheckView<'_>) -> CheckEvidence {
        if self.history_check.history().command_runs.is_empty() {
            return self.node_check.evidence(view);
        }
        self.history_check.evidence(view)
    }

    fn compared(&self, view: &CheckView<'_>) -> Option<u64> {
        Some(self.history_check.compared(view)? + self.node_check.compared(view)?)
    }

    fn violation_kind(&self, view: &CheckView<'_>) -> Option<ViolationKind> {
        self.history_check.violation_kind(view).or_else(|| self.node_check.violation_kind(view))
    }

    fn needed_control_run(&self, view: &CheckView<'_>) -> Option<ControlRun> {
        self.history_check.needed_control_run(view)
    }

    fn control_result(&self, view: &CheckView<'_>) -> Option<ControlResult> {
        self.history_check.control_result(view)
    }

    fn apply_control_result(&mut self, control: ControlRun, result: ControlResult) {
        self.history_check.apply_control_result(control, result);
    }

    fn reads_back(&self) -> bool {
        self.node_check.reads_back()
    }

    fn excused(&self) -> Option<ExcusedViolations> {
        self.node_check.excused()
    }
}
