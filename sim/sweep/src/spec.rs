//! The scenario and options that every seed of a sweep runs with. The sweep, its workers and a
//! later `merge` all load them from the same arguments, which are stored in the sweep's envelope.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use explain::replayer::Replayer;
use explain::result::{BranchResult, BranchTotals, SeedResult, SometimesCount};
use explain::root_cause::ExaminedRun;
use runner::branch::{self, Branch};
use runner::changes::{RunOverrides, split_setting};
use runner::costs::to_file_text;
use runner::error::Error;
use runner::hash::{inputs_hash, short_hash};
use runner::session::{Session, require_known_name};
use seed::check::PropertyKind;
use seed::costs::StoredCosts;
use seed::history::Trace;
use seed::outcome::{FaultTally, Outcome, Verdict};
use seed::run::Options;
use seed::scenario::Scenario;
use serde::{Deserialize, Serialize};
use util::shell::shell_quote;

use super::coverage;
use crate::search::AimedRun;

/// A replay that looks for a cause is given up after this time plus this multiple of the run's own.
const REPLAY_TIMEOUT_MIN: Duration = Duration::from_secs(30);
const REPLAY_TIMEOUT_FACTOR: u32 = 20;

/// A scenario, and how each of its seeds is run.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ScenarioRunSpec {
    /// A scenario's name, or a path that ends in `.toml`.
    pub scenario: String,
    /// Overrides such as settings and injected bugs.
    pub overrides: RunOverrides,
    /// A `sometimes` check and a number of branches. A seed that reaches the check is run that many
    /// more times, with different randomness from that point on. The first branch that fails
    /// determines the seed's verdict.
    pub branch_check_and_count: Option<(String, u64)>,
    /// Whether to count the states in which faults hit nodes.
    pub track_coverage: bool,
    /// Whether about half of the runs get faults that are aimed at the sites of earlier runs.
    pub search: bool,
}

impl ScenarioRunSpec {
    /// Returns a spec for the unmodified scenario.
    pub fn new(scenario: &str) -> ScenarioRunSpec {
        ScenarioRunSpec { scenario: scenario.to_string(), ..ScenarioRunSpec::default() }
    }

    /// Encodes everything except the scenario as arguments of `sweep`.
    pub fn to_arguments(&self) -> Vec<String> {
        let mut arguments = self.overrides.to_arguments();
        if let Some((check, branches)) = &self.branch_check_and_count {
            arguments.extend(
                ["--branch-at", check, "--branches", &branches.to_string()].map(str::to_string),
            );
        }
        arguments.extend(self.track_coverage.then(|| "--coverage".to_string()));
        arguments.extend(self.search.then(|| "--search".to_string()));
        arguments
    }

    /// Returns the shell-quoted arguments, each preceded by a space.
    pub(crate) fn shell_arguments(&self) -> String {
        self.to_arguments().iter().map(|argument| format!(" {}", shell_quote(argument))).collect()
    }

    /// The inverse of [`ScenarioRunSpec::to_arguments`].
    pub(crate) fn from_arguments(scenario: &str, arguments: &[String]) -> Option<ScenarioRunSpec> {
        let mut spec = ScenarioRunSpec::new(scenario);
        let overrides = &mut spec.overrides;
        let mut arguments = arguments.iter();
        while let Some(flag) = arguments.next() {
            let mut value = || arguments.next().cloned();
            match flag.as_str() {
                "--set" => overrides
                    .settings
                    .push(split_setting(&seed::plan::migrate_stored_setting(&value()?))?),
                "--plan" => overrides.plan_path = Some(value()?.into()),
                "--faults-only" => overrides.ignore_plan_settings = true,
                "--plant" => overrides.injected_bugs.push(value()?),
                "--mute" => overrides.muted_checks.push(value()?),
                // The first release stored `--weave`.
                "--interleaving" | "--weave" => overrides.interleaving = value()?.parse().ok()?,
                "--branch" => overrides.branch = Some(Branch::parse(&value()?).ok()?),
                "--branch-at" => spec.branch_check_and_count = Some((value()?, 0)),
                "--branches" => spec.branch_check_and_count.as_mut()?.1 = value()?.parse().ok()?,
                "--coverage" => spec.track_coverage = true,
                "--search" => spec.search = true,
                _ => return None,
            }
        }
        Some(spec)
    }
}

/// A request to run one seed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SeedRequest {
    /// The seed, or the number of the aimed run.
    pub seed: u64,
    pub aimed: Option<AimedRun>,
    /// Whether this is a second run, in a perturbed environment.
    pub is_rerun: bool,
    /// The text of the costs file of the first run, if that has charged computation.
    pub costs: Option<String>,
    /// Whether to look for the cause of its failure.
    pub examines: bool,
}

/// A [`ScenarioRunSpec`] whose files have been read and whose names have been validated.
pub(crate) struct LoadedRunSpec {
    pub spec: ScenarioRunSpec,
    pub scenario: Arc<Scenario>,
    options: Options,
}

impl LoadedRunSpec {
    pub fn new(session: &Session, spec: ScenarioRunSpec) -> Result<LoadedRunSpec, Error> {
        let scenario = session.load_scenario(&spec.scenario, &spec.overrides.settings)?;
        // Coverage is computed from the lines of a short trace.
        let trace = if spec.track_coverage { Trace::Short } else { Trace::Off };
        let options = session.run_options(&scenario, Some(0), &spec.overrides, trace)?;
        if let Some((check, _)) = &spec.branch_check_and_count {
            let is_sometimes = |word: &str| {
                session
                    .registry
                    .check(word)
                    .is_some_and(|known| known.claim == PropertyKind::Sometimes)
            };
            let sometimes_checks =
                scenario.checks.iter().map(|c| c.word.as_str()).filter(|w| is_sometimes(w));
            require_known_name(
                check,
                sometimes_checks,
                &format!("{} has no `sometimes` check", scenario.name),
            )?;
        }
        let options = Options { explore: spec.branch_check_and_count.clone(), ..options };
        Ok(LoadedRunSpec { spec, scenario, options })
    }

    /// Returns a hash of all inputs: the scenario's values, the plan and the options.
    pub fn inputs_hash(&self) -> String {
        let hash = inputs_hash(&self.scenario, &self.options);
        if self.spec.search { short_hash(format!("{hash} search").as_bytes()) } else { hash }
    }

    /// Runs a request in this process.
    pub(crate) fn run_request(&self, session: &Session, request: &SeedRequest) -> SeedResult {
        let SeedRequest { seed: number, aimed, costs, .. } = request;
        let (scenario, seed) = if self.spec.search || aimed.is_some() {
            AimedRun::prepare(aimed.as_ref(), &self.scenario, *number)
        } else {
            (self.scenario.clone(), *number)
        };
        let result = if scenario.charges_computation() {
            // The runs of a search share seeds. Each starts without the costs of the others, or its
            // result would depend on which of them its worker has run.
            let given = costs.as_deref().and_then(|text| StoredCosts::parse(text).ok());
            let given = given.map_or_else(|| scenario.costs_of_seed(seed), |it| it.costs);
            let scenario = Arc::new(scenario.with_costs(given));
            let result = self.run_seed(session, &scenario, seed, request);
            let text = to_file_text(&scenario, scenario.costs_of_seed(seed));
            SeedResult { measured_costs: Some(text), ..result }
        } else {
            self.run_seed(session, &scenario, seed, request)
        };
        SeedResult { seed: *number, aimed: aimed.clone(), ..result }
    }

    /// Runs a seed and its branches. A second run uses different hash keys.
    fn run_seed(
        &self,
        session: &Session,
        scenario: &Arc<Scenario>,
        seed: u64,
        request: &SeedRequest,
    ) -> SeedResult {
        let options = Options { seed, perturbed: request.is_rerun, ..self.options.clone() };
        let started_at = Instant::now();
        let recording = request.examines.then(|| Arc::new(scenario.with_sites(None)));
        let (run, branches) = match branch::explore(
            recording.as_ref().unwrap_or(scenario),
            session.registry,
            &options,
        ) {
            Ok(explored) => explored,
            Err(why) => {
                return SeedResult::not_run(
                    &self.scenario.name,
                    seed,
                    Verdict::Unknown,
                    None,
                    &why.to_string(),
                );
            }
        };
        let mut result = SeedResult::of(&run);
        if request.examines && run.class.is_some() {
            let timeout = REPLAY_TIMEOUT_MIN + REPLAY_TIMEOUT_FACTOR * started_at.elapsed();
            let replayer = Replayer::new(session.registry, &|| false, timeout);
            result.examined = ExaminedRun::of(&replayer, scenario, &options, &run).ok();
        }
        if self.spec.track_coverage {
            result.coverage = Some(coverage::state_fault_pairs(&run).into_keys().collect());
        }
        if self.spec.branch_check_and_count.is_some() {
            record_branch_results(&mut result, &branches);
        }
        result
    }
}

/// Records the branches in a seed's result. The first branch that failed determines the seed's
/// verdict.
fn record_branch_results(result: &mut SeedResult, branches: &[(Branch, Outcome)]) {
    let to_result = |(branch, run): &(Branch, Outcome)| BranchResult {
        branch: branch.to_string(),
        verdict: run.verdict,
        digest: run.digest.clone(),
    };
    result.branches = Some(branches.iter().map(to_result).collect());
    result.branched = (!branches.is_empty()).then(|| sum_over_seed_branches(branches));
    let failed = branches.iter().filter(|(_, run)| run.failed());
    let Some((branch, run)) = failed.min_by_key(|(_, run)| run.class.is_none()) else {
        return;
    };
    result.branch = Some(branch.to_string());
    result.verdict = run.verdict;
    result.class = run.class;
    result.violations = run.violations.clone();
    let details = result.details.get_or_insert_default();
    details.undecided = run.undecided.clone();
    details.mistake = run.evidence.test_mistake.clone();
    details.operations = run.evidence.violation_operations.clone();
}

fn sum_over_seed_branches(branches: &[(Branch, Outcome)]) -> BranchTotals {
    let mut faults: BTreeMap<&str, FaultTally> = BTreeMap::new();
    let mut sometimes: BTreeMap<&str, u64> = BTreeMap::new();
    for (_, run) in branches {
        for fault in &run.faults {
            let zero = || FaultTally { kind: fault.kind.clone(), drawn: 0, fired: 0, effects: 0 };
            let sum = faults.entry(&fault.kind).or_insert_with(zero);
            sum.drawn += fault.drawn;
            sum.fired += fault.fired;
            sum.effects += fault.effects;
        }
        for (name, count) in &run.sometimes {
            *sometimes.entry(name).or_default() += count;
        }
    }
    let reached = |(name, count): (&str, u64)| SometimesCount { name: name.to_string(), count };
    BranchTotals {
        faults: faults.into_values().collect(),
        sometimes: sometimes.into_iter().map(reached).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_round_trip() {
        let spec = ScenarioRunSpec {
            scenario: "a/b.toml".to_string(),
            overrides: RunOverrides {
                settings: vec![("heartbeat".into(), "a=b c".into())],
                plan_path: Some("plan.toml".into()),
                ignore_plan_settings: true,
                injected_bugs: vec!["vote_before_fsync".into(), "--set".into()],
                muted_checks: vec!["converged".into()],
                interleaving: 3,
                branch: Some(Branch::parse("1500ms:2").unwrap()),
            },
            branch_check_and_count: Some(("leader_changed".into(), 4)),
            track_coverage: true,
            search: true,
        };
        assert_eq!(ScenarioRunSpec::from_arguments("a/b.toml", &spec.to_arguments()), Some(spec));
        let parse = |words: &[&str]| {
            ScenarioRunSpec::from_arguments(
                "s",
                &words.iter().map(ToString::to_string).collect::<Vec<_>>(),
            )
        };
        assert_eq!(parse(&["--weave", "7"]).unwrap().overrides.interleaving, 7);
        assert_eq!(parse(&["--set", "atlas.forgets=1"]), parse(&["--set", "tolerates.forgets=1"]));
        assert_eq!([parse(&["--plant"]), parse(&["--unknown"])], [None, None]);
    }
}
