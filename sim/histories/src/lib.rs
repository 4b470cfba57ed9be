//! Reads externally recorded histories and checks them with the `judge` crate. A file from Jepsen,
//! Maelstrom or porcupine is one history; a JSONL file has one per line. Files may be gzipped, and
//! the path `-` is stdin.

mod reading;
pub mod render;
mod source;
mod tally;
mod watch;

use std::path::Path;
use std::time::Duration;

use judge::recorded::Options;
use reading::HistoryReader;
use runner::error::Error;
pub use tally::{HistoryCheckOutcome, HistoryVerdictTally};

/// Checks the histories of a file. Each verdict is added to `tally` and passed to `on_event`
/// immediately.
pub fn check_history_file(
    path: &Path,
    options: &Options,
    tally: &mut HistoryVerdictTally,
    on_event: &mut dyn FnMut(HistoryCheckOutcome<'_>),
) -> Result<(), Error> {
    let mut reader = HistoryReader::new(path, options, tally, on_event);
    for line in source::read_lines(path, None)? {
        reader.push_line(line?)?;
    }
    reader.finish(true)
}

/// Like [`check_history_file`], for a file that is still being written. Returns at the first
/// violation that no later line can undo, when the history ends, or when the file has not grown for
/// `idle`.
pub fn follow_history_file(
    path: &Path,
    idle: Duration,
    options: &Options,
    tally: &mut HistoryVerdictTally,
    on_event: &mut dyn FnMut(HistoryCheckOutcome<'_>),
) -> Result<(), Error> {
    watch::check_while_reading(path, idle, HistoryReader::new(path, options, tally, on_event))
}
