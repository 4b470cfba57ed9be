//! Tests that `explain` covers every key used in the built-in scenarios, whether it belongs to a
//! node, a workload, a fault or a table. `sim/report/src/glossary.rs` ensures that verdicts and
//! headings are explained.
//!
//! Not tested: whether an explanation is helpful.

use std::collections::BTreeSet;
use std::fs;

use kernel::doc::TomlDoc;

use crate::program::{project_root, run_wavetank};

#[test]
fn every_key_of_the_built_in_scenarios_is_explained() {
    let mut keys = BTreeSet::new();
    let all = crate::project::tidy::files_with_extension("toml").into_iter();
    for path in all.filter(|path| path.starts_with(project_root().join("sim/scenarios"))) {
        let text = fs::read_to_string(&path).unwrap();
        let doc = TomlDoc::parse(&path.display().to_string(), &text, "").unwrap();
        let parts =
            doc.keys().filter(|key| !key.starts_with("vars.")).flat_map(|key| key.split('.'));
        keys.extend(parts.filter(|part| part.parse::<u64>().is_err()).map(str::to_string));
    }
    assert!(keys.len() > 50, "{keys:?}");
    let unknown = |key: &&String| !run_wavetank(&["explain", key.as_str()]).status.success();
    let unknown: Vec<&String> = keys.iter().filter(unknown).collect();
    assert!(unknown.is_empty(), "`explain` has no entry for {unknown:?}");
}
