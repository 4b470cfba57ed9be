//! Compares the file system with a naive model, which stores each file as a byte vector and a list
//! of the changes since the last fsync. `FilesModelHarness` applies the same operations to both,
//! including power losses, and compares all observable state after each one. The bytes that
//! `durable_len` reports must survive every power loss.

use std::collections::BTreeMap;

use bytes::Bytes;
use host::unit::Size;
use host::{Chunks, OpenMode};
use proptest::prelude::*;

use super::{Files, SyncMark};
use crate::draw::RandomStreams;
use crate::files::{FileNo, Survivor};

pub(super) const DISK_CAPACITY_BYTES: u64 = 40_000;
const FILE_NAMES: [&str; 4] = ["a", "a/b", "a/c", "d"];

#[derive(Clone, Debug)]
pub(super) enum FileOp {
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

pub(super) fn file_op_strategy() -> impl Strategy<Value = FileOp> {
    let name = 0usize..FILE_NAMES.len();
    let handle = 0usize..8;
    let extents = prop::collection::vec((0u64..3_000, 0u64..1_300), 1..4);
    prop_oneof![
        6 => (name.clone(), 0u8..6).prop_map(|(n, m)| FileOp::Open(n, m)),
        8 => (handle.clone(), 0u64..1_300).prop_map(|(h, l)| FileOp::Append(h, l)),
        5 => (handle.clone(), extents).prop_map(|(h, e)| FileOp::WriteAt(h, e)),
        2 => (handle.clone(), 0u64..4_000).prop_map(|(h, l)| FileOp::Truncate(h, l)),
        2 => (name.clone(), name.clone()).prop_map(|(a, b)| FileOp::Rename(a, b)),
        2 => name.prop_map(FileOp::Remove),
        2 => handle.clone().prop_map(FileOp::Close),
        3 => handle.clone().prop_map(FileOp::SyncBegin),
        1 => Just(FileOp::SyncDirBegin),
        3 => handle.prop_map(FileOp::SyncEnd),
        1 => Just(FileOp::Crash),
        1 => any::<u64>().prop_map(FileOp::PowerLoss),
    ]
}

/// The contents of a file. `None` is a byte in a hole.
type SparseContents = Vec<Option<u8>>;

#[derive(Clone, Debug)]
enum FileChange {
    Write(u64, Vec<u8>),
    Resize(u64),
}

impl FileChange {
    fn dirty_bytes(&self) -> u64 {
        match self {
            FileChange::Write(_, data) => data.len() as u64,
            FileChange::Resize(_) => 1,
        }
    }

    /// Applies the change. A write is limited to its first `limit` bytes.
    fn apply(&self, to: &mut SparseContents, limit: u64) {
        match self {
            FileChange::Resize(len) => to.resize(*len as usize, None),
            FileChange::Write(at, data) => {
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
    durable_contents: SparseContents,
    unsynced_changes: Vec<FileChange>,
    /// The total number of changes that have become durable.
    durable_change_count: usize,
}

impl NaiveFile {
    fn dirty_bytes(&self) -> u64 {
        self.unsynced_changes.iter().map(FileChange::dirty_bytes).sum()
    }

    fn contents(&self) -> SparseContents {
        self.surviving_contents(self.dirty_bytes())
    }

    /// Returns the contents if the first `kept` bytes of the unsynced changes survive.
    fn surviving_contents(&self, mut kept: u64) -> SparseContents {
        let mut out = self.durable_contents.clone();
        for change in &self.unsynced_changes {
            if kept >= change.dirty_bytes() {
                kept -= change.dirty_bytes();
                change.apply(&mut out, u64::MAX);
                continue;
            }
            if let FileChange::Write(at, _) = change {
                change.apply(&mut out, ((at + kept) / 512 * 512).saturating_sub(*at));
            }
            break;
        }
        out
    }

    fn make_durable(&mut self, upto: usize) {
        while self.durable_change_count < upto {
            self.unsynced_changes.remove(0).apply(&mut self.durable_contents, u64::MAX);
            self.durable_change_count += 1;
        }
    }
}

/// The file system under test and its naive model.
#[derive(Default)]
pub(super) struct FilesModelHarness {
    pub files: Files,
    expected_dir_entries: BTreeMap<String, FileNo>,
    /// The directory's state before each operation that is not fsynced yet.
    dir_before_unsynced_ops: Vec<BTreeMap<String, FileNo>>,
    durable_dir_op_count: usize,
    naive_files: BTreeMap<FileNo, NaiveFile>,
    open_files: Vec<FileNo>,
    pending_fsyncs: Vec<(SyncMark, Option<FileNo>, usize)>,
    next_fill_byte: u8,
}

fn fill_holes_with_zeroes(bytes: &SparseContents) -> Vec<u8> {
    bytes.iter().map(|b| b.unwrap_or(0)).collect()
}

impl FilesModelHarness {
    pub fn from_ops(ops: &[FileOp]) -> FilesModelHarness {
        let mut world = FilesModelHarness {
            files: Files::new(Size(DISK_CAPACITY_BYTES)),
            ..FilesModelHarness::default()
        };
        for op in ops {
            world.apply(op);
            world.assert_matches_model();
        }
        world
    }

    fn apply(&mut self, op: &FileOp) {
        let handle = |h: usize| self.open_files.get(h % self.open_files.len().max(1)).copied();
        match op {
            FileOp::Open(name, mode) => self.open(FILE_NAMES[*name], *mode),
            FileOp::Append(h, len) => {
                if let Some(file) = handle(*h) {
                    let at = self.naive_files[&file].contents().len() as u64;
                    self.write(file, &[(at, *len)], true);
                }
            }
            FileOp::WriteAt(h, extents) => {
                if let Some(file) = handle(*h) {
                    self.write(file, extents, false);
                }
            }
            FileOp::Truncate(h, len) => {
                if let Some(file) = handle(*h) {
                    self.files.truncate(file, *len).unwrap();
                    self.resize(file, *len);
                }
            }
            FileOp::Rename(from, to) => self.rename(FILE_NAMES[*from], FILE_NAMES[*to]),
            FileOp::Remove(name) => {
                let before = self.expected_dir_entries.clone();
                let expected = self.expected_dir_entries.remove(FILE_NAMES[*name]).is_some();
                assert_eq!(self.files.remove(FILE_NAMES[*name]).is_ok(), expected);
                self.dir_before_unsynced_ops.extend(expected.then_some(before));
            }
            FileOp::Close(h) => {
                if let Some(file) = handle(*h) {
                    let at = h % self.open_files.len();
                    self.open_files.remove(at);
                    self.files.close(file);
                }
            }
            FileOp::SyncBegin(h) => {
                if let Some(file) = handle(*h) {
                    let naive = &self.naive_files[&file];
                    let upto = naive.durable_change_count + naive.unsynced_changes.len();
                    self.pending_fsyncs.push((self.files.sync_begin(file), Some(file), upto));
                }
            }
            FileOp::SyncDirBegin => {
                let upto = self.durable_dir_op_count + self.dir_before_unsynced_ops.len();
                self.pending_fsyncs.push((self.files.sync_dir_begin(), None, upto));
            }
            FileOp::SyncEnd(mark) => self.sync_end(*mark),
            FileOp::Crash => {
                self.files.process_crash();
                self.open_files.clear();
            }
            FileOp::PowerLoss(seed) => {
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
        let known = self.expected_dir_entries.get(name).copied();
        let Ok(file) = self.files.open(name, mode) else {
            assert!(known.is_none() && mode == OpenMode::Existing);
            return;
        };
        self.open_files.push(file);
        match known {
            Some(known) => {
                assert_eq!(known, file);
                if mode == OpenMode::Fresh {
                    self.resize(file, 0);
                }
            }
            None => {
                self.dir_before_unsynced_ops.push(self.expected_dir_entries.clone());
                self.expected_dir_entries.insert(name.into(), file);
                assert!(
                    self.naive_files.insert(file, NaiveFile::default()).is_none(),
                    "a file number was reused"
                );
            }
        }
    }

    fn resize(&mut self, file: FileNo, len: u64) {
        let naive = self.naive_files.get_mut(&file).unwrap();
        if naive.contents().len() as u64 != len {
            naive.unsynced_changes.push(FileChange::Resize(len));
        }
    }

    fn write(&mut self, file: FileNo, extents: &[(u64, u64)], append: bool) {
        let mut data = Vec::new();
        for (at, len) in extents {
            self.next_fill_byte = self.next_fill_byte.wrapping_add(1);
            let bytes: Vec<u8> = (0..*len).map(|i| self.next_fill_byte ^ (i / 7) as u8).collect();
            data.push((*at, bytes));
        }
        // Split each write into two slices, so that extents can start and end inside a slice.
        let rope = |bytes: &Vec<u8>| {
            let mut chunks = Chunks::from(Bytes::copy_from_slice(&bytes[..bytes.len() / 3]));
            chunks.push(Bytes::copy_from_slice(&bytes[bytes.len() / 3..]));
            chunks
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
        let changes = &mut self.naive_files.get_mut(&file).unwrap().unsynced_changes;
        changes.extend(writes.map(|(at, bytes)| FileChange::Write(at, bytes)));
    }

    fn rename(&mut self, from: &str, to: &str) {
        let before = self.expected_dir_entries.clone();
        let result = self.files.rename(from, to);
        assert_eq!(result.is_ok(), before.contains_key(from));
        if result.is_ok() && from != to {
            let file = self.expected_dir_entries.remove(from).unwrap();
            self.expected_dir_entries.insert(to.into(), file);
            self.dir_before_unsynced_ops.push(before);
        }
    }

    fn sync_end(&mut self, mark: usize) {
        if self.pending_fsyncs.is_empty() {
            return;
        }
        let (mark, file, upto) = self.pending_fsyncs.remove(mark % self.pending_fsyncs.len());
        self.files.sync_end(mark);
        match file {
            Some(file) => self.naive_files.get_mut(&file).unwrap().make_durable(upto),
            None => {
                let count = upto.saturating_sub(self.durable_dir_op_count);
                self.dir_before_unsynced_ops.drain(..count);
                self.durable_dir_op_count += count;
            }
        }
    }

    pub fn sync_all(&mut self) {
        for (name, file) in self.expected_dir_entries.clone() {
            let naive = self.naive_files.get_mut(&file).unwrap();
            naive.make_durable(naive.durable_change_count + naive.unsynced_changes.len());
            self.files.sync_end(self.files.sync_begin(file));
            assert_eq!(self.files.find(&name), Some(file));
        }
        self.files.sync_dir();
        self.durable_dir_op_count += self.dir_before_unsynced_ops.len();
        self.dir_before_unsynced_ops.clear();
        self.assert_matches_model();
    }

    /// Applies the same power loss, sampled from `seed`, to the file system and the model.
    pub fn power_loss(&mut self, seed: u64) -> Vec<Survivor> {
        let promised: BTreeMap<String, Vec<u8>> = self
            .expected_dir_entries
            .iter()
            .map(|(name, file)| {
                let len = self.files.durable_len(name);
                (name.clone(), self.files.read_at(*file, 0, len).to_bytes().to_vec())
            })
            .collect();
        let mut sampled = BTreeMap::new();
        let mut rng = RandomStreams::new(seed).stream("power_loss", 0, 0);
        let survivors = self.files.power_loss(
            &mut |what, n| {
                let kept = rng.between(0, n);
                assert!(sampled.insert(what.to_string(), kept).is_none());
                kept
            },
            None,
        );
        let kept_ops = sampled.get("").map_or(0, |kept| *kept as usize);
        if let Some(before) = self.dir_before_unsynced_ops.get(kept_ops) {
            self.expected_dir_entries = before.clone();
        }
        self.durable_dir_op_count += self.dir_before_unsynced_ops.len();
        self.dir_before_unsynced_ops.clear();
        self.open_files.clear();
        for (name, file) in &self.expected_dir_entries {
            let naive = self.naive_files.get_mut(file).unwrap();
            if naive.dirty_bytes() > 0 {
                naive.durable_contents = naive.surviving_contents(sampled[name]);
            }
            naive.durable_change_count += naive.unsynced_changes.len();
            naive.unsynced_changes.clear();
        }
        self.pending_fsyncs.retain(|(_, file, _)| {
            file.is_none_or(|f| self.expected_dir_entries.values().any(|n| *n == f))
        });
        for (name, bytes) in promised.iter().filter(|p| !p.1.is_empty()) {
            let file = self.files.find(name).expect("a durable file must survive the power loss");
            assert!(self.files.read_at(file, 0, u64::MAX).to_bytes().starts_with(bytes), "{name}");
        }
        self.assert_matches_model();
        survivors
    }

    /// Asserts that the file system and the model agree on all observable state.
    pub fn assert_matches_model(&self) {
        let names: Vec<String> = self.expected_dir_entries.keys().cloned().collect();
        assert_eq!(self.files.list(""), names);
        let under_a: Vec<String> = names.into_iter().filter(|n| n.starts_with("a/")).collect();
        assert_eq!(self.files.list("a/"), under_a);
        let mut live: Vec<FileNo> =
            self.expected_dir_entries.values().chain(&self.open_files).copied().collect();
        live.sort_unstable();
        live.dedup();
        let mut used = 0;
        for file in live {
            let naive = &self.naive_files[&file];
            let now = naive.contents();
            used += now.iter().flatten().count() as u64;
            assert_eq!(self.files.len(file), now.len() as u64);
            assert_eq!(self.files.dirty_bytes(file), naive.dirty_bytes());
            let all = self.files.read_at(file, 0, u64::MAX);
            assert_eq!(&all.to_bytes()[..], &fill_holes_with_zeroes(&now)[..]);
            let from = now.len() / 3;
            let to = now.len() / 2;
            let part = self.files.read_at(file, from as u64, (to - from) as u64);
            assert_eq!(&part.to_bytes()[..], &fill_holes_with_zeroes(&now)[from..to]);
        }
        assert_eq!(DISK_CAPACITY_BYTES - self.files.space_left(), used);
        assert!(self.files.memory_bytes() >= used);
        for (name, file) in &self.expected_dir_entries {
            assert!(self.files.durable_len(name) <= self.files.len(*file));
            assert_eq!(self.files.find(name), Some(*file));
            assert_eq!(self.files.name(*file), Some(name.as_str()));
        }
        assert_eq!(self.files.durable_len("missing"), 0);
    }
}

proptest! {
    #[test]
    fn file_system_matches_naive_model(ops in prop::collection::vec(file_op_strategy(), 0..60)) {
        FilesModelHarness::from_ops(&ops);
    }
}
