//! Writes generated files to `results/`, or compares them with the existing files.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

use runner::error::Error;
use runner::files::write_atomically;
use runner::session::Session;

use super::diff::diff_lines;

/// A file that was not up to date. Its name is relative to `results/`.
#[derive(Debug)]
pub enum OutdatedResultFile<'a> {
    /// The file was rewritten.
    Written {
        /// The file's name.
        file: &'a str,
    },
    /// `--check` found that the file differs from the generated text.
    Differs {
        /// The file's name.
        file: &'a str,
        /// The diff from the stored to the generated text.
        diff: &'a str,
    },
    /// The page of a long-running study was generated from different inputs.
    InputsChanged {
        /// The file's name.
        file: &'a str,
        /// The hash of the current inputs.
        inputs_hash: &'a str,
        /// How to regenerate the page.
        regenerate_hint: &'a str,
    },
}

impl fmt::Display for OutdatedResultFile<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            OutdatedResultFile::Written { file } => write!(f, "results/{file} written"),
            OutdatedResultFile::Differs { file, diff } => {
                write!(f, "results/{file} differs (- committed, + generated)\n{diff}")
            }
            OutdatedResultFile::InputsChanged {
                file,
                inputs_hash: inputs,
                regenerate_hint: hint,
            } => {
                write!(f, "results/{file} is out of date (its inputs now hash to {inputs}); {hint}")
            }
        }
    }
}

/// The `results/` directory during an update or a check.
pub(super) struct ResultsDir<'a> {
    pub path: PathBuf,
    /// Whether to only compare files instead of writing them.
    pub is_check_only: bool,
    /// How many files were not up to date.
    pub outdated_file_count: usize,
    on_change: &'a mut dyn FnMut(OutdatedResultFile<'_>),
}

impl<'a> ResultsDir<'a> {
    pub fn open(
        session: &Session,
        is_check_only: bool,
        on_change: &'a mut dyn FnMut(OutdatedResultFile<'_>),
    ) -> Result<ResultsDir<'a>, Error> {
        let path = locate_results_dir(session)?;
        create_directory(&path)?;
        Ok(ResultsDir { path, is_check_only, outdated_file_count: 0, on_change })
    }

    /// Writes a generated file or, if `is_check_only` is set, compares it with the existing one.
    pub(crate) fn write_or_compare(&mut self, file: &str, text: &str) -> Result<(), Error> {
        let path = self.path.join(file);
        let before = match fs::read_to_string(&path) {
            Ok(before) => before,
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            Err(error) => return Err(Error::io(&path, &error)),
        };
        let Some(diff) = diff_lines(&before, text) else { return Ok(()) };
        if self.is_check_only {
            self.report_file_change(OutdatedResultFile::Differs { file, diff: &diff });
        } else {
            write_atomically(&path, text)?;
            self.report_file_change(OutdatedResultFile::Written { file });
        }
        Ok(())
    }

    /// Counts a change and passes it to the observer.
    pub(crate) fn report_file_change(&mut self, change: OutdatedResultFile<'_>) {
        self.outdated_file_count += 1;
        (self.on_change)(change);
    }
}

/// Returns the path of the project's `results/` directory.
pub(super) fn locate_results_dir(session: &Session) -> Result<PathBuf, Error> {
    session
        .library
        .results_dir()
        .ok_or_else(|| Error::usage("update-results must be run inside the project directory"))
}

pub(super) fn create_directory(dir: &Path) -> Result<(), Error> {
    fs::create_dir_all(dir).map_err(|e| Error::io(dir, &e))
}

/// Returns the entries of `dir` that are not in `generated`.
pub(super) fn find_orphaned_files(
    dir: &Path,
    generated: &BTreeSet<String>,
) -> Result<BTreeSet<String>, Error> {
    let entries = fs::read_dir(dir).map_err(|e| Error::io(dir, &e))?;
    let files = entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    Ok(files.filter(|file| !generated.contains(file)).collect())
}
