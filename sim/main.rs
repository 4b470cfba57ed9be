//! The `wavetank` binary: the command line from `cli`, with the nodes, workloads, faults and checks
//! from `catalog`.
//!
//! Scenarios, studies and profiles are files. Inside the repository they are read from disk.
//! Elsewhere, the copies compiled into the binary are used.

#[cfg(not(madsim))]
compile_error!(
    "the simulator must be built with `--cfg madsim`. To install it, run\n\n    \
     RUSTFLAGS='--cfg madsim' cargo install --locked --git URL wavetank\n\n\
     Inside the repository, .cargo/config.toml sets this flag unless RUSTFLAGS is set in the \
     environment. To run the real node binary, use `cargo real`."
);

use kernel::registry::{EmbeddedFile, Registry};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() {
    let in_repository =
        std::env::current_dir().is_ok_and(|here| here.ancestors().any(has_cargo_alias));
    // Outside the repository, printed commands use the path that the binary was started with, or
    // `wavetank` if it was found on `PATH`.
    let invoked_as = std::env::args().next().filter(|invoked_as| invoked_as.contains('/'));
    let invoked_as =
        invoked_as.map_or("wavetank", |invoked_as| util::shell::shell_quote(&invoked_as).leak());
    let program = if in_repository { "" } else { invoked_as };
    cli::declare_only_builtin_code();
    std::process::exit(cli::main(Registry { program, ..builtin_registry() }));
}

/// Whether `cargo wavetank` works in `directory` and below it.
fn has_cargo_alias(directory: &std::path::Path) -> bool {
    let config = std::fs::read_to_string(directory.join(".cargo/config.toml"));
    config.is_ok_and(|text| text.lines().any(|line| line.starts_with("wavetank = [")))
}

/// Returns the registry of all built-in code and files. The benchmarks use it too.
pub fn builtin_registry() -> Registry {
    Registry {
        scenarios: SCENARIOS.to_vec(),
        studies: STUDIES.to_vec(),
        documents: REPORTS.to_vec(),
        ..catalog::registry()
    }
}

// The files in `sim/scenarios`, `sim/studies` and `sim/reports`, listed by `build.rs`.
include!(concat!(env!("OUT_DIR"), "/files.rs"));
