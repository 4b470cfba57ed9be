//! Claims: rows of a published report that a scenario reproduces. A row gives the published figure,
//! the metric that corresponds to it, and the basis of the simulated figure:
//!
//! - `predicted`: no constant was taken from this row.
//! - `fitted`: a constant was fitted to this row.
//! - `charged`: the figure depends on a cost that the profile charges.
//! - `input`: the figure is a setting of the scenario.
//! - `contradicted`: the system's source code disagrees with the report. This is a finding, not a
//!   failure.
//!
//! Reading a scenario only resolves the names in its rows. Rows do not affect a run and are not
//! among its effective settings. Confirming a row takes many seeds and is done in `runner::claims`.
//!
//! Source: the reports themselves. Only their figures are copied, not their text.

pub mod figure;

use config::doc::SettingsReader;
use figure::PublishedValue;
use host::settings::suggest_spelling;

use crate::registry::{Registry, unknown_name_error};

/// The default for `claim_seeds`.
const DEFAULT_CLAIM_SEEDS: u64 = 200;
/// The maximum for `claim_seeds`. A larger value is assumed to be a typo.
const CLAIM_SEEDS_MAX: u64 = 100_000;

/// The basis of a claim's simulated figure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClaimRole {
    /// No constant of the profile was taken from this row.
    Predicted,
    /// A constant of the profile was fitted to this row.
    Fitted,
    /// The figure depends on a cost that the profile charges.
    Charged,
    /// The figure is a setting of the scenario, not a result.
    Input,
    /// The system's source code disagrees with the report.
    Contradicted,
}

impl ClaimRole {
    /// Each role's keyword and description.
    pub const KEYWORDS: [(&'static str, &'static str); 5] = [
        ("predicted", "No constant of the scenario's profile was taken from this row."),
        (
            "fitted",
            "A constant of the scenario's profile lists this row in `fitted_on`, so the figure \
             is not a prediction.",
        ),
        ("charged", "The figure depends on the cost that a profile charges for a kind of work."),
        ("input", "The figure is a setting of the scenario, not a result."),
        (
            "contradicted",
            "The system's source code, or another part of its report, disagrees with the figure. \
             The note gives the place.",
        ),
    ];
    const ALL: [ClaimRole; 5] = [
        ClaimRole::Predicted,
        ClaimRole::Fitted,
        ClaimRole::Charged,
        ClaimRole::Input,
        ClaimRole::Contradicted,
    ];

    /// The role's keyword in a scenario file.
    pub fn keyword(self) -> &'static str {
        ClaimRole::KEYWORDS[self as usize].0
    }
}

/// How the published report obtained its figure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Provenance {
    /// The report measured the figure.
    Measured,
    /// The report predicts the figure.
    Predicted,
    /// The report calculated the figure from other figures.
    Derived,
}

impl Provenance {
    /// Each provenance's keyword and description. `predicted` is also the keyword of a role.
    pub const KEYWORDS: [(&'static str, &'static str); 3] = [
        ("measured", "The report measured its figure."),
        ("predicted", "The report predicts its figure."),
        ("derived", "The report calculated its figure from other figures."),
    ];
    const ALL: [Provenance; 3] = [Provenance::Measured, Provenance::Predicted, Provenance::Derived];

    /// The provenance's keyword in a scenario file.
    pub fn keyword(self) -> &'static str {
        Provenance::KEYWORDS[self as usize].0
    }
}

/// The simulated quantity that is compared with the published figure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SimulatedQuantity {
    /// The name of a metric of the scenario's runs, and the published figure.
    Measure(String, PublishedValue),
    /// Metrics whose medians must be in the same order as the published figures. Each is a
    /// (scenario, metric) pair, where `None` means this scenario.
    Order(Vec<(Option<String>, String)>, PublishedValue),
    /// The effective value of the scenario key with this name.
    Setting(String),
}

/// One claim: a row of a published report.
#[derive(Clone, Debug)]
pub struct ClaimRow {
    /// The report's name.
    pub report: String,
    /// The report's number, or its name if it has no number.
    pub document: String,
    /// The row's name, unique within its report.
    pub row: String,
    /// A one-line statement of the claim.
    pub claim: String,
    /// The figure as the report prints it.
    pub value: String,
    /// The simulated quantity that is compared with `value`.
    pub simulated: SimulatedQuantity,
    /// The basis of the simulated figure.
    pub role: ClaimRole,
    /// How the report obtained its figure.
    pub provenance: Provenance,
    /// Whether the simulated figure grows with the size of the machine. If so, the figure of a
    /// scaled-down model is multiplied by its scale.
    pub sized: bool,
    /// Where the source code contradicts the report, or why the simulation misses the figure. May
    /// be empty.
    pub note: String,
    /// The row's location in the scenario file, as `file:line:column`.
    pub place: String,
}

impl ClaimRow {
    /// The row's full name, as used in `fitted_on`.
    pub fn name(&self) -> String {
        format!("{}: {}", self.report, self.row)
    }
}

/// The claims of a scenario.
#[derive(Clone, Debug, Default)]
pub struct Claims {
    /// Each row is evaluated over seeds `0..seeds`.
    pub seeds: u64,
    /// The scenario's `[[claim]]` tables.
    pub rows: Vec<ClaimRow>,
    /// The keys in which sibling scenarios may differ from this one.
    pub varies: Vec<String>,
    /// The scenario that this one is a sibling (a variant) of.
    pub sibling_of: Option<String>,
}

impl Claims {
    /// Reads the keys `claim_seeds`, `varies` and `sibling_of`, and the `[[claim]]` tables. Must be
    /// called last, because rows refer to the effective settings.
    pub fn read(r: &mut SettingsReader<'_>, registry: &Registry) -> Claims {
        let effective_len = r.effective.len();
        let known_keys: Vec<String> = r.effective.iter().map(|e| e.key.clone()).collect();
        let seeds = r.read_scalar("", "claim_seeds").map_or(Ok(DEFAULT_CLAIM_SEEDS), |text| {
            let seeds = text.parse().ok().filter(|n| (1..=CLAIM_SEEDS_MAX).contains(n));
            seeds.ok_or(format!(
                "`{text}` is not a valid number of seeds (allowed: 1 to {CLAIM_SEEDS_MAX})"
            ))
        });
        let seeds = seeds.unwrap_or_else(|why| {
            r.add_problem("claim_seeds", why);
            DEFAULT_CLAIM_SEEDS
        });
        let varies = r.read_list("", "varies");
        for key in varies.iter().filter(|key| !known_keys.contains(key)) {
            r.add_problem(
                "varies",
                unknown_name_error("effective setting", key, known_keys.iter().map(String::as_str)),
            );
        }
        let sibling_of = r.read_scalar("", "sibling_of");
        let mut rows: Vec<ClaimRow> = Vec::new();
        for i in 0..r.declare_and_count_tables("claim") {
            let Some(row) = read_claim_row(r, registry, &format!("claim.{i}"), &known_keys) else {
                continue;
            };
            match rows.iter().any(|other| other.name() == row.name()) {
                true => r.add_problem(&format!("claim.{i}.row"), "this row appears twice"),
                false => rows.push(row),
            }
        }
        r.effective.truncate(effective_len);
        Claims { seeds, rows, varies, sibling_of }
    }
}

fn read_claim_row(
    r: &mut SettingsReader<'_>,
    registry: &Registry,
    section: &str,
    known_keys: &[String],
) -> Option<ClaimRow> {
    let problems_before = r.problems.len();
    let mut text = |name: &str| {
        let text = r.read_scalar(section, name);
        if text.as_ref().is_none_or(|text| text.trim().is_empty()) {
            r.add_problem(&format!("{section}.{name}"), format!("a claim needs `{name}`"));
        }
        text.unwrap_or_default()
    };
    let [row, claim, value] = ["row", "claim", "value"].map(&mut text);
    let role = text("role");
    let provenance = text("provenance");
    let role = parse_keyword(r, section, "role", &role, &ClaimRole::ALL, ClaimRole::keyword);
    let provenance =
        parse_keyword(r, section, "provenance", &provenance, &Provenance::ALL, Provenance::keyword);
    let report_name = r.read_scalar(section, "document");
    let report_name = r.read_scalar(section, "report").or(report_name).unwrap_or_default();
    if report_name.trim().is_empty() {
        r.add_problem(&format!("{section}.report"), "a claim needs `report`");
    }
    let (report, document) = registry.lookup_published_report(&report_name);
    let note = r.read_scalar(section, "note").unwrap_or_default();
    let sized = r.read_scalar(section, "sized");
    if sized.as_ref().is_some_and(|sized| !matches!(sized.as_str(), "true" | "false")) {
        r.add_problem(&format!("{section}.sized"), "expected true or false");
    }
    let sized = sized.as_deref() == Some("true");
    let simulated = read_claim_quantity(r, registry, section, &value, known_keys);
    let location = r.doc.get(&format!("{section}.row")).map(|item| item.place.clone());
    let role = role?;
    let provenance = provenance?;
    let simulated = simulated?;
    let is_setting = matches!(simulated, SimulatedQuantity::Setting(_));
    if is_setting != (role == ClaimRole::Input) {
        r.add_problem(
            &format!("{section}.role"),
            "a claim has a `setting` if and only if its role is `input`",
        );
    }
    if role == ClaimRole::Contradicted && note.trim().is_empty() {
        let why = "a `contradicted` claim needs a `note` that cites the contradicting source";
        r.add_problem(&format!("{section}.role"), why);
    }
    let row = ClaimRow {
        report: report.to_string(),
        document: document.to_string(),
        row,
        claim,
        value,
        simulated,
        role,
        provenance,
        sized,
        note,
        place: location.unwrap_or_default(),
    };
    (r.problems.len() == problems_before).then_some(row)
}

fn parse_keyword<T: Copy>(
    r: &mut SettingsReader<'_>,
    section: &str,
    name: &str,
    text: &str,
    all: &[T],
    show: impl Fn(T) -> &'static str,
) -> Option<T> {
    let found = all.iter().copied().find(|one| show(*one) == text);
    if found.is_none() && !text.is_empty() {
        let keywords: Vec<&str> = all.iter().map(|one| show(*one)).collect();
        let hint = match suggest_spelling(text, keywords.iter().copied()) {
            Some(near) => format!("did you mean `{near}`?"),
            None => format!("expected one of {}", keywords.join(", ")),
        };
        r.add_problem(&format!("{section}.{name}"), format!("no {name} `{text}`; {hint}"));
    }
    found
}

/// Reads exactly one of `measure`, `order` and `setting`. For the first two, also parses the
/// published figures.
fn read_claim_quantity(
    r: &mut SettingsReader<'_>,
    registry: &Registry,
    section: &str,
    value: &str,
    known_keys: &[String],
) -> Option<SimulatedQuantity> {
    let metric = r.read_scalar(section, "measure");
    let setting = r.read_scalar(section, "setting");
    let order = r.read_list(section, "order");
    let given = [metric.is_some(), setting.is_some(), !order.is_empty()];
    if given.iter().filter(|given| **given).count() != 1 {
        r.add_problem(section, "a claim needs exactly one of `measure`, `order` and `setting`");
        return None;
    }
    if let Some(key) = setting {
        if !known_keys.contains(&key) {
            let why = unknown_name_error(
                "effective setting",
                &key,
                known_keys.iter().map(String::as_str),
            );
            r.add_problem(&format!("{section}.setting"), why);
        }
        return Some(SimulatedQuantity::Setting(key));
    }
    let printed = match PublishedValue::parse(value) {
        Ok(printed) => printed,
        Err(why) => {
            r.add_problem(&format!("{section}.value"), why);
            return None;
        }
    };
    let known_metrics = || registry.measures.iter().map(|m| m.0);
    let key = format!("{section}.{}", if metric.is_some() { "measure" } else { "order" });
    let mut metrics = Vec::new();
    for text in metric.iter().chain(&order) {
        let (scenario, name) = match text.split_once('.') {
            Some((scenario, name)) if metric.is_none() => (Some(scenario.to_string()), name),
            _ => (None, text.as_str()),
        };
        // Metric names cannot be validated if the registry lists none.
        if !registry.measures.is_empty() && !known_metrics().any(|known_keys| known_keys == name) {
            r.add_problem(&key, unknown_name_error("metric", name, known_metrics()));
        }
        metrics.push((scenario, name.to_string()));
    }
    match (&printed, metric) {
        (PublishedValue::Order(figures), None) if figures.len() == metrics.len() => {
            Some(SimulatedQuantity::Order(metrics, printed))
        }
        (PublishedValue::Order(figures), None) => {
            let have = figures.len();
            let want = metrics.len();
            r.add_problem(
                &format!("{section}.value"),
                format!("`value` has {have} figures, but `order` has {want}"),
            );
            None
        }
        (PublishedValue::Order(_), Some(_)) | (_, None) => {
            r.add_problem(
                &format!("{section}.value"),
                "`order = [..]` needs a value of the form `A -> B`, and such a value needs `order`",
            );
            None
        }
        (_, Some(metric)) => Some(SimulatedQuantity::Measure(metric, printed)),
    }
}
