//! A history that is taken in line by line. An `:invoke` opens an operation of its process; `:ok`, `:fail` or
//! `:info` ends it. One that never ends, or whose process goes on without, may have happened. Events are
//! numbered from 1 in the order of the file; those of the nemesis, and an `:info` that ends nothing, are
//! passed over and not counted. A history has at most 4 million events in 1 GB of text.
//!
//! Left out: `:time`. Recorders write events in the order in which they happen, and only that counts.

use std::collections::BTreeMap;

use serde_json::Value;

use super::dialect::{Dialect, logged};
use super::edn::{Parser, brief, items};
use super::entry::{Entry, Fields, Kind, name_micro_operations};
use super::json::Splitter;
use super::picture::tame;
use crate::datum::Datum;
use crate::history::Status;

/// The most events.
const EVENTS: usize = 4_000_000;
/// The most bytes of text.
const BYTES: u64 = 1 << 30;

/// An operation, whatever it means.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    /// The `:index` of its invocation, or else the line of that.
    pub id: Value,
    pub process: String,
    pub f: String,
    pub key: Option<Datum>,
    pub input: Datum,
    /// Absent unless it is ok.
    pub output: Datum,
    /// The numbers of its events.
    pub call: i64,
    pub ret: Option<i64>,
    pub status: Status,
    /// Whether it is marked `:final?`.
    pub last: bool,
    /// The `:index` of its invocation.
    pub index: Option<i64>,
    /// The `:index` of the operation that precedes it in program order.
    pub after: Option<i64>,
}

/// The operations of a history, as far as it has been read.
pub struct Recording {
    pub(crate) dialect: Dialect,
    parser: Parser,
    splitter: Splitter,
    /// By their calls.
    pub(crate) calls: Vec<Call>,
    /// For each event its operation, and its line.
    pub(crate) events: Vec<(usize, u64)>,
    /// The first values of single keys.
    pub(crate) inits: BTreeMap<Datum, Datum>,
    open: BTreeMap<Option<String>, usize>,
    lines: u64,
    bytes: u64,
    /// The length at which it was last judged while it grew.
    pub(crate) watched: usize,
}

impl Recording {
    /// An empty one, for lines of EDN, of JSON events or of a log, or for `push`.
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
            watched: 0,
        }
    }

    /// Takes the next line, with its end.
    ///
    /// # Errors
    /// One sentence if it makes no sense. What was read before it can still be judged.
    pub fn line(&mut self, line: &str) -> Result<(), String> {
        self.lines += 1;
        self.bytes += line.len() as u64;
        if self.bytes > BYTES {
            return Err(format!("more than {} GB of text", BYTES >> 30));
        }
        if self.dialect == Dialect::Json {
            return self.splitter.line(line)?.into_iter().try_for_each(|map| self.map(map));
        }
        if self.dialect != Dialect::Log {
            return self.parser.line(line)?.into_iter().try_for_each(|map| self.map(map));
        }
        let Some(told) = logged(line).filter(|told| told.process != ":nemesis") else {
            return Ok(());
        };
        let value = match told.kind {
            "invoke" | "ok" => self.parser.first(told.rest)?.0,
            _ => Datum::Absent,
        };
        let process = Some(told.process.to_string());
        self.event(Entry { process, value, ..Entry::new(Kind::named(told.kind)?, told.f) })
    }

    /// Takes the next event, as `line` would take its `Entry::edn`. It counts as one line.
    ///
    /// # Errors
    /// One sentence if an invocation lacks its value, or a completion matches no open invocation. The
    /// events before it can still be judged.
    pub fn push(&mut self, mut entry: Entry) -> Result<(), String> {
        self.lines += 1;
        if entry.process.as_deref() == Some("nemesis") {
            return Ok(());
        }
        name_micro_operations(&entry.f, &mut entry.value);
        self.event(entry)
    }

    /// How many events it has.
    pub fn events(&self) -> usize {
        self.events.len()
    }

    /// Whether the lines so far end where a file may.
    pub fn whole(&self) -> bool {
        self.dialect == Dialect::Log || self.parser.whole() && self.splitter.whole()
    }

    /// Whether its operations stand in a list, and that has ended.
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
        if self.events.len() == EVENTS {
            return Err(format!("more than {EVENTS} events"));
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
                _ => Err(format!("process {process} ends a `{f}` that it has not invoked")),
            };
        };
        self.open.remove(&event.process);
        let call = &mut self.calls[n];
        (call.ret, call.status) = (Some(at), status);
        call.last |= event.is_final;
        if status == Status::Ok {
            call.output = event.value;
        }
        self.events.push((n, self.lines));
        Ok(())
    }

    fn invoke(&mut self, event: Entry, process: String, at: i64) -> Result<(), String> {
        let nameless = event.process.is_none();
        if nameless && self.open.contains_key(&None) {
            return Err("operations overlap, and no `:process` tells them apart".to_string());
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
            last: event.is_final,
            index: event.index,
            after: event.after,
        });
        Ok(())
    }
}

impl Call {
    /// How a sentence names it.
    pub(crate) fn name(&self) -> String {
        tame(&self.id.as_str().map_or_else(|| self.id.to_string(), str::to_string), 24)
    }

    /// What to say of it when it has no meaning in a model.
    pub(crate) fn wrong(&self, why: &str) -> String {
        let value = if items(&self.output).is_empty() { &self.input } else { &self.output };
        format!("op {}, `{} {}`: {why}", self.name(), tame(&self.f, 24), brief(value))
    }
}
