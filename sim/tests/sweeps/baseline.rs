//! `--baseline` fails a sweep whose metrics are clearly worse, and no other.

use crate::program::project_root;
use crate::test_dir::TestDir;

const SCENARIO: &str = "title = 'test'\nprofile = 'ssd_lan'\nboot = '500ms'\nduration = '1s'\nsettle = '1s'\n\
    cluster = { node = 'store', hosts = 1 }\nworkload = [{ kind = 'kv_write', clients = 1, count = 30, value = '10B' }]\n\
    check.always = ['election_safety']\n";
const SWEEP: &str = "sweep test.toml --jobs 1 --seeds 0..25 --baseline main.jsonl";

fn project(name: &str) -> TestDir {
    let dir = TestDir::new(&format!("baseline_{name}"));
    dir.write_file("test.toml", SCENARIO);
    dir
}

#[test]
fn slower_disk_is_named_with_its_ratio_and_a_seed() {
    let dir = project("slower");
    dir.run_wavetank(&format!("{SWEEP} --remember")).assert_exit_and_phrases(0, &[]);
    let slower =
        dir.run_wavetank(&format!("{SWEEP} --set profile.disk_sync=2ms..3ms --junit j.xml"));
    slower.assert_exit_and_phrases(
        2,
        &[
            "WORSE write_p50 is",
            "95%:",
            "fsync of wal/*",
            "--why",
            "only where a profile charges it",
        ],
    );
    assert!(std::fs::read_to_string(dir.0.join("j.xml")).unwrap().contains("write_p50 is"));
    for same_or_better in ["--interleaving 1", "--set profile.disk_sync=90us..110us"] {
        dir.run_wavetank(&format!("{SWEEP} {same_or_better}"))
            .assert_exit_and_phrases(0, &["baseline: 0 of"]);
    }
}

#[test]
fn sweep_that_cannot_be_compared_does_not_pass() {
    let dir = project("missing");
    dir.run_wavetank(SWEEP).assert_exit_and_phrases(64, &["does not exist", "--remember"]);
    let few = SWEEP.replace("0..25", "0..3");
    dir.run_wavetank(&format!("{SWEEP} --remember")).assert_exit_and_phrases(0, &[]);
    dir.run_wavetank(&format!("{few} --remember")).assert_exit_and_phrases(6, &["not remembered"]);
    dir.run_wavetank(&few).assert_exit_and_phrases(6, &["not compared", "needs 25 seeds"]);
    dir.run_wavetank(&format!("{few} --set clients=2"))
        .assert_exit_and_phrases(6, &["another duration, workload or faults"]);
    dir.write_file("other.toml", SCENARIO);
    dir.run_wavetank(&few.replace("test.toml", "other.toml"))
        .assert_exit_and_phrases(6, &["no baseline of `other`"]);
    dir.write_file("main.jsonl", "notes\n");
    dir.run_wavetank(&format!("{few} --remember")).assert_exit_and_phrases(65, &["main.jsonl:1"]);
    assert_eq!(std::fs::read_to_string(dir.0.join("main.jsonl")).unwrap(), "notes\n");
}

/// Reads the sample file of format `baseline 1`.
#[test]
fn baseline_from_an_earlier_version_is_compared() {
    let dir = project("sample");
    std::fs::copy(
        project_root().join("sim/tests/released/baseline_1.jsonl"),
        dir.0.join("main.jsonl"),
    )
    .unwrap();
    let lines = dir.run_json(&format!("{SWEEP} --set profile.disk_sync=19ms..21ms --format json"));
    let regressions =
        lines.last().unwrap()["summary"]["baseline"]["regressions"].as_array().unwrap();
    let p50 = regressions.iter().find(|it| it["metric"] == "write_p50").unwrap();
    assert!(p50["ratio"].as_f64().unwrap() > 10.0 && p50["grown_share"].is_string(), "{p50}");
}
