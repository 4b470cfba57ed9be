//! What remains of `linearizable` for a system that may serve old data: a read returns only what
//! clients wrote, and no element more often than it was added. `check.allow_stale_reads` replaces
//! `linearizable` with it.

use std::collections::{BTreeMap, BTreeSet};

use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::event::{ClientEvent, OpOutcome};
use seed::registry::CheckDefinition;

use crate::common::entry::define_invariant;
use crate::generic::client::history::{ClientKindDispatch, RequiredGuarantee};

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "every read returns data that clients wrote, however old, and has no duplicates",
    |argument| ClientKindDispatch::<ReadsValid>::make_check(argument, RequiredGuarantee::Written),
);

type KeyAndValue = (String, u64);

/// The check for clients of built-in nodes, whose values are unique.
#[derive(Default)]
struct ReadsValid {
    /// The writes that were invoked and have not failed.
    written: BTreeSet<KeyAndValue>,
    /// By the client's host and the operation's number.
    pending_writes: BTreeMap<(usize, u64), KeyAndValue>,
    /// The values that reads returned.
    read: BTreeSet<KeyAndValue>,
    read_count: u64,
    broken_rule: &'static str,
}

impl ReadsValid {
    fn check_event(&mut self, host: usize, event: &ClientEvent) -> Result<(), String> {
        match event {
            ClientEvent::Invoked { op, kind: "put" | "cas", key, value, .. } => {
                self.written.insert((key.clone(), *value));
                self.pending_writes.insert((host, *op), (key.clone(), *value));
            }
            ClientEvent::Returned { op, end, .. } => {
                let write = self.pending_writes.remove(&(host, *op));
                let Some(write) = write.filter(|_| *end == OpOutcome::Fail) else { return Ok(()) };
                self.written.remove(&write);
                if self.read.contains(&write) {
                    self.broken_rule = "failed_write_applied";
                    return Err(format!("op {op} failed, but its value of {} was read", write.0));
                }
            }
            ClientEvent::Read { key, found, .. } | ClientEvent::ReadBack { key, found, .. } => {
                self.read_count += 1;
                let Some((version, value)) = found else { return Ok(()) };
                let read = (key.clone(), *value);
                if !self.written.contains(&read) {
                    self.broken_rule = "unwritten_value";
                    return Err(format!(
                        "version {version} of {key} has a value whose write had failed or was never requested"
                    ));
                }
                self.read.insert(read);
            }
            _ => {}
        }
        Ok(())
    }
}

impl Check for ReadsValid {
    hears!(ClientEvent);
    compares!(|check| check.read_count);
    violation_code!(|check| check.broken_rule);

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        let result = observed.get().map_or(Ok(()), |event| self.check_event(observed.host, event));
        result.map_err(|text| Finding::on_host(observed.host, text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn broken_rule(events: &[ClientEvent]) -> &'static str {
        let mut check = ReadsValid::default();
        let _ = events.iter().try_for_each(|event| check.check_event(0, event));
        check.broken_rule
    }

    #[test]
    fn old_values_are_valid_but_unwritten_and_failed_ones_are_not() {
        let key = || "k".to_string();
        let put = |op| ClientEvent::Invoked { client: 0, op, kind: "put", key: key(), value: op };
        let end = |op, end| ClientEvent::Returned { client: 0, op, end, version: op, value: op };
        let read =
            |value| ClientEvent::Read { client: 0, op: 9, key: key(), found: Some((1, value)) };
        let ok = OpOutcome::Ok;
        assert_eq!(broken_rule(&[put(1), end(1, ok), put(2), end(2, ok), read(2), read(1)]), "");
        assert_eq!(broken_rule(&[put(1), end(1, ok), read(2)]), "unwritten_value");
        assert_eq!(broken_rule(&[put(1), end(1, OpOutcome::Fail), read(1)]), "unwritten_value");
        assert_eq!(
            broken_rule(&[put(1), read(1), end(1, OpOutcome::Fail)]),
            "failed_write_applied"
        );
    }
}
