//! Tests the `crash` command, and through it what each syscall makes durable.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use crate::c_compiler::cc;
use crate::program::{parse_json_lines, project_root, scratch_dir, wavetank_command};
use crate::programs::syscalls::require_tool;

/// Returns the exit code, and stdout followed by stderr.
pub fn crash(directory: &Path, arguments: &[&str]) -> (i32, String) {
    let output = wavetank_command(directory, &[&["crash"], arguments].concat()).output().unwrap();
    (
        output.status.code().unwrap(),
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
    )
}

fn crash_json(directory: &Path, arguments: &[&str]) -> Value {
    let output = wavetank_command(directory, &[&["crash", "--format", "json"], arguments].concat())
        .output()
        .unwrap();
    parse_json_lines(&output.stdout).pop().unwrap_or_else(|| panic!("{output:?}"))
}

/// A directory in which the file `db` has the text `old`.
pub fn directory_with_db(name: &str) -> PathBuf {
    let directory = scratch_dir(name);
    fs::write(directory.join("db"), "old").unwrap();
    directory
}

/// Builds the manual's example with the compiler's `flags`.
fn build_example(name: &str, flags: &[&str]) -> PathBuf {
    let source = project_root().join("sim/examples/crash");
    let directory = directory_with_db(name);
    for file in ["save.c", "check.sh"] {
        fs::copy(source.join(file), directory.join(file)).unwrap();
    }
    cc(&directory, &[&["-g", "-o", "save", "save.c"], flags].concat());
    directory
}

const SAVE: [&str; 5] = ["--check", "./check.sh", "--", "./save", "new"];

fn under<'a>(model: &'a str, arguments: &[&'a str]) -> Vec<&'a str> {
    [&["--crash-model", model], arguments].concat()
}

#[test]
fn the_example_fails_as_the_manual_shows() {
    let directory = build_example("crash_example", &[]);
    let (code, report) = crash(&directory, &SAVE);
    let without_timing = |text: &str| -> Vec<String> {
        let cut = |line: &str| line.split(" states in ").next().unwrap().to_string();
        text.lines().map(cut).collect()
    };
    let page = fs::read_to_string(project_root().join("sim/docs/file-system.md")).unwrap();
    assert_eq!(
        without_timing(&report),
        without_timing(crate::pages::code_blocks(&page, "text")[0])
    );
    assert_eq!(code, 1);
    assert_eq!(fs::read_to_string(directory.join("db")).unwrap(), "old");
}

#[test]
fn the_fixed_example_passes_under_every_model() {
    let directory = build_example("crash_fixed", &["-DFIXED"]);
    for model in ["ext4", "btrfs", "posix"] {
        let result = crash_json(&directory, &under(model, &SAVE));
        assert!(result["verdict"] == "pass" && result["states"] == 3, "{result}");
    }
}

#[test]
fn an_exported_state_fails_the_check_natively() {
    let directory = build_example("crash_export", &[]);
    let export = scratch_dir("crash_exported");
    let arguments = [&["--export", export.to_str().unwrap()], &SAVE[..]].concat();
    assert_eq!(crash(&directory, &under("btrfs", &arguments)).0, 1);
    let mut check = Command::new("./check.sh");
    check.current_dir(export.join("1/data")).env("WAVETANK_STDOUT", export.join("1/stdout"));
    let output = check.output().unwrap();
    assert_eq!((output.status.code(), &output.stdout[..]), (Some(1), &b"db has \"\"\n"[..]));
    let (code, report) = crash(&directory, &under("btrfs", &arguments));
    assert!(code == 64 && report.contains("is not empty"), "{report}");
}

#[test]
fn an_export_with_many_files_is_whole() {
    let directory = directory_with_db("crash_many_files");
    (0..2000).for_each(|it| fs::write(directory.join(format!("f{it}")), format!("{it}")).unwrap());
    let export = scratch_dir("crash_many_exported");
    let arguments = ["--check", "test -s db", "--", "sh", "-c", "echo new > db"];
    let exporting = [&["--export", export.to_str().unwrap()], &arguments[..]].concat();
    assert_eq!(crash(&directory, &exporting).0, 1);
    let data = export.join("1/data");
    let read = |number| fs::read_to_string(data.join(format!("f{number}"))).unwrap();
    assert!((0..2000).all(|number| read(number) == format!("{number}")));
    let (code, report) = crash(&data, &arguments);
    assert!(code == 64 && report.contains("before the command has changed"), "{report}");
}

#[test]
fn the_result_does_not_depend_on_the_number_of_jobs_and_is_documented() {
    let directory = directory_with_db("crash_jobs");
    let run = |jobs| {
        let command = "for n in 1 2 3 4 5 6; do echo $n > f$n; done; echo new > db";
        let mut result = crash_json(
            &directory,
            &[
                "--jobs",
                jobs,
                "--limit",
                "30",
                "--check",
                "grep -q . db",
                "--",
                "sh",
                "-c",
                command,
            ],
        );
        result["seconds"].take();
        result
    };
    let result = run("1");
    assert_eq!(result, run("4"));
    assert!(result["tried"] == 30 && result["power_losses"].as_u64() > Some(30), "{result}");
    assert_eq!(result["findings"][0]["kind"], "not_atomic");
    let page = fs::read_to_string(project_root().join("sim/docs/output.md")).unwrap();
    for field in result.as_object().unwrap().keys() {
        assert!(page.contains(&format!("`{field}`")), "sim/docs/output.md lacks `{field}`");
    }
}

#[test]
fn a_test_that_cannot_find_anything_does_not_pass() {
    let directory = directory_with_db("crash_mistakes");
    let cases = [
        ("true", "echo new > db", 6, "the check also succeeds"),
        ("test -s db", "cat db", 6, "changed no file"),
        ("grep -q new db", "echo new > db", 64, "before the command has changed anything"),
        ("grep -q old db", "echo new > db", 64, "after the command, without a power loss"),
        ("./missing.sh", "echo new > db", 64, "not found"),
        ("test -s db", "echo broken >&2; exit 3", 64, "exited with 3\n    broken"),
        ("test -s db", "sleep 100", 64, "--timeout"),
    ];
    for (check, command, expected_code, expected_text) in cases {
        let (code, report) = crash(&directory, &["--check", check, "--", "sh", "-c", command]);
        assert!(
            code == expected_code && report.contains(expected_text),
            "{check}; {command}: {report}"
        );
    }
}

#[test]
fn absolute_paths_refer_to_the_copy() {
    let directory = directory_with_db("crash_absolute");
    let db = directory.join("db").display().to_string();
    let (code, report) =
        crash(&directory, &["--check", "test -s db", "--", "sed", "-i.bak", "s/old/new/", &db]);
    assert!(code == 1 && report.contains("after `rename(db, db.bak)`"), "{report}");
    fs::write(directory.join("save.sh"), format!("echo new > {db}")).unwrap();
    let (code, report) = crash(&directory, &["--check", "test -s db", "--", "sh", "save.sh"]);
    assert!(code == 64 && report.contains("through its absolute path"), "{report}");
}

#[test]
fn deletions_timestamps_and_background_processes_are_not_overlooked() {
    let directory = directory_with_db("crash_overlooked");
    let cases = [
        ("test ! -e db", "rm db", 1, "`unlink(db)` had not persisted"),
        ("test ! -e db", "rm db; sync .", 0, "PASS"),
        ("test $(stat -c %Y db) = 5", "touch -d @5 db", 1, "`utimensat(db)` had not persisted"),
        ("test $(stat -c %Y db) = 5", "touch -d @5 db; sync db", 0, "PASS"),
        ("test ! -e db", "rm db; sync .; sleep 9 &", 0, "was still running"),
    ];
    for (promise, command, expected_code, expected_text) in cases {
        let check = format!("[ -z \"$WAVETANK_EXIT_CODE\" ] || {promise}");
        let (code, report) = crash(&directory, &["--check", &check, "--", "sh", "-c", command]);
        assert!(code == expected_code && report.contains(expected_text), "{command}: {report}");
    }
}

#[test]
fn the_classic_mistakes_fail_under_the_default_model() {
    let directory = directory_with_db("crash_classic");
    let noise = "for n in $(seq 300); do printf x >> log; done";
    let cases = [
        ("printf new > t; mv t db", 1, "`rename(t, db)` persisted but `write(t, 0..3)`"),
        ("printf new > t; mv t db; sync db .", 1, "an fsync of `t` before the rename"),
        ("printf new > t; sync t; rm db; mv t db", 1, "after `unlink(db)` and before `rename"),
        ("printf new >> db", 1, "only the new size, and not the data, of `write(db, 3..6)`"),
        ("printf new >> db; sync db", 0, "PASS"),
        ("printf new > t; sync t; mv t db", 0, "PASS"),
    ];
    for (save, expected_code, expected_text) in cases {
        let command = format!("{noise}; sync log; {save}");
        let check = "grep -qx -e old -e new -e oldnew db && test $(tr -cd '\\0' < db | wc -c) = 0";
        let (code, report) =
            crash(&directory, &["--limit", "100", "--check", check, "--", "sh", "-c", &command]);
        let report = report.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(code == expected_code && report.contains(expected_text), "{save}: {report}");
    }
}

#[test]
fn the_check_runs_once_for_states_that_differ_only_in_what_it_does_not_read() {
    let directory = directory_with_db("crash_unread");
    let command = "for n in $(seq 30); do echo $n >> log; done; printf new > t; sync t; mv t db";
    let result = crash_json(&directory, &["--check", "test -s db", "--", "sh", "-c", command]);
    // The old text, and then both texts after the exit and before it.
    assert!(result["verdict"] == "pass" && result["states"] == 4, "{result}");
    assert!(result["tried"].as_u64() > Some(500), "{result}");
}

/// Each check fails only in a state between the first and the last, which it tells from them in another way.
#[test]
fn every_way_of_reading_tells_states_apart() {
    let directory = directory_with_db("crash_reads");
    fs::create_dir(directory.join("d")).unwrap();
    fs::write(directory.join("d/f"), "old").unwrap();
    fs::create_dir(directory.join("empty")).unwrap();
    let passing_file = ": > empty/x; rm empty/x";
    let cases = [
        ("test ! -e empty/x", passing_file),
        ("test \"$(echo empty/*)\" = 'empty/*'", passing_file),
        ("rmdir empty", passing_file),
        ("mv -T d empty", passing_file),
        ("test -w d/f", "chmod 400 d/f; chmod 600 d/f"),
        ("test $(stat -c %h d/f) = 1", "ln d/f g; rm g"),
        ("test $(stat -c %h empty) = 2", "mkdir empty/x; rmdir empty/x"),
        ("test $(($(stat -f -c '%b - %f' .))) -lt 1000", "head -c 9000000 /dev/zero > x; rm x"),
        ("mv d e && test -s e/f", "mv d/f g; mv g d/f"),
        ("test ! -e flag || grep -q old d/f", ": > flag; echo new > d/f; rm flag"),
        ("! grep -q begun $WAVETANK_STDOUT || test -e x", "echo begun; : > x"),
    ];
    for (check, command) in cases {
        let (code, report) =
            crash(&directory, &["--limit", "200", "--check", check, "--", "sh", "-c", command]);
        assert_eq!(code, 1, "{check}: {report}");
    }
}

/// Each script puts `new` at offset 4096 of `db`, which must then be durable, or must not.
#[test]
fn each_syscall_promises_what_linux_does() {
    require_tool(&["python3", "--version"]);
    let directory = scratch_dir("crash_promises");
    fs::write(directory.join("db"), "old.".repeat(3072)).unwrap();
    let prelude = "from os import *\nimport ctypes, mmap, time\nfd = open('db', O_RDWR)\n\
        def put(fd=fd): pwrite(fd, b'new', 4096)\n\
        def store(view): view[4096:4099] = b'new'; return view\n";
    let cases = [
        ("put()", "fail"),
        ("put(); fdatasync(fd)", "pass"),
        ("put(); fsync(open('db', O_RDONLY))", "pass"),
        ("put(); fsync(open('.', O_RDONLY))", "fail"),
        ("put(); sync()", "pass"),
        ("put(open('db', O_WRONLY | O_DSYNC))", "pass"),
        ("put(); write(open('db', O_WRONLY | O_SYNC), b'x')", "fail"),
        ("pwritev(fd, [b'new'], 4096, RWF_DSYNC)", "pass"),
        ("put(); assert not ctypes.CDLL(None).sync_file_range(fd, 0, 0, 7)", "fail"),
        ("put(); time.sleep(20)", "fail"),
        ("put(); time.sleep(40)", "pass"),
        ("store(mmap.mmap(fd, 0)).close()", "fail"),
        ("store(mmap.mmap(fd, 0)).close(); fsync(fd)", "pass"),
        ("store(mmap.mmap(fd, 0)).flush(4096, 1)", "pass"),
        ("store(mmap.mmap(fd, 0)).flush(0, 4096)", "fail"),
        ("view = mmap.mmap(fd, 0); view.resize(1 << 24); store(view).flush()", "pass"),
        ("view = store(mmap.mmap(fd, 0)); time.sleep(40)", "pass"),
        ("link('db', 'other'); fd = open('other', O_RDWR); put(fd); fsync(fd)", "pass"),
    ];
    let check = "[ -z \"$WAVETANK_EXIT_CODE\" ] || grep -q new db";
    for (script, expected) in cases {
        let result = crash_json(
            &directory,
            &["--check", check, "--", "python3", "-Sc", &format!("{prelude}{script}")],
        );
        assert_eq!(result["verdict"], expected, "{script}: {result}");
    }
}

/// A scenario for an HTTP store that replaces a file for each put, and then runs `finish`.
fn write_store_scenario(name: &str, finish: &str) -> PathBuf {
    let store = format!(
        "import os\nfrom http.server import *\n\
         class Store(BaseHTTPRequestHandler):\n\
         \x20def do_PUT(self):\n\
         \x20 fd = os.open('new', os.O_WRONLY | os.O_CREAT | os.O_TRUNC)\n\
         \x20 os.write(fd, self.rfile.read(int(self.headers['Content-Length']))); os.fsync(fd); os.close(fd)\n\
         \x20 os.rename('new', self.path[1:]); {finish}\n\
         \x20 self.send_response(200); self.end_headers()\n\
         \x20def do_GET(self):\n\
         \x20 exists = os.path.exists(self.path[1:])\n\
         \x20 self.send_response(200 if exists else 404); self.end_headers()\n\
         \x20 exists and self.wfile.write(open(self.path[1:], 'rb').read())\n\
         HTTPServer(('', 8080), Store).serve_forever()\n"
    );
    let scenario = "title = 'test'\nprofile = 'ssd_lan'\n[cluster]\nhosts = 1\nprogram = 'python3 -S store.py'\n\
        [[workload]]\nkind = 'wire_put'\nprotocol = 'http'\nport = 8080\nclients = 1\ncount = 3\n\
        [check]\nalways = ['acked_durable']\n";
    let directory = scratch_dir(name);
    fs::write(directory.join("store.py"), store).unwrap();
    fs::write(directory.join("store.toml"), scenario).unwrap();
    directory
}

#[test]
#[ignore = "slow tier"]
fn a_server_loses_power_at_every_fsync_and_rename() {
    require_tool(&["python3", "--version"]);
    let fixed = write_store_scenario("crash_server_fixed", "os.fsync(os.open('.', os.O_RDONLY))");
    let result = crash_json(&fixed, &["store.toml"]);
    assert!(result["verdict"] == "pass" && result["tried"] == 15, "{result}");

    let faulty = write_store_scenario("crash_server_faulty", "");
    let result = crash_json(&faulty, &["store.toml", "--crash-model", "posix"]);
    assert_eq!(result["failures"][0]["violation"]["check"], "acked_durable", "{result}");
    let plan = result["failures"][0]["plan"].as_str().unwrap();
    let replay = ["run", "store.toml", "--plan", plan, "--format", "json"];
    let run =
        parse_json_lines(&wavetank_command(&faulty, &replay).output().unwrap().stdout).remove(0);
    let note = run["notes"].as_array().unwrap().iter().find(|note| note["kind"] == "power_loss");
    let text = note.unwrap_or_else(|| panic!("{run}"))["text"].as_str().unwrap();
    assert!(
        text.contains("`rename(new, ") && text.contains("an fsync of the directory `.`"),
        "{text}"
    );
}
