//! The indexes of what is installed on the real machine. glibc maps each as a whole, so its size would
//! move every later address, and installing an unrelated package would change a seed. Programs
//! therefore find both on every machine, with a size that is rounded up beyond any usual one. Readers
//! follow the offsets in the header, and never get past the real end.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use super::real::{PROJECT_MTIME, RealFile, RealKind};
use super::{memory_file, path_for_tracees};

const LOADER_CACHE: &str = "/etc/ld.so.cache";
const LOCALE_ARCHIVE: &str = "/usr/lib/locale/locale-archive";
/// About 15,000 libraries.
const LOADER_CACHE_BYTES: u64 = 1 << 20;
/// A few dozen locales. More would count against a program's `ulimit -v`.
const LOCALE_ARCHIVE_BYTES: u64 = 16 << 20;

/// Whether `path` is an index. A run depends on the entries that it uses, not on all.
pub(super) fn is_index(path: &str) -> bool {
    [LOADER_CACHE, LOCALE_ARCHIVE].contains(&path)
}

/// What programs see at `path`, if that is an index.
pub(super) fn lookup(path: &str) -> Option<RealFile> {
    let real_bytes = || Some(Path::new(path).metadata().ok()?.len()).filter(|len| *len > 0);
    let (real_path, size) = match path {
        // Only a machine without glibc has no cache.
        LOADER_CACHE => (path.into(), real_bytes()?.next_multiple_of(LOADER_CACHE_BYTES)),
        LOCALE_ARCHIVE => match real_bytes() {
            Some(len) => (path.into(), len.next_multiple_of(LOCALE_ARCHIVE_BYTES)),
            None => (empty_archive()?, LOCALE_ARCHIVE_BYTES),
        },
        _ => return None,
    };
    Some(RealFile {
        path: path.into(),
        real_path,
        kind: RealKind::File,
        permissions: 0o644,
        size,
        mtime: PROJECT_MTIME,
        lower: None,
    })
}

/// The path that programs know for a mapping that the real kernel calls `name`.
pub(super) fn path_of_mapping(name: &str) -> &str {
    name.strip_circumfix("/memfd:", " (deleted)").filter(|it| is_index(it)).unwrap_or(name)
}

/// To glibc, a header of zeroes is an archive without locales.
fn empty_archive() -> Option<PathBuf> {
    static FILE: LazyLock<Option<File>> = LazyLock::new(|| {
        memory_file(LOCALE_ARCHIVE).ok().filter(|file| file.set_len(LOCALE_ARCHIVE_BYTES).is_ok())
    });
    FILE.as_ref().map(path_for_tracees)
}
