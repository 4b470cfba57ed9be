//! Reads the `[check]` table, which lists the checks that can fail a run. A scenario that sets
//! neither `always` nor `eventually` could never fail, so it gets its node's default checks, which
//! `show` lists as defaults. An explicit empty list, `always = []`, turns these off.
//!
//! Workloads have no default checks. If the node has none either, the run's report notes that no
//! check was enabled.

use std::collections::BTreeMap;
use std::time::Duration;

use config::doc::{EffectiveSetting, SettingsReader};
use host::settings::Setting;
use host::unit::{parse_duration, show_duration};

use super::bounds::{Bound, read_bounds};
use super::tables::FinalFaultSetting;
use super::{CheckTable, TopLevelKeys};
use crate::check::{CheckSettings, FinalFault, SteadyPeriod};
use crate::registry::{PropertyKind, Registry, unknown_name_error};

/// A check as it is listed in a scenario.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckUse {
    /// The full text, such as `leader_within(5s)`.
    pub text: String,
    /// The name of the check.
    pub word: String,
    /// The argument in parentheses, if any.
    pub argument: Option<String>,
}

/// Reads the scenario's checks, or its node's default checks.
pub(super) fn read_checks(
    r: &mut SettingsReader<'_>,
    registry: &Registry,
    node: &str,
    keys: &CheckTable,
    head: &TopLevelKeys,
) -> (Vec<CheckUse>, CheckSettings, Vec<Bound>) {
    let defaults = default_checks(r, registry, node);
    let has_default_checks = defaults.contains_key(PropertyKind::Always.word());
    let settings = check_settings(r, keys, head, has_default_checks);
    let mut checks = read_check_lists(r, registry, node, defaults);
    if let Some(level) = &settings.consistency {
        checks.retain(|check| check.word != "linearizable" && check.word != "consistent");
        let check = if level == "durable" { "acked_durable" } else { "consistent" };
        add_check(r, registry, &mut checks, "check.consistency", check);
    }
    if settings.allows_stale_reads && checks.iter().any(|check| check.word == "linearizable") {
        checks.retain(|check| check.word != "linearizable");
        add_check(r, registry, &mut checks, "check.allow_stale_reads", "reads_valid");
    }
    if settings.never_printed.is_some() {
        add_check(r, registry, &mut checks, "check.never_printed", "never_printed");
    }
    match settings.service_recovers {
        Some(true) => {
            add_check(r, registry, &mut checks, "check.service_recovers", "service_recovers")
        }
        Some(false) => checks.retain(|check| check.word != "service_recovers"),
        None => {}
    }
    if keys.service_healthy {
        add_check(r, registry, &mut checks, "check.service_healthy", "service_healthy");
    } else if r.doc.get("check.service_healthy").is_some() {
        checks.retain(|check| check.word != "service_healthy");
    }
    let bounds = read_bounds(r);
    validate_check_settings(r, registry, &checks, &settings);
    (checks, settings, bounds)
}

fn check_settings(
    r: &SettingsReader<'_>,
    keys: &CheckTable,
    head: &TopLevelKeys,
    has_default_checks: bool,
) -> CheckSettings {
    let non_empty = |text: String| Some(text).filter(|text| !text.is_empty());
    CheckSettings {
        model_name: non_empty(keys.model.0.clone()),
        consistency: non_empty(keys.consistency.0.clone()),
        final_fault: match keys.final_fault {
            FinalFaultSetting::PowerLoss => FinalFault::PowerLoss,
            FinalFaultSetting::Crash => FinalFault::Crash,
            FinalFaultSetting::Nothing => FinalFault::None,
        },
        never_printed: non_empty(keys.never_printed.show()),
        final_command: non_empty(keys.final_command.0.clone()),
        service_recovers: r.doc.get("check.service_recovers").map(|_| keys.service_recovers),
        maintenance_when: non_empty(keys.maintenance_when.show()),
        error_share_ppm: keys.error_share.0,
        settle: head.settle,
        allows_stale_reads: keys.allow_stale_reads,
        uses_default_checks: has_default_checks && keys.consistency.0.is_empty(),
        steady_state: steady_state(keys.steady_from, head),
    }
}

fn steady_state(from: Duration, head: &TopLevelKeys) -> Option<SteadyPeriod> {
    if !from.is_zero() {
        let length = head.duration.saturating_sub(from);
        return Some(SteadyPeriod { is_under_faults: true, delay: from, length });
    }
    let half = head.recovery / 2;
    (!half.is_zero()).then_some(SteadyPeriod { is_under_faults: false, delay: half, length: half })
}

/// Raises the default `settle` to the deadline of `leader_within`, so that the run does not end
/// before that deadline. An explicit `settle` is not changed.
pub(super) fn extend_default_settle(
    r: &mut SettingsReader<'_>,
    checks: &[CheckUse],
    settle: &mut Duration,
) {
    let deadlines = checks.iter().filter(|check| check.word == "leader_within");
    let longest = deadlines.filter_map(|check| parse_duration(check.argument.as_ref()?).ok()).max();
    let Some(deadline) = longest.filter(|deadline| deadline > settle) else { return };
    if r.replace_default("settle", &show_duration(deadline), "deadline of leader_within") {
        *settle = deadline;
    }
}

/// Rejects a `check.majority_serves` that would test nothing.
pub(super) fn validate_majority_serves(
    r: &mut SettingsReader<'_>,
    checks: &[CheckUse],
    host_count: u64,
) {
    let key = "check.majority_serves";
    if host_count < 3 {
        r.add_problem(key, "a cluster has a minority only with 3 hosts or more");
    } else if checks.iter().all(|check| check.word != "service_recovers") {
        r.add_problem(key, "this needs new clients; set `check.service_recovers = true`");
    }
}

/// Adds the check `name`, which the setting `key` asks for, unless it is listed.
pub(super) fn add_check(
    r: &mut SettingsReader<'_>,
    registry: &Registry,
    checks: &mut Vec<CheckUse>,
    key: &str,
    name: &str,
) {
    if registry.check(name).is_none() {
        r.add_problem(key, format!("this program has no check `{name}`"));
    } else if checks.iter().all(|check| check.word != name) {
        checks.push(CheckUse { text: name.to_string(), word: name.to_string(), argument: None });
    }
}

/// Reports the first error from configuring the checks with `settings`.
fn validate_check_settings(
    r: &mut SettingsReader<'_>,
    registry: &Registry,
    checks: &[CheckUse],
    settings: &CheckSettings,
) {
    let configuration_error = |check: &CheckUse| {
        let mut check = (registry.check(&check.word)?.make)(check.argument.as_deref()).ok()?;
        check.configure(settings).err()
    };
    if let Some(why) = checks.iter().find_map(configuration_error) {
        r.add_problem("check", why);
    }
}

/// Returns the checks in the lists of `[check]`, or the node's default checks.
fn read_check_lists(
    r: &mut SettingsReader<'_>,
    registry: &Registry,
    node: &str,
    mut defaults: BTreeMap<&str, Vec<&str>>,
) -> Vec<CheckUse> {
    let mut out: Vec<CheckUse> = Vec::new();
    for property in [PropertyKind::Always, PropertyKind::Eventually, PropertyKind::Sometimes] {
        let key = format!("check.{}", property.word());
        let mut texts = r.read_list("check", property.word());
        let node_defaults = defaults.remove(property.word()).unwrap_or_default();
        if !node_defaults.is_empty() {
            let origin = format!("default of {node}");
            r.effective.push(EffectiveSetting {
                key: key.clone(),
                value: node_defaults.join(", "),
                origin,
            });
        }
        texts.extend(node_defaults.into_iter().map(str::to_string));
        for text in texts {
            let (word, argument) = split_name_and_argument(&text);
            match registry.check(&word) {
                Some(definition) if definition.claim != property => {
                    let correct_list = definition.claim.word();
                    r.add_problem(
                        &key,
                        format!("`{word}` is in the wrong list; move it to `check.{correct_list}`"),
                    );
                }
                Some(definition) => match (definition.make)(argument.as_deref()) {
                    Ok(_) if out.iter().any(|c| c.word == word) => {
                        r.add_problem(&key, format!("`{word}` is listed twice"));
                    }
                    Ok(_) => out.push(CheckUse { text, word, argument }),
                    Err(why) => r.add_problem(&key, why),
                },
                None => {
                    let names = registry.checks.iter().map(|c| c.word);
                    r.add_problem(&key, unknown_name_error("check", &word, names));
                }
            }
        }
    }
    out
}

/// Splits a check as written into its name and its argument in parentheses.
fn split_name_and_argument(text: &str) -> (String, Option<String>) {
    match text.strip_suffix(')').and_then(|t| t.split_once('(')) {
        Some((word, argument)) => (word.to_string(), Some(argument.to_string())),
        None => (text.to_string(), None),
    }
}

/// Returns the node's default checks, by list name. The result is empty if the scenario sets
/// `always` or `eventually`, even to an empty list.
fn default_checks(
    r: &SettingsReader<'_>,
    registry: &Registry,
    node: &str,
) -> BTreeMap<&'static str, Vec<&'static str>> {
    let mut out: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    let lists = [PropertyKind::Always, PropertyKind::Eventually].map(PropertyKind::word);
    if lists.iter().any(|property| r.doc.get(&format!("check.{property}")).is_some()) {
        return out;
    }
    for text in registry.node(node).into_iter().flat_map(|node| node.promises) {
        let property = registry
            .check(&split_name_and_argument(text).0)
            .map_or(PropertyKind::Always, |definition| definition.claim);
        out.entry(property.word()).or_default().push(text);
    }
    out
}
