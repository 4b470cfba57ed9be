//! Checks a history while it is written. A thread waits for lines, so that what has come
//! is judged when no more does. While lines come faster than they are read, the history is judged whenever
//! it has grown by half; otherwise after a rest of nine times what judging took. So the work is a multiple of
//! judging it once, and a tenth of the time for which it is written.

use std::path::Path;
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};

use super::reading::Reading;
use super::source;
use crate::error::Error;

/// The shortest rest between two judgements.
const REST: Duration = Duration::from_millis(100);
/// Lines that are read ahead.
const AHEAD: usize = 64;

/// Reads until something is violated, or the history has ended.
pub(super) fn watch(file: &Path, idle: Duration, mut reading: Reading<'_>) -> Result<(), Error> {
    let (send, lines) = sync_channel(AHEAD);
    let path = file.to_path_buf();
    // It may wait for ever, and ends with the program.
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
