//! The files in which sweeps and studies store results: `results.jsonl`, with one line per finished
//! run, and `envelope.json`, which identifies the inputs that the results depend on.
//!
//! Each line is appended with a single write and has a checksum (`sum`, computed over the rest of
//! the object). An interrupt or a full disk therefore loses at most the last line: corrupt lines
//! are dropped, and their seeds are run again. The directory is locked while a process writes to
//! it.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use host::real::FileLock;
use seed::outcome::exit;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::files::{remove_temporary_files, write_atomically, write_atomically_with};
use crate::hash::short_hash;
use crate::json;

/// The results file of a locked directory, open for appending.
pub struct ResultFile {
    /// The path of `results.jsonl`.
    pub path: PathBuf,
    file: File,
    /// The length of the file's complete lines, in bytes.
    complete_bytes: u64,
    _lock: FileLock,
}

/// Lines by seed, without checksums.
pub type LinesBySeed = BTreeMap<u64, String>;

/// What to do if a directory already has results with a different envelope, that is, from other
/// inputs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnResultsMismatch {
    /// Fail, because the user may still need the results.
    Refuse,
    /// Discard the results and start again.
    DiscardResults,
    /// Fail, and also fail if there is no sweep to resume. The same sweep from another build is
    /// opened unchanged.
    RequireExisting,
}

impl ResultFile {
    /// Replaces the envelope and the results of a locked directory.
    pub fn create(
        dir: &Path,
        lock: FileLock,
        envelope: &impl Serialize,
        text: &str,
    ) -> Result<ResultFile, Error> {
        // In this order, no interrupt leaves discarded results under the new envelope.
        write_atomically(&dir.join("results.jsonl"), text)?;
        write_atomically(&dir.join("envelope.json"), &json::to_json_line(envelope))?;
        ResultFile::reopen(dir, lock, text.len())
    }

    /// Opens the results of a locked directory without modifying them. `len` is their length in
    /// bytes.
    pub fn reopen(dir: &Path, lock: FileLock, len: usize) -> Result<ResultFile, Error> {
        let path = dir.join("results.jsonl");
        let file = OpenOptions::new().append(true).open(&path);
        let file = file.map_err(|e| Error::io(&path, &e))?;
        Ok(ResultFile { path, file, complete_bytes: len as u64, _lock: lock })
    }

    /// Discards all stored results.
    pub fn clear(&mut self) -> Result<(), Error> {
        self.complete_bytes = 0;
        self.file.set_len(0).map_err(|e| Error::io(&self.path, &e))
    }

    /// Appends the line of one seed. If the write fails, for example on a full disk, the partial
    /// line is removed.
    pub fn append(&mut self, text: &str) -> Result<(), Error> {
        let line = add_checksum(text);
        let written = self.file.write_all(line.as_bytes());
        if let Err(error) = written {
            let _ = self.file.set_len(self.complete_bytes);
            return Err(Error::io(&self.path, &error));
        }
        self.complete_bytes += line.len() as u64;
        Ok(())
    }

    /// Sorts the file by seed and drops duplicate and corrupt lines, if necessary. Only one line is
    /// in memory at a time.
    pub fn compact(&mut self) -> Result<(), Error> {
        let to_error = |e| Error::io(&self.path, &e);
        let file = File::open(&self.path).map_err(to_error)?;
        let LineIndex { spans, is_compact, .. } = index_lines_by_seed(&file).map_err(to_error)?;
        if is_compact {
            return Ok(());
        }
        write_atomically_with(&self.path, |out| {
            spans.into_values().try_for_each(|(at, len)| {
                let mut line = vec![0; len];
                file.read_exact_at(&mut line, at).and_then(|()| out.write_all(&line))
            })
        })
    }

    /// Atomically replaces the file's contents with `text`, unless they are already equal.
    pub fn write_if_changed(&mut self, text: &str) -> Result<(), Error> {
        let current = read_if_exists(&self.path)?.unwrap_or_default();
        if text.as_bytes() == current { Ok(()) } else { write_atomically(&self.path, text) }
    }
}

/// The offset and length of a line, in bytes.
type LineSpan = (u64, usize);

/// Where the results are in a file.
pub struct LineIndex {
    /// The last valid line of each seed.
    pub spans: BTreeMap<u64, LineSpan>,
    pub corrupt_count: usize,
    /// Whether the file consists of exactly these lines, in seed order.
    is_compact: bool,
}

pub fn index_lines_by_seed(file: &File) -> io::Result<LineIndex> {
    let mut reader = BufReader::new(file);
    let mut line = Vec::new();
    let mut index = LineIndex { spans: BTreeMap::new(), corrupt_count: 0, is_compact: true };
    let mut at = 0;
    while reader.read_until(b'\n', &mut line)? > 0 {
        let seed = parse_checksummed_lines(&line, |(seed, _)| Some(seed)).0.pop();
        index.is_compact &= seed > index.spans.keys().next_back().copied();
        index.corrupt_count += usize::from(seed.is_none());
        index.spans.extend(seed.map(|seed| (seed, (at, line.len()))));
        at += line.len() as u64;
        line.clear();
    }
    Ok(index)
}

/// Takes an exclusive lock on a directory.
pub fn lock_directory(dir: &Path) -> Result<FileLock, Error> {
    let path = dir.join("lock");
    let file = OpenOptions::new().create(true).truncate(false).write(true).open(&path);
    let file = file.map_err(|e| Error::io(&path, &e))?;
    match FileLock::try_new(file) {
        Ok(lock) => {
            remove_temporary_files(&dir.join("results.jsonl"));
            Ok(lock)
        }
        Err(TryLockError::WouldBlock) => {
            let text = format!(
                "{}: another process is writing to this directory; choose another one with \
                 --out",
                dir.display()
            );
            Err(Error::new(exit::IO, text))
        }
        Err(TryLockError::Error(error)) => Err(Error::io(&path, &error)),
    }
}

/// Reads a file. Returns `None` if it does not exist.
pub fn read_if_exists(path: &Path) -> Result<Option<Vec<u8>>, Error> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Error::io(path, &error)),
    }
}

/// Parses `envelope.json`. An invalid file yields the default envelope, which matches no other.
pub fn parse_envelope_json<T: DeserializeOwned + Default>(bytes: &[u8]) -> T {
    serde_json::from_slice(bytes).unwrap_or_default()
}

/// Rejects a directory whose `envelope.json` has a newer format than `latest`.
pub fn check_schema_version(dir: &Path, envelope: &[u8], latest: u64) -> Result<(), Error> {
    /// The fields that every format has.
    #[derive(Default, Deserialize)]
    struct EnvelopeHeader {
        schema: Option<u64>,
        tool: Option<String>,
    }
    let header: EnvelopeHeader = parse_envelope_json(envelope);
    let schema = header.schema.unwrap_or(1);
    if schema <= latest {
        return Ok(());
    }
    let dir = dir.display();
    let writer_version = header.tool.as_deref().unwrap_or("unknown");
    Err(Error::invalid_data(format!(
        "{dir}: the results are in format {schema}, written by version {writer_version}, but this program \
         reads format {latest}; use the version that wrote them, or a later one"
    )))
}

/// Adds the checksum field and a newline to a JSON object.
pub fn add_checksum(text: &str) -> String {
    let open = text.strip_suffix('}').expect("a run is a JSON object");
    format!("{open},\"sum\":\"{}\"}}\n", short_hash(text.as_bytes()))
}

/// Verifies and removes the checksum of a line. Returns its seed and JSON object, or `None` if it
/// is corrupt.
pub fn verify_and_strip_checksum(line: &str) -> Option<(u64, String)> {
    let (open, tail) = line.rsplit_once(",\"sum\":\"")?;
    // `concat` allocates the exact size, which matters because a million lines may be in memory.
    let text = [open, "}"].concat();
    if tail.strip_suffix("\"}")? != short_hash(text.as_bytes()) {
        return None;
    }
    #[derive(Deserialize)]
    struct SeedField {
        seed: u64,
    }
    let SeedField { seed } = serde_json::from_str(&text).ok()?;
    Some((seed, text))
}

/// Returns the valid lines by seed, and the number of corrupt lines. A line without a newline
/// counts as truncated.
pub fn parse_results_by_seed(bytes: &[u8]) -> (LinesBySeed, usize) {
    let (lines, damaged) = parse_checksummed_lines(bytes, Some);
    (lines.into_iter().collect(), damaged)
}

/// Passes the seed and JSON object of each valid line to `read`. Returns the results, and the
/// number of lines that were corrupt or that `read` rejected.
pub fn parse_checksummed_lines<T>(
    bytes: &[u8],
    read: impl Fn((u64, String)) -> Option<T>,
) -> (Vec<T>, usize) {
    let mut lines = Vec::new();
    let mut damaged = 0;
    for piece in bytes.split_inclusive(|b| *b == b'\n') {
        let line = piece.strip_suffix(b"\n").map(|line| line.strip_suffix(b"\r").unwrap_or(line));
        let line = line.and_then(|line| std::str::from_utf8(line).ok());
        match line.and_then(verify_and_strip_checksum).and_then(&read) {
            Some(line) => lines.push(line),
            None => damaged += 1,
        }
    }
    (lines, damaged)
}

pub fn format_checksummed_lines(lines: &LinesBySeed) -> String {
    lines.values().map(|text| add_checksum(text)).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn passing_result_lines(seeds: u64) -> LinesBySeed {
        (0..seeds).map(|s| (s, json!({"seed": s, "verdict": "pass"}).to_string())).collect()
    }

    #[test]
    fn compact_leaves_each_valid_line_once_in_seed_order() {
        let dir = std::env::temp_dir().join(format!("wavetank-tidy-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        let mut results =
            ResultFile::create(&dir, lock_directory(&dir).unwrap(), &json!({}), "").unwrap();
        let [a, b, c] = [0, 1, 2].map(|seed| add_checksum(&passing_result_lines(3)[&seed]));
        let a = a.as_str();
        let b = b.as_str();
        let c = c.as_str();
        for lines in [&[a, b, c][..], &[c, a, b], &[a, b, b, c], &["?\n", a, b, c], &[a, b, c, "{"]]
        {
            fs::write(&results.path, lines.concat()).unwrap();
            results.compact().unwrap();
            assert_eq!(fs::read_to_string(&results.path).unwrap(), [a, b, c].concat(), "{lines:?}");
        }
        fs::remove_dir_all(&dir).unwrap();
    }

    #[test]
    fn crlf_line_endings_are_accepted() {
        let text = format_checksummed_lines(&passing_result_lines(3));
        assert_eq!(
            parse_results_by_seed(text.replace('\n', "\r\n").as_bytes()),
            (passing_result_lines(3), 0)
        );
    }

    proptest! {
        #[test]
        fn truncation_loses_at_most_one_line(seeds in 1u64..20, cut in any::<prop::sample::Index>()) {
            let lines = passing_result_lines(seeds);
            let text = format_checksummed_lines(&lines);
            let bytes = &text.as_bytes()[..cut.index(text.len())];
            let (kept, damaged) = parse_results_by_seed(bytes);
            prop_assert_eq!(kept.len(), bytes.iter().filter(|b| **b == b'\n').count());
            prop_assert!(damaged <= 1);
            prop_assert!(kept.iter().all(|(seed, line)| lines[seed] == *line));
        }

        #[test]
        fn flipped_bit_is_detected(at in any::<prop::sample::Index>(), bit in 0u32..8) {
            let lines = passing_result_lines(5);
            let mut bytes = format_checksummed_lines(&lines).into_bytes();
            let at = at.index(bytes.len());
            bytes[at] ^= 1 << bit;
            let (kept, damaged) = parse_results_by_seed(&bytes);
            prop_assert!(damaged >= 1 && kept.len() >= 3);
            prop_assert!(kept.iter().all(|(seed, line)| lines[seed] == *line));
        }

        #[test]
        fn parsing_arbitrary_bytes_does_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = parse_results_by_seed(&bytes);
        }
    }
}
