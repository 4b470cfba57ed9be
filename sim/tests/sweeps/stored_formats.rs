//! Whatever Wavetank writes, it reads: at a hundred times the usual size, and from concurrent jobs.

use std::fs;
use std::process::Command;

use runner::result_store::{add_checksum, verify_and_strip_checksum};
use serde_json::{Value, json};

use crate::program::project_root;
use crate::test_dir::TestDir;

const SCENARIO: &str = "title = 'A short load'\nprofile = 'ssd_lan'\nduration = '1s'
    boot = '400ms'\nsettle = '500ms'\ncluster = { node = 'store', hosts = 1 }
    workload = [{ kind = 'kv_write', clients = 1, count = 5, value = '10B' }]
    check.bounds = ['write_p50 <= 1s']";

/// A directory with the cheap scenario `s.toml`.
pub(super) fn project(name: &str) -> TestDir {
    let dir = TestDir::new(name);
    dir.write_file("s.toml", SCENARIO);
    dir
}

fn read(dir: &TestDir, name: &str) -> String {
    fs::read_to_string(dir.0.join(name)).unwrap()
}

/// Repeats the results in `directory` until it has the seeds below `count`.
fn multiply_results(dir: &TestDir, directory: &str, count: u64) {
    let file = format!("{directory}/results.jsonl");
    let parse = |line| serde_json::from_str(&verify_and_strip_checksum(line).unwrap().1).unwrap();
    let text = read(dir, &file);
    let results: Vec<Value> = text.lines().map(parse).collect();
    let lines = (0..count).zip(results.into_iter().cycle()).map(|(seed, mut result)| {
        result["seed"] = seed.into();
        add_checksum(&result.to_string())
    });
    dir.write_file(&file, &lines.collect::<String>());
}

#[test]
fn large_files_of_other_jobs_are_read_and_kept() {
    let dir = project("large_records");
    let lines = |line: &dyn Fn(u32) -> String| (0..20_000).map(line).collect::<String>();
    let values: Vec<_> = (0..200_000).map(|seed| (seed, 1.5)).collect();
    let baseline = json!({
        "format": 1, "scenario": "other", "test": "t", "metrics": {"acks": values},
        "traced_seeds": [], "waits": [],
    });
    let known = |number| {
        let entry = json!({
            "format": 2, "scenario": format!("other{number}"), "class": "safety", "check": "c",
            "code": "lost_write", "place": "",
        });
        format!("{entry}\n")
    };
    let site =
        |number| format!("rename a_file_with_a_rather_long_name_{number}\tcrash=1 pause=2\n");
    let files = [
        ("baseline.jsonl", format!("{baseline}\n")),
        ("known.jsonl", lines(&known)),
        ("sites.txt", format!("# wavetank sites 1\n{}", lines(&site))),
        ("seeds.txt", "1 s\n".repeat(300_000)),
        (
            "seeds.txt.origin",
            format!("origin 1\n{}", lines(&|it| format!("0.1:{it:032}:{it:032} s\n"))),
        ),
    ];
    for (name, text) in &files {
        assert!(text.len() > 1 << 20, "{name}");
        dir.write_file(name, text);
    }
    let sweep = "sweep s.toml --seeds 0..30 --baseline baseline.jsonl --known known.jsonl";
    for more in ["--remember", "--new-only"] {
        dir.run_wavetank(&format!("{sweep} --out out {more}")).assert_exit_and_phrases(0, &[]);
    }
    dir.run_wavetank("sweep s.toml --seeds 0..1 --search=sites.txt")
        .assert_exit_and_phrases(0, &[]);
    dir.run_wavetank("sweep s.toml --seeds-from seeds.txt").assert_exit_and_phrases(0, &["0 of 1"]);
    for (name, text) in &files {
        assert!(read(&dir, name).len() >= text.len(), "{name} has lost entries");
    }
}

#[test]
#[ignore = "slow tier"]
fn results_of_many_seeds_are_resumed_merged_and_remembered() {
    let dir = project("large_results");
    let study = "study s.toml --vary hosts=1 --measure acks --out studied";
    for (command, out) in [("sweep s.toml --out swept", "swept"), (study, "studied")] {
        dir.run_wavetank(&format!("{command} --seeds 0..30")).assert_exit_and_phrases(0, &[]);
        multiply_results(&dir, out, 30_000);
        dir.run_wavetank(&format!("{command} --seeds 0..30000"))
            .assert_exit_and_phrases(0, &["results.jsonl:"]);
    }
    let merge = "merge swept --out merged --baseline b.jsonl";
    for more in [" --remember", " --remember", ""] {
        dir.run_wavetank(&format!("{merge}{more}")).assert_exit_and_phrases(0, &["30,000"]);
    }
}

#[test]
#[ignore = "slow tier"]
fn trace_history_and_costs_of_a_long_run_are_read() {
    let dir = project("large_run");
    let files = "--keep-trace t.jsonl --keep-history h.edn";
    dir.run_wavetank(&format!("run s.toml {files} --set count=30000 duration=10min"))
        .assert_exit_and_phrases(0, &[]);
    dir.run_wavetank("diff t.jsonl t.jsonl").assert_exit_and_phrases(0, &[]);
    dir.run_wavetank("judge h.edn").assert_exit_and_phrases(0, &[]);

    let entries = "1 1000 0 9980 0 689\n".repeat(1_000_000);
    dir.write_file("c.costs", &format!("costs 1\nseed 0\ninputs 0\ntrace 1000000\n{entries}end\n"));
    dir.write_file("p.toml", CHARGED);
    dir.run_wavetank("run p.toml --set costs=c.costs")
        .assert_exit_and_phrases(0, &["measured again"]);
    for name in ["t.jsonl", "h.edn"] {
        assert!(read(&dir, name).len() > 1 << 20, "{name}");
    }
}

const CHARGED: &str = "title = 'A test'\nprofile = 'ssd_lan'\ncomputation = 'charged'
    cluster = { hosts = 1, program = 'sleep 99' }
    workload = [{ kind = 'program', run = 'true', count = 1 }]\ncheck.always = ['command_succeeds']";

#[test]
fn endless_input_is_refused() {
    let dir = project("endless");
    dir.write_file("p.toml", CHARGED);
    let commands = [
        "diff @ @",
        "judge @",
        "judge --watch @",
        "run s.toml --plan @",
        "run p.toml --set costs=@",
        "sweep s.toml --known @",
        "sweep s.toml --baseline @",
        "sweep s.toml --search=@",
        "sweep s.toml --seeds-from @",
    ];
    for command in commands {
        dir.run_wavetank(&command.replace('@', "/dev/zero"))
            .assert_exit_and_phrases(65, &["/dev/zero"]);
    }
    dir.write_file("text", &"no history\n".repeat(2_000));
    dir.run_wavetank("judge text").assert_exit_and_phrases(65, &["text:1001: stopped"]);
}

#[test]
fn concurrent_jobs_keep_each_others_entries() {
    let dir = project("concurrent");
    // Reading this takes long enough for the updates to overlap.
    let line =
        |it| format!("{}\n", json!({"scenario": it, "class": "c", "check": "c", "place": ""}));
    dir.write_file("known.jsonl", &(0..5_000).map(|it| line(it.to_string())).collect::<String>());
    let jobs = ["a", "b", "c", "d"];
    for job in jobs {
        dir.write_file(&format!("{job}.toml"), &SCENARIO.replace("<= 1s", "<= 1us"));
        dir.run_wavetank(&format!("sweep {job}.toml --seeds 0..1 --out {job}"));
    }
    std::thread::scope(|scope| {
        for job in jobs {
            let merge = format!("merge {job} --out {job}-all --known known.jsonl --remember");
            let dir = &dir;
            scope.spawn(move || dir.run_wavetank(&merge).assert_exit_and_phrases(2, &[]));
        }
    });
    assert_eq!(read(&dir, "known.jsonl").lines().count(), 5_000 + jobs.len());
}

/// `.ci/shards` plays the whole workflow, with few seeds.
#[test]
#[ignore = "slow tier"]
fn github_template_reads_what_it_remembers_with_its_own_defaults() {
    let dir = TestDir::new("template_defaults");
    dir.write_file("mine.toml", SCENARIO);
    let examples = project_root().join("sim/examples/ci");
    let workflow = fs::read_to_string(examples.join("github.yml")).unwrap();
    let env = workflow.lines().skip_while(|it| !it.starts_with("env:")).skip(1);
    let env = env.map_while(|it| it.trim().split_once(": "));
    let env: Vec<_> = env.map(|(name, value)| (name, value.trim_matches('"'))).collect();
    let job = |remembers: &str, arguments: &[&str]| {
        let mut command = Command::new("bash");
        command.arg(examples.join("job.sh")).args(arguments).current_dir(&dir.0).envs(env.clone());
        command.env("WAVETANK", env!("CARGO_BIN_EXE_wavetank")).env("REMEMBER", remembers);
        command.env_remove("GITHUB_ACTIONS").env_remove("GITHUB_STEP_SUMMARY");
        let output = command.output().unwrap();
        assert!(output.status.success(), "{arguments:?}: {output:?}");
    };
    // Two pushes to main, and a pull request. Only the first runs seeds; the others resume.
    for remembers in ["true", "true", "false"] {
        for shard in ["1", "2", "3", "4"] {
            job(remembers, &["shard", shard]);
        }
        job(remembers, &["merge"]);
    }
    assert!(read(&dir, "from-main/baseline.jsonl").len() > 1 << 20);
}
