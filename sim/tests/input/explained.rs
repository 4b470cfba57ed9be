//! Tests that `explain` covers every key used in the built-in scenarios, whether it belongs to a
//! node, a workload, a fault or a table. `sim/report/src/glossary.rs` ensures that verdicts and
//! headings are explained.
//!
//! Not tested: whether an explanation is helpful.

use std::collections::BTreeSet;
use std::fs;

use config::doc::TomlDoc;

use crate::program::{project_root, run_wavetank, run_with_fake_redis};
use crate::test_dir::TestDir;

#[test]
#[ignore = "slow tier"]
fn every_key_of_the_built_in_scenarios_is_explained() {
    let mut keys = BTreeSet::new();
    let all = crate::project::tidy::files_with_extension("toml").into_iter();
    for path in all.filter(|path| path.starts_with(project_root().join("sim/scenarios"))) {
        let text = fs::read_to_string(&path).unwrap();
        let doc = TomlDoc::parse(&path.display().to_string(), &text, "").unwrap();
        for key in doc.keys() {
            // The scenario names its variables and its groups of hosts.
            let parents = [""].into_iter().chain(key.split('.'));
            let parts = key.split('.').zip(parents).filter(|(part, parent)| {
                !["vars", "group"].contains(parent) && part.parse::<u64>().is_err()
            });
            keys.extend(parts.map(|(part, _)| part.to_string()));
        }
    }
    assert!(keys.len() > 50, "{keys:?}");
    let unknown = |key: &&String| !run_wavetank(&["explain", key.as_str()]).status.success();
    let unknown: Vec<&String> = keys.iter().filter(unknown).collect();
    assert!(unknown.is_empty(), "`explain` has no entry for {unknown:?}");
}

#[test]
fn terms_commands_and_qualified_keys_are_explained() {
    let dir = TestDir::new("explained");
    for (query, phrases) in [
        ("storm", &["storm term", "storm command", "help storm"][..]),
        ("studies", &["study term"]),
        ("final fault", &["final fault term", "check.final_fault scenario key"]),
        ("blackout", &["final fault term"]),
        ("NOT TESTED", &["verdict of a sweep", "Exit code 6"]),
        ("fault.0.when.nth", &["fault.when.nth scenario key"]),
        ("cluster.config.heartbeat", &["node `store`"]),
        ("p5..p95", &["heading or column"]),
        ("kv_write", &["Vacuous if"]),
    ] {
        dir.run_wavetank(&format!("explain {query}")).assert_exit_and_phrases(0, phrases);
    }
    let suite = run_with_fake_redis(&dir.0, &["explain", "redis"]);
    let text = String::from_utf8_lossy(&suite.stdout);
    assert!(suite.status.success(), "{suite:?}");
    assert!(text.lines().any(|line| line.split_whitespace().eq(["redis", "scenario"])), "{text}");
    assert!(!dir.run_wavetank("explain ci.seeds").raw_text.contains("heading"));
    dir.run_wavetank("explain check.min_ack").assert_exit_and_phrases(64, &["`min_acks`"]);
}
