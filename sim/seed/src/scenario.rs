//! Scenarios. A scenario is a file that describes one experiment and is named `cause_verb_effect`.
//! Reading it resolves every name against the registry, checks every value against its allowed
//! range, and records where each value came from. All errors in a file are reported together, each
//! with its location.

mod checks;
mod fault_limits;
mod incident;
pub mod keys;
pub(crate) mod names;
mod settings;
pub mod sibling;
mod triggers;
mod workloads;

pub use checks::CheckUse;
pub use fault_limits::translate_legacy_key;
pub use incident::PublishedIncident;
pub use settings::OPTIONAL_KEYS;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use host::settings::{Setting, SettingField, Text};
use host::unit::{Ratio, Size};

use crate::check::{CheckSettings, Measure};
use crate::claims::Claims;
use crate::condition::{parse_quantity, validate_quantity};
use crate::doc::{EffectiveSetting, Problem, RawValue, SettingsReader, TomlDoc};
use crate::draw::RandomStreams;
use crate::fault::NodeSettingOverrides;
use crate::model::tolerance::CorruptionBudgets;
use crate::plan::{FaultSpec, Swarm};
use crate::profile::Profile;
use crate::registry::{
    BootFn, CheckDefinition, Params, PropertyKind, Registry, did_you_mean, unknown_name_error,
};
use crate::workload::Workload;

host::settings! {
    /// The top-level keys of a scenario.
    pub struct TopLevelKeys {
        /// A one-line summary of the scenario.
        title: Text = "";
        /// A description of what happens in the scenario and why it matters.
        about: Text = "";
        /// A base scenario, from which this one inherits every key that it does not set, except
        /// `title`, `about`, `varies`, `[shows]` and `[[claim]]`. A `[[workload]]` or `[[fault]]`
        /// without `kind` modifies the inherited entry at the same position. `fault = []` removes
        /// all inherited faults.
        like: Text = "";
        /// The hardware profile: the name of a file in sim/profiles.
        profile: Text = "";
        /// The maximum length of the load phase. It ends sooner if the workloads finish.
        duration: Duration = "60s", "1ms..24h";
        /// How long clients keep running after all faults are healed, unless they finish sooner.
        recovery: Duration = "0ns", "0ns..24h";
        /// The time allowed for the `eventually` checks to pass, after all faults are healed and
        /// the clients have stopped.
        settle: Duration = "10s", "1ms..24h";
        /// The time from the start of the run to the start of the load phase. For programs with
        /// `ready`, it is the minimum time, and the default is zero.
        boot: Duration = "1s", "0ns..1h";
        /// Runs a scaled-down model of a larger system: the profile's bandwidths, caches and disk
        /// sizes are divided by this factor, and its per-byte CPU costs are multiplied by it.
        /// `[full]` holds the workload and node settings that apply with `--set scale=1`.
        scale: u64 = "1", "1..1000";
    }

    /// The `[cluster]` table: the system under test.
    pub struct Cluster {
        /// The name of the node (the system under test) to run.
        node: Text = "";
        /// The number of hosts that run the node.
        hosts: u64 = "5", "1..64";
    }

    /// The keys of `[check]` other than its lists of checks.
    pub struct CheckTable {
        /// A run with fewer acknowledged operations is vacuous.
        min_acks: u64 = "1", "0..1000000000";
    }

    /// The keys of `[shows]` other than `symptoms`.
    pub struct ShowsSection {
        /// The scenario with the fix, in which the symptoms must not occur.
        cure: Text = "";
        /// The percentage of a sweep's seeds that must show the symptoms.
        share: Ratio = "100%";
        /// The scenario's position in the `tour` command. 0 means that it is not in the tour.
        tour: u64 = "0", "0..99";
    }

    /// The `[ci]` table: the size of the scenario's sweep in CI.
    pub struct CiBudget {
        /// The number of seeds to run, starting at seed 0.
        seeds: u64 = "20", "1..1000000";
        /// The time budget in seconds. No new seed starts after it.
        seconds: u64 = "60", "1..3600";
    }

    /// The `[limits]` table: resource limits beyond which a run is aborted.
    pub struct Limits {
        /// The maximum memory that a run may use for file contents, queues and history.
        memory: Size = "16GiB", "1MiB..1024GiB";
        /// The maximum number of task polls in a run.
        polls: u64 = "200000000", "1000..100000000000";
    }
}

/// The name of the table that holds a scenario's full-scale settings.
pub const FULL_SCALE_TABLE: &str = "full";

/// The comparison operator of a symptom.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compare {
    /// The metric is at least the value (`>=`).
    AtLeast,
    /// The metric is at most the value (`<=`).
    AtMost,
    /// The metric equals the value (`==`).
    Equal,
}

impl Compare {
    /// Splits a comparison such as `NAME >= VALUE` into name, operator and value.
    pub fn split(text: &str) -> Option<(&str, Compare, &str)> {
        let operators = [(">=", Compare::AtLeast), ("<=", Compare::AtMost), ("==", Compare::Equal)];
        operators.into_iter().find_map(|(operator, compare)| {
            let (name, value) = text.split_once(operator)?;
            Some((name.trim(), compare, value.trim()))
        })
    }
}

/// An effect that a run is expected to show.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Symptom {
    /// A comparison of a metric with a value.
    Measured {
        /// The name of the metric.
        name: String,
        /// The comparison operator.
        compare: Compare,
        /// The value as written.
        value: String,
    },
    /// The named check is expected to fail.
    Violates(String),
}

impl Symptom {
    fn parse(text: &str) -> Result<Symptom, String> {
        if let Some(rest) = text.strip_prefix("violates(") {
            let check = rest.strip_suffix(')').ok_or("missing `)`; write \"violates(CHECK)\"")?;
            return Ok(Symptom::Violates(check.trim().to_string()));
        }
        let Some((name, compare, value)) = Compare::split(text) else {
            let text = format!(
                "`{text}` is not a symptom; write \"NAME >= VALUE\" or \"violates(CHECK)\""
            );
            return Err(text);
        };
        validate_quantity(value)?;
        Ok(Symptom::Measured { name: name.to_string(), compare, value: value.to_string() })
    }

    /// Returns whether the metric satisfies the comparison, or an error if `value` has the wrong
    /// unit.
    pub fn holds(compare: Compare, value: &str, metric: &Measure) -> Result<bool, String> {
        let threshold = parse_quantity(value, metric.unit).ok_or_else(|| {
            format!("`{value}` does not match the metric's unit ({})", metric.unit.as_str())
        })?;
        Ok(match compare {
            Compare::AtLeast => metric.value >= threshold,
            Compare::AtMost => metric.value <= threshold,
            Compare::Equal => metric.value == threshold,
        })
    }
}

/// The `[shows]` table: the failure that a scenario is meant to reproduce.
#[derive(Clone, Debug)]
pub struct ExpectedSymptoms {
    /// The symptoms, as written and parsed. A run must show all of them.
    pub symptoms: Vec<(String, Symptom)>,
    /// The name of the scenario with the fix.
    pub cure: Option<String>,
    /// The fraction of a sweep's seeds that must show the symptoms.
    pub share: Ratio,
    /// The scenario's position in the `tour` command, or 0 if it is not in the tour.
    pub tour: u64,
}

/// A parsed and validated scenario.
#[derive(Clone)]
pub struct Scenario {
    /// The file name without its extension.
    pub name: String,
    /// The top-level keys.
    pub head: TopLevelKeys,
    /// The hardware profile.
    pub profile: Profile,
    /// The system under test.
    pub cluster: Cluster,
    /// The node's configuration as written. Keys with a dot are variables and groups of hosts.
    pub config: Params,
    /// The node settings in `[cluster.draw]`, with the values from which each seed picks one.
    pub choices: BTreeMap<String, Vec<String>>,
    /// The client workloads.
    pub workloads: Vec<Arc<dyn Workload>>,
    /// Whether its events contain wall-clock time, so that runs are identical only on the same
    /// simulated date.
    pub dated: bool,
    /// The `[[fault]]` entries.
    pub faults: Vec<FaultSpec>,
    /// The `[swarm]` settings, which apply to all faults.
    pub swarm: Swarm,
    /// The checks, in the order `always`, `eventually`, `sometimes`.
    pub checks: Vec<CheckUse>,
    /// A run with fewer acknowledged operations is vacuous.
    pub min_acks: u64,
    /// The failure that the scenario is meant to reproduce, if any.
    pub shows: Option<ExpectedSymptoms>,
    /// The metrics to print first.
    pub columns: Vec<String>,
    /// The `[tolerates]` limits on how many hosts may be corrupted permanently.
    pub atlas: CorruptionBudgets,
    /// The size of the scenario's sweep in CI.
    pub ci: CiBudget,
    /// The resource limits of a run.
    pub limits: Limits,
    /// The claims of published reports that the scenario reproduces.
    pub claims: Claims,
    /// The effective value of every key, and where it was set.
    pub effective: Vec<EffectiveSetting>,
}

impl Scenario {
    /// Returns the settings that configure the checks.
    pub fn settings_for_checks(&self) -> CheckSettings {
        settings::parse_check_settings(&self.effective)
    }

    /// Whether the scenario runs programs and lists no checks. Its clients then need not print
    /// operations for the default check to compare.
    #[doc(hidden)]
    pub fn has_only_optional_checks(&self) -> bool {
        self.cluster.node.0 == "program" && self.settings_for_checks().uses_default_checks
    }

    /// The maximum fraction by which a seed may lengthen the load phase.
    pub(crate) fn duration_jitter(&self) -> host::unit::Ratio {
        settings::duration_jitter(&self.effective)
    }

    /// Parses and validates a document that has the scenario's keys and, under `profile`, the
    /// profile's keys.
    pub fn read(name: &str, doc: &TomlDoc, registry: &Registry) -> Result<Scenario, Vec<Problem>> {
        let mut doc = fault_limits::with_canonical_keys(doc).into_owned();
        names::expand_constant_names(&mut doc);
        let doc = &doc;
        let mut reader = SettingsReader::new(doc);
        let r = &mut reader;
        let mut head: TopLevelKeys = r.read_settings("", "");
        for (key, text) in [("title", &head.title), ("profile", &head.profile)] {
            if text.0.is_empty() {
                r.add_problem(key, format!("a scenario needs `{key}`"));
            }
        }
        let mut profile = Profile::read(r);
        for row in profile.constants.iter_mut().flat_map(|constant| &mut constant.fitted_on) {
            if let Some((report, name)) = row.split_once(": ") {
                *row = format!("{}: {name}", registry.lookup_published_report(report).0);
            }
        }
        profile.shrink(head.scale);
        r.accept_below(FULL_SCALE_TABLE);
        // `without` and the `program` shorthand have already been applied to the document.
        r.read_list("", "without");
        r.read_list("cluster", "program");
        let cluster: Cluster = r.read_settings("cluster", "");
        let (mut config, mut choices) = read_node_config(r, registry, &cluster);
        names::read_variables(r, &mut config, &mut choices);
        if let Some(node) = registry.node(&cluster.node.0) {
            names::read_groups(r, node, cluster.hosts, &mut config);
            if names::readiness_conditions(node, &config, cluster.hosts).iter().any(Option::is_some)
            {
                drop_default_boot_time(r, &mut head.boot);
            }
        }
        let (mut workloads, has_dated_workload) =
            workloads::read_workloads(r, registry, cluster.hosts);
        let dated =
            has_dated_workload || registry.node(&cluster.node.0).is_some_and(|node| node.dated);
        let swarm = fault_limits::read_swarm_table(r);
        if doc.has_table("fault") {
            r.add_problem(
                "fault",
                "write [[fault]] instead of [fault]: a scenario has a list of faults",
            );
        }
        let faults = read_faults(r, registry, (&cluster, &config), &swarm);
        let mut checks = checks::read_checks(r, registry, &cluster.node.0);
        workloads.extend(workloads::read_final_command(r, registry, &config));
        for name in workloads.iter().filter_map(|workload| workload.required_check()) {
            checks::add_check(r, registry, &mut checks, "workload", name);
        }
        checks::extend_default_settle(r, &checks, &mut head.settle);
        let check: CheckTable = r.read_settings("check", "");
        let shows = read_shows_table(r, registry, &checks);
        let columns = r.read_list("measure", "columns");
        let tolerance: fault_limits::ToleratesTable = r.read_settings("tolerates", "");
        let budgets = tolerance.to_corruption_budgets(cluster.hosts).unwrap_or_else(|why| {
            r.add_problem("tolerates.damages", why);
            CorruptionBudgets::default()
        });
        let ci = r.read_settings("ci", "");
        let limits = r.read_settings("limits", "");
        let claims = Claims::read(r, registry);
        PublishedIncident::read(r);
        r.finish();
        if !reader.problems.is_empty() {
            return Err(reader.problems);
        }
        Ok(Scenario {
            name: name.to_string(),
            head,
            profile,
            cluster,
            config,
            choices,
            workloads,
            dated,
            faults,
            swarm,
            checks,
            min_acks: check.min_acks,
            shows,
            columns,
            atlas: budgets,
            ci,
            limits,
            claims,
            effective: reader.effective,
        })
    }

    /// Returns the values that this seed picks from `[cluster.draw]` and, under their full keys,
    /// from `[vars]`.
    pub fn drawn_config(&self, streams: &RandomStreams) -> Params {
        let pick = |(key, values): (&String, &Vec<String>)| {
            let mut rng = streams.stream(&format!("config {key}"), 0, 0);
            (key.clone(), values[rng.below(values.len() as u64) as usize].clone())
        };
        self.choices.iter().map(pick).collect()
    }

    /// The node's configuration, with this seed's choices.
    pub(crate) fn config_of_seed(&self, streams: &RandomStreams) -> Params {
        self.config.clone().into_iter().chain(self.drawn_config(streams)).collect()
    }

    /// Returns the function that boots the node with this seed's configuration.
    pub fn node_boot_fn(
        &self,
        registry: &Registry,
        streams: &RandomStreams,
    ) -> Result<BootFn, String> {
        let definition =
            registry.node(&self.cluster.node.0).expect("the node was validated with the scenario");
        definition
            .make(&self.config_of_seed(streams))
            .map_err(|(key, why)| format!("cluster.config.{key}: {why}"))
    }
}

/// A cluster that reports when it is ready needs no fixed time to boot.
fn drop_default_boot_time(r: &mut SettingsReader<'_>, boot: &mut Duration) {
    if let Some(value) = r.effective.iter_mut().find(|e| e.key == "boot" && e.origin == "default") {
        *boot = Duration::ZERO;
        value.value = host::unit::show_duration(*boot);
        value.origin = "default with `ready`".to_string();
    }
}

fn read_node_config(
    r: &mut SettingsReader<'_>,
    registry: &Registry,
    cluster: &Cluster,
) -> (Params, BTreeMap<String, Vec<String>>) {
    let mut config = Params::new();
    let mut choices = BTreeMap::new();
    let Some(definition) = registry.node(&cluster.node.0) else {
        let names = registry.nodes.iter().map(|w| w.word);
        r.add_problem("cluster.node", unknown_name_error("node", &cluster.node.0, names));
        r.accept_below("cluster.config");
        r.accept_below("cluster.draw");
        r.accept_below("cluster.group");
        return (config, choices);
    };
    r.read_fields("cluster.config", "", &definition.fields, &mut |name, text| {
        config.insert(name.to_string(), text.to_string());
        definition.validate_param(name, text)
    });
    let drawable: Vec<SettingField> =
        definition.fields.iter().map(|f| SettingField { default: "", ..f.clone() }).collect();
    for field in &drawable {
        let key = r.declare_key("cluster.draw", field.name);
        let Some(item) = r.doc.get(&key).cloned() else { continue };
        let values = match item.value {
            RawValue::Many(values) if !values.is_empty() => values,
            _ => {
                r.add_problem(
                    &key,
                    "expected a non-empty list of values, from which each seed picks one",
                );
                continue;
            }
        };
        for value in &values {
            if let Err(why) = definition.validate_param(field.name, value) {
                r.add_problem(&key, why);
            }
        }
        r.effective.push(EffectiveSetting { key, value: values.join(" | "), origin: item.place });
        choices.insert(field.name.to_string(), values);
    }
    // A value given with `--set` applies to every seed, overriding `[cluster.draw]`.
    let is_overridden = |key: &str| {
        let item = r.doc.get(&format!("cluster.config.{key}"));
        item.is_some_and(|i| i.place == "--set")
    };
    choices.retain(|key, _| !is_overridden(key));
    if r.problems.is_empty()
        && let Err(why) = definition
            .make(&config)
            .map_err(|e| e.1)
            .and_then(|_| definition.validate_host_count(&config, cluster.hosts))
    {
        r.add_problem("cluster.config", why);
    }
    (config, choices)
}

/// Reads the faults, and checks that the node accepts any settings that they change.
fn read_faults(
    r: &mut SettingsReader<'_>,
    registry: &Registry,
    (cluster, config): (&Cluster, &Params),
    swarm: &Swarm,
) -> Vec<FaultSpec> {
    let node = registry.node(&cluster.node.0).filter(|_| r.problems.is_empty());
    let count = r.declare_and_count_tables("fault");
    let read = |i| {
        let spec = FaultSpec::read(r, registry, i, cluster.hosts, swarm)?;
        triggers::validate_trigger_event(r, registry, &cluster.node.0, i, &spec.when);
        let fields = registry
            .fault(&spec.kind)?
            .fields
            .iter()
            .filter(|f| f.kind == NodeSettingOverrides::KIND);
        for (name, text) in fields.filter_map(|f| spec.params.get_key_value(f.name)) {
            for changes in
                text.split('|').filter_map(|one| NodeSettingOverrides::parse(one, "").ok())
            {
                if let Some(Err(why)) =
                    node.map(|node| node.make_with_overrides(config, &changes.0))
                {
                    r.add_problem(&format!("fault.{i}.{name}"), why);
                }
            }
        }
        Some(spec)
    };
    (0..count).filter_map(read).collect()
}

fn read_shows_table(
    r: &mut SettingsReader<'_>,
    registry: &Registry,
    listed: &[CheckUse],
) -> Option<ExpectedSymptoms> {
    let head: ShowsSection = r.read_settings("shows", "");
    let mut symptoms = Vec::new();
    let texts = r.read_list("shows", "symptoms");
    let is_empty = texts.is_empty();
    let is_active = |check: &str| {
        let runs_unlisted = |check: &CheckDefinition| check.claim == PropertyKind::Measures;
        listed.iter().any(|c| c.word == check) || registry.check(check).is_some_and(runs_unlisted)
    };
    for text in texts {
        match Symptom::parse(&text) {
            Ok(Symptom::Violates(check)) if !is_active(&check) => {
                let hint = did_you_mean(&check, registry.checks.iter().map(|c| c.word));
                r.add_problem(
                    "shows.symptoms",
                    format!("the check `{check}` is not listed in [check]{hint}"),
                );
            }
            Ok(symptom) => symptoms.push((text, symptom)),
            Err(why) => r.add_problem("shows.symptoms", why),
        }
    }
    if symptoms.is_empty() {
        if is_empty && r.doc.has_table("shows") {
            r.add_problem(
                "shows",
                "missing key `symptoms`; list the expected symptoms, such as `symptoms = \
                 [\"elections >= 1\"]`",
            );
        }
        return None;
    }
    let fix = Some(head.cure.0).filter(|c| !c.is_empty());
    Some(ExpectedSymptoms { symptoms, cure: fix, share: head.share, tour: head.tour })
}

#[cfg(not(without_compat))]
#[doc(hidden)]
pub use crate::compat::scenario::*;
