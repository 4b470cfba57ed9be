//! Compares the file system with a naive model, which stores each file as a byte vector and a list
//! of the changes since the last fsync. `Harness` applies the same operations to both, including
//! power losses, and compares all observable state after each one. The bytes that `durable_len`
//! reports must survive every power loss.

use std::collections::BTreeMap;

use bytes::Bytes;
use host::unit::Size;
use host::{Chunks, OpenMode};
use proptest::prelude::*;

use super::files::{FileNo, Files, Survivor, SyncMark};
use crate::draw::Draws;

pub(super) const CAPACITY: u64 = 40_000;
const NAMES: [&str; 4] = ["a", "a/b", "a/c", "d"];

#[derive(Clone, Debug)]
pub(super) enum Op {
    Open(usize, u8),
    Append(usize, u64),
    WriteAt(usize, Vec<(u64, u64)>),
    Truncate(usize, u64),
    Rename(usize, usize),
    Remove(usize),
    Close(usize),
    SyncBegin(usize),
    SyncDirBegin,
    SyncEnd(usize),
    Crash,
    PowerLoss(u64),
}

pub(super) fn op() -> impl Strategy<Value = Op> {
    let name = 0usize..NAMES.len();
    let handle = 0usize..8;
    let extents = prop::collection::vec((0u64..3_000, 0u64..1_300), 1..4);
    prop_oneof![
        6 => (name.clone(), 0u8..6).prop_map(|(n, m)| Op::Open(n, m)),
        8 => (handle.clone(), 0u64..1_300).prop_map(|(h, l)| Op::Append(h, l)),
        5 => (handle.clone(), extents).prop_map(|(h, e)| Op::WriteAt(h, e)),
        2 => (handle.clone(), 0u64..4_000).prop_map(|(h, l)| Op::Truncate(h, l)),
        2 => (name.clone(), name.clone()).prop_map(|(a, b)| Op::Rename(a, b)),
        2 => name.prop_map(Op::Remove),
        2 => handle.clone().prop_map(Op::Close),
        3 => handle.clone().prop_map(Op::SyncBegin),
        1 => Just(Op::SyncDirBegin),
        3 => handle.prop_map(Op::SyncEnd),
        1 => Just(Op::Crash),
        1 => any::<u64>().prop_map(Op::PowerLoss),
    ]
}

/// The contents of a file. `None` is a byte in a hole.
type Contents = Vec<Option<u8>>;

#[derive(Clone, Debug)]
enum Change {
    Write(u64, Vec<u8>),
    Resize(u64),
}

impl Change {
    fn dirty_bytes(&self) -> u64 {
        match self {
            Change::Write(_, data) => data.len() as u64,
            Change::Resize(_) => 1,
        }
    }

    /// Applies the change. A write is limited to its first `limit` bytes.
    fn apply(&self, to: &mut Contents, limit: u64) {
        match self {
            Change::Resize(len) => to.resize(*len as usize, None),
            Change::Write(at, data) => {
                let data = &data[..(data.len() as u64).min(limit) as usize];
                let end = *at as usize + data.len();
                if !data.is_empty() {
                    to.resize(to.len().max(end), None);
                }
                for (i, byte) in data.iter().enumerate() {
                    to[*at as usize + i] = Some(*byte);
                }
            }
        }
    }
}

#[derive(Clone, Debug, Default)]
struct NaiveFile {
    base: Contents,
    changes: Vec<Change>,
    /// The total number of changes that have become durable.
    durable_changes: usize,
}

impl NaiveFile {
    fn dirty(&self) -> u64 {
        self.changes.iter().map(Change::dirty_bytes).sum()
    }

    fn contents(&self) -> Contents {
        self.surviving_contents(self.dirty())
    }

    /// Returns the contents if the first `kept` bytes of the unsynced changes survive.
    fn surviving_contents(&self, mut kept: u64) -> Contents {
        let mut out = self.base.clone();
        for change in &self.changes {
            if kept >= change.dirty_bytes() {
                kept -= change.dirty_bytes();
                change.apply(&mut out, u64::MAX);
                continue;
            }
            if let Change::Write(at, _) = change {
                change.apply(&mut out, ((at + kept) / 512 * 512).saturating_sub(*at));
            }
            break;
        }
        out
    }

    fn make_durable(&mut self, upto: usize) {
        while self.durable_changes < upto {
            self.changes.remove(0).apply(&mut self.base, u64::MAX);
            self.durable_changes += 1;
        }
    }
}

/// The file system under test and its naive model.
#[derive(Default)]
pub(super) struct Harness {
    pub files: Files,
    names: BTreeMap<String, FileNo>,
    /// The directory's state before each operation that is not fsynced yet.
    history: Vec<BTreeMap<String, FileNo>>,
    durable_dir_ops: usize,
    naive: BTreeMap<FileNo, NaiveFile>,
    open: Vec<FileNo>,
    marks: Vec<(SyncMark, Option<FileNo>, usize)>,
    next_byte: u8,
}

fn zeroed(bytes: &Contents) -> Vec<u8> {
    bytes.iter().map(|b| b.unwrap_or(0)).collect()
}

impl Harness {
    pub fn from_ops(ops: &[Op]) -> Harness {
        let mut world = Harness { files: Files::new(Size(CAPACITY)), ..Harness::default() };
        for op in ops {
            world.apply(op);
            world.compare();
        }
        world
    }

    fn apply(&mut self, op: &Op) {
        let handle = |h: usize| self.open.get(h % self.open.len().max(1)).copied();
        match op {
            Op::Open(name, mode) => self.open(NAMES[*name], *mode),
            Op::Append(h, len) => {
                if let Some(file) = handle(*h) {
                    let at = self.naive[&file].contents().len() as u64;
                    self.write(file, &[(at, *len)], true);
                }
            }
            Op::WriteAt(h, extents) => {
                if let Some(file) = handle(*h) {
                    self.write(file, extents, false);
                }
            }
            Op::Truncate(h, len) => {
                if let Some(file) = handle(*h) {
                    self.files.truncate(file, *len).unwrap();
                    self.resize(file, *len);
                }
            }
            Op::Rename(from, to) => self.rename(NAMES[*from], NAMES[*to]),
            Op::Remove(name) => {
                let before = self.names.clone();
                let expected = self.names.remove(NAMES[*name]).is_some();
                assert_eq!(self.files.remove(NAMES[*name]).is_ok(), expected);
                self.history.extend(expected.then_some(before));
            }
            Op::Close(h) => {
                if let Some(file) = handle(*h) {
                    let at = h % self.open.len();
                    self.open.remove(at);
                    self.files.close(file);
                }
            }
            Op::SyncBegin(h) => {
                if let Some(file) = handle(*h) {
                    let naive = &self.naive[&file];
                    let upto = naive.durable_changes + naive.changes.len();
                    self.marks.push((self.files.sync_begin(file), Some(file), upto));
                }
            }
            Op::SyncDirBegin => {
                let upto = self.durable_dir_ops + self.history.len();
                self.marks.push((self.files.sync_dir_begin(), None, upto));
            }
            Op::SyncEnd(mark) => self.sync_end(*mark),
            Op::Crash => {
                self.files.crash();
                self.open.clear();
            }
            Op::PowerLoss(seed) => {
                self.power_loss(*seed);
            }
        }
    }

    fn open(&mut self, name: &str, mode: u8) {
        let mode = match mode {
            0 => OpenMode::Existing,
            1 => OpenMode::Fresh,
            _ => OpenMode::CreateIfMissing,
        };
        let known = self.names.get(name).copied();
        let Ok(file) = self.files.open(name, mode) else {
            assert!(known.is_none() && mode == OpenMode::Existing);
            return;
        };
        self.open.push(file);
        match known {
            Some(known) => {
                assert_eq!(known, file);
                if mode == OpenMode::Fresh {
                    self.resize(file, 0);
                }
            }
            None => {
                self.history.push(self.names.clone());
                self.names.insert(name.into(), file);
                assert!(
                    self.naive.insert(file, NaiveFile::default()).is_none(),
                    "a file number was reused"
                );
            }
        }
    }

    fn resize(&mut self, file: FileNo, len: u64) {
        let naive = self.naive.get_mut(&file).unwrap();
        if naive.contents().len() as u64 != len {
            naive.changes.push(Change::Resize(len));
        }
    }

    fn write(&mut self, file: FileNo, extents: &[(u64, u64)], append: bool) {
        let mut data = Vec::new();
        for (at, len) in extents {
            self.next_byte = self.next_byte.wrapping_add(1);
            let bytes: Vec<u8> = (0..*len).map(|i| self.next_byte ^ (i / 7) as u8).collect();
            data.push((*at, bytes));
        }
        // Split each write into two slices, so that extents can start and end inside a slice.
        let rope = |bytes: &Vec<u8>| {
            let mut rope = Chunks::from(Bytes::copy_from_slice(&bytes[..bytes.len() / 3]));
            rope.push(Bytes::copy_from_slice(&bytes[bytes.len() / 3..]));
            rope
        };
        let ropes: Vec<(u64, Chunks)> = data.iter().map(|(at, b)| (*at, rope(b))).collect();
        let free = self.files.space_left();
        let result = if append {
            self.files.append(file, ropes[0].1.clone()).map(|at| assert_eq!(at, ropes[0].0))
        } else {
            self.files.write_at(file, &ropes)
        };
        if let Err(e) = result {
            assert_eq!(e.kind(), std::io::ErrorKind::StorageFull);
            assert!(data.iter().map(|d| d.1.len() as u64).sum::<u64>() > free);
            return;
        }
        let writes = data.into_iter().filter(|d| !d.1.is_empty());
        let changes = &mut self.naive.get_mut(&file).unwrap().changes;
        changes.extend(writes.map(|(at, bytes)| Change::Write(at, bytes)));
    }

    fn rename(&mut self, from: &str, to: &str) {
        let before = self.names.clone();
        let result = self.files.rename(from, to);
        assert_eq!(result.is_ok(), before.contains_key(from));
        if result.is_ok() && from != to {
            let file = self.names.remove(from).unwrap();
            self.names.insert(to.into(), file);
            self.history.push(before);
        }
    }

    fn sync_end(&mut self, mark: usize) {
        if self.marks.is_empty() {
            return;
        }
        let (mark, file, upto) = self.marks.remove(mark % self.marks.len());
        self.files.sync_end(mark);
        match file {
            Some(file) => self.naive.get_mut(&file).unwrap().make_durable(upto),
            None => {
                let count = upto.saturating_sub(self.durable_dir_ops);
                self.history.drain(..count);
                self.durable_dir_ops += count;
            }
        }
    }

    pub fn sync_all(&mut self) {
        for (name, file) in self.names.clone() {
            let naive = self.naive.get_mut(&file).unwrap();
            naive.make_durable(naive.durable_changes + naive.changes.len());
            self.files.sync_end(self.files.sync_begin(file));
            assert_eq!(self.files.find(&name), Some(file));
        }
        self.files.sync_dir();
        self.durable_dir_ops += self.history.len();
        self.history.clear();
        self.compare();
    }

    /// Applies the same power loss, sampled from `seed`, to the file system and the model.
    pub fn power_loss(&mut self, seed: u64) -> Vec<Survivor> {
        let promised: BTreeMap<String, Vec<u8>> = self
            .names
            .iter()
            .map(|(name, file)| {
                let len = self.files.durable_len(name);
                (name.clone(), self.files.read_at(*file, 0, len).to_bytes().to_vec())
            })
            .collect();
        let mut sampled = BTreeMap::new();
        let mut rng = Draws::new(seed).stream("power_loss", 0, 0);
        let survivors = self.files.power_loss(
            &mut |what, n| {
                let kept = rng.between(0, n);
                assert!(sampled.insert(what.to_string(), kept).is_none());
                kept
            },
            None,
        );
        let kept_ops = sampled.get("").map_or(0, |kept| *kept as usize);
        if let Some(before) = self.history.get(kept_ops) {
            self.names = before.clone();
        }
        self.durable_dir_ops += self.history.len();
        self.history.clear();
        self.open.clear();
        for (name, file) in &self.names {
            let naive = self.naive.get_mut(file).unwrap();
            if naive.dirty() > 0 {
                naive.base = naive.surviving_contents(sampled[name]);
            }
            naive.durable_changes += naive.changes.len();
            naive.changes.clear();
        }
        self.marks.retain(|(_, file, _)| file.is_none_or(|f| self.names.values().any(|n| *n == f)));
        for (name, bytes) in promised.iter().filter(|p| !p.1.is_empty()) {
            let file = self.files.find(name).expect("a durable file must survive the power loss");
            assert!(self.files.read_at(file, 0, u64::MAX).to_bytes().starts_with(bytes), "{name}");
        }
        self.compare();
        survivors
    }

    /// Asserts that the file system and the model agree on all observable state.
    pub fn compare(&self) {
        let names: Vec<String> = self.names.keys().cloned().collect();
        assert_eq!(self.files.list(""), names);
        let under_a: Vec<String> = names.into_iter().filter(|n| n.starts_with("a/")).collect();
        assert_eq!(self.files.list("a/"), under_a);
        let mut live: Vec<FileNo> = self.names.values().chain(&self.open).copied().collect();
        live.sort_unstable();
        live.dedup();
        let mut used = 0;
        for file in live {
            let naive = &self.naive[&file];
            let now = naive.contents();
            used += now.iter().flatten().count() as u64;
            assert_eq!(self.files.len(file), now.len() as u64);
            assert_eq!(self.files.dirty(file), naive.dirty());
            let all = self.files.read_at(file, 0, u64::MAX);
            assert_eq!(&all.to_bytes()[..], &zeroed(&now)[..]);
            let from = now.len() / 3;
            let to = now.len() / 2;
            let part = self.files.read_at(file, from as u64, (to - from) as u64);
            assert_eq!(&part.to_bytes()[..], &zeroed(&now)[from..to]);
        }
        assert_eq!(CAPACITY - self.files.space_left(), used);
        assert!(self.files.bytes() >= used);
        for (name, file) in &self.names {
            assert!(self.files.durable_len(name) <= self.files.len(*file));
            assert_eq!(self.files.find(name), Some(*file));
            assert_eq!(self.files.name(*file), Some(name.as_str()));
        }
        assert_eq!(self.files.durable_len("missing"), 0);
    }
}

proptest! {
    #[test]
    fn file_system_matches_naive_model(ops in prop::collection::vec(op(), 0..60)) {
        Harness::from_ops(&ops);
    }
}
