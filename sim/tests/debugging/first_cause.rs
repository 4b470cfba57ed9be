//! A failure's report begins with what went wrong first, and has what is particular to its seed.

use std::fs;

use super::project::Project;

/// The client's write is lost, since nothing stores it. `worker` is the script of that service.
fn application(name: &str, worker: &str) -> Project {
    let project = Project::new(name);
    project.write("worker.sh", worker);
    project.write(
        "client.sh",
        r#"event() { echo "{\"type\": \"$1\", \"process\": 0, \"f\": \"$2\", \"value\": $3}"; }
        if [ $WAVETANK_PHASE = load ]; then sleep 1; event invoke add 1; event ok add 1
        else event invoke read null; event ok read []; fi"#,
    );
    let scenario =
        "title = 'test'\nprofile = 'ssd_lan'\nboot = '0s'\nduration = '3s'\nsettle = '3s'
        [cluster]\nnode = 'program'\nhosts = 2
        [cluster.group.db]\nhosts = ['n1']\nrun = 'sleep 999'
        [cluster.group.worker]\nhosts = ['n2']\nrun = 'sh {here}/worker.sh'\nrestart = 'always'
        [[workload]]\nkind = 'program'\nrun = 'sh {here}/client.sh'\ncount = 1
        [check]\nalways = ['acked_durable']\n";
    project.write("test.toml", scenario);
    project
}

#[test]
fn a_crash_loop_comes_before_the_lost_writes_in_every_format() {
    let project = application("first_loop", "echo missing_library >&2; exit 1");
    let phrases =
        ["first, at 0.0", "n2/worker is in a crash loop", "missing_library", "writes lost"];
    let report = project.run("run test.toml --report run.html");
    report.assert(1, &phrases).assert(1, &["rerun", "also fails without any fault"]);
    assert_eq!(report.stdout.matches("crash loop").count(), 1, "{}", report.stdout);
    assert!(!report.stdout.contains("--final-fault"), "{}", report.stdout);
    let json = project.run("run test.toml --format json").json();
    assert_eq!([&json["first_failure"]["host"], &json["class"]], ["n2", "safety"]);

    let sweep =
        project.run("sweep test.toml --seeds 0..1 --junit j.xml --markdown m.md --report s.html");
    sweep.assert(1, &[&["FAIL safety"], &phrases[..], &["1 of 1 failed"]].concat());
    for file in ["j.xml", "m.md", "s.html", "run.html"] {
        project.shell(&format!("cat {file}")).assert(0, &phrases);
    }
}

#[test]
fn a_loop_counts_even_if_the_run_ends_before_it_is_a_violation() {
    let worker = "mkdir lock 2>&- && echo bad config || echo stale lock; exit 1";
    let project = application("first_early", worker);
    let text = fs::read_to_string(project.directory.join("test.toml")).unwrap();
    let text = text.replace("acked_durable']", "acked_durable']\nnever_printed = 'broken'");
    project.write("client.sh", r#"echo '{"f": "write", "key": "a", "in": 1}'"#);
    project.write(
        "test.toml",
        &text.replace("'sleep 999'", "'sh -c \"sleep 1; echo broken; sleep 9\"'"),
    );
    let phrases =
        ["n2/worker is in a crash loop", "stale lock", "the first time", "bad config", "n1/db"];
    project.run("run test.toml").assert(1, &phrases);
}

#[test]
fn a_service_that_has_recovered_is_not_blamed() {
    let worker = "echo >> starts; sync; [ $(wc -l < starts) -gt 3 ] || exit 1; sleep 999";
    let report = application("first_recovered", worker).run("run test.toml");
    report.assert(1, &["writes lost"]);
    assert!(!report.stdout.contains("first, at"), "{}", report.stdout);
}

#[test]
fn a_storm_ends_with_its_first_seed_if_that_needs_no_fault() {
    let project = Project::new("first_storm");
    project.write("client.sh", r#"echo '{"f": "write", "key": "a", "in": 1}'; sleep 1"#);
    let storm = |options: &str| {
        let line = format!(
            "storm --client 'sh {{here}}/client.sh' {options} -- sh -c 'sleep 1.5; exit 1'"
        );
        project.shell(&format!("wavetank {}", line.replace("{here}", "'$PWD'")))
    };
    // The second time, it must not resume after that seed.
    for jobs in ["--jobs 1", "--jobs 3"] {
        let ended = storm(jobs);
        ended.assert(3, &["1 of 20", "without any fault, so no other has run", "1 of 1 failed"]);
        let results = fs::read_to_string(project.directory.join(ended.after("results  "))).unwrap();
        assert_eq!(results.lines().count(), 1);
    }
    storm("--seeds 0..3 --search").assert(3, &["3 of 3"]);
}

#[test]
fn the_timeline_has_the_elections_and_the_report_the_drawn_settings() {
    let project = Project::new("first_elections");
    // The elections are long past, and on hosts that the violation does not name.
    let server = "case $1 in
        1) sleep 0.1; echo became leader ;;
        2) for i in $(seq 60); do sleep 0.04; echo error $i $(echo $i | tr 0-9 a-j); done; exit 1 ;;
        esac; sleep 99";
    project.write("server.sh", server);
    project.write_scenario("sh {here}/server.sh {id} {mode}");
    let text = fs::read_to_string(project.directory.join("test.toml")).unwrap();
    let text = text.replace("count = 4", "count = 6");
    project.write(
        "test.toml",
        &(text + "final_fault_chance = '0%'\n[vars]\nmode = ['fast', 'fast']\n"),
    );
    project.run("run test.toml --set leader_when=became").assert(
        3,
        &["timeline", "n1 becomes the leader", "this seed has: mode=fast final_fault=none"],
    );
    project
        .run("run test.toml --set guess_leader=true")
        .assert(3, &["timeline", "n1 seems to be the leader"]);
}
