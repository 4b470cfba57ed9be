//! The coverage section of a sweep's summary: which faults hit nodes in which states.

use std::collections::BTreeMap;

use kernel::sweep::coverage::Coverage;

use crate::table::{row, table};
use crate::text::grouped;

/// How many of the rarest (state, fault) pairs are listed.
const RAREST_MAX: usize = 5;

/// Renders how the number of (state, fault) pairs grew, the roles that each fault hit, and the
/// rarest pairs.
pub fn render(coverage: &Coverage) -> String {
    if coverage.seeds == 0 {
        return String::new();
    }
    let now = (coverage.seeds, coverage.pairs.len());
    let growth = coverage.growth.iter().filter(|step| **step != now).chain([&now]);
    let step = |(seeds, pairs): &(u64, usize)| format!("{pairs} after {}", grouped(*seeds));
    let growth = growth.map(step).collect::<Vec<_>>().join(", ");
    let once = coverage.pairs.values().filter(|(seeds, _)| *seeds == 1).count();
    let mut text = format!(
        "  coverage   (node state, fault) pairs: {growth} seeds; {once} seen in only one \
         seed\n    seeds per 1,000 in which each fault hit each role, and the number of node \
         states it hit\n"
    );
    let roles = ["leader", "follower", "candidate", "standing still", "down"];
    let mut faults: BTreeMap<&str, usize> = BTreeMap::new();
    coverage.pairs.keys().for_each(|(_, fault)| *faults.entry(fault).or_default() += 1);
    let label = |state: &str| state.replace("standing still", "paused/stalled");
    let mut rows = vec![[row([""]), roles.map(label).to_vec(), row(["states"])].concat()];
    for (fault, states) in faults {
        let per_thousand = |role: &str| match coverage
            .pairs
            .get(&(role.to_string(), fault.to_string()))
        {
            Some((seeds, _)) => format!("{:.1}", *seeds as f64 * 1000.0 / coverage.seeds as f64),
            None => "-".to_string(),
        };
        rows.push(
            [row([fault]), roles.map(per_thousand).to_vec(), vec![states.to_string()]].concat(),
        );
    }
    text.push_str(&table(rows, 4, Some(1)));
    let mut rare: Vec<_> = coverage.pairs.iter().collect();
    rare.sort_by_key(|(_, (seeds, first))| (*seeds, std::cmp::Reverse(*first)));
    for ((state, fault), (_, first)) in rare.into_iter().take(RAREST_MAX) {
        text.push_str(&format!("    rare: {fault} on {} (seed {first})\n", label(state)));
    }
    text
}
