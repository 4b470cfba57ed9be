//! The injected bugs to search for, each with the scenarios that should catch it.

use std::ops::Range;
use std::sync::Arc;

use kernel::error::Error;
use kernel::history::Trace;
use kernel::parallel::Stop;
use kernel::run::Options;
use kernel::scenario::Scenario;
use kernel::session::{Session, require_known};
use kernel::shrink::Failure;
use kernel::sweep::coverage;
use serde::Serialize;

use super::guide::Guide;
use super::range::{Catch, RangeResult, search_range};

/// The name prefix of the scenarios of the default sweep.
pub(super) const SWARM: &str = "swarm";
/// The name prefix of injected changes that are harmless. They are searched for only if named
/// explicitly.
const NEUTRAL: &str = "neutral_";

/// An injected bug, and the `swarm*` scenarios of its node.
pub(super) struct Target {
    pub name: &'static str,
    pub swarms: Vec<Arc<Scenario>>,
}

/// Bugs that are not searched for, because their node has no `swarm*` scenario.
#[derive(Clone, Serialize)]
pub(super) struct Skipped {
    pub node: &'static str,
    pub plants: Vec<&'static str>,
}

/// Pairs each named bug with the `swarm*` scenarios of its node. If `names` is empty, selects all
/// bugs except the `neutral_*` ones.
pub(super) fn select(
    session: &Session,
    names: &[String],
) -> Result<(Vec<Target>, Vec<Skipped>), Error> {
    let all = || session.registry.nodes.iter().flat_map(|n| n.plants).map(|p| p.0);
    for bug in names {
        require_known(bug, all(), "unknown injected bug")?;
    }
    let mut swarms = Vec::new();
    for name in session.library.scenario_names().iter().filter(|n| n.starts_with(SWARM)) {
        swarms.push(session.scenario(name, &[])?);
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
                !bug.starts_with(NEUTRAL)
            } else {
                names.iter().any(|w| w == bug)
            }
        };
        let selected: Vec<&str> = node.plants.iter().map(|p| p.0).filter(wanted).collect();
        if !node_swarms.is_empty() {
            targets.extend(
                selected.into_iter().map(|bug| Target { name: bug, swarms: node_swarms.clone() }),
            );
            continue;
        }
        let unsearchable: Vec<&str> = selected.into_iter().filter(|bug| !has_swarm(bug)).collect();
        if let Some(bug) = unsearchable.first()
            && !names.is_empty()
        {
            let text = format!(
                "cannot search for {bug}: node `{}` has no scenario named {SWARM}*",
                node.word
            );
            return Err(Error::usage(text));
        }
        if !unsearchable.is_empty() {
            skipped.push(Skipped { node: node.word, plants: unsearchable });
        }
    }
    if targets.is_empty() {
        return Err(Error::usage("there are no injected bugs to search for"));
    }
    Ok((targets, skipped))
}

impl Target {
    /// Returns the options for running `seed` with this bug injected.
    pub fn options(&self, seed: u64) -> Options {
        Options { plants: vec![self.name.to_string()], trace: Trace::Ops, ..Options::seed(seed) }
    }

    /// Runs `seeds` until one fails. Returns `None` if `stop` ended the search.
    pub fn search(
        &self,
        session: &Session,
        range: u64,
        seeds: Range<u64>,
        guided: bool,
        stop: Stop<'_>,
    ) -> Result<Option<RangeResult>, Error> {
        let first = seeds.start;
        let mut next_seed = seeds.start;
        let mut guide = Guide::default();
        search_range(range, seeds, stop, &mut |_| {
            let (seed, branch) =
                guide.next.take().map_or((next_seed, None), |(seed, at)| (seed, Some(at)));
            next_seed += u64::from(branch.is_none());
            let at = ((seed - first) % self.swarms.len() as u64) as usize;
            let scenario = &self.swarms[at];
            let trace = if guided { Trace::Short } else { Trace::Ops };
            let options = Options { branch, trace, ..self.options(seed) };
            let with_context = |why| {
                let bug = self.name;
                let name = &scenario.name;
                Error::run_failed(&format!("{bug}: seed {seed} of {name}"), why)
            };
            let outcome =
                kernel::run::run(scenario, session.registry, &options).map_err(with_context)?;
            if guided {
                guide.record(branch.is_none().then_some(seed), coverage::pairs(&outcome));
            }
            Ok(Failure::of(&outcome, scenario).map(|failure| Catch {
                check: failure.check,
                seed,
                scenario: at,
            }))
        })
    }
}
