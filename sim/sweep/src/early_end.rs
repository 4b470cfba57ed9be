//! Ends a storm whose first seed also fails without faults. Its other runs would only repeat that failure.

use std::time::Instant;

use explain::investigation::{is_same_failure, replay_without_faults};
use explain::replayer::default_seed_timeout;
use explain::result::SeedResult;
use runner::parallel::ShouldStopFn;
use runner::result_store::LinesBySeed;
use runner::seeds::SeedSet;
use runner::session::Session;
use seed::history::Trace;
use seed::outcome::Verdict;

use super::spec::LoadedRunSpec;

/// Whether `result` is the first of `seeds`, and its failure recurs in a replay without faults.
pub(super) fn is_due(
    session: &Session,
    loaded: &LoadedRunSpec,
    seeds: &SeedSet,
    result: &SeedResult,
    stop: ShouldStopFn<'_>,
) -> bool {
    // The replay is made in this process, so it must not be one that has killed its worker.
    let is_replayable = result.verdict == Verdict::Fail && result.has_run();
    if !is_replayable || seeds.first_at_or_after(0) != Some(result.seed) {
        return false;
    }
    let LoadedRunSpec { scenario, spec, .. } = loaded;
    let options = session.run_options(scenario, Some(result.seed), &spec.overrides, Trace::Off);
    let deadline = Instant::now() + default_seed_timeout(scenario);
    let stop = &|| stop() || Instant::now() >= deadline;
    let replay = options.ok().and_then(|it| replay_without_faults(session, scenario, &it, stop));
    replay.is_some_and(|replay| is_same_failure(result, &SeedResult::of(&replay)))
}

/// Makes a failed first seed run again. Otherwise, repeating the command would resume after it.
pub(super) fn forget_failed_first_seed(seeds: &SeedSet, stored: &mut LinesBySeed) {
    let Some(first) = seeds.first_at_or_after(0) else { return };
    let result = stored.get(&first).and_then(|line| SeedResult::parse(line).ok());
    if result.is_some_and(|it| it.verdict == Verdict::Fail) {
        stored.remove(&first);
    }
}
