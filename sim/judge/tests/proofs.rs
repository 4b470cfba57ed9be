//! The operations that `explain_violation` shows are not linearizable by themselves, and no omitted
//! operation changes that.

use judge::{BUDGET, HistoryOps, Op, Ruling, Subhistory, decide, explain_violation};

use crate::generate::{HistoryShape, MODEL_NAMES, Rng, generate_history};

#[test]
fn explanations_are_proofs() {
    for model in MODEL_NAMES {
        let mut proofs = 0;
        for seed in 0..300 {
            let mut rng = Rng(seed);
            let shape = HistoryShape {
                model,
                op_count: 40,
                client_count: 2 + rng.below(3),
                key_count: 1,
                value_domain_size: [0, 4, 12][rng.below(3) as usize],
                read_percent: 40,
                unknown_percent: 5,
                fail_percent: 5,
                responses_to_corrupt: 1,
                appends_strings: rng.percent_chance(50),
                start_op_percent: 50,
            };
            let line = generate_history(&shape, &mut rng).to_string();
            let history = judge::parse(&line).expect("a history");
            let Some(failure) = history.judge(BUDGET).failure else { continue };
            let HistoryOps::Parts(parts) = &history.content else { unreachable!() };
            let part = &parts[failure.part];
            let details = explain_violation(part, &failure);
            let verdict_with = |extra: Vec<&Op>| {
                let ops = details.around.iter().copied().chain(extra).cloned().collect();
                decide(&Subhistory { ops, ..part.clone() }, &mut BUDGET.clone())
            };
            assert_eq!(verdict_with(Vec::new()), Ruling::Violated, "{line}");
            for _ in (0..5).filter(|_| details.more == 0) {
                let omitted = part.ops.iter().filter(|op| !details.around.contains(op));
                let extra = omitted.filter(|_| rng.percent_chance(50)).collect();
                assert_eq!(verdict_with(extra), Ruling::Violated, "{line}");
            }
            proofs += 1;
        }
        assert!(proofs > 50, "{model}: only {proofs} violations");
    }
}
