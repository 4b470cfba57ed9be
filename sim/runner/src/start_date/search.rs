//! Finds the certificates that a scenario may use, before it runs.
//!
//! Files that its settings name are searched whatever they are, and so are the small files beside
//! them. Elsewhere in the project, in mounts and in images, only a file's path can suggest it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use host::Mutex;
use object::{Object, ObjectSection, ReadCache};
use seed::registry::Params;
use util::directories::{checkout_containing, holds_dependencies, is_build_directory};

use super::certificates::{self, Validity};
use crate::external_programs::support;

/// Parts of the paths of certificates, keystores and their directories.
const PATH_HINTS: [&str; 13] = [
    "cert", "crt", "pem", "tls", "ssl", "pki", "secret", "store", ".cer", ".crl", ".der", ".jks",
    ".p12",
];
/// A larger file is searched only if it is a named executable.
const FILE_BYTES_MAX: u64 = 1 << 20;
/// The search of a directory ends after this many entries, the nearest first.
const ENTRY_COUNT_MAX: usize = 50_000;
/// Directories with these names are not the user's own, or differ between checkouts.
pub const FOREIGN_NAMES: [&str; 7] =
    [".git", ".hg", ".jj", "__pycache__", "node_modules", "site-packages", "dist-packages"];
/// Where software is installed. The machine's own certificates there must not change a seed.
const SYSTEM_DIRECTORIES: [&str; 8] =
    ["/bin", "/dev", "/etc", "/lib", "/opt", "/proc", "/sbin", "/usr"];
/// These and their ancestors have the files of many projects, so the search does not descend.
const SHARED_DIRECTORIES: [&str; 7] =
    ["/etc", "/home", "/opt", "/run", "/tmp", "/usr/local", "/var/tmp"];

#[derive(Default)]
pub(super) struct Found {
    /// In the settings, and in the files that they name.
    pub named: Vec<Validity>,
    pub nearby: Vec<Validity>,
    searched_directories: BTreeSet<(PathBuf, bool)>,
}

impl Found {
    /// For code that is compiled into this executable, and may read the files of its project.
    pub(crate) fn add_this_process(&mut self) {
        self.named.extend(std::env::current_exe().iter().flat_map(|it| in_file(it)));
        std::env::current_dir().iter().for_each(|directory| self.add_project(directory));
    }

    /// For a node or a client with these `settings`.
    pub(crate) fn add_program(&mut self, settings: &Params) {
        let mut settings = settings.clone();
        if let Some(names) = settings.get_mut("pass_env") {
            let values = names.split_whitespace().filter_map(|name| std::env::var(name).ok());
            *names = values.collect::<Vec<_>>().join("\n");
        }
        let text = |key| settings.get(key).map_or("", String::as_str);
        let Ok(directory) = Path::new(".").join(text("project")).canonicalize() else { return };
        self.named.extend(settings.values().flat_map(|it| certificates::find(it.as_bytes())));
        for text in ["files", "templates", "volumes"].map(text) {
            let words = shlex::split(text).unwrap_or_default();
            let sources = words.iter().filter_map(|word| Some(word.rsplit_once(":/")?.0));
            sources.for_each(|source| self.add_mount(&directory.join(source)));
        }
        for whole in ["files", "templates"].map(text).into_iter().filter(|it| !it.is_empty()) {
            self.add_mount(&directory.join(whole.trim_matches(['\'', '"'])));
        }
        let mut words = settings
            .iter()
            .filter(|(key, _)| !["files", "templates", "volumes"].contains(&key.as_str()))
            .flat_map(|(_, value)| words_of(value))
            .collect::<Vec<_>>();
        if !text("image").is_empty() {
            for reference in ["image", "previous_image"].map(text) {
                self.nearby.extend(support().certificates_in_image(reference, &directory, &words));
            }
            return;
        }
        if text("run").is_empty() {
            return;
        }
        words.sort();
        words.dedup();
        let files = words.iter().filter_map(|word| directory.join(word).canonicalize().ok());
        let checkout = checkout_of(&directory);
        let mut directories = BTreeSet::new();
        for file in files.filter(|it| it.is_file()) {
            let is_own = file.starts_with(checkout) && !is_shared(checkout) || !is_installed(&file);
            if is_own || !is_elf(&file) {
                self.add_named_file(&file);
            }
            // What is beside a compiler's output depends on what else was built.
            let is_built = is_elf(&file) && file.ancestors().any(is_build_directory);
            directories.extend(file.parent().filter(|_| is_own && !is_built).map(PathBuf::from));
        }
        // A scenario that names files only elsewhere may be run from any directory.
        let is_inside = |it: &PathBuf| it.starts_with(checkout) && !is_shared(checkout);
        if !text("project").is_empty()
            || directories.is_empty()
            || directories.iter().any(is_inside)
        {
            directories.insert(directory.clone());
        }
        directories.iter().for_each(|directory| self.add_project(directory));
    }

    fn add_mount(&mut self, source: &Path) {
        if source.is_dir() {
            self.add_directory(source, true);
        } else {
            self.named.extend(in_file(source));
        }
    }

    /// A configuration file may name certificates anywhere.
    fn add_named_file(&mut self, file: &Path) {
        self.named.extend(in_file(file));
        let is_small = file.metadata().is_ok_and(|it| it.len() <= FILE_BYTES_MAX);
        let text = is_small.then(|| fs::read_to_string(file).ok()).flatten().unwrap_or_default();
        let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
        let paths = lines.filter(|line| has_hint(line)).flat_map(words_of);
        // The machine's bundle of authorities changes with its packages.
        let paths = paths.filter(|it| has_hint(it) && !it.contains("ca-certificates"));
        let directory = file.parent().unwrap_or(file);
        self.nearby.extend(paths.flat_map(|path| in_small_file(&directory.join(path))));
    }

    fn add_project(&mut self, directory: &Path) {
        self.add_directory(directory, !is_shared(directory));
        self.add_directory(checkout_of(directory), false);
    }

    /// With `reads_top`, the paths of the files directly in `root` need no hint.
    fn add_directory(&mut self, root: &Path, reads_top: bool) {
        if !self.searched_directories.insert((root.into(), reads_top)) {
            return;
        }
        let mut directories = VecDeque::from([PathBuf::new()]);
        let mut entry_count = 0;
        while let Some(directory) =
            directories.pop_front().filter(|_| entry_count < ENTRY_COUNT_MAX)
        {
            let (path, is_top) = (root.join(&directory), directory.as_os_str().is_empty());
            if !is_top && (holds_dependencies(&path) || path.join("results.jsonl").exists()) {
                continue;
            }
            let entries = fs::read_dir(&path).into_iter().flatten().flatten();
            let entries: BTreeMap<_, _> = entries
                .filter_map(|it| Some((it.file_name().into_string().ok()?, it.file_type().ok()?)))
                .collect();
            entry_count += entries.len();
            let is_likely = is_top && reads_top || has_hint(&directory.to_string_lossy());
            for (name, kind) in entries {
                if !kind.is_dir() && (is_likely || has_hint(&name)) {
                    self.nearby.extend(in_small_file(&path.join(name)));
                } else if kind.is_dir() && !FOREIGN_NAMES.contains(&&*name) && !is_shared(root) {
                    directories.push_back(directory.join(name));
                }
            }
        }
    }
}

/// What may be paths in a command, a script or a configuration file.
pub fn words_of(text: &str) -> Vec<String> {
    let quoted = shlex::split(text).unwrap_or_default();
    let values = quoted.iter().filter_map(|word| word.rsplit('=').next());
    let bare = text.split(|it: char| it.is_whitespace() || "'\"=,:;()".contains(it));
    values.chain(bare).filter(|word| !word.is_empty()).map(String::from).collect()
}

pub fn has_hint(path: &str) -> bool {
    let path = path.to_ascii_lowercase();
    PATH_HINTS.iter().any(|hint| path.contains(hint)) || path.ends_with(".pfx")
}

/// The working tree that contains `directory`, or else that itself.
pub(crate) fn checkout_of(directory: &Path) -> &Path {
    checkout_containing(directory).filter(|it| !is_shared(it)).unwrap_or(directory)
}

fn is_shared(directory: &Path) -> bool {
    let mut all = SHARED_DIRECTORIES.iter().map(PathBuf::from).chain(std::env::home_dir());
    all.any(|shared| shared.starts_with(directory))
}

fn is_installed(file: &Path) -> bool {
    SYSTEM_DIRECTORIES.iter().any(|directory| file.starts_with(directory))
        || file.parent().is_some_and(|it| it.ends_with("bin") || it.ends_with("sbin"))
}

fn is_elf(path: &Path) -> bool {
    File::open(path).is_ok_and(|file| object::FileKind::parse(&ReadCache::new(file)).is_ok())
}

pub fn in_small_file(path: &Path) -> Vec<Validity> {
    if path.metadata().is_ok_and(|it| it.len() <= FILE_BYTES_MAX) { in_file(path) } else { vec![] }
}

/// Of an executable it reads only the constants, because a test's debug information is much larger.
pub fn in_file(path: &Path) -> Vec<Validity> {
    let Some(metadata) = path.metadata().ok().filter(|it| it.is_file() && it.len() > 0) else {
        return Vec::new();
    };
    let version = (metadata.len(), metadata.ctime(), metadata.ctime_nsec());
    cached(format!("{} {version:?}", path.display()), || {
        let contents = ReadCache::new(File::open(path).ok()?);
        let Ok(executable) = object::File::parse(&contents) else {
            return (metadata.len() <= FILE_BYTES_MAX)
                .then(|| certificates::find(&fs::read(path).unwrap_or_default()));
        };
        // Such as `.rodata`, `.data` and Go's `.noptrdata`.
        let sections =
            executable.sections().filter(|it| it.name().is_ok_and(|name| name.contains("data")));
        Some(sections.filter_map(|it| it.data().ok()).flat_map(certificates::find).collect())
    })
}

/// A command loads its scenario many times. `key` must change with what `find` reads.
pub fn cached(key: String, find: impl FnOnce() -> Option<Vec<Validity>>) -> Vec<Validity> {
    static CACHE: Mutex<BTreeMap<String, Vec<Validity>>> = Mutex::new(BTreeMap::new());
    if let Some(found) = CACHE.lock().get(&key) {
        return found.clone();
    }
    let found = find().unwrap_or_default();
    CACHE.lock().insert(key, found.clone());
    found
}
