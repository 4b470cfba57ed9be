//! An output that cannot be written hides neither the verdict nor the other outputs.

use std::fs::{self, File};
use std::process::Stdio;

use super::stored_formats::project;
use crate::program::wavetank_command;

const FAILING: &str = "--set check.bounds=write_p50<=1us";

#[test]
fn run_prints_its_verdict_and_keeps_its_exit_code() {
    let dir = project("unwritable_run");
    for flag in ["--report", "--perfetto", "--keep-history", "--keep-trace", "--keep-plan"] {
        dir.run_wavetank(&format!("run s.toml {flag} /dev/full"))
            .assert_exit_and_phrases(74, &["PASS", "No space left"]);
        dir.run_wavetank(&format!("run s.toml {flag} /dev/full {FAILING}"))
            .assert_exit_and_phrases(2, &["FAIL", "No space left"]);
    }
}

#[test]
fn sweep_merge_and_study_write_the_other_outputs() {
    let dir = project("unwritable_sweep");
    let sweep = format!("sweep s.toml --seeds 0..2 --out out {FAILING}");
    for command in [&sweep, "merge out --out merged"] {
        for flag in ["--report", "--junit", "--markdown"] {
            dir.run_wavetank(&format!("{command} {flag} /dev/full --failed-seeds seeds.txt"))
                .assert_exit_and_phrases(2, &["FAIL", "No space left"]);
            assert_eq!(fs::read_to_string(dir.0.join("seeds.txt")).unwrap(), "0\n1\n");
            fs::remove_file(dir.0.join("seeds.txt")).unwrap();
        }
    }
    dir.run_wavetank("sweep s.toml --seeds 0..1 --report /dev/full")
        .assert_exit_and_phrases(74, &["0 of 1 failed"]);
    dir.run_wavetank("study s.toml --seeds 0..1 --vary hosts=1 --measure acks --report /dev/full")
        .assert_exit_and_phrases(74, &["acks", "No space left"]);
}

#[test]
fn failure_is_the_exit_code_also_without_stdout() {
    let dir = project("unwritable_stdout");
    let (_, closed) = std::io::pipe().unwrap();
    for stdout in [Stdio::from(closed), File::create("/dev/full").unwrap().into()] {
        let line = format!("sweep s.toml --seeds 0..1 --out out --format json {FAILING}");
        let mut command = wavetank_command(&dir.0, &line.split(' ').collect::<Vec<_>>());
        assert_eq!(command.stdout(stdout).output().unwrap().status.code(), Some(2));
    }
}
