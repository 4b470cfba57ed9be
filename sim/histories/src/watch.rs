//! Checks a history while it is being written. A separate thread blocks on reading, so the lines
//! received so far are checked even when no more arrive.
//!
//! While lines arrive faster than they are read, the history is checked each time it has grown by
//! half. Otherwise it is checked after a pause of nine times the duration of the previous check.
//! The total work is therefore a constant multiple of one full check, plus a tenth of the time that
//! the history takes to write.

use std::path::Path;
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};

use runner::error::Error;

use super::reading::HistoryReader;
use super::source;

/// The minimum pause between two checks.
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// The maximum number of lines to read ahead.
const READ_AHEAD_LINES: usize = 64;

/// Reads until a violation is found or the history ends.
pub(super) fn check_while_reading(
    file: &Path,
    idle: Duration,
    mut reader: HistoryReader<'_>,
) -> Result<(), Error> {
    let (send, lines) = sync_channel(READ_AHEAD_LINES);
    let path = file.to_path_buf();
    // This thread may block indefinitely, so it is not joined. It ends when the process exits.
    std::thread::spawn(move || match source::read_lines(&path, Some(idle)) {
        Ok(mut lines) => lines.all(|line| send.send(line).is_ok()),
        Err(failure) => send.send(Err(failure)).is_ok(),
    });
    let mut next_check = Instant::now() + CHECK_INTERVAL_MIN;
    while !reader.is_operation_list_closed() {
        match lines.recv_timeout(CHECK_INTERVAL_MIN) {
            Ok(line) => match line? {
                partial if partial.last() != Some(&b'\n') => {
                    reader.push_unterminated_line(partial)?
                }
                line => reader.push_line(line)?,
            },
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => break,
        }
        let now = Instant::now();
        let is_due = now >= next_check;
        if reader.check_so_far(is_due)? {
            return Ok(());
        }
        if is_due {
            next_check = Instant::now() + CHECK_INTERVAL_MIN.max(9 * now.elapsed());
        }
    }
    reader.finish(false)
}
