//! A scratch directory in which a test writes a user's files and runs `wavetank`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use serde_json::Value;

use crate::program::{parse_json_lines, scratch_dir, wavetank_command};

/// A directory in which a test writes its files and runs the program.
pub struct TestDir(pub PathBuf);

/// A command's exit code, and its stdout and stderr, both verbatim (`raw_text`) and with whitespace
/// collapsed (`collapsed_text`).
pub struct CommandOutput {
    pub exit_code: i32,
    pub raw_text: String,
    pub collapsed_text: String,
    stdout: Vec<u8>,
}

impl CommandOutput {
    #[track_caller]
    pub fn assert_exit_and_phrases(&self, code: i32, phrases: &[&str]) {
        assert_eq!(self.exit_code, code, "{}", self.raw_text);
        for phrase in phrases {
            assert!(
                self.collapsed_text.contains(phrase),
                "`{phrase}` is missing:\n{}",
                self.raw_text
            );
        }
    }
}

impl TestDir {
    pub fn new(name: &str) -> TestDir {
        TestDir(scratch_dir(&format!("clients_{name}")))
    }

    pub fn write_file(&self, name: &str, text: &str) -> &TestDir {
        fs::write(self.0.join(name), text).unwrap();
        fs::set_permissions(self.0.join(name), fs::Permissions::from_mode(0o755)).unwrap();
        self
    }

    /// Runs `wavetank` with the space-separated arguments in `line`.
    pub fn run_wavetank(&self, line: &str) -> CommandOutput {
        self.run_with_arguments(&line.split(' ').collect::<Vec<_>>())
    }

    pub fn run_with_arguments(&self, arguments: &[&str]) -> CommandOutput {
        let output = wavetank_command(&self.0, arguments)
            .env("WAVETANK_STATE", self.0.join("state"))
            .output()
            .unwrap();
        let raw_text = String::from_utf8([&output.stdout[..], &output.stderr].concat()).unwrap();
        let collapsed_text = raw_text.split_whitespace().collect::<Vec<_>>().join(" ");
        CommandOutput {
            exit_code: output.status.code().unwrap(),
            raw_text,
            collapsed_text,
            stdout: output.stdout,
        }
    }

    /// Parses stdout alone, since a run that is slow reports its progress on stderr.
    pub fn run_json(&self, line: &str) -> Vec<Value> {
        parse_json_lines(&self.run_wavetank(line).stdout)
    }
}
