//! Tests that what differs between two machines either does not reach programs, or is named by a
//! replay. `.ci/machines` compares whole runs in two root file systems.

use std::fs;

use super::clusters::{assert_output, write_cluster};
use crate::c_compiler::{cc, compile_c};
use crate::program::project_root;
use crate::test_dir::TestDir;

const SCENARIO: &str = "title = 'test'
profile = 'ssd_lan'
duration = '3s'
cluster = { hosts = 1, program = './start' }
workload = [{ kind = 'program', run = 'sleep 0.5', count = 4 }]";

/// The origin in the command of the report `m.md`.
pub fn recorded_by(directory: &TestDir) -> String {
    let report = fs::read_to_string(directory.0.join("m.md")).unwrap();
    let (_, rest) = report.split_once("--recorded-by ").expect(&report);
    rest.split([' ', '`', '\n']).next().unwrap().into()
}

#[test]
fn programs_do_not_see_what_else_is_installed_or_when() {
    let script = "stat -c %s /etc/ld.so.cache /usr/lib/locale/locale-archive | xargs; \
                  stat -c %Y /usr/lib /usr/bin/env | xargs; cat /etc/timezone; locale charmap; \
                  grep -c -e vvar -e vsyscall -e memfd:/ /proc/self/maps | xargs echo real mappings:";
    let body = format!("cluster = {{ hosts = 1, program = ['sh', '-c', '{script}; sleep 99'] }}");
    let expected =
        ["1048576 16777216", "1735689600 1735689600", "Etc/UTC", "UTF-8", "real mappings: 0"];
    assert_output(&write_cluster("installed", &body), "run s.toml --logs", 0, &expected);
}

#[test]
fn addresses_do_not_depend_on_the_kernel_or_the_file_system() {
    let program = compile_c("sim/tests/programs/conform/layout.c", &[]);
    let body = format!("cluster = {{ hosts = 1, program = ['{}'] }}", program.display());
    assert_output(&write_cluster("layout", &body), "run s.toml --logs", 0, &["layout is portable"]);
}

/// A server that fails because of its library and its module, and a sweep that has recorded that.
fn record_failure(name: &str) -> TestDir {
    let directory = TestDir::new(name);
    fs::create_dir(directory.0.join(".git")).unwrap();
    let start =
        "#!/bin/sh\nsleep 2\n. ${0%/*}/module\n${0%/*}/main || $tolerates || exit\nsleep 99";
    directory.write_file("s.toml", SCENARIO).write_file("start", start);
    fs::write(directory.0.join("module"), "tolerates=false").unwrap();
    directory.write_file("main.c", "int code(); int main() { return code(); }");
    build_library(&directory, 1);
    cc(&directory.0, &["-o", "main", "main.c", "-L.", "-lcode", "-Wl,-rpath,$ORIGIN"]);
    let sweep = "sweep s.toml --seeds 0..1 --markdown m.md --failed-seeds seeds --out out";
    directory.run_wavetank(sweep).assert_exit_and_phrases(3, &[]);
    directory.run_wavetank("run s.toml --keep-plan p.toml").assert_exit_and_phrases(3, &[]);
    directory
}

fn build_library(directory: &TestDir, code: u8) {
    directory.write_file("code.c", &format!("int code() {{ return {code}; }}"));
    cc(&directory.0, &["-shared", "-o", "libcode.so", "code.c"]);
}

/// What the replay `line` says differs, with file names instead of paths.
#[track_caller]
fn named_by(directory: &TestDir, line: &str) -> Vec<String> {
    let output = directory.run_wavetank(line).raw_text;
    let lines = output.lines().filter_map(|line| line.strip_prefix("  differs   "));
    lines.map(|line| line.replace(&format!("{}/", directory.0.display()), "")).collect()
}

#[test]
fn a_replay_names_the_library_that_differs() {
    let directory = record_failure("other_library");
    let origin = recorded_by(&directory);
    directory.run_wavetank("merge out --out all --markdown m.md");
    assert_eq!(recorded_by(&directory), origin);
    build_library(&directory, 0);
    let by_origin = format!("run s.toml --recorded-by {origin}");
    for line in [&by_origin, "run s.toml --plan p.toml", "sweep s.toml --seeds-from seeds"] {
        assert_eq!(named_by(&directory, line), ["libcode.so"], "{line}");
    }
}

#[test]
fn a_replay_names_the_module_that_differs_and_not_the_checkout() {
    let first = record_failure("other_module");
    let directory = TestDir::new("other_module_checkout");
    fs::rename(&first.0, &directory.0).unwrap();
    fs::write(directory.0.join("module"), "tolerates=true").unwrap();
    for line in ["run s.toml --plan p.toml", "sweep s.toml --seeds-from seeds"] {
        assert_eq!(named_by(&directory, line), ["module"], "{line}");
    }
}

/// The date, the CPU and the kernel of the sample were edited, so that no machine has them.
#[test]
fn a_released_list_of_seeds_names_the_cpu_and_the_kernel() {
    let directory = TestDir::new("released_origin");
    directory.write_file("s.toml", SCENARIO).write_file("start", "#!/bin/sh\nsleep 99");
    let seeds = project_root().join("sim/tests/released/seeds_2.txt");
    let seeds = seeds.to_str().unwrap();
    let phrases = ["another date", "the cpu: GenuineIntel-0000 then", "the kernel: 5.0 then"];
    directory
        .run_with_arguments(&["sweep", "s.toml", "--seeds-from", seeds])
        .assert_exit_and_phrases(0, &phrases);
}
