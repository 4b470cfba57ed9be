//! The `completions` and `man` commands. Shell completions and man pages are generated from the
//! clap definition at run time, so a package cannot ship outdated ones.
//!
//! The simulator and the real node binary both include this file, so it must not depend on either.

use std::io;
use std::path::{Path, PathBuf};

use clap::{Command, Subcommand};
use clap_complete::Shell;

/// The commands that generate shell completions and man pages.
#[derive(Debug, Subcommand)]
pub enum ManOrCompletionsCommand {
    /// Generate a shell completion script.
    Completions {
        /// The shell to generate completions for.
        shell: Shell,
    },
    /// Print the main man page, or write all man pages to a directory.
    Man {
        /// Write one man page per command to this directory, creating it if needed.
        dir: Option<PathBuf>,
    },
}

impl ManOrCompletionsCommand {
    /// Generates the completions or man pages for `command`, and returns the text for stdout.
    pub fn generate(&self, command: Command) -> io::Result<String> {
        let argv0 = std::env::args_os().next().unwrap_or_default();
        let name = Path::new(&argv0).file_name().unwrap_or_default().to_string_lossy();
        let name: &'static str = name.into_owned().leak();
        let mut command = command.name(name).bin_name(name);
        let mut text = Vec::new();
        match self {
            ManOrCompletionsCommand::Completions { shell } => {
                clap_complete::generate(*shell, &mut command, name, &mut text);
            }
            ManOrCompletionsCommand::Man { dir: None } => {
                clap_mangen::Man::new(command).render(&mut text)?
            }
            ManOrCompletionsCommand::Man { dir: Some(dir) } => {
                std::fs::create_dir_all(dir)?;
                clap_mangen::generate_to(command, dir)?;
            }
        }
        String::from_utf8(text).map_err(io::Error::other)
    }
}
