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

use kernel::check::Unit;
use kernel::outcome::{Outcome, exit};
use kernel::study::column::Datum;
use serde_json::{Value, json};

use kernel::error::Error;
use kernel::hash::build_hash;
use kernel::result_store::{Foreign, ResultFile, check_format, lock, read, seal, whole_lines};
use kernel::sweep::tally;

/// The format that is written, and the latest that is read.
const SCHEMA: u64 = 1;

/// What a run of a cell came to.
#[derive(Clone, Debug, PartialEq)]
pub struct Row {
    /// Hash of the cell's inputs.
    pub cell: String,
    /// The seed.
    pub seed: u64,
    /// The verdict.
    pub verdict: String,
    /// The kind of failure, or empty.
    pub class: String,
    /// Virtual time under load, in nanoseconds.
    pub load_ns: u64,
    /// What was measured, column by column.
    pub data: Vec<Option<Datum>>,
}

impl Row {
    /// What a run measured of these measures.
    pub fn of<'a>(cell: &str, outcome: &Outcome, measures: impl Iterator<Item = &'a str>) -> Row {
        let datum = |word: &str| outcome.measure(word).map(|m| (m.value, m.unit));
        Row {
            cell: cell.to_string(),
            seed: outcome.seed,
            verdict: outcome.verdict.word().to_string(),
            class: outcome.class.map_or("", |c| c.word()).to_string(),
            load_ns: outcome.load_ns,
            data: measures.map(datum).collect(),
        }
    }

    /// A run that its process died of.
    pub fn lost(cell: &str, seed: u64, class: &str) -> Row {
        let verdict = "fail".to_string();
        let class = class.to_string();
        Row { cell: cell.to_string(), seed, verdict, class, load_ns: 0, data: Vec::new() }
    }

    /// As JSON.
    pub fn json(&self) -> Value {
        let values: Vec<Option<u64>> = self.data.iter().map(|d| d.map(|d| d.0)).collect();
        let units: Vec<Option<&str>> = self.data.iter().map(|d| d.map(|d| d.1.word())).collect();
        json!({
            "cell": self.cell, "seed": self.seed, "verdict": self.verdict, "class": self.class,
            "load_ns": self.load_ns, "values": values, "units": units,
        })
    }

    /// Reads what `json` gives.
    pub fn parse(text: &str) -> Option<Row> {
        let v: Value = serde_json::from_str(text).ok()?;
        let word = |key: &str| Some(v[key].as_str()?.to_string());
        let unit = |word: &Value| {
            let word = word.as_str()?;
            Unit::ALL.into_iter().find(|u| u.word() == word)
        };
        let pairs = v["values"].as_array()?.iter().zip(v["units"].as_array()?);
        Some(Row {
            cell: word("cell")?,
            seed: v["seed"].as_u64()?,
            verdict: word("verdict")?,
            class: word("class")?,
            load_ns: v["load_ns"].as_u64()?,
            data: pairs.map(|(value, word)| Some((value.as_u64()?, unit(word)?))).collect(),
        })
    }

    /// The exit code of this run alone.
    pub fn code(&self) -> i32 {
        tally::code(&self.verdict, &self.class)
    }

    /// What kind of failure it is, or the verdict where there is none; `None` of a clean pass.
    pub fn failure(&self) -> Option<&str> {
        let kind = if self.class.is_empty() { &self.verdict } else { &self.class };
        (self.code() != exit::OK).then_some(kind)
    }

    /// Whether the run came to its end, so that its numbers are those of the whole load. What is not shown,
    /// not recovered in time or vacuous is a finding of a study and no failure.
    pub fn whole(&self) -> bool {
        [exit::OK, exit::LIVENESS, exit::NOT_SHOWN, exit::VACUOUS].contains(&self.code())
    }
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
        let envelope = json!({
            "schema": SCHEMA, "tool": env!("CARGO_PKG_VERSION"), "program": program,
        });
        let stored = read(&dir.join("envelope.json"))?;
        let known =
            stored.as_ref().map(|bytes| serde_json::from_slice::<Value>(bytes).unwrap_or_default());
        let same = known.as_ref().is_none_or(|known| *known == envelope);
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
        self.ledger.append(&row.json().to_string())?;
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
    rows.values().map(|row| seal(&row.json().to_string())).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn row(seed: u64, values: &[Option<(u64, usize)>]) -> Row {
        let data = values.iter().map(|v| v.map(|(n, unit)| (n, Unit::ALL[unit])));
        let words = |text: &str| text.to_string();
        let cell = words("c0ffee");
        let verdict = words("fail");
        let class = words("liveness");
        Row { cell, seed, verdict, class, load_ns: seed * 7, data: data.collect() }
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
            prop_assert_eq!(Row::parse(&row.json().to_string()), Some(row));
        }

        #[test]
        fn no_file_panics(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = parse(&bytes);
        }
    }
}
