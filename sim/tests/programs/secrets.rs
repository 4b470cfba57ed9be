//! Tests that the values of variables reach the programs, and no file that Wavetank writes.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use super::compose::write_project;
use crate::program::wavetank_command;

/// Every value starts with this.
const MARKER: &str = "made-up-marker";
/// Each layer between a compose file and a program would take some of these for its syntax.
const AWKWARD: &str = "made-up-marker it's \"$x\" {id} {api} {hosts|a} {from compose} 100%,a:b \\";
const ENVIRONMENT: [(&str, &str); 4] = [
    ("TOKEN", AWKWARD),
    ("PASSWORD", "made-up-marker-password"),
    ("FLAGS", "made-up-marker-1 'made-up-marker 2'"),
    ("KEY", AWKWARD),
];

const COMPOSE: &str = r#"
services:
  api:
    image: test
    init: true
    command: sh /server $FLAGS
    hostname: ${NAME}
    environment:
      TOKEN:
      URL: postgres://app:${PASSWORD}@db/${DATABASE:-main}
    env_file: api.env
    secrets: [key]
    configs: [settings]
    volumes: ["./server:/server:ro", "${PWD}/expected:/expected:ro"]
    healthcheck: {test: [CMD, grep, -qxF, "${PASSWORD}", /expected], interval: 1s}
    networks: {default: {aliases: ["${NAME}-alias"]}}
  plain:
    image: test
    init: true
    command: sleep ${SECONDS_TO_SLEEP:-9999}
    environment: {TEXT: "{from compose}"}
secrets:
  key: {environment: KEY}
configs:
  settings: {content: "password=${PASSWORD}"}
"#;

/// It exits with 9 if a value is wrong. It also exits with 1 at its second start, so that all reports
/// have a failure.
const SERVER: &str = r#"
for value in "$1" "$2" "$HOSTNAME" "$TOKEN" "$URL" "$FROM_FILE" "$(cat /run/secrets/key)" "$(cat /settings)"; do
    grep -qxF -e "$value" /expected || exit 9
done
mkdir /app/lock || exit 1
sync; exec sleep 9999
"#;

const STORM: &str = "storm --client true --calm --duration 1s --jobs 1";
const REPORTS: &str = "--report r.html --junit r.xml --markdown r.md --failed-seeds failed.txt";

struct Project {
    directory: PathBuf,
    inputs: BTreeSet<PathBuf>,
}

impl Project {
    fn new(name: &str) -> Project {
        let directory = write_project(name, COMPOSE);
        // This makes it the root below which `shrink --keep` writes.
        fs::create_dir_all(directory.join("sim/scenarios")).unwrap();
        let expected = [
            "made-up-marker-1\nmade-up-marker 2\nmade-up-marker-name\nmade-up-marker-password",
            "postgres://app:made-up-marker-password@db/main\npassword=made-up-marker-password",
            "made-up-marker-file-made-up-marker-name",
            AWKWARD,
        ];
        for (name, text) in [
            (".env", "NAME=made-up-marker-name\n"),
            ("api.env", "FROM_FILE=made-up-marker-file-${NAME}\n"),
            ("server", SERVER),
            ("expected", expected.join("\n").as_str()),
        ] {
            fs::write(directory.join(name), text).unwrap();
        }
        Project { inputs: files_below(&directory), directory }
    }

    /// Runs `line` in `ENVIRONMENT` with `changes`, and returns the output, which has no value either.
    #[track_caller]
    fn run_with(&self, changes: &[(&str, Option<&str>)], line: &str, code: i32) -> String {
        let mut command = wavetank_command(&self.directory, &shlex::split(line).unwrap());
        command.envs(ENVIRONMENT).env("PWD", &self.directory);
        command.env("WAVETANK_STATE", self.directory.join("state"));
        command.env("GITHUB_STEP_SUMMARY", self.directory.join("summary.md"));
        for name in ["DOCKER_HOST", "CONTAINER_HOST"] {
            command.env(name, format!("unix://{}/no-engine", self.directory.display()));
        }
        for (name, value) in changes {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        let output = command.output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_eq!(output.status.code(), Some(code), "{line}: {text}");
        assert!(!text.contains(MARKER), "{line}: {text}");
        text.split_whitespace().collect::<Vec<_>>().join(" ")
    }

    #[track_caller]
    fn run(&self, line: &str, code: i32) -> String {
        self.run_with(&[], line, code)
    }

    fn assert_no_file_has_marker(&self) {
        let mut written = &files_below(&self.directory) - &self.inputs;
        // The unpacked image is large, and is older than any value.
        written.retain(|path| !path.starts_with(self.directory.join("state/images")));
        // An export has the project's ordinary files, of which the programs compare with this one.
        written.retain(|path| !path.ends_with("data/expected"));
        assert!(written.iter().any(|path| path.ends_with("results.jsonl")), "{written:?}");
        written.retain(|path| String::from_utf8_lossy(&fs::read(path).unwrap()).contains(MARKER));
        assert_eq!(written, BTreeSet::new());
    }

    /// Saves `s.toml` from a storm of `subject`, and runs each command that writes a file on it.
    fn run_all_commands(&self, subject: &str) {
        let memory = "--known known.jsonl --remember";
        let storm = format!("{STORM} --seeds 0..2 --save s.toml --out storm {REPORTS} {subject}");
        assert!(self.run(&storm, 3).contains("exited with 1"));
        self.assert_no_file_has_marker();
        for (line, code) in [
            (format!("{STORM} --seed 0 {subject}"), 3),
            (format!("merge storm --out merged {REPORTS}"), 3),
            (format!("sweep s.toml --seeds 0..2 --jobs 1 --search=sites.txt --out sweep {memory}"), 3),
            ("sweep s.toml --seeds 0..25 --jobs 1 --set final_fault=none --baseline base.jsonl --remember".into(), 0),
            ("run s.toml --keep-plan plan.toml --keep-trace trace".into(), 3),
            ("run s.toml --report run.html --perfetto run.pftrace --log-dir logs --trace full".into(), 3),
            ("run s.toml --plan plan.toml --format json --keep-history h.edn".into(), 3),
            ("study s.toml --seeds 0..1 --set final_fault=none --vary duration=1s,2s --measure acks --out study --report s.html".into(), 0),
            ("shrink s.toml --seed 0 --keep".into(), 0),
            ("state s.toml --at 1500ms --export files".into(), 0),
            ("verify s.toml --seeds 0..1".into(), 0),
            ("crash s.toml --limit 2 --jobs 1".into(), 3),
            ("show s.toml --seed 0".into(), 0),
        ] {
            self.run(&line, code);
            self.assert_no_file_has_marker();
        }
    }
}

fn files_below(directory: &Path) -> BTreeSet<PathBuf> {
    let mut files = BTreeSet::new();
    for entry in fs::read_dir(directory).unwrap().map(Result::unwrap) {
        match entry.file_type().unwrap() {
            kind if kind.is_dir() => files.extend(files_below(&entry.path())),
            kind if kind.is_file() => _ = files.insert(entry.path()),
            _ => {}
        }
    }
    files
}

/// A server like [`SERVER`] that needs no image, and only the variable `TOKEN`.
const COMMAND: &str = r#"--env TOKEN -- sh -c 'grep -qxF -e "$TOKEN" $0 || exit 9; mkdir lock || exit 1; sync; sleep 9999' expected"#;

#[test]
#[ignore = "slow tier"]
fn no_file_of_any_command_has_the_marker() {
    Project::new("secrets_all_compose").run_all_commands("--compose compose.yaml");
    let project = Project::new("secrets_all_command");
    project.run_all_commands(COMMAND);
    let tune = "tune --client true --seeds 0..1 --jobs 1 --set final_fault=none --out tuned --report t.html";
    project.run(&format!("{tune} --choose cluster.config.processors {COMMAND}"), 5);
    let check = r#"--check 'test -n "$TOKEN" && { ! test -e saved || grep -q all saved; }'"#;
    let save = r#"sh -c 'grep -qxF -e "$TOKEN" expected && echo all > saved'"#;
    project.run(
        &format!("crash --env TOKEN --jobs 1 --export states --format json {check} -- {save}"),
        1,
    );
    project.assert_no_file_has_marker();
}

#[test]
fn a_compose_scenario_refers_to_its_variables() {
    let project = Project::new("secrets_compose");
    let storm = format!("{STORM} --seed 0 --compose . --save s.toml --out out {REPORTS}");
    assert!(project.run(&storm, 3).contains("exited with 1"));
    project.assert_no_file_has_marker();
    let saved = fs::read_to_string(project.directory.join("s.toml")).unwrap();
    assert!(saved.contains("run = \"sleep 9999\""), "{saved}");

    let replay = "run s.toml --set final_fault=none";
    project.run_with(&[("DATABASE", Some("only_here")), ("PWD", Some("/"))], replay, 0);
    assert!(project.run_with(&[("KEY", Some("other"))], replay, 6).contains("exited with 9"));
    for (name, _) in ENVIRONMENT {
        assert!(project.run_with(&[(name, None)], replay, 65).contains(&format!("set {name} in")));
    }
    for (file, name) in [("api.env", "FROM_FILE"), (".env", "NAME")] {
        fs::remove_file(project.directory.join(file)).unwrap();
        let error = project.run(replay, 65);
        assert!(error.contains(&format!("{name} in the environment")), "{error}");
    }
}

#[test]
fn another_value_makes_stored_results_stale() {
    for subject in ["--compose compose.yaml", COMMAND] {
        let project = Project::new("secrets_stale");
        project.run(&format!("{STORM} --seed 0 --final-fault none --save s.toml {subject}"), 0);
        project.assert_no_file_has_marker();
        let sweep = "sweep s.toml --seeds 0..1 --jobs 1";
        project.run(sweep, 0);
        assert!(!project.run_with(&[("UNRELATED", Some("1"))], sweep, 0).contains("starting over"));
        assert!(project.run_with(&[("TOKEN", Some("other"))], sweep, 6).contains("exited with 9"));
        assert!(
            project
                .run_with(&[("TOKEN", None)], sweep, 65)
                .contains("set TOKEN in the environment")
        );
    }
}

#[test]
fn env_without_a_value_works_as_in_docker() {
    let project = Project::new("secrets_docker");
    let flags = "--env A=given --env A --env B --env B=given --env LANG";
    let server = "sh -c 'test $A,$B,$LANG = mine,given, && sleep 9999'";
    let own = [("A", Some("mine")), ("B", Some("mine")), ("LANG", None)];
    let output = project.run_with(&own, &format!("{STORM} --seed 0 {flags} -- {server}"), 0);
    assert!(output.contains("--env LANG: it is not set"), "{output}");
}

#[test]
fn saved_scenarios_run_with_values_and_with_references() {
    let project = Project::new("secrets_released");
    let saved = crate::program::project_root().join("sim/tests/released");
    for name in ["compose_values.toml", "compose_references.toml"] {
        fs::copy(saved.join(name), project.directory.join(name)).unwrap();
        project.run(&format!("run {name} --set final_fault=none"), 0);
    }
}
