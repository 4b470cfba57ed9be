//! In every model, the operations shown for a violation of linearizability are not linearizable by
//! themselves, and no omitted operation changes that.

use std::collections::{BTreeMap, BTreeSet};

use judge::recorded::{Consistency, Model, Options, Violation};

use super::orders::MODEL_SPECS;
use super::random::{Lcg, OpRequest, SequentialSpec, edn_list, generate_history, last_value_edn};
use super::shorthand::{expand_shorthand, judge_text, options_for_consistency};

const CAS_REGISTER_SPEC: SequentialSpec = SequentialSpec {
    generate_request: |rng, _| match [rng.below(3), rng.below(4), rng.below(4)] {
        [0, ..] => OpRequest("read", "nil".to_string(), Vec::new()),
        [1, value, _] => OpRequest("write", value.to_string(), vec![value]),
        [_, old, new] => OpRequest("cas", edn_list([old, new]), vec![old, new]),
    },
    apply_request: |state, OpRequest(_, text, values)| match values[..] {
        [] => Some(last_value_edn(state, 0)),
        [old, _] if last_value_edn(state, 0) != old.to_string() => None,
        _ => {
            state.insert(0, values.clone());
            Some(text.clone())
        }
    },
};
const LOG_SPEC: SequentialSpec = SequentialSpec {
    generate_request: |rng, fresh| match rng.below(2) {
        0 => OpRequest("read", "nil".to_string(), Vec::new()),
        _ => OpRequest("append", fresh.to_string(), vec![fresh]),
    },
    apply_request: |state, OpRequest(_, text, values)| {
        let log = state.entry(0).or_default();
        log.extend(values);
        Some(if values.is_empty() { edn_list(log) } else { text.clone() })
    },
};

/// Returns the lines of a log that belong to the operations that `is_kept` accepts. An operation's
/// id is the number of its first line.
fn restrict(text: &str, mut is_kept: impl FnMut(u64) -> bool) -> String {
    let mut kept_by_process = BTreeMap::new();
    let mut restricted = String::new();
    for (id, line) in (1..).zip(text.split_inclusive('\n')) {
        let process = line.split_whitespace().next().expect("a process");
        if line.contains(":invoke") {
            kept_by_process.insert(process, is_kept(id));
        }
        if kept_by_process[process] {
            restricted += line;
        }
    }
    restricted
}

fn shown_ids(violation: &Violation) -> BTreeSet<u64> {
    violation.around.iter().map(|bar| bar.id.parse().expect("a line number")).collect()
}

fn linearizable() -> Options {
    options_for_consistency(Some(Consistency::Linearizable))
}

/// Delays the first anomaly, so that the operations around it are not the whole history.
fn history_with_late_anomaly(spec: SequentialSpec, seed: u64) -> String {
    let (text, _) = generate_history(spec, seed, (40, 3), false);
    let mut lines: Vec<&str> = text.split_inclusive('\n').collect();
    let mut rng = Lcg(seed);
    // Without its completion a write is indeterminate, and can explain a much later read.
    let completions: Vec<usize> = (0..lines.len()).filter(|i| lines[*i].contains(":ok")).collect();
    lines[completions[rng.below(10) as usize]] = "";
    // Repeat an earlier operation, with its result, at the end.
    let text = lines.concat();
    let invoked: Vec<u64> = (1..)
        .zip(text.lines())
        .filter(|(_, line)| line.contains(":invoke"))
        .map(|(id, _)| id)
        .collect();
    let repeated = invoked[rng.below(invoked.len() as u64) as usize];
    text.clone() + &restrict(&text, |id| id == repeated)
}

#[test]
#[ignore = "slow tier"]
fn explanations_are_proofs() {
    let more_specs = [(Model::CasRegister, CAS_REGISTER_SPEC), (Model::Log, LOG_SPEC)];
    for (model, spec) in MODEL_SPECS.into_iter().chain(more_specs) {
        let mut options = linearizable();
        options.model = Some(model);
        let mut proofs = 0;
        for seed in 0..200 {
            let text = match seed % 2 {
                0 => generate_history(spec, seed, (24, 3), true).0,
                _ => history_with_late_anomaly(spec, seed),
            };
            let Some(violation) = judge_text(&text, &options).violation else { continue };
            let shown = shown_ids(&violation);
            let head: String = text.split_inclusive('\n').take(violation.prefix_events).collect();
            let mut rng = Lcg(seed);
            for round in 0..if violation.more == 0 { 4 } else { 1 } {
                let part =
                    restrict(&head, |id| shown.contains(&id) || round > 0 && rng.below(2) == 0);
                let verdict = judge_text(&part, &options).verdict;
                assert_eq!(verdict, "violated", "{model:?}, {shown:?} of\n{head}");
            }
            proofs += 1;
        }
        assert!(proofs > 50, "{model:?}: only {proofs} violations");
    }
}

#[test]
fn a_distant_read_that_places_an_indeterminate_write_is_shown() {
    let writes: String = (1..5_000).map(|value| format!("2 do write {value}; ")).collect();
    let text = expand_shorthand(&format!("0 invoke write 0; 1 do read ->0; {writes}3 do read ->0"));
    let violation = judge_text(&text, &linearizable()).violation.expect("a violation");
    let shown = shown_ids(&violation);
    assert!(shown.contains(&1) && shown.contains(&2) && shown.len() < 10, "{shown:?}");
}

#[test]
fn a_long_proof_is_cut_to_a_part_that_is_not_linearizable() {
    for (found, shown_max) in [(900, 40), (100, 150)] {
        let text =
            expand_shorthand(&format!("{}1 do read ->{found}", "0 do add 1; ".repeat(1_000)));
        let violation = judge_text(&text, &linearizable()).violation.expect("a violation");
        let shown = shown_ids(&violation);
        assert!(shown.len() < shown_max && shown.len() + violation.more == 1_001, "{shown:?}");
        let part = restrict(&text, |id| shown.contains(&id));
        assert_eq!(judge_text(&part, &linearizable()).verdict, "violated");
    }
}
