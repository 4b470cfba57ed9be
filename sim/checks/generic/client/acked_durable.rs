//! Every acknowledged write can be read back after all hosts lose power simultaneously. A read after
//! the final fault must return the value of a write that did not fail, and that no acknowledged
//! write came after. A delete is a write of no value. `judge` decides this, as `Durable`.
//!
//! A Rust node's clients may also report versions, which order concurrent writes too. Then no two
//! writes to a key may be acknowledged with one version, and a read-back must not have an older
//! version than the newest acknowledged write. A reader reports corrupt bytes as the value
//! `u64::MAX`.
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

use record::event::{ClientEvent, KernelEvent};
use record::evidence::{CheckEvidence, TestMistakeKind, ViolationKind};
use seed::Time;
use seed::check::{Check, CheckView, Conclusion, ExcusedViolations, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::client::history::{
    ClientKindDispatch, HostName, KeyAction, KeyHistory, KeyOp, KeyOpId, NodeVerdict,
    RequiredGuarantee,
};
use crate::common::entry::define_invariant;
use crate::common::operation::OperationKind;
use crate::common::rule::BrokenRule;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "every acknowledged write can be read back after the final fault (by default, all hosts lose \
     power)",
    |argument| ClientKindDispatch::<AckedDurable>::make_check(argument, RequiredGuarantee::Durable),
);

/// The acknowledged write of a key that has the highest version.
#[derive(Clone, Copy)]
struct NewestWrite {
    version: u64,
    /// `None` for a delete.
    value: Option<u64>,
}

#[derive(Clone, Copy, Default)]
struct KeyState {
    newest: Option<NewestWrite>,
    ack_count: u64,
    /// Whether a client read the key back, or tried to.
    was_read_back_attempted: bool,
    /// Whether the key was unreadable because the cluster had not recovered.
    is_excused: bool,
}

#[derive(Default)]
struct AckedDurable {
    verdict: NodeVerdict,
    /// By the index of the key in the history.
    keys: Vec<KeyState>,
    has_read_back: bool,
    /// The first key that could not be read, with the time. Unless another key can be read, the
    /// cluster is down, which does not show a loss.
    first_unreadable: Option<(Time, Finding)>,
}

fn describe_write(value: Option<u64>) -> String {
    value.map_or("a delete".to_string(), |value| format!("the value {value}"))
}

fn describe_ack(name: &str, newest: Option<NewestWrite>) -> String {
    match newest {
        Some(newest) => format!("{name}, acknowledged as version {}", newest.version),
        None => format!("{name}, acknowledged without a version"),
    }
}

/// Compares a read-back that found `found` in `version` with the acknowledged versions.
fn check_versions(
    key: &KeyHistory,
    newest: NewestWrite,
    found: Option<u64>,
    version: u64,
) -> Result<(), BrokenRule> {
    let name = &key.name;
    let sources = || key.ops.iter().filter(|op| op.may_have_written(found));
    if found.is_none() {
        // A delete without a version may have been the last write.
        if newest.value.is_none() || sources().any(|delete| delete.version == 0) {
            return Ok(());
        }
        return Err(broken_rule!("lost_write", "{}, is missing", describe_ack(name, Some(newest))));
    }
    // `judge` explains a read without a version, and a value without a write.
    let Some(source) = sources().next_back().filter(|_| version > 0) else { return Ok(()) };
    if version < newest.version {
        let how = if newest.value.is_none() { "deleted in " } else { "" };
        return Err(broken_rule!(
            "lost_write",
            "{name}, acknowledged as {how}version {}, reads as version {version}",
            newest.version
        ));
    }
    if version == newest.version && found != newest.value {
        return Err(broken_rule!(
            "wrong_value",
            "{name} reads as {} in version {version}, in which {} was acknowledged",
            describe_write(found),
            describe_write(newest.value)
        ));
    }
    if sources().all(|write| write.version > 0 && write.version != version) {
        return Err(broken_rule!(
            "wrong_version",
            "{name} reads as {} in version {version}, but that value was acknowledged as version {}",
            describe_write(found),
            source.version
        ));
    }
    Ok(())
}

/// Names a read-back that `judge` rejected. `--known` files store these codes and sentences.
fn headline(key: &KeyHistory, newest: Option<NewestWrite>, found: Option<u64>) -> BrokenRule {
    let name = &key.name;
    let value = describe_write(found);
    match found {
        None => broken_rule!("lost_write", "{}, is missing", describe_ack(name, newest)),
        _ if key.ops.iter().any(|op| op.may_have_written(found)) => {
            broken_rule!("lost_write", "{name} reads as {value}, which had been overwritten")
        }
        Some(u64::MAX) => {
            broken_rule!("unwritten_value", "{name} reads as something that no client wrote")
        }
        Some(_) => broken_rule!(
            "failed_write_applied",
            "{name} reads as {value}, but that write had failed or was never requested"
        ),
    }
}

impl AckedDurable {
    fn key_state(&mut self, key: usize) -> &mut KeyState {
        self.keys.resize(self.verdict.history.keys.len(), KeyState::default());
        &mut self.keys[key]
    }

    fn check_event(
        &mut self,
        observed: &ObservedEvent<'_>,
        host_name: HostName<'_>,
    ) -> Result<(), Finding> {
        let Some(id) = self.verdict.history.record(observed) else { return Ok(()) };
        let op = self.verdict.history.op(id);
        let KeyOp { action, version, is_read_back, .. } = *op;
        match action {
            KeyAction::Write(value) if op.is_acked_write() => {
                self.acknowledge(id, NewestWrite { version, value }, host_name)
            }
            KeyAction::Read(found) if is_read_back => {
                self.check_read_back(id, found, version, host_name)
            }
            _ => Ok(()),
        }
    }

    fn acknowledge(
        &mut self,
        id: KeyOpId,
        write: NewestWrite,
        host_name: HostName<'_>,
    ) -> Result<(), Finding> {
        let state = self.key_state(id.key);
        state.ack_count += 1;
        if write.version > state.newest.map_or(0, |newest| newest.version) {
            state.newest = Some(write);
        } else if let Some(newest) = state.newest.filter(|it| it.version == write.version) {
            let rule = broken_rule!(
                "version_reused",
                "{} and {} were both acknowledged as version {} of {}",
                describe_write(newest.value),
                describe_write(write.value),
                write.version,
                self.verdict.history.keys[id.key].name
            );
            return self.verdict.report_versions(rule, id, &[write.version], host_name);
        }
        Ok(())
    }

    fn check_read_back(
        &mut self,
        read: KeyOpId,
        found: Option<u64>,
        version: u64,
        host_name: HostName<'_>,
    ) -> Result<(), Finding> {
        self.has_read_back = true;
        let state = self.key_state(read.key);
        state.was_read_back_attempted = true;
        let newest = state.newest;
        let key = &self.verdict.history.keys[read.key];
        if let Some(newest) = newest
            && let Err(rule) = check_versions(key, newest, found, version)
        {
            return self.verdict.report_versions(rule, read, &[version, newest.version], host_name);
        }
        self.verdict.check_read_back(read, |key| headline(key, newest, found), host_name)
    }

    fn check_unreadable(
        &mut self,
        name: &str,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        let key = self.verdict.history.key_index(name);
        let state = self.key_state(key);
        state.was_read_back_attempted = true;
        state.is_excused |= state.ack_count > 0 && view.is_recovery_overdue();
        if state.ack_count == 0 || view.is_recovery_overdue() {
            return Ok(());
        }
        let text = format!("{}, cannot be read", describe_ack(name, state.newest));
        let finding = Finding::on_host(observed.host, text);
        if self.has_read_back {
            return Err(finding);
        }
        self.first_unreadable.get_or_insert((observed.at, finding));
        Ok(())
    }
}

impl Check for AckedDurable {
    hears!(KernelEvent, ClientEvent);
    compares!(|check| check.verdict.history.count_ops(|op| op.is_read_back));

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        match observed.get() {
            Some(ClientEvent::ReadBackFailed { key, .. }) => {
                self.check_unreadable(key, observed, view)
            }
            // Reads of the load phase are not checked, so they need not be stored.
            Some(ClientEvent::Read { .. }) => Ok(()),
            Some(ClientEvent::Invoked { kind, .. })
                if OperationKind::from_name(kind).is_some_and(OperationKind::is_read) =>
            {
                Ok(())
            }
            _ => self.check_event(observed, &|host| view.host_name(host).to_string()),
        }
    }

    fn conclude(&mut self, _: &CheckView<'_>) -> Conclusion {
        let unreadable = self.first_unreadable.clone();
        unreadable.map_or(Conclusion::Holds, |(_, finding)| Conclusion::Violated(finding))
    }

    fn violation_kind(&self, _: &CheckView<'_>) -> Option<ViolationKind> {
        self.verdict.kind.clone().or(Some(match self.first_unreadable {
            Some((at, _)) if !self.has_read_back => {
                ViolationKind::new("unanswered").timed_out_at(at)
            }
            _ => ViolationKind::new("unreadable"),
        }))
    }

    fn evidence(&self, view: &CheckView<'_>) -> CheckEvidence {
        let read = self.keys.iter().filter(|key| key.was_read_back_attempted && !key.is_excused);
        let evidence = self
            .verdict
            .evidence("acked_durable", view)
            .with_count(self.keys.iter().map(|key| key.ack_count).sum(), "writes acknowledged")
            .with_count(read.map(|key| key.ack_count).sum(), "read back");
        let keys = self.keys.iter().zip(&self.verdict.history.keys);
        let unread = keys.filter(|(key, _)| key.ack_count > 0 && !key.was_read_back_attempted);
        let Some(name) = unread.map(|(_, key)| &key.name).min() else { return evidence };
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
        let count = self.keys.iter().filter(|key| key.is_excused).count() as u64;
        Some(ExcusedViolations { name: "keys_excused", count, text: format!("{count} {text}") })
    }

    fn reads_back(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use record::event::OpOutcome;

    use super::*;
    use crate::client::history::node_tests::{NodeScript, host_name, store_runs};

    /// Returns the code and the first clause of the script's violation, or an empty string.
    fn violation(script: &NodeScript) -> String {
        let mut check = AckedDurable::default();
        let result = script.events().try_for_each(|event| check.check_event(&event, &host_name));
        let Err(finding) = result else { return String::new() };
        format!("{}: {}", check.verdict.kind.unwrap().code, finding.text.split(';').next().unwrap())
    }

    /// The value 1 is acknowledged as version 5, 2 is unknown, and 3 has failed.
    fn three_writes() -> NodeScript {
        NodeScript::default().op("put", 1, OpOutcome::Ok, 5).op("put", 2, OpOutcome::Unknown, 0).op(
            "put",
            3,
            OpOutcome::Fail,
            0,
        )
    }

    #[test]
    fn read_back_is_compared_with_versions_and_values() {
        for (found, expected) in [
            (Some((5, 1)), ""),
            (Some((6, 2)), ""),
            (Some((0, 1)), ""),
            (None, "lost_write: k, acknowledged as version 5, is missing"),
            (Some((4, 1)), "lost_write: k, acknowledged as version 5, reads as version 4"),
            (
                Some((5, 2)),
                "wrong_value: k reads as the value 2 in version 5, in which the value 1 was acknowledged",
            ),
            (
                Some((9, 1)),
                "wrong_version: k reads as the value 1 in version 9, but that value was acknowledged as version 5",
            ),
            (
                Some((6, 3)),
                "failed_write_applied: k reads as the value 3, but that write had failed or was never requested",
            ),
            (Some((6, u64::MAX)), "unwritten_value: k reads as something that no client wrote"),
        ] {
            assert_eq!(violation(&three_writes().read_back(found)), expected);
        }
    }

    #[test]
    fn two_writes_with_one_version_are_a_violation() {
        assert_eq!(
            violation(&three_writes().op("delete", 0, OpOutcome::Ok, 5)),
            "version_reused: the value 1 and a delete were both acknowledged as version 5 of k"
        );
    }

    #[test]
    fn deleted_key_may_be_missing_but_must_not_reappear() {
        let deleted = || three_writes().op("delete", 0, OpOutcome::Ok, 7);
        assert_eq!(violation(&deleted().read_back(None)), "");
        assert_eq!(violation(&deleted().read_back(Some((8, 2)))), "");
        assert_eq!(
            violation(&deleted().read_back(Some((5, 1)))),
            "lost_write: k, acknowledged as deleted in version 7, reads as version 5"
        );
        assert_ne!(violation(&deleted().op("put", 5, OpOutcome::Ok, 8).read_back(None)), "");
    }

    #[test]
    fn delete_with_unknown_outcome_excuses_missing_key() {
        let missing_after =
            |outcome| violation(&three_writes().op("delete", 0, outcome, 0).read_back(None));
        assert_eq!(missing_after(OpOutcome::Unknown), "");
        assert_ne!(missing_after(OpOutcome::Fail), "");
    }

    proptest! {
        /// The rules about versions find every loss that `judge` finds, and only real losses.
        #[test]
        fn versions_agree_with_judge(run in store_runs()) {
            let text = violation(&run.script);
            let is_found_by_versions = text.contains("version");
            if run.script.is_violation(RequiredGuarantee::Durable) {
                prop_assert!(text.starts_with("lost_write"), "{text}");
                prop_assert!(is_found_by_versions || !run.has_versions, "{text}");
            } else if !text.is_empty() {
                prop_assert!(run.has_versions && run.has_lost_state, "{text}");
            }
        }
    }
}
