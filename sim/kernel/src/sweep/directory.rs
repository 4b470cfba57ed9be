//! Opens the directory of a sweep, and decides whether the sweep in it can be resumed. Results from
//! a different build are never mixed with new ones, but `merge` and `--resume` can summarise them.

use std::fs;
use std::path::Path;

use super::envelope::{Envelope, SCHEMA};
use crate::error::Error;
use crate::result::SeedResult;
use crate::result_store::{
    Lines, OnMismatch, ResultFile, check_format, lock, parse, parse_envelope, read, seal_all,
};

/// A directory that is open for writing.
pub struct OpenedDirectory {
    pub results_file: ResultFile,
    /// The results that were already stored.
    pub lines: Lines,
    /// The number of corrupt lines that were dropped.
    pub damaged: usize,
    /// The stored envelope, if it is from a different build. In that case no results may be added.
    pub foreign_envelope: Option<Envelope>,
}

/// Opens or creates a directory for results under `envelope`.
pub fn open(
    dir: &Path,
    envelope: &Envelope,
    foreign: OnMismatch,
) -> Result<OpenedDirectory, Error> {
    let no_sweep_error = || Error::data(format!("{}: there is no sweep to resume", dir.display()));
    if foreign == OnMismatch::RequireExisting && !dir.is_dir() {
        return Err(no_sweep_error());
    }
    fs::create_dir_all(dir).map_err(|e| Error::io(dir, &e))?;
    let lock = lock(dir)?;
    let stored_bytes = read(&dir.join("envelope.json"))?;
    if stored_bytes.is_none() && foreign == OnMismatch::RequireExisting {
        return Err(no_sweep_error());
    }
    let stored: Option<Envelope> = stored_bytes.as_deref().map(parse_envelope);
    let same_inputs = stored.as_ref().is_none_or(|stored| stored.same_inputs(envelope));
    let bytes = read(&dir.join("results.jsonl"))?.unwrap_or_default();
    if let Some(stored) = stored.filter(|_| !same_inputs && !bytes.is_empty())
        && foreign != OnMismatch::Replace
    {
        check_format(dir, &stored_bytes.unwrap_or_default(), SCHEMA)?;
        let why = if stored.same_build(envelope) || !stored.same_request(envelope) {
            "contains a sweep of another scenario or options; choose another --out, or delete \
             the directory"
        } else if foreign == OnMismatch::RequireExisting {
            let (lines, damaged) = parse(&bytes);
            let results_file = ResultFile::reopen(dir, lock, bytes.len())?;
            return Ok(OpenedDirectory {
                results_file,
                lines,
                damaged,
                foreign_envelope: Some(stored),
            });
        } else {
            "contains results from another build of this program or of the programs under test, \
             which cannot be mixed with new results; use `merge` to summarise them, or start \
             over by choosing another --out or deleting the directory"
        };
        return Err(Error::data(format!("{}: {why}", dir.display())));
    }
    let (lines, damaged) = if same_inputs { parse(&bytes) } else { (Lines::new(), 0) };
    let results_file = ResultFile::create(dir, lock, envelope, &seal_all(&lines))?;
    Ok(OpenedDirectory { results_file, lines, damaged, foreign_envelope: None })
}

/// Reads a directory without locking it. Returns its envelope, its results and the number of
/// corrupt lines.
pub fn read_unlocked(dir: &Path) -> Result<(Envelope, Lines, usize), Error> {
    let path = dir.join("envelope.json");
    let bytes = read(&path)?.unwrap_or_default();
    check_format(dir, &bytes, SCHEMA)?;
    let envelope = serde_json::from_slice(&bytes).map_err(|_| {
        Error::data(format!("{}: missing, or not a valid sweep envelope", path.display()))
    })?;
    let (lines, damaged) = parse(&read(&dir.join("results.jsonl"))?.unwrap_or_default());
    Ok((envelope, lines, damaged))
}

/// Parses the stored line of a seed. Its checksum is valid, so a parse error means that another
/// version wrote it.
pub fn parse_result(seed: u64, line: &str) -> Result<SeedResult, Error> {
    SeedResult::parse(line).map_err(|why| {
        Error::data(format!(
            "the stored result of seed {seed} cannot be read ({why}); use the version that wrote it"
        ))
    })
}

#[cfg(test)]
mod tests {
    use seed::outcome::exit;
    use serde_json::json;

    use super::*;

    fn envelope_for_build(program: &str) -> Envelope {
        Envelope { program: program.to_string(), ..Envelope::default() }
    }

    fn line(seed: u64) -> String {
        json!({"seed": seed, "verdict": "pass"}).to_string()
    }

    #[test]
    fn sweep_resumes_only_with_a_matching_envelope() {
        let dir = std::env::temp_dir().join(format!("wavetank-ledger-{}", std::process::id()));
        let _ = fs::remove_dir_all(&dir);
        let one = envelope_for_build("1");
        let two = envelope_for_build("2");
        let mut first = open(&dir, &one, OnMismatch::Refuse).unwrap();
        let locked = open(&dir, &one, OnMismatch::Refuse).err().unwrap();
        assert_eq!(locked.code, exit::IO);
        for seed in [4, 2] {
            first.results_file.append(&line(seed)).unwrap();
        }
        drop(first);
        let refused = |envelope: &Envelope| open(&dir, envelope, OnMismatch::Refuse).err().unwrap();
        assert_eq!(refused(&two).code, exit::DATA);
        assert!(refused(&two).text.contains("another build of this program"));
        let other = Envelope { contents: "2".to_string(), ..one.clone() };
        assert!(refused(&other).text.contains("another scenario or options"));
        let mut reopened = open(&dir, &one, OnMismatch::Refuse).unwrap();
        assert_eq!(reopened.lines.keys().collect::<Vec<_>>(), [&2, &4]);
        reopened.results_file.compact().unwrap();
        drop(reopened);
        let mut other_seeds = one.clone();
        other_seeds.sweep.seeds = "0..9".to_string();
        assert_eq!(open(&dir, &other_seeds, OnMismatch::RequireExisting).unwrap().lines.len(), 2);
        assert_eq!(read_unlocked(&dir).unwrap().0, other_seeds);
        assert!(open(&dir, &two, OnMismatch::Replace).unwrap().lines.is_empty());
        open(&dir, &one, OnMismatch::Refuse).unwrap().results_file.append(&line(3)).unwrap();
        let opened = open(&dir, &two, OnMismatch::RequireExisting).unwrap();
        assert_eq!((opened.foreign_envelope, opened.lines.len()), (Some(one.clone()), 1));
        drop(opened.results_file);
        let mut changed = two.clone();
        changed.sweep.arguments = vec!["--set".to_string(), "a=1".to_string()];
        let refused = open(&dir, &changed, OnMismatch::RequireExisting).err().unwrap();
        assert!(refused.text.contains("another scenario or options"));
        assert_eq!(read_unlocked(&dir).unwrap().0, one, "the stored envelope is unchanged");
        fs::remove_dir_all(&dir).unwrap();
        assert_eq!(open(&dir, &one, OnMismatch::RequireExisting).err().unwrap().code, exit::DATA);
        assert!(!dir.exists(), "a missing directory is not created");
    }

    #[test]
    fn newer_format_is_rejected_by_open_and_by_unlocked_read() {
        let dir = std::env::temp_dir().join(format!("wavetank-later-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        let later = json!({"schema": SCHEMA + 1, "tool": "9.1.0", "program": 1});
        fs::write(dir.join("envelope.json"), later.to_string()).unwrap();
        fs::write(dir.join("results.jsonl"), "{}\n").unwrap();
        let read_error = read_unlocked(&dir).err().unwrap();
        let open_error =
            open(&dir, &envelope_for_build("1"), OnMismatch::RequireExisting).err().unwrap();
        for refused in [read_error, open_error] {
            assert_eq!(refused.code, exit::DATA);
            assert!(refused.text.contains("in format 3, written by version 9.1.0,"), "{refused:?}");
        }
        fs::remove_dir_all(&dir).unwrap();
    }

    #[test]
    fn unreadable_result_is_an_error() {
        let error = parse_result(3, &line(3)).unwrap_err();
        assert!(error.text.starts_with("the stored result of seed 3 cannot be read"), "{error}");
    }
}
