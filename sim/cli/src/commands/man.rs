//! What an installed program tells a shell and `man` about itself: completions of its words, and its manual.
//! Both follow from what it can be told, so that no package brings any that are out of date.
//!
//! The simulator and the real node each have this file; it knows neither.

use std::io;
use std::path::{Path, PathBuf};

use clap::{Command, Subcommand};
use clap_complete::Shell;

/// The commands for it.
#[derive(Debug, Subcommand)]
pub enum Man {
    /// Print what a shell needs to complete what is typed.
    Completions {
        /// Which shell.
        shell: Shell,
    },
    /// Print the manual's first page, or write all of them.
    Man {
        /// The folder for one page a command; it is made.
        dir: Option<PathBuf>,
    },
}

impl Man {
    /// What is to be printed for it, of a program that may be told `command`.
    pub fn text(&self, command: Command) -> io::Result<String> {
        let started = std::env::args_os().next().unwrap_or_default();
        let name = Path::new(&started).file_name().unwrap_or_default().to_string_lossy();
        let name: &'static str = name.into_owned().leak();
        let mut command = command.name(name).bin_name(name);
        let mut text = Vec::new();
        match self {
            Man::Completions { shell } => {
                clap_complete::generate(*shell, &mut command, name, &mut text);
            }
            Man::Man { dir: None } => clap_mangen::Man::new(command).render(&mut text)?,
            Man::Man { dir: Some(dir) } => {
                std::fs::create_dir_all(dir)?;
                clap_mangen::generate_to(command, dir)?;
            }
        }
        String::from_utf8(text).map_err(io::Error::other)
    }
}
