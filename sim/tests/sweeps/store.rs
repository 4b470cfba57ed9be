//! The small store of `sim/benches/regressions`, whose macros inject bugs and make harmless edits.

use std::process::Command;

use crate::program::project_root;
use crate::test_dir::TestDir;

/// Compiles the store into `dir`, beside its scenario `store.toml`.
pub(super) fn build_store(dir: &TestDir, macros: &[&str]) {
    let sources = project_root().join("sim/benches/regressions");
    let mut command = Command::new("cc");
    command.args(["-w", "-include"]).arg(sources.join("edits.h")).arg(sources.join("store.c"));
    command.args(macros.iter().map(|it| format!("-D{it}"))).arg("-o").arg(dir.0.join("store"));
    assert!(command.status().unwrap().success());
    std::fs::copy(sources.join("store.toml"), dir.0.join("store.toml")).unwrap();
}
