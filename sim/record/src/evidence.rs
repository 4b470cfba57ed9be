//! The evidence for a verdict: how much was checked, what could not be checked, and the operations
//! behind a violation. Each check and workload reports its part after the run, and
//! `seed::run::run_seed` merges the parts.
//!
//! Evidence is derived from events that are already in the digest, so it is not part of the digest.

use std::collections::BTreeMap;

pub use crate::violation_kind::ViolationKind;
pub use host::NoteKind;
use serde::{Deserialize, Serialize};
use util::Time;

/// What one check, or all checks of a run, examined.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct CheckEvidence {
    /// How much was checked, in the order in which it is printed.
    pub checked_counts: Vec<EvidenceCount>,
    /// Reasons why a pass would prove nothing. Any entry makes the run `vacuous`.
    pub vacuity_reasons: Vec<String>,
    /// Checks that compared nothing, for example a Raft invariant on an external program.
    pub unexercised_checks: Vec<String>,
    /// The number of items that each check compared, for the checks that count them.
    pub compared_by_check: BTreeMap<String, u64>,
    /// The number of `sometimes` checks and assertions.
    pub sometimes_count: u64,
    /// How many of them were met.
    pub sometimes_met_count: u64,
    /// The kind of the violation that decides the verdict, if its check has one.
    pub violation_kind: Option<ViolationKind>,
    /// How a process died, if that decides the verdict.
    pub death: Option<crate::death::Death>,
    /// What went wrong before the violation that decides the verdict.
    pub first_failure: Option<FirstFailure>,
    /// Whether the run went through all of its phases.
    pub is_complete: bool,
    /// A mistake in the test, as opposed to a bug in the system under test.
    pub test_mistake: Option<TestMistake>,
    /// The client operations that show the first violation, in order of invocation.
    pub violation_operations: Vec<ViolationOperation>,
    /// The clients' history as EDN. Only a run with an observer renders it.
    pub history_edn: Option<String>,
    /// The notes of the hosts and then of the checks, in the order in which they were made.
    pub notes: Vec<RunNote>,
}

/// A crash loop, a death or an outage that precedes the violation that decides the verdict.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FirstFailure {
    /// When it began, or else when the run noticed it.
    pub at_ns: Time,
    /// The host that failed, unless only clients have noticed.
    pub host: Option<String>,
    /// A sentence. Any further lines are a program's output.
    pub text: String,
}

/// An explanation that a host added to the report. See [`host::Host::note`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunNote {
    /// What the note is about.
    pub kind: NoteKind,
    /// When the note was first made.
    pub at_ns: Time,
    /// The host that first made it.
    pub host: String,
    /// A sentence. Any further lines are preformatted.
    pub text: String,
    /// What was refused, if the simulated kernel made the note.
    pub refusal: Option<host::simulated::Refusal>,
}

impl RunNote {
    /// A note that `host` made at `at_ns`.
    pub fn new(kind: NoteKind, at_ns: Time, host: &str, text: impl Into<String>) -> RunNote {
        RunNote { kind, at_ns, host: host.into(), text: text.into(), refusal: None }
    }
}

impl CheckEvidence {
    /// Adds a count. `what` is a plural noun phrase that follows the number: "writes acknowledged".
    pub fn with_count(mut self, count: u64, what: &'static str) -> CheckEvidence {
        self.checked_counts.push(EvidenceCount { count, what });
        self
    }

    /// Adds a reason why the run is vacuous.
    pub fn with_vacuity_reason(mut self, why: impl Into<String>) -> CheckEvidence {
        self.vacuity_reasons.push(why.into());
        self
    }

    /// Reports a mistake in the test.
    pub fn with_test_mistake(
        mut self,
        kind: TestMistakeKind,
        text: impl Into<String>,
    ) -> CheckEvidence {
        self.test_mistake = Some(TestMistake { kind, text: text.into() });
        self
    }

    /// When the failure happened. Checks may report it much later: a history is judged at the end.
    pub fn failed_at(&self, reported_at: Time) -> Time {
        let operations = self.violation_operations.iter();
        let last_operation = operations.map(|it| it.completed_ns.unwrap_or(it.invoked_ns)).max();
        let kind = self.violation_kind.as_ref();
        let of_kind = kind.and_then(|kind| kind.occurred_at_ns.or(kind.timed_out_at_ns));
        of_kind.or(last_operation).unwrap_or(reported_at).min(reported_at)
    }

    /// Adds another check's evidence. A count that both report appears once.
    pub fn merge(&mut self, other: CheckEvidence) {
        for count in other.checked_counts {
            if self.checked_counts.iter().all(|known| known.what != count.what) {
                self.checked_counts.push(count);
            }
        }
        for gap in other.vacuity_reasons {
            if !self.vacuity_reasons.contains(&gap) {
                self.vacuity_reasons.push(gap);
            }
        }
        let mistakes = self.test_mistake.take().into_iter().chain(other.test_mistake);
        self.test_mistake = mistakes.min_by_key(|mistake| mistake.kind);
        if self.violation_operations.is_empty() {
            self.violation_operations = other.violation_operations;
        }
        self.sometimes_count += other.sometimes_count;
        self.sometimes_met_count += other.sometimes_met_count;
        self.notes.extend(other.notes);
        self.history_edn = self.history_edn.take().or(other.history_edn);
    }
}

/// One number of a verdict's evidence.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct EvidenceCount {
    /// The number of items.
    pub count: u64,
    /// A plural noun phrase for the items, such as "writes acknowledged".
    pub what: &'static str,
}

/// A mistake in the test. It fails a sweep even if only one seed has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TestMistake {
    /// Which part of the test is wrong.
    pub kind: TestMistakeKind,
    /// What is wrong and what to do. Lines after the first quote the output of a program.
    pub text: String,
}

/// The kinds of mistakes. If a run has several, the first in this list is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TestMistakeKind {
    /// A client printed something that cannot be judged. The run is `unknown`.
    ClientOutput,
    /// No client succeeded. The seed is run again without faults, and if no client succeeds then
    /// either, the run is `vacuous` whatever else failed.
    Setup,
    /// A client did not read back what it had written. The run is `vacuous`.
    NoReadBack,
}

/// A client operation that takes part in a violation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ViolationOperation {
    /// The client's host.
    pub host: String,
    /// When the operation was invoked. If it was reported only on completion, when its command
    /// started.
    pub invoked_ns: Time,
    /// When the operation completed, if it did.
    pub completed_ns: Option<Time>,
    /// The request and its response, with the client's own keys and values.
    pub text: String,
    /// Whether this is the operation whose result cannot be explained.
    pub blamed: bool,
    /// Whether the operation ran after the final fault.
    pub is_final: bool,
}
