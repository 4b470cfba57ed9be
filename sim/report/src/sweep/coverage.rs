//! The coverage section of a sweep's summary: which faults hit nodes in which states.

use std::collections::BTreeMap;

use sweep::coverage::StateFaultCoverage;
use sweep::search::SearchTally;

use crate::table::{render_table, table_row};
use crate::text::format_thousands;

/// How many of the rarest (state, fault) pairs are listed.
const RAREST_PAIRS_MAX: usize = 5;

/// Renders how the number of (state, fault) pairs grew, the roles that each fault hit, and the
/// rarest pairs.
pub(crate) fn render_coverage(coverage: &StateFaultCoverage, search: &SearchTally) -> String {
    if coverage.seed_count == 0 {
        return String::new();
    }
    let now = (coverage.seed_count, coverage.hits_by_pair.len());
    let growth = coverage.growth_curve.iter().filter(|step| **step != now).chain([&now]);
    let step =
        |(seeds, pairs): &(u64, usize)| format!("{pairs} after {}", format_thousands(*seeds));
    let growth = growth.map(step).collect::<Vec<_>>().join(", ");
    let once = coverage.hits_by_pair.values().filter(|(seeds, _)| *seeds == 1).count();
    let mut text = format!(
        "  coverage   (node state, fault) pairs: {growth} seeds; {once} seen in only one \
         seed\n    seeds per 1,000 in which each fault hit each role, and the number of node \
         states it hit\n"
    );
    let roles = ["leader", "follower", "candidate", "standing still", "down"];
    let mut faults: BTreeMap<&str, usize> = BTreeMap::new();
    coverage.hits_by_pair.keys().for_each(|(_, fault)| *faults.entry(fault).or_default() += 1);
    let label = |state: &str| state.replace("standing still", "paused/stalled");
    let mut rows =
        vec![[table_row([""]), roles.map(label).to_vec(), table_row(["states"])].concat()];
    for (fault, states) in faults {
        let per_thousand =
            |role: &str| match coverage.hits_by_pair.get(&(role.to_string(), fault.to_string())) {
                Some((seeds, _)) => {
                    format!("{:.1}", *seeds as f64 * 1000.0 / coverage.seed_count as f64)
                }
                None => "-".to_string(),
            };
        rows.push(
            [table_row([fault]), roles.map(per_thousand).to_vec(), vec![states.to_string()]]
                .concat(),
        );
    }
    text.push_str(&render_table(rows, 4, Some(1)));
    let mut rare: Vec<_> = coverage.hits_by_pair.iter().collect();
    rare.sort_by_key(|(_, (seeds, first))| (*seeds, std::cmp::Reverse(*first)));
    for ((state, fault), (_, first)) in rare.into_iter().take(RAREST_PAIRS_MAX) {
        text.push_str(&format!(
            "    rare: {fault} on {} (seed {})\n",
            label(state),
            search.seed_argument(*first)
        ));
    }
    text
}
