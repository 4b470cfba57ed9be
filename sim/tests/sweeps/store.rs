//! The small store of `sim/benches/regressions`, whose macros inject bugs and make harmless edits.

use crate::c_compiler::cc;
use crate::program::project_root;
use crate::test_dir::TestDir;

/// Compiles the store into `dir`, beside its scenario `store.toml`.
pub(super) fn build_store(dir: &TestDir, macros: &[&str]) {
    let sources = project_root().join("sim/benches/regressions");
    let output = dir.0.join("store");
    let mut arguments = vec!["-include", "edits.h", "store.c", "-o", output.to_str().unwrap()];
    arguments.extend(macros.iter().flat_map(|it| ["-D", it]));
    cc(&sources, &arguments);
    std::fs::copy(sources.join("store.toml"), dir.0.join("store.toml")).unwrap();
}
