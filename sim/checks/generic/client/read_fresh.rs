//! Checks that no read is stale. A read must return at least the newest version of the key that was
//! acknowledged, or returned by another read, before the read began. A key's version increases with
//! each write, so an older version is a stale read. A written key that is missing was lost, unless
//! a delete may have followed.
//!
//! A delete may have followed if it was acknowledged with a later version, is in flight, or has an
//! unknown outcome. A read that finds a known version missing proves that such a delete took
//! effect, so later reads must not return that version or an older one. An unacknowledged write
//! does not constrain reads until a read returns it. Range reads are checked key by key.
//!
//! Not checked: whether a value matches its version, the order of concurrent reads, and whether the
//! keys of a range read ever existed together. A delete with an unknown outcome excuses a missing
//! key permanently. With sessions, such a delete can no longer take effect once the client's next
//! command is acknowledged, but this check does not track sessions. Source: Herlihy and Wing,
//! Linearizability (1990). This is the part of it that is cheap to check for a versioned register.
//!
//! A key without versions, such as any key of an unmodified program, is checked for linearizability
//! instead.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use record::event::{ClientEvent, KernelEvent, OpOutcome};
use record::evidence::CheckEvidence;
use seed::check::{Check, CheckView, Conclusion, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::client::history::{ClientKindDispatch, HostName, KeyOp, NodeVerdict, RequiredGuarantee};
use crate::common::entry::define_invariant;
use crate::common::operation::OperationKind;
use crate::common::phase::ends_load;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "no read returns an older version than one that was acknowledged, or returned by another \
     read, before it began",
    |argument| {
        ClientKindDispatch::<ReadFresh>::make_check(argument, RequiredGuarantee::Linearizable)
    },
);

/// An operation's id: (client host, operation number).
type OpId = (usize, u64);

/// How a version became known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum VersionObservation {
    Written,
    Deleted,
    Read,
    /// A read found the key missing after this version was known.
    ReadMissing,
}

/// A lower bound on the version that reads of a key may return.
#[derive(Clone, Copy, Debug)]
struct VersionFloor {
    /// The bound applies to reads that began at or after this logical time.
    applies_from: u64,
    version: u64,
    source: VersionObservation,
}

impl VersionFloor {
    /// Returns the sort key of the bound: its version, then whether that version was deleted.
    fn sort_key(&self) -> (u64, bool) {
        (
            self.version,
            matches!(self.source, VersionObservation::Deleted | VersionObservation::ReadMissing),
        )
    }
}

/// The known versions and deletes of one key.
#[derive(Default)]
struct KeyVersions {
    /// Lower bounds, ascending by time and rank. The last is current; the others apply to reads in
    /// flight.
    floors: VecDeque<VersionFloor>,
    /// The highest version of an acknowledged delete.
    max_deleted_version: u64,
    /// The number of deletes that are in flight or have an unknown outcome.
    possible_deletes: u64,
}

impl KeyVersions {
    fn raise_floor(&mut self, floor: VersionFloor, oldest_read: u64) {
        if self.floors.back().is_some_and(|f| f.sort_key() >= floor.sort_key())
            || floor.version == 0
        {
            return;
        }
        self.floors.push_back(floor);
        while self.floors.get(1).is_some_and(|next| next.applies_from <= oldest_read) {
            self.floors.pop_front();
        }
    }

    /// Returns the lower bound for a read that began at logical time `started_at`.
    fn floor_at(&self, started_at: u64) -> Option<&VersionFloor> {
        self.floors.iter().rev().find(|f| f.applies_from <= started_at)
    }
}

/// A read that returned less than its lower bound.
#[derive(Debug)]
struct StaleRead {
    text: String,
    floor_version: u64,
}

/// The state of each key, and the operations in flight.
#[derive(Default)]
struct ReadFresh {
    verdict: NodeVerdict,
    keys: BTreeMap<String, KeyVersions>,
    /// The key of each write in flight, and whether the write is a delete.
    writes_in_flight: BTreeMap<OpId, (String, bool)>,
    /// Reads in flight and their start times.
    reads_in_flight: BTreeMap<OpId, u64>,
    /// The same reads as in `reads_in_flight`, sorted by start time.
    in_flight_reads_by_start: BTreeSet<(u64, OpId)>,
    /// A logical clock that advances whenever a version is observed.
    logical_clock: u64,
}

impl ReadFresh {
    fn begin_write(&mut self, op: OpId, key: &str, is_delete: bool) {
        self.writes_in_flight.insert(op, (key.to_string(), is_delete));
        self.key_versions_mut(key).possible_deletes += u64::from(is_delete);
    }

    fn begin_read(&mut self, op: OpId) {
        self.reads_in_flight.insert(op, self.logical_clock);
        self.in_flight_reads_by_start.insert((self.logical_clock, op));
    }

    fn complete_operation(&mut self, op: OpId, outcome: OpOutcome, version: u64) {
        if let Some(started_at) = self.reads_in_flight.remove(&op) {
            self.in_flight_reads_by_start.remove(&(started_at, op));
        }
        let Some((name, is_delete)) = self.writes_in_flight.remove(&op) else { return };
        let source =
            if is_delete { VersionObservation::Deleted } else { VersionObservation::Written };
        let key = self.keys.get_mut(&name).expect("the key was inserted when the write began");
        match outcome {
            OpOutcome::Ok if version > 0 => {
                if is_delete {
                    key.possible_deletes -= 1;
                    key.max_deleted_version = key.max_deleted_version.max(version);
                }
                self.raise_floor(&name, version, source);
            }
            OpOutcome::Fail => key.possible_deletes -= u64::from(is_delete),
            OpOutcome::Ok | OpOutcome::Unknown => {}
        }
    }

    fn raise_floor(&mut self, name: &str, version: u64, source: VersionObservation) {
        self.logical_clock += 1;
        let oldest = self
            .in_flight_reads_by_start
            .first()
            .map_or(self.logical_clock, |(started_at, _)| *started_at);
        let floor = VersionFloor { applies_from: self.logical_clock, version, source };
        self.key_versions_mut(name).raise_floor(floor, oldest);
    }

    fn key_versions_mut(&mut self, name: &str) -> &mut KeyVersions {
        if !self.keys.contains_key(name) {
            self.keys.insert(name.to_string(), KeyVersions::default());
        }
        self.keys.get_mut(name).expect("inserted above")
    }

    /// Checks the version that a read returned (`None` if the key was missing).
    fn check_read(&mut self, op: OpId, name: &str, found: Option<u64>) -> Result<(), StaleRead> {
        let Some(started_at) = self.reads_in_flight.get(&op) else { return Ok(()) };
        let key = self.keys.get(name);
        let floor = key.and_then(|key| key.floor_at(*started_at)).copied();
        let result = match (key, floor, found) {
            (Some(key), Some(floor), None) => {
                let gone = key.possible_deletes > 0 || key.max_deleted_version >= floor.version;
                if gone { Ok(()) } else { Err((floor, "nothing".to_string())) }
            }
            (_, Some(floor), Some(version)) if (version, false) < floor.sort_key() => {
                Err((floor, format!("version {version}")))
            }
            _ => Ok(()),
        };
        match (floor, found) {
            (_, Some(version)) => self.raise_floor(name, version, VersionObservation::Read),
            (Some(floor), None) => {
                self.raise_floor(name, floor.version, VersionObservation::ReadMissing)
            }
            (None, None) => {}
        }
        result.map_err(|(floor, what)| {
            let how = match floor.source {
                VersionObservation::Written => "acknowledged",
                VersionObservation::Deleted => "acknowledged as deleted",
                VersionObservation::Read => "found by a read",
                VersionObservation::ReadMissing => "seen as deleted by a read",
            };
            let version = floor.version;
            let text = format!(
                "found {what}, though version {version} had been {how} before the read began"
            );
            StaleRead { text, floor_version: version }
        })
    }

    fn check_event(
        &mut self,
        observed: &ObservedEvent<'_>,
        host_name: HostName<'_>,
    ) -> Result<(), Finding> {
        // The read-back is left to `acked_durable`.
        if let Some(ClientEvent::ReadBack { .. }) = observed.get() {
            return Ok(());
        }
        let recorded = self.verdict.history.record(observed);
        match observed.get() {
            Some(ClientEvent::Invoked { op, kind, key, .. }) => {
                let op = (observed.host, *op);
                match OperationKind::from_name(kind) {
                    Some(OperationKind::Write) => self.begin_write(op, key, false),
                    Some(OperationKind::Delete) => self.begin_write(op, key, true),
                    Some(OperationKind::Read | OperationKind::RangeRead) | None => {
                        self.begin_read(op)
                    }
                }
            }
            Some(ClientEvent::Returned { op, end, version, .. }) => {
                self.complete_operation((observed.host, *op), *end, *version);
            }
            Some(ClientEvent::Read { op, key, found, .. }) => {
                let version = found.map(|(version, _)| version);
                if version != Some(0)
                    && let Err(stale) = self.check_read((observed.host, *op), key, version)
                    && let Some(read) = recorded
                {
                    let client = host_name(observed.host);
                    let StaleRead { text, floor_version } = stale;
                    let rule =
                        broken_rule!("stale_read", "op {op} of {client} read {key} and {text}");
                    let versions = [version.unwrap_or(0), floor_version];
                    return self.verdict.report_versions(rule, read, &versions, host_name);
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Forgets the reads in flight, which will not complete after the load phase.
    fn forget_reads_in_flight(&mut self) {
        self.reads_in_flight.clear();
        self.in_flight_reads_by_start.clear();
    }
}

impl Check for ReadFresh {
    hears!(KernelEvent, ClientEvent);
    compares!(|check| check.verdict.read_count());
    stored_violation_kind!(|check| check.verdict.kind);

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        if ends_load(observed, view) {
            self.forget_reads_in_flight();
        }
        self.check_event(observed, &|host| view.host_name(host).to_string())
    }

    fn conclude(&mut self, view: &CheckView<'_>) -> Conclusion {
        self.verdict.check_keys(
            RequiredGuarantee::Linearizable,
            |key| key.ops.iter().any(KeyOp::lacks_version),
            &|host| view.host_name(host).to_string(),
        )
    }

    fn evidence(&self, view: &CheckView<'_>) -> CheckEvidence {
        let evidence = self.verdict.evidence("read_fresh", view);
        evidence.with_count(self.verdict.read_count(), "reads fresh")
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::client::history::node_tests::{NodeScript, host_name, store_runs};

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2_000))]

        /// The rules about versions blame only reads that returned an earlier state, and find every
        /// stale read that `judge` finds, unless a delete may explain it.
        #[test]
        fn versions_agree_with_judge(run in store_runs()) {
            let script = run.script.without_read_back();
            let mut check = ReadFresh::default();
            let result = script.events().try_for_each(|event| check.check_event(&event, &host_name));
            prop_assert!(result.is_ok() || (run.has_versions && run.has_stale_read), "{result:?}");
            let script = script.without_expected_versions();
            if run.has_versions && !script.has_delete() {
                let is_violation = script.is_violation(RequiredGuarantee::Linearizable);
                prop_assert!(result.is_err() || !is_violation);
            }
        }
    }

    #[test]
    fn unknown_operation_may_delete_a_key_but_not_lower_its_version() {
        let fails = |found| {
            let script = NodeScript::default().op("put", 1, OpOutcome::Ok, 5);
            let script = script.op("store", 2, OpOutcome::Ok, 6).get(found);
            let mut check = ReadFresh::default();
            script.events().any(|event| check.check_event(&event, &host_name).is_err())
        };
        assert!(fails(Some((4, 1))));
        assert!(!fails(None));
    }

    const READ_OP_ID: OpId = (9, 100);

    fn record_acked_write(check: &mut ReadFresh, op: OpId, version: u64) {
        check.begin_write(op, "k", false);
        check.complete_operation(op, OpOutcome::Ok, version);
    }

    fn feed_delete_op(check: &mut ReadFresh, op: OpId, outcome: OpOutcome, version: u64) {
        check.begin_write(op, "k", true);
        check.complete_operation(op, outcome, version);
    }

    /// Returns a check in which key `k` was acknowledged at version 5 before a read began.
    fn fixture_with_pending_read() -> ReadFresh {
        let mut check = ReadFresh::default();
        record_acked_write(&mut check, (8, 1), 5);
        check.begin_read(READ_OP_ID);
        check
    }

    #[test]
    fn acknowledged_or_newer_version_passes() {
        for version in [5, 6, 90] {
            fixture_with_pending_read().check_read(READ_OP_ID, "k", Some(version)).unwrap();
        }
        fixture_with_pending_read().check_read(READ_OP_ID, "other", None).unwrap();
    }

    #[test]
    fn older_version_or_missing_key_fails() {
        let text =
            fixture_with_pending_read().check_read(READ_OP_ID, "k", Some(4)).unwrap_err().text;
        assert_eq!(
            text,
            "found version 4, though version 5 had been acknowledged before the read began"
        );
        let text = fixture_with_pending_read().check_read(READ_OP_ID, "k", None).unwrap_err().text;
        assert!(text.starts_with("found nothing, though version 5"), "{text}");
    }

    #[test]
    fn concurrent_write_does_not_constrain_read() {
        let mut check = fixture_with_pending_read();
        for version in 6..200 {
            record_acked_write(&mut check, (8, version), version);
        }
        check.check_read(READ_OP_ID, "k", Some(5)).unwrap();
        assert!(check.check_read(READ_OP_ID, "k", Some(4)).is_err());
        check.begin_read((7, 1));
        assert!(check.check_read((7, 1), "k", Some(198)).is_err());
    }

    #[test]
    fn obsolete_bounds_are_dropped() {
        let mut check = ReadFresh::default();
        for version in 1..100 {
            record_acked_write(&mut check, (8, version), version);
        }
        assert_eq!(check.keys["k"].floors.len(), 1);
        check.begin_read(READ_OP_ID);
        for version in 100..110 {
            record_acked_write(&mut check, (8, version), version);
        }
        assert_eq!(check.keys["k"].floors.len(), 11);
        check.complete_operation(READ_OP_ID, OpOutcome::Ok, 0);
        record_acked_write(&mut check, (8, 110), 110);
        assert_eq!(check.keys["k"].floors.len(), 1);
    }

    #[test]
    fn key_may_be_missing_after_possible_delete() {
        let mut in_flight = fixture_with_pending_read();
        in_flight.begin_write((8, 2), "k", true);
        in_flight.check_read(READ_OP_ID, "k", None).unwrap();
        let mut unknown = fixture_with_pending_read();
        feed_delete_op(&mut unknown, (8, 2), OpOutcome::Unknown, 0);
        unknown.check_read(READ_OP_ID, "k", None).unwrap();
        let mut later = fixture_with_pending_read();
        feed_delete_op(&mut later, (8, 2), OpOutcome::Ok, 6);
        later.check_read(READ_OP_ID, "k", None).unwrap();
        let mut earlier = fixture_with_pending_read();
        feed_delete_op(&mut earlier, (8, 2), OpOutcome::Ok, 4);
        assert!(earlier.check_read(READ_OP_ID, "k", None).is_err());
        let mut failed = fixture_with_pending_read();
        feed_delete_op(&mut failed, (8, 2), OpOutcome::Fail, 0);
        assert!(failed.check_read(READ_OP_ID, "k", None).is_err());
    }

    #[test]
    fn deleted_key_stays_deleted_until_later_write() {
        let mut check = ReadFresh::default();
        record_acked_write(&mut check, (8, 1), 5);
        feed_delete_op(&mut check, (8, 2), OpOutcome::Ok, 7);
        check.begin_read(READ_OP_ID);
        check.check_read(READ_OP_ID, "k", None).unwrap();
        check.check_read(READ_OP_ID, "k", Some(8)).unwrap();
        assert!(
            check
                .check_read(READ_OP_ID, "k", Some(5))
                .unwrap_err()
                .text
                .contains("acknowledged as deleted")
        );
    }

    #[test]
    fn write_with_unknown_outcome_constrains_reads_once_observed() {
        let mut check = fixture_with_pending_read();
        check.begin_write((8, 2), "k", false);
        check.complete_operation((8, 2), OpOutcome::Unknown, 0);
        check.check_read(READ_OP_ID, "k", Some(6)).unwrap();
        check
            .check_read(READ_OP_ID, "k", Some(5))
            .expect("a concurrent read may have executed earlier");
        check.begin_read((7, 1));
        assert!(
            check.check_read((7, 1), "k", Some(5)).unwrap_err().text.contains("found by a read")
        );
    }

    #[test]
    fn version_seen_as_deleted_must_not_reappear() {
        let mut check = fixture_with_pending_read();
        feed_delete_op(&mut check, (8, 2), OpOutcome::Unknown, 0);
        check.check_read(READ_OP_ID, "k", None).unwrap();
        check
            .check_read(READ_OP_ID, "k", Some(5))
            .expect("a concurrent read may have executed earlier");
        check.begin_read((7, 1));
        check.check_read((7, 1), "k", None).expect("the key is still deleted");
        check.check_read((7, 1), "k", Some(6)).expect("a later write");
        let text = check.check_read((7, 1), "k", Some(5)).unwrap_err().text;
        assert!(text.contains("version 5 had been seen as deleted by a read"), "{text}");
    }

    #[test]
    fn missing_key_rules_out_only_versions_known_when_the_read_began() {
        let mut check = fixture_with_pending_read();
        record_acked_write(&mut check, (8, 2), 7);
        feed_delete_op(&mut check, (8, 3), OpOutcome::Unknown, 0);
        check
            .check_read(READ_OP_ID, "k", None)
            .expect("the delete may have happened between versions 5 and 7");
        check.begin_read((7, 1));
        check.check_read((7, 1), "k", Some(7)).unwrap();
    }

    #[test]
    fn pending_reads_are_dropped_when_load_ends() {
        let mut check = fixture_with_pending_read();
        check.forget_reads_in_flight();
        check.check_read(READ_OP_ID, "k", Some(1)).unwrap();
        assert!(check.in_flight_reads_by_start.is_empty());
    }
}
