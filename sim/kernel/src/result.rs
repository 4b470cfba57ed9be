//! The result of one seed as it is stored and printed: what `run --format json` shows, and a line of a
//! sweep's `results.jsonl`. Fields that an earlier version did not store are empty when they are read.

use std::collections::BTreeMap;

use seed::evidence::{Mistake, Operation};
use seed::outcome::{Class, Examined, Excuse, FaultTally, Idle, SymptomSeen, Verdict, Violation};
use serde::{Deserialize, Serialize};

/// The result of one seed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SeedResult {
    /// The scenario's name.
    pub scenario: String,
    /// The seed.
    pub seed: u64,
    /// The verdict.
    pub verdict: Verdict,
    /// The kind of failure, if it is one.
    pub class: Option<Class>,
    /// Violated invariants; the first decides the class.
    pub violations: Vec<Violation>,
    /// The run's digest; empty if the seed could not be run.
    pub digest: String,
    /// Virtual time at the end, in nanoseconds.
    pub virtual_ns: u64,
    /// Entries in the digest.
    pub events: u64,
    /// Polls of tasks.
    pub polls: u64,
    /// Every metric by name.
    pub measures: BTreeMap<String, f64>,
    /// The unit of every metric.
    pub units: BTreeMap<String, String>,
    /// How often each `sometimes` check was reached.
    pub sometimes: Vec<Sometimes>,
    /// What each kind of fault did.
    pub faults: Vec<FaultTally>,
    /// The scenario's symptoms, and whether each was seen.
    pub shown: Vec<SymptomSeen>,
    /// The result of the scenario's cure under the same seed, if that was run too.
    pub cure: Option<Box<SeedResult>>,
    /// What only a seed that ran has.
    #[serde(flatten)]
    pub details: Option<Details>,
    /// Whether a second run gave the same result; `None` without a second run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub again: Option<Rerun>,
    /// Pairs of node state and fault that occurred, if coverage was asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub coverage: Option<Vec<(String, String)>>,
    /// The branches that were run from this seed, if branching was asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub branches: Option<Vec<BranchResult>>,
    /// Sums over those branches.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub branched: Option<BranchTotals>,
    /// The branch whose failure is this seed's verdict.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub branch: Option<String>,
}

/// The evidence and bookkeeping of a seed that ran.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Details {
    /// Lines of the plan that had no effect.
    #[serde(default)]
    pub idle: Vec<Idle>,
    /// How many invariants could have failed the run.
    #[serde(default)]
    pub watched: u64,
    /// Deviations that checks tolerated because of faults.
    #[serde(default)]
    pub excused: Vec<Excuse>,
    /// Kinds of work for which the profile charged CPU time.
    #[serde(default)]
    pub charged: Vec<String>,
    /// How much was checked.
    #[serde(default)]
    pub checked: Vec<Checked>,
    /// Checks that saw no event of their subject.
    #[serde(default)]
    pub not_exercised: Vec<String>,
    /// What could not be decided, and why.
    #[serde(default)]
    pub undecided: Vec<String>,
    /// A mistake in the test, as opposed to a bug in the system under test.
    pub mistake: Option<Mistake>,
    /// The client operations that show the first violation.
    #[serde(default)]
    pub operations: Vec<Operation>,
}

/// How often a `sometimes` check was reached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Sometimes {
    /// The check.
    pub name: String,
    /// How often.
    pub count: u64,
}

/// One number of the evidence, such as 120 "writes acknowledged".
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Checked {
    /// How many.
    pub count: u64,
    /// Of what.
    pub what: String,
}

/// How a seed's second run compared with its first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Rerun {
    /// The results are equal.
    Same,
    /// They differ, so the seed is `flaky`.
    Differs,
}

/// One branch of a seed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BranchResult {
    /// The branch, as `--branch` takes it.
    pub branch: String,
    /// Its verdict.
    pub verdict: Verdict,
    /// Its digest.
    pub digest: String,
}

/// Sums over all branches of a seed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BranchTotals {
    /// What each kind of fault did.
    pub faults: Vec<FaultTally>,
    /// How often each `sometimes` check was reached.
    pub sometimes: Vec<Sometimes>,
}

impl SeedResult {
    /// The result of a run.
    pub fn of(run: &Examined) -> SeedResult {
        let outcome = &run.outcome;
        let evidence = &run.evidence;
        let metrics = || outcome.measures.iter();
        let sometimes =
            |(name, count): &(String, u64)| Sometimes { name: name.clone(), count: *count };
        let counts = evidence.counts.iter();
        let details = Details {
            idle: outcome.idle.iter().map(|idle| Idle { fired: None, ..idle.clone() }).collect(),
            watched: outcome.watched,
            excused: outcome.excused.clone(),
            charged: outcome.charged.iter().map(ToString::to_string).collect(),
            checked: counts.map(|c| Checked { count: c.count, what: c.what.to_string() }).collect(),
            not_exercised: evidence.not_exercised.clone(),
            undecided: outcome.undecided.clone(),
            mistake: evidence.mistake.clone(),
            operations: evidence.operations.clone(),
        };
        SeedResult {
            class: outcome.class,
            violations: outcome.violations.clone(),
            digest: outcome.digest.clone(),
            virtual_ns: outcome.virtual_ns,
            events: outcome.events,
            polls: outcome.polls,
            measures: metrics().map(|m| (m.name.to_string(), m.number())).collect(),
            units: metrics().map(|m| (m.name.to_string(), m.unit.word().to_string())).collect(),
            sometimes: outcome.sometimes.iter().map(sometimes).collect(),
            faults: outcome.faults.clone(),
            shown: outcome.shown.clone(),
            details: Some(details),
            ..SeedResult::empty(&outcome.scenario, outcome.seed, outcome.verdict)
        }
    }

    /// The result of a seed that could not be run, for the reason `why`.
    pub(crate) fn not_run(
        scenario: &str,
        seed: u64,
        verdict: Verdict,
        class: Option<Class>,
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

    pub(crate) fn empty(scenario: &str, seed: u64, verdict: Verdict) -> SeedResult {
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
        }
    }

    /// Parses a stored line or a worker's answer.
    pub fn parse(line: &str) -> Result<SeedResult, serde_json::Error> {
        let mut result: SeedResult = serde_json::from_str(line)?;
        if !result.ran() {
            // All of its fields have defaults, so they parse even where there are none.
            result.details = None;
        }
        Ok(result)
    }

    /// Whether the simulator ran the seed to a verdict of its own.
    pub fn ran(&self) -> bool {
        !self.digest.is_empty()
    }

    /// The exit code of this seed alone.
    pub fn exit_code(&self) -> i32 {
        self.verdict.exit_code(self.class)
    }

    /// The mistake in the test that the seed found, if any.
    pub fn mistake(&self) -> Option<&Mistake> {
        self.details.as_ref()?.mistake.as_ref()
    }
}
