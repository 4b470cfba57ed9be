//! Tests `shrink` on scenarios with external programs: the order of its steps, that it finishes,
//! and that it describes the clients in the user's terms.

use std::fs;

use crate::program::{run_json, run_scenario, run_wavetank, scratch_dir};
use crate::programs::syscalls::require_tool;

/// Each run writes its number. The third then reads a stale value.
const STALE_CLIENT: &str = r#"[ "$WAVETANK_PHASE" = load ] || exit 0
echo "{\"f\": \"write\", \"key\": \"k\", \"in\": $WAVETANK_RUN}"
sleep 0.01
[ "$WAVETANK_RUN" != 2 ] || echo '{"f": "read", "key": "k", "out": 0}'
"#;

/// The failure needs three runs of the command, and none of the faults.
const STALE_SCENARIO: &str = r#"title = "A stale read"
profile = "ssd_lan"
duration = "2s"
[cluster]
hosts = 1
program = "sleep 1000"
[[workload]]
kind = "program"
run = "sh {here}/client.sh"
count = 20
[[fault]]
kind = "crash"
when = "10ms..400ms"
lasts = "20ms"
times = "3"
[check]
always = ["linearizable", "command_succeeds"]
"#;

/// Shrinks seed 1 with a limit that a finished search stays below, and returns the output.
fn shrink_text(scenario: &str) -> String {
    let limits = ["--jobs", "1", "--runs", "80", "--budget", "1h"];
    let output = run_wavetank(&[&["shrink", scenario, "--seed", "1"], &limits[..]].concat());
    assert!(output.status.success(), "{output:?}");
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(!text.contains("reached its limit"), "{text}");
    text
}

fn write_stale_scenario(test: &str) -> String {
    let dir = scratch_dir(test);
    fs::write(dir.join("client.sh"), STALE_CLIENT).unwrap();
    let path = dir.join(format!("{test}.toml"));
    fs::write(&path, STALE_SCENARIO).unwrap();
    path.display().to_string()
}

#[test]
fn faults_and_duration_are_reduced_first_and_the_plan_replays() {
    let scenario = write_stale_scenario("shrink-order");
    let result = run_json(&format!("shrink {scenario} --seed 1 --jobs 1 --runs 80 --budget 1h"));
    let result = &result[0];
    assert_eq!(result["original"]["faults"], 3, "{result}");
    let steps = &result["steps"];
    assert_eq!(steps[0]["step"], "fewer faults", "{result}");
    assert_eq!((&steps[0]["faults"], &steps[0]["runs"]), (&0.into(), &2.into()), "{result}");
    assert_eq!(steps[1]["step"], "shorter load", "{result}");
    assert_eq!(result["cut_short"], false, "{result}");

    let replay = run_scenario(&format!("{scenario} --plan {}", result["plan"].as_str().unwrap()));
    assert_eq!(replay["digest"], result["smallest"]["digest"]);
    assert_eq!(replay["violations"][0]["check"], "linearizable");
}

#[test]
#[ignore = "slow tier"]
fn program_client_is_described_by_the_runs_of_its_command() {
    let text = shrink_text(&write_stale_scenario("shrink-runs"));
    let client = "    client c1: 3 runs, with 3 writes and 1 read of \"k\"; \
                  1 run to read back\n";
    assert!(text.contains(client), "{text}");
}

/// `wire_put` follows some writes with a read, which a plan cannot skip on its own.
#[test]
#[ignore = "slow tier: needs redis"]
fn search_ends_although_reads_cannot_be_skipped() {
    require_tool(&["redis-server", "--version"]);
    let path = scratch_dir("shrink-reads").join("shrink-reads.toml");
    let scenario = "title = \"redis forgets\"\nprofile = \"ssd_lan\"\nduration = \"200ms\"\n\
                    [cluster]\nhosts = 1\nprogram = \"redis-server --protected-mode no\"\n\
                    [[workload]]\nkind = \"wire_put\"\nclients = 1\nkeys = 1\nreads = \"100%\"\n\
                    [check]\nalways = [\"acked_durable\"]\n";
    fs::write(&path, scenario).unwrap();
    let text = shrink_text(&path.display().to_string());
    assert!(text.contains("    client c1: 1 write and 1 read of \"c1-0\"\n"), "{text}");
}

/// The server exits with 3 in its third boot, and with 4 if an earlier boot lasts a second. Without
/// either crash the run still fails, but with the other status.
#[test]
fn server_keeps_its_exit_status() {
    let dir = scratch_dir("shrink-status");
    let server = "printf x >> boots; [ $(cat boots) = xxx ] && exit 3; sleep 1; exit 4\n";
    fs::write(dir.join("server.sh"), server).unwrap();
    let crash =
        |at| format!("[[fault]]\nkind = 'crash'\non = 'n1'\nwhen = '{at}'\nlasts = '20ms'\n");
    let scenario = format!(
        "title = 'Two exits'\nprofile = 'ssd_lan'\nboot = '100ms'\nduration = '3s'\n\
         [cluster]\nhosts = 1\nprogram = 'sh {{here}}/server.sh'\n\
         [[workload]]\nkind = 'program'\nrun = 'sleep 3'\n{}{}",
        crash("100ms"),
        crash("950ms")
    );
    let path = dir.join("shrink-status.toml");
    fs::write(&path, scenario).unwrap();
    let path = path.display();
    let result = run_json(&format!("shrink {path} --seed 1 --jobs 1 --runs 12 --budget 1h"));
    let replay = run_scenario(&format!("{path} --plan {}", result[0]["plan"].as_str().unwrap()));
    let text = replay["violations"][0]["text"].as_str().unwrap();
    assert!(text.contains("exited with 3"), "{text}");
}
