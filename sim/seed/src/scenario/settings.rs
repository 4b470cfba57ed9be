//! Scenario keys that are stored only in `Scenario::effective`: `duration_jitter`, and `model`,
//! `consistency` and `final_fault` of `[check]`. An omitted key is not listed among the effective
//! values, so it does not change the hash of a scenario.

use host::settings::{Field, Setting, Settings, Text};
use host::unit::Ratio;

use crate::check::{CheckSettings, FinalFault};
use crate::doc::{Effective, Reader};

host::settings! {
    /// The fault injected into all nodes simultaneously before clients read their data back.
    pub enum FinalFaultWord { PowerLoss = "power_loss", Crash = "crash", Nothing = "none" }

    /// The keys in `[check]`.
    pub struct CheckKeys {
        /// The data model of the operations that clients print: one of the `judge` models, such as
        /// `cas-register`, `set` or `list-append`. By default it is inferred from the operations.
        model: Text = "";
        /// The consistency level to check: `linearizable`, `serializable`, `snapshot-isolation`,
        /// `read-committed` or `eventual`. Setting it adds the check `consistent`, which replaces
        /// `linearizable`.
        consistency: Text = "";
        /// The fault injected into all nodes simultaneously before clients read their data back:
        /// `power_loss`, `crash` or `none`.
        final_fault: FinalFaultWord = "power_loss";
    }

    /// The keys at the top level.
    pub struct HeadKeys {
        /// Each seed lengthens `duration` by a random amount up to this percentage, so that the
        /// load phase does not always end at the same point of a periodic flush. The default for
        /// programs is 25%.
        duration_jitter: Ratio = "0%";
    }
}

/// The full names of the keys, which `--set` accepts even if a scenario omits them.
pub const OPTIONAL_KEYS: &[&str] =
    &[DURATION_JITTER, "check.model", "check.consistency", "check.final_fault"];

const DURATION_JITTER: &str = "duration_jitter";

pub(super) fn check_settings(values: &[Effective]) -> CheckSettings {
    let final_fault = match setting(values, "check.final_fault").unwrap_or_default() {
        FinalFaultWord::PowerLoss => FinalFault::PowerLoss,
        FinalFaultWord::Crash => FinalFault::Crash,
        FinalFaultWord::Nothing => FinalFault::None,
    };
    let text = |key| setting(values, key).map(|Text(text)| text).filter(|t| !t.is_empty());
    let model = text("check.model");
    let consistency = text("check.consistency");
    let is_node_default =
        |value: &Effective| value.key == "check.always" && value.origin.starts_with("default");
    let is_default = consistency.is_none() && values.iter().any(is_node_default);
    CheckSettings { model, consistency, final_fault, is_default }
}

/// The maximum fraction by which a seed may lengthen the load phase.
pub(super) fn duration_jitter(values: &[Effective]) -> Ratio {
    setting(values, DURATION_JITTER).unwrap_or(Ratio(0))
}

fn setting<S: Setting>(values: &[Effective], key: &str) -> Option<S> {
    let value = values.iter().find(|value| value.key == key)?;
    S::parse(&value.value, "").ok()
}

/// Validates the keys and adds those that are set to the effective values. `node_jitter` is the
/// node's default `duration_jitter`, if it has one.
pub(super) fn read(r: &mut Reader<'_>, node: &str, node_jitter: Option<&str>) -> CheckSettings {
    read_present::<HeadKeys>(r, "");
    read_present::<CheckKeys>(r, "check");
    if let Some(jitter) = node_jitter.filter(|_| r.doc.get(DURATION_JITTER).is_none()) {
        let key = DURATION_JITTER.to_string();
        let origin = format!("default of {node}");
        r.effective.push(Effective { key, value: jitter.to_string(), origin });
    }
    check_settings(&r.effective)
}

fn read_present<S: Settings>(r: &mut Reader<'_>, section: &str) {
    let without_default = |field| Field { default: "", ..field };
    let fields: Vec<Field> = S::fields().into_iter().map(without_default).collect();
    r.fields(section, "", &fields, &mut |name, text| S::default().set(name, text));
}

/// The keys at the top level, for `explain`.
pub(super) fn head_fields() -> Vec<Field> {
    HeadKeys::fields()
}

/// The keys in `[check]`, for `explain`.
pub(super) fn check_fields() -> Vec<Field> {
    CheckKeys::fields()
}
