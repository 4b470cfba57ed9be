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
use util::{Invalid, invalid};

use super::dialect::{Dialect, parse_log_event};
use super::edn::{EdnParser, abbreviated_edn, collection_items};
use super::entry::{EventFields, JepsenEvent, JepsenEventType, keywordize_micro_ops};
use super::json::JsonEventSplitter;
use super::picture::escape_and_truncate;
use crate::datum::Datum;
use crate::history::Status;

/// The maximum number of events in a history.
const MAX_EVENTS: usize = 4_000_000;
/// The maximum size of a history's text.
const MAX_HISTORY_BYTES: u64 = 1 << 30;

/// An operation, independent of any model.
#[derive(Clone, Debug)]
pub(crate) struct RecordedOp {
    /// The `:index` of its invocation, or else the invocation's line number.
    pub id: Value,
    pub process: String,
    pub f: String,
    pub key: Option<Datum>,
    pub input: Datum,
    /// The result, or absent unless the operation completed `ok`.
    pub output: Datum,
    /// The event number of the invocation. `return_position` is that of the completion.
    pub invoke_position: i64,
    pub return_position: Option<i64>,
    pub status: Status,
    /// Whether it is marked `:final?`.
    pub is_final: bool,
    /// The `:index` of its invocation.
    pub jepsen_index: Option<i64>,
    /// The `:index` of the operation that precedes it in program order.
    pub predecessor_index: Option<i64>,
    /// Whether it is an `assign` that may rewind its partitions.
    pub seeks_to_beginning: bool,
}

/// The operations of a history read so far.
pub struct Recording {
    pub(crate) dialect: Dialect,
    edn_parser: EdnParser,
    json_splitter: JsonEventSplitter,
    /// The operations, in invocation order.
    pub(crate) ops: Vec<RecordedOp>,
    /// The operation index and line number of each event.
    pub(crate) op_and_line_by_event: Vec<(usize, u64)>,
    /// The initial values of individual keys.
    pub(crate) initial_values: BTreeMap<Datum, Datum>,
    open_op_by_process: BTreeMap<Option<String>, usize>,
    lines_read: u64,
    bytes_read: u64,
    /// The number of events at the last call to `watch`.
    pub(crate) events_at_last_watch: usize,
}

impl Recording {
    /// Creates an empty recording, to be filled by `push_event` or with lines of EDN, JSON events
    /// or a log.
    pub fn new(dialect: Dialect) -> Recording {
        Recording {
            dialect,
            edn_parser: EdnParser::default(),
            json_splitter: JsonEventSplitter::default(),
            ops: Vec::new(),
            op_and_line_by_event: Vec::new(),
            initial_values: BTreeMap::new(),
            open_op_by_process: BTreeMap::new(),
            lines_read: 0,
            bytes_read: 0,
            events_at_last_watch: 0,
        }
    }

    /// Parses the next line, including its line terminator.
    ///
    /// # Errors
    /// Returns a one-sentence message if the line is invalid. The earlier lines can still be
    /// checked.
    pub fn line(&mut self, line: &str) -> Result<(), Invalid> {
        self.lines_read += 1;
        self.bytes_read += line.len() as u64;
        if self.bytes_read > MAX_HISTORY_BYTES {
            return Err(invalid!(
                "the history exceeds the limit of {} GB of text",
                MAX_HISTORY_BYTES >> 30
            ));
        }
        if self.dialect == Dialect::Json {
            return self
                .json_splitter
                .feed_line(line)?
                .into_iter()
                .try_for_each(|map| self.record_event_map(map));
        }
        if self.dialect != Dialect::Log {
            return self
                .edn_parser
                .feed_line(line)?
                .into_iter()
                .try_for_each(|map| self.record_event_map(map));
        }
        let Some(log_event) =
            parse_log_event(line).filter(|log_event| log_event.process != ":nemesis")
        else {
            return Ok(());
        };
        let value = match log_event.kind {
            "invoke" | "ok" => self.edn_parser.parse_first_form(log_event.value_text)?.0,
            _ => Datum::Absent,
        };
        let process = Some(log_event.process.to_string());
        self.record_event(JepsenEvent {
            process,
            value,
            ..JepsenEvent::new(JepsenEventType::from_name(log_event.kind)?, log_event.f)
        })
    }

    /// Appends an event, as `line` would for its `JepsenEvent::to_edn`. It counts as one line.
    ///
    /// # Errors
    /// Returns a one-sentence message if an invocation lacks its value, or a completion matches no
    /// open invocation. The earlier events can still be checked.
    pub fn push_event(&mut self, mut entry: JepsenEvent) -> Result<(), Invalid> {
        self.lines_read += 1;
        if entry.process.as_deref() == Some("nemesis") {
            return Ok(());
        }
        keywordize_micro_ops(&entry.f, &mut entry.value);
        self.record_event(entry)
    }

    /// The number of events.
    pub fn event_count(&self) -> usize {
        self.op_and_line_by_event.len()
    }

    /// Whether the input so far is complete, with no unfinished form.
    pub fn has_no_open_form(&self) -> bool {
        self.dialect == Dialect::Log
            || self.edn_parser.is_complete() && self.json_splitter.is_complete()
    }

    /// Whether the operations are enclosed in a list that has been closed.
    pub fn is_outer_list_closed(&self) -> bool {
        self.edn_parser.outer_list_closed || self.json_splitter.outer_array_closed
    }

    fn record_event_map(&mut self, map: Datum) -> Result<(), Invalid> {
        EventFields::of(map).into_event()?.map_or(Ok(()), |entry| self.record_event(entry))
    }

    fn record_event(&mut self, event: JepsenEvent) -> Result<(), Invalid> {
        // A log has no field names that could be misspelt.
        if self.dialect != Dialect::Log {
            event.require_invoke_argument()?;
        }
        if self.op_and_line_by_event.len() == MAX_EVENTS {
            return Err(invalid!("the history exceeds the limit of {MAX_EVENTS} events"));
        }
        let at = self.op_and_line_by_event.len() as i64 + 1;
        let process = event.process.as_deref().unwrap_or("-").to_string();
        let status = match event.kind {
            JepsenEventType::Invoke => return self.record_invocation(event, process, at),
            JepsenEventType::Ok => Status::Ok,
            JepsenEventType::Fail => Status::Fail,
            JepsenEventType::Info => Status::Unknown,
        };
        let open =
            self.open_op_by_process.get(&event.process).filter(|n| self.ops[**n].f == event.f);
        let Some(&n) = open else {
            let process = escape_and_truncate(&process, 24);
            let f = escape_and_truncate(&event.f, 24);
            return match status {
                Status::Unknown => Ok(()),
                _ => Err(invalid!("process {process} completes a `{f}` that it has not invoked")),
            };
        };
        self.open_op_by_process.remove(&event.process);
        let op = &mut self.ops[n];
        (op.return_position, op.status) = (Some(at), status);
        op.is_final |= event.is_final;
        if status == Status::Ok {
            op.output = event.value;
        }
        self.op_and_line_by_event.push((n, self.lines_read));
        Ok(())
    }

    fn record_invocation(
        &mut self,
        event: JepsenEvent,
        process: String,
        at: i64,
    ) -> Result<(), Invalid> {
        let nameless = event.process.is_none();
        if nameless && self.open_op_by_process.contains_key(&None) {
            return Err("operations overlap but have no `:process` to distinguish them".into());
        }
        self.open_op_by_process.insert(event.process, self.ops.len());
        self.op_and_line_by_event.push((self.ops.len(), self.lines_read));
        self.ops.push(RecordedOp {
            id: event.index.map_or(Value::from(self.lines_read), Value::from),
            process,
            f: event.f,
            key: event.key,
            input: event.value,
            output: Datum::Absent,
            invoke_position: at,
            return_position: None,
            status: Status::Unknown,
            is_final: event.is_final,
            jepsen_index: event.index,
            predecessor_index: event.predecessor_index,
            seeks_to_beginning: event.seeks_to_beginning,
        });
        Ok(())
    }
}

impl RecordedOp {
    /// The operation's id, escaped for use in messages.
    pub(crate) fn display_id(&self) -> String {
        escape_and_truncate(
            &self.id.as_str().map_or_else(|| self.id.to_string(), str::to_string),
            24,
        )
    }

    /// Formats the error for an operation that is invalid in the model.
    pub(crate) fn invalid_op_error(&self, why: &str) -> String {
        let value =
            if collection_items(&self.output).is_empty() { &self.input } else { &self.output };
        format!(
            "op {}, `{} {}`: {why}",
            self.display_id(),
            escape_and_truncate(&self.f, 24),
            abbreviated_edn(value)
        )
    }
}
