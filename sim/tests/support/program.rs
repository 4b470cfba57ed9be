//! Helpers that run the `wavetank` binary in the project root, with the environment variables that
//! affect it removed, and read its output as text or JSON lines. Scratch directories are under
//! target/tmp. Golden files are in sim/tests/golden; update them with `sim/regenerate`, never by
//! hand.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::Value;

use crate::update;

/// The `PATH` of simulated programs in tests, so that a developer's own Python does not change them.
pub const SYSTEM_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// The project's root directory.
pub fn project_root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Returns a command that runs `wavetank` with `arguments` in `dir`.
pub fn wavetank_command<S: AsRef<str>>(dir: &Path, arguments: &[S]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_wavetank"));
    command.args(arguments.iter().map(AsRef::as_ref)).current_dir(dir);
    command.env_remove("GITHUB_ACTIONS").env_remove("GITHUB_STEP_SUMMARY");
    command.env_remove("MADSIM_TEST_SEED").env("NO_COLOR", "1");
    let path = std::env::var("PATH").unwrap_or_default();
    command.env("PATH", format!("{SYSTEM_PATH}:{path}")).env_remove("VIRTUAL_ENV");
    command
}

/// Builds an example program and returns its path. Cargo builds examples for a full test run, but
/// not for a single test target. Without `--workspace`, half of the dependencies would get
/// different features and be rebuilt.
pub fn build_example(name: &str) -> PathBuf {
    let mut build = Command::new(env!("CARGO"));
    build.args(["build", "--quiet", "--workspace", "--example", name]).current_dir(project_root());
    if !cfg!(debug_assertions) {
        build.arg("--release");
    }
    assert!(build.status().is_ok_and(|s| s.success()), "the example failed to build");
    Path::new(env!("CARGO_BIN_EXE_wavetank")).with_file_name("examples").join(name)
}

/// Runs `wavetank` in the project root.
pub fn run_wavetank<S: AsRef<str>>(arguments: &[S]) -> Output {
    wavetank_command(project_root(), arguments)
        .output()
        .expect("the program was built with the tests")
}

/// Like `run_wavetank`, for a command that loads a scenario of redis and does not run it. Loading
/// looks up the programs, which the quick tier does not require, so `dir` gets stand-ins for them.
pub fn run_with_fake_redis(dir: &Path, arguments: &[&str]) -> Output {
    for name in ["redis-server", "redis-cli"] {
        fs::write(dir.join(name), "#!/bin/sh\nexit 1\n").expect("a stand-in can be written");
        fs::set_permissions(dir.join(name), fs::Permissions::from_mode(0o755))
            .expect("a stand-in can be made executable");
    }
    let path = std::env::var("PATH").unwrap_or_default();
    wavetank_command(project_root(), arguments)
        .env("PATH", format!("{}:{SYSTEM_PATH}:{path}", dir.display()))
        .output()
        .expect("the program was built with the tests")
}

/// Asserts that `wavetank` exits with `code` and that its stderr contains `expected`.
pub fn assert_exits_with(arguments: &[&str], code: i32, expected: &str) {
    let output = run_wavetank(arguments);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.code() == Some(code) && stderr.contains(expected),
        "{arguments:?}: {output:?}"
    );
}

/// Runs the command line with `--format json`, and returns the parsed output.
pub fn run_json(line: &str) -> Vec<Value> {
    let arguments: Vec<&str> = line.split_whitespace().chain(["--format", "json"]).collect();
    let output = run_wavetank(&arguments);
    let lines = parse_json_lines(&output.stdout);
    assert!(!lines.is_empty(), "{line}: {output:?}");
    lines
}

/// Runs `wavetank run` with the arguments in `line`, and returns the JSON result.
pub fn run_scenario(line: &str) -> Value {
    let mut lines = run_json(&format!("run {line} --no-cure --trace off"));
    assert_eq!(lines.len(), 1, "{line}");
    lines.remove(0)
}

/// Parses one JSON value per line.
pub fn parse_json_lines(bytes: &[u8]) -> Vec<Value> {
    let text = std::str::from_utf8(bytes).expect("UTF-8");
    text.lines().map(|l| serde_json::from_str(l).unwrap_or_else(|e| panic!("{e}: {l}"))).collect()
}

/// Creates an empty scratch directory for a test.
pub fn scratch_dir(name: &str) -> PathBuf {
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    if dir.exists() {
        fs::remove_dir_all(&dir).expect("a scratch directory can be removed");
    }
    fs::create_dir_all(&dir).expect("a scratch directory can be created");
    dir
}

/// Compares `text` with a golden file, or writes the file in update mode.
pub fn assert_golden(file: &str, text: &str) {
    update::assert_test_name_contains("golden");
    let path = project_root().join("sim/tests/golden").join(file);
    if update::is_update_mode() {
        fs::write(&path, text).expect("a golden file can be written");
        return;
    }
    let golden_text = fs::read_to_string(&path).unwrap_or_default();
    let mut actual_lines = text.lines();
    let mut expected_lines = golden_text.lines();
    for line in 1.. {
        let actual = actual_lines.next();
        let expected = expected_lines.next();
        if actual.is_none() && expected.is_none() {
            return;
        }
        assert!(
            actual == expected,
            "sim/tests/golden/{file}:{line}\n- {}\n+ {}\n{}",
            expected.unwrap_or("(end of file)"),
            actual.unwrap_or("(end of output)"),
            update::REGENERATE_HINT
        );
    }
}
