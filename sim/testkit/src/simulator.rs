//! Finds the `wavetank` program, which runs the processes of a test.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// Returns the path of the simulator binary, building it first if necessary.
///
/// # Panics
/// If the build fails.
pub fn simulator_binary() -> &'static Path {
    static BINARY_PATH: OnceLock<PathBuf> = OnceLock::new();
    BINARY_PATH.get_or_init(|| {
        let checkout = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2);
        match (std::env::var_os("WAVETANK"), checkout) {
            (Some(path), _) => path.into(),
            (None, Some(checkout)) if checkout.join("sim/main.rs").exists() => build(checkout),
            // A registry or `cargo vendor` has this crate without the rest of the repository.
            (None, _) => "wavetank".into(),
        }
    })
}

fn build(checkout: &Path) -> PathBuf {
    let program = checkout.join("target/release/wavetank");
    if !program.exists() {
        // Bypass `eprintln!`, whose output the test harness captures.
        let text =
            b"\nwavetank: building the simulator (first use only); this takes a few minutes\n";
        let _ = std::io::stderr().write_all(text);
    }
    let mut build = Command::new(std::env::var_os("CARGO").unwrap_or("cargo".into()));
    build.args(["build", "--release", "--package", "wavetank", "--bin", "wavetank"]);
    // Do not pass on the test's build flags. The simulator's flags are configured in its package
    // directory.
    let is_build_setting = |name: &str| {
        name.contains("RUSTFLAGS") || name.starts_with("CARGO_BUILD_") || name == "CARGO_TARGET_DIR"
    };
    for (name, _) in std::env::vars().filter(|(name, _)| is_build_setting(name)) {
        build.env_remove(name);
    }
    let status = build.current_dir(checkout).status().expect("failed to start cargo");
    assert!(status.success(), "wavetank: failed to build the simulator; see the errors above");
    program
}
