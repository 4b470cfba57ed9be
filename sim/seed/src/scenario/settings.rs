//! Scenario keys that are stored only in `Scenario::effective`: `duration_jitter`, and most keys of
//! `[check]`. An omitted key is not listed among the effective values, so it does not change the
//! hash of a scenario.

use std::time::Duration;

use host::LinePattern;
use host::settings::{Setting, SettingField, Settings, Text};
use host::unit::Ratio;

use crate::check::{CheckSettings, FinalFault, SteadyPeriod};
use crate::doc::{EffectiveSetting, SettingsReader};

host::settings! {
    /// The fault injected into all nodes simultaneously before clients read their data back.
    pub enum FinalFaultSetting { PowerLoss = "power_loss", Crash = "crash", Nothing = "none" }

    /// The keys in `[check]`.
    pub struct OptionalCheckKeys {
        /// The data model of the operations that clients print: one of the `judge` models, such as
        /// `cas-register`, `set` or `list-append`. By default it is inferred from the operations.
        model: Text = "";
        /// The consistency level to check: `linearizable`, `serializable`, `snapshot-isolation`,
        /// `read-committed`, `eventual` or `stale-reads`. Setting it adds the check `consistent`,
        /// which replaces `linearizable`.
        consistency: Text = "";
        /// The fault injected into all nodes simultaneously before clients read their data back:
        /// `power_loss`, `crash` or `none`.
        final_fault: FinalFaultSetting = "power_loss";
        /// Moves the steady state, which `requests_succeed` and similar checks examine, from the
        /// second half of `recovery` into the load phase: it begins this long after the start of
        /// that phase. The cluster must then serve its clients despite the faults that are active.
        steady_from: Duration = "0ns", "0ns..1d";
        /// Adds the check `service_recovers`: after all faults are healed, and again after the
        /// read-back, a newly started client must get a write acknowledged.
        service_recovers: bool = "off";
        /// Replaces `linearizable` with `reads_valid`, for a system that may serve old data.
        allow_stale_reads: bool = "off";
        /// A regular expression that no line of a server's output may match.
        never_printed: LinePattern = "";
        /// A command that runs on a client's host at the end of the run, and must exit with 0
        /// within `settle`. Otherwise its output is the violation.
        final_command: Text = "";
    }

    /// The keys at the top level.
    pub struct OptionalTopLevelKeys {
        /// Each seed lengthens `duration` by a random amount up to this percentage, so that the
        /// load phase does not always end at the same point of a periodic flush. The default for
        /// programs is 25%.
        duration_jitter: Ratio = "0%";
    }
}

/// The full names of the keys, which `--set` accepts even if a scenario omits them.
pub const OPTIONAL_KEYS: &[&str] = &[
    DURATION_JITTER_KEY,
    "check.model",
    "check.consistency",
    "check.final_fault",
    "check.steady_from",
    "check.service_recovers",
    "check.allow_stale_reads",
    "check.never_printed",
    "check.final_command",
];

const DURATION_JITTER_KEY: &str = "duration_jitter";

pub(super) fn parse_check_settings(values: &[EffectiveSetting]) -> CheckSettings {
    let final_fault = match parse_setting(values, "check.final_fault").unwrap_or_default() {
        FinalFaultSetting::PowerLoss => FinalFault::PowerLoss,
        FinalFaultSetting::Crash => FinalFault::Crash,
        FinalFaultSetting::Nothing => FinalFault::None,
    };
    let text = |key| parse_setting(values, key).map(|Text(text)| text).filter(|t| !t.is_empty());
    let model_name = text("check.model");
    let consistency = text("check.consistency");
    let is_node_default = |value: &EffectiveSetting| {
        value.key == "check.always" && value.origin.starts_with("default")
    };
    let uses_default_checks = consistency.is_none() && values.iter().any(is_node_default);
    CheckSettings {
        model_name,
        consistency,
        final_fault,
        never_printed: text("check.never_printed"),
        final_command: text("check.final_command"),
        service_recovers: parse_setting(values, "check.service_recovers"),
        allows_stale_reads: parse_setting(values, "check.allow_stale_reads").unwrap_or(false),
        uses_default_checks,
        steady_state: steady_state(values),
    }
}

fn steady_state(values: &[EffectiveSetting]) -> Option<SteadyPeriod> {
    let duration = |key| parse_setting(values, key).unwrap_or(Duration::ZERO);
    let from = duration("check.steady_from");
    if !from.is_zero() {
        let length = duration("duration").saturating_sub(from);
        return Some(SteadyPeriod { is_under_faults: true, delay: from, length });
    }
    let half = duration("recovery") / 2;
    (!half.is_zero()).then_some(SteadyPeriod { is_under_faults: false, delay: half, length: half })
}

/// The maximum fraction by which a seed may lengthen the load phase.
pub(super) fn duration_jitter(values: &[EffectiveSetting]) -> Ratio {
    parse_setting(values, DURATION_JITTER_KEY).unwrap_or(Ratio(0))
}

fn parse_setting<S: Setting>(values: &[EffectiveSetting], key: &str) -> Option<S> {
    let value = values.iter().find(|value| value.key == key)?;
    S::parse(&value.value, "").ok()
}

/// Validates the keys and adds those that are set to the effective values. `node_jitter` is the
/// node's default `duration_jitter`, if it has one.
pub(super) fn read_optional_keys(
    r: &mut SettingsReader<'_>,
    node: &str,
    node_jitter: Option<&str>,
) -> CheckSettings {
    read_present_keys::<OptionalTopLevelKeys>(r, "");
    read_present_keys::<OptionalCheckKeys>(r, "check");
    if let Some(jitter) = node_jitter.filter(|_| r.doc.get(DURATION_JITTER_KEY).is_none()) {
        let key = DURATION_JITTER_KEY.to_string();
        let origin = format!("default of {node}");
        r.effective.push(EffectiveSetting { key, value: jitter.to_string(), origin });
    }
    parse_check_settings(&r.effective)
}

fn read_present_keys<S: Settings>(r: &mut SettingsReader<'_>, section: &str) {
    let without_default = |field| SettingField { default: "", ..field };
    let fields: Vec<SettingField> = S::fields().into_iter().map(without_default).collect();
    r.read_fields(section, "", &fields, &mut |name, text| S::default().set(name, text));
}

/// The keys at the top level, for `explain`.
pub(super) fn optional_top_level_fields() -> Vec<SettingField> {
    OptionalTopLevelKeys::fields()
}

/// The keys in `[check]`, for `explain`.
pub(super) fn check_table_fields() -> Vec<SettingField> {
    OptionalCheckKeys::fields()
}
