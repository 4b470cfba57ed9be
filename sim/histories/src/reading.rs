//! Turns the lines of one history file into verdicts.
//!
//! Lines are buffered until one identifies the file's format (its `Dialect`); the default is JSONL.
//! Each JSONL line is checked independently, so an invalid line does not affect the others. In
//! other formats the whole file is one history, and any invalid line rejects it. A file without a
//! history is an error.

use std::path::Path;

use judge::recorded::{self, Dialect, Options, Recording, Sniffer};
use runner::error::Error;
use serde_json::Value;
use util::{Invalid, invalid};

use super::source::RawLine;
use super::tally::{HistoryCheckOutcome, HistoryVerdictTally};

/// The maximum number of bytes to buffer while detecting the format.
const SNIFF_BYTES_MAX: usize = 16 << 20;
/// Input with more is no history, and may never end, like /dev/urandom.
const BAD_LINES_IN_A_ROW_MAX: u32 = 1_000;

/// The state of reading and checking one history file.
pub(super) struct HistoryReader<'a> {
    file_name: String,
    options: &'a Options,
    tally: &'a mut HistoryVerdictTally,
    on_event: &'a mut dyn FnMut(HistoryCheckOutcome<'_>),
    format_sniffer: Sniffer,
    buffered_lines: Vec<RawLine>,
    buffered_bytes: usize,
    dialect: Option<Dialect>,
    parsed_history: Option<Recording>,
    line_number: u64,
    /// Whether any JSONL line has been checked or reported as invalid.
    saw_jsonl_line: bool,
    bad_lines_in_a_row: u32,
}

impl<'a> HistoryReader<'a> {
    pub(super) fn new(
        file: &Path,
        options: &'a Options,
        tally: &'a mut HistoryVerdictTally,
        on_event: &'a mut dyn FnMut(HistoryCheckOutcome<'_>),
    ) -> HistoryReader<'a> {
        HistoryReader {
            file_name: file.display().to_string(),
            options,
            tally,
            on_event,
            format_sniffer: Sniffer::default(),
            buffered_lines: Vec::new(),
            buffered_bytes: 0,
            dialect: None,
            parsed_history: None,
            line_number: 0,
            saw_jsonl_line: false,
            bad_lines_in_a_row: 0,
        }
    }

    /// Processes the next line, or buffers it while the format is unknown.
    pub(super) fn push_line(&mut self, line: RawLine) -> Result<(), Error> {
        if self.dialect.is_some() {
            return self.process_line(&line);
        }
        let dialect = self.format_sniffer.feed_line(&String::from_utf8_lossy(&line));
        self.buffered_bytes += line.len() + size_of::<RawLine>();
        self.buffered_lines.push(line);
        match dialect.or((self.buffered_bytes > SNIFF_BYTES_MAX).then_some(Dialect::Jsonl)) {
            Some(dialect) => self.set_dialect(dialect),
            None => Ok(()),
        }
    }

    /// Processes an unterminated last line, unless a truncated value in it could be mistaken for a
    /// complete one.
    pub(super) fn push_unterminated_line(&mut self, line: Vec<u8>) -> Result<(), Error> {
        let text = String::from_utf8_lossy(&line);
        match self.dialect.or_else(|| self.format_sniffer.feed_line(&text)) {
            Some(Dialect::Jsonl) if serde_json::from_str::<Value>(&text).is_ok() => {
                self.push_line(line)
            }
            // Keep the text up to the last closing brace, because only closed maps count.
            Some(Dialect::Edn | Dialect::Json) => match text.rfind('}') {
                Some(last) => self.push_line(text[..=last].into()),
                None => Ok(()),
            },
            _ => Ok(()),
        }
    }

    fn set_dialect(&mut self, dialect: Dialect) -> Result<(), Error> {
        self.dialect = Some(dialect);
        self.parsed_history = (dialect != Dialect::Jsonl).then(|| Recording::new(dialect));
        std::mem::take(&mut self.buffered_lines).iter().try_for_each(|line| self.process_line(line))
    }

    fn process_line(&mut self, line: &[u8]) -> Result<(), Error> {
        self.line_number += 1;
        let with_position = |why: &str| {
            format!(
                "{}:{}: {}",
                self.file_name,
                self.line_number,
                recorded::escape_and_truncate(why, 1_000)
            )
        };
        if let Some(recording) = &mut self.parsed_history {
            let result = match self.dialect {
                Some(Dialect::Log) => read_log_line(recording, line),
                _ => decode_line(line).and_then(|text| recording.line(text)),
            };
            return result.map_err(|why| Error::invalid_data(with_position(&why)));
        }
        let parsed = parse_jsonl_line(line, self.options);
        self.bad_lines_in_a_row = match parsed {
            Ok(Some(_)) => 0,
            Ok(None) => self.bad_lines_in_a_row,
            Err(_) => self.bad_lines_in_a_row + 1,
        };
        match parsed {
            Err(_) if self.bad_lines_in_a_row > BAD_LINES_IN_A_ROW_MAX => {
                let why = format!("stopped after {BAD_LINES_IN_A_ROW_MAX} invalid lines in a row");
                return Err(Error::invalid_data(with_position(&why)));
            }
            Ok(None) => return Ok(()),
            Ok(Some(recorded::Line::History(history))) => {
                self.emit(HistoryCheckOutcome::JsonlVerdict(
                    &history,
                    &history.judge(self.options.budget),
                ));
            }
            Ok(Some(recorded::Line::Judged(id, report))) => {
                self.emit(HistoryCheckOutcome::GeneralVerdict(&id, &report))
            }
            // The file is pretty-printed JSON, so every following line would be invalid too.
            Err(_) if !self.saw_jsonl_line && starts_pretty_json(line) => {
                let text = "the history spans several lines, but JSONL needs one history per line;";
                let advice =
                    "convert the file with `jq -c .`, or with `jq -c '.[]'` if it is an array";
                return Err(Error::invalid_data(with_position(&format!("{text} {advice}"))));
            }
            Err(why) => {
                let message = with_position(&why);
                self.emit(HistoryCheckOutcome::BadLine(&message));
            }
        }
        self.saw_jsonl_line = true;
        Ok(())
    }

    /// Whether the list that encloses the history's operations has been closed.
    pub(super) fn is_operation_list_closed(&self) -> bool {
        self.parsed_history.as_ref().is_some_and(Recording::is_outer_list_closed)
    }

    /// Returns whether there is a violation that no later line can undo. Unless `force` is set, the
    /// history is checked only if it has grown by half since the last check.
    pub(super) fn check_so_far(&mut self, force: bool) -> Result<bool, Error> {
        if let Some(recording) =
            self.parsed_history.as_mut().filter(|so_far| force || so_far.is_incremental_check_due())
        {
            let report = recording.watch(self.options);
            if let Some(report) = report.map_err(|why| self.file_error(&why))? {
                self.emit_file_verdict(&report);
            }
        }
        Ok(self.tally.violated > 0)
    }

    /// Finishes the file and emits its verdict. If `require_complete` is set, a truncated history
    /// is an error.
    pub(super) fn finish(mut self, require_complete: bool) -> Result<(), Error> {
        if self.dialect.is_none() {
            self.set_dialect(Dialect::Jsonl)?;
        }
        match &self.parsed_history {
            None if self.saw_jsonl_line => Ok(()),
            None => Err(self.file_error(
                "no history found; expected one history per line (see `judge --help` for the \
                 formats)",
            )),
            Some(recording) if require_complete && !recording.has_no_open_form() => Err(self
                .file_error(
                    "the file ends inside a map or list; use `--watch --idle 1` to check the \
                 incomplete history",
                )),
            Some(recording) if recording.event_count() == 0 => {
                Err(self.file_error("no history found: no client invokes an operation"))
            }
            Some(recording) => {
                let report = recording
                    .judge(self.options)
                    .map_err(|why| self.file_error(&why.to_string()))?;
                self.emit_file_verdict(&report);
                Ok(())
            }
        }
    }

    fn emit(&mut self, event: HistoryCheckOutcome<'_>) {
        self.tally.add(event);
        (self.on_event)(event);
    }

    fn emit_file_verdict(&mut self, report: &recorded::Report) {
        self.emit(HistoryCheckOutcome::GeneralVerdict(&Value::from(&*self.file_name), report));
    }

    fn file_error(&self, why: &str) -> Error {
        Error::invalid_data(format!("{}: {why}", self.file_name))
    }
}

fn decode_line(line: &[u8]) -> Result<&str, Invalid> {
    std::str::from_utf8(line)
        .map_err(|e| invalid!("the line is not valid UTF-8: {e}; save the file as UTF-8"))
}

/// A log may contain arbitrary bytes between its events. In an event they could make two values equal.
fn read_log_line(recording: &mut Recording, line: &[u8]) -> Result<(), Invalid> {
    let count_before = recording.event_count();
    recording.line(&String::from_utf8_lossy(line))?;
    if recording.event_count() > count_before {
        decode_line(line)?;
    }
    Ok(())
}

/// Parses a JSONL line. Returns `None` if it is blank.
fn parse_jsonl_line(line: &[u8], options: &Options) -> Result<Option<recorded::Line>, Invalid> {
    match decode_line(line)?.trim() {
        "" => Ok(None),
        text => recorded::parse_line(text, options).map(Some),
    }
}

/// Whether the line is the start of pretty-printed JSON.
fn starts_pretty_json(line: &[u8]) -> bool {
    matches!(line.trim_ascii(), b"{" | b"[")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blank_lines_are_skipped_and_invalid_lines_are_errors() {
        let parsed = |line: &[u8]| parse_jsonl_line(line, &Options::default());
        assert!(parsed(b" \n").expect("blank").is_none());
        assert!(parsed(b"\xff\n").unwrap_err().contains("UTF-8"));
        assert!(parsed(b"{}").unwrap_err().contains("`id` is missing"));
    }
}
