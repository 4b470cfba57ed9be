//! Tests each level of the check on histories that are built event by event. Host numbers are
//! client numbers, starting at `c1`. `sim/tests/verdicts/clients.rs` tests the same rules end to end, with
//! client programs.

use std::sync::Arc;

use events::{HistoryEvent, Request};
use judge::Datum;
use judge::recorded::{Consistency, Dialect, JepsenEventType, Options, Recording};
use proptest::prelude::*;
use record::evidence::TestMistakeKind;
use seed::check::{Check, Conclusion};
use seed::control::ControlRun;

use super::check::HistoryCheck;
use super::level::RequiredGuarantee;

/// A sequence of (host, client event) pairs, one millisecond apart.
#[derive(Default)]
struct HistoryScript(Vec<(usize, HistoryEvent)>);

fn request_on_test_key(f: &str, input: Datum) -> Arc<Request> {
    Arc::new(Request::new(f, Some(Datum::Text("k".into())), input))
}

fn int_or_absent(value: Option<i64>) -> Datum {
    value.map_or(Datum::Absent, Datum::Int)
}

impl HistoryScript {
    fn push_event(&mut self, host: usize, event: HistoryEvent) -> &mut HistoryScript {
        self.0.push((host, event));
        self
    }

    fn start_client_run(&mut self, host: usize) -> &mut HistoryScript {
        self.push_event(host, HistoryEvent::RunStarted { is_final: false })
    }

    fn exit_client_run(&mut self, host: usize, code: i32) -> &mut HistoryScript {
        self.push_event(host, HistoryEvent::RunExited { code })
    }

    fn add_reported_write(&mut self, host: usize, value: i64) -> &mut HistoryScript {
        let request = request_on_test_key("write", Datum::Int(value));
        self.push_event(
            host,
            HistoryEvent::Reported { request, kind: JepsenEventType::Ok, output: Datum::Absent },
        )
    }

    fn add_reported_read(&mut self, host: usize, value: Option<i64>) -> &mut HistoryScript {
        let request = request_on_test_key("read", Datum::Absent);
        self.push_event(
            host,
            HistoryEvent::Reported {
                request,
                kind: JepsenEventType::Ok,
                output: int_or_absent(value),
            },
        )
    }

    fn invoke(&mut self, host: usize, f: &str, input: Option<i64>) -> &mut HistoryScript {
        self.push_event(
            host,
            HistoryEvent::Invoked { id: 0, request: request_on_test_key(f, int_or_absent(input)) },
        )
    }

    fn complete(
        &mut self,
        host: usize,
        kind: JepsenEventType,
        output: Datum,
    ) -> &mut HistoryScript {
        let request = request_on_test_key("", Datum::Absent);
        self.push_event(host, HistoryEvent::Completed { id: 0, request, kind, output })
    }

    fn read_back(&mut self, value: Option<i64>) -> &mut HistoryScript {
        self.push_event(1, HistoryEvent::RunStarted { is_final: true })
            .add_reported_read(1, value)
            .exit_client_run(1, 0)
    }

    fn check(&self, level: RequiredGuarantee) -> (Conclusion, HistoryCheck) {
        let mut check = HistoryCheck::new(level);
        for (ms, (host, event)) in (1..).zip(&self.0) {
            check.own.history.record(*host, ms * 1_000_000, event);
        }
        (check.check_histories(&|host| format!("c{host}"), false), check)
    }

    /// Returns "holds", the violation text, or the reason why the history is undecided.
    fn verdict_text(&self, level: RequiredGuarantee) -> String {
        match self.check(level).0 {
            Conclusion::Holds => "holds".to_string(),
            Conclusion::Violated(finding) => finding.text,
            Conclusion::Undecided(why) => format!("unknown: {why}"),
        }
    }
}

#[test]
fn lost_write_is_reported_with_key_value_host_and_time() {
    let mut script = HistoryScript::default();
    script
        .start_client_run(1)
        .add_reported_write(1, 1)
        .add_reported_write(1, 2)
        .add_reported_write(1, 3)
        .exit_client_run(1, 0)
        .read_back(Some(1));
    assert_eq!(
        script.verdict_text(RequiredGuarantee::Durable),
        "acknowledged writes lost: 2 of 3; c1's write \"k\" = 3 at 0.004 s was acknowledged before \
         c1's read \"k\" -> 1 at 0.007 s"
    );
    let operations = script.check(RequiredGuarantee::Durable).1.own.evidence.violation_operations;
    let shown: Vec<_> = operations.iter().map(|op| (op.text.as_str(), op.blamed)).collect();
    let expected =
        [("write \"k\" = 1", false), ("write \"k\" = 3", false), ("read \"k\" -> 1", true)];
    assert_eq!(shown, expected);
}

#[test]
fn output_is_ordered_within_a_client_but_not_across_clients() {
    let mut own = HistoryScript::default();
    own.start_client_run(1)
        .add_reported_write(1, 1)
        .add_reported_write(1, 2)
        .add_reported_read(1, Some(1));
    assert!(
        own.verdict_text(RequiredGuarantee::Linearizable)
            .starts_with("stale read; c1's write \"k\" = 2")
    );

    let mut buffered = HistoryScript::default();
    buffered
        .start_client_run(1)
        .start_client_run(2)
        .add_reported_write(1, 1)
        .add_reported_write(1, 2)
        .add_reported_read(2, None)
        .add_reported_read(2, Some(1))
        .add_reported_read(2, Some(2));
    assert_eq!(buffered.verdict_text(RequiredGuarantee::Linearizable), "holds");

    let mut later_run = HistoryScript::default();
    later_run
        .start_client_run(1)
        .add_reported_write(1, 1)
        .add_reported_write(1, 2)
        .start_client_run(2)
        .add_reported_read(2, Some(1));
    assert!(later_run.verdict_text(RequiredGuarantee::Linearizable).starts_with("stale read"));
}

#[test]
fn either_of_two_concurrent_writers_may_be_last() {
    for last in [1, 2] {
        let mut script = HistoryScript::default();
        script
            .start_client_run(1)
            .start_client_run(2)
            .add_reported_write(1, 1)
            .add_reported_write(2, 2)
            .exit_client_run(1, 0)
            .exit_client_run(2, 0)
            .read_back(Some(last));
        assert_eq!(script.verdict_text(RequiredGuarantee::Durable), "holds");
    }
}

#[test]
fn each_failed_run_excuses_one_unreported_value() {
    let verdict = |exit_code: i32, values: &[i64]| {
        let mut script = HistoryScript::default();
        script
            .start_client_run(1)
            .add_reported_write(1, 1)
            .exit_client_run(1, exit_code)
            .start_client_run(2);
        for value in values {
            script.add_reported_read(2, Some(*value));
        }
        script.exit_client_run(2, 0);
        (
            script.verdict_text(RequiredGuarantee::Linearizable),
            script.check(RequiredGuarantee::Linearizable).1.own.evidence.checked_counts.len(),
        )
    };
    assert!(verdict(0, &[7]).0.starts_with("a read returned an unwritten value"));
    assert_eq!(verdict(1, &[7]), ("holds".to_string(), 3));
    assert!(verdict(1, &[7, 8]).0.starts_with("unknown: no client reported writing"));
}

#[test]
fn failed_read_back_attempts_excuse_nothing() {
    let mut script = HistoryScript::default();
    script.start_client_run(1).add_reported_write(1, 1).exit_client_run(1, 0);
    script
        .push_event(1, HistoryEvent::RunStarted { is_final: true })
        .exit_client_run(1, 1)
        .read_back(Some(7));
    assert!(
        script
            .verdict_text(RequiredGuarantee::Durable)
            .starts_with("a read returned an unwritten value")
    );
}

#[test]
fn empty_string_for_missing_key_is_never_excused() {
    let mut script = HistoryScript::default();
    script
        .start_client_run(1)
        .add_reported_write(1, 1)
        .exit_client_run(1, 1)
        .push_event(1, HistoryEvent::RunStarted { is_final: true });
    let request = request_on_test_key("read", Datum::Absent);
    script.push_event(
        1,
        HistoryEvent::Reported {
            request,
            kind: JepsenEventType::Ok,
            output: Datum::Text(String::new()),
        },
    );
    let verdict = script.verdict_text(RequiredGuarantee::Durable);
    assert!(verdict.starts_with("unknown") && verdict.contains("must print null"), "{verdict}");
}

#[test]
fn killed_run_may_have_rewritten_a_value() {
    for (exit_code, expected) in [(0, "acknowledged writes lost"), (1, "unknown")] {
        let mut script = HistoryScript::default();
        script
            .start_client_run(1)
            .add_reported_write(1, 0)
            .add_reported_write(1, 1)
            .add_reported_write(1, 0)
            .exit_client_run(1, exit_code)
            .read_back(Some(1));
        assert!(
            script.verdict_text(RequiredGuarantee::Durable).starts_with(expected),
            "{exit_code}"
        );
    }
}

#[test]
fn cas_may_be_first_to_observe_unreported_value() {
    let mut script = HistoryScript::default();
    script.start_client_run(1).add_reported_write(1, 1).exit_client_run(1, 1).start_client_run(1);
    let request = request_on_test_key("cas", Datum::List(vec![Datum::Int(2), Datum::Int(3)]));
    script.push_event(
        1,
        HistoryEvent::Reported { request, kind: JepsenEventType::Ok, output: Datum::Bool(true) },
    );
    assert_eq!(script.verdict_text(RequiredGuarantee::Linearizable), "holds");
}

#[test]
fn client_that_prints_invocations_is_not_excused() {
    let mut script = HistoryScript::default();
    script
        .start_client_run(1)
        .invoke(1, "write", Some(1))
        .complete(1, JepsenEventType::Ok, Datum::Absent)
        .exit_client_run(1, 1);
    script.start_client_run(1).invoke(1, "read", None).complete(
        1,
        JepsenEventType::Ok,
        Datum::Int(7),
    );
    assert!(
        script
            .verdict_text(RequiredGuarantee::Linearizable)
            .starts_with("a read returned an unwritten value")
    );
}

#[test]
fn operation_open_at_client_death_may_take_effect() {
    for (kind, expected) in
        [(None, "holds"), (Some(JepsenEventType::Fail), "a failed write took effect")]
    {
        let mut script = HistoryScript::default();
        script.start_client_run(1).invoke(1, "write", Some(1));
        kind.map(|kind| script.complete(1, kind, Datum::Absent));
        script.start_client_run(1).invoke(1, "read", None).complete(
            1,
            JepsenEventType::Ok,
            Datum::Int(1),
        );
        assert!(
            script.verdict_text(RequiredGuarantee::Linearizable).starts_with(expected),
            "{kind:?}"
        );
    }
}

#[test]
fn reads_of_unwritten_key_pass_vacuously() {
    let mut script = HistoryScript::default();
    script
        .start_client_run(1)
        .add_reported_read(1, Some(7))
        .add_reported_read(1, Some(8))
        .exit_client_run(1, 0);
    let (conclusion, check) = script.check(RequiredGuarantee::Linearizable);
    assert_eq!((conclusion, check.own.evidence.vacuity_reasons.len()), (Conclusion::Holds, 1));
}

#[test]
fn write_that_is_never_read_back_is_a_mistake() {
    let mut script = HistoryScript::default();
    script.start_client_run(1).add_reported_write(1, 1).exit_client_run(1, 0);
    let mistake = script.check(RequiredGuarantee::Durable).1.own.evidence.test_mistake.unwrap();
    assert_eq!(mistake.kind, TestMistakeKind::NoReadBack);
    assert!(mistake.text.contains("first c1's write \"k\" = 1"), "{}", mistake.text);
    assert_eq!(
        script.read_back(Some(1)).check(RequiredGuarantee::Durable).1.own.evidence.test_mistake,
        None
    );
}

#[test]
fn key_rewritten_before_read_back_does_not_count_as_read_back() {
    let mut script = HistoryScript::default();
    script
        .start_client_run(1)
        .add_reported_write(1, 1)
        .exit_client_run(1, 0)
        .push_event(1, HistoryEvent::RunStarted { is_final: true });
    script.add_reported_write(1, 2).add_reported_read(1, Some(2));
    let mistake = script.check(RequiredGuarantee::Durable).1.own.evidence.test_mistake;
    assert_eq!(mistake.map(|mistake| mistake.kind), Some(TestMistakeKind::NoReadBack));
}

#[test]
fn verdict_depends_on_configured_consistency() {
    let mut script = HistoryScript::default();
    let elements = |items: &[i64]| Datum::List(items.iter().copied().map(Datum::Int).collect());
    script.start_client_run(1).invoke(1, "add", Some(1)).complete(
        1,
        JepsenEventType::Ok,
        Datum::Absent,
    );
    script.invoke(1, "read", None).complete(1, JepsenEventType::Ok, elements(&[]));
    script.invoke(1, "read", None).complete(1, JepsenEventType::Ok, elements(&[1]));
    assert_eq!(
        script.verdict_text(RequiredGuarantee::FromScenario(Some(Consistency::Eventual))),
        "holds"
    );
    let strict =
        script.verdict_text(RequiredGuarantee::FromScenario(Some(Consistency::Linearizable)));
    assert!(strict.starts_with("the set history is not linearizable (stale)"), "{strict}");
}

proptest! {
    /// Clients of a correct register print their lines with arbitrary delays. That never causes a
    /// violation, and `judge` gives the same verdict for the history that `--keep-history` writes.
    #[test]
    fn delayed_output_of_correct_register_is_not_a_violation(
        steps in prop::collection::vec((1usize..4, any::<bool>(), any::<bool>()), 1..60),
    ) {
        let mut script = HistoryScript::default();
        script.start_client_run(1).start_client_run(2).start_client_run(3).add_reported_write(1, 0);
        let mut register = 0;
        let mut buffers: [HistoryScript; 4] = Default::default();
        for (value, (host, writes, flushes)) in (1..).zip(steps) {
            if writes {
                register = value;
                buffers[host].add_reported_write(host, value);
            } else {
                buffers[host].add_reported_read(host, Some(register));
            }
            if flushes {
                script.0.append(&mut buffers[host].0);
            }
        }
        for (host, buffer) in buffers.iter_mut().enumerate().skip(1) {
            script.0.append(&mut buffer.0);
            script.exit_client_run(host, 0);
        }
        script.read_back(Some(register));
        prop_assert_eq!(script.verdict_text(RequiredGuarantee::Durable), "holds");
        prop_assert_eq!(script.verdict_text(RequiredGuarantee::Linearizable), "holds");

        let mut recording = Recording::new(Dialect::Edn);
        for (_, line) in script.check(RequiredGuarantee::Linearizable).1.history().to_edn_lines() {
            recording.line(&(line + "\n")).unwrap();
        }
        prop_assert_eq!(recording.judge(&Options::default()).unwrap().verdict, "linearizable");
    }
}

/// A history of sequential operations, each as (f, argument, result) in JSON, by one client run.
fn sequential_script(is_final: bool, operations: &[(&str, &str, &str)]) -> HistoryScript {
    let datum = |json: &str| Datum::of(&json.parse().unwrap());
    let mut script = HistoryScript::default();
    script.push_event(1, HistoryEvent::RunStarted { is_final });
    for (f, input, output) in operations {
        let request = Arc::new(Request::new(f, None, datum(input)));
        script.push_event(1, HistoryEvent::Invoked { id: 0, request });
        script.complete(1, JepsenEventType::Ok, datum(output));
    }
    script
}

#[test]
fn every_model_may_have_an_initial_state() {
    let txn = |steps| ("txn", steps, steps);
    let read = |result| ("read", "null", result);
    // What an untouched system returns, a write, and a right and a wrong read after it.
    let cases = [
        (read("100"), ("write", "99", "99"), read("99"), read("100")),
        (read("[7]"), ("add", "1", "1"), read("[1, 7]"), read("[1, 7, 8]")),
        (read("100"), ("add", "1", "1"), read("101"), read("102")),
        (read("[7, 8]"), ("append", "1", "1"), read("[7, 8, 1]"), read("[8, 7, 1]")),
        (
            txn(r#"[["r", 1, [7]]]"#),
            txn(r#"[["append", 1, 2]]"#),
            txn(r#"[["r", 1, [7, 2]]]"#),
            txn(r#"[["r", 1, [9, 2]]]"#),
        ),
        (
            txn(r#"[["r", 1, 100]]"#),
            txn(r#"[["w", 1, 99]]"#),
            txn(r#"[["r", 1, 99]]"#),
            txn(r#"[["r", 1, 98]]"#),
        ),
    ];
    for (initial, write, right, wrong) in cases {
        let level = RequiredGuarantee::Linearizable;
        let (_, control) = sequential_script(true, &[initial]).check(level);
        for (last, holds) in [(right, true), (wrong, false)] {
            let (_, mut check) = sequential_script(false, &[initial, write, last]).check(level);
            if let Some(run) = check.next_control_run() {
                assert_eq!(run, ControlRun::WithoutLoad);
                check.apply_control_result(run, Box::new(control.own.clone()));
            }
            let conclusion = check.check_histories(&|host| format!("c{host}"), false);
            assert_eq!(
                matches!(conclusion, Conclusion::Violated(_)),
                !holds,
                "{last:?}: {conclusion:?}"
            );
            assert_eq!(conclusion == Conclusion::Holds, holds, "{last:?}: {conclusion:?}");
        }
    }
}
