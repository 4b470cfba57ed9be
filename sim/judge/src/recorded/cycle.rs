//! Finds dependency cycles among transactions, named as by Adya. An edge from A to B means that A
//! must precede B:
//!
//! - `ww`: B overwrote A's write.
//! - `wr`: B read A's write.
//! - `rw`: B overwrote a value that A read.
//! - `rt`: A completed before B was invoked.
//!
//! G0 is a cycle of `ww` edges, and G1c also has `wr` edges. G-single has one `rw` edge,
//! G-nonadjacent has several with no two adjacent, and G2 is any other cycle.
//!
//! Strongly connected components decide in linear time whether a forbidden cycle exists. A
//! breadth-first search from each edge then looks for a shortest one. If it exceeds a linear work
//! limit, the shortest cycle so far is reported. Sources: Adya, Weak Consistency (1999); Kingsbury
//! and Alvaro, Elle (2020); Cerone and Gotsman, Analysing Snapshot Isolation (2016); Kosaraju's
//! algorithm.

use std::collections::VecDeque;

use super::options::Consistency;
use crate::datum::Datum;

/// The type of a dependency between two transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DependencyKind {
    Ww,
    Wr,
    Rt,
    Rw,
}

/// An edge, with the key and the values of its two ends.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DependencyEdge<'a> {
    pub from: usize,
    pub to: usize,
    pub kind: DependencyKind,
    pub key_and_values: [&'a Datum; 3],
}

/// A graph arc: (source node, target node, edge index).
type GraphArc = (usize, usize, usize);

/// Adjacency lists: the (target node, edge index) pairs of each node.
struct AdjacencyLists {
    arc_offsets: Vec<usize>,
    arcs: Vec<(usize, usize)>,
}

impl AdjacencyLists {
    fn from_arcs(nodes: usize, arcs: impl Iterator<Item = GraphArc> + Clone) -> AdjacencyLists {
        let mut arc_offsets = vec![0; nodes + 2];
        arcs.clone().for_each(|(from, ..)| arc_offsets[from + 2] += 1);
        (1..arc_offsets.len()).for_each(|i| arc_offsets[i] += arc_offsets[i - 1]);
        let mut sorted = vec![(0, 0); arc_offsets[nodes + 1]];
        for (from, to, edge) in arcs {
            sorted[arc_offsets[from + 1]] = (to, edge);
            arc_offsets[from + 1] += 1;
        }
        AdjacencyLists { arc_offsets, arcs: sorted }
    }

    fn outgoing_arcs(&self, node: usize) -> &[(usize, usize)] {
        &self.arcs[self.arc_offsets[node]..self.arc_offsets[node + 1]]
    }
}

/// Returns the arcs that are part of a cycle.
fn arcs_on_cycles(nodes: usize, mut arcs: Vec<GraphArc>) -> Vec<GraphArc> {
    let graph = AdjacencyLists::from_arcs(nodes, arcs.iter().copied());
    let mut seen = vec![false; nodes];
    let mut finished = Vec::with_capacity(nodes);
    let mut path = Vec::new();
    for root in 0..nodes {
        if !std::mem::replace(&mut seen[root], true) {
            path.push((root, graph.outgoing_arcs(root).iter()));
        }
        while let Some((node, rest)) = path.last_mut() {
            if let Some((next, _)) = rest.find(|(next, _)| !seen[*next]) {
                seen[*next] = true;
                path.push((*next, graph.outgoing_arcs(*next).iter()));
            } else {
                finished.push(*node);
                path.pop();
            }
        }
    }
    let back =
        AdjacencyLists::from_arcs(nodes, arcs.iter().map(|(from, to, edge)| (*to, *from, *edge)));
    let mut component = vec![usize::MAX; nodes];
    let mut next = Vec::new();
    for root in finished.into_iter().rev() {
        next.push(root);
        while let Some(node) = next.pop() {
            if component[node] == usize::MAX {
                component[node] = root;
                next.extend(back.outgoing_arcs(node).iter().map(|(from, _)| *from));
            }
        }
    }
    arcs.retain(|(from, to, _)| component[*from] == component[*to]);
    arcs
}

/// Returns the edges of a shortest cycle whose first edge satisfies `first` and whose other edges
/// satisfy `then`.
fn shortest_cycle(
    nodes: usize,
    arcs: Vec<GraphArc>,
    first: impl Fn(usize) -> bool,
    then: impl Fn(usize) -> bool,
) -> Option<Vec<usize>> {
    let arcs = arcs_on_cycles(nodes, arcs);
    let graph = AdjacencyLists::from_arcs(nodes, arcs.iter().copied().filter(|arc| then(arc.2)));
    let mut work = 1_000_000 + 20 * arcs.len();
    let mut best: Option<Vec<usize>> = None;
    // For each node: the last search round that reached it, its predecessor, and the edge taken.
    let mut reached = vec![(usize::MAX, 0, 0); nodes];
    for (round, (goal, start, edge)) in arcs.iter().filter(|arc| first(arc.2)).enumerate() {
        let best_len = best.as_ref().map_or(usize::MAX, Vec::len);
        if best_len == 2 || work == 0 {
            break;
        }
        reached[*start] = (round, *goal, *edge);
        let mut next = VecDeque::from([(*start, 1)]);
        while let Some((node, len)) = next.pop_front() {
            if len + 1 >= best_len || reached[*goal].0 == round {
                break;
            }
            work = work.saturating_sub(1 + graph.outgoing_arcs(node).len());
            for (to, edge) in graph.outgoing_arcs(node) {
                if reached[*to].0 != round {
                    reached[*to] = (round, node, *edge);
                    next.push_back((*to, len + 1));
                }
            }
        }
        if reached[*goal].0 == round {
            let before = |node: &usize| (node != start).then(|| reached[*node].1);
            let nodes = std::iter::successors(Some(*goal), before);
            let mut cycle: Vec<usize> = nodes.map(|node| reached[node].2).collect();
            cycle.reverse();
            best = Some(cycle);
        }
    }
    best
}

/// Returns the name and a shortest example of each type of cycle found that `level` forbids.
pub(crate) fn find_forbidden_cycles<'a>(
    nodes: usize,
    edges: &[DependencyEdge<'a>],
    level: Consistency,
) -> Vec<(&'static str, Vec<DependencyEdge<'a>>)> {
    let arcs = edges.iter().enumerate().map(|(i, edge)| (edge.from, edge.to, i));
    let arcs = arcs_on_cycles(nodes, arcs.filter(|(from, to, _)| from != to).collect());
    let kind = |edge: usize| edges[edge].kind;
    let rw = |edge| kind(edge) == DependencyKind::Rw;
    let any = |_| true;
    let mut found: Vec<(&'static str, Vec<DependencyEdge<'a>>)> = Vec::new();
    // Real-time edges are used only if there is no cycle without them.
    for timed in [false, true] {
        if arcs.is_empty() || !found.is_empty() {
            break;
        }
        let up_to = |max_kind: DependencyKind| -> Vec<GraphArc> {
            let fits = |kind: DependencyKind| {
                if kind == DependencyKind::Rt { timed } else { kind <= max_kind }
            };
            arcs.iter().copied().filter(|arc| fits(kind(arc.2))).collect()
        };
        let mut cycles = vec![
            shortest_cycle(nodes, up_to(DependencyKind::Ww), any, any),
            shortest_cycle(
                nodes,
                up_to(DependencyKind::Wr),
                |edge| kind(edge) == DependencyKind::Wr,
                any,
            ),
        ];
        if level != Consistency::ReadCommitted {
            cycles.push(shortest_cycle(nodes, up_to(DependencyKind::Rw), rw, |edge| !rw(edge)));
            // Each node has a copy that `rw` edges enter but never leave, which rules out adjacent
            // `rw` edges.
            let twins =
                up_to(DependencyKind::Rw).into_iter().flat_map(|(from, to, edge)| match rw(edge) {
                    true => [Some((from, nodes + to, edge)), None],
                    false => [Some((from, to, edge)), Some((nodes + from, to, edge))],
                });
            cycles.push(shortest_cycle(2 * nodes, twins.flatten().collect(), rw, any));
        }
        if matches!(level, Consistency::Serializable | Consistency::Linearizable) {
            cycles.push(shortest_cycle(nodes, up_to(DependencyKind::Rw), rw, any));
        }
        for cycle in cycles.into_iter().flatten() {
            let cycle = collapse_realtime_edges(cycle.into_iter().map(|edge| edges[edge]));
            let name = cycle_anomaly_name(&cycle);
            if found.iter().all(|(known, _)| *known != name) {
                found.push((name, cycle));
            }
        }
    }
    found
}

/// Merges consecutive real-time edges, since real-time order is transitive.
fn collapse_realtime_edges<'a>(
    edges: impl Iterator<Item = DependencyEdge<'a>>,
) -> Vec<DependencyEdge<'a>> {
    let mut cycle: Vec<DependencyEdge<'a>> = edges.collect();
    let first = cycle.iter().position(|edge| edge.kind != DependencyKind::Rt).unwrap_or(0);
    cycle.rotate_left(first);
    cycle.dedup_by(|edge, before| {
        let both = edge.kind == DependencyKind::Rt && before.kind == DependencyKind::Rt;
        before.to = if both { edge.to } else { before.to };
        both
    });
    cycle
}

fn cycle_anomaly_name(cycle: &[DependencyEdge<'_>]) -> &'static str {
    let count = |kind: DependencyKind| cycle.iter().filter(|edge| edge.kind == kind).count();
    let mut pairs = cycle.iter().zip(cycle.iter().cycle().skip(1));
    let adjacent = pairs.any(|(a, b)| a.kind == DependencyKind::Rw && b.kind == DependencyKind::Rw);
    let names = match (count(DependencyKind::Rw), count(DependencyKind::Wr)) {
        (0, 0) => ["G0", "G0-realtime"],
        (0, _) => ["G1c", "G1c-realtime"],
        (1, _) => ["G-single", "G-single-realtime"],
        _ if adjacent => ["G2", "G2-realtime"],
        (2, 2) if cycle.len() == 4 => ["long-fork"; 2],
        _ => ["G-nonadjacent", "G-nonadjacent-realtime"],
    };
    names[usize::from(count(DependencyKind::Rt) > 0)]
}
