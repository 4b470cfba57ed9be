//! Which check a model gets, and what that check promises. Each model has the check that its recorders use
//! themselves, so that a system is not accused of breaking what it never promised: sets and counters are
//! often replicated lazily, and transactions need not keep to real time. A consistency asks for more or less.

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

use super::edn::brief;
use super::options::{Consistency, Model};
use super::view::{Case, Outcome};
use crate::datum::Datum;

/// What is wrong with a history up to an event.
pub(crate) fn check(case: &Case<'_>, last: i64) -> Result<Outcome, String> {
    let mut outcome = Outcome::default();
    let mut budget = case.options.budget;
    let mut objects = case.objects(last)?;
    // A large one may use up the budget.
    objects.sort_by_key(Vec::len);
    let eventual = counter::eventual(case);
    for views in &objects {
        let budget = &mut budget;
        let outcome = &mut outcome;
        match case.model {
            _ if case.durable() => durable::check(case, views, outcome),
            Model::Kv if case.ranges => map::ranges(case, views, budget, outcome),
            Model::Register | Model::CasRegister | Model::Kv | Model::Log | Model::Mutex => {
                registers::check(case, views, budget, outcome)
            }
            Model::MultiRegister => map::registers(case, views, budget, outcome),
            Model::Set => set::check(case, views, budget, outcome),
            Model::Counter => counter::check(case, (views, eventual), budget, outcome),
            Model::Queue => queue::check(case, views, budget, outcome),
            Model::Kafka => partitions::check(case, views, outcome),
            Model::ListAppend => append::check(case, views, outcome),
            Model::RwRegister => rw::check(case, views, outcome),
        }?;
    }
    Ok(outcome)
}

/// Whether linearizability is checked, and a sentence on what is and what is not.
pub(crate) fn promise(case: &Case<'_>) -> Result<(bool, String), String> {
    use Consistency::{Durable, Eventual, Linearizable};
    let model = case.model;
    let level = case.options.consistency;
    let begun = case.init != Datum::Absent || !case.recording.inits.is_empty();
    let empty = matches!(
        model,
        Model::Set | Model::Queue | Model::Mutex | Model::Kafka | Model::ListAppend
    );
    if begun && empty && case.init != Datum::List(Vec::new()) {
        return Err(format!("{} has no first value; it begins with nothing", model.word()));
    }
    let less = match (model, level) {
        (Model::Mutex, Some(Durable)) => {
            "a lock has nothing to read back; not checked: mutual exclusion"
        }
        (_, Some(Durable)) => {
            "the final reads reflect every acknowledged write; not checked: other reads"
        }
        (Model::ListAppend | Model::RwRegister, level) if level != Some(Eventual) => {
            return Ok((false, txn::promise(case)));
        }
        (Model::Set, None | Some(Eventual)) => {
            "nothing is lost or made up; not checked: stale reads"
        }
        (Model::Counter, None | Some(Eventual)) if counter::eventual(case) => {
            "the final reads are sums of what was added; not checked: earlier reads"
        }
        (Model::Counter, None) => {
            "each read lies between what was and may have been added; not checked: order"
        }
        (Model::Queue, Some(Eventual)) => {
            "nothing is made up, taken twice, or left by a drain; not checked: order"
        }
        (Model::Kafka, None) => {
            "the anomalies of sends and polls; not checked: transactions, committed offsets"
        }
        (_, None | Some(Linearizable)) if model != Model::Kafka => {
            let from = if case.init == Datum::Absent {
                String::new()
            } else {
                format!(", from {}", brief(&case.init))
            };
            return Ok((true, format!("linearizability{from}")));
        }
        (_, level) => {
            let level = level.map_or("", Consistency::word);
            return Err(format!("{} is not checked for being {level}", model.word()));
        }
    };
    Ok((false, less.to_string()))
}
