//! A user's project in a scratch directory, with its own state directory beside it.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::Value;

use crate::c_compiler::cc;
use crate::program::{parse_json_lines, scratch_dir, wavetank_command};

pub struct Project {
    pub directory: PathBuf,
    pub state: PathBuf,
}

/// What a command returned.
pub struct Printed {
    pub code: Option<i32>,
    pub stdout: String,
    pub stderr: String,
}

impl Project {
    /// Creates an empty checkout.
    pub fn new(name: &str) -> Project {
        let scratch = scratch_dir(&format!("debugging_{name}"));
        let directory = scratch.join("project");
        fs::create_dir_all(directory.join(".git")).unwrap();
        Project { directory, state: scratch.join("state") }
    }

    /// Creates a project with the executable `server`.
    pub fn with_c_server(name: &str, source: &str, flags: &str) -> Project {
        let project = Project::new(name);
        project.write("server.c", source);
        let arguments = shlex::split(&format!("-g -o server server.c {flags}")).unwrap();
        cc(&project.directory, &Vec::from_iter(arguments.iter().map(String::as_str)));
        project.write_scenario("./server");
        project
    }

    pub fn write(&self, name: &str, text: &str) {
        let path = self.directory.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    pub fn write_executable(&self, name: &str, text: &str) {
        self.write(name, text);
        fs::set_permissions(self.directory.join(name), fs::Permissions::from_mode(0o755)).unwrap();
    }

    /// Writes `test.toml`: two hosts run `server`, and a client runs for two seconds.
    pub fn write_scenario(&self, server: &str) {
        let text = format!(
            "title = 'test'\nprofile = 'ssd_lan'\nboot = '0s'\nduration = '3s'\n[cluster]\nhosts = 2\n\
             program = '''{server}'''\n[[workload]]\nkind = 'program'\nrun = 'echo client'\n\
             count = 4\nthink = '500ms..500ms'\n[check]\nalways = ['command_succeeds']\n"
        );
        self.write("test.toml", &text);
    }

    /// Returns the command that runs `wavetank` in `directory` with the words of `line`.
    pub fn command_in(&self, directory: &Path, line: &str) -> Command {
        let mut command = wavetank_command(directory, &line.split(' ').collect::<Vec<_>>());
        command.env("WAVETANK_STATE", &self.state);
        command
    }

    pub fn command(&self, line: &str) -> Command {
        self.command_in(&self.directory, line)
    }

    pub fn run(&self, line: &str) -> Printed {
        Printed::of(&mut self.command(line))
    }

    /// Runs a shell script in the project. It can call `wavetank`.
    pub fn shell(&self, script: &str) -> Printed {
        let script = format!("wavetank() {{ \"$BINARY\" \"$@\"; }}\n{script}");
        let mut command = Command::new("bash");
        command.args(["-c", &script]).current_dir(&self.directory);
        command.env("BINARY", env!("CARGO_BIN_EXE_wavetank")).env("WAVETANK_STATE", &self.state);
        Printed::of(command.env_remove("DEBUGINFOD_URLS").env_remove("GITHUB_ACTIONS"))
    }
}

impl Printed {
    pub fn of(command: &mut Command) -> Printed {
        let Output { status, stdout, stderr } = command.output().unwrap();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        Printed { code: status.code(), stdout: text(&stdout), stderr: text(&stderr) }
    }

    /// Asserts the exit code, and that the output has the `phrases` in order, however it is wrapped.
    #[track_caller]
    pub fn assert(&self, code: i32, phrases: &[&str]) -> &Printed {
        let text = format!("{}{}", self.stdout, self.stderr);
        assert_eq!(self.code, Some(code), "{text}");
        let collapsed = text.split_whitespace().collect::<Vec<_>>().join(" ");
        let mut rest = collapsed.as_str();
        for phrase in phrases {
            let Some((_, after)) = rest.split_once(phrase) else {
                panic!("`{phrase}` is missing or out of order:\n{text}");
            };
            rest = after;
        }
        self
    }

    /// The last line of stdout, all of which must be JSON.
    #[track_caller]
    pub fn json(&self) -> Value {
        parse_json_lines(self.stdout.as_bytes()).pop().unwrap_or_else(|| panic!("{}", self.stderr))
    }

    /// The rest of the line of stdout in which `label` first appears.
    #[track_caller]
    pub fn after(&self, label: &str) -> &str {
        let found = self.stdout.lines().find_map(|line| line.split_once(label));
        found.unwrap_or_else(|| panic!("`{label}` is missing:\n{}", self.stdout)).1.trim()
    }
}
