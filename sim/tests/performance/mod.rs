//! Tests of what a run says about its performance: its series, and where its time went.

mod bottlenecks;
mod curves;
mod elections;
mod experiment;
mod habits;
mod ledger;
mod outages;
mod programs;

use serde_json::Value;

/// The values of the first curve with this name and detail in the JSON of `run --series`.
fn curve(run: &Value, name: &str, detail: &str) -> Vec<f64> {
    let mut curves = run["series"]["curves"].as_array().unwrap().iter();
    let curve = curves.find(|curve| curve["name"] == name && curve["detail"] == detail);
    let values = curve.unwrap_or_else(|| panic!("no curve {name} {detail}"))["values"].as_array();
    values.unwrap().iter().filter_map(Value::as_f64).collect()
}

fn peak(values: &[f64]) -> f64 {
    values.iter().copied().fold(0.0, f64::max)
}
