//! Selects the checker for a model and describes what it verifies. By default each model gets the
//! checker that the recording tools use, so a system is not failed for a guarantee it never made:
//! sets and counters are often replicated lazily, and transactions need not respect real-time
//! order. An explicit consistency level makes the check stronger or weaker.

mod append;
mod counter;
mod durable;
mod map;
mod partitions;
mod proof;
mod queue;
mod registers;
mod rw;
mod set;
mod stale;
mod txn;
mod written;

pub(crate) use self::proof::prove_violation;
use util::{Invalid, invalid};

use super::edn::abbreviated_edn;
use super::error::JudgeError;
use super::options::{Consistency, Model};
use super::view::{ConsistencyOutcome, OpView, ResolvedHistory};
use crate::datum::Datum;

/// Checks the prefix of a history up to event `last`.
pub(crate) fn check_history_prefix(
    history: &ResolvedHistory<'_>,
    last: i64,
) -> Result<ConsistencyOutcome, Invalid> {
    let mut outcome = ConsistencyOutcome::default();
    let mut budget = history.options.budget;
    let mut objects = history.ops_by_object(last)?;
    // Smallest objects first, because a large one may exhaust the budget.
    objects.sort_by_key(Vec::len);
    let eventual = counter::checks_final_reads_only(history);
    for views in &objects {
        check_object(history, (views, eventual), &mut budget, &mut outcome)?;
    }
    Ok(outcome)
}

/// Checks the operations on one object. With `eventual`, a counter's earlier reads are not checked.
fn check_object(
    history: &ResolvedHistory<'_>,
    (views, eventual): (&[OpView<'_>], bool),
    budget: &mut u64,
    outcome: &mut ConsistencyOutcome,
) -> Result<(), Invalid> {
    match history.model {
        _ if history.is_durability_only() => durable::check_durability(history, views, outcome),
        Model::Register | Model::CasRegister | Model::MultiRegister | Model::Kv | Model::Log
            if history.allows_stale_reads() =>
        {
            stale::check_reads_are_explained(history, views, outcome)
        }
        Model::Kv if history.has_range_reads => {
            map::check_kv_with_ranges(history, views, budget, outcome)
        }
        Model::Register | Model::CasRegister | Model::Kv | Model::Log | Model::Mutex => {
            registers::check_register(history, views, budget, outcome)
        }
        Model::MultiRegister => map::check_multi_register(history, views, budget, outcome),
        Model::Set => set::check_set(history, views, budget, outcome),
        Model::Counter => counter::check_counter(history, (views, eventual), budget, outcome),
        Model::Queue => queue::check_queue(history, views, budget, outcome),
        Model::Kafka => partitions::check_kafka_partitions(history, views, outcome),
        Model::ListAppend => append::check_list_append(history, views, outcome),
        Model::RwRegister => rw::check_rw_register(history, views, outcome),
    }?;
    // The dependency graph ignores real time and repeated values, which this check does not.
    let has_graph = matches!(history.model, Model::ListAppend | Model::RwRegister);
    if has_graph && history.allows_stale_reads() && outcome.findings.is_empty() {
        stale::check_reads_are_explained(history, views, outcome)?;
    }
    Ok(())
}

/// Returns whether linearizability is checked, and a description of what is and is not checked.
pub(crate) fn describe_check_scope(
    history: &ResolvedHistory<'_>,
) -> Result<(bool, String), JudgeError> {
    use Consistency::{Durable, Eventual, Linearizable, StaleReads};
    let model = history.model;
    let level = history.options.consistency;
    let has_init =
        history.default_value != Datum::Absent || !history.recording.initial_values.is_empty();
    let empty = matches!(
        model,
        Model::Set | Model::Queue | Model::Mutex | Model::Kafka | Model::ListAppend
    );
    if has_init && empty && history.default_value != Datum::List(Vec::new()) {
        return Err(JudgeError::Invalid(invalid!(
            "the {} model takes no initial value; it always starts empty",
            model.as_str()
        )));
    }
    let description = match (model, level) {
        (Model::Mutex, Some(Durable)) => {
            "a lock has nothing to read back; not checked: mutual exclusion"
        }
        (_, Some(Durable)) => {
            "the final reads reflect every acknowledged write; not checked: other reads"
        }
        // A lock has no reads, so it must be linearizable.
        (_, Some(StaleReads)) if model != Model::Mutex => {
            "every read returns a state that the writes can produce; not checked: its age"
        }
        (Model::ListAppend | Model::RwRegister, level) if level != Some(Eventual) => {
            return Ok((false, txn::describe_checked_properties(history)));
        }
        (Model::Set, None | Some(Eventual)) => {
            "no elements are lost or unexpected; not checked: stale reads"
        }
        (Model::Counter, None | Some(Eventual)) if counter::checks_final_reads_only(history) => {
            "the final reads equal the sum of the adds; not checked: earlier reads"
        }
        (Model::Counter, None) => {
            "each read is within the bounds set by acknowledged and attempted adds; not checked: \
             order"
        }
        (Model::Queue, Some(Eventual)) => {
            "no values are unexpected, dequeued twice, or left after a drain; not checked: order"
        }
        (Model::Kafka, None) => {
            "the anomalies of sends and polls; not checked: transactions, committed offsets"
        }
        (_, None | Some(Linearizable | StaleReads)) if model != Model::Kafka => {
            let from = if history.default_value == Datum::Absent {
                String::new()
            } else {
                format!(", from {}", abbreviated_edn(&history.default_value))
            };
            return Ok((true, format!("linearizability{from}")));
        }
        (_, level) => return Err(JudgeError::UnsupportedLevel(model, level)),
    };
    Ok((false, description.to_string()))
}
