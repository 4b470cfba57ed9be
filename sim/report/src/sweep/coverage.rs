//! The coverage of a sweep, for people.

use std::collections::BTreeMap;

use kernel::sweep::coverage::Coverage;

use crate::table::{row, table};
use crate::text::grouped;

/// The rarest pairs that are named.
const RARE: usize = 5;

/// For people: how pairs grow, what each fault met, and the rarest.
pub fn render(coverage: &Coverage) -> String {
    if coverage.seeds == 0 {
        return String::new();
    }
    let now = (coverage.seeds, coverage.pairs.len());
    let growth = coverage.growth.iter().filter(|step| **step != now).chain([&now]);
    let step = |(seeds, pairs): &(u64, usize)| format!("{pairs} in {}", grouped(*seeds));
    let growth = growth.map(step).collect::<Vec<_>>().join(", ");
    let once = coverage.pairs.values().filter(|(seeds, _)| *seeds == 1).count();
    let mut text = format!(
        "  coverage   pairs of state and fault: {growth} seeds; {once} in one seed only\n    \
             seeds of a thousand in which a fault met a role, and in how many states it met nodes\n"
    );
    let roles = ["leader", "follower", "candidate", "standing still", "down"];
    let mut faults: BTreeMap<&str, usize> = BTreeMap::new();
    coverage.pairs.keys().for_each(|(_, fault)| *faults.entry(fault).or_default() += 1);
    let mut rows = vec![[row([""]), row(roles), row(["states"])].concat()];
    for (fault, states) in faults {
        let met = |role: &str| match coverage.pairs.get(&(role.to_string(), fault.to_string())) {
            Some((seeds, _)) => format!("{:.1}", *seeds as f64 * 1000.0 / coverage.seeds as f64),
            None => "-".to_string(),
        };
        rows.push([row([fault]), roles.map(met).to_vec(), vec![states.to_string()]].concat());
    }
    text.push_str(&table(rows, 4, Some(1)));
    let mut rare: Vec<_> = coverage.pairs.iter().collect();
    rare.sort_by_key(|(_, (seeds, first))| (*seeds, std::cmp::Reverse(*first)));
    for ((state, fault), (_, first)) in rare.into_iter().take(RARE) {
        text.push_str(&format!("    rare: {fault} on {state} (seed {first})\n"));
    }
    text
}
