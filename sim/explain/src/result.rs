//! The result of one seed as it is stored and printed: the output of `run --format json`, and a
//! line of a sweep's `results.jsonl`. Fields that an earlier version did not store are read as
//! empty.

use std::collections::BTreeMap;

use host::simulated::computation::COMPUTATION_WORK;
use record::death::{Death, DeathCause};
use record::evidence::{
    FirstFailure, NoteKind, RunNote, TestMistake, ViolationKind, ViolationOperation,
};
use record::site::ReachedSite;
use record::violation_kind::PROGRAM_EXIT_KIND;
use runner::aimed_run::AimedRun;
use runner::external_programs::FileAccesses;
use seed::history::idle::LoadActivity;
use seed::outcome::{
    Excuse, FailureClass, FaultTally, IneffectiveFault, Outcome, SymptomResult, Verdict, Violation,
};
use serde::{Deserialize, Serialize};

use crate::root_cause::ExaminedRun;

/// The result of one seed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SeedResult {
    /// The scenario's name.
    pub scenario: String,
    /// The seed.
    pub seed: u64,
    /// The verdict.
    pub verdict: Verdict,
    /// The class of failure, if the seed failed.
    pub class: Option<FailureClass>,
    /// The violated invariants. The first determines the class.
    pub violations: Vec<Violation>,
    /// The run's digest; empty if the seed could not be run.
    pub digest: String,
    /// Virtual time at the end, in nanoseconds.
    pub virtual_ns: u64,
    /// The number of events hashed into the digest.
    pub events: u64,
    /// The number of task polls.
    pub polls: u64,
    /// Every metric by name.
    pub measures: BTreeMap<String, f64>,
    /// The unit of every metric.
    pub units: BTreeMap<String, String>,
    /// How often each `sometimes` check was reached.
    pub sometimes: Vec<SometimesCount>,
    /// Statistics for each kind of fault.
    pub faults: Vec<FaultTally>,
    /// The scenario's symptoms, and whether each was seen.
    pub shown: Vec<SymptomResult>,
    /// The result of the scenario's fix with the same seed, if that was also run.
    pub cure: Option<Box<SeedResult>>,
    /// Further details, present only if the seed ran.
    #[serde(flatten)]
    pub details: Option<SeedDetails>,
    /// Whether a second run gave the same result; `None` without a second run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub again: Option<RerunComparison>,
    /// The pairs of node state and fault that occurred, if coverage was requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub coverage: Option<Vec<(String, String)>>,
    /// The branches that were run from this seed, if branching was requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub branches: Option<Vec<BranchResult>>,
    /// Totals over the seed's branches.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub branched: Option<BranchTotals>,
    /// The branch whose failure is this seed's verdict.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub branch: Option<String>,
    /// The seed and the aimed faults of this run of a search, whose number is then in `seed`.
    #[serde(rename = "replay_seed", skip_serializing_if = "Option::is_none")]
    pub aimed: Option<AimedRun>,
    /// The text of the run's costs file, on its way from a worker to the sweep. It is not stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub measured_costs: Option<String>,
    /// The files that its programs have used, unless its worker has already reported them. They are
    /// stored apart from the results.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub files_read: FileAccesses,
    /// The cause of its failure, if the sweep has asked for it. It is not stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub examined: Option<ExaminedRun>,
}

/// The evidence and bookkeeping of a seed that ran.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SeedDetails {
    /// Planned faults that had no effect.
    #[serde(default)]
    pub idle: Vec<IneffectiveFault>,
    /// The number of invariants that could have failed the run.
    #[serde(default)]
    pub watched: u64,
    /// Deviations that checks tolerated because of faults.
    #[serde(default)]
    pub excused: Vec<Excuse>,
    /// Kinds of work for which the profile charged CPU time.
    #[serde(default)]
    pub charged: Vec<String>,
    /// Counts of what the checks examined, such as acknowledged writes.
    #[serde(default)]
    pub checked: Vec<CheckedItemCount>,
    /// Checks that compared nothing.
    #[serde(default)]
    pub not_exercised: Vec<String>,
    /// The number of items that each check compared, for the checks that count them.
    #[serde(default)]
    pub compared: BTreeMap<String, u64>,
    /// Whether the run went through all of its phases.
    #[serde(default)]
    pub complete: bool,
    /// The kind of the first violation, if its check has one.
    pub kind: Option<ViolationKind>,
    /// How a process died, if that decides the verdict.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub death: Option<Death>,
    /// What went wrong before the first violation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_failure: Option<FirstFailure>,
    /// The reasons why parts of the run could not be checked conclusively.
    #[serde(default)]
    pub undecided: Vec<String>,
    /// A mistake in the test, as opposed to a bug in the system under test.
    pub mistake: Option<TestMistake>,
    /// The client operations that show the first violation.
    #[serde(default)]
    pub operations: Vec<ViolationOperation>,
    /// The hosts' notes. They may depend on the real machine, so two runs of a seed may differ here.
    #[serde(default)]
    pub notes: Vec<SeedNote>,
    /// How much of the load was idle, if any client invoked an operation.
    #[serde(default)]
    pub activity: Option<LoadActivity>,
    /// The number of syscalls that programs made.
    #[serde(default)]
    pub syscalls: u64,
    /// The sites that the nodes reached, if the run recorded them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sites: Option<Vec<ReachedSite>>,
}

/// A [`RunNote`] as it is stored and printed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeedNote {
    /// What the note is about, as [`NoteKind::as_str`] names it.
    pub kind: String,
    /// The virtual time at which the note was first made.
    pub at_ns: u64,
    /// The host that first made it.
    pub host: String,
    /// A sentence. Any further lines are preformatted.
    pub text: String,
}

impl SeedNote {
    fn of(note: &RunNote) -> SeedNote {
        SeedNote {
            kind: note.kind.as_str().to_string(),
            at_ns: note.at_ns,
            host: note.host.clone(),
            text: note.text.clone(),
        }
    }
}

/// Returns the notes that a run reports. Hints and refusals only explain a run that did not pass.
pub fn reported_notes(outcome: &Outcome) -> Vec<&RunNote> {
    let evidence = &outcome.evidence;
    let is_reported = |note: &&RunNote| {
        outcome.failed() || !matches!(note.kind, NoteKind::Hint | NoteKind::Refusal)
    };
    evidence.notes.iter().filter(is_reported).collect()
}

/// How often a `sometimes` check was reached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SometimesCount {
    /// The name of the check.
    pub name: String,
    /// The number of times that it was reached.
    pub count: u64,
}

/// A count of items that the checks examined, such as 120 "writes acknowledged".
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckedItemCount {
    /// The number of items.
    pub count: u64,
    /// A description of the items.
    pub what: String,
}

/// How a seed's second run compared with its first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RerunComparison {
    /// The results are equal.
    Same,
    /// The results differ, so the seed is `flaky`.
    Differs,
}

/// One branch of a seed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BranchResult {
    /// The branch, in the format of `--branch`.
    pub branch: String,
    /// The branch's verdict.
    pub verdict: Verdict,
    /// The branch's digest.
    pub digest: String,
}

/// Totals over all branches of a seed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BranchTotals {
    /// Statistics for each kind of fault.
    pub faults: Vec<FaultTally>,
    /// How often each `sometimes` check was reached.
    pub sometimes: Vec<SometimesCount>,
}

impl SeedResult {
    /// The result of a run.
    pub fn of(run: &Outcome) -> SeedResult {
        let evidence = &run.evidence;
        let metrics = || run.measures.iter();
        let sometimes =
            |(name, count): &(String, u64)| SometimesCount { name: name.clone(), count: *count };
        let counts = evidence.checked_counts.iter();
        let details = SeedDetails {
            idle: run
                .idle
                .iter()
                .map(|ineffective| IneffectiveFault { fired: None, ..ineffective.clone() })
                .collect(),
            watched: run.watched,
            excused: run.excused.clone(),
            charged: run.charged.iter().map(ToString::to_string).collect(),
            checked: counts
                .map(|c| CheckedItemCount { count: c.count, what: c.what.to_string() })
                .collect(),
            not_exercised: evidence.unexercised_checks.clone(),
            compared: evidence.compared_by_check.clone(),
            complete: evidence.is_complete,
            // The time is not stored, and a result must equal its stored form.
            kind: (evidence.violation_kind.as_ref())
                .map(|kind| ViolationKind::new(&kind.code).at(&kind.place)),
            death: evidence.death.clone().map(|mut death| {
                death.frames.clear();
                death
            }),
            first_failure: evidence.first_failure.clone(),
            undecided: run.undecided.clone(),
            mistake: evidence.test_mistake.clone(),
            operations: evidence.violation_operations.clone(),
            notes: reported_notes(run).into_iter().map(SeedNote::of).collect(),
            activity: run.activity,
            syscalls: run.syscalls,
            sites: run.sites.clone(),
        };
        SeedResult {
            class: run.class,
            violations: run.violations.clone(),
            digest: run.digest.clone(),
            virtual_ns: run.virtual_ns,
            events: run.events,
            polls: run.polls,
            measures: metrics().map(|m| (m.name.to_string(), m.number())).collect(),
            units: metrics().map(|m| (m.name.to_string(), m.unit.as_str().to_string())).collect(),
            sometimes: run.sometimes.iter().map(sometimes).collect(),
            faults: run.faults.clone(),
            shown: run.shown.clone(),
            details: Some(details),
            ..SeedResult::empty(&run.scenario, run.seed, run.verdict)
        }
    }

    /// The result of a seed that could not be run, for the reason `why`.
    pub fn not_run(
        scenario: &str,
        seed: u64,
        verdict: Verdict,
        class: Option<FailureClass>,
        why: &str,
    ) -> SeedResult {
        let violation = Violation {
            check: "kernel".to_string(),
            at_ns: 0,
            hosts: Vec::new(),
            text: why.to_string(),
        };
        SeedResult {
            class,
            violations: vec![violation],
            ..SeedResult::empty(scenario, seed, verdict)
        }
    }

    pub fn empty(scenario: &str, seed: u64, verdict: Verdict) -> SeedResult {
        SeedResult {
            scenario: scenario.to_string(),
            seed,
            verdict,
            class: None,
            violations: Vec::new(),
            digest: String::new(),
            virtual_ns: 0,
            events: 0,
            polls: 0,
            measures: BTreeMap::new(),
            units: BTreeMap::new(),
            sometimes: Vec::new(),
            faults: Vec::new(),
            shown: Vec::new(),
            cure: None,
            details: None,
            again: None,
            coverage: None,
            branches: None,
            branched: None,
            branch: None,
            aimed: None,
            measured_costs: None,
            files_read: Vec::new(),
            examined: None,
        }
    }

    /// Parses a stored line or a worker's response.
    pub fn parse(line: &str) -> Result<SeedResult, serde_json::Error> {
        let mut result: SeedResult = serde_json::from_str(line)?;
        if !result.has_run() {
            // All fields of `SeedDetails` have defaults, so it deserialises even when they are
            // absent.
            result.details = None;
        }
        Ok(result)
    }

    /// Whether the simulator ran the seed and produced a verdict.
    pub fn has_run(&self) -> bool {
        !self.digest.is_empty()
    }

    /// Whether the seed's worker died or timed out. Such a result depends on the machine and on the
    /// worker's limits, not only on the seed.
    pub fn killed_its_worker(&self) -> bool {
        use FailureClass::{Died, Memory, Time};
        !self.has_run() && matches!(self.class, Some(Died | Memory | Time))
    }

    /// The exit code of this seed alone.
    pub fn exit_code(&self) -> i32 {
        self.verdict.exit_code(self.class)
    }

    /// The texts of the notes of one kind.
    pub fn notes(&self, kind: NoteKind) -> impl Iterator<Item = &str> {
        let notes = self.details.iter().flat_map(|details| &details.notes);
        notes.filter(move |note| note.kind == kind.as_str()).map(|note| &*note.text)
    }

    /// Whether the result depends on measured costs, besides its seed.
    pub fn has_charged_computation(&self) -> bool {
        self.details.iter().flat_map(|it| &it.charged).any(|kind| kind == COMPUTATION_WORK)
    }

    /// The part of the result that the seed determines.
    pub fn without_notes(&self) -> SeedResult {
        let mut result = SeedResult { measured_costs: None, ..self.clone() };
        result.details.iter_mut().for_each(|details| details.notes.clear());
        result
    }

    /// How a process died, if that decides the verdict. A result from before that field has only
    /// the cause, in its kind: the place of an exit starts with a status such as `139/SIGSEGV`.
    pub fn death(&self) -> Option<Death> {
        let details = self.details.as_ref().filter(|_| self.class == Some(FailureClass::Panic))?;
        details.death.clone().or_else(|| {
            let ViolationKind { code, place, .. } = details.kind.as_ref()?;
            let status = place.split(' ').next()?;
            Some(Death::of(match (code.as_str(), status.split_once('/')) {
                (PROGRAM_EXIT_KIND, Some((_, signal))) => {
                    DeathCause::Signal { signal: signal.into(), is_crash: false }
                }
                (PROGRAM_EXIT_KIND, None) => DeathCause::Exit { code: status.parse().ok()? },
                ("error", _) => DeathCause::Error,
                _ => DeathCause::Panic,
            }))
        })
    }

    /// Whether the seed has checks, none of which compared anything.
    pub fn has_compared_nothing(&self) -> bool {
        self.details.as_ref().is_some_and(|details| {
            details.watched > 0
                && details.not_exercised.len() as u64 == details.watched
                && details.compared.values().all(|count| *count == 0)
        })
    }

    /// The mistake in the test that the seed found, if any.
    pub fn test_mistake(&self) -> Option<&TestMistake> {
        self.details.as_ref()?.mistake.as_ref()
    }
}
