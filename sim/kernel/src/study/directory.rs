//! The folder of a study: `results.jsonl` with one line for each finished run, keyed by the hash of its
//! cell's inputs and by its seed, and `envelope.json` that says which program ran them. A line is written in
//! one piece and carries a checksum, as in a sweep's folder: an interrupt or a full disk costs at most the
//! last one. The hash stands for all that a cell's runs depend on, the scenario's values in force and what is
//! measured, so what is found under it may be used, whatever else was asked for meanwhile: a study that is
//! typed again runs what is missing, and one that gets a value more runs the new cells.
//!
//! At the end lines are put into order, by hash and seed: the folder's bytes then depend on what was run and
//! not on how often that was interrupted.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::row::Row;
use crate::error::Error;
use crate::hash::build_hash;
use crate::json;
use crate::result_store::{
    Foreign, ResultFile, check_format, lock, parse_envelope, read, seal, whole_lines,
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

/// A folder that was opened.
pub struct Opened {
    /// The folder.
    pub store: Store,
    /// Lines that were damaged, and dropped.
    pub damaged: usize,
    /// Runs of another program, which were dropped.
    pub foreign: usize,
}

/// An open folder.
pub struct Store {
    /// The results.
    pub ledger: ResultFile,
    rows: Rows,
}

type Rows = BTreeMap<(String, u64), Row>;

impl Store {
    /// Opens or makes a folder. Results of another program are dropped, or refused.
    pub fn open(dir: &Path, foreign: Foreign) -> Result<Opened, Error> {
        std::fs::create_dir_all(dir).map_err(|e| Error::io(dir, &e))?;
        let lock = lock(dir)?;
        let program = build_hash().map_err(|e| Error::io(Path::new("this program"), &e))?;
        let envelope =
            Envelope { schema: SCHEMA, tool: env!("CARGO_PKG_VERSION").to_string(), program };
        let stored = read(&dir.join("envelope.json"))?;
        let same =
            stored.as_ref().is_none_or(|bytes| parse_envelope::<Envelope>(bytes) == envelope);
        let bytes = read(&dir.join("results.jsonl"))?.unwrap_or_default();
        if !same && foreign != Foreign::Replace && !bytes.is_empty() {
            check_format(dir, &stored.unwrap_or_default(), SCHEMA)?;
            let dir = dir.display();
            return Err(Error::data(format!(
                "{dir}: holds runs of another program; name another --out, or throw them away by --fresh"
            )));
        }
        let (known, damaged) = parse(&bytes);
        let (rows, damaged, foreign) =
            if same { (known, damaged, 0) } else { (Rows::new(), 0, known.len()) };
        let ledger = ResultFile::begin(dir, lock, &envelope, &rendered(&rows))?;
        Ok(Opened { store: Store { ledger, rows }, damaged, foreign })
    }

    /// Throws away what is there.
    pub fn clear(&mut self) -> Result<(), Error> {
        self.rows.clear();
        self.ledger.clear()
    }

    /// The run of a seed in a cell, if it is there.
    pub fn row(&self, cell: &str, seed: u64) -> Option<&Row> {
        self.rows.get(&(cell.to_string(), seed))
    }

    /// Adds a run.
    pub fn append(&mut self, row: Row) -> Result<(), Error> {
        self.ledger.append(&json::to_string(&row))?;
        self.rows.insert((row.cell.clone(), row.seed), row);
        Ok(())
    }

    /// Puts the lines into order.
    pub fn tidy(&mut self) -> Result<(), Error> {
        self.ledger.settle(&rendered(&self.rows))
    }
}

/// Whole lines, and how many were damaged.
fn parse(bytes: &[u8]) -> (Rows, usize) {
    let (rows, damaged) = whole_lines(bytes, |(_, text)| Row::parse(&text));
    (rows.into_iter().map(|row| ((row.cell.clone(), row.seed), row)).collect(), damaged)
}

fn rendered(rows: &Rows) -> String {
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
    fn a_folder_keeps_its_runs_and_its_order() {
        let dir = std::env::temp_dir().join(format!("wavetank-store-{}", std::process::id()));
        let _ = std::fs::remove_dir_all(&dir);
        let mut store = Store::open(&dir, Foreign::Refuse).unwrap().store;
        assert_eq!(
            Store::open(&dir, Foreign::Refuse).err().unwrap().code,
            exit::IO,
            "it is locked"
        );
        for seed in [3, 1] {
            store.append(row(seed, &[Some((9, 0)), None])).unwrap();
        }
        store.tidy().unwrap();
        let bytes = std::fs::read(dir.join("results.jsonl")).unwrap();
        drop(store);
        let cut = [&bytes[..], b"{\"half\""].concat();
        std::fs::write(dir.join("results.jsonl"), cut).unwrap();
        let Opened { mut store, damaged, foreign } = Store::open(&dir, Foreign::Refuse).unwrap();
        assert_eq!((damaged, foreign), (1, 0));
        assert_eq!(store.row("c0ffee", 3), Some(&row(3, &[Some((9, 0)), None])));
        store.tidy().unwrap();
        assert_eq!(std::fs::read(dir.join("results.jsonl")).unwrap(), bytes);
        drop(store);
        std::fs::write(dir.join("envelope.json"), "{}").unwrap();
        assert_eq!(Store::open(&dir, Foreign::Refuse).err().unwrap().code, exit::DATA);
        let later = json!({"schema": SCHEMA + 1, "tool": "9.1.0"}).to_string();
        std::fs::write(dir.join("envelope.json"), later).unwrap();
        let refused = Store::open(&dir, Foreign::Refuse).err().unwrap();
        assert!(refused.text.contains("in format 2, written by version 9.1.0;"), "{refused:?}");
        let opened = Store::open(&dir, Foreign::Replace).unwrap();
        assert_eq!(opened.foreign, 2);
        assert!(opened.store.row("c0ffee", 3).is_none());
        std::fs::remove_dir_all(&dir).unwrap();
    }

    proptest! {
        #[test]
        fn rows_survive_the_file(
            seed in 0..u64::MAX / 8,
            values in prop::collection::vec(prop::option::of((any::<u64>(), 0usize..5)), 0..5),
        ) {
            let row = row(seed, &values);
            prop_assert_eq!(Row::parse(&json::to_string(&row)), Some(row));
        }

        #[test]
        fn no_file_panics(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = parse(&bytes);
        }
    }
}
