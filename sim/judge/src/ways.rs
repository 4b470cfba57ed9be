//! Runs several search strategies, each with a fraction of the budget, because a strategy that is
//! slow on one history is fast on another.
//!
//! If some responses depend on values being different, two cheaper searches run first. One drops
//! those responses: if that history is not linearizable, neither is the original. The other prunes
//! too aggressively, but any order it finds is valid. For values that are both appended to and
//! overwritten, candidates are ordered first by pending reads, then by their returns.
//!
//! Budgets count list visits rather than time, so the result is the same on every host.

use crate::history::Subhistory;
use crate::plan::{ProgramOrder, SearchPlan};
use crate::search::{LinearizationSearch, SearchStrategy};

/// The result of a linearizability search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SearchResult {
    /// A linearization, as the tasks' operation indices.
    Linearizable(Vec<usize>),
    /// No linearization exists. All operations that returned before `linearizable_until` can be
    /// linearized.
    NotLinearizable { linearizable_until: i64 },
    /// The budget ran out before a verdict.
    BudgetExhausted,
}

/// Each cheaper search gets the budget divided by this number.
const CHEAP_BUDGET_DIVISOR: u64 = 4;

/// Searches for a linearization and subtracts the cost from `budget`.
pub(crate) fn search_linearization(
    part: &Subhistory,
    order: &ProgramOrder,
    budget: &mut u64,
) -> SearchResult {
    let plan = SearchPlan::of(part, order);
    if let Some(linearizable_until) = plan.trivial_violation() {
        return SearchResult::NotLinearizable { linearizable_until };
    }
    if plan.observing_paths_computed {
        return match run_strategy_limited(*budget / 2, &plan, SearchStrategy::ReadGuided, budget) {
            SearchResult::BudgetExhausted => {
                run_strategy(&plan, SearchStrategy::EarliestReturn, budget)
            }
            found => found,
        };
    }
    if plan.has_appends || plan.tasks.iter().all(|task| task.cas_expected_class.is_none()) {
        return run_strategy(&plan, SearchStrategy::EarliestReturn, budget);
    }
    let each = *budget / CHEAP_BUDGET_DIVISOR;
    let relaxed = SearchPlan::relaxed(part, order);
    let impossible = match relaxed.trivial_violation() {
        Some(_) => true,
        None => matches!(
            run_strategy_limited(each, &relaxed, SearchStrategy::EarliestReturn, budget),
            SearchResult::NotLinearizable { .. }
        ),
    };
    if impossible {
        return SearchResult::NotLinearizable { linearizable_until: i64::MIN };
    }
    match run_strategy_limited(each, &plan, SearchStrategy::AggressivePruning, budget) {
        SearchResult::Linearizable(order) => SearchResult::Linearizable(order),
        _ => run_strategy(&plan, SearchStrategy::EarliestReturn, budget),
    }
}

/// Searches at a cost of at most `limit`, and subtracts the actual cost from `budget`.
fn run_strategy_limited(
    limit: u64,
    plan: &SearchPlan,
    strategy: SearchStrategy,
    budget: &mut u64,
) -> SearchResult {
    let mut left = limit;
    let found = run_strategy(plan, strategy, &mut left);
    *budget -= limit - left;
    found
}

fn run_strategy(plan: &SearchPlan, strategy: SearchStrategy, budget: &mut u64) -> SearchResult {
    let mut search = LinearizationSearch::new(plan, strategy);
    match search.run(budget) {
        Some(true) => SearchResult::Linearizable(search.full_linearization()),
        Some(false) => {
            SearchResult::NotLinearizable { linearizable_until: search.furthest_position }
        }
        None => {
            *budget = 0;
            SearchResult::BudgetExhausted
        }
    }
}
