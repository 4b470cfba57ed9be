//! The metrics of unmodified programs are true or absent, and their bottlenecks are named.

use serde_json::Value;

use super::experiment::{Costs, Service};
use super::{curve, peak};
use crate::test_dir::TestDir;

const SHOP: Service = Service { run, cost_of };

/// The scenario of one program, and of a client that does nothing.
fn idle_scenario(program: &str, more: &str) -> String {
    format!(
        "title = 't'\nprofile = 'ssd_lan'\nduration = '1s'\n[cluster]\nhosts = 1\n\
         program = '''{program}'''\n[[workload]]\nkind = 'program'\nrun = 'sleep 0.5'\ncount = 1\n\
         [check]\nalways = ['command_succeeds']\nfinal_fault = 'none'\n{more}"
    )
}

#[test]
fn brief_peaks_are_exact_and_unknown_figures_are_absent() {
    let program = "sh -c 'head -c 4096000 /dev/zero >wal-1; rm wal-1; \
                   exec 3>a 4>b 5>c 6>d; exec 3>&- 4>&- 5>&- 6>&-; exec sleep 100'";
    let columns = "[measure]\ncolumns = ['wal_bytes_max', 'heap_max', 'disk_used_max']\n";
    let dir = TestDir::new("true_metrics");
    dir.write_file("s.toml", &idle_scenario(program, columns));
    let run = dir.run_json("run s.toml --series --format json").remove(0);
    assert_eq!(run["verdict"], "pass");
    assert_eq!(peak(&curve(&run, "file_bytes", "data/wal-*")), 4_096_000.0);
    assert_eq!(curve(&run, "file_bytes", "data/wal-*").last(), Some(&0.0));
    let metrics = &run["measures"];
    assert_eq!(metrics["disk_used_max"], peak(&curve(&run, "disk_used", "")));
    assert!((4_096_000.0..4_200_000.0).contains(&metrics["disk_used_max"].as_f64().unwrap()));
    assert!(metrics["open_files_max"].as_f64().unwrap() >= 7.0, "{metrics}");
    for name in ["wal_bytes_max", "heap_max", "snapshots", "elections", "gc_pause_max"] {
        assert_eq!(metrics[name], Value::Null, "{name}");
    }
    let curves = run["series"]["curves"].as_array().unwrap();
    assert!(curves.iter().all(|curve| curve["sampled"] == (curve["name"] == "real_memory")));
    assert!(peak(&curve(&run, "real_memory", "")) > 0.0);
}

#[test]
fn symptom_cannot_hold_by_a_metric_that_is_absent() {
    let dir = TestDir::new("absent_symptom");
    let shows = "[shows]\nsymptoms = ['wal_bytes_max <= 1MB']\n";
    dir.write_file("s.toml", &idle_scenario("sleep 100", shows));
    let output = dir.run_wavetank("run s.toml");
    assert_ne!(output.exit_code, 0);
    assert!(output.collapsed_text.contains("only the metrics that apply to its node"));
}

#[test]
fn deleted_file_has_its_own_curve_only_while_it_is_open() {
    let deleted = |name, script: &str| {
        let dir = TestDir::new(&format!("deleted_{name}"));
        let program = format!("sh -c 'head -c 8192 /dev/zero >a; {script}; exec sleep 100'");
        dir.write_file("s.toml", &idle_scenario(&program, ""));
        let run = dir.run_json("run s.toml --series --format json").remove(0);
        assert_eq!(curve(&run, "file_bytes", "data/a").last(), Some(&0.0));
        let has_curve = run["series"].to_string().contains("(deleted but open)");
        has_curve.then(|| peak(&curve(&run, "file_bytes", "(deleted but open)")))
    };
    assert_eq!(deleted("closed", "cp a b; mv b a; rm a"), None);
    assert_eq!(deleted("open", "exec 3<a; rm a; sleep 0.1; echo >b"), Some(8_192.0));
}

/// The client always exits with 0. From its 20th run on, every second write fails.
#[test]
fn runs_of_a_client_that_prints_operations_are_not_acknowledgements() {
    let client = r#"log() { echo '{"type": "'$1'", "process": 0, "f": "write", "key": "k", "value": 1}'; }
        log invoke; sleep 0.01
        if [ $WAVETANK_RUN -lt 20 ] || [ $((WAVETANK_RUN % 2)) = 0 ]; then log ok; else log fail; fi"#;
    let scenario = "title = 't'\nprofile = 'ssd_lan'\nduration = '400ms'\nrecovery = '600ms'\n\
        duration_jitter = '0%'\n[cluster]\nhosts = 1\nprogram = 'sleep 100'\n[[workload]]\n\
        kind = 'program'\nrun = 'sh {here}/client.sh'\ncount = 1000\nthink = '0ms'\n\
        [[fault]]\nkind = 'pause'\nwhen = '210ms'\nlasts = '10ms'\n\
        [check]\nalways = []\neventually = ['goodput_back(65%)']\nfinal_fault = 'none'\n";
    let dir = TestDir::new("runs_are_not_acks");
    dir.write_file("client.sh", client).write_file("s.toml", scenario);
    let run = dir.run_json("run s.toml --series --format json").remove(0);
    assert_eq!(run["violations"][0]["check"], "goodput_back", "{run}");
    let metric = |name: &str| run["measures"][name].as_f64().unwrap();
    assert!((19.0..=21.0).contains(&(metric("acks") - metric("failures"))), "{}", run["measures"]);
    let bucket_s = run["series"]["bucket_ns"].as_f64().unwrap() / 1e9;
    let acknowledged = curve(&run, "throughput", "").iter().sum::<f64>() * bucket_s;
    assert_eq!(acknowledged.round(), metric("acks"));
}

fn run(costs: &Costs) -> Value {
    let arguments: String = costs.iter().map(|(name, value)| format!(" {name}={value}")).collect();
    let scenario = format!(
        "title = 't'\nprofile = 'ssd_lan'\nboot = '200ms'\n[cluster]\nhosts = 2\n\
         program = 'python3 -S {{here}}/shop.py{arguments}'\n[[workload]]\nkind = 'wire_put'\n\
         protocol = 'http'\nport = 8000\nclients = 2\ncount = 60\nthink = '0ms..60ms'\n\
         [check]\nalways = ['linearizable']\nfinal_fault = 'none'\n"
    );
    let dir = TestDir::new(&format!("shop-{}", std::thread::current().name().unwrap()));
    dir.write_file("shop.py", include_str!("shop.py")).write_file("s.toml", &scenario);
    let line = "run s.toml --set profile.disk_sync=200us..200us --why --format json";
    dir.run_json(line)[0]["why"]["operations"][0]["mean"].clone()
}

fn cost_of(share: &Value) -> &'static str {
    match (share["wait"].as_str().unwrap(), share["subject"].as_str().unwrap()) {
        ("timer", _) if share["places"][0]["host"] == "n2" => "approve_us",
        ("fsync", "data/table") => "checkpoint_syncs",
        ("fsync", "data/journal") => "journal_syncs",
        ("computing", _) => "stats",
        _ => "something else",
    }
}

fn bottleneck(cost: &'static str, value: u64) -> Value {
    let usual = [("approve_us", 400), ("checkpoint_syncs", 8), ("journal_syncs", 2), ("stats", 50)];
    SHOP.assert_names(Costs::from(usual), cost, value)
}

#[test]
#[ignore = "slow tier"]
fn sleep_in_another_service_is_a_timer_of_its_host() {
    assert_eq!(bottleneck("approve_us", 4_000)["subject"], "clock_nanosleep");
}

#[test]
#[ignore = "slow tier"]
fn lock_is_followed_to_what_its_holder_waits_for() {
    assert_eq!(bottleneck("checkpoint_syncs", 80)["queue"]["is_lock"], true);
}

#[test]
#[ignore = "slow tier"]
fn repeated_fsyncs_are_counted() {
    assert_eq!(bottleneck("journal_syncs", 16)["times"], 16.0);
}

#[test]
#[ignore = "slow tier"]
fn needless_syscalls_are_computing() {
    assert_eq!(bottleneck("stats", 800)["places"][0]["host"], "n1");
}
