//! The names that resolve to hosts, the changes of their addresses, and the faults on lookups.

use std::collections::{BTreeMap, BTreeSet};

use host::internal::services::{DnsFault, ServiceSpec};

use super::env::Env;

#[derive(Default)]
pub(crate) struct HostNames {
    /// The names of groups and the aliases, in lower case.
    hosts_by_name: BTreeMap<String, BTreeSet<usize>>,
    address_change_counts: BTreeMap<usize, u32>,
    /// By the host that queries, and the plan entry.
    dns_faults: BTreeMap<(usize, usize), DnsFault>,
    /// Whether any seed of the scenario may have a fault on lookups or addresses.
    pub has_faults: bool,
}

impl HostNames {
    pub fn new(env: &Env, specs: &[ServiceSpec], has_faults: bool) -> HostNames {
        let mut hosts_by_name = BTreeMap::<_, BTreeSet<_>>::new();
        for group in env.scenario_names.groups.keys() {
            hosts_by_name
                .entry(group.to_lowercase())
                .or_default()
                .extend(env.hosts_of_group(group));
        }
        for (host, spec) in specs.iter().enumerate() {
            for alias in &spec.aliases {
                let alias = alias.replace("{id}", &(host + 1).to_string());
                let alias = alias.replace("{host}", env.hosts[host].name());
                hosts_by_name.entry(alias.to_lowercase()).or_default().insert(host);
            }
        }
        HostNames { hosts_by_name, has_faults, ..HostNames::default() }
    }

    /// A name leaves out the hosts that are down, unless all are.
    pub fn resolve(&self, env: &Env, name: &str) -> Vec<String> {
        if env.hosts.index_of(name).is_some() && !self.hosts_by_name.contains_key(name) {
            return vec![name.to_string()];
        }
        let hosts = self.hosts_by_name.get(name).into_iter().flatten().map(|it| &env.hosts[*it]);
        let is_any_up = hosts.clone().any(|host| host.has_process());
        hosts.filter(|host| host.has_process() || !is_any_up).map(|it| it.name().into()).collect()
    }

    pub fn address_change_count(&self, host: usize) -> u32 {
        self.address_change_counts.get(&host).copied().unwrap_or_default()
    }

    pub fn change_address(&mut self, host: usize) {
        *self.address_change_counts.entry(host).or_default() += 1;
    }

    pub fn begin_fault(&mut self, host: usize, plan_entry: usize, fault: DnsFault) {
        self.dns_faults.insert((host, plan_entry), fault);
    }

    pub fn end_fault(&mut self, host: usize, plan_entry: usize) {
        self.dns_faults.remove(&(host, plan_entry));
    }

    /// Of several faults, the most severe applies.
    pub fn apply_fault(&self, env: &mut Env, host: usize) -> Option<DnsFault> {
        let faults = self.dns_faults.range((host, 0)..(host + 1, 0));
        let ((_, plan_entry), fault) = faults.max_by_key(|(_, fault)| **fault)?;
        env.faults.add_effects(*plan_entry, 1);
        env.add_to_digest("dns_fault", env.hosts.rng_key(host), 0);
        Some(*fault)
    }
}
