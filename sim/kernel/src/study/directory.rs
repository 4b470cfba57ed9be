//! The results directory of a study. `results.jsonl` has one line per finished run, keyed by the
//! hash of the cell's inputs and by the seed. `envelope.json` identifies the build that produced
//! them.
//!
//! As in a sweep, each line is appended in a single write and has a checksum, so an interrupt or a
//! full disk loses at most the last line. The hash covers everything that a cell's results depend
//! on: the scenario's effective values and the metrics. Stored results can therefore always be
//! reused. Running a study again runs only the missing seeds, and adding a parameter value runs
//! only the new cells.
//!
//! When a study ends, the lines are sorted by hash and seed, so the file does not depend on how
//! often the study was interrupted.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::row::Row;
use crate::error::Error;
use crate::hash::build_hash;
use crate::json;
use crate::result_store::{
    OnMismatch, ResultFile, check_format, lock, parse_envelope, parse_lines, read, seal,
};

/// The format that is written, and the latest that is read.
const SCHEMA: u64 = 1;

/// The contents of `envelope.json`.
#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Envelope {
    schema: u64,
    /// The version of Wavetank.
    tool: String,
    /// A hash of the executable.
    program: String,
}

/// The result of [`Store::open`].
pub struct OpenedStore {
    /// The open directory.
    pub store: Store,
    /// The number of corrupt lines that were dropped.
    pub damaged: usize,
    /// The number of runs from a different build that were dropped.
    pub foreign: usize,
}

/// The locked results directory of a study.
pub struct Store {
    /// The open `results.jsonl`.
    pub results_file: ResultFile,
    rows: Rows,
}

type Rows = BTreeMap<(String, u64), Row>;

impl Store {
    /// Opens or creates a directory. `foreign` decides whether results from a different build are
    /// dropped or cause an error.
    pub fn open(dir: &Path, foreign: OnMismatch) -> Result<OpenedStore, Error> {
        std::fs::create_dir_all(dir).map_err(|e| Error::io(dir, &e))?;
        let lock = lock(dir)?;
        let program = build_hash().map_err(|e| Error::io(Path::new("this program"), &e))?;
        let envelope =
            Envelope { schema: SCHEMA, tool: env!("CARGO_PKG_VERSION").to_string(), program };
        let stored = read(&dir.join("envelope.json"))?;
        let is_same_build =
            stored.as_ref().is_none_or(|bytes| parse_envelope::<Envelope>(bytes) == envelope);
        let bytes = read(&dir.join("results.jsonl"))?.unwrap_or_default();
        if !is_same_build && foreign != OnMismatch::Replace && !bytes.is_empty() {
            check_format(dir, &stored.unwrap_or_default(), SCHEMA)?;
            let dir = dir.display();
            return Err(Error::data(format!(
                "{dir}: contains results from a different build; choose another --out, or \
                 discard them with --fresh"
            )));
        }
        let (stored_rows, damaged) = parse(&bytes);
        let (rows, damaged, foreign) = if is_same_build {
            (stored_rows, damaged, 0)
        } else {
            (Rows::new(), 0, stored_rows.len())
        };
        let results_file = ResultFile::create(dir, lock, &envelope, &render_rows(&rows))?;
        Ok(OpenedStore { store: Store { results_file, rows }, damaged, foreign })
    }

    /// Discards all stored results.
    pub fn clear(&mut self) -> Result<(), Error> {
        self.rows.clear();
        self.results_file.clear()
    }

    /// Returns the stored result of a seed in the cell with this input hash.
    pub fn row(&self, cell: &str, seed: u64) -> Option<&Row> {
        self.rows.get(&(cell.to_string(), seed))
    }

    /// Stores the result of a run.
    pub fn append(&mut self, row: Row) -> Result<(), Error> {
        self.results_file.append(&json::to_string(&row))?;
        self.rows.insert((row.cell.clone(), row.seed), row);
        Ok(())
    }

    /// Rewrites the results file, sorted by cell hash and seed.
    pub fn sort(&mut self) -> Result<(), Error> {
        self.results_file.write_if_changed(&render_rows(&self.rows))
    }
}

/// Returns the intact rows and the number of corrupt lines.
fn parse(bytes: &[u8]) -> (Rows, usize) {
    let (rows, damaged) = parse_lines(bytes, |(_, text)| Row::parse(&text));
    (rows.into_iter().map(|row| ((row.cell.clone(), row.seed), row)).collect(), damaged)
}

fn render_rows(rows: &Rows) -> String {
    rows.values().map(|row| seal(&json::to_string(row))).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use seed::check::Unit;
    use seed::outcome::{Class, Verdict, exit};
    use serde_json::json;

    use super::*;

    fn row(seed: u64, values: &[Option<(u64, usize)>]) -> Row {
        let data = values.iter().map(|v| v.map(|(n, unit)| (n, Unit::ALL[unit])));
        Row {
            cell: "c0ffee".to_string(),
            seed,
            verdict: Verdict::Fail,
            class: Some(Class::Liveness),
            load_ns: seed * 7,
            data: data.collect(),
        }
    }

    #[test]
    fn store_keeps_runs_in_order_across_reopening() {
        let dir = std::env::temp_dir().join(format!("wavetank-store-{}", std::process::id()));
        let _ = std::fs::remove_dir_all(&dir);
        let mut store = Store::open(&dir, OnMismatch::Refuse).unwrap().store;
        assert_eq!(
            Store::open(&dir, OnMismatch::Refuse).err().unwrap().code,
            exit::IO,
            "the directory is locked"
        );
        for seed in [3, 1] {
            store.append(row(seed, &[Some((9, 0)), None])).unwrap();
        }
        store.sort().unwrap();
        let bytes = std::fs::read(dir.join("results.jsonl")).unwrap();
        drop(store);
        let truncated = [&bytes[..], b"{\"half\""].concat();
        std::fs::write(dir.join("results.jsonl"), truncated).unwrap();
        let OpenedStore { mut store, damaged, foreign } =
            Store::open(&dir, OnMismatch::Refuse).unwrap();
        assert_eq!((damaged, foreign), (1, 0));
        assert_eq!(store.row("c0ffee", 3), Some(&row(3, &[Some((9, 0)), None])));
        store.sort().unwrap();
        assert_eq!(std::fs::read(dir.join("results.jsonl")).unwrap(), bytes);
        drop(store);
        std::fs::write(dir.join("envelope.json"), "{}").unwrap();
        assert_eq!(Store::open(&dir, OnMismatch::Refuse).err().unwrap().code, exit::DATA);
        let newer_envelope = json!({"schema": SCHEMA + 1, "tool": "9.1.0"}).to_string();
        std::fs::write(dir.join("envelope.json"), newer_envelope).unwrap();
        let refused = Store::open(&dir, OnMismatch::Refuse).err().unwrap();
        assert!(refused.text.contains("in format 2, written by version 9.1.0,"), "{refused:?}");
        let opened = Store::open(&dir, OnMismatch::Replace).unwrap();
        assert_eq!(opened.foreign, 2);
        assert!(opened.store.row("c0ffee", 3).is_none());
        std::fs::remove_dir_all(&dir).unwrap();
    }

    proptest! {
        #[test]
        fn rows_round_trip_through_json(
            seed in 0..u64::MAX / 8,
            values in prop::collection::vec(prop::option::of((any::<u64>(), 0usize..5)), 0..5),
        ) {
            let row = row(seed, &values);
            prop_assert_eq!(Row::parse(&json::to_string(&row)), Some(row));
        }

        #[test]
        fn parsing_arbitrary_bytes_does_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = parse(&bytes);
        }
    }
}
