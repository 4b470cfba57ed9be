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

use super::reading::Reading;
use super::source;
use crate::error::Error;

/// The minimum pause between two checks.
const REST: Duration = Duration::from_millis(100);
/// The maximum number of lines to read ahead.
const AHEAD: usize = 64;

/// Reads until a violation is found or the history ends.
pub(super) fn watch(file: &Path, idle: Duration, mut reading: Reading<'_>) -> Result<(), Error> {
    let (send, lines) = sync_channel(AHEAD);
    let path = file.to_path_buf();
    // This thread may block indefinitely, so it is not joined. It ends when the process exits.
    std::thread::spawn(move || match source::lines(&path, Some(idle)) {
        Ok(mut lines) => lines.all(|line| send.send(line).is_ok()),
        Err(failure) => send.send(Err(failure)).is_ok(),
    });
    let mut rested = Instant::now() + REST;
    while !reading.closed() {
        match lines.recv_timeout(REST) {
            Ok(line) => match line? {
                Some(half) if half.last() != Some(&b'\n') => reading.half(half)?,
                line => reading.line(line)?,
            },
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => break,
        }
        let now = Instant::now();
        let leisure = now >= rested;
        if reading.violated(leisure)? {
            return Ok(());
        }
        if leisure {
            rested = Instant::now() + REST.max(9 * now.elapsed());
        }
    }
    reading.end(false)
}
