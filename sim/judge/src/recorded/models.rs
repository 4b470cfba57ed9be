//! Selects the checker for a model and describes what it verifies. By default each model gets the
//! checker that the recording tools use, so a system is not failed for a guarantee it never made:
//! sets and counters are often replicated lazily, and transactions need not respect real-time
//! order. An explicit consistency level makes the check stronger or weaker.

mod append;
mod counter;
mod durable;
mod map;
mod partitions;
mod queue;
mod registers;
mod rw;
mod set;
mod txn;

use super::edn::abbreviated_edn;
use super::options::{Consistency, Model};
use super::view::{ConsistencyOutcome, ResolvedHistory};
use crate::datum::Datum;

/// Checks the prefix of a history up to event `last`.
pub(crate) fn check_history_prefix(
    case: &ResolvedHistory<'_>,
    last: i64,
) -> Result<ConsistencyOutcome, String> {
    let mut outcome = ConsistencyOutcome::default();
    let mut budget = case.options.budget;
    let mut objects = case.ops_by_object(last)?;
    // Smallest objects first, because a large one may exhaust the budget.
    objects.sort_by_key(Vec::len);
    let eventual = counter::checks_final_reads_only(case);
    for views in &objects {
        let budget = &mut budget;
        let outcome = &mut outcome;
        match case.model {
            _ if case.is_durability_only() => durable::check_durability(case, views, outcome),
            Model::Kv if case.has_range_reads => {
                map::check_kv_with_ranges(case, views, budget, outcome)
            }
            Model::Register | Model::CasRegister | Model::Kv | Model::Log | Model::Mutex => {
                registers::check_register(case, views, budget, outcome)
            }
            Model::MultiRegister => map::check_multi_register(case, views, budget, outcome),
            Model::Set => set::check_set(case, views, budget, outcome),
            Model::Counter => counter::check_counter(case, (views, eventual), budget, outcome),
            Model::Queue => queue::check_queue(case, views, budget, outcome),
            Model::Kafka => partitions::check_kafka_partitions(case, views, outcome),
            Model::ListAppend => append::check_list_append(case, views, outcome),
            Model::RwRegister => rw::check_rw_register(case, views, outcome),
        }?;
    }
    Ok(outcome)
}

/// Returns whether linearizability is checked, and a description of what is and is not checked.
pub(crate) fn describe_check_scope(case: &ResolvedHistory<'_>) -> Result<(bool, String), String> {
    use Consistency::{Durable, Eventual, Linearizable};
    let model = case.model;
    let level = case.options.consistency;
    let has_init = case.default_value != Datum::Absent || !case.recording.initial_values.is_empty();
    let empty = matches!(
        model,
        Model::Set | Model::Queue | Model::Mutex | Model::Kafka | Model::ListAppend
    );
    if has_init && empty && case.default_value != Datum::List(Vec::new()) {
        return Err(format!(
            "the {} model takes no initial value; it always starts empty",
            model.as_str()
        ));
    }
    let description = match (model, level) {
        (Model::Mutex, Some(Durable)) => {
            "a lock has nothing to read back; not checked: mutual exclusion"
        }
        (_, Some(Durable)) => {
            "the final reads reflect every acknowledged write; not checked: other reads"
        }
        (Model::ListAppend | Model::RwRegister, level) if level != Some(Eventual) => {
            return Ok((false, txn::describe_checked_properties(case)));
        }
        (Model::Set, None | Some(Eventual)) => {
            "no elements are lost or unexpected; not checked: stale reads"
        }
        (Model::Counter, None | Some(Eventual)) if counter::checks_final_reads_only(case) => {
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
        (_, None | Some(Linearizable)) if model != Model::Kafka => {
            let from = if case.default_value == Datum::Absent {
                String::new()
            } else {
                format!(", from {}", abbreviated_edn(&case.default_value))
            };
            return Ok((true, format!("linearizability{from}")));
        }
        (_, level) => {
            let level = level.map_or("", Consistency::as_str);
            return Err(format!(
                "the {} model does not support the consistency level {level}",
                model.as_str()
            ));
        }
    };
    Ok((false, description.to_string()))
}
