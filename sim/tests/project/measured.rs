//! Tests files of measured CPU costs. Every file in `sim/profiles` is either a complete profile or
//! a cost file. A profile takes the costs that it does not set from its cost file, each value
//! records its source file, and misusing a cost file is an error.

use std::fs;

use crate::program::{project_root, run_wavetank};

fn run_cli(arguments: &[&str]) -> (i32, String, String) {
    let output = run_wavetank(arguments);
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    (output.status.code().unwrap(), text(&output.stdout), text(&output.stderr))
}

/// Returns the line for `key` that `show` prints with `profile` and the `overrides`.
fn line_printed_by_show(profile: &str, overrides: &[&str], key: &str) -> String {
    let set = format!("profile={profile}");
    let mut arguments = vec!["show", "leader_crash", "--set", &set];
    for setting in overrides {
        arguments.extend(["--set", setting]);
    }
    let (code, text, err) = run_cli(&arguments);
    assert_eq!(code, 0, "{err}");
    let line = text.lines().find(|line| line.trim_start().starts_with(key));
    line.unwrap_or_else(|| panic!("no `{key}` in\n{text}"))
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
}

#[test]
fn every_profile_file_is_a_profile_or_a_cost_file() {
    for entry in fs::read_dir(project_root().join("sim/profiles")).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        let name = name.strip_suffix(".toml").unwrap();
        let set = format!("profile={name}");
        let (code, _, err) = run_cli(&["show", "leader_crash", "--set", &set]);
        match name.starts_with("measured_") {
            true => {
                assert_eq!(code, 65, "{name}");
                assert!(
                    err.contains("not a profile; import it into a profile with measured ="),
                    "{err}"
                );
            }
            false => assert_eq!(code, 0, "{name}: {err}"),
        }
    }
}

#[test]
fn values_record_their_source_file() {
    let key = "profile.cost.crc32c.per_mb.value";
    let line = line_printed_by_show("chronik_localhost", &[], key);
    assert!(line.contains("sim/profiles/measured_x86.toml:"), "{line}");
    let line = line_printed_by_show("chronik_localhost", &[], "profile.cores.value");
    assert!(line.contains("sim/profiles/chronik_localhost.toml:"), "{line}");
    let line = line_printed_by_show("chronik_localhost", &["cost.crc32c.per_mb=1us"], key);
    assert_eq!(line, format!("{key} 1us --set"));
    // Any profile can use measured costs.
    let line = line_printed_by_show("ssd_lan", &["measured=measured_x86"], key);
    assert!(line.contains("sim/profiles/measured_x86.toml:"), "{line}");
    let (code, _, err) =
        run_cli(&["show", "leader_crash", "--set", "profile=ssd_lan", "--set", "measured=ssd_lan"]);
    assert!(code == 65 && err.contains("not a file of measured CPU costs"), "{err}");
}

#[test]
fn profiles_and_cost_kinds_are_explained() {
    let (code, text, _) = run_cli(&["explain", "chronik_localhost"]);
    assert!(code == 0 && text.contains("come from `measured_x86`"), "{text}");
    assert!(text.contains("Measured by `calibrate`") && text.contains("memory_limit"), "{text}");
    let (code, text, _) = run_cli(&["explain", "measured_x86"]);
    assert!(code == 0 && text.contains("cost.task_spawn.base"), "{text}");
    let (code, text, _) = run_cli(&["explain", "task_spawn"]);
    assert!(code == 0 && text.contains("kind of work"), "{text}");
}

#[test]
fn calibrate_requires_a_release_build_and_a_valid_file_name() {
    let (code, _, err) = run_cli(&["calibrate", "--rounds", "3"]);
    if cfg!(debug_assertions) {
        assert!(code == 64 && err.contains("needs a release build"), "{err}");
    } else {
        assert_eq!(code, 0, "{err}");
        let (code, _, err) = run_cli(&["calibrate", "--out", "prices.toml"]);
        assert!(code == 64 && err.contains("must match measured_*.toml"), "{err}");
    }
}
