//! Checks registers, keys, logs and locks, each as a `Subhistory` for the linearizability search. A
//! lock is a compare-and-set register that is either free or held. As in Knossos, any process may
//! release it.
//!
//! Options select between two conventions. A failed compare-and-set is either ignored or means that
//! the value differed. A nil read either means that the value is absent or matches any value.

use util::Invalid;

use crate::account::legal_results;
use crate::datum::Datum;
use crate::history::{Action, Op, Status, Subhistory};
use crate::judgement::{Failure, first_non_linearizable_op};
use crate::recorded::edn::as_pair;
use crate::recorded::options::Model;
use crate::recorded::picture::escape_and_truncate;
use crate::recorded::precedence::after_edge_order;
use crate::recorded::view::{ConsistencyOutcome, NO_LINEARIZATION_TEXT, OpView, ResolvedHistory};
use crate::ways::{SearchResult, search_linearization};

/// Checks the operations on one object.
pub(super) fn check_register(
    history: &ResolvedHistory<'_>,
    views: &[OpView<'_>],
    budget: &mut u64,
    outcome: &mut ConsistencyOutcome,
) -> Result<(), Invalid> {
    let init = match (history.model, history.initial_value(views[0].key)) {
        (Model::Log, Datum::Absent) => Datum::List(Vec::new()),
        (Model::Mutex, _) => Datum::Bool(false),
        (_, init) => init.clone(),
    };
    let ops = views.iter().map(|view| to_register_op(history, view)).collect::<Result<_, _>>()?;
    let part = Subhistory { key: None, init, ops };
    let order = after_edge_order(history, views);
    let reached = match search_linearization(&part, &order, budget) {
        SearchResult::Linearizable(_) => return Ok(()),
        SearchResult::BudgetExhausted => {
            outcome.budget_exhausted = true;
            return Ok(());
        }
        SearchResult::NotLinearizable { .. } if outcome.skips_details => {
            outcome.add_finding(views[0].make_finding("", String::new()));
            return Ok(());
        }
        SearchResult::NotLinearizable { linearizable_until } => linearizable_until,
    };
    let (op, at) =
        first_non_linearizable_op(&part, &order, reached, &mut history.options.budget.clone());
    let failure = Failure { part: 0, op, at };
    if outcome.findings.iter().any(|known| known.estimated_onset_event < failure.at) {
        return Ok(());
    }
    let possible = legal_results(&part, &order, &failure);
    let possible: Vec<String> =
        possible.iter().map(|result| escape_and_truncate(result, 60)).collect();
    let failing = &views[failure.op];
    let text = match (failing.function_name(), possible.as_slice()) {
        ("acquire", _) => "the lock was held for the entire operation".to_string(),
        ("release", _) => "the lock was free for the entire operation".to_string(),
        (_, []) => NO_LINEARIZATION_TEXT.to_string(),
        (_, [one]) => format!("expected: {one}"),
        (_, many) => format!("expected one of: {}", many.join(" | ")),
    };
    outcome.add_finding(failing.make_finding("", text));
    Ok(())
}

/// Converts a recorded operation to an `Op` on its object.
pub(super) fn to_register_op(
    history: &ResolvedHistory<'_>,
    view: &OpView<'_>,
) -> Result<Op, Invalid> {
    let known = match history.model {
        Model::Register => "read, write",
        Model::CasRegister => "read, write, cas",
        Model::Log => "append, read",
        Model::Mutex => "acquire, release",
        _ => "get, put, append, delete, cas, read, write, range",
    };
    if !known.split(", ").any(|f| f == view.function_name()) {
        return view.unsupported_op_error(known);
    }
    let log = history.model == Model::Log;
    let action = match view.function_name() {
        "read" | "get" => Action::Read(match view.output {
            Some(Datum::Absent) if history.options.nil_reads_any => None,
            Some(Datum::Absent) if log => Some(Datum::List(Vec::new())),
            found => found.cloned(),
        }),
        "write" | "put" => Action::Write(view.input.clone()),
        "delete" => Action::Write(Datum::Absent),
        "append" => Action::Append(view.input.clone(), None),
        "cas" => {
            let (old, new) = as_pair(view.input)
                .ok_or_else(|| view.op.invalid_op_error("a cas must take [old new]"))?;
            if view.is_effect_only {
                return Ok(view.as_op(Action::Write(new.clone())));
            }
            let compared = view.status == Status::Fail && history.options.failed_cas_compared;
            let done = !compared && view.output != Some(&Datum::Bool(false));
            let op = view.as_op(Action::Cas(old.clone(), new.clone(), Some(done)));
            return Ok(if compared { Op { status: Status::Ok, ..op } } else { op });
        }
        f if view.is_effect_only => Action::Write(Datum::Bool(f == "acquire")),
        f => Action::Cas(Datum::Bool(f == "release"), Datum::Bool(f == "acquire"), Some(true)),
    };
    Ok(view.as_op(action))
}
