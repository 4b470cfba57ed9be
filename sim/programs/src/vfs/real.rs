//! The read-only view of the real machine, which supplies programs, libraries and the project.
//!
//! Directories in which programs keep state are hidden, so files left on the real machine cannot
//! affect a run. Metadata that differs between two checkouts or installations is replaced. Only
//! installed Python files keep their modification times, because their compiled copies are checked
//! against them.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};
use std::rc::Rc;

use events::FileAccess;
use filesystem::Timestamp;

use super::indexes;
use super::overlay::LowerFile;
use super::path::Purpose;
use crate::files_read;
use crate::launch::files::portable_permissions;
use crate::launch::search_path::{USER_COMMANDS, find_user_command, installation_of};
use crate::launch::{PROJECT_MOUNT, Project};

/// Where the real machine is hidden, apart from the directories that a command needs.
const HIDDEN: &[&str] =
    &["/data", "/dev", "/home", "/proc", "/root", "/run", "/sys", "/tmp", "/var"];
/// Where not even a symbolic link in the project can lead.
const ALWAYS_HIDDEN: &[&str] = &["/dev", "/proc", "/run", "/sys"];
/// The modification time of real files: 2025-01-01T00:00:00Z, a year before the default date.
pub const PROJECT_MTIME: Timestamp = Timestamp { seconds: 1_735_689_600, nanos: 0 };

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RealKind {
    File,
    Directory,
    /// The target, as programs see it.
    Link(String),
}

/// A file, directory or symbolic link of the real machine. Devices, pipes and sockets are hidden.
pub struct RealFile {
    /// The path that programs see.
    pub path: String,
    pub real_path: PathBuf,
    pub kind: RealKind,
    pub permissions: u32,
    pub size: u64,
    pub mtime: Timestamp,
    /// Set for a file of an image or of its bind mounts.
    pub lower: Option<LowerFile>,
}

impl RealFile {
    /// Opens the file for reading, and records that the run depends on it.
    pub fn open(&self) -> std::io::Result<std::fs::File> {
        if self.lower.as_ref().map_or(!indexes::is_index(&self.path), |it| it.is_bind_mounted) {
            files_read::record(&self.real_path, FileAccess::Read);
        }
        std::fs::File::open(&self.real_path)
    }

    pub fn is_executable_file(&self) -> bool {
        self.kind == RealKind::File && self.permissions & 0o111 != 0
    }
}

/// The inode number of a real file: a hash of its path. It is positive as a signed number too.
pub fn inode_number(path: &str) -> u64 {
    xxhash_rust::xxh3::xxh3_64(path.as_bytes()) >> 16
}

pub struct RealFiles {
    pub project: Project,
    /// The real directories that are visible although they are below a hidden one.
    shown: RefCell<Vec<String>>,
    cache: RefCell<BTreeMap<String, CachedLookup>>,
}

struct CachedLookup {
    file: Option<Rc<RealFile>>,
    /// Whether [`files_read`] has the lookup.
    is_recorded: bool,
}

impl RealFiles {
    pub fn new(project: Project, mut shown: Vec<String>) -> RealFiles {
        shown.extend(project.root().map(String::from));
        RealFiles { project, shown: RefCell::new(shown), cache: RefCell::default() }
    }

    /// Looks up a resolved path, without following a link at its end.
    pub(super) fn lookup(&self, path: &str, purpose: Purpose) -> Option<Rc<RealFile>> {
        if let Some(index) = indexes::lookup(path) {
            return Some(Rc::new(index));
        }
        if let Some(cached) = self.cache.borrow_mut().get_mut(path) {
            self.record_lookup(path, purpose, cached);
            return cached.file.clone();
        }
        let file = match user_command_name(path) {
            Some(name) => self.user_command(path, name),
            None if self.project.root() == Some(path) && path != PROJECT_MOUNT => {
                Some(link(path, PROJECT_MOUNT.into()))
            }
            None if self.is_visible(path) => self.read_metadata(path),
            // This is not cached, because a link may make the path visible later.
            None => {
                let file = self.lookup_on_the_way_to_shown(path)?;
                if purpose == Purpose::Resolution && matches!(file.kind, RealKind::Link(_)) {
                    files_read::record(path.as_ref(), FileAccess::Lookup);
                }
                return Some(file);
            }
        };
        let file = file.map(Rc::new);
        let mut cached = CachedLookup { file: file.clone(), is_recorded: false };
        self.record_lookup(path, purpose, &mut cached);
        self.cache.borrow_mut().insert(path.to_string(), cached);
        file
    }

    fn record_lookup(&self, path: &str, purpose: Purpose, lookup: &mut CachedLookup) {
        if purpose == Purpose::Listing || std::mem::replace(&mut lookup.is_recorded, true) {
            return;
        }
        match user_command_name(path) {
            Some(name) if name.contains('/') => {}
            Some(name) => {
                files_read::record(&self.project.directory.join(name), FileAccess::Command);
            }
            None => files_read::record_lookup(&self.project.to_real(path), lookup.file.is_some()),
        }
    }

    fn is_shown(&self, path: &str) -> bool {
        self.shown.borrow().iter().any(|shown| is_at_or_below(path, shown))
    }

    fn is_visible(&self, path: &str) -> bool {
        !self.is_project_bytecode(path)
            && (!HIDDEN.iter().any(|hidden| is_at_or_below(path, hidden)) || self.is_shown(path))
    }

    /// Finds a hidden directory or link through which a visible directory is reached.
    fn lookup_on_the_way_to_shown(&self, path: &str) -> Option<Rc<RealFile>> {
        let is_always_hidden = ALWAYS_HIDDEN.iter().any(|hidden| is_at_or_below(path, hidden));
        if self.is_project_bytecode(path) || is_always_hidden && !self.leads_to_shown(path) {
            return None;
        }
        let canonical = Path::new(path).canonicalize().ok()?;
        let canonical = canonical.to_str()?;
        let is_on_the_way = self.leads_to_shown(canonical) || self.is_shown(canonical);
        is_on_the_way.then(|| self.read_metadata(path).map(Rc::new))?
    }

    fn leads_to_shown(&self, path: &str) -> bool {
        self.shown.borrow().iter().any(|shown| is_at_or_below(shown, path))
    }

    /// Whether a path belongs to the project's sources, and not to something installed in it.
    fn is_project_source(&self, path: &str) -> bool {
        self.project.strip_mount(path).is_some_and(|rest| !rest.contains("/lib/python3"))
    }

    /// Whether a path is a `__pycache__` of the project. A fresh checkout has none, so they are
    /// hidden and cannot be created.
    pub fn is_project_bytecode(&self, path: &str) -> bool {
        self.is_project_source(path) && path.split('/').any(|name| name == "__pycache__")
    }

    fn user_command(&self, path: &str, name: &str) -> Option<RealFile> {
        let target =
            find_user_command(name, &self.project.directory).filter(|_| !name.contains('/'))?;
        self.show_link_target(&target);
        Some(link(path, self.project.to_simulated(target.to_str()?)))
    }

    fn read_metadata(&self, path: &str) -> Option<RealFile> {
        let real_path = self.project.to_real(path);
        let metadata = real_path.symlink_metadata().ok()?;
        let is_source = self.is_project_source(path);
        let mtime = if is_source || !path.ends_with(".py") {
            PROJECT_MTIME
        } else {
            Timestamp { seconds: metadata.mtime(), nanos: 0 }
        };
        if metadata.is_symlink() {
            let target = std::fs::read_link(&real_path).ok()?;
            // A command such as `/usr/local/bin/node` may lead into a home directory.
            let is_command = real_path.parent().is_some_and(|parent| parent.ends_with("bin"));
            if is_command || self.is_shown(real_path.to_str()?) {
                self.show_link_target(&real_path.with_file_name(&target));
            }
            return Some(RealFile {
                mtime,
                ..link(path, self.project.to_simulated(target.to_str()?))
            });
        }
        let (kind, size) = match metadata.file_type() {
            kind if kind.is_file() => (RealKind::File, metadata.len()),
            kind if kind.is_dir() => (RealKind::Directory, 4096),
            _ => return None,
        };
        // Permissions depend on the umask of the checkout or the installer.
        let permissions = match metadata.mode() & 0o7777 {
            permissions if !is_source => portable_permissions(permissions),
            permissions if permissions & 0o100 != 0 => 0o755,
            _ => 0o644,
        };
        Some(RealFile {
            path: path.to_string(),
            real_path,
            kind,
            permissions,
            size,
            mtime,
            lower: None,
        })
    }

    /// Makes the target of a link of the user visible, such as the interpreter of a virtualenv.
    pub fn show_link_target(&self, target: &Path) {
        let target = normalise(target);
        let is_program =
            target.parent().is_some_and(|parent| parent.ends_with("bin")) && target.is_file();
        let needed = if is_program { installation_of(&target).unwrap_or(&target) } else { &target };
        let needed = [Some(needed.to_path_buf()), needed.canonicalize().ok()];
        for path in needed.iter().flatten().filter_map(|path| path.to_str()) {
            let is_allowed = !ALWAYS_HIDDEN.iter().any(|hidden| is_at_or_below(path, hidden))
                && !HIDDEN.iter().any(|hidden| is_at_or_below(hidden, path));
            if is_allowed && !self.is_shown(path) {
                self.shown.borrow_mut().push(path.to_string());
            }
        }
    }

    /// The names in a real directory. Some may be hidden.
    pub fn list(&self, path: &str) -> Vec<String> {
        let real_path = self.project.to_real(path);
        let entries = std::fs::read_dir(&real_path).ok();
        match entries {
            _ if !self.is_visible(path) => {}
            Some(_) => files_read::record(&real_path, FileAccess::List),
            // The directory is on the host's disk only.
            None => files_read::record_lookup(&real_path, false),
        }
        let entries = entries.into_iter().flatten().flatten();
        let mount =
            (path == "/" && self.project.root().is_some()).then(|| PROJECT_MOUNT[1..].to_string());
        entries.filter_map(|entry| entry.file_name().into_string().ok()).chain(mount).collect()
    }

    /// The real working directory of every process, to which [`RealFiles::exec_path`] is relative.
    pub fn exec_directory(&self) -> &Path {
        Path::new(self.project.root().unwrap_or("/"))
    }

    /// A real path of the file at `path`, at least `len` bytes long. Its length does not depend on
    /// where the project is checked out.
    pub fn exec_path(&self, path: &str, len: usize) -> Vec<u8> {
        let (start, rest) = self.project.strip_mount(path).map_or(("", path), |rest| (".", rest));
        let padding = "/".repeat(len.saturating_sub(start.len() + rest.len()));
        format!("{start}{padding}{rest}").into_bytes()
    }

    /// The path by which a script that was executed as `path` knows itself. Scripts look for files
    /// beside themselves, so one of the user's commands gets its own path.
    pub fn script_path(&self, path: &str) -> String {
        let command = user_command_name(path).and_then(|_| self.lookup(path, Purpose::Resolution));
        match command.as_ref().map(|command| &command.kind) {
            Some(RealKind::Link(target)) => target.clone(),
            _ => path.to_string(),
        }
    }
}

fn user_command_name(path: &str) -> Option<&str> {
    path.strip_prefix(USER_COMMANDS)?.strip_prefix('/')
}

pub(super) fn is_at_or_below(path: &str, directory: &str) -> bool {
    path.strip_prefix(directory)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('/') || directory == "/")
}

fn link(path: &str, target: String) -> RealFile {
    RealFile {
        path: path.to_string(),
        real_path: path.into(),
        size: target.len() as u64,
        kind: RealKind::Link(target),
        permissions: 0o777,
        mtime: PROJECT_MTIME,
        lower: None,
    }
}

/// Removes `.` and `..` from an absolute path, without looking at the file system.
fn normalise(path: &Path) -> PathBuf {
    let mut normalised = PathBuf::new();
    for component in path.components() {
        if component == Component::ParentDir {
            normalised.pop();
        } else {
            normalised.push(component);
        }
    }
    normalised
}
