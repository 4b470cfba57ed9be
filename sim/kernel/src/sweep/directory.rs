//! Opens the directory of a sweep, and decides whether the sweep in it can be resumed. Results from
//! a different build are never mixed with new ones, but `merge` and `--resume` can summarise them.

use std::fs;
use std::path::Path;

use super::envelope::{Envelope, SCHEMA};
use crate::error::Error;
use crate::result::SeedResult;
use crate::result_store::{
    Foreign, Lines, ResultFile, check_format, lock, parse, parse_envelope, read, whole,
};

/// A directory that is open for writing.
pub struct Opened {
    pub ledger: ResultFile,
    /// The results that were already stored.
    pub lines: Lines,
    /// The number of corrupt lines that were dropped.
    pub damaged: usize,
    /// The stored envelope, if it is from a different build. In that case no results may be added.
    pub other: Option<Envelope>,
}

/// Opens or creates a directory for results under `envelope`.
pub fn open(dir: &Path, envelope: &Envelope, foreign: Foreign) -> Result<Opened, Error> {
    let nothing = || Error::data(format!("{}: there is no sweep to resume", dir.display()));
    if foreign == Foreign::Demand && !dir.is_dir() {
        return Err(nothing());
    }
    fs::create_dir_all(dir).map_err(|e| Error::io(dir, &e))?;
    let lock = lock(dir)?;
    let stored_bytes = read(&dir.join("envelope.json"))?;
    if stored_bytes.is_none() && foreign == Foreign::Demand {
        return Err(nothing());
    }
    let stored: Option<Envelope> = stored_bytes.as_deref().map(parse_envelope);
    let same = stored.as_ref().is_none_or(|stored| stored.same_inputs(envelope));
    let bytes = read(&dir.join("results.jsonl"))?.unwrap_or_default();
    if let Some(stored) = stored.filter(|_| !same && !bytes.is_empty())
        && foreign != Foreign::Replace
    {
        check_format(dir, &stored_bytes.unwrap_or_default(), SCHEMA)?;
        let why = if stored.same_build(envelope) || !stored.same_request(envelope) {
            "contains a sweep of another scenario or options; choose another --out, or delete \
             the directory"
        } else if foreign == Foreign::Demand {
            let (lines, damaged) = parse(&bytes);
            let ledger = ResultFile::reopen(dir, lock, bytes.len())?;
            return Ok(Opened { ledger, lines, damaged, other: Some(stored) });
        } else {
            "contains results from another build of this program or of the programs under test, \
             which cannot be mixed with new results; use `merge` to summarise them, or start \
             over by choosing another --out or deleting the directory"
        };
        return Err(Error::data(format!("{}: {why}", dir.display())));
    }
    let (lines, damaged) = if same { parse(&bytes) } else { (Lines::new(), 0) };
    let ledger = ResultFile::begin(dir, lock, envelope, &whole(&lines))?;
    Ok(Opened { ledger, lines, damaged, other: None })
}

/// Reads a directory without locking it. Returns its envelope, its results and the number of
/// corrupt lines.
pub fn look(dir: &Path) -> Result<(Envelope, Lines, usize), Error> {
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

    fn of_build(program: &str) -> Envelope {
        Envelope { program: program.to_string(), ..Envelope::default() }
    }

    fn line(seed: u64) -> String {
        json!({"seed": seed, "verdict": "pass"}).to_string()
    }

    #[test]
    fn sweep_resumes_only_with_a_matching_envelope() {
        let dir = std::env::temp_dir().join(format!("wavetank-ledger-{}", std::process::id()));
        let _ = fs::remove_dir_all(&dir);
        let one = of_build("1");
        let two = of_build("2");
        let mut first = open(&dir, &one, Foreign::Refuse).unwrap();
        let locked = open(&dir, &one, Foreign::Refuse).err().unwrap();
        assert_eq!(locked.code, exit::IO);
        for seed in [4, 2] {
            first.ledger.append(&line(seed)).unwrap();
        }
        drop(first);
        let refused = |envelope: &Envelope| open(&dir, envelope, Foreign::Refuse).err().unwrap();
        assert_eq!(refused(&two).code, exit::DATA);
        assert!(refused(&two).text.contains("another build of this program"));
        let other = Envelope { contents: "2".to_string(), ..one.clone() };
        assert!(refused(&other).text.contains("another scenario or options"));
        let mut again = open(&dir, &one, Foreign::Refuse).unwrap();
        assert_eq!(again.lines.keys().collect::<Vec<_>>(), [&2, &4]);
        again.ledger.tidy().unwrap();
        drop(again);
        let mut other_seeds = one.clone();
        other_seeds.sweep.seeds = "0..9".to_string();
        assert_eq!(open(&dir, &other_seeds, Foreign::Demand).unwrap().lines.len(), 2);
        assert_eq!(look(&dir).unwrap().0, other_seeds);
        assert!(open(&dir, &two, Foreign::Replace).unwrap().lines.is_empty());
        open(&dir, &one, Foreign::Refuse).unwrap().ledger.append(&line(3)).unwrap();
        let opened = open(&dir, &two, Foreign::Demand).unwrap();
        assert_eq!((opened.other, opened.lines.len()), (Some(one.clone()), 1));
        drop(opened.ledger);
        let mut changed = two.clone();
        changed.sweep.arguments = vec!["--set".to_string(), "a=1".to_string()];
        let refused = open(&dir, &changed, Foreign::Demand).err().unwrap();
        assert!(refused.text.contains("another scenario or options"));
        assert_eq!(look(&dir).unwrap().0, one, "the stored envelope is unchanged");
        fs::remove_dir_all(&dir).unwrap();
        assert_eq!(open(&dir, &one, Foreign::Demand).err().unwrap().code, exit::DATA);
        assert!(!dir.exists(), "a missing directory is not created");
    }

    #[test]
    fn newer_format_is_rejected_by_open_and_by_unlocked_read() {
        let dir = std::env::temp_dir().join(format!("wavetank-later-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        let later = json!({"schema": SCHEMA + 1, "tool": "9.1.0", "program": 1});
        fs::write(dir.join("envelope.json"), later.to_string()).unwrap();
        fs::write(dir.join("results.jsonl"), "{}\n").unwrap();
        let looked = look(&dir).err().unwrap();
        let opened = open(&dir, &of_build("1"), Foreign::Demand).err().unwrap();
        for refused in [looked, opened] {
            assert_eq!(refused.code, exit::DATA);
            assert!(refused.text.contains("in format 3, written by version 9.1.0;"), "{refused:?}");
        }
        fs::remove_dir_all(&dir).unwrap();
    }

    #[test]
    fn unreadable_result_is_an_error() {
        let error = parse_result(3, &line(3)).unwrap_err();
        assert!(error.text.starts_with("the stored result of seed 3 cannot be read"), "{error}");
    }
}
