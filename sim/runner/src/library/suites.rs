//! Suites: scenarios for well-known servers, each with a client and configuration files beside it.
//! They are loaded by name like any other scenario, but `sweep all` skips them.
//!
//! Programs need real files. Outside the repository, the copies that are compiled in are therefore
//! written to the user's cache directory.

use std::path::PathBuf;
use std::{fs, io};

use super::{Library, LoadError, builtin_files, configured_state_dir};
use crate::hash::short_hash;

pub(super) const SUITES_DIR: &str = "scenarios/suites";
/// The start of the name of a file that only has faults, which suites inherit with `like`.
const FAULT_LIST_PREFIX: &str = "faults_";

impl Library {
    /// Returns the names of all suites.
    pub fn suite_names(&self) -> Vec<String> {
        let mut names = self.suite_file_names();
        names.retain(|name| !name.starts_with(FAULT_LIST_PREFIX));
        names
    }

    /// The names of the suites and of their fault lists.
    pub(super) fn suite_file_names(&self) -> Vec<String> {
        let mut names = self.names_in(SUITES_DIR, &self.registry.scenarios);
        // The other files keep their extensions.
        names.retain(|name| !name.contains('.'));
        names
    }

    /// The directory with the files of the suites.
    pub(super) fn suites_directory(&self) -> Result<PathBuf, LoadError> {
        if let Some(directory) = self.subdirectory(SUITES_DIR) {
            return Ok(directory);
        }
        self.extract_suites().map_err(|error| {
            LoadError::Io(format!(
                "cannot write the suites to the cache directory: {error}; set WAVETANK_STATE"
            ))
        })
    }

    fn extract_suites(&self) -> io::Result<PathBuf> {
        let files: Vec<_> = builtin_files(&self.registry.scenarios, SUITES_DIR).collect();
        let contents: String = files.iter().flat_map(|(name, text)| [*name, *text]).collect();
        let cache =
            std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from).filter(|it| it.is_absolute());
        let cache = cache.or_else(|| Some(std::env::home_dir()?.join(".cache")));
        let parent = configured_state_dir()
            .or(cache.map(|cache| cache.join("wavetank")))
            .ok_or(io::ErrorKind::NotFound)?;
        let directory = parent.join(format!("suites-{}", short_hash(contents.as_bytes())));
        if directory.is_dir() {
            return Ok(directory);
        }
        // The rename makes all files appear together.
        let partial = parent.join(format!("partial-{}", std::process::id()));
        fs::create_dir_all(&partial)?;
        for (name, text) in files {
            let extension = if name.contains('.') { "" } else { ".toml" };
            fs::write(partial.join(format!("{name}{extension}")), text)?;
        }
        match fs::rename(&partial, &directory) {
            // Another process was faster.
            Err(_) if directory.is_dir() => fs::remove_dir_all(&partial)?,
            result => result?,
        }
        Ok(directory)
    }
}
