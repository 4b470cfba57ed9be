//! Fault coverage of a sweep: the distinct pairs of a node's state and a fault that hit the node in
//! that state.
//!
//! A state is the node's role, alone or combined with either its most recent event or another
//! active fault. Examples are `leader, after snapshot_started` and `follower, under thread_stall`.
//! States come from the events that a node emits, so a node does not have to declare them.
//!
//! Pairs are computed from the timeline's trace and do not affect the run. The number of possible
//! pairs is unknown, so the only sign of sufficient coverage is that the count stops growing.

use std::collections::BTreeMap;

use explain::result::SeedResult;
use seed::Time;
use seed::outcome::{Outcome, RunTraceLine};
use seed::plan::FiredFault;

/// An event is part of a node's state if it occurred at most this long before the fault.
const RECENT_EVENT_WINDOW_NS: Time = 10_000_000;

/// A node's state, and the kind of fault that hit it.
pub type StateFaultPair = (String, String);

/// Returns the pairs that a run reached, each with the time of its first occurrence. The run needs
/// a short trace.
pub(crate) fn state_fault_pairs(outcome: &Outcome) -> BTreeMap<StateFaultPair, Time> {
    let mut pairs = BTreeMap::new();
    let is_inapplicable = |kind| outcome.faults.iter().any(|it| it.kind == kind && it.fired == 0);
    for fault in outcome.fired.iter().filter(|fault| !is_inapplicable(fault.kind.as_str())) {
        let before = &outcome.trace[..outcome.trace.partition_point(|line| line.at <= fault.at)];
        let before = &before[..before
            .iter()
            .rposition(|l| l.at < fault.at || is_emitted_by_node(l))
            .map_or(0, |i| i + 1)];
        for host in &fault.hosts {
            for state in host_states_at_fault(before, &outcome.fired, (fault, host)) {
                pairs.entry((state, fault.kind.clone())).or_insert(fault.at);
            }
        }
    }
    pairs
}

/// Returns whether a node emitted this trace line, as opposed to the simulator.
fn is_emitted_by_node(line: &RunTraceLine) -> bool {
    !matches!(line.source, "fault" | "host" | "phase")
}

/// Returns the states that `host` was in when `fault` hit it.
fn host_states_at_fault(
    before: &[RunTraceLine],
    all_faults: &[FiredFault],
    (fault, host): (&FiredFault, &String),
) -> Vec<String> {
    let number = host.strip_prefix('n').and_then(|n| n.parse::<usize>().ok()?.checked_sub(1));
    let role = match number.and_then(|n| before.last()?.marks.get(n)) {
        Some('L' | '*') => "leader",
        Some('C' | 'c' | 'P' | 'p') => "candidate",
        Some('#') => "down",
        Some('~') => "standing still",
        _ => "follower",
    };
    let recent =
        before.iter().rev().take_while(|line| line.at + RECENT_EVENT_WINDOW_NS >= fault.at);
    let last_event = { recent }.find(|line| line.host == *host && line.source != "fault");
    let is_active_on_host = |other: &&FiredFault| {
        let is_ongoing = other.lasts == 0 || fault.at < other.at + other.lasts;
        other.at < fault.at && is_ongoing && other.hosts.contains(host)
    };
    let after = last_event.map(|line| format!("{role}, after {}", line.word));
    let under = all_faults
        .iter()
        .filter(is_active_on_host)
        .map(|other| format!("{role}, under {}", other.kind));
    [role.to_string()].into_iter().chain(after).chain(under).collect()
}

/// The state and fault pairs reached over many seeds.
#[derive(Clone, Debug, Default)]
pub struct StateFaultCoverage {
    /// The number of seeds that reported coverage.
    pub seed_count: u64,
    /// For each pair, the number of seeds that reached it and the first such seed.
    pub hits_by_pair: BTreeMap<StateFaultPair, (u64, u64)>,
    /// The number of distinct pairs after 10, 100, 1,000 seeds, and so on.
    pub growth_curve: Vec<(u64, usize)>,
}

impl StateFaultCoverage {
    /// Adds the pairs of a seed, if it reported any coverage.
    pub(super) fn add(&mut self, run: &SeedResult) {
        let Some(pairs) = &run.coverage else { return };
        for pair in pairs {
            self.hits_by_pair.entry(pair.clone()).or_insert((0, run.seed)).0 += 1;
        }
        self.seed_count += 1;
        if self.seed_count == 10 * self.growth_curve.last().map_or(1, |(seeds, _)| *seeds) {
            self.growth_curve.push((self.seed_count, self.hits_by_pair.len()));
        }
    }
}

#[cfg(test)]
mod tests {
    use host::EventWeight;

    use super::*;

    #[test]
    fn state_combines_role_with_recent_event_and_active_faults() {
        let line = |at, host: &str, word| {
            let host = host.to_string();
            let text = String::new();
            let marks = vec!['.', 'L'];
            RunTraceLine { at, host, source: "raft", word, text, weight: EventWeight::Story, marks }
        };
        let fault = |kind: &str, at, lasts| FiredFault {
            kind: kind.to_string(),
            hosts: vec!["n2".to_string()],
            at,
            lasts,
            ..FiredFault::default()
        };
        let trace = [line(1, "n2", "leader"), line(2 * RECENT_EVENT_WINDOW_NS, "n1", "follower")];
        let all = [
            fault("pause", 0, 1),
            fault("thread_stall", 0, 0),
            fault("crash", RECENT_EVENT_WINDOW_NS, 0),
        ];
        let states_of = |before, fault: &FiredFault| {
            host_states_at_fault(before, &all, (fault, &fault.hosts[0]))
        };
        assert_eq!(
            states_of(&trace[..1], &all[2]),
            ["leader", "leader, after leader", "leader, under thread_stall"]
        );
        let later = states_of(&trace, &fault("crash", 2 * RECENT_EVENT_WINDOW_NS, 0));
        assert_eq!(later, ["leader", "leader, under thread_stall", "leader, under crash"]);
    }
}
