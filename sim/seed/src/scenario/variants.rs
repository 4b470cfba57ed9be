//! Copies of a scenario whose runs record more, or differ in a way that no file can ask for.

use std::collections::BTreeSet;
use std::sync::Arc;

use host::unit::Ratio;

use super::Scenario;
use crate::aim::{Aim, aimable_entries};
use crate::check::FinalFault;
use crate::costs::{CostStore, MeasuredCosts};
use crate::engine::placement::Placement;
use crate::plan::FaultSpec;

impl Scenario {
    /// A copy whose runs report their sites. `aim` replaces the scenario's own.
    pub fn with_sites(&self, aim: Option<&Aim>) -> Scenario {
        let mut copy = Scenario { records_sites: true, ..self.clone() };
        if let Some(aim) = aim {
            copy.head.aim = aim.clone();
        }
        copy
    }

    /// A copy whose runs report every visit of a site.
    pub fn with_visits(&self) -> Scenario {
        Scenario { records_sites: true, records_visits: true, ..self.clone() }
    }

    /// A copy that reports its sites, and fires the faults of a plan as `placements` says.
    pub fn with_placements(&self, placements: Vec<Placement>) -> Scenario {
        Scenario { records_sites: true, placements, ..self.clone() }
    }

    /// A copy with another final fault. The checks still expect the scenario's own.
    pub fn with_final_fault(&self, final_fault: FinalFault) -> Scenario {
        Scenario { final_fault, ..self.clone() }
    }

    /// A copy whose runs end as soon as their `service_times` are known.
    pub fn to_timing_probe(&self) -> Scenario {
        Scenario { is_timing_probe: true, ..self.clone() }
    }

    /// A copy without the faults that no plan has: the final fault, and a minority that is cut off.
    pub fn without_closing_faults(&self) -> Scenario {
        let mut copy = self.clone();
        copy.check.final_fault_chance = Ratio(0);
        copy.check.majority_serves = false;
        copy
    }

    /// A copy whose runs know only these costs, and those that they measure themselves.
    pub fn with_costs(&self, costs: MeasuredCosts) -> Scenario {
        Scenario { costs: Arc::new(CostStore::starting_with(costs)), ..self.clone() }
    }

    /// The value of the key `costs`, if it is set.
    pub fn costs_path(&self) -> Option<String> {
        Some(self.head.costs.0.clone()).filter(|path| !path.is_empty())
    }

    /// The costs that the runs of `seed` were given or have measured so far.
    pub fn costs_of_seed(&self, seed: u64) -> MeasuredCosts {
        self.costs.of_seed(seed)
    }

    /// The costs that replay a recent run, if it has charged computation.
    pub fn costs_of_run(&self, seed: u64, digest: &str) -> Option<MeasuredCosts> {
        self.costs.of_run(seed, digest)
    }

    /// The entries from which a search can aim faults.
    pub(crate) fn aimable_entries(&self) -> Vec<&FaultSpec> {
        let has_groups = self.names.settings_of_groups().next().is_some();
        aimable_entries(&self.faults, self.cluster.hosts, has_groups)
    }

    /// The kinds of the faults that a search may add, or the reason why it may add none.
    pub fn aimable_fault_kinds(&self) -> Result<BTreeSet<String>, &'static str> {
        let entries = self.aimable_entries();
        if self.shows.is_some() {
            Err("`[shows]` describes the effect of the scenario's own faults")
        } else if !self.check.steady_from.is_zero() {
            Err("`check.steady_from` requires service under the scenario's own faults")
        } else if entries.is_empty() || self.swarm.disables_all_faults() {
            Err("it needs an enabled `[[fault]]` whose `on` is `one`, a role or the names of hosts")
        } else {
            Ok(entries.iter().map(|entry| entry.kind.clone()).collect())
        }
    }
}
