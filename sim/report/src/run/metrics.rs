//! The metrics that a scenario asks for.

use std::collections::BTreeSet;

use runner::claims::SimulatedQuantity;
use seed::scenario::{Scenario, Symptom};

/// Returns the metrics that a scenario lists: its columns, and those used by its symptoms and
/// claims.
pub fn listed_metrics(scenario: &Scenario) -> Vec<&str> {
    let mut names: Vec<&str> = scenario.columns.iter().map(String::as_str).collect();
    names.extend(symptom_metrics(scenario));
    for row in &scenario.claims.rows {
        match &row.simulated {
            SimulatedQuantity::Measure(name, _) => names.push(name),
            SimulatedQuantity::Order(of, _) => {
                names.extend(
                    of.iter().filter(|(other, _)| other.is_none()).map(|(_, n)| n.as_str()),
                );
            }
            SimulatedQuantity::Setting(_) => {}
        }
    }
    let mut seen = BTreeSet::new();
    names.retain(|name| seen.insert(*name));
    names
}

/// The metrics in a scenario's symptoms.
pub(crate) fn symptom_metrics(scenario: &Scenario) -> impl Iterator<Item = &str> {
    let symptoms = scenario.shows.iter().flat_map(|shows| &shows.symptoms);
    symptoms.filter_map(|(_, symptom)| match symptom {
        Symptom::Measured { name, .. } => Some(name.as_str()),
        Symptom::Violates(_) => None,
    })
}
