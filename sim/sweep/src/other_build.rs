//! Results from a different build of the simulator or of the programs. They can be summarised, but
//! give no verdict, and are never mixed with new results. The summary uses the current scenario,
//! which may have changed since. The tables that differ are reported if the envelope records their
//! hashes.

use std::collections::BTreeSet;
use std::path::Path;

use runner::origin::RunProvenance;

use super::envelope::SweepManifest;

/// The maximum number of differing tables that a message lists.
const CHANGED_TABLES_LISTED_MAX: usize = 8;

/// Describes stored results that were produced by a different build.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BuildMismatch {
    /// The build and scenario of the results.
    pub stored_origin: RunProvenance,
    /// The scenario tables whose values have changed since. `None` if the envelope does not record
    /// enough to tell.
    pub changed_scenario_tables: Option<Vec<String>>,
    /// The library or module that differs, if the executables do not.
    changed_file: Option<String>,
}

impl BuildMismatch {
    /// Compares the stored envelope with that of this build. Returns `None` if the builds are the
    /// same.
    pub(super) fn detect(stored: &SweepManifest, local: &SweepManifest) -> Option<BuildMismatch> {
        if stored.same_build(local) {
            return None;
        }
        let changed = match (&stored.tables, &local.tables) {
            _ if stored.contents == local.contents => Some(Vec::new()),
            (Some(old), Some(new)) => {
                let keys: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
                Some(keys.into_iter().filter(|k| old.get(*k) != new.get(*k)).cloned().collect())
            }
            _ => None,
        };
        Some(BuildMismatch {
            stored_origin: stored.origin(),
            changed_scenario_tables: changed,
            changed_file: None,
        })
    }

    /// The mismatch of results whose envelope is this build's, but whose programs read another `file`.
    pub(super) fn of_changed_file(stored: &SweepManifest, file: String) -> BuildMismatch {
        BuildMismatch {
            stored_origin: stored.origin(),
            changed_scenario_tables: Some(Vec::new()),
            changed_file: Some(file),
        }
    }

    /// Returns the message that tells the user about the different build.
    pub(super) fn format_note(&self, dir: &Path, scenario: &str) -> String {
        let dir = dir.display();
        if let Some(file) = &self.changed_file {
            return format!("{dir}: these results are from another build, before {file} changed\n");
        }
        let version = &self.stored_origin.version;
        let changed = match self.changed_scenario_tables.as_deref() {
            Some([]) => String::new(),
            Some(keys) => {
                let more = if keys.len() > CHANGED_TABLES_LISTED_MAX { ", ..." } else { "" };
                let listed = &keys[..keys.len().min(CHANGED_TABLES_LISTED_MAX)];
                format!(", which has different values in {}{more}", listed.join(", "))
            }
            None => ", which may have different values".to_string(),
        };
        format!(
            "{dir}: these results are from another build of this program (version {version}) or \
             of the programs under test; summarising them with the current scenario \
             {scenario}{changed}\n"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changed_tables_are_reported_if_known() {
        let envelope = |program: &str, contents: &str, ci: &str| SweepManifest {
            program: program.to_string(),
            contents: contents.to_string(),
            tables: Some([("ci".into(), ci.into()), ("shows".into(), "1".into())].into()),
            ..SweepManifest::default()
        };
        let local = envelope("1", "1", "9");
        let compare = |stored: SweepManifest| {
            let other = BuildMismatch::detect(&stored, &local).unwrap();
            (other.format_note(Path::new("old"), "swarm"), other.changed_scenario_tables)
        };
        assert_eq!(BuildMismatch::detect(&local, &local), None);
        let (text, changed) = compare(envelope("2", "1", "9"));
        assert!(text.ends_with("with the current scenario swarm\n"), "{text}");
        assert_eq!(changed, Some(Vec::new()));
        let (text, changed) = compare(envelope("2", "2", "8"));
        assert!(text.ends_with("which has different values in ci\n"), "{text}");
        assert_eq!(changed, Some(vec!["ci".to_string()]));
        let (text, changed) = compare(SweepManifest { tables: None, ..envelope("2", "2", "8") });
        assert!(text.ends_with("which may have different values\n"), "{text}");
        assert_eq!(changed, None);
    }
}
