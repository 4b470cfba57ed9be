//! Measures how each row of a report depends on each fitted constant or CPU cost.
//!
//! The constant is set to 80% and to 120% of its value, with everything else unchanged. A row's
//! elasticity is the relative change of its median divided by that of the constant. For an order,
//! the ratio of its last median to its first is used. Random streams are keyed, so both runs see
//! the same jitter and workload, and four seeds suffice.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use kernel::claims::accept::{elasticity, scaled};
use kernel::claims::audit::uncertain;
use kernel::error::Error;
use kernel::sweep::batch::BatchEntry;
use report::interrupt::Interrupt;

use super::score::{RunsByScenario, ScoredRow, Scores};
use super::selection::Selection;
use crate::batch::run_batch;

/// The maximum number of seeds for each perturbation.
const SEEDS: u64 = 4;
/// The two perturbed values of a constant, in percent.
const STEPS: [u64; 2] = [80, 120];

/// Identifies a constant by its profile and name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ConstantId {
    pub profile: String,
    pub name: String,
}

/// The elasticity of each row with respect to each constant.
pub(super) struct Sensitivity {
    pub seeds: Range<u64>,
    /// The perturbed constants, sorted.
    pub constants: Vec<ConstantId>,
    cells: BTreeMap<(ConstantId, String), f64>,
}

impl Sensitivity {
    /// Returns the row's elasticity with respect to `constant`, or `None` if the row has no numeric
    /// value.
    pub fn elasticity(&self, constant: &ConstantId, scored: &ScoredRow) -> Option<f64> {
        self.cells.get(&(constant.clone(), scored.row.name())).copied()
    }
}

/// A scenario with one constant changed.
struct Perturbation {
    constant: ConstantId,
    scenario: String,
    /// The index into [`STEPS`].
    side: usize,
    factor: f64,
}

/// Runs every scenario of `model` with each constant perturbed. Returns `None` if interrupted.
pub(super) fn sensitivity(
    model: &Selection<'_>,
    baseline: &Scores,
    seeds: Range<u64>,
    jobs: usize,
    interrupt: &Interrupt,
) -> Result<Option<Sensitivity>, Error> {
    let seeds = seeds.start..seeds.end.min(seeds.start.saturating_add(SEEDS));
    let Scores { batch, rows, .. } = baseline;
    let session = model.session;
    let mut steps = Vec::new();
    let mut orders = Vec::new();
    let mut constants = Vec::new();
    for (name, scenario) in &model.scenarios() {
        let charged = batch.get(name).map(|runs| runs.charged()).unwrap_or_default();
        for constant in uncertain(scenario, &charged) {
            let id = ConstantId {
                profile: scenario.head.profile.0.clone(),
                name: constant.name.clone(),
            };
            for (side, percent) in STEPS.into_iter().enumerate() {
                let Some((value, factor)) = scaled(&constant.value, percent) else { continue };
                let key = format!("profile.{}.value", constant.name);
                match BatchEntry::new(
                    session,
                    model.name_or_path(name),
                    vec![(key, value)],
                    seeds.clone(),
                ) {
                    Ok(order) => {
                        orders.push(order);
                        steps.push(Perturbation {
                            constant: id.clone(),
                            scenario: name.clone(),
                            side,
                            factor,
                        });
                    }
                    Err(error) => session.note(&format!("skipped a perturbation: {error}\n")),
                }
            }
            if !constants.contains(&id) {
                constants.push(id);
            }
        }
    }
    let Some(runs) = run_batch(session, "sensitivity", &orders, jobs, interrupt)? else {
        return Ok(None);
    };
    constants.sort();
    let mut changed: BTreeMap<(ConstantId, usize), (RunsByScenario, f64)> = BTreeMap::new();
    for (step, runs) in steps.into_iter().zip(runs) {
        let slot = changed.entry((step.constant, step.side)).or_default();
        slot.0.insert(step.scenario, Arc::new(runs));
        slot.1 = step.factor;
    }
    // Scenarios that do not use a constant keep their baseline runs.
    for (name, runs) in batch {
        for (changed, _) in changed.values_mut() {
            changed.entry(name.clone()).or_insert_with(|| runs.clone());
        }
    }
    let mut cells = BTreeMap::new();
    for constant in &constants {
        for scored in rows {
            let side = |side: usize| -> Option<(f64, f64)> {
                let (batch, factor) = changed.get(&(constant.clone(), side))?;
                let perturbed =
                    ScoredRow::new(&scored.scenario, &scored.row, batch, &seeds).ok()?;
                Some((perturbed.number()?, *factor))
            };
            if let (Some(less), Some(more)) = (side(0), side(1))
                && let Some(e) = elasticity((less.0, more.0), (less.1, more.1))
            {
                cells.insert((constant.clone(), scored.row.name()), e);
            }
        }
    }
    Ok(Some(Sensitivity { seeds, constants, cells }))
}
