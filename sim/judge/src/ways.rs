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
use crate::search::{Search, Way};

/// The result of a linearizability search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Found {
    /// A linearization, as the tasks' operation indices.
    Order(Vec<usize>),
    /// No linearization exists. All operations that returned before `reached` can be linearized.
    None { reached: i64 },
    /// The budget ran out before a verdict.
    Budget,
}

/// Each cheaper search gets the budget divided by this number.
const SHARE: u64 = 4;

/// Searches for a linearization and subtracts the cost from `budget`.
pub(crate) fn search(part: &Part, order: &ProgramOrder, budget: &mut u64) -> Found {
    let plan = Plan::of(part, order);
    if let Some(reached) = plan.hopeless() {
        return Found::None { reached };
    }
    if plan.mixed {
        return match within(*budget / 2, &plan, Way::Keen, budget) {
            Found::Budget => run(&plan, Way::Steady, budget),
            found => found,
        };
    }
    if plan.grows || plan.tasks.iter().all(|task| task.shuns.is_none()) {
        return run(&plan, Way::Steady, budget);
    }
    let each = *budget / SHARE;
    let relaxed = Plan::relaxed(part, order);
    let impossible = match relaxed.hopeless() {
        Some(_) => true,
        None => matches!(within(each, &relaxed, Way::Steady, budget), Found::None { .. }),
    };
    if impossible {
        return Found::None { reached: i64::MIN };
    }
    match within(each, &plan, Way::Bold, budget) {
        Found::Order(order) => Found::Order(order),
        _ => run(&plan, Way::Steady, budget),
    }
}

/// Searches at a cost of at most `limit`, and subtracts the actual cost from `budget`.
fn within(share: u64, plan: &Plan, way: Way, budget: &mut u64) -> Found {
    let mut left = share;
    let found = run(plan, way, &mut left);
    *budget -= share - left;
    found
}

fn run(plan: &Plan, way: Way, budget: &mut u64) -> Found {
    let mut search = Search::new(plan, way);
    match search.run(budget) {
        Some(true) => Found::Order(search.order()),
        Some(false) => Found::None { reached: search.reached },
        None => {
            *budget = 0;
            Found::Budget
        }
    }
}
