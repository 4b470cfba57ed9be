//! Tests that clippy enforces the determinism rules for node code (`nodes/clippy.toml`). A crate
//! with one banned call per line must get a warning on every line that gives the reason and the
//! alternative.
//!
//! The crate samples each kind of ban on the standard library and on tokio. It uses the tokio
//! version in Cargo.lock, with more features than any node enables. Bans on crates that are not
//! dependencies are not tested. For the rules to apply to every node, no crate under nodes/ may
//! have its own clippy.toml, and the one in workloads/ must be a link to the same file.

use std::fs;
use std::process::Command;

use serde_json::Value;

use crate::program::{parse_json_lines, project_root, scratch_dir};

const LINT_FIXTURE_MANIFEST: &str = r#"[package]
name = "crimes"
version = "0.0.0"
edition = "2024"
[lib]
path = "lib.rs"
[dependencies]
tokio = { version = "1", default-features = false, features = ["rt", "sync", "time", "macros"] }
[workspace]
"#;

/// Lines of code, each with the banned item that it uses.
const BANNED_API_SNIPPETS: [(&str, &str); 21] = [
    ("let _ = std::time::Instant::now();", "std::time::Instant::now"),
    ("let _ = std::time::SystemTime::now();", "std::time::SystemTime::now"),
    ("std::thread::sleep(std::time::Duration::ZERO);", "std::thread::sleep"),
    ("let _ = std::thread::spawn(|| ());", "std::thread::spawn"),
    ("let _ = std::collections::HashMap::<u8, u8>::new();", "std::collections::HashMap"),
    ("let _ = std::collections::HashSet::<u8>::new();", "std::collections::HashSet"),
    ("let _ = std::fs::read(\"f\");", "std::fs::read"),
    ("let _ = std::fs::File::open(\"f\");", "std::fs::File"),
    ("let _ = std::net::TcpStream::connect(\"h:1\");", "std::net::TcpStream"),
    ("let _ = std::env::var(\"v\");", "std::env::var"),
    ("let _ = std::process::id();", "std::process::id"),
    ("let _ = std::hash::RandomState::new();", "std::hash::RandomState::new"),
    ("let _: Option<std::hash::RandomState> = None;", "std::hash::RandomState"),
    ("let _ = tokio::task::yield_now();", "tokio::task::yield_now"),
    // This function has two paths. Clippy reports the one that it resolves to.
    ("let _ = tokio::spawn(async {});", "tokio::task::spawn"),
    ("let _ = tokio::task::spawn_blocking(|| ());", "tokio::task::spawn_blocking"),
    ("let _ = tokio::sync::watch::channel(0u8);", "tokio::sync::watch::channel"),
    ("let _ = tokio::time::sleep(std::time::Duration::ZERO);", "tokio::time::sleep"),
    ("let _ = async { tokio::select! { () = async {} => {} } };", "tokio::select"),
    ("println!();", "std::println"),
    ("std::thread_local! { static S: u8 = const { 0 } }", "std::thread_local"),
];

#[test]
#[ignore = "slow tier"]
fn every_banned_use_is_flagged_with_an_alternative() {
    let rules = fs::read_to_string(project_root().join("nodes/clippy.toml")).unwrap();
    let dir = scratch_dir("lint");
    fs::write(dir.join("Cargo.toml"), LINT_FIXTURE_MANIFEST).unwrap();
    fs::copy(project_root().join("Cargo.lock"), dir.join("Cargo.lock")).unwrap();
    let body: String = BANNED_API_SNIPPETS.iter().map(|(line, _)| format!("{line}\n")).collect();
    fs::write(dir.join("lib.rs"), format!("\n#[rustfmt::skip] pub fn all() {{\n{body}}}\n"))
        .unwrap();
    let output = Command::new("cargo")
        .args(["clippy", "--offline", "--quiet", "--message-format", "json"])
        .current_dir(&dir)
        .env("CLIPPY_CONF_DIR", project_root().join("nodes"))
        .env("CARGO_TARGET_DIR", dir.join("target"))
        .output()
        .expect("cargo clippy runs");
    let messages = parse_json_lines(&output.stdout);
    assert!(!messages.is_empty(), "{}", String::from_utf8_lossy(&output.stderr));
    for (i, (line, banned)) in BANNED_API_SNIPPETS.iter().enumerate() {
        let entry = format!("path = \"{banned}\", reason = \"");
        let rest = rules.split_once(&entry).unwrap_or_else(|| panic!("{banned} is not banned")).1;
        let reason = rest.split('"').next().unwrap();
        let is_on_line = |m: &&Value| m["message"]["spans"][0]["line_start"] == (i as u64 + 3);
        let texts = messages.iter().filter(is_on_line).map(|m| m["message"]["rendered"].as_str());
        let texts: Vec<&str> = texts.map(Option::unwrap_or_default).collect();
        let is_flagged =
            texts.iter().any(|t| t.contains(&format!("`{banned}`")) && t.contains(reason));
        assert!(
            is_flagged,
            "{line} is not flagged for `{banned}`; clippy reported:\n{}",
            texts.concat()
        );
    }
}

#[test]
fn no_node_overrides_the_determinism_rules() {
    for entry in fs::read_dir(project_root().join("nodes")).unwrap() {
        let path = entry.unwrap().path();
        for name in ["clippy.toml", ".clippy.toml"] {
            assert!(!path.join(name).exists(), "{}", path.join(name).display());
        }
    }
    assert!(
        !project_root().join("nodes/.clippy.toml").exists(),
        "nodes/.clippy.toml would override nodes/clippy.toml"
    );
}

#[test]
fn workloads_use_the_same_determinism_rules() {
    let rules_path = |dir| fs::canonicalize(project_root().join(dir).join("clippy.toml")).unwrap();
    assert_eq!(rules_path("workloads"), rules_path("nodes"));
    assert!(
        !project_root().join("workloads/.clippy.toml").exists(),
        "workloads/.clippy.toml would override workloads/clippy.toml"
    );
}
