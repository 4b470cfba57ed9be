//! Writes simulated files to a real directory. Holes, hard links, permissions and modification times
//! are kept. Sockets and env files are omitted.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{FileExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use filesystem::crash::Probe;
use filesystem::{FileType, Inode, Tree};
use program_inputs::files::input_mounts;
use runner::error::Error;
use runner::external_programs::program_hosts;
use runner::session::Session;
use rustix::fs::{CWD, Mode, mkfifoat};
use seed::outcome::Outcome;
use seed::run::{Hooks, Options, run_seed};
use seed::scenario::Scenario;

/// Fails unless `directory` is empty or does not exist, so that an export overwrites nothing.
pub fn check_unused(directory: &Path) -> Result<(), Error> {
    match fs::read_dir(directory).map(|mut entries| entries.next().is_some()) {
        Ok(true) => Err(Error::usage(format!("--export: {} is not empty", directory.display()))),
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Error::io(directory, &error)),
        _ => Ok(()),
    }
}

/// Writes what is below `top` in `tree` to `directory`, except for the files at `omitted`. `to_real`
/// translates the targets of links.
pub(super) fn write_tree(
    tree: &Tree,
    top: &Path,
    omitted: &[PathBuf],
    directory: &Path,
    to_real: &dyn Fn(&Path) -> PathBuf,
) -> Result<(), Error> {
    fs::create_dir_all(directory).map_err(|error| Error::io(directory, &error))?;
    let mut first_paths = BTreeMap::new();
    for (path, number) in tree.walk() {
        if (omitted.contains(&path) || is_env_file(&path)) && !tree[number].is_directory() {
            continue;
        }
        let Some(inside) = path.strip_prefix(top).ok().filter(|it| !it.as_os_str().is_empty())
        else {
            continue;
        };
        let path = directory.join(inside);
        let written = match first_paths.get(&number) {
            Some(first) => fs::hard_link(first, &path),
            None => write_inode(&tree[number], &path, to_real),
        };
        written.map_err(|error| Error::io(&path, &error))?;
        if tree[number].file_type() != FileType::Socket {
            first_paths.entry(number).or_insert(path);
        }
    }
    Ok(())
}

/// The copy of a project has its `.env`, `.env.local` or `api.env`.
fn is_env_file(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name.ends_with(".env") || name.starts_with(".env.")
}

fn write_inode(inode: &Inode, path: &Path, to_real: &dyn Fn(&Path) -> PathBuf) -> io::Result<()> {
    // No set-user-id file is created on the real machine.
    let permissions = inode.attributes.permissions & 0o777;
    if let Some(contents) = inode.contents() {
        let file = File::create_new(path)?;
        file.set_len(contents.size())?;
        contents
            .extents(0..contents.size())
            .try_for_each(|(at, data)| file.write_all_at(&data, at))?;
        let modified = inode.attributes.modified;
        file.set_modified(
            SystemTime::UNIX_EPOCH + Duration::new(modified.seconds.max(0) as u64, modified.nanos),
        )?;
        return file.set_permissions(Permissions::from_mode(permissions));
    }
    match inode.file_type() {
        FileType::Directory => {
            fs::create_dir(path)?;
            fs::set_permissions(path, Permissions::from_mode(permissions | 0o700))
        }
        FileType::Symlink => {
            symlink(to_real(inode.link_target().unwrap_or_default().as_ref()), path)
        }
        FileType::Fifo => Ok(mkfifoat(CWD, path, Mode::from_raw_mode(permissions))?),
        FileType::Regular | FileType::Socket => Ok(()),
    }
}

/// The files of all hosts at the instant at which a run took its snapshot.
pub struct ClusterFiles {
    probe: Arc<Probe>,
    /// By host: the paths of its secrets, configs and read-only mounts.
    inputs: BTreeMap<String, Vec<PathBuf>>,
}

impl ClusterFiles {
    /// Runs a seed whose options have `look_at`.
    pub fn run(
        session: &Session,
        scenario: &Arc<Scenario>,
        options: &Options,
    ) -> Result<(Outcome, ClusterFiles), Error> {
        let probe = Arc::<Probe>::default();
        let run =
            run_seed(scenario, session.registry, options, Hooks::default().attach(probe.clone()))?;
        let hosts = program_hosts(scenario).into_iter();
        let inputs = hosts.map(|host| (host.clone(), input_mounts(scenario, &host))).collect();
        Ok((run, ClusterFiles { probe, inputs }))
    }

    /// Writes the disk of `host` to `directory/HOST`, unless it has no files. With `durable_only`, it
    /// has only what every power loss would leave. Returns whether anything was written.
    pub fn export(&self, host: &str, durable_only: bool, directory: &Path) -> Result<bool, Error> {
        let observed = self.probe.observed();
        let Some(files) = observed.host_files.get(host) else { return Ok(false) };
        let cached = files.cached.borrow();
        if cached.tree().walk().next().is_none() {
            return Ok(false);
        }
        let tree = if durable_only { &files.durable } else { cached.tree() };
        let mut omitted = self.inputs.get(host).cloned().unwrap_or_default();
        // A disk that containers share has the root of each under its name.
        for (other, targets) in &self.inputs {
            omitted.extend(targets.iter().map(|it| format!("/{other}{}", it.display()).into()));
        }
        write_tree(tree, Path::new("/"), &omitted, &directory.join(host), &Path::to_path_buf)
            .map(|()| true)
    }
}
