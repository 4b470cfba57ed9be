//! What a run came to: one object, the same for people and for machines.
//! The JSON object holds every measure, whatever columns a scenario prints. The exit code is a function of
//! verdict and class, which are closed lists (`verdict`).

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::Time;
use crate::check::Measure;
use crate::digest::Entry;
use crate::evidence::Evidence;
use crate::plan::{Drawn, Fired, Op, Plan};
pub use crate::verdict::{Class, Excuse, Line, Verdict, Violation, Why, exit};
use crate::world::Sight;

/// What became of one kind of fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FaultTally {
    /// Its word.
    pub kind: String,
    /// Lines drawn.
    pub drawn: u64,
    /// Lines that acted.
    pub fired: u64,
    /// What they did: tasks ended, bytes lost, frames held, operations and polls delayed.
    pub effects: u64,
}

/// A line of the plan that did nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Idle {
    /// The fault's word.
    pub kind: String,
    /// On whom it acted; nobody if it did not.
    pub hosts: Vec<String>,
    /// Why.
    pub why: Why,
    /// The same in a few words.
    pub text: String,
    /// Its place among the lines that acted.
    #[serde(skip)]
    pub fired: Option<usize>,
}

/// Whether a symptom was there.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SymptomSeen {
    /// As the scenario writes it.
    pub symptom: String,
    /// What was measured.
    pub value: String,
    /// Whether it holds.
    pub holds: bool,
}

/// What a run came to.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The scenario's name.
    pub scenario: String,
    /// The seed.
    pub seed: u64,
    /// The verdict.
    pub verdict: Verdict,
    /// With fewer acknowledged operations it would be vacuous.
    pub min_acks: u64,
    /// The kind of failure, if it is one.
    pub class: Option<Class>,
    /// Violated claims in order, but that one first which decides the class.
    pub violations: Vec<Violation>,
    /// What is not as promised and was let pass because of faults.
    pub excused: Vec<Excuse>,
    /// What could not be decided, and why.
    pub undecided: Vec<String>,
    /// 128 bits over everything that happened, in hexadecimal.
    pub digest: String,
    /// The digest after every 1,024th entry.
    pub checkpoints: Vec<u128>,
    /// Hash-order canaries at the seed's start and end; equal for one seed unless state leaks in.
    pub canary: (u64, u64),
    /// Virtual time at the end.
    pub virtual_ns: Time,
    /// Virtual time under load; what a study divides counts by.
    pub load_ns: Time,
    /// Digest entries.
    pub events: u64,
    /// Polls of tasks.
    pub polls: u64,
    /// Share of virtual time that polls themselves took, in parts per million.
    pub poll_tax_ppm: u64,
    /// Everything measured.
    pub measures: Vec<Measure>,
    /// `sometimes` checks and how often they were reached.
    pub sometimes: Vec<(String, u64)>,
    /// Kinds of faults and what became of them.
    pub faults: Vec<FaultTally>,
    /// Lines of the plan that did nothing.
    pub idle: Vec<Idle>,
    /// Claims that were watched: those over which the run could have failed.
    pub watched: u64,
    /// Symptoms and whether they were there.
    pub shown: Vec<SymptomSeen>,
    /// Lines of the plan as drawn.
    pub drawn: Vec<Drawn>,
    /// Lines of the plan as they acted; those that found nobody name no hosts.
    pub fired: Vec<Fired>,
    /// Operations that clients asked for, in order, if the run was to write them down.
    pub asked: Vec<Op>,
    /// Kinds of work that the profile charged.
    pub charged: Vec<&'static str>,
    /// The trace, if one was asked for.
    pub trace: Vec<Line>,
    /// Moments on disks that a trigger can wait for, if the whole trace was asked for: from when a delay
    /// after it counts, the host, the word.
    pub moments: Vec<(Time, String, &'static str)>,
    /// When the `sometimes` that was asked for was first reached.
    pub reached_at: Option<Time>,
    /// The digest's entries that were asked for.
    pub entries: Vec<Entry>,
    /// How things stood at the instant that was asked for.
    pub sight: Option<Sight>,
}

impl Outcome {
    /// The exit code of this run alone.
    pub fn exit_code(&self) -> i32 {
        self.verdict.exit_code(self.class)
    }

    /// Whether a sweep counts it as a failure.
    pub fn failed(&self) -> bool {
        !matches!(self.verdict, Verdict::Pass | Verdict::Shown)
    }

    /// The faults that fired as a plan that replays them.
    pub fn plan(&self) -> Plan {
        let scenario = Some(self.scenario.clone());
        let seed = Some(self.seed);
        Plan { exact: self.fired.clone(), scenario, seed, ..Plan::default() }
    }

    /// A measure by name.
    pub fn measure(&self, name: &str) -> Option<&Measure> {
        self.measures.iter().find(|m| m.name == name)
    }

    /// The documented JSON object; `cure` is the same of the scenario's cure.
    pub fn json(&self, cure: Option<&Outcome>) -> Value {
        let measures: Map<String, Value> =
            self.measures.iter().map(|m| (m.name.to_string(), json!(m.number()))).collect();
        let units: Map<String, Value> =
            self.measures.iter().map(|m| (m.name.to_string(), json!(m.unit.word()))).collect();
        let sometimes: Vec<Value> =
            self.sometimes.iter().map(|(n, c)| json!({"name": n, "count": c})).collect();
        json!({
            "scenario": self.scenario,
            "seed": self.seed,
            "verdict": self.verdict,
            "class": self.class,
            "violations": self.violations,
            "digest": self.digest,
            "virtual_ns": self.virtual_ns,
            "events": self.events,
            "polls": self.polls,
            "measures": measures,
            "units": units,
            "sometimes": sometimes,
            "faults": self.faults,
            "idle": self.idle,
            "watched": self.watched,
            "excused": self.excused,
            "charged": self.charged,
            "shown": self.shown,
            "cure": cure.map(|c| c.json(None)),
        })
    }
}

/// A run's outcome together with its evidence.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Examined {
    /// The verdict, violations and metrics.
    pub outcome: Outcome,
    /// What the verdict rests on.
    pub evidence: Evidence,
}
