//! Verdicts match brute force on small random histories of sets, counters, queues, mutexes,
//! multi-registers and key ranges. The failing prefix is the first that `watch` reports. Long valid
//! histories pass within the default budget.

use judge::recorded::{Consistency, Model};

use super::random::{Ask, Dice, Object, State, explained, history, last, listed};
use super::shorthand::{at, judged, read};

fn either(dice: &mut Dice, looks: &'static str, changes: &'static str, value: u64) -> Ask {
    match dice.below(2) {
        0 => Ask(looks, "nil".to_string(), Vec::new()),
        _ => Ask(changes, value.to_string(), vec![value]),
    }
}

fn collected(state: &mut State, ask: &Ask, look: fn(&mut Vec<u64>) -> String) -> Option<String> {
    let all = state.entry(0).or_default();
    all.extend(&ask.2);
    Some(if ask.2.is_empty() { look(all) } else { ask.1.clone() })
}

const SET: Object = Object {
    draw: |dice, fresh| either(dice, "read", "add", fresh),
    apply: |state, ask| {
        collected(state, ask, |all| listed(std::collections::BTreeSet::from_iter(all)))
    },
};
const COUNTER: Object = Object {
    draw: |dice, fresh| either(dice, "read", "add", fresh % 3),
    apply: |state, ask| collected(state, ask, |all| all.iter().sum::<u64>().to_string()),
};
const QUEUE: Object =
    Object {
        draw: |dice, fresh| either(dice, "dequeue", "enqueue", fresh),
        apply: |state, ask| {
            collected(state, ask, |all| {
                if all.is_empty() { "nil".into() } else { all.remove(0).to_string() }
            })
        },
    };
const REPEATING: Object =
    Object { draw: |dice, fresh| either(dice, "dequeue", "enqueue", fresh % 3), ..QUEUE };
const MUTEX: Object = Object {
    draw: |dice, _| either(dice, "release", "acquire", 1),
    apply: |state, ask| {
        let before = state.insert(0, ask.2.clone()).unwrap_or_default();
        (before != ask.2).then(|| ask.1.clone())
    },
};
const REGISTERS: Object = Object {
    draw: |dice, fresh| {
        let from = dice.below(2);
        let to = dice.below(2);
        Ask(
            "txn",
            format!("[[:read {from} nil] [:write {to} {}]]", fresh % 4),
            vec![from, to, fresh % 4],
        )
    },
    apply: |state, Ask(.., n)| {
        let found = last(state, n[0]);
        state.insert(n[1], vec![n[2]]);
        Some(format!("[[:read {} {found}] [:write {} {}]]", n[0], n[1], n[2]))
    },
};
const RANGES: Object = Object {
    draw: |dice, fresh| match (dice.below(4), dice.below(3)) {
        (0, key) => Ask("delete", format!("[{key} nil]"), vec![key]),
        (1, key) => Ask("range", listed([key, key + 2]), vec![key, key + 2]),
        (_, key) => Ask("put", listed([key, fresh]), vec![key, fresh]),
    },
    apply: |state, Ask(f, text, n)| {
        match *f {
            "delete" => state.remove(&n[0]),
            "put" => state.insert(n[0], vec![n[1]]),
            _ => return Some(listed(state.range(n[0]..n[1]).map(|(k, v)| listed([*k, v[0]])))),
        };
        Some(text.clone())
    },
};

const ALL: [(Model, Object); 7] = [
    (Model::Set, SET),
    (Model::Counter, COUNTER),
    (Model::Queue, QUEUE),
    (Model::Queue, REPEATING),
    (Model::Mutex, MUTEX),
    (Model::MultiRegister, REGISTERS),
    (Model::Kv, RANGES),
];

#[test]
fn verdicts_match_brute_force() {
    for (model, object) in ALL {
        let mut options = at(Some(Consistency::Linearizable));
        options.model = Some(model);
        let mut bad = 0;
        for seed in 0..1_000 {
            let (text, ops) = history(object, seed, (8, 3), true);
            let good = explained(object, &State::new(), &ops.iter().collect::<Vec<_>>(), true);
            let report = judged(&text, &options);
            let passed = if text.contains(":ok") { "linearizable" } else { "unknown" };
            assert_eq!(report.verdict, if good { passed } else { "violated" }, "{text}");
            let Some(violation) = report.violation else { continue };
            bad += 1;
            let objects = |events: usize| {
                let head: String = text.split_inclusive('\n').take(events).collect();
                read(&head).unwrap().watch(&options).unwrap().is_some()
            };
            assert!(
                objects(violation.prefix_events) && !objects(violation.prefix_events - 1),
                "{text}"
            );
        }
        assert!((50..950).contains(&bad), "{model:?}: {bad}");
    }
}

#[test]
fn long_valid_histories_pass() {
    for (i, (model, object)) in ALL.into_iter().enumerate() {
        // With repeated values, dequeues do not determine the order of enqueues, so that history is
        // shorter.
        let (text, _) = history(object, 1, (if i == 3 { 60 } else { 1_000 }, 5), false);
        for level in [None, Some(Consistency::Linearizable)] {
            let mut options = at(level);
            options.model = Some(model);
            assert_eq!(judged(&text, &options).ruling, judge::Ruling::Linearizable, "{model:?}");
        }
    }
}
