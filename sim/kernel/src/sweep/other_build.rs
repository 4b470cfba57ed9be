//! Results of another build of the program. They are summed up as they are and never mixed with new ones, for
//! nobody could tell then whose they are. The summary is made of the scenario as it is here, and that may
//! have changed since: which of its tables differ is told, as far as the results say of what they were made.

use std::collections::BTreeSet;
use std::path::Path;

use super::envelope::Envelope;
use crate::origin::Origin;

/// Tables that are named to people.
const NAMED_MAX: usize = 8;

/// The build that results are of, if it is not this one.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OtherBuild {
    /// The build and scenario of the results.
    pub origin: Origin,
    /// Tables of the scenario that have other values here; `None` if the results do not say.
    pub differs: Option<Vec<String>>,
}

impl OtherBuild {
    /// Of the envelope that results have, and the one that they would have here.
    pub(super) fn of(there: &Envelope, here: &Envelope) -> Option<OtherBuild> {
        if there.same_build(here) {
            return None;
        }
        let differs = match (&there.tables, &here.tables) {
            _ if there.contents == here.contents => Some(Vec::new()),
            (Some(old), Some(new)) => {
                let keys: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
                Some(keys.into_iter().filter(|k| old.get(*k) != new.get(*k)).cloned().collect())
            }
            _ => None,
        };
        Some(OtherBuild { origin: there.origin(), differs })
    }

    /// A line for people.
    pub(super) fn note(&self, dir: &Path, scenario: &str) -> String {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_differs_is_told_as_far_as_it_is_known() {
        let envelope = |program: &str, contents: &str, ci: &str| Envelope {
            program: program.to_string(),
            contents: contents.to_string(),
            tables: Some([("ci".into(), ci.into()), ("shows".into(), "1".into())].into()),
            ..Envelope::default()
        };
        let here = envelope("1", "1", "9");
        let of = |there: Envelope| {
            let other = OtherBuild::of(&there, &here).unwrap();
            (other.note(Path::new("old"), "swarm"), other.differs)
        };
        assert_eq!(OtherBuild::of(&here, &here), None);
        let (text, differs) = of(envelope("2", "1", "9"));
        assert!(text.ends_with("summed up by swarm as it is here\n"), "{text}");
        assert_eq!(differs, Some(Vec::new()));
        let (text, differs) = of(envelope("2", "2", "8"));
        assert!(text.ends_with("where other values hold in ci\n"), "{text}");
        assert_eq!(differs, Some(vec!["ci".to_string()]));
        let (text, differs) = of(Envelope { tables: None, ..envelope("2", "2", "8") });
        assert!(text.ends_with("where other values may hold\n"), "{text}");
        assert_eq!(differs, None);
    }
}
