//! The results directory of a study. `results.jsonl` has one line per finished run, keyed by the
//! hash of the cell's inputs and by the seed. `envelope.json` identifies the build that produced
//! them, and [`ProgramFiles`] the external programs.
//!
//! As in a sweep, each line is appended in a single write and has a checksum, so an interrupt or a
//! full disk loses at most the last line. The hash covers everything that a cell's results depend
//! on: the scenario's effective values and the metrics. Stored results can therefore be
//! reused. Running a study again runs only the seeds that are missing or whose worker died or timed
//! out, and adding a parameter value runs only the new cells.
//!
//! When a study ends, the lines are sorted by hash and seed, so the file does not depend on how
//! often the study was interrupted.

use std::collections::BTreeMap;
use std::path::Path;

use host::human::count_with_noun;
use runner::error::Error;
use runner::hash::executable_hash;
use runner::json;
use runner::program_files::{ProgramFiles, ProgramsByCell};
use runner::result_store::{
    OnResultsMismatch, ResultFile, add_checksum, check_schema_version, lock_directory,
    parse_checksummed_lines, parse_envelope_json, read_if_exists,
};
use runner::session::Session;
use serde::{Deserialize, Serialize};

use super::row::StudyRunRow;

/// The format that is written, and the latest that is read.
const SCHEMA_VERSION: u64 = 1;

/// The contents of `envelope.json`.
#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StudyEnvelopeJson {
    schema: u64,
    /// The version of Wavetank.
    tool: String,
    /// A hash of the executable.
    program: String,
}

/// The result of [`StudyStore::open`].
pub struct OpenedStudyStore {
    /// The open directory.
    pub store: StudyStore,
    /// The number of corrupt lines that were dropped.
    pub corrupt_lines: usize,
    /// The number of runs from a different build that were dropped.
    pub other_build_runs: usize,
    /// The file of a program whose change has made all stored runs stale, so that they were dropped.
    pub changed_file: Option<String>,
}

impl OpenedStudyStore {
    /// Tells the user of any corrupt lines and runs that may be stale, and returns the store.
    pub(crate) fn report_dropped_runs(self, session: &Session) -> StudyStore {
        if let Some(file) = &self.changed_file {
            session.emit_diagnostic(&format!("{file} has changed; all seeds will run again\n"));
        }
        if let Some(note) = self.store.program_files.format_replay_note() {
            session.emit_diagnostic(&note);
        }
        if self.corrupt_lines > 0 {
            let path = self.store.results_file.path.display();
            let lines = count_with_noun(self.corrupt_lines, "corrupt lines");
            session.emit_diagnostic(&format!(
                "{path}: dropped {lines}; the affected seeds will run again\n"
            ));
        }
        self.store
    }
}

/// The locked results directory of a study.
pub struct StudyStore {
    /// The open `results.jsonl`.
    pub results_file: ResultFile,
    rows: RowsByCellAndSeed,
    program_files: ProgramFiles,
}

/// Runs by the hash of their cell, and their seed.
pub(super) type RowsByCellAndSeed = BTreeMap<(String, u64), StudyRunRow>;

impl StudyStore {
    /// Opens or creates a directory. `on_mismatch` decides whether results from a different build,
    /// or from programs that have changed, are dropped or cause an error. That includes the executables
    /// and images of `cells`.
    pub fn open(
        dir: &Path,
        on_mismatch: OnResultsMismatch,
        cells: ProgramsByCell,
    ) -> Result<OpenedStudyStore, Error> {
        std::fs::create_dir_all(dir).map_err(|e| Error::io(dir, &e))?;
        let lock = lock_directory(dir)?;
        let program = executable_hash().map_err(|e| Error::io(Path::new("this program"), &e))?;
        let envelope = StudyEnvelopeJson {
            schema: SCHEMA_VERSION,
            tool: env!("CARGO_PKG_VERSION").to_string(),
            program,
        };
        let stored = read_if_exists(&dir.join("envelope.json"))?.unwrap_or_default();
        let is_same_build = parse_envelope_json::<StudyEnvelopeJson>(&stored) == envelope;
        let bytes = read_if_exists(&dir.join("results.jsonl"))?.unwrap_or_default();
        if !is_same_build && on_mismatch != OnResultsMismatch::DiscardResults && !bytes.is_empty() {
            check_schema_version(dir, &stored, SCHEMA_VERSION)?;
            let text = "contains results from a different build; choose another --out, or \
                        discard them with --fresh";
            return Err(Error::invalid_at(dir, text));
        }
        let mut program_files = ProgramFiles::read(dir)?;
        let has_own_runs = is_same_build && !bytes.is_empty();
        let changed_file = has_own_runs.then(|| {
            let in_cell = program_files
                .has_changed_cell(&cells)
                .then(|| "an executable's path or an image".to_string());
            program_files.first_changed().or(in_cell)
        });
        let changed_file = changed_file.flatten();
        if let Some(file) = &changed_file
            && on_mismatch != OnResultsMismatch::DiscardResults
        {
            let text = format!(
                "contains results from before {file} changed; choose another --out, or discard \
                 them with --fresh"
            );
            return Err(Error::invalid_at(dir, &text));
        }
        let (stored_rows, damaged) = parse_rows(&bytes);
        let other_build_runs = if is_same_build { 0 } else { stored_rows.len() };
        let (rows, corrupt_lines) = if is_same_build && changed_file.is_none() {
            (stored_rows, damaged)
        } else {
            (RowsByCellAndSeed::new(), 0)
        };
        let results_file =
            ResultFile::create(dir, lock, &envelope, &format_checksummed_rows(&rows))?;
        if rows.is_empty() {
            program_files.clear()?;
        }
        program_files.add_cells(cells)?;
        let store = StudyStore { results_file, rows, program_files };
        Ok(OpenedStudyStore { store, corrupt_lines, other_build_runs, changed_file })
    }

    /// Reads the runs that another build has stored in `dir`, and changes nothing there. Returns
    /// `None` if the runs are this build's, or in a later format.
    pub(super) fn read_other_build(dir: &Path) -> Option<RowsByCellAndSeed> {
        let envelope: StudyEnvelopeJson =
            parse_envelope_json(&std::fs::read(dir.join("envelope.json")).ok()?);
        let is_readable = envelope.schema == SCHEMA_VERSION;
        let (rows, _) = parse_rows(&std::fs::read(dir.join("results.jsonl")).ok()?);
        (is_readable && envelope.program != executable_hash().ok()?).then_some(rows)
    }

    pub(super) fn rows(&self) -> &RowsByCellAndSeed {
        &self.rows
    }

    /// Discards all stored results.
    pub fn clear(&mut self) -> Result<(), Error> {
        self.rows.clear();
        self.results_file.clear()?;
        self.program_files.clear_files()
    }

    /// Returns the stored result of a seed in the cell with this input hash.
    pub(crate) fn stored_result(&self, cell: &str, seed: u64) -> Option<&StudyRunRow> {
        self.rows.get(&(cell.to_string(), seed))
    }

    /// Whether one run must be made before stored results are used. See [`ProgramFiles`].
    pub(super) fn needs_replay(&self) -> bool {
        self.program_files.needs_replay()
    }

    /// Stores the result of a run.
    pub fn append(&mut self, mut row: StudyRunRow) -> Result<(), Error> {
        // The files come first, so that no interrupt leaves a run whose files are unknown.
        self.program_files.add(std::mem::take(&mut row.files_read))?;
        self.results_file.append(&json::to_json_string(&row))?;
        self.rows.insert((row.cell.clone(), row.seed), row);
        Ok(())
    }

    /// Rewrites the results file, sorted by cell hash and seed.
    pub(crate) fn rewrite_sorted(&mut self) -> Result<(), Error> {
        self.results_file.write_if_changed(&format_checksummed_rows(&self.rows))
    }
}

/// Returns the intact rows and the number of corrupt lines.
fn parse_rows(bytes: &[u8]) -> (RowsByCellAndSeed, usize) {
    let (rows, damaged) = parse_checksummed_lines(bytes, |(_, text)| StudyRunRow::parse(&text));
    (rows.into_iter().map(|row| ((row.cell.clone(), row.seed), row)).collect(), damaged)
}

fn format_checksummed_rows(rows: &RowsByCellAndSeed) -> String {
    rows.values().map(|row| add_checksum(&json::to_json_string(row))).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use seed::check::MetricUnit;
    use seed::outcome::{FailureClass, Verdict, exit};
    use serde_json::json;

    use super::*;

    fn failed_run_row(seed: u64, values: &[Option<(u64, usize)>]) -> StudyRunRow {
        let data = values.iter().map(|v| v.map(|(n, unit)| (n, MetricUnit::ALL[unit])));
        StudyRunRow {
            unfired_faults: Vec::new(),
            late_faults: vec!["crash".to_string()],
            unmet_faults: Vec::new(),
            cut_off_columns: vec![1],
            extrapolations: Vec::new(),
            unchecked: Vec::new(),
            violation: None,
            costs_file: None,
            files_read: Vec::new(),
            undecided: Some("no leader".to_string()),
            cell: "c0ffee".to_string(),
            seed,
            verdict: Verdict::Fail,
            class: Some(FailureClass::Liveness),
            load_ns: seed * 7,
            data: data.collect(),
        }
    }

    #[test]
    fn store_keeps_runs_in_order_across_reopening() {
        let dir = std::env::temp_dir().join(format!("wavetank-store-{}", std::process::id()));
        let _ = std::fs::remove_dir_all(&dir);
        let open = |on_mismatch| StudyStore::open(&dir, on_mismatch, ProgramsByCell::new());
        let mut store = open(OnResultsMismatch::Refuse).unwrap().store;
        assert_eq!(
            open(OnResultsMismatch::Refuse).err().unwrap().exit_code,
            exit::IO,
            "the directory is locked"
        );
        for seed in [3, 1] {
            store.append(failed_run_row(seed, &[Some((9, 0)), None])).unwrap();
        }
        store.rewrite_sorted().unwrap();
        let bytes = std::fs::read(dir.join("results.jsonl")).unwrap();
        drop(store);
        let truncated = [&bytes[..], b"{\"half\""].concat();
        std::fs::write(dir.join("results.jsonl"), truncated).unwrap();
        let OpenedStudyStore { mut store, corrupt_lines, other_build_runs, .. } =
            open(OnResultsMismatch::Refuse).unwrap();
        assert_eq!((corrupt_lines, other_build_runs), (1, 0));
        assert_eq!(
            store.stored_result("c0ffee", 3),
            Some(&failed_run_row(3, &[Some((9, 0)), None]))
        );
        store.rewrite_sorted().unwrap();
        assert_eq!(std::fs::read(dir.join("results.jsonl")).unwrap(), bytes);
        drop(store);
        std::fs::write(dir.join("envelope.json"), "{}").unwrap();
        assert_eq!(open(OnResultsMismatch::Refuse).err().unwrap().exit_code, exit::DATA);
        let newer_envelope = json!({"schema": SCHEMA_VERSION + 1, "tool": "9.1.0"}).to_string();
        std::fs::write(dir.join("envelope.json"), newer_envelope).unwrap();
        let refused = open(OnResultsMismatch::Refuse).err().unwrap();
        assert!(refused.message.contains("in format 2, written by version 9.1.0,"), "{refused:?}");
        let opened = open(OnResultsMismatch::DiscardResults).unwrap();
        assert_eq!(opened.other_build_runs, 2);
        assert!(opened.store.stored_result("c0ffee", 3).is_none());
        std::fs::remove_dir_all(&dir).unwrap();
    }

    proptest! {
        #[test]
        fn rows_round_trip_through_json(
            seed in 0..u64::MAX / 8,
            values in prop::collection::vec(prop::option::of((any::<u64>(), 0usize..5)), 0..5),
        ) {
            let row = failed_run_row(seed, &values);
            prop_assert_eq!(StudyRunRow::parse(&json::to_json_string(&row)), Some(row));
        }

        #[test]
        fn parsing_arbitrary_bytes_does_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = parse_rows(&bytes);
        }
    }
}
