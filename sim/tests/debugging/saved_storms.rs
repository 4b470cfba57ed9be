//! A scenario that `storm` has saved runs from any directory and in another checkout, with the same
//! digest.

use std::fs;
use std::path::Path;

use super::project::{Printed, Project};
use crate::programs::syscalls::require_tool;

const STORM: &str = "storm --seed 0 --calm --duration 1s --format json";

/// Copies a project to a longer path, and gives its files other mtimes.
fn second_checkout(project: &Project, name: &str) -> Project {
    let copy = Project::new(&format!("{name}_in_another_checkout"));
    let script = format!(
        "cp -R '{}/.' . && find . -exec touch -h -d '2001-02-03' {{}} +",
        project.directory.display()
    );
    copy.shell(&script).assert(0, &[]);
    copy
}

/// Runs the saved `scenario` from the root directory.
fn run_from_elsewhere(project: &Project, scenario: &str) -> Printed {
    let mut command = project.command_in(Path::new("/"), "run --format json --logs");
    Printed::of(command.arg(project.directory.join(scenario)))
}

#[test]
fn saved_scenario_replays_from_another_directory_and_checkout() {
    let project = Project::new("saved");
    let server = "#!/bin/sh\necho $0; stat -c '%Y %i' $0 $1; cat $1 extra; sleep 1000\n";
    project.write_executable("server.sh", server);
    project.write_executable("client.sh", "#!/bin/sh\necho $0\n");
    project.write("server.conf", "configured\n");
    project.write("extra", "copied\n");
    let flags = "--client ./client.sh --file extra --save tests/storm.toml";
    let storm = project.run(&format!("{STORM} {flags} -- ./server.sh server.conf"));
    let digest = storm.assert(0, &[]).json()["digest"].clone();
    assert_eq!(run_from_elsewhere(&project, "tests/storm.toml").json()["digest"], digest);

    let copy = second_checkout(&project, "saved");
    fs::remove_dir_all(&project.directory).unwrap();
    let run = run_from_elsewhere(&copy, "tests/storm.toml");
    run.assert(0, &["n1 out | configured", "n1 out | copied", "c1 out | /project/client.sh"]);
    assert_eq!(run.json()["digest"], digest);
}

#[test]
fn awkward_text_reaches_the_program_from_a_saved_scenario() {
    let project = Project::new("awkward");
    project
        .write_executable("it's.sh", "#!/bin/sh\nprintf '<%s>\\n' \"$@\" \"$TEXT\"; sleep 1000\n");
    let text = "it's \"$HOME\" {x} \\ é\n''' #";
    let flags = format!("{STORM} --hosts 2 --client true --save storm.toml --env");
    let mut storm = project.command(&flags);
    // The quotes of the last argument are repeated for each host.
    storm.args([&format!("TEXT={text}"), "--", "./it's.sh", text, "", "$x {hosts|'{host}'}"]);
    let digest = Printed::of(&mut storm).assert(0, &[]).json()["digest"].clone();
    let run = run_from_elsewhere(&project, "storm.toml");
    let lines = ["| <it's \"$HOME\" {x} \\ é", "| ''' #>"];
    run.assert(0, &[&lines[..], &["| <>", "| <$x 'n1','n2'>"], &lines].concat());
    assert_eq!(run.json()["digest"], digest);
}

#[test]
fn origin_depends_on_the_programs_and_not_on_the_checkout() {
    let project = Project::new("origin");
    project.write_executable("server.sh", "#!/bin/sh\nsleep 1.5; exit 1\n");
    project.run(&format!("{STORM} --client true --save storm.toml -- ./server.sh"));
    let origin = |project| run_from_elsewhere(project, "storm.toml").json()["origin"].clone();
    let first = origin(&project);
    let copy = second_checkout(&project, "origin");
    assert_eq!(origin(&copy), first);
    copy.write_executable("server.sh", "#!/bin/sh\nsleep 1.5; exit 2\n");
    assert_ne!(origin(&copy)["build"], first["build"]);
}

#[test]
fn copy_project_starts_the_server_and_the_client_in_a_copy() {
    let project = Project::new("copy");
    project
        .write_executable("server.sh", "#!/bin/sh\ncat conf/a && echo b > conf/a && sleep 1000\n");
    project.write_executable("client.sh", "#!/bin/sh\ncat conf/a\n");
    project.write("conf/a", "a\n");
    let hint = "hint: cat did not find `conf`";
    let without_copy = project.run("storm --seed 0 --client ./client.sh -- ./server.sh");
    without_copy.assert(6, &["NOT TESTED", hint, "--copy-project"]);
    let with_copy =
        project.run(&format!("{STORM} --client ./client.sh --copy-project -- ./server.sh"));
    with_copy.assert(0, &["\"verdict\":\"pass\""]);
    assert_eq!(fs::read_to_string(project.directory.join("conf/a")).unwrap(), "a\n");
}

#[test]
fn fingerprint_of_a_copy_covers_what_affects_the_run() {
    let project = Project::new("fingerprint");
    project.write_executable("helper", "#!/bin/sh\n");
    project.write("a.conf", "a\n");
    // Only a failing run has an origin.
    project.write_scenario("sh -c 'sleep 1; exit 1' ");
    let origin_after = |change: &str| {
        let run = "wavetank run test.toml --set cluster.config.copy_project=on --format json";
        let result = project.shell(&format!("{change}\n{run}")).json();
        (result["origin"]["build"].as_str().unwrap().to_string(), result["digest"].clone())
    };
    let mut previous = origin_after("");
    for change in ["echo b > a.conf", "mv a.conf b.conf", "mkdir empty", "echo : >> helper"] {
        let origin = origin_after(change);
        assert_ne!(origin.0, previous.0, "{change}");
        previous = origin;
    }
    assert_eq!(origin_after("mkdir -p faults/plans; echo > faults/plans/a.toml"), previous);
}

#[test]
#[ignore = "slow tier: needs Python's venv"]
fn activated_virtualenv_is_found_without_activation() {
    let project = Project::new("virtualenv");
    require_tool(&["python3", "-c", "import venv"]);
    let setup = "/usr/bin/python3 -m venv --without-pip .venv && \
                 echo 'print(\"imported\", flush=True)' > $(echo .venv/lib/*/site-packages)/dependency.py";
    project.shell(setup).assert(0, &[]);
    project.write("server.py", "import dependency, time\ntime.sleep(1000)\n");
    project.write_executable("client.py", "#!/usr/bin/env python3\nimport dependency\n");
    let storm = project.shell(&format!(
        ". .venv/bin/activate; wavetank {STORM} --client ./client.py --save storm.toml -- python -m server"
    ));
    let digest = storm.assert(0, &[]).json()["digest"].clone();

    let copy = second_checkout(&project, "virtualenv");
    let run = run_from_elsewhere(&project, "storm.toml");
    assert_eq!(run.assert(0, &["n1 out | imported", "c1 out | imported"]).json()["digest"], digest);
    fs::remove_dir_all(&project.directory).unwrap();
    run_from_elsewhere(&copy, "storm.toml").assert(0, &["n1 out | imported", "c1 out | imported"]);
}
