//! Consistency checks on claims that need all scenarios together:
//!
//! - Each row is claimed only once.
//! - A row is `fitted` if and only if a constant of its profile lists it in `fitted_on`, and every
//!   row listed there exists.
//! - Every report and scenario that is named exists.
//! - Siblings differ only in the keys that the failure scenario lists in `varies`, so that no other
//!   setting can explain their results. A scenario that is `like` the other is exempt, because its
//!   file lists every difference.
//!
//! Not checked: whether a constant with `fitted_on = []` was in fact chosen to match a row.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::doc::Problem;
use hardware::profile::Constant;
use seed::registry::unknown_name_error;
use seed::scenario::Scenario;
use seed::scenario::sibling::{Difference, differences};

use super::{ClaimRole, ClaimRow, SimulatedQuantity};

/// Two scenarios whose results are compared, such as a failure and its fix.
pub struct ScenarioPair<'a> {
    /// The baseline: the failure scenario, or the one that `sibling_of` or `like` names.
    pub ill: &'a Arc<Scenario>,
    /// The scenario that is compared with the baseline.
    pub other: &'a Arc<Scenario>,
    /// The settings in which the two scenarios differ.
    pub differences: Vec<Difference>,
}

/// Returns all pairs of siblings, sorted by name. A scenario and its fix are siblings if either has
/// claims. A scenario is also a sibling of the one that it names in `sibling_of` or, if it has
/// claims, in `like`.
pub fn sibling_scenario_pairs(all: &[Arc<Scenario>]) -> Vec<ScenarioPair<'_>> {
    let named = |name: &str| all.iter().find(|s| s.name == name);
    let has_claims = |s: &Scenario| !s.claims.rows.is_empty() || !s.claims.varies.is_empty();
    let mut pairs = Vec::new();
    for scenario in all {
        let fix = scenario.shows.as_ref().and_then(|shows| named(shows.cure.as_deref()?));
        pairs.extend(
            fix.filter(|c| has_claims(scenario) || has_claims(c)).map(|fix| (scenario, fix)),
        );
        let like = (!scenario.claims.rows.is_empty()).then_some(&*scenario.head.like.0);
        let baseline = scenario.claims.sibling_of.as_deref().or(like).and_then(named);
        pairs.extend(baseline.map(|baseline| (baseline, scenario)));
    }
    pairs.sort_by_key(|(baseline, other)| (baseline.name.clone(), other.name.clone()));
    pairs.dedup_by_key(|(baseline, other)| (baseline.name.clone(), other.name.clone()));
    let pair = |(baseline, other): (_, _)| ScenarioPair {
        ill: baseline,
        other,
        differences: differences(baseline, other),
    };
    pairs.into_iter().map(pair).collect()
}

/// Returns all problems with the claims of these scenarios. `reports` are the names of the existing
/// reports.
pub fn audit(all: &[Arc<Scenario>], reports: &[String]) -> Vec<Problem> {
    let mut problems = Vec::new();
    check_claim_rows(all, reports, &mut problems);
    check_fitted_rows(all, &mut problems);
    let mut add_problem = |scenario: &Scenario, key: &str, text: String| {
        let place = scenario.effective.iter().find(|e| e.key == "title");
        let location = place.map_or_else(|| scenario.name.clone(), |e| e.origin.clone());
        problems.push(Problem { place: location, key: key.to_string(), text });
    };
    for scenario in all {
        if let Some(name) = &scenario.claims.sibling_of
            && let Some(why) = unknown_scenario_error(all, name)
        {
            add_problem(scenario, "sibling_of", why);
        }
    }
    // A scenario that is `like` the other already lists each difference in its file.
    let like = |a: &Scenario, b: &Scenario| a.head.like.0 == b.name;
    for ScenarioPair { ill, other, differences } in sibling_scenario_pairs(all) {
        if like(ill, other) || like(other, ill) {
            continue;
        }
        for Difference { key, here, there } in differences {
            if !ill.claims.varies.contains(&key) {
                let value = |v: &Option<String>| v.clone().unwrap_or_else(|| "unset".to_string());
                let text = format!(
                    "`{key}` is {} here but {} in the sibling `{}`; use the same value in both, \
                     or add the key to `varies`",
                    value(&here),
                    value(&there),
                    other.name
                );
                add_problem(ill, "varies", text);
            }
        }
    }
    problems
}

fn unknown_scenario_error(all: &[Arc<Scenario>], name: &str) -> Option<String> {
    let names = || all.iter().map(|s| s.name.as_str());
    names().all(|known| known != name).then(|| unknown_name_error("scenario", name, names()))
}

/// Checks that each row's name is unique, and that the report and scenarios it refers to exist.
fn check_claim_rows(all: &[Arc<Scenario>], reports: &[String], problems: &mut Vec<Problem>) {
    let mut seen: BTreeMap<String, &str> = BTreeMap::new();
    for row in all.iter().flat_map(|s| &s.claims.rows) {
        let mut add_problem = |text: String| {
            problems.push(Problem { place: row.place.clone(), key: "claim.row".into(), text });
        };
        if let Some(other) = seen.insert(row.name(), &row.place) {
            add_problem(format!("row `{}` is already claimed at {other}", row.name()));
        }
        if !reports.contains(&row.report) {
            add_problem(unknown_name_error(
                "report",
                &row.report,
                reports.iter().map(String::as_str),
            ));
        }
        let SimulatedQuantity::Order(of, _) = &row.simulated else { continue };
        for name in of.iter().filter_map(|(scenario, _)| scenario.as_deref()) {
            if let Some(why) = unknown_scenario_error(all, name) {
                add_problem(why);
            }
        }
    }
}

/// Checks that the rows with the role `fitted` are exactly those that constants list in
/// `fitted_on`.
fn check_fitted_rows(all: &[Arc<Scenario>], problems: &mut Vec<Problem>) {
    let names: Vec<String> = all.iter().flat_map(|s| &s.claims.rows).map(ClaimRow::name).collect();
    // Scenarios share profiles, so deduplicate the constants to report each problem once.
    let constants: BTreeMap<&str, &Constant> =
        all.iter().flat_map(|s| &s.profile.constants).map(|c| (c.place.as_str(), c)).collect();
    for constant in constants.values() {
        for name in constant.fitted_on.iter().filter(|name| !names.contains(name)) {
            let location = constant.place.clone();
            let key = format!("profile.{}", constant.name);
            let text =
                unknown_name_error("`fitted_on` row", name, names.iter().map(String::as_str));
            problems.push(Problem { place: location, key, text });
        }
    }
    for (scenario, row) in all.iter().flat_map(|s| s.claims.rows.iter().map(move |r| (s, r))) {
        let fitted: Vec<&Constant> = constants_fitted_to(scenario, row);
        let text = match (row.role == ClaimRole::Fitted, fitted.first()) {
            (true, None) => {
                "has the role `fitted`, but no constant of its profile lists it in `fitted_on`"
                    .into()
            }
            (false, Some(c)) => {
                format!(
                    "has the role `{}`, but the constant `{}` is fitted to it ({})",
                    row.role.keyword(),
                    c.name,
                    c.place
                )
            }
            _ => continue,
        };
        let text = format!("`{}` {text}", row.name());
        problems.push(Problem { place: row.place.clone(), key: "claim.role".into(), text });
    }
}

/// Returns the constants of the scenario's profile that list the row in `fitted_on`.
fn constants_fitted_to<'a>(scenario: &'a Scenario, row: &ClaimRow) -> Vec<&'a Constant> {
    let name = row.name();
    scenario.profile.constants.iter().filter(|c| c.fitted_on.contains(&name)).collect()
}

/// Returns the constants that a row depends on. A fitted row depends on those fitted to it, and an
/// input on none. Any other row depends on the CPU costs that its runs were charged, and on every
/// other fitted constant.
pub fn constants_affecting_claim<'a>(
    scenario: &'a Scenario,
    row: &ClaimRow,
    charged: &[String],
) -> Vec<&'a Constant> {
    match row.role {
        ClaimRole::Fitted => constants_fitted_to(scenario, row),
        ClaimRole::Input => Vec::new(),
        _ => uncertain_constants(scenario, charged),
    }
}

/// Returns the profile's CPU costs for the kinds of work in `charged`, and all of its other
/// constants that are fitted to some row.
pub fn uncertain_constants<'a>(scenario: &'a Scenario, charged: &[String]) -> Vec<&'a Constant> {
    let uses = |c: &&Constant| match c.work_kind() {
        Some(kind) => charged.iter().any(|k| k == kind),
        None => !c.fitted_on.is_empty(),
    };
    scenario.profile.constants.iter().filter(uses).collect()
}
