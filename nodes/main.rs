//! The `wavetank-node` program. `cargo real store --config FILE` runs the same node code as the
//! simulator, on real sockets and a real disk. `cargo real put`, `get`, `status` and the other
//! commands are its clients. This file only selects between the real and the simulated build; the
//! program is in `program/mod.rs`.
//!
//! This is not node code, so the ban list in `nodes/clippy.toml` does not apply: the program has to
//! print, read arguments and files, and wait for signals.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, clippy::disallowed_macros)]

// Always include the program under Clippy, so that linting it needs no second set of dependencies.
#[cfg(any(not(madsim), clippy))]
mod program;

#[cfg(all(madsim, not(clippy)))]
fn main() {
    use std::io::Write;
    let _ = writeln!(
        std::io::stderr(),
        "wavetank-node was built for simulation and cannot run; use `cargo real`"
    );
    std::process::exit(64);
}

#[cfg(any(not(madsim), clippy))]
fn main() -> std::process::ExitCode {
    program::main()
}
