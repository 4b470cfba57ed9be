//! `--search[=FILE]`, of `sweep`, `storm` and `merge`.

use std::ffi::OsString;
use std::path::PathBuf;

use report::terminal::defer_error;
use runner::error::Error;
use runner::files::check_writable;
use seed::outcome::exit;
use sweep::SweepResult;
use sweep::search::SiteMemory;

/// The flag that turns a sweep into a search.
#[derive(Clone, Debug, clap::Args)]
pub struct SearchArgs {
    /// Aim faults at the file operations, messages and log lines that earlier runs reached, in about
    /// half of the runs. FILE keeps the tries for the next search, which starts with the new sites.
    #[arg(long, value_name = "FILE", require_equals = true)]
    search: Option<Option<PathBuf>>,
}

impl SearchArgs {
    /// Whether the flag was given.
    pub(crate) fn is_given(&self) -> bool {
        self.search.is_some()
    }

    fn file(&self) -> Option<&PathBuf> {
        self.search.as_ref()?.as_ref()
    }

    /// Reads the file, if there is one, and checks that it can be written.
    pub fn read_memory(&self) -> Result<SiteMemory, Error> {
        let Some(path) = self.file() else { return Ok(SiteMemory::default()) };
        if ["true", "false", "on", "off"].iter().any(|word| path.as_os_str() == *word) {
            return Err(Error::usage(
                "--search takes a file, or nothing; to turn the search of `storm` off, pass --seeds",
            ));
        }
        let memory = SiteMemory::read(path)?;
        check_writable(path, path.extension().and_then(|it| it.to_str()).unwrap_or("txt"))?;
        Ok(memory)
    }

    /// Adds a search to the file. A shard leaves that to `merge`, so that all shards read the same.
    pub fn remember(&self, result: &SweepResult) {
        let is_whole = result.requested_seeds.shard.shard_count == 1
            && result.exit_code() != exit::INTERRUPTED;
        if let Some(path) = self.file().filter(|_| is_whole) {
            defer_error(SiteMemory::add_to_file(path, &result.tally.search));
        }
    }
}

/// The word that follows a bare `--search`. clap takes it for a positional argument, because
/// `sweep --search store` is valid.
pub(crate) fn word_after_search(arguments: &[OsString]) -> Option<&str> {
    let own = arguments.iter().take_while(|it| *it != "--");
    let word = own.skip_while(|it| *it != "--search").nth(1)?;
    word.to_str().filter(|word| !word.starts_with('-'))
}

/// The error for `--search FILE`.
pub(crate) fn detached_file_error(file: &str) -> Error {
    let file = util::shell::shell_quote(file);
    Error::usage(format!("unexpected argument; to give --search a file, write --search={file}"))
}
