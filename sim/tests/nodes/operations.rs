//! Tests the scenario features for recreating an incident: named links, operator actions, rolling
//! configuration changes, initial state, and faults triggered by a metric. Each test observes the
//! feature's effect on a run.

use std::fs;

use serde_json::Value;

use crate::program::{assert_exits_with, run_scenario, run_wavetank, scratch_dir};

/// Writes a scenario with three stores and a write workload, and returns its path. `config` is
/// added to `[cluster.config]`, and `rest` follows the workload.
fn write_scenario(name: &str, config: &str, rest: &str) -> String {
    let path = scratch_dir(&format!("operations_{name}")).join("night.toml");
    let text = format!(
        "title = 'a night'\nprofile = 'ssd_lan'\nduration = '5s'\n[cluster]\nnode = 'store'\nhosts = 3\n\
         [cluster.config]\n{config}\n[[workload]]\nkind = 'kv_write'\nclients = 2\ncount = 400\n\
         think = '25ms'\nvalue = '1KB'\n{rest}"
    );
    fs::write(&path, text).unwrap();
    path.display().to_string()
}

fn run_full_trace(path: &str) -> String {
    let output = run_wavetank(&["run", path, "--trace", "full"]);
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().split_whitespace().collect::<Vec<_>>().join(" ")
}

fn metric(run: &Value, name: &str) -> f64 {
    run["measures"][name].as_f64().unwrap_or_else(|| panic!("no {name} in {run}"))
}

/// Asserts that saving and replaying the scenario's plan gives the same run.
fn assert_plan_replays(path: &str) {
    let original = run_scenario(&format!("{path} --keep-plan {path}.plan.toml"));
    assert_eq!(
        run_scenario(&format!("{path} --plan {path}.plan.toml"))["digest"],
        original["digest"]
    );
}

#[test]
#[ignore = "slow tier"]
fn partition_affects_only_the_named_links() {
    let partitioned_links = |name, between: &str| {
        let fault =
            format!("[[fault]]\nkind = 'network_partition'\nwhen = '1s'\nbetween = {between}");
        let path = write_scenario(name, "", &fault);
        assert_plan_replays(&path);
        let full_trace = run_full_trace(&path);
        let is_partitioned = |a, b| full_trace.contains(&format!("n{a} no longer reaches n{b}"));
        [is_partitioned(1, 2), is_partitioned(1, 3), is_partitioned(3, 1), is_partitioned(2, 3)]
    };
    assert_eq!(partitioned_links("link", "['n1', 'n3']"), [false, true, true, false]);
    assert_eq!(partitioned_links("groups", "[['n1', 'n2'], ['n3']]"), [false, true, true, true]);
    assert_eq!(
        partitioned_links("one_way", "['n3', 'n1']\ndirection = 'out'"),
        [false, false, true, false]
    );
    assert_ne!(partitioned_links("roles", "['leader', 'follower']"), [false; 4]);
}

#[test]
fn invalid_scenarios_are_rejected_before_the_run() {
    for (lines, expected) in [
        ("[[fault]]\nkind = 'link_slow'\nbetween = ['n1', 'n4']", "a host from n1 to n3"),
        ("[[fault]]\nkind = 'link_slow'\nbetween = ['n1']", "two or more host groups"),
        ("[[fault]]\nkind = 'link_slow'\nbetween = [['n1'], ['n2', 'n1']]", "`n1` is listed twice"),
        ("[[fault]]\nkind = 'link_slow'\non = 'n1'\nbetween = ['n1', 'n2']", "remove this key"),
        ("[[fault]]\nkind = 'crash'\nwhen = 'write_p98 > 1s'", "unknown metric `write_p98`"),
        ("[[fault]]\nkind = 'upgrade'\nset = 'prevote=on'", "did you mean `pre_vote`"),
        ("[[fault]]\nkind = 'stop'\nset = 'heartbeat=1s'", "shorter than the minimum election"),
        ("[[workload]]\nkind = 'operate'\nmember = 'n4'", "hosts are n1 to n3"),
        ("[[workload]]\nkind = 'operate'\nact = 'replace'", "needs `by`"),
        ("before = 'on'", "every workload sets `before`"),
    ] {
        assert_exits_with(&["show", &write_scenario("refused", "", lines)], 65, expected);
    }
    let without_unit =
        write_scenario("refused", "", "[[fault]]\nkind = 'crash'\nwhen = 'write_p99 > 100'");
    assert_exits_with(&["run", &without_unit], 65, "`100` is not a valid value in ms");
}

#[test]
fn metric_trigger_fires_only_once_its_condition_holds() {
    let crash = "[[fault]]\nkind = 'crash'\nwhen = 'write_max > 300ms'\nlasts = '100ms'\n";
    let without_stall = run_scenario(&write_scenario("calm", "", crash));
    assert_eq!(without_stall["idle"][0]["text"], "write_max > 300ms was never true");
    let stall = "[[fault]]\nkind = 'disk_stall'\non = 'each'\nwhen = '2s'\nlasts = '400ms'";
    let path = write_scenario("slow", "", &format!("{crash}{stall}"));
    assert_plan_replays(&path);
    let plan = fs::read_to_string(format!("{path}.plan.toml")).unwrap();
    let stall = plan.find("disk_stall").unwrap();
    let crash = plan.find("\"crash\"").expect("the crash fired");
    assert!(stall < crash, "{plan}");
}

/// Ring and bridge partitions sample their shape when they start, and again when they heal.
#[test]
#[ignore = "slow tier"]
fn partition_that_lasts_into_a_branch_heals_the_same_links() {
    for kind in ["network_ring", "network_bridge"] {
        let path = write_scenario(
            kind,
            "",
            &format!("[[fault]]\nkind = '{kind}'\nwhen = '1s'\nlasts = '1s'"),
        );
        for number in 1..=4 {
            let branch = format!("2500ms:{number}");
            let args = ["run", &path, "--branch", &branch, "--trace", "full", "--set", "hosts=5"];
            let stdout = String::from_utf8(run_wavetank(&args).stdout).unwrap();
            // Skip the timeline, which repeats some lines of the trace.
            let full_trace = &stdout[stdout.find("digest").unwrap()..];
            let partitioned = full_trace.matches("no longer reaches").count();
            let reach_lines = full_trace.matches(" reaches n").count();
            assert!(
                partitioned > 0 && reach_lines == 2 * partitioned,
                "{kind}: {partitioned} of {reach_lines} reachability lines are partitions"
            );
        }
    }
}

#[test]
fn upgrade_restarts_each_host_in_turn_with_new_settings() {
    let upgrade = |name, set: &str| {
        let fault = format!("[[fault]]\nkind = 'upgrade'\nevery = '1s'\ndown = '100ms'\n{set}");
        let path = write_scenario(name, "", &fault);
        assert_plan_replays(&path);
        run_full_trace(&path)
    };
    let full = upgrade("upgrade", "set = 'snapshot_every=20 election_timeout=200ms..400ms'");
    let at = |text: String| full.rfind(&text).unwrap_or_else(|| panic!("no {text}"));
    let order =
        [1, 2, 3].map(|n| [format!("n{n} asked to stop"), format!("n{n} boot 2")].map(at)).concat();
    assert!(order.is_sorted(), "{order:?}");
    let snapshots = |full: &str| full.matches("snapshot starts at").count();
    assert!(snapshots(&full) > 10 * snapshots(&upgrade("restart", "")));
}

#[test]
fn operator_replaces_a_member_and_transfers_leadership_to_it() {
    let actions = "[[workload]]\nkind = 'operate'\nat = '1s'\nact = 'replace'\nmember = 'n1'\nby = 'n3'\n\
                [[workload]]\nkind = 'operate'\nat = '3s'\nmember = 'n3'";
    let path = write_scenario("operate", "voters = 2", actions);
    let full = run_full_trace(&path);
    assert!(full.contains("n3 leader . . L") && full.contains(": n2 n3 ."), "{}", &full[..2000]);
    assert!(full.contains("operator: replace n1 by n3") && full.contains("operator: transfer n3"));
    let swapped = run_scenario(&format!("{path} --set workload.1.member=n3 workload.1.by=n1"));
    assert!(metric(&swapped, "failures") >= 1.0, "{swapped}");
    let outcome = run_scenario(&path);
    assert_eq!(metric(&outcome, "failures") + metric(&outcome, "unknowns"), 0.0);
}

#[test]
fn changes_take_effect_checks_an_operator_and_is_vacuous_without_one() {
    let verdict = |action: &str| {
        let rest = format!(
            "[[workload]]\nkind = 'operate'\nat = '1s'\n{action}\n\
             [check]\nalways = ['changes_take_effect']"
        );
        run_scenario(&write_scenario("checked_change", "voters = 2", &rest))["verdict"].clone()
    };
    assert_eq!(verdict("act = 'replace'\nmember = 'n1'\nby = 'n3'"), "pass");
    assert_eq!(verdict("member = 'n2'"), "vacuous");
}

#[test]
fn run_can_start_with_preloaded_keys() {
    let run_with_keys = |name, keys: u64| {
        let config =
            format!("snapshot_every = 100\nstarts_with = {keys}\nstarts_with_value = '10KB'");
        run_scenario(&write_scenario(name, &config, ""))
    };
    let empty = run_with_keys("empty", 0);
    let full = run_with_keys("full", 2000);
    assert_eq!(full["verdict"], "pass");
    assert!(
        metric(&full, "wal_bytes_max") < 2e6,
        "the 20 MB of preloaded data should bypass the log: {full}"
    );
    assert!(metric(&full, "snapshot_max") > 5.0 * metric(&empty, "snapshot_max"), "{full}");
}

#[test]
fn warm_up_workload_fills_the_log_and_is_not_measured() {
    let warm_up = "[[workload]]\nkind = 'kv_write'\ncount = 1000\nvalue = '2KB'\nbefore = 'on'";
    let plain = run_scenario(&write_scenario("plain", "", ""));
    let warmed = run_scenario(&write_scenario("before", "", warm_up));
    assert_eq!(warmed["verdict"], "pass");
    assert!((metric(&warmed, "acks") - metric(&plain, "acks")).abs() < 20.0, "{warmed}");
    assert!(metric(&warmed, "wal_bytes_max") > metric(&plain, "wal_bytes_max") + 2e6, "{warmed}");
}

/// While a leader cannot commit, for whatever reason, it accumulates requests that clients have
/// abandoned.
#[test]
#[ignore = "slow tier"]
fn abandoned_requests_are_bounded() {
    let storm = "[[fault]]\nkind = 'retry_storm'\nwithin = '5ms'\nshare = '100%'\nwhen = '3s'\n\
                 [check]\nalways = ['waiters_bounded(600)', 'linearizable', 'exactly_once']";
    for fault in [
        "kind = 'link_grey'\non = 'leader'\nfactor = 10000\ndirection = 'in'",
        "kind = 'link_holds'\non = 'leader'",
        "kind = 'network_partition'\non = 'leader'",
        "kind = 'disk_stall'\non = 'each'",
        "kind = 'thread_stall'\non = 'leader'",
    ] {
        let more = "[[workload]]\nkind = 'kv_mixed'\nclients = 20\ncount = 9000\nthink = '100ms'";
        let lines = format!("{more}\n[[fault]]\n{fault}\nwhen = '3s'\n{storm}");
        let path = write_scenario(
            "waiters",
            "election_timeout = '1500ms..1800ms'\nmax_waiters = 500",
            &lines,
        );
        assert_eq!(run_scenario(&path)["verdict"], "pass", "{fault}");
        let unbounded = run_scenario(&format!("{path} --set max_waiters=1000000"));
        assert_eq!(unbounded["violations"][0]["check"], "waiters_bounded", "{fault}");
    }
}
