//! Verdicts on histories. Keys and registers are independent, so a history is linearizable if each
//! object's subhistory is (Herlihy and Wing's locality). A non-linearizable history is reduced to
//! its shortest failing prefix. Linearizability is prefix-closed, so the first failing completion
//! is found by bisection, starting from the furthest position that the search reached. Operations
//! that have not returned by the end of a prefix count as pending.
//!
//! One budget covers the verdict (smallest subhistories first) and a second covers the bisection.
//! If the second runs out, the verdict stands and the shortest prefix known to fail is reported.

use serde_json::Value;

use crate::history::{Status, Subhistory, prefix};
use crate::plan::ProgramOrder;
use crate::ways::{SearchResult, search_linearization};

/// The verdict on a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ruling {
    /// Some order of the operations explains every result.
    Linearizable,
    /// No order of the operations explains every result.
    Violated,
    /// The search budget ran out.
    Unknown,
}

impl Ruling {
    /// The verdict's name in JSON output.
    pub fn as_str(self) -> &'static str {
        match self {
            Ruling::Linearizable => "linearizable",
            Ruling::Violated => "violated",
            Ruling::Unknown => "unknown",
        }
    }
}

/// The first point at which a history is not linearizable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The index of the failing subhistory.
    pub part: usize,
    /// The index of the failing operation in that subhistory.
    pub op: usize,
    /// The position of the failing operation's completion.
    pub at: i64,
}

/// The result of checking a set of independent subhistories.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// The verdict.
    pub verdict: Ruling,
    /// The location of the violation, if there is one.
    pub failure: Option<Failure>,
}

/// Checks one subhistory for linearizability, deducting the steps used from `budget`.
pub fn decide(part: &Subhistory, budget: &mut u64) -> Ruling {
    match search_linearization(part, &ProgramOrder::new(), budget) {
        SearchResult::Linearizable(_) => Ruling::Linearizable,
        SearchResult::NotLinearizable { .. } => Ruling::Violated,
        SearchResult::BudgetExhausted => Ruling::Unknown,
    }
}

/// Checks independent subhistories with a shared budget. `budget` counts search steps (visits to
/// the event list). A hundred million take about half a second.
pub(crate) fn decide_all(parts: &[Subhistory], budget: u64) -> Decision {
    let mut order: Vec<usize> = (0..parts.len()).collect();
    order.sort_by_key(|i| parts[*i].ops.len());
    let mut search_budget = budget;
    let mut bisection_budget = budget;
    let mut verdict = Ruling::Linearizable;
    let mut failure: Option<Failure> = None;
    for i in order {
        match search_linearization(&parts[i], &ProgramOrder::new(), &mut search_budget) {
            SearchResult::Linearizable(_) => {}
            SearchResult::BudgetExhausted => {
                search_budget = 0;
                if verdict == Ruling::Linearizable {
                    verdict = Ruling::Unknown;
                }
            }
            SearchResult::NotLinearizable { linearizable_until } => {
                verdict = Ruling::Violated;
                let (op, at) = first_non_linearizable_op(
                    &parts[i],
                    &ProgramOrder::new(),
                    linearizable_until,
                    &mut bisection_budget,
                );
                if failure.as_ref().is_none_or(|known| at < known.at) {
                    failure = Some(Failure { part: i, op, at });
                }
            }
        }
    }
    Decision { verdict, failure }
}

/// Returns the index of the operation whose completion first makes `part` non-linearizable, and the
/// position of that completion.
pub(crate) fn first_non_linearizable_op(
    part: &Subhistory,
    order: &ProgramOrder,
    reached: i64,
    budget: &mut u64,
) -> (usize, i64) {
    let ends = part.ops.iter().enumerate().filter_map(|(i, op)| Some((op.end()?, i)));
    let mut ends: Vec<(i64, usize)> = ends.collect();
    ends.sort_unstable();
    let fails = |at: i64, budget: &mut u64| {
        matches!(
            search_linearization(&prefix(part, at), order, budget),
            SearchResult::NotLinearizable { .. }
        )
    };
    // Prefixes that end before `low` are linearizable. The prefix that ends at `high` is not.
    let mut low = ends.partition_point(|(at, _)| *at < reached);
    let mut high = ends.len() - 1;
    let mut probe = low;
    while low < high {
        if fails(ends[probe].0, budget) {
            high = probe;
        } else {
            low = probe + 1;
        }
        probe = low + (high - low) / 2;
    }
    (ends[high].1, ends[high].0)
}

/// A history, with the metadata needed to report on it.
#[derive(Clone, Debug)]
pub struct History {
    /// The history's id in the file.
    pub id: Value,
    /// The positions of all events, in ascending order.
    pub events: Vec<i64>,
    /// The recorded operations.
    pub content: HistoryOps,
}

/// The operations of a history, by type of model.
#[derive(Clone, Debug)]
pub enum HistoryOps {
    /// Reads and writes of independent objects.
    Parts(Vec<Subhistory>),
    /// Sends to and polls of Kafka partitions.
    Kafka(Vec<crate::kafka::KafkaOp>),
}

/// The full result of checking a history.
#[derive(Clone, Debug, PartialEq)]
pub struct Judgement {
    /// The verdict.
    pub verdict: Ruling,
    /// For a violation, the number of events in the shortest failing prefix.
    pub prefix_events: Option<usize>,
    /// For a violation, the id of the operation whose completion ends the shortest failing prefix.
    pub op: Option<Value>,
    /// The anomalies found in a Kafka history.
    pub anomalies: Vec<crate::kafka::Anomaly>,
    /// The location of the violation in a `HistoryOps::Parts` history.
    pub failure: Option<Failure>,
}

/// Returns the id of the operation whose completion confirms an anomaly.
fn anomaly_witness_op_id(ops: &[crate::kafka::KafkaOp], anomaly: &crate::kafka::Anomaly) -> Value {
    let confirms =
        |op: &&crate::kafka::KafkaOp| op.status == Status::Ok && op.ret == Some(anomaly.at);
    ops.iter().find(confirms).map_or_else(|| anomaly.op.clone(), |op| op.id.clone())
}

impl History {
    /// Checks the history within `budget` search steps.
    pub fn judge(&self, budget: u64) -> Judgement {
        let events_up_to = |at: i64| self.events.partition_point(|event| *event <= at);
        match &self.content {
            HistoryOps::Parts(parts) => {
                let Decision { verdict, failure } = decide_all(parts, budget);
                let op = failure.as_ref().map(|f| parts[f.part].ops[f.op].id.clone());
                let prefix_events = failure.as_ref().map(|f| events_up_to(f.at));
                Judgement { verdict, prefix_events, op, anomalies: Vec::new(), failure }
            }
            HistoryOps::Kafka(ops) => {
                let anomalies = crate::kafka::anomalies(ops);
                let first = anomalies.iter().min_by_key(|a| a.at);
                let verdict = first.map_or(Ruling::Linearizable, |_| Ruling::Violated);
                Judgement {
                    verdict,
                    prefix_events: first.map(|a| events_up_to(a.at)),
                    op: first.map(|a| anomaly_witness_op_id(ops, a)),
                    anomalies,
                    failure: None,
                }
            }
        }
    }
}
