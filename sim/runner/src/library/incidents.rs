//! Lists the incidents of a library. It only parses their files, so it works even if a server that
//! an incident runs is not installed. A file in the incidents directory without `[incident]` is a
//! fix.
//!
//! Incidents are run like any other scenario.

use config::doc::{SettingsReader, TomlDoc};
use seed::scenario::PublishedIncident;

use super::{INCIDENTS_DIR, Library, LoadError};

/// A published incident, with the scenarios that reproduce and fix it.
#[derive(Clone, Debug)]
pub struct IncidentEntry {
    /// The name of the scenario that reproduces the failure.
    pub name: String,
    /// The facts from the published incident report.
    pub report: PublishedIncident,
    /// The symptoms that a simulated run must show.
    pub symptoms: Vec<String>,
    /// The name of the scenario with the fix.
    pub cure: String,
}

impl Library {
    /// Returns all incidents, sorted by symptom and then by name.
    pub fn incidents(&self) -> Result<Vec<IncidentEntry>, LoadError> {
        let mut all = Vec::new();
        for name in self.names_in(INCIDENTS_DIR, &self.registry.scenarios) {
            let (file, text) = self.read_named(INCIDENTS_DIR, &self.registry.scenarios, &name)?;
            let doc = TomlDoc::parse(&file, &text, "").map_err(LoadError::Data)?;
            let mut reader = SettingsReader::new(&doc);
            let Some(report) = PublishedIncident::read(&mut reader) else { continue };
            let symptoms = reader.read_list("shows", "symptoms");
            let fix = reader.read_scalar("shows", "cure").unwrap_or_default();
            if symptoms.is_empty() || fix.is_empty() {
                reader.add_problem("shows", "an incident needs `symptoms` and a `cure`");
            }
            if !reader.problems.is_empty() {
                return Err(LoadError::Data(reader.problems));
            }
            all.push(IncidentEntry { name, report, symptoms, cure: fix });
        }
        all.sort_by(|a, b| a.report.symptom.0.cmp(&b.report.symptom.0));
        Ok(all)
    }
}
