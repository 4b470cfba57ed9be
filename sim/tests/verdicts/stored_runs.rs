//! Tests that stored runs are reused only while the files that their programs used are unchanged.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;
use std::time::Duration;

use crate::program::wavetank_command;
use crate::test_dir::TestDir;

#[test]
fn stored_passes_are_not_reused_after_a_library_has_changed() {
    let dir = TestDir::new("changed-library");
    dir.write_file("client.sh", "#!/bin/sh\n. \"${0%/*}/library.sh\"");
    fs::set_permissions(dir.0.join("client.sh"), PermissionsExt::from_mode(0o755)).unwrap();
    dir.write_file("library.sh", "true");
    dir.write_file(
        "s.toml",
        "title = 'test'\nprofile = 'ssd_lan'\ncluster = { hosts = 1, program = 'sleep 99' }\n\
         workload = [{ kind = 'program', run = './client.sh', count = 1 }]\n\
         check.always = ['command_succeeds']",
    );
    let sweep = |flags: &str| dir.run_wavetank(&format!("sweep s.toml --seeds 0..2 {flags}"));
    sweep("--out kept").assert_exit_and_phrases(0, &[]);
    sweep("--out kept").assert_exit_and_phrases(0, &["2 of 2 seeds are there already"]);
    sweep("--jobs 1").assert_exit_and_phrases(0, &[]);
    dir.run_wavetank("merge kept --out merged").assert_exit_and_phrases(0, &[]);
    dir.write_file("library.sh", "false");
    dir.run_wavetank("merge kept --out merged")
        .assert_exit_and_phrases(6, &["NOT TESTED", "library.sh changed"]);
    for flags in ["--out kept", "--out merged", "--resume"] {
        sweep(flags).assert_exit_and_phrases(65, &["library.sh changed"]);
    }
    sweep("--jobs 1").assert_exit_and_phrases(6, &["c1 exited with 1"]);

    // In another checkout, the library of that checkout counts.
    let other = TestDir::new("changed-library-copy");
    for name in ["client.sh", "s.toml"] {
        fs::copy(dir.0.join(name), other.0.join(name)).unwrap();
    }
    fs::rename(dir.0.join("kept"), other.0.join("kept")).unwrap();
    let resume = || other.run_wavetank("sweep s.toml --seeds 0..2 --out kept");
    dir.write_file("library.sh", "true");
    resume().assert_exit_and_phrases(65, &["library.sh changed"]);
    dir.write_file("library.sh", "false");
    other.write_file("library.sh", "true");
    other.run_wavetank("merge kept --out merged").assert_exit_and_phrases(0, &[]);
    resume().assert_exit_and_phrases(0, &["2 of 2 seeds are there already"]);
}

/// A project whose only client runs `script`, and the arguments of a sweep that keeps its results.
fn project_with_client(name: &str, script: &str) -> (TestDir, &'static str) {
    let dir = TestDir::new(name);
    dir.write_file("client", script);
    fs::set_permissions(dir.0.join("client"), PermissionsExt::from_mode(0o755)).unwrap();
    dir.write_file(
        "s.toml",
        "title = 'test'\nprofile = 'ssd_lan'\ncluster = { hosts = 1, program = 'sleep 99' }\n\
         workload = [{ kind = 'program', run = './client', count = 1 }]\n\
         check.always = ['command_succeeds']",
    );
    (dir, "sweep s.toml --seeds 0..1 --out kept")
}

#[test]
fn stored_passes_are_not_reused_after_a_file_has_appeared() {
    let script = "#!/bin/sh\ncd \"${0%/*}\"\nfor part in local.sh parts/*.sh; do\n\
                  if [ -f $part ]; then . ./$part; fi\ndone";
    let (dir, sweep) = project_with_client("new-file", script);
    fs::create_dir(dir.0.join("parts")).unwrap();
    dir.run_wavetank(sweep).assert_exit_and_phrases(0, &[]);
    dir.write_file("unrelated.sh", "exit 1");
    for name in ["local.sh", "parts/first.sh"] {
        dir.run_wavetank(sweep).assert_exit_and_phrases(0, &["1 of 1 seeds are there already"]);
        dir.write_file(name, "exit 1");
        dir.run_wavetank(sweep).assert_exit_and_phrases(65, &[&format!("{name} changed")]);
        dir.run_wavetank("run s.toml --seed 0").assert_exit_and_phrases(6, &["c1 exited with 1"]);
        fs::remove_file(dir.0.join(name)).unwrap();
    }
}

#[test]
fn new_python_module_makes_stored_passes_stale_but_a_report_does_not() {
    let script = "#!/usr/bin/python3 -S\ntry:\n    import fast\nexcept ImportError:\n    pass";
    let (dir, sweep) = project_with_client("new-module", script);
    dir.write_file("notes.txt", "first");
    dir.run_wavetank(&format!("{sweep} --report r.html")).assert_exit_and_phrases(0, &[]);
    dir.write_file("notes.txt", "second");
    dir.write_file("other.toml", "");
    let phrases = ["1 of 1 seeds are there already", "replaying", "other.toml and 1 more"];
    dir.run_wavetank("merge kept --out all --junit j.xml").assert_exit_and_phrases(0, &[]);
    fs::remove_file(dir.0.join("j.xml")).unwrap();
    fs::remove_dir_all(dir.0.join("all")).unwrap();
    dir.run_wavetank(sweep).assert_exit_and_phrases(0, &phrases);
    let again = dir.run_wavetank(sweep);
    again.assert_exit_and_phrases(0, &phrases[..1]);
    assert!(!again.raw_text.contains("replaying"), "{}", again.raw_text);
    dir.write_file("fast.py", "exit(1)");
    dir.run_wavetank(sweep).assert_exit_and_phrases(65, &["fast.py changed"]);
    dir.run_wavetank("merge kept --out all").assert_exit_and_phrases(6, &["fast.py changed"]);
}

#[test]
fn stored_runs_are_not_reused_after_a_command_leads_elsewhere() {
    let (dir, sweep) = project_with_client("other-command", "#!/bin/sh\nhelper");
    let scenario = fs::read_to_string(dir.0.join("s.toml")).unwrap();
    dir.write_file("t.toml", &scenario.replace("./client", "helper"));
    for (version, script) in [("v1", "#!/bin/sh\ntrue"), ("v2", "#!/bin/sh\nfalse")] {
        fs::create_dir(dir.0.join(version)).unwrap();
        dir.write_file(&format!("{version}/helper"), script);
        let helper = dir.0.join(version).join("helper");
        fs::set_permissions(helper, PermissionsExt::from_mode(0o755)).unwrap();
    }
    let study = "study t.toml --seeds 0..1 --vary hosts=1,2 --measure acks --out studied";
    for (line, change) in [(sweep, "`helper` on PATH changed"), (study, "executable's path")] {
        for (version, code) in [("v1", 0), ("v1", 0), ("v2", 65)] {
            let path = format!("{}:/usr/bin:/bin", dir.0.join(version).display());
            let arguments: Vec<_> = line.split(' ').collect();
            let output = wavetank_command(&dir.0, &arguments).env("PATH", path).output().unwrap();
            let errors = String::from_utf8_lossy(&output.stderr);
            assert_eq!(output.status.code(), Some(code), "{line}: {errors}");
            assert_eq!(errors.contains(change), code == 65, "{line}: {errors}");
        }
    }
}

#[test]
fn replay_finds_the_first_file_of_a_pattern_in_the_working_directory() {
    let script = "#!/bin/sh\ncd \"${0%/*}\"\nfor part in *.conf; do\n\
                  if [ -f $part ]; then . ./$part; fi\ndone";
    let (dir, _) = project_with_client("first-of-pattern", script);
    let commands = [
        "sweep s.toml --seeds 0..3 --out kept",
        "study s.toml --seeds 0..2 --vary hosts=1,2 --measure acks --out studied",
    ];
    let assert_all = |code, phrases: &[&str]| {
        for line in commands {
            dir.run_wavetank(line).assert_exit_and_phrases(code, phrases);
        }
    };
    assert_all(0, &[]);
    dir.write_file("notes.txt", "");
    assert_all(0, &["replaying a stored run"]);
    dir.write_file("first.conf", "exit 1");
    assert_all(65, &["first.conf was added"]);
    assert_all(65, &["first.conf changed"]);
}

#[test]
fn rebuild_ends_a_sweep_or_study_and_none_of_its_runs_is_stored() {
    // Neither would end by itself.
    for command in ["sweep s.toml", "study s.toml --vary hosts=1 --measure acks"] {
        let (dir, _) = project_with_client("rebuilt", "#!/bin/sh\n. \"${0%/*}/library.sh\"");
        let build = |text| {
            dir.write_file("new", text);
            fs::rename(dir.0.join("new"), dir.0.join("library.sh")).unwrap();
        };
        build("true");
        let line = format!("{command} --seeds 0..10000 --jobs 1 --out kept");
        let mut command = wavetank_command(&dir.0, &line.split(' ').collect::<Vec<_>>());
        let mut child = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
        let stored = || fs::read_to_string(dir.0.join("kept/results.jsonl")).unwrap_or_default();
        // The same bytes are the same build.
        for text in ["true", "false"] {
            let count = stored().lines().count();
            while stored().lines().count() < count + 2 {
                assert!(child.try_wait().unwrap().is_none(), "{line} has ended early");
                std::thread::sleep(Duration::from_millis(5));
            }
            build(text);
        }
        let output = child.wait_with_output().unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(6), "{line}: {errors}");
        assert!(errors.contains("library.sh changed while seeds were running"), "{errors}");
        assert!(stored().lines().all(|it| it.contains(r#""verdict":"pass""#)), "{}", stored());
    }
}

#[test]
fn results_without_an_envelope_are_not_taken_for_this_build() {
    let (dir, sweep) = project_with_client("no-envelope", "#!/bin/sh\ntrue");
    dir.run_wavetank(sweep).assert_exit_and_phrases(0, &[]);
    fs::remove_file(dir.0.join("kept/envelope.json")).unwrap();
    dir.run_wavetank(sweep).assert_exit_and_phrases(65, &["choose another --out"]);
}
