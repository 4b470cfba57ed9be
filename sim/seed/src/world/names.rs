//! The names that resolve to hosts, their networks and addresses, and the faults on lookups.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use host::simulated::addresses::{
    ADDRESSES_PER_HOST, Attachment, DnsFault, Route, dynamic_address, owner_of_dynamic_address,
};
use host::simulated::services::{ContainerId, ServiceSpec};

use super::env::Env;

#[derive(Default)]
pub(crate) struct HostNames {
    /// The names of groups and the aliases, in lower case.
    hosts_by_name: BTreeMap<String, BTreeSet<usize>>,
    /// By node. A host without any is on every network, as all clients are.
    attachments: Vec<Vec<Attachment>>,
    hosts_by_static_address: BTreeMap<Ipv4Addr, usize>,
    address_change_counts: BTreeMap<usize, u32>,
    /// By the host that queries, and the plan entry.
    dns_faults: BTreeMap<(usize, usize), DnsFault>,
    /// Whether any seed of the scenario may have a fault on lookups or addresses.
    has_faults: bool,
}

impl HostNames {
    pub fn new(env: &Env, specs: &[ServiceSpec], has_faults: bool) -> HostNames {
        let mut names = HostNames { has_faults, ..HostNames::default() };
        let mut replica_numbers = BTreeMap::new();
        for group in env.scenario_names.groups.keys() {
            let hosts = names.hosts_by_name.entry(group.to_lowercase()).or_default();
            hosts.extend(env.hosts_of_group(group));
            replica_numbers.extend(env.hosts_of_group(group).zip(1..));
        }
        for (host, spec) in specs.iter().enumerate() {
            let replica_number: usize = replica_numbers.get(&host).copied().unwrap_or(host + 1);
            for alias in &spec.aliases {
                let alias = alias.replace("{id}", &(host + 1).to_string());
                let alias = alias.replace("{host}", env.hosts[host].name());
                let alias = alias.replace("{#}", &replica_number.to_string());
                names.hosts_by_name.entry(alias.to_lowercase()).or_default().insert(host);
            }
            let addresses = spec.networks.0.iter().filter_map(|it| Some((it.address?, host)));
            names.hosts_by_static_address.extend(addresses);
            names.attachments.push(spec.networks.0.clone());
        }
        (0..env.hosts.len()).for_each(|host| names.skip_static_addresses(env, host));
        names
    }

    fn attachments_of(&self, host: usize) -> &[Attachment] {
        self.attachments.get(host).map_or(&[], Vec::as_slice)
    }

    /// Whether `host` is on `network`, for which `None` means any.
    fn is_on(&self, host: usize, network: Option<&str>) -> bool {
        let own = self.attachments_of(host);
        own.is_empty() || network.is_none_or(|name| own.iter().any(|it| it.network == name))
    }

    /// The networks of `host`, as [`Self::is_on`] takes them.
    fn networks_of(&self, host: usize) -> impl Iterator<Item = Option<&str>> {
        let own = self.attachments_of(host);
        own.iter().map(|it| Some(it.network.as_str())).chain(own.is_empty().then_some(None))
    }

    pub fn requires_dns(&self, host: usize) -> bool {
        self.has_faults || !self.attachments_of(host).is_empty()
    }

    /// As in Docker, the first of the viewer's networks that knows the name answers, and `NAME.NETWORK`
    /// selects one. Source: `Sandbox.ResolveName` in moby's libnetwork.
    pub fn resolve(&self, env: &Env, viewer: usize, name: &str) -> Vec<String> {
        let plain = self.networks_of(viewer).map(|network| (name, network));
        let qualified = self.networks_of(viewer).filter_map(|network| {
            Some((name.strip_suffix(&network?.to_lowercase())?.strip_suffix('.')?, network))
        });
        let mut answers = plain.chain(qualified).map(|(name, network)| {
            let holders = self.holders_of(env, name, network);
            let (up, down): (Vec<_>, Vec<_>) =
                holders.into_iter().partition(|host| env.hosts[*host].has_process());
            // A viewer on every network stands for a client that uses a published port.
            if up.is_empty() && network.is_none() { down } else { up }
        });
        let hosts = answers.find(|hosts| !hosts.is_empty()).unwrap_or_default();
        hosts.into_iter().map(|host| env.hosts[host].name().into()).collect()
    }

    fn holders_of(&self, env: &Env, name: &str, network: Option<&str>) -> BTreeSet<usize> {
        let mut hosts = match self.hosts_by_name.get(name) {
            Some(hosts) => hosts.clone(),
            None => env.hosts.index_of(name).into_iter().collect(),
        };
        hosts.retain(|host| self.is_on(*host, network));
        let has_alias = |it: &Attachment| {
            network.is_none_or(|network| it.network == network)
                && it.aliases.iter().any(|alias| alias.eq_ignore_ascii_case(name))
        };
        hosts.extend(
            (0..self.attachments.len()).filter(|it| self.attachments[*it].iter().any(has_alias)),
        );
        hosts
    }

    /// The static address of `host` on a network of `viewer`, or else its only or its dynamic one.
    pub fn address_of(&self, env: &Env, viewer: usize, host: usize) -> Ipv4Addr {
        let own = self.attachments_of(host);
        let common = own.iter().filter(|it| self.is_on(viewer, Some(&it.network)));
        let fixed = common.chain(own).find_map(|it| it.address);
        fixed.unwrap_or_else(|| dynamic_address(env.hosts[host].name(), self.change_count(host)))
    }

    pub fn route(&self, env: &Env, viewer: usize, address: Ipv4Addr) -> Route {
        let to = |host: usize| {
            let is_near = self.networks_of(viewer).any(|network| self.is_on(host, network));
            if is_near { Route::Host(env.hosts[host].name().into()) } else { Route::Filtered }
        };
        if let Some(host) = self.hosts_by_static_address.get(&address) {
            return to(*host);
        }
        let Some((name, count)) = owner_of_dynamic_address(address) else {
            return Route::Unreachable;
        };
        let host = env.hosts.index_of(&name);
        match host.map_or(0, |host| self.change_count(host)) {
            current if current % ADDRESSES_PER_HOST == count => host.map_or(Route::Host(name), to),
            current if current > count => Route::Abandoned,
            _ => Route::Unreachable,
        }
    }

    fn change_count(&self, host: usize) -> u32 {
        self.address_change_counts.get(&host).copied().unwrap_or_default()
    }

    /// The id of the old container no longer resolves.
    pub(crate) fn replace_container_id(
        &mut self,
        host: usize,
        old: Option<ContainerId>,
        new: ContainerId,
    ) {
        if let Some(old) = old {
            self.hosts_by_name.remove(&old.to_string());
        }
        self.hosts_by_name.entry(new.to_string()).or_default().insert(host);
    }

    /// A static address stays.
    pub(crate) fn change_address(&mut self, env: &Env, host: usize) {
        *self.address_change_counts.entry(host).or_default() += 1;
        self.skip_static_addresses(env, host);
    }

    /// Keeps the dynamic address of `host` from being the static one of another.
    fn skip_static_addresses(&mut self, env: &Env, host: usize) {
        let name = env.hosts[host].name();
        let is_free = |count: &u32| {
            !self.hosts_by_static_address.contains_key(&dynamic_address(name, *count))
        };
        let first = self.change_count(host);
        if let Some(count) =
            (first..first + ADDRESSES_PER_HOST).find(is_free).filter(|it| *it > first)
        {
            self.address_change_counts.insert(host, count);
        }
    }

    pub(crate) fn begin_fault(&mut self, host: usize, plan_entry: usize, fault: DnsFault) {
        self.dns_faults.insert((host, plan_entry), fault);
    }

    pub(crate) fn end_fault(&mut self, host: usize, plan_entry: usize) {
        self.dns_faults.remove(&(host, plan_entry));
    }

    /// Of several faults, the most severe applies.
    pub(crate) fn apply_fault(&self, env: &mut Env, host: usize) -> Option<DnsFault> {
        let faults = self.dns_faults.range((host, 0)..(host + 1, 0));
        let ((_, plan_entry), fault) = faults.max_by_key(|(_, fault)| **fault)?;
        env.faults.add_effects(*plan_entry, 1);
        env.add_to_digest("dns_fault", env.hosts.rng_key(host), 0);
        Some(*fault)
    }
}
