//! Reads a history line by line. An `:invoke` opens an operation of its process, and `:ok`, `:fail`
//! or `:info` completes it. An operation is indeterminate if it never completes or its process
//! invokes another first. Events are numbered from 1 in file order. Nemesis events and an `:info`
//! that completes nothing are skipped and not counted. The limits are 4 million events and 1 GB of
//! text.
//!
//! `:time` is ignored. Recorders write events in the order they happen, and only that order
//! matters.

use std::collections::BTreeMap;

use serde_json::Value;

use super::dialect::{Dialect, parse_log_event};
use super::edn::{Parser, brief, items};
use super::entry::{Entry, Fields, Kind, name_micro_operations};
use super::json::Splitter;
use super::picture::tame;
use crate::datum::Datum;
use crate::history::Status;

/// The maximum number of events in a history.
const MAX_EVENTS: usize = 4_000_000;
/// The maximum size of a history's text.
const MAX_BYTES: u64 = 1 << 30;

/// An operation, independent of any model.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    /// The `:index` of its invocation, or else the invocation's line number.
    pub id: Value,
    pub process: String,
    pub f: String,
    pub key: Option<Datum>,
    pub input: Datum,
    /// The result, or absent unless the operation completed `ok`.
    pub output: Datum,
    /// The event number of the invocation. `ret` is that of the completion.
    pub call: i64,
    pub ret: Option<i64>,
    pub status: Status,
    /// Whether it is marked `:final?`.
    pub is_final: bool,
    /// The `:index` of its invocation.
    pub index: Option<i64>,
    /// The `:index` of the operation that precedes it in program order.
    pub after: Option<i64>,
}

/// The operations of a history read so far.
pub struct Recording {
    pub(crate) dialect: Dialect,
    parser: Parser,
    splitter: Splitter,
    /// The operations, in invocation order.
    pub(crate) calls: Vec<Call>,
    /// The operation index and line number of each event.
    pub(crate) events: Vec<(usize, u64)>,
    /// The initial values of individual keys.
    pub(crate) inits: BTreeMap<Datum, Datum>,
    open: BTreeMap<Option<String>, usize>,
    lines: u64,
    bytes: u64,
    /// The number of events at the last call to `watch`.
    pub(crate) events_at_last_watch: usize,
}

impl Recording {
    /// Creates an empty recording, to be filled by `push` or with lines of EDN, JSON events or a
    /// log.
    pub fn new(dialect: Dialect) -> Recording {
        Recording {
            dialect,
            parser: Parser::default(),
            splitter: Splitter::default(),
            calls: Vec::new(),
            events: Vec::new(),
            inits: BTreeMap::new(),
            open: BTreeMap::new(),
            lines: 0,
            bytes: 0,
            events_at_last_watch: 0,
        }
    }

    /// Parses the next line, including its line terminator.
    ///
    /// # Errors
    /// Returns a one-sentence message if the line is invalid. The earlier lines can still be
    /// checked.
    pub fn line(&mut self, line: &str) -> Result<(), String> {
        self.lines += 1;
        self.bytes += line.len() as u64;
        if self.bytes > MAX_BYTES {
            return Err(format!("the history exceeds the limit of {} GB of text", MAX_BYTES >> 30));
        }
        if self.dialect == Dialect::Json {
            return self.splitter.line(line)?.into_iter().try_for_each(|map| self.map(map));
        }
        if self.dialect != Dialect::Log {
            return self.parser.line(line)?.into_iter().try_for_each(|map| self.map(map));
        }
        let Some(log_event) =
            parse_log_event(line).filter(|log_event| log_event.process != ":nemesis")
        else {
            return Ok(());
        };
        let value = match log_event.kind {
            "invoke" | "ok" => self.parser.first(log_event.rest)?.0,
            _ => Datum::Absent,
        };
        let process = Some(log_event.process.to_string());
        self.event(Entry {
            process,
            value,
            ..Entry::new(Kind::named(log_event.kind)?, log_event.f)
        })
    }

    /// Appends an event, as `line` would for its `Entry::edn`. It counts as one line.
    ///
    /// # Errors
    /// Returns a one-sentence message if an invocation lacks its value, or a completion matches no
    /// open invocation. The earlier events can still be checked.
    pub fn push(&mut self, mut entry: Entry) -> Result<(), String> {
        self.lines += 1;
        if entry.process.as_deref() == Some("nemesis") {
            return Ok(());
        }
        name_micro_operations(&entry.f, &mut entry.value);
        self.event(entry)
    }

    /// The number of events.
    pub fn events(&self) -> usize {
        self.events.len()
    }

    /// Whether the input so far is complete, with no unfinished form.
    pub fn whole(&self) -> bool {
        self.dialect == Dialect::Log || self.parser.is_complete() && self.splitter.is_complete()
    }

    /// Whether the operations are enclosed in a list that has been closed.
    pub fn closed(&self) -> bool {
        self.parser.closed || self.splitter.closed
    }

    fn map(&mut self, map: Datum) -> Result<(), String> {
        Fields::of(map).entry()?.map_or(Ok(()), |entry| self.event(entry))
    }

    fn event(&mut self, event: Entry) -> Result<(), String> {
        // A log has no field names that could be misspelt.
        if self.dialect != Dialect::Log {
            event.check_input()?;
        }
        if self.events.len() == MAX_EVENTS {
            return Err(format!("the history exceeds the limit of {MAX_EVENTS} events"));
        }
        let at = self.events.len() as i64 + 1;
        let process = event.process.as_deref().unwrap_or("-").to_string();
        let status = match event.kind {
            Kind::Invoke => return self.invoke(event, process, at),
            Kind::Ok => Status::Ok,
            Kind::Fail => Status::Fail,
            Kind::Info => Status::Unknown,
        };
        let open = self.open.get(&event.process).filter(|n| self.calls[**n].f == event.f);
        let Some(&n) = open else {
            let process = tame(&process, 24);
            let f = tame(&event.f, 24);
            return match status {
                Status::Unknown => Ok(()),
                _ => Err(format!("process {process} completes a `{f}` that it has not invoked")),
            };
        };
        self.open.remove(&event.process);
        let call = &mut self.calls[n];
        (call.ret, call.status) = (Some(at), status);
        call.is_final |= event.is_final;
        if status == Status::Ok {
            call.output = event.value;
        }
        self.events.push((n, self.lines));
        Ok(())
    }

    fn invoke(&mut self, event: Entry, process: String, at: i64) -> Result<(), String> {
        let nameless = event.process.is_none();
        if nameless && self.open.contains_key(&None) {
            return Err("operations overlap but have no `:process` to distinguish them".to_string());
        }
        self.open.insert(event.process, self.calls.len());
        self.events.push((self.calls.len(), self.lines));
        self.calls.push(Call {
            id: event.index.map_or(Value::from(self.lines), Value::from),
            process,
            f: event.f,
            key: event.key,
            input: event.value,
            output: Datum::Absent,
            call: at,
            ret: None,
            status: Status::Unknown,
            is_final: event.is_final,
            index: event.index,
            after: event.after,
        });
        Ok(())
    }
}

impl Call {
    /// The operation's id, escaped for use in messages.
    pub(crate) fn name(&self) -> String {
        tame(&self.id.as_str().map_or_else(|| self.id.to_string(), str::to_string), 24)
    }

    /// Formats the error for an operation that is invalid in the model.
    pub(crate) fn invalid_op_error(&self, why: &str) -> String {
        let value = if items(&self.output).is_empty() { &self.input } else { &self.output };
        format!("op {}, `{} {}`: {why}", self.name(), tame(&self.f, 24), brief(value))
    }
}
