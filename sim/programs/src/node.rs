//! The `program` node, which runs the scenario's command on each host of the cluster. Each boot
//! restarts the command on the disk left by the previous boot.
//!
//! Not supported: more than one command per host. Use a shell to start several programs.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use host::settings::Text;
use host::{Host, Members};

use crate::bell::lock;
use crate::machine::{Exit, supervise};
use crate::{OutputLine, Program, ProgramEvent, command};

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
        /// What an fsync of a file guarantees about directory entries: the same as ext4, or only
        /// what POSIX requires.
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
}

impl Config {
    /// Checks that each command can run, that the sources in `files` exist, and that `folder` is
    /// absolute.
    pub fn validate(config: &Config) -> Result<(), String> {
        // Settings are checked one at a time too, when there is no command yet.
        for line in [&config.run.0, &config.others.0].into_iter().filter(|line| !line.is_empty()) {
            command::check(line)?;
        }
        file_mappings(&config.files.0)?;
        if config.folder.0.starts_with('/') {
            Ok(())
        } else {
            Err("`folder` must be an absolute path, starting with `/`".into())
        }
    }
}

/// Runs the command until it exits. A non-zero exit code is an error, unless the host was shutting
/// down.
pub async fn node(host: Host, config: Config, members: Members) -> io::Result<()> {
    let last_line = Arc::new(Mutex::new(String::new()));
    let remembered = last_line.clone();
    let listener = Arc::new(move |line: OutputLine<'_>| {
        if !line.text.is_empty() {
            *lock(&remembered) = line.text.chars().take(QUOTED_CHARS_MAX).collect();
        }
        false
    });
    let exit = match program(&host, &config, &members) {
        Ok(program) => supervise(host.clone(), program, Some(listener)).await,
        Err(error) => Err(error),
    };
    let exit = exit.inspect_err(|why| host.emit(ProgramEvent::Stuck { why: why.to_string() }))?;
    if is_clean(&exit) {
        return Ok(());
    }
    host.emit(ProgramEvent::Ended { code: exit.code });
    let last_line = lock(&last_line);
    let quote = if last_line.is_empty() { String::new() } else { format!(": {last_line}") };
    Err(io::Error::other(format!("the program exited with {}{quote}", exit.code)))
}

/// How much of a program's last line an error quotes.
const QUOTED_CHARS_MAX: usize = 300;

/// Whether an exit is no failure. After SIGTERM any exit code is fine (lighttpd exits with 1), and so is the
/// SIGKILL that follows it; a crash during the shutdown is still a crash.
fn is_clean(exit: &Exit) -> bool {
    let obeyed = matches!(exit.signal, None | Some(libc::SIGTERM | libc::SIGKILL));
    exit.code == 0 || (exit.terminated && obeyed)
}

/// What runs on this host.
fn program(host: &Host, config: &Config, members: &Members) -> io::Result<Program> {
    let line = match members.me {
        1 => &config.run.0,
        _ if config.others.0.is_empty() => &config.run.0,
        _ => &config.others.0,
    };
    let mut program = Program::new(line, host.name(), members).map_err(io::Error::other)?;
    program.journal = config.journal;
    program.cores = config.processors;
    program.folder.clone_from(&config.folder.0);
    for variable in shlex::split(&config.env.0).unwrap_or_default() {
        // getenv returns the first match, so a default of the same name has to go.
        let name = variable.split('=').next();
        program.env.retain(|default| default.split('=').next() != name);
        program.env.push(variable);
    }
    for (source, destination) in file_mappings(&config.files.0).map_err(io::Error::other)? {
        if source.is_dir() {
            collect(&source, destination.trim_end_matches('/'), &mut program.files)?;
        } else {
            program.files.insert(destination, std::fs::read(&source)?);
        }
    }
    Ok(program)
}

/// The setting `files` as pairs of a path on this machine and a path on the simulated disk.
fn file_mappings(files: &str) -> Result<Vec<(PathBuf, String)>, String> {
    if Path::new(files).is_dir() {
        return Ok(vec![(files.into(), "/".to_string())]);
    }
    let mapping = |word: String| {
        let Some((source, destination)) = word.rsplit_once(":/") else {
            return Err(format!("files: `{word}` is neither a directory nor SOURCE:/DESTINATION"));
        };
        if !Path::new(source).exists() {
            return Err(format!("files: `{source}` does not exist"));
        }
        Ok((source.into(), format!("/{destination}")))
    };
    let words = shlex::split(files).ok_or("files: unclosed quotation mark")?;
    words.into_iter().map(mapping).collect()
}

/// The files below a folder, by their paths from there.
fn collect(folder: &Path, below: &str, files: &mut BTreeMap<String, Vec<u8>>) -> io::Result<()> {
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        let path = entry.path();
        let name = format!("{below}/{}", entry.file_name().to_string_lossy());
        if path.is_dir() {
            collect(&path, &name, files)?;
        } else {
            files.insert(name, std::fs::read(&path)?);
        }
    }
    Ok(())
}
