//! The output of `run --logs` and `run --strace`: the programs' lines and syscalls, filtered and
//! written while the run is in progress.

mod filter;

use std::fs::{File, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use events::{LogLine, LogSink, LogSource};
pub use filter::{LogFilter, TimeRange};
use runner::error::Error;
use runner::files::prepare_output_path;
use runner::parallel::lock_ignoring_poison;

use super::labels::HostLabels;
use crate::terminal::{print_stderr, stream_to_stdout};
use crate::text::format_instant;

/// Selects lines by their text. The command line has regular expressions, which a test need not build.
pub trait LineMatcher: std::fmt::Debug + Send + Sync {
    fn matches(&self, text: &str) -> bool;
}

/// Where the lines go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogDestination {
    /// Before the report.
    Stdout,
    /// For runs whose stdout is JSON.
    Stderr,
    /// The file `HOST.log` in this directory.
    Directory(PathBuf),
}

/// Writes the lines that pass a filter.
pub struct LogWriter {
    labels: HostLabels,
    filter: LogFilter,
    destination: LogDestination,
    /// The first error in writing a file. A sink cannot stop the run.
    error: Mutex<Option<Error>>,
}

impl LogWriter {
    /// Creates the writer and, for a directory, an empty file for each host of the filter.
    pub fn open(
        filter: LogFilter,
        destination: LogDestination,
        labels: HostLabels,
    ) -> Result<LogWriter, Error> {
        if let LogDestination::Directory(directory) = &destination {
            for path in filter.hosts.iter().map(|host| host_file(directory, host)) {
                prepare_output_path(&path)?;
                File::create(&path).map_err(|error| Error::io(&path, &error))?;
            }
        }
        Ok(LogWriter { labels, filter, destination, error: Mutex::default() })
    }

    /// Whether the lines go to stdout or stderr, where a progress line would be in the way.
    pub fn is_printing(&self) -> bool {
        !matches!(self.destination, LogDestination::Directory(_))
    }

    /// Says where the files are, or returns the first error in writing them.
    pub fn finish(&self) -> Result<(), Error> {
        if let Some(error) = lock_ignoring_poison(&self.error).take() {
            return Err(error);
        }
        if let LogDestination::Directory(directory) = &self.destination {
            print_stderr(&format!("logs written to {}\n", directory.display()));
        }
        Ok(())
    }

    /// The file is opened for each line, because a run may have more hosts than this process may
    /// have descriptors.
    fn append(&self, path: &Path, text: &str) {
        let file = OpenOptions::new().append(true).open(path);
        if let Err(error) = file.and_then(|mut file| file.write_all(text.as_bytes())) {
            lock_ignoring_poison(&self.error).get_or_insert_with(|| Error::io(path, &error));
        }
    }
}

impl LogSink for LogWriter {
    fn wants(&self, source: LogSource, host: &str, at_ns: u64) -> bool {
        self.filter.selects(source, host, at_ns)
    }

    fn write(&self, line: LogLine<'_>) {
        if !self.filter.matches_text(line.text) {
            return;
        }
        let text = format_line(&line, &self.labels);
        match &self.destination {
            LogDestination::Stdout => stream_to_stdout(&text),
            LogDestination::Stderr => print_stderr(&text),
            LogDestination::Directory(directory) => {
                self.append(&host_file(directory, line.host), &text);
            }
        }
    }
}

fn host_file(directory: &Path, host: &str) -> PathBuf {
    directory.join(format!("{host}.log"))
}

fn format_line(line: &LogLine<'_>, labels: &HostLabels) -> String {
    let origin = match line.source {
        LogSource::Stdout => "out |".to_string(),
        LogSource::Stderr => "err |".to_string(),
        _ => format!("[pid {} tid {}]", line.pid, line.tid),
    };
    format!(
        "{:>10} {} {origin} {}\n",
        format_instant(line.at_ns),
        labels.label(line.host),
        line.text
    )
}
