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
//! Clients of unmodified programs have no versions, so their history is checked for linearizability
//! instead.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use seed::check::{Check, Fact, Finding, View};
use seed::event::{ClientEvent, KernelEvent, OpEnd};
use seed::evidence::Evidence;
use seed::registry::CheckDefinition;

use crate::common::entry::always;
use crate::common::phase::ends_load;
use crate::generic::client::history::{ByClientKind, Level};

pub const WORD: CheckDefinition = always(
    "no read returns an older version than one that was acknowledged, or returned by another \
     read, before it began",
    |argument| ByClientKind::<ReadFresh>::make(argument, Level::Linearizable),
);

/// An operation's id: (client host, operation number).
type Op = (usize, u64);

/// How a version became known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    Written,
    Deleted,
    Read,
    /// A read found the key missing after this version was known.
    ReadMissing,
}

/// A lower bound on the version that reads of a key may return.
#[derive(Clone, Copy, Debug)]
struct Floor {
    /// The bound applies to reads that began at or after this logical time.
    since: u64,
    version: u64,
    source: Source,
}

impl Floor {
    /// Returns the sort key of the bound: its version, then whether that version was deleted.
    fn rank(&self) -> (u64, bool) {
        (self.version, matches!(self.source, Source::Deleted | Source::ReadMissing))
    }
}

/// The known versions and deletes of one key.
#[derive(Default)]
struct KeyState {
    /// Lower bounds, ascending by time and rank. The last is current; the others apply to reads in
    /// flight.
    floors: VecDeque<Floor>,
    /// The highest version of an acknowledged delete.
    deleted: u64,
    /// The number of deletes that are in flight or have an unknown outcome.
    possible_deletes: u64,
}

impl KeyState {
    fn raise(&mut self, floor: Floor, oldest_read: u64) {
        if self.floors.back().is_some_and(|f| f.rank() >= floor.rank()) || floor.version == 0 {
            return;
        }
        self.floors.push_back(floor);
        while self.floors.get(1).is_some_and(|next| next.since <= oldest_read) {
            self.floors.pop_front();
        }
    }

    /// Returns the lower bound for a read that began at logical time `began`.
    fn floor(&self, began: u64) -> Option<&Floor> {
        self.floors.iter().rev().find(|f| f.since <= began)
    }
}

/// The state of each key, and the operations in flight.
#[derive(Default)]
struct ReadFresh {
    reads_checked: u64,
    keys: BTreeMap<String, KeyState>,
    /// The key of each write in flight, and whether the write is a delete.
    writes: BTreeMap<Op, (String, bool)>,
    /// Reads in flight and their start times. `began` holds the same reads, sorted by start time.
    reads: BTreeMap<Op, u64>,
    began: BTreeSet<(u64, Op)>,
    /// A logical clock that advances whenever a version is observed.
    clock: u64,
}

impl ReadFresh {
    fn begin_write(&mut self, op: Op, key: &str, is_delete: bool) {
        self.writes.insert(op, (key.to_string(), is_delete));
        self.key(key).possible_deletes += u64::from(is_delete);
    }

    fn begin_read(&mut self, op: Op) {
        self.reads.insert(op, self.clock);
        self.began.insert((self.clock, op));
    }

    fn complete(&mut self, op: Op, end: OpEnd, version: u64) {
        if let Some(began) = self.reads.remove(&op) {
            self.began.remove(&(began, op));
        }
        let Some((name, is_delete)) = self.writes.remove(&op) else { return };
        let source = if is_delete { Source::Deleted } else { Source::Written };
        let key = self.keys.get_mut(&name).expect("the key was inserted when the write began");
        match end {
            OpEnd::Ok if version > 0 => {
                if is_delete {
                    key.possible_deletes -= 1;
                    key.deleted = key.deleted.max(version);
                }
                self.raise(&name, version, source);
            }
            OpEnd::Fail => key.possible_deletes -= u64::from(is_delete),
            OpEnd::Ok | OpEnd::Unknown => {}
        }
    }

    fn raise(&mut self, name: &str, version: u64, source: Source) {
        self.clock += 1;
        let oldest = self.began.first().map_or(self.clock, |(began, _)| *began);
        let floor = Floor { since: self.clock, version, source };
        self.key(name).raise(floor, oldest);
    }

    fn key(&mut self, name: &str) -> &mut KeyState {
        if !self.keys.contains_key(name) {
            self.keys.insert(name.to_string(), KeyState::default());
        }
        self.keys.get_mut(name).expect("inserted above")
    }

    /// Checks the version that a read returned (`None` if the key was missing). The error describes
    /// the violation.
    fn check_read(&mut self, op: Op, name: &str, found: Option<u64>) -> Result<(), String> {
        let Some(began) = self.reads.get(&op) else { return Ok(()) };
        let key = self.keys.get(name);
        let floor = key.and_then(|key| key.floor(*began)).copied();
        let result = match (key, floor, found) {
            (Some(key), Some(floor), None) => {
                let gone = key.possible_deletes > 0 || key.deleted >= floor.version;
                if gone { Ok(()) } else { Err((floor, "nothing".to_string())) }
            }
            (_, Some(floor), Some(version)) if (version, false) < floor.rank() => {
                Err((floor, format!("version {version}")))
            }
            _ => Ok(()),
        };
        match (floor, found) {
            (_, Some(version)) => self.raise(name, version, Source::Read),
            (Some(floor), None) => self.raise(name, floor.version, Source::ReadMissing),
            (None, None) => {}
        }
        result.map_err(|(floor, what)| {
            let how = match floor.source {
                Source::Written => "acknowledged",
                Source::Deleted => "acknowledged as deleted",
                Source::Read => "found by a read",
                Source::ReadMissing => "seen as deleted by a read",
            };
            let version = floor.version;
            format!("found {what}, though version {version} had been {how} before the read began")
        })
    }

    /// Forgets the reads in flight, which will not complete after the load phase.
    fn end_load(&mut self) {
        self.reads.clear();
        self.began.clear();
    }
}

impl Check for ReadFresh {
    hears!(KernelEvent, ClientEvent);

    fn observe(&mut self, fact: &Fact<'_>, view: &View<'_>) -> Result<(), Finding> {
        if ends_load(fact, view) {
            self.end_load();
        }
        match fact.get() {
            Some(ClientEvent::Invoked { op, kind, key, .. }) => match *kind {
                "put" | "cas" => self.begin_write((fact.host, *op), key, false),
                "delete" => self.begin_write((fact.host, *op), key, true),
                "get" | "range" => self.begin_read((fact.host, *op)),
                _ => {}
            },
            Some(ClientEvent::Returned { op, end, version, .. }) => {
                self.complete((fact.host, *op), *end, *version);
            }
            Some(ClientEvent::Read { op, key, found, .. }) => {
                self.reads_checked += 1;
                let result =
                    self.check_read((fact.host, *op), key, found.map(|(version, _)| version));
                return result.map_err(|text| {
                    let text = format!("op {op} of {} read {key} and {text}", view.name(fact.host));
                    Finding::at(fact.host, text)
                });
            }
            _ => {}
        }
        Ok(())
    }

    fn evidence(&self, _: &View<'_>) -> Evidence {
        Evidence::default().count(self.reads_checked, "reads fresh")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const READ: Op = (9, 100);

    fn write(check: &mut ReadFresh, op: Op, version: u64) {
        check.begin_write(op, "k", false);
        check.complete(op, OpEnd::Ok, version);
    }

    fn delete(check: &mut ReadFresh, op: Op, end: OpEnd, version: u64) {
        check.begin_write(op, "k", true);
        check.complete(op, end, version);
    }

    /// Returns a check in which key `k` was acknowledged at version 5 before a read began.
    fn with_pending_read() -> ReadFresh {
        let mut check = ReadFresh::default();
        write(&mut check, (8, 1), 5);
        check.begin_read(READ);
        check
    }

    #[test]
    fn acknowledged_or_newer_version_passes() {
        for version in [5, 6, 90] {
            with_pending_read().check_read(READ, "k", Some(version)).unwrap();
        }
        with_pending_read().check_read(READ, "other", None).unwrap();
    }

    #[test]
    fn older_version_or_missing_key_fails() {
        let text = with_pending_read().check_read(READ, "k", Some(4)).unwrap_err();
        assert_eq!(
            text,
            "found version 4, though version 5 had been acknowledged before the read began"
        );
        let text = with_pending_read().check_read(READ, "k", None).unwrap_err();
        assert!(text.starts_with("found nothing, though version 5"), "{text}");
    }

    #[test]
    fn concurrent_write_does_not_constrain_read() {
        let mut check = with_pending_read();
        for version in 6..200 {
            write(&mut check, (8, version), version);
        }
        check.check_read(READ, "k", Some(5)).unwrap();
        assert!(check.check_read(READ, "k", Some(4)).is_err());
        check.begin_read((7, 1));
        assert!(check.check_read((7, 1), "k", Some(198)).is_err());
    }

    #[test]
    fn obsolete_bounds_are_dropped() {
        let mut check = ReadFresh::default();
        for version in 1..100 {
            write(&mut check, (8, version), version);
        }
        assert_eq!(check.keys["k"].floors.len(), 1);
        check.begin_read(READ);
        for version in 100..110 {
            write(&mut check, (8, version), version);
        }
        assert_eq!(check.keys["k"].floors.len(), 11);
        check.complete(READ, OpEnd::Ok, 0);
        write(&mut check, (8, 110), 110);
        assert_eq!(check.keys["k"].floors.len(), 1);
    }

    #[test]
    fn key_may_be_missing_after_possible_delete() {
        let mut in_flight = with_pending_read();
        in_flight.begin_write((8, 2), "k", true);
        in_flight.check_read(READ, "k", None).unwrap();
        let mut unknown = with_pending_read();
        delete(&mut unknown, (8, 2), OpEnd::Unknown, 0);
        unknown.check_read(READ, "k", None).unwrap();
        let mut later = with_pending_read();
        delete(&mut later, (8, 2), OpEnd::Ok, 6);
        later.check_read(READ, "k", None).unwrap();
        let mut earlier = with_pending_read();
        delete(&mut earlier, (8, 2), OpEnd::Ok, 4);
        assert!(earlier.check_read(READ, "k", None).is_err());
        let mut failed = with_pending_read();
        delete(&mut failed, (8, 2), OpEnd::Fail, 0);
        assert!(failed.check_read(READ, "k", None).is_err());
    }

    #[test]
    fn deleted_key_stays_deleted_until_later_write() {
        let mut check = ReadFresh::default();
        write(&mut check, (8, 1), 5);
        delete(&mut check, (8, 2), OpEnd::Ok, 7);
        check.begin_read(READ);
        check.check_read(READ, "k", None).unwrap();
        check.check_read(READ, "k", Some(8)).unwrap();
        assert!(
            check.check_read(READ, "k", Some(5)).unwrap_err().contains("acknowledged as deleted")
        );
    }

    #[test]
    fn write_with_unknown_outcome_constrains_reads_once_observed() {
        let mut check = with_pending_read();
        check.begin_write((8, 2), "k", false);
        check.complete((8, 2), OpEnd::Unknown, 0);
        check.check_read(READ, "k", Some(6)).unwrap();
        check.check_read(READ, "k", Some(5)).expect("a concurrent read may have executed earlier");
        check.begin_read((7, 1));
        assert!(check.check_read((7, 1), "k", Some(5)).unwrap_err().contains("found by a read"));
    }

    #[test]
    fn version_seen_as_deleted_must_not_reappear() {
        let mut check = with_pending_read();
        delete(&mut check, (8, 2), OpEnd::Unknown, 0);
        check.check_read(READ, "k", None).unwrap();
        check.check_read(READ, "k", Some(5)).expect("a concurrent read may have executed earlier");
        check.begin_read((7, 1));
        check.check_read((7, 1), "k", None).expect("the key is still deleted");
        check.check_read((7, 1), "k", Some(6)).expect("a later write");
        let text = check.check_read((7, 1), "k", Some(5)).unwrap_err();
        assert!(text.contains("version 5 had been seen as deleted by a read"), "{text}");
    }

    #[test]
    fn missing_key_rules_out_only_versions_known_when_the_read_began() {
        let mut check = with_pending_read();
        write(&mut check, (8, 2), 7);
        delete(&mut check, (8, 3), OpEnd::Unknown, 0);
        check
            .check_read(READ, "k", None)
            .expect("the delete may have happened between versions 5 and 7");
        check.begin_read((7, 1));
        check.check_read((7, 1), "k", Some(7)).unwrap();
    }

    #[test]
    fn pending_reads_are_dropped_when_load_ends() {
        let mut check = with_pending_read();
        check.end_load();
        check.check_read(READ, "k", Some(1)).unwrap();
        assert!(check.began.is_empty());
    }
}
