//! The file in which a search keeps its tries for the next one, whose new sites then come first.
//!
//! After the header, each line has a site's name, a tab, and `KIND=COUNT` for each kind of fault.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use runner::error::Error;
use runner::files::{update_locked, write_atomically};
use runner::stored_text;
use util::{Invalid, invalid};

use super::SearchTally;

const HEADER_START: &str = "# wavetank sites ";
const FORMAT_VERSION: &str = "1";
/// The name of the copy beside the results.
const COPY_NAME: &str = "earlier_sites.txt";

/// The most tries that an earlier search has made, by site and kind of fault.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SiteMemory {
    tries: BTreeMap<String, BTreeMap<String, u64>>,
    source: Option<PathBuf>,
}

impl SiteMemory {
    /// Reads the file. A missing or empty one has no sites.
    pub fn read(path: &Path) -> Result<SiteMemory, Error> {
        let text = if path.exists() { stored_text::read(path)? } else { String::new() };
        let memory = SiteMemory::parse(&text)
            .map_err(|why| Error::invalid_data(format!("{}:{why}", path.display())))?;
        Ok(SiteMemory { source: Some(path.to_path_buf()), ..memory })
    }

    pub fn source(&self) -> Option<&Path> {
        self.source.as_deref()
    }

    /// The memory of the search whose results are in `dir`. A new search stores a copy there, and
    /// a resumed one reads that, because the user's file may have changed since.
    pub(crate) fn pin_in(&self, dir: &Path, is_resumed: bool) -> Result<SiteMemory, Error> {
        let copy = dir.join(COPY_NAME);
        if !is_resumed {
            write_atomically(&copy, &self.to_text())?;
        }
        SiteMemory::read(&copy)
    }

    /// Errors start with the line number.
    fn parse(text: &str) -> Result<SiteMemory, Invalid> {
        let mut lines = (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty());
        let mut memory = SiteMemory::default();
        let Some((number, header)) = lines.next() else { return Ok(memory) };
        match header.trim().strip_prefix(HEADER_START) {
            Some(FORMAT_VERSION) => {}
            Some(other) => {
                return Err(invalid!(
                    "{number}: this file is in format {other}; use the version that wrote it, or delete it"
                ));
            }
            None => {
                return Err(invalid!("{number}: this is not a file of sites; name another file"));
            }
        }
        for (number, line) in lines {
            let (name, tries) = line.rsplit_once('\t').unwrap_or((line, ""));
            let counts = memory.tries.entry(name.to_string()).or_default();
            for pair in tries.split_whitespace() {
                let parsed =
                    pair.split_once('=').and_then(|(kind, n)| Some((kind, n.parse().ok()?)));
                let (kind, count) =
                    parsed.ok_or_else(|| invalid!("{number}: `{pair}` is not KIND=COUNT"))?;
                counts.insert(kind.to_string(), count);
            }
        }
        Ok(memory)
    }

    fn to_text(&self) -> String {
        let mut text = format!("{HEADER_START}{FORMAT_VERSION}\n");
        for (name, counts) in &self.tries {
            let counts: Vec<_> = counts.iter().map(|(kind, n)| format!("{kind}={n}")).collect();
            text.push_str(&format!("{name}\t{}\n", counts.join(" ")));
        }
        text
    }

    pub(super) fn tries(&self, site: &str, kind: &str) -> u64 {
        self.tries.get(site).and_then(|counts| counts.get(kind)).copied().unwrap_or(0)
    }

    /// Raises the counts in the file to those of a search, so that doing it twice changes nothing.
    pub fn add_to_file(path: &Path, tally: &SearchTally) -> Result<(), Error> {
        update_locked(path, || {
            let mut memory = SiteMemory::read(path)?;
            for (name, totals) in &tally.sites {
                for (kind, count) in &totals.faults {
                    let total = memory
                        .tries
                        .entry(name.clone())
                        .or_default()
                        .entry(kind.clone())
                        .or_default();
                    *total = (*total).max(*count);
                }
            }
            Ok(memory.to_text())
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn file_round_trips_also_with_crlf() {
        let text = "# wavetank sites 1\nrename snap/db\tcrash=2 power_loss=11\n";
        let memory = SiteMemory::parse(&text.replace('\n', "\r\n")).unwrap();
        assert_eq!(memory.tries("rename snap/db", "power_loss"), 11);
        assert_eq!(memory.to_text(), text);
    }

    #[test]
    fn other_files_are_rejected() {
        for (text, expected) in [
            ("title = 'a'", "1: this is not a file of sites"),
            ("# wavetank sites 2", "1: this file is in format 2"),
            ("# wavetank sites 1\n\nsite\tcrash=x", "3: `crash=x` is not KIND=COUNT"),
        ] {
            assert!(SiteMemory::parse(text).unwrap_err().starts_with(expected), "{text}");
        }
    }

    proptest! {
        #[test]
        fn whatever_parses_round_trips(body in "[a-c=0-9 \t\n]{0,60}") {
            if let Ok(memory) = SiteMemory::parse(&format!("{HEADER_START}1\n{body}")) {
                let text = memory.to_text();
                prop_assert_eq!(SiteMemory::parse(&text).unwrap().to_text(), text);
            }
        }

        #[test]
        fn every_count_survives_a_round_trip(
            sites in prop::collection::btree_map(
                "[a-c]{1,3}( [a-c/]{1,3})?",
                prop::collection::btree_map("[a-c_]{1,3}", 1..1000u32, 1..4),
                0..6,
            ),
        ) {
            let mut text = format!("{HEADER_START}1\n");
            for (site, tries) in &sites {
                let counts: Vec<_> = tries.iter().map(|(kind, n)| format!("{kind}={n}")).collect();
                text += &format!("{site}\t{}\n", counts.join(" "));
            }
            let memory = SiteMemory::parse(&text).unwrap();
            for (site, tries) in &sites {
                for (kind, count) in tries {
                    prop_assert_eq!(memory.tries(site, kind), u64::from(*count));
                }
            }
            prop_assert_eq!(memory.to_text(), text);
        }
    }
}
