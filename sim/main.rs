//! The `wavetank` program: the command line of `cli` over the nodes, workloads, faults and checks of `catalog`.
//!
//! Scenarios, studies and profiles are files. Inside the project they are read from disk; elsewhere the copies
//! that are compiled in here serve.

#[cfg(not(madsim))]
compile_error!(
    "the simulator runs on madsim, which has to be asked for. To install it, type\n\n    \
     RUSTFLAGS='--cfg madsim' cargo install --locked --git URL wavetank\n\n\
     In the project's folder .cargo/config.toml asks for it, unless RUSTFLAGS are set in the environment; \
     the real program is `cargo real`."
);

use kernel::registry::{Builtin, Registry};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() {
    let inside = std::env::current_dir()
        .is_ok_and(|here| here.ancestors().any(|dir| dir.join("sim/main.rs").exists()));
    // Outside the project's folder it has been installed, or its place was typed.
    let typed = std::env::args().next().filter(|typed| typed.contains('/'));
    let typed = typed.map_or("wavetank", |typed| cli::quoted(&typed).leak());
    let program = if inside { "" } else { typed };
    std::process::exit(cli::main(Registry { program, ..registry() }));
}

/// Every word there is; benches use it too.
pub fn registry() -> Registry {
    Registry {
        scenarios: SCENARIOS.to_vec(),
        studies: STUDIES.to_vec(),
        profiles: PROFILES.to_vec(),
        documents: REPORTS.to_vec(),
        ..catalog::registry()
    }
}

// Every file of `sim/scenarios`, `sim/studies`, `sim/profiles` and `sim/reports`, as `build.rs` finds them.
include!(concat!(env!("OUT_DIR"), "/files.rs"));
