//! Incidents as JSON, one object per line.

use serde::Serialize;

use super::query::{IncidentMatch, IncidentMatches};

#[derive(Serialize)]
struct IncidentJson<'a> {
    name: &'a str,
    symptom: &'a str,
    system: &'a str,
    source: &'a str,
    reported: &'a str,
    lasted: Option<&'a str>,
    remedy: &'a str,
    differs: &'a str,
    symptoms: &'a [String],
    cure: &'a str,
    /// The runs with and without the fix, as [`seed::outcome::Outcome::json`] serialises them.
    #[serde(skip_serializing_if = "Option::is_none")]
    run: Option<serde_json::Value>,
    /// Why the incident could not be run.
    #[serde(skip_serializing_if = "Option::is_none")]
    not_run: Option<&'a str>,
    /// The symptoms that the user's metrics confirm.
    #[serde(skip_serializing_if = "Option::is_none")]
    alike: Option<&'a [String]>,
    /// The symptoms that the user's metrics contradict.
    #[serde(skip_serializing_if = "Option::is_none")]
    unlike: Option<&'a [String]>,
}

/// Renders the output of `incidents --format json`.
pub fn render_json(matches: &IncidentMatches) -> String {
    matches.entries.iter().map(incident_json_line).collect()
}

fn incident_json_line(entry: &IncidentMatch) -> String {
    let IncidentMatch { incident, similarity, reproduction_runs } = entry;
    let report = &incident.report;
    let pair = reproduction_runs.as_ref().and_then(|runs| runs.as_ref().ok());
    let error = reproduction_runs.as_ref().and_then(|runs| runs.as_ref().err());
    runner::json::to_json_line(&IncidentJson {
        name: &incident.name,
        symptom: &report.symptom.0,
        system: &report.system.0,
        source: &report.source.0,
        reported: &report.reported.0,
        lasted: Some(report.lasted.0.as_str()).filter(|text| !text.is_empty()),
        remedy: &report.remedy.0,
        differs: &report.differs.0,
        symptoms: &incident.symptoms,
        cure: &incident.cure,
        run: pair.map(|pair| pair.unfixed_outcome.json(Some(&pair.fixed_outcome))),
        not_run: error.map(|error| error.message.as_str()),
        alike: similarity.as_ref().map(|similarity| similarity.confirmed_symptoms.as_slice()),
        unlike: similarity.as_ref().map(|similarity| similarity.contradicted_symptoms.as_slice()),
    })
}
