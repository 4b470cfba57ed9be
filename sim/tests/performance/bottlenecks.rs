//! The explanation of a latency names the bottleneck of a `Host` node, and where it is.

use host::Rng;
use serde_json::{Value, json};

use super::experiment::{Costs, Service};
use super::ledger::{run_ledger, usual_costs};

const LEDGER: Service = Service { run, cost_of };

fn run(costs: &Costs) -> Value {
    serde_json::to_value(&run_ledger(costs).breakdown.unwrap().operations[0].mean).unwrap()
}

fn cost_of(share: &Value) -> &'static str {
    match (share["wait"].as_str().unwrap(), share["subject"].as_str().unwrap()) {
        ("computing", "parse") => "parse_us",
        ("computing", "reindex") => "reindex_us",
        ("computing", "index") => "index_us",
        ("timer", _) if share["thread"] == "commit" => "commit_us",
        ("fsync", "log") => "fsync_us",
        ("network", _) => "link_us",
        ("bandwidth", _) => "replicate_kb",
        ("disk_queue", "table") => "compact_kb",
        _ => "something else",
    }
}

/// Returns the largest share, which must be spent mostly on `host`.
fn bottleneck(cost: &'static str, value: u64, host: &str) -> Value {
    let share = LEDGER.assert_names(usual_costs(), cost, value);
    assert_eq!(share["places"][0]["host"], host, "{share}");
    share
}

#[test]
fn periodic_commit_is_a_timer() {
    bottleneck("commit_us", 8_000, "n1");
}

#[test]
fn slow_fsync_is_that_of_the_log() {
    bottleneck("fsync_us", 3_000, "n1");
}

#[test]
fn work_for_the_request_is_computing() {
    let share = bottleneck("parse_us", 3_000, "n1");
    assert!(share["thread"] == "front" && share["queue"].is_null(), "{share}");
}

#[test]
fn round_trips_are_counted() {
    let share = LEDGER.assert_names(usual_costs(), "link_us", 1_000);
    // The client's and the replica's, and now and then the rest of an earlier commit's.
    assert_eq!(share["times"].as_f64().unwrap().round(), 4.0, "{share}");
}

#[test]
fn large_message_is_bandwidth() {
    assert_eq!(bottleneck("replicate_kb", 3_500, "n1")["places"][0]["to"], "n2");
}

#[test]
fn background_job_on_the_same_thread_is_a_queue() {
    let share = bottleneck("reindex_us", 20_000, "n1");
    assert_eq!(share["queue"], json!({"is_lock": false, "host": "n1", "thread": "front"}));
}

#[test]
fn background_write_is_a_queue_at_the_disk() {
    bottleneck("compact_kb", 10_000, "n1");
}

#[test]
fn saturated_threads_off_the_path_get_no_share() {
    let breakdown = run_ledger(&usual_costs()).breakdown.unwrap();
    let mut saturated: Vec<_> = breakdown.threads.iter().filter(|it| it.busy > 0.9).collect();
    saturated.sort_by_key(|thread| &thread.name);
    let names: Vec<_> = saturated.iter().map(|it| (&*it.host, &*it.name)).collect();
    assert_eq!(names, [("n2", "index"), ("n2", "scrub")]);
    let shares = &breakdown.operations[0].mean.shares;
    assert!(shares.iter().all(|share| !["index", "scrub"].contains(&&*share.subject)));
}

/// Where two costs are about equal, either may be the better one to halve.
#[test]
#[ignore = "slow tier"]
fn clearly_largest_of_random_costs_is_the_best_to_halve() {
    let mut clear_cases = 0;
    for seed in 0..60 {
        let mut rng = Rng::from_key([seed; 32]);
        let scale = |(name, usual): (&'static str, u64)| (name, (usual / 2) << rng.below(5));
        let costs: Costs = usual_costs().into_iter().map(scale).collect();
        let blame = LEDGER.blame(&run(&costs));
        if blame[0].1 > 1.5 * blame[1].1 {
            assert_eq!(LEDGER.best_to_halve(&costs), blame[0].0, "{costs:?} {blame:?}");
            clear_cases += 1;
        }
    }
    assert!(clear_cases >= 20, "{clear_cases}");
}
