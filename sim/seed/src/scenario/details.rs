//! The typed parts of a scenario that the frozen [`Scenario`] has no field for. This is where it
//! grows.
//!
//! They travel in the one private slot that a `Scenario` has, inside its `atlas`. A program written
//! against a release may build or edit a `Scenario` by hand. Its public fields are then converted,
//! here and only here.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use host::internal::is_set_by_flag;

use super::Scenario;
use super::date::StartDate;
use super::names::{Names, nth_values};
use super::settings::OptionalKeys;
use crate::aim::{Aim, aimable_entries};
use crate::check::FinalFault;
use crate::costs::{CostStore, MeasuredCosts};
use crate::doc::EffectiveSetting;
use crate::engine::placement::Placement;
use crate::model::tolerance::Opaque;
use crate::plan::{FaultEntry, FaultSpec};
use crate::registry::Params;

#[derive(Clone, Debug, Default)]
pub(crate) struct Details {
    pub keys: OptionalKeys,
    pub names: Names,
    pub faults: Vec<FaultEntry>,
    /// One entry for each of `Scenario::workloads`.
    pub workload_settings: Vec<Params>,
    /// The effective settings that neither a file nor a flag has set.
    pub defaulted_keys: BTreeSet<String>,
    /// Whether runs report their sites even without an aim.
    pub records_sites: bool,
    /// Whether they also report the time of each visit.
    pub records_visits: bool,
    /// Where the faults of a plan fire, if not at their recorded times.
    pub placements: Vec<Placement>,
    /// Replaces the final fault of the seeds that have one.
    pub final_fault: Option<FinalFault>,
    /// Whether runs end once they know how fast the service starts and fails over.
    pub is_timing_probe: bool,
    /// Whether any fault acts on lookups or addresses.
    pub has_name_faults: bool,
    /// The date that follows from the scenario's files. It is not among the effective settings, so
    /// that new certificates do not make it another scenario.
    pub derived_date: Option<StartDate>,
    /// What its runs have measured, if they charge computation. Copies of the scenario share it.
    pub costs: Arc<CostStore>,
}

/// The details that were read from a file, and the public fields that describe the same.
#[derive(Debug)]
struct Attached {
    details: Arc<Details>,
    effective: Vec<EffectiveSetting>,
    faults: Vec<FaultSpec>,
}

impl Opaque for Attached {}

impl Details {
    /// The entries from which a search can aim faults.
    pub fn aimable_entries(&self, host_count: u64) -> Vec<&FaultEntry> {
        let has_groups = self.names.settings_of_groups().next().is_some();
        aimable_entries(&self.faults, host_count, has_groups)
    }
}

impl Scenario {
    pub(super) fn with_details(mut self, details: Details) -> Scenario {
        let details = Arc::new(details);
        let attached =
            Attached { details, effective: self.effective.clone(), faults: self.faults.clone() };
        self.atlas.scenario_details = Some(Arc::new(attached));
        self
    }

    pub(crate) fn details(&self) -> Arc<Details> {
        let attached = self
            .atlas
            .scenario_details
            .as_deref()
            .and_then(|it| (it as &dyn Any).downcast_ref::<Attached>());
        let unedited = attached.filter(|it| it.effective == self.effective);
        if let Some(attached) = unedited.filter(|it| it.faults == self.faults) {
            return attached.details.clone();
        }
        let mut details =
            unedited.map_or_else(|| self.convert_settings(), |it| Details::clone(&it.details));
        details.has_name_faults |= attached.is_some_and(|it| it.details.has_name_faults);
        let known = attached.map_or(&[][..], |it| &it.details.faults);
        details.faults =
            self.faults.iter().map(|spec| FaultEntry::from_released(spec, known)).collect();
        Arc::new(details)
    }

    /// Reads the settings from `effective`, as fc6327ef did.
    fn convert_settings(&self) -> Details {
        let mut details = Details::default();
        for EffectiveSetting { key, value, origin } in &self.effective {
            let name = key.strip_prefix("cluster.config.").or(key.strip_prefix("cluster.draw."));
            if !name.is_some_and(|it| self.config.contains_key(it) || self.choices.contains_key(it))
            {
                details.keys.set(key, value);
            }
            details.names.set(key, value);
            if origin.split(' ').next() == Some("default") {
                details.defaulted_keys.insert(key.clone());
            }
        }
        for index in 0..self.workloads.len() {
            let table = format!("workload.{index}.");
            let written =
                self.effective.iter().filter(|it| !details.defaulted_keys.contains(&it.key));
            let settings = written.filter_map(|setting| {
                let name = setting.key.strip_prefix(&table)?;
                (name != "kind" && name != "before").then(|| (name.into(), setting.value.clone()))
            });
            details.workload_settings.push(settings.collect());
        }
        let set_by_flag = self.effective.iter().filter(|it| is_set_by_flag(&it.origin));
        for name in set_by_flag.filter_map(|it| it.key.strip_prefix("cluster.config.")) {
            details.keys.node_choices.remove(name);
        }
        details.keys.has_default_checks = details.defaulted_keys.contains("check.always");
        details
    }
}

/// A copy of `scenario` whose runs report their sites. `aim` replaces the scenario's own.
pub fn with_sites(scenario: &Scenario, aim: Option<&Aim>) -> Scenario {
    let mut details = Details { records_sites: true, ..Details::clone(&scenario.details()) };
    if let Some(aim) = aim {
        details.keys.top_level.aim = aim.clone();
    }
    scenario.clone().with_details(details)
}

/// A copy of `scenario` whose runs report every visit of a site.
pub fn with_visits(scenario: &Scenario) -> Scenario {
    let details = Details::clone(&scenario.details());
    scenario.clone().with_details(Details { records_sites: true, records_visits: true, ..details })
}

/// A copy of `scenario` that reports its sites, and fires the faults of a plan as `placements` says.
pub fn with_placements(scenario: &Scenario, placements: Vec<Placement>) -> Scenario {
    let details = Details::clone(&scenario.details());
    scenario.clone().with_details(Details { records_sites: true, placements, ..details })
}

/// Replaces the effective values of some keys, which is what reports and hashes see. Runs keep the
/// values that were read.
pub fn with_shown_values(mut scenario: Scenario, values: &BTreeMap<String, String>) -> Scenario {
    let details = Details::clone(&scenario.details());
    for setting in &mut scenario.effective {
        if let Some(value) = values.get(&setting.key) {
            setting.value.clone_from(value);
        }
    }
    scenario.with_details(details)
}

/// A copy of `scenario` with another final fault.
pub fn with_final_fault(scenario: &Scenario, fault: FinalFault) -> Scenario {
    let details = Details::clone(&scenario.details());
    scenario.clone().with_details(Details { final_fault: Some(fault), ..details })
}

/// A copy of `scenario` whose runs end as soon as their `service_times` are known.
pub fn as_timing_probe(scenario: &Scenario) -> Scenario {
    let details = Details { is_timing_probe: true, ..Details::clone(&scenario.details()) };
    scenario.clone().with_details(details)
}

/// A copy of `scenario` without the faults that no plan has: the final fault, and a minority that is cut off.
pub fn without_closing_faults(scenario: &Scenario) -> Scenario {
    let mut details = Details::clone(&scenario.details());
    details.keys.check.final_fault_chance = host::unit::Ratio(0);
    details.keys.check.majority_serves = false;
    scenario.clone().with_details(details)
}

/// A copy of `scenario`, which has no key `date`, whose runs start at `date`.
pub fn with_derived_date(scenario: &Scenario, date: StartDate) -> Scenario {
    let details = Details { derived_date: Some(date), ..Details::clone(&scenario.details()) };
    scenario.clone().with_details(details)
}

/// The date of [`with_derived_date`].
pub fn derived_date(scenario: &Scenario) -> Option<StartDate> {
    scenario.details().derived_date
}

/// Whether the scenario has `computation = "charged"`.
pub fn charges_computation(scenario: &Scenario) -> bool {
    scenario.details().keys.charges_computation()
}

/// The value of the key `costs`, if it is set.
pub fn costs_path(scenario: &Scenario) -> Option<String> {
    Some(scenario.details().keys.top_level.costs.0.clone()).filter(|path| !path.is_empty())
}

/// A copy of `scenario` whose runs know only these costs, and those that they measure themselves.
pub fn with_costs(scenario: &Scenario, costs: MeasuredCosts) -> Scenario {
    let costs = Arc::new(CostStore::starting_with(costs));
    scenario.clone().with_details(Details { costs, ..Details::clone(&scenario.details()) })
}

/// The costs that the runs of `seed` were given or have measured so far.
pub fn costs_of_seed(scenario: &Scenario, seed: u64) -> MeasuredCosts {
    scenario.details().costs.of_seed(seed)
}

/// The costs that replay a recent run of `scenario`, if it has charged computation.
pub fn costs_of_run(scenario: &Scenario, seed: u64, digest: &str) -> Option<MeasuredCosts> {
    scenario.details().costs.of_run(seed, digest)
}

/// The kinds of the faults that a search may add to `scenario`, or the reason why it may add none.
pub fn aimable_fault_kinds(scenario: &Scenario) -> Result<BTreeSet<String>, &'static str> {
    let details = scenario.details();
    let entries = details.aimable_entries(scenario.cluster.hosts);
    if scenario.shows.is_some() {
        Err("`[shows]` describes the effect of the scenario's own faults")
    } else if !details.keys.check.steady_from.is_zero() {
        Err("`check.steady_from` requires service under the scenario's own faults")
    } else if entries.is_empty() || scenario.swarm.disables_all_faults() {
        Err("it needs an enabled `[[fault]]` whose `on` is `one`, a role or the names of hosts")
    } else {
        Ok(entries.iter().map(|entry| entry.kind.clone()).collect())
    }
}

/// The value of `ci.weight`.
pub fn ci_weight(scenario: &Scenario) -> u64 {
    scenario.details().keys.ci.weight
}

/// The effective settings of `scenario` that a file or a flag has set.
pub fn explicit_settings(scenario: &Scenario) -> impl Iterator<Item = &EffectiveSetting> {
    let details = scenario.details();
    scenario.effective.iter().filter(move |setting| !details.defaulted_keys.contains(&setting.key))
}

/// The settings of the cluster's nodes and of each group, in enough variants to include every value
/// in `[cluster.draw]` and `[vars]`.
pub fn node_settings(scenario: &Scenario) -> Vec<Params> {
    let names = &scenario.details().names;
    let mut all = Vec::new();
    for index in 0..scenario.choices.values().map(Vec::len).fold(1, usize::max) {
        let drawn: Params = nth_values(&scenario.choices, index).collect();
        for group in [&Params::new()].into_iter().chain(names.settings_of_groups()) {
            let layers = [&scenario.config, &drawn, group];
            all.extend(names.variants(&layers.into_iter().flat_map(Params::clone).collect()));
        }
    }
    all
}

/// The settings of the node on `host`, apart from those that a seed picks.
pub fn settings_of_host(scenario: &Scenario, host: &str) -> Params {
    scenario
        .config
        .clone()
        .into_iter()
        .chain(scenario.details().names.group_settings(host))
        .collect()
}

/// The settings of each workload, in enough variants to include every value in `[vars]`.
pub fn workload_settings(scenario: &Scenario) -> Vec<Vec<Params>> {
    let details = scenario.details();
    details.workload_settings.iter().map(|params| details.names.variants(params)).collect()
}

/// The group of each host that has one.
pub fn groups_by_host(scenario: &Scenario) -> BTreeMap<String, String> {
    scenario.details().names.groups_by_host()
}
