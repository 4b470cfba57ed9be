//! Measures how each row of a report depends on each fitted constant or CPU cost.
//!
//! The constant is set to 80% and to 120% of its value, with everything else unchanged. A row's
//! elasticity is the relative change of its median divided by that of the constant. For an order,
//! the ratio of its last median to its first is used. Random streams are keyed, so both runs see
//! the same jitter and workload, and four seeds suffice.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use interrupt::InterruptHandler;
use runner::claims::accept::{elasticity, scale_constant};
use runner::claims::audit::uncertain_constants;
use runner::error::Error;
use sweep::batch::ScenarioSeeds;

use super::score::{ClaimScores, RunsByScenario, ScoredRow};
use super::selection::ClaimSelection;
use crate::batch::run_scenario_batch;

/// The maximum number of seeds for each perturbation.
const PERTURBATION_SEEDS_MAX: u64 = 4;
/// The two perturbed values of a constant, in percent.
const PERTURBATION_PERCENTS: [u64; 2] = [80, 120];

/// Identifies a constant by its profile and name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ProfileConstantId {
    pub profile: String,
    pub name: String,
}

/// The elasticity of each row with respect to each constant.
pub(super) struct Sensitivity {
    pub seed_range: Range<u64>,
    /// The perturbed constants, sorted.
    pub constants: BTreeSet<ProfileConstantId>,
    elasticities: BTreeMap<(ProfileConstantId, String), f64>,
}

impl Sensitivity {
    /// Returns the row's elasticity with respect to `constant`, or `None` if the row has no numeric
    /// value.
    pub fn elasticity(&self, constant: &ProfileConstantId, scored: &ScoredRow) -> Option<f64> {
        self.elasticities.get(&(constant.clone(), scored.row.name())).copied()
    }
}

/// A scenario with one constant changed.
struct Perturbation {
    constant: ProfileConstantId,
    scenario: String,
    /// The index into [`PERTURBATION_PERCENTS`].
    percent_index: usize,
    factor: f64,
}

/// Runs every scenario of `model` with each constant perturbed. Returns `None` if interrupted.
pub(super) fn measure_sensitivity(
    model: &ClaimSelection<'_>,
    baseline: &ClaimScores,
    seeds: Range<u64>,
    jobs: usize,
    interrupt: &InterruptHandler,
) -> Result<Option<Sensitivity>, Error> {
    let seed_range = seeds.start..seeds.end.min(seeds.start.saturating_add(PERTURBATION_SEEDS_MAX));
    let ClaimScores { runs_by_scenario, rows, .. } = baseline;
    let session = model.session;
    let mut steps = Vec::new();
    let mut orders = Vec::new();
    let mut constants = BTreeSet::new();
    for (name, scenario) in &model.required_scenarios() {
        let charged =
            runs_by_scenario.get(name).map(|runs| runs.charged_work_kinds()).unwrap_or_default();
        for constant in uncertain_constants(scenario, &charged) {
            let id = ProfileConstantId {
                profile: scenario.head.profile.0.clone(),
                name: constant.name.clone(),
            };
            for (percent_index, percent) in PERTURBATION_PERCENTS.into_iter().enumerate() {
                let Some((value, factor)) = scale_constant(&constant.value, percent) else {
                    continue;
                };
                let key = format!("profile.{}.value", constant.name);
                match ScenarioSeeds::new(
                    session,
                    model.name_or_path(name),
                    vec![(key, value)],
                    seed_range.clone(),
                ) {
                    Ok(order) => {
                        orders.push(order);
                        steps.push(Perturbation {
                            constant: id.clone(),
                            scenario: name.clone(),
                            percent_index,
                            factor,
                        });
                    }
                    Err(error) => {
                        session.emit_diagnostic(&format!("skipped a perturbation: {error}\n"))
                    }
                }
            }
            constants.insert(id);
        }
    }
    let Some(runs) = run_scenario_batch(session, "sensitivity", &orders, jobs, interrupt)? else {
        return Ok(None);
    };
    let mut changed: BTreeMap<(ProfileConstantId, usize), (RunsByScenario, f64)> = BTreeMap::new();
    for (step, runs) in steps.into_iter().zip(runs) {
        let slot = changed.entry((step.constant, step.percent_index)).or_default();
        slot.0.insert(step.scenario, Arc::new(runs));
        slot.1 = step.factor;
    }
    // Scenarios that do not use a constant keep their baseline runs.
    for (name, runs) in runs_by_scenario {
        for (changed, _) in changed.values_mut() {
            changed.entry(name.clone()).or_insert_with(|| runs.clone());
        }
    }
    let mut elasticities = BTreeMap::new();
    for constant in &constants {
        for scored in rows {
            let side = |side: usize| -> Option<(f64, f64)> {
                let (batch, factor) = changed.get(&(constant.clone(), side))?;
                let perturbed =
                    ScoredRow::new(&scored.scenario, &scored.row, batch, &seed_range).ok()?;
                Some((perturbed.scalar_value()?, *factor))
            };
            if let (Some(less), Some(more)) = (side(0), side(1))
                && let Some(e) = elasticity((less.0, more.0), (less.1, more.1))
            {
                elasticities.insert((constant.clone(), scored.row.name()), e);
            }
        }
    }
    Ok(Some(Sensitivity { seed_range, constants, elasticities }))
}
