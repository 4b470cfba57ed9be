//! The result of a run, from which both the human-readable and the JSON output are made.
//!
//! The JSON object has every metric, whichever columns the scenario prints. The exit code depends
//! only on the verdict and the failure class, both defined in `verdict`.

use std::sync::Arc;

use hardware::files::SurvivorsByHost;
use hardware::profile::fitted_range::Extrapolation;
use performance::critical_path::TimeBreakdown;
use performance::series::SeriesRecorder;
use record::digest::DigestEntry;
use record::evidence::CheckEvidence;
use record::site::ReachedSite;
pub use record::verdict::{
    Excuse, FailureClass, NoEffectReason, RunTraceLine, Verdict, Violation, exit,
};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::Time;
use crate::check::Measure;
use crate::history::idle::LoadActivity;
use crate::plan::{ClientOpId, FiredFault, Plan, PlannedFault};
use crate::world::WorldSnapshot;

/// Counters for one kind of fault in a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FaultTally {
    /// The name of the fault.
    pub kind: String,
    /// The number of planned faults.
    pub drawn: u64,
    /// The number of faults that fired.
    pub fired: u64,
    /// The sum of their effects: tasks killed, bytes lost, messages held, and operations and polls
    /// delayed.
    pub effects: u64,
}

/// A planned fault that had no effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IneffectiveFault {
    /// The name of the fault.
    pub kind: String,
    /// The hosts that it fired on. Empty if it did not fire.
    pub hosts: Vec<String>,
    /// The reason why it had no effect.
    pub why: NoEffectReason,
    /// The reason as a short phrase.
    pub text: String,
    /// Its index in `Outcome::fired`, if it is listed there.
    #[serde(skip)]
    pub fired: Option<usize>,
}

/// The result of evaluating one entry of `shows.symptoms`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SymptomResult {
    /// The symptom as written in the scenario.
    pub symptom: String,
    /// The measured value, formatted for display.
    pub value: String,
    /// Whether the symptom occurred.
    pub holds: bool,
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The scenario's name.
    pub scenario: String,
    /// The seed of the run.
    pub seed: u64,
    /// The overall verdict.
    pub verdict: Verdict,
    /// A run with fewer acknowledged operations than this is vacuous.
    pub min_acks: u64,
    /// The class of the failure, if the run failed.
    pub class: Option<FailureClass>,
    /// The violations in order, except that the one that determines `class` comes first.
    pub violations: Vec<Violation>,
    /// Deviations from a guarantee that were tolerated because of faults.
    pub excused: Vec<Excuse>,
    /// The reasons why the run is inconclusive.
    pub undecided: Vec<String>,
    /// A 128-bit hash of everything that happened, in hexadecimal.
    pub digest: String,
    /// The digest after every 1,024th entry.
    pub checkpoints: Vec<u128>,
    /// Samples of the thread's hash keys at the start and end of the run. They are the same in
    /// every run of a seed, unless outside state leaks in.
    pub canary: (u64, u64),
    /// Virtual time at the end.
    pub virtual_ns: Time,
    /// The virtual duration of the load phase. Studies divide counts by it to get rates.
    pub load_ns: Time,
    /// The number of digest entries.
    pub events: u64,
    /// The number of task polls.
    pub polls: u64,
    /// The fraction of virtual time spent on the polls themselves, in parts per million.
    pub poll_tax_ppm: u64,
    /// All metrics.
    pub measures: Vec<Measure>,
    /// Each `sometimes` check and the number of times it was reached.
    pub sometimes: Vec<(String, u64)>,
    /// The counters for each kind of fault.
    pub faults: Vec<FaultTally>,
    /// The planned faults that had no effect.
    pub idle: Vec<IneffectiveFault>,
    /// The number of checks that could have failed the run (`always` and `eventually`).
    pub watched: u64,
    /// Each expected symptom and whether it occurred.
    pub shown: Vec<SymptomResult>,
    /// The planned faults, as sampled before the run.
    pub drawn: Vec<PlannedFault>,
    /// The faults as they fired. A fault whose selector matched no host has an empty `hosts`.
    pub fired: Vec<FiredFault>,
    /// The operations that clients issued, in order, if the run was set to record them.
    pub asked: Vec<ClientOpId>,
    /// The kinds of work for which the profile charged CPU time.
    pub charged: Vec<&'static str>,
    /// The trace, if one was requested.
    pub trace: Vec<RunTraceLine>,
    /// The disk events that a trigger can wait for, if a full trace was requested: (the time from
    /// which a trigger's delay counts, host, event name).
    pub moments: Vec<(Time, String, &'static str)>,
    /// The time at which the `sometimes` check in `Options::explore` was first reached.
    pub reached_at: Option<Time>,
    /// The digest entries selected by `Options::window`.
    pub entries: Vec<DigestEntry>,
    /// A snapshot of the cluster at the time `Options::look_at`.
    pub sight: Option<WorldSnapshot>,
    /// The evidence for the verdict.
    pub evidence: CheckEvidence,
    /// How much of the load was idle, if any client invoked an operation.
    pub activity: Option<LoadActivity>,
    /// The sites that the nodes reached, if the run recorded them.
    pub sites: Option<Vec<ReachedSite>>,
    /// When the load phase began, or the run ended without one.
    pub load_began_ns: Time,
    /// The index of the leader when each of `fired` fired.
    pub leaders_at_faults: Vec<Option<usize>>,
    /// The number of syscalls that programs made.
    pub syscalls: u64,
    /// The time of the first power loss that dropped anything.
    pub first_lossy_power_loss_at: Option<Time>,
    /// When the first fault began, including the final fault and those of a script.
    pub first_fault_at: Option<Time>,
    /// Whether a setup step or a client gave up, whatever the other clients did.
    pub has_failed_setup: bool,
    /// Whether a workload has had no success, which the faults may explain.
    pub has_starved_workload: bool,
    /// Why workloads have tested nothing, where no fault explains that.
    pub untested_workloads: Vec<String>,
    /// How often a new client was served.
    pub served_count: u64,
    /// The result of a timing probe.
    pub service_times: ServiceTimes,
    /// What survived the final power loss.
    pub final_loss: SurvivorsByHost,
    /// How the clients' results and the hosts' resources changed during the run.
    pub series: Arc<SeriesRecorder>,
    /// Where the time went, if the run had an observer.
    pub breakdown: Option<TimeBreakdown>,
    /// The fitted constants that the run used far outside their range. Each is also a warning.
    pub extrapolations: Vec<Extrapolation>,
}

impl Outcome {
    /// Returns the exit code for this run alone.
    pub fn exit_code(&self) -> i32 {
        self.verdict.exit_code(self.class)
    }

    /// Whether a sweep counts it as a failure.
    pub fn failed(&self) -> bool {
        !matches!(self.verdict, Verdict::Pass | Verdict::Shown)
    }

    /// Returns a plan that replays the faults that fired.
    pub fn plan(&self) -> Plan {
        let scenario = Some(self.scenario.clone());
        let seed = Some(self.seed);
        Plan { exact: self.fired.clone(), scenario, seed, ..Plan::default() }
    }

    /// Whether both runs break the same rule of the same check.
    pub fn fails_like(&self, other: &Outcome) -> bool {
        let [one, other] = [self, other].map(|run| {
            let check = run.violations.first().map(|it| &it.check);
            (run.class, check, run.evidence.violation_kind.as_ref().map(|it| &it.code))
        });
        one == other
    }

    /// Looks up a metric by name.
    pub fn measure(&self, name: &str) -> Option<&Measure> {
        self.measures.iter().find(|m| m.name == name)
    }

    /// Returns the documented JSON object. `fix_outcome` is the outcome of the fixed scenario
    /// (`shows.cure`), if it was run.
    pub fn json(&self, fix_outcome: Option<&Outcome>) -> Value {
        let measures: Map<String, Value> =
            self.measures.iter().map(|m| (m.name.to_string(), json!(m.number()))).collect();
        let units: Map<String, Value> =
            self.measures.iter().map(|m| (m.name.to_string(), json!(m.unit.as_str()))).collect();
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
            "cure": fix_outcome.map(|c| c.json(None)),
        })
    }
}

/// What a run shows of the speed of its service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ServiceTimes {
    /// From the start of the load phase to its first acknowledgement.
    pub first_ack_ns: Option<Time>,
    /// With `guess_leader`: from the first fault until the guess moved.
    pub failover_ns: Option<Time>,
}
