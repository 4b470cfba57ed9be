//! Tests of disk stalls and network partitions. n1 repeatedly sends a request to n2 and fsyncs a
//! file, and records how long each takes.

use seed::history::Trace;
use seed::outcome::Outcome;
use seed::run::Options;

use crate::bench::{
    IterationTiming, RETRY_HINT_SCENARIO, clone_recorded, echo_and_fsync, effect_count, fault_toml,
    registry_with_shared_state, run_expecting_pass, run_retry_hint_scenario,
};

/// Runs the nodes under `faults` and returns the outcome and n1's timings in milliseconds.
fn run_echo_and_fsync(faults: &str) -> (Outcome, Vec<IterationTiming>) {
    let (registry, timings) = registry_with_shared_state(echo_and_fsync);
    let outcome = run_retry_hint_scenario(registry, faults, 1);
    let in_ms = |(start, answer, sync)| (start / 1_000, answer / 1_000, sync / 1_000);
    (outcome, clone_recorded(&timings).into_iter().map(in_ms).collect())
}

fn format_fault_params(on: &str, when: u64, lasts: u64, rest: &str) -> String {
    format!("on={on} when={when}ms lasts={lasts}ms {rest}")
}

/// Returns the round-trip times and the fsync times that exceed 50 ms.
fn slow_timings(timings: &[IterationTiming]) -> (Vec<u64>, Vec<u64>) {
    let over = |elapsed: u64| (elapsed > 50).then_some(elapsed);
    let round_trips = timings.iter().filter_map(|timing| over(timing.1)).collect();
    (round_trips, timings.iter().filter_map(|timing| over(timing.2)).collect())
}

#[test]
fn disk_stall_blocks_one_fsync_and_then_recovers() {
    let (outcome, timings) =
        run_echo_and_fsync(&fault_toml("disk_stall", &format_fault_params("n1", 200, 300, "")));
    let (round_trips, syncs) = slow_timings(&timings);
    assert!(round_trips.is_empty(), "the network must be unaffected: {round_trips:?}");
    assert!(matches!(syncs[..], [elapsed] if (290..=310).contains(&elapsed)), "{syncs:?}");
    assert!(effect_count(&outcome, "disk_stall") >= 1);
    let (outcome, timings) =
        run_echo_and_fsync(&fault_toml("disk_stall", &format_fault_params("n3", 200, 300, "")));
    assert_eq!(slow_timings(&timings), (vec![], vec![]), "another host's device");
    assert_eq!(effect_count(&outcome, "disk_stall"), 0, "n3 does not use its disk");
}

#[test]
fn timeline_marks_a_stalled_disk_after_an_overlapping_fault_ends() {
    for kind in ["pause", "crash"] {
        let stall = fault_toml("disk_stall", &format_fault_params("n3", 200, 500, ""));
        let other = fault_toml(kind, &format_fault_params("n3", 300, 100, ""));
        // Adds timeline events at 500 ms, during the stall, and at 800 ms, after it.
        let probe = fault_toml("pause", &format_fault_params("n2", 500, 300, ""));
        let (registry, _) = registry_with_shared_state(echo_and_fsync);
        let scenario = RETRY_HINT_SCENARIO.build(registry, &format!("{stall}{other}{probe}"));
        let options = Options { trace: Trace::Full, ..Options::seed(1) };
        let outcome = run_expecting_pass(&scenario, registry, &options);
        let n3_mark_after = |ms: u64| {
            let at = outcome.fired[0].at + ms * 1_000_000;
            outcome.trace.iter().find(|line| line.at >= at).expect("a later event").marks[2]
        };
        assert_eq!((n3_mark_after(250), n3_mark_after(550)), ('~', '.'), "{kind}");
    }
}

#[test]
fn stalls_that_overlap_end_with_the_last() {
    for (first, second) in [((200, 300), (400, 300)), ((200, 500), (300, 100))] {
        let one = fault_toml("disk_stall", &format_fault_params("n1", first.0, first.1, ""));
        let two = fault_toml("disk_stall", &format_fault_params("n1", second.0, second.1, ""));
        let (outcome, timings) = run_echo_and_fsync(&format!("{one}{two}"));
        let (_, syncs) = slow_timings(&timings);
        assert!(matches!(syncs[..], [elapsed] if (490..=510).contains(&elapsed)), "{syncs:?}");
        assert!(
            effect_count(&outcome, "disk_stall") >= 2,
            "each stall must count the blocked fsync"
        );
    }
}

#[test]
fn a_partition_cuts_off_its_side_and_heals() {
    for direction in ["both", "out", "in"] {
        let rest = format!("direction={direction}");
        let (outcome, timings) = run_echo_and_fsync(&fault_toml(
            "network_partition",
            &format_fault_params("n1", 200, 300, &rest),
        ));
        let (round_trips, syncs) = slow_timings(&timings);
        // A lost message is retransmitted after 200 ms, and again after a further 400 ms.
        assert!(
            matches!(round_trips[..], [elapsed] if (290..=800).contains(&elapsed)),
            "{round_trips:?}"
        );
        assert!(syncs.is_empty() && timings.last().unwrap().0 > 900, "{direction}: {timings:?}");
        assert!(effect_count(&outcome, "network_partition") >= 1, "{direction}");
    }
    let (outcome, timings) = run_echo_and_fsync(&fault_toml(
        "network_partition",
        &format_fault_params("n3", 200, 300, ""),
    ));
    assert_eq!(slow_timings(&timings), (vec![], vec![]), "n1 and n2 are on one side");
    assert_eq!(effect_count(&outcome, "network_partition"), 0, "n3 has no traffic");
}

#[test]
fn partitions_that_overlap_heal_only_what_they_cut() {
    let one = fault_toml("network_partition", &format_fault_params("n1", 200, 300, "direction=in"));
    let two =
        fault_toml("network_partition", &format_fault_params("n1,n3", 400, 300, "direction=both"));
    let (outcome, timings) = run_echo_and_fsync(&format!("{one}{two}"));
    let (round_trips, _) = slow_timings(&timings);
    assert!(
        matches!(round_trips[..], [elapsed] if (490..=1_200).contains(&elapsed)),
        "{round_trips:?}"
    );
    assert!(timings.last().unwrap().1 < 50, "the network must recover");
    assert!(
        effect_count(&outcome, "network_partition") >= 1,
        "only one message is in flight at a time"
    );
}
