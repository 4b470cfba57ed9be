//! Measures of somebody's own, held against the symptoms of incidents. They come as the JSON of a run, or as
//! lines of TOML with the names that `list` has: `no_ack_max = "40s"`, `violates = ["acked_durable"]`.
//! Left out: the names of other systems' metrics.

use std::path::Path;

use host::text;
use host::unit::{nanos, parse_duration, parse_size};
use kernel::check::{Measure, Unit};
use kernel::doc::{Doc, Reader};
use kernel::registry::Registry;
use kernel::scenario::{Compare, Symptom};
use serde_json::Value;

use kernel::error::{Error, join};

/// What was seen.
#[derive(Default)]
pub struct Seen {
    measures: Vec<Measure>,
    /// Checks that did not hold.
    violated: Vec<String>,
}

/// Reads either form.
pub fn read(path: &Path, registry: &Registry) -> Result<Seen, Error> {
    let name = path.display().to_string();
    let text = text::read(path)?;
    let seen = match text.trim_start().starts_with('{') {
        true => {
            let run = serde_json::Deserializer::from_str(&text).into_iter().next();
            let run = run.transpose().map_err(|e| Error::data(format!("{name}: not JSON: {e}")))?;
            of_run(&run.unwrap_or_default(), registry)
        }
        false => of_lines(&name, &text, registry).map_err(|all| Error::data(join(&all)))?,
    };
    if seen.measures.is_empty() && seen.violated.is_empty() {
        return Err(Error::data(format!(
            "{name}: no measure; write for example no_ack_max = \"40s\""
        )));
    }
    Ok(seen)
}

fn of_run(run: &Value, registry: &Registry) -> Seen {
    let one = |(name, _): &(&'static str, _)| {
        let (unit, scale) = match run["units"][name].as_str()? {
            "ms" => (Unit::Time, 1e6),
            "bytes" => (Unit::Bytes, 1.0),
            "1/s" => (Unit::Rate, 1e3),
            "ratio" => (Unit::Ratio, 1e3),
            _ => (Unit::Count, 1.0),
        };
        Some(Measure {
            name,
            value: (run["measures"][name].as_f64()? * scale).round() as u64,
            unit,
        })
    };
    let violations = run["violations"].as_array().into_iter().flatten();
    let violated = violations.filter_map(|v| v["check"].as_str().map(str::to_string)).collect();
    Seen { measures: registry.measures.iter().filter_map(one).collect(), violated }
}

fn of_lines(
    file: &str,
    text: &str,
    registry: &Registry,
) -> Result<Seen, Vec<kernel::doc::Problem>> {
    let doc = Doc::parse(file, text, "")?;
    let mut reader = Reader::new(&doc);
    let mut seen = Seen { violated: reader.many("", "violates"), ..Seen::default() };
    for word in seen.violated.iter().filter(|word| registry.check(word).is_none()) {
        let checks = registry.checks.iter().map(|check| check.word);
        reader.problem("violates", kernel::registry::unknown("check", word, checks));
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
            Some((value, unit)) => seen.measures.push(Measure { name, value, unit }),
            None => reader.problem(
                name,
                format!("`{text}` is neither a number from 0 up, a time nor a size"),
            ),
        }
    }
    reader.finish();
    if reader.problems.is_empty() { Ok(seen) } else { Err(reader.problems) }
}

/// Symptoms by what was seen.
#[derive(Default)]
pub struct Alike {
    pub holds: Vec<String>,
    pub fails: Vec<String>,
    /// Of so many nothing was measured.
    pub open: usize,
}

/// Sorts symptoms by what was seen. An error if a measure has another unit than they.
pub fn held_against(symptoms: &[String], seen: &Seen) -> Result<Alike, String> {
    let mut alike = Alike::default();
    for text in symptoms {
        let holds = match Compare::split(text) {
            Some((name, compare, value)) => {
                let measure = seen.measures.iter().find(|measure| measure.name == name);
                let holds = measure.map(|measure| Symptom::holds(compare, value, measure));
                holds
                    .transpose()
                    .map_err(|_| format!("{name}: write it with a unit as in `{value}`"))?
            }
            None => seen
                .violated
                .iter()
                .any(|check| *text == format!("violates({check})"))
                .then_some(true),
        };
        match holds {
            Some(true) => alike.holds.push(text.clone()),
            Some(false) => alike.fails.push(text.clone()),
            None => alike.open += 1,
        }
    }
    Ok(alike)
}
