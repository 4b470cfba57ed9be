//! Opens the directory of a sweep, and decides whether the sweep in it can be resumed. Results from
//! a different build are never mixed with new ones, but `merge` and `--resume` can summarise them.

use std::fs;
use std::path::{Path, PathBuf};

use explain::result::SeedResult;
use host::real::FileLock;
use runner::error::Error;
use runner::files::write_atomically;
use runner::program_files::ProgramFiles;
use runner::result_store::{
    LinesBySeed, OnResultsMismatch, ResultFile, check_schema_version, format_checksummed_lines,
    lock_directory, parse_envelope_json, parse_results_by_seed, read_if_exists,
};

use super::envelope::{SCHEMA_VERSION, SweepManifest};

/// The subdirectory for the copy of a generated scenario.
pub(crate) const SCENARIO_COPY_DIRECTORY: &str = "scenario";

const OTHER_SWEEP: &str = "contains a sweep of another scenario or options; choose another --out, or delete the directory";
const OTHER_BUILD: &str = "contains results from another build of this program or of the programs \
    under test, which cannot be mixed with new results; use `merge` to summarise them, or start over \
    by choosing another --out or deleting the directory";

/// A directory that is open for writing.
pub struct OpenedSweepDirectory {
    pub results_file: ResultFile,
    /// The results that were already stored.
    pub result_lines_by_seed: LinesBySeed,
    /// The number of corrupt lines that were dropped.
    pub corrupt_lines: usize,
    /// Whether results of another build, scenario or options were deleted.
    pub has_discarded_results: bool,
    /// The stored envelope, if it is from a different build. In that case no results may be added.
    pub other_build_envelope: Option<SweepManifest>,
    /// The files that the programs of the stored results have read.
    pub program_files: ProgramFiles,
}

/// Opens or creates a directory for results under `manifest`.
pub(crate) fn open_sweep_directory(
    dir: &Path,
    manifest: &SweepManifest,
    on_mismatch: OnResultsMismatch,
) -> Result<OpenedSweepDirectory, Error> {
    let no_sweep_error = || Error::invalid_at(dir, "there is no sweep to resume");
    if on_mismatch == OnResultsMismatch::RequireExisting && !dir.is_dir() {
        return Err(no_sweep_error());
    }
    fs::create_dir_all(dir).map_err(|e| Error::io(dir, &e))?;
    let lock = lock_directory(dir)?;
    let stored_bytes = read_if_exists(&dir.join("envelope.json"))?;
    if stored_bytes.is_none() && on_mismatch == OnResultsMismatch::RequireExisting {
        return Err(no_sweep_error());
    }
    // Results without an envelope, as after an interrupted merge, may be of any build.
    let stored_bytes = stored_bytes.unwrap_or_default();
    let stored: SweepManifest = parse_envelope_json(&stored_bytes);
    let same_inputs = stored.same_inputs(manifest);
    let bytes = read_if_exists(&dir.join("results.jsonl"))?.unwrap_or_default();
    let mut program_files = ProgramFiles::read(dir)?;
    if !same_inputs && !bytes.is_empty() && on_mismatch != OnResultsMismatch::DiscardResults {
        check_schema_version(dir, &stored_bytes, SCHEMA_VERSION)?;
        let why = if stored.same_build(manifest) || !stored.same_scenario_and_args(manifest) {
            OTHER_SWEEP
        } else if on_mismatch == OnResultsMismatch::RequireExisting {
            let (result_lines_by_seed, corrupt_lines) = parse_results_by_seed(&bytes);
            let results_file = ResultFile::reopen(dir, lock, bytes.len())?;
            return Ok(OpenedSweepDirectory {
                results_file,
                result_lines_by_seed,
                corrupt_lines,
                has_discarded_results: false,
                other_build_envelope: Some(stored),
                program_files,
            });
        } else {
            OTHER_BUILD
        };
        return Err(Error::invalid_at(dir, why));
    }
    let changed_file =
        (same_inputs && !bytes.is_empty()).then(|| program_files.first_changed()).flatten();
    if let Some(file) = &changed_file
        && on_mismatch != OnResultsMismatch::DiscardResults
    {
        let why = format!(
            "contains results from before {file} changed; use `merge` to summarise them, or start \
             over by choosing another --out or deleting the directory"
        );
        return Err(Error::invalid_at(dir, &why));
    }
    let same_inputs = same_inputs && changed_file.is_none();
    let (result_lines_by_seed, corrupt_lines) =
        if same_inputs { parse_results_by_seed(&bytes) } else { (LinesBySeed::new(), 0) };
    let results_file =
        ResultFile::create(dir, lock, manifest, &format_checksummed_lines(&result_lines_by_seed))?;
    if result_lines_by_seed.is_empty() {
        program_files.clear()?;
    }
    Ok(OpenedSweepDirectory {
        results_file,
        result_lines_by_seed,
        corrupt_lines,
        has_discarded_results: !same_inputs && !bytes.is_empty(),
        other_build_envelope: None,
        program_files,
    })
}

/// Locks or creates the directory for a merge, which replaces only the results of the same sweep.
pub(crate) fn lock_merge_directory(
    dir: &Path,
    manifest: &SweepManifest,
) -> Result<FileLock, Error> {
    fs::create_dir_all(dir).map_err(|e| Error::io(dir, &e))?;
    let lock = lock_directory(dir)?;
    let has_results = fs::metadata(dir.join("results.jsonl")).is_ok_and(|file| file.len() > 0);
    if let Some(bytes) = read_if_exists(&dir.join("envelope.json"))?.filter(|_| has_results) {
        check_schema_version(dir, &bytes, SCHEMA_VERSION)?;
        let stored: SweepManifest = parse_envelope_json(&bytes);
        if !stored.same_inputs(manifest) {
            let is_other_sweep =
                stored.same_build(manifest) || !stored.same_scenario_and_args(manifest);
            return Err(Error::invalid_at(
                dir,
                if is_other_sweep { OTHER_SWEEP } else { OTHER_BUILD },
            ));
        }
    }
    Ok(lock)
}

/// Stores the text of the scenario file `path` with the results in `dir`. Returns the copy's path.
pub(crate) fn store_scenario_copy(dir: &Path, path: &Path, text: &str) -> Result<PathBuf, Error> {
    let directory = dir.join(SCENARIO_COPY_DIRECTORY);
    fs::create_dir_all(&directory).map_err(|e| Error::io(&directory, &e))?;
    let copy = directory.join(path.file_name().unwrap_or_default());
    write_atomically(&copy, text).map(|()| copy)
}

/// Reads the envelope of a directory, without locking it.
pub(crate) fn read_envelope(dir: &Path) -> Result<SweepManifest, Error> {
    let path = dir.join("envelope.json");
    let bytes = read_if_exists(&path)?.unwrap_or_default();
    check_schema_version(dir, &bytes, SCHEMA_VERSION)?;
    serde_json::from_slice(&bytes).map_err(|_| {
        let text = "missing or invalid; a sweep's directory needs this file, which records the \
                    build, scenario and seeds";
        Error::invalid_at(&path, text)
    })
}

/// Reads a directory without locking it. Returns its envelope, its results and the number of
/// corrupt lines.
pub(crate) fn read_sweep_without_lock(
    dir: &Path,
) -> Result<(SweepManifest, LinesBySeed, usize), Error> {
    let manifest = read_envelope(dir)?;
    let (lines, damaged) =
        parse_results_by_seed(&read_if_exists(&dir.join("results.jsonl"))?.unwrap_or_default());
    Ok((manifest, lines, damaged))
}

/// Parses the stored line of a seed. Its checksum is valid, so a parse error means that another
/// version wrote it.
pub(crate) fn parse_seed_result(seed: u64, line: &str) -> Result<SeedResult, Error> {
    SeedResult::parse(line).map_err(|why| {
        Error::invalid_data(format!(
            "the stored result of seed {seed} cannot be read ({why}); use the version that wrote it"
        ))
    })
}

#[cfg(test)]
mod tests {
    use seed::outcome::exit;
    use serde_json::json;

    use super::*;

    fn envelope_for_build(program: &str) -> SweepManifest {
        SweepManifest { program: program.to_string(), ..SweepManifest::default() }
    }

    fn passing_result_line(seed: u64) -> String {
        json!({"seed": seed, "verdict": "pass"}).to_string()
    }

    #[test]
    fn sweep_resumes_only_with_a_matching_envelope() {
        let dir = std::env::temp_dir().join(format!("wavetank-ledger-{}", std::process::id()));
        let _ = fs::remove_dir_all(&dir);
        let one = envelope_for_build("1");
        let two = envelope_for_build("2");
        let mut first = open_sweep_directory(&dir, &one, OnResultsMismatch::Refuse).unwrap();
        let locked = open_sweep_directory(&dir, &one, OnResultsMismatch::Refuse).err().unwrap();
        assert_eq!(locked.exit_code, exit::IO);
        for seed in [4, 2] {
            first.results_file.append(&passing_result_line(seed)).unwrap();
        }
        drop(first);
        let refused = |manifest: &SweepManifest| {
            open_sweep_directory(&dir, manifest, OnResultsMismatch::Refuse).err().unwrap()
        };
        assert_eq!(refused(&two).exit_code, exit::DATA);
        assert!(refused(&two).message.contains("another build of this program"));
        let other = SweepManifest { contents: "2".to_string(), ..one.clone() };
        assert!(refused(&other).message.contains("another scenario or options"));
        let mut reopened = open_sweep_directory(&dir, &one, OnResultsMismatch::Refuse).unwrap();
        assert_eq!(reopened.result_lines_by_seed.keys().collect::<Vec<_>>(), [&2, &4]);
        reopened.results_file.compact().unwrap();
        drop(reopened);
        let mut other_seeds = one.clone();
        other_seeds.sweep.seeds = "0..9".to_string();
        assert_eq!(
            open_sweep_directory(&dir, &other_seeds, OnResultsMismatch::RequireExisting)
                .unwrap()
                .result_lines_by_seed
                .len(),
            2
        );
        assert_eq!(read_sweep_without_lock(&dir).unwrap().0, other_seeds);
        assert!(
            open_sweep_directory(&dir, &two, OnResultsMismatch::DiscardResults)
                .unwrap()
                .result_lines_by_seed
                .is_empty()
        );
        open_sweep_directory(&dir, &one, OnResultsMismatch::Refuse)
            .unwrap()
            .results_file
            .append(&passing_result_line(3))
            .unwrap();
        let opened = open_sweep_directory(&dir, &two, OnResultsMismatch::RequireExisting).unwrap();
        assert_eq!(
            (opened.other_build_envelope, opened.result_lines_by_seed.len()),
            (Some(one.clone()), 1)
        );
        drop(opened.results_file);
        let mut changed = two.clone();
        changed.sweep.arguments = vec!["--set".to_string(), "a=1".to_string()];
        let refused =
            open_sweep_directory(&dir, &changed, OnResultsMismatch::RequireExisting).err().unwrap();
        assert!(refused.message.contains("another scenario or options"));
        assert_eq!(
            read_sweep_without_lock(&dir).unwrap().0,
            one,
            "the stored envelope is unchanged"
        );
        fs::remove_dir_all(&dir).unwrap();
        assert_eq!(
            open_sweep_directory(&dir, &one, OnResultsMismatch::RequireExisting)
                .err()
                .unwrap()
                .exit_code,
            exit::DATA
        );
        assert!(!dir.exists(), "a missing directory is not created");
    }

    #[test]
    fn newer_format_is_rejected_by_open_and_by_unlocked_read() {
        let dir = std::env::temp_dir().join(format!("wavetank-later-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        let later = json!({"schema": SCHEMA_VERSION + 1, "tool": "9.1.0", "program": 1});
        fs::write(dir.join("envelope.json"), later.to_string()).unwrap();
        fs::write(dir.join("results.jsonl"), "{}\n").unwrap();
        let read_error = read_sweep_without_lock(&dir).err().unwrap();
        let open_error = open_sweep_directory(
            &dir,
            &envelope_for_build("1"),
            OnResultsMismatch::RequireExisting,
        )
        .err()
        .unwrap();
        for refused in [read_error, open_error] {
            assert_eq!(refused.exit_code, exit::DATA);
            assert!(
                refused.message.contains("in format 4, written by version 9.1.0,"),
                "{refused:?}"
            );
        }
        fs::remove_dir_all(&dir).unwrap();
    }

    #[test]
    fn unreadable_result_is_an_error() {
        let error = parse_seed_result(3, &passing_result_line(3)).unwrap_err();
        assert!(error.message.starts_with("the stored result of seed 3 cannot be read"), "{error}");
    }
}
