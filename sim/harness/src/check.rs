//! Checks the results that the scripts and the clients of a test return.

use std::any::TypeId;

use events::HistoryEvent;
use host::human::format_seconds;
use record::evidence::{CheckEvidence, NoteKind, RunNote, ViolationKind};
use seed::check::{
    Check, CheckSettings, CheckView, Conclusion, EventFilter, Finding, ObservedEvent, PropertyKind,
};
use seed::registry::CheckDefinition;
use seed::service::ServiceEvent;
use util::Invalid;

use crate::unwritten_keys::UnwrittenKeys;
use crate::weak_history::HistoryShape;

pub(crate) const CHECK: CheckDefinition = CheckDefinition {
    word: "returns_ok",
    about: "scripts return `Ok`; clients are answered without faults, and return `Ok` at the end; \
            keys without a write keep their values",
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
    /// The numbers of scripts and clients that have returned `Ok`.
    script_count: u64,
    client_count: u64,
    result_count: u64,
    history: HistoryShape,
    /// `None` if reads may be stale.
    unwritten_keys: Option<UnwrittenKeys>,
    failure: Option<(Finding, ViolationKind)>,
}

impl Check for ReturnsOk {
    fn hears(&self) -> EventFilter {
        EventFilter::Only(
            const {
                &[
                    TypeId::of::<TestEvent>(),
                    TypeId::of::<ServiceEvent>(),
                    TypeId::of::<HistoryEvent>(),
                ]
            },
        )
    }

    fn configure(&mut self, settings: &CheckSettings) -> Result<(), Invalid> {
        let is_strict = !settings.allows_stale_reads
            && settings.consistency.as_deref().is_none_or(|level| level == "linearizable");
        self.unwritten_keys = is_strict.then(UnwrittenKeys::default);
        Ok(())
    }

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        if let Some(ServiceEvent::StayedBlocked { request, waited_ns, .. }) = observed.get()
            && !view.faults_had_effect()
        {
            let waited = format_seconds(*waited_ns);
            let text = format!("{request} has had no answer for {waited}, without any fault");
            let kind = ViolationKind::new("unanswered").timed_out_at(observed.at);
            self.failure.get_or_insert((Finding::on_host(observed.host, text), kind));
        }
        if let Some(HistoryEvent::Invoked { request, .. }) = observed.get() {
            self.history.add(request);
        }
        if let Some(keys) = &mut self.unwritten_keys {
            keys.observe(observed, view.phase_times().load_began.is_none());
        }
        self.result_count += u64::from(observed.get::<TestEvent>().is_some());
        match observed.get() {
            Some(TestEvent::ScriptPassed) => self.script_count += 1,
            Some(TestEvent::ScriptFailed { why }) => {
                // The violation must not take the kind of an earlier failure.
                self.failure = None;
                return Err(Finding::on_host(observed.host, format!("the script failed: {why}")));
            }
            Some(TestEvent::ReadBackFailed { why }) => {
                let text = format!("a client keeps failing after all hosts have restarted: {why}");
                let kind = ViolationKind::new("client").after_retries();
                self.failure.get_or_insert((Finding::on_host(observed.host, text), kind));
            }
            Some(TestEvent::ReadBack) => self.client_count += 1,
            None => {}
        }
        Ok(())
    }

    /// A client's failure is reported only now, after any data loss that has caused it.
    fn conclude(&mut self, _: &CheckView<'_>) -> Conclusion {
        if let Some(finding) = self.unwritten_keys.as_ref().and_then(UnwrittenKeys::violation) {
            self.failure = Some((finding, ViolationKind::new("unwritten_key")));
        }
        self.failure.clone().map_or(Conclusion::Holds, |(finding, _)| Conclusion::Violated(finding))
    }

    fn violation_kind(&self, _: &CheckView<'_>) -> Option<ViolationKind> {
        Some(self.failure.clone().map_or_else(|| ViolationKind::new("script"), |(_, kind)| kind))
    }

    fn compared(&self, _: &CheckView<'_>) -> Option<u64> {
        Some(self.result_count)
    }

    fn evidence(&self, _: &CheckView<'_>) -> CheckEvidence {
        let mut evidence = CheckEvidence::default();
        if self.script_count > 0 {
            evidence = evidence.with_count(self.script_count, "scripts passed");
        }
        let warning = self.history.warning(self.client_count > 0);
        let warning = warning.filter(|_| self.script_count + self.client_count > 0);
        evidence.notes.extend(warning.map(|text| RunNote::new(NoteKind::Warning, 0, "", text)));
        evidence
    }
}
