//! Pairs start and end events into time spans: a host's roles, pauses and disk stalls, client
//! operations, CPU work and fsyncs. Only open spans are held in memory.
//!
//! This module is independent of node types. A role span starts at any event that reports a role,
//! and is labelled with that event's `term` field, if it has one.

use std::any::Any;
use std::collections::BTreeMap;

use host::Event;
use record::event::{ClientEvent, KernelEvent, OpOutcome};
use seed::Time;
use seed::observe::{Actor, BusyReason, ObservedActivity};

/// The maximum number of open spans. Beyond it, a new operation's span is closed immediately.
const OPEN_SPANS_MAX: usize = 100_000;

/// The activity that a span represents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SpanKind {
    Role,
    Pause,
    DiskStall,
    Operation,
    CpuWork,
    Fsync,
}

impl SpanKind {
    pub fn name(self) -> &'static str {
        match self {
            SpanKind::Role => "role",
            SpanKind::Pause => "pause",
            SpanKind::DiskStall => "stall",
            SpanKind::Operation => "operation",
            SpanKind::CpuWork => "work",
            SpanKind::Fsync => "sync",
        }
    }
}

/// A time span on one host.
#[derive(Clone, Debug)]
pub struct HostSpan {
    pub kind: SpanKind,
    pub actor: Actor,
    pub from_ns: Time,
    pub to_ns: Time,
    pub name: String,
    /// How the span ended, such as `ok` or `interrupted`. May be empty.
    pub outcome: &'static str,
}

/// The identity of an open span: (host, kind, id within that kind).
type OpenSpanKey = (usize, SpanKind, u64);

/// Builds spans from observed events.
#[derive(Default)]
pub struct SpanBuilder {
    open: BTreeMap<OpenSpanKey, HostSpan>,
    /// Finished spans, which the caller drains.
    pub ended: Vec<HostSpan>,
}

/// Returns whether an event is fully represented by a span, so that it need not be recorded
/// separately.
pub(crate) fn is_covered_by_span(activity: &ObservedActivity<'_>) -> bool {
    let ObservedActivity::Event { event, .. } = *activity else { return false };
    let client_event = (event as &dyn Any).downcast_ref();
    matches!(client_event, Some(ClientEvent::Invoked { .. } | ClientEvent::Returned { .. }))
}

impl SpanBuilder {
    pub(crate) fn record_activity(&mut self, at_ns: Time, activity: &ObservedActivity<'_>) {
        match *activity {
            ObservedActivity::Event { by, event } => {
                let any: &dyn Any = event;
                if let Some(event) = any.downcast_ref() {
                    self.on_simulator_event(at_ns, by, event);
                } else if let Some(event) = any.downcast_ref() {
                    self.on_client_event(at_ns, by, event);
                } else if let Some(role) = event.role() {
                    let term = parse_term_field(&format!("{event:?}"))
                        .map(|term| format!(", term {term}"));
                    let name = role.word.to_string() + &term.unwrap_or_default();
                    self.begin(at_ns, by, (SpanKind::Role, 0), name);
                }
            }
            ObservedActivity::Began { by, ticket, what: BusyReason::Work(kind) } => {
                self.begin(at_ns, by, (SpanKind::CpuWork, ticket), kind.into());
            }
            ObservedActivity::Began { by, ticket, what: BusyReason::Sync(class) } => {
                self.begin(at_ns, by, (SpanKind::Fsync, ticket), format!("fsync {class}"));
            }
            ObservedActivity::Ended { host, ticket } => {
                self.end(at_ns, (host, SpanKind::CpuWork, ticket), "");
                self.end(at_ns, (host, SpanKind::Fsync, ticket), "");
            }
            _ => {}
        }
    }

    fn on_simulator_event(&mut self, at_ns: Time, by: Actor, event: &KernelEvent) {
        let mut begin = |kind, name: &str| self.begin(at_ns, by, (kind, 0), name.into());
        match event {
            KernelEvent::Booted { .. } => begin(SpanKind::Role, "up"),
            KernelEvent::Paused => begin(SpanKind::Pause, "paused"),
            KernelEvent::DiskStalled => begin(SpanKind::DiskStall, "disk stalled"),
            KernelEvent::Resumed { .. } => self.end(at_ns, (by.host, SpanKind::Pause, 0), ""),
            KernelEvent::DiskGoesOn { .. } => {
                self.end(at_ns, (by.host, SpanKind::DiskStall, 0), "")
            }
            KernelEvent::Collected { ns, .. } => {
                self.begin(
                    at_ns.saturating_sub(*ns),
                    by,
                    (SpanKind::Pause, 1),
                    "garbage collection".into(),
                );
                self.end(at_ns, (by.host, SpanKind::Pause, 1), "");
            }
            _ if event.role().is_some() => {
                begin(SpanKind::Role, &format!("down, {}", event.word().replace('_', " ")));
                let process_spans =
                    (by.host, SpanKind::Operation, 0)..=(by.host, SpanKind::Fsync, u64::MAX);
                let keys: Vec<OpenSpanKey> =
                    self.open.range(process_spans).map(|(key, _)| *key).collect();
                keys.into_iter().for_each(|key| self.end(at_ns, key, "interrupted"));
            }
            _ => {}
        }
    }

    fn on_client_event(&mut self, at_ns: Time, by: Actor, event: &ClientEvent) {
        match event {
            ClientEvent::Invoked { op, .. } => {
                self.begin(at_ns, by, (SpanKind::Operation, *op), event.text());
                if self.open.len() > OPEN_SPANS_MAX {
                    self.end(at_ns, (by.host, SpanKind::Operation, *op), "end not recorded");
                }
            }
            ClientEvent::Returned { op, end, version, .. } => {
                let key = (by.host, SpanKind::Operation, *op);
                if let Some(span) = self.open.get_mut(&key).filter(|_| *version > 0) {
                    span.name.push_str(&format!(", version {version}"));
                }
                let end = match end {
                    OpOutcome::Ok => "ok",
                    OpOutcome::Fail => "failed",
                    OpOutcome::Unknown => "unknown",
                };
                self.end(at_ns, key, end);
            }
            _ => {}
        }
    }

    /// Starts a span, and ends the open span with the same key. Does nothing if that span has the
    /// same name.
    fn begin(&mut self, at_ns: Time, by: Actor, (kind, id): (SpanKind, u64), name: String) {
        let key = (by.host, kind, id);
        if self.open.get(&key).is_none_or(|open| open.name != name) {
            self.end(at_ns, key, "");
            self.open.insert(
                key,
                HostSpan { kind, actor: by, from_ns: at_ns, to_ns: at_ns, name, outcome: "" },
            );
        }
    }

    fn end(&mut self, to_ns: Time, key: OpenSpanKey, outcome: &'static str) {
        self.ended.extend(self.open.remove(&key).map(|span| HostSpan { to_ns, outcome, ..span }));
    }

    /// Ends all open spans at the end of the run.
    pub(crate) fn end_all(&mut self, to_ns: Time) {
        for span in std::mem::take(&mut self.open).into_values() {
            let outcome =
                if matches!(span.kind, SpanKind::Role | SpanKind::Pause | SpanKind::DiskStall) {
                    ""
                } else {
                    "unfinished"
                };
            self.ended.push(HostSpan { to_ns, outcome, ..span });
        }
    }
}

/// Extracts the `term` field from an event's `Debug` output.
fn parse_term_field(fields: &str) -> Option<u64> {
    fields.split_once(" term: ")?.1.split([',', ' ']).next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn term_ignores_fields_with_a_similar_name() {
        assert_eq!(parse_term_field("Leader { last_term: 3, term: 4 }"), Some(4));
        assert_eq!(parse_term_field("Leader { term: 14, last_term: 3 }"), Some(14));
        assert_eq!(parse_term_field("Primary { last_term: 3 }"), None);
    }

    #[test]
    fn crash_interrupts_the_hosts_fsyncs_but_not_its_disk_stall() {
        let mut spans = SpanBuilder::default();
        let on = |host| Actor { host, ..Actor::default() };
        spans.record_activity(
            1,
            &ObservedActivity::Event { by: on(0), event: &KernelEvent::DiskStalled },
        );
        for host in [0, 1] {
            spans.record_activity(
                2,
                &ObservedActivity::Began { by: on(host), ticket: 7, what: BusyReason::Sync("wal") },
            );
        }
        spans.record_activity(
            3,
            &ObservedActivity::Event { by: on(0), event: &KernelEvent::Crashed { tasks: 1 } },
        );
        spans.end_all(9);
        let actual: Vec<_> = spans.ended.iter().map(|s| (&*s.name, s.to_ns, s.outcome)).collect();
        let want = [
            ("fsync wal", 3, "interrupted"),
            ("down, crashed", 9, ""),
            ("disk stalled", 9, ""),
            ("fsync wal", 9, "unfinished"),
        ];
        assert_eq!(actual, want);
    }
}
