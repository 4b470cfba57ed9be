//! Turns a command line into what a host starts, so that it runs as it does in the user's shell.
//! This module reads the real machine: the user's `PATH`, the project and its files.

mod command;
mod copy;
mod project;
pub mod search_path;
mod shebang;

use std::io;
use std::path::{Path, PathBuf};

use host::Members;
use host::settings::Text;

pub(crate) use command::find_executable;
pub use command::{find, find_in};
pub use copy::InitialFile;
pub use project::{PROJECT_MOUNT, Project};
pub use shebang::Shebang;

use crate::Program;

host::settings! {
    /// The user's project, from which a command's files come.
    #[non_exhaustive]
    pub struct ProjectSettings {
        /// The directory to which paths in the command are relative. If empty, the current
        /// directory.
        project: Text = "";
        /// Whether the program starts in a copy of that directory, and not in an empty one.
        copy_project: bool = "off";
    }
}

impl ProjectSettings {
    /// The directory to which relative paths refer.
    pub fn directory(&self) -> Result<PathBuf, String> {
        match self.project.0.as_str() {
            "" => std::env::current_dir()
                .map_err(|error| format!("cannot determine the current directory: {error}")),
            path => {
                Path::new(path).canonicalize().map_err(|error| format!("project `{path}`: {error}"))
            }
        }
    }

    /// The relative paths of what `copy_project` copies or links. Each of them affects the run.
    pub fn copied_paths(&self) -> Vec<String> {
        let directory = self.directory().ok().filter(|_| self.copy_project);
        let entries = directory.and_then(|directory| copy::list(&directory).ok());
        entries.into_iter().flatten().map(|(path, _)| path).collect()
    }

    /// Checks that the command `line` can run, and that the directory can be copied if requested.
    /// An empty line is accepted, because settings are also checked one at a time.
    pub fn validate(&self, line: &str) -> Result<(), String> {
        if line.is_empty() {
            return Ok(());
        }
        find_in(line, &self.directory()?)?;
        if self.copy_project {
            copy::list(&self.directory()?)?;
        }
        Ok(())
    }
}

/// A program with its project.
#[derive(Clone)]
pub struct Launch {
    /// The program, with paths of the real machine.
    pub program: Program,
    pub(crate) project: Project,
    pub(crate) copies_project: bool,
}

impl Launch {
    /// Prepares the command `line` for the host `me`.
    pub fn new(
        line: &str,
        me: &str,
        members: &Members,
        settings: &ProjectSettings,
    ) -> Result<Launch, String> {
        command::prepare(line, me, members, settings)
    }

    /// Launches a program that the caller has built, from the current directory.
    pub(crate) fn of_program(program: Program) -> io::Result<Launch> {
        let project = Project::around(&std::env::current_dir()?, &command::named_files(&program));
        Ok(Launch { program, project, copies_project: false })
    }

    /// Replaces the project's real path in `text` with the one that programs see.
    pub fn to_simulated(&self, text: &str) -> String {
        self.project.to_simulated(text)
    }

    /// The files on the disk at the first start, by path.
    pub(crate) fn initial_files(&self) -> io::Result<Vec<(String, InitialFile)>> {
        let mut files = Vec::new();
        if self.copies_project {
            for (relative, source) in
                copy::list(&self.project.directory).map_err(io::Error::other)?
            {
                let path = format!("{}/{relative}", self.program.folder.trim_end_matches('/'));
                if !self.program.files.contains_key(&path) {
                    files.push((path, source.load(&self.project)?));
                }
            }
        }
        let given = self.program.files.iter();
        files.extend(
            given.map(|(path, content)| (path.clone(), InitialFile::File(content.clone()))),
        );
        Ok(files.into_iter().map(|(path, file)| (self.to_simulated(&path), file)).collect())
    }

    /// The program with the paths that it sees.
    pub(crate) fn into_simulated_program(self) -> Program {
        let Launch { mut program, project, .. } = self;
        for text in program
            .args
            .iter_mut()
            .chain(&mut program.env)
            .chain([&mut program.path, &mut program.folder])
        {
            *text = project.to_simulated(text);
        }
        program
    }
}
