//! Compares the user's own metrics with the symptoms of incidents. The metrics are given as the
//! JSON of a run, or as TOML with the names that `list` prints: `no_ack_max = "40s"`,
//! `violates = ["acked_durable"]`.
//!
//! Not supported: the metric names of other systems.

use std::collections::BTreeMap;
use std::path::Path;

use host::text;
use host::unit::{nanos, parse_duration, parse_size};
use kernel::check::{Measure, Unit};
use kernel::doc::{Doc, Problem, Reader};
use kernel::error::{Error, join};
use kernel::registry::Registry;
use kernel::scenario::{Compare, Symptom};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};

/// The metrics and check violations that the user observed.
#[derive(Default)]
pub(super) struct Observed {
    metrics: Vec<Measure>,
    /// The checks that were violated.
    violated: Vec<String>,
}

/// An incident's symptoms, split by whether the observations confirm them.
#[derive(Default)]
pub(super) struct Similarity {
    pub confirmed: Vec<String>,
    pub contradicted: Vec<String>,
    /// The number of symptoms for which there is no observation.
    pub unmeasured: usize,
}

impl Observed {
    /// Reads observations from a JSON or TOML file.
    pub fn read(path: &Path, registry: &Registry) -> Result<Observed, Error> {
        let name = path.display().to_string();
        let text = text::read(path)?;
        let observed = if text.trim_start().starts_with('{') {
            from_json(&text, registry)
                .map_err(|e| Error::data(format!("{name}: invalid JSON: {e}")))?
        } else {
            from_toml(&name, &text, registry).map_err(|all| Error::data(join(&all)))?
        };
        if observed.metrics.is_empty() && observed.violated.is_empty() {
            return Err(Error::data(format!(
                "{name}: no metrics found; add a line such as no_ack_max = \"40s\""
            )));
        }
        Ok(observed)
    }

    /// Compares the observations with `symptoms`. Fails if a metric's unit differs from its symptom's.
    pub fn compare(&self, symptoms: &[String]) -> Result<Similarity, String> {
        let mut similarity = Similarity::default();
        for text in symptoms {
            let holds = match Compare::split(text) {
                Some((name, compare, value)) => {
                    let metric = self.metrics.iter().find(|metric| metric.name == name);
                    let holds = metric.map(|metric| Symptom::holds(compare, value, metric));
                    holds.transpose().map_err(|_| {
                        format!("{name}: wrong or missing unit; expected a value such as `{value}`")
                    })?
                }
                None => self
                    .violated
                    .iter()
                    .any(|check| *text == format!("violates({check})"))
                    .then_some(true),
            };
            match holds {
                Some(true) => similarity.confirmed.push(text.clone()),
                Some(false) => similarity.contradicted.push(text.clone()),
                None => similarity.unmeasured += 1,
            }
        }
        Ok(similarity)
    }
}

/// The relevant fields of `run --format json`. The line may be written by hand, so any part may be missing.
#[derive(Default, Deserialize)]
#[serde(default)]
struct RunLine {
    measures: OrDefault<BTreeMap<String, OrDefault<Option<f64>>>>,
    units: OrDefault<BTreeMap<String, OrDefault<Option<String>>>>,
    violations: OrDefault<Vec<OrDefault<Option<Violation>>>>,
}

#[derive(Deserialize)]
struct Violation {
    check: String,
}

/// A `T`, or its default if the JSON has a value of another type.
#[derive(Default)]
struct OrDefault<T>(T);

impl<'de, T: DeserializeOwned + Default> Deserialize<'de> for OrDefault<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = serde_json::Value::deserialize(deserializer)?;
        Ok(OrDefault(T::deserialize(value).unwrap_or_default()))
    }
}

/// Reads the first JSON value of `text`.
fn from_json(text: &str, registry: &Registry) -> Result<Observed, serde_json::Error> {
    let OrDefault::<RunLine>(run) =
        OrDefault::deserialize(&mut serde_json::Deserializer::from_str(text))?;
    let metric = |&(name, _): &(&'static str, _)| {
        let (unit, scale) = match run.units.0.get(name)?.0.as_deref()? {
            "ms" => (Unit::Time, 1e6),
            "bytes" => (Unit::Bytes, 1.0),
            "1/s" => (Unit::Rate, 1e3),
            "ratio" => (Unit::Ratio, 1e3),
            _ => (Unit::Count, 1.0),
        };
        let value = (run.measures.0.get(name)?.0? * scale).round() as u64;
        Some(Measure { name, value, unit })
    };
    let metrics = registry.measures.iter().filter_map(metric).collect();
    let violated = run.violations.0.into_iter().filter_map(|v| Some(v.0?.check)).collect();
    Ok(Observed { metrics, violated })
}

fn from_toml(file: &str, text: &str, registry: &Registry) -> Result<Observed, Vec<Problem>> {
    let doc = Doc::parse(file, text, "")?;
    let mut reader = Reader::new(&doc);
    let mut observed = Observed { violated: reader.many("", "violates"), ..Observed::default() };
    for violated_check in
        observed.violated.iter().filter(|violated_check| registry.check(violated_check).is_none())
    {
        let checks = registry.checks.iter().map(|check| check.word);
        reader.problem("violates", kernel::registry::unknown("check", violated_check, checks));
    }
    for (name, _) in &registry.measures {
        let Some(text) = reader.one("", name) else { continue };
        // A bare number is a count, a rate or a ratio, which are all compared in thousandths.
        let number = text
            .parse::<f64>()
            .ok()
            .filter(|n| *n >= 0.0)
            .map(|n| ((n * 1e3).round() as u64, Unit::Ratio));
        let time = || parse_duration(&text).ok().map(|time| (nanos(time), Unit::Time));
        let size = || parse_size(&text).ok().map(|size| (size.0, Unit::Bytes));
        match number.or_else(time).or_else(size) {
            Some((value, unit)) => observed.metrics.push(Measure { name, value, unit }),
            None => reader.problem(
                name,
                format!("`{text}` is not a non-negative number, a duration or a size"),
            ),
        }
    }
    reader.finish();
    if reader.problems.is_empty() { Ok(observed) } else { Err(reader.problems) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_values_of_the_wrong_type_are_ignored() {
        let registry = Registry { measures: vec![("a", ""), ("b", "")], ..Registry::default() };
        let line = r#"{"measures": {"a": 2, "b": "x"}, "units": {"a": "ms", "b": "ms"},
            "violations": [7, {"check": "c"}]} trailing"#;
        let observed = from_json(line, &registry).unwrap();
        let metrics: Vec<_> = observed.metrics.iter().map(|m| (m.name, m.value)).collect();
        assert_eq!(metrics, [("a", 2_000_000)]);
        assert_eq!(observed.violated, ["c"]);
        assert!(from_json("{", &registry).is_err());
    }
}
