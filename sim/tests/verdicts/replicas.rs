//! The built-in clients look for damage before anything repairs it, and a storm fits its faults to the
//! service. `replicas/store.c` has the modes.

use std::path::PathBuf;
use std::sync::LazyLock;

use crate::c_compiler::{cc, compile_c};
use crate::program::{project_root, scratch_dir};
use crate::test_dir::{CommandOutput, TestDir};

static STORE: LazyLock<PathBuf> =
    LazyLock::new(|| compile_c("sim/tests/verdicts/replicas/store.c", &["-O1"]));

static RAFT: LazyLock<PathBuf> = LazyLock::new(|| {
    let directory = project_root().join("sim/benches/shipped_bugs/retold/src");
    let files = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let sources = Vec::from_iter(files.filter(|it| it.extension().unwrap() == "c"));
    let mut arguments = vec!["-O1", "-o", "raftkv"];
    arguments.extend(sources.iter().map(|it| it.to_str().unwrap()));
    let output = scratch_dir("replicas_raftkv");
    cc(&output, &arguments);
    output.join("raftkv")
});

/// It lasts until the heal, so n2 misses the last writes of the load.
const PARTITION: &str = "[[fault]]\nkind = 'network_partition'\non = 'n2'\nwhen = '500ms'\n";
const COMPARED: &str = "spread = true\ncompare = true";

fn project(name: &str, server: &PathBuf) -> TestDir {
    let dir = TestDir::new(&format!("replicas_{name}"));
    // A copy would be open for writing while another test forks, and could not be executed.
    std::fs::hard_link(server, dir.0.join("server")).unwrap();
    dir
}

impl TestDir {
    /// Sweeps seed 0, unless `options` has seeds. `run` would replay a failure with more time.
    fn sweep_store(
        &self,
        mode: &str,
        workload: &str,
        tables: &str,
        options: &str,
    ) -> CommandOutput {
        let text = format!(
            "title = 'test'\nprofile = 'ssd_lan'\nduration = '1s'\n[cluster]\nhosts = 3\n\
             program = './server {mode} n2 n3'\n[[workload]]\nkind = 'wire_put'\nclients = 3\n\
             count = 100000\nthink = '20ms'\n{workload}\n{tables}\n[check]\nalways = ['reads_valid']\n\
             service_recovers = true\n"
        );
        let seeds = if options.contains("--seeds") { "" } else { " --seeds 0..1" };
        self.write_file("test.toml", &text)
            .run_wavetank(format!("sweep test.toml --jobs 1{seeds} {options}").trim())
    }

    fn storm_store(&self, mode: &str, options: &str) -> CommandOutput {
        let storm = "storm --speaks redis --port 6379 --jobs 1 --duration 1s --save saved.toml";
        self.run_wavetank(&format!("{storm} {options} -- ./server {mode}"))
    }

    fn storm_raft(&self, options: &str, server_options: &str) -> CommandOutput {
        let storm = "storm --speaks redis --port 6379 --hosts 3 --spread-clients --save saved.toml";
        let server = format!("./server --id {{id}} --peers {{peers:7000}} {server_options}");
        self.run_wavetank(format!("{storm} --jobs 1 {options} -- {server}").trim())
    }

    fn saved_scenario(&self) -> String {
        std::fs::read_to_string(self.0.join("saved.toml")).unwrap()
    }
}

#[track_caller]
fn assert_quiet_pass(output: &CommandOutput) {
    output.assert_exit_and_phrases(0, &["PASS"]);
    assert!(!output.raw_text.contains("warning"), "{}", output.raw_text);
}

#[test]
fn a_replica_that_stays_behind_warns_and_one_that_new_writes_miss_fails() {
    let dir = project("behind", &STORE);
    dir.sweep_store("retries_on_write", COMPARED, PARTITION, "")
        .assert_exit_and_phrases(0, &["a replica stays behind", "n2 returns"]);
    dir.sweep_store("gives_up", COMPARED, PARTITION, "")
        .assert_exit_and_phrases(2, &["do not converge", "New writes did not reach n2"]);
    // Nothing says that a host which the clients do not use is a replica.
    dir.sweep_store("gives_up", "compare = true", PARTITION, "")
        .assert_exit_and_phrases(0, &["New writes did not reach n2", "no client contacted n2, n3"]);
}

#[test]
fn a_replica_that_takes_new_writes_must_also_get_those_that_it_has_missed() {
    let dir = project("missed", &STORE);
    dir.sweep_store("skips_missed", COMPARED, PARTITION, "")
        .assert_exit_and_phrases(2, &["do not converge", "New writes reach both"]);
    dir.sweep_store("repairs_slowly", COMPARED, PARTITION, "")
        .assert_exit_and_phrases(0, &["a replica stays behind"]);
}

#[test]
fn a_host_that_renames_without_end_fails_and_one_that_finishes_passes() {
    let dir = project("loop", &STORE);
    let crash = "[[fault]]\nkind = 'crash'\non = 'n2'\nwhen = '500ms'\nlasts = '10ms'\n";
    dir.sweep_store("loops", "finds_loops = true", crash, "")
        .assert_exit_and_phrases(2, &["n2 is in an endless loop"]);
    dir.sweep_store("has_large_snapshots", "finds_loops = true", crash, "")
        .assert_exit_and_phrases(0, &["PASS"]);
}

#[test]
#[ignore = "slow tier"]
fn a_storm_looks_for_loops_unless_a_host_renames_on_a_timer() {
    let dir = project("timer", &STORE);
    dir.storm_store("loops n2 n3", "--hosts 3 --seeds 0..10 --set deletes=0% value_size=0B")
        .assert_exit_and_phrases(2, &["n2 is in an endless loop"]);
    dir.storm_store("renames_on_timer n2 n3", "--hosts 3 --seeds 0..3")
        .assert_exit_and_phrases(0, &["left out: the search for endless loops"]);
}

#[test]
fn replicas_get_time_to_catch_up_and_unused_hosts_need_not_be_replicas() {
    let dir = project("late", &STORE);
    assert_quiet_pass(&dir.sweep_store("retries_late", COMPARED, PARTITION, ""));
    assert_quiet_pass(&dir.sweep_store("serves_only_as_primary", COMPARED, "", ""));
    assert_quiet_pass(&dir.sweep_store("never_copies", "compare = true", "", ""));
    dir.sweep_store("never_copies", COMPARED, "", "")
        .assert_exit_and_phrases(2, &["do not converge"]);
}

#[test]
fn a_replica_that_lags_has_lost_nothing() {
    let dir = project("lag", &STORE);
    assert_quiet_pass(&dir.sweep_store("lags", COMPARED, "", "--set check.consistency=durable"));
}

#[test]
fn a_waiting_client_does_not_keep_a_slow_replica_behind() {
    let dir = project("slow_replica", &STORE);
    let load = "spread = true\nends_after = 24";
    let options = "--set check.consistency=durable";
    dir.sweep_store("copies_slowly", load, "", options).assert_exit_and_phrases(0, &["PASS"]);
}

#[test]
fn new_clients_do_not_repair_what_the_final_command_looks_for() {
    let dir = project("final_command", &STORE);
    dir.write_file("compare", "#!/bin/sh\nexec ${0%/*}/server compare\n");
    let options = "--set check.final_command=./compare";
    let phrases = ["the hosts differ", "without the new clients"];
    dir.sweep_store("retries_on_write", "", PARTITION, options)
        .assert_exit_and_phrases(1, &phrases);
    assert_quiet_pass(&dir.sweep_store("retries", "", PARTITION, options));
    // Only the new clients write, so the command cannot find data without them.
    dir.write_file("compare", "#!/bin/sh\nexec ${0%/*}/server audit\n");
    dir.sweep_store("retries", "", "[[fault]]\nkind = 'crash'\non = 'n1'", options)
        .assert_exit_and_phrases(0, &["PASS"]);
}

#[test]
fn the_majority_must_serve_only_if_the_scenario_says_so() {
    let dir = project("majority", &STORE);
    assert_quiet_pass(&dir.sweep_store("waits_for_all", "", "", "--seeds 0..2"));
    dir.sweep_store("waits_for_all", "", "", "--seeds 0..2 --set majority_serves=true")
        .assert_exit_and_phrases(2, &["no service from the majority, with only n"]);
    dir.sweep_store("retries", "", "", "--set majority_serves=true hosts=2")
        .assert_exit_and_phrases(65, &["only with 3 hosts or more"]);
}

#[test]
fn damage_that_a_restart_would_repair_fails() {
    let dir = project("memory", &STORE);
    dir.storm_store("stops_reading", "--calm --seed 0 --set value_size=0B deletes=0%")
        .assert_exit_and_phrases(2, &["before any new write", "the reader has stopped"]);
    dir.storm_store("mislays_new_keys", "--calm --seed 0 --set in_flight=1")
        .assert_exit_and_phrases(1, &["linearizable", "-> null"]);
}

#[test]
#[ignore = "slow tier"]
fn shared_keys_and_counters_show_what_own_keys_cannot() {
    let dir = project("keys", &STORE);
    let seeds = "--calm --seeds 0..6";
    dir.storm_store("caches_own_writes", seeds).assert_exit_and_phrases(1, &["all1-"]);
    dir.storm_store("caches_own_writes", &format!("{seeds} --set shared=0%"))
        .assert_exit_and_phrases(0, &[]);
    dir.storm_store("counts_twice", seeds).assert_exit_and_phrases(1, &["-incr", "-> \"2\""]);
    dir.storm_store("counts", seeds).assert_exit_and_phrases(0, &[]);
    assert!(dir.saved_scenario().contains("create_with = \"incr\""));
    dir.storm_store("aborts_on_append", seeds)
        .assert_exit_and_phrases(3, &["--set create_with=set"]);
}

#[test]
#[ignore = "slow tier"]
fn a_server_may_stop_on_a_full_disk_but_not_ignore_it() {
    let dir = project("full_disk", &STORE);
    dir.storm_store("ignores_full_disk", "--seeds 0..20 --set leaves=0B")
        .assert_exit_and_phrases(1, &["disk_full"]);
    for mode in ["refuses_when_full", "exits_when_full", "panics_when_full"] {
        dir.storm_store(mode, "--seeds 0..10 --set leaves=0B --never-printed panicked")
            .assert_exit_and_phrases(0, &["disk_full"]);
    }
}

#[test]
fn a_storm_waits_for_a_slow_first_start_and_says_what_it_may_have_missed() {
    let dir = project("slow_start", &STORE);
    dir.storm_store("starts_slowly", "--budget 1ms")
        .assert_exit_and_phrases(0, &["perhaps a bug that fails 1 seed in"]);
    assert!(dir.saved_scenario().contains("boot = \"16s\""), "{}", dir.saved_scenario());
}

#[test]
#[ignore = "slow tier"]
fn a_storm_follows_the_failover_time_and_passes_a_correct_cluster() {
    let dir = project("pace", &RAFT);
    for (server_options, failover) in [
        ("", "250ms"),
        ("--election-ms 1000", "1s"),
        ("--election-ms 1000 --followers redirect", "1s"),
    ] {
        dir.storm_raft("--seeds 0..3 --set majority_serves=true", server_options)
            .assert_exit_and_phrases(0, &["PASS"]);
        let scenario = dir.saved_scenario();
        assert!(scenario.contains(&format!("a failover of about {failover}, which")));
        assert!(!scenario.contains("Left out"), "{scenario}");
    }
}

#[test]
#[ignore = "slow tier"]
fn a_storm_finds_a_stale_read_at_a_deposed_leader() {
    let dir = project("stale_read", &RAFT);
    dir.storm_raft("--seeds 0..10", "--bug read_without_quorum")
        .assert_exit_and_phrases(1, &["linearizable"]);
}

#[test]
fn the_guess_names_the_host_that_says_it_leads() {
    let dir = project("guess", &RAFT);
    let text = "title = 'test'\nprofile = 'ssd_lan'\nduration = '4s'\nguess_leader = true\n\
        [cluster]\nhosts = 3\nprogram = './server --id {id} --peers {peers:7000}'\n\
        [[workload]]\nkind = 'wire_put'\nspread = true\nthink = '100ms'\nwithin = '200ms'\n\
        [[fault]]\nkind = 'pause'\non = 'leader'\nwhen = '1s'\nlasts = '1s'\n\
        [[fault]]\nkind = 'crash'\non = 'leader'\nwhen = '3s'\n";
    dir.write_file("test.toml", text);
    for seed in 0..2 {
        let output = dir.run_wavetank(&format!("run test.toml --seed {seed} --trace full"));
        let lines = output.raw_text.lines().skip_while(|line| !line.contains("prints: became"));
        let host_in = |line: &str| {
            line.split(' ').find(|it| it.len() == 2 && it.starts_with('n')).map(String::from)
        };
        let mut leader = None;
        let mut aimed_count = 0;
        for line in lines {
            if line.contains("prints: became leader") {
                leader = host_in(line);
            } else if line.contains("fault    pause n") || line.contains("fault    crash n") {
                assert_eq!(host_in(line), leader, "{line}");
                aimed_count += 1;
            }
        }
        assert_eq!(aimed_count, 2, "{}", output.raw_text);
    }
    dir.write_file(
        "test.toml",
        &text.replace("when = '3s'", "when = { event = 'leader_guessed' }"),
    )
    .run_wavetank("run test.toml --set guess_leader=false")
    .assert_exit_and_phrases(65, &["needs `guess_leader = true`"]);
}
