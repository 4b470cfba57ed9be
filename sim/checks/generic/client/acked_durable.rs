//! Every acknowledged write can be read back after all hosts lose power simultaneously. The check
//! remembers the newest acknowledged write (put, compare-and-set or delete) of each key. A read
//! after the final fault must return that write, or a later one whose outcome is unknown. So a key
//! may be missing only if no write to it was acknowledged, if the last acknowledged write was a
//! delete, or if a delete with unknown outcome may have followed. A value must come from a
//! requested write that was not reported as failed, and must have the acknowledged version, if
//! there is one. A reader reports corrupt bytes as the value `u64::MAX`.
//!
//! Naming this check adds the final fault to a scenario: metrics stop, all hosts lose power, the
//! cluster restarts and settles, and clients read back everything they wrote. An unreadable key
//! counts as lost if a write to it was acknowledged, unless the cluster has not recovered. In that
//! case the missing recovery is the failure, only successful reads can show a loss, and unreadable
//! keys are reported and counted in `keys_excused`. No fault excuses a lost key.
//!
//! Reads during the load phase are checked by `read_fresh`. Not modelled: a write with unknown
//! outcome can no longer take effect once the next command of its session is acknowledged. The
//! check assumes that such a write may always have been the last. Source: Jepsen's lost-write
//! checks, etcd's robustness tests.
//!
//! This file covers the clients of built-in nodes. For the clients of unmodified programs, see
//! `history`.

use std::collections::{BTreeMap, BTreeSet};

use seed::check::{Check, Excused, Fact, Finding, View};
use seed::event::{ClientEvent, OpEnd};
use seed::evidence::{Evidence, MistakeKind};
use seed::registry::CheckWord;

use crate::common::word::always;
use crate::generic::client::history::{ByClient, Level};

pub const WORD: CheckWord = always(
    "every acknowledged write can be read back after the final fault (by default, all hosts lose \
     power)",
    |argument| ByClient::<AckedDurable>::make(argument, Level::Durable),
);

/// Identifies an operation: (client's host, operation number).
type Op = (usize, u64);

/// The effect of a write on its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Left {
    Value(u64),
    Nothing,
}

impl Left {
    fn show(self) -> String {
        match self {
            Left::Value(value) => show(value),
            Left::Nothing => "a delete".into(),
        }
    }
}

/// An acknowledged write.
#[derive(Clone, Copy)]
struct Acked {
    version: u64,
    left: Left,
}

#[derive(Default)]
struct Key {
    /// The newest acknowledged write.
    acked: Option<Acked>,
    /// The values that the key may hold, each with the version at which it was acknowledged. The
    /// version is 0 if the write was not acknowledged or the response had none.
    possible: BTreeMap<u64, u64>,
    /// The number of deletes that are in flight or have an unknown outcome.
    may_delete: u64,
    /// The number of acknowledged writes.
    acknowledgements: u64,
    /// Whether a client read the key back, or tried to.
    is_read_back: bool,
}

/// Tracks the acknowledged and possible writes of every key.
#[derive(Default)]
struct AckedDurable {
    keys: BTreeMap<String, Key>,
    /// The writes in flight, with their keys.
    open: BTreeMap<Op, (String, Left)>,
    /// Keys with an acknowledged write that were unreadable because the cluster had not recovered.
    unread: BTreeSet<String>,
}

impl Key {
    fn acknowledges(&mut self, name: &str, write: Acked) -> Result<(), String> {
        self.acknowledgements += 1;
        match write.left {
            Left::Value(value) => {
                self.possible.insert(value, write.version);
            }
            Left::Nothing => self.may_delete -= 1,
        }
        match &self.acked {
            Some(newest) if write.version > 0 && newest.version == write.version => {
                let one = newest.left.show();
                let other = write.left.show();
                let version = write.version;
                Err(format!(
                    "{one} and {other} were both acknowledged as version {version} of {name}"
                ))
            }
            Some(newest) if newest.version > write.version => Ok(()),
            _ => {
                self.acked = Some(write);
                Ok(())
            }
        }
    }

    fn is_missing(&self, name: &str) -> Result<(), String> {
        match self.acked {
            Some(Acked { version, left: Left::Value(_) }) if self.may_delete == 0 => {
                Err(format!("{name}, acknowledged as version {version}, is missing"))
            }
            _ => Ok(()),
        }
    }

    fn is(&self, name: &str, (version, value): (u64, u64)) -> Result<(), String> {
        let what = show(value);
        let Some(known) = self.possible.get(&value).copied() else {
            return Err(match value {
                u64::MAX => format!("{name} reads as something that no client wrote"),
                _ => format!(
                    "{name} reads as {what}, but that write had failed or was never requested"
                ),
            });
        };
        if let Some(Acked { version: promised, left }) = self.acked {
            if version < promised {
                let how = if left == Left::Nothing { "deleted in " } else { "" };
                return Err(format!(
                    "{name}, acknowledged as {how}version {promised}, reads as version {version}"
                ));
            }
            if version == promised && left != Left::Value(value) {
                let left = left.show();
                return Err(format!(
                    "{name} reads as {what} in version {version}, in which {left} was acknowledged"
                ));
            }
        }
        if known > 0 && known != version {
            return Err(format!(
                "{name} reads as {what} in version {version}, but that value was acknowledged as \
                 version {known}"
            ));
        }
        Ok(())
    }
}

impl AckedDurable {
    fn asks(&mut self, op: Op, name: &str, left: Left) {
        self.open.insert(op, (name.to_string(), left));
        let key = self.keys.entry(name.to_string()).or_default();
        match left {
            Left::Value(value) => {
                key.possible.insert(value, 0);
            }
            Left::Nothing => key.may_delete += 1,
        }
    }

    fn learns(&mut self, op: Op, end: OpEnd, version: u64) -> Result<(), String> {
        let Some((name, left)) = self.open.remove(&op) else { return Ok(()) };
        let key = self.keys.get_mut(&name).expect("the key was added when the write was invoked");
        match (end, left) {
            (OpEnd::Unknown, _) => Ok(()),
            (OpEnd::Fail, Left::Value(value)) => {
                key.possible.remove(&value);
                Ok(())
            }
            (OpEnd::Fail, Left::Nothing) => {
                key.may_delete -= 1;
                Ok(())
            }
            (OpEnd::Ok, _) => key.acknowledges(&name, Acked { version, left }),
        }
    }

    fn reads(&self, name: &str, found: Option<(u64, u64)>) -> Result<(), String> {
        let nothing_known = Key::default();
        let key = self.keys.get(name).unwrap_or(&nothing_known);
        match found {
            Some(found) => key.is(name, found),
            None => key.is_missing(name),
        }
    }

    fn cannot_read(&self, name: &str) -> Result<(), String> {
        match self.keys.get(name).and_then(|k| k.acked) {
            Some(Acked { version, .. }) => {
                Err(format!("{name}, acknowledged as version {version}, cannot be read"))
            }
            None => Ok(()),
        }
    }
}

/// Describes a value by the client and operation that wrote it.
fn show(value: u64) -> String {
    if value == u64::MAX {
        return "a damaged value".into();
    }
    format!("the value of client {}, op {}", value >> 32, value & 0xffff_ffff)
}

impl Check for AckedDurable {
    hears!(ClientEvent);

    fn observe(&mut self, fact: &Fact<'_>, view: &View<'_>) -> Result<(), Finding> {
        let Some(event) = fact.get::<ClientEvent>() else { return Ok(()) };
        if let ClientEvent::ReadBack { key, .. } | ClientEvent::ReadBackFailed { key, .. } = event
            && let Some(key) = self.keys.get_mut(key)
        {
            key.is_read_back = true;
        }
        let judged = match event {
            ClientEvent::Invoked { op, kind, key, value, .. } => {
                match *kind {
                    "put" | "cas" => self.asks((fact.host, *op), key, Left::Value(*value)),
                    "delete" => self.asks((fact.host, *op), key, Left::Nothing),
                    _ => {}
                }
                Ok(())
            }
            ClientEvent::Read { .. } | ClientEvent::Expects { .. } => Ok(()),
            ClientEvent::Returned { op, end, version, .. } => {
                self.learns((fact.host, *op), *end, *version)
            }
            ClientEvent::ReadBack { key, found, .. } => self.reads(key, *found),
            ClientEvent::ReadBackFailed { key, .. } => match self.cannot_read(key) {
                Err(_) if view.overdue() => {
                    self.unread.insert(key.clone());
                    Ok(())
                }
                judged => judged,
            },
        };
        judged.map_err(|text| Finding::at(fact.host, text))
    }

    fn evidence(&self, _: &View<'_>) -> Evidence {
        let acknowledged = self.keys.values().map(|key| key.acknowledgements).sum();
        let read =
            self.keys.iter().filter(|(name, key)| key.is_read_back && !self.unread.contains(*name));
        let evidence = Evidence::default()
            .count(acknowledged, "writes acknowledged")
            .count(read.map(|(_, key)| key.acknowledgements).sum(), "read back");
        let Some((name, _)) =
            self.keys.iter().find(|(_, key)| key.acked.is_some() && !key.is_read_back)
        else {
            return evidence;
        };
        let text = format!(
            "a write to {name:?} was acknowledged and the key was never read back; `Load::read_back` must \
             call `Client::read_back` or `Client::read_back_failed` for every key that was written"
        );
        evidence.mistake(MistakeKind::NoReadBack, text)
    }

    fn excused(&self) -> Option<Excused> {
        let text = "acknowledged keys were unreadable, but are excused because the cluster had not \
             recovered";
        let count = self.unread.len() as u64;
        Some(Excused { name: "keys_excused", count, text: format!("{count} {text}") })
    }

    fn reads_back(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Key `k` with op 1 acknowledged as version 5, op 2 unknown, op 3 failed.
    fn ledger() -> AckedDurable {
        let mut check = AckedDurable::default();
        for op in 1..=3 {
            check.asks((9, op), "k", Left::Value(op));
        }
        check.learns((9, 1), OpEnd::Ok, 5).unwrap();
        check.learns((9, 2), OpEnd::Unknown, 0).unwrap();
        check.learns((9, 3), OpEnd::Fail, 0).unwrap();
        check
    }

    fn deletes(check: &mut AckedDurable, op: u64, end: OpEnd, version: u64) {
        check.asks((9, op), "k", Left::Nothing);
        check.learns((9, op), end, version).unwrap();
    }

    #[test]
    fn acked_or_newer_version_may_be_read() {
        let check = ledger();
        check.reads("k", Some((5, 1))).unwrap();
        check.reads("k", Some((6, 2))).unwrap();
        check.reads("other", None).unwrap();
        check.cannot_read("other").unwrap();
    }

    #[test]
    fn newest_version_counts_regardless_of_ack_order() {
        let mut check = ledger();
        check.asks((8, 1), "k", Left::Value(1 << 32 | 1));
        check.learns((8, 1), OpEnd::Ok, 4).unwrap();
        assert!(check.reads("k", Some((4, 1 << 32 | 1))).is_err());
        check.reads("k", Some((5, 1))).unwrap();
    }

    #[test]
    fn every_form_of_loss_is_detected() {
        let check = ledger();
        let missing = check.reads("k", None).unwrap_err();
        assert_eq!(missing, "k, acknowledged as version 5, is missing");
        let older = check.reads("k", Some((4, 1))).unwrap_err();
        assert_eq!(older, "k, acknowledged as version 5, reads as version 4");
        let other = check.reads("k", Some((5, 2))).unwrap_err();
        assert!(other.contains("in version 5, in which the value of client 0, op 1"), "{other}");
        assert!(check.cannot_read("k").is_err());
    }

    #[test]
    fn unwritten_and_failed_values_are_violations() {
        let check = ledger();
        assert!(check.reads("k", Some((6, 3))).unwrap_err().contains("client 0, op 3"));
        assert!(check.reads("k", Some((6, 77))).is_err());
        assert!(check.reads("other", Some((1, 1))).is_err());
    }

    #[test]
    fn two_writes_with_one_version_are_a_violation() {
        let mut check = ledger();
        check.asks((8, 1), "k", Left::Value(1 << 32 | 1));
        assert!(check.learns((8, 1), OpEnd::Ok, 5).is_err());
        let mut check = ledger();
        check.asks((8, 1), "k", Left::Nothing);
        let text = check.learns((8, 1), OpEnd::Ok, 5).unwrap_err();
        assert!(text.ends_with("and a delete were both acknowledged as version 5 of k"), "{text}");
    }

    #[test]
    fn value_with_unexpected_version_is_a_violation() {
        let text = ledger().reads("k", Some((9, 1))).unwrap_err();
        assert_eq!(
            text,
            "k reads as the value of client 0, op 1 in version 9, but that value was \
             acknowledged as version 5"
        );
    }

    #[test]
    fn deleted_key_may_be_missing_but_must_not_reappear() {
        let mut check = ledger();
        deletes(&mut check, 4, OpEnd::Ok, 7);
        check.reads("k", None).unwrap();
        check.reads("k", Some((8, 2))).expect("op 2 may have taken effect after the delete");
        let back = check.reads("k", Some((5, 1))).unwrap_err();
        assert_eq!(back, "k, acknowledged as deleted in version 7, reads as version 5");
        assert!(check.reads("k", Some((7, 2))).unwrap_err().contains("a delete was acknowledged"));
        assert!(check.cannot_read("k").is_err());
    }

    #[test]
    fn delete_with_unknown_outcome_excuses_missing_key() {
        for end in [OpEnd::Unknown, OpEnd::Ok, OpEnd::Fail] {
            let mut check = ledger();
            deletes(&mut check, 4, end, if end == OpEnd::Ok { 4 } else { 0 });
            check.reads("k", Some((5, 1))).unwrap();
            let missing = check.reads("k", None);
            assert_eq!(missing.is_ok(), end == OpEnd::Unknown, "{end:?}");
        }
        let mut check = ledger();
        check.asks((9, 4), "k", Left::Nothing);
        check.reads("k", None).expect("the delete is in flight");
    }

    #[test]
    fn write_after_delete_must_be_durable() {
        let mut check = ledger();
        deletes(&mut check, 4, OpEnd::Ok, 7);
        check.asks((9, 5), "k", Left::Value(5));
        check.learns((9, 5), OpEnd::Ok, 8).unwrap();
        check.reads("k", Some((8, 5))).unwrap();
        assert!(check.reads("k", None).is_err());
    }
}
