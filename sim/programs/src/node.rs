//! The `program` node, which runs the scenario's command on each host of the cluster. Each boot
//! restarts the command on the disk left by the previous boot.
//!
//! Not supported: more than one command per host. Use a shell to start several programs.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use filesystem::CrashModel;
use host::settings::Text;
use host::{Host, Members};

use crate::abi::{Signal, WaitStatus};
use crate::boot::{Exit, supervise};
use crate::{Launch, OutputLine, ProgramEvent, ProjectSettings};

/// How much of a program's last line an error quotes.
const QUOTED_CHARS_MAX: usize = 300;

host::settings! {
    /// What an fsync of a file guarantees about directory entries.
    pub enum Journal {
        /// As in ext4: an fsync commits the whole journal.
        Ext4 = "ext4",
        /// Only what POSIX guarantees.
        Posix = "posix",
    }

    /// The program that runs on each host.
    pub struct Config {
        /// The command to run. `{id}` is the host's number, `{host}` its name, `{peers}` the other
        /// hosts' names.
        run: Text = "";
        /// The command for every host except the first. If empty, all hosts use `run`.
        others: Text = "";
        /// `posix` is the same as `crash_model = "posix"`.
        journal: Journal = "ext4";
        /// The number of CPUs that the program sees.
        processors: u64 = "2", "1..64";
        /// The program's initial working directory, on the simulated disk.
        folder: Text = "/data";
        /// The initial files on each host's disk. Either a local directory, which is copied to the
        /// root (`DIR/etc/x.conf` becomes `/etc/x.conf`), or space-separated `SOURCE:/DESTINATION`
        /// pairs.
        files: Text = "";
        /// The program's environment variables, as space-separated `NAME=value` pairs.
        env: Text = "";
    }

    /// The file system on each host's disk.
    #[non_exhaustive]
    pub struct FileSystemSettings {
        /// What a power loss can do to unsynced operations: what ext4 or Btrfs allows, or anything
        /// that POSIX does.
        crash_model: CrashModel = "ext4";
    }
}

/// All keys of the node's `[cluster.config]`.
pub type NodeSettings = (Config, (ProjectSettings, FileSystemSettings));

impl Config {
    /// Checks that each command can run, that the sources in `files` exist, and that `folder` is
    /// absolute.
    pub fn validate(config: &Config) -> Result<(), String> {
        validate_node_settings(&(config.clone(), Default::default()))
    }
}

/// Like [`Config::validate`], for a command from a given project.
pub fn validate_node_settings((config, (project, files)): &NodeSettings) -> Result<(), String> {
    if config.journal == Journal::Posix && files.crash_model == CrashModel::Btrfs {
        return Err("`journal = \"posix\"` contradicts `crash_model`; remove `journal`".into());
    }
    project.validate(&config.run.0)?;
    project.validate(&config.others.0)?;
    if !config.run.0.is_empty() {
        file_mappings(&config.files.0, &project.directory()?)?;
    }
    if config.folder.0.starts_with('/') {
        Ok(())
    } else {
        Err("`folder` must be an absolute path, starting with `/`".into())
    }
}

/// Runs the command until it exits. A non-zero exit code is an error, unless the host was shutting
/// down.
pub async fn node(host: Host, config: Config, members: Members) -> io::Result<()> {
    node_in_project(host, (config, Default::default()), members).await
}

/// Like [`node`], for a command from a given project.
pub async fn node_in_project(
    host: Host,
    settings: NodeSettings,
    members: Members,
) -> io::Result<()> {
    // A listener must be thread-safe.
    let last_line = Arc::new(Mutex::new(String::new()));
    let remembered = last_line.clone();
    let listener = Arc::new(move |line: OutputLine<'_>| {
        if !line.text.is_empty() {
            *remembered.lock().unwrap_or_else(PoisonError::into_inner) =
                line.text.chars().take(QUOTED_CHARS_MAX).collect();
        }
        false
    });
    let exit = match prepare_launch(&host, &settings, &members) {
        Ok(launch) => supervise(host.clone(), launch, Some(listener)).await,
        Err(error) => Err(error),
    };
    let exit = exit.inspect_err(|why| host.emit(ProgramEvent::Stuck { why: why.to_string() }))?;
    if is_clean(&exit) {
        return Ok(());
    }
    let code = exit.status.shell_code();
    host.emit(ProgramEvent::Ended { code });
    let last_line = last_line.lock().unwrap_or_else(PoisonError::into_inner);
    let quote = if last_line.is_empty() { String::new() } else { format!(": {last_line}") };
    // The code and the signal are one word, so the signal does not change the kind of failure.
    let status = match exit.status {
        WaitStatus::Killed(signal) => format!("{code}/{signal}"),
        _ => code.to_string(),
    };
    Err(io::Error::other(format!("the program exited with {status}{quote}")))
}

/// Whether an exit is not a failure. After SIGTERM any exit code is accepted (lighttpd exits with
/// 1), and so is the SIGKILL that follows it. A crash during the shutdown is still a crash.
fn is_clean(exit: &Exit) -> bool {
    match exit.status {
        WaitStatus::Exited(0) => true,
        WaitStatus::Exited(_) | WaitStatus::Killed(Signal::SIGTERM | Signal::SIGKILL) => {
            exit.was_asked_to_stop
        }
        _ => false,
    }
}

fn prepare_launch(
    host: &Host,
    (config, (project, files)): &NodeSettings,
    members: &Members,
) -> io::Result<Launch> {
    let line = if members.me == 1 || config.others.0.is_empty() {
        &config.run.0
    } else {
        &config.others.0
    };
    let mut launch = Launch::new(line, host.name(), members, project).map_err(io::Error::other)?;
    launch.crash_model = files.crash_model;
    for variable in shlex::split(&config.env.0).unwrap_or_default() {
        launch.set_variable(&variable);
    }
    let program = &mut launch.program;
    program.journal = config.journal;
    program.cores = config.processors;
    program.folder.clone_from(&config.folder.0);
    let mappings =
        project.directory().and_then(|directory| file_mappings(&config.files.0, &directory));
    for (source, destination) in mappings.map_err(io::Error::other)? {
        read_files(&source, destination.trim_end_matches('/'), &mut program.files)?;
    }
    Ok(launch)
}

/// The setting `files`, as pairs of a path on the real machine and a path on the simulated disk.
fn file_mappings(files: &str, directory: &Path) -> Result<Vec<(PathBuf, String)>, String> {
    if !files.is_empty() && directory.join(files).is_dir() {
        return Ok(vec![(directory.join(files), "/".to_string())]);
    }
    let mapping = |word: String| {
        let Some((source, destination)) = word.rsplit_once(":/") else {
            return Err(format!("files: `{word}` is neither a directory nor SOURCE:/DESTINATION"));
        };
        if !directory.join(source).exists() {
            return Err(format!("files: `{source}` does not exist"));
        }
        Ok((directory.join(source), format!("/{destination}")))
    };
    let words = shlex::split(files).ok_or("files: unclosed quotation mark")?;
    words.into_iter().map(mapping).collect()
}

/// Adds the file `source`, or all files below it, to `files` at `destination`.
fn read_files(
    source: &Path,
    destination: &str,
    files: &mut BTreeMap<String, Vec<u8>>,
) -> io::Result<()> {
    if !source.is_dir() {
        files.insert(destination.to_string(), std::fs::read(source)?);
        return Ok(());
    }
    for entry in std::fs::read_dir(source)? {
        let entry = entry?;
        read_files(
            &entry.path(),
            &format!("{destination}/{}", entry.file_name().to_string_lossy()),
            files,
        )?;
    }
    Ok(())
}
