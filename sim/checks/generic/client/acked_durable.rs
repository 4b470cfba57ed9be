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

use seed::Time;
use seed::check::Conclusion;
use seed::check::{Check, CheckView, ExcusedViolations, Finding, ObservedEvent};
use seed::event::{ClientEvent, OpOutcome};
use seed::evidence::ViolationKind;
use seed::evidence::{CheckEvidence, TestMistakeKind};
use seed::registry::CheckDefinition;

use crate::common::entry::define_invariant;
use crate::common::rule::BrokenRule;
use crate::generic::client::history::{ClientKindDispatch, RequiredGuarantee};

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "every acknowledged write can be read back after the final fault (by default, all hosts lose \
     power)",
    |argument| ClientKindDispatch::<AckedDurable>::make_check(argument, RequiredGuarantee::Durable),
);

/// Identifies an operation: (client's host, operation number).
type OpId = (usize, u64);

/// The effect of a write on its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WriteEffect {
    Put(u64),
    Delete,
}

impl WriteEffect {
    fn describe(self) -> String {
        match self {
            WriteEffect::Put(value) => describe_value(value),
            WriteEffect::Delete => "a delete".into(),
        }
    }
}

/// An acknowledged write.
#[derive(Clone, Copy)]
struct AckedWrite {
    version: u64,
    effect: WriteEffect,
}

#[derive(Default)]
struct KeyWrites {
    /// The newest acknowledged write.
    newest_acked: Option<AckedWrite>,
    /// The values that the key may hold, each with the version at which it was acknowledged. The
    /// version is 0 if the write was not acknowledged or the response had none.
    possible_values: BTreeMap<u64, u64>,
    /// The number of deletes that are in flight or have an unknown outcome.
    possible_deletes: u64,
    /// The number of acknowledged writes.
    ack_count: u64,
    /// Whether a client read the key back, or tried to.
    was_read_back_attempted: bool,
}

/// Tracks the acknowledged and possible writes of every key.
#[derive(Default)]
struct AckedDurable {
    keys: BTreeMap<String, KeyWrites>,
    /// The writes in flight, with their keys.
    writes_in_flight: BTreeMap<OpId, (String, WriteEffect)>,
    /// Keys with an acknowledged write that were unreadable because the cluster had not recovered.
    excused_unreadable_keys: BTreeSet<String>,
    read_back_count: u64,
    broken_rule: &'static str,
    /// The first key that could not be read, with the time and the client's host. Unless another key
    /// can be read, the cluster is down, which does not show a loss.
    first_unreadable: Option<(Time, usize, BrokenRule)>,
}

impl KeyWrites {
    fn acknowledge(&mut self, name: &str, write: AckedWrite) -> Result<(), BrokenRule> {
        self.ack_count += 1;
        match write.effect {
            WriteEffect::Put(value) => {
                self.possible_values.insert(value, write.version);
            }
            WriteEffect::Delete => self.possible_deletes -= 1,
        }
        match &self.newest_acked {
            Some(newest) if write.version > 0 && newest.version == write.version => {
                let one = newest.effect.describe();
                let other = write.effect.describe();
                let version = write.version;
                Err(broken_rule!(
                    "version_reused",
                    "{one} and {other} were both acknowledged as version {version} of {name}"
                ))
            }
            Some(newest) if newest.version > write.version => Ok(()),
            _ => {
                self.newest_acked = Some(write);
                Ok(())
            }
        }
    }

    fn check_may_be_missing(&self, name: &str) -> Result<(), BrokenRule> {
        match self.newest_acked {
            Some(AckedWrite { version, effect: WriteEffect::Put(_) })
                if self.possible_deletes == 0 =>
            {
                Err(broken_rule!(
                    "lost_write",
                    "{name}, acknowledged as version {version}, is missing"
                ))
            }
            _ => Ok(()),
        }
    }

    fn check_value(&self, name: &str, (version, value): (u64, u64)) -> Result<(), BrokenRule> {
        let description = describe_value(value);
        let Some(acked_version) = self.possible_values.get(&value).copied() else {
            return Err(match value {
                u64::MAX => broken_rule!(
                    "unwritten_value",
                    "{name} reads as something that no client wrote"
                ),
                _ => broken_rule!(
                    "failed_write_applied",
                    "{name} reads as {description}, but that write had failed or was never requested"
                ),
            });
        };
        if let Some(AckedWrite { version: newest_version, effect }) = self.newest_acked {
            if version < newest_version {
                let how = if effect == WriteEffect::Delete { "deleted in " } else { "" };
                return Err(broken_rule!(
                    "lost_write",
                    "{name}, acknowledged as {how}version {newest_version}, reads as version {version}"
                ));
            }
            if version == newest_version && effect != WriteEffect::Put(value) {
                let effect = effect.describe();
                return Err(broken_rule!(
                    "wrong_value",
                    "{name} reads as {description} in version {version}, in which {effect} was acknowledged"
                ));
            }
        }
        if acked_version > 0 && acked_version != version {
            return Err(broken_rule!(
                "wrong_version",
                "{name} reads as {description} in version {version}, but that value was acknowledged as \
                 version {acked_version}"
            ));
        }
        Ok(())
    }
}

impl AckedDurable {
    fn on_invoke(&mut self, op: OpId, name: &str, effect: WriteEffect) {
        self.writes_in_flight.insert(op, (name.to_string(), effect));
        let key = self.keys.entry(name.to_string()).or_default();
        match effect {
            WriteEffect::Put(value) => {
                key.possible_values.insert(value, 0);
            }
            WriteEffect::Delete => key.possible_deletes += 1,
        }
    }

    fn on_return(&mut self, op: OpId, outcome: OpOutcome, version: u64) -> Result<(), BrokenRule> {
        let Some((name, effect)) = self.writes_in_flight.remove(&op) else { return Ok(()) };
        let key = self.keys.get_mut(&name).expect("the key was added when the write was invoked");
        match (outcome, effect) {
            (OpOutcome::Unknown, _) => Ok(()),
            (OpOutcome::Fail, WriteEffect::Put(value)) => {
                key.possible_values.remove(&value);
                Ok(())
            }
            (OpOutcome::Fail, WriteEffect::Delete) => {
                key.possible_deletes -= 1;
                Ok(())
            }
            (OpOutcome::Ok, _) => key.acknowledge(&name, AckedWrite { version, effect }),
        }
    }

    fn check_read(&self, name: &str, found: Option<(u64, u64)>) -> Result<(), BrokenRule> {
        let empty = KeyWrites::default();
        let key = self.keys.get(name).unwrap_or(&empty);
        match found {
            Some(found) => key.check_value(name, found),
            None => key.check_may_be_missing(name),
        }
    }

    fn check_may_be_unreadable(&self, name: &str) -> Result<(), BrokenRule> {
        match self.keys.get(name).and_then(|k| k.newest_acked) {
            Some(AckedWrite { version, .. }) => Err(broken_rule!(
                "unreadable",
                "{name}, acknowledged as version {version}, cannot be read"
            )),
            None => Ok(()),
        }
    }
}

/// Describes a value by the client and operation that wrote it.
fn describe_value(value: u64) -> String {
    if value == u64::MAX {
        return "a damaged value".into();
    }
    format!("the value of client {}, op {}", value >> 32, value & 0xffff_ffff)
}

impl Check for AckedDurable {
    hears!(ClientEvent);
    compares!(|check| check.read_back_count);

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        let Some(event) = observed.get::<ClientEvent>() else { return Ok(()) };
        if let ClientEvent::ReadBack { key, .. } | ClientEvent::ReadBackFailed { key, .. } = event
            && let Some(key) = self.keys.get_mut(key)
        {
            key.was_read_back_attempted = true;
        }
        let result = match event {
            ClientEvent::Invoked { op, kind, key, value, .. } => {
                match *kind {
                    "put" | "cas" => {
                        self.on_invoke((observed.host, *op), key, WriteEffect::Put(*value))
                    }
                    "delete" => self.on_invoke((observed.host, *op), key, WriteEffect::Delete),
                    _ => {}
                }
                Ok(())
            }
            ClientEvent::Read { .. } | ClientEvent::Expects { .. } => Ok(()),
            ClientEvent::Returned { op, end, version, .. } => {
                self.on_return((observed.host, *op), *end, *version)
            }
            ClientEvent::ReadBack { key, found, .. } => {
                self.read_back_count += 1;
                self.check_read(key, *found)
            }
            ClientEvent::ReadBackFailed { key, .. } => match self.check_may_be_unreadable(key) {
                Err(_) if view.is_recovery_overdue() => {
                    self.excused_unreadable_keys.insert(key.clone());
                    Ok(())
                }
                Err(why) if self.read_back_count == 0 => {
                    self.first_unreadable.get_or_insert((observed.at, observed.host, why));
                    Ok(())
                }
                result => result,
            },
        };
        result.map_err(|why| Finding::on_host(observed.host, why.record(&mut self.broken_rule)))
    }

    fn conclude(&mut self, _: &CheckView<'_>) -> Conclusion {
        let Some((_, host, why)) = self.first_unreadable.clone() else { return Conclusion::Holds };
        Conclusion::Violated(Finding::on_host(host, why.record(&mut self.broken_rule)))
    }

    fn violation_kind(&self, _: &CheckView<'_>) -> Option<ViolationKind> {
        Some(match self.first_unreadable {
            Some((at, ..)) if self.read_back_count == 0 && self.broken_rule == "unreadable" => {
                ViolationKind::new("unanswered").timed_out_at(at)
            }
            _ => ViolationKind::new(self.broken_rule),
        })
    }

    fn evidence(&self, _: &CheckView<'_>) -> CheckEvidence {
        let acknowledged = self.keys.values().map(|key| key.ack_count).sum();
        let read = self.keys.iter().filter(|(name, key)| {
            key.was_read_back_attempted && !self.excused_unreadable_keys.contains(*name)
        });
        let evidence = CheckEvidence::default()
            .with_count(acknowledged, "writes acknowledged")
            .with_count(read.map(|(_, key)| key.ack_count).sum(), "read back");
        let Some((name, _)) = self
            .keys
            .iter()
            .find(|(_, key)| key.newest_acked.is_some() && !key.was_read_back_attempted)
        else {
            return evidence;
        };
        let text = format!(
            "a write to {name:?} was acknowledged and the key was never read back; \
             `WorkloadRun::read_back` must call `Client::record_read_back` or \
             `Client::record_failed_read_back` for every key that was written"
        );
        evidence.with_test_mistake(TestMistakeKind::NoReadBack, text)
    }

    fn excused(&self) -> Option<ExcusedViolations> {
        let text = "acknowledged keys were unreadable, but are excused because the cluster had not \
             recovered";
        let count = self.excused_unreadable_keys.len() as u64;
        Some(ExcusedViolations { name: "keys_excused", count, text: format!("{count} {text}") })
    }

    fn reads_back(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Key `k` with op 1 acknowledged as version 5, op 2 unknown, op 3 failed.
    fn fixture_with_three_writes() -> AckedDurable {
        let mut check = AckedDurable::default();
        for op in 1..=3 {
            check.on_invoke((9, op), "k", WriteEffect::Put(op));
        }
        check.on_return((9, 1), OpOutcome::Ok, 5).unwrap();
        check.on_return((9, 2), OpOutcome::Unknown, 0).unwrap();
        check.on_return((9, 3), OpOutcome::Fail, 0).unwrap();
        check
    }

    fn record_delete(check: &mut AckedDurable, op: u64, outcome: OpOutcome, version: u64) {
        check.on_invoke((9, op), "k", WriteEffect::Delete);
        check.on_return((9, op), outcome, version).unwrap();
    }

    #[test]
    fn acked_or_newer_version_may_be_read() {
        let check = fixture_with_three_writes();
        check.check_read("k", Some((5, 1))).unwrap();
        check.check_read("k", Some((6, 2))).unwrap();
        check.check_read("other", None).unwrap();
        check.check_may_be_unreadable("other").unwrap();
    }

    #[test]
    fn newest_version_counts_regardless_of_ack_order() {
        let mut check = fixture_with_three_writes();
        check.on_invoke((8, 1), "k", WriteEffect::Put(1 << 32 | 1));
        check.on_return((8, 1), OpOutcome::Ok, 4).unwrap();
        assert!(check.check_read("k", Some((4, 1 << 32 | 1))).is_err());
        check.check_read("k", Some((5, 1))).unwrap();
    }

    #[test]
    fn every_form_of_loss_is_detected() {
        let check = fixture_with_three_writes();
        let missing = check.check_read("k", None).unwrap_err().text;
        assert_eq!(missing, "k, acknowledged as version 5, is missing");
        let older = check.check_read("k", Some((4, 1))).unwrap_err().text;
        assert_eq!(older, "k, acknowledged as version 5, reads as version 4");
        let other = check.check_read("k", Some((5, 2))).unwrap_err().text;
        assert!(other.contains("in version 5, in which the value of client 0, op 1"), "{other}");
        assert!(check.check_may_be_unreadable("k").is_err());
    }

    #[test]
    fn unwritten_and_failed_values_are_violations() {
        let check = fixture_with_three_writes();
        assert!(check.check_read("k", Some((6, 3))).unwrap_err().text.contains("client 0, op 3"));
        assert!(check.check_read("k", Some((6, 77))).is_err());
        assert!(check.check_read("other", Some((1, 1))).is_err());
    }

    #[test]
    fn two_writes_with_one_version_are_a_violation() {
        let mut check = fixture_with_three_writes();
        check.on_invoke((8, 1), "k", WriteEffect::Put(1 << 32 | 1));
        assert!(check.on_return((8, 1), OpOutcome::Ok, 5).is_err());
        let mut check = fixture_with_three_writes();
        check.on_invoke((8, 1), "k", WriteEffect::Delete);
        let text = check.on_return((8, 1), OpOutcome::Ok, 5).unwrap_err().text;
        assert!(text.ends_with("and a delete were both acknowledged as version 5 of k"), "{text}");
    }

    #[test]
    fn value_with_unexpected_version_is_a_violation() {
        let text = fixture_with_three_writes().check_read("k", Some((9, 1))).unwrap_err().text;
        assert_eq!(
            text,
            "k reads as the value of client 0, op 1 in version 9, but that value was \
             acknowledged as version 5"
        );
    }

    #[test]
    fn deleted_key_may_be_missing_but_must_not_reappear() {
        let mut check = fixture_with_three_writes();
        record_delete(&mut check, 4, OpOutcome::Ok, 7);
        check.check_read("k", None).unwrap();
        check.check_read("k", Some((8, 2))).expect("op 2 may have taken effect after the delete");
        let reappeared = check.check_read("k", Some((5, 1))).unwrap_err().text;
        assert_eq!(reappeared, "k, acknowledged as deleted in version 7, reads as version 5");
        assert!(
            check
                .check_read("k", Some((7, 2)))
                .unwrap_err()
                .text
                .contains("a delete was acknowledged")
        );
        assert!(check.check_may_be_unreadable("k").is_err());
    }

    #[test]
    fn delete_with_unknown_outcome_excuses_missing_key() {
        for outcome in [OpOutcome::Unknown, OpOutcome::Ok, OpOutcome::Fail] {
            let mut check = fixture_with_three_writes();
            record_delete(&mut check, 4, outcome, if outcome == OpOutcome::Ok { 4 } else { 0 });
            check.check_read("k", Some((5, 1))).unwrap();
            let missing = check.check_read("k", None);
            assert_eq!(missing.is_ok(), outcome == OpOutcome::Unknown, "{outcome:?}");
        }
        let mut check = fixture_with_three_writes();
        check.on_invoke((9, 4), "k", WriteEffect::Delete);
        check.check_read("k", None).expect("the delete is in flight");
    }

    #[test]
    fn write_after_delete_must_be_durable() {
        let mut check = fixture_with_three_writes();
        record_delete(&mut check, 4, OpOutcome::Ok, 7);
        check.on_invoke((9, 5), "k", WriteEffect::Put(5));
        check.on_return((9, 5), OpOutcome::Ok, 8).unwrap();
        check.check_read("k", Some((8, 5))).unwrap();
        assert!(check.check_read("k", None).is_err());
    }
}
