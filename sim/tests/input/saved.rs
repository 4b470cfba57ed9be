//! Tests that a file's encoding does not matter: a byte order mark, UTF-16 in either byte order,
//! CRLF line endings, or an upper-case extension. For scenarios, profiles, plans and histories, the
//! output must be byte for byte the same as for the plain file.

use std::fs;
use std::path::Path;

use crate::program::{project_root, scratch_dir, wavetank_command};

/// Returns `text` in each encoding, as (name, bytes).
fn text_in_each_encoding(text: &str) -> [(&'static str, Vec<u8>); 5] {
    let utf16 = |bytes: fn(u16) -> [u8; 2]| {
        std::iter::once(0xfeff).chain(text.encode_utf16()).flat_map(bytes).collect()
    };
    [
        ("plain", text.into()),
        ("marked", format!("\u{feff}{text}").into()),
        ("crlf", text.replace('\n', "\r\n").into()),
        ("utf16le", utf16(u16::to_le_bytes)),
        ("utf16be", utf16(u16::to_be_bytes)),
    ]
}

/// Writes `files`, and asserts that the command `line` has the same stdout and exit code for each
/// encoding of `varied_file`.
fn assert_encoding_independent(name: &str, files: &[(&str, &str)], varied_file: &str, line: &str) {
    let mut first = None;
    for index in 0..text_in_each_encoding("").len() {
        let dir = scratch_dir(&format!("saved-{name}"));
        for (file, text) in files {
            let path = dir.join(file);
            fs::create_dir_all(path.parent().expect("a parent directory")).unwrap();
            let (_, bytes) =
                &text_in_each_encoding(text)[if *file == varied_file { index } else { 0 }];
            fs::write(path, bytes).unwrap();
        }
        let arguments: Vec<&str> = line.split(' ').collect();
        let output = wavetank_command(&dir, &arguments).output().unwrap();
        let result = (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned());
        assert!(result.0.is_some_and(|code| code < 2) && !result.1.is_empty(), "{output:?}");
        let encoding = text_in_each_encoding("")[index].0;
        assert_eq!(
            first.get_or_insert_with(|| result.clone()),
            &result,
            "{name} saved as {encoding}"
        );
    }
}

fn read_project_file(path: impl AsRef<Path>) -> String {
    fs::read_to_string(project_root().join(path)).unwrap()
}

#[test]
#[ignore = "slow tier"]
fn file_encoding_does_not_change_the_output() {
    let scenario = read_project_file("sim/scenarios/leader_crash.toml");
    let profile = read_project_file("sim/profiles/ssd_lan.toml");
    let plan = "[plan]\nseed = 3\n\n[[fired]]\nkind = \"crash\"\nhosts = [\"n2\"]\nat = \"1500ms\"\n\
                lasts = \"200ms\"\n";
    let history = "{\"id\": \"é\", \"model\": \"register\", \"ops\": [{\"id\": 1, \"f\": \"read\", \
                   \"out\": 7, \"call\": 0, \"ret\": 1, \"status\": \"ok\"}]}\n\n{\"id\": 2, \
                   \"model\": \"log\", \"ops\": []}\n";
    let files = [("small.TOML", &*scenario), ("plan.Toml", plan), ("history.jsonl", history)];
    assert_encoding_independent("scenario", &files, "small.TOML", "show small.TOML");
    assert_encoding_independent(
        "plan",
        &files,
        "plan.Toml",
        "run small.TOML --plan plan.Toml --no-cure --format json",
    );
    assert_encoding_independent(
        "history",
        &files,
        "history.jsonl",
        "judge history.jsonl --format json",
    );
    let project =
        [("sim/scenarios/mine.toml", &*scenario), ("sim/profiles/ssd_lan.TOML", &*profile)];
    assert_encoding_independent("profile", &project, "sim/profiles/ssd_lan.TOML", "show mine");
}

/// An empty file is an error. It must not count as a run, plan or history that passes.
#[test]
fn file_without_a_history_is_rejected() {
    let dir = scratch_dir("saved-nothing");
    for (name, text) in [("empty", ""), ("blank", "\r\n \n"), ("marked", "\u{feff}")] {
        fs::write(dir.join(name), text).unwrap();
        for format in ["human", "json"] {
            let output =
                wavetank_command(&dir, &["judge", name, "--format", format]).output().unwrap();
            let stderr = String::from_utf8(output.stderr).unwrap();
            let prefix = format!("error: {name}: no history found; ");
            assert_eq!(
                (output.status.code(), stderr.starts_with(&prefix)),
                (Some(65), true),
                "{stderr}"
            );
            assert!(output.stdout.is_empty());
        }
    }
}

/// A pretty-printed history causes one error, not one per line.
#[test]
fn multi_line_history_is_reported_once() {
    let dir = scratch_dir("saved-spread");
    for text in ["{\n  \"id\": 1,\n  \"ops\": []\n}\n", "\n[\n  {\n    \"id\": 1\n  }\n]\n"] {
        fs::write(dir.join("spread"), text).unwrap();
        let output = wavetank_command(&dir, &["judge", "spread"]).output().unwrap();
        let stderr = String::from_utf8(output.stderr).unwrap();
        assert_eq!((output.status.code(), stderr.lines().count()), (Some(65), 1), "{stderr}");
        assert!(stderr.contains(": the history spans several lines, "), "{stderr}");
    }
}
