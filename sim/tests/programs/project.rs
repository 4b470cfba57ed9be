//! Tests that the programs of a user's project run as they do in the user's shell.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::c_compiler::cc;
use crate::program::{SYSTEM_PATH, assert_golden, scratch_dir, wavetank_command};
use crate::programs::syscalls::require_tool;

/// Creates a project with `files`. Those that start with `#!` are executable.
fn create_project(name: &str, files: &[(&str, &str)]) -> PathBuf {
    let project = scratch_dir(name);
    fs::create_dir(project.join(".git")).unwrap();
    for (name, text) in files {
        let path = project.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        if text.starts_with("#!") {
            fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
        }
    }
    project
}

/// Runs the command `line` once in `project`, with `path` ahead of the system's directories and
/// further `settings` of the workload. Returns the report.
fn run_in(project: &Path, line: &str, path: &[&str], settings: &str) -> String {
    let scenario = format!(
        "title = 'test'\nprofile = 'ssd_lan'\n[cluster]\nhosts = 1\nprogram = 'sleep 1000'\n\
         [[workload]]\nkind = 'program'\nrun = '''{line}'''\ncount = 1\n{settings}\n\
         [check]\nalways = ['command_succeeds']\n"
    );
    fs::write(project.join("scenario.toml"), scenario).unwrap();
    let path: String =
        path.iter().map(|entry| format!("{}:", project.join(entry).display())).collect();
    let mut command = wavetank_command(project, &["run", "scenario.toml", "--trace", "full"]);
    let output = command.env("PATH", path + SYSTEM_PATH).output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

fn assert_prints(report: &str, line: &str) {
    assert!(report.contains("PASS") && report.contains(&format!("prints: {line} ")), "{report}");
}

#[test]
fn a_path_may_pass_through_a_hidden_directory() {
    let project = create_project("project_detour", &[]);
    let outside = std::env::temp_dir().join(format!("wavetank-detour-{}", std::process::id()));
    fs::create_dir_all(outside.join("a")).unwrap();
    fs::create_dir_all(outside.join("b")).unwrap();
    fs::copy("/bin/echo", outside.join("b/echo")).unwrap();
    let report = run_in(&project, &format!("{}/a/../b/echo found", outside.display()), &[], "");
    fs::remove_dir_all(outside).unwrap();
    assert_prints(&report, "found");
}

#[test]
fn the_home_of_root_is_hidden() {
    let project = create_project("project_root_home", &[]);
    // Only the way to a checkout there is visible.
    let visible = project.strip_prefix("/root").ok().and_then(|it| it.iter().next());
    let expected = visible.map_or("none".into(), |name| name.to_string_lossy());
    assert_prints(
        &run_in(&project, "sh -c 'ls -A /root 2> /dev/null || echo none'", &[], ""),
        &expected,
    );
}

#[test]
fn a_command_sees_its_interpreter_and_its_libraries_in_a_hidden_directory() {
    let home = std::env::temp_dir().join(format!("wavetank-home-{}", std::process::id()));
    let script =
        format!("#!{0}/shell/bin/sh\ntest -e {0}/private || echo interpreted\n", home.display());
    let library = "const char *text(void) { return \"linked\"; }";
    let main = "#include <stdio.h>\nconst char *text(void); int main(void) { puts(text()); }";
    let project = create_project(
        "project_home",
        &[("script", &script), ("text.c", library), ("main.c", main)],
    );
    fs::create_dir_all(home.join("shell/bin")).unwrap();
    fs::create_dir_all(home.join("lib")).unwrap();
    fs::copy("/bin/sh", home.join("shell/bin/sh")).unwrap();
    fs::write(home.join("private"), "").unwrap();
    let lib = home.join("lib").display().to_string();
    cc(&project, &["-shared", "-fPIC", "-o", &format!("{lib}/libtext.so"), "text.c"]);
    cc(&project, &["-o", "main", "main.c", "-L", &lib, "-ltext", &format!("-Wl,-rpath,{lib}")]);
    fs::create_dir(home.join("versions")).unwrap();
    symlink("/usr", home.join("versions/1")).unwrap();
    let through_link = format!("{}/versions/1/bin/echo installed", home.display());
    let reports =
        ["./script", "./main", through_link.as_str()].map(|line| run_in(&project, line, &[], ""));
    fs::remove_dir_all(home).unwrap();
    assert_prints(&reports[0], "interpreted");
    assert_prints(&reports[1], "linked");
    assert_prints(&reports[2], "installed");
}

#[test]
fn commands_are_found_in_path_and_in_node_modules() {
    let files = [
        ("tools/outer", "#!/bin/sh\necho outer $(inner) $(linter)\n"),
        ("tools/inner", "#!/bin/sh\necho inner\n"),
        ("node_modules/linter/cli", "#!/bin/sh\nbasename $(dirname $(readlink -f $0))\n"),
        ("node_modules/.bin/other", ""),
    ];
    let project = create_project("project_path", &files);
    symlink("../linter/cli", project.join("node_modules/.bin/linter")).unwrap();
    assert_prints(&run_in(&project, "outer", &["tools"], ""), "outer inner linter");
    assert_prints(&run_in(&project, "linter", &[], ""), "linter");
    assert!(run_in(&project, "outer", &[], "").contains("there is no program `outer`"));
}

#[test]
#[ignore = "slow tier"]
fn virtualenv_and_python_modules_work() {
    require_tool(&["python3", "--version"]);
    let main = "import installed, os\nprint(installed.NAME, os.getcwd())\n";
    let project = create_project("project_venv", &[("app/__main__.py", main)]);
    let install = "python3 -m venv --without-pip .venv && cd .venv/lib/*/site-packages && \
                   echo 'NAME = \"installed\"' > installed.py";
    let mut shell = Command::new("sh");
    shell.args(["-c", install]).current_dir(&project).env("PATH", SYSTEM_PATH);
    assert!(shell.status().unwrap().success());
    assert_prints(&run_in(&project, ".venv/bin/python -m app", &[], ""), "installed /data");
    assert_prints(&run_in(&project, "python -m app", &[".venv/bin"], ""), "installed /data");
    assert!(run_in(&project, "python3 -m app", &[], "").contains("No module named 'installed'"));
}

#[test]
fn failed_open_of_a_project_file_suggests_the_copy() {
    let files =
        [("start", "#!/bin/sh\necho more >> conf/log; cat conf/name\n"), ("conf/name", "copied\n")];
    let project = create_project("project_copy", &files);
    let report = run_in(&project, "./start", &[], "");
    assert!(!report.contains("PASS") && report.contains("`--copy-project`"), "{report}");
    assert_prints(&run_in(&project, "./start", &[], "copy_project = 'on'"), "copied");
    assert!(!project.join("conf/log").exists());
}

#[test]
fn initial_file_can_have_a_path_in_the_project() {
    let project = create_project("project_files", &[("source", "given\n")]);
    let path = project.join("etc/conf").display().to_string();
    let node = format!("[cluster.config]\nfiles = 'source:{path}'\nrun = 'tail -f {path}'");
    assert_prints(&run_in(&project, "true", &[], &node), "given");
}

#[test]
fn project_looks_the_same_in_every_checkout() {
    let list = "#!/bin/sh\ncd $(dirname $0); pwd; find . -name '*.py*' -printf '%p %i %T@\\n'\n";
    let printed_in = |name: &str, files: &[(&str, &str)]| {
        let report = run_in(&create_project(name, files), "./list", &[], "");
        let lines =
            report.lines().filter(|line| line.contains("prints:") || line.contains("digest"));
        lines.map(str::to_string).collect::<Vec<_>>()
    };
    let first = printed_in("checkout", &[("list", list), ("a.py", ""), ("b.py", "")]);
    let files = [("b.py", ""), ("a.py", ""), ("__pycache__/a.pyc", ""), ("list", list)];
    assert!(first.iter().any(|line| line.contains("./a.py")), "{first:?}");
    assert_eq!(printed_in("checkout_elsewhere", &files), first);
}

#[test]
fn golden_syscall_table() {
    let page = include_str!("../../docs/syscalls.md");
    let introduction = &page[..page.find("| treatment").unwrap()];
    assert_golden(
        "../../docs/syscalls.md",
        &format!("{introduction}{}", programs::syscall_table()),
    );
}
