//! The default test reaches rare states. `search/store.c` is a small store with a choice of flaws.

use std::fs;
use std::path::PathBuf;
use std::sync::LazyLock;

use serde_json::Value;

use crate::c_compiler::compile_c;
use crate::test_dir::{CommandOutput, TestDir};

static STORE: LazyLock<PathBuf> =
    LazyLock::new(|| compile_c("sim/tests/programs/search/store.c", &["-O1"]));

/// A directory with `store`, and with `test.toml`, in which it has `flaw` and crashes at a random time.
fn project(name: &str, flaw: &str) -> TestDir {
    let dir = TestDir::new(&format!("search_{name}"));
    // A copy would be open for writing while another test forks, and could not be executed.
    fs::hard_link(&*STORE, dir.0.join("store")).unwrap();
    let scenario = format!(
        "title = 'test'\nprofile = 'ssd_lan'\nduration = '1s'\n\
         [cluster]\nnode = 'program'\nhosts = 1\n\
         [cluster.config]\nrun = './store {flaw}'\nready = 'port:8080'\n\
         [[workload]]\nkind = 'wire_put'\nprotocol = 'http'\nport = 8080\nkeys = 0\ncount = 160\nwithin = '100ms'\n\
         [[fault]]\nkind = 'crash'\nwhen = '0s..400ms'\nlasts = '10ms'\n\
         [check]\nalways = ['acked_durable']\n"
    );
    dir.write_file("test.toml", &scenario);
    dir
}

fn storm(dir: &TestDir, options: &str, flaw: &str) -> CommandOutput {
    dir.run_wavetank(&format!("storm --speaks http --port 8080 {options} -- ./store {flaw}"))
}

/// The runs and the summary of a sweep of `test.toml`.
fn sweep(dir: &TestDir, options: &str) -> (Vec<Value>, Value) {
    let output = dir.run_wavetank(&format!("sweep test.toml --format json {options}"));
    let lines = output.raw_text.lines().filter(|line| line.starts_with('{'));
    let mut runs: Vec<Value> = lines.map(|line| serde_json::from_str(line).unwrap()).collect();
    let summary = runs.pop().unwrap_or_else(|| panic!("{}", output.raw_text));
    (runs, summary["summary"].clone())
}

#[test]
#[ignore = "slow tier"]
fn search_hits_a_window_that_seeds_miss_and_its_failure_replays_and_shrinks() {
    let dir = project("window", "unlink_before_rename");
    assert_eq!(sweep(&dir, "--seeds 0..30").1["passed"], 30);

    let (runs, summary) = sweep(&dir, "--seeds 0..30 --search --failed-seeds failed.txt");
    assert!(summary["sites"]["unlink log"]["faults"]["crash"].as_u64() > Some(0), "{summary}");
    let failure = runs.iter().find(|run| run["verdict"] == "fail").expect("a failure");
    let seed = failure["replay_seed"].as_str().unwrap();
    let replay = dir.run_json(&format!("run test.toml --seed {seed} --format json --trace off"));
    assert_eq!(replay[0]["digest"], failure["digest"]);
    dir.run_wavetank(&format!("run test.toml --seed {seed}"))
        .assert_exit_and_phrases(1, &["unlink log"]);
    dir.run_wavetank(&format!("shrink test.toml --seed {seed} --budget 1h --runs 40"))
        .assert_exit_and_phrases(0, &["shorter load", "run test.toml --plan"]);
    assert_eq!(sweep(&dir, "--seeds-from failed.txt").1["failed"], summary["failed"]);
    dir.run_wavetank("sweep test.toml --seeds 0..30 --search")
        .assert_exit_and_phrases(1, &[&format!("--seed {seed}"), "faulted"]);
}

#[test]
#[ignore = "slow tier"]
fn search_cuts_the_power_at_a_reply_that_precedes_its_fsync() {
    let dir = project("early_reply", "rare_reply_before_fsync");
    let options = "--seeds 0..20 --set fault.0.kind=power_loss";
    assert_eq!(sweep(&dir, options).1["failed"], 0);
    let (_, summary) = sweep(&dir, &format!("{options} --search"));
    let site = &summary["sites"]["send to a client (unsynced: write log)"];
    assert!(site["faults"]["power_loss"].as_u64() > Some(0), "{summary}");
    assert!(summary["failed"].as_u64() > Some(0), "{summary}");
}

#[test]
#[ignore = "slow tier"]
fn search_adds_no_faults_to_a_test_of_failover() {
    TestDir::new("search_failover")
        .run_wavetank("sweep swarm_degraded --search --seeds 0..16")
        .assert_exit_and_phrases(0, &["adds no faults: `check.steady_from`", "no run was aimed"]);
}

#[test]
#[ignore = "slow tier"]
fn search_adds_no_fault_that_the_scenario_has_turned_off() {
    let dir = project("turned_off", "unlink_before_rename");
    let (_, summary) = sweep(&dir, "--seeds 0..30 --search --set swarm.kinds_off=100%");
    assert!(summary["aimed"] == 0 && summary["passed"] == 30, "{summary}");

    let scenario = fs::read_to_string(dir.0.join("test.toml")).unwrap();
    dir.write_file("test.toml", &scenario.replace("'crash'", "'sync_error'"));
    let effects_of = |share: &str| {
        let (_, summary) =
            sweep(&dir, &format!("--seeds 0..16 --search --set fault.0.share={share}"));
        summary["faults"][0]["effects"].as_u64().unwrap()
    };
    assert!(effects_of("0.01%") > 0);
    assert_eq!(effects_of("0%"), 0);
}

#[test]
#[ignore = "slow tier"]
fn aimed_fault_stays_on_the_host_of_its_trigger() {
    let dir = TestDir::new("search_one_host");
    dir.write_file(
        "test.toml",
        "title = 'test'\nprofile = 'ssd_lan'\nduration = '1s'\n\
         [cluster]\nnode = 'store'\nhosts = 3\n\
         [[workload]]\nkind = 'kv_write'\ncount = 100\n\
         [[fault]]\nkind = 'crash'\non = 'there'\nlasts = '10ms'\n\
         when = { event = 'appended', on = 'n2' }\n",
    );
    let (runs, _) = sweep(&dir, "--seeds 0..16 --search");
    let mut targets = Vec::new();
    for seed in runs.iter().filter_map(|run| run["replay_seed"].as_str()) {
        let output = dir.run_wavetank(&format!("run test.toml --seed {seed}"));
        let crashes = output.raw_text.lines().filter_map(|line| line.split_once(" s  crash  "));
        targets.extend(crashes.map(|(_, rest)| rest[..2].to_string()));
    }
    assert!(targets.len() > 10 && targets.iter().all(|host| host == "n2"), "{targets:?}");
}

#[test]
#[ignore = "slow tier"]
fn search_faults_only_the_sites_of_hosts_that_the_scenario_targets() {
    // Only n1 has clients.
    let dir = project("other_host", "unlink_before_rename");
    let (_, summary) = sweep(&dir, "--seeds 0..20 --search --set hosts=2 fault.0.on=n2");
    assert!(summary["aimed"].as_u64() > Some(0), "{summary}");
    assert_eq!(summary["sites"]["unlink log"]["faults"], serde_json::json!({}));

    let scenario = fs::read_to_string(dir.0.join("test.toml")).unwrap();
    let trigger = "{ printed = 'only a replica prints this' }\non = 'there'";
    dir.write_file("test.toml", &scenario.replace("'0s..400ms'", trigger));
    assert_eq!(sweep(&dir, "--seeds 0..12 --search --set hosts=2").1["aimed"], 0);
    assert!(sweep(&dir, "--seeds 0..12 --search").1["aimed"].as_u64() > Some(0));
}

#[test]
#[ignore = "slow tier"]
fn variants_of_a_crash_are_aimed_like_it() {
    let dir = project("variants", "none");
    for kind in ["crash_loop", "rack_power_loss"] {
        let (_, summary) =
            sweep(&dir, &format!("--seeds 0..12 --search --set fault.0.kind={kind}"));
        assert!(summary["aimed"].as_u64() > Some(0) && summary["failed"] == 0, "{summary}");
    }
}

#[test]
#[ignore = "slow tier"]
fn search_does_not_depend_on_jobs_or_interrupts() {
    let dir = project("order", "none");
    let results_of = |name: &str, jobs: u32| {
        let (_, summary) =
            sweep(&dir, &format!("--seeds 0..24 --search --jobs {jobs} --out {name}"));
        assert!(summary["aimed"].as_u64() > Some(5) && summary["exit"] == 0, "{summary}");
        fs::read_to_string(dir.0.join(name).join("results.jsonl")).unwrap()
    };
    let whole = results_of("one", 1);
    assert!(results_of("five", 5) == whole);

    let first_lines: String = whole.split_inclusive('\n').take(9).collect();
    fs::write(dir.0.join("five/results.jsonl"), first_lines).unwrap();
    assert!(results_of("five", 2) == whole);
    dir.run_wavetank("sweep test.toml --seeds 4..30 --search --out five")
        .assert_exit_and_phrases(65, &["another scenario or options"]);
}

#[test]
#[ignore = "slow tier"]
fn shards_merge_and_a_later_search_starts_with_new_sites() {
    let dir = project("shards", "none");
    for shard in 1..=2 {
        sweep(&dir, &format!("--seeds 0..40 --search=sites.txt --shard {shard}/2 --out {shard}"));
    }
    dir.run_wavetank("merge 1 --out half --search=sites.txt")
        .assert_exit_and_phrases(6, &["--search=sites.txt --seeds 0..40 --shard 2/2"]);
    let half = fs::read_to_string(dir.0.join("sites.txt")).unwrap();
    dir.run_wavetank("merge 1 2 --out all --search=sites.txt")
        .assert_exit_and_phrases(0, &["40 of 40", "faulted"]);

    let tries = fs::read_to_string(dir.0.join("sites.txt")).unwrap();
    assert!(tries.contains("\nrename log\tcrash=") && tries != half, "{tries}");
    dir.run_wavetank("merge 1 2 --out all --search=sites.txt");
    assert_eq!(fs::read_to_string(dir.0.join("sites.txt")).unwrap(), tries);

    let (_, summary) = sweep(&dir, "--seeds 100..110 --search");
    for new_site in ["fsynced compacted", "write log (append)"] {
        let sites = summary["sites"].as_object().unwrap().keys();
        let lines = sites.filter(|name| *name != new_site).map(|name| format!("{name}\tcrash=9\n"));
        dir.write_file("sites.txt", &format!("# wavetank sites 1\n{}", lines.collect::<String>()));
        let (runs, _) = sweep(&dir, "--seeds 100..110 --search=sites.txt");
        let first_aim = runs.iter().find_map(|run| run["replay_seed"].as_str()).unwrap();
        let site = record::site::SiteId::of(new_site).to_string();
        assert!(first_aim.split('@').nth(1).unwrap().starts_with(&site), "{first_aim}");
    }
}

#[test]
#[ignore = "slow tier"]
fn default_storm_tears_an_append_and_passes_the_correct_store() {
    let dir = project("torn", "none");
    storm(&dir, "--jobs 2", "torn_tail_drops_log")
        .assert_exit_and_phrases(1, &["acked_durable", "aimed runs"]);
    let output = storm(&dir, "--duration 1s", "none");
    output.assert_exit_and_phrases(0, &["aimed runs", "of the load was idle"]);
    assert!(!output.raw_text.contains("left out"), "{}", output.raw_text);
    assert!(!storm(&dir, "--duration 1s --seeds 0..4", "none").raw_text.contains("aimed runs"));
}

#[test]
#[ignore = "slow tier"]
fn storm_leaves_out_what_the_server_refuses_without_faults() {
    storm(&project("probe", "none"), "--duration 1s --seeds 0..8", "small_puts_only")
        .assert_exit_and_phrases(0, &["left out: deletes", "left out: values of 4KiB and more"]);
}

#[test]
fn failure_that_needs_many_large_values_is_a_bug_and_no_limit() {
    storm(&project("volume", "none"), "--jobs 1", "full_log_drops_keys")
        .assert_exit_and_phrases(1, &["failed in a probe", "acknowledged writes lost"]);
}

#[test]
fn large_value_that_is_stored_in_part_fails_the_storm() {
    let dir = project("cut_value", "none");
    storm(&dir, "--calm --duration 1s --seed 0", "large_reads_are_cut")
        .assert_exit_and_phrases(1, &["failed in a probe", "--set value_size=16KiB"]);
    storm(&dir, "--calm --duration 1s --seed 0 --set value_size=16KiB", "large_reads_are_cut")
        .assert_exit_and_phrases(0, &[]);
}

#[test]
fn harm_that_the_seeds_show_too_can_be_known() {
    let dir = project("known_harm", "none");
    let options = "--calm --duration 1s --seed 0 --save s.toml --known known.jsonl";
    storm(&dir, &format!("{options} --remember"), "new_keys_vanish")
        .assert_exit_and_phrases(1, &[]);
    storm(&dir, &format!("{options} --new-only"), "new_keys_vanish")
        .assert_exit_and_phrases(0, &[]);
}

#[test]
#[ignore = "slow tier"]
fn known_loss_that_needs_a_fault_does_not_stand_in_for_a_probe() {
    let dir = project("hidden_harm", "none");
    let options = "--calm --duration 1s --seed 0 --save s.toml --known known --set deletes=0%";
    storm(&dir, &format!("{options} --remember"), "no_fsync")
        .assert_exit_and_phrases(1, &["acknowledged writes lost"]);
    storm(&dir, &format!("{options} --new-only"), "no_fsync_and_forty_keys_vanish")
        .assert_exit_and_phrases(1, &["failed in a probe"]);
}

#[test]
fn server_may_decline_more_connections_but_not_fail_on_them() {
    let dir = project("pool", "none");
    let options = "--calm --duration 1s --seed 0 --set value_size=0B deletes=0%";
    storm(&dir, options, "empty_pool_gives_500")
        .assert_exit_and_phrases(2, &["failed in a probe", "HTTP 500", "--set in_flight=1"]);
    storm(&dir, options, "empty_pool_gives_503")
        .assert_exit_and_phrases(0, &["left out: several connections"]);
}

#[test]
fn refused_value_must_leave_the_old_one() {
    let dir = project("harmful_refusal", "none");
    storm(&dir, "--calm --duration 1s --seed 0 --set clients=8", "refusal_empties_the_key")
        .assert_exit_and_phrases(1, &["failed in a probe", "--set value_size=16KiB"]);
}

#[test]
fn delete_that_a_server_acknowledges_must_take_effect() {
    let dir = project("ignored_delete", "none");
    let options = "--calm --duration 1s --seed 0 --set value_size=0B";
    for server in ["unknown_method_gets_200", "any_method_is_a_put"] {
        storm(&dir, options, server).assert_exit_and_phrases(
            1,
            &["failed in a probe", "acked_durable", "--set deletes=0%"],
        );
    }
    storm(&dir, &format!("{options} deletes=0%"), "unknown_method_gets_200")
        .assert_exit_and_phrases(0, &[]);
}

#[test]
fn server_without_deletes_may_refuse_them_in_several_ways() {
    let dir = project("no_deletes", "none");
    for server in ["delete_has_no_route", "delete_closes_connection", "delete_is_a_read"] {
        storm(&dir, "--calm --duration 1s --seed 0 --set value_size=0B", server)
            .assert_exit_and_phrases(0, &["left out: deletes"]);
    }
}

#[test]
#[ignore = "slow tier"]
fn new_version_must_handle_what_the_previous_one_does() {
    let dir = project("probed_upgrade", "none");
    let upgrade = |from: &str, to: &str| {
        let previous = format!("./store {from}");
        let storm = "storm --speaks http --port 8080 --calm --duration 1s --seed 0 --previous";
        let arguments = storm.split(' ').chain([&previous, "--", "./store", to]);
        dir.run_with_arguments(&arguments.collect::<Vec<_>>())
    };
    upgrade("none", "large_reads_are_cut")
        .assert_exit_and_phrases(1, &["failed in a probe", "previous_run="]);
    for fixed_flaw in ["small_puts_only", "unknown_method_gets_200", "large_value_traps"] {
        upgrade(fixed_flaw, "none").assert_exit_and_phrases(0, &["left out"]);
    }
    for (old_flaw, code) in [("unknown_method_gets_200", 1), ("large_value_traps", 3)] {
        upgrade(old_flaw, old_flaw).assert_exit_and_phrases(code, &["failed in a probe"]);
    }
    upgrade("small_puts_only", "small_puts_only").assert_exit_and_phrases(0, &["left out"]);
    let output = upgrade("none", "small_puts_only");
    assert!(output.raw_text.contains("only the new version refuses"), "{}", output.raw_text);
    upgrade("none", "needs_old_data").assert_exit_and_phrases(0, &["the probe of the new version"]);
    upgrade("none", "none").assert_exit_and_phrases(0, &[]);
}

#[test]
fn shrunk_plan_names_the_final_fault() {
    project("final_fault", "no_fsync")
        .run_wavetank("shrink test.toml --seed 0 --budget 1h --runs 6 --set count=8")
        .assert_exit_and_phrases(0, &["the final fault follows: a power loss"]);
}

#[test]
fn crash_or_exit_in_a_probe_fails_the_storm() {
    let dir = project("probe_crash", "none");
    let options = "--duration 1s --calm --seed 0";
    for (flaw, signal) in
        [("large_value_traps", "SIGILL"), ("delete_after_large_value_aborts", "SIGABRT")]
    {
        storm(&dir, options, flaw).assert_exit_and_phrases(3, &["failed in a probe", signal]);
    }
    storm(&dir, options, "large_value_exits")
        .assert_exit_and_phrases(3, &["failed in a probe", "exited with 7"]);
}

#[test]
#[ignore = "slow tier"]
fn silence_and_server_errors_are_no_refusals() {
    let dir = project("probe_errors", "none");
    for flaw in ["large_value_hangs", "large_value_is_never_answered", "large_value_gets_500"] {
        storm(&dir, "--duration 1s --calm --seed 0", flaw)
            .assert_exit_and_phrases(2, &["failed in a probe", "--set value_size=16KiB"]);
    }
}

#[test]
#[ignore = "slow tier"]
fn read_back_continues_as_long_as_it_makes_progress() {
    project("throttled", "throttled_after_restart")
        .run_wavetank("run test.toml --set fault.0.chance=0% count=40 clients=2 deletes=1% check.service_recovers=true")
        .assert_exit_and_phrases(0, &["42 read back", "4 new clients served"]);
}

#[test]
#[ignore = "slow tier"]
fn slow_read_back_still_compares_the_replicas() {
    let dir = project("slow_replicas", "throttled_after_restart");
    let scenario = fs::read_to_string(dir.0.join("test.toml")).unwrap();
    dir.write_file("test.toml", &scenario.replace("keys = 0", "keys = 0\nfrom = 'each'"))
        .run_wavetank("run test.toml --set fault.0.chance=0% count=20 clients=1 hosts=2")
        .assert_exit_and_phrases(1, &["acknowledged writes lost"]);
}

#[test]
fn unreadable_last_key_is_a_loss_and_no_outage() {
    project("last_key", "last_key_unreadable")
        .run_wavetank("run test.toml --set fault.0.chance=0% count=5 clients=1")
        .assert_exit_and_phrases(1, &["answers other requests"]);
}

#[test]
#[ignore = "slow tier"]
fn failed_probe_is_never_excused_and_keeps_the_known_failures() {
    let dir = project("known_probe", "none");
    storm(&dir, "--calm --seeds 0..4 --known known --remember", "no_fsync")
        .assert_exit_and_phrases(1, &["acknowledged writes lost"]);
    let read_known = || fs::read_to_string(dir.0.join("known")).unwrap();
    let known = read_known();
    for option in ["--remember", "--new-only", "--shard 2/2"] {
        storm(&dir, &format!("--seeds 5..8 --known known {option}"), "full_log_drops_keys")
            .assert_exit_and_phrases(1, &["failed in a probe"]);
        assert_eq!(read_known(), known);
    }
}

#[test]
fn probe_sends_nothing_that_the_user_has_ruled_out() {
    let dir = project("probe_settings", "none");
    let options = "--duration 1s --seeds 5..7 --set";
    storm(&dir, &format!("{options} value_size=100B"), "full_log_drops_keys")
        .assert_exit_and_phrases(0, &["2 of 2"]);
    let output = storm(&dir, &format!("{options} workload.0.deletes=0%"), "small_puts_only");
    output.assert_exit_and_phrases(0, &["left out: values of 4KiB and more"]);
    assert!(!output.raw_text.contains("left out: deletes"), "{}", output.raw_text);
}

#[test]
#[ignore = "slow tier"]
fn server_that_cannot_delete_after_a_restart_has_not_recovered() {
    storm(&project("deletes", "none"), "--calm --seed 0", "no_delete_after_restart")
        .assert_exit_and_phrases(2, &["(deleting", "the index is closed"]);
}

#[test]
fn reply_that_reports_corruption_fails_a_storm() {
    storm(
        &project("corrupt", "none"),
        "--duration 1s --calm --seed 0",
        "overwrite_reports_corruption",
    )
    .assert_exit_and_phrases(1, &["no_corruption_reported", "page 7 is corrupt"]);
}

#[test]
#[ignore = "slow tier"]
fn replica_that_lacks_data_fails_the_read_back_from_each_host() {
    let dir = project("replicas", "none");
    dir.run_wavetank("run test.toml --set hosts=2").assert_exit_and_phrases(0, &[]);
    let scenario = fs::read_to_string(dir.0.join("test.toml")).unwrap();
    let scenario = scenario.replace("keys = 0", "keys = 0\nfrom = 'each'");
    dir.write_file("test.toml", &scenario)
        .run_wavetank("run test.toml --set hosts=2")
        .assert_exit_and_phrases(1, &["acked_durable"]);
    let mute = "[cluster.group.mute]\nhosts = ['n2']\nrun = 'sleep 1000'\nready = ''\n";
    dir.write_file("test.toml", &(scenario.replace("hosts = 1", "hosts = 2") + mute))
        .run_wavetank("run test.toml")
        .assert_exit_and_phrases(0, &["n2/mute did not answer every read"]);
}

#[test]
fn slow_server_passes_a_storm() {
    storm(&project("slow", "none"), "--calm --seeds 0..5", "slow").assert_exit_and_phrases(0, &[]);
}

#[test]
#[ignore = "slow tier"]
fn sample_of_crash_points_includes_the_rare_operations() {
    let dir = project("crash", "none");
    let run = "run='./store torn_tail_drops_log'";
    let scenario = fs::read_to_string(dir.0.join("test.toml")).unwrap();
    dir.write_file("test.toml", &scenario.replace("run = './store none'", run));
    // Only a few of these short records cross a page, and only those can be torn.
    dir.run_wavetank("crash test.toml --limit 40 --set count=400 duration=3s")
        .assert_exit_and_phrases(1, &["acked_durable", "during fsync"]);
}

#[test]
#[ignore = "slow tier"]
fn seed_has_the_same_digest_whether_or_not_init_is_cached() {
    let dir = project("init", "none");
    let scenario = fs::read_to_string(dir.0.join("test.toml")).unwrap();
    let init = "[cluster.config]\ninit = \"sh -c 'od -An -N8 -x /dev/urandom | tee id'\"\n";
    dir.write_file("test.toml", &scenario.replace("[cluster.config]\n", init));
    let (runs, _) = sweep(&dir, "--seeds 0..3 --jobs 1");
    let mut first_lines = Vec::new();
    for (seed, run) in runs.iter().enumerate() {
        let alone = dir.run_json(&format!("run test.toml --seed {seed} --format json --trace off"));
        assert_eq!((&alone[0]["digest"], &alone[0]["verdict"]), (&run["digest"], &"pass".into()));
        let logs = dir.run_wavetank(&format!("run test.toml --seed {seed} --logs")).raw_text;
        first_lines
            .extend(logs.lines().find_map(|line| Some(line.split_once(" | ")?.1.to_string())));
    }
    assert!(first_lines.len() == 3 && first_lines.iter().all(|line| *line == first_lines[0]));
    let digest = &runs[0]["digest"].as_str().unwrap()[..12];
    dir.run_wavetank("run test.toml --strace")
        .assert_exit_and_phrases(0, &["/dev/urandom", digest]);
}

#[test]
#[ignore = "slow tier"]
fn plan_records_the_final_power_loss_and_can_ask_for_a_sampled_one() {
    let dir = project("plans", "none");
    let writer = "sh -c 'while :; do head -c 9000 /dev/zero >> junk; sleep 0.2; done'";
    let scenario = fs::read_to_string(dir.0.join("test.toml")).unwrap();
    let sidecar = format!("[cluster.config]\nsidecars = \"{writer}\"\n");
    dir.write_file("test.toml", &scenario.replace("[cluster.config]\n", &sidecar));
    let kept_plan = |options: &str| {
        let line =
            format!("run test.toml {options} --keep-plan kept.toml --format json --trace off");
        let output = dir.run_wavetank(&line);
        output.assert_exit_and_phrases(0, &[]);
        let run: Value = serde_json::from_str(output.raw_text.lines().next().unwrap()).unwrap();
        (fs::read_to_string(dir.0.join("kept.toml")).unwrap(), run["digest"].clone())
    };
    let (plan, digest) = kept_plan("--seed 1");
    assert!(plan.contains("format = 3") && plan.contains("[[final_survivors]]"), "{plan}");
    dir.write_file("plan.toml", &plan);
    assert_eq!(kept_plan("--plan plan.toml").1, digest);

    let keeps_data = |survivors: &str| {
        let fault = "kind = 'power_loss'\nhosts = ['n1']\nat = '300ms'\nlasts = '10ms'";
        dir.write_file("plan.toml", &format!("[plan]\nseed = 0\n[[fired]]\n{fault}\n{survivors}"));
        (0..8).any(|seed| {
            let (plan, _) = kept_plan(&format!("--plan plan.toml --seed {seed}"));
            let fired = plan.split("[[final_survivors]]").next().unwrap();
            fired
                .split("junk\"")
                .skip(1)
                .any(|rest| !rest.lines().nth(2).unwrap().contains("\"0B\""))
        })
    };
    assert!(!keeps_data("") && keeps_data("survivors = 'sampled'"));
}

#[test]
fn client_that_fails_at_startup_is_reported_after_few_syscalls() {
    let dir = project("startup", "none");
    dir.write_file("client", "#!/bin/sh\necho 'no module named driver' >&2\nexit 1\n");
    let output = dir.run_wavetank("storm --client ./client --jobs 1 --format json -- ./store none");
    output.assert_exit_and_phrases(6, &["no module named driver"]);
    let runs: Vec<_> = output.raw_text.lines().filter(|line| line.starts_with('{')).collect();
    let run: Value = serde_json::from_str(runs[0]).unwrap();
    assert!(runs.len() == 1 && run["syscalls"].as_u64() < Some(1_000), "{}", output.raw_text);

    let scenario = fs::read_to_string(dir.0.join("test.toml")).unwrap();
    let client = "service_recovers = true\n[[workload]]\nkind = 'program'\nrun = './client'\nthink = '50ms'\n";
    dir.write_file("test.toml", &(scenario + client))
        .run_wavetank("run test.toml --set fault.0.when=1ms")
        .assert_exit_and_phrases(6, &["fails at startup", "no module named driver"]);
}

#[test]
fn a_short_search_finds_the_rare_operation_and_aims_a_run() {
    let dir = project("short", "unlink_before_rename");
    let (_, summary) = sweep(&dir, "--seeds 0..6 --search --jobs 1");
    assert!(summary["aimed"].as_u64() > Some(0), "{summary}");
    assert!(summary["sites"]["unlink log"].is_object(), "{summary}");
}

#[test]
fn new_clients_do_not_sync_what_large_values_left_unsynced() {
    let dir = project("masked_large", "large_value_without_fsync");
    let settings =
        "fault.0.chance=0% count=4 clients=1 value_size=128KiB check.service_recovers=true";
    dir.run_wavetank(&format!("sweep test.toml --seeds 0..6 --jobs 1 --set {settings}"))
        .assert_exit_and_phrases(1, &["acked_durable"]);
}
