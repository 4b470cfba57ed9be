//! Decides whether the faults of a run hit hosts that the scenario allows. Another host may lead than in the
//! recorded run, and a correct system need not survive on its leader what is meant for a follower.

use seed::outcome::Outcome;
use seed::plan::anchors::Anchors;
use seed::plan::{FaultSpec, FiredFault, Plan, Selector};
use seed::scenario::Scenario;

/// 0 for `n1`, and so on.
pub(super) fn node_index(name: &str) -> Option<usize> {
    name.strip_prefix('n')?.parse::<usize>().ok()?.checked_sub(1)
}

/// The entry that has drawn `fault`. If it was aimed, or the scenario has changed, all those of its kind.
pub(super) fn entries_of<'a>(scenario: &'a Scenario, fault: &FiredFault) -> Vec<&'a FaultSpec> {
    let has_kind = |entry: &&FaultSpec| entry.kind == fault.kind;
    match scenario.faults.get(fault.origin.0 as usize).filter(has_kind) {
        Some(entry) => vec![entry],
        None => scenario.faults.iter().filter(has_kind).collect(),
    }
}

/// Whether `selector` allows a fault that hits the leader, or one that spares it.
fn allows(selector: &Selector, hits_leader: bool) -> bool {
    let names = |role: &str| match selector {
        Selector::Named(names) => names.iter().any(|name| name == role),
        _ => false,
    };
    if *selector == Selector::Leader || names("leader") {
        hits_leader
    } else {
        !(hits_leader && (*selector == Selector::Follower || names("follower")))
    }
}

/// Whether the scenario aims `fault` only at a role. The host of an event may have one, too.
pub(super) fn is_bound_to_role(scenario: &Scenario, fault: &FiredFault) -> bool {
    let is_bound =
        |on: &Selector| *on == Selector::There || !allows(on, true) || !allows(on, false);
    let entries = entries_of(scenario, fault);
    !entries.is_empty() && entries.iter().all(|entry| is_bound(&entry.on))
}

/// Whether each fault of `run` that is bound to a role has hit the recorded one.
pub(super) fn keeps_roles(
    scenario: &Scenario,
    plan: &Plan,
    anchors: &Anchors,
    run: &Outcome,
) -> bool {
    let mut unmatched = anchors.in_order();
    run.fired.iter().zip(&run.leaders_at_faults).all(|(fault, leader)| {
        let position = unmatched.iter().position(|(index, _)| {
            let recorded = &plan.exact[*index];
            (&recorded.kind, recorded.origin) == (&fault.kind, fault.origin)
        });
        let recorded = position.map(|it| unmatched.remove(it)).and_then(|(index, anchor)| {
            Some(plan.exact[index].hosts.contains(anchor.leader.as_ref()?))
        });
        if leader.is_none() || !is_bound_to_role(scenario, fault) {
            return true;
        }
        let hits_leader = fault.hosts.iter().any(|host| node_index(host) == *leader);
        let entries = entries_of(scenario, fault);
        recorded.map_or_else(
            || entries.iter().any(|entry| allows(&entry.on, hits_leader)),
            |recorded| recorded == hits_leader,
        )
    })
}
