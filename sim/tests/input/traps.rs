//! Mistakes that newcomers make. Each must be handled, or get one clear error before any long work.

use std::fs;
use std::path::Path;

use crate::program::{project_root, scratch_dir, wavetank_command};
use crate::test_dir::TestDir;

/// Runs the program in `dir`, and returns its exit code and all of its output.
fn run_wavetank_in(dir: &Path, line: &str) -> (Option<i32>, String) {
    let arguments: Vec<&str> = line.split_whitespace().collect();
    let output = wavetank_command(dir, &arguments).output().unwrap();
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into())
}

const SCENARIO_TOML: &str = "title = \"t\"\nprofile = \"ssd_lan\"\n[cluster]\nnode = \"store\"\n\
                        [[workload]]\nkind = \"kv_write\"\ncount = 5\n";

#[test]
fn plural_table_name_suggests_the_singular() {
    let dir = scratch_dir("trap_plural");
    fs::write(dir.join("s.toml"), format!("{SCENARIO_TOML}[[faults]]\nkind = \"crash\"\n"))
        .unwrap();
    let (code, text) = run_wavetank_in(&dir, "show s.toml");
    assert_eq!(code, Some(65));
    assert!(text.contains("s.toml:8:1: faults: unknown key; did you mean `fault`?"), "{text}");
}

#[test]
fn small_bare_duration_suggests_seconds_first() {
    let dir = scratch_dir("trap_duration");
    fs::write(dir.join("s.toml"), format!("duration = 2\n{SCENARIO_TOML}")).unwrap();
    let (code, text) = run_wavetank_in(&dir, "show s.toml");
    assert_eq!(code, Some(65));
    assert!(text.contains("write \"2s\" or \"2ms\""), "{text}");
}

#[test]
fn show_accepts_the_path_of_a_study() {
    let by_path = run_wavetank_in(project_root(), "show sim/studies/one_slow_node.toml");
    assert_eq!(by_path.0, Some(0), "{}", by_path.1);
    assert_eq!(by_path, run_wavetank_in(project_root(), "show one_slow_node"));
}

#[test]
fn constraint_without_a_unit_stops_the_study_at_its_first_runs() {
    let dir = scratch_dir("trap_constraint");
    fs::write(dir.join("s.toml"), SCENARIO_TOML).unwrap();
    let study = "title = \"t\"\nscenario = \"s.toml\"\nseeds = \"0..5000\"\n\
                 [[param]]\nname = \"hosts\"\nkeys = [\"cluster.hosts\"]\nvalues = [\"3\"]\n\
                 [measures]\np99 = \"write_p99\"\n[[constraint]]\nmean = \"p99 <= 100\"\n";
    fs::write(dir.join("study.toml"), study).unwrap();
    let (code, text) = run_wavetank_in(&dir, "study study.toml --out out --jobs 1");
    assert_eq!(code, Some(65), "{text}");
    assert!(text.contains("the bound of p99 must be a duration"), "{text}");
    let runs = fs::read_to_string(dir.join("out/results.jsonl")).unwrap().lines().count();
    assert!(runs < 1000, "{runs} runs");
}

#[test]
fn reports_create_their_directories() {
    let dir = scratch_dir("trap_directories");
    fs::write(dir.join("s.toml"), SCENARIO_TOML).unwrap();
    for (line, file) in [
        ("run s.toml --report a/b/run.html", "a/b/run.html"),
        ("run s.toml --keep-plan d/plan.toml", "d/plan.toml"),
        ("run s.toml --keep-trace e/trace.jsonl", "e/trace.jsonl"),
        ("sweep s.toml --seeds 0..1 --out out --junit c/junit.xml", "c/junit.xml"),
    ] {
        let (code, text) = run_wavetank_in(&dir, line);
        assert_eq!(code, Some(0), "{text}");
        assert!(dir.join(file).is_file(), "{file}");
    }
}

#[test]
fn first_help_screen_is_short_and_all_lists_the_rest() {
    let (_, short) = run_wavetank_in(project_root(), "help");
    let (code, all) = run_wavetank_in(project_root(), "help --all");
    assert_eq!(code, Some(0));
    assert!(short.lines().count() <= 40 && !short.contains("\n  calibrate "), "{short}");
    assert!(all.contains("\n  calibrate ") && all.contains("Exit codes"), "{all}");
}

#[test]
fn set_accepts_keys_that_the_file_omits() {
    let dir = TestDir::new("trap_omitted");
    let workload = "[[workload]]\nkind = 'program'\nrun = 'true'\n";
    let fault = "[[fault]]\nkind = 'task_panic'\nwhen = { event = 'synced' }\n";
    dir.write_file("s.toml", &format!("{SCENARIO_TOML}{workload}{workload}{fault}"));
    for (set, code, phrase) in [
        ("workload.1.image=", 0, "workload.1.image"),
        ("workload.2.env=A=b", 0, "workload.2.env A=b"),
        ("workload.0.before=on", 0, "workload.0.before on"),
        ("task=apply", 0, "fault.0.task apply"),
        ("fault.0.when.on=n2", 0, "fault.0.when.on n2"),
        ("check.sometimes=tail_lost,leader_changed", 0, "tail_lost, leader_changed"),
        ("check.always=log_matching,election_safety", 0, "log_matching, election_safety"),
        ("env=A=b", 64, "use workload.1.env or workload.2.env"),
        ("workload.1.imag=x", 64, "did you mean `workload.1.image`"),
        ("workload.3.env=A=b", 64, "unknown key"),
        ("like=swarm", 64, "unknown key"),
    ] {
        dir.run_wavetank(&format!("show s.toml --set {set}"))
            .assert_exit_and_phrases(code, &[phrase]);
    }
}

#[test]
fn empty_list_of_faults_is_valid_and_other_values_are_not_tables() {
    let dir = TestDir::new("trap_no_faults");
    for (line, code, phrase) in [
        ("fault = []", 0, "kv_write"),
        ("fault = ['crash']", 65, "write [[fault]]"),
        ("check = 'converged'", 65, "write [check]"),
    ] {
        dir.write_file("s.toml", &format!("{line}\n{SCENARIO_TOML}"));
        dir.run_wavetank("show s.toml").assert_exit_and_phrases(code, &[phrase]);
    }
}

#[test]
fn search_file_without_equals_sign_gets_a_hint() {
    let dir = TestDir::new("trap_search");
    for line in [
        "sweep swarm --search sites.txt",
        "sweep --search sites.txt swarm",
        "storm --search sites.txt -- true",
        "merge --out all --search sites.txt shard",
    ] {
        dir.run_wavetank(line).assert_exit_and_phrases(64, &["write --search=sites.txt"]);
    }
    dir.run_wavetank("sweep --search swarm --sedes 1").assert_exit_and_phrases(64, &["--sedes"]);
}

#[test]
fn placeholder_in_the_name_of_a_directory_is_not_expanded() {
    let dir = TestDir::new("trap_{id} {hosts:1}{other}");
    let scenario = "title = 't'\nprofile = 'ssd_lan'\n\
        [cluster]\nhosts = 1\nprogram = '{here}/server {id}'\n\
        config = { files = '{here}/client:/copy', env = 'FILE={here}/client', ready = 'log:^up 1$' }\n\
        [[workload]]\nkind = 'program'\nrun = 'sh {here}/client'\ncount = 1\n\
        [check]\nalways = ['command_succeeds']\nfinal_command = '{here}/client'\n";
    dir.write_file("s.toml", scenario)
        .write_file("server", "#!/bin/sh\ncmp /copy \"$FILE\" && echo up $1 && exec sleep 1000\n")
        .write_file("client", "#!/bin/sh\n");
    dir.run_wavetank("run s.toml").assert_exit_and_phrases(0, &["PASS"]);
}
