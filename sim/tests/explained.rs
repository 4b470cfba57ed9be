//! `explain` knows every key that our scenarios use, be it of a node, a load, a fault or a table. That
//! verdicts and headings are explained the program sees to itself: `sim/report/src/glossary.rs`.
//!
//! Left out: whether a sentence helps. Whoever reads it finds out.

use std::collections::BTreeSet;
use std::fs;

use kernel::doc::Doc;

use crate::program::{root, wavetank};

#[test]
fn every_key_of_our_scenarios_is_explained() {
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
    assert!(unknown.is_empty(), "nobody explains {unknown:?}");
}
