//! Replays a failing seed without any fault. If it still fails, no fault can explain anything.

use std::sync::Arc;

use runner::parallel::run_until;
use runner::session::Session;
use seed::outcome::Outcome;
use seed::run::Options;
use seed::scenario::Scenario;

use super::with_only_faults;
use crate::result::SeedResult;

/// Returns `None` if `stop` ended the replay, if it could not run, or if a script injects its own faults.
pub fn replay_without_faults(
    session: &Session,
    scenario: &Scenario,
    options: &Options,
    stop: &dyn Fn() -> bool,
) -> Option<Outcome> {
    let scenario = Arc::new(scenario.without_closing_faults());
    let options = with_only_faults(options, Vec::new());
    let replay = run_until(&scenario, session.registry, &options, stop).ok()??;
    replay.first_fault_at.is_none().then_some(replay)
}

/// Whether `replay` fails as `original` does, or begins to fail on the same host.
pub fn is_same_failure(original: &SeedResult, replay: &SeedResult) -> bool {
    let rule = |run: &SeedResult| {
        let kind = run.details.as_ref().and_then(|details| details.kind.clone());
        (run.class, run.violations.first().map(|it| it.check.clone()), kind)
    };
    // On another node, the failure may have a cause that the original lacks.
    let is_same_rule = rule(original) == rule(replay) && subject(original) == subject(replay);
    let looping = first_failed_host(original);
    let is_looping_again = looping.is_some()
        && looping == first_failed_host(replay).or_else(|| crash_looping_host(replay));
    replay.class.is_some() && (is_same_rule || is_looping_again)
}

fn first_failed_host(run: &SeedResult) -> Option<&str> {
    run.details.as_ref()?.first_failure.as_ref()?.host.as_deref()
}

fn crash_looping_host(run: &SeedResult) -> Option<&str> {
    run.details.as_ref()?.kind.as_ref().filter(|kind| kind.code == "crash_loop").and(subject(run))
}

/// The node that has died, or else the first that the violation blames.
pub(super) fn subject(run: &SeedResult) -> Option<&str> {
    let blamed = run.violations.first()?.blamed_hosts();
    let dead = run.details.as_ref()?.death.as_ref().map(|death| death.host.as_str());
    dead.into_iter().chain(blamed).find(|host| host.starts_with('n'))
}
