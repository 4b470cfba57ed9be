//! One file on its way from lines to verdicts. Its first lines are held until one tells the dialect; if none
//! does it is JSONL. A line of JSONL is judged by itself, and a bad one spoils no other. Otherwise
//! all lines are one history, which is refused if one of them is bad. A file without a history is bad input.

use std::path::Path;

use judge::recorded::{self, Dialect, Options, Recording, Sniffer};
use serde_json::Value;

use super::source::{LINE, Line};
use super::tally::{Event, Tally};
use crate::error::Error;

/// The bytes of lines that are held until the dialect is known.
const HELD: usize = 16 << 20;

/// A file, as far as it has been read.
pub(super) struct Reading<'a> {
    name: String,
    options: &'a Options,
    tally: &'a mut Tally,
    on_event: &'a mut dyn FnMut(Event<'_>),
    sniffer: Sniffer,
    held: Vec<Line>,
    held_bytes: usize,
    dialect: Option<Dialect>,
    recording: Option<Recording>,
    number: u64,
    /// Whether a line of JSONL was judged, or complained about.
    any: bool,
}

impl<'a> Reading<'a> {
    pub(super) fn new(
        file: &Path,
        options: &'a Options,
        tally: &'a mut Tally,
        on_event: &'a mut dyn FnMut(Event<'_>),
    ) -> Reading<'a> {
        Reading {
            name: file.display().to_string(),
            options,
            tally,
            on_event,
            sniffer: Sniffer::default(),
            held: Vec::new(),
            held_bytes: 0,
            dialect: None,
            recording: None,
            number: 0,
            any: false,
        }
    }

    /// Takes the next line.
    pub(super) fn line(&mut self, line: Line) -> Result<(), Error> {
        if self.dialect.is_some() {
            return self.take(&line);
        }
        let bytes = line.as_deref().unwrap_or_default();
        let dialect = self.sniffer.line(&String::from_utf8_lossy(bytes));
        self.held_bytes += bytes.len() + size_of::<Line>();
        self.held.push(line);
        match dialect.or((self.held_bytes > HELD).then_some(Dialect::Jsonl)) {
            Some(dialect) => self.begin(dialect),
            None => Ok(()),
        }
    }

    /// Takes a last line that may be half written, if it cannot be mistaken for a whole one.
    pub(super) fn half(&mut self, line: Vec<u8>) -> Result<(), Error> {
        let text = String::from_utf8_lossy(&line);
        match self.dialect.or_else(|| self.sniffer.line(&text)) {
            Some(Dialect::Jsonl) if serde_json::from_str::<Value>(&text).is_ok() => {
                self.line(Some(line))
            }
            // A map counts when it is closed.
            Some(Dialect::Edn | Dialect::Json) => match text.rfind('}') {
                Some(last) => self.line(Some(text[..=last].into())),
                None => Ok(()),
            },
            _ => Ok(()),
        }
    }

    fn begin(&mut self, dialect: Dialect) -> Result<(), Error> {
        self.dialect = Some(dialect);
        self.recording = (dialect != Dialect::Jsonl).then(|| Recording::new(dialect));
        std::mem::take(&mut self.held).iter().try_for_each(|line| self.take(line))
    }

    fn take(&mut self, line: &Line) -> Result<(), Error> {
        self.number += 1;
        let place =
            |why: &str| format!("{}:{}: {}", self.name, self.number, recorded::tame(why, 1_000));
        if let Some(recording) = &mut self.recording {
            let taken = match (self.dialect, line) {
                // Anything may have been logged between the events.
                (Some(Dialect::Log), Some(bytes)) => {
                    recording.line(&String::from_utf8_lossy(bytes))
                }
                _ => text(line).and_then(|text| recording.line(text)),
            };
            return taken.map_err(|why| Error::data(place(&why)));
        }
        match parsed(line, self.options) {
            Ok(None) => return Ok(()),
            Ok(Some(recorded::Line::History(history))) => {
                self.emit(Event::Judged(&history, &history.judge(self.options.budget)));
            }
            Ok(Some(recorded::Line::Judged(id, report))) => {
                self.emit(Event::Reported(&id, &report))
            }
            // As it goes on, each line would be as bad.
            Err(_) if !self.any && line.as_deref().is_some_and(spread) => {
                let text =
                    "a history that goes on over several lines; a line must hold a whole one, as";
                let write = "`jq -c .`, or `jq -c '.[]'` for a list, writes them";
                return Err(Error::data(place(&format!("{text} {write}"))));
            }
            Err(why) => {
                let message = place(&why);
                self.emit(Event::BadLine(&message));
            }
        }
        self.any = true;
        Ok(())
    }

    /// Whether the list around its operations has ended.
    pub(super) fn closed(&self) -> bool {
        self.recording.as_ref().is_some_and(Recording::closed)
    }

    /// Whether something is violated whatever follows. Unless there is `leisure`, a history is looked at
    /// only if it has grown by much.
    pub(super) fn violated(&mut self, leisure: bool) -> Result<bool, Error> {
        if let Some(recording) = self.recording.as_mut().filter(|so_far| leisure || so_far.due()) {
            let report = recording.watch(self.options);
            if let Some(report) = report.map_err(|why| self.bad(&why))? {
                self.emit(Event::Reported(&Value::from(self.name.as_str()), &report));
            }
        }
        Ok(self.tally.violated > 0)
    }

    /// There are no more lines; if the file is to be `whole`, none may be missing.
    pub(super) fn end(mut self, whole: bool) -> Result<(), Error> {
        if self.dialect.is_none() {
            self.begin(Dialect::Jsonl)?;
        }
        match &self.recording {
            None if self.any => Ok(()),
            None => Err(self
                .bad("it holds no history; a line is one, and `judge --help` says how it reads")),
            Some(recording) if whole && !recording.whole() => {
                Err(self
                    .bad("it ends amid a map or a list; `--watch --idle 1` judges what is there"))
            }
            Some(recording) if recording.events() == 0 => {
                Err(self.bad("it holds no history; no client invokes anything"))
            }
            Some(recording) => {
                let report = recording.judge(self.options).map_err(|why| self.bad(&why))?;
                self.emit(Event::Reported(&Value::from(self.name.as_str()), &report));
                Ok(())
            }
        }
    }

    fn emit(&mut self, event: Event<'_>) {
        self.tally.add(event);
        (self.on_event)(event);
    }

    fn bad(&self, why: &str) -> Error {
        Error::data(format!("{}: {why}", self.name))
    }
}

fn text(line: &Line) -> Result<&str, String> {
    let bytes = line.as_ref().ok_or_else(|| format!("longer than {} MB", LINE >> 20))?;
    std::str::from_utf8(bytes).map_err(|e| format!("not UTF-8: {e}; save it as UTF-8"))
}

/// The history of a line of JSONL, unless it is blank.
fn parsed(line: &Line, options: &Options) -> Result<Option<recorded::Line>, String> {
    match text(line)?.trim() {
        "" => Ok(None),
        text => recorded::line(text, options).map(Some),
    }
}

/// Whether the line begins JSON as it is laid out for people.
fn spread(line: &[u8]) -> bool {
    matches!(line.trim_ascii(), b"{" | b"[")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bad_lines_are_told_from_blank_ones() {
        let parsed = |line: Option<&[u8]>| parsed(&line.map(<[u8]>::to_vec), &Options::default());
        assert!(parsed(Some(b" \n")).expect("blank").is_none());
        assert!(parsed(Some(b"\xff\n")).unwrap_err().contains("UTF-8"));
        assert!(parsed(None).unwrap_err().contains("longer"));
        assert!(parsed(Some(b"{}")).unwrap_err().contains("`id` is missing"));
    }
}
