//! Logging on the request hot path, as some brokers do it. Each request logs `hot_log_lines` lines
//! with time, level, partition, offset and size. The lines are actually formatted, and the most
//! recent are kept in a ring buffer behind a lock that all threads share. The logging thread is
//! charged by bytes of text (work kind `log_line`), once for all lines of a request.
//!
//! Not modelled: writing the lines to a file or terminal, which costs one syscall each.

use std::collections::VecDeque;
use std::fmt::Write;
use std::sync::Arc;

use host::{Clock, Host, Mutex, Thread, Wall, Work};

use crate::place::PartitionId;

/// The number of lines in the ring buffer.
const LOG_RING_LINES: usize = 256;

/// The stages of a request, one per log line. Their lengths affect the simulated cost.
const REQUEST_STAGE_NAMES: [&str; 12] = [
    "request read",
    "request decoded",
    "leader found",
    "batch checked",
    "batch queued",
    "writer woken",
    "batch written",
    "batch synced",
    "waiters told",
    "answer built",
    "answer queued",
    "answer written",
];

/// A broker's hot-path logger. Cheap to clone.
#[derive(Clone)]
pub(crate) struct HotPathLogger {
    lines_per_request: u64,
    clock: Clock,
    recent_lines: Arc<Mutex<VecDeque<String>>>,
}

impl HotPathLogger {
    /// Creates a logger that writes `lines` lines per request; 0 disables it.
    pub(crate) fn new(host: &Host, lines: u64) -> HotPathLogger {
        HotPathLogger {
            lines_per_request: lines,
            clock: host.clock(),
            recent_lines: Arc::default(),
        }
    }

    /// Logs the lines for one request that wrote `bytes` bytes to `partition_id` at `offset`.
    pub(crate) async fn log_request(
        &self,
        thread: &Thread,
        partition_id: &PartitionId,
        offset: i64,
        bytes: u64,
    ) {
        if self.lines_per_request == 0 {
            return;
        }
        let wall = self.clock.wall();
        let mut written = 0;
        for step in 0..self.lines_per_request {
            written += self.push_line(wall, step, partition_id, offset, bytes);
        }
        thread.run_job(Work { kind: "log_line", bytes: written }, || ()).await;
    }

    /// Logs one line for a caller that holds a lock, and returns the work that the caller must
    /// charge. Returns `None` if logging is disabled.
    pub(crate) fn log_line_uncharged(
        &self,
        partition_id: &PartitionId,
        offset: i64,
        bytes: u64,
    ) -> Option<Work> {
        if self.lines_per_request == 0 {
            return None;
        }
        let bytes = self.push_line(self.clock.wall(), 4, partition_id, offset, bytes);
        Some(Work { kind: "log_line", bytes })
    }

    /// Formats a line into the ring buffer, replacing the oldest if it is full. Returns the line's
    /// length.
    fn push_line(
        &self,
        wall: Wall,
        step: u64,
        partition_id: &PartitionId,
        offset: i64,
        bytes: u64,
    ) -> u64 {
        let mut ring = self.recent_lines.lock();
        let mut text = match ring.len() < LOG_RING_LINES {
            true => String::new(),
            false => ring.pop_front().unwrap_or_default(),
        };
        text.clear();
        format_hot_path_line(&mut text, wall, step, partition_id, (offset, bytes));
        let len = text.len() as u64;
        ring.push_back(text);
        len
    }
}

/// Formats one log line into `out`.
pub(crate) fn format_hot_path_line(
    out: &mut String,
    at: Wall,
    step: u64,
    partition_id: &PartitionId,
    offset_and_bytes: (i64, u64),
) {
    let micros = at.0 / 1_000 % 1_000_000;
    let seconds = at.0 / 1_000_000_000;
    let (year, month, day) = at.date();
    let hour = seconds / 3_600 % 24;
    let minute = seconds / 60 % 60;
    let second = seconds % 60;
    let stage = REQUEST_STAGE_NAMES[(step % REQUEST_STAGE_NAMES.len() as u64) as usize];
    let PartitionId { topic, partition } = partition_id;
    let (offset, bytes) = offset_and_bytes;
    write!(
        out,
        "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{micros:06}Z  INFO \
         broker::produce: {stage} step={step} topic={topic} partition={partition} offset={offset} \
         bytes={bytes}"
    )
    .expect("writing to a String cannot fail");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_has_time_stage_and_partition() {
        let mut text = String::new();
        let at = Wall(951_782_400_000_000_000 + 3_723_004_005_000);
        format_hot_path_line(&mut text, at, 4, &PartitionId::new("bench", 2), (17, 256));
        let expected = "2000-02-29T01:02:03.004005Z  INFO broker::produce: batch queued step=4 topic=bench \
                      partition=2 offset=17 bytes=256";
        assert_eq!(text, expected);
    }
}
