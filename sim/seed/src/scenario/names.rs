//! The names that a scenario defines: variables in `[vars]`, and groups of hosts in
//! `[cluster.group.NAME]`.
//!
//! `{NAME}` is replaced in all values of the scenario before they are read, unless the variable has
//! several values. Each seed then picks one, and only programs expand it.

use std::collections::BTreeMap;

use config::doc::{EffectiveSetting, RawValue, SettingsReader, TomlDoc};
use hardware::draw::RandomStreams;
use host::program::ScenarioNames;
use host::settings::SettingField;
use host::simulated::services::ServiceSpec;
use util::{Invalid, invalid};

use crate::plan::is_node_name;
use crate::readiness::ReadinessCondition;
use crate::registry::{BootFn, Definition, Params};

const VARIABLES_TABLE: &str = "vars";
const GROUPS_TABLE: &str = "cluster.group";
/// The key of a group that lists its hosts.
const HOSTS_KEY: &str = "hosts";
const BUILT_IN_NAMES: [&str; 5] = ["here", "host", "hosts", "id", "peers"];

/// The lists in `[cluster.draw]` or `[vars]`, by name.
pub(super) type Choices = BTreeMap<String, Vec<String>>;

/// The variables and groups of a scenario.
#[derive(Clone, Debug, Default)]
pub(crate) struct Names {
    /// Each variable has one value, or several from which each seed picks one.
    variables: Choices,
    groups: BTreeMap<String, HostGroup>,
}

#[derive(Clone, Debug, Default)]
struct HostGroup {
    hosts: Vec<String>,
    /// The node settings in which these hosts differ.
    settings: Params,
}

/// Picks this seed's value of the scenario key `key`.
pub(super) fn pick_value<'a>(
    streams: &RandomStreams,
    key: &str,
    values: &'a [String],
) -> &'a String {
    let mut rng = streams.stream(&format!("config {key}"), 0, 0);
    &values[rng.below(values.len() as u64) as usize]
}

/// The value at `index` of each list, which wraps around.
pub(super) fn nth_values(lists: &Choices, index: usize) -> impl Iterator<Item = (String, String)> {
    lists
        .iter()
        .filter_map(move |(name, it)| Some((name.clone(), it.iter().cycle().nth(index)?.clone())))
}

fn values_of(doc: &TomlDoc, key: &str) -> Vec<String> {
    match doc.get(key).map(|item| &item.value) {
        Some(RawValue::One(value)) => vec![value.clone()],
        Some(RawValue::Many(values)) => values.clone(),
        None => Vec::new(),
    }
}

/// The hosts of a group, which are written as a list or separated by commas.
fn hosts_of_group(doc: &TomlDoc, name: &str) -> Vec<String> {
    let lists = values_of(doc, &format!("{GROUPS_TABLE}.{name}.{HOSTS_KEY}"));
    lists.iter().flat_map(|list| list.split(',')).map(|host| host.trim().to_string()).collect()
}

/// Replaces the names whose value is the same in every seed.
pub(super) fn expand_constant_names(doc: &mut TomlDoc) {
    let is_allowed = |name: &String| !BUILT_IN_NAMES.contains(&name.as_str());
    for name in doc.children(VARIABLES_TABLE).into_iter().filter(is_allowed) {
        if let [value] = &values_of(doc, &format!("{VARIABLES_TABLE}.{name}"))[..] {
            doc.replace_in_values(&format!("{{{name}}}"), value);
        }
    }
    for name in doc.children(GROUPS_TABLE).into_iter().filter(is_allowed) {
        doc.replace_in_values(&format!("{{{name}}}"), &hosts_of_group(doc, &name).join(","));
    }
}

fn validate_name(name: &str) -> Result<(), Invalid> {
    if BUILT_IN_NAMES.contains(&name) {
        return Err(invalid!("`{{{name}}}` is built in; choose another name"));
    }
    if name.is_empty() || !name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_' || c == '-') {
        return Err("a name may have only letters, digits, `_` and `-`".into());
    }
    Ok(())
}

pub(super) fn read_variables(r: &mut SettingsReader<'_>, names: &mut Names) {
    r.declare_key("", VARIABLES_TABLE);
    if r.doc.get(VARIABLES_TABLE).is_some() {
        r.add_problem(VARIABLES_TABLE, "expected a table: write [vars], then NAME = VALUE");
    }
    for name in r.doc.children(VARIABLES_TABLE) {
        let key = r.declare_key(VARIABLES_TABLE, &name);
        let values = values_of(r.doc, &key);
        if let Err(why) = validate_name(&name) {
            r.add_problem(&key, why);
        }
        let origin = r.doc.get(&key).map(|item| item.place.clone()).unwrap_or_default();
        r.effective.push(EffectiveSetting { key: key.clone(), value: values.join(" | "), origin });
        if values.is_empty() {
            r.add_problem(&key, "expected a value, or a list from which each seed picks one");
        }
        names.variables.insert(name, values);
    }
}

/// `config` has the node's settings for the whole cluster.
pub(super) fn read_groups(
    r: &mut SettingsReader<'_>,
    node: &Definition<BootFn>,
    host_count: u64,
    config: &Params,
    names: &mut Names,
) {
    if r.doc.count_tables(GROUPS_TABLE) > 0 {
        r.accept_below(GROUPS_TABLE);
        return r.add_problem(GROUPS_TABLE, "a group has a name: write [cluster.group.NAME]");
    }
    let fields: Vec<SettingField> =
        node.fields.iter().map(|field| SettingField { default: "", ..field.clone() }).collect();
    let mut group_of_host = BTreeMap::new();
    for name in r.doc.children(GROUPS_TABLE) {
        let section = format!("{GROUPS_TABLE}.{name}");
        if let Err(why) = validate_name(&name) {
            r.add_problem(&section, why);
        } else if r.doc.get(&format!("{VARIABLES_TABLE}.{name}")).is_some() {
            r.add_problem(&section, format!("`{name}` is also a variable"));
        }
        let hosts = read_group_hosts(r, &name, host_count, &mut group_of_host);
        let mut settings = Params::new();
        r.read_fields(&section, "", &fields, &mut |key, text| {
            settings.insert(key.to_string(), text.to_string());
            node.validate_param(key, text)
        });
        if settings.contains_key("run") && config.contains_key("others") {
            r.add_problem(&section, "`others` would replace this group's `run`; remove `others`");
        }
        if r.problems.is_empty()
            && let Err(why) = node.make_with_overrides(config, &settings)
        {
            r.add_problem(&section, why);
        }
        names.groups.insert(name, HostGroup { hosts, settings });
    }
}

fn read_group_hosts(
    r: &mut SettingsReader<'_>,
    name: &str,
    host_count: u64,
    group_of_host: &mut BTreeMap<String, String>,
) -> Vec<String> {
    let section = format!("{GROUPS_TABLE}.{name}");
    r.read_list(&section, HOSTS_KEY);
    let key = format!("{section}.{HOSTS_KEY}");
    let hosts = hosts_of_group(r.doc, name);
    if hosts.is_empty() {
        r.add_problem(&key, "a group needs its hosts, such as `hosts = [\"n2\", \"n3\"]`");
    }
    for host in &hosts {
        if !is_node_name(host, host_count) {
            r.add_problem(
                &key,
                format!("unknown host `{host}`; the hosts are n1 to n{host_count}"),
            );
        } else if let Some(other) = group_of_host.insert(host.clone(), name.to_string()) {
            r.add_problem(&key, format!("{host} is already in the group `{other}`"));
        }
    }
    hosts
}

impl Names {
    /// This seed's value of each variable that has several.
    pub fn drawn_variables(
        &self,
        streams: &RandomStreams,
    ) -> impl Iterator<Item = (&String, &String)> {
        self.of_seed(streams).filter(|(name, _)| self.variables[*name].len() > 1)
    }

    fn of_seed(&self, streams: &RandomStreams) -> impl Iterator<Item = (&String, &String)> {
        self.variables.iter().map(|(name, values)| {
            (name, pick_value(streams, &format!("{VARIABLES_TABLE}.{name}"), values))
        })
    }

    /// The names as the programs of this seed see them.
    pub fn for_programs(&self, streams: &RandomStreams) -> ScenarioNames {
        let mut names = ScenarioNames::default();
        names
            .variables
            .extend(self.of_seed(streams).map(|(name, value)| (name.clone(), value.clone())));
        names.groups.extend(self.groups.iter().map(|(name, it)| (name.clone(), it.hosts.clone())));
        names
    }

    /// `params` with the first value of each variable, then with the second, and so on.
    pub fn variants(&self, params: &Params) -> Vec<Params> {
        let count = self.variables.values().map(Vec::len).fold(1, usize::max);
        let mut variants = vec![params.clone(); count];
        for (index, variant) in variants.iter_mut().enumerate() {
            for (name, value) in nth_values(&self.variables, index) {
                variant
                    .values_mut()
                    .for_each(|it| *it = it.replace(&format!("{{{name}}}"), &value));
            }
        }
        variants
    }

    /// The settings that each group overrides.
    pub(crate) fn settings_of_groups(&self) -> impl Iterator<Item = &Params> {
        self.groups.values().map(|group| &group.settings)
    }

    /// The settings that the group of `host` overrides.
    pub fn group_settings(&self, host: &str) -> Params {
        let group = self.groups.values().find(|group| group.hosts.iter().any(|it| it == host));
        group.map(|group| group.settings.clone()).unwrap_or_default()
    }

    /// The readiness condition of each host that runs the node.
    pub(crate) fn readiness_conditions(
        &self,
        node: &Definition<BootFn>,
        config: &Params,
        host_count: u64,
    ) -> Vec<Option<ReadinessCondition>> {
        let Some(condition_of) = &node.readiness else { return Vec::new() };
        self.settings_of_hosts(config, host_count).map(|it| condition_of(&it)).collect()
    }

    /// How each host that runs the node is supervised. Empty if the node has no such settings.
    pub fn service_specs(
        &self,
        node: &Definition<BootFn>,
        config: &Params,
        host_count: u64,
    ) -> Vec<ServiceSpec> {
        let Some(spec_of) = &node.service else { return Vec::new() };
        self.settings_of_hosts(config, host_count).map(|it| spec_of(&it)).collect()
    }

    fn settings_of_hosts(&self, config: &Params, host_count: u64) -> impl Iterator<Item = Params> {
        (1..=host_count).map(|number| {
            config.clone().into_iter().chain(self.group_settings(&format!("n{number}"))).collect()
        })
    }

    /// The group of each host that has one.
    pub fn groups_by_host(&self) -> BTreeMap<String, String> {
        let groups = self.groups.iter();
        groups
            .flat_map(|(name, it)| it.hosts.iter().map(|host| (host.clone(), name.clone())))
            .collect()
    }
}
