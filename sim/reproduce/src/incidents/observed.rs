//! Compares the user's own metrics with the symptoms of incidents. The metrics are given as the
//! JSON of a run, or as TOML with the names that `list` prints: `no_ack_max = "40s"`,
//! `violates = ["acked_durable"]`.
//!
//! Not supported: the metric names of other systems.

use std::path::Path;

use config::doc::{Problem, SettingsReader, TomlDoc};
use config::text;
use host::unit::{nanos, parse_duration, parse_size};
use runner::error::{Error, join_problems};
use seed::check::{Measure, MetricUnit};
use seed::registry::Registry;
use seed::scenario::{Compare, Symptom};
use serde::Deserialize;
use serde_json::Value;
use util::{Invalid, invalid};

/// The metrics and check violations that the user observed.
#[derive(Default)]
pub(super) struct UserObservations {
    metrics: Vec<Measure>,
    /// The checks that were violated.
    violated_checks: Vec<String>,
}

/// An incident's symptoms, split by whether the observations confirm them.
#[derive(Default)]
pub(super) struct SymptomComparison {
    pub confirmed_symptoms: Vec<String>,
    pub contradicted_symptoms: Vec<String>,
    /// The number of symptoms for which there is no observation.
    pub unmeasured_count: usize,
}

impl UserObservations {
    /// Reads observations from a JSON or TOML file.
    pub fn read_file(path: &Path, registry: &Registry) -> Result<UserObservations, Error> {
        let name = path.display().to_string();
        let text = text::read_text_file(path)?;
        let observed = if text.trim_start().starts_with('{') {
            parse_json_observations(&text, registry)
                .map_err(|e| Error::invalid_data(format!("{name}: invalid JSON: {e}")))?
        } else {
            parse_toml_observations(&name, &text, registry)
                .map_err(|all| Error::invalid_data(join_problems(&all)))?
        };
        if observed.metrics.is_empty() && observed.violated_checks.is_empty() {
            return Err(Error::invalid_data(format!(
                "{name}: no metrics found; add a line such as no_ack_max = \"40s\""
            )));
        }
        Ok(observed)
    }

    /// Compares the observations with `symptoms`. Fails if a metric's unit differs from its
    /// symptom's.
    pub(crate) fn compare_with_symptoms(
        &self,
        symptoms: &[String],
    ) -> Result<SymptomComparison, Invalid> {
        let mut similarity = SymptomComparison::default();
        for text in symptoms {
            let holds = match Compare::split(text) {
                Some((name, compare, value)) => {
                    let metric = self.metrics.iter().find(|metric| metric.name == name);
                    let holds = metric.map(|metric| Symptom::holds(compare, value, metric));
                    holds.transpose().map_err(|_| {
                        invalid!(
                            "{name}: wrong or missing unit; expected a value such as `{value}`"
                        )
                    })?
                }
                None => self
                    .violated_checks
                    .iter()
                    .any(|check| *text == format!("violates({check})"))
                    .then_some(true),
            };
            match holds {
                Some(true) => similarity.confirmed_symptoms.push(text.clone()),
                Some(false) => similarity.contradicted_symptoms.push(text.clone()),
                None => similarity.unmeasured_count += 1,
            }
        }
        Ok(similarity)
    }
}

/// Reads the first JSON value of `text`, in the format of `run --format json`. It may be written by
/// hand, so parts that are missing or have another type are ignored.
fn parse_json_observations(
    text: &str,
    registry: &Registry,
) -> Result<UserObservations, serde_json::Error> {
    let run = Value::deserialize(&mut serde_json::Deserializer::from_str(text))?;
    let metric = |&(name, _): &(&'static str, _)| {
        let (unit, scale) = match run["units"][name].as_str()? {
            "ms" => (MetricUnit::Time, 1e6),
            "bytes" => (MetricUnit::Bytes, 1.0),
            "1/s" => (MetricUnit::Rate, 1e3),
            "ratio" => (MetricUnit::Ratio, 1e3),
            _ => (MetricUnit::Count, 1.0),
        };
        let value = (run["measures"][name].as_f64()? * scale).round() as u64;
        Some(Measure { name, value, unit })
    };
    let metrics = registry.measures.iter().filter_map(metric).collect();
    let violations = run["violations"].as_array().into_iter().flatten();
    let violated_checks =
        violations.filter_map(|v| Some(v["check"].as_str()?.to_string())).collect();
    Ok(UserObservations { metrics, violated_checks })
}

fn parse_toml_observations(
    file: &str,
    text: &str,
    registry: &Registry,
) -> Result<UserObservations, Vec<Problem>> {
    let doc = TomlDoc::parse(file, text, "")?;
    let mut reader = SettingsReader::new(&doc);
    let mut observed = UserObservations {
        violated_checks: reader.read_list("", "violates"),
        ..UserObservations::default()
    };
    for violated_check in observed
        .violated_checks
        .iter()
        .filter(|violated_check| registry.check(violated_check).is_none())
    {
        let checks = registry.checks.iter().map(|check| check.word);
        reader.add_problem(
            "violates",
            seed::registry::unknown_name_error("check", violated_check, checks),
        );
    }
    for (name, _) in &registry.measures {
        let Some(text) = reader.read_scalar("", name) else { continue };
        // A bare number is a count, a rate or a ratio, which are all compared in thousandths.
        let number = text
            .parse::<f64>()
            .ok()
            .filter(|n| *n >= 0.0)
            .map(|n| ((n * 1e3).round() as u64, MetricUnit::Ratio));
        let time = || parse_duration(&text).ok().map(|time| (nanos(time), MetricUnit::Time));
        let size = || parse_size(&text).ok().map(|size| (size.0, MetricUnit::Bytes));
        match number.or_else(time).or_else(size) {
            Some((value, unit)) => observed.metrics.push(Measure { name, value, unit }),
            None => reader.add_problem(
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
        let observed = parse_json_observations(line, &registry).unwrap();
        let metrics: Vec<_> = observed.metrics.iter().map(|m| (m.name, m.value)).collect();
        assert_eq!(metrics, [("a", 2_000_000)]);
        assert_eq!(observed.violated_checks, ["c"]);
        assert!(parse_json_observations("{", &registry).is_err());
    }
}
