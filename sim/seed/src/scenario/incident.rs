//! The `[incident]` table: the public incident report that a scenario reproduces. It is
//! documentation and does not affect a run. The symptoms that the simulation must show are in
//! `[shows]`, which sweeps verify. The source URL is never fetched.

use config::doc::SettingsReader;
use host::settings::Text;

host::settings! {
    /// A summary of a public incident report.
    pub struct PublishedIncident {
        /// The symptom that an on-call engineer would see. Incidents are grouped by it.
        symptom: Text = "";
        /// The affected system and its version.
        system: Text = "";
        /// The URL of the report.
        source: Text = "";
        /// What happened according to the report, in a sentence or two.
        reported: Text = "";
        /// How long the incident lasted, if the report states it.
        lasted: Text = "";
        /// The published fix.
        remedy: Text = "";
        /// How the scenario differs from the reported incident.
        differs: Text = "";
    }
}

impl PublishedIncident {
    /// Reads the `[incident]` table, if the scenario has one.
    pub fn read(r: &mut SettingsReader<'_>) -> Option<PublishedIncident> {
        if !r.doc.has_table("incident") {
            return None;
        }
        let incident: PublishedIncident = r.read_settings("incident", "");
        let PublishedIncident { symptom, system, source, reported, remedy, differs, .. } =
            &incident;
        let needed = [
            ("symptom", symptom),
            ("system", system),
            ("source", source),
            ("reported", reported),
            ("remedy", remedy),
            ("differs", differs),
        ];
        for (key, _) in needed.iter().filter(|(_, text)| text.0.trim().is_empty()) {
            r.add_problem("incident", format!("an incident needs `{key}`"));
        }
        Some(incident)
    }
}
