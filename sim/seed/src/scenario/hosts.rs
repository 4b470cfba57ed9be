//! The settings that a scenario's hosts may get, over all seeds.

use std::collections::BTreeMap;

use super::Scenario;
use super::names::nth_values;
use crate::registry::Params;

impl Scenario {
    /// The settings of the cluster's nodes and of each group, in enough variants to include every value
    /// in `[cluster.draw]` and `[vars]`.
    pub fn node_settings(&self) -> Vec<Params> {
        let mut all = Vec::new();
        for index in 0..self.choices.values().map(Vec::len).fold(1, usize::max) {
            let drawn: Params = nth_values(&self.choices, index).collect();
            for group in [&Params::new()].into_iter().chain(self.names.settings_of_groups()) {
                let layers = [&self.config, &drawn, group];
                all.extend(
                    self.names.variants(&layers.into_iter().flat_map(Params::clone).collect()),
                );
            }
        }
        all
    }

    /// The settings of the node on `host`, apart from those that a seed picks.
    pub fn settings_of_host(&self, host: &str) -> Params {
        self.config.clone().into_iter().chain(self.names.group_settings(host)).collect()
    }

    /// The settings of each workload, in enough variants to include every value in `[vars]`.
    pub fn workload_settings(&self) -> Vec<Vec<Params>> {
        self.workload_params.iter().map(|params| self.names.variants(params)).collect()
    }

    /// The group of each host that has one.
    pub fn groups_by_host(&self) -> BTreeMap<String, String> {
        self.names.groups_by_host()
    }
}
