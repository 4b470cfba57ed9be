//! The folder of a sweep: `results.jsonl` with one line per finished seed, and `envelope.json` that says
//! of what. A line is written in one piece and carries a checksum (`sum`, over the object without it), so
//! an interrupt or a full disk costs at most the last line: damaged lines are dropped and their seeds run
//! again. Results are only continued under the same envelope: program, scenario values, options; those of
//! another build are not mixed with this one's: `merge` and `--resume` sum them up (`other_build`).
//! What was asked for (`sweep`: scenario, arguments, seeds, shard) stands there too and may be another
//! each time. `schema` is the number of the format; a later one than this program writes is refused.
//! The folder is locked while a sweep writes to it.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use kernel::digest::Digest;
use kernel::outcome::exit;
use kernel::run::Options;
use kernel::scenario::Scenario;
use serde_json::{Value, json};

use crate::session::{Failure, write_whole, write_whole_by};

/// The format that is written, and the latest that is read.
const SCHEMA: u64 = 2;

/// What an open folder holds, and where to write on.
pub struct Ledger {
    /// The results.
    pub path: PathBuf,
    file: File,
    /// Bytes of whole lines.
    len: u64,
    _lock: File,
}

/// Lines by seed, without checksums.
pub type Lines = BTreeMap<u64, String>;

/// A folder that was opened.
pub struct Opened {
    /// To write on.
    pub ledger: Ledger,
    /// What was there.
    pub kept: Lines,
    /// Lines that were dropped.
    pub damaged: usize,
    /// The envelope, if it is another build's: nothing may be added.
    pub other: Option<Value>,
}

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

impl Ledger {
    /// Opens or makes a folder.
    pub fn open(dir: &Path, envelope: &Value, foreign: Foreign) -> Result<Opened, Failure> {
        if foreign == Foreign::Demand && !dir.is_dir() {
            return Err(nothing(dir));
        }
        fs::create_dir_all(dir).map_err(|e| Failure::io(dir, &e))?;
        let lock = lock(dir)?;
        let label = dir.join("envelope.json");
        let path = dir.join("results.jsonl");
        let known = read(&label)?;
        if known.is_none() && foreign == Foreign::Demand {
            return Err(nothing(dir));
        }
        let known: Option<Value> =
            known.map(|bytes| serde_json::from_slice(&bytes).unwrap_or_default());
        let same = known.as_ref().is_none_or(|known| alike(known, envelope));
        let bytes = read(&path)?.unwrap_or_default();
        if let Some(known) = known.filter(|_| !same && !bytes.is_empty())
            && foreign != Foreign::Replace
        {
            readable(dir, &known, SCHEMA)?;
            let why = if of_one_build(&known, envelope) || !asked_alike(&known, envelope) {
                "holds a sweep of another scenario or options; name another --out, or remove it"
            } else if foreign == Foreign::Demand {
                let file = OpenOptions::new().append(true).open(&path);
                let file = file.map_err(|e| Failure::io(&path, &e))?;
                let (kept, damaged) = parse(&bytes);
                let ledger = Ledger { path, file, len: bytes.len() as u64, _lock: lock };
                return Ok(Opened { ledger, kept, damaged, other: Some(known) });
            } else {
                "holds results of another build of this program, or of the programs under test, which are \
                 not mixed with new ones; `merge` sums them up as they are; to sweep anew, name another \
                 --out, or remove it"
            };
            return Err(Failure::data(format!("{}: {why}", dir.display())));
        }
        let (kept, damaged) = if same { parse(&bytes) } else { (Lines::new(), 0) };
        let ledger = Ledger::begin(dir, lock, envelope, &whole(&kept))?;
        Ok(Opened { ledger, kept, damaged, other: None })
    }

    /// Writes what a locked folder holds, and of what, to write on.
    pub fn begin(dir: &Path, lock: File, envelope: &Value, text: &str) -> Result<Ledger, Failure> {
        let path = dir.join("results.jsonl");
        write_whole(&dir.join("envelope.json"), &format!("{envelope}\n"))?;
        write_whole(&path, text)?;
        let file = OpenOptions::new().append(true).open(&path);
        let file = file.map_err(|e| Failure::io(&path, &e))?;
        Ok(Ledger { path, file, len: text.len() as u64, _lock: lock })
    }

    /// Throws away what is there.
    pub fn clear(&mut self) -> Result<(), Failure> {
        self.len = 0;
        self.file.set_len(0).map_err(|e| Failure::io(&self.path, &e))
    }

    /// Adds the line of a seed, in one piece; a disk without room for all of it keeps none of it.
    pub fn append(&mut self, text: &str) -> Result<(), Failure> {
        let line = seal(text);
        let written = self.file.write_all(line.as_bytes());
        if let Err(error) = written {
            let _ = self.file.set_len(self.len);
            return Err(Failure::io(&self.path, &error));
        }
        self.len += line.len() as u64;
        Ok(())
    }

    /// Writes these lines in place of what is there.
    pub fn replace(&mut self, lines: &Lines) -> Result<(), Failure> {
        write_whole_by(&self.path, |out| {
            lines.values().try_for_each(|line| out.write_all(seal(line).as_bytes()))
        })
    }

    /// Puts the lines into the order of their seeds, if they are not. One of them is in memory at a time.
    pub fn tidy(&mut self) -> Result<(), Failure> {
        let failure = |e| Failure::io(&self.path, &e);
        let file = File::open(&self.path).map_err(failure)?;
        let (places, is_tidy) = places(&file).map_err(failure)?;
        if is_tidy {
            return Ok(());
        }
        write_whole_by(&self.path, |out| {
            places.into_values().try_for_each(|(at, len)| {
                let mut line = vec![0; len];
                file.read_exact_at(&mut line, at).and_then(|()| out.write_all(&line))
            })
        })
    }

    /// Leaves this text, if it is not what is there.
    pub fn settle(&mut self, text: &str) -> Result<(), Failure> {
        let there = read(&self.path)?.unwrap_or_default();
        if text.as_bytes() == there { Ok(()) } else { write_whole(&self.path, text) }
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
pub fn lock(dir: &Path) -> Result<File, Failure> {
    let path = dir.join("lock");
    let file = OpenOptions::new().create(true).truncate(false).write(true).open(&path);
    let file = file.map_err(|e| Failure::io(&path, &e))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => {
            let text =
                format!("{}: another process writes here; name another --out", dir.display());
            Err(Failure { code: exit::IO, text })
        }
        Err(TryLockError::Error(error)) => Err(Failure::io(&path, &error)),
    }
}

/// A file's bytes, if there is one.
pub fn read(path: &Path) -> Result<Option<Vec<u8>>, Failure> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Failure::io(path, &error)),
    }
}

fn nothing(dir: &Path) -> Failure {
    Failure::data(format!("{}: there is no sweep to resume", dir.display()))
}

/// A folder's envelope and whole lines, for who only reads; and how many lines were damaged.
pub fn look(dir: &Path) -> Result<(Value, Lines, usize), Failure> {
    let label = dir.join("envelope.json");
    let envelope = read(&label)?.and_then(|bytes| serde_json::from_slice(&bytes).ok());
    let Some(envelope) = envelope else {
        return Err(Failure::data(format!("{}: no envelope of a sweep", label.display())));
    };
    readable(dir, &envelope, SCHEMA)?;
    let bytes = read(&dir.join("results.jsonl"))?.unwrap_or_default();
    let (lines, damaged) = parse(&bytes);
    Ok((envelope, lines, damaged))
}

/// Refuses results of a later format than the latest that this program knows.
pub fn readable(dir: &Path, envelope: &Value, latest: u64) -> Result<(), Failure> {
    let schema = envelope["schema"].as_u64().unwrap_or(1);
    if schema <= latest {
        return Ok(());
    }
    let dir = dir.display();
    let wrote = envelope["tool"].as_str().unwrap_or("unknown");
    Err(Failure::data(format!(
        "{dir}: holds results in format {schema}, written by version {wrote}; this program reads format \
         {latest}: use that version or a later one"
    )))
}

/// Whether two envelopes are of the same build of the program.
pub fn of_one_build(a: &Value, b: &Value) -> bool {
    ["tool", "program"].iter().all(|part| a[part] == b[part])
}

/// Whether two envelopes are of the same words: scenario and arguments.
fn asked_alike(a: &Value, b: &Value) -> bool {
    a["scenario"] == b["scenario"] && a["sweep"]["arguments"] == b["sweep"]["arguments"]
}

/// Whether two envelopes are of the same program, scenario and options, whichever seeds were asked for.
pub fn alike(a: &Value, b: &Value) -> bool {
    let bare = |envelope: &Value| {
        let mut bare = envelope.clone();
        bare.as_object_mut().map(|fields| fields.remove("sweep"));
        bare
    };
    bare(a) == bare(b)
}

/// What a sweep's results depend on.
pub fn envelope(scenario: &Scenario, options: &Options) -> Result<Value, Failure> {
    // A hash for each table, so that others can tell where a scenario differs.
    let mut tables: BTreeMap<&str, Digest> = BTreeMap::new();
    for e in &scenario.effective {
        let table = tables.entry(e.key.split('.').next().unwrap_or_default()).or_default();
        table.add(|b| b.extend_from_slice(format!("{}={}", e.key, e.value).as_bytes()));
    }
    let hash = |(table, digest): (&str, Digest)| (table.to_string(), json!(digest.hex()[..8]));
    let mut build = program().map_err(|e| Failure::io(Path::new("this program"), &e))?;
    build.extend(crate::commands::fingerprint(scenario));
    Ok(json!({
        "tables": tables.into_iter().map(hash).collect::<serde_json::Map<_, _>>(),
        "schema": SCHEMA,
        "tool": env!("CARGO_PKG_VERSION"),
        "program": build,
        "scenario": scenario.name,
        "scenario_hash": crate::origin::Origin::here(scenario).scenario,
        "contents": contents(scenario, options),
    }))
}

/// Sixteen hexadecimal digits that stand for all that was read: a scenario's values, a plan, options.
pub fn contents(scenario: &Scenario, options: &Options) -> String {
    let mut values = Digest::default();
    for e in &scenario.effective {
        values.add(|b| b.extend_from_slice(format!("{}={}", e.key, e.value).as_bytes()));
    }
    let Options { weave, plants, mute, plan, branch, explore, .. } = options;
    let covers = if options.trace == crate::worker::trace(true) { " coverage" } else { "" };
    let changed = format!("{weave} {plants:?} {mute:?} {plan:?} {branch:?} {explore:?}{covers}");
    values.add(|b| b.extend_from_slice(changed.as_bytes()));
    values.hex()[..16].to_string()
}

/// Names the build: the version alone does not change while one works on the code.
pub fn program() -> io::Result<String> {
    static NAME: OnceLock<String> = OnceLock::new();
    if let Some(name) = NAME.get() {
        return Ok(name.clone());
    }
    let mut file = File::open(std::env::current_exe()?)?;
    let mut digest = Digest::default();
    let mut buffer = vec![0; 1 << 20];
    loop {
        let n = file.read(&mut buffer)?;
        if n == 0 {
            return Ok(NAME.get_or_init(|| digest.hex()).clone());
        }
        digest.add(|b| b.extend_from_slice(&buffer[..n]));
    }
}

/// Sixteen hexadecimal digits that stand for these bytes.
pub fn sum(bytes: &[u8]) -> String {
    let mut digest = Digest::default();
    digest.add(|b| b.extend_from_slice(bytes));
    digest.hex()[..16].to_string()
}

/// The line of a JSON object: with its checksum, and ended.
pub fn seal(text: &str) -> String {
    let open = text.strip_suffix('}').expect("a run is a JSON object");
    format!("{open},\"sum\":\"{}\"}}\n", sum(text.as_bytes()))
}

/// The seed and the object of a line, if it is whole.
pub fn unseal(line: &str) -> Option<(u64, String)> {
    let (open, tail) = line.rsplit_once(",\"sum\":\"")?;
    // Of just its size: a million of them may be held.
    let text = [open, "}"].concat();
    if tail.strip_suffix("\"}")? != sum(text.as_bytes()) {
        return None;
    }
    let value: Value = serde_json::from_str(&text).ok()?;
    Some((value.get("seed")?.as_u64()?, text))
}

/// Whole lines by seed, and how many were damaged. A line without its end was cut short.
fn parse(bytes: &[u8]) -> (Lines, usize) {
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

fn whole(lines: &Lines) -> String {
    lines.values().map(|text| seal(text)).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn sample(seeds: u64) -> Lines {
        (0..seeds).map(|s| (s, json!({"seed": s, "verdict": "pass"}).to_string())).collect()
    }

    #[test]
    fn a_folder_is_continued_only_under_its_own_envelope() {
        let dir = std::env::temp_dir().join(format!("wavetank-ledger-{}", std::process::id()));
        let _ = fs::remove_dir_all(&dir);
        let one = json!({"program": 1});
        let two = json!({"program": 2});
        let mut first = Ledger::open(&dir, &one, Foreign::Refuse).unwrap();
        let locked = Ledger::open(&dir, &one, Foreign::Refuse).err().unwrap();
        assert_eq!(locked.code, exit::IO);
        for seed in [4, 2] {
            first.ledger.append(&sample(5)[&seed]).unwrap();
        }
        drop(first);
        let refused =
            |envelope: &Value| Ledger::open(&dir, envelope, Foreign::Refuse).err().unwrap();
        assert_eq!(refused(&two).code, exit::DATA);
        assert!(refused(&two).text.contains("another build of this program"));
        let other = json!({"program": 1, "contents": 2});
        assert!(refused(&other).text.contains("another scenario or options"));
        let mut again = Ledger::open(&dir, &one, Foreign::Refuse).unwrap();
        assert_eq!(again.kept.keys().collect::<Vec<_>>(), [&2, &4]);
        assert_eq!(again.ledger.len, fs::metadata(&again.ledger.path).unwrap().len());
        again.ledger.tidy().unwrap();
        drop(again);
        let other_seeds = json!({"program": 1, "sweep": {"seeds": "0..9"}});
        assert_eq!(Ledger::open(&dir, &other_seeds, Foreign::Demand).unwrap().kept.len(), 2);
        assert_eq!(look(&dir).unwrap().0, other_seeds);
        assert!(Ledger::open(&dir, &two, Foreign::Replace).unwrap().kept.is_empty());
        drop(Ledger::open(&dir, &one, Foreign::Refuse).unwrap().ledger.append(&sample(5)[&3]));
        let opened = Ledger::open(&dir, &two, Foreign::Demand).unwrap();
        assert_eq!((opened.other, opened.kept.len()), (Some(one.clone()), 1));
        drop(opened.ledger);
        let changed = json!({"program": 2, "sweep": {"arguments": ["--set", "a=1"]}});
        let refused = Ledger::open(&dir, &changed, Foreign::Demand).err().unwrap();
        assert!(refused.text.contains("another scenario or options"));
        assert_eq!(look(&dir).unwrap().0, one, "it stays as it is");
        fs::remove_dir_all(&dir).unwrap();
        assert_eq!(Ledger::open(&dir, &one, Foreign::Demand).err().unwrap().code, exit::DATA);
        assert!(!dir.exists(), "a folder that is not there is not made");
    }

    #[test]
    fn tidying_leaves_each_whole_line_once_and_in_order() {
        let dir = std::env::temp_dir().join(format!("wavetank-tidy-{}", std::process::id()));
        let mut ledger = Ledger::open(&dir, &json!({}), Foreign::Refuse).unwrap().ledger;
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
    fn results_of_a_later_format_are_refused_by_both_who_read_them() {
        let dir = std::env::temp_dir().join(format!("wavetank-later-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        let later = json!({"schema": SCHEMA + 1, "tool": "9.1.0", "program": 1});
        fs::write(dir.join("envelope.json"), later.to_string()).unwrap();
        fs::write(dir.join("results.jsonl"), "{}\n").unwrap();
        let looked = look(&dir).err().unwrap();
        let opened = Ledger::open(&dir, &json!({"program": 1}), Foreign::Demand).err().unwrap();
        for refused in [looked, opened] {
            assert_eq!(refused.code, exit::DATA);
            assert!(refused.text.contains("in format 3, written by version 9.1.0;"), "{refused:?}");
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
