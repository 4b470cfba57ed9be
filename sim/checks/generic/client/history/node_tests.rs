//! Tests the history of a Rust node's clients, and ties the fast paths to `judge`.
//! `sim/tests/verdicts/own_node.rs` tests the checks end to end.

use host::Event;
use proptest::prelude::*;
use record::event::{ClientEvent, KernelEvent, OpOutcome, Phase};
use seed::check::{Conclusion, ObservedEvent};

use super::level::RequiredGuarantee;
use super::node_verdict::{FAST_SEARCH_STEPS_MAX, NodeVerdict};

pub(crate) fn host_name(host: usize) -> String {
    format!("c{host}")
}

/// The events of clients on the key `k`, with their hosts, one millisecond apart.
#[derive(Debug, Default)]
pub(crate) struct NodeScript(Vec<(usize, Option<ClientEvent>)>);

impl NodeScript {
    fn invoke(mut self, host: usize, kind: &'static str, value: u64) -> NodeScript {
        let key = "k".to_string();
        self.0.push((host, Some(ClientEvent::Invoked { client: 0, op: 1, kind, key, value })));
        self
    }

    fn expect_version(mut self, host: usize, version: u64) -> NodeScript {
        self.0.push((host, Some(ClientEvent::Expects { client: 0, op: 1, version })));
        self
    }

    fn complete(mut self, host: usize, end: OpOutcome, version: u64) -> NodeScript {
        let event = ClientEvent::Returned { client: 0, op: 1, end, version, value: 0 };
        self.0.push((host, Some(event)));
        self
    }

    fn complete_read(mut self, host: usize, found: Option<(u64, u64)>) -> NodeScript {
        self.0.push((host, Some(ClientEvent::Read { client: 0, op: 1, key: "k".into(), found })));
        self.complete(host, OpOutcome::Ok, 0)
    }

    /// Adds a whole operation of `c1`.
    pub(crate) fn op(self, kind: &'static str, value: u64, end: OpOutcome, version: u64) -> Self {
        self.invoke(1, kind, value).complete(1, end, version)
    }

    pub(crate) fn get(self, found: Option<(u64, u64)>) -> NodeScript {
        self.invoke(2, "get", 0).complete_read(2, found)
    }

    /// Adds the final fault and a read-back.
    pub(crate) fn read_back(mut self, found: Option<(u64, u64)>) -> NodeScript {
        self.0.push((0, None));
        self.0.push((1, Some(ClientEvent::ReadBack { client: 0, key: "k".into(), found })));
        self
    }

    pub(crate) fn without_read_back(mut self) -> NodeScript {
        self.0.retain(|(_, event)| !matches!(event, None | Some(ClientEvent::ReadBack { .. })));
        self
    }

    /// Turns each compare-and-set into a plain write.
    pub(crate) fn without_expected_versions(mut self) -> NodeScript {
        self.0.retain(|(_, event)| !matches!(event, Some(ClientEvent::Expects { .. })));
        self
    }

    pub(crate) fn has_delete(&self) -> bool {
        self.0.iter().any(|(_, it)| matches!(it, Some(ClientEvent::Invoked { kind: "delete", .. })))
    }

    pub(crate) fn events(&self) -> impl Iterator<Item = ObservedEvent<'_>> {
        static FINAL_FAULT: KernelEvent = KernelEvent::Phase(Phase::FinalFault);
        (1..).zip(&self.0).map(|(ms, (host, event))| {
            let event = event.as_ref().map_or(&FINAL_FAULT as &dyn Event, |event| event);
            ObservedEvent { at: ms * 1_000_000, host: *host, boot: 1, event }
        })
    }

    fn record(&self) -> NodeVerdict {
        let mut verdict = NodeVerdict::default();
        for event in self.events() {
            verdict.history.record(&event);
        }
        verdict
    }

    /// Whether `judge` finds a violation, without any fast path.
    pub(crate) fn is_violation(&self, level: RequiredGuarantee) -> bool {
        matches!(self.record().history.keys[0].judge(level, &host_name).0, Conclusion::Violated(_))
    }

    fn verdict_text(&self, level: RequiredGuarantee) -> String {
        match self.record().check_keys(level, |_| true, &host_name) {
            Conclusion::Holds => "holds".to_string(),
            Conclusion::Violated(finding) => finding.text,
            Conclusion::Undecided(why) => format!("unknown: {why}"),
        }
    }
}

/// A run of three clients against a register that may return an earlier state.
#[derive(Debug)]
pub(crate) struct StoreRun {
    pub script: NodeScript,
    pub has_versions: bool,
    /// Whether the read-back returned an earlier state.
    pub has_lost_state: bool,
    /// Whether a read during the load did.
    pub has_stale_read: bool,
}

#[derive(Clone, Copy)]
enum ClientStep {
    Idle,
    Sent(&'static str, u64),
    Wrote(u64),
    Found(Option<(u64, u64)>),
}

/// Each step is a client, and a number that decides what it does. Values repeat.
fn run_store(steps: &[(usize, u64)], has_versions: bool, lost_count: usize) -> StoreRun {
    let mut script = NodeScript::default().op("put", 0, OpOutcome::Fail, 0);
    let mut states = vec![None];
    let mut clients = [ClientStep::Idle; 3];
    let mut has_stale_read = false;
    for &(host, choice) in steps {
        let version = if has_versions { states.len() as u64 } else { 0 };
        let is_rare = choice % 7 == 0;
        (script, clients[host]) = match clients[host] {
            ClientStep::Idle => {
                let kind = ["put", "write", "cas", "delete", "get", "range"][choice as usize % 6];
                let value = u64::MAX / 2 + choice / 6 % 5;
                script = script.invoke(host, kind, value);
                if kind == "cas" && has_versions {
                    // Another write may come first, and the store does not compare.
                    let current: Option<(u64, u64)> = states[states.len() - 1];
                    script = script.expect_version(host, current.map_or(0, |it| it.0));
                }
                (script, ClientStep::Sent(kind, value))
            }
            ClientStep::Sent("get" | "range", _) => {
                let index = (states.len() - 1).saturating_sub(usize::from(is_rare));
                has_stale_read |= index < states.len() - 1;
                (script, ClientStep::Found(states[index]))
            }
            ClientStep::Sent(..) if is_rare => {
                let end = if choice % 2 == 0 { OpOutcome::Fail } else { OpOutcome::Unknown };
                (script.complete(host, end, 0), ClientStep::Idle)
            }
            ClientStep::Sent(kind, value) => {
                states.push((kind != "delete").then_some((version, value)));
                (script, ClientStep::Wrote(version))
            }
            ClientStep::Wrote(version) => {
                let end = if is_rare { OpOutcome::Unknown } else { OpOutcome::Ok };
                (script.complete(host, end, version), ClientStep::Idle)
            }
            ClientStep::Found(found) => (script.complete_read(host, found), ClientStep::Idle),
        };
    }
    let index = (states.len() - 1).saturating_sub(lost_count);
    let has_lost_state = index < states.len() - 1;
    StoreRun {
        script: script.read_back(states[index]),
        has_versions,
        has_lost_state,
        has_stale_read,
    }
}

pub(crate) fn store_runs() -> impl Strategy<Value = StoreRun> {
    (prop::collection::vec((0..3usize, 0..210u64), 0..60), any::<bool>(), 0..4usize)
        .prop_map(|(steps, has_versions, lost_count)| run_store(&steps, has_versions, lost_count))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn fast_paths_agree_with_judge(run in store_runs()) {
        let verdict = run.script.record();
        let key = &verdict.history.keys[0];
        prop_assert_eq!(
            key.is_current_value(key.ops.last().unwrap()),
            !run.script.is_violation(RequiredGuarantee::Durable)
        );
        prop_assert_eq!(
            key.has_linearization(&mut FAST_SEARCH_STEPS_MAX.clone()),
            !run.script.is_violation(RequiredGuarantee::Linearizable)
        );
        // An earlier state is stale, but valid.
        prop_assert!(run.has_versions || !run.script.is_violation(RequiredGuarantee::Written));
    }
}

#[test]
fn stale_read_is_explained_with_the_recorded_values() {
    let deleted = || {
        NodeScript::default().op("put", u64::MAX, OpOutcome::Ok, 5).op(
            "delete",
            0,
            OpOutcome::Ok,
            6,
        )
    };
    assert_eq!(deleted().get(None).verdict_text(RequiredGuarantee::Linearizable), "holds");
    assert_eq!(
        deleted().get(Some((5, u64::MAX))).verdict_text(RequiredGuarantee::Linearizable),
        "k, op 1 of c2: read -> 18446744073709551615; stale read; c1's delete \"k\" at 0.004 s was \
         acknowledged before c2's get \"k\" -> 18446744073709551615 at 0.007 s"
    );
}

#[test]
fn cas_succeeds_only_on_expected_version() {
    let run = |expected| {
        let script =
            NodeScript::default().op("put", 1, OpOutcome::Ok, 5).op("put", 2, OpOutcome::Ok, 6);
        let script = script.invoke(1, "cas", 3).expect_version(1, expected);
        script.complete(1, OpOutcome::Ok, 7).verdict_text(RequiredGuarantee::Linearizable)
    };
    assert_eq!(run(6), "holds");
    assert!(run(5).starts_with("k, op 1 of c1: cas 1 3 -> true; "), "{}", run(5));
    assert!(run(0).starts_with("k, op 1 of c1: cas absent 3 -> true; "), "{}", run(0));
}

#[test]
fn retried_operation_takes_effect_once() {
    let script = NodeScript::default().invoke(1, "put", 1).op("put", 1, OpOutcome::Ok, 0);
    let script = script.op("put", 2, OpOutcome::Ok, 0).get(Some((0, 1)));
    assert!(script.is_violation(RequiredGuarantee::Linearizable));
}

#[test]
fn old_values_are_valid_but_unwritten_and_failed_ones_are_not() {
    let read = |value| {
        let script =
            NodeScript::default().op("put", 1, OpOutcome::Ok, 0).op("put", 2, OpOutcome::Ok, 0);
        let script = script.op("put", 3, OpOutcome::Fail, 0).get(Some((0, value)));
        script.verdict_text(RequiredGuarantee::Written)
    };
    assert_eq!(read(1), "holds");
    assert!(read(3).ends_with("must record `OpOutcome::Unknown`, not `Fail`)"), "{}", read(3));
    assert!(read(4).ends_with("which no client wrote"), "{}", read(4));
}

#[test]
fn a_key_that_no_client_wrote_is_empty() {
    for level in [RequiredGuarantee::Written, RequiredGuarantee::Linearizable] {
        assert_eq!(NodeScript::default().get(None).verdict_text(level), "holds");
        let text = NodeScript::default().get(Some((1, 7))).verdict_text(level);
        assert!(text.contains("no client wrote"), "{text}");
    }
    let read_back = NodeScript::default().read_back(Some((1, 7)));
    assert!(read_back.is_violation(RequiredGuarantee::Durable));
}

#[test]
fn an_unknown_operation_on_another_key_excuses_only_unwritten_values() {
    let check = |kind, script: NodeScript| {
        let batch = ClientEvent::Invoked { client: 0, op: 1, kind, key: "j,k".into(), value: 7 };
        let script = NodeScript([(3, Some(batch))].into_iter().chain(script.0).collect());
        script.verdict_text(RequiredGuarantee::Linearizable)
    };
    let written = || NodeScript::default().op("put", 1, OpOutcome::Ok, 0);
    assert_eq!(check("batch", NodeScript::default().get(Some((0, 7)))), "holds");
    assert_eq!(check("batch", written().get(Some((0, 7)))), "holds");
    assert_ne!(check("batch", written().get(None)), "holds");
    assert_ne!(check("produce", written().get(Some((0, 7)))), "holds");
}
