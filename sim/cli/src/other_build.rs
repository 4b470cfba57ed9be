//! Results of another build of the program. They are summed up as they are and never mixed with new ones, for
//! nobody could tell then whose they are. The summary is made of the scenario as it is here, and that may
//! have changed since: which of its tables differ is told, as far as the results say of what they were made.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::{Value, json};

use crate::ledger::of_one_build;
use crate::origin::Origin;

/// Tables that are named to people.
const NAMED_MAX: usize = 8;

/// The build that results are of, if it is not this one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtherBuild {
    /// The build and scenario of the results.
    pub origin: Origin,
    /// Tables of the scenario that have other values here; `None` if the results do not say.
    differs: Option<Vec<String>>,
}

impl OtherBuild {
    /// Of the envelope that results have, and the one that they would have here.
    pub fn of(there: &Value, here: &Value) -> Option<OtherBuild> {
        if of_one_build(there, here) {
            return None;
        }
        let differs = match (there["tables"].as_object(), here["tables"].as_object()) {
            _ if there["contents"] == here["contents"] => Some(Vec::new()),
            (Some(old), Some(new)) => {
                let keys: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
                Some(keys.into_iter().filter(|k| old.get(*k) != new.get(*k)).cloned().collect())
            }
            _ => None,
        };
        Some(OtherBuild { origin: Origin::of_sweep(there), differs })
    }

    /// A line for people.
    pub fn told(&self, dir: &Path, scenario: &str) -> String {
        let dir = dir.display();
        let version = &self.origin.version;
        let differs = match self.differs.as_deref() {
            Some([]) => String::new(),
            Some(keys) => {
                let more = if keys.len() > NAMED_MAX { ", ..." } else { "" };
                let named = &keys[..keys.len().min(NAMED_MAX)];
                format!(", where other values hold in {}{more}", named.join(", "))
            }
            None => ", where other values may hold".to_string(),
        };
        format!(
            "{dir}: swept by another build of this program, version {version}, or of the programs under \
             test; summed up by {scenario} as it is here{differs}\n"
        )
    }
}

/// Says in a summary for machines whose results it is of: `other_build`, and `differs`, the tables of the
/// scenario that have other values here, null if nobody can tell.
pub fn tell(summary: &mut Value, other: Option<&OtherBuild>) {
    summary["summary"]["other_build"] = json!(other.is_some());
    summary["summary"]["differs"] = json!(other.map_or(Some(&Vec::new()), |o| o.differs.as_ref()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_differs_is_told_as_far_as_it_is_known() {
        let envelope = |program: u32, contents: u32, seeds: &str| {
            let tables = json!({"ci": seeds, "shows": "1"});
            json!({"tool": "0.1.0", "program": program, "contents": contents, "tables": tables})
        };
        let here = envelope(1, 1, "9");
        let of = |there: Value| {
            let other = OtherBuild::of(&there, &here);
            let mut summary = json!({"summary": {}});
            tell(&mut summary, other.as_ref());
            let text = other.map_or(String::new(), |o| o.told(Path::new("old"), "swarm"));
            (text, summary["summary"].take())
        };
        let nothing = |other: bool| json!({"other_build": other, "differs": []});
        assert_eq!(of(envelope(1, 1, "9")), (String::new(), nothing(false)));
        let (text, summary) = of(envelope(2, 1, "9"));
        assert!(text.ends_with("summed up by swarm as it is here\n"), "{text}");
        assert_eq!(summary, nothing(true));
        let (text, summary) = of(envelope(2, 2, "8"));
        assert!(text.ends_with("where other values hold in ci\n"), "{text}");
        assert_eq!(summary, json!({"other_build": true, "differs": ["ci"]}));
        let (text, summary) = of(json!({"tool": "0.1.0", "program": 2, "contents": 2}));
        assert!(text.ends_with("where other values may hold\n"), "{text}");
        assert_eq!(summary, json!({"other_build": true, "differs": null}));
    }
}
