//! The injected bugs to search for, each with the scenarios that should catch it.

use std::ops::Range;
use std::sync::Arc;

use explain::result::SeedResult;
use explain::shrink::FailureIdentity;
use runner::error::Error;
use runner::parallel::ShouldStopFn;
use runner::session::{Session, require_known_name};
use seed::history::Trace;
use seed::run::{Hooks, Options, run_seed};
use seed::scenario::Scenario;
use serde::Serialize;
use sweep::search::{AimedRun, Planner, SiteMemory};

use super::range::{BugCatch, SeedRangeResult, run_seeds_until_caught};

/// The name prefix of the scenarios of the default sweep.
pub(super) const SWARM_SCENARIO_PREFIX: &str = "swarm";
/// The name prefix of injected changes that are harmless. They are searched for only if named
/// explicitly.
const HARMLESS_BUG_PREFIX: &str = "neutral_";

/// An injected bug, and the `swarm*` scenarios of its node.
pub(super) struct TargetBug {
    pub name: &'static str,
    pub swarm_scenarios: Vec<Arc<Scenario>>,
}

/// Bugs that are not searched for, because their node has no `swarm*` scenario.
#[derive(Clone, Serialize)]
pub(super) struct SkippedBugs {
    pub node: &'static str,
    pub plants: Vec<&'static str>,
}

/// Pairs each named bug with the `swarm*` scenarios of its node. If `names` is empty, selects all
/// bugs except the `neutral_*` ones.
pub(super) fn select_target_bugs(
    session: &Session,
    names: &[String],
) -> Result<(Vec<TargetBug>, Vec<SkippedBugs>), Error> {
    let all = || session.registry.nodes.iter().flat_map(|n| n.plants).map(|p| p.0);
    for bug in names {
        require_known_name(bug, all(), "unknown injected bug")?;
    }
    let mut swarms = Vec::new();
    for name in
        session.library.scenario_names().iter().filter(|n| n.starts_with(SWARM_SCENARIO_PREFIX))
    {
        swarms.push(session.load_scenario(name, &[])?);
    }
    // Several nodes may share a bug. It is enough that one of them has a `swarm*` scenario.
    let has_swarm = |bug: &str| {
        let mut nodes =
            session.registry.nodes.iter().filter(|n| n.plants.iter().any(|p| p.0 == bug));
        nodes.any(|n| swarms.iter().any(|s| s.cluster.node.0 == n.word))
    };
    let mut targets = Vec::new();
    let mut skipped = Vec::new();
    for node in &session.registry.nodes {
        let node_swarms: Vec<Arc<Scenario>> =
            swarms.iter().filter(|s| s.cluster.node.0 == node.word).cloned().collect();
        let wanted = |bug: &&str| {
            if names.is_empty() {
                !bug.starts_with(HARMLESS_BUG_PREFIX)
            } else {
                names.iter().any(|w| w == bug)
            }
        };
        let selected: Vec<&str> = node.plants.iter().map(|p| p.0).filter(wanted).collect();
        if !node_swarms.is_empty() {
            targets.extend(
                selected
                    .into_iter()
                    .map(|bug| TargetBug { name: bug, swarm_scenarios: node_swarms.clone() }),
            );
            continue;
        }
        let unsearchable: Vec<&str> = selected.into_iter().filter(|bug| !has_swarm(bug)).collect();
        if let Some(bug) = unsearchable.first()
            && !names.is_empty()
        {
            let text = format!(
                "cannot search for {bug}: node `{}` has no scenario named {SWARM_SCENARIO_PREFIX}*",
                node.word
            );
            return Err(Error::usage(text));
        }
        if !unsearchable.is_empty() {
            skipped.push(SkippedBugs { node: node.word, plants: unsearchable });
        }
    }
    if targets.is_empty() {
        return Err(Error::usage("there are no injected bugs to search for"));
    }
    Ok((targets, skipped))
}

impl TargetBug {
    /// Returns the options for running `seed` with this bug injected.
    pub fn run_options(&self, seed: u64) -> Options {
        Options { plants: vec![self.name.to_string()], trace: Trace::Ops, ..Options::seed(seed) }
    }

    /// Runs `seeds` until one fails. Returns `None` if `stop` ended the search.
    pub(crate) fn run_until_caught(
        &self,
        session: &Session,
        range: u64,
        seeds: Range<u64>,
        guided: bool,
        stop: ShouldStopFn<'_>,
    ) -> Result<Option<SeedRangeResult>, Error> {
        let first = seeds.start;
        let new_planner = |scenario: &Arc<Scenario>| {
            Planner::new(scenario, session.registry, SiteMemory::default())
        };
        let mut planners: Vec<Planner> = self.swarm_scenarios.iter().map(new_planner).collect();
        run_seeds_until_caught(range, seeds, stop, &mut |number| {
            let scenario_count = self.swarm_scenarios.len() as u64;
            let at = ((number - first) % scenario_count) as usize;
            let is_planned = guided && (number - first) / scenario_count % 2 == 1;
            let aimed = is_planned.then(|| planners[at].plan(number)).flatten();
            let (scenario, seed) = if guided {
                AimedRun::prepare(aimed.as_ref(), &self.swarm_scenarios[at], number)
            } else {
                (self.swarm_scenarios[at].clone(), number)
            };
            let context = format!("{}: seed {seed} of {}", self.name, scenario.name);
            let run =
                run_seed(&scenario, session.registry, &self.run_options(seed), Hooks::default())
                    .map_err(|error| Error::of_run(&context, &error))?;
            if guided {
                let mut result = SeedResult::of(&run);
                result.seed = number;
                result.aimed.clone_from(&aimed);
                planners[at].learn(&result);
            }
            Ok(FailureIdentity::of(&run, &scenario).map(|failure| BugCatch {
                failed_check: failure.check,
                seed,
                scenario_index: at,
                aimed,
            }))
        })
    }
}
