//! Checks the results that the scripts and the clients of a test return.

use std::any::TypeId;

use seed::check::{
    Check, CheckView, Conclusion, EventFilter, Finding, ObservedEvent, PropertyKind,
};
use seed::evidence::{CheckEvidence, ViolationKind};
use seed::registry::CheckDefinition;

pub(super) const CHECK: CheckDefinition = CheckDefinition {
    word: "returns_ok",
    about: "each script returns `Ok`, and so does each client after all hosts have restarted",
    claim: PropertyKind::Always,
    make: |_| Ok(Box::<ReturnsOk>::default()),
};

host::events! {
    /// The results that must be `Ok`.
    pub enum TestEvent: "test" {
        /// A script has returned `Ok`.
        ScriptPassed = "script_passed" => Story, "finishes its script";
        /// A script has returned an error, or its time is up.
        ScriptFailed = "script_failed" {
            /// The error.
            why: String,
        } => Story, "fails its script: {why}";
        /// A client has returned `Ok` after the final fault.
        ReadBack = "client_passed" => Detail, "has read back";
        /// A client's last attempt after the final fault has failed.
        ReadBackFailed = "client_failed" {
            /// The error.
            why: String,
        } => Story, "gives up: {why}";
    }
}

#[derive(Default)]
struct ReturnsOk {
    script_count: u64,
    result_count: u64,
    read_back_failure: Option<Finding>,
}

impl Check for ReturnsOk {
    fn hears(&self) -> EventFilter {
        EventFilter::Only(const { &[TypeId::of::<TestEvent>()] })
    }

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        self.result_count += 1;
        match observed.get() {
            Some(TestEvent::ScriptPassed) => self.script_count += 1,
            Some(TestEvent::ScriptFailed { why }) => {
                return Err(Finding::on_host(observed.host, format!("the script failed: {why}")));
            }
            Some(TestEvent::ReadBackFailed { why }) => {
                let text = format!("a client keeps failing after all hosts have restarted: {why}");
                self.read_back_failure.get_or_insert(Finding::on_host(observed.host, text));
            }
            _ => {}
        }
        Ok(())
    }

    /// A failed read-back is reported only now, after any data loss that has caused it.
    fn conclude(&mut self, _: &CheckView<'_>) -> Conclusion {
        self.read_back_failure.clone().map_or(Conclusion::Holds, Conclusion::Violated)
    }

    fn violation_kind(&self, _: &CheckView<'_>) -> Option<ViolationKind> {
        Some(match self.read_back_failure {
            Some(_) => ViolationKind::new("client").after_retries(),
            None => ViolationKind::new("script"),
        })
    }

    fn compared(&self, _: &CheckView<'_>) -> Option<u64> {
        Some(self.result_count)
    }

    fn evidence(&self, _: &CheckView<'_>) -> CheckEvidence {
        match self.script_count {
            0 => CheckEvidence::default(),
            count => CheckEvidence::default().with_count(count, "scripts passed"),
        }
    }
}
