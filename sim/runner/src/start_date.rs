//! Chooses the date of a scenario that sets none, so that its certificates are valid. It depends only
//! on the contents of files: the real clock and their mtimes would change a seed from day to day.

pub mod certificates;
pub mod search;

use std::cmp::Reverse;

use certificates::Validity;
use search::Found;
use seed::registry::Registry;
use seed::scenario::Scenario;
use seed::scenario::date::StartDate;

use crate::external_programs::has_external_programs;
pub(crate) use search::checkout_of;

const DAY_SECONDS: u64 = 86_400;
/// 2027-01-01, which had passed when this version was written. What expired earlier is a leftover.
const KNOWN_PAST: u64 = 1_798_761_600;
/// What becomes valid later than this is more likely a test's fixture than made today.
const FAR_FUTURE: u64 = KNOWN_PAST + 3 * 365 * DAY_SECONDS;
/// 2038-01-01. No certificate moves the date to where 32-bit times overflow.
const LATEST: u64 = 2_145_916_800;

/// Gives a scenario that has just been loaded its date.
pub fn derive(scenario: Scenario, registry: &Registry) -> Scenario {
    if scenario.effective.iter().any(|setting| setting.key == "date") {
        return scenario;
    }
    let mut found = Found::default();
    if has_external_programs(&scenario) {
        let hosts =
            scenario.node_settings().into_iter().chain(scenario.workload_settings().concat());
        hosts.for_each(|settings| found.add_program(&settings));
    } else if registry.home() != Registry::default().home() {
        // Our own nodes have no TLS, but those of a user or a `Sim` may.
        found.add_this_process();
    }
    apply(scenario, found)
}

/// Like [`derive`], for a scenario that runs commands with these `words` in the current directory.
pub fn derive_from_command(scenario: Scenario, words: &[String]) -> Scenario {
    let mut found = Found::default();
    found.add_program(&[("project".into(), ".".into()), ("run".into(), words.join(" "))].into());
    apply(scenario, found)
}

fn apply(mut scenario: Scenario, found: Found) -> Scenario {
    let chosen = choose(&found.named, &found.nearby).map(StartDate::from_unix_seconds);
    scenario.derived_date = chosen.or(scenario.derived_date);
    scenario
}

/// A time at which the most important certificate is valid, and as many of the next as can be. Those
/// that the scenario has `named` come first, and then the newest. Returns `None` if the default serves.
fn choose(named: &[Validity], nearby: &[Validity]) -> Option<u64> {
    let mut all: Vec<_> = (named.iter().map(|it| (false, it)))
        .chain(nearby.iter().map(|it| (true, it)))
        .filter(|(_, it)| it.not_after > KNOWN_PAST.max(it.not_before) && it.not_before < LATEST)
        .collect();
    all.sort_by_key(|&(is_nearby, it)| {
        (it.not_before > FAR_FUTURE, is_nearby, Reverse(it.not_before), it.not_after)
    });
    if all.first()?.1.not_before > FAR_FUTURE {
        // Of these the earliest is the most likely to be in use.
        all.sort_by_key(|&(is_nearby, it)| (is_nearby, it.not_before, it.not_after));
    } else {
        all.retain(|(_, it)| it.not_before <= FAR_FUTURE);
    }
    let narrow = |both: Validity, next: Validity| both.overlap(next).unwrap_or(both);
    let Validity { not_before, not_after } = all.into_iter().map(|(_, it)| *it).reduce(narrow)?;
    // The margin is for clocks that are behind. Certificates of the same day give the same midnight.
    let midnight = (not_before / DAY_SECONDS + 2) * DAY_SECONDS;
    // A certificate of the first day was made in a run, and exported.
    (not_before > StartDate::DEFAULT.unix_seconds() + DAY_SECONDS)
        .then(|| midnight.min(not_before.midpoint(not_after)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Valid from noon of this day after [`KNOWN_PAST`].
    fn valid(day: i64, days: u64) -> Validity {
        let not_before = KNOWN_PAST.strict_add_signed(day * DAY_SECONDS as i64 + 43_200);
        Validity { not_before, not_after: not_before + days * DAY_SECONDS }
    }

    fn day_of(named: &[Validity], nearby: &[Validity]) -> Option<f64> {
        choose(named, nearby).map(|it| (it as f64 - KNOWN_PAST as f64) / DAY_SECONDS as f64)
    }

    #[test]
    fn new_certificates_are_valid_with_a_margin() {
        assert_eq!(day_of(&[], &[valid(10, 90)]), Some(12.0));
        assert_eq!(day_of(&[], &[valid(10, 1)]), Some(11.0));
        assert_eq!(day_of(&[valid(-100, 3650)], &[valid(10, 90)]), Some(12.0));
        assert_eq!(day_of(&[], &[valid(2000, 90), valid(3000, 90)]), Some(2002.0));
    }

    #[test]
    fn other_certificates_do_not_matter() {
        let others = [valid(-900, 30), valid(-300, 30), valid(1, 2), valid(3000, 90)];
        assert_eq!(day_of(&[], &[&others[..], &[valid(10, 90)]].concat()), Some(12.0));
        assert_eq!(day_of(&[valid(10, 90)], &[valid(400, 90)]), Some(12.0));
        assert_eq!(day_of(&[], &[valid(-300, 30), valid(20_000, 90)]), None);
        assert_eq!(day_of(&[], &[valid(-900, 36_500), valid(3000, 90)]), None);
    }
}
