//! Verdicts match brute force on small random histories of sets, counters, queues, mutexes,
//! multi-registers and key ranges. The failing prefix is the first that `watch` reports. Long valid
//! histories pass within the default budget.

use judge::recorded::{Consistency, Model};

use super::random::{
    Lcg, ObjectState, OpRequest, SequentialSpec, edn_list, generate_history, has_valid_order,
    last_value_edn,
};
use super::shorthand::{judge_text, options_for_consistency, parse_history};

fn random_read_or_write(
    rng: &mut Lcg,
    read_op: &'static str,
    write_op: &'static str,
    value: u64,
) -> OpRequest {
    match rng.below(2) {
        0 => OpRequest(read_op, "nil".to_string(), Vec::new()),
        _ => OpRequest(write_op, value.to_string(), vec![value]),
    }
}

fn apply_to_collection(
    state: &mut ObjectState,
    request: &OpRequest,
    read_state: fn(&mut Vec<u64>) -> String,
) -> Option<String> {
    let all = state.entry(0).or_default();
    all.extend(&request.2);
    Some(if request.2.is_empty() { read_state(all) } else { request.1.clone() })
}

const SET_SPEC: SequentialSpec = SequentialSpec {
    generate_request: |rng, fresh| random_read_or_write(rng, "read", "add", fresh),
    apply_request: |state, request| {
        apply_to_collection(state, request, |all| {
            edn_list(std::collections::BTreeSet::from_iter(all))
        })
    },
};
const COUNTER_SPEC: SequentialSpec = SequentialSpec {
    generate_request: |rng, fresh| random_read_or_write(rng, "read", "add", fresh % 3),
    apply_request: |state, request| {
        apply_to_collection(state, request, |all| all.iter().sum::<u64>().to_string())
    },
};
const QUEUE_SPEC: SequentialSpec = SequentialSpec {
    generate_request: |rng, fresh| random_read_or_write(rng, "dequeue", "enqueue", fresh),
    apply_request: |state, request| {
        apply_to_collection(state, request, |all| {
            if all.is_empty() { "nil".into() } else { all.remove(0).to_string() }
        })
    },
};
const DUPLICATE_VALUES_QUEUE_SPEC: SequentialSpec = SequentialSpec {
    generate_request: |rng, fresh| random_read_or_write(rng, "dequeue", "enqueue", fresh % 3),
    ..QUEUE_SPEC
};
const MUTEX_SPEC: SequentialSpec = SequentialSpec {
    generate_request: |rng, _| random_read_or_write(rng, "release", "acquire", 1),
    apply_request: |state, request| {
        let before = state.insert(0, request.2.clone()).unwrap_or_default();
        (before != request.2).then(|| request.1.clone())
    },
};
const MULTI_REGISTER_SPEC: SequentialSpec = SequentialSpec {
    generate_request: |rng, fresh| {
        let from = rng.below(2);
        let to = rng.below(2);
        OpRequest(
            "txn",
            format!("[[:read {from} nil] [:write {to} {}]]", fresh % 4),
            vec![from, to, fresh % 4],
        )
    },
    apply_request: |state, OpRequest(.., n)| {
        let found = last_value_edn(state, n[0]);
        state.insert(n[1], vec![n[2]]);
        Some(format!("[[:read {} {found}] [:write {} {}]]", n[0], n[1], n[2]))
    },
};
const RANGE_KV_SPEC: SequentialSpec = SequentialSpec {
    generate_request: |rng, fresh| match (rng.below(4), rng.below(3)) {
        (0, key) => OpRequest("delete", format!("[{key} nil]"), vec![key]),
        (1, key) => OpRequest("range", edn_list([key, key + 2]), vec![key, key + 2]),
        (_, key) => OpRequest("put", edn_list([key, fresh]), vec![key, fresh]),
    },
    apply_request: |state, OpRequest(f, text, n)| {
        match *f {
            "delete" => state.remove(&n[0]),
            "put" => state.insert(n[0], vec![n[1]]),
            _ => return Some(edn_list(state.range(n[0]..n[1]).map(|(k, v)| edn_list([*k, v[0]])))),
        };
        Some(text.clone())
    },
};

pub(super) const MODEL_SPECS: [(Model, SequentialSpec); 7] = [
    (Model::Set, SET_SPEC),
    (Model::Counter, COUNTER_SPEC),
    (Model::Queue, QUEUE_SPEC),
    (Model::Queue, DUPLICATE_VALUES_QUEUE_SPEC),
    (Model::Mutex, MUTEX_SPEC),
    (Model::MultiRegister, MULTI_REGISTER_SPEC),
    (Model::Kv, RANGE_KV_SPEC),
];

#[test]
fn verdicts_match_brute_force() {
    for (model, object) in MODEL_SPECS {
        let mut options = options_for_consistency(Some(Consistency::Linearizable));
        options.model = Some(model);
        let mut bad = 0;
        for seed in 0..1_000 {
            let (text, ops) = generate_history(object, seed, (8, 3), true);
            let good =
                has_valid_order(object, &ObjectState::new(), &ops.iter().collect::<Vec<_>>(), true);
            let report = judge_text(&text, &options);
            let passed = if text.contains(":ok") { "linearizable" } else { "unknown" };
            assert_eq!(report.verdict, if good { passed } else { "violated" }, "{text}");
            let Some(violation) = report.violation else { continue };
            bad += 1;
            let is_violated = |events: usize| {
                let head: String = text.split_inclusive('\n').take(events).collect();
                parse_history(&head).unwrap().watch(&options).unwrap().is_some()
            };
            assert!(
                is_violated(violation.prefix_events) && !is_violated(violation.prefix_events - 1),
                "{text}"
            );
        }
        assert!((50..950).contains(&bad), "{model:?}: {bad}");
    }
}

#[test]
fn long_valid_histories_pass() {
    for (i, (model, object)) in MODEL_SPECS.into_iter().enumerate() {
        // With repeated values, dequeues do not determine the order of enqueues, so that history is
        // shorter.
        let (text, _) = generate_history(object, 1, (if i == 3 { 60 } else { 1_000 }, 5), false);
        for level in [None, Some(Consistency::Linearizable)] {
            let mut options = options_for_consistency(level);
            options.model = Some(model);
            assert_eq!(
                judge_text(&text, &options).ruling,
                judge::Ruling::Linearizable,
                "{model:?}"
            );
        }
    }
}
