//! The space that a host's files occupy: in total, by top-level directory, and by kind of file.
//!
//! A file's kind is its path with each number replaced by `*`, so the segments of a log share one.

use std::collections::BTreeMap;

use filesystem::{FileSystem, InodeNumber, ROOT, UsageChange};
use util::Time;

use super::track::Gauge;

/// Further files of a directory that has this many kinds share the kind `DIRECTORY/*`.
const KINDS_PER_DIRECTORY_MAX: usize = 8;
/// Beyond this many kinds, only directories get new ones. Beyond twice as many, none do.
const KINDS_MAX: usize = 48;
const DIRECTORIES_MAX: usize = 64;
const OTHER_FILES: &str = "(other files)";
/// Files that have no name but are still open.
const DELETED_FILES: &str = "(deleted but open)";
/// A syscall that removes a name holds the file for less than this.
const UNLINK_NS_MAX: Time = 1_000_000;
/// Files below any directory of this name count towards it, because a node may have several logs.
const LOG_DIRECTORY: &str = "wal";
/// A shorter word of hexadecimal digits, such as `db1`, is probably not a number.
const HEX_DIGITS_MIN: usize = 6;

/// Replaces each decimal or long hexadecimal number in `name` with `*`.
pub fn name_pattern(name: &str) -> String {
    let mut pattern = String::with_capacity(name.len());
    for token in name.split_inclusive(|c: char| !c.is_ascii_alphanumeric()) {
        let word = token.trim_end_matches(|c: char| !c.is_ascii_alphanumeric());
        if word.len() >= HEX_DIGITS_MIN && word.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            pattern.push('*');
            pattern.push_str(&token[word.len()..]);
            continue;
        }
        for c in token.chars() {
            if !c.is_ascii_digit() {
                pattern.push(c);
            } else if !pattern.ends_with('*') {
                pattern.push('*');
            }
        }
    }
    pattern
}

/// The most that a top-level directory, or all those named `wal`, have held at one time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DirectoryPeak {
    /// The space of its files.
    pub bytes: u64,
    /// The number of its files.
    pub files: u64,
}

#[derive(Clone, Debug, Default)]
struct Directory {
    name: String,
    bytes: u64,
    files: u64,
    peak: DirectoryPeak,
}

#[derive(Clone, Debug)]
pub(super) struct FileKind {
    pub pattern: String,
    bytes: u64,
    pub gauge: Gauge,
}

#[derive(Clone, Copy, Debug)]
struct CountedFile {
    kind: usize,
    directory: Option<usize>,
    bytes: u64,
}

#[derive(Clone, Debug, Default)]
pub struct DiskUsage {
    files: BTreeMap<InodeNumber, CountedFile>,
    pub(super) kinds: Vec<FileKind>,
    directories: Vec<Directory>,
    pub(super) total: Gauge,
    pub(super) file_count: Gauge,
    /// The files that have lost their last name and still count as their old kind, and since when.
    just_deleted: Vec<(InodeNumber, Time)>,
    /// The time of the latest update.
    now: Time,
    /// Reused for each update.
    changes: Vec<UsageChange>,
}

impl DiskUsage {
    /// Accounts for the changes that `files` has logged since the last update.
    pub fn update(&mut self, now: Time, files: &mut FileSystem) {
        let mut changes = std::mem::take(&mut self.changes);
        files.take_usage_changes(&mut changes);
        self.now = now;
        if !self.just_deleted.is_empty() {
            self.count_deleted_files(files);
        }
        if !changes.is_empty() {
            for change in changes.drain(..) {
                match change {
                    UsageChange::Remounted => self.recount(files),
                    UsageChange::Resized(inode) => self.count(files, inode, false),
                    UsageChange::Renamed(inode) => self.count(files, inode, true),
                }
            }
            // Only now, because a rename over a file takes two changes but is one step.
            self.publish(now, files);
        }
        self.changes = changes;
    }

    /// Gives their own kind to the deleted files that are still open after a while.
    fn count_deleted_files(&mut self, files: &FileSystem) {
        let is_due = |(_, since): &mut (InodeNumber, Time)| *since + UNLINK_NS_MAX < self.now;
        let due: Vec<_> = self.just_deleted.extract_if(.., is_due).collect();
        for (inode, _) in due {
            let is_deleted = files.tree().get(inode).is_some_and(|it| it.links().is_empty());
            if let Some(file) = self.files.get(&inode).copied().filter(|_| is_deleted) {
                let kind = self.kind_index(DELETED_FILES);
                self.kinds[file.kind].bytes -= file.bytes;
                self.kinds[kind].bytes += file.bytes;
                self.files.insert(inode, CountedFile { kind, ..file });
                self.publish(self.now, files);
            }
        }
    }

    fn publish(&mut self, now: Time, files: &FileSystem) {
        self.total.set(now, files.used_bytes());
        self.file_count.set(now, self.files.len() as u64);
        for kind in &mut self.kinds {
            kind.gauge.set(now, kind.bytes);
        }
        for Directory { bytes, files, peak, .. } in &mut self.directories {
            peak.bytes = peak.bytes.max(*bytes);
            peak.files = peak.files.max(*files);
        }
    }

    fn recount(&mut self, files: &FileSystem) {
        for file in std::mem::take(&mut self.files).into_values() {
            self.subtract(file);
        }
        self.count(files, ROOT, true);
    }

    fn subtract(&mut self, file: CountedFile) {
        self.kinds[file.kind].bytes -= file.bytes;
        if let Some(directory) = file.directory {
            self.directories[directory].bytes -= file.bytes;
            self.directories[directory].files -= 1;
        }
    }

    /// Counts a file again, or all files below a directory whose name has changed.
    fn count(&mut self, files: &FileSystem, inode: InodeNumber, is_renamed: bool) {
        let known = self.files.get(&inode).copied();
        if let Some(file) = known {
            self.subtract(file);
        }
        let Some(bytes) = files.bytes_used_by(inode) else {
            self.files.remove(&inode);
            if is_renamed && files.tree().get(inode).is_some() {
                for file in files.tree().files_below(inode) {
                    self.count(files, file, true);
                }
            }
            return;
        };
        let (kind, directory) = match known.filter(|_| !is_renamed) {
            Some(file) => (file.kind, file.directory),
            None => match (files.tree().name_of(inode), known) {
                (None, Some(file)) => {
                    self.just_deleted.push((inode, self.now));
                    (file.kind, None)
                }
                (name, _) => self.classify(name.as_deref()),
            },
        };
        self.kinds[kind].bytes += bytes;
        if let Some(directory) = directory {
            self.directories[directory].bytes += bytes;
            self.directories[directory].files += 1;
        }
        self.files.insert(inode, CountedFile { kind, directory, bytes });
    }

    /// The kind and the top-level directory of the file with this name.
    fn classify(&mut self, name: Option<&str>) -> (usize, Option<usize>) {
        let Some(name) = name else { return (self.kind_index(DELETED_FILES), None) };
        let mut directories = parent_of(name).split_terminator('/');
        let top = directories.clone().next();
        let directory = directories.find(|it| *it == LOG_DIRECTORY).or(top);
        let directory = directory.and_then(|name| self.directory_index(name));
        let pattern = name_pattern(name);
        if let Some(kind) = self.find_kind(&pattern) {
            return (kind, directory);
        }
        let parent = parent_of(&pattern);
        let siblings = self.kinds.iter().filter(|kind| parent_of(&kind.pattern) == parent).count();
        let kind = if siblings < KINDS_PER_DIRECTORY_MAX && self.kinds.len() < KINDS_MAX {
            self.kind_index(&pattern)
        } else if self.kinds.len() < 2 * KINDS_MAX {
            self.kind_index(&format!("{parent}*"))
        } else {
            self.find_kind(&format!("{parent}*")).unwrap_or_else(|| self.kind_index(OTHER_FILES))
        };
        (kind, directory)
    }

    fn find_kind(&self, pattern: &str) -> Option<usize> {
        self.kinds.iter().position(|kind| kind.pattern == pattern)
    }

    fn kind_index(&mut self, pattern: &str) -> usize {
        self.find_kind(pattern).unwrap_or_else(|| {
            self.kinds.push(FileKind {
                pattern: pattern.into(),
                bytes: 0,
                gauge: Gauge::default(),
            });
            self.kinds.len() - 1
        })
    }

    fn directory_index(&mut self, name: &str) -> Option<usize> {
        let known = self.directories.iter().position(|directory| directory.name == name);
        if known.is_some() || self.directories.len() == DIRECTORIES_MAX {
            return known;
        }
        self.directories.push(Directory { name: name.into(), ..Directory::default() });
        Some(self.directories.len() - 1)
    }

    /// `None` if the top-level directory `name` has never had a file.
    pub fn peak_of_directory(&self, name: &str) -> Option<DirectoryPeak> {
        self.directories.iter().find(|directory| directory.name == name).map(|it| it.peak)
    }
}

/// The directory of a path, with its final `/`.
fn parent_of(path: &str) -> &str {
    &path[..path.rfind('/').map_or(0, |at| at + 1)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_in_names_become_stars() {
        for (name, pattern) in [
            ("wal/000012.log", "wal/*.log"),
            ("data/appendonly.aof.2.incr.aof", "data/appendonly.aof.*.incr.aof"),
            ("pg_wal/00000001000000000000000A", "pg_wal/*"),
            ("wal/000000000000000a-00000000000000ff.wal", "wal/*-*.wal"),
            ("data/feed.db-wal", "data/feed.db-wal"),
            ("données/é12", "données/é*"),
        ] {
            assert_eq!(name_pattern(name), pattern);
        }
    }

    #[test]
    fn logs_of_several_groups_count_together() {
        let mut usage = DiskUsage::default();
        let [log, nested, other] =
            ["wal/1", "log/7/wal/1", "log/7/wal"].map(|it| usage.classify(Some(it)).1);
        assert!(log == nested && log != other);
    }

    #[test]
    fn kinds_are_bounded() {
        let mut usage = DiskUsage::default();
        let word = |n: u32| n.to_string().bytes().map(|digit| char::from(digit + 55)).collect();
        for n in 0..5_000 {
            let [directory, file]: [String; 2] = [word(n / 20), word(n)];
            usage.classify(Some(&format!("{directory}/{file}")));
        }
        assert_eq!(usage.kinds.len(), 2 * KINDS_MAX + 1);
        assert_eq!(usage.kinds[KINDS_PER_DIRECTORY_MAX].pattern, "g/*");
        assert_eq!(usage.directories.len(), DIRECTORIES_MAX);
    }
}
