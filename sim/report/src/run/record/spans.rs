//! Pairs start and end events into time spans: a host's roles, pauses and disk stalls, client
//! operations, CPU work and fsyncs. Only open spans are held in memory.
//!
//! This module is independent of node types. A role span starts at any event that reports a role,
//! and is labelled with that event's `term` field, if it has one.

use std::any::Any;
use std::collections::BTreeMap;

use host::Event;
use kernel::Time;
use kernel::event::{ClientEvent, KernelEvent, OpEnd};
use kernel::observe::{Actor, Busy, RunActivity};
use kernel::outcome::Outcome;
use kernel::plan::Fired;

use crate::run::idle::heal_time;

/// The maximum number of open spans. Beyond it, a new operation's span is closed immediately.
const OPEN_MAX: usize = 100_000;

/// The activity that a span represents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Role,
    Pause,
    Stall,
    Operation,
    Work,
    Sync,
}

impl Kind {
    pub fn word(self) -> &'static str {
        match self {
            Kind::Role => "role",
            Kind::Pause => "pause",
            Kind::Stall => "stall",
            Kind::Operation => "operation",
            Kind::Work => "work",
            Kind::Sync => "sync",
        }
    }
}

/// A time span on one host.
#[derive(Clone, Debug)]
pub struct Span {
    pub kind: Kind,
    pub actor: Actor,
    pub from_ns: Time,
    pub to_ns: Time,
    pub name: String,
    /// How the span ended, such as `ok` or `interrupted`. May be empty.
    pub end: &'static str,
}

/// The identity of an open span: (host, kind, id within that kind).
type Key = (usize, Kind, u64);

/// Builds spans from observed events.
#[derive(Default)]
pub struct Spans {
    open: BTreeMap<Key, Span>,
    /// Finished spans, which the caller drains.
    pub ended: Vec<Span>,
}

/// Returns whether an event is fully represented by a span, so that it need not be recorded
/// separately.
pub fn is_covered_by_span(seen: &RunActivity<'_>) -> bool {
    let RunActivity::Event { event, .. } = *seen else { return false };
    let client_event = (event as &dyn Any).downcast_ref();
    matches!(client_event, Some(ClientEvent::Invoked { .. } | ClientEvent::Returned { .. }))
}

/// Returns the faults that fired, each with the time at which it ended.
pub fn faults(outcome: &Outcome) -> impl Iterator<Item = (&Fired, Time)> {
    let last_ns = heal_time(outcome).unwrap_or(outcome.virtual_ns);
    outcome.fired.iter().filter(|fault| !fault.hosts.is_empty()).map(move |fault| {
        let due_ns = if fault.lasts == 0 { last_ns } else { fault.at.saturating_add(fault.lasts) };
        (fault, due_ns.min(last_ns).max(fault.at))
    })
}

impl Spans {
    pub fn see(&mut self, at_ns: Time, seen: &RunActivity<'_>) {
        match *seen {
            RunActivity::Event { by, event } => {
                let any: &dyn Any = event;
                if let Some(event) = any.downcast_ref() {
                    self.on_kernel_event(at_ns, by, event);
                } else if let Some(event) = any.downcast_ref() {
                    self.on_client_event(at_ns, by, event);
                } else if let Some(role) = event.role() {
                    let term = term(&format!("{event:?}")).map(|term| format!(", term {term}"));
                    let name = role.word.to_string() + &term.unwrap_or_default();
                    self.begin(at_ns, by, (Kind::Role, 0), name);
                }
            }
            RunActivity::Began { by, ticket, what: Busy::Work(kind) } => {
                self.begin(at_ns, by, (Kind::Work, ticket), kind.into());
            }
            RunActivity::Began { by, ticket, what: Busy::Sync(class) } => {
                self.begin(at_ns, by, (Kind::Sync, ticket), format!("fsync {class}"));
            }
            RunActivity::Ended { host, ticket } => {
                self.end(at_ns, (host, Kind::Work, ticket), "");
                self.end(at_ns, (host, Kind::Sync, ticket), "");
            }
            _ => {}
        }
    }

    fn on_kernel_event(&mut self, at_ns: Time, by: Actor, event: &KernelEvent) {
        let mut begin = |kind, name: &str| self.begin(at_ns, by, (kind, 0), name.into());
        match event {
            KernelEvent::Booted { .. } => begin(Kind::Role, "up"),
            KernelEvent::Paused => begin(Kind::Pause, "paused"),
            KernelEvent::DiskStalled => begin(Kind::Stall, "disk stalled"),
            KernelEvent::Resumed { .. } => self.end(at_ns, (by.host, Kind::Pause, 0), ""),
            KernelEvent::DiskGoesOn { .. } => self.end(at_ns, (by.host, Kind::Stall, 0), ""),
            KernelEvent::Collected { ns, .. } => {
                self.begin(
                    at_ns.saturating_sub(*ns),
                    by,
                    (Kind::Pause, 1),
                    "garbage collection".into(),
                );
                self.end(at_ns, (by.host, Kind::Pause, 1), "");
            }
            _ if event.role().is_some() => {
                begin(Kind::Role, &format!("down, {}", event.word().replace('_', " ")));
                let process_spans = (by.host, Kind::Operation, 0)..=(by.host, Kind::Sync, u64::MAX);
                let keys: Vec<Key> = self.open.range(process_spans).map(|(key, _)| *key).collect();
                keys.into_iter().for_each(|key| self.end(at_ns, key, "interrupted"));
            }
            _ => {}
        }
    }

    fn on_client_event(&mut self, at_ns: Time, by: Actor, event: &ClientEvent) {
        match event {
            ClientEvent::Invoked { op, .. } => {
                self.begin(at_ns, by, (Kind::Operation, *op), event.text());
                if self.open.len() > OPEN_MAX {
                    self.end(at_ns, (by.host, Kind::Operation, *op), "end not recorded");
                }
            }
            ClientEvent::Returned { op, end, version, .. } => {
                let key = (by.host, Kind::Operation, *op);
                if let Some(span) = self.open.get_mut(&key).filter(|_| *version > 0) {
                    span.name.push_str(&format!(", version {version}"));
                }
                let end = match end {
                    OpEnd::Ok => "ok",
                    OpEnd::Fail => "failed",
                    OpEnd::Unknown => "unknown",
                };
                self.end(at_ns, key, end);
            }
            _ => {}
        }
    }

    /// Starts a span, and ends the open span with the same key. Does nothing if that span has the
    /// same name.
    fn begin(&mut self, at_ns: Time, by: Actor, (kind, id): (Kind, u64), name: String) {
        let key = (by.host, kind, id);
        if self.open.get(&key).is_none_or(|open| open.name != name) {
            self.end(at_ns, key, "");
            self.open
                .insert(key, Span { kind, actor: by, from_ns: at_ns, to_ns: at_ns, name, end: "" });
        }
    }

    fn end(&mut self, to_ns: Time, key: Key, end: &'static str) {
        self.ended.extend(self.open.remove(&key).map(|span| Span { to_ns, end, ..span }));
    }

    /// Ends all open spans at the end of the run.
    pub fn end_all(&mut self, to_ns: Time) {
        for span in std::mem::take(&mut self.open).into_values() {
            let end = if matches!(span.kind, Kind::Role | Kind::Pause | Kind::Stall) {
                ""
            } else {
                "unfinished"
            };
            self.ended.push(Span { to_ns, end, ..span });
        }
    }
}

/// Extracts the `term` field from an event's `Debug` output.
fn term(fields: &str) -> Option<u64> {
    fields.split_once(" term: ")?.1.split([',', ' ']).next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn term_ignores_fields_with_a_similar_name() {
        assert_eq!(term("Leader { last_term: 3, term: 4 }"), Some(4));
        assert_eq!(term("Leader { term: 14, last_term: 3 }"), Some(14));
        assert_eq!(term("Primary { last_term: 3 }"), None);
    }

    #[test]
    fn crash_interrupts_the_hosts_fsyncs_but_not_its_disk_stall() {
        let mut spans = Spans::default();
        let on = |host| Actor { host, ..Actor::default() };
        spans.see(1, &RunActivity::Event { by: on(0), event: &KernelEvent::DiskStalled });
        for host in [0, 1] {
            spans.see(2, &RunActivity::Began { by: on(host), ticket: 7, what: Busy::Sync("wal") });
        }
        spans.see(3, &RunActivity::Event { by: on(0), event: &KernelEvent::Crashed { tasks: 1 } });
        spans.end_all(9);
        let actual: Vec<_> = spans.ended.iter().map(|s| (&*s.name, s.to_ns, s.end)).collect();
        let want = [
            ("fsync wal", 3, "interrupted"),
            ("down, crashed", 9, ""),
            ("disk stalled", 9, ""),
            ("fsync wal", 9, "unfinished"),
        ];
        assert_eq!(actual, want);
    }
}
