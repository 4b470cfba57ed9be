//! Follows `sim/docs/tutorial.md`: saves its service, runs its commands in a shell, and applies its
//! fix.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::pages::code_blocks;
use crate::program::{self, project_root};

/// Runs a block of shell commands in `dir`, and returns the last exit code and the output.
fn run_shell_script(dir: &Path, script: &str) -> (Option<i32>, String) {
    let script = format!("wavetank() {{ \"$BINARY\" \"$@\"; }}\n{script}");
    let output = Command::new("sh")
        .args(["-c", &script])
        .current_dir(dir)
        .env("BINARY", env!("CARGO_BIN_EXE_wavetank"))
        .env("WAVETANK_STATE", dir.join("state"))
        .env("NO_COLOR", "1")
        .output()
        .unwrap();
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into())
}

#[test]
fn bug_is_found_shrunk_fixed_and_guarded() {
    if !Path::new("/usr/bin/python3").exists() {
        return program::report_skipped("the tutorial needs /usr/bin/python3");
    }
    let page = fs::read_to_string(project_root().join("sim/docs/tutorial.md")).unwrap();
    let [service, fix] = code_blocks(&page, "python")[..] else {
        panic!("expected two Python blocks")
    };
    let [find, inspect, shrink, sweep] = code_blocks(&page, "sh")[..] else {
        panic!("expected four shell blocks")
    };
    assert!(service.lines().count() <= 30);
    // Outside this repository, so that the saved plan does not end up in its `faults/plans`.
    let dir = std::env::temp_dir().join(format!("wavetank-tutorial-{}", std::process::id()));
    fs::create_dir_all(&dir).unwrap();
    fs::write(dir.join("kv.py"), service).unwrap();

    let (code, text) = run_shell_script(&dir, find);
    assert!(code == Some(1) && text.contains("acked_durable"), "{text}");
    let (code, text) = run_shell_script(&dir, inspect);
    assert!(code == Some(1) && text.contains("power lost"), "{text}");
    assert!(dir.join("kv.html").is_file());
    let (code, text) = run_shell_script(&dir, shrink);
    assert!(code == Some(0) && text.contains("smallest"), "{text}");

    let plan = "wavetank run kv.toml --plan faults/plans/*.toml";
    assert_eq!(run_shell_script(&dir, plan).0, Some(1));

    let rename = service.lines().find(|line| line.contains("os.rename")).unwrap();
    assert!(fix.starts_with(rename), "the fix replaces that line");
    fs::write(dir.join("kv.py"), service.replace(rename, fix.trim_end())).unwrap();
    let (code, text) = run_shell_script(&dir, sweep);
    assert!(code == Some(0) && text.contains("    passes  acked_durable"), "{text}");
    fs::remove_dir_all(dir).unwrap();
}

/// A fix in an imported module leaves the hashes in the saved plan unchanged.
#[test]
fn fix_in_an_imported_module_is_not_taken_for_nondeterminism() {
    if !Path::new("/usr/bin/python3").exists() {
        return program::report_skipped("the tutorial needs /usr/bin/python3");
    }
    let page = fs::read_to_string(project_root().join("sim/docs/tutorial.md")).unwrap();
    let [service, fix] = code_blocks(&page, "python")[..] else {
        panic!("expected two Python blocks")
    };
    let dir = std::env::temp_dir().join(format!("wavetank-module-{}", std::process::id()));
    fs::create_dir_all(&dir).unwrap();
    fs::write(dir.join("kv.py"), "#!/usr/bin/python3\nimport service\n").unwrap();
    fs::write(dir.join("service.py"), service).unwrap();
    run_shell_script(&dir, code_blocks(&page, "sh")[0]);
    let shrink = "wavetank shrink kv.toml --seed \"$(head -n 1 failed.txt)\" --runs 1 --keep";
    let sweep = "wavetank sweep kv.toml --seeds \"$(head -n 1 failed.txt)..$(($(head -n 1 failed.txt) + 1))\"";
    assert_eq!(run_shell_script(&dir, shrink).0, Some(0));

    let rename = fix.lines().next().unwrap();
    fs::write(dir.join("service.py"), service.replace(rename, fix.trim_end())).unwrap();
    let (code, text) = run_shell_script(&dir, sweep);
    assert!(code == Some(0) && text.contains("    passes  acked_durable"), "{text}");
    fs::remove_dir_all(dir).unwrap();
}
