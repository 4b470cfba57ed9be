//! Checks the assertions inside programs. A violated `always` or a reached `unreachable` fails the
//! run. The assertions that some run must satisfy are counted for the sweep.
//!
//! It is defined as a group of metrics, because those run in every scenario without being named.

use std::collections::BTreeMap;

use events::{Assertion, AssertionEvent, AssertionKind};
use generic_checks::common::entry::{define_metric_group, make_without_argument};
use record::evidence::{CheckEvidence, TestMistakeKind, ViolationKind};
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

pub const CHECK_DEFINITION: CheckDefinition = define_metric_group(
    "a run fails if a program violates an `always` or reaches an `unreachable` of an Antithesis \
     SDK; a sweep fails if no seed satisfies one of its `always`, `sometimes` or `reachable`",
    make_without_argument::<Assertions>,
);

#[derive(Default)]
struct Assertions {
    /// The kind of each assertion, and how often it was satisfied or violated, by name.
    by_name: BTreeMap<String, (AssertionKind, u64)>,
    first_invalid_line: Option<String>,
    kind: Option<ViolationKind>,
}

/// Whether the assertion only says what some run should reach, and cannot fail a run.
fn is_coverage_goal(kind: AssertionKind) -> bool {
    matches!(kind, AssertionKind::Sometimes | AssertionKind::Reachable)
}

impl Assertions {
    fn count(&mut self, assertion: &Assertion, times: u64) {
        self.by_name.entry(assertion.name()).or_insert((assertion.kind, 0)).1 += times;
    }
}

impl Check for Assertions {
    hears!(AssertionEvent);
    stored_violation_kind!(|check| check.kind);

    fn compared(&self, _: &CheckView<'_>) -> Option<u64> {
        let evaluated = self.by_name.values().filter(|(kind, _)| !is_coverage_goal(*kind));
        (!self.by_name.is_empty()).then(|| evaluated.map(|(_, count)| count).sum())
    }

    fn observes_whole_run(&self) -> bool {
        true
    }

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        let host = view.host_name(observed.host);
        match observed.get() {
            Some(AssertionEvent::Declared { assertion }) => self.count(assertion, 0),
            Some(AssertionEvent::Held { assertion }) => self.count(assertion, 1),
            Some(AssertionEvent::Violated { assertion, details }) => {
                self.count(assertion, 1);
                self.kind = Some(ViolationKind::new("violated").at(assertion.name()));
                let mut text = format!("{host} violates {}", assertion.name());
                for (label, value) in [("at", &assertion.location), ("details", details)] {
                    text.extend((!value.is_empty()).then(|| format!("; {label} {value}")));
                }
                return Err(Finding::on_host(observed.host, text));
            }
            Some(AssertionEvent::Rejected { why, line }) => {
                let text =
                    || format!("{host} wrote an assertion that cannot be checked: {why}\n{line}");
                self.first_invalid_line.get_or_insert_with(text);
            }
            _ => {}
        }
        Ok(())
    }

    fn declared_conditions(&self) -> Vec<(String, u64)> {
        use AssertionKind::{Always, Reachable, Sometimes};
        let required = self
            .by_name
            .iter()
            .filter(|(_, (kind, _))| matches!(kind, Always | Sometimes | Reachable));
        required.map(|(name, (_, count))| (name.clone(), *count)).collect()
    }

    fn evidence(&self, _: &CheckView<'_>) -> CheckEvidence {
        let mut evidence = CheckEvidence::default();
        if !self.by_name.is_empty() {
            let reached = self.by_name.values().filter(|(_, count)| *count > 0).count();
            evidence = evidence.with_count(reached as u64, "assertions reached");
        }
        for (_, count) in self.by_name.values().filter(|(kind, _)| is_coverage_goal(*kind)) {
            evidence.sometimes_count += 1;
            evidence.sometimes_met_count += u64::from(*count > 0);
        }
        match &self.first_invalid_line {
            Some(text) => evidence.with_test_mistake(TestMistakeKind::ClientOutput, text),
            None => evidence,
        }
    }
}
