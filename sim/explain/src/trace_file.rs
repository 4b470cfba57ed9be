//! Trace files, which `run --keep-trace` writes and `diff` reads: one line of JSON per entry of the
//! digest.

use std::path::Path;

use record::digest::DigestEntry;
use runner::error::Error;
use runner::files::write_atomically;
use runner::{json, stored_text};
use serde::{Deserialize, Serialize};

/// The JSON representation of a [`DigestEntry`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TraceLine {
    n: u64,
    at_ns: u64,
    host: String,
    text: String,
    /// The digest after this entry, in hexadecimal.
    state: String,
}

impl TraceLine {
    /// Converts an entry to its JSON representation.
    pub fn from_entry(entry: &DigestEntry) -> TraceLine {
        TraceLine {
            n: entry.number,
            at_ns: entry.at,
            host: entry.host.clone(),
            text: entry.text.clone(),
            state: format!("{:032x}", entry.state),
        }
    }

    /// Converts the line back to an entry. Returns `None` if `state` is not a hexadecimal number.
    pub(crate) fn into_entry(self) -> Option<DigestEntry> {
        let state = u128::from_str_radix(&self.state, 16).ok()?;
        Some(DigestEntry {
            number: self.n,
            at: self.at_ns,
            host: self.host,
            text: self.text,
            state,
        })
    }
}

/// Writes a trace file.
pub fn write_trace_file(path: &Path, entries: &[DigestEntry]) -> Result<(), Error> {
    let text: String =
        entries.iter().map(|entry| json::to_json_line(&TraceLine::from_entry(entry))).collect();
    write_atomically(path, &text)
}

/// Reads a trace file, which must not be empty.
pub fn read_trace_file(path: &Path) -> Result<Vec<DigestEntry>, Error> {
    let mut entries = Vec::new();
    stored_text::for_each_line(path, |line| {
        entries.push(parse_trace_line(line).ok_or("not a valid trace entry")?);
        Ok(())
    })?;
    if entries.is_empty() {
        return Err(Error::invalid_at(path, "the trace file is empty"));
    }
    Ok(entries)
}

fn parse_trace_line(line: &str) -> Option<DigestEntry> {
    serde_json::from_str::<TraceLine>(line).ok()?.into_entry()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn entry_round_trips_through_json(
            number: u64, at: u64, host in ".{0,9}", text in ".{0,40}", state: u128,
        ) {
            let one = DigestEntry { number, at, host, text, state };
            prop_assert_eq!(parse_trace_line(&json::to_json_line(&TraceLine::from_entry(&one))), Some(one));
        }
    }
}
