//! Scenarios. A scenario is a file that describes one experiment and is named `cause_verb_effect`.
//! Reading it resolves every name against the registry, checks every value against its allowed
//! range, and records where each value came from. All errors in a file are reported together, each
//! with its location.

pub(crate) mod bounds;
mod checks;
pub mod date;
mod fault_limits;
mod faults;
mod hosts;
mod incident;
pub mod keys;
mod names;
pub(crate) mod settings;
pub mod sibling;
mod start_order;
mod tables;
mod variants;
mod workloads;

pub use checks::CheckUse;
pub use date::StartDate;
pub use incident::PublishedIncident;
pub use tables::{CheckTable, CiBudget, Cluster, Limits, TopLevelKeys, optional_key_names};

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use config::doc::{EffectiveSetting, Problem, RawValue, SettingsReader, TomlDoc};
pub(crate) use faults::check_client_target;
use hardware::draw::RandomStreams;
use hardware::profile::Profile;
use hardware::tolerance::CorruptionBudgets;
use host::settings::Settings;
use host::unit::Ratio;
use names::{Choices, Names};
use settings::{CommonNodeSettings, pick_values};
use tables::{ComputationSetting, ShowsSection, read_listed, read_optional};
use util::{Invalid, invalid};

use crate::check::{CheckSettings, FinalFault, Measure};
use crate::claims::Claims;
use crate::condition::{parse_quantity, validate_quantity};
use crate::costs::CostStore;
use crate::engine::placement::Placement;
use crate::plan::{FaultSpec, FiredFault, Swarm};
use crate::registry::{
    BootFn, CheckDefinition, Definition, Params, PropertyKind, Registry, did_you_mean,
    unknown_name_error,
};
use crate::trigger::TriggerSource;
use crate::workload::Workload;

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
    fn parse(text: &str) -> Result<Symptom, Invalid> {
        if let Some(rest) = text.strip_prefix("violates(") {
            let check = rest.strip_suffix(')').ok_or("missing `)`; write \"violates(CHECK)\"")?;
            return Ok(Symptom::Violates(check.trim().to_string()));
        }
        let Some((name, compare, value)) = Compare::split(text) else {
            let text = format!(
                "`{text}` is not a symptom; write \"NAME >= VALUE\" or \"violates(CHECK)\""
            );
            return Err(text.into());
        };
        validate_quantity(value)?;
        Ok(Symptom::Measured { name: name.to_string(), compare, value: value.to_string() })
    }

    /// Returns whether the metric satisfies the comparison, or an error if `value` has the wrong
    /// unit.
    pub fn holds(compare: Compare, value: &str, metric: &Measure) -> Result<bool, Invalid> {
        let threshold = parse_quantity(value, metric.unit).ok_or_else(|| {
            invalid!("`{value}` does not match the metric's unit ({})", metric.unit.as_str())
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
    /// The node's configuration as written.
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
    /// The other keys of `[check]`.
    pub check: CheckTable,
    /// What the checks are configured with.
    pub check_settings: CheckSettings,
    /// The failure that the scenario is meant to reproduce, if any.
    pub shows: Option<ExpectedSymptoms>,
    /// The metrics to print first.
    pub columns: Vec<String>,
    /// The `[tolerates]` limits on how many hosts may be corrupted permanently.
    pub tolerates: CorruptionBudgets,
    /// The size of the scenario's sweep in CI.
    pub ci: CiBudget,
    /// The resource limits of a run.
    pub limits: Limits,
    /// The claims of published reports that the scenario reproduces.
    pub claims: Claims,
    /// The effective value of every key, and where it was set.
    pub effective: Vec<EffectiveSetting>,
    /// The date that follows from the scenario's files. It is not among the effective settings, so
    /// that new certificates do not make it another scenario.
    pub derived_date: Option<StartDate>,
    /// The effective settings that neither a file nor a flag has set.
    defaulted_keys: BTreeSet<String>,
    /// One entry for each of `workloads`.
    workload_params: Vec<Params>,
    pub(crate) common_node_settings: CommonNodeSettings,
    pub(crate) bounds: Vec<bounds::Bound>,
    pub(crate) names: Names,
    /// Whether any fault acts on lookups or addresses.
    pub(crate) has_name_faults: bool,
    /// What its runs have measured, if they charge computation. Copies of the scenario share it.
    pub(crate) costs: Arc<CostStore>,
    /// Whether runs report their sites even without an aim.
    pub(crate) records_sites: bool,
    /// Whether they also report the time of each visit.
    pub(crate) records_visits: bool,
    /// Where the faults of a plan fire, if not at their recorded times.
    pub(crate) placements: Vec<Placement>,
    /// The fault before the read-back, in the seeds that have one.
    pub(crate) final_fault: FinalFault,
    /// Whether runs end once they know how fast the service starts and fails over.
    pub(crate) is_timing_probe: bool,
}

impl Scenario {
    /// Whether the scenario runs programs and lists no checks. Its clients then need not print
    /// operations for the default check to compare.
    pub fn has_only_optional_checks(&self) -> bool {
        self.cluster.node.0 == "program" && self.check_settings.uses_default_checks
    }

    /// Parses and validates a document that has the scenario's keys and, under `profile`, the
    /// profile's keys.
    pub fn read(name: &str, doc: &TomlDoc, registry: &Registry) -> Result<Scenario, Vec<Problem>> {
        let mut doc = doc.clone();
        names::expand_constant_names(&mut doc);
        let doc = &doc;
        let mut reader = SettingsReader::new(doc);
        let r = &mut reader;
        let mut head = TopLevelKeys::default();
        read_listed(r, "", &mut head);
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
        let node = registry.node(&cluster.node.0);
        let (config, choices) = read_node_config(r, registry, &cluster);
        let mut names = Names::default();
        names::read_variables(r, &mut names);
        if let Some(node) = node {
            names::read_groups(r, node, cluster.hosts, &config, &mut names);
            if r.problems.is_empty() {
                let specs = names.service_specs(node, &config, cluster.hosts);
                start_order::validate(r, &specs, &names.groups_by_host());
            }
            // A cluster that reports when it is ready needs no fixed time to boot.
            let conditions = names.readiness_conditions(node, &config, cluster.hosts);
            let zero = host::unit::show_duration(Duration::ZERO);
            if conditions.iter().any(Option::is_some)
                && r.replace_default("boot", &zero, "default with `ready`")
            {
                head.boot = Duration::ZERO;
            }
        }
        let (mut workloads, has_dated_workload) =
            workloads::read_workloads(r, registry, cluster.hosts);
        let dated = has_dated_workload || node.is_some_and(|node| node.dated);
        let swarm = fault_limits::read_swarm_table(r);
        if doc.has_table("fault") {
            r.add_problem(
                "fault",
                "write [[fault]] instead of [fault]: a scenario has a list of faults",
            );
        }
        let faults = faults::read_faults(r, registry, &cluster, &config, &swarm);
        let mut check = CheckTable::default();
        let mut ci = CiBudget::default();
        read_optional(r, "", &mut head);
        read_optional(r, "check", &mut check);
        read_optional(r, "ci", &mut ci);
        let common_node_settings = CommonNodeSettings::read(r, node);
        if !head.costs.0.is_empty() && head.computation != ComputationSetting::Charged {
            r.add_problem("costs", "stored costs apply only with `computation = \"charged\"`");
        }
        if let Some(node) = node {
            apply_default_jitter(r, node, &mut head);
        }
        let (mut checks, mut check_settings, bounds) =
            checks::read_checks(r, registry, &cluster.node.0, &check, &head);
        workloads.extend(workloads::read_final_command(
            r,
            registry,
            &check.final_command.0,
            &config,
        ));
        let (workloads, workload_params): (Vec<_>, _) = workloads.into_iter().unzip();
        faults::validate_client_targets(r, &faults, &workloads);
        faults::validate_guess_triggers(r, &faults, head.guess_leader);
        if check.majority_serves {
            checks::validate_majority_serves(r, &checks, cluster.hosts);
        }
        let has_name_faults = faults::has_name_faults(registry, &faults);
        for name in workloads.iter().filter_map(|workload| workload.required_check()) {
            checks::add_check(r, registry, &mut checks, "workload", name);
        }
        checks::extend_default_settle(r, &checks, &mut head.settle);
        check_settings.settle = head.settle;
        read_listed(r, "check", &mut check);
        let shows = read_shows_table(r, registry, &checks);
        let columns = r.read_list("measure", "columns");
        let tolerance: fault_limits::ToleratesTable = r.read_settings("tolerates", "");
        let budgets = tolerance.to_corruption_budgets(cluster.hosts).unwrap_or_else(|why| {
            r.add_problem("tolerates.damages", why);
            CorruptionBudgets::default()
        });
        read_listed(r, "ci", &mut ci);
        let limits = r.read_settings("limits", "");
        let claims = Claims::read(r, registry);
        PublishedIncident::read(r);
        reject_values_for_tables(r);
        r.finish();
        if !reader.problems.is_empty() {
            return Err(reader.problems);
        }
        let is_written = |key: &String| doc.get(key).is_some() || !doc.children(key).is_empty();
        let effective_keys = reader.effective.iter().map(|setting| setting.key.clone());
        let defaulted_keys = effective_keys.filter(|key| !is_written(key)).collect();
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
            check,
            final_fault: check_settings.final_fault,
            check_settings,
            shows,
            columns,
            tolerates: budgets,
            ci,
            limits,
            claims,
            effective: reader.effective,
            derived_date: None,
            defaulted_keys,
            workload_params,
            common_node_settings,
            bounds,
            names,
            has_name_faults,
            costs: Arc::default(),
            records_sites: false,
            records_visits: false,
            placements: Vec::new(),
            is_timing_probe: false,
        })
    }

    /// The effective settings that a file or a flag has set.
    pub fn explicit_settings(&self) -> impl Iterator<Item = &EffectiveSetting> {
        self.effective.iter().filter(|setting| !self.defaulted_keys.contains(&setting.key))
    }

    /// Whether it has `computation = "charged"`.
    pub fn charges_computation(&self) -> bool {
        self.head.computation == ComputationSetting::Charged
    }

    /// The values that this seed picks from `[cluster.draw]`.
    pub fn drawn_node_settings(&self, streams: &RandomStreams) -> Params {
        let choices = [&self.choices, &self.common_node_settings.choices];
        choices.into_iter().flat_map(|choices| pick_values(choices, streams)).collect()
    }

    /// The values that this seed picks from `[vars]`.
    pub fn drawn_variables(&self, streams: &RandomStreams) -> Params {
        let drawn = self.names.drawn_variables(streams);
        drawn.map(|(name, value)| (name.clone(), value.clone())).collect()
    }

    /// The trigger of the `[[fault]]` entry that `fault` was drawn from.
    pub fn trigger_of(&self, fault: &FiredFault) -> Option<TriggerSource> {
        let (index, repetition) = fault.origin;
        let entry =
            self.faults.get(index as usize).filter(|it| it.kind == fault.kind && repetition > 0)?;
        entry.timing.source().cloned()
    }

    /// The node's configuration, with this seed's choices.
    pub(crate) fn config_of_seed(&self, streams: &RandomStreams) -> Params {
        self.config.clone().into_iter().chain(pick_values(&self.choices, streams)).collect()
    }

    /// Returns the function that boots the node with this seed's configuration.
    pub fn node_boot_fn(
        &self,
        registry: &Registry,
        streams: &RandomStreams,
    ) -> Result<BootFn, Invalid> {
        let definition =
            registry.node(&self.cluster.node.0).expect("the node was validated with the scenario");
        definition
            .make(&self.config_of_seed(streams))
            .map_err(|(key, why)| invalid!("cluster.config.{key}: {why}"))
    }
}

fn apply_default_jitter(
    r: &mut SettingsReader<'_>,
    node: &Definition<BootFn>,
    head: &mut TopLevelKeys,
) {
    let key = "duration_jitter";
    let Some(jitter) = node.default_duration_jitter.filter(|_| r.doc.get(key).is_none()) else {
        return;
    };
    if let Err(why) = head.set(key, jitter) {
        r.add_problem(key, why);
    }
    let origin = format!("default of {}", node.word);
    r.effective.push(EffectiveSetting { key: key.into(), value: jitter.into(), origin });
}

/// Reports `NAME = VALUE` where `NAME` is a table. An empty list is a valid list of tables.
fn reject_values_for_tables(r: &mut SettingsReader<'_>) {
    let tables = keys::table_schemas().into_iter().map(|(name, _)| name);
    // `when` is a table only inside a fault.
    for name in tables.filter(|name| !["", "when"].contains(name)).chain(["extra_fault"]) {
        let Some(item) = r.doc.get(name) else { continue };
        r.declare_key("", name);
        if !["workload", "fault", "extra_fault", "claim"].contains(&name) {
            r.add_problem(name, format!("expected a table: write [{name}], then its keys"));
        } else if !matches!(&item.value, RawValue::Many(values) if values.is_empty()) {
            r.add_problem(
                name,
                format!("expected tables: write [[{name}]] before each one's keys"),
            );
        }
    }
}

fn read_node_config(
    r: &mut SettingsReader<'_>,
    registry: &Registry,
    cluster: &Cluster,
) -> (Params, Choices) {
    let mut config = Params::new();
    let Some(definition) = registry.node(&cluster.node.0) else {
        let names = registry.nodes.iter().map(|w| w.word);
        r.add_problem("cluster.node", unknown_name_error("node", &cluster.node.0, names));
        r.accept_below("cluster.config");
        r.accept_below("cluster.draw");
        r.accept_below("cluster.group");
        return (config, Choices::new());
    };
    r.read_fields("cluster.config", "", &definition.fields, &mut |name, text| {
        config.insert(name.to_string(), text.to_string());
        definition.validate_param(name, text)
    });
    let choices = settings::read_choices(r, &definition.fields, |name, value| {
        definition.validate_param(name, value)
    });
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
