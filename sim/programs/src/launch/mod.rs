//! Turns a command line into what a host starts, so that it runs as it does in the user's shell.
//! This module reads the real machine: the user's `PATH`, the project and its files.

mod client;
mod command;
mod container;
mod copy;
pub(crate) mod files;
mod placeholders;
mod project;
pub mod search_path;
mod shebang;
mod users;
mod visibility;
mod volumes;

use std::env::VarError;
use std::io;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

pub use client::ClientSettings;
pub(crate) use command::find_executable;
pub use command::{find, find_in};
pub use container::{Container, ImageSettings, Instance};
use copy::Fidelity;
pub use copy::is_omitted;
use filesystem::device::SharedFileSystem;
use filesystem::{CrashModel, Inode, Timestamp, Tree};
use host::settings::Text;
use host::{Host, LinePattern, Members};
pub(crate) use placeholders::Placeholders;
pub use project::{PROJECT_MOUNT, Project};
pub use shebang::Shebang;
use util::{Invalid, invalid};
pub use volumes::{Volume, VolumeSource, escape_option};

use crate::boot::{Shutdown, StopCondition};
use crate::companions::Companions;
use crate::controller::Controller;
use crate::net::contacts::ServerContacts;
use crate::net::hosts::ExtraHosts;
use crate::{Journal, Program};

host::settings! {
    /// The user's project, from which a command's files come.
    pub struct ProjectSettings {
        /// The directory to which paths in the command are relative. If empty, the current
        /// directory.
        project: Text = "";
        /// Whether the program starts in a copy of that directory, and not in an empty one.
        copy_project: bool = "off";
        /// The directories in which the command's name is looked up, separated by colons. `$PATH`
        /// stands for your `PATH`, which is the default, and `*` for the highest version.
        path: Text = "";
        /// The command that installs the program. It is shown if the program is missing.
        install: Text = "";
    }
}

impl ProjectSettings {
    /// The directory to which relative paths refer.
    pub fn directory(&self) -> Result<PathBuf, Invalid> {
        match self.project.0.as_str() {
            "" => std::env::current_dir()
                .map_err(|error| invalid!("cannot determine the current directory: {error}")),
            path => Path::new(path)
                .canonicalize()
                .map_err(|error| invalid!("project `{path}`: {error}")),
        }
    }

    /// The executable of the command `line`, or an error if it cannot run in the simulator.
    pub fn find_executable(&self, line: &str) -> Result<PathBuf, Invalid> {
        command::find_with(line, self)
    }

    /// Like [`Self::find_executable`], and rejects a line that is meant for a shell.
    pub fn validate_without_shell(&self, line: &str) -> Result<(), Invalid> {
        reject_shell_operators(line)?;
        self.find_executable(line).map(drop)
    }

    /// The settings for a command that runs beside the main one. It may be anywhere on the `PATH`.
    pub fn for_other_commands(&self) -> ProjectSettings {
        let path =
            if self.path.0.is_empty() { String::new() } else { format!("{}:$PATH", self.path.0) };
        ProjectSettings { path: Text(path), install: Text::default(), ..self.clone() }
    }

    /// The relative paths of what `copy_project` copies or links.
    pub fn copied_paths(&self) -> Vec<String> {
        let directory = self.directory().ok().filter(|_| self.copy_project);
        let entries =
            directory.and_then(|directory| copy::list(&directory, Fidelity::Portable).ok());
        entries.into_iter().flatten().map(|(path, _)| path.display().to_string()).collect()
    }

    /// Checks that the command `line` can run, and that the directory can be copied if requested.
    /// An empty line is accepted, because settings are also checked one at a time.
    pub fn validate(&self, line: &str) -> Result<(), Invalid> {
        if line.is_empty() {
            return Ok(());
        }
        self.find_executable(line)?;
        if self.copy_project {
            copy::list(&self.directory()?, Fidelity::Portable)?;
        }
        Ok(())
    }
}

/// Fails if `line` is meant for a shell.
pub(crate) fn reject_shell_operators(line: &str) -> Result<(), Invalid> {
    let words = shlex::split(line).unwrap_or_default();
    let is_unquoted = |operator: &&str| {
        words.iter().any(|word| word == operator)
            && line.split_whitespace().any(|word| word == *operator)
    };
    if let Some(operator) =
        ["&&", "||", "|", "&", ";", "<", ">", ">>"].into_iter().find(is_unquoted)
    {
        return Err(invalid!(
            "no shell interprets the `{operator}` in `{line}`; write `sh -c '...'`"
        ));
    }
    Ok(())
}

/// This process's variable `name`, as `NAME=value`.
pub(crate) fn own_variable(name: &str) -> Result<String, Invalid> {
    match std::env::var(name) {
        Ok(value) => Ok(format!("{name}={value}")),
        Err(VarError::NotPresent) => Err(invalid!("set {name} in the environment")),
        // The error's own text has the value.
        Err(VarError::NotUnicode(_)) => Err(invalid!("the value of {name} is not UTF-8")),
    }
}

/// A program with its project.
#[derive(Clone)]
pub struct Launch {
    /// The program, with paths of the real machine.
    pub program: Program,
    pub(crate) project: Project,
    pub(crate) copies_project: bool,
    /// Applies unless `program.journal` asks for POSIX.
    pub crash_model: CrashModel,
    /// What a new disk contains, instead of the initial files.
    pub disk_image: Option<Tree>,
    /// The file system that is mounted instead of the host's disk.
    pub(crate) scratch_disk: Option<SharedFileSystem>,
    /// Whether the program sees the initial files, and none that earlier programs on its host left.
    pub(crate) has_fresh_files: bool,
    /// What is copied onto a new disk before `program.files`.
    pub(crate) file_mappings: Vec<files::FileMapping>,
    pub(crate) hostname: Option<String>,
    /// The host's addresses on the networks that give it one.
    pub(crate) static_addresses: Vec<Ipv4Addr>,
    pub(crate) extra_hosts: ExtraHosts,
    pub(crate) container: Option<Arc<Container>>,
    pub(crate) shutdown: Shutdown,
    /// If set, it is polled, and takes the place of the host's request to stop.
    pub(crate) stop_condition: Option<StopCondition>,
    pub(crate) keeps_stdin_open: bool,
    pub(crate) companions: Companions,
    pub(crate) ignored_assertions: LinePattern,
    pub(crate) contacts: Option<ServerContacts>,
    pub(crate) controller: Option<Arc<dyn Controller>>,
    /// Set when the program reads an id of its host that depends on the seed.
    pub(crate) has_read_identity: Arc<AtomicBool>,
}

impl Launch {
    /// Prepares the command `line` for the host `me`.
    pub fn new(
        line: &str,
        me: &str,
        members: &Members,
        settings: &ProjectSettings,
    ) -> Result<Launch, Invalid> {
        command::prepare(line, &Placeholders::without_scenario(me, members), settings)
    }

    /// Like [`Launch::new`], with the variables and groups of the host's scenario.
    pub fn on_host(
        line: &str,
        host: &Host,
        members: &Members,
        settings: &ProjectSettings,
    ) -> Result<Launch, Invalid> {
        command::prepare(line, &Placeholders::of_host(host, members), settings)
    }

    fn with_empty_disk(program: Program, project: Project) -> Launch {
        Launch {
            program,
            project,
            copies_project: false,
            crash_model: CrashModel::Ext4,
            disk_image: None,
            scratch_disk: None,
            has_fresh_files: false,
            file_mappings: Vec::new(),
            hostname: None,
            static_addresses: Vec::new(),
            extra_hosts: ExtraHosts::default(),
            container: None,
            shutdown: Shutdown::default(),
            stop_condition: None,
            keeps_stdin_open: false,
            companions: Companions::default(),
            ignored_assertions: LinePattern::default(),
            contacts: None,
            controller: None,
            has_read_identity: Arc::default(),
        }
    }

    /// Records in `contacts` how other hosts answer the program.
    pub fn record_contacts(&mut self, contacts: &ServerContacts) {
        self.contacts = Some(contacts.clone());
    }

    /// Lets `controller` answer the program.
    pub fn set_controller(&mut self, controller: Arc<dyn Controller>) {
        controller.variables().iter().for_each(|variable| self.set_variable(variable));
        self.controller = Some(controller);
    }

    /// Gives the program a copy of the initial files, which lasts until it ends, and frees all ports.
    pub fn use_fresh_files(&mut self) {
        self.has_fresh_files = true;
    }

    pub(crate) fn effective_crash_model(&self) -> CrashModel {
        if self.program.journal == Journal::Posix { CrashModel::Posix } else { self.crash_model }
    }

    /// A disk on which the working directory is an exact copy of the project's directory.
    pub fn image_of_project(&self) -> io::Result<Tree> {
        let now = crate::vfs::PROJECT_MTIME;
        let mut tree =
            crate::vfs::disk_tree(&Launch { copies_project: false, ..self.clone() }, now)?;
        for (path, inode) in self.copied_files(Fidelity::Exact, now)? {
            tree.install(&path, inode);
        }
        Ok(tree)
    }

    /// Makes the absolute paths in the arguments and the environment refer to the copy of the
    /// project's directory.
    pub fn redirect_paths_to_copy(&mut self) {
        let Some(directory) = self.project.directory.to_str().filter(|it| *it != "/") else {
            return;
        };
        for text in self.program.args.iter_mut().skip(1).chain(&mut self.program.env) {
            *text = project::replace_directory(text, directory, &self.program.folder);
        }
    }

    /// Sets an environment variable, given as `NAME=value`. A bare `NAME` unsets it.
    pub fn set_variable(&mut self, variable: &str) {
        let name = variable.split('=').next();
        // getenv returns the first match, so a default of the same name has to go.
        self.program.env.retain(|default| default.split('=').next() != name);
        self.program.env.extend(variable.contains('=').then(|| variable.into()));
        self.program.shown.extend(visibility::directories_of_search_paths(&[variable.into()]));
    }

    /// Like [`Self::set_variable`], but a bare `NAME` gets this process's value if there is one, as with
    /// `docker run --env`.
    pub fn set_or_pass_variable(&mut self, variable: &str) -> Result<(), Invalid> {
        if variable.contains('=') || std::env::var_os(variable).is_none() {
            self.set_variable(variable);
        } else {
            self.set_variable(&own_variable(variable)?);
        }
        Ok(())
    }

    /// Points the Antithesis SDKs at the simulator. An image or a compose file may name a file of its
    /// own for local runs, in which a violation would go unseen.
    pub(crate) fn capture_assertions(&mut self) {
        crate::assertions::environment().iter().for_each(|variable| self.set_variable(variable));
        self.set_variable(&crate::stop_faults::variable());
    }

    /// The real path for one that programs see.
    pub fn to_real(&self, path: &Path) -> PathBuf {
        path.to_str().map_or_else(|| path.into(), |path| self.project.to_real(path))
    }

    /// Replaces the project's real path in `text` with the one that programs see.
    pub fn to_simulated(&self, text: &str) -> String {
        self.project.to_simulated(text)
    }

    fn copied_files(
        &self,
        fidelity: Fidelity,
        now: Timestamp,
    ) -> io::Result<Vec<(PathBuf, Inode)>> {
        let directory = PathBuf::from(self.to_simulated(&self.program.folder));
        let sources = copy::list(&self.project.directory, fidelity).map_err(io::Error::other)?;
        sources
            .into_iter()
            .map(|(path, it)| Ok((directory.join(path), it.load(&self.project, now)?)))
            .collect()
    }

    /// The files on the disk at the first start, by path. Later ones replace earlier ones.
    pub(crate) fn initial_files(&self, now: Timestamp) -> io::Result<Vec<(PathBuf, Inode)>> {
        let mut files = if self.copies_project {
            self.copied_files(Fidelity::Portable, now)?
        } else {
            Vec::new()
        };
        files.extend(self.named_files(now)?);
        Ok(files)
    }

    /// The part of [`Self::initial_files`] that is not the copy of the project.
    pub(crate) fn named_files(&self, now: Timestamp) -> io::Result<Vec<(PathBuf, Inode)>> {
        let simulated =
            |(source, path): &files::FileMapping| (source.clone(), self.to_simulated(path));
        let mut files =
            files::load(&self.file_mappings.iter().map(simulated).collect::<Vec<_>>(), now)?;
        for (path, data) in &self.program.files {
            // The modes of the sources are not known, so anything that can be executed may be.
            let is_executable = files::is_program(data);
            let inode = Inode::file(data.clone(), if is_executable { 0o755 } else { 0o644 }, now);
            files.push((self.to_simulated(path).into(), inode));
        }
        Ok(files)
    }

    /// `program` with the paths that it sees on this launch's host.
    pub(crate) fn with_simulated_paths(&self, mut program: Program) -> Program {
        for text in program
            .args
            .iter_mut()
            .chain(&mut program.env)
            .chain([&mut program.path, &mut program.folder])
        {
            *text = self.to_simulated(text);
        }
        program
    }
}
