//! Tests that `explain` covers every key used in the built-in scenarios, whether it belongs to a
//! node, a workload, a fault or a table. `sim/report/src/glossary.rs` ensures that verdicts and
//! headings are explained.
//!
//! Not tested: whether an explanation is helpful.

use std::collections::BTreeSet;
use std::fs;

use kernel::doc::Doc;

use crate::program::{root, wavetank};

#[test]
fn every_key_of_the_built_in_scenarios_is_explained() {
    let mut keys = BTreeSet::new();
    let all = crate::tidy::files("toml").into_iter();
    for path in all.filter(|path| path.starts_with(root().join("sim/scenarios"))) {
        let text = fs::read_to_string(&path).unwrap();
        let doc = Doc::parse(&path.display().to_string(), &text, "").unwrap();
        let parts = doc.keys().flat_map(|key| key.split('.'));
        keys.extend(parts.filter(|part| part.parse::<u64>().is_err()).map(str::to_string));
    }
    assert!(keys.len() > 50, "{keys:?}");
    let unknown = |key: &&String| !wavetank(&["explain", key.as_str()]).status.success();
    let unknown: Vec<&String> = keys.iter().filter(unknown).collect();
    assert!(unknown.is_empty(), "`explain` has no entry for {unknown:?}");
}
