//! Tests how a scenario describes a cluster of programs: groups, variables, templates, readiness,
//! setup, sidecars, log patterns and suites.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::program::{parse_json_lines, scratch_dir, wavetank_command};

const IDLE_CLIENT: &str = "[[workload]]\nkind = 'program'\nrun = 'sleep 5'\ncount = 1\n";

/// Writes a scenario with the given keys and tables, and returns its directory.
pub fn write_cluster(name: &str, body: &str) -> PathBuf {
    let directory = scratch_dir(name);
    let workload = if body.contains("kind = 'program'") { "" } else { IDLE_CLIENT };
    let text = format!("title = 'test'\nprofile = 'ssd_lan'\n{body}\n{workload}");
    fs::write(directory.join("s.toml"), text).unwrap();
    directory
}

/// Returns the exit code, and stdout followed by stderr.
pub fn wavetank_in(directory: &Path, line: &str) -> (i32, String) {
    let arguments: Vec<&str> = line.split_whitespace().collect();
    let output = wavetank_command(directory, &arguments).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code().unwrap(), text)
}

/// Checks the exit code, and that the output has each text, however it is wrapped.
#[track_caller]
pub fn assert_output(directory: &Path, line: &str, code: i32, texts: &[&str]) -> String {
    let (actual, output) = wavetank_in(directory, line);
    let flat = output.split_whitespace().collect::<Vec<_>>().join(" ");
    for text in texts {
        assert!(flat.contains(text), "no `{text}` in\n{output}");
    }
    assert_eq!(actual, code, "{output}");
    output
}

fn run_as_json(directory: &Path, options: &str) -> Value {
    let (_, output) = wavetank_in(directory, &format!("run s.toml --format json {options}"));
    parse_json_lines(output.lines().next().unwrap().as_bytes()).remove(0)
}

/// The times in seconds of the lines of a full trace that contain `text`.
pub fn times_of(trace: &str, text: &str) -> Vec<f64> {
    let lines =
        trace.lines().skip_while(|line| !line.contains("timeline") && !line.contains("trace"));
    let time = |line: &str| line.split_whitespace().find(|word| *word != "!")?.parse().ok();
    lines.filter(|line| line.contains(text)).filter_map(time).collect()
}

const TRACE: &str = "run s.toml --seed 1 --trace full";

#[test]
fn groups_have_separate_commands_environments_and_templates() {
    let directory = write_cluster(
        "cluster_groups",
        r#"vars = { port = 7000 }
        fault = [{ kind = 'pause', on = '{proxy}', lasts = '1ms' }]
        [cluster]
        node = 'program'
        hosts = 3
        [cluster.config]
        run = "sh -c 'echo server $PEERS $(cat conf) $(cat plain); sleep 99'"
        env = 'PEERS={peers:{port}}'
        templates = 'template:/data/conf'
        files = 'template:/data/plain'
        [cluster.group.proxy]
        hosts = ['n3']
        run = "sh -c 'echo proxy {hosts} $PEERS; sleep 99'"
        env = 'PEERS=none'"#,
    );
    fs::write(directory.join("template"), "{id}:{port}:{proxy}{=id}").unwrap();
    let expected = [
        "n1 prints: server n2:7000 1:7000:n3{id} {id}:{port}:{proxy}",
        "n2 prints: server n1:7000 2:7000:n3",
        "n3 prints: proxy n3 none",
        "pause n3",
    ];
    assert_output(&directory, TRACE, 0, &expected);
    assert_output(&directory, &format!("{TRACE} --set port=8"), 0, &["server n2:8 1:8:n3"]);
}

#[test]
fn each_seed_picks_a_value_that_servers_and_clients_share() {
    let directory = write_cluster(
        "cluster_variables",
        r#"vars = { size = ['small', 'large'] }
        cluster = { program = "sh -c 'echo server {size}; sleep 99'", hosts = 1 }
        [[workload]]
        kind = 'program'
        run = 'echo client {size}'"#,
    );
    let size_of_seed = |seed| {
        let (_, output) =
            wavetank_in(&directory, &format!("run s.toml --seed {seed} --trace full"));
        let size = if output.contains("size=small") { "small" } else { "large" };
        assert!(output.contains(&format!("prints: server {size}")), "{output}");
        assert!(output.contains(&format!("prints: client {size}")), "{output}");
        size
    };
    let sizes: Vec<&str> = (0..8).map(size_of_seed).collect();
    assert!(sizes.contains(&"small") && sizes.contains(&"large"), "{sizes:?}");
    assert_output(&directory, &format!("{TRACE} --set size=tiny"), 0, &["prints: server tiny"]);
}

#[test]
fn mistakes_in_the_description_are_named() {
    for (table, expected) in [
        ("[cluster.group.a]\nhosts = 'n3'", "unknown host `n3`; the hosts are n1 to n2"),
        ("[cluster.group.a]\nrun = 'true'", "a group needs its hosts"),
        ("[cluster.group]\na.hosts = 'n1'\nb.hosts = 'n1'", "n1 is already in the group `a`"),
        ("[cluster.group.a]\nhosts = 'n1'\nrnu = 'true'", "did you mean `run`?"),
        ("[cluster.group.a]\nhosts = 'n1'\nrun = 'absent'", "there is no program `absent`"),
        ("[[cluster.group]]\nhosts = 'n1'", "write [cluster.group.NAME]"),
        ("[vars]\nhost = 1", "`{host}` is built in"),
        ("[vars]\nunused = 1", "nothing uses `{unused}`"),
        ("[cluster.config]\nsidecars = 'true && false'", "no shell"),
        ("[vars]\na = []", "expected a value"),
        ("[cluster.config]\nready = '6379'", "write `port:NUMBER`"),
        ("[cluster.config]\nleader_when = '('", "`(` is not a regular expression"),
        ("[cluster.config]\nsidecars = 'absent'", "there is no program `absent`"),
        ("[cluster.config]\npath = '/usr'\ninstall = 'get it'", "to install it, run `get it`"),
        ("[[fault]]\nkind = 'crash'\nwhen = { printed = '[' }", "is not a regular expression"),
    ] {
        let body = format!("[cluster]\nprogram = 'sleep 99'\nhosts = 2\n{table}");
        assert_output(&write_cluster("cluster_mistakes", &body), "show s.toml", 65, &[expected]);
    }
}

/// A server that is ready after as many seconds as its number, in all four senses.
const SLOW_STARTER: &str = r#"
import os, socket, sys, time
time.sleep(int(sys.argv[1]))
listener = socket.create_server(("", 7000))
open("/run/started", "w")
print("serving", flush=True)
if sys.argv[1] == "2":
    with open(os.environ["ANTITHESIS_OUTPUT_DIR"] + "/sdk.jsonl", "a") as file:
        file.write('{"antithesis_setup": {"status": "complete"}}\n')
time.sleep(99)
"#;

fn slow_cluster(name: &str) -> PathBuf {
    let body = "cluster = { program = '/usr/bin/python3 -S server.py {id}', hosts = 2 }\n\
                check.always = ['command_succeeds']";
    let directory = write_cluster(name, body);
    fs::write(directory.join("server.py"), SLOW_STARTER).unwrap();
    directory
}

#[test]
fn the_load_and_the_read_back_wait_until_every_host_is_ready() {
    let directory = slow_cluster("cluster_ready");
    for ready in ["port:7000", "log:^serving$", "command:cat /run/started", "setup_complete"] {
        let arguments = ["run", "s.toml", "--trace", "full", "--set", &format!("ready={ready}")];
        let output = wavetank_command(&directory, &arguments).output().unwrap();
        let trace = String::from_utf8(output.stdout).unwrap();
        assert!(output.status.success(), "{ready}: {trace}");
        let serving = times_of(&trace, "n2 prints: serving");
        let load = times_of(&trace, "starts its workload")[0];
        assert!((serving[0] - 0.01..serving[0] + 0.3).contains(&load), "{ready}: {trace}");
        if ready != "setup_complete" {
            assert!(times_of(&trace, "starts to read back")[0] >= serving[1], "{ready}: {trace}");
        }
    }
}

#[test]
fn a_host_that_is_never_ready_makes_the_run_vacuous() {
    let expected = [
        "n1 was not ready within 5s (`ready_within`): `port:7001` did not hold",
        "n1 listens on 0.0.0.0:7000",
        "n1 | serving",
    ];
    let line = "run s.toml --set ready=port:7001 ready_within=5s min_acks=0";
    assert_output(&slow_cluster("cluster_never_ready"), line, 6, &expected);
}

#[test]
fn a_host_that_is_not_ready_after_a_restart_fails_the_run() {
    let body = r#"check.always = ['command_succeeds']
        [cluster]
        program = "sh -c 'test -e seen || echo up; touch seen; sync; sleep 99'"
        hosts = 1
        config.ready = 'log:up'"#;
    assert_output(
        &write_cluster("cluster_hangs", body),
        "run s.toml",
        2,
        &["n1 was not ready again"],
    );
}

#[test]
fn the_setup_command_is_repeated_until_it_succeeds_once_before_the_load() {
    let body = format!(
        "cluster = {{ program = 'sleep 99', hosts = 1 }}\ncheck.always = ['command_succeeds']\n{IDLE_CLIENT}\
         [[workload]]\nkind = 'setup'\nrun = \"sh -c 'echo attempt; test -e tried || ! touch tried'\"\n\
         [[workload]]\nkind = 'program'\nrun = 'true'\nbefore = 'on'"
    );
    let directory = write_cluster("cluster_setup", &body);
    let trace = assert_output(&directory, TRACE, 0, &[]);
    let attempts = times_of(&trace, "prints: attempt");
    assert_eq!(attempts.len(), 2, "{trace}");
    assert!(attempts[1] <= times_of(&trace, "starts its workload")[0], "{trace}");
    let expected = ["c2 repeated the setup command for 30s; it exited with 1"];
    assert_output(&directory, "run s.toml --set workload.1.run=false", 6, &expected);
}

#[test]
fn init_runs_until_it_completes_once_and_its_files_are_durable() {
    let directory = write_cluster(
        "cluster_init",
        r#"boot = '0s'
        fault = [
            { kind = 'crash', when = '500ms', lasts = '10ms' },
            { kind = 'power_loss', when = '2s', lasts = '10ms' },
        ]
        [cluster]
        program = "sh -c 'echo found $(cat made); sleep 99'"
        hosts = 1
        config.crash_model = 'posix'
        config.pre_start = 'echo before the start'
        config.init = "sh -c 'echo init; echo once >> made; sleep 1'""#,
    );
    let trace = assert_output(&directory, TRACE, 0, &[]);
    assert_eq!(times_of(&trace, "prints: init").len(), 2, "{trace}");
    assert_eq!(times_of(&trace, "prints: before the start").len(), 2, "{trace}");
    assert_eq!(times_of(&trace, "prints: found once  ").len(), 2, "{trace}");
    let (code, output) = wavetank_in(&directory, "run s.toml --set init=false boot=1s");
    assert!(code == 6 && output.contains("`init` exited with 1"), "{output}");
}

#[test]
fn sidecars_share_the_host_and_their_failure_fails_the_run() {
    let directory = write_cluster(
        "cluster_sidecars",
        r#"vars = { code = 0 }
        fault = [{ kind = 'stop', when = '500ms', lasts = '10ms' }]
        [cluster]
        program = "sh -c 'echo shared > /run/note; exec sleep 99'"
        hosts = 1
        config.sidecars = """
            sleep 99
            sh -c 'sleep 2; echo sidecar of {host} reads $(cat /run/note); exit {code}'"""
        [[workload]]
        kind = 'program'
        run = 'sleep 0.1'
        count = 50"#,
    );
    assert_output(&directory, TRACE, 0, &["prints: sidecar of n1 reads shared", "n1 boot 2"]);
    assert_output(&directory, "run s.toml --set code=3", 3, &["the sidecar `sh` exited with 3"]);
}

#[test]
fn the_crash_of_a_worker_fails_if_asked() {
    let directory = write_cluster(
        "cluster_worker_crash",
        r#"vars = { signal = 'SEGV', fsync_errors = '0%', gap = 0 }
        check.always = ['no_process_crash']
        cluster.hosts = 1
        cluster.program = """sh -c 'sleep 99 & sleep 2; echo > f; sync f; sleep {gap}; \
            kill -{signal} $!; exec sleep 99'"""
        fault = [{ kind = 'sync_error', when = '0s', share = '100%', chance = '{fsync_errors}' }]"#,
    );
    for (settings, code, signal) in [
        ("gap=0", 1, "SIGSEGV"),
        ("fsync_errors=100%", 1, "SIGSEGV"),
        ("signal=ABRT", 1, "SIGABRT"),
        ("signal=ABRT fsync_errors=100%", 0, "SIGABRT"),
        ("signal=ABRT fsync_errors=100% gap=1.1", 1, "SIGABRT"),
    ] {
        let death = format!("sleep was killed by {signal}");
        assert_output(&directory, &format!("run s.toml --set {settings}"), code, &[&death]);
    }
}

#[test]
fn a_panic_that_the_server_survives_is_pointed_out() {
    let body = r#"cluster.hosts = 1
        cluster.program = ['sh', '-c', "echo \"thread 'flush' panicked at a.rs:1:1:\"; exec sleep 99"]"#;
    assert_output(
        &write_cluster("cluster_panic", body),
        "run s.toml",
        0,
        &["kept running after this"],
    );
}

/// n1 leads from 1.5 s after its first start. n2 campaigns at 3 s and leads from 3.5 s.
const ELECTION: &str = r#"
    [cluster]
    node = 'program'
    hosts = 3
    [cluster.config]
    run = '''sh -c '
        case {host}$(cat seen 2> /dev/null) in
            n1) echo again > seen; sleep 1.5; echo won term 4 ;;
            n2) sleep 3; echo campaigns for 5; sleep 0.5; echo won term 5 ;;
        esac; sleep 99' '''
    leader_when = '^won term (?<term>\d+)'
    candidate_when = 'campaigns for (?<term>\d+)'
    [check]
    eventually = ['leader_within(1s)']
    sometimes = ['leader_changed']
    [[fault]]
    kind = 'crash'
    on = 'leader'
    when = { printed = 'won term [0-4]$', after = '500ms' }
    lasts = '100ms'
"#;

#[test]
fn log_patterns_trigger_faults_and_assign_roles() {
    let directory = write_cluster("cluster_roles", ELECTION);
    let expected = [
        "crash n1 printed /won term [0-4]$/ #1 + 500.000 ms (on n1)",
        "n1 becomes the leader in term 4 L . .",
        "n2 becomes a candidate in term 5 . C .",
        "leader_changed 1",
    ];
    assert_output(&directory, "run s.toml", 0, &expected);
    let metrics = &run_as_json(&directory, "")["measures"];
    assert_eq!((&metrics["leader_changes"], &metrics["elections"]), (&1.0.into(), &2.0.into()));
    let leaderless_ms = metrics["no_leader_total"].as_f64().unwrap();
    assert!((1450.0..1550.0).contains(&leaderless_ms), "{leaderless_ms}");
    assert_output(&directory, "run s.toml --set leader_when=term.4", 2, &["no leader"]);
    assert_output(&directory, "run s.toml --set leader_when=Won", 2, &["check that `leader_when`"]);
}

#[test]
fn a_sweep_warns_of_a_pattern_that_never_fired_a_fault() {
    let typo = "[[extra_fault]]\nkind = 'crash'\nwhen = { printed = 'one term' }\nlasts = '1ms'";
    let directory = write_cluster("cluster_unmatched", &format!("{ELECTION}{typo}"));
    let expected = [
        "printed /won term [0-4]$/ 2 times, in 2 seeds",
        "no fault ever fired on `printed = 'one term'`",
    ];
    // With `ci.seeds` seeds, an unreached `sometimes` check would fail the sweep.
    let line = "sweep s.toml --seeds 0..2 --set ci.seeds=2 --out out";
    let output = assert_output(&directory, line, 0, &expected);
    assert_eq!(output.matches("no fault ever fired").count(), 1, "{output}");
}

#[test]
fn search_paths_are_visible() {
    let root = std::env::temp_dir().join(format!("wavetank-jars-{}", std::process::id()));
    for name in ["file", "directory", "wildcard", "variable", "state"] {
        fs::create_dir_all(root.join(name)).unwrap();
        fs::write(root.join(name).join("a.jar"), format!("found the {name}\n")).unwrap();
    }
    let body = r#"cluster.hosts = 1
        cluster.node = "program"
        cluster.config.env = "CLASSPATH=ROOT/variable"
        cluster.config.run = """sh -c 'cat $(dirname $0)/*/a.jar; sleep 99' ROOT/state \
            ROOT/state/* -cp ROOT/file/a.jar:ROOT/directory:ROOT/wildcard/*:.""""#;
    let body = body.replace("ROOT", root.to_str().unwrap());
    let (_, output) = wavetank_in(&write_cluster("cluster_class_path", &body), TRACE);
    fs::remove_dir_all(&root).unwrap();
    for name in ["file", "directory", "wildcard", "variable"] {
        assert!(output.contains(&format!("n1 prints: found the {name}")), "{output}");
    }
    assert!(!output.contains("found the state"), "{output}");
}

#[test]
fn without_follower_when_a_new_leader_deposes_the_old_one() {
    let body = ELECTION.replace("[0-4]$", "5").replace("    lasts = '100ms'\n", "");
    let directory = write_cluster("cluster_deposed", &body);
    assert_output(
        &directory,
        "run s.toml",
        2,
        &["n2 becomes the leader in term 5 . L .", "no leader"],
    );
}

#[test]
fn two_leaders_in_one_term_violate_election_safety() {
    let body = ELECTION
        .replace("won term 5", "won term 4")
        .replace("[check]", "[check]\nalways = ['election_safety']");
    assert_output(
        &write_cluster("cluster_two_leaders", &body),
        "run s.toml",
        1,
        &["election_safety"],
    );
}

#[test]
fn a_partitioned_leader_counts_only_if_it_needs_no_majority() {
    let partition = "kind = 'network_partition'\n    lasts = '1s'";
    let body = ELECTION.replace("    lasts = '100ms'\n", "").replace("kind = 'crash'", partition);
    let directory = write_cluster("cluster_majority", &body);
    let leaderless_ms = |needs_majority| {
        let options = format!("--set leader_needs_majority={needs_majority} candidate_when=never");
        run_as_json(&directory, &options)["measures"]["no_leader_total"].as_f64().unwrap()
    };
    assert!((999.0..1001.0).contains(&leaderless_ms("on")));
    assert_eq!(leaderless_ms("off"), 0.0);
}

#[test]
fn an_outage_that_the_healed_leader_ends_is_cut_off() {
    let body = r#"
        fault = [{ kind = 'crash', on = 'n1', when = '500ms' }]
        [cluster]
        node = 'program'
        hosts = 3
        [cluster.config]
        run = "sh -c 'sleep 0.1; echo {host} starts; sleep 99'"
        leader_when = 'n1 starts'
        leader_needs_majority = 'off'
        [check]
        eventually = ['leader_within(1s)']"#;
    let metrics = &run_as_json(&write_cluster("cluster_resumes", body), "")["measures"];
    assert_eq!(metrics["no_leader_cut_off"], 1.0, "{metrics}");
}

#[test]
fn an_outage_is_cut_off_if_the_heal_restores_the_majority() {
    // n3 takes over at 8 s, which is after the heal. n4 and n5 do not vote.
    let is_cut_off = |crashed: &str| {
        let body = format!(
            r#"
            fault = [{{ kind = 'crash', on = '{crashed}', when = '500ms' }}]
            [cluster]
            node = 'program'
            hosts = 5
            [cluster.config]
            run = "sh -c '[ -e a ] || echo {{host}} early; touch a; sync; sleep 8; echo {{host}} late; sleep 99'"
            [cluster.group.voters]
            hosts = ['n1', 'n2', 'n3']
            leader_when = 'n1 early|n3 late'
            [check]
            eventually = ['leader_within(5s)']"#
        );
        let run = run_as_json(&write_cluster("cluster_regains_majority", &body), "");
        assert_eq!(run["verdict"], "pass", "{run}");
        run["measures"]["no_leader_cut_off"] == 1.0
    };
    assert!(is_cut_off("n1,n2"));
    assert!(!is_cut_off("n1,n4,n5"));
}

#[test]
fn a_partition_leaves_clients_connected_to_both_sides() {
    let directory = write_cluster(
        "cluster_partition",
        r#"fault = [{ kind = 'network_partition', on = 'n1' }]
        [cluster]
        program = '/usr/bin/python3 -S server.py {id}'
        hosts = 2
        config.ready = 'port:7000'
        config.sidecars = "bash -c 'sleep 3; timeout 1 bash -c \": < /dev/tcp/{peers}/7000\" || echo cut off'"
        [[workload]]
        kind = 'program'
        run = "bash -c ': < /dev/tcp/n1/7000 && : < /dev/tcp/n2/7000 && echo reaches both && sleep 3'"
        count = 1"#,
    );
    fs::write(directory.join("server.py"), SLOW_STARTER).unwrap();
    assert_output(&directory, TRACE, 0, &["c1 prints: reaches both", "n1 prints: cut off"]);
}

#[test]
fn a_suite_runs_outside_the_repository_and_can_be_varied() {
    let directory = std::env::temp_dir().join(format!("wavetank-suite-{}", std::process::id()));
    fs::create_dir_all(&directory).unwrap();
    let variant = "title = 'mine'\nlike = 'sqlite'\nwithout = ['fault']\nvars.load = '300ms'\n\
                   fault = [{ kind = 'pause', lasts = '1ms' }]";
    fs::write(directory.join("sqlite.toml"), variant).unwrap();
    fs::write(
        directory.join("typo.toml"),
        variant.replace("['fault']", "['faults']").replace("sqlite", "redis"),
    )
    .unwrap();
    let run = |arguments: &[&str]| {
        let mut command = wavetank_command(&directory, arguments);
        let output = command.env("XDG_CACHE_HOME", directory.join("my cache")).output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let report = run(&["run", "sqlite.toml", "--set", "crash_model=ext4"]);
    let missing = run(&["run", "etcd", "--set", "path=/usr"]);
    let typo = run(&["run", "typo.toml"]);
    let list = run(&["list"]);
    fs::remove_dir_all(&directory).unwrap();
    assert!(report.contains("PASS") && report.contains("1 fault, 1 fired"), "{report}");
    assert!(!report.contains("has: crash_model"), "{report}");
    assert!(missing.contains("run `sudo apt install etcd-server`"), "{missing}");
    assert!(typo.contains("the base scenario has no key or table `faults`"), "{typo}");
    assert!(list.contains("zookeeper") && !list.contains("faults_of"), "{list}");
}
