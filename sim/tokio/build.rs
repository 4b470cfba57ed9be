//! Prepares a build with `--cfg madsim`. It does nothing for any other.

use std::env;
use std::path::{Path, PathBuf};

/// madsim defines these functions of libc, with one clock for all hosts, and a second definition would
/// not link. An assignment in a linker script takes precedence over a definition. A linker reads any
/// input that is not an object file as a script, and a library is the one kind of input that reaches
/// the link of a dependent crate.
const LINKER_SCRIPT: &str = "\
clock_gettime = wavetank_clock_gettime;
gettimeofday = wavetank_gettimeofday;
";

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if env::var_os("CARGO_CFG_MADSIM").is_none() {
        return;
    }
    let directory = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets it"));
    std::fs::write(directory.join("libwavetank_clocks.so"), LINKER_SCRIPT)
        .expect("failed to write to OUT_DIR");
    println!("cargo::rustc-link-search=native={}", directory.display());
    println!("cargo::rustc-link-lib=dylib=wavetank_clocks");

    // Cargo shows the warnings of a package that it has downloaded only if that fails to compile.
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    if package.ancestors().any(|directory| directory.join(".cargo-ok").exists()) {
        println!(
            "cargo::warning=With `--cfg madsim`, this crate needs tokio 1.55 or later, and uses an \
             unstable API that a later release may change. If the errors are about tokio, run `cargo \
             update tokio --precise 1.55.1`. To keep your version, give each host a process: enable \
             the feature `sim`, and build without the flags."
        );
    }
}
