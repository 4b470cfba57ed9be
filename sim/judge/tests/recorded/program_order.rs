//! `:after` edges: verdicts on small random histories equal those of brute force, for
//! linearizability and for durability, and long chains are decided within a small budget.

use judge::Datum;
use judge::recorded::{Consistency, Dialect, JepsenEvent, JepsenEventType, Recording, Report};

use super::shorthand::options_for_consistency;

/// A seeded generator (splitmix64).
struct Rng(u64);

impl Rng {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((z ^ (z >> 31)) % bound as u64) as usize
    }
}

/// An operation on one key. The value 0 stands for nil.
#[derive(Clone, Copy, Debug)]
enum KvAction {
    Get(usize),
    Put(usize),
    Cas(usize, usize, bool),
}

#[derive(Clone, Copy, Debug)]
struct KvOp {
    action: KvAction,
    call_position: usize,
    return_position: usize,
    completion_type: JepsenEventType,
    predecessor: Option<usize>,
    is_final_read: bool,
}

fn int_or_nil(value: usize) -> Datum {
    if value == 0 { Datum::Absent } else { Datum::Int(value as i64) }
}

fn judge_ops(ops: &[KvOp], level: Option<Consistency>, budget: u64) -> Report {
    let mut events = Vec::new();
    for (i, op) in ops.iter().enumerate() {
        let (f, input, output) = match op.action {
            KvAction::Get(value) => ("get", Datum::Absent, int_or_nil(value)),
            KvAction::Put(0) => ("delete", Datum::Absent, Datum::Absent),
            KvAction::Put(value) => ("put", int_or_nil(value), int_or_nil(value)),
            KvAction::Cas(old, new, done) => {
                ("cas", Datum::List(vec![int_or_nil(old), int_or_nil(new)]), Datum::Bool(done))
            }
        };
        for (time, kind, value) in [
            (op.call_position, JepsenEventType::Invoke, input),
            (op.return_position, op.completion_type, output),
        ] {
            let mut entry = JepsenEvent::new(kind, f);
            entry.process = Some(i.to_string());
            entry.key = Some(Datum::Int(0));
            entry.value = value;
            entry.is_final = op.is_final_read;
            entry.index = (kind == JepsenEventType::Invoke).then_some(i as i64);
            entry.predecessor_index = op.predecessor.map(|after| after as i64);
            events.push(((time, kind != JepsenEventType::Invoke, i), entry));
        }
    }
    events.sort_by_key(|(position, _)| *position);
    let mut recording = Recording::new(Dialect::Edn);
    events.into_iter().for_each(|(_, entry)| recording.push_event(entry).expect("well formed"));
    let mut options = options_for_consistency(level);
    options.budget = budget;
    recording.judge(&options).expect("a kv history")
}

fn small_random_history(seed: u64) -> Vec<KvOp> {
    let mut rng = Rng(seed);
    let values = 2 + rng.below(4);
    let mut ops: Vec<KvOp> = Vec::new();
    for i in 0..2 + rng.below(7) {
        let action = match rng.below(7) {
            0..3 => KvAction::Put(rng.below(values)),
            3..6 => KvAction::Get(rng.below(values)),
            _ => KvAction::Cas(rng.below(values), rng.below(values), rng.below(3) > 0),
        };
        let return_position = 3 + i;
        let call_position = if rng.below(2) == 0 { 0 } else { rng.below(return_position + 1) };
        let completion_type = [JepsenEventType::Info, JepsenEventType::Fail]
            .get(rng.below(10))
            .copied()
            .unwrap_or(JepsenEventType::Ok);
        let predecessor = i
            .checked_sub(1 + rng.below(3))
            .filter(|after| ops[*after].completion_type == JepsenEventType::Ok);
        let is_final_read = matches!(action, KvAction::Get(_)) && rng.below(3) > 0;
        ops.push(KvOp {
            action,
            call_position,
            return_position,
            completion_type,
            predecessor,
            is_final_read,
        });
    }
    ops
}

/// `[a][b]`: whether `a` definitely precedes `b`.
fn precedence_closure(ops: &[KvOp]) -> Vec<Vec<bool>> {
    let edge = |a: usize, b: &KvOp| {
        ops[a].completion_type == JepsenEventType::Ok && ops[a].return_position < b.call_position
            || b.predecessor == Some(a)
    };
    let mut before: Vec<Vec<bool>> =
        (0..ops.len()).map(|a| ops.iter().map(|b| edge(a, b)).collect()).collect();
    for via in 0..ops.len() {
        for a in 0..ops.len() {
            for b in 0..ops.len() {
                before[a][b] |= before[a][via] && before[via][b];
            }
        }
    }
    before
}

fn brute_force_linearizable(ops: &[KvOp], before: &[Vec<bool>], done: u32, value: usize) -> bool {
    let left = || {
        (0..ops.len())
            .filter(|i| done & 1 << i == 0 && ops[*i].completion_type != JepsenEventType::Fail)
    };
    left().all(|i| ops[i].completion_type == JepsenEventType::Info)
        || left().filter(|i| left().all(|other| !before[other][*i])).any(|i| {
            let next = match ops[i].action {
                KvAction::Get(found) => (found == value).then_some(value),
                KvAction::Put(new) => Some(new),
                KvAction::Cas(old, _, false) if ops[i].completion_type == JepsenEventType::Ok => {
                    (old != value).then_some(value)
                }
                KvAction::Cas(old, new, _) => (old == value).then_some(new),
            };
            next.is_some_and(|next| brute_force_linearizable(ops, before, done | 1 << i, next))
        })
}

fn brute_force_durable(ops: &[KvOp], before: &[Vec<bool>]) -> bool {
    let written = |i: usize| match (ops[i].action, ops[i].completion_type) {
        (KvAction::Get(_), _)
        | (_, JepsenEventType::Fail)
        | (KvAction::Cas(_, _, false), JepsenEventType::Ok) => None,
        (KvAction::Put(value) | KvAction::Cas(_, value, _), _) => Some(value),
    };
    let all = || 0..ops.len();
    all()
        .filter(|read| {
            ops[*read].is_final_read && ops[*read].completion_type == JepsenEventType::Ok
        })
        .all(|read| {
            let KvAction::Get(found) = ops[read].action else { return true };
            let owed = || all().filter(|write| written(*write).is_some() && before[*write][read]);
            let current = |write: usize| !owed().any(|later| before[write][later]);
            found == 0 && owed().count() == 0
                || all().any(|w| {
                    written(w) == Some(found)
                        && ops[w].call_position <= ops[read].return_position
                        && current(w)
                })
        })
}

#[test]
#[ignore = "slow tier"]
fn verdicts_equal_those_of_brute_force() {
    let mut decided_by_edges = 0;
    for seed in 0..30_000 {
        let ops = small_random_history(seed);
        let before = precedence_closure(&ops);
        let expected = brute_force_linearizable(&ops, &before, 0, 0);
        let violation = judge_ops(&ops, None, judge::BUDGET).violation;
        assert_eq!(violation.is_none(), expected, "seed {seed}: {ops:#?}");
        let report = judge_ops(&ops, Some(Consistency::Durable), 1);
        assert_eq!(
            report.violation.is_none(),
            brute_force_durable(&ops, &before),
            "seed {seed}: {ops:#?}"
        );
        assert!(report.violation.is_none() || !expected, "seed {seed}: linearizable, not durable");
        let free: Vec<KvOp> = ops.iter().map(|op| KvOp { predecessor: None, ..*op }).collect();
        decided_by_edges += usize::from(
            brute_force_linearizable(&free, &precedence_closure(&free), 0, 0) != expected,
        );
    }
    assert!(decided_by_edges > 1_000, "{decided_by_edges}");
}

#[test]
fn an_unusable_edge_is_ignored() {
    let put = KvOp {
        action: KvAction::Put(1),
        call_position: 0,
        return_position: 2,
        completion_type: JepsenEventType::Ok,
        predecessor: None,
        is_final_read: false,
    };
    let get = KvOp { action: KvAction::Get(0), return_position: 3, predecessor: Some(0), ..put };
    let verdict = |ops: [KvOp; 2]| judge_ops(&ops, None, judge::BUDGET).verdict;
    assert_eq!(verdict([put, get]), "violated");
    assert_eq!(verdict([put, KvOp { predecessor: Some(9), ..get }]), "linearizable");
    assert_eq!(verdict([put, KvOp { predecessor: Some(1), ..get }]), "linearizable");
    assert_eq!(
        verdict([KvOp { return_position: 4, predecessor: Some(1), ..put }, get]),
        "linearizable"
    );
    assert_eq!(
        verdict([KvOp { completion_type: JepsenEventType::Info, ..put }, get]),
        "linearizable"
    );
}

/// A valid history of chains that are all invoked at time 0, then a final read. With `buffered`,
/// the first chain completes at the end. With `mixed`, there are compare-and-sets, deletes and
/// timeouts too.
fn chained_history(count: usize, total: usize, buffered: bool, mixed: bool) -> Vec<KvOp> {
    let mut rng = Rng(7);
    let mut last = vec![None; count];
    let mut value = 0;
    let mut ops: Vec<KvOp> = Vec::new();
    for i in 0..total {
        let chain = rng.below(count);
        let action = match rng.below(20) {
            0 if mixed => KvAction::Put(0),
            1..4 if mixed => KvAction::Cas(value, i + 1, true),
            4 if mixed => KvAction::Cas(value + total, i + 1, false),
            0..10 => KvAction::Put(i + 1),
            _ => KvAction::Get(value),
        };
        if let KvAction::Put(new) | KvAction::Cas(_, new, true) = action {
            value = new;
        }
        let delay = if buffered && chain == 0 { 2 * total } else { 2 * chain };
        let completion_type =
            if mixed && rng.below(50) == 0 { JepsenEventType::Info } else { JepsenEventType::Ok };
        ops.push(KvOp {
            action,
            call_position: 0,
            return_position: i + delay,
            completion_type,
            predecessor: last[chain],
            is_final_read: false,
        });
        last[chain] = if completion_type == JepsenEventType::Ok { Some(i) } else { last[chain] };
    }
    let call_position = 4 * total;
    ops.push(KvOp {
        action: KvAction::Get(value),
        call_position,
        return_position: call_position,
        completion_type: JepsenEventType::Ok,
        predecessor: None,
        is_final_read: true,
    });
    ops
}

#[test]
#[ignore = "slow tier"]
fn long_chains_are_decided_within_a_small_budget() {
    const SEARCH_BUDGET: u64 = 20_000_000;
    let mut wrong = Vec::new();
    for (count, total, buffered) in [(1, 10_000, false), (4, 2_000, false), (4, 2_000, true)] {
        for mixed in [false, true] {
            let ops = chained_history(count, total, buffered, mixed);
            let mut expect = |what: &str, ops: &[KvOp], level, expected: &str| {
                let verdict = judge_ops(ops, level, SEARCH_BUDGET).verdict;
                if verdict != expected {
                    wrong.push(format!("{count} {buffered} {mixed} {what}: {verdict}"));
                }
            };
            expect("valid", &ops, None, "linearizable");
            expect("valid", &ops, Some(Consistency::Durable), "valid");
            let old = ops[total / 4..].iter().find_map(|op| match op.action {
                KvAction::Put(value @ 1..) if op.completion_type == JepsenEventType::Ok => {
                    Some(value)
                }
                _ => None,
            });
            let stale = KvAction::Get(old.expect("a put"));
            let is_get = |i: &usize| {
                matches!(ops[*i].action, KvAction::Get(_))
                    && ops[*i].completion_type == JepsenEventType::Ok
            };
            let mut bad = ops.clone();
            bad[(total / 2..).find(is_get).expect("a get")].action = stale;
            expect("stale", &bad, None, "violated");
            let mut bad = ops.clone();
            bad[total].action = stale;
            expect("lost", &bad, None, "violated");
            expect("lost", &bad, Some(Consistency::Durable), "violated");
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}
