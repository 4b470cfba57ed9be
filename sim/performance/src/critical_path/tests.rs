//! Paths through small graphs. Whole runs are tested in `sim/tests/performance`.

use host::simulated::causes::Cause;
use util::Time;

use super::Wait;
use super::graph::{Graph, NodeKind, Step, Stop};
use super::walk::{Descendants, attribute};

/// A chain of waits on one host, given by their ends. The first begins at time 0.
fn chain(waits: &[(Wait, Time)]) -> (Graph, Cause) {
    let mut graph = Graph::new(1, 1);
    let (mut cause, mut since) = (Cause::UNKNOWN, 0);
    for (wait, at) in waits {
        cause = graph.push_step(NodeKind::Step(Step::of(*wait)), 0, (since, *at), cause);
        since = *at;
    }
    (graph, cause)
}

fn parts(graph: &Graph, end: Cause, span: (Time, Time)) -> Vec<(Wait, Time, u32)> {
    let parts = attribute(graph, &Descendants::default(), end, span).into_iter();
    parts.map(|(part, spent)| (part.step.wait, spent.ns, spent.waits)).collect()
}

#[test]
fn only_the_time_within_the_span_is_attributed() {
    let (graph, end) = chain(&[(Wait::Fsync, 10), (Wait::Network, 30), (Wait::Fsync, 70)]);
    assert_eq!(parts(&graph, end, (4, 50)), [(Wait::Fsync, 26, 2), (Wait::Network, 20, 1)]);
}

#[test]
fn forgotten_causes_are_unattributed() {
    let (mut graph, end) = chain(&[(Wait::Fsync, 10), (Wait::Network, 30)]);
    graph.forget_before(11);
    assert_eq!(parts(&graph, end, (0, 30)), [(Wait::Network, 20, 1), (Wait::Unattributed, 10, 1)]);
}

#[test]
fn pause_counts_only_against_waits_that_it_prolongs() {
    let (mut graph, end) = chain(&[(Wait::Fsync, 10), (Wait::Computing, 30)]);
    graph.hosts[0].stops.push_back(Stop { wait: Wait::Paused, from: 5, to: 25 });
    let expected = [(Wait::Computing, 5, 1), (Wait::Fsync, 10, 1), (Wait::Paused, 15, 1)];
    assert_eq!(parts(&graph, end, (0, 30)), expected);
}

#[test]
fn timer_without_a_leader_is_told_apart() {
    let (mut graph, end) = chain(&[(Wait::Timer, 100)]);
    graph.leaderless.push_back((60, 150));
    assert_eq!(parts(&graph, end, (0, 100)), [(Wait::Timer, 60, 1), (Wait::NoLeader, 40, 1)]);
}
