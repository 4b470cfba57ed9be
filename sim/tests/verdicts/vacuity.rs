//! A run on the built-in nodes does not pass when nothing was tested, and its metrics account for
//! every operation. Most tests pair a scenario that tests nothing with a control that differs in
//! one value and passes.

use std::fs;

use serde_json::Value;

use crate::program::{assert_exits_with, run_json, run_scenario, run_wavetank, scratch_dir};

const STORE_TOML: &str = "[cluster]\nnode = 'store'\nhosts = 3\n\
                     [[workload]]\nkind = 'kv_write'\nclients = 1\nvalue = '1KB'\nthink = '20ms'\n";
const BROKER_TOML: &str = "[cluster]\nnode = 'broker'\nhosts = 1\n\
                      [[workload]]\nkind = 'kafka_async'\ntopic = 'orders'\nrate = 100\n";
const CRASH_FAULT_TOML: &str = "[[fault]]\nkind = 'crash'\non = 'n1'\nwhen = '1s'\nlasts = '2s'\n";

/// Writes a scenario with a 4 s load phase and returns its path.
fn write_scenario(name: &str, tables: &[&str]) -> String {
    let path = scratch_dir(&format!("vacuity-{name}")).join(format!("{name}.toml"));
    let head = "title = 'A test'\nprofile = 'ssd_lan'\nduration = '4s'\n";
    fs::write(&path, head.to_string() + &tables.concat()).expect("a scratch file");
    path.display().to_string()
}

/// Asserts that the scenario passes unchanged, and is vacuous with each of the `--set` arguments in
/// `changes`.
fn assert_overrides_make_vacuous(path: &str, changes: &[&str]) {
    assert_eq!(run_scenario(path)["verdict"], "pass", "{path}");
    for change in changes {
        assert_eq!(
            run_scenario(&format!("{path} --set {change}"))["verdict"],
            "vacuous",
            "{change}"
        );
    }
}

fn metric(run: &Value, name: &str) -> f64 {
    run["measures"][name].as_f64().unwrap_or_else(|| panic!("no {name} in {run}"))
}

fn sum_metrics(run: &Value, names: &[&str]) -> f64 {
    names.iter().map(|name| metric(run, name)).sum()
}

#[test]
fn consumers_that_read_nothing_are_vacuous() {
    for kind in ["kafka_group", "kafka_consumer"] {
        let readers = format!("[[workload]]\nkind = '{kind}'\ntopic = 'orders'\n");
        let path = write_scenario(kind, &[BROKER_TOML, &readers]);
        assert_overrides_make_vacuous(&path, &["workload.1.topic=ordres"]);
        let output = run_wavetank(&["run", &path, "--set", "workload.1.topic=ordres"]);
        assert_eq!(output.status.code(), Some(6));
        // Consumers that are starved by faults do not make the run vacuous, unless they would read
        // nothing without the faults either.
        let crash = "[[fault]]\nkind = 'crash'\non = 'n1'\nwhen = '1s'\nlasts = '1h'\n";
        let starved = write_scenario(kind, &[BROKER_TOML, &readers, crash]);
        assert_overrides_make_vacuous(
            &starved,
            &["workload.1.topic=ordres", "workload.1.stagger=1h"],
        );
    }
}

#[test]
fn busy_workload_does_not_hide_an_idle_one() {
    let second = "[[workload]]\nkind = 'kafka_async'\ntopic = 'events'\nrate = 10\nreplicas = 1\n";
    assert_overrides_make_vacuous(
        &write_scenario("producers", &[BROKER_TOML, second]),
        &["workload.1.replicas=3"],
    );
    for kind in ["kv_write", "kv_mixed", "await_leader"] {
        let misplaced =
            write_scenario(kind, &[BROKER_TOML, &format!("[[workload]]\nkind = '{kind}'\n")]);
        assert_eq!(run_scenario(&misplaced)["verdict"], "vacuous", "{kind}");
    }
}

#[test]
fn operation_that_cannot_take_effect_is_vacuous() {
    let add = "[[workload]]\nkind = 'operate'\nact = 'add'\nmember = 'n3'\n[cluster.config]\nvoters = 2\n";
    let never = [
        "workload.1.at=9s",
        "workload.1.act=remove",
        "workload.1.act=transfer",
        "workload.1.member=n2",
    ];
    assert_overrides_make_vacuous(&write_scenario("operate", &[STORE_TOML, add]), &never);
    let changes = "[[workload]]\nkind = 'reconfigure'\nleast = 2\n";
    assert_overrides_make_vacuous(
        &write_scenario("reconfigure", &[STORE_TOML, changes]),
        &["workload.1.least=3"],
    );
}

#[test]
fn operation_starved_by_faults_is_not_vacuous() {
    let remove =
        "[[workload]]\nkind = 'operate'\nat = '1500ms'\nact = 'remove'\nwithin = '500ms'\n";
    let starved = run_scenario(&write_scenario(
        "starved",
        &[STORE_TOML, remove, &CRASH_FAULT_TOML.replace("n1", "each")],
    ));
    assert_eq!((&starved["verdict"], metric(&starved, "failures")), (&"pass".into(), 1.0));
}

#[test]
fn a_group_is_stable_before_its_next_commit() {
    let group = "[[workload]]\nkind = 'kafka_group'\ntopic = 'orders'\ncommit_every = '1min'\n";
    let check = "[check]\neventually = ['group_settles']\n";
    let path = write_scenario("rare_commits", &["recovery = '3s'\n", BROKER_TOML, group, check]);
    assert_eq!(run_scenario(&path)["verdict"], "pass");
}

#[test]
fn check_with_nothing_to_check_is_vacuous() {
    let once = "idempotent = 'on'\n[check]\nalways = ['acked_never_lost', 'idempotent_once']\n";
    assert_overrides_make_vacuous(
        &write_scenario("idempotent", &[BROKER_TOML, once]),
        &["workload.0.idempotent=off"],
    );
    for (name, node, more) in [
        ("goodput_back(50%)", STORE_TOML, CRASH_FAULT_TOML),
        (
            "group_settles",
            BROKER_TOML,
            "[[workload]]\nkind = 'kafka_group'\ntopic = 'orders'\ncommit_every = '1s'\n",
        ),
    ] {
        let check = format!("[check]\neventually = ['{name}']\n");
        assert_overrides_make_vacuous(
            &write_scenario("recovery", &["recovery = '4s'\n", node, more, &check]),
            &["recovery=0s"],
        );
    }
}

#[test]
#[ignore = "slow tier"]
fn rows_that_are_never_read_back_are_vacuous() {
    let grid = "[cluster]\nnode = 'grid'\nhosts = 3\n\
                [[workload]]\nkind = 'data_streamer'\npage = 100\nrows = 2000\n";
    let path = write_scenario("rows", &[grid]);
    let complete = run_scenario(&format!("{path} --set duration=60s"));
    assert_eq!((&complete["verdict"], metric(&complete, "rows_acked")), (&"pass".into(), 2000.0));
    assert_eq!(metric(&complete, "rows_unacked"), 0.0);
    let unfinished = run_scenario(&format!("{path} --set workload.0.rows=100000000"));
    assert_eq!(unfinished["verdict"], "vacuous");
    assert!(metric(&unfinished, "rows_acked") > 0.0, "{unfinished}");
}

#[test]
fn trigger_on_an_event_of_another_node_kind_is_rejected() {
    let fault = |event| format!("[[fault]]\nkind = 'crash'\nwhen = {{ event = '{event}' }}\n");
    let path = write_scenario("trigger", &[STORE_TOML, &fault("isr_changed")]);
    assert_exits_with(&["run", &path], 65, "`store` nodes record: ");
    // A workload's clients emit their events with any kind of node.
    let clients = BROKER_TOML.replace("broker", "store");
    let path = write_scenario("trigger", &[&clients, &fault("records_told")]);
    assert_eq!(run_wavetank(&["show", &path]).status.code(), Some(0));
}

#[test]
fn outage_is_measured_from_the_submission_of_a_record() {
    let path = write_scenario("outage", &[BROKER_TOML, CRASH_FAULT_TOML]);
    assert!(metric(&run_scenario(&path), "no_ack_max") >= 2000.0);
    let until_the_end = run_scenario(&format!("{path} --set fault.0.lasts=9s"));
    assert!(metric(&until_the_end, "no_ack_max") >= 2900.0, "{until_the_end}");
}

#[test]
fn every_record_is_in_exactly_one_count() {
    let counts = ["records_acked", "records_failed", "records_unfinished"];
    let path = write_scenario(
        "records",
        &[BROKER_TOML, "count = 250\ntimeout = '500ms'\nretries = 1000\n", CRASH_FAULT_TOML],
    );
    let expired = run_scenario(&path);
    assert_eq!((sum_metrics(&expired, &counts[..2]), metric(&expired, counts[2])), (250.0, 0.0));
    assert!(metric(&expired, "records_failed") >= 100.0 && metric(&expired, "failures") > 0.0);
    let queued = run_scenario(&format!("{path} --set fault.0.lasts=9s workload.0.timeout=30s"));
    assert!(
        sum_metrics(&queued, &counts) == 250.0 && metric(&queued, counts[2]) >= 100.0,
        "{queued}"
    );
    // Closed loops: each thread or worker has exactly one send outstanding when the load ends.
    for (workload, outstanding) in [
        ("kind = 'kafka_sync'\nthreads = 4\nthink = '20ms'", 4.0),
        ("kind = 'kafka_worker_pool'\nworkers = 1\npartitions = 1\nrecords = 10", 10.0),
    ] {
        let tables = format!("[cluster]\nnode = 'broker'\nhosts = 1\n[[workload]]\n{workload}\n");
        let stuck = run_scenario(&write_scenario(
            "records",
            &[&tables, &CRASH_FAULT_TOML.replace("2s", "9s")],
        ));
        assert_eq!(metric(&stuck, "records_unfinished"), outstanding, "{workload}");
    }
}

#[test]
fn every_operation_is_in_exactly_one_count() {
    let outage = CRASH_FAULT_TOML.replace("n1", "each").replace("2s", "9s");
    for kind in ["kv_write", "kv_mixed"] {
        let path = write_scenario("operations", &[&STORE_TOML.replace("kv_write", kind), &outage]);
        let trace = run_wavetank(&["run", &path, "--trace", "full"]).stdout;
        let trace = String::from_utf8(trace).expect("UTF-8");
        let requests = [": put ", ": get ", ": cas ", ": delete ", ": range "];
        let is_request =
            |line: &&str| line.contains(" op ") && requests.iter().any(|r| line.contains(r));
        let invoked = trace.lines().filter(is_request).count() as f64;
        let run = run_scenario(&path);
        assert_eq!(
            sum_metrics(&run, &["acks", "failures", "unknowns", "unfinished"]),
            invoked,
            "{kind}"
        );
        assert_eq!(metric(&run, "unfinished"), 1.0, "{kind}");
    }
}

#[test]
fn seed_list_with_an_unknown_scenario_is_rejected() {
    let path = write_scenario("tiny", &[STORE_TOML]);
    let list = path.replace("tiny.toml", "seeds");
    let sweep = ["sweep", &path, "--seeds-from", &list, "--shard", "1/2"];
    fs::write(&list, "3 tniy\n").expect("a scratch file");
    assert_exits_with(&sweep, 65, ":1: unknown scenario `tniy`; did you mean `tiny`");
    for text in ["", "3 swarm\n", "3 tiny\n4 swarm\n"] {
        fs::write(&list, text).expect("a scratch file");
        assert_exits_with(&sweep, 0, "no seed to run");
    }
}

#[test]
fn cause_reports_running_out_of_time() {
    let seed = crate::seeds::recorded_seed("forgotten_vote");
    let line = &format!(
        "cause swarm --seed {seed} --plant vote_before_fsync --mute fsync_before_use --branches 1 --rungs 2"
    );
    assert_eq!(run_json(line)[0]["complete"], true);
    let hurried = format!("{line} --budget 1ns");
    assert_eq!(run_json(&hurried)[0]["complete"], false);
    let text = run_wavetank(&hurried.split(' ').collect::<Vec<_>>()).stdout;
    let text = String::from_utf8(text).expect("UTF-8");
    assert!(text.contains("ran out of time") && !text.contains("No deciding interval"), "{text}");
}

#[test]
fn default_settle_does_not_cap_leader_within() {
    let slow = "[cluster.config]\nelection_timeout = '12s..14s'\n\
                [check]\nmin_acks = 0\neventually = ['leader_within(60s)']\n";
    let path = write_scenario(
        "settle",
        &[STORE_TOML, slow, &CRASH_FAULT_TOML.replace("n1", "each").replace("2s", "9s")],
    );
    assert_eq!(run_scenario(&path)["verdict"], "pass");
    let capped = run_scenario(&format!("{path} --set settle=1s"));
    assert!(capped["violations"][0].to_string().contains("`settle` ended the wait"), "{capped}");
}
