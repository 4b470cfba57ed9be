//! Runs several search strategies, each with a fraction of the budget, because a strategy that is
//! slow on one history is fast on another.
//!
//! If some responses depend on values being different, two cheaper searches run first. One drops
//! those responses: if that history is not linearizable, neither is the original. The other prunes
//! too aggressively, but any order it finds is valid. For values that are both appended to and
//! overwritten, candidates are ordered first by pending reads, then by their returns.
//!
//! Budgets count list visits rather than time, so the result is the same on every host.

use crate::history::Part;
use crate::plan::{Plan, ProgramOrder};
use crate::search::{Search, Strategy};

/// The result of a linearizability search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SearchResult {
    /// A linearization, as the tasks' operation indices.
    Order(Vec<usize>),
    /// No linearization exists. All operations that returned before `reached` can be linearized.
    None { reached: i64 },
    /// The budget ran out before a verdict.
    BudgetExhausted,
}

/// Each cheaper search gets the budget divided by this number.
const BUDGET_DIVISOR: u64 = 4;

/// Searches for a linearization and subtracts the cost from `budget`.
pub(crate) fn search(part: &Part, order: &ProgramOrder, budget: &mut u64) -> SearchResult {
    let plan = Plan::of(part, order);
    if let Some(reached) = plan.trivial_violation() {
        return SearchResult::None { reached };
    }
    if plan.mixed {
        return match run_limited(*budget / 2, &plan, Strategy::ReadGuided, budget) {
            SearchResult::BudgetExhausted => run(&plan, Strategy::EarliestReturn, budget),
            found => found,
        };
    }
    if plan.has_appends || plan.tasks.iter().all(|task| task.avoids.is_none()) {
        return run(&plan, Strategy::EarliestReturn, budget);
    }
    let each = *budget / BUDGET_DIVISOR;
    let relaxed = Plan::relaxed(part, order);
    let impossible = match relaxed.trivial_violation() {
        Some(_) => true,
        None => matches!(
            run_limited(each, &relaxed, Strategy::EarliestReturn, budget),
            SearchResult::None { .. }
        ),
    };
    if impossible {
        return SearchResult::None { reached: i64::MIN };
    }
    match run_limited(each, &plan, Strategy::Incomplete, budget) {
        SearchResult::Order(order) => SearchResult::Order(order),
        _ => run(&plan, Strategy::EarliestReturn, budget),
    }
}

/// Searches at a cost of at most `limit`, and subtracts the actual cost from `budget`.
fn run_limited(limit: u64, plan: &Plan, strategy: Strategy, budget: &mut u64) -> SearchResult {
    let mut left = limit;
    let found = run(plan, strategy, &mut left);
    *budget -= limit - left;
    found
}

fn run(plan: &Plan, strategy: Strategy, budget: &mut u64) -> SearchResult {
    let mut search = Search::new(plan, strategy);
    match search.run(budget) {
        Some(true) => SearchResult::Order(search.order()),
        Some(false) => SearchResult::None { reached: search.reached },
        None => {
            *budget = 0;
            SearchResult::BudgetExhausted
        }
    }
}
