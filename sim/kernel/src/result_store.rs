//! The files in which sweeps and studies store results: `results.jsonl` with one line per finished run, and
//! `envelope.json`, which says what the results depend on.
//!
//! A line is written in one piece and carries a checksum (`sum`, over the object without it). An interrupt
//! or a full disk therefore costs at most the last line: damaged lines are dropped and their seeds run
//! again. The directory is locked while a process writes to it.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use seed::outcome::exit;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::files::{write_atomically, write_atomically_by};
use crate::hash::short_hash;
use crate::json;

/// The results file of a locked directory, open for appending.
pub struct ResultFile {
    /// The results.
    pub path: PathBuf,
    file: File,
    /// Bytes of whole lines.
    len: u64,
    _lock: File,
}

/// Lines by seed, without checksums.
pub type Lines = BTreeMap<u64, String>;

/// What to do with results of another envelope.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Foreign {
    /// They are somebody's: refuse.
    Refuse,
    /// They are of no use any more: begin anew.
    Replace,
    /// Refuse them, and a folder without a sweep too: there is something to go on with. The same sweep of
    /// another build is opened as it is.
    Demand,
}

impl ResultFile {
    /// Replaces the envelope and the results of a locked directory.
    pub fn begin(
        dir: &Path,
        lock: File,
        envelope: &impl Serialize,
        text: &str,
    ) -> Result<ResultFile, Error> {
        write_atomically(&dir.join("envelope.json"), &json::line(envelope))?;
        write_atomically(&dir.join("results.jsonl"), text)?;
        ResultFile::reopen(dir, lock, text.len())
    }

    /// Opens the results of a locked directory, which are `len` bytes long, and leaves them as they are.
    pub(crate) fn reopen(dir: &Path, lock: File, len: usize) -> Result<ResultFile, Error> {
        let path = dir.join("results.jsonl");
        let file = OpenOptions::new().append(true).open(&path);
        let file = file.map_err(|e| Error::io(&path, &e))?;
        Ok(ResultFile { path, file, len: len as u64, _lock: lock })
    }

    /// Throws away what is there.
    pub fn clear(&mut self) -> Result<(), Error> {
        self.len = 0;
        self.file.set_len(0).map_err(|e| Error::io(&self.path, &e))
    }

    /// Adds the line of a seed, in one piece; a disk without room for all of it keeps none of it.
    pub fn append(&mut self, text: &str) -> Result<(), Error> {
        let line = seal(text);
        let written = self.file.write_all(line.as_bytes());
        if let Err(error) = written {
            let _ = self.file.set_len(self.len);
            return Err(Error::io(&self.path, &error));
        }
        self.len += line.len() as u64;
        Ok(())
    }

    /// Writes these lines in place of what is there.
    pub fn replace(&mut self, lines: &Lines) -> Result<(), Error> {
        write_atomically_by(&self.path, |out| {
            lines.values().try_for_each(|line| out.write_all(seal(line).as_bytes()))
        })
    }

    /// Puts the lines into the order of their seeds, if they are not. One of them is in memory at a time.
    pub fn tidy(&mut self) -> Result<(), Error> {
        let failure = |e| Error::io(&self.path, &e);
        let file = File::open(&self.path).map_err(failure)?;
        let (places, is_tidy) = places(&file).map_err(failure)?;
        if is_tidy {
            return Ok(());
        }
        write_atomically_by(&self.path, |out| {
            places.into_values().try_for_each(|(at, len)| {
                let mut line = vec![0; len];
                file.read_exact_at(&mut line, at).and_then(|()| out.write_all(&line))
            })
        })
    }

    /// Leaves this text, if it is not what is there.
    pub fn settle(&mut self, text: &str) -> Result<(), Error> {
        let there = read(&self.path)?.unwrap_or_default();
        if text.as_bytes() == there { Ok(()) } else { write_atomically(&self.path, text) }
    }
}

/// Where a line begins, and its length.
type Place = (u64, usize);

/// Where the last whole line of each seed lies, and whether the file is just these, in order.
fn places(file: &File) -> io::Result<(BTreeMap<u64, Place>, bool)> {
    let mut reader = BufReader::new(file);
    let mut line = Vec::new();
    let mut places = BTreeMap::new();
    let mut at = 0;
    let mut is_tidy = true;
    while reader.read_until(b'\n', &mut line)? > 0 {
        let seed = whole_lines(&line, |(seed, _)| Some(seed)).0.pop();
        is_tidy &= seed > places.keys().next_back().copied();
        places.extend(seed.map(|seed| (seed, (at, line.len()))));
        at += line.len() as u64;
        line.clear();
    }
    Ok((places, is_tidy))
}

/// Keeps others out of a folder for as long as the file lives.
pub fn lock(dir: &Path) -> Result<File, Error> {
    let path = dir.join("lock");
    let file = OpenOptions::new().create(true).truncate(false).write(true).open(&path);
    let file = file.map_err(|e| Error::io(&path, &e))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => {
            let text =
                format!("{}: another process writes here; name another --out", dir.display());
            Err(Error::new(exit::IO, text))
        }
        Err(TryLockError::Error(error)) => Err(Error::io(&path, &error)),
    }
}

/// A file's bytes, if there is one.
pub fn read(path: &Path) -> Result<Option<Vec<u8>>, Error> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Error::io(path, &error)),
    }
}

/// Parses `envelope.json`. A file that is not an envelope gives the default, which matches no other.
pub(crate) fn parse_envelope<T: DeserializeOwned + Default>(bytes: &[u8]) -> T {
    serde_json::from_slice(bytes).unwrap_or_default()
}

/// Refuses a directory whose `envelope.json` names a later format than `latest`.
pub fn check_format(dir: &Path, envelope: &[u8], latest: u64) -> Result<(), Error> {
    /// The fields that every format has.
    #[derive(Default, Deserialize)]
    struct Header {
        schema: Option<u64>,
        tool: Option<String>,
    }
    let header: Header = parse_envelope(envelope);
    let schema = header.schema.unwrap_or(1);
    if schema <= latest {
        return Ok(());
    }
    let dir = dir.display();
    let wrote = header.tool.as_deref().unwrap_or("unknown");
    Err(Error::data(format!(
        "{dir}: holds results in format {schema}, written by version {wrote}; this program reads format \
         {latest}: use that version or a later one"
    )))
}

/// The line of a JSON object: with its checksum, and ended.
pub fn seal(text: &str) -> String {
    let open = text.strip_suffix('}').expect("a run is a JSON object");
    format!("{open},\"sum\":\"{}\"}}\n", short_hash(text.as_bytes()))
}

/// The seed and the object of a line, if it is whole.
pub fn unseal(line: &str) -> Option<(u64, String)> {
    let (open, tail) = line.rsplit_once(",\"sum\":\"")?;
    // Of just its size: a million of them may be held.
    let text = [open, "}"].concat();
    if tail.strip_suffix("\"}")? != short_hash(text.as_bytes()) {
        return None;
    }
    #[derive(Deserialize)]
    struct Seed {
        seed: u64,
    }
    let Seed { seed } = serde_json::from_str(&text).ok()?;
    Some((seed, text))
}

/// Whole lines by seed, and how many were damaged. A line without its end was cut short.
pub(crate) fn parse(bytes: &[u8]) -> (Lines, usize) {
    let (lines, damaged) = whole_lines(bytes, Some);
    (lines.into_iter().collect(), damaged)
}

/// What a reader makes of each whole line, a seed and an object, and how many lines were damaged.
pub fn whole_lines<T>(bytes: &[u8], read: impl Fn((u64, String)) -> Option<T>) -> (Vec<T>, usize) {
    let mut lines = Vec::new();
    let mut damaged = 0;
    for piece in bytes.split_inclusive(|b| *b == b'\n') {
        let line = piece.strip_suffix(b"\n").map(|line| line.strip_suffix(b"\r").unwrap_or(line));
        let line = line.and_then(|line| std::str::from_utf8(line).ok());
        match line.and_then(unseal).and_then(&read) {
            Some(line) => lines.push(line),
            None => damaged += 1,
        }
    }
    (lines, damaged)
}

pub(crate) fn whole(lines: &Lines) -> String {
    lines.values().map(|text| seal(text)).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn sample(seeds: u64) -> Lines {
        (0..seeds).map(|s| (s, json!({"seed": s, "verdict": "pass"}).to_string())).collect()
    }

    #[test]
    fn tidying_leaves_each_whole_line_once_and_in_order() {
        let dir = std::env::temp_dir().join(format!("wavetank-tidy-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        let mut ledger = ResultFile::begin(&dir, lock(&dir).unwrap(), &json!({}), "").unwrap();
        let [a, b, c] = [0, 1, 2].map(|seed| seal(&sample(3)[&seed]));
        let a = a.as_str();
        let b = b.as_str();
        let c = c.as_str();
        for lines in [&[a, b, c][..], &[c, a, b], &[a, b, b, c], &["?\n", a, b, c], &[a, b, c, "{"]]
        {
            fs::write(&ledger.path, lines.concat()).unwrap();
            ledger.tidy().unwrap();
            assert_eq!(fs::read_to_string(&ledger.path).unwrap(), [a, b, c].concat(), "{lines:?}");
        }
        fs::remove_dir_all(&dir).unwrap();
    }

    #[test]
    fn lines_may_have_been_given_other_ends() {
        let text = whole(&sample(3));
        assert_eq!(parse(text.replace('\n', "\r\n").as_bytes()), (sample(3), 0));
    }

    proptest! {
        #[test]
        fn a_cut_tail_costs_one_line(seeds in 1u64..20, cut in any::<prop::sample::Index>()) {
            let lines = sample(seeds);
            let text = whole(&lines);
            let bytes = &text.as_bytes()[..cut.index(text.len())];
            let (kept, damaged) = parse(bytes);
            prop_assert_eq!(kept.len(), bytes.iter().filter(|b| **b == b'\n').count());
            prop_assert!(damaged <= 1);
            prop_assert!(kept.iter().all(|(seed, line)| lines[seed] == *line));
        }

        #[test]
        fn a_flipped_bit_is_noticed(at in any::<prop::sample::Index>(), bit in 0u32..8) {
            let lines = sample(5);
            let mut bytes = whole(&lines).into_bytes();
            let at = at.index(bytes.len());
            bytes[at] ^= 1 << bit;
            let (kept, damaged) = parse(&bytes);
            prop_assert!(damaged >= 1 && kept.len() >= 3);
            prop_assert!(kept.iter().all(|(seed, line)| lines[seed] == *line));
        }

        #[test]
        fn no_file_panics(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = parse(&bytes);
        }
    }
}
