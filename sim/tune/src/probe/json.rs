//! The result of a probe as one JSON object.

use std::collections::BTreeMap;

use serde::Serialize;

use super::run::ProbeResult;
use super::samples::LatencySamples;
use crate::machine::shape::{P50_PPM, P99_PPM, P100_PPM, P999_PPM};

#[derive(Serialize)]
struct ProbeJson<'a> {
    measured: BTreeMap<String, SampleSummaryJson>,
    /// The constants that differ from the base profile's.
    constants: BTreeMap<&'a str, ConstantJson<'a>>,
    stands_out: Vec<String>,
    profile: String,
}

/// A summary of one kind of sample. Times are in milliseconds.
#[derive(Serialize)]
struct SampleSummaryJson {
    samples: u64,
    p50: f64,
    p99: f64,
    p999: f64,
    max: f64,
    p99_ci: Option<[f64; 2]>,
}

#[derive(Serialize)]
struct ConstantJson<'a> {
    value: &'a str,
    origin: &'a str,
}

impl ProbeResult {
    /// Formats the result as one line of JSON.
    pub fn to_json(&self) -> String {
        let measured = self
            .measurements
            .sorted_samples()
            .into_iter()
            .map(|(kind, samples)| (kind.json_key(), sample_summary_json(&samples)));
        let constants = self.changed_constants().into_iter();
        let constants = constants
            .map(|c| (c.name.as_str(), ConstantJson { value: &c.value, origin: &c.origin }));
        runner::json::to_json_line(&ProbeJson {
            measured: measured.collect(),
            constants: constants.collect(),
            stands_out: self.findings(),
            profile: self.profile_toml(),
        })
    }
}

fn sample_summary_json(samples: &LatencySamples) -> SampleSummaryJson {
    let ms = |ns: u64| ns as f64 / 1e6;
    let [p50, p99, p999, max] =
        [P50_PPM, P99_PPM, P999_PPM, P100_PPM].map(|p| ms(samples.quantile(p)));
    let p99_ci = samples.quantile_interval(P99_PPM).map(|bounds| bounds.map(ms));
    SampleSummaryJson { samples: samples.count(), p50, p99, p999, max, p99_ci }
}
